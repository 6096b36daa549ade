//! The keys that have changed since an index has read them, and whether the index is built.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferric_runtime::random::HashMap;

/// The range of the number of keys from which writes to an index wait for the indexer.
const MIN_THROTTLE_KEYS: usize = 32;
const MAX_THROTTLE_KEYS: usize = 8192;
/// The same maximum while a query keeps the indexer from the index.
const MAX_HELD_KEYS: usize = 128 << 10;
/// Classes of keys for which the last change is known.
const CHANGE_BUCKETS: usize = 2048;
/// The memory of a backlog. Beyond it, the keys are forgotten and the database is scanned instead.
/// Only writes that cannot wait get there: deletions, large transactions and replicated writes.
const MAX_BYTES: usize = 64 << 20;
/// The memory that a key takes besides its bytes.
const KEY_OVERHEAD_BYTES: usize = 96;

/// Why an index does not answer queries yet.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Building {
    /// Its saved copy is being read.
    Loading,
    /// This fraction of the database has been scanned.
    Scanning(f64),
    /// Like `Scanning`, but the scan waits for an eviction.
    OutOfMemory(f64),
    /// It does not fit, and is empty.
    Failed(Shortage),
}

/// The memory that an index lacks.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Shortage {
    /// Estimated from the documents that did fit.
    pub needed_bytes: u64,
    /// What the other indexes take.
    pub other_bytes: u64,
}

impl Building {
    /// From 0 to 1.
    pub fn fraction(self) -> f64 {
        match self {
            Building::Loading | Building::Failed(_) => 0.0,
            Building::Scanning(fraction) | Building::OutOfMemory(fraction) => fraction,
        }
    }
}

/// Writers lock this under their shard's lock, so nothing may be locked or awaited under it.
pub struct Backlog {
    /// The keys by the number of their last change, so that documents are added in write order.
    order: BTreeMap<u64, Arc<[u8]>>,
    numbers: HashMap<Arc<[u8]>, u64>,
    bytes: usize,
    /// The keys for which the index has memory.
    fitting_keys: usize,
    /// A query has kept the indexer from the index since keys were last taken.
    is_held: bool,
    /// Keys are added faster than a query can read them.
    is_outpacing: bool,
    /// Keys are not kept, because the index is empty until its next scan.
    is_suspended: bool,
    /// The number of changes so far.
    changes: u64,
    /// The number of the last change by the hash of the key, also if that has been taken.
    last_changes: Box<[u64]>,
    /// The number of keys that have been taken.
    taken: u64,
    /// Counts the requests for a scan. A build that began before the last one is void.
    scan_requests: u64,
    building: Option<Building>,
}

impl Backlog {
    pub fn new() -> Backlog {
        Backlog {
            order: BTreeMap::new(),
            numbers: HashMap::default(),
            bytes: 0,
            fitting_keys: 0,
            is_held: false,
            is_outpacing: false,
            is_suspended: false,
            changes: 0,
            last_changes: vec![0; CHANGE_BUCKETS].into(),
            taken: 0,
            scan_requests: 0,
            building: Some(Building::Loading),
        }
    }

    pub fn add(&mut self, key: &[u8]) {
        self.changes += 1;
        self.last_changes[bucket_of(key)] = self.changes;
        if self.is_suspended {
            return;
        }
        let known = self.numbers.get(key).and_then(|number| self.order.remove(number));
        let key = known.unwrap_or_else(|| {
            self.bytes += key.len() + KEY_OVERHEAD_BYTES;
            key.into()
        });
        self.numbers.insert(Arc::clone(&key), self.changes);
        self.order.insert(self.changes, key);
        if self.bytes > MAX_BYTES && self.len() > 1 {
            self.request_scan();
        }
    }

    /// Removes and returns the `count` oldest keys.
    pub fn take(&mut self, count: usize) -> Vec<Arc<[u8]>> {
        let oldest = std::iter::from_fn(|| self.order.pop_first()).take(count);
        let keys: Vec<_> = oldest.map(|(_, key)| key).collect();
        for key in &keys {
            self.numbers.remove(key);
            self.bytes -= key.len() + KEY_OVERHEAD_BYTES;
        }
        (self.taken, self.is_held) = (self.taken + keys.len() as u64, false);
        if self.order.is_empty() {
            self.numbers.shrink_to(MAX_THROTTLE_KEYS / 8);
        }
        keys
    }

    pub fn keys(&self) -> impl Iterator<Item = &Arc<[u8]>> {
        self.order.values()
    }

