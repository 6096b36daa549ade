//! Decides between a long command and its caller, who wants to stop waiting for it.
//!
//! The caller succeeds only while the command is certain to ask again before it takes effect. So a
//! cancelled command has no effect, and any other delivers its reply.

use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::SeqCst;

const FORBIDDEN: u8 = 0;
const ALLOWED: u8 = 1;
const CANCELLED: u8 = 2;

/// Whether a client's command may be cancelled. Once one has been, the client runs no other.
#[derive(Default)]
pub struct Cancellation(AtomicU8);

impl Cancellation {
    /// The command has had no effect, and will call [`Cancellation::forbid`] before it has one.
    pub fn allow(&self) {
        let _ = self.0.compare_exchange(FORBIDDEN, ALLOWED, SeqCst, SeqCst);
    }

    /// Returns false if the command has been cancelled.
    pub fn forbid(&self) -> bool {
        self.0.compare_exchange(ALLOWED, FORBIDDEN, SeqCst, SeqCst) != Err(CANCELLED)
    }

    pub fn is_cancelled(&self) -> bool {
        self.0.load(SeqCst) == CANCELLED
    }

    /// Returns whether the command is cancelled now.
    pub fn cancel(&self) -> bool {
        self.0.compare_exchange(ALLOWED, CANCELLED, SeqCst, SeqCst) != Err(FORBIDDEN)
    }
}
