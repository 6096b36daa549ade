//! Tracks which log records may be referenced when several stores share a log.
//!
//! A change to a large value refers to the previous record by its address. Compaction moves records
//! to addresses that differ between stores, so they must not be referenced there. And a store must
//! not compact a segment that the leader will still reference. So the leader compacts log segments
//! first, and logs which ones it retains. Followers compact only the others.

mod stored;

use std::collections::BTreeSet;

use ferric_runtime::sync::RwLock;

use crate::format::record::u64_at;

/// The key, in the reserved key space, of the list of segments.
pub(crate) const KEY: &[u8] = b"log segments";

/// The log segments that no leader has compacted.
#[derive(Debug, Default)]
pub(crate) struct RetainedSegments {
    kept: RwLock<RetainedList>,
}

/// As logged: `next`, then the numbers, 8 bytes each.
#[derive(Debug, Default, PartialEq, Eq)]
struct RetainedList {
    /// All segments from this number on are retained.
    next: u64,
    /// The retained segments before `next`.
    numbers: BTreeSet<u64>,
}

impl RetainedList {
    fn has(&self, number: u64) -> bool {
        number >= self.next || self.numbers.contains(&number)
    }

    fn encode(&self) -> Vec<u8> {
        std::iter::once(&self.next).chain(&self.numbers).flat_map(|n| n.to_le_bytes()).collect()
    }

    fn decode(value: &[u8]) -> RetainedList {
        let mut words = value.as_chunks::<8>().0.iter().map(|word| u64_at(word, 0));
        RetainedList { next: words.next().unwrap_or(0), numbers: words.collect() }
    }
}

impl RetainedSegments {
    /// Whether the leader still has this segment of the log.
    pub(crate) fn has(&self, number: u64) -> bool {
        self.kept.read().has(number)
    }

    /// Installs a list that was logged.
    pub(crate) fn set(&self, value: &[u8]) {
        *self.kept.write() = RetainedList::decode(value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_says_which_segments_are_left() {
        let kept = RetainedList { next: 9, numbers: [2, 7].into() };
        let retained = RetainedSegments::default();
        assert!((0..99).all(|number| retained.has(number)), "nobody has merged anything");
        retained.set(&kept.encode());
        let left: Vec<u64> = (0..12).filter(|&number| retained.has(number)).collect();
        assert_eq!(left, [2, 7, 9, 10, 11]);
        assert_eq!(RetainedList::decode(&kept.encode()), kept);
    }
}
