//! When the keys of a shard were last locked, so that a transaction can tell whether a command with
//! a later time has used a key before it.
//!
//! Normally all keys of a hash class share one time. That is too coarse for a transaction that lets
//! others work while it waits for the disk, because they soon use every class. While such a
//! transaction has a [`UseWatch`] on the shard, each key gets a time of its own.

use std::collections::hash_map::Entry;
use std::sync::{Arc, Weak};

use ferric_runtime::random::HashMap;

const CLASSES: usize = 256;
/// Later than any command's time, so that [`Uses::note_quickly`] needs no further test.
const ASK_BY_KEY: u64 = u64::MAX;

/// Has shards keep the times by key, until it is dropped.
#[derive(Default)]
pub(crate) struct UseWatch(Arc<()>);

pub(crate) struct Uses {
    /// All are [`ASK_BY_KEY`] while there is a `by_key`.
    class_ms: [u64; CLASSES],
    by_key: Option<Box<ByKey>>,
}

struct ByKey {
    watches: Vec<Weak<()>>,
    /// The first watcher's time. No use up to it can outdate that watcher.
    since_ms: u64,
    /// The uses after that time, by the keys' hashes.
    key_ms: HashMap<u32, u64>,
    max_keys: usize,
    /// The uses of all other keys.
    class_ms: [u64; CLASSES],
}

fn class_of(hash: u32) -> usize {
    hash as usize % CLASSES
}

impl Default for Uses {
    fn default() -> Self {
        Uses { class_ms: [0; CLASSES], by_key: None }
    }
}

impl Uses {
    /// Notes the use of a key, or returns false if that is left to [`Uses::note`].
    #[inline(always)]
    pub(crate) fn note_quickly(&mut self, hash: u32, now_ms: u64) -> bool {
        let used_ms = &mut self.class_ms[class_of(hash)];
        let is_in_order = *used_ms <= now_ms;
        if is_in_order {
            *used_ms = now_ms;
        }
        is_in_order
    }

    /// Notes the use of a key, and returns false if a command with a later time may have used it.
    /// `latest_ms` is the latest time of any command.
    pub(crate) fn note(&mut self, hash: u32, now_ms: u64, latest_ms: u64) -> bool {
        self.return_to_classes(latest_ms);
        let used_ms = match &mut self.by_key {
            Some(by_key) => by_key.time_of(hash, now_ms),
            None => &mut self.class_ms[class_of(hash)],
        };
        // A time in the future is from before the clock was set back.
        let is_in_order = *used_ms <= now_ms || *used_ms > latest_ms;
        if is_in_order {
            *used_ms = now_ms;
        }
        is_in_order
    }

    /// Keeps the times after `now_ms` by key, until `max_keys` keys have one.
    pub(crate) fn watch(&mut self, watch: &UseWatch, now_ms: u64, max_keys: usize) {
        let by_key = self.by_key.get_or_insert_with(|| {
            Box::new(ByKey {
                watches: Vec::new(),
                since_ms: now_ms,
                key_ms: HashMap::default(),
                max_keys,
                class_ms: std::mem::replace(&mut self.class_ms, [ASK_BY_KEY; CLASSES]),
            })
        });
        by_key.watches.retain(|watch| watch.strong_count() > 0);
        by_key.watches.push(Arc::downgrade(&watch.0));
    }

    /// Whether a transaction that waits for the disk lets others use this shard.
    pub(crate) fn is_watched(&self) -> bool {
        self.by_key.as_ref().is_some_and(|by_key| !by_key.has_ended())
    }

    /// Merges the times by key into their classes, if they are too many or no longer watched.
    fn return_to_classes(&mut self, latest_ms: u64) {
        let Some(by_key) = self.by_key.take_if(|by_key| by_key.has_ended()) else { return };
        self.class_ms = by_key.class_ms;
        for (hash, used_ms) in by_key.key_ms {
            let class_ms = &mut self.class_ms[class_of(hash)];
            // A time in the future would count as no use, and hide those of the whole class.
            *class_ms = used_ms.max(*class_ms).min(latest_ms);
        }
    }
}

impl ByKey {
    fn has_ended(&self) -> bool {
        self.key_ms.len() >= self.max_keys
            || self.watches.iter().all(|watch| watch.strong_count() == 0)
    }

    /// Where a use at `now_ms` is noted.
    fn time_of(&mut self, hash: u32, now_ms: u64) -> &mut u64 {
        let class_ms = &mut self.class_ms[class_of(hash)];
        match self.key_ms.entry(hash) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(_) if now_ms <= self.since_ms => class_ms,
            Entry::Vacant(entry) => entry.insert(*class_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: u32 = 7;
    const SAME_CLASS: u32 = KEY + CLASSES as u32;

    /// Watched since time 10, after which `KEY` was used at time 20.
    fn watched(watch: &UseWatch, max_keys: usize) -> Uses {
        let mut uses = Uses::default();
        uses.watch(watch, 10, max_keys);
        assert!(!uses.note_quickly(KEY, 20));
        assert!(uses.note(KEY, 20, 20));
        uses
    }

    #[test]
    fn a_watcher_is_outdated_only_by_a_later_use_of_the_same_key() {
        let watch = UseWatch::default();
        let mut uses = watched(&watch, 9);
        assert!(uses.note(SAME_CLASS, 10, 20));
        assert!(!uses.note(KEY, 10, 20));
    }

    #[test]
    fn a_later_use_from_before_the_watch_is_not_forgotten() {
        let watch = UseWatch::default();
        let mut uses = Uses::default();
        assert!(uses.note_quickly(KEY, 20));
        uses.watch(&watch, 10, 9);
        assert!(!uses.note(KEY, 15, 20));
        assert!(!uses.note(KEY, 10, 20));
    }

    #[test]
    fn beyond_the_bound_a_later_use_counts_for_its_whole_class() {
        let watch = UseWatch::default();
        let mut uses = watched(&watch, 1);
        assert!(!uses.note(SAME_CLASS, 10, 20));
        assert!(uses.by_key.is_none());
    }

    #[test]
    fn the_times_return_to_their_classes_when_the_last_watch_ends() {
        let first = UseWatch::default();
        let second = UseWatch::default();
        let mut uses = watched(&first, 9);
        uses.watch(&second, 15, 9);
        drop(first);
        assert!(uses.note(SAME_CLASS, 15, 20));
        drop(second);
        assert!(!uses.note(KEY, 15, 20));
        assert!(uses.note_quickly(KEY, 20));
    }

    #[test]
    fn a_use_from_before_a_clock_step_hides_no_other_use_of_its_class() {
        let watch = UseWatch::default();
        let mut uses = watched(&watch, 9);
        assert!(uses.note(SAME_CLASS, 15, 15));
        drop(watch);
        assert!(!uses.note(SAME_CLASS, 12, 15));
    }
}
