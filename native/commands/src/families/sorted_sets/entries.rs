//! Copies of members with scores: the intermediate results of commands on sets and sorted sets.

use std::ops::Range;

use ferric_resp::pool;
use ferric_runtime::watchdog;
use ferric_values::sorted::{Entry, order};
use ferric_values::table::Table;
use hashbrown::HashTable;

/// Distinct members with their scores, in the order in which they were added.
#[derive(Debug, Default)]
pub struct Entries {
    bytes: Vec<u8>,
    /// Each entry's score, and its member's place in `bytes`.
    places: Vec<(f64, Range<usize>)>,
    /// The positions of the first entries. A search first adds the others.
    index: HashTable<usize>,
}

impl Entries {
    /// With room for `count` entries.
    pub fn with_capacity(count: usize) -> Entries {
        const SHORT_MEMBER_BYTES: usize = 12;
        let bytes = Vec::with_capacity(count * SHORT_MEMBER_BYTES);
        Entries { bytes, places: Vec::with_capacity(count), index: HashTable::new() }
    }

    /// Adds an entry, whose member must be new.
    pub fn push(&mut self, score: f64, member: &[u8]) {
        let start = self.bytes.len();
        pool::avoid_doubling(&mut self.bytes, member.len());
        self.bytes.extend_from_slice(member);
        self.places.push((score, start..self.bytes.len()));
    }

    /// The number of entries.
    pub fn count(&self) -> usize {
        self.places.len()
    }

    /// Bytes of all members that have been added.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The position of a member, and its score.
    pub fn find(&mut self, member: &[u8]) -> Option<(usize, &mut f64)> {
        let Entries { bytes, places, index } = self;
        let member_at = |at: &usize| &bytes[places[*at].1.clone()];
        let hash_at = |at: &usize| Table::hash(member_at(at));
        if index.is_empty() {
            index.reserve(places.capacity(), hash_at);
        }
        for at in index.len()..places.len() {
            index.insert_unique(hash_at(&at), at, hash_at);
        }
        let at = *index.find(Table::hash(member), |at| member_at(at) == member)?;
        Some((at, &mut places[at].0))
    }

    /// Passes the entries to `keep` in order, and removes those that it rejects.
    pub fn retain(&mut self, mut keep: impl FnMut(&mut f64, &[u8]) -> bool) {
        let before = self.count();
        self.places.retain_mut(|(score, place)| keep(score, &self.bytes[place.clone()]));
        if self.count() < before {
            self.index.clear();
        }
    }

    /// The entries in the order in which they were added.
    pub fn iter(&self) -> impl Iterator<Item = Entry<'_>> {
        self.places.iter().map(|(score, place)| (*score, &self.bytes[place.clone()]))
    }

    /// The entries in sorted-set order.
    pub fn sorted(&self) -> Vec<Entry<'_>> {
        let mut entries: Vec<Entry<'_>> = self.iter().collect();
        watchdog::finite(|| entries.sort_unstable_by(|a, b| order(*a, *b)));
        entries
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_finds_what_a_list_would(
            steps in prop::collection::vec(("[ab]{0,3}", any::<bool>()), 0..40),
        ) {
            let mut entries = Entries::default();
            let mut list: Vec<Entry<'_>> = Vec::new();
            for (number, (member, removes)) in (0u8..).zip(&steps) {
                let member = member.as_bytes();
                let position = list.iter().position(|entry| entry.1 == member);
                let found = entries.find(member).map(|(at, score)| (at, *score));
                prop_assert_eq!(found, position.map(|at| (at, list[at].0)));
                if *removes {
                    entries.retain(|_, other| other != member);
                    list.retain(|entry| entry.1 != member);
                } else if found.is_none() {
                    entries.push(number.into(), member);
                    list.push((number.into(), member));
                }
            }
            prop_assert!(entries.iter().eq(list));
        }
    }
}
