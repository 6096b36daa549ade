//! Imports append-only files and text files of commands. Both may contain comments.

use std::io::BufRead;

use ferric_commands::table::{CommandEntry, Flag, keys_of, lookup, named_by};
use ferric_rdb::Error;

use super::report::{Report, shown};
use super::target::{Route, Target};
use super::{Failure, log_forms};
use crate::client::command::encode;
use crate::input::words::{Args, MALFORMED, Reader};

/// Bytes of a transaction that are held back until it is known to be complete.
const MAX_TRANSACTION_BYTES: usize = 64 << 20;

/// Imports the commands of a file. The last file may end in the middle of a command or of a
/// transaction, as it does when Redis is killed. The incomplete part is skipped.
pub(super) fn import<R: BufRead>(
    mut reader: Reader<R>,
    position: &mut u64,
    is_last: bool,
    target: &mut Target,
    report: &mut Report,
) -> Result<(), Failure> {
    let is_log = !reader.is_typed();
    if is_log {
        target.begin_replay()?;
    }
    let mut log = Log { target, report, is_log, transaction: None, held: 0 };
    let result = loop {
        *position = reader.position;
        match reader.command() {
            Ok(None) => break Ok(()),
            Ok(Some(words)) if words.is_empty() => {
                let what = "lines with unbalanced quotes";
                log.report.leave_out(what, format!("line {}", reader.lines).as_bytes());
            }
            Ok(Some(words)) => log.command(words)?,
            Err(Error::Truncated) if is_last => {
                let bytes = reader.position - *position;
                let note = format!("the last command is incomplete: {bytes} bytes skipped");
                log.report.notes.push(note);
                break Ok(());
            }
            Err(error) => break Err(error.into()),
        }
        log.report.progress();
    };
    log.end(is_last)?;
    result
}

/// Filters commands and forwards them to the server.
struct Log<'l> {
    target: &'l mut Target,
    report: &'l mut Report,
    /// A server wrote the commands, not a person.
    is_log: bool,
    /// The commands after a MULTI, and their size in bytes.
    transaction: Option<Vec<Args>>,
    held: usize,
}

/// How to handle a command.
enum Action {
    /// `Run` may be concurrent with other commands, `RunAlone` may not.
    Run,
    RunAlone,
    /// Skip the command, which loses no data.
    Skip,
    LeaveOut(&'static str),
}

impl Log<'_> {
    fn command(&mut self, words: Args) -> Result<(), Failure> {
        let name = words[0].to_ascii_lowercase();
        match (&name[..], &mut self.transaction) {
            (b"multi", None) => self.transaction = Some(Vec::new()),
            (b"multi", Some(_)) => return Err(MALFORMED.into()),
            (b"exec", _) => return self.release(),
            (b"discard", Some(_)) => (self.transaction, self.held) = (None, 0),
            (_, Some(held)) => {
                self.held +=
                    words.iter().map(|word| word.len() + size_of::<Vec<u8>>()).sum::<usize>();
                held.push(words);
                if self.held > MAX_TRANSACTION_BYTES {
                    self.release()?;
                    self.transaction = Some(Vec::new());
                }
            }
            (_, None) => self.run(words)?,
        }
        Ok(())
    }

    /// Runs the commands of the buffered transaction.
    fn release(&mut self) -> Result<(), Failure> {
        self.held = 0;
        let held = self.transaction.take().ok_or(MALFORMED)?;
        held.into_iter().try_for_each(|words| self.run(words))
    }

    fn end(self, is_last: bool) -> Result<(), Failure> {
        match self.transaction {
            None => Ok(()),
            Some(held) if is_last => {
                let count = held.len();
                let note = format!("the last transaction is incomplete: {count} commands skipped");
                self.report.notes.push(note);
                Ok(())
            }
            Some(_) => Err(Error::Truncated.into()),
        }
    }

    fn run(&mut self, words: Args) -> Result<(), Failure> {
        match self.is_log.then(|| log_forms::translate(&words)).flatten() {
            Some(commands) => commands.into_iter().try_for_each(|words| self.send(words)),
            None => self.send(words),
        }
    }

