//! Exports: the whole store at one position of its log, as an RDB file.
//!
//! Every export reads a [`ReadOnlyStore`]. A running server first hard-links its files into a
//! temporary copy, so later writes are neither blocked nor visible. `walk` encodes the keys,
//! `transfer` runs that on a thread, and `send` passes the bytes to a connection. `save` and
//! `save_file` make the export that SAVE and BGSAVE write.

mod file;
pub(crate) mod queue;
pub(crate) mod save;
mod save_file;
pub(crate) mod save_record;
#[cfg(test)]
mod save_tests;
pub(crate) mod send;
pub(crate) mod slots;
pub(crate) mod state;
pub(crate) mod summary;
#[cfg(test)]
mod tests;
pub(crate) mod transfer;
mod walk;

use std::io::{PipeWriter, Write};

use ferric_engine::{OpenError, Options, ReadOnlyStore};

use super::export::state::MAX_READING_BYTES;
use super::export::summary::{Error, Summary};
use super::source::records::Position;
use crate::base::clock::wall_clock_us;
use crate::base::machine::{shards, threads};
use walk::Source;

pub use ferric_commands::families::dump::{Flavor, Target};
pub use file::OutputFile;
pub use save::save_if_due;

/// Database counts to try when opening a directory. A store does not record how many it needs, and
/// each takes memory.
const DATABASE_COUNTS: [u16; 3] = [16, 256, 10_000];

/// The options of an export.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// The server that is to load the file.
    pub target: Target,
    /// Leave out what the target cannot hold, instead of failing.
    pub skips_unsupported: bool,
    /// Leave out all keys.
    pub is_functions_only: bool,
    /// Leave out what all groups of a cluster have in common: functions and search indexes.
    pub is_keys_only: bool,
}

impl Request {
    /// Everything, as a snapshot of Redis has it.
    pub(crate) const SNAPSHOT: Request = Request {
        target: Target::UNKNOWN,
        skips_unsupported: false,
        is_functions_only: false,
        is_keys_only: false,
    };
}

/// Exports a backup or a stopped store, without changing it.
///
/// # Errors
/// See [`Error`]. The output written to `sink` is then incomplete.
pub fn export_directory(
    options: Options,
    request: Request,
    sink: Box<dyn Write + Send>,
) -> Result<Summary, Error> {
    open_directory(options)?.write(request, sink)
}

/// Whether a backup or a stopped store is in the middle of a full sync.
///
/// # Errors
/// It cannot be read.
pub fn is_incomplete_copy(options: Options) -> Result<bool, Error> {
    open_directory(options)?.is_incomplete()
}

type WriteSnapshot = Box<dyn FnOnce(PipeWriter) -> Result<(), String> + Send>;

/// Opens a copy of a store. Returns its position, and a function that writes the snapshot that a
/// standby would get of it.
pub(crate) fn open_for_standby(
    options: &Options,
    databases: u16,
) -> Result<(Position, WriteSnapshot), String> {
    let source = open(options, databases).map_err(|error| error.to_string())?;
    let source = Source { is_for_standby: true, is_extended: true, now_ms: 0, ..source };
    let position = source.position().map_err(|error| error.to_string())?;
    Ok((
        position,
        Box::new(move |sink| {
            let request = Request { target: Target::ANY, ..Request::SNAPSHOT };
            source.write(request, Box::new(sink)).map(drop).map_err(|it| it.to_string())
        }),
    ))
}

fn open_directory(mut options: Options) -> Result<Source, Error> {
    options.max_memory = MAX_READING_BYTES;
    let mut opened = open(&options, DATABASE_COUNTS[0]);
    for databases in &DATABASE_COUNTS[1..] {
        if matches!(opened, Err(OpenError::Config(_))) {
            options.shards = shards::for_store(threads::for_setting(0), *databases, 0);
            opened = open(&options, *databases);
        }
    }
    opened.map_err(Error::failed)
}

fn open(options: &Options, databases: u16) -> Result<Source, OpenError> {
    let now_ms = wall_clock_us() / 1000;
    let store = ReadOnlyStore::open(crate::node::opening::for_values(options.clone(), databases))?;
    Ok(Source {
        store,
        databases,
        now_ms,
        is_for_standby: false,
        is_extended: false,
        cancelled: options.cancelled.clone(),
    })
}
