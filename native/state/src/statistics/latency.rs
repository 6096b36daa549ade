//! The latency monitor: events that took longer than `latency-monitor-threshold`, by kind.

use std::collections::{BTreeMap, VecDeque};

use ferric_engine::DiskWork;
use ferric_runtime::sync::Mutex;

/// Maximum samples that are kept of an event, as in Redis.
const MAX_SAMPLES: usize = 160;

/// The event for a slow commit beside this work.
pub fn commit_event(work: Option<DiskWork>) -> &'static str {
    match work {
        None => "commit",
        Some(DiskWork::NewSegment) => "commit-new-segment",
        Some(DiskWork::Deletion) => "commit-deletion",
        Some(DiskWork::Compaction) => "commit-compaction",
        Some(DiskWork::Checkpoint) => "commit-checkpoint",
        Some(DiskWork::Sealing) => "commit-sealing",
        Some(DiskWork::Copy) => "commit-copy",
        Some(DiskWork::Scrub) => "commit-scrub",
        Some(DiskWork::Zeros) => "commit-zeros",
    }
}

/// The slowest occurrence of an event within one second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    /// Seconds since 1970.
    pub at_s: u64,
    /// The duration, in milliseconds.
    pub millis: u64,
}

/// The history of one event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Series {
    /// Oldest first; never empty.
    pub samples: VecDeque<Sample>,
    /// The slowest since the event was last reset, in milliseconds.
    pub max_millis: u64,
}

/// All events that have been slow.
#[derive(Default)]
pub struct LatencyMonitor {
    events: Mutex<BTreeMap<&'static str, Series>>,
}

impl LatencyMonitor {
    /// Notes that `event` was slow.
    pub fn add(&self, event: &'static str, sample: Sample) {
        let mut events = self.events.lock();
        let series = events.entry(event).or_default();
        series.max_millis = series.max_millis.max(sample.millis);
        match series.samples.back_mut() {
            Some(last) if last.at_s == sample.at_s => last.millis = last.millis.max(sample.millis),
            _ => series.samples.push_back(sample),
        }
        if series.samples.len() > MAX_SAMPLES {
            series.samples.pop_front();
        }
    }

    /// The history of every event.
    pub fn events(&self) -> BTreeMap<&'static str, Series> {
        self.events.lock().clone()
    }

    /// The history of one event.
    pub fn series(&self, event: &[u8]) -> Option<Series> {
        let events = self.events.lock();
        events.iter().find(|(name, _)| name.as_bytes() == event).map(|(_, series)| series.clone())
    }

    /// Removes the events that `chosen` selects, and returns their number.
    pub fn reset(&self, chosen: impl Fn(&str) -> bool) -> usize {
        let mut events = self.events.lock();
        let before = events.len();
        events.retain(|name, _| !chosen(name));
        before - events.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_has_one_sample_and_an_event_a_bounded_number() {
        let monitor = LatencyMonitor::default();
        for (at_s, millis) in [(7, 5), (7, 9), (7, 6), (8, 1)] {
            monitor.add("command", Sample { at_s, millis });
        }
        let series = monitor.series(b"command").expect("kept");
        let expected = [Sample { at_s: 7, millis: 9 }, Sample { at_s: 8, millis: 1 }];
        assert_eq!((Vec::from(series.samples), series.max_millis), (expected.to_vec(), 9));
        for at_s in 10..1_000 {
            monitor.add("command", Sample { at_s, millis: 1 });
        }
        let series = monitor.series(b"command").expect("kept");
        assert_eq!((series.samples.len(), series.max_millis), (MAX_SAMPLES, 9));
        assert_eq!((monitor.reset(|name| name == "x"), monitor.reset(|_| true)), (0, 1));
    }
}
