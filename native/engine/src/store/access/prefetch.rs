//! Prefetching a batch's keys into the CPU caches.

use smallvec::SmallVec;

use super::{Access, Hint};
use crate::base::prefetch::prefetch;
use crate::keyspace::index::Slot;

/// With at most this many index tables, of up to 4,096 keys each, a key space and its small records
/// fit into the CPU caches.
const CACHED_TABLES: usize = 4;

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
        let mut chains: SmallVec<[(&Hint, Slot); 16]> = SmallVec::new();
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
