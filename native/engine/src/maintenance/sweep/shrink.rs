//! Returns the memory of deleted keys: shrinks sparse index tables, then trims the C heap.

use std::sync::atomic::Ordering;

use ferric_runtime::sync::RwLockWriteGuard;

use crate::base::platform::trim_memory;
use crate::store::core::Core;

/// Tables that are shrunk in one round, over all shards: at most about 10 ms of work.
const TABLES_PER_ROUND: usize = 512;
/// The heap is trimmed when its use has fallen by an eighth, and by at least this many bytes.
const MIN_TRIM_BYTES: u64 = 4 << 20;
/// Rounds between that drop and the trim, so that retired tables have been freed.
const TRIM_DELAY_ROUNDS: u32 = 10;
/// The delay if as much has been freed but use has not fallen, as when objects replace each other.
/// That may continue indefinitely, and trimmed pages are faulted in again.
const CHURN_DELAY_ROUNDS: u32 = 50;

/// Does one round of shrinking, and returns the bytes that indexes and objects take afterwards.
pub(super) fn shrink_indexes(core: &Core) -> u64 {
    let budget = TABLES_PER_ROUND.div_ceil(core.keyspace.shards().len());
    // Changes can copy all of the snapshot that a conversion reads.
    let snapshot = core.collections.pages().converting_bytes.load(Ordering::Relaxed);
    let mut bytes = core.collections.objects().heap.bytes() + snapshot;
    for shard in core.keyspace.shards() {
        for _ in 0..budget {
            if !shard.read().spaces.iter().any(|space| space.index.may_shrink()) {
                break;
            }
            let mut shard = shard.write();
            let mut indexes = shard.spaces.iter_mut().map(|space| &mut space.index);
            if let Some(index) = indexes.find(|index| index.may_shrink()) {
                index.shrink_one();
            }
            // Otherwise the next hold would overtake the threads that wait for the lock.
            RwLockWriteGuard::unlock_fair(shard);
        }
        bytes += shard.read().spaces.iter().map(|space| space.index.bytes()).sum::<u64>();
    }
    bytes
}

/// Decides when to trim the heap. The allocator keeps freed memory for itself, but the budget hands
/// the same bytes to the read cache, which maps its own: without a trim both would be resident.
#[derive(Default)]
pub(super) struct HeapTrimmer {
    /// The highest use since the last trim, in bytes.
    peak: u64,
    /// Consecutive rounds in which the use was well below that.
    low_rounds: u32,
    /// Total bytes freed as of the last trim, and rounds since the total grew past the threshold.
    released: u64,
    churn_rounds: u32,
}

impl HeapTrimmer {
    /// Called once per round with the bytes in use, and those that have ever been freed.
    pub(super) fn observe(&mut self, used: u64, released: u64) {
        if self.is_due(used, released) {
            trim_memory();
        }
    }

    /// The bytes that may still be resident.
    pub(super) fn peak(&self) -> u64 {
        self.peak
    }

    fn is_due(&mut self, used: u64, released: u64) -> bool {
        self.peak = self.peak.max(used);
        let threshold = MIN_TRIM_BYTES.max(self.peak / 8);
        let is_low = self.peak - used >= threshold;
        self.churn_rounds += u32::from(released - self.released >= threshold);
        self.low_rounds = if is_low { self.low_rounds + 1 } else { 0 };
        let is_due = self.low_rounds > TRIM_DELAY_ROUNDS || self.churn_rounds > CHURN_DELAY_ROUNDS;
        if is_due {
            *self = HeapTrimmer { peak: used, released, ..HeapTrimmer::default() };
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_heap_is_trimmed_once_after_a_large_sustained_drop() {
        let mut trimmer = HeapTrimmer::default();
        let mut trims =
            |mib: u64, rounds: u32| (0..rounds).filter(|_| trimmer.is_due(mib << 20, 0)).count();
        assert_eq!(trims(100, 100), 0);
        assert_eq!(trims(95, 100), 0, "a small drop");
        assert_eq!(trims(10, 2) + trims(100, 100), 0, "a short one");
        assert_eq!(trims(10, 100), 1);
    }

    #[test]
    fn the_heap_is_trimmed_once_after_objects_have_replaced_each_other() {
        let mut trimmer = HeapTrimmer::default();
        let mut trims =
            |mib: u64| (0..200).filter(|_| trimmer.is_due(100 << 20, mib << 20)).count();
        assert_eq!((trims(5), trims(50), trims(55)), (0, 1, 0));
    }
}
