//! Counts the commands for each slot on a leader, in strict mode or with several groups.

use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ferric_sharding::SLOTS;

/// The counters take 128 KiB, so they are allocated on first use.
#[derive(Default)]
pub struct SlotLoad(OnceLock<Box<[AtomicU64]>>);

impl SlotLoad {
    /// Threads may lose each other's increments, which spares a hot slot the locked instruction.
    #[inline]
    pub fn count(&self, slot: u16) {
        let counters = self.0.get_or_init(|| (0..SLOTS).map(|_| AtomicU64::new(0)).collect());
        let counter = &counters[usize::from(slot)];
        counter.store(counter.load(Relaxed) + 1, Relaxed);
    }

    /// About how many commands this node has executed for a slot since it started.
    pub fn of(&self, slot: u16) -> u64 {
        self.0.get().map_or(0, |counters| counters[usize::from(slot)].load(Relaxed))
    }

    /// The same for all slots together.
    pub fn total(&self) -> u64 {
        self.0.get().map_or(0, |counters| counters.iter().map(|it| it.load(Relaxed)).sum())
    }
}
