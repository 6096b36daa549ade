//! The wall clock and the monotonic clock.

use ferric_engine::{Clock, SystemClock};
use ferric_runtime::time;

/// Monotonic milliseconds, for idle times, timeouts, pauses and rates. Setting the system clock
/// does not affect them. Only times that are stored or shown as dates use the wall clock.
#[inline]
pub fn steady_ms() -> u64 {
    SystemClock.steady_ms()
}

/// The wall clock, in microseconds since 1970.
pub(crate) fn wall_clock_us() -> u64 {
    u64::try_from(time::unix().as_micros()).unwrap_or(u64::MAX)
}
