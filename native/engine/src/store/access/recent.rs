//! The key that a batch found last. A command finds its key once to decide and once to write, and a
//! pipeline often uses one key many times, so the place in the index is remembered.

use super::locks::KeptLock;
use super::{Access, Key};
use crate::keyspace::chains::Chain;
use crate::keyspace::index::{Slot, SlotPosition};
use crate::keyspace::object::Upcoming;
use crate::keyspace::shard::Space;

/// An object of this size does not fit into a CPU core's private caches.
const LARGE_OBJECT: usize = 256 << 10;

/// Only a hint: the entry may have moved or gone, so each use checks it.
#[derive(Clone, Copy)]
pub(super) struct Recent {
    space: u16,
    shard: u16,
    hash: u32,
    place: SlotPosition,
}

impl Recent {
    #[inline]
    pub(super) fn new(key: &Key<'_>, place: SlotPosition) -> Recent {
        Recent { space: key.space, shard: key.shard, hash: key.hash, place }
    }

    /// The entry at the remembered place, if it may be the key's.
    #[inline]
    pub(super) fn candidate(&self, space: &Space, key: &Key<'_>) -> Option<(SlotPosition, Slot)> {
        if self.hash != key.hash {
            return None;
        }
        Some((self.place, space.index.live_slot(self.place)?))
    }
}

impl Access<'_> {
    /// Whether [`Access::prefetch_elements`] is worth calling.
    pub fn has_large_object(&self) -> bool {
        let chain = self.recent_chain().filter(|chain| chain.heap() >= LARGE_OBJECT);
        chain.and_then(|chain| chain.object.as_ref()).is_some_and(|object| object.is_searched())
    }

    /// Prefetches the elements that `commands` name in the object that was used last, if its shard
    /// is still locked. Only a hint: it changes nothing and never blocks.
    pub fn prefetch_elements(&self, commands: &[Upcoming<'_>]) {
        let Some(chain) = self.recent_chain() else { return };
        let Some(object) = &chain.object else { return };
        let runs = commands.chunk_by(|one, other| one.key == other.key);
        let mut own = runs.filter(|run| *run[0].key == *chain.key);
        match own.next() {
            Some(all) if all.len() == commands.len() => object.prefetch(all),
            first => {
                let own = first.into_iter().chain(own).flatten().copied();
                object.prefetch(&own.collect::<smallvec::SmallVec<_, { Upcoming::WINDOW }>>());
            }
        }
    }

    fn recent_chain(&self) -> Option<&Chain> {
        let recent = self.recent?;
        let (number, shard) = match &self.kept {
            KeptLock::Exclusive(shards) => shards.first().map(|(number, it)| (number, &**it))?,
            KeptLock::Shared(number, shard) => (number, &**shard),
            KeptLock::Nothing | KeptLock::Pending(_) => return None,
        };
        let space = shard.spaces.get(usize::from(recent.space))?;
        let slot = space.index.live_slot(recent.place).filter(|_| *number == recent.shard)?;
        space.chains.of_slot(slot).map(|(_, chain)| chain)
    }
}
