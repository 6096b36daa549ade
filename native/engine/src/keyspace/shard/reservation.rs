//! Reserves a shard, or some of its keys, for a command that works without the shard's lock.
//!
//! A transaction releases the lock while it waits for the disk, since the engine's threads need it
//! to install what was read, and reserves the whole shard. A long command reserves only its own
//! keys, and those that its transaction has used.
//!
//! The reservation keeps their reads valid meanwhile: other commands may read what is reserved but
//! not lock it for writing. No expired key is removed from the shard, and no chain becomes a plain
//! record, to which a delta could not be added.
//!
//! A transaction may also [hold](crate::Access::begin_with_keys) single keys between its commands. A
//! busy shard always has some, so they keep the background work only from those keys.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use ferric_runtime::random::HashSet;
use ferric_runtime::sync::{Condvar, Mutex};
use ferric_runtime::thread;
use ferric_runtime::watchdog;

use super::{Shard, View};

/// Checks of a held key before a thread sleeps. They take about as long as a short script.
const MAX_CHECKS: u32 = 64;
const SPINS_PER_CHECK: u32 = 50;
const CHECKS_PER_YIELD: u32 = 16;

/// The hashes of keys to reserve. Their owner can add more between two reservations without a copy.
pub(crate) type KeyHashes = Arc<HashSet<u32>>;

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
/// lock can rely on finding something free. Aligned, to leave lock-free readers their cache line.
#[derive(Default)]
#[repr(align(64))]
pub(crate) struct Reservation {
    /// Whether anything is reserved.
    held: AtomicBool,
    parts: Mutex<Parts>,
    ended: Condvar,
    /// The latest expiry of a key that was removed or not shown. Used only under the shard's lock.
    last_expiry_ms: AtomicU64,
}

/// What is reserved at one moment.
#[derive(Clone, Default)]
pub(crate) struct Parts {
    is_whole: bool,
    /// The keys of each long command.
    keys: Vec<KeyHashes>,
    /// The hashes of the keys that transactions hold.
    held_keys: Vec<u32>,
}

impl Parts {
    fn overlap(&self, scope: Scope<'_>) -> bool {
        self.is_whole || self.keys_overlap(scope)
    }

    pub(crate) fn keys_overlap(&self, scope: Scope<'_>) -> bool {
        self.long_keys_overlap(scope)
            || match scope {
                Scope::Keys(hashes) => hashes.iter().any(|hash| self.held_keys.contains(hash)),
                Scope::Shard => !self.held_keys.is_empty(),
            }
    }

    /// [`Parts::overlap`] without the held keys.
    fn long_overlap(&self, scope: Scope<'_>) -> bool {
        self.is_whole || self.long_keys_overlap(scope)
    }

    fn long_keys_overlap(&self, scope: Scope<'_>) -> bool {
        let is_reserved = |hash| self.keys.iter().any(|keys| keys.contains(hash));
        match scope {
            Scope::Keys(hashes) => hashes.iter().any(is_reserved),
            Scope::Shard => !self.keys.is_empty(),
        }
    }
}

impl Reservation {
    /// Notes that a key counts as expired, which an open transaction may have yet to hold.
    pub(crate) fn note_expiry(&self, at_ms: u64) {
        self.last_expiry_ms.fetch_max(at_ms, Ordering::Relaxed);
    }

    pub(crate) fn last_expiry_ms(&self) -> u64 {
        self.last_expiry_ms.load(Ordering::Relaxed)
    }

    /// Ends [`Shard::hold_key`].
    pub(crate) fn release_key(&self, hash: u32) {
        self.shrink(|parts| parts.held_keys.retain(|held| *held != hash));
    }

    fn shrink(&self, remove: impl FnOnce(&mut Parts)) {
        let mut parts = self.parts.lock();
        remove(&mut parts);
        self.held.store(parts.overlap(Scope::Shard), Ordering::Release);
        self.ended.notify_all();
    }

    /// Whether anything of `scope` is reserved by a long command, or for a wait for the disk.
    pub(crate) fn is_long(&self, scope: Scope<'_>) -> bool {
        self.held.load(Ordering::Acquire) && self.parts.lock().long_overlap(scope)
    }

    /// Spins for a moment until nothing of `scope` is reserved; false if something still is.
    pub(crate) fn spin(&self, scope: Scope<'_>) -> bool {
        (1..=MAX_CHECKS).any(|check| {
            match check % CHECKS_PER_YIELD {
                0 => thread::yield_now(),
                _ => (0..SPINS_PER_CHECK).for_each(|_| std::hint::spin_loop()),
            }
            !self.parts.lock().overlap(scope)
        })
    }

    /// Whether background work must leave the entries with this hash as they are. The caller has
    /// the shard's lock.
    #[inline]
    pub(crate) fn protects(&self, hash: u32) -> bool {
        self.held.load(Ordering::Acquire) && {
            let parts = self.parts.lock();
            parts.long_overlap(Scope::Shard) || parts.held_keys.contains(&hash)
        }
    }

    /// Sleeps until nothing of `scope` is reserved, or [`Reservation::is_long`] no longer returns
    /// `is_long`. False if the deadline comes first.
    #[track_caller]
    pub(crate) fn wait(&self, scope: Scope<'_>, is_long: bool, deadline: Option<Instant>) -> bool {
        let _waiting = watchdog::waiting_for("keys that another thread has reserved");
        let mut parts = self.parts.lock();
        while parts.overlap(scope) && parts.long_overlap(scope) == is_long {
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
pub(crate) struct Reserved {
    view: Arc<View>,
    keys: Option<KeyHashes>,
    _job: watchdog::RunningJob,
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.view.reservation.shrink(|parts| match &self.keys {
            Some(own) => parts.keys.retain(|keys| !Arc::ptr_eq(keys, own)),
            None => parts.is_whole = false,
        });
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

    /// Holds a key, which must not be reserved, until [`Reservation::release_key`].
    pub(crate) fn hold_key(&mut self, hash: u32) {
        let mut parts = self.view.reservation.parts.lock();
        debug_assert!(!parts.overlap(Scope::Keys(&[hash])));
        parts.held_keys.push(hash);
        self.view.reservation.held.store(true, Ordering::Release);
    }

    /// What is reserved now, if anything.
    #[inline]
    pub(crate) fn reserved_parts(&self) -> Option<Parts> {
        self.is_reserved().then(|| self.view.reservation.parts.lock().clone())
    }

    /// Whether keys of `scope` are held, or reserved by a long command.
    pub(crate) fn has_reserved_keys(&self, scope: Scope<'_>) -> bool {
        self.is_reserved() && self.view.reservation.parts.lock().keys_overlap(scope)
    }

    /// Reserves the keys with these hashes, or without any the whole shard. No other
    /// reservation may cover them.
    pub(crate) fn reserve(&mut self, keys: Option<KeyHashes>) -> Reserved {
        let mut parts = self.view.reservation.parts.lock();
        debug_assert!(!parts.is_whole);
        debug_assert!(keys.as_ref().is_none_or(|own| {
            parts.keys.iter().all(|other| other.is_disjoint(own))
                && !parts.held_keys.iter().any(|hash| own.contains(hash))
        }));
        match &keys {
            Some(keys) => parts.keys.push(Arc::clone(keys)),
            None => parts.is_whole = true,
        }
        self.view.reservation.held.store(true, Ordering::Release);
        Reserved {
            view: Arc::clone(&self.view),
            keys,
            _job: watchdog::job("holding reserved keys"),
        }
    }
}
