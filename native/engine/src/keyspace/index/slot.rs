//! One index entry in 16 bytes.

use crate::format::address::{ALIGN, POSITION_BITS};
use crate::format::meta::End;

/// Bits of a key's hash that the index keeps: enough to place the key in a table of any size
/// without reading its record again.
pub(crate) const HASH_BITS: u32 = 31;
/// Low hash bits, kept in the second word; they select the home slot within a table.
const LOW_BITS: u32 = 14;
const TAG_BITS: u32 = HASH_BITS - LOW_BITS;
const TAG_MASK: u64 = (1 << TAG_BITS) - 1;
/// Region and position, without the bits that are always zero.
const ADDRESS_SHIFT: u32 = TAG_BITS;

const EXPIRY_SHIFT: u32 = 33;
/// Expiries are kept in units of this many seconds.
pub(crate) const EXPIRY_UNIT_S: u32 = 2;
/// The largest expiry. It also represents all later times.
const LATEST: u32 = (1 << (64 - EXPIRY_SHIFT)) - 1;
const OF_CONTENTS: u64 = 1 << 32;
const SIZE_SHIFT: u32 = 27;
const SIZE_MASK: u64 = 31;
const ACCESS_SHIFT: u32 = 14;
/// Access times are kept modulo this many seconds.
pub(crate) const ACCESS_SPAN: u32 = 1 << 13;
/// An access that appears to be up to this many seconds in the future came from a clock that was
/// slightly ahead.
const AHEAD_S: u32 = ACCESS_SPAN / 16;
const ACCESS_MASK: u64 = ACCESS_SPAN as u64 - 1;

/// Word 0: `region (2) | position/8 (45) | tag (17)`. Word 1: `expiry, units of two seconds,
/// rounded up (31) | of contents (1) | size class (5) | use (13) | low hash (14)`.
///
/// The expiry is the key's own or, if the next bit is set, that of its value's contents. The use
/// field is a stamp: the second of the last access, or the access frequency (see `usage.rs`). The
/// size class is the bit length of the record's length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Slot {
    pub(super) place: u64,
    pub(super) meta: u64,
}

/// Never used: a probe ends here.
pub(crate) const EMPTY: Slot = Slot { place: 0, meta: 0 };
/// A tombstone: a probe continues past it.
pub(crate) const TOMBSTONE: Slot = Slot { place: 1, meta: 0 };

impl Slot {
    /// An entry for the record of `len` bytes at `address`.
    pub(crate) fn new(hash: u32, address: u64, len: u64, end: impl Into<End>, stamp: u32) -> Slot {
        debug_assert!(address != 0 && address.is_multiple_of(ALIGN));
        debug_assert!(address >> (POSITION_BITS + 2) == 0 && len < 1 << SIZE_MASK);
        let tag = u64::from(hash >> LOW_BITS) & TAG_MASK;
        let class = u64::from(u64::BITS - len.leading_zeros()) & SIZE_MASK;
        Slot {
            place: (address / ALIGN) << ADDRESS_SHIFT | tag,
            meta: coarse(end.into())
                | class << SIZE_SHIFT
                | (u64::from(stamp) & ACCESS_MASK) << ACCESS_SHIFT
                | u64::from(hash) & ((1 << LOW_BITS) - 1),
        }
    }

    /// The entry as two words, as it is written to a checkpoint.
    pub(crate) fn words(self) -> [u64; 2] {
        [self.place, self.meta]
    }

    /// The inverse of [`Slot::words`]. Accepts any words, so the result may not be live.
    pub(crate) fn from_words([place, meta]: [u64; 2]) -> Slot {
        Slot { place, meta }
    }

    #[inline]
    pub(crate) fn is_live(self) -> bool {
        self.place >> ADDRESS_SHIFT != 0
    }

    #[inline]
    pub(crate) fn is_empty(self) -> bool {
        self.place == 0
    }

    /// The record's address.
    #[inline]
    pub(crate) fn address(self) -> u64 {
        (self.place >> ADDRESS_SHIFT) * ALIGN
    }

    /// The same entry for the same record at another address.
    pub(crate) fn moved_to(self, address: u64) -> Slot {
        debug_assert!(address != 0 && address.is_multiple_of(ALIGN));
        Slot { place: (address / ALIGN) << ADDRESS_SHIFT | self.place & TAG_MASK, ..self }
    }

    /// The same entry for a record of the same key, shorter than `size_bound` (a power of two), at
    /// another address.
    pub(crate) fn of_record(self, address: u64, size_bound: u64) -> Slot {
        let class = u64::from(size_bound.trailing_zeros()) & SIZE_MASK;
        let meta = self.meta & !(SIZE_MASK << SIZE_SHIFT) | class << SIZE_SHIFT;
        Slot { meta, ..self.moved_to(address) }
    }

    /// The record is shorter than this, in bytes.
    pub(crate) fn size_bound(self) -> u64 {
        1 << (self.meta >> SIZE_SHIFT & SIZE_MASK)
    }

    /// The record's estimated size for space statistics: three quarters of its size bound, which is
    /// right on average.
    pub(crate) fn weight(self) -> u64 {
        self.size_bound() / 4 * 3
    }

