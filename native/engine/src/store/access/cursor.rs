//! Scan cursors that stay valid in a store with another number of shards.
//!
//! A cursor names a *part* of the keys, as "shard `number` of `count`", and a position in it. A
//! store with another count finishes that part first, by scanning all of its shards that overlap
//! it. It then continues with its own shard that holds the next key, and may repeat keys there.
//! Each part ends later than the one before, so a scan ends even if stores take turns.

use std::ops::Range;

use crate::keyspace::index::CURSOR_BITS;

/// A store with more shards than this scans several of them as one part.
const MAX_PARTS: u16 = 400;
/// So does one with more than this many, if they divide evenly into parts of this size. That leaves
/// digits of the cursor for the scan of several groups.
const MAX_SEPARATE_SHARDS: u16 = 10;
const SHARDS_PER_PART: u16 = 4;

// Lua prints numbers with 14 digits, and scripts commonly keep a cursor as a number.
const _: () = assert!(first_code(MAX_PARTS + 1) << CURSOR_BITS <= 100_000_000_000_000);

/// Parts are numbered consecutively: 0 of 1, 0 of 2, 1 of 2, 0 of 3, and so on.
const fn first_code(count: u16) -> u64 {
    count as u64 * (count as u64 - 1) / 2
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cursor {
    pub number: u16,
    pub count: u16,
    /// A cursor of the index; 0 at the beginning of the part.
    pub position: u64,
}

impl Cursor {
    /// `None` if no store returns this cursor.
    pub(super) fn decode(cursor: u64) -> Option<Cursor> {
        let code = Some(cursor >> CURSOR_BITS).filter(|code| *code < first_code(MAX_PARTS + 1))?;
        let count = (8 * code + 1).isqrt().div_ceil(2) as u16;
        let number = (code - first_code(count)) as u16;
        Some(Cursor { number, count, position: cursor % (1 << CURSOR_BITS) })
    }

    pub(super) fn encode(self) -> u64 {
        (first_code(self.count) + u64::from(self.number)) << CURSOR_BITS | self.position
    }

    /// The cursor at the next position of the index, where 0 ends the part. `None` at the end.
    pub(super) fn advance(self, position: u64) -> Option<Cursor> {
        if position != 0 {
            return Some(Cursor { position, ..self });
        }
        let number = self.number + 1;
        (number < self.count).then_some(Cursor { number, position, ..self })
    }

    /// The shards that can hold keys of this part.
    pub(super) fn shards(self, shards: u16) -> Range<u16> {
        let [number, count, shards] = [self.number, self.count, shards].map(u32::from);
        (number * shards / count) as u16..((number + 1) * shards).div_ceil(count) as u16
    }

    /// Where a store with `shards` shards continues. Between two parts it switches to its own
    /// partitioning.
    pub(super) fn adapt(self, shards: u16) -> Cursor {
        if self.position != 0 {
            return self;
        }
        let is_joined = shards > MAX_SEPARATE_SHARDS && shards.is_multiple_of(SHARDS_PER_PART);
        let count = if is_joined { shards / SHARDS_PER_PART } else { shards }.min(MAX_PARTS);
        Cursor { number: self.shards(count).start, count, position: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_part_survives_encoding() {
        for count in 1..=MAX_PARTS {
            for number in 0..count {
                let cursor = Cursor { number, count, position: 7 };
                assert_eq!(Cursor::decode(cursor.encode()), Some(cursor));
            }
        }
        assert_eq!(Cursor::decode(0), Some(Cursor { number: 0, count: 1, position: 0 }));
        assert_eq!(Cursor::decode(u64::MAX), None);
    }
}
