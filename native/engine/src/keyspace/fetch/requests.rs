//! Tracks which requests wait for which reads.

use std::collections::hash_map::Entry;
use std::hash::Hash;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;
use smallvec::SmallVec;

/// Called once, when all reads of a request have completed or failed.
pub(crate) type Waiter = Box<dyn FnOnce() + Send>;

/// One caller's request.
struct Request {
    /// The number of items that have neither completed nor failed.
    missing: AtomicUsize,
    waiter: Mutex<Option<Waiter>>,
}

impl Request {
    /// Marks one item as done. Returns the waiter if it was the last.
    fn arrived(&self) -> Option<Waiter> {
        let last = self.missing.fetch_sub(1, Ordering::AcqRel) == 1;
        if last { self.waiter.lock().take() } else { None }
    }
}

/// Returns `times` waiters. `waiter` is called once all of them have been called.
pub(crate) fn after_all(times: usize, waiter: Waiter) -> Vec<Waiter> {
    let request =
        Arc::new(Request { missing: AtomicUsize::new(times), waiter: Mutex::new(Some(waiter)) });
    let countdown = |request: Arc<Request>| -> Waiter {
        Box::new(move || request.arrived().into_iter().for_each(|waiter| waiter()))
    };
    (0..times).map(|_| countdown(Arc::clone(&request))).collect()
}

/// In-flight items and their waiters. An item that several callers request is loaded once.
pub(crate) struct Flights<K> {
    waiting: HashMap<K, SmallVec<Arc<Request>, 1>>,
    /// Waiters of empty requests.
    due: Vec<Waiter>,
}

impl<K> Default for Flights<K> {
    fn default() -> Flights<K> {
        Flights { waiting: HashMap::default(), due: Vec::new() }
    }
}

impl<K: Copy + Eq + Hash> Flights<K> {
    /// Registers `waiter` for the completion of all `things`. Returns those that were not in flight
    /// yet.
    pub(crate) fn add<T>(
        &mut self,
        things: Vec<T>,
        key_of: impl Fn(&T) -> K,
        waiter: Waiter,
    ) -> Vec<T> {
        if things.is_empty() {
            self.due.push(waiter);
            return things;
        }
        let missing = AtomicUsize::new(things.len());
        let request = Arc::new(Request { missing, waiter: Mutex::new(Some(waiter)) });
        let is_new = |thing: &T| match self.waiting.entry(key_of(thing)) {
            Entry::Occupied(mut flight) => {
                flight.get_mut().push(Arc::clone(&request));
                false
            }
            Entry::Vacant(vacant) => {
                vacant.insert(SmallVec::from([Arc::clone(&request)]));
                true
            }
        };
        things.into_iter().filter(is_new).collect()
    }

    #[cfg(test)]
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether waiters of empty requests are ready to be called.
    pub(crate) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// Marks `keys` as done, and returns the waiters to call.
    pub(crate) fn finish(&mut self, keys: impl IntoIterator<Item = K>) -> Vec<Waiter> {
        let mut waiters = mem::take(&mut self.due);
        for key in keys {
            let requests = self.waiting.remove(&key).unwrap_or_default();
            waiters.extend(requests.iter().filter_map(|request| request.arrived()));
        }
        waiters
    }

    /// Marks every item as done, and returns the waiters to call.
    pub(crate) fn abandon(&mut self) -> Vec<Waiter> {
        let keys: Vec<K> = self.waiting.keys().copied().collect();
        self.finish(keys)
    }
}
