//! Measures what the process really has left of its machine or container.
//!
//! A charge ends when its memory is freed, but the allocator keeps that memory, and neither the
//! caches nor long buffers can reuse it. The charges alone therefore cannot tell how near the
//! limit is.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::Pressure;

/// Between two measurements, charges change by the spare memory divided by this, or by the minimum.
const STEP_DIVISOR: u64 = 8;
const MIN_STEP_BYTES: u64 = 1 << 20;
/// Between two trims, they change by the budget divided by this, or by the minimum.
const TRIM_STEP_DIVISOR: u64 = 32;
const MIN_TRIM_STEP_BYTES: u64 = 4 << 20;

/// Returns how many more bytes the process can take before the kernel kills it.
pub type FreeMemory = Arc<dyn Fn() -> u64 + Send + Sync>;

/// Measures more often the less is free, and trims the heap before the memory runs out. The thread
/// that allocates does both, because a long command can hold up the background thread.
pub(super) struct Gauge {
    read_free: FreeMemory,
    trim: fn(),
    trim_step: u64,
    /// The last measurement, and the highest since the last trim.
    free: AtomicU64,
    most_free: AtomicU64,
    /// The sum of all changes, and the sums from which a measurement is due and a trim is allowed.
    changed: AtomicU64,
    measure_at: AtomicU64,
    trim_at: AtomicU64,
}

impl Gauge {
    pub(super) fn new(read_free: FreeMemory, trim: fn(), budget: u64) -> Gauge {
        Gauge {
            read_free,
            trim,
            trim_step: (budget / TRIM_STEP_DIVISOR).max(MIN_TRIM_STEP_BYTES),
            free: 0.into(),
            most_free: 0.into(),
            changed: 0.into(),
            measure_at: 0.into(),
            trim_at: 0.into(),
        }
    }

    /// Notes that a charge or the store's own memory has changed.
    pub(super) fn note_change(&self, old: u64, new: u64) {
        let change = old.abs_diff(new);
        let changed = self.changed.fetch_add(change, Relaxed) + change;
        if old < new && changed >= self.measure_at.load(Relaxed) {
            self.measure(change, self.trim_step);
        }
    }

    /// The pressure after `more` bytes. Only a new measurement, after a trim, can report any.
    pub(super) fn pressure(&self, more: u64) -> Pressure {
        match Pressure::of(self.free.load(Relaxed).saturating_sub(more)) {
            Pressure::Normal => Pressure::Normal,
            _ => Pressure::of(self.measure(more, 0).saturating_sub(more)),
        }
    }

    /// The free bytes of the last measurement.
    pub(super) fn last_free(&self) -> u64 {
        self.free.load(Relaxed)
    }

    /// The free bytes, after a trim if `more` would leave few.
    pub(super) fn free_before(&self, more: u64) -> u64 {
        self.measure(more, 0)
    }

    /// Measures without a change, because other processes may have taken memory.
    pub(super) fn refresh(&self) {
        self.measure(0, self.trim_step);
    }

    /// Returns the free bytes before `more` are allocated. Trims only if the process has grown by
    /// `min_growth`, so that one that rests near its limit does not keep trimming.
    #[cold]
    fn measure(&self, more: u64, min_growth: u64) -> u64 {
        let changed = self.changed.load(Relaxed);
        let mut free = (self.read_free)();
        let growth = self.most_free.fetch_max(free, Relaxed).saturating_sub(free);
        let is_low = Pressure::of(free.saturating_sub(more)) > Pressure::Normal;
        if is_low && growth >= min_growth && changed >= self.trim_at.load(Relaxed) {
            self.trim_at.store(changed + self.trim_step, Relaxed);
            (self.trim)();
            free = (self.read_free)();
            self.most_free.store(free, Relaxed);
        }
        let spare = Pressure::spare_bytes(free.saturating_sub(more));
        self.measure_at.store(changed + (spare / STEP_DIVISOR).max(MIN_STEP_BYTES), Relaxed);
        self.free.store(free, Relaxed);
        free
    }
}
