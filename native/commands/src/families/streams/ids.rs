//! Parsing of stream IDs.

use ferric_values::numbers::{parse_i64, parse_strtoul};
use ferric_values::stream::Id;

use crate::fault::Fault;

/// Maximum length of an ID argument.
const MAX_LEN: usize = 127;

const INVALID: Fault = Fault::error("ERR Invalid stream ID specified as stream command argument");

/// The identifier that XADD is asked to use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdRequest {
    /// `*`: generate an ID from the current time.
    Any,
    /// `ms-*`: generate an ID in this millisecond.
    InMillisecond(u64),
    /// An explicit ID.
    Exactly(Id),
}

/// Whether `arg`, read as a C string up to the first NUL, is the single character `sign`.
pub fn is_sign(arg: &[u8], sign: u8) -> bool {
    matches!(*arg, [first] | [first, 0, ..] if first == sign)
}

/// Parses an ID. The sequence number defaults to 0.
///
/// # Errors
/// The ID is invalid.
pub fn parse(arg: &[u8]) -> Result<Id, Fault> {
    parse_strict(arg, 0)
}

/// Parses an ID, or `-` or `+` for the minimum or maximum.
///
/// # Errors
/// The ID is invalid.
pub fn parse_or_end(arg: &[u8]) -> Result<Id, Fault> {
    parse_loose(arg, 0)
}

/// Parses the ID argument of XADD.
///
/// # Errors
/// The ID is invalid.
pub fn parse_id_request(arg: &[u8]) -> Result<IdRequest, Fault> {
    if is_sign(arg, b'*') {
        return Ok(IdRequest::Any);
    }
    match split(arg)? {
        (ms, Some(seq)) if seq == b"*" => Ok(IdRequest::InMillisecond(parse_part(ms)?)),
        _ => Ok(IdRequest::Exactly(parse(arg)?)),
    }
}

/// Parses a range into its inclusive bounds.
///
/// # Errors
/// A bound is invalid, or is exclusive with no ID beyond it.
pub fn parse_range(from: &[u8], to: &[u8]) -> Result<(Id, Id), Fault> {
    Ok((parse_from(from)?, parse_to(to)?))
}

/// Parses the start of a range into its first ID.
///
/// # Errors
/// The ID is invalid, or is the maximum and exclusive.
pub fn parse_from(arg: &[u8]) -> Result<Id, Fault> {
    match excluded(arg) {
        Some(arg) => parse_strict(arg, 0)?
            .next()
            .ok_or(Fault::error("ERR invalid start ID for the interval")),
        None => parse_loose(arg, 0),
    }
}

fn parse_to(arg: &[u8]) -> Result<Id, Fault> {
    match excluded(arg) {
        Some(arg) => parse_strict(arg, u64::MAX)?
            .previous()
            .ok_or(Fault::error("ERR invalid end ID for the interval")),
        None => parse_loose(arg, u64::MAX),
    }
}

/// The ID after `(`, if the bound is exclusive.
fn excluded(arg: &[u8]) -> Option<&[u8]> {
    arg.strip_prefix(b"(").filter(|rest| !rest.is_empty())
}

fn parse_loose(arg: &[u8], missing_seq: u64) -> Result<Id, Fault> {
    if is_sign(arg, b'-') && arg.len() <= MAX_LEN {
        return Ok(Id::MIN);
    }
    if is_sign(arg, b'+') && arg.len() <= MAX_LEN {
        return Ok(Id::MAX);
    }
    parse_strict(arg, missing_seq)
}

fn parse_strict(arg: &[u8], missing_seq: u64) -> Result<Id, Fault> {
    let (ms, seq) = split(arg)?;
    let seq = seq.map_or(Ok(missing_seq), parse_part)?;
    Ok(Id::new(parse_part(ms)?, seq))
}

/// The parts before and after the first hyphen.
fn split(arg: &[u8]) -> Result<(&[u8], Option<&[u8]>), Fault> {
    if arg.len() > MAX_LEN {
        return Err(INVALID);
    }
    let text = arg.split(|&byte| byte == 0).next().unwrap_or_default();
    match text.iter().position(|&byte| byte == b'-') {
        Some(at) => Ok((&text[..at], Some(&text[at + 1..]))),
        None => Ok((text, None)),
    }
}

/// Parses one part of an ID: a canonical non-negative integer, or else anything that C's `strtoull`
/// accepts. Non-canonical negative numbers therefore wrap around.
fn parse_part(text: &[u8]) -> Result<u64, Fault> {
    if let Some(number) = parse_i64(text) {
        return u64::try_from(number).map_err(|_| INVALID);
    }
    let space = |byte: &u8| byte.is_ascii_whitespace() || *byte == 0x0b;
    let start = text.iter().position(|byte| !space(byte)).ok_or(INVALID)?;
    parse_strtoul(&text[start..]).ok_or(INVALID)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identifiers() {
        for (arg, id) in [
            ("5", Id::new(5, 0)),
            ("5-7", Id::new(5, 7)),
            ("0-0", Id::MIN),
            ("18446744073709551615-18446744073709551615", Id::MAX),
            (" 5-007", Id::new(5, 7)),
            ("+5-+7", Id::new(5, 7)),
            ("1--05", Id::new(1, 5u64.wrapping_neg())),
            ("5-1\0junk", Id::new(5, 1)),
        ] {
            assert_eq!(parse(arg.as_bytes()), Ok(id), "{arg}");
        }
        let long = format!("1-{}1", "0".repeat(130));
        for arg in
            ["", "-", "+", "-5", "1-", "1--5", "5-*", "*", "(1", "a", "1-a", " ", "1 ", &long]
        {
            assert_eq!(parse(arg.as_bytes()), Err(INVALID), "{arg}");
        }
    }

    #[test]
    fn id_arguments_of_xadd() {
        assert_eq!(parse_id_request(b"*"), Ok(IdRequest::Any));
        assert_eq!(parse_id_request(b"7-*"), Ok(IdRequest::InMillisecond(7)));
        assert_eq!(parse_id_request(b"7"), Ok(IdRequest::Exactly(Id::new(7, 0))));
        assert_eq!(parse_id_request(b"7-**"), Err(INVALID));
        assert_eq!(parse_id_request(b"-"), Err(INVALID));
    }

    #[test]
    fn ranges() {
        assert_eq!(parse_range(b"-", b"+"), Ok((Id::MIN, Id::MAX)));
        assert_eq!(parse_range(b"5", b"5"), Ok((Id::new(5, 0), Id::new(5, u64::MAX))));
        assert_eq!(parse_range(b"(5", b"(5"), Ok((Id::new(5, 1), Id::new(5, u64::MAX - 1))));
        let end = b"(18446744073709551615-18446744073709551615";
        assert!(parse_range(end, b"+").is_err() && parse_range(b"-", b"(0-0").is_err());
        assert_eq!(parse_range(b"(-", b"+"), Err(INVALID));
        assert_eq!(parse_range(b"(", b"+"), Err(INVALID));
    }
}
