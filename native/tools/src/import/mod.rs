//! `import`: loads the files that Redis has saved into a running server.
//!
//! Values are sent one by one as they are read, whole and in their stored form. A value of more
//! than 64 MiB is sent in chunks, by the commands of its type, with its expiry last. So memory is
//! bounded by a small multiple of the longest string. The part of an append-only file after its
//! snapshot consists of commands already.

mod aof;
mod definitions;
mod folder;
pub(crate) mod follow;
mod group;
mod log_forms;
mod manifest;
pub(crate) mod options;
mod pipe;
mod report;
mod shards;
mod snapshot;
mod source;
mod target;

use std::io::{BufRead, BufReader};
use std::time::Instant;

use ferric_commands::table::lookup;
use ferric_rdb::file::{MAGIC, VALKEY_MAGIC};
use report::Report;
use source::Source;
use target::Target;

use crate::input::READ_SIZE;
use crate::input::words::Reader;
use crate::{EXIT_FAILED, EXIT_OK, EXIT_PROBLEM, print};

pub(crate) use options::{HELP, Options, parse};

/// Why an import ended early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The file is malformed or cannot be read.
    #[error(transparent)]
    File(#[from] ferric_rdb::Error),
    /// The connection failed or was lost.
    #[error("lost the connection to the server: {0}")]
    Connection(std::io::Error),
    /// The input cannot be imported, or the server refuses it.
    #[error("{0}")]
    Refused(String),
}

/// Runs the import, and returns the exit status.
pub(crate) fn run(options: &Options) -> u8 {
    if options.follow.is_wanted {
        return follow::run(options);
    }
    let mut report = Report::new(options);
    let began = Instant::now();
    let ended = import(options, &mut report);
    report.seconds = began.elapsed().as_secs_f64();
    let status = match &ended {
        Err(_) => EXIT_FAILED,
        Ok(()) if report.is_whole() => EXIT_OK,
        Ok(()) => EXIT_PROBLEM,
    };
    let status = print(&if options.json { report.json() } else { report.text() }, status);
    if let Err(failure) = ended {
        eprintln!("ferricstore import: {failure}");
    }
    status
}

fn import(options: &Options, report: &mut Report) -> Result<(), Failure> {
    let (sources, notes) = source::find(&options.file)?;
    report.notes.extend(notes);
    report.notes.extend(folder::kept_snapshot_note(options.file.as_ref()));
    report.total = sources.iter().map(|source| source.len).sum();
    let mut target = Target::new(options)?;
    if sources[0].in_manifest {
        target.require_empty()?;
        target.begin_replay()?;
    }
    let last = sources.len() - 1;
    let mut result = Ok(());
    for (at, source) in sources.iter().enumerate() {
        result = import_source(source, at == 0, at == last, &mut target, report);
        if result.is_err() {
            break;
        }
    }
    // Collect the server's replies even after a failure.
    let finished = target.finish(report);
    if sources[0].in_manifest && report.commands > 0 && !report.is_whole() {
        let note = "to avoid replaying commands, run SAVE on the source and import its dump.rdb";
        report.notes.push(note.to_owned());
    }
    result.and(finished)
}

fn import_source(
    source: &Source,
    is_first: bool,
    is_last: bool,
    target: &mut Target,
    report: &mut Report,
) -> Result<(), Failure> {
    let (input, head) = source.open(&report.read)?;
    let input = BufReader::with_capacity(READ_SIZE, input);
    let mut position = 0;
    let result = match content(&head) {
        Some(Content::Snapshot) => {
            snapshot::import(input, &mut position, target, report).and_then(|mut rest| {
                // Commands may follow the snapshot.
                if rest.fill_buf().map_err(ferric_rdb::Error::from)?.is_empty() {
                    return Ok(());
                }
                target.select(0, report)?;
                let rest = Reader::new(rest, position, false);
                aof::import(rest, &mut position, is_last, target, report)
            })
        }
        Some(Content::Commands { typed }) => {
            if is_first {
                target.require_empty()?;
            }
            target.select(0, report)?;
            aof::import(Reader::new(input, 0, typed), &mut position, is_last, target, report)
        }
        // Redis starts each file of a log empty, even the base if it has no snapshot preamble.
        Some(Content::Nothing) if source.in_manifest || !is_first => Ok(()),
        Some(Content::Nothing) => Err(Failure::Refused(format!("{source} is empty"))),
        None => {
            let text = "is not a snapshot, an append-only file or a text file of commands";
            Err(Failure::Refused(format!("{source} {text}")))
        }
    };
    result.map_err(|failure| match failure {
        Failure::File(error) => {
            Failure::Refused(format!("{source}, before byte {position}: {error}"))
        }
        other => other,
    })
}

/// The format of a file.
#[derive(Debug, PartialEq, Eq)]
enum Content {
    Snapshot,
    /// RESP, or with `typed` one inline command per line.
    Commands {
        typed: bool,
    },
    Nothing,
}

/// Detects the format of a file from its first bytes.
fn content(head: &[u8]) -> Option<Content> {
    if head.is_empty() {
        return Some(Content::Nothing);
    }
    if head.starts_with(MAGIC) || head.starts_with(VALKEY_MAGIC) {
        return Some(Content::Snapshot);
    }
    let mut lines = head.split(|byte| matches!(byte, b'\n' | b'\r')).map(<[u8]>::trim_ascii);
    let first = lines.find(|line| !line.is_empty() && !line.starts_with(b"#")).unwrap_or_default();
    if first.starts_with(b"*") || (first.is_empty() && head.starts_with(b"#TS:")) {
        return Some(Content::Commands {
            typed: !head.starts_with(b"*") && !head.starts_with(b"#TS:"),
        });
    }
    let word = first.split(u8::is_ascii_whitespace).next().unwrap_or_default();
    let word: Vec<u8> = word.iter().copied().filter(|byte| !b"\"'".contains(byte)).collect();
    // Comments may be longer than `head`.
    let is_all_comments = first.is_empty() && head.is_ascii();
    (is_all_comments || lookup(&word).is_some()).then_some(Content::Commands { typed: true })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_are_detected_from_the_first_bytes() {
        let commands = |typed| Some(Content::Commands { typed });
        for (head, expected) in [
            (&b""[..], Some(Content::Nothing)),
            (b"REDIS0011", Some(Content::Snapshot)),
            (b"VALKEY080", Some(Content::Snapshot)),
            (b"*1\r\n$4\r\nPING\r\n", commands(false)),
            (b"#TS:1\r\n*1\r\n", commands(false)),
            (b"# what\n\n  set a b", commands(true)),
            (b"# only a remark that is long", commands(true)),
            (b"\x7fELF", None),
            (b"{\"a\": 1}", None),
            (b"good morning", None),
        ] {
            assert_eq!(content(head), expected, "{}", head.escape_ascii());
        }
    }
}
