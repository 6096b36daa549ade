//! Encodings of the records that make up a multi-record value.
//!
//! A *chain* is a base and the changes since. The base is a `Put`, or a `Base` that lists where the
//! parts of a large image are. The changes are in `Delta`s, each of which points to the previous
//! record, so the key's newest record leads to all others.

use super::{MAX_VALUE, u32_at, u64_at};
use crate::format::address::{ALIGN, Region, region};

/// Maximum number of deltas and parts that a `Base` lists: as many as fit in a value.
const MAX_LISTED: usize = MAX_VALUE / MEMBER_LEN;
/// Encoded length of a member.
const MEMBER_LEN: usize = 8;
/// Bits of a member that hold its size class.
const CLASS_BITS: u32 = 5;

/// The address and approximate size of a chain's record: `address / 8 << 5 | size class`. The class
/// is the bit length of the record's length, padding included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Member(u64);

impl Member {
    /// The record of `len` bytes, padding included, at `address` in the log or a merged segment.
    pub(crate) fn new(address: u64, len: u64) -> Member {
        debug_assert!(address.is_multiple_of(ALIGN) && region(address) <= Region::Merged);
        let class = u64::from(u64::BITS - len.leading_zeros());
        Member((address / ALIGN) << CLASS_BITS | class)
    }

    /// The record at `address` that is shorter than `size_bound`, a power of two, and not shorter
    /// than half of it.
    pub(crate) fn bounded(address: u64, size_bound: u64) -> Member {
        Member::new(address, size_bound / 2)
    }

    fn decode(bytes: &[u8]) -> Option<Member> {
        let member = Member(u64_at(bytes, 0));
        let class = member.0 & ((1 << CLASS_BITS) - 1);
        // A record is at least as long as its header, and no record has address 0.
        let valid = class >= 6 && member.0 >> (CLASS_BITS + 47) == 0 && member.address() != 0;
        (valid && region(member.address()) <= Region::Merged).then_some(member)
    }

    fn encode(self) -> [u8; MEMBER_LEN] {
        self.0.to_le_bytes()
    }

    pub(crate) fn address(self) -> u64 {
        (self.0 >> CLASS_BITS) * ALIGN
    }

    /// The record is shorter than this, in bytes.
    pub(crate) fn size_bound(self) -> u64 {
        1 << (self.0 & ((1 << CLASS_BITS) - 1))
    }

    /// The record's size in space statistics: three quarters of its size bound, as in the index.
    pub(crate) fn weight(self) -> u64 {
        self.size_bound() / 4 * 3
    }
}

/// The changes since a base.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Deltas {
    /// Number of records.
    pub count: u32,
    /// Total length of the changes, without record overhead.
    pub bytes: u64,
}

impl Deltas {
    /// Adds a record with `len` bytes of changes.
    pub(crate) fn and(self, len: usize) -> Deltas {
        Deltas { count: self.count.saturating_add(1), ..self.plus_bytes(len) }
    }

    /// Adds `len` bytes to the last record.
    pub(crate) fn plus_bytes(self, len: usize) -> Deltas {
        Deltas { bytes: self.bytes.saturating_add(len as u64), ..self }
    }
}

/// The header before the changes in the value of a `Delta`: `previous 8 | count 4 | bytes 8`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeltaHead {
    /// The record before this one in the chain: a `Delta`, a `Put` or a `Base`.
    pub previous: Member,
    /// The changes since the base, those of this record included.
    pub deltas: Deltas,
}

/// Offset of the first change's bytes in the value of a `Delta`.
pub(crate) const LEAD_LEN: usize = DeltaHead::LEN + CHANGE_HEAD_LEN;
/// Size of the length prefix of each change.
const CHANGE_HEAD_LEN: usize = 4;

/// The length prefix of a change of `len` bytes.
pub(crate) fn change_head(len: u32) -> [u8; CHANGE_HEAD_LEN] {
    len.to_le_bytes()
}

/// Encoded size of a change of `len` bytes in the value of a `Delta`.
pub(crate) fn change_len(len: usize) -> usize {
    CHANGE_HEAD_LEN + len
}

