//! The engine's and the server's `sync` over model-checked parts.

use std::ops::Deref;
use std::time::Duration;

pub(crate) use loom::sync::MutexGuard;
pub(crate) use loom::sync::atomic::{AtomicPtr, Ordering, fence};
use loom::sync::{Condvar, atomic};

/// A mutex without poisoning.
#[derive(Default)]
pub(crate) struct Mutex<T>(loom::sync::Mutex<T>);

impl<T> Mutex<T> {
    pub(crate) fn new(value: T) -> Mutex<T> {
        Mutex(loom::sync::Mutex::new(value))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().expect("no model panics here")
    }
}

/// An atomic that different threads both store to and exchange.
///
/// loom can order a store before an exchange that has read the value that the store replaced,
/// although the store is later in the program, and then shows the exchange's value afterwards. No
/// hardware does that. Implementing the store as a swap gives it its place in the modification
/// order.
///
/// loom also models the total order of sequentially consistent fences, but not that of accesses. So
/// a fence follows each such store or exchange and precedes each such load: of two threads that
/// each store and then load, one sees the other's store.
macro_rules! exchanged {
    ($name:ident, $value:ty) => {
        #[derive(Default)]
        pub(crate) struct $name(atomic::$name);

        impl $name {
            pub(crate) fn new(value: $value) -> $name {
                $name(atomic::$name::new(value))
            }

            pub(crate) fn load(&self, order: Ordering) -> $value {
                fence_if_consistent(order);
                self.0.load(order)
            }

            pub(crate) fn store(&self, value: $value, order: Ordering) {
                self.swap(value, order);
            }

            pub(crate) fn swap(&self, value: $value, order: Ordering) -> $value {
                let old = self.0.swap(value, order);
                fence_if_consistent(order);
                old
            }

            pub(crate) fn fetch_or(&self, value: $value, order: Ordering) -> $value {
                let old = self.0.fetch_or(value, order);
                fence_if_consistent(order);
                old
            }

            pub(crate) fn compare_exchange(
                &self,
                current: $value,
                new: $value,
                done: Ordering,
                failed: Ordering,
            ) -> Result<$value, $value> {
                let outcome = self.0.compare_exchange(current, new, done, failed);
                fence_if_consistent(if outcome.is_ok() { done } else { failed });
                outcome
            }
        }
    };
}

exchanged!(AtomicBool, bool);
exchanged!(AtomicU64, u64);

impl AtomicU64 {
    pub(crate) fn fetch_sub(&self, value: u64, order: Ordering) -> u64 {
        self.fetch_add(value.wrapping_neg(), order)
    }

    pub(crate) fn fetch_add(&self, value: u64, order: Ordering) -> u64 {
        let old = self.0.fetch_add(value, order);
        fence_if_consistent(order);
        old
    }
}

fn fence_if_consistent(order: Ordering) {
    if order == Ordering::SeqCst {
        fence(order);
    }
}

/// Needs no padding: loom does not model cache lines.
pub(crate) struct CachePadded<T>(T);

impl<T> CachePadded<T> {
    pub(crate) fn new(value: T) -> CachePadded<T> {
        CachePadded(value)
    }
}

impl<T> Deref for CachePadded<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

/// Yields to another thread.
pub(crate) fn pause(_round: u32) {
    loom::thread::yield_now();
}

type Deferred = Box<dyn FnOnce() + Send>;

/// The live guards, and the deferred functions with the guards that each waits for.
#[derive(Default)]
struct Epoch {
    guards: Vec<u64>,
    next: u64,
    deferred: Vec<(Vec<u64>, Deferred)>,
}

loom::lazy_static! {
    static ref EPOCH: Mutex<Epoch> = Mutex::new(Epoch::default());
}

/// Models crossbeam-epoch's guard: nothing that is deferred during its lifetime runs before it is
/// dropped.
pub(crate) struct Guard(u64);

pub(crate) fn pin() -> Guard {
    let mut epoch = EPOCH.lock();
    epoch.next += 1;
    let number = epoch.next;
    epoch.guards.push(number);
    Guard(number)
}

impl Guard {
    /// Runs `run` once all currently live guards have been dropped.
    pub(crate) fn defer(&self, run: impl FnOnce() + Send + 'static) {
        let mut epoch = EPOCH.lock();
        let guards = epoch.guards.clone();
        epoch.deferred.push((guards, Box::new(run)));
    }

    /// Does nothing: deferred functions already run as soon as a guard is dropped.
    pub(crate) fn flush(&self) {}
}

impl Drop for Guard {
    fn drop(&mut self) {
        let mut epoch = EPOCH.lock();
        epoch.guards.retain(|&guard| guard != self.0);
        epoch.deferred.iter_mut().for_each(|(guards, _)| guards.retain(|&guard| guard != self.0));
        let due: Vec<_> = epoch.deferred.extract_if(.., |(guards, _)| guards.is_empty()).collect();
        drop(epoch);
        due.into_iter().for_each(|(_, run)| run());
    }
}

/// A thread that sleeps until it is woken: `thread::park` with its token. Time-outs never happen.
pub(crate) struct Sleeper {
    registered: AtomicBool,
    token: Mutex<bool>,
    woken: Condvar,
}

impl Default for Sleeper {
    fn default() -> Sleeper {
        Sleeper {
            registered: AtomicBool::new(false),
            token: Mutex::new(false),
            woken: Condvar::new(),
        }
    }
}

impl Sleeper {
    pub(crate) fn register(&self) {
        self.registered.store(true, Ordering::Release);
    }

    pub(crate) fn sleep(&self) {
        let mut token = self.token.lock();
        while !*token {
            token = self.woken.wait(token).expect("no model panics here");
        }
        *token = false;
    }

    pub(crate) fn sleep_for(&self, _timeout: Duration) {
        self.sleep();
    }

    pub(crate) fn wake(&self) {
        if self.registered.load(Ordering::Acquire) {
            *self.token.lock() = true;
            self.woken.notify_one();
        }
    }
}
