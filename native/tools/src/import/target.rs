//! The destination of an import: the server's databases, or nothing with `--check`.
//!
//! Several connections share the work, since the server syncs what it has read from a connection
//! before it reads more. All commands for one key use the same connection, so they stay in order.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use ferric_commands::slot::shard_of;
use ferric_resp::Value;
use ferric_server::{DryRun, ServerOptions};

use super::pipe::Pipe;
use super::report::Report;
use super::{Failure, Options};
use crate::client::command::encode;
use crate::client::{groups, text};

/// The number of connections. Each takes an equal range of hash slots, so the keys of a command
/// mostly belong to one shard of the server, and do not block the other connections.
const PIPE_COUNT: u16 = 8;

/// After a command that must run alone, this many commands use a single connection. Waiting for all
/// connections costs a round trip, which must not be paid for every second command.
const SERIAL_COMMANDS: u32 = 4096;

/// A command's ordering requirement, which decides its connection.
pub(super) enum Route<'k> {
    /// The command affects only this key.
    Key(&'k [u8]),
    /// The command is a barrier: all earlier commands must have finished, and later ones must not
    /// overtake it.
    Alone,
}

/// Whether the server is in replay mode, in which nothing expires.
enum Replay {
    /// The input is not a log.
    Off,
    On,
    /// The server refused. The result is right unless an expiry time passes before the end.
    Refused {
        reason: String,
        first_expiry_ms: i64,
    },
}

/// The server, or nothing when a file is only checked.
pub(super) struct Target {
    pipes: Vec<Pipe>,
    dry_run: Option<DryRun>,
    databases: BTreeMap<u64, u64>,
    pub replace: bool,
    /// The maximum size in bytes of a value that is sent in one command.
    pub whole: usize,
    /// Whether the file's current database is imported, and its number on the server.
    wanted: bool,
    number: u64,
    /// Which databases the server has.
    known: BTreeMap<u64, bool>,
    /// Set by a check of a file that has more databases than a server has by default.
    databases_needed: Option<u64>,
    /// Commands that still have to go over the first connection.
    alone: u32,
    replay: Replay,
    /// The server's count of evicted keys before the import, if it reports one.
    evicted_before: Option<u64>,
}

impl Target {
    pub(super) fn new(options: &Options) -> Result<Target, Failure> {
        let count = if options.check { 0 } else { PIPE_COUNT };
        let pipes = (0..count).map(|_| Pipe::connect(options)).collect::<Result<_, _>>()?;
        let mut target = Target {
            pipes,
            dry_run: options.check.then(DryRun::default),
            databases: options.databases.clone(),
            replace: options.replace,
            whole: options.whole,
            wanted: options.databases.is_empty(),
            number: 0,
            known: BTreeMap::from([(0, true)]),
            databases_needed: None,
            alone: 0,
            replay: Replay::Off,
            evicted_before: None,
        };
        for pipe in &mut target.pipes {
            // If the user may not name connections, `finish` reports what is then evicted.
            pipe.call("CLIENT", &["CLIENT", "SETNAME", ferric_server::clients::IMPORTER_NAME])?;
        }
        target.evicted_before = target.evicted_keys();
        Ok(target)
    }

    /// The server's count of evicted keys once it has run everything sent so far. `None` if it
    /// refuses INFO or the connection is lost, which [`Pipe::finish`] reports.
    fn evicted_keys(&mut self) -> Option<u64> {
        self.info("stats")?
            .lines()
            .find_map(|line| line.strip_prefix("evicted_keys:")?.parse().ok())
    }

    fn info(&mut self, section: &str) -> Option<String> {
        self.barrier().ok()?;
        let reply = self.pipes.first_mut()?.call("INFO", &["INFO", section]).ok()?;
        let Value::Bulk(info) = reply else { return None };
        Some(String::from_utf8_lossy(&info).into_owned())
    }

    /// The connection for the next command. `None` if the command is not to be sent.
    pub(super) fn pipe(&mut self, route: Route<'_>) -> Result<Option<&mut Pipe>, Failure> {
        if !self.wanted || self.pipes.is_empty() {
            return Ok(None);
        }
        match (&route, self.alone) {
            (Route::Alone, 0) => self.barrier()?,
            (Route::Key(_), 1) => self.barrier()?,
            _ => {}
        }
        self.alone = match route {
            Route::Alone => SERIAL_COMMANDS,
            Route::Key(_) => self.alone.saturating_sub(1),
        };
        let at = match route {
            Route::Key(key) if self.alone == 0 => usize::from(shard_of(key, PIPE_COUNT)),
            _ => 0,
        };
        let pipe = &mut self.pipes[at];
        if pipe.database != self.number {
            pipe.end_group()?;
            pipe.database = self.number;
            let number = self.number.to_string();
            pipe.send("SELECT", b"", &[&encode(&["SELECT", &number])])?;
        }
        Ok(Some(pipe))
    }

