//! Commands on strings as arrays of bits.

mod arithmetic;
mod bitfield;
mod bitop;
mod bits;
mod ranges;

use ferric_engine::{Key, Locked};
use ferric_values::ValueChange;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use crate::families::key_specs::{key, key_at, keys};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::notifications::{Class, Events};
use crate::stored::{commit_as, tend};
use crate::table::{Command, Flag, KeySpec};

/// Maximum bytes that a command may scan, without copying them, on a normal scheduler.
const MAX_SCAN: usize = 1 << 20;

/// The family's part of the command table.
pub static COMMANDS: &[Command] = &[
    Command {
        name: "setbit",
        arity: 4,
        flags: &[Flag::Write, Flag::DenyOom],
        categories: &["write", "bitmap", "slow"],
        keys: &[key(&["RW", "access", "update"])],
        summary: "Sets the bit at an offset of a string, which grows as needed, and returns what \
                  it was.",
        handler: Some(bits::setbit),
        ..READ
    },
    Command {
        name: "getbit",
        arity: 3,
        flags: &[Flag::Readonly, Flag::Fast],
        categories: &["read", "bitmap", "fast"],
        summary: "Returns the bit at an offset of a string.",
        handler: Some(bits::getbit),
        ..READ
    },
    Command {
        name: "bitcount",
        arity: -2,
        since: "2.6.0",
        summary: "Counts the bits that are 1 in a string, or between two of its positions.",
        complexity: "O(N) for N bytes looked at",
        handler: Some(ranges::bitcount),
        ..READ
    },
    Command {
        name: "bitpos",
        arity: -3,
        since: "2.8.7",
        summary: "Returns the position of the first bit that is 0, or 1, in a string.",
        complexity: "O(N) for N bytes looked at",
        handler: Some(ranges::bitpos),
        ..READ
    },
    Command {
        name: "bitop",
        arity: -4,
        flags: &[Flag::Write, Flag::DenyOom],
        categories: &["write", "bitmap", "slow"],
        keys: &[key_at(&["OW", "update"], 2), keys(&["RO", "access"], 3, -1)],
        since: "2.6.0",
        summary: "Combines strings bit by bit, or inverts one, and stores the result.",
        complexity: "O(N) for N bytes of all strings together",
        handler: Some(bitop::bitop),
        ..READ
    },
    Command {
        name: "bitfield",
        arity: -2,
        flags: &[Flag::Write, Flag::DenyOom],
        categories: &["write", "bitmap", "slow"],
        keys: &[KeySpec {
            notes: "This command allows both access and modification of the key",
            ..key(&["RW", "access", "update", "variable_flags"])
        }],
        since: "3.2.0",
        summary: "Reads, sets and increments integers of any width up to 64 bits in a string.",
        complexity: "O(1) for each operation",
        handler: Some(bitfield::bitfield),
        ..READ
    },
    Command {
        name: "bitfield_ro",
        arity: -2,
        flags: &[Flag::Readonly, Flag::Fast],
        categories: &["read", "bitmap", "fast"],
        since: "6.0.0",
        summary: "Reads integers of any width up to 64 bits in a string.",
        complexity: "O(1) for each operation",
        handler: Some(bitfield::bitfield_ro),
        ..READ
    },
];

/// Defaults for read-only commands on one key.
const READ: Command = Command {
    flags: &[Flag::Readonly],
    categories: &["read", "bitmap", "slow"],
    keys: &[key(&["RO", "access"])],
    group: "bitmap",
    since: "2.2.0",
    complexity: "O(1)",
    ..Command::BLANK
};

/// Parses a bit offset into a string of at most `limit` bytes.
fn parse_offset(arg: &[u8], limit: usize) -> Result<u64, Fault> {
    parse_i64(arg).and_then(|offset| checked_offset(offset, limit)).ok_or(OFFSET)
}

/// Like [`parse_offset`], but a `#` prefix counts fields of `width` bits.
fn parse_field_offset(arg: &[u8], width: u32, limit: usize) -> Result<u64, Fault> {
    let Some(number) = arg.strip_prefix(b"#") else { return parse_offset(arg, limit) };
    // Redis multiplies with 64-bit wraparound, and checks afterwards.
    let fields = parse_i64(number).ok_or(OFFSET)?;
    checked_offset(fields.wrapping_mul(i64::from(width)), limit).ok_or(OFFSET)
}

fn checked_offset(offset: i64, limit: usize) -> Option<u64> {
    u64::try_from(offset).ok().filter(|offset| offset / 8 < limit as u64)
}

/// Writes a change to a bitmap. If `changed` is false, only the encoding changes.
fn store(
    locked: &mut Locked<'_, '_>,
    events: &Events<'_>,
    key: Key<'_>,
    change: ValueChange,
    changed: bool,
) -> Outcome {
    if changed {
        commit_as(locked, events, (Class::String, "setbit"), key, change)
    } else {
        tend(locked, &[(key, change)])
    }
}

const OFFSET: Fault = Fault::error("ERR bit offset is not an integer or out of range");

/// Parses the unit of a range: true for BIT, false for BYTE.
fn is_bit_unit(arg: &[u8]) -> Result<bool, Fault> {
    match arg {
        arg if is_option(arg, "BIT") => Ok(true),
        arg if is_option(arg, "BYTE") => Ok(false),
        _ => Err(SYNTAX),
    }
}

/// Positions of a range as they were given; negative ones count from the end.
struct Range {
    start: i64,
    end: i64,
    /// The positions count bits instead of bytes.
    bits: bool,
}

impl Range {
    /// The first and last bit of the range in a string of `len` bytes; `None` if it is empty.
    fn bits_in(&self, len: usize) -> Option<(u64, u64)> {
        // No string has 2^60 bytes.
        let units = if self.bits { len as i64 * 8 } else { len as i64 };
        let from_front = |at: i64| if at < 0 { units.saturating_add(at).max(0) } else { at };
        let (start, end) = (from_front(self.start), from_front(self.end).min(units - 1));
        if start > end {
            return None;
        }
        let (start, end) = (start as u64, end as u64);
        Some(if self.bits { (start, end) } else { (start * 8, end * 8 + 7) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets() {
        assert_eq!(parse_offset(b"7", 1), Ok(7));
        assert_eq!(parse_field_offset(b"#2", 5, 2), Ok(10));
        assert_eq!(parse_field_offset(b"2", 5, 2), Ok(2));
        for arg in [&b"8"[..], b"-1", b"#1", b"", b"07", b"9223372036854775808"] {
            assert_eq!(parse_offset(arg, 1), Err(OFFSET), "{arg:?}");
        }
        // 2^61 fields of 8 bits wrap around to the first.
        assert_eq!(parse_field_offset(b"#2305843009213693952", 8, 1), Ok(0));
        assert_eq!(parse_field_offset(b"#-1", 8, 1), Err(OFFSET));
    }

    #[test]
    fn ranges_of_bits() {
        let range = |start, end, bits| Range { start, end, bits };
        assert_eq!(range(0, -1, false).bits_in(3), Some((0, 23)));
        assert_eq!(range(1, 1, false).bits_in(3), Some((8, 15)));
        assert_eq!(range(-3, -2, true).bits_in(3), Some((21, 22)));
        assert_eq!(range(i64::MIN, i64::MAX, true).bits_in(3), Some((0, 23)));
        assert_eq!(range(3, 9, false).bits_in(3), None);
        assert_eq!(range(0, -1, false).bits_in(0), None);
    }
}
