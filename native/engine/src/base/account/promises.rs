//! Memory without a charge that connections may take at any moment, faster than caches can give way.
//!
//! The budget shrinks for it in advance, but only as far as the container has no room beyond the
//! budget. The runtime may keep what closed connections have freed, so the budget grows again only
//! into memory that is measured to be free.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::{Account, Pressure, SLACK_BYTES};

/// Promises do not lower a budget below this.
const MIN_BUDGET_BYTES: u64 = 16 << 20;

#[derive(Default)]
pub(super) struct Promises {
    bytes: AtomicU64,
    /// The budget that they have left in the last round; 0 if they did not lower it.
    lowered_budget: AtomicU64,
}

impl Account {
    /// Changes the bytes that are promised.
    pub fn promise(&self, change: i64) {
        self.promises.bytes.fetch_add(change.cast_unsigned(), Relaxed);
    }

    /// What the promises leave of a `configured` budget in this round, of which the store has
    /// `resident` bytes. `None` if they leave all of it.
    pub(crate) fn budget_beside_promises(&self, configured: u64, resident: u64) -> Option<u64> {
        let Promises { bytes, lowered_budget } = &self.promises;
        let room = self.available.saturating_add(SLACK_BYTES).max(configured);
        let mut budget = room.saturating_sub(bytes.load(Relaxed)).max(MIN_BUDGET_BYTES);
        if let (before @ 1.., Some(gauge)) = (lowered_budget.load(Relaxed), self.gauge.get()) {
            let spare = Pressure::spare_bytes(gauge.last_free());
            budget = budget.min(resident.saturating_add(spare).max(before));
        }
        let lowered = (budget < configured).then_some(budget);
        lowered_budget.store(lowered.unwrap_or(0), Relaxed);
        lowered
    }
}
