//! Knows who has taken a lock, and who waits for it.
//!
//! Guards are `parking_lot`'s, so a release is not reported. But only one thread runs at a time, so
//! a lock that is still locked belongs to those who have taken it since it was last seen free.

use std::fmt::{self, Display, Formatter};

use fastrand::Rng;

/// The number of locks whose holder is remembered. One that loses its place has an unknown holder.
const MAX_KNOWN_LOCKS: usize = 4093;
/// With preemption, a thread lets others run before one in this many locks.
const LOCKS_PER_PREEMPTION: u32 = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Shared,
    Exclusive,
}

/// A lock of `parking_lot`.
pub(crate) trait Lock {
    fn is_locked(&self) -> bool;

    fn id(&self) -> LockId {
        let address = std::ptr::from_ref(self).addr();
        LockId { address, type_name: std::any::type_name::<Self>() }
    }
}

impl<T> Lock for parking_lot::Mutex<T> {
    fn is_locked(&self) -> bool {
        parking_lot::Mutex::is_locked(self)
    }
}

impl<T> Lock for parking_lot::ReentrantMutex<T> {
    fn is_locked(&self) -> bool {
        parking_lot::ReentrantMutex::is_locked(self)
    }
}

impl<T> Lock for parking_lot::RwLock<T> {
    fn is_locked(&self) -> bool {
        parking_lot::RwLock::is_locked(self)
    }
}

#[derive(Clone, Copy)]
pub(crate) struct LockId {
    address: usize,
    type_name: &'static str,
}

/// Names the lock by the type that it protects.
impl Display for LockId {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let protected = self.type_name.split_once(", ").and_then(|it| it.1.strip_suffix('>'));
        write!(out, "the lock of {}", protected.unwrap_or(self.type_name))
    }
}

/// Who has taken a lock since it was last free.
#[derive(Clone, Copy, Default)]
pub(super) struct Holder {
    address: usize,
    /// The latest thread. If it is not alone, it may have released the lock.
    pub thread: usize,
    pub is_alone: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Waiter {
    pub thread: usize,
    pub lock: LockId,
    pub mode: Mode,
}

pub(super) struct Locks {
    /// By address. A map would take much of the time of an unoptimised test.
    holders: Vec<Holder>,
    waiters: Vec<Waiter>,
    /// Decides where threads are preempted, if they are.
    pub preemption: Option<Rng>,
}

impl Locks {
    pub(super) fn new() -> Locks {
        let holders = vec![Holder::default(); MAX_KNOWN_LOCKS];
        Locks { holders, waiters: Vec::new(), preemption: None }
    }

    /// Meaningful only while the lock is locked.
    pub(super) fn holder(&self, lock: LockId) -> Option<Holder> {
        let holder = self.holders[lock.address % MAX_KNOWN_LOCKS];
        (holder.address == lock.address).then_some(holder)
    }

    pub(super) fn is_held_only_by(&self, lock: LockId, thread: usize) -> bool {
        self.holder(lock).is_some_and(|holder| holder.is_alone && holder.thread == thread)
    }

    pub(super) fn note_taken(&mut self, lock: LockId, thread: usize, was_locked: bool) {
        let is_alone = !was_locked || self.is_held_only_by(lock, thread);
        let address = lock.address;
        self.holders[address % MAX_KNOWN_LOCKS] = Holder { address, thread, is_alone };
    }

    pub(super) fn waiter(&self, thread: usize) -> Option<Waiter> {
        self.waiters.iter().copied().find(|waiter| waiter.thread == thread)
    }

    pub(super) fn begin_wait(&mut self, waiter: Waiter) {
        self.end_wait(waiter.thread);
        self.waiters.push(waiter);
    }

    pub(super) fn end_wait(&mut self, thread: usize) {
        self.waiters.retain(|waiter| waiter.thread != thread);
    }

    pub(super) fn draw_preemption(&mut self) -> bool {
        self.preemption.as_mut().is_some_and(|rng| rng.u32(..LOCKS_PER_PREEMPTION) == 0)
    }
}
