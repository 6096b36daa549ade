//! Returns unused memory: shrinks and packs index tables, then trims the C heap.

use std::sync::atomic::Ordering;

use ferric_io::platform::trim_memory;
use ferric_runtime::sync::RwLockWriteGuard;

use crate::keyspace::shard::Space;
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
/// There is no delay once the budget divided by this has been freed, and the minimum. An arena of
/// the allocator cannot use what another has freed.
const URGENT_DIVISOR: u64 = 4;
const MIN_URGENT_BYTES: u64 = 16 << 20;

/// Rounds over which the growth of the indexes is measured.
const GROWTH_ROUNDS: u32 = 10;
/// Indexes are packed only if their insertions in that time are at most their keys divided by this.
/// Faster growth would soon undo it.
const SLOW_GROWTH_DIVISOR: u64 = 512;

/// Tables that are packed in one round: about 5 MiB of new memory, and 10 ms of work.
const PACKED_PER_ROUND: u64 = 128;
/// The heap is trimmed about this often while all tables are packed. The old ones stay resident
/// until then, and the budget has no space for both.
const TRIMS_PER_PACKING: u64 = 16;

/// Packs the indexes when they have stopped growing.
#[derive(Default)]
pub(super) struct IndexPacker {
    /// Rounds since the last check, and the insertions into all indexes until then.
    rounds: u32,
    insertions: u64,
    /// The number of tables at that check, and of those packed since the heap was trimmed.
    tables: u64,
    untrimmed: u64,
}

impl IndexPacker {
    /// Called once per round, after the tables that the last one retired have been freed.
    pub(super) fn round(&mut self, core: &Core) {
        self.rounds = (self.rounds + 1) % GROWTH_ROUNDS;
        if self.rounds == 0 {
            self.start_if_due(core);
        }
        if self.untrimmed > self.tables / TRIMS_PER_PACKING {
            self.untrimmed = 0;
            trim_memory();
        }
        let mut left = PACKED_PER_ROUND;
        for shard in core.keyspace.shards() {
            while left > 0 && shard.read().spaces.iter().any(|space| space.index.is_packing()) {
                let mut shard = shard.write();
                if let Some(space) = shard.spaces.iter_mut().find(|it| it.index.is_packing()) {
                    space.index.pack_one();
                }
                RwLockWriteGuard::unlock_fair(shard);
                left -= 1;
            }
        }
        self.untrimmed += PACKED_PER_ROUND - left;
    }

    fn start_if_due(&mut self, core: &Core) {
        self.tables = 0;
        let (mut insertions, mut keys, mut bytes) = (0, 0, 0);
        for shard in core.keyspace.shards() {
            for Space { index, .. } in &shard.read().spaces {
                insertions += index.insertions();
                self.tables += index.tables() as u64;
                keys += index.len();
                bytes += index.bytes();
            }
        }
        // The total falls when a keyspace is flushed.
        let added = insertions.abs_diff(std::mem::replace(&mut self.insertions, insertions));
        // Smaller indexes stay as they are, because the heap would keep their memory.
        if added > keys / SLOW_GROWTH_DIVISOR || bytes < MIN_TRIM_BYTES {
            return;
        }
        let is_due = |space: &Space| space.index.is_worth_packing() && !space.index.is_packing();
        for shard in core.keyspace.shards() {
            if shard.read().spaces.iter().any(is_due) {
                let mut shard = shard.write();
                let due = shard.spaces.iter_mut().filter(|space| is_due(space));
                due.for_each(|space| space.index.start_packing());
            }
        }
    }
}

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
    pub(super) fn observe(&mut self, used: u64, released: u64, budget: u64) {
        if released - self.released > (budget / URGENT_DIVISOR).max(MIN_URGENT_BYTES) {
            self.churn_rounds = CHURN_DELAY_ROUNDS + 1;
        }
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