    /// The hash bits the entry was made with.
    #[inline]
    pub(crate) fn hash(self) -> u32 {
        ((self.place & TAG_MASK) as u32) << LOW_BITS | (self.meta as u32 & ((1 << LOW_BITS) - 1))
    }

    /// Whether the hash bits in the first word match `hash`.
    #[inline]
    pub(super) fn has_tag_of(self, hash: u32) -> bool {
        self.is_live() && self.place & TAG_MASK == u64::from(hash >> LOW_BITS)
    }

    /// Whether the hash bits in the second word match `hash`.
    #[inline]
    pub(super) fn has_low_bits_of(self, hash: u32) -> bool {
        (self.meta ^ u64::from(hash)) & ((1 << LOW_BITS) - 1) == 0
    }

    /// When the key expires, in Unix seconds, rounded up; 0 = never. `u32::MAX` stands for later
    /// times.
    #[inline]
    pub(crate) fn expiry_s(self) -> u32 {
        match (self.meta >> EXPIRY_SHIFT) as u32 {
            LATEST => u32::MAX,
            units => units * EXPIRY_UNIT_S,
        }
    }

    /// The expiry time, and whether it is the key's own or that of its contents.
    #[inline]
    pub(crate) fn end(self) -> End {
        let at_ms = u64::from(self.expiry_s()) * 1000;
        End { at_ms, of_contents: self.meta & OF_CONTENTS != 0 }
    }

    /// Whether the key was given an expiry.
    pub(crate) fn has_own_expiry(self) -> bool {
        self.expiry_s() != 0 && self.meta & OF_CONTENTS == 0
    }

    /// Whether an entry of a version 1 checkpoint has an expiry. That format has 32 bits of
    /// seconds.
    pub(crate) fn expired_in_first_version(self) -> bool {
        self.meta >> 32 != 0
    }

    /// The key's access time or frequency.
    pub(crate) fn stamp(self) -> u32 {
        (self.meta >> ACCESS_SHIFT & ACCESS_MASK) as u32
    }

    /// Seconds since the last access, modulo `ACCESS_SPAN`, if stamps are access times.
    pub(crate) fn idle_s(self, now_s: u32) -> u32 {
        match now_s.wrapping_sub(self.stamp()) & (ACCESS_SPAN - 1) {
            ahead if ahead >= ACCESS_SPAN - AHEAD_S => 0,
            idle_s => idle_s,
        }
    }

    /// Records an access.
    pub(crate) fn touch(&mut self, stamp: u32) {
        self.meta = self.meta & !(ACCESS_MASK << ACCESS_SHIFT)
            | (u64::from(stamp) & ACCESS_MASK) << ACCESS_SHIFT;
    }
}

/// The upper half of the second word.
#[inline]
fn coarse(End { at_ms, of_contents }: End) -> u64 {
    if at_ms == 0 && !of_contents {
        return 0;
    }
    let units = at_ms.div_ceil(u64::from(EXPIRY_UNIT_S) * 1000).min(LATEST.into());
    units << EXPIRY_SHIFT | if of_contents { OF_CONTENTS } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn slot_fields_round_trip(
            hash in 0u32..1 << HASH_BITS, address in 1u64..1 << 47, len in 32u64..1 << 31, at_ms: u64, of_contents: bool, now in 0u32..2_000_000_000, later in 0u32..7000,
        ) {
            let end = End { at_ms, of_contents };
            let mut slot = Slot::new(hash, address * 8, len, end, now);
            prop_assert!(slot.is_live() && slot.has_tag_of(hash) && slot.has_low_bits_of(hash));
            prop_assert_eq!(Slot::from_words(slot.words()), slot);
            prop_assert!(!slot.has_tag_of(hash ^ (1 << LOW_BITS)) && !slot.has_low_bits_of(hash ^ 1));
            prop_assert_eq!((slot.hash(), slot.address()), (hash, address * 8));
            let expiry_s = at_ms.div_ceil(2000) * 2;
            prop_assert_eq!(slot.expiry_s(), u32::try_from(expiry_s).unwrap_or(u32::MAX));
            prop_assert_eq!(slot.end().of_contents, of_contents);
            prop_assert_eq!(slot.has_own_expiry(), !of_contents && at_ms != 0);
            prop_assert!(len < slot.size_bound() && slot.size_bound() <= 2 * len);
            prop_assert_eq!(slot.moved_to(48).moved_to(address * 8), slot);
            let other = Slot::new(hash, 48, 200, end, now);
            prop_assert_eq!(slot.of_record(48, other.size_bound()), other);
            prop_assert_eq!(Slot::from_words(slot.words()), slot);
            prop_assert_eq!(slot.idle_s(now + later), later);
            prop_assert_eq!(Slot::new(hash, 48, 200, slot.end(), now).end(), slot.end());
            // The clock may have been a little ahead when it was used.
            prop_assert_eq!(slot.idle_s(now.wrapping_sub(later / 20)), 0);
            slot.touch(now + later);
            prop_assert_eq!(slot.idle_s(now + later), 0);
            prop_assert_eq!((slot.hash(), slot.end().of_contents), (hash, of_contents));
        }
    }
}
