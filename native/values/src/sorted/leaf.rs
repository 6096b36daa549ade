//! A run of neighbouring entries of a large sorted set.

use std::ops::Range;

use ferric_engine::{prefetch, prefetch_all};

use super::bound::Bound;
use super::packed::entry_len;
use crate::wire::{Reader, bytes_len, put_bytes};

/// Maximum number of entries.
const MAX_ENTRIES: usize = 64;

/// Maximum total size of the members, unless there is only one.
const MAX_BYTES: usize = 4096;

/// Increments by which capacity grows, in entries and in bytes.
const ENTRY_STEP: usize = 4;
const BYTE_STEP: usize = 128;

/// Entries in order. Members stay where they were appended, so a change moves only slots.
#[derive(Clone, Debug, Default)]
pub struct Leaf {
    slots: Vec<Slot>,
    /// Members with their lengths in front, and gaps where members were removed.
    bytes: Vec<u8>,
    /// How many of these bytes are not gaps.
    used: usize,
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    score: f64,
    /// The member's hash in the index.
    tag: u32,
    /// The member's offset in `bytes`. Less than 2^32: a member is at most 512 MB long, and every
    /// insertion splits a leaf that is longer than [`MAX_BYTES`], so few such members share a leaf.
    start: u32,
}

impl Leaf {
    /// How many entries there are.
    #[inline]
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    /// The score of an entry.
    #[inline]
    pub fn score(&self, at: usize) -> f64 {
        self.slots[at].score
    }

    /// The tag of an entry.
    #[inline]
    pub fn tag(&self, at: usize) -> u32 {
        self.slots[at].tag
    }

    /// The member of an entry.
    #[inline]
    pub fn member(&self, at: usize) -> &[u8] {
        member_at(&self.bytes, self.slots[at].start)
    }

    /// The positions of the entries with this tag.
    pub fn tagged(&self, tag: u32) -> impl Iterator<Item = usize> {
        let slots = self.slots.iter().enumerate();
        slots.filter(move |(_, slot)| slot.tag == tag).map(|(at, _)| at)
    }

    /// The position of a member.
    #[inline]
    pub fn find(&self, tag: u32, member: &[u8]) -> Option<usize> {
        let is_it = |slot: &Slot| slot.tag == tag && member_at(&self.bytes, slot.start) == member;
        self.slots.iter().position(is_it)
    }

    /// Prefetches all slots at once; a search would take the cache misses one after another.
    #[inline]
    pub fn prefetch_slots(&self) {
        prefetch_all(&self.slots);
    }

    /// Prefetches the memory to which the next member is appended.
    #[inline]
    pub fn prefetch_end(&self) {
        prefetch(self.bytes.as_ptr_range().end);
    }

    /// Prefetches the first member with this tag.
    #[inline]
    pub fn prefetch_member(&self, tag: u32) {
        if let Some(slot) = self.slots.iter().find(|slot| slot.tag == tag) {
            prefetch(self.bytes.as_ptr().wrapping_add(slot.start as usize));
        }
    }

    /// How many entries lie before `bound`.
    #[inline]
    pub fn position(&self, bound: &Bound<'_>) -> usize {
        let member = |slot: &Slot| member_at(&self.bytes, slot.start);
        self.slots.partition_point(|slot| bound.is_after(slot.score, || member(slot)))
    }

    /// Inserts an entry at position `at`.
    pub fn insert(&mut self, at: usize, score: f64, tag: u32, member: &[u8]) {
        let len = bytes_len(member);
        if self.bytes.capacity() - self.bytes.len() < len {
            self.repack(len + BYTE_STEP);
        }
        if self.slots.len() == self.slots.capacity() {
            self.slots.reserve_exact(ENTRY_STEP);
        }
        self.slots.insert(at, Slot { score, tag, start: self.bytes.len() as u32 });
        put_bytes(&mut self.bytes, member);
        self.used += len;
    }

    /// Removes entries.
    pub fn remove(&mut self, places: Range<usize>) {
        self.used -= places.clone().map(|at| bytes_len(self.member(at))).sum::<usize>();
        self.slots.drain(places);
        if self.bytes.len() > 2 * self.used + BYTE_STEP {
            self.repack(0);
        }
    }