    /// False only if none of the keys has been changed since there were this many changes.
    pub(super) fn may_have_changed(&self, keys: &[Arc<[u8]>], changes: u64) -> bool {
        self.changes > changes && keys.iter().any(|it| self.last_changes[bucket_of(it)] > changes)
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.numbers.contains_key(key)
    }

    pub fn len(&self) -> usize {
        self.order.len()
    }

    /// Whether writers should wait. The indexer takes no keys while it loads a file.
    pub fn is_long(&self) -> bool {
        let max_keys = if self.is_held { MAX_HELD_KEYS } else { MAX_THROTTLE_KEYS };
        (self.is_outpacing || self.len() >= self.fitting_keys.clamp(MIN_THROTTLE_KEYS, max_keys))
            && self.building != Some(Building::Loading)
    }

    /// Sets the length at which writers wait, within its range.
    pub(super) fn set_throttle(&mut self, keys: usize) {
        self.fitting_keys = keys;
    }

    /// Notes that the indexer waits for a query, for which writers need not wait as well.
    pub fn note_held(&mut self) {
        self.is_held = true;
    }

    /// Makes writers wait at any length, so that a query can catch up with them.
    pub(super) fn set_outpacing(&mut self, is_outpacing: bool) {
        self.is_outpacing = is_outpacing;
    }

    pub fn changes(&self) -> u64 {
        self.changes
    }

    pub fn taken(&self) -> u64 {
        self.taken
    }

    /// Notes that keys have been taken but not indexed.
    pub(super) fn uncount_taken(&mut self, count: usize) {
        self.taken = self.taken.saturating_sub(count as u64);
    }

    /// Forgets all keys until the next request for a scan, unless there has been one after
    /// `scan_requests`.
    pub fn suspend(&mut self, scan_requests: u64) {
        if scan_requests == self.scan_requests {
            self.take(usize::MAX);
            self.is_suspended = true;
        }
    }

    /// Notes that any key may have changed.
    pub fn request_scan(&mut self) {
        *self = Backlog {
            changes: self.changes + 1,
            last_changes: vec![self.changes + 1; CHANGE_BUCKETS].into(),
            taken: self.taken,
            scan_requests: self.scan_requests + 1,
            building: Some(Building::Scanning(0.0)),
            ..Backlog::new()
        };
    }

    pub fn scan_requests(&self) -> u64 {
        self.scan_requests
    }

    pub fn building(&self) -> Option<Building> {
        self.building
    }

    /// Reports the state of the build that began after `scan_requests`, unless that is void.
    pub fn report(&mut self, scan_requests: u64, building: Option<Building>) {
        if scan_requests == self.scan_requests {
            self.building = building;
        }
    }
}

fn bucket_of(key: &[u8]) -> usize {
    crc32c::crc32c(key) as usize % CHANGE_BUCKETS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_taken_once_in_the_order_of_their_last_changes() {
        let mut backlog = Backlog::new();
        [b"a", b"b", b"c", b"a"].iter().for_each(|key| backlog.add(*key));
        assert_eq!(backlog.take(9).concat(), b"bca");
        assert_eq!((backlog.len(), backlog.bytes, backlog.changes()), (0, 0, 4));
    }

    #[test]
    fn writers_do_not_wait_for_an_indexer_that_a_query_holds_up() {
        let mut backlog = Backlog::new();
        backlog.report(0, None);
        backlog.set_throttle(usize::MAX);
        (0..=MAX_THROTTLE_KEYS).for_each(|number| backlog.add(&number.to_le_bytes()));
        backlog.note_held();
        assert!(!backlog.is_long());
        backlog.take(1);
        assert!(backlog.is_long());
    }

    #[test]
    fn writers_wait_at_any_length_only_while_they_outpace_a_query() {
        let mut backlog = Backlog::new();
        backlog.report(0, None);
        backlog.add(b"key");
        for is_outpacing in [true, false] {
            backlog.set_outpacing(is_outpacing);
            assert_eq!(backlog.is_long(), is_outpacing);
        }
    }

    #[test]
    #[ignore = "slow"]
    fn an_overflow_asks_for_a_scan_and_voids_the_running_build() {
        let mut backlog = Backlog::new();
        (0..=64).for_each(|number| backlog.add(&vec![number; 1 << 20]));
        assert!(backlog.bytes <= MAX_BYTES);
        backlog.report(0, None);
        assert_eq!(backlog.building(), Some(Building::Scanning(0.0)));
        backlog.report(1, None);
        assert_eq!(backlog.building(), None);
    }
}
