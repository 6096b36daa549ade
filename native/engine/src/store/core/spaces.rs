//! The key spaces of an open store.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize};

use ferric_runtime::sync::Mutex;

use crate::format::spaces::SpaceTable;
use crate::keyspace::shard::Space;

/// Key space state that spans all shards.
pub(crate) struct KeySpaces {
    /// Number of key spaces, including the hidden ones.
    pub count: u16,
    /// The generation that the next key space gets; changed only with all shards locked.
    pub next_id: AtomicU32,
    /// The table that was logged last; empty if none was. Changed only with all shards locked.
    pub logged: Mutex<SpaceTable>,
    /// Emptied key spaces whose records are still counted as live, each with its shard's number.
    pub emptied: Mutex<Vec<(usize, Space)>>,
    /// The length of `emptied`, plus the key spaces whose records are being discounted.
    pub uncounted: AtomicUsize,
    /// A key space has been flushed since the disk last had enough space.
    pub was_flushed: AtomicBool,
}

impl KeySpaces {
    pub(crate) fn new(count: u16, next_id: u32, logged: SpaceTable) -> KeySpaces {
        KeySpaces {
            count,
            next_id: AtomicU32::new(next_id),
            logged: Mutex::new(logged),
            emptied: Mutex::default(),
            uncounted: AtomicUsize::new(0),
            was_flushed: AtomicBool::new(false),
        }
    }
}
