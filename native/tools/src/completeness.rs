//! Recognises a store whose files are intact, but which has only a part of its source's data.

use std::path::Path;
use std::sync::Arc;

use ferric_engine::Options;
use ferric_engine::io::PosixIo;
use ferric_server::export::is_incomplete_copy;
use ferric_server::machine::{shards, threads};

const INCOMPLETE: &str = "the data is incomplete, because a full sync has not finished; start the \
    server to finish it, or to run FERRICSTORE.FOLLOW ROLLBACK";

/// Returns false, and adds a note, if the stopped store is in the middle of a full sync.
pub(crate) fn check(dir: &Path, notes: &mut Vec<String>) -> bool {
    let mut options = Options::new(dir, Arc::new(PosixIo));
    options.shards = shards::default_shards(threads::for_setting(0));
    let is_incomplete = is_incomplete_copy(options).unwrap_or_else(|error| {
        notes.push(format!("cannot tell whether a full sync is unfinished: {error}"));
        false
    });
    notes.extend(is_incomplete.then(|| INCOMPLETE.into()));
    !is_incomplete
}
