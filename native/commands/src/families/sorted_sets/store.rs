//! Results that become a sorted set.

use ferric_engine::{Key, Locked};
use ferric_values::ValueChange;
use ferric_values::sorted::{Entry, SortedSet, order};

use super::limits::{Limits, stored};
use crate::fault::Outcome;
use crate::notifications::{Class, Events};
use crate::stored::{clear, commit_as};

/// Copies of entries, in any order. Their members are distinct.
#[derive(Debug, Default)]
pub struct Entries {
    bytes: Vec<u8>,
    /// Each entry's score, and its member's end offset in `bytes`.
    ends: Vec<(f64, usize)>,
}

impl Entries {
    /// Adds an entry.
    pub fn push(&mut self, score: f64, member: &[u8]) {
        self.bytes.extend_from_slice(member);
        self.ends.push((score, self.bytes.len()));
    }

    /// The number of entries.
    pub fn count(&self) -> usize {
        self.ends.len()
    }

    /// Bytes of all members.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// The entries in sorted-set order.
    pub fn sorted(&self) -> Vec<Entry<'_>> {
        let mut start = 0;
        let entries = self.ends.iter().map(|&(score, end)| {
            let member = &self.bytes[start..end];
            start = end;
            (score, member)
        });
        let mut entries: Vec<Entry<'_>> = entries.collect();
        entries.sort_unstable_by(|a, b| order(*a, *b));
        entries
    }
}

/// Replaces the value of `key` with these sorted entries and records `event`. Without entries,
/// deletes the key.
pub fn replace(
    locked: &mut Locked<'_, '_>,
    (events, event): (&Events<'_>, &'static str),
    key: Key<'_>,
    entries: &[Entry<'_>],
    limits: Limits,
) -> Outcome {
    if entries.is_empty() {
        return clear(locked, events, key);
    }
    let longest = entries.iter().map(|entry| entry.1.len()).max().unwrap_or(0);
    let flags = limits.flags(entries.len(), longest);
    let entries: Vec<Entry<'_>> =
        entries.iter().map(|(score, member)| (stored(*score, flags), *member)).collect();
    let set = SortedSet::from_entries(&entries)?;
    commit_as(locked, events, (Class::SortedSet, event), key, ValueChange::put(&set, flags, 0))
}
