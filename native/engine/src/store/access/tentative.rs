//! Objects that a transaction changes tentatively in place.
//!
//! A transaction must read its own changes, and copying some objects takes time proportional to
//! their size. It borrows those from their chains instead, and reverts its changes before another
//! thread can see them: when it ends, and before it waits. If an object is not returned, its chain
//! merely has none, and the next command loads it from the log.

use super::locks::LockedShards;
use crate::keyspace::object::{Malformed, Object};

/// An object that has been taken from its chain.
pub(super) struct TentativeObject {
    shard: u16,
    /// The number of the key space before the transaction.
    space: u16,
    handle: u32,
    stamp: u64,
    object: Box<dyn Object>,
    /// False if a change has failed or panicked halfway.
    is_intact: bool,
}

impl TentativeObject {
    /// `object` must already be recording tentative changes.
    pub(super) fn new(
        (shard, space): (u16, u16),
        (handle, stamp): (u32, u64),
        object: Box<dyn Object>,
    ) -> TentativeObject {
        TentativeObject { shard, space, handle, stamp, object, is_intact: true }
    }

    pub(super) fn object(&self) -> &dyn Object {
        &*self.object
    }

    pub(super) fn apply(&mut self, delta: &[u8]) -> Result<(), Malformed> {
        let was_intact = std::mem::replace(&mut self.is_intact, false);
        self.object.apply(delta)?;
        self.is_intact = was_intact;
        Ok(())
    }

    /// Reverts the changes and returns the object to its chain.
    pub(super) fn end(mut self, shards: &mut LockedShards<'_>, now_s: u32) {
        let is_restored = self.is_intact && self.object.end_tentative().is_ok();
        let Some((_, shard)) = shards.iter_mut().find(|(number, _)| *number == self.shard) else {
            return;
        };
        let chains = &mut shard.spaces[usize::from(self.space)].chains;
        if chains.with_stamp(self.handle, self.stamp).is_none() {
            return;
        }
        match is_restored {
            true => drop(chains.set_used_object(self.handle, self.object, now_s)),
            false => chains.measure(self.handle),
        }
    }
}
