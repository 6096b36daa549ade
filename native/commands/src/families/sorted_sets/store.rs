//! Results that become a sorted set.

use ferric_engine::{Key, Locked};
use ferric_resp::Encoder;
use ferric_runtime::watchdog;
use ferric_values::sorted::{Entry, SortedSet, order};
use ferric_values::{Kind, ValueChange};

use super::limits::{Limits, stored};
use crate::families::paged_algebra::{Output, Scores};
use crate::fault::{Fault, Outcome};
use crate::notifications::{Class, Events};
use crate::stored::{clear, commit_as};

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
    watchdog::finite(|| entries.sort_unstable_by(|a, b| order(*a, *b)));
    entries
}

/// Starts a result of any size that will be the sorted set at `key`.
pub(super) fn output_for<'e>(
    locked: &Locked<'_, 'e>,
    key: &Key<'_>,
    limits: Limits,
) -> Result<Output<'e>, Fault> {
    Output::for_key(locked, key, (Kind::SortedSet, limits.max_entries()))
}

/// [`replace`] with such a result. Replies with the number of its members.
pub(super) fn replace_with_output(
    locked: &mut Locked<'_, '_>,
    (reply, events): (&mut Encoder, (&Events<'_>, &'static str)),
    key: Key<'_>,
    output: Output<'_>,
    limits: Limits,
) -> Outcome {
    let Some((len, change)) = output.as_root()? else {
        let scores = output.into_scores();
        reply.integer(scores.len() as i64);
        return replace(locked, events, key, &in_order(&scores), limits);
    };
    reply.integer(len as i64);
    commit_as(locked, events.0, (Class::SortedSet, events.1), key, change)
}
