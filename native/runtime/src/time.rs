//! The monotonic clock and the wall clock.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::sim::task;

/// The wall-clock time at which every simulation begins: 2026-01-01.
const SIMULATED_UNIX_START: Duration = Duration::from_secs(1_767_225_600);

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
        None => SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
    }
}
