//! How busy a thread is.

use std::time::{Duration, Instant};

use ferric_server::Exclusive;
use nix::time::{ClockId, clock_gettime};

use crate::platform::{Os, Platform};

/// The interval at which a thread measures its CPU use.
const WINDOW: Duration = Duration::from_millis(100);
/// A thread that has not measured its load for this long is taken to be asleep.
pub(crate) const STALE_AFTER: Duration = WINDOW.saturating_mul(3);
/// CPU use, in percent, from which a thread has too many clients.
pub(crate) const BUSY_PERCENT: u8 = 90;
/// Idle time, in percent of one processor, that another thread needs. If clients on the same
/// machine leave less, threads would preempt each other for milliseconds, even while they hold
/// locks.
const MIN_IDLE_PERCENT: u64 = 30;
/// CPU use, in percent, from which a thread's own syncs count as work. Below it the disk is the
/// limit, and two threads would only halve the frames.
const MIN_PERCENT_WITH_SYNCS: u8 = 50;

/// A thread's load during one window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Load {
    /// CPU use, in percent of one processor.
    pub percent: u8,
    /// Whether the thread was busy, with commands or its own syncs, while another processor was idle.
    pub has_idle_processor: bool,
    /// The shard whose exclusive lock the thread held or waited for during most of its CPU time.
    pub hot_shard: Option<u8>,
}

/// Measures the load of the thread that uses it.
pub(crate) struct LoadMeter {
    since: Instant,
    used: Duration,
    /// The machine's idle time when the last window ended, if the thread was busy in it.
    idle_before: Option<u64>,
    /// Time in its own syncs. They are only timed after a window in which they could have counted.
    syncing: Option<Duration>,
    /// Time in each shard, by [`Exclusive::shard`].
    exclusive: [Duration; u64::BITS as usize],
}

impl LoadMeter {
    pub(crate) fn new(now: Instant) -> LoadMeter {
        LoadMeter {
            since: now,
            used: used(),
            idle_before: None,
            syncing: None,
            exclusive: [Duration::ZERO; _],
        }
    }

    pub(crate) fn add(&mut self, Exclusive { shard, time }: Exclusive) {
        self.exclusive[usize::from(shard)] += time;
    }

    /// Call before the thread syncs the log, and pass the result to [`LoadMeter::end_sync`].
    pub(crate) fn begin_sync(&self) -> Option<Instant> {
        self.syncing.map(|_| Instant::now())
    }

    pub(crate) fn end_sync(&mut self, began: Option<Instant>) {
        if let Some((total, began)) = self.syncing.as_mut().zip(began) {
            *total += began.elapsed();
        }
    }

    /// Whether the window is over.
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.since) >= WINDOW
    }

    /// Call frequently. Returns the load once a window is over, unless the thread has just woken
    /// from a long sleep.
    pub(crate) fn sample(&mut self, now: Instant) -> Option<Load> {
        let window = now.saturating_duration_since(self.since);
        if window < WINDOW {
            return None;
        }
        let over = std::mem::replace(self, LoadMeter::new(now));
        let used = self.used.saturating_sub(over.used);
        let percent_of =
            |time: Duration| (time.as_nanos() * 100 / window.as_nanos()).min(100) as u8;
        let percent = percent_of(used);
        if window > STALE_AFTER && percent < BUSY_PERCENT {
            return None;
        }
        self.syncing =
            (MIN_PERCENT_WITH_SYNCS..BUSY_PERCENT).contains(&percent).then_some(Duration::ZERO);
        let needed = needed_idle_percent(percent, over.syncing.map_or(0, percent_of));
        if needed.is_some() {
            self.idle_before = Os::idle_ticks();
        }
        // A tick is 10 ms everywhere.
        let wanted = window.as_millis() as u64 * needed.unwrap_or_default() / 1000;
        let idle = over.idle_before.zip(self.idle_before);
        let has_idle_processor = idle.is_some_and(|(before, idle)| idle >= before + wanted);
        let hot_shard = (0..).zip(over.exclusive).find(|(_, time)| *time > used / 2);
        Some(Load { percent, has_idle_processor, hot_shard: hot_shard.map(|(shard, _)| shard) })
    }
}

/// If a thread is busy: the idle time, in percent of one processor, that sharing its clients needs.
fn needed_idle_percent(percent: u8, sync_percent: u8) -> Option<u64> {
    if percent >= BUSY_PERCENT {
        return Some(MIN_IDLE_PERCENT);
    }
    // Its own processor is idle while it waits. A whole further one is needed, because the log's
    // thread then writes the frames beside both.
    (percent >= MIN_PERCENT_WITH_SYNCS && percent + sync_percent >= BUSY_PERCENT)
        .then(|| u64::from(100 - percent) + 100)
}

/// Processor time of this thread.
fn used() -> Duration {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map_or(Duration::ZERO, Duration::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_reports_cpu_use_and_the_hot_shard() {
        let mut meter = LoadMeter::new(Instant::now());
        meter.add(Exclusive { shard: 5, time: 2 * WINDOW });
        assert_eq!(meter.sample(meter.since + WINDOW / 2), None);
        let load = meter.sample(meter.since + STALE_AFTER).expect("it is over");
        assert!(load.percent < BUSY_PERCENT && load.hot_shard == Some(5), "{load:?}");
        assert_eq!(meter.sample(meter.since + WINDOW).expect("the next one").hot_shard, None);
    }

    #[test]
    fn its_own_syncs_make_a_thread_busy_unless_the_disk_is_the_limit() {
        assert_eq!(needed_idle_percent(95, 0), Some(MIN_IDLE_PERCENT));
        assert_eq!(needed_idle_percent(60, 35), Some(140));
        assert_eq!(needed_idle_percent(60, 10), None);
        assert_eq!(needed_idle_percent(20, 80), None);
    }

    #[test]
    fn no_load_is_reported_after_a_long_sleep() {
        let mut meter = LoadMeter::new(Instant::now());
        assert_eq!(meter.sample(meter.since + 100 * WINDOW), None);
    }
}
