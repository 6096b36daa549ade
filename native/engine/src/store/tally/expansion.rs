//! Estimates the original length of compressed records.
//!
//! A hint has only the stored length. The original one is in the record, and reading it for every
//! key would cost as much as reading short values. So records of one class and of a similar stored
//! length are taken to expand alike. Compaction and the census provide the samples.

use ferric_runtime::random::HashMap;

/// The census takes a sample after so many original bytes, or after those that it has seen divided
/// by `SAMPLE_DIVISOR` if that is more.
const MIN_SAMPLE_INTERVAL_BYTES: u64 = 64 << 10;
const SAMPLE_DIVISOR: u64 = 32;

#[derive(Default)]
struct Samples {
    stored_bytes: u64,
    original_bytes: u64,
    /// Original bytes that the census has seen, and at which it takes the next sample.
    seen_bytes: u64,
    due_bytes: u64,
}

/// Samples by class and by the logarithm of the stored length, so at most 32 sums for a class.
#[derive(Default)]
pub(crate) struct Expansions(HashMap<(u16, u32), Samples>);

impl Expansions {
    pub(crate) fn add_sample(&mut self, class: u16, stored: u64, original: u64) {
        let samples = self.0.entry((class, stored.ilog2())).or_default();
        samples.stored_bytes += stored;
        samples.original_bytes += original;
    }

    /// `None` without a sample.
    pub(crate) fn estimate(&self, class: u16, stored: u64) -> Option<u64> {
        let samples = self.0.get(&(class, stored.ilog2()))?;
        let ratio = samples.original_bytes as f64 / samples.stored_bytes as f64;
        Some((stored as f64 * ratio).round() as u64)
    }

    /// Notes a record of the census, and returns whether it should be a sample.
    pub(crate) fn is_sample_due(&mut self, class: u16, stored: u64) -> bool {
        let estimate = self.estimate(class, stored).unwrap_or(stored);
        let Some(samples) = self.0.get_mut(&(class, stored.ilog2())) else { return true };
        samples.seen_bytes += estimate;
        let is_due = samples.seen_bytes >= samples.due_bytes.max(MIN_SAMPLE_INTERVAL_BYTES);
        if is_due {
            let interval = MIN_SAMPLE_INTERVAL_BYTES.max(samples.seen_bytes / SAMPLE_DIVISOR);
            samples.due_bytes = samples.seen_bytes + interval;
        }
        is_due
    }
}
