//! Holds on expiry, for replaying another server's log.
//!
//! A log renews and changes keys whose expiry time has long passed when it is replayed. While a
//! hold exists, nothing removes a key because it has expired: not a lookup, the sweep or
//! compaction. Only an access that [replays](crate::Access::set_replaying) sees such keys.
//!
//! Every removal checks for holds under the lock of the key's shard, so a hold protects every key
//! that is written after it was taken. Followers learn of holds from a flag in each frame.
//!
//! A store that follows another server holds expiry for as long as it has the record
//! [`SOURCE_KEY`]. That hold is in effect from the moment the store opens, on every replica.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};

use crate::Lsn;
use crate::format::record::{Header, Kind};
use crate::format::spaces::RESERVED;
use crate::log::Log;

/// The key, in the reserved key space, of the record that names the server which the store follows.
pub const SOURCE_KEY: &[u8] = b"source";

/// The holds of one store.
#[derive(Default)]
pub(crate) struct ExpiryHolds {
    pub(crate) count: AtomicUsize,
    /// The end of the log when a hold was last released.
    released_at: AtomicU64,
    /// On a follower: the leader held expiry in the last frame received.
    by_leader: AtomicBool,
    /// The store has the record [`SOURCE_KEY`].
    pub(crate) has_source: AtomicBool,
}

impl ExpiryHolds {
    /// Whether expired keys must stay.
    #[inline]
    pub(crate) fn any(&self) -> bool {
        self.count.load(Acquire) > 0
            || self.by_leader.load(Relaxed)
            || self.has_source.load(Acquire)
    }

    /// Whether the frame that starts at `address` may contain records written under a hold.
    pub(crate) fn cover(&self, address: Lsn) -> bool {
        self.count.load(Acquire) > 0 || address < self.released_at.load(Relaxed)
    }

    /// Records whether the leader holds expiry.
    pub(crate) fn follow(&self, held: bool) {
        self.by_leader.store(held, Relaxed);
    }

    /// On a follower, updates `has_source` for a received record.
    #[inline]
    pub(crate) fn note_record(&self, header: &Header, key: &[u8]) {
        if header.space == RESERVED && key == SOURCE_KEY {
            self.has_source.store(header.kind != Kind::Delete, Release);
        }
    }
}

/// Keeps expired keys in the store until it is dropped. It does not survive a restart.
#[must_use = "expiry resumes when the hold is dropped"]
pub struct ExpiryHold {
    /// Weak, because a session may outlive its store and must not keep its memory.
    log: Weak<Log>,
}

impl ExpiryHold {
    pub(crate) fn new(log: &Arc<Log>) -> ExpiryHold {
        log.expiry_holds.count.fetch_add(1, Release);
        ExpiryHold { log: Arc::downgrade(log) }
    }
}

impl Drop for ExpiryHold {
    fn drop(&mut self) {
        if let Some(log) = self.log.upgrade() {
            log.expiry_holds.released_at.fetch_max(log.written(), Relaxed);
            log.expiry_holds.count.fetch_sub(1, Release);
        }
    }
}
