//! Allocates the pages ahead of the log's tail in the background.
//!
//! The first write to a huge page waits until the kernel has zeroed it, and in a virtual machine
//! until the host has supplied it. That takes milliseconds, during which the writer holds a shard's
//! lock and serves no other client.

use std::ops::Range;

use super::{Log, Memory};

/// Pages are allocated while the log grows by a granule within this many rounds.
const MAX_ROUNDS_PER_GRANULE: u64 = 32;
/// At most the segment size divided by this is allocated ahead.
const MAX_AHEAD_DIVISOR: u64 = 4;
/// Larger records reuse the memory of other segments, may leave the end of theirs unused, and may
/// consist of zeros that take no memory.
const MAX_MEAN_RECORD_BYTES: u64 = 16 << 10;
/// Unused pages are freed after this many rounds in which none were needed.
const IDLE_ROUNDS: u32 = 10;

/// State kept between rounds.
#[derive(Default)]
pub(crate) struct Prefaulter {
    /// The end of the log, and the number of its records, in the last round.
    last: (u64, u64),
    /// The address up to which pages have been allocated; 0 if no unused ones are left.
    end: u64,
    idle_rounds: u32,
}

impl Prefaulter {
    /// Allocates the pages for two more rounds like the last one.
    pub(crate) fn round(&mut self, log: &Log) {
        // A follower writes frames without holding the tail, so its pages could not be freed.
        if log.is_shared() {
            return;
        }
        let (position, records) = (log.position(), log.records());
        let before = std::mem::replace(&mut self.last, (position, records));
        let (grown, granule) = (position.saturating_sub(before.0), log.segments.granule());
        if grown * MAX_ROUNDS_PER_GRANULE >= granule
            && grown <= (records - before.1) * MAX_MEAN_RECORD_BYTES
        {
            let ahead = (2 * grown).min(log.segments.size() / MAX_AHEAD_DIVISOR);
            let from = self.end.max(position.next_multiple_of(granule));
            let allocated = log.prefault(from..(position + ahead).next_multiple_of(granule));
            (self.end, self.idle_rounds) = (self.end.max(allocated), 0);
        } else if self.end != 0 {
            self.idle_rounds += 1;
            if self.idle_rounds == IDLE_ROUNDS {
                log.free_unused_pages();
                self.end = 0;
            }
        }
    }

    /// [`Prefaulter::round`] for a follower, which cannot free unused pages. They stay allocated
    /// until the open segment fills, so the log has to grow by a granule in each round.
    pub(crate) fn follower_round(&mut self, log: &Log) {
        let position = log.position();
        let before = std::mem::replace(&mut self.last.0, position);
        let grown = position.saturating_sub(before);
        let granule = log.segments.granule();
        if before > 0 && grown >= granule {
            let from = self.end.max(position.next_multiple_of(granule));
            let end = (position + 2 * grown).next_multiple_of(granule);
            self.end = self.end.max(log.prefault(from..end));
        }
    }
}

impl Log {
    /// Allocates the whole granules at `addresses`, as far as they are in the open segment. Returns
    /// the address where that ends.
    fn prefault(&self, addresses: Range<u64>) -> u64 {
        let number = self.open_segment().0;
        let (start, memory) = (self.segments.start(number), self.segments.memory(number));
        let Some(Memory::Buffer(buffer)) = memory.as_deref() else { return 0 };
        let end = addresses.end.min(start + buffer.len() as u64);
        let granule = self.segments.granule() as usize;
        // One at a time, because other threads cannot map memory during the call.
        for address in (addresses.start.max(start)..end).step_by(granule) {
            let offset = (address - start) as usize;
            buffer.prefault(offset..offset + granule);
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
            prefaulter.round(log);
            prefaulter.end.saturating_sub(log.position())
        };
        assert_eq!(round(3, 100_000), 0, "large values");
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
