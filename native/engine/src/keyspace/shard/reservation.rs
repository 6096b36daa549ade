//! Reserves a shard for a transaction that is waiting for the disk.
//!
//! The transaction releases the shard's lock while it waits, since the engine's threads need it to
//! install what was read. The reservation keeps the transaction's reads valid meanwhile: other
//! commands may read the shard but not lock it for writing, no expired key is removed from it, and
//! no chain becomes a plain record, to which a delta could not be added.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use ferric_runtime::sync::{Condvar, Mutex};

use super::{Shard, View};

/// Whether a shard is reserved. Set under the shard's lock, so reliable while that lock is held.
#[derive(Default)]
pub(crate) struct Reservation {
    held: AtomicBool,
    waiting: Mutex<()>,
    ended: Condvar,
}

impl Reservation {
    /// Sleeps until the shard is not reserved; false if the deadline comes first.
    pub(crate) fn wait(&self, deadline: Option<Instant>) -> bool {
        let mut waiting = self.waiting.lock();
        while self.held.load(Ordering::Acquire) {
            match deadline {
                None => self.ended.wait(&mut waiting),
                Some(at) if self.ended.wait_until(&mut waiting, at).timed_out() => return false,
                Some(_) => {}
            }
        }
        true
    }
}

/// Keeps a shard reserved until it is dropped.
pub(crate) struct Reserved(Arc<View>);

impl Drop for Reserved {
    fn drop(&mut self) {
        let reservation = &self.0.reservation;
        let _waiting = reservation.waiting.lock();
        reservation.held.store(false, Ordering::Release);
        reservation.ended.notify_all();
    }
}

impl Shard {
    #[inline]
    pub(crate) fn is_reserved(&self) -> bool {
        self.view.reservation.held.load(Ordering::Acquire)
    }

    /// Reserves the shard, which must not be reserved yet.
    pub(crate) fn reserve(&mut self) -> Reserved {
        debug_assert!(!self.is_reserved());
        self.view.reservation.held.store(true, Ordering::Release);
        Reserved(Arc::clone(&self.view))
    }
}
