//! Maps the members of a large sorted set to their leaves.
//!
//! The index stores only 32-bit hashes (tags), and the leaf confirms the member. An entry therefore
//! takes 8 bytes regardless of the member's length.
//!
//! The table grows and shrinks by one segment at a time (linear hashing; Litwin, "Linear hashing: a
//! new tool for file and table addressing", 1980), so no change moves more than a segment.
//! Segments are shared with clones, copy on write.

use ferric_engine::{prefetch, prefetch_all};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::shared_vec::SharedVec;

/// Average entries per segment above which another segment is added.
const LOAD: usize = 20;

/// Segments of a group.
const GROUP: usize = 64;

/// The hash of a member.
#[inline]
pub fn tag(member: &[u8]) -> u32 {
    xxh3_64_with_seed(member, crate::seed::get()) as u32
}

/// An entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Pointer {
    tag: u32,
    leaf: u32,
}

/// The pointers whose tags have the same low bits.
type Segment = Vec<Pointer>;

/// Maps tags to leaves.
#[derive(Clone, Debug)]
pub struct Index {
    segments: SharedVec<Segment, GROUP>,
    len: usize,
}

impl Index {
    /// An empty index that expects `len` entries.
    pub fn with_capacity(len: usize) -> Index {
        Index { segments: SharedVec::repeat(Segment::new(), len.div_ceil(LOAD).max(1)), len: 0 }
    }

    /// The segment for a tag, chosen by as many low bits as the segment count allows.
    #[inline]
    fn segment(&self, tag: u32) -> usize {
        let count = self.segments.len();
        let mask = count.next_power_of_two() - 1;
        let at = tag as usize & mask;
        if at < count { at } else { at & (mask >> 1) }
    }

    /// The leaves that may hold a member with this tag.
    #[inline]
    pub fn leaves(&self, tag: u32) -> impl Iterator<Item = u32> {
        let segment = self.segments[self.segment(tag)].iter();
        segment.filter(move |pointer| pointer.tag == tag).map(|pointer| pointer.leaf)
    }

    /// Prefetches the segments of these tags.
    pub fn prefetch(&self, tags: &[u32]) {
        let segments = tags.iter().map(|&tag| &self.segments[self.segment(tag)]);
        segments.clone().for_each(|segment| prefetch(segment));
        segments.for_each(|segment| prefetch_all(segment));
    }

    /// Records a member's leaf.
    pub fn insert(&mut self, tag: u32, leaf: u32) {
        let at = self.segment(tag);
        push(&mut self.segments[at], Pointer { tag, leaf });
        self.len += 1;
        if self.len > self.segments.len() * LOAD {
            self.grow();
        }
    }

    /// Records that a member has moved to another leaf.
    pub fn relocate(&mut self, tag: u32, from: u32, to: u32) {
        let at = self.segment(tag);
        let mut pointers = self.segments[at].iter_mut();
        if let Some(found) = pointers.find(|pointer| **pointer == Pointer { tag, leaf: from }) {
            found.leaf = to;
        }
    }

    /// Removes a member.
    pub fn remove(&mut self, tag: u32, leaf: u32) {
        let at = self.segment(tag);
        let segment = &mut self.segments[at];
        if let Some(found) = segment.iter().position(|other| *other == Pointer { tag, leaf }) {
            segment.swap_remove(found);
            self.len -= 1;
        }
        if self.segments.len() > 1 && self.len < self.segments.len() * LOAD / 4 {
            self.shrink();
        }
    }

    /// Splits a segment: entries whose next tag bit is set move to a new one.
    fn grow(&mut self) {
        let new = self.segments.len();
        let bit = 1usize << new.ilog2();
        let old = &mut self.segments[new ^ bit];
        let moved: Vec<Pointer> = old.extract_if(.., |p| p.tag as usize & bit != 0).collect();
        old.shrink_to_fit();
        self.segments.push(moved);
    }

    /// Removes the last segment and returns its entries to the one it was split from.
    fn shrink(&mut self) {
        let last = self.segments.pop().unwrap_or_default();
        let at = self.segments.len();
        self.segments[at ^ (1 << at.ilog2())].extend(last);
    }

