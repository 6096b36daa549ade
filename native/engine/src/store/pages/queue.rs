//! Values that wait for the background thread.

use std::collections::VecDeque;

use ferric_runtime::sync::Mutex;

/// Maximum length of a queue. The walk through all chains finds the values that did not fit.
const MAX_QUEUED: usize = 64;

/// A value that needs work on its pages.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Due {
    /// The generation of its key space, whose number may change.
    pub space: u32,
    pub shard: u16,
    pub name: Box<[u8]>,
}

/// A queue without duplicates.
#[derive(Default)]
pub(crate) struct Queue(Mutex<VecDeque<Due>>);

impl Queue {
    pub(crate) fn push(&self, due: Due) {
        let mut queue = self.0.lock();
        if queue.len() < MAX_QUEUED && !queue.contains(&due) {
            queue.push_back(due);
        }
    }

    pub(crate) fn contains(&self, due: &Due) -> bool {
        self.0.lock().contains(due)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// The oldest value. It stays queued until it is removed, so that commands leave it alone.
    pub(super) fn first(&self) -> Option<Due> {
        self.0.lock().front().cloned()
    }

    pub(super) fn all(&self) -> Vec<Due> {
        self.0.lock().iter().cloned().collect()
    }

    pub(super) fn remove(&self, due: &Due) {
        self.0.lock().retain(|queued| queued != due);
    }
}