    /// Sends a command to the server, if it is a known command that writes.
    fn send(&mut self, words: Args) -> Result<(), Failure> {
        let key = words.get(1).map_or(&b""[..], Vec::as_slice);
        let Some(entry) = lookup(&words[0]) else {
            return self.leave_out(&words, "unknown command");
        };
        match entry.command.name {
            "select" => {
                let number = str::from_utf8(key).ok().and_then(|number| number.parse().ok());
                return self.target.select(number.ok_or(MALFORMED)?, self.report);
            }
            "flushall" => {
                self.report.commands += 1;
                return self.target.flush();
            }
            _ => {}
        }
        let how = match action_for(entry, &words, self.target.is_mapped()) {
            Action::Skip => {
                self.report.passed_over += 1;
                return Ok(());
            }
            Action::LeaveOut(why) => return self.leave_out(&words, why),
            how => how,
        };
        if !self.target.is_wanted() {
            self.report.elsewhere += 1;
            return Ok(());
        }
        self.report.commands += 1;
        if let Some(at_ms) = log_forms::expiry_ms(&words) {
            self.target.note_expiry(at_ms);
        }
        let route = match how {
            Action::RunAlone => Route::Alone,
            _ => self.route(&words),
        };
        let key = words.get(1).map_or(&b""[..], Vec::as_slice);
        self.target.predict(entry.command.name, key, &words, self.report);
        match self.target.pipe(route)? {
            Some(pipe) => pipe.send(entry.command.name, key, &[&encode(&words)]),
            None => Ok(()),
        }
    }

    /// A command on a single key may overtake commands on other keys.
    fn route<'w>(&self, words: &'w Args) -> Route<'w> {
        let slices: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        let keys = named_by(&slices).and_then(|entry| keys_of(entry, &slices).ok());
        match keys.as_deref() {
            Some([key]) => Route::Key(&words[key.position]),
            _ => Route::Alone,
        }
    }

    fn leave_out(&mut self, words: &Args, why: &str) -> Result<(), Failure> {
        let name = words[0].to_ascii_uppercase();
        let key = words.get(1).map_or(&b""[..], Vec::as_slice);
        let what = format!("{} ({why})", shown(&name));
        self.report.leave_out(&what, key);
        Ok(())
    }
}

fn action_for(entry: &'static CommandEntry, words: &Args, mapped: bool) -> Action {
    const OTHER_DATABASES: &str = "involves another database, and --db was given";
    let is_subcommand = |wanted: &[&str]| {
        let name = words.get(1).map(|word| word.to_ascii_lowercase()).unwrap_or_default();
        wanted.iter().any(|one| one.as_bytes() == name)
    };
    match entry.command.name {
        "swapdb" | "move" if mapped => Action::LeaveOut(OTHER_DATABASES),
        "copy" if mapped && words.len() > 4 => Action::LeaveOut(OTHER_DATABASES),
        // Scripts write, and PFCOUNT may: it caches the cardinality in the value.
        "eval" | "evalsha" | "fcall" => Action::RunAlone,
        "script" if is_subcommand(&["load", "flush"]) => Action::RunAlone,
        "pfcount" => Action::Run,
        _ if entry.has(Flag::Blocking) => Action::LeaveOut("blocking command"),
        _ if writes(entry) => Action::Run,
        _ if entry.has(Flag::Admin)
            || entry.subcommands().iter().any(|one| one.has(Flag::Admin)) =>
        {
            Action::LeaveOut("administrative command")
        }
        _ => Action::Skip,
    }
}

fn writes(entry: &CommandEntry) -> bool {
    entry.has(Flag::Write) || entry.subcommands().iter().any(|entry| entry.has(Flag::Write))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::options;

    #[test]
    fn discard_resets_the_count_of_held_bytes() {
        let args = ["--check".into(), "commands.aof".into()];
        let options = options::parse(&args).expect("valid").expect("not help");
        let target = &mut Target::new(&options).expect("a check needs no server");
        let report = &mut Report::new(&options);
        let mut log = Log { target, report, is_log: false, transaction: None, held: 0 };
        for (command, is_holding) in [("MULTI", false), ("SET k v", true), ("DISCARD", false)] {
            log.command(command.split(' ').map(Vec::from).collect()).expect("accepted");
            assert_eq!(log.held > 0, is_holding, "{command}");
        }
    }
}
