//! The names that were last read from disk without their values.
//!
//! They are kept apart from the read cache, so that a scan does not evict the values in use. A
//! record on disk never changes and its address is not reused while the store is open, so a name
//! never has to be invalidated: once no index entry has its address, it just ages out.

use std::collections::VecDeque;

use ferric_runtime::random::HashMap;

use crate::format::meta::Meta;
use crate::format::record::{Header, Kind};
use crate::keyspace::working_set::{KeyId, PinnedKeys};

/// Bytes per name besides its key: its share of the map and the queue, and the allocator's header.
const OVERHEAD_BYTES: u64 = 128;
/// Names that are dropped under one hold of the shard's lock.
const TRIM_BATCH: usize = 1024;
/// Pinned names that an insertion passes over: more than it adds, so released ones do not pile up.
const SKIPS_PER_INSERT: usize = 2;

/// A key and the metadata of its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub key: Box<[u8]>,
    pub meta: Meta,
    /// The length of its record on disk; 0 if the value is a chain.
    pub stored_len: u32,
    pub is_compressed: bool,
}

impl Name {
    pub(crate) fn of_record(key: &[u8], header: &Header) -> Name {
        Name {
            key: key.into(),
            meta: Meta::of(header),
            stored_len: header.total_len().try_into().unwrap_or(u32::MAX),
            is_compressed: header.kind == Kind::PutCompressed,
        }
    }

    pub(crate) fn of_chain(key: &[u8], meta: Meta) -> Name {
        Name { key: key.into(), meta, stored_len: 0, is_compressed: false }
    }

    fn bytes(&self) -> u64 {
        OVERHEAD_BYTES + self.key.len() as u64
    }
}

/// Capacity of a table of names.
#[derive(Clone, Copy)]
pub(crate) struct NameLimit<'p> {
    pub bytes: u64,
    /// The names of these keys stay, even beyond it.
    pub pins: &'p PinnedKeys,
}

/// Names by record address, evicted oldest first unless they are pinned.
#[derive(Default)]
pub(crate) struct Names {
    by_address: HashMap<u64, Name>,
    order: VecDeque<(u64, KeyId)>,
    bytes: u64,
    inserted: u64,
}

impl Names {
    pub(crate) fn get(&self, address: u64) -> Option<&Name> {
        self.by_address.get(&address)
    }

    pub(crate) fn insert(
        &mut self,
        (address, key): (u64, KeyId),
        name: Name,
        limit: NameLimit<'_>,
    ) {
        if self.by_address.contains_key(&address) {
            return;
        }
        self.bytes += name.bytes();
        self.inserted += 1;
        // First, so that even a name that exceeds the limit is kept for now.
        self.evict(limit, SKIPS_PER_INSERT);
        self.by_address.insert(address, name);
        self.order.push_back((address, key));
    }

    /// Drops a bounded number of names; false if there are more to drop.
    pub(crate) fn trim(&mut self, limit: NameLimit<'_>) -> bool {
        let is_done = self.evict(limit, self.order.len().min(TRIM_BATCH));
        if is_done && self.order.capacity() > 4 * self.order.len().max(TRIM_BATCH) {
            self.order.shrink_to_fit();
            self.by_address.shrink_to_fit();
        }
        is_done
    }

    /// [`Names::trim`] that gives up after it has passed over `skips` pinned names.
    fn evict(&mut self, limit: NameLimit<'_>, mut skips: usize) -> bool {
        let mut dropped = 0;
        while self.bytes > limit.bytes
            && skips > 0
            && let Some(&(address, key)) = self.order.front()
        {
            if dropped == TRIM_BATCH {
                return false;
            }
            if limit.pins.keeps_name(key) {
                self.order.rotate_left(1);
                skips -= 1;
            } else {
                self.order.pop_front();
                self.bytes -= self.by_address.remove(&address).map_or(0, |name| name.bytes());
                dropped += 1;
            }
        }
        true
    }

    /// Bytes of memory.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Total number of names ever inserted.
    pub(crate) fn inserted(&self) -> u64 {
        self.inserted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::working_set::Pin;

    #[test]
    fn the_oldest_names_are_evicted_unless_commands_need_them() {
        let name = Name::of_chain(b"key", Meta::default());
        let pins = &PinnedKeys::default();
        let small = NameLimit { bytes: 10 * name.bytes(), pins };
        let (mut names, id) = (Names::default(), |n: u32| (u64::from(n), (0, n)));
        (0..5_000).for_each(|n| pins.add(Pin::Name((0, n))));
        (0..5_000).for_each(|n| names.insert(id(n), name.clone(), small));
        while !names.trim(small) {}
        assert!((0..5_000).all(|n| names.get(n).is_some()));
        (1..5_000).for_each(|n| pins.remove(Pin::Name((0, n))));
        while !names.trim(small) {}
        (5_000..5_020).for_each(|n| names.insert(id(n), name.clone(), small));
        names.insert(id(5_019), name.clone(), small);
        assert_eq!(names.bytes(), small.bytes);
        assert!(names.get(0).is_some() && names.get(5_010).is_none() && names.get(5_011).is_some());
        // A name that exceeds the limit is still kept for the caller that requested it.
        names.insert(id(6_000), name, NameLimit { bytes: 0, pins });
        assert!(names.get(6_000).is_some() && names.get(5_019).is_none());
    }
}
