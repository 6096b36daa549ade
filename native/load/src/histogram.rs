//! A latency histogram with buckets about 1.6 % wide.

use std::time::Duration;

/// Buckets for each power of two.
const PER_OCTAVE: u32 = 64;
const OCTAVE_BITS: u32 = PER_OCTAVE.ilog2();

/// A histogram of durations, with constant memory use.
#[derive(Debug, Clone)]
pub struct Histogram {
    buckets: Vec<u64>,
    count: u64,
}

impl Default for Histogram {
    fn default() -> Histogram {
        Histogram { buckets: vec![0; bucket(u64::MAX) + 1], count: 0 }
    }
}

impl Histogram {
    /// Records a sample.
    pub fn add(&mut self, time: Duration) {
        // A `u64` of nanoseconds covers 584 years.
        self.buckets[bucket(time.as_nanos() as u64)] += 1;
        self.count += 1;
    }

    /// Adds all samples of `other`.
    pub fn merge(&mut self, other: &Histogram) {
        for (mine, theirs) in self.buckets.iter_mut().zip(&other.buckets) {
            *mine += theirs;
        }
        self.count += other.count;
    }

    /// The fraction (0 to 1) of samples that do not exceed `time`, or 1 if there are no samples.
    pub fn share_within(&self, time: Duration) -> f64 {
        let within: u64 = self.buckets[..=bucket(time.as_nanos() as u64)].iter().sum();
        if within == self.count { 1.0 } else { within as f64 / self.count as f64 }
    }

    /// The duration at `quantile` (0 to 1), or zero if there are no samples.
    pub fn quantile(&self, quantile: f64) -> Duration {
        let rank = (self.count as f64 * quantile).ceil() as u64;
        let mut seen = 0;
        for (number, count) in self.buckets.iter().enumerate() {
            seen += count;
            if seen >= rank && seen > 0 {
                return Duration::from_nanos(upper(number));
            }
        }
        Duration::ZERO
    }
}

/// The bucket of a number of nanoseconds.
fn bucket(nanoseconds: u64) -> usize {
    let octave = (nanoseconds | u64::from(PER_OCTAVE)).ilog2() - OCTAVE_BITS;
    let within = (nanoseconds >> octave) as usize;
    octave as usize * PER_OCTAVE as usize + within
}

/// The largest number in a bucket.
fn upper(bucket: usize) -> u64 {
    let octave = (bucket as u32 / PER_OCTAVE).saturating_sub(1);
    let within = bucket as u64 - u64::from(octave * PER_OCTAVE);
    ((within + 1) << octave) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_upper_bound_is_close_to_the_sample() {
        for n in (0..300).chain([1000, 12_345, 1 << 30, (1 << 40) + 17]) {
            let top = upper(bucket(n));
            assert!(top >= n && top as f64 <= n as f64 * 1.016 + 1.0, "{n}: {top}");
        }
    }

    #[test]
    fn quantiles() {
        let mut histogram = Histogram::default();
        assert_eq!(histogram.quantile(0.5), Duration::ZERO);
        (1..=100).for_each(|us| histogram.add(Duration::from_micros(us)));
        assert_eq!(histogram.share_within(Duration::from_micros(25)), 0.25);
        let mut other = Histogram::default();
        other.add(Duration::from_secs(1));
        histogram.merge(&other);
        let p50 = histogram.quantile(0.5).as_nanos();
        assert!((51_000..52_000).contains(&p50), "{p50}");
        assert!(histogram.quantile(1.0) >= Duration::from_secs(1));
    }
}
