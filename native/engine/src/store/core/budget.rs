//! The store's memory budget.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::base::account::Pressure;

/// The index may exceed the budget by a quarter, and a small budget up to this many bytes.
const MIN_INDEX_LIMIT: u64 = 112 << 20;

/// The memory limits of a store.
pub(crate) struct Budget {
    /// The limit that has been set, in bytes; `u64::MAX` if there is none.
    configured: AtomicU64,
    /// What the rest of the process or container leaves.
    affordable: AtomicU64,
    /// Whether all segments fit in memory.
    pub all_fits: AtomicBool,
    /// Whether half of the local segments fit in the machine's memory beyond the budget.
    pub fits_page_cache: AtomicBool,
    /// See [`Options::max_index_memory`](crate::Options::max_index_memory).
    max_index: Option<u64>,
    /// How many keys there were when the index reached its limit; `u64::MAX` while it is below.
    max_keys: AtomicU64,
    is_index_full: AtomicBool,
    /// The last measurement of the index.
    index_bytes: AtomicU64,
}

impl Budget {
    pub(crate) fn new(max: u64, max_index: Option<u64>) -> Budget {
        let all_fits = AtomicBool::new(max == u64::MAX);
        Budget {
            configured: AtomicU64::new(max),
            affordable: AtomicU64::new(u64::MAX),
            all_fits,
            fits_page_cache: AtomicBool::new(false),
            max_index,
            max_keys: AtomicU64::new(u64::MAX),
            is_index_full: AtomicBool::new(false),
            index_bytes: AtomicU64::new(0),
        }
    }

    /// Whether new keys are refused.
    #[inline]
    pub(crate) fn is_index_full(&self) -> bool {
        self.is_index_full.load(Ordering::Relaxed)
    }

    /// Records a measurement of the index. Deleting keys frees slots at once but shrinks the index
    /// only later, so beyond its limit the number of keys decides.
    pub(crate) fn note_index(&self, bytes: u64, keys: u64, pressure: Pressure) {
        self.index_bytes.store(bytes, Ordering::Relaxed);
        // What others take refuses new keys only when the memory is about to run out.
        let budget = if pressure == Pressure::Normal { self.configured() } else { self.max() };
        let max_keys = if bytes >= self.index_limit(budget) {
            Some(self.max_keys.load(Ordering::Relaxed)).filter(|it| *it != u64::MAX).unwrap_or(keys)
        } else {
            u64::MAX
        };
        self.max_keys.store(max_keys, Ordering::Relaxed);
        self.is_index_full.store(keys >= max_keys, Ordering::Relaxed);
    }

    /// The bytes by which the index may grow before new keys are refused.
    pub(crate) fn index_headroom(&self) -> u64 {
        self.index_limit(self.configured()).saturating_sub(self.index_bytes.load(Ordering::Relaxed))
    }

    fn index_limit(&self, budget: u64) -> u64 {
        let by_budget = budget.saturating_add(budget / 4).max(MIN_INDEX_LIMIT);
        self.max_index.map_or(u64::MAX, |limit| limit.min(by_budget))
    }

    /// The budget from which limits on stored data are derived.
    pub(crate) fn configured(&self) -> u64 {
        self.configured.load(Ordering::Relaxed)
    }

    /// The budget for caches and requests, which give way to the rest of the container.
    pub(crate) fn max(&self) -> u64 {
        self.configured().min(self.affordable.load(Ordering::Relaxed))
    }

    pub(super) fn set_affordable(&self, bytes: u64) {
        self.affordable.store(bytes, Ordering::Relaxed);
    }

    /// Sets the limit. Memory above it is released over the next seconds.
    pub(crate) fn set_max(&self, max: u64) {
        self.configured.store(max, Ordering::Relaxed);
    }
}

/// How many durable bytes of the open segment stay in memory, if not all of them may.
///
/// A store keeps the segment size that it was created with, so with a smaller budget later on one
/// segment can exceed all of it.
pub(crate) fn open_segment_window(budget: u64, segment_size: u64) -> Option<u64> {
    (segment_size > budget / 4).then_some(budget / 8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_that_has_given_way_refuses_new_keys_only_under_pressure() {
        let budget = Budget::new(600 << 20, Some(1_000 << 20));
        budget.set_affordable(200 << 20);
        let is_full = |mib: u64, pressure| {
            budget.note_index(mib << 20, 1, pressure);
            budget.is_index_full()
        };
        assert!(!is_full(200, Pressure::High));
        assert!(is_full(300, Pressure::High));
        assert!(!is_full(300, Pressure::Normal));
        assert!(is_full(750, Pressure::Normal));
    }
}
