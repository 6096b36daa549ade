//! Callbacks for key changes.

use crate::format::meta::Change;
use crate::{Access, Lsn};

/// A key and its change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changed {
    /// Its key space.
    pub space: u16,
    /// The key itself.
    pub key: Box<[u8]>,
    /// The kind of change.
    pub change: Change,
}

/// Receives every change of a key outside the reserved key space. It is called under the shard's
/// lock, so it must be quick and must not use the engine.
pub trait Observer: Send + Sync {
    /// Called when a key has changed. Returns true to have the change reported afterwards: to the
    /// writer by [`crate::Access::take_changed`], or else to [`Observer::expired`].
    fn changed(&self, space: u16, key: &[u8], change: Change) -> bool;

    /// Called before a key gets a whole value of a type that needs format 7, by any means but
    /// replication, and by [`crate::Locked::announce`]. The write may yet fail or be rolled back.
    /// Unlike [`Observer::changed`], it costs other types nothing.
    fn announced(&self, _space: u16, _key: &[u8]) {}

    /// Called instead of [`Observer::changed`] when a follower has applied a record of this key,
    /// also in the reserved key space. The record may be uncommitted, and may leave the value as it
    /// was.
    fn replicated(&self, _space: u16, _key: &[u8]) {}

    /// Called before key spaces are emptied or exchanged, with all shards locked. `after` gives the
    /// old number of the space that each number will stand for; `None` if it will be empty.
    /// `has_key` returns whether a key exists, unexpired, in the space with this old number. A key
    /// that is not in memory may be confused with another of the same hash.
    fn rearranged(&self, after: &[Option<u16>], has_key: &dyn Fn(u16, &[u8]) -> bool);

    /// Whether the observer needs the names of keys that expire with this [`Change`]. If not, such
    /// a key that is on disk only is removed in the background without being read.
    fn follows_expiry(&self, change: Change) -> bool;

    /// Reports expired keys whose removal no writer reports. Their shard may still be locked.
    fn expired(&self, keys: Vec<Changed>);

    /// False while [`Observer::expired`] would reach no recipient, as just after an election. A
    /// leader's sweep leaves expired keys in place for that long.
    fn can_report(&self) -> bool {
        true
    }

    /// The address from which readers of the [feed](crate::features::feed) need the log. Asked
    /// before each round of compaction, except on a follower, with nothing locked and on a thread
    /// that may wait. Compaction disregards the answer rather than have writes refused. The access
    /// waits for no transaction, so it may write only keys that no command reads.
    fn needs_log_from(&self, _access: &mut Access<'_>) -> Option<Lsn> {
        None
    }

    /// Whether a reader repeats the log's changes on a server that expires nothing by itself. Each
    /// expired key then gets a tombstone instead of a mark, unless the disk is full, and new bases
    /// are marked as such.
    fn repeats_log(&self) -> bool {
        false
    }

    /// Whether another store maintains the key of this name, whose changes arrive by
    /// [`Access::import_change`]. No pages are written for it. Called under its shard's lock.
    fn is_mirrored(&self, _key: &[u8]) -> bool {
        false
    }

    /// Whether keys are moving between this store and another, of which only one may report each
    /// expiry. Expired keys then get tombstones, as for [`Observer::repeats_log`].
    fn shares_expiry(&self) -> bool {
        false
    }

    /// Whether the key of this name must stay although it has expired, because it is undecided which
    /// store reports that. Implies [`Observer::shares_expiry`]. Called under its shard's lock.
    fn postpones_expiry(&self, _key: &[u8]) -> bool {
        false
    }

    /// Called by [`Engine::close`](crate::Engine::close) once the store takes no more writes, with
    /// nothing locked. The log can still be read, and the call may wait for the disk.
    fn closing(&self) {}
}

/// An observer that ignores all changes.
pub(crate) struct NoObserver;

impl Observer for NoObserver {
    fn changed(&self, _space: u16, _key: &[u8], _change: Change) -> bool {
        false
    }

    fn rearranged(&self, _after: &[Option<u16>], _has_key: &dyn Fn(u16, &[u8]) -> bool) {}

    fn follows_expiry(&self, _change: Change) -> bool {
        false
    }

    fn expired(&self, _keys: Vec<Changed>) {}
}