/// Iterates over the changes that follow the head of a `Delta`. Yields `None` and ends if they are
/// malformed.
pub(crate) fn changes(mut rest: &[u8]) -> impl Iterator<Item = Option<&[u8]>> {
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let change = rest.split_at_checked(CHANGE_HEAD_LEN).and_then(|(head, behind)| {
            let (change, behind) = behind.split_at_checked(u32_at(head, 0) as usize)?;
            rest = behind;
            Some(change)
        });
        if change.is_none() {
            rest = &[];
        }
        Some(change)
    })
}

impl DeltaHead {
    /// Encoded length in bytes.
    pub(crate) const LEN: usize = MEMBER_LEN + 12;

    pub(crate) fn encode(&self) -> [u8; DeltaHead::LEN] {
        let mut out = [0; DeltaHead::LEN];
        out[..8].copy_from_slice(&self.previous.encode());
        out[8..12].copy_from_slice(&self.deltas.count.to_le_bytes());
        out[12..].copy_from_slice(&self.deltas.bytes.to_le_bytes());
        out
    }

    /// The offset of the `bytes` field in the head, and its encoding for `deltas`.
    pub(crate) fn bytes_of(deltas: Deltas) -> (usize, [u8; 8]) {
        (MEMBER_LEN + 4, deltas.bytes.to_le_bytes())
    }

    /// [`DeltaHead::encode`], followed by the length prefix of a first change of `len` bytes.
    pub(crate) fn lead(&self, len: u32) -> [u8; LEAD_LEN] {
        let mut out = [0; LEAD_LEN];
        out[..DeltaHead::LEN].copy_from_slice(&self.encode());
        out[DeltaHead::LEN..].copy_from_slice(&change_head(len));
        out
    }

    /// [`DeltaHead::lead`] for the first delta after a `Shared` record of the same batch, whose
    /// address is not known yet. The log [links](DeltaHead::linked_lead) it when it is appended.
    pub(crate) fn unlinked_lead(base: &Base, len: u32) -> [u8; LEAD_LEN] {
        // A `Base` counts what it lists in 32 bits.
        let carried = Deltas { count: base.carried.len() as u32, bytes: base.carried_bytes };
        DeltaHead { previous: Member(0), deltas: carried.and(change_len(len as usize)) }.lead(len)
    }

    /// Whether a delta begins with an [`DeltaHead::unlinked_lead`]. No record has address 0.
    #[inline]
    pub(crate) fn is_unlinked(lead: &[u8]) -> bool {
        lead.len() == LEAD_LEN && u64_at(lead, 0) == 0
    }

    /// Completes an [`DeltaHead::unlinked_lead`].
    pub(crate) fn linked_lead(unlinked: &[u8], previous: Member) -> [u8; LEAD_LEN] {
        let mut lead = [0; LEAD_LEN];
        lead.copy_from_slice(unlinked);
        lead[..MEMBER_LEN].copy_from_slice(&previous.encode());
        lead
    }

    /// Decodes the value of a `Delta`; `None` if it is malformed. The [`changes`] follow.
    pub(crate) fn decode(value: &[u8]) -> Option<(DeltaHead, &[u8])> {
        let (head, delta) = value.split_at_checked(DeltaHead::LEN)?;
        let previous = Member::decode(head)?;
        let deltas = Deltas { count: u32_at(head, 8), bytes: u64_at(head, 12) };
        Some((DeltaHead { previous, deltas }, delta))
    }
}

/// The value of a `Base`: `parts 4 | carried 4 | image_len 8 | carried_bytes 8`, then the members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Base {
    /// Length of the image in bytes.
    pub image_len: u64,
    /// The `BasePart`s that hold the image, in order.
    pub parts: Vec<Member>,
    /// The `Delta`s that were logged while the parts were written, in order: to be applied to the
    /// image.
    pub carried: Vec<Member>,
    /// Total length of these deltas.
    pub carried_bytes: u64,
}

impl Base {
    const HEAD: usize = 24;

    pub(crate) fn encode(&self) -> Vec<u8> {
        let listed = self.parts.len() + self.carried.len();
        let mut out = Vec::with_capacity(Base::HEAD + listed * MEMBER_LEN);
        // The caller has checked `fits`.
        out.extend_from_slice(&(self.parts.len() as u32).to_le_bytes());
        out.extend_from_slice(&(self.carried.len() as u32).to_le_bytes());
        out.extend_from_slice(&self.image_len.to_le_bytes());
        out.extend_from_slice(&self.carried_bytes.to_le_bytes());
        let members = self.parts.iter().chain(&self.carried);
        members.for_each(|member| out.extend_from_slice(&member.encode()));
        out
    }

