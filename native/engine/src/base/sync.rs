//! The synchronization primitives of the lock-free code, under replaceable names: `ferric-models`
//! compiles that code against atomics that explore every interleaving.

use std::sync::OnceLock;
use std::time::Duration;

use ferric_runtime::thread::{self, Thread};

pub(crate) use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicU64, Ordering, fence};

pub(crate) use crossbeam_epoch::{Guard, pin};
pub(crate) use crossbeam_utils::CachePadded;

/// Waits briefly for another thread that is about to finish, backing off as `round` grows.
pub(crate) fn pause(round: u32) {
    match round {
        0..64 => std::hint::spin_loop(),
        // The other thread may not be running.
        64..128 => thread::yield_now(),
        // It may be copying half a gigabyte.
        _ => thread::sleep(Duration::from_micros(50)),
    }
}

/// A thread that sleeps until it is woken.
#[derive(Default)]
pub(crate) struct Sleeper(OnceLock<Thread>);

impl Sleeper {
    /// Registers the calling thread as the one that sleeps. Until then, `wake` does nothing.
    pub(crate) fn register(&self) {
        // Only one thread calls this.
        let _ = self.0.set(thread::current());
    }

    /// Sleeps until woken, or spuriously. Returns at once if woken since the last sleep.
    pub(crate) fn sleep(&self) {
        thread::park();
    }

    /// [`Sleeper::sleep`], but not longer than `timeout`.
    pub(crate) fn sleep_for(&self, timeout: Duration) {
        thread::park_timeout(timeout);
    }

    /// Wakes the thread, now or from its next sleep.
    pub(crate) fn wake(&self) {
        if let Some(thread) = self.0.get() {
            thread.unpark();
        }
    }
}
