//! Reserves a shard, or some of its keys, for a command that works without the shard's lock.
//!
//! A transaction releases the lock while it waits for the disk, since the engine's threads need it
//! to install what was read, and reserves the whole shard. A long command reserves only its own
//! keys, and those that its transaction has used.
//!
//! The reservation keeps their reads valid meanwhile: other commands may read what is reserved but
//! not lock it for writing. No expired key is removed from the shard, and no chain becomes a plain
//! record, to which a delta could not be added.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use ferric_runtime::sync::{Condvar, Mutex};

use super::{Shard, View};

/// The part of a shard that a command is going to use.
#[derive(Clone, Copy)]
pub(crate) enum Scope<'h> {
    /// The keys with these hashes, in all key spaces.
    Keys(&'h [u32]),
    Shard,
}

impl Scope<'_> {
    /// Overlaps only the reservation of a whole shard.
    pub(crate) const NO_KEYS: Scope<'static> = Scope::Keys(&[]);
}

/// What is reserved of a shard. It grows only under the shard's lock, so a caller that holds that
/// lock can rely on finding something free.
#[derive(Default)]
pub(crate) struct Reservation {
    /// Whether anything is reserved.
    held: AtomicBool,
    parts: Mutex<Parts>,
    ended: Condvar,
}

#[derive(Default)]
struct Parts {
    is_whole: bool,
    /// The sorted hashes of the keys of each long command.
    keys: Vec<Arc<[u32]>>,
}

impl Parts {
    fn overlap(&self, scope: Scope<'_>) -> bool {
        self.is_whole || self.keys_overlap(scope)
    }

    fn keys_overlap(&self, scope: Scope<'_>) -> bool {
        let is_reserved = |hash| self.keys.iter().any(|keys| keys.binary_search(hash).is_ok());
        match scope {
            Scope::Keys(hashes) => hashes.iter().any(is_reserved),
            Scope::Shard => !self.keys.is_empty(),
        }
    }
}

impl Reservation {
    /// Sleeps until nothing of `scope` is reserved; false if the deadline comes first.
    pub(crate) fn wait(&self, scope: Scope<'_>, deadline: Option<Instant>) -> bool {
        let mut parts = self.parts.lock();
        while parts.overlap(scope) {
            match deadline {
                None => self.ended.wait(&mut parts),
                Some(at) if self.ended.wait_until(&mut parts, at).timed_out() => return false,
                Some(_) => {}
            }
        }
        true
    }
}

/// Keeps a shard, or these keys of it, reserved until it is dropped.
pub(crate) struct Reserved(Arc<View>, Option<Arc<[u32]>>);

impl Drop for Reserved {
    fn drop(&mut self) {
        let reservation = &self.0.reservation;
        let mut parts = reservation.parts.lock();
        match &self.1 {
            Some(own) => parts.keys.retain(|keys| !Arc::ptr_eq(keys, own)),
            None => parts.is_whole = false,
        }
        reservation.held.store(parts.overlap(Scope::Shard), Ordering::Release);
        reservation.ended.notify_all();
    }
}

impl Shard {
    /// Whether the shard or any of its keys is reserved.
    #[inline]
    pub(crate) fn is_reserved(&self) -> bool {
        self.view.reservation.held.load(Ordering::Acquire)
    }

    /// Whether anything of `scope` is reserved.
    #[inline]
    pub(crate) fn has_reserved(&self, scope: Scope<'_>) -> bool {
        self.is_reserved() && self.view.reservation.parts.lock().overlap(scope)
    }

    /// Whether a long command has reserved keys of `scope`.
    pub(crate) fn has_reserved_keys(&self, scope: Scope<'_>) -> bool {
        self.is_reserved() && self.view.reservation.parts.lock().keys_overlap(scope)
    }

    /// Reserves the keys with these sorted hashes, or without any the whole shard. No other
    /// reservation may cover them.
    pub(crate) fn reserve(&mut self, keys: Option<Arc<[u32]>>) -> Reserved {
        let mut parts = self.view.reservation.parts.lock();
        debug_assert!(!parts.overlap(Scope::Keys(keys.as_deref().unwrap_or_default())));
        match &keys {
            Some(keys) => parts.keys.push(Arc::clone(keys)),
            None => parts.is_whole = true,
        }
        self.view.reservation.held.store(true, Ordering::Release);
        Reserved(Arc::clone(&self.view), keys)
    }
}