    /// Waits until the server has all strings that were set.
    pub(super) fn end_groups(&mut self) -> Result<(), Failure> {
        self.pipes.iter_mut().try_for_each(Pipe::send_group)?;
        // Groups that the server has refused by the time of these replies are resent.
        self.barrier()?;
        self.pipes.iter_mut().try_for_each(Pipe::send_group)
    }

    /// Waits until the server has run all commands sent so far.
    fn barrier(&mut self) -> Result<(), Failure> {
        let asked = self.pipes.iter_mut().map(|pipe| pipe.ask("PING", &["PING"]));
        let asked = asked.collect::<Result<Vec<_>, _>>()?;
        // A lost connection is reported by `finish`.
        asked.into_iter().for_each(|reply| drop(reply.recv()));
        Ok(())
    }

    /// Whether the database that is being read is one to import.
    pub(super) fn is_wanted(&self) -> bool {
        self.wanted
    }

    /// Whether a file is only checked.
    pub(super) fn is_dry_run(&self) -> bool {
        self.pipes.is_empty()
    }

    /// If a file is only checked, reports a command that the server would refuse.
    pub(super) fn predict(
        &self,
        name: &str,
        key: &[u8],
        args: &[impl AsRef<[u8]>],
        report: &mut Report,
    ) {
        let Some(dry_run) = &self.dry_run else { return };
        let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
        if let Err(text) = dry_run.check(&args) {
            report.leave_out(&format!("{name}: {}", String::from_utf8_lossy(&text)), key);
        }
    }

    /// Whether databases get other numbers, or some are left out.
    pub(super) fn is_mapped(&self) -> bool {
        !self.databases.is_empty()
    }

    /// Selects the file's database that the following data belongs to.
    pub(super) fn select(&mut self, database: u64, report: &mut Report) -> Result<(), Failure> {
        let number = match self.databases.get(&database) {
            Some(number) => *number,
            None if self.databases.is_empty() => database,
            None => {
                self.wanted = false;
                return Ok(());
            }
        };
        if self.is_dry_run() && number >= ServerOptions::default().databases.into() {
            self.databases_needed = self.databases_needed.max(Some(number.saturating_add(1)));
        }
        (self.wanted, self.number) = (self.has(number)?, number);
        if !self.wanted {
            let what = format!("database {number}, which the server does not have");
            report.leave_out(&what, b"");
        }
        Ok(())
    }

    /// Whether the server has a database.
    fn has(&mut self, number: u64) -> Result<bool, Failure> {
        let Some(pipe) = self.pipes.first_mut() else { return Ok(true) };
        if let Some(known) = self.known.get(&number) {
            return Ok(*known);
        }
        pipe.end_group()?;
        let reply = pipe.call("SELECT", &["SELECT", &number.to_string()])?;
        let has = !matches!(reply, Value::Error(_));
        if has {
            pipe.database = number;
        }
        self.known.insert(number, has);
        Ok(has)
    }

    /// Fails if a target database is not empty, because a log must be replayed from an empty state.
    /// `--replace` skips the check.
    pub(super) fn require_empty(&mut self) -> Result<(), Failure> {
        let Some(pipe) = self.pipes.first_mut().filter(|_| !self.replace) else { return Ok(()) };
        let reply = pipe.call("INFO", &["INFO", "keyspace"])?;
        let (Value::Bulk(text) | Value::Simple(text)) = reply else {
            return Err(Failure::Refused(
                "cannot check that the server is empty, because it refused INFO; \
                 allow INFO or use --replace"
                    .into(),
            ));
        };
        let text = String::from_utf8_lossy(&text).into_owned();
        let numbers = text.lines().filter_map(|line| line.strip_prefix("db")?.split_once(':'));
        let mut used: Vec<u64> = numbers.filter_map(|(number, _)| number.parse().ok()).collect();
        if groups::is_sharded(&crate::client::text(&pipe.call("INFO", &["INFO", "cluster"])?)) {
            used = used_by_any_group(pipe)?;
        }
        for number in used {
            if self.databases.is_empty() || self.databases.values().any(|to| *to == number) {
                return Err(Failure::Refused(format!(
                    "database {number} of the server is not empty, and the file contains commands; \
                     use --replace to run them anyway"
                )));
            }
        }
        Ok(())
    }

