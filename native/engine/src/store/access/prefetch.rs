//! Prefetching a batch's keys into the CPU caches.

use smallvec::SmallVec;

use super::{Access, Hint, Key, Locked};
use crate::base::prefetch::{prefetch, prefetch_all};
use crate::keyspace::chains::Chain;
use crate::keyspace::index::Slot;

/// With at most this many index tables, of up to 4,096 keys each, a key space and its small records
/// fit into the CPU caches.
const CACHED_TABLES: usize = 4;

impl Locked<'_, '_> {
    /// Prefetches what a delta that appends to each of these objects needs. Only a hint. Each pass
    /// follows one more pointer for all keys, so that their cache misses overlap.
    pub fn warm_up_objects(&self, keys: &[Key<'_>]) {
        // Its keys may be in other key spaces, and its deltas are applied later.
        if self.access.is_in_transaction() {
            return;
        }
        keys.iter().for_each(|key| self.space(key).index.prefetch(key.hash));
        let chain_of = |key: &Key<'_>| {
            let space = self.space(key);
            let (_, slot) = space.index.find_slot(key.hash, |_| true)?;
            space.chains.prefetch(slot);
            Some((&space.chains, slot))
        };
        let slots: SmallVec<_, 32> = keys.iter().filter_map(chain_of).collect();
        let chains = slots.iter().filter_map(|(chains, slot)| Some(chains.of_slot(*slot)?.1));
        let chains: SmallVec<&Chain, 32> = chains.collect();
        for chain in &chains {
            prefetch_all(std::slice::from_ref(*chain));
            chain.prefetch_parts();
        }
        chains.iter().filter_map(|chain| chain.object.as_deref()).for_each(|it| it.prefetch_end());
    }
}

impl Access<'_> {
    /// Whether a key space is too large for the CPU caches, so that [`Access::warm_up`] is
    /// worthwhile.
    pub fn is_large(&self, space: u16) -> bool {
        let mut spaces =
            self.core.keyspace.views().iter().filter_map(|view| view.space(space, &self.guard));
        let mut tables = 0;
        spaces.any(|space| {
            tables += space.index.len(&self.guard);
            tables > CACHED_TABLES
        })
    }

    /// The number of the key space with this generation, if this shard is free and suggests that it
    /// [is large](Access::is_large).
    pub(crate) fn large_space(&self, shard: u16, id: u32) -> Option<u16> {
        let shard = self.core.keyspace.shards()[usize::from(shard)].try_read()?;
        let number = shard.spaces.iter().position(|space| space.id == id)?;
        let tables = shard.spaces[number].index.tables() * self.core.keyspace.shards().len();
        (tables > CACHED_TABLES).then_some(number as u16)
    }

    /// Prefetches index slots and records of these keys, so that their cache misses overlap. Only a
    /// hint: it changes nothing and never blocks.
    pub fn warm_up(&mut self, hints: &[Hint]) {
        let (core, guard) = (self.core, &self.guard);
        let spaces = hints.iter().filter_map(|hint| {
            Some((hint, core.keyspace.views()[usize::from(hint.shard)].space(hint.space, guard)?))
        });
        // First all slots, then all records: the misses of each pass overlap.
        spaces.clone().for_each(|(hint, space)| space.index.prefetch(hint.hash, guard));
        let mut chains: SmallVec<(&Hint, Slot), 16> = SmallVec::new();
        for (hint, space) in spaces {
            let Some(slot) = space.index.find(hint.hash, guard, |_| true) else { continue };
            match core.at(slot.address(), guard) {
                Some(at) => prefetch(at),
                None => chains.push((hint, slot)),
            }
        }
        if chains.is_empty() {
            return;
        }
        self.release_kept();
        for (hint, slot) in chains {
            if let Some(shard) = core.keyspace.shards()[usize::from(hint.shard)].try_read() {
                shard.spaces[usize::from(hint.space)].chains.prefetch(slot);
            }
        }
    }
}
