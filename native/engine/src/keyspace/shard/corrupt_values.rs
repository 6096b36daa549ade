//! The values of a shard that are known to be corrupt.

use std::collections::VecDeque;

use ferric_runtime::random::HashMap;

use super::{Name, Shard, Space};
use crate::format::address::ChainLocation;
use crate::format::meta::Meta;
use crate::keyspace::index::Slot;

/// Maximum number of corrupt entries that a shard remembers. Beyond that the oldest are forgotten,
/// and found again when they are read.
const MAX_ENTRIES: usize = 1 << 15;

/// A value that cannot be read.
#[derive(Clone, Debug)]
pub(crate) struct CorruptValue {
    /// Keyspace generation, and the bits of the key's hash that the index keeps.
    pub space: u32,
    pub hash: u32,
    /// The stamp of the value's chain, if the entry points to a chain table; otherwise 0.
    pub stamp: u64,
    /// Address of the record that cannot be read.
    pub record: u64,
    /// A description of the problem.
    pub what: Box<str>,
    /// The bytes are as written but invalid, so reading them again cannot help.
    pub is_permanent: bool,
    pub name: Option<Name>,
    /// The name comes from the corrupt record. The hash confirms the key, but not the metadata.
    pub is_meta_doubtful: bool,
    /// Unix milliseconds.
    pub since_ms: u64,
    /// The corruption has been logged.
    pub reported: bool,
    /// Number of rechecks so far, and the time of the next.
    pub rechecks: u32,
    pub next_check_ms: u64,
}

impl CorruptValue {
    /// Corruption of the record at `record`, which the entry with this keyspace and hash needs.
    pub(crate) fn new(
        (space, hash): (u32, u32),
        record: u64,
        what: &str,
        now_ms: u64,
    ) -> CorruptValue {
        CorruptValue {
            space,
            hash,
            stamp: 0,
            record,
            what: what.into(),
            is_permanent: false,
            name: None,
            is_meta_doubtful: false,
            since_ms: now_ms,
            reported: false,
            rechecks: 0,
            next_check_ms: now_ms,
        }
    }

    /// Attributes the corruption to the chain with this stamp, whose key is known.
    pub(crate) fn of_chain(self, stamp: u64, key: &[u8], meta: Meta) -> CorruptValue {
        CorruptValue { stamp, name: Some(Name::of_chain(key, meta)), ..self }
    }

    /// Sets whether the corruption is permanent.
    pub(crate) fn permanent(self, is_permanent: bool) -> CorruptValue {
        CorruptValue { is_permanent, ..self }
    }

    /// Type, flags and expiry of the entry, as far as they are known.
    pub(crate) fn meta(&self, slot: Slot) -> Meta {
        let expiry_ms = u64::from(slot.expiry_s()) * 1000;
        self.name.as_ref().map_or(Meta { expiry_ms, ..Meta::default() }, |name| name.meta)
    }

    /// Whether the value may belong to `key`. While its key is unknown, any key with the same hash
    /// matches.
    pub(crate) fn may_be(&self, key: &[u8]) -> bool {
        self.name.as_ref().is_none_or(|name| *name.key == *key)
    }

    /// The entry with the address `at`, if that still leads to this value.
    pub(crate) fn find<'s>(&self, shard: &'s Shard, at: u64) -> Option<(usize, &'s Space, Slot)> {
        let number = shard.spaces.iter().position(|space| space.id == self.space)?;
        let space = &shard.spaces[number];
        let (_, slot) = space.index.find_slot(self.hash, |slot| slot.address() == at)?;
        let same = match ChainLocation::of(at) {
            Some(ChainLocation::Handle(handle)) => space
                .chains
                .get(handle)
                .is_some_and(|chain| chain.stamp() == self.stamp && chain.damaged),
            _ => true,
        };
        same.then_some((number, space, slot))
    }
}

/// The corrupt entries of a shard, by address.
#[derive(Default)]
pub(crate) struct CorruptValues {
    pub by_entry: HashMap<u64, CorruptValue>,
    /// Insertion order. May include entries that have been removed.
    order: VecDeque<u64>,
}

impl CorruptValues {
    /// Notes that the value of the entry with the address `at` cannot be read.
    pub(crate) fn note(&mut self, at: u64, damage: CorruptValue) {
        if let Some(known) = self.by_entry.get_mut(&at)
            && (known.space, known.hash, known.stamp) == (damage.space, damage.hash, damage.stamp)
        {
            known.is_permanent |= damage.is_permanent;
            return;
        }
        while self.by_entry.len() >= MAX_ENTRIES
            && let Some(oldest) = self.order.pop_front()
        {
            self.by_entry.remove(&oldest);
        }
        if self.order.len() >= 2 * MAX_ENTRIES {
            self.order.retain(|at| self.by_entry.contains_key(at));
        }
        self.by_entry.insert(at, damage);
        self.order.push_back(at);
    }

    #[inline]
    pub(crate) fn get(&self, at: u64) -> Option<&CorruptValue> {
        if self.by_entry.is_empty() { None } else { self.by_entry.get(&at) }
    }

    /// Called when the entry is removed or points elsewhere.
    #[inline]
    pub(crate) fn forget(&mut self, at: u64) {
        if !self.by_entry.is_empty() {
            self.by_entry.remove(&at);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.by_entry.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.by_entry.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn damage(hash: u32) -> CorruptValue {
        CorruptValue::new((1, hash), u64::from(hash) * 8, "lost", 0)
    }

    #[test]
    fn the_newest_entries_are_kept_at_the_limit() {
        let mut corrupt_values = CorruptValues::default();
        for n in 1..=3 * MAX_ENTRIES as u32 {
            corrupt_values.note(u64::from(n) * 8, damage(n));
            assert!(corrupt_values.get(u64::from(n) * 8).is_some());
            if n % 3 == 0 {
                corrupt_values.forget(u64::from(n) * 8);
            }
            assert!(
                corrupt_values.len() <= MAX_ENTRIES
                    && corrupt_values.order.len() <= 2 * MAX_ENTRIES
            );
        }
        // Of the others, the newest remain.
        assert!(
            corrupt_values.get(8).is_none()
                && corrupt_values.get(3 * MAX_ENTRIES as u64 * 8 - 8).is_some()
        );
    }

    #[test]
    fn an_entry_is_noted_once_and_again_when_another_value_takes_its_place() {
        let mut corrupt_values = CorruptValues::default();
        corrupt_values.note(8, damage(1));
        corrupt_values.by_entry.values_mut().for_each(|damage| damage.reported = true);
        corrupt_values.note(8, damage(1).permanent(true));
        assert!(corrupt_values.get(8).is_some_and(|it| it.reported && it.is_permanent));
        corrupt_values.note(8, damage(2));
        assert!(corrupt_values.get(8).is_some_and(|it| !it.reported && it.hash == 2));
    }
}