    /// Decodes the value of a `Base`; `None` if it is malformed.
    pub(crate) fn decode(value: &[u8]) -> Option<Base> {
        let (head, listed) = value.split_at_checked(Base::HEAD)?;
        let (parts, carried) = (u32_at(head, 0) as usize, u32_at(head, 4) as usize);
        if parts == 0 || parts.checked_add(carried)?.checked_mul(MEMBER_LEN)? != listed.len() {
            return None;
        }
        let members: Option<Vec<Member>> =
            listed.as_chunks::<MEMBER_LEN>().0.iter().map(|it| Member::decode(it)).collect();
        let mut parts_then_carried = members?;
        let carried = parts_then_carried.split_off(parts);
        let (image_len, carried_bytes) = (u64_at(head, 8), u64_at(head, 16));
        Some(Base { image_len, parts: parts_then_carried, carried, carried_bytes })
    }

    /// Whether a `Base` can list this many members.
    pub(crate) fn fits(members: usize) -> bool {
        members < MAX_LISTED
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::address::MERGED;
    use crate::keyspace::index::Slot;
    use proptest::prelude::*;

    fn member() -> impl Strategy<Value = Member> {
        (1u64..1 << 44, 32u64..1 << 30, any::<bool>()).prop_map(|(place, len, merged)| {
            Member::new((place * 8) | if merged { MERGED } else { 0 }, len)
        })
    }

    proptest! {
        #[test]
        fn members_round_trip(place in 1u64..1 << 44, len in 32u64..1 << 30) {
            let member = Member::new(MERGED | (place * 8), len);
            prop_assert_eq!(member.address(), MERGED | (place * 8));
            prop_assert!(len < member.size_bound() && member.size_bound() <= 2 * len);
            prop_assert_eq!(member.weight(), Slot::new(0, 8, len, 0, 0).weight());
            prop_assert_eq!(Member::bounded(member.address(), member.size_bound()), member);
            prop_assert_eq!(Member::decode(&member.encode()), Some(member));
        }

        #[test]
        fn deltas_round_trip(previous in member(), count: u32, bytes: u64, delta: Vec<u8>) {
            let head = DeltaHead { previous, deltas: Deltas { count, bytes } };
            let value = [&head.encode()[..], &delta].concat();
            prop_assert_eq!(DeltaHead::decode(&value), Some((head, &delta[..])));
            prop_assert_eq!(DeltaHead::decode(&value[..DeltaHead::LEN - 1]), None);
        }

        #[test]
        fn changes_round_trip(
            each in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..9), 1..9),
            cut in 1usize..9,
        ) {
            let framed = each.iter().map(|one| [&change_head(one.len() as u32)[..], one].concat());
            let framed: Vec<Vec<u8>> = framed.collect();
            prop_assert!(framed.iter().zip(&each).all(|(f, one)| f.len() == change_len(one.len())));
            let value = framed.concat();
            let read: Option<Vec<&[u8]>> = changes(&value).collect();
            prop_assert_eq!(read, Some(each.iter().map(|one| &one[..]).collect()));
            let last = framed[framed.len() - 1].len();
            let torn = &value[..value.len() - 1 - (cut - 1) % (last - 1)];
            prop_assert_eq!(changes(torn).last(), Some(None));
        }

        #[test]
        fn bases_round_trip(
            image_len: u64, carried_bytes: u64,
            parts in proptest::collection::vec(member(), 1..9),
            carried in proptest::collection::vec(member(), 0..9),
        ) {
            let base = Base { image_len, parts, carried, carried_bytes };
            let value = base.encode();
            prop_assert_eq!(Base::decode(&value), Some(base));
            prop_assert_eq!(Base::decode(&value[..value.len() - 1]), None);
        }

        #[test]
        fn any_bytes_are_read_without_panic(value in proptest::collection::vec(any::<u8>(), 0..100)) {
            let _ = (DeltaHead::decode(&value), Base::decode(&value), changes(&value).count());
        }
    }
}