    /// The tags and leaves of one part of the entries, and the next cursor; 0 after the last part.
    ///
    /// Parts follow the order of the bit-reversed tags. In that order a segment is a contiguous
    /// range, and stays within it when it is split or joined. A scan therefore returns every entry
    /// that is present throughout, regardless of other changes.
    pub fn part(&self, cursor: u32) -> (impl Iterator<Item = (u32, u32)>, u32) {
        let at = self.segment(cursor.reverse_bits());
        let count = self.segments.len();
        let level = count.ilog2();
        let divided = at >> level == 1 || at + (1 << level) < count;
        let bits = level + u32::from(divided);
        let end = u64::from((at as u32).reverse_bits()) + (1u64 << (u32::BITS - bits));
        let segment = self.segments[at].iter().map(|pointer| (pointer.tag, pointer.leaf));
        (segment, end as u32)
    }

    /// The tags that several members share, each with the leaves of those members.
    pub fn ambiguous(&self) -> impl Iterator<Item = (u32, Vec<u32>)> {
        self.segments.iter().flat_map(|segment| {
            let mut sorted = segment.clone();
            sorted.sort_unstable_by_key(|pointer| (pointer.tag, pointer.leaf));
            let groups = sorted.chunk_by(|a, b| a.tag == b.tag).filter(|group| group.len() > 1);
            let leaves = |group: &[Pointer]| {
                let mut leaves: Vec<u32> = group.iter().map(|pointer| pointer.leaf).collect();
                leaves.dedup();
                (group[0].tag, leaves)
            };
            groups.map(leaves).collect::<Vec<_>>()
        })
    }

    /// Memory that it takes, in bytes.
    pub fn heap_bytes(&self) -> usize {
        self.segments.group_count() * size_of::<[Segment; GROUP]>()
            + self.len * size_of::<Pointer>()
    }
}

/// Appends with little spare capacity.
fn push(segment: &mut Vec<Pointer>, pointer: Pointer) {
    const STEP: usize = 4;
    if segment.len() == segment.capacity() {
        segment.reserve_exact(STEP);
    }
    segment.push(pointer);
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    /// Collects the tags of up to `steps` parts from `cursor` on, and returns the next cursor.
    fn walk(index: &Index, mut cursor: u32, steps: usize, met: &mut HashSet<u32>) -> u32 {
        for _ in 0..steps {
            let (part, next) = index.part(cursor);
            met.extend(part.map(|(tag, _)| tag));
            cursor = next;
            if cursor == 0 {
                break;
            }
        }
        cursor
    }

    fn tags(range: std::ops::Range<u32>) -> impl Iterator<Item = u32> {
        range.map(|n| tag(&n.to_le_bytes()))
    }

    #[test]
    fn entries_are_found_while_it_grows_and_shrinks() {
        let mut index = Index::with_capacity(0);
        for (leaf, tag) in tags(0..5000).enumerate() {
            index.insert(tag, leaf as u32);
        }
        assert!(index.segments.len() >= 5000 / LOAD);
        for (leaf, tag) in tags(0..5000).enumerate() {
            assert!(index.leaves(tag).any(|other| other == leaf as u32));
            index.relocate(tag, leaf as u32, 7);
            assert!(index.leaves(tag).any(|other| other == 7));
        }
        for (count, tag) in tags(0..5000).enumerate() {
            assert_eq!(index.len, 5000 - count);
            index.remove(tag, 7);
        }
        assert_eq!((index.len, index.segments.len()), (0, 1));
    }

    #[test]
    fn a_scan_returns_entries_present_throughout() {
        for steps in [0, 1, 3, 17, 40] {
            let mut index = Index::with_capacity(0);
            let kept: HashSet<u32> = tags(0..1000).collect();
            kept.iter().for_each(|&tag| index.insert(tag, 0));
            let mut met = HashSet::new();
            let cursor = walk(&index, 0, steps, &mut met);
            tags(1000..9000).for_each(|tag| index.insert(tag, 0));
            let cursor = if steps == 0 { 0 } else { walk(&index, cursor, steps, &mut met) };
            tags(1000..9000).for_each(|tag| index.remove(tag, 0));
            assert_eq!(walk(&index, cursor, usize::MAX, &mut met), 0);
            assert!(kept.is_subset(&met), "{steps}");
        }
    }
}
