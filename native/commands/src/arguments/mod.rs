//! Parsing of command arguments: numbers, expiry times and timeouts.

mod expiry;
mod timeout;

use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use crate::context::Args;
use crate::fault::{Fault, SYNTAX};

pub use expiry::{Unit, invalid_expire_time};
pub use timeout::{check_deadline, parse_timeout};

/// Parses an integer in the syntax that [`parse_i64`] accepts.
///
/// # Errors
/// Redis's error for an argument that is not an integer.
#[inline]
pub fn parse_i64_or_fault(text: &[u8]) -> Result<i64, Fault> {
    parse_i64(text).ok_or(Fault::error("ERR value is not an integer or out of range"))
}

/// Parses an integer of at least `min`, or fails with the error `otherwise`.
pub(crate) fn parse_at_least(
    min: i64,
    arg: &[u8],
    otherwise: &'static str,
) -> Result<usize, Fault> {
    let number = parse_i64(arg).filter(|&number| number >= min);
    number.and_then(|number| usize::try_from(number).ok()).ok_or(Fault::error(otherwise))
}

/// Parses `numkeys key [key ...] end [COUNT count]` after the name of LMPOP or ZMPOP. Returns the
/// keys, the end to take from, and how many elements.
pub(crate) fn parse_multi_pop<'a, E>(
    args: Args<'a>,
    parse_end: fn(&[u8]) -> Result<E, Fault>,
) -> Result<(Args<'a>, E, usize), Fault> {
    let key_count = parse_at_least(1, args[1], "ERR numkeys should be greater than 0")?;
    let Some((keys, [end, options @ ..])) = args[2..].split_at_checked(key_count) else {
        return Err(SYNTAX);
    };
    let end = parse_end(end)?;
    match options {
        [] => Ok((keys, end, 1)),
        [option, count, rest @ ..] if is_option(option, "COUNT") => {
            let count = parse_at_least(1, count, "ERR count should be greater than 0")?;
            if rest.is_empty() { Ok((keys, end, count)) } else { Err(SYNTAX) }
        }
        _ => Err(SYNTAX),
    }
}
