//! Detects segments whose records are being replaced quickly. Records copied from them now would be
//! garbage a few seconds later.

use std::time::{Duration, Instant};

use ferric_runtime::random::HashMap;

use super::statistics::SegmentInfo;
use crate::format::address::Region;

/// Minimum time between two samples of a segment.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(900);
/// Compaction waits while a segment loses more than its live bytes divided by this between samples.
const QUICK_LOSS_DIVISOR: u64 = 4;
/// It stops waiting when the live bytes fall to the segment's bytes divided by this: after at most
/// 25 samples.
const MIN_LIVE_DIVISOR: u64 = 1000;

/// The last sample of each log segment.
#[derive(Default)]
pub(super) struct Decay(HashMap<u64, Sample>);

#[derive(Clone, Copy)]
struct Sample {
    at: Instant,
    live: u64,
    /// The segment lost many live bytes since the previous sample, or this is the first.
    is_quick: bool,
}

impl Decay {
    /// The numbers of the segments that are better compacted later.
    pub(super) fn worth_waiting_for(&mut self, segments: &[SegmentInfo], now: Instant) -> Vec<u64> {
        let before = std::mem::take(&mut self.0);
        let mut waiting = Vec::new();
        for segment in segments.iter().filter(|segment| segment.region == Region::Log) {
            let live = segment.live.bytes;
            let sample = match before.get(&segment.number) {
                Some(last) if now - last.at < SAMPLE_INTERVAL => *last,
                Some(last) => Sample {
                    at: now,
                    live,
                    is_quick: live < last.live - last.live / QUICK_LOSS_DIVISOR,
                },
                None => Sample { at: now, live, is_quick: true },
            };
            self.0.insert(segment.number, sample);
            if sample.is_quick && live > segment.summary.bytes / MIN_LIVE_DIVISOR {
                waiting.push(segment.number);
            }
        }
        waiting
    }
}

#[cfg(test)]
mod tests {
    use ferric_runtime::time;

    use super::*;
    use crate::format::record::summary::Summary;
    use crate::keyspace::live::Share;

    /// Whether compaction waits for a 1 MB segment, given these live bytes at samples `step` apart.
    fn waits<const N: usize>(step: Duration, live: [u64; N]) -> [bool; N] {
        let (mut decay, mut now) = (Decay::default(), time::now());
        live.map(|bytes| {
            let summary = Summary { bytes: 1_000_000, ..Summary::default() };
            let live = Share { bytes, ..Share::default() };
            now += step;
            let segment = SegmentInfo { number: 7, region: Region::Log, start: 0, summary, live };
            decay.worth_waiting_for(&[segment], now) == [7]
        })
    }

    #[test]
    fn a_segment_is_waited_for_until_it_loses_little() {
        assert_eq!(
            waits(SAMPLE_INTERVAL, [600_000, 300_000, 280_000, 280_000]),
            [true, true, false, false]
        );
    }

    #[test]
    fn nearly_dead_segment_is_not_waited_for() {
        assert_eq!(waits(SAMPLE_INTERVAL, [8000, 2000, 500]), [true, true, false]);
        assert_eq!(waits(SAMPLE_INTERVAL, [0]), [false]);
    }

    #[test]
    fn rounds_in_quick_succession_share_a_sample() {
        assert_eq!(waits(SAMPLE_INTERVAL / 2, [600_000, 590_000, 580_000]), [true, true, false]);
    }
}
