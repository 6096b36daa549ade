//! Segments whose records are being replaced quickly. What would be copied out of them now is garbage a few seconds later.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::survey::Known;
use crate::address::Region;

/// Least time between two looks at a segment.
const LOOK: Duration = Duration::from_millis(900);
/// A segment is waited for while it loses one in so many of its live bytes from look to look.
const QUICK: u64 = 4;
/// And while more than one in so many of its bytes are live: so for 25 looks at most.
const LITTLE: u64 = 1000;

/// What the segments of the log had when they were last looked at.
#[derive(Default)]
pub(super) struct Decay(HashMap<u64, Look>);

#[derive(Clone, Copy)]
struct Look {
    at: Instant,
    live: u64,
    /// It had lost much since the look before, or there was none.
    is_quick: bool,
}

impl Decay {
    /// The numbers of those segments that are better merged later.
    pub(super) fn worth_waiting_for(&mut self, segments: &[Known], now: Instant) -> Vec<u64> {
        let before = std::mem::take(&mut self.0);
        let mut waiting = Vec::new();
        for segment in segments.iter().filter(|segment| segment.region == Region::Log) {
            let live = segment.live.bytes;
            let look = match before.get(&segment.number) {
                Some(last) if now - last.at < LOOK => *last,
                Some(last) => {
                    Look { at: now, live, is_quick: live < last.live - last.live / QUICK }
                }
                None => Look { at: now, live, is_quick: true },
            };
            self.0.insert(segment.number, look);
            if look.is_quick && live > segment.summary.bytes / LITTLE {
                waiting.push(segment.number);
            }
        }
        waiting
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::live::Share;
    use crate::record::summary::Summary;

    /// Whether a segment of a megabyte is waited for, at looks that are `step` apart and find so many live bytes.
    fn waits<const N: usize>(step: Duration, live: [u64; N]) -> [bool; N] {
        let (mut decay, mut now) = (Decay::default(), Instant::now());
        live.map(|bytes| {
            let summary = Summary { bytes: 1_000_000, ..Summary::default() };
            let live = Share { bytes, ..Share::default() };
            now += step;
            let segment = Known { number: 7, region: Region::Log, start: 0, summary, live };
            decay.worth_waiting_for(&[segment], now) == [7]
        })
    }

    #[test]
    fn a_segment_is_waited_for_until_it_loses_little() {
        assert_eq!(waits(LOOK, [600_000, 300_000, 280_000, 280_000]), [true, true, false, false]);
    }

    #[test]
    fn next_to_nothing_is_not_waited_for() {
        assert_eq!(waits(LOOK, [8000, 2000, 500]), [true, true, false]);
        assert_eq!(waits(LOOK, [0]), [false]);
    }

    #[test]
    fn rounds_that_follow_each_other_closely_are_one_look() {
        assert_eq!(waits(LOOK / 2, [600_000, 590_000, 580_000]), [true, true, false]);
    }
}
