//! `parking_lot`'s locks. A simulated thread that finds one taken lets the others run.

use std::time::{Duration, Instant};

pub use parking_lot::{MutexGuard, ReentrantMutexGuard, RwLockReadGuard, RwLockWriteGuard};

use crate::sim::task::{self, Event};
use crate::{lock_count, time};

#[inline(always)]
fn acquire<G>(try_lock: impl Fn() -> Option<G>, lock: impl FnOnce() -> G) -> G {
    #[cold]
    #[inline(never)]
    fn simulated<G>(try_lock: &dyn Fn() -> Option<G>) -> Option<G> {
        task::current().map(|task| task.poll("a lock", try_lock))
    }
    if task::any_simulation()
        && let Some(guard) = simulated(&try_lock)
    {
        return guard;
    }
    lock()
}

fn acquire_until<G>(
    deadline: Instant,
    try_lock: impl Fn() -> Option<G>,
    lock_until: impl FnOnce(Instant) -> Option<G>,
) -> Option<G> {
    match task::current() {
        Some(task) => task.poll_until("a lock", Some(deadline), try_lock),
        None => lock_until(deadline),
    }
}

/// Replaces `parking_lot::Mutex`.
#[derive(Debug, Default)]
pub struct Mutex<T: ?Sized>(parking_lot::Mutex<T>);

#[allow(missing_docs, reason = "the methods are those of parking_lot")]
impl<T> Mutex<T> {
    pub const fn new(value: T) -> Mutex<T> {
        Mutex(parking_lot::Mutex::new(value))
    }

    pub fn into_inner(self) -> T {
        self.0.into_inner()
    }

    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut()
    }

    #[inline]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        lock_count::note(self);
        acquire(|| self.0.try_lock(), || self.0.lock())
    }

    #[inline]
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        lock_count::note(self);
        self.0.try_lock()
    }

    pub fn try_lock_until(&self, deadline: Instant) -> Option<MutexGuard<'_, T>> {
        lock_count::note(self);
        acquire_until(deadline, || self.0.try_lock(), |at| self.0.try_lock_until(at))
    }

    pub fn try_lock_for(&self, timeout: Duration) -> Option<MutexGuard<'_, T>> {
        self.try_lock_until(time::now() + timeout)
    }
}

/// Replaces `parking_lot::ReentrantMutex`.
#[derive(Debug, Default)]
pub struct ReentrantMutex<T>(parking_lot::ReentrantMutex<T>);

#[allow(missing_docs, reason = "the methods are those of parking_lot")]
impl<T> ReentrantMutex<T> {
    pub const fn new(value: T) -> ReentrantMutex<T> {
        ReentrantMutex(parking_lot::ReentrantMutex::new(value))
    }

    pub fn lock(&self) -> ReentrantMutexGuard<'_, T> {
        lock_count::note(self);
        acquire(|| self.0.try_lock(), || self.0.lock())
    }
}

/// Replaces `parking_lot::RwLock`.
#[derive(Debug, Default)]
pub struct RwLock<T: ?Sized>(parking_lot::RwLock<T>);

#[allow(missing_docs, reason = "the methods are those of parking_lot")]
impl<T> RwLock<T> {
    pub const fn new(value: T) -> RwLock<T> {
        RwLock(parking_lot::RwLock::new(value))
    }

    pub fn get_mut(&mut self) -> &mut T {
        self.0.get_mut()
    }

    #[inline]
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        lock_count::note(self);
        acquire(|| self.0.try_read(), || self.0.read())
    }

    #[inline]
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        lock_count::note(self);
        acquire(|| self.0.try_write(), || self.0.write())
    }

    #[inline]
    pub fn try_read(&self) -> Option<RwLockReadGuard<'_, T>> {
        lock_count::note(self);
        self.0.try_read()
    }

    #[inline]
    pub fn try_write(&self) -> Option<RwLockWriteGuard<'_, T>> {
        lock_count::note(self);
        self.0.try_write()
    }

    #[inline]
    pub fn is_locked(&self) -> bool {
        self.0.is_locked()
    }

    #[inline]
    pub fn is_locked_exclusive(&self) -> bool {
        self.0.is_locked_exclusive()
    }

    pub fn try_read_until(&self, deadline: Instant) -> Option<RwLockReadGuard<'_, T>> {
        lock_count::note(self);
        acquire_until(deadline, || self.0.try_read(), |at| self.0.try_read_until(at))
    }

    pub fn try_write_until(&self, deadline: Instant) -> Option<RwLockWriteGuard<'_, T>> {
        lock_count::note(self);
        acquire_until(deadline, || self.0.try_write(), |at| self.0.try_write_until(at))
    }

    pub fn try_write_for(&self, timeout: Duration) -> Option<RwLockWriteGuard<'_, T>> {
        self.try_write_until(time::now() + timeout)
    }
}

/// How a wait with a time limit has ended.
#[derive(Clone, Copy, Debug)]
pub struct WaitResult(bool);

impl WaitResult {
    /// Whether the time has passed without a notification.
    pub fn timed_out(self) -> bool {
        self.0
    }
}

/// Replaces `parking_lot::Condvar`.
#[derive(Debug, Default)]
pub struct Condvar(parking_lot::Condvar);

#[allow(missing_docs, reason = "the methods are those of parking_lot")]
impl Condvar {
    pub const fn new() -> Condvar {
        Condvar(parking_lot::Condvar::new())
    }

    #[inline]
    pub fn notify_one(&self) {
        match task::current() {
            Some(task) => task.notify(self.event(), 1),
            None => _ = self.0.notify_one(),
        }
    }

    #[inline]
    pub fn notify_all(&self) {
        match task::current() {
            Some(task) => task.notify(self.event(), usize::MAX),
            None => _ = self.0.notify_all(),
        }
    }

    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        self.wait_for_deadline(guard, None);
    }

    pub fn wait_until<T>(&self, guard: &mut MutexGuard<'_, T>, deadline: Instant) -> WaitResult {
        self.wait_for_deadline(guard, Some(deadline))
    }

    pub fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, timeout: Duration) -> WaitResult {
        self.wait_for_deadline(guard, time::now().checked_add(timeout))
    }

    pub fn wait_while<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        mut condition: impl FnMut(&mut T) -> bool,
    ) {
        while condition(guard) {
            self.wait(guard);
        }
    }

    pub fn wait_while_for<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        mut condition: impl FnMut(&mut T) -> bool,
        timeout: Duration,
    ) -> WaitResult {
        let (deadline, mut result) = (time::now().checked_add(timeout), WaitResult(false));
        while !result.timed_out() && condition(guard) {
            result = self.wait_for_deadline(guard, deadline);
        }
        result
    }

    fn event(&self) -> Event {
        Event::Notification(std::ptr::from_ref(self).addr())
    }

    fn wait_for_deadline<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        deadline: Option<Instant>,
    ) -> WaitResult {
        WaitResult(match (task::current(), deadline) {
            (Some(task), _) => {
                let mutex = MutexGuard::mutex(guard);
                MutexGuard::unlocked(guard, || {
                    let is_notified = task.wait(self.event(), deadline);
                    // No other thread runs before the guard takes the lock again.
                    task.poll("a lock", || (!mutex.is_locked()).then_some(()));
                    !is_notified
                })
            }
            (None, Some(deadline)) => self.0.wait_until(guard, deadline).timed_out(),
            (None, None) => {
                self.0.wait(guard);
                false
            }
        })
    }
}
