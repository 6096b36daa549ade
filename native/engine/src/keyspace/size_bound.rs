//! An upper bound of the size of all data, which few writes change.
//!
//! The exact size is a sum over the shards, each on a cache line that its writers keep changing. So
//! each shard also adds a ceiling for its size to one total, and moves it only in steps.

use std::sync::Arc;

use crate::base::sync::{AtomicU64, Ordering};

/// A shard's size may change by this much in either direction before its ceiling moves.
const STEP_BYTES: u64 = 4 << 10;
/// The most by which a ceiling exceeds its shard's size.
pub(crate) const MAX_SLACK_BYTES: u64 = 2 * STEP_BYTES;

/// The sum of all ceilings, on cache lines of its own.
#[derive(Default)]
#[repr(align(128))]
pub(crate) struct SizeBound(AtomicU64);

impl SizeBound {
    #[inline]
    pub(crate) fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// One shard's part of a [`SizeBound`], under that shard's lock.
#[derive(Default)]
pub(crate) struct Ceiling {
    total: Arc<SizeBound>,
    low: u64,
    high: u64,
}

impl Ceiling {
    pub(crate) fn new(total: &Arc<SizeBound>, bytes: u64) -> Ceiling {
        let mut ceiling = Ceiling { total: Arc::clone(total), low: 0, high: 0 };
        ceiling.move_to(bytes);
        ceiling
    }

    #[inline]
    pub(crate) fn grow_to(&mut self, bytes: u64) {
        if bytes > self.high {
            self.move_to(bytes);
        }
    }

    #[inline]
    pub(crate) fn shrink_to(&mut self, bytes: u64) {
        if bytes < self.low {
            self.move_to(bytes);
        }
    }

    #[cold]
    #[inline(never)]
    fn move_to(&mut self, bytes: u64) {
        self.low = bytes.saturating_sub(STEP_BYTES);
        let before = std::mem::replace(&mut self.high, bytes + STEP_BYTES);
        // In one step, so that no reader finds the shard missing from the total.
        self.total.0.fetch_add(self.high.wrapping_sub(before), Ordering::Relaxed);
    }
}
