//! Who wants to hear of changes.

use crate::{Access, Lsn};

/// What has become of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// It has a value, and had none.
    Created,
    /// It has another value, or its value another expiry.
    Updated,
    /// Something was changed that belongs to its value, but is not read with it: what the consumers of a
    /// stream have got, for instance.
    Tended,
    /// It was deleted.
    Deleted,
    /// It had expired, and is gone.
    Expired,
    /// All of its value's contents had expired, and it is gone; nobody had given it an expiry.
    Emptied,
}

/// A key with what has become of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changed {
    /// Its key space.
    pub space: u16,
    /// The key itself.
    pub key: Box<[u8]>,
    /// What was done.
    pub change: Change,
}

/// Hears of every change of a key outside the reserved key space, and is asked under its shard's lock: so it must be quick, and must
/// not use the engine.
pub trait Observer: Send + Sync {
    /// A key of this space has been changed. True if whoever changed it is to find it in
    /// [`crate::Access::take_changed`] afterwards, or [`Observer::expired`] is to be told.
    fn changed(&self, space: u16, key: &[u8], change: Change) -> bool;

    /// Key spaces are about to be emptied or exchanged, with all shards locked: `after` says which
    /// space, by its number before, each number stands for afterwards; `None` if it is empty then.
    /// `has_key` tells whether a key of a space (by its number before) is there and not expired; a key that is not in
    /// memory may be taken for another one of the same hash.
    fn rearranged(&self, after: &[Option<u16>], has_key: &dyn Fn(u16, &[u8]) -> bool);

    /// Whether the names of keys matter that go by themselves, by this [`Change`]. If not, one that is on disk only
    /// is removed in the background without being read.
    fn follows_expiry(&self, change: Change) -> bool;

    /// These keys have gone by themselves, and were removed in the background. Called while nothing is locked.
    fn expired(&self, keys: Vec<Changed>);

    /// False while [`Observer::expired`] would reach nobody, as just after an election. A leader's
    /// sweep leaves expired keys in place for that long.
    fn can_report(&self) -> bool {
        true
    }

    /// The address from which readers of the [feed](crate::feed) need the log. Asked before each
    /// round of compaction, except on a follower, with nothing locked and on a thread that may
    /// wait. Compaction disregards the answer rather than have writes refused.
    fn needs_log_from(&self, _access: &mut Access<'_>) -> Option<Lsn> {
        None
    }
}

/// Nobody.
pub(crate) struct Unobserved;

impl Observer for Unobserved {
    fn changed(&self, _space: u16, _key: &[u8], _change: Change) -> bool {
        false
    }

    fn rearranged(&self, _after: &[Option<u16>], _has_key: &dyn Fn(u16, &[u8]) -> bool) {}

    fn follows_expiry(&self, _change: Change) -> bool {
        false
    }

    fn expired(&self, _keys: Vec<Changed>) {}
}