    /// Closes the gaps between members, and leaves capacity for `spare` more bytes.
    fn repack(&mut self, spare: usize) {
        if self.used == self.bytes.len() {
            self.bytes.reserve_exact(spare);
            return self.bytes.shrink_to(self.used + spare);
        }
        let old = std::mem::replace(&mut self.bytes, Vec::with_capacity(self.used + spare));
        for slot in &mut self.slots {
            let start = std::mem::replace(&mut slot.start, self.bytes.len() as u32);
            let len = bytes_len(member_at(&old, start));
            self.bytes.extend_from_slice(&old[start as usize..][..len]);
        }
    }

    /// Whether there are too many entries, or bytes, for one leaf.
    pub fn is_too_large(&self) -> bool {
        self.len() > MAX_ENTRIES || self.used > MAX_BYTES && self.len() > 1
    }

    /// Whether it should be joined with a neighbour.
    pub fn is_small(&self) -> bool {
        self.len() < MAX_ENTRIES / 4 && self.used < MAX_BYTES / 4
    }

    /// Whether both fit in one leaf with space to grow.
    pub fn fits_with(&self, other: &Leaf) -> bool {
        self.len() + other.len() <= MAX_ENTRIES * 3 / 4
            && self.used + other.used <= MAX_BYTES * 3 / 4
    }

    /// Whether a leaf that is filled in order is full, leaving some space to grow.
    pub fn is_filled(&self) -> bool {
        self.len() >= MAX_ENTRIES * 7 / 8 || self.used >= MAX_BYTES * 7 / 8
    }

    /// Where to split a leaf that the entry at `inserted` has made too large. Ascending insertions
    /// leave full leaves.
    pub fn split_point(&self, inserted: usize) -> usize {
        if inserted + 1 == self.len() {
            return inserted;
        }
        if self.len() > MAX_ENTRIES {
            return self.len() / 2;
        }
        let mut end = 0;
        let first_half = (0..self.len()).take_while(|&at| {
            end += bytes_len(self.member(at));
            end < self.used / 2
        });
        first_half.count().clamp(1, self.len() - 1)
    }

    /// Splits off the entries from `at` on.
    pub fn split_off(&mut self, at: usize) -> Leaf {
        let mut split = Leaf::default();
        split.extend(self, at..self.len());
        self.slots.truncate(at);
        self.used -= split.used;
        self.trim();
        split
    }

    /// Appends the entries of the next leaf.
    pub fn append(&mut self, next: &Leaf) {
        self.extend(next, 0..next.len());
    }

    fn extend(&mut self, other: &Leaf, places: Range<usize>) {
        self.repack(places.clone().map(|at| bytes_len(other.member(at))).sum());
        self.slots.reserve_exact(places.len());
        for at in places {
            self.insert(self.len(), other.score(at), other.tag(at), other.member(at));
        }
    }

    /// Releases spare capacity.
    pub fn trim(&mut self) {
        self.slots.shrink_to_fit();
        self.repack(0);
    }

    /// All entries with their tags.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (f64, u32, &[u8])> {
        (0..self.len()).map(|at| (self.score(at), self.tag(at), self.member(at)))
    }

    /// Bytes of these entries' members.
    pub fn member_bytes(&self, places: Range<usize>) -> usize {
        places.map(|at| self.member(at).len()).sum()
    }

    /// Bytes of these entries in an image.
    pub fn image_len(&self, places: Range<usize>) -> usize {
        places.map(|at| entry_len(self.score(at), self.member(at))).sum()
    }
}

#[inline]
fn member_at(bytes: &[u8], start: u32) -> &[u8] {
    Reader::new(&bytes[start as usize..]).bytes().expect("a leaf holds only members that it wrote")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_that_come_and_go_leave_no_growing_gaps() {
        let mut leaf = Leaf::default();
        (0..40).for_each(|at| leaf.insert(at, at as f64, 0, b"a member of twenty b"));
        for round in 0..1000 {
            leaf.remove(round % 40..round % 40 + 1);
            leaf.insert(round % 40, (round % 40) as f64, 0, b"a member of twenty b");
            assert!(leaf.bytes.capacity() <= leaf.used + 21 + BYTE_STEP);
        }
        leaf.insert(0, -1.0, 0, &vec![7; 1 << 20]);
        leaf.remove(0..1);
        assert!(leaf.bytes.capacity() < 2000);
        assert!(leaf.iter().all(|(_, _, member)| member == b"a member of twenty b"));
    }
}
