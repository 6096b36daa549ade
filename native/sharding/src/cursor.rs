//! The cursor of a SCAN over several groups.
//!
//! It names a slot, and is routed like a key of that slot. A group is scanned when the cursor
//! reaches its lowest slot, and skipped at its other slots. That misses no key, whatever is split
//! meanwhile: a group's slots only shrink, so it had the slots that the cursor then skips throughout
//! its scan, and a new group whose lowest slot the cursor has passed was still part of an earlier
//! one then.

use crate::map::Group;
use crate::slots::SLOTS;

/// A store's cursor has a step in its low bits, then a range whose low bits are usually 0, and then
/// the number of a part. These widths only decide how small the packed cursor is.
const STEP_BITS: u32 = 12;
const RANGE_BITS: u32 = 18;
/// The widths in which the part's number is stored. The last fits every cursor of a store.
const PART_BITS: [u32; 4] = [3, 6, 10, 17];
/// Every cursor of a store is below this. The first group's cursors are those of its store, so that
/// a scan which began before the first split continues, and all others are above.
const FIRST_PACKED: u64 = 80_200 << (STEP_BITS + RANGE_BITS);

/// A position in the scan of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScanCursor {
    /// The owner of this slot is asked next.
    pub slot: u16,
    /// The cursor in that group's store.
    pub local: u64,
}

fn low(number: u64, bits: u32) -> u64 {
    number & ((1 << bits) - 1)
}

fn reverse(range: u64) -> u64 {
    range.reverse_bits() >> (u64::BITS - RANGE_BITS)
}

impl ScanCursor {
    /// Whether `owner`, the group that has this cursor's slot, is scanned rather than skipped.
    pub fn scans(self, owner: &Group) -> bool {
        owner.id() == self.slot
    }

    /// The cursor after `owner` has returned `local`, which is 0 if it was skipped. The entry must
    /// be of the epoch in which it answered. The default cursor ends the scan.
    pub fn after(self, owner: &Group, local: u64) -> ScanCursor {
        match local {
            0 => {
                ScanCursor { slot: owner.slots.first_missing_after(self.slot).unwrap_or(0), local }
            }
            _ => ScanCursor { local, ..self },
        }
    }

    /// The number that clients see.
    pub fn pack(self) -> u64 {
        if self.slot == 0 {
            return self.local;
        }
        let part = self.local >> (STEP_BITS + RANGE_BITS);
        let width = PART_BITS.iter().position(|bits| part >> bits == 0).unwrap_or(3);
        let range = reverse(low(self.local >> STEP_BITS, RANGE_BITS));
        let position = range << STEP_BITS | low(self.local, STEP_BITS);
        let local = (position << PART_BITS[width] | low(part, PART_BITS[width])) << 2;
        FIRST_PACKED + (local | width as u64) * u64::from(SLOTS) + u64::from(self.slot)
    }

    /// Any number is a cursor.
    pub fn unpack(number: u64) -> ScanCursor {
        let Some(number) = number.checked_sub(FIRST_PACKED) else {
            return ScanCursor { slot: 0, local: number };
        };
        let (slot, rest) = ((number % u64::from(SLOTS)) as u16, number / u64::from(SLOTS));
        let bits = PART_BITS[low(rest, 2) as usize];
        let (part, position) = (low(rest >> 2, bits), rest >> 2 >> bits);
        let range = reverse(low(position >> STEP_BITS, RANGE_BITS));
        let local = (part << RANGE_BITS | range) << STEP_BITS | low(position, STEP_BITS);
        ScanCursor { slot, local }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_cursor_of_a_store_survives_packing() {
        assert_eq!(ScanCursor::default().pack(), 0);
        assert_eq!(ScanCursor::unpack(12345), ScanCursor { slot: 0, local: 12345 });
        for local in (0..FIRST_PACKED).step_by(99_999_999_977) {
            let cursor = ScanCursor { slot: (local % 16384) as u16, local };
            assert_eq!(ScanCursor::unpack(cursor.pack()), cursor);
        }
    }

    #[test]
    fn the_cursor_of_a_large_store_has_at_most_14_digits() {
        // The last of 8 shards, whose index has 256 tables.
        let local = (35 << RANGE_BITS | 0x1ff << 9) << STEP_BITS | 0xfff;
        assert!(ScanCursor { slot: 16383, local }.pack() < 100_000_000_000_000);
    }
}
