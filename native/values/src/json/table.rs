//! The members of an object that is wide or being built, in the order in which they were added.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

use hashbrown::HashTable;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::node::{allocated, fitting_capacity};
use super::{Json, Text};

/// Maximum number of members that are searched linearly. Larger objects get a hash index.
const MAX_LINEAR_SEARCH: usize = 16;

/// Random per process, so that an attacker cannot prepare colliding names.
pub(super) static SEED: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(0u8));

fn hash(name: &str) -> u64 {
    xxh3_64_with_seed(name.as_bytes(), *SEED)
}

/// Names and values. The last member moves into a removed member's position, as in RedisJSON.
#[derive(Clone, Debug, Default)]
pub struct MemberTable {
    pub(super) entries: Vec<(Text, Json)>,
    /// Indexes into `entries` by name hash; empty for a small object.
    places: HashTable<u32>,
    /// What the names point to.
    name_bytes: usize,
}

impl MemberTable {
    /// An empty object with capacity for `count` members.
    pub fn with_capacity(count: usize) -> MemberTable {
        MemberTable { entries: Vec::with_capacity(count), ..MemberTable::default() }
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// All of them, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &Json)> {
        self.entries.iter().map(|(name, value)| (&**name, value))
    }

    /// The member at an index.
    pub fn at(&self, place: usize) -> Option<(&str, &Json)> {
        self.entries.get(place).map(|(name, value)| (&**name, value))
    }

    /// A value by name.
    pub fn get(&self, name: &str) -> Option<&Json> {
        Some(&self.entries[self.place(name)?].1)
    }

    /// A value by name, to be changed.
    pub fn get_mut(&mut self, name: &str) -> Option<&mut Json> {
        let place = self.place(name)?;
        self.entries.get_mut(place).map(|(_, value)| value)
    }

    /// Sets a member and returns its old value.
    pub fn insert(&mut self, name: &str, value: Json) -> Option<Json> {
        if let Some(old) = self.get_mut(name) {
            return Some(std::mem::replace(old, value));
        }
        let name = Text::from(name);
        self.name_bytes += name.heap_bytes();
        self.entries.push((name, value));
        if self.entries.len() > MAX_LINEAR_SEARCH || !self.places.is_empty() {
            self.index_new_members();
        }
        None
    }

    /// Removes a member; returns its value.
    pub fn remove(&mut self, name: &str) -> Option<Json> {
        let place = self.place(name)?;
        if !self.places.is_empty() {
            self.unindex_member(name, place);
        }
        let (name, value) = self.entries.swap_remove(place);
        self.name_bytes -= name.heap_bytes();
        Some(value)
    }

    /// Memory of the member list, the names and the index.
    pub(super) fn heap_bytes(&self) -> usize {
        allocated(self.entries.capacity() * size_of::<(Text, Json)>())
            + allocated(self.places.allocation_size())
            + self.name_bytes
    }

    /// Gives up most of the spare room after a change, before which it had `old_capacity`.
    pub(super) fn fit(&mut self, old_capacity: usize) {
        let MemberTable { entries, places, .. } = self;
        let capacity = fitting_capacity(old_capacity, entries.len());
        if capacity != entries.capacity() {
            entries.shrink_to(capacity);
            places.shrink_to(capacity, |&place| hash(&entries[place as usize].0));
        }
    }

    /// Swaps the last member with the one at `place`. After a removed member is reinserted, this
    /// restores the original order.
    pub(super) fn swap_last(&mut self, place: usize) {
        let Some(last) = self.entries.len().checked_sub(1).filter(|last| place < *last) else {
            return;
        };
        // Go through an unused index, so that each lookup finds only its own entry.
        let (of_place, of_last) = (hash(&self.entries[place].0), hash(&self.entries[last].0));
        let moves =
            [(of_place, place, last + 1), (of_last, last, place), (of_place, last + 1, last)];
        for (hash, from, to) in moves {
            if let Some(noted) = self.places.find_mut(hash, |&other| other as usize == from) {
                *noted = to as u32;
            }
        }
        self.entries.swap(place, last);
    }

    pub(super) fn place(&self, name: &str) -> Option<usize> {
        if self.places.is_empty() {
            return self.entries.iter().position(|(other, _)| &**other == name);
        }
        let found = self.places.find(hash(name), |&place| &*self.entries[place as usize].0 == name);
        found.map(|&place| place as usize)
    }

    /// Adds the members that are missing from the hash index: all of them when the object first
    /// exceeds `MAX_LINEAR_SEARCH`, afterwards only the new last one.
    fn index_new_members(&mut self) {
        let MemberTable { entries, places, .. } = self;
        for place in places.len()..entries.len() {
            let narrow = u32::try_from(place).expect("fewer members than take 128 GiB");
            places.insert_unique(hash(&entries[place].0), narrow, |&other| {
                hash(&entries[other as usize].0)
            });
        }
    }

    /// Removes a member from the hash index, and points the last member's entry to its position.
    fn unindex_member(&mut self, name: &str, place: usize) {
        let last = self.entries.len() - 1;
        let last_hash = hash(&self.entries[last].0);
        if let Ok(gone) = self.places.find_entry(hash(name), |&other| other as usize == place) {
            gone.remove();
        }
        if let Some(moved) = self.places.find_mut(last_hash, |&other| other as usize == last) {
            *moved = place as u32;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn behave_like_a_list_of_pairs(
            steps in proptest::collection::vec((0u8..60, any::<bool>(), any::<i64>()), 0..300),
        ) {
            let (mut members, mut model) = (MemberTable::default(), Vec::<(String, Json)>::new());
            for (name, add, number) in steps {
                let name = name.to_string();
                let place = model.iter().position(|(other, _)| *other == name);
                let expected = match (place, add) {
                    (Some(place), true) => {
                        Some(std::mem::replace(&mut model[place].1, Json::Integer(number)))
                    }
                    (Some(place), false) => Some(model.swap_remove(place).1),
                    (None, true) => {
                        model.push((name.clone(), Json::Integer(number)));
                        None
                    }
                    (None, false) => None,
                };
                let found = if add {
                    members.insert(&name, Json::Integer(number))
                } else {
                    members.remove(&name)
                };
                prop_assert!(found == expected);
                prop_assert_eq!(members.get(&name).is_some(), add);
            }
            prop_assert_eq!(members.len(), model.len());
            let same = |((a, b), (c, d)): ((&str, &Json), &(String, Json))| a == c && b == d;
            prop_assert!(members.iter().zip(&model).all(same));
            prop_assert!(model.iter().all(|(name, value)| members.get(name) == Some(value)));
        }
    }
}
