//! Parsing of command arguments: numbers, expiry times and timeouts.

mod expiry;
mod timeout;

use ferric_values::numbers::parse_i64;

use crate::fault::Fault;

pub use expiry::{Unit, invalid_expire_time};
pub use timeout::{check_deadline, parse_timeout};

/// Parses an integer in the syntax that [`parse_i64`] accepts.
///
/// # Errors
/// Redis's error for an argument that is not an integer.
pub fn parse_i64_or_fault(text: &[u8]) -> Result<i64, Fault> {
    parse_i64(text).ok_or(Fault::error("ERR value is not an integer or out of range"))
}
