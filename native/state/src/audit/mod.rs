//! Audit events: administrative commands, logins and denials.
//!
//! Events are queued here until the host takes them and writes them to the configured destination.
//! They never contain passwords or tokens.

mod arguments;
mod pending;
mod queue;
mod record;

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use ferric_runtime::sync::Mutex;

use queue::Queue;

pub use pending::Pending;
pub use record::{CommandOutcome, Record};

/// Stands for a name that is no user's, and so may be part of a password.
pub const UNKNOWN_USER: &[u8] = b"(unknown)";

/// The queue of audit events.
#[derive(Default)]
pub struct Audit {
    on: AtomicBool,
    waiting: Mutex<Queue>,
}

/// An audit event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Unix time in milliseconds.
    pub time_ms: u64,
    /// One line of printable text.
    pub text: String,
}

impl Audit {
    /// Whether auditing is enabled.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.on.load(Relaxed)
    }

    /// Starts recording events.
    pub fn turn_on(&self) {
        self.on.store(true, Relaxed);
    }

    /// The events since the last call, in order.
    pub fn take(&self) -> Vec<Event> {
        let queue = std::mem::take(&mut *self.waiting.lock());
        queue.into_events()
    }

    /// Queues an event. Callers first check [`Audit::is_on`].
    #[cold]
    pub fn add(&self, record: Record) {
        self.waiting.lock().add(record);
    }
}
