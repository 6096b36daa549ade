//! Allocates the pages ahead of the log's tail in the background.
//!
//! The first write to a huge page waits until the kernel has zeroed it, and in a virtual machine
//! until the host has supplied it. That takes milliseconds, during which the writer holds a shard's
//! lock and serves no other client. Writers therefore get small pages where none have been
//! allocated for them, except in a bulk load, which small pages would slow down.

use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_runtime::{thread, time};

use super::{Buffer, Log, Memory};

/// Pages are allocated while the log grows by a granule within this many rounds.
const MAX_ROUNDS_PER_GRANULE: u64 = 32;
/// At most the segment size divided by this is allocated ahead.
const MAX_AHEAD_DIVISOR: u64 = 4;
/// A log that grows by this many granules in a round is a bulk load.
const BULK_GRANULES: u64 = 4;
/// Larger records may leave the end of their segment unused, and may consist of zeros that take no
/// memory.
const MAX_MEAN_RECORD_BYTES: u64 = 512 << 10;
/// Unused pages are freed after this many rounds in which none were needed.
const IDLE_ROUNDS: u32 = 10;
/// A kernel may not interrupt the allocation of a huge page, so that even in the background it
/// delays a client. After one that has taken this long, this many granules get small pages.
const SLOW_HUGE_PAGE: Duration = Duration::from_millis(1);
const GRANULES_AFTER_SLOW_PAGE: u32 = 64;
/// Other threads cannot map memory while this many small pages' bytes are allocated.
const SMALL_PAGES_STEP_BYTES: usize = 64 << 10;

/// State kept between rounds.
#[derive(Default)]
pub(crate) struct Prefaulter {
    /// The end of the log, and the number of its records, in the last round.
    position: Option<u64>,
    records: u64,
    /// The address up to which pages have been allocated; 0 if no unused ones are left.
    end: u64,
    idle_rounds: u32,
    /// How many more granules get small pages.
    small_granules: u32,
}

impl Prefaulter {
    /// Allocates the pages for two more rounds like the last one, if `may_allocate`.
    pub(crate) fn round(&mut self, log: &Log, may_allocate: bool) {
        let (position, granule) = (log.position(), log.segments.granule());
        let before = self.position.replace(position);
        let grown = position.saturating_sub(before.unwrap_or(position));
        let earlier_records = std::mem::replace(&mut self.records, log.records());
        let records = self.records.saturating_sub(earlier_records);
        let is_bulk = grown >= BULK_GRANULES * granule;
        // Recovery has left huge pages for the first segment.
        if log.outruns_prefault.swap(is_bulk, Relaxed) != is_bulk || before.is_none() {
            log.in_open_segment(position..u64::MAX, |buffer, range| {
                buffer.use_huge_pages(range, is_bulk);
            });
        }
        if may_allocate
            && grown * MAX_ROUNDS_PER_GRANULE >= granule
            && (log.follows() || grown <= records * MAX_MEAN_RECORD_BYTES)
        {
            let ahead = (2 * grown).min(log.segments.size() / MAX_AHEAD_DIVISOR);
            let wanted = self.end.max(position)..(position + ahead).next_multiple_of(granule);
            let allocated = log.in_open_segment(wanted, |buffer, range| {
                for offset in range.step_by(granule as usize) {
                    self.allocate(buffer, offset..offset + granule as usize, is_bulk);
                }
            });
            (self.end, self.idle_rounds) = (self.end.max(allocated), 0);
        } else if self.end != 0 && !log.is_shared() {
            // A follower writes frames without holding the tail, so a shared log keeps its pages.
            self.idle_rounds += 1;
            if self.idle_rounds == IDLE_ROUNDS {
                log.free_unused_pages();
                self.end = 0;
            }
        }
    }

    fn allocate(&mut self, buffer: &Buffer, granule: Range<usize>, is_bulk: bool) {
        if self.small_granules > 0 && !is_bulk {
            self.small_granules -= 1;
            for start in granule.clone().step_by(SMALL_PAGES_STEP_BYTES) {
                buffer.prefault(start..granule.end.min(start + SMALL_PAGES_STEP_BYTES));
                thread::give_way(SMALL_PAGES_STEP_BYTES);
            }
            return;
        }
        let began = time::now();
        buffer.use_huge_pages(granule.clone(), true);
        buffer.prefault(granule);
        if time::since(began) >= SLOW_HUGE_PAGE {
            self.small_granules = GRANULES_AFTER_SLOW_PAGE;
        }
    }
}

impl Log {
    /// Calls `act` with the offsets of those granules of the open segment that begin in `addresses`.
    /// Returns the address where they end.
    fn in_open_segment(
        &self,
        addresses: Range<u64>,
        act: impl FnOnce(&Buffer, Range<usize>),
    ) -> u64 {
        let number = self.open_segment().number;
        let (start, memory) = (self.segments.start(number), self.segments.memory(number));
        let Some(Memory::Buffer(buffer)) = memory.as_deref() else { return 0 };
        let from = addresses.start.next_multiple_of(self.segments.granule()).max(start);
        let end = addresses.end.min(start + buffer.len() as u64);
        if from < end {
            act(buffer, (from - start) as usize..(end - start) as usize);
        }
        end
    }

    /// Frees the granules of the open segment that lie after the end of the log.
    fn free_unused_pages(&self) {
        let tail = self.hold();
        let memory = self.segments.memory(tail.segment);
        let Some(Memory::Buffer(buffer)) = memory.as_deref() else { return };
        let from = tail.address.next_multiple_of(self.segments.granule());
        let from = (from - self.segments.start(tail.segment)) as usize;
        // SAFETY: no frame extends beyond the block of `tail.address`, and a granule consists of
        // whole blocks. The tail is held and the log is not shared, so none is added meanwhile.
        unsafe { buffer.give_back(from..buffer.len()) };
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::{Durability, Engine, Meta, Options};
    use ferric_io::sim::SimIo;

    #[test]
    fn pages_are_allocated_ahead_of_short_writes_and_freed_when_they_end() {
        let io = SimIo::new();
        let options = || Options {
            segment_size: 8 << 20,
            durability: Durability::Async { interval: Duration::from_secs(3600) },
            ..Options::new("/store", Arc::new(io.clone()))
        };
        let engine = Engine::open(options()).expect("open");
        let (held, log) = (engine.hold_sweeper(), &engine.core().log);
        let (mut prefaulter, mut names) = (Prefaulter::default(), 0u32..);
        let mut round = |records: usize, len: usize| {
            for name in names.by_ref().take(records) {
                let (name, mut access) = (name.to_le_bytes(), engine.enter(1));
                let key = access.key(0, 0, &name);
                access.lock(&key).put(&key, Meta::default(), &vec![7; len]).expect("put");
            }
            prefaulter.round(log, true);
            prefaulter.end.saturating_sub(log.position())
        };
        assert_eq!(round(0, 0), 0);
        assert_eq!(round(2, 600_000), 0, "large values");
        assert!(round(300, 1000) >= 600_000);
        assert!((1..IDLE_ROUNDS).all(|_| round(1, 1000) > 0));
        assert_eq!(round(1, 1000), 0);
        drop(held);
        // The records reach the disk only now, from the buffer whose end was freed.
        engine.close().expect("close");
        let rebuilt = Engine::open(Options { shards: 2, ..options() }).expect("open").stats();
        assert_eq!((rebuilt.recovery, rebuilt.keys), ("rebuild", u64::from(names.start)));
    }
}
