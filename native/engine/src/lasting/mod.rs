//! Which records of the log others may name, where several stores have the same log.
//!
//! A change of a large value names the record before it by its address. Merging moves records to addresses that are each
//! store's own, so nothing may name them there. And a store may not merge away what the leader goes on to name: so the leader
//! merges segments of the log first, and says in the log which it still has. The others merge those that it no longer has.

mod stored;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;

use crate::Lsn;
use crate::record::u64_at;

/// The key, in the reserved key space, of the list of segments.
pub(crate) const KEY: &[u8] = b"log segments";

/// The segments of the log that no leader has merged.
#[derive(Debug)]
pub(crate) struct Lasting {
    kept: RwLock<Kept>,
    /// Other stores may lack the log from here on.
    wanted_from: AtomicU64,
}

impl Default for Lasting {
    fn default() -> Lasting {
        Lasting { kept: RwLock::default(), wanted_from: AtomicU64::new(u64::MAX) }
    }
}

/// As logged: `next`, then the numbers, 8 bytes each.
#[derive(Debug, Default, PartialEq, Eq)]
struct Kept {
    /// Segments from this number on are all there.
    next: u64,
    /// Those before it that are.
    numbers: BTreeSet<u64>,
}

impl Kept {
    fn has(&self, number: u64) -> bool {
        number >= self.next || self.numbers.contains(&number)
    }

    fn encode(&self) -> Vec<u8> {
        std::iter::once(&self.next).chain(&self.numbers).flat_map(|n| n.to_le_bytes()).collect()
    }

    fn decode(value: &[u8]) -> Kept {
        let mut words = value.chunks_exact(8).map(|word| u64_at(word, 0));
        Kept { next: words.next().unwrap_or(0), numbers: words.collect() }
    }
}

impl Lasting {
    /// Whether the leader still has this segment of the log.
    pub(crate) fn has(&self, number: u64) -> bool {
        self.kept.read().has(number)
    }

    /// Takes a list that was logged.
    pub(crate) fn set(&self, value: &[u8]) {
        *self.kept.write() = Kept::decode(value);
    }

    /// Has segments stay from this address on.
    pub(crate) fn keep_from(&self, address: Lsn) {
        self.wanted_from.store(address, Ordering::Relaxed);
    }

    /// Whether no other store lacks frames before `end`.
    pub(crate) fn may_go(&self, end: Lsn) -> bool {
        end <= self.wanted_from.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_says_which_segments_are_left() {
        let kept = Kept { next: 9, numbers: [2, 7].into() };
        let lasting = Lasting::default();
        assert!((0..99).all(|number| lasting.has(number)), "nobody has merged anything");
        lasting.set(&kept.encode());
        let left: Vec<u64> = (0..12).filter(|&number| lasting.has(number)).collect();
        assert_eq!(left, [2, 7, 9, 10, 11]);
        assert_eq!(Kept::decode(&kept.encode()), kept);
    }
}
