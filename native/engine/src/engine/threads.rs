//! The engine's own threads.

use std::io;
use std::sync::{Arc, Weak};

use ferric_io::LockGuard;
use ferric_runtime::sync::Mutex;
use ferric_runtime::thread::{Builder, JoinHandle};

/// Stack of the engine's own threads.
const STACK_BYTES: usize = 2 << 20;

/// The threads that have been started.
pub(crate) struct Threads {
    lock: Weak<dyn LockGuard>,
    running: Mutex<Vec<JoinHandle<()>>>,
}

impl Threads {
    pub(crate) fn new(lock: &Arc<dyn LockGuard>) -> Threads {
        Threads { lock: Arc::downgrade(lock), running: Mutex::default() }
    }

    /// The directory's lock; `None` once all threads have ended.
    pub(crate) fn lock(&self) -> Option<Arc<dyn LockGuard>> {
        self.lock.upgrade()
    }

    /// Starts a thread that keeps the directory locked until it has ended.
    ///
    /// # Errors
    /// The system cannot create a thread.
    pub(crate) fn start(&self, name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let lock = self.lock();
        self.start_unlocked(name, move || {
            run();
            drop(lock);
        })
    }

    /// Starts a thread that manages the directory's lock itself.
    ///
    /// # Errors
    /// The system has none to give.
    pub(crate) fn start_unlocked(
        &self,
        name: &str,
        run: impl FnOnce() + Send + 'static,
    ) -> io::Result<()> {
        let thread = Builder::named(name).stack_size(STACK_BYTES).spawn(run)?;
        let mut running = self.running.lock();
        running.retain(|thread| !thread.is_finished());
        running.push(thread);
        Ok(())
    }

    /// Waits until all threads have ended.
    pub(crate) fn join(&self) {
        for thread in self.running.lock().drain(..) {
            // A thread that panicked has poisoned nothing that is still used.
            drop(thread.join());
        }
    }
}
