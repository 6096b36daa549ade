//! The monotonic clock and the wall clock.

use std::ops::{Add, Sub};
use std::time::{Duration, Instant};

use crate::sim::task;

/// The wall-clock time at which every simulation begins: 2026-01-01.
const SIMULATED_UNIX_START: Duration = Duration::from_secs(1_767_225_600);

/// The clock of `Instant`.
#[cfg(target_vendor = "apple")]
const MONOTONIC: libc::clockid_t = libc::CLOCK_UPTIME_RAW;
#[cfg(not(target_vendor = "apple"))]
const MONOTONIC: libc::clockid_t = libc::CLOCK_MONOTONIC;

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// A reading of the monotonic clock, for code that every command runs. Taking and subtracting it
/// needs a third of the instructions of an `Instant`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tick(u64);

impl Tick {
    /// The nanoseconds since an earlier reading; zero if it is later.
    #[inline]
    #[must_use]
    pub fn nanos_since(self, earlier: Tick) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

impl Sub for Tick {
    type Output = Duration;

    #[inline]
    fn sub(self, earlier: Tick) -> Duration {
        Duration::from_nanos(self.nanos_since(earlier))
    }
}

impl Add<Duration> for Tick {
    type Output = Tick;

    fn add(self, time: Duration) -> Tick {
        Tick(self.0.saturating_add(nanos(time)))
    }
}

impl Sub<Duration> for Tick {
    type Output = Tick;

    fn sub(self, time: Duration) -> Tick {
        Tick(self.0.saturating_sub(nanos(time)))
    }
}

/// The seconds and nanoseconds of a clock; zero if it is negative.
#[inline]
fn read(clock: libc::clockid_t) -> (u64, u32) {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is a place for the result. The call cannot fail for the clocks of this module.
    unsafe { libc::clock_gettime(clock, &raw mut time) };
    u64::try_from(time.tv_sec).map_or((0, 0), |seconds| (seconds, time.tv_nsec as u32))
}

/// Reads the monotonic clock.
#[inline]
pub fn tick() -> Tick {
    if let Some(task) = task::current() {
        return Tick(nanos(task.elapsed()));
    }
    let (seconds, nanos) = read(MONOTONIC);
    Tick(seconds * NANOS_PER_SECOND + u64::from(nanos))
}

/// Replaces `Instant::now`.
#[inline]
pub fn now() -> Instant {
    task::current().map_or_else(Instant::now, |task| task.now())
}

/// Replaces `Instant::elapsed`.
#[inline]
pub fn since(earlier: Instant) -> Duration {
    now().saturating_duration_since(earlier)
}

/// The wall-clock time since 1970; zero if the clock shows an earlier time.
#[inline]
pub fn unix() -> Duration {
    match task::current() {
        Some(task) => SIMULATED_UNIX_START + task.elapsed() - task.wall_clock_lag(),
        None => {
            let (seconds, nanos) = read(libc::CLOCK_REALTIME);
            Duration::new(seconds, nanos)
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn the_clocks_agree_with_those_of_std() {
        let (outer, before) = (Instant::now(), UNIX_EPOCH.elapsed().unwrap());
        let (first, inner, wall) = (tick(), Instant::now(), unix());
        let (least, between) = (inner.elapsed(), tick() - first);
        assert!((least..=outer.elapsed()).contains(&between));
        assert!((before..=UNIX_EPOCH.elapsed().unwrap()).contains(&wall));
        assert_eq!(first - (first + between), Duration::ZERO);
    }
}