    /// Enters replay mode for a log, whose keys must not expire before its end. The server leaves
    /// replay mode when the connections close.
    pub(super) fn begin_replay(&mut self) -> Result<(), Failure> {
        if !matches!(self.replay, Replay::Off) {
            return Ok(());
        }
        if self.is_dry_run() {
            self.replay = Replay::On;
        }
        for pipe in &mut self.pipes {
            self.replay = match pipe.call("FERRICSTORE.REPLAY", &["FERRICSTORE.REPLAY", "ON"])? {
                error @ Value::Error(_) => {
                    let reason = text(&error).split(',').next().unwrap_or_default().to_owned();
                    self.replay = Replay::Refused { reason, first_expiry_ms: i64::MAX };
                    break;
                }
                _ => Replay::On,
            };
        }
        Ok(())
    }

    /// Notes that a key or a field is to expire at this time, in Unix milliseconds.
    pub(super) fn note_expiry(&mut self, at_ms: i64) {
        if let Replay::Refused { first_expiry_ms, .. } = &mut self.replay {
            *first_expiry_ms = at_ms.min(*first_expiry_ms);
        }
    }

    /// Whether a key with this expiry time is gone. In a log it may still be renewed.
    pub(super) fn has_expired(&self, at_ms: i64) -> bool {
        !matches!(self.replay, Replay::On) && at_ms <= now_ms()
    }

    /// Empties all target databases.
    pub(super) fn flush(&mut self) -> Result<(), Failure> {
        let (wanted, number) = (self.wanted, self.number);
        self.wanted = true;
        if self.databases.is_empty()
            && let Some(pipe) = self.pipe(Route::Alone)?
        {
            pipe.send("FLUSHALL", b"", &[&encode(&["FLUSHALL"])])?;
        }
        for to in self.databases.values().copied().collect::<Vec<_>>() {
            self.number = to;
            if self.has(to)?
                && let Some(pipe) = self.pipe(Route::Alone)?
            {
                pipe.send("FLUSHDB", b"", &[&encode(&["FLUSHDB"])])?;
            }
        }
        (self.wanted, self.number) = (wanted, number);
        Ok(())
    }

    /// Waits for the server, and reports what it has refused.
    pub(super) fn finish(mut self, report: &mut Report) -> Result<(), Failure> {
        if let Some(before) = self.evicted_before
            && let Some(after) = self.evicted_keys().filter(|after| *after > before)
        {
            report.notes.push(format!(
                "the server evicted {} keys during the import; to keep all keys, raise maxmemory \
                 (or FERRICSTORE_MAX_MEMORY, if search indexes are full) and import again",
                after - before
            ));
        }
        for line in self.info("persistence").unwrap_or_default().lines() {
            if let Some(("stale_rdb_file" | "stale_aof_file", warning)) = line.split_once(':') {
                report.notes.push(warning.to_owned());
            }
        }
        if let Some(count) = self.databases_needed {
            report
                .notes
                .push(format!("the server must be started with --databases {count} or more"));
        }
        let mut result = Ok(());
        for pipe in self.pipes {
            let (replies, ended) = pipe.finish();
            report.existing += replies.existing;
            report.refused |= !replies.errors.is_empty();
            for ((name, text), (count, key)) in replies.errors {
                report.leave_out_many(&format!("{name}: {text}"), &key, count);
            }
            result = result.and(ended);
        }
        if let Replay::Refused { reason, first_expiry_ms } = self.replay
            && first_expiry_ms <= now_ms()
        {
            let what = format!(
                "possibly keys whose TTL was renewed or removed, because the server refused \
                 replay mode ({reason})"
            );
            report.leave_out(&what, b"");
        }
        result
    }
}

/// The databases that have keys. INFO describes only the node's own group.
fn used_by_any_group(pipe: &mut Pipe) -> Result<Vec<u64>, Failure> {
    let mut used = Vec::new();
    for number in 0u64.. {
        if let Value::Error(_) = pipe.call("SELECT", &["SELECT", &number.to_string()])? {
            break;
        }
        pipe.database = number;
        match pipe.call("DBSIZE", &["DBSIZE"])? {
            Value::Integer(keys) => used.extend((keys > 0).then_some(number)),
            other => {
                let why = text(&other);
                return Err(Failure::Refused(format!(
                    "cannot check that the server is empty: {why}"
                )));
            }
        }
    }
    Ok(used)
}

fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}
