//! The threads that have waited for a while for keys that transactions hold.
//!
//! The first thread to ask gets a released key, and transactions that overlap in time may never
//! leave a whole shard free. So a new transaction lets the threads in this queue go first.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_runtime::sync::{Condvar, Mutex};

use super::Scope;

/// It has at most one entry for each thread.
#[derive(Default)]
pub(crate) struct KeyQueue {
    /// Only a hint: a transaction that reads it too early merely goes ahead once more.
    has_any: AtomicBool,
    entries: Mutex<Entries>,
    left: Condvar,
}

#[derive(Default)]
struct Entries {
    next_ticket: u64,
    /// By ticket: the hashes of the wanted keys, or `None` for any key.
    wanted: BTreeMap<u64, Option<Box<[u32]>>>,
}

/// A place in the queue, until this is dropped.
pub(crate) struct Queued<'q>(&'q KeyQueue, u64);

fn intersect(wanted: &[u32], hashes: &[u32]) -> bool {
    wanted.iter().any(|hash| hashes.contains(hash))
}

impl KeyQueue {
    pub(crate) fn join(&self, scope: Scope<'_>) -> Queued<'_> {
        let wanted = match scope {
            Scope::Keys(hashes) => Some(hashes.into()),
            Scope::Shard => None,
        };
        let mut entries = self.entries.lock();
        let ticket = entries.next_ticket;
        entries.next_ticket += 1;
        entries.wanted.insert(ticket, wanted);
        self.has_any.store(true, Relaxed);
        Queued(self, ticket)
    }

    /// Whether a thread waits for one of these keys in particular.
    pub(crate) fn names_any(&self, hashes: &[u32]) -> bool {
        self.has_any.load(Relaxed)
            && self.entries.lock().wanted.values().flatten().any(|it| intersect(it, hashes))
    }

    /// Waits until the threads have left that now wait for one of these keys, or for any. The
    /// caller must hold nothing. False after the timeout.
    pub(crate) fn give_way(&self, hashes: &[u32], timeout: Option<Duration>) -> bool {
        if !self.has_any.load(Relaxed) {
            return true;
        }
        let mut entries = self.entries.lock();
        let ticket = entries.next_ticket;
        let has_earlier = |entries: &mut Entries| {
            let mut earlier = entries.wanted.range(..ticket);
            earlier.any(|(_, wanted)| wanted.as_ref().is_none_or(|it| intersect(it, hashes)))
        };
        let timeout = timeout.unwrap_or(Duration::MAX);
        !self.left.wait_while_for(&mut entries, has_earlier, timeout).timed_out()
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        let mut entries = self.0.entries.lock();
        entries.wanted.remove(&self.1);
        self.0.has_any.store(!entries.wanted.is_empty(), Relaxed);
        self.0.left.notify_all();
    }
}
