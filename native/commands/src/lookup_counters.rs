//! Counters of keyspace hits and misses.

use std::cell::Cell;

/// Buffers the key lookups of running commands, so that a command that is rerun does not count
/// twice.
#[derive(Debug, Default)]
pub struct LookupCounters {
    hits: Cell<u64>,
    misses: Cell<u64>,
    /// Hits and misses of completed commands.
    confirmed: Cell<(u64, u64)>,
}

impl LookupCounters {
    /// Records a hit or a miss.
    #[inline]
    pub fn add(&self, hit: bool) {
        let counter = if hit { &self.hits } else { &self.misses };
        counter.set(counter.get() + 1);
    }

    /// Confirms the lookups of a completed command.
    #[inline]
    pub fn confirm(&self) {
        self.confirmed.set((self.hits.get(), self.misses.get()));
    }

    /// Discards the lookups of a command that will be rerun.
    pub fn forget(&self) {
        self.rewind(self.confirmed.get());
    }

    /// The lookups so far, for [`LookupCounters::rewind`].
    #[inline]
    pub fn mark(&self) -> (u64, u64) {
        (self.hits.get(), self.misses.get())
    }

    /// Discards the lookups since a mark, when one command of a transaction will be rerun.
    pub fn rewind(&self, (hits, misses): (u64, u64)) {
        self.hits.set(hits);
        self.misses.set(misses);
    }

    /// Returns the confirmed hits and misses, and resets the counters.
    #[inline]
    pub fn take(&self) -> (u64, u64) {
        self.forget();
        self.hits.set(0);
        self.misses.set(0);
        self.confirmed.take()
    }
}
