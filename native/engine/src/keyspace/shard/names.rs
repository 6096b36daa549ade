//! The names that were last read from disk without their values.
//!
//! They are kept apart from the read cache, so that a scan does not evict the values in use. A
//! record on disk never changes and its address is not reused while the store is open, so a name
//! never has to be invalidated: once no index entry has its address, it just ages out.

use std::collections::VecDeque;

use ferric_runtime::random::HashMap;

use crate::format::meta::Meta;

/// Bytes per name besides its key: its share of the map and the queue, and the allocator's header.
const OVERHEAD_BYTES: u64 = 112;
/// Names that are dropped under one hold of the shard's lock.
const TRIM_BATCH: usize = 1024;

/// A key and the metadata of its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub key: Box<[u8]>,
    pub meta: Meta,
}

impl Name {
    fn bytes(&self) -> u64 {
        OVERHEAD_BYTES + self.key.len() as u64
    }
}

/// Capacity of a table of names. The larger of the two limits applies.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NameLimit {
    pub bytes: u64,
    /// Names that commands are waiting for and need at the same time.
    pub count: usize,
}

/// Names by record address, evicted oldest first.
#[derive(Default)]
pub(crate) struct Names {
    by_address: HashMap<u64, Name>,
    order: VecDeque<u64>,
    bytes: u64,
    inserted: u64,
}

impl Names {
    pub(crate) fn get(&self, address: u64) -> Option<&Name> {
        self.by_address.get(&address)
    }

    pub(crate) fn insert(&mut self, address: u64, name: Name, limit: NameLimit) {
        if self.by_address.contains_key(&address) {
            return;
        }
        self.bytes += name.bytes();
        self.inserted += 1;
        self.by_address.insert(address, name);
        self.order.push_back(address);
        self.trim(NameLimit { count: limit.count.max(1), ..limit });
    }

    /// Drops a bounded number of names; true if the rest is within the limit.
    pub(crate) fn trim(&mut self, limit: NameLimit) -> bool {
        for _ in 0..TRIM_BATCH {
            if self.bytes <= limit.bytes || self.order.len() <= limit.count {
                if self.order.capacity() > 4 * self.order.len().max(TRIM_BATCH) {
                    self.order.shrink_to_fit();
                    self.by_address.shrink_to_fit();
                }
                return true;
            }
            let oldest = self.order.pop_front().and_then(|it| self.by_address.remove(&it));
            self.bytes -= oldest.map_or(0, |name| name.bytes());
        }
        false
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

    #[test]
    fn the_oldest_names_are_evicted_unless_commands_need_them() {
        let name = Name { key: b"key".as_slice().into(), meta: Meta::default() };
        let small = NameLimit { bytes: 10 * name.bytes(), count: 0 };
        let mut names = Names::default();
        (0..5_000).for_each(|n| names.insert(n, name.clone(), NameLimit { count: 5_000, ..small }));
        assert!(names.get(0).is_some());
        while !names.trim(small) {}
        names.insert(5_000, name.clone(), small);
        names.insert(5_000, name.clone(), small);
        assert_eq!(names.bytes(), small.bytes);
        assert!(names.get(4_990).is_none() && names.get(4_991).is_some());
        // A name that exceeds the limit is still kept for the caller that requested it.
        names.insert(1, name, NameLimit { bytes: 0, count: 0 });
        assert!(names.get(1).is_some() && names.get(5_000).is_none());
    }
}
