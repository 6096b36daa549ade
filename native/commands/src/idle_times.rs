//! What this node knows of the idle times of stream consumers and keys.
//!
//! A poll that finds nothing resets its consumer's idle time, and a read that of its key. Neither
//! is logged, because a quiet queue would sync all the time. Programs delete what looks idle, so an
//! idle time never includes a period in which this node could have missed a use.
//!
//! All times are Unix milliseconds.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::{Key, Meta};
use ferric_values::Kind;
use ferric_values::stream::Consumer;
use parking_lot::Mutex;

use crate::slot::slot_of;

const STRIPES: usize = 16;
/// Notes in one generation of a stripe. All stripes together take at most 13 MB.
const MAX_NOTES: usize = 14_000;

/// The unlogged uses that this node has seen, and since when it has seen all of them.
#[derive(Default)]
pub struct IdleTimes {
    stripes: [Mutex<Stripe>; STRIPES],
    serving_since_ms: AtomicU64,
    /// When each slot has last moved here, and each database was last swapped.
    arrivals_ms: Mutex<HashMap<Part, u64>>,
}

/// Keys that arrive together.
#[derive(PartialEq, Eq, Hash)]
pub enum Part {
    /// From another group.
    Slot(u16),
    /// By `SWAPDB`.
    Database(u16),
}

/// What a note about a key records.
#[derive(Hash)]
enum Subject<'a> {
    /// The latest empty poll of the consumer with this group and name.
    Poll(&'a [u8], &'a [u8]),
    /// The same of any consumer.
    AnyPoll,
    /// The latest time at which the stream may have been polled under another name.
    PollElsewhere,
    /// When `RESTORE` stated the key's idle time.
    GivenIdleTime,
}

/// Notes by a hash of their key and subject. When `recent` is full, it replaces `older`, which
/// drops the consumers that have stopped.
#[derive(Default)]
struct Stripe {
    recent: HashMap<u64, Note>,
    older: HashMap<u64, Note>,
    /// The latest time of a dropped note.
    dropped_ms: u64,
}

#[derive(Clone, Copy)]
struct Note {
    at_ms: u64,
    /// The consumer's stored time at its poll. Any other stored time supersedes the poll.
    stored_ms: u64,
}

impl IdleTimes {
    /// Notes that another process may have served the clients until now.
    pub fn begin_serving(&self, now_ms: u64) {
        self.serving_since_ms.store(now_ms, Relaxed);
    }

    /// Notes that these keys may have been polled elsewhere until now.
    pub fn note_arrival(&self, parts: impl IntoIterator<Item = Part>, now_ms: u64) {
        self.arrivals_ms.lock().extend(parts.into_iter().map(|part| (part, now_ms)));
    }

    pub(crate) fn note_poll(&self, key: &Key<'_>, group: &[u8], consumer: &Consumer, now_ms: u64) {
        let note = Note { at_ms: now_ms, stored_ms: consumer.seen_ms };
        self.insert(key, Subject::Poll(group, &consumer.name), note);
        self.insert(key, Subject::AnyPoll, note);
    }

    /// Notes that `target` gets the value of `source`.
    pub(crate) fn note_copy(&self, source: &Key<'_>, target: &Key<'_>, meta: Meta) {
        if meta.kind == Kind::Stream as u8 {
            let polled_ms = self.latest_ms(source, Subject::AnyPoll);
            self.note_polled_elsewhere(target, meta, polled_ms.max(self.known_since_ms(source)));
        }
    }

    /// Notes that the key's new value, if it is a stream, may have been polled until `at_ms`.
    pub(crate) fn note_polled_elsewhere(&self, key: &Key<'_>, meta: Meta, at_ms: u64) {
        if meta.kind == Kind::Stream as u8 {
            // The old value stays if a transaction is rolled back.
            let at_ms = at_ms.max(self.latest_ms(key, Subject::PollElsewhere));
            self.insert(key, Subject::PollElsewhere, Note { at_ms, stored_ms: 0 });
        }
    }

    pub(crate) fn note_given_idle_time(&self, key: &Key<'_>, now_ms: u64) {
        self.insert(key, Subject::GivenIdleTime, Note { at_ms: now_ms, stored_ms: 0 });
    }

    /// The longest idle time that may be reported for a key.
    pub(crate) fn max_idle_seconds(&self, key: &Key<'_>, now_ms: u64) -> u64 {
        let since_ms = self.serving_since_ms.load(Relaxed);
        match self.find(key, Subject::GivenIdleTime) {
            Ok(given) if given.at_ms >= since_ms => u64::MAX,
            _ => now_ms.saturating_sub(since_ms).div_ceil(1000),
        }
    }

    /// When the consumer is last known to have asked for entries.
    pub(crate) fn seen_ms(&self, key: &Key<'_>, group: &[u8], consumer: &Consumer) -> u64 {
        let poll = self.find(key, Subject::Poll(group, &consumer.name)).ok();
        poll.filter(|it| it.stored_ms == consumer.seen_ms).map_or(consumer.seen_ms, |it| it.at_ms)
    }

    /// When the consumer may last have asked for entries.
    pub(crate) fn idle_since_ms(&self, key: &Key<'_>, group: &[u8], consumer: &Consumer) -> u64 {
        let polled_ms = self.latest_ms(key, Subject::Poll(group, &consumer.name));
        polled_ms.max(consumer.seen_ms).max(self.known_since_ms(key))
    }

    /// Since when every poll of a stream has been noted under this key.
    fn known_since_ms(&self, key: &Key<'_>) -> u64 {
        let elsewhere_ms = self.latest_ms(key, Subject::PollElsewhere);
        let arrivals_ms = self.arrivals_ms.lock();
        [Part::Slot(slot_of(key.bytes)), Part::Database(key.space)]
            .iter()
            .filter_map(|part| arrivals_ms.get(part).copied())
            .fold(elsewhere_ms.max(self.serving_since_ms.load(Relaxed)), u64::max)
    }

    fn insert(&self, key: &Key<'_>, subject: Subject<'_>, note: Note) {
        let id = id_of(key, subject);
        self.stripes[id as usize % STRIPES].lock().insert(id, note);
    }

    fn find(&self, key: &Key<'_>, subject: Subject<'_>) -> Result<Note, u64> {
        let id = id_of(key, subject);
        self.stripes[id as usize % STRIPES].lock().find(id)
    }

    fn latest_ms(&self, key: &Key<'_>, subject: Subject<'_>) -> u64 {
        self.find(key, subject).map_or_else(|dropped_ms| dropped_ms, |note| note.at_ms)
    }
}

impl Stripe {
    fn insert(&mut self, id: u64, note: Note) {
        if self.recent.len() >= MAX_NOTES {
            self.dropped_ms =
                self.older.values().map(|it| it.at_ms).fold(self.dropped_ms, u64::max);
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(id, note);
    }

    /// The note, or else the latest time that it had if it was dropped.
    fn find(&self, id: u64) -> Result<Note, u64> {
        self.recent.get(&id).or_else(|| self.older.get(&id)).copied().ok_or(self.dropped_ms)
    }
}

fn id_of(key: &Key<'_>, subject: Subject<'_>) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one((key.space, key.bytes, subject))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_poll_that_a_full_table_has_dropped_counts_as_the_latest_dropped_one() {
        let mut stripe = Stripe::default();
        let generation = MAX_NOTES as u64;
        (1..=2 * generation + 1).for_each(|id| stripe.insert(id, Note { at_ms: id, stored_ms: 0 }));
        assert_eq!(stripe.find(7).err(), Some(generation));
        assert!(stripe.find(generation + 1).is_ok());
    }
}
