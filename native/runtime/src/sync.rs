//! `parking_lot`'s locks. A simulated thread that finds one taken lets the others run. A real one
//! tells the [watchdog] what it waits for, and each lock notes who has taken it.

use std::panic::Location;
use std::time::{Duration, Instant};

pub use parking_lot::{MutexGuard, ReentrantMutexGuard, RwLockReadGuard, RwLockWriteGuard};

use crate::sim::locks::{Lock, Mode};
use crate::sim::task::{self, Event};
use crate::watchdog::{self, Holder, Waiting, waiting_for_lock};
use crate::{lock_count, time};

/// `waiting` is called only if the lock is taken.
#[inline(always)]
fn acquire<'l, G>(
    raw: &dyn Lock,
    mode: Mode,
    try_lock: impl Fn() -> Option<G>,
    waiting: impl FnOnce() -> Waiting<'l>,
    lock: impl FnOnce() -> G,
) -> G {
    #[cold]
    #[inline(never)]
    fn contended<'l, G>(waiting: impl FnOnce() -> Waiting<'l>, lock: impl FnOnce() -> G) -> G {
        let _waiting = waiting();
        lock()
    }
    if let Some(task) = task::current() {
        let guard = guard_of(&try_lock, &|attempt| task.lock(raw, mode, None, attempt));
        return guard.expect("only a deadline ends the wait without the lock");
    }
    try_lock().unwrap_or_else(|| contended(waiting, lock))
}

fn acquire_until<'l, G>(
    raw: &dyn Lock,
    mode: Mode,
    deadline: Instant,
    try_lock: impl Fn() -> Option<G>,
    waiting: impl FnOnce() -> Waiting<'l>,
    lock_until: impl FnOnce(Instant) -> Option<G>,
) -> Option<G> {
    match task::current() {
        Some(task) => guard_of(&try_lock, &|attempt| task.lock(raw, mode, Some(deadline), attempt)),
        None => try_lock().or_else(|| {
            let _waiting = waiting();
            lock_until(deadline)
        }),
    }
}

#[inline(always)]
fn try_acquire<G>(raw: &dyn Lock, try_lock: impl Fn() -> Option<G>) -> Option<G> {
    match task::current() {
        Some(task) => guard_of(&try_lock, &|attempt| task.try_lock(raw, attempt)),
        None => try_lock(),
    }
}

/// Tries to take a lock, and returns whether it has.
type Attempt<'a> = &'a mut dyn FnMut() -> bool;

/// Keeps the guard for `simulate`, so that the simulation's code need not be generic.
#[cold]
#[inline(never)]
fn guard_of<G>(
    try_lock: &dyn Fn() -> Option<G>,
    simulate: &dyn Fn(Attempt<'_>) -> bool,
) -> Option<G> {
    let mut guard = None;
    simulate(&mut || {
        guard = try_lock();
        guard.is_some()
    });
    guard
}

/// Replaces `parking_lot::Mutex`.
#[derive(Debug, Default)]
pub struct Mutex<T: ?Sized> {
    holder: Holder,
    inner: parking_lot::Mutex<T>,
}

#[allow(missing_docs, reason = "the methods are those of parking_lot")]
impl<T> Mutex<T> {
    pub const fn new(value: T) -> Mutex<T> {
        Mutex { holder: Holder::new(), inner: parking_lot::Mutex::new(value) }
    }

    pub fn into_inner(self) -> T {
        self.inner.into_inner()
    }

    pub fn get_mut(&mut self) -> &mut T {
        self.inner.get_mut()
    }

    #[inline]
    #[track_caller]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        lock_count::note(self);
        let try_lock = || self.inner.try_lock();
        let lock = || self.inner.lock();
        let guard = acquire(&self.inner, Mode::Exclusive, try_lock, self.waiting(), lock);
        self.holder.note_writer(guard)
    }

    #[inline]
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        lock_count::note(self);
        let guard = try_acquire(&self.inner, || self.inner.try_lock())?;
        Some(self.holder.note_writer(guard))
    }

    #[track_caller]
    pub fn try_lock_until(&self, deadline: Instant) -> Option<MutexGuard<'_, T>> {
        lock_count::note(self);
        let lock_until = |at| self.inner.try_lock_until(at);
        let try_lock = || self.inner.try_lock();
        let guard = acquire_until(
            &self.inner,
            Mode::Exclusive,
            deadline,
            try_lock,
            self.waiting(),
            lock_until,
        )?;
        Some(self.holder.note_writer(guard))
    }

    #[track_caller]
    pub fn try_lock_for(&self, timeout: Duration) -> Option<MutexGuard<'_, T>> {
        self.try_lock_until(time::now() + timeout)
    }

    #[inline(always)]
    #[track_caller]
    fn waiting<'l>(&'l self) -> impl FnOnce() -> Waiting<'l> {
        let at = Location::caller();
        move || waiting_for_lock::<T>(address_of(&self.inner), &self.holder, false, at)
    }
}

fn address_of<L>(lock: &L) -> usize {
    std::ptr::from_ref(lock).addr()
}

/// Replaces `parking_lot::ReentrantMutex`.
#[derive(Debug, Default)]
pub struct ReentrantMutex<T> {
    holder: Holder,
    inner: parking_lot::ReentrantMutex<T>,
}

#[allow(missing_docs, reason = "the methods are those of parking_lot")]
impl<T> ReentrantMutex<T> {
    pub const fn new(value: T) -> ReentrantMutex<T> {
        ReentrantMutex { holder: Holder::new(), inner: parking_lot::ReentrantMutex::new(value) }
    }

