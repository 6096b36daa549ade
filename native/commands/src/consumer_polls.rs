//! When stream consumers last asked for entries and got none.
//!
//! Such a poll resets the consumer's idle time. The time is kept only in memory, because logging it
//! would make a quiet queue sync all the time.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use ferric_engine::Key;
use ferric_values::stream::Consumer;
use parking_lot::Mutex;

const STRIPES: usize = 16;
/// Polls in one generation of a stripe. All stripes together take at most 13 MB.
const MAX_POLLS: usize = 14_000;

/// The latest empty poll of each consumer, by a hash of its names.
#[derive(Default)]
pub struct ConsumerPolls([Mutex<Stripe>; STRIPES]);

/// When `recent` is full, it replaces `older`, which drops the consumers that have stopped.
#[derive(Default)]
struct Stripe {
    recent: HashMap<u64, Poll>,
    older: HashMap<u64, Poll>,
}

struct Poll {
    at_ms: u64,
    /// The consumer's stored time then. Any other stored time supersedes the poll.
    stored_ms: u64,
}

impl ConsumerPolls {
    pub(crate) fn note(&self, key: &Key<'_>, group: &[u8], consumer: &Consumer, now_ms: u64) {
        let id = id_of(key, group, consumer);
        let mut stripe = self.0[id as usize % STRIPES].lock();
        if stripe.recent.len() >= MAX_POLLS {
            stripe.older = std::mem::take(&mut stripe.recent);
        }
        stripe.recent.insert(id, Poll { at_ms: now_ms, stored_ms: consumer.seen_ms });
    }

    /// When the consumer last asked for entries, in Unix milliseconds.
    pub(crate) fn seen_ms(&self, key: &Key<'_>, group: &[u8], consumer: &Consumer) -> u64 {
        let id = id_of(key, group, consumer);
        let stripe = self.0[id as usize % STRIPES].lock();
        let poll = stripe.recent.get(&id).or_else(|| stripe.older.get(&id));
        poll.filter(|it| it.stored_ms == consumer.seen_ms).map_or(consumer.seen_ms, |it| it.at_ms)
    }
}

fn id_of(key: &Key<'_>, group: &[u8], consumer: &Consumer) -> u64 {
    let names = (key.space, key.bytes, group, &consumer.name[..]);
    BuildHasherDefault::<DefaultHasher>::default().hash_one(names)
}
