//! The wall clock and the monotonic clock.

use ferric_engine::{Access, Clock, SystemClock};
use ferric_runtime::time;

/// Monotonic milliseconds, for idle times, timeouts, pauses and rates. Setting the system clock
/// does not affect them. Only times that are stored or shown as dates use the wall clock.
#[inline]
pub fn steady_ms() -> u64 {
    SystemClock.steady_ms()
}

/// The wall clock, in microseconds since 1970.
#[inline]
pub fn wall_clock_us() -> u64 {
    u64::try_from(time::unix().as_micros()).unwrap_or(u64::MAX)
}

/// Calls `read` with the time by which keys count as expired.
///
/// A lookup deletes an expired key. After a jump of the clock, work that visits many keys would
/// delete all that have a TTL, although the engine itself waits for the clock to settle.
pub fn with_steady_clock<'e, R>(
    access: &mut Access<'e>,
    read: impl FnOnce(&mut Access<'e>, u64) -> R,
) -> R {
    let now_ms = access.expiry_clock_ms();
    if now_ms == 0 || access.is_clock_steady() {
        return read(access, now_ms);
    }
    access.set_replaying(true);
    let result = read(access, now_ms);
    access.set_replaying(false);
    result
}