    #[track_caller]
    pub fn lock(&self) -> ReentrantMutexGuard<'_, T> {
        lock_count::note(self);
        let at = Location::caller();
        let waiting = || waiting_for_lock::<T>(address_of(&self.inner), &self.holder, false, at);
        let try_lock = || self.inner.try_lock();
        let guard = acquire(&self.inner, Mode::Exclusive, try_lock, waiting, || self.inner.lock());
        self.holder.note_writer(guard)
    }
}

/// Replaces `parking_lot::RwLock`.
#[derive(Debug, Default)]
pub struct RwLock<T: ?Sized> {
    holder: Holder,
    is_brief: bool,
    inner: parking_lot::RwLock<T>,
}

#[allow(missing_docs, reason = "the methods are those of parking_lot")]
impl<T> RwLock<T> {
    pub const fn new(value: T) -> RwLock<T> {
        RwLock { holder: Holder::new(), is_brief: false, inner: parking_lot::RwLock::new(value) }
    }

    /// A lock whose holder never sleeps for long. If one does, the watchdog counts it as stuck.
    pub const fn brief(value: T) -> RwLock<T> {
        RwLock { holder: Holder::new(), is_brief: true, inner: parking_lot::RwLock::new(value) }
    }

    pub fn get_mut(&mut self) -> &mut T {
        self.inner.get_mut()
    }

    #[inline]
    #[track_caller]
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        lock_count::note(self);
        let try_lock = || self.inner.try_read();
        let lock = || self.inner.read();
        let guard = acquire(&self.inner, Mode::Shared, try_lock, self.waiting(), lock);
        self.holder.note_reader(guard)
    }

    #[inline]
    #[track_caller]
    pub fn write(&self) -> RwLockWriteGuard<'_, T> {
        lock_count::note(self);
        let try_lock = || self.inner.try_write();
        let lock = || self.inner.write();
        let guard = acquire(&self.inner, Mode::Exclusive, try_lock, self.waiting(), lock);
        self.holder.note_writer(guard)
    }

    #[inline]
    pub fn try_read(&self) -> Option<RwLockReadGuard<'_, T>> {
        lock_count::note(self);
        let guard = try_acquire(&self.inner, || self.inner.try_read())?;
        Some(self.holder.note_reader(guard))
    }

    #[inline]
    pub fn try_write(&self) -> Option<RwLockWriteGuard<'_, T>> {
        lock_count::note(self);
        let guard = try_acquire(&self.inner, || self.inner.try_write())?;
        Some(self.holder.note_writer(guard))
    }

    #[inline]
    pub fn is_locked(&self) -> bool {
        self.inner.is_locked()
    }

    #[inline]
    pub fn is_locked_exclusive(&self) -> bool {
        self.inner.is_locked_exclusive()
    }

    #[track_caller]
    pub fn try_read_until(&self, deadline: Instant) -> Option<RwLockReadGuard<'_, T>> {
        lock_count::note(self);
        let lock_until = |at| self.inner.try_read_until(at);
        let try_lock = || self.inner.try_read();
        let guard = acquire_until(
            &self.inner,
            Mode::Shared,
            deadline,
            try_lock,
            self.waiting(),
            lock_until,
        )?;
        Some(self.holder.note_reader(guard))
    }

    #[track_caller]
    pub fn try_write_until(&self, deadline: Instant) -> Option<RwLockWriteGuard<'_, T>> {
        lock_count::note(self);
        let lock_until = |at| self.inner.try_write_until(at);
        let try_lock = || self.inner.try_write();
        let guard = acquire_until(
            &self.inner,
            Mode::Exclusive,
            deadline,
            try_lock,
            self.waiting(),
            lock_until,
        )?;
        Some(self.holder.note_writer(guard))
    }

    #[track_caller]
    pub fn try_write_for(&self, timeout: Duration) -> Option<RwLockWriteGuard<'_, T>> {
        self.try_write_until(time::now() + timeout)
    }

    #[inline(always)]
    #[track_caller]
    fn waiting<'l>(&'l self) -> impl FnOnce() -> Waiting<'l> {
        let at = Location::caller();
        move || waiting_for_lock::<T>(address_of(&self.inner), &self.holder, self.is_brief, at)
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

    #[track_caller]
    pub fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        self.wait_for_deadline(guard, None);
    }

    #[track_caller]
    pub fn wait_until<T>(&self, guard: &mut MutexGuard<'_, T>, deadline: Instant) -> WaitResult {
        self.wait_for_deadline(guard, Some(deadline))
    }

    #[track_caller]
    pub fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, timeout: Duration) -> WaitResult {
        self.wait_for_deadline(guard, time::now().checked_add(timeout))
    }

    #[track_caller]
    pub fn wait_while<T>(
        &self,
        guard: &mut MutexGuard<'_, T>,
        mut condition: impl FnMut(&mut T) -> bool,
    ) {
        while condition(guard) {
            self.wait(guard);
        }
    }

    #[track_caller]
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

    #[track_caller]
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
                    task.await_lock(mutex, Mode::Exclusive, None, &mut || !mutex.is_locked());
                    !is_notified
                })
            }
            (None, _) => {
                let resting = watchdog::resting();
                let has_timed_out = match deadline {
                    Some(deadline) => self.0.wait_until(guard, deadline).timed_out(),
                    None => {
                        self.0.wait(guard);
                        false
                    }
                };
                drop(resting);
                watchdog::note_reacquired(address_of(MutexGuard::mutex(guard)));
                has_timed_out
            }
        })
    }
}
