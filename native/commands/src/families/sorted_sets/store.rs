//! Results that become a sorted set.

use ferric_engine::{Key, Locked};
use ferric_resp::Encoder;
use ferric_values::sorted::{Entry, SortedSet, order};
use ferric_values::{Kind, ValueChange};

use super::limits::{Limits, stored};
use crate::families::paged_algebra::{Output, Scores};
use crate::fault::{Fault, Outcome};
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

/// Members and scores in sorted-set order.
pub(super) fn in_order(scores: &Scores) -> Vec<Entry<'_>> {
    let mut entries: Vec<Entry<'_>> =
        scores.iter().map(|(member, score)| (*score, &member[..])).collect();
    entries.sort_unstable_by(|a, b| order(*a, *b));
    entries
}

/// [`replace`] with members in any order. Replies with their number.
pub(super) fn replace_with_scores(
    locked: &mut Locked<'_, '_>,
    (reply, events): (&mut Encoder, (&Events<'_>, &'static str)),
    key: Key<'_>,
    scores: &Scores,
    limits: Limits,
) -> Outcome {
    reply.integer(scores.len() as i64);
    replace(locked, events, key, &in_order(scores), limits)
}

/// Starts a result of any size that will be the sorted set at `key`.
pub(super) fn output_for<'e>(
    locked: &Locked<'_, 'e>,
    key: &Key<'_>,
    limits: Limits,
) -> Result<Output<'e>, Fault> {
    Output::for_key(locked, key, (Kind::SortedSet, limits.max_entries()))
}

/// [`replace_with_scores`] with such a result.
pub(super) fn replace_with_output(
    locked: &mut Locked<'_, '_>,
    (reply, events): (&mut Encoder, (&Events<'_>, &'static str)),
    key: Key<'_>,
    output: Output<'_>,
    limits: Limits,
) -> Outcome {
    let Some((len, change)) = output.as_root()? else {
        return replace_with_scores(locked, (reply, events), key, &output.into_scores(), limits);
    };
    reply.integer(len as i64);
    commit_as(locked, events.0, (Class::SortedSet, events.1), key, change)
}
