//! Timeouts of blocking commands.

use ferric_values::numbers::Extended;

use crate::fault::Fault;

const OUT_OF_RANGE: Fault = Fault::error("ERR timeout is out of range");

/// Parses a timeout in seconds and returns it in milliseconds, rounded up. 0 means no timeout.
///
/// # Errors
/// The argument is not a valid timeout.
pub fn parse_timeout(now_ms: u64, arg: &[u8]) -> Result<u64, Fault> {
    let seconds =
        Extended::parse(arg).ok_or(Fault::error("ERR timeout is not a float or out of range"))?;
    let milliseconds = (seconds.to_f64() * 1000.0).ceil();
    // In Redis, a value that overflows 64 bits becomes the minimum integer.
    if !(0.0..i64::MAX as f64).contains(&milliseconds) {
        return Err(Fault::error("ERR timeout is negative"));
    }
    check_deadline(now_ms, milliseconds as u64)
}

/// Checks that the deadline of a timeout fits in an `i64`, and returns the timeout.
///
/// # Errors
/// The deadline is out of range.
pub fn check_deadline(now_ms: u64, milliseconds: u64) -> Result<u64, Fault> {
    if milliseconds > i64::MAX as u64 - now_ms { Err(OUT_OF_RANGE) } else { Ok(milliseconds) }
}
