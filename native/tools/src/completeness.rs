//! Recognises a store whose files are intact, but which has only a part of its source's data.

use std::path::Path;
use std::sync::Arc;

use ferric_engine::io::{Io, PosixIo};
use ferric_engine::{CloudTier, Options, ReadOnlyStore};
use ferric_server::export::is_incomplete_copy;
use ferric_server::machine::{shards, threads};

const INCOMPLETE: &str = "the data is incomplete, because a full sync has not finished; start the \
    server to finish it, or to run FERRICSTORE.FOLLOW ROLLBACK";

/// Returns false, and adds a note, if the stopped store is in the middle of a full sync.
pub(crate) fn check(dir: &Path, tier: Option<Arc<CloudTier>>, notes: &mut Vec<String>) -> bool {
    let mut options = options(dir, Arc::new(PosixIo));
    options.cloud = tier.map(|tier| tier as _);
    let is_incomplete = is_incomplete_copy(options).unwrap_or_else(|error| {
        notes.push(format!("cannot tell whether a full sync is unfinished: {error}"));
        false
    });
    notes.extend(is_incomplete.then(|| INCOMPLETE.into()));
    !is_incomplete
}

/// The note for `stat`. A running store gets none, because a second index may not fit in memory.
pub(crate) fn note(dir: &Path) -> Option<String> {
    let options = options(dir, ReadOnlyStore::without_lock(Arc::new(PosixIo)));
    is_incomplete_copy(options).ok()?.then(|| INCOMPLETE.into())
}

fn options(dir: &Path, io: Arc<dyn Io>) -> Options {
    let mut options = Options::new(dir, io);
    options.shards = shards::default_shards(threads::for_setting(0));
    options
}
