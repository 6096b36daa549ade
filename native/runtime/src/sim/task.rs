//! A simulated thread: a real one that runs only while the scheduler gives it the turn.

use std::cell::RefCell;
use std::hash::{Hash, Hasher};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, Builder};
use std::time::{Duration, Instant};

use fastrand::Rng;
use parking_lot::{Mutex, MutexGuard};

use super::locks::{Lock, LockId, Locks, Mode, Waiter};
use super::probe::Probes;
use super::report;
pub(crate) use super::scheduler::Event;
use super::scheduler::{FIRST, Scheduler};

/// Virtual time that reading the clock takes, so that a loop which only does that ends.
const CLOCK_READ_TIME: Duration = Duration::from_nanos(100);
/// Virtual time that the other threads get to end after the first one.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// False in the product, whose locks and clocks then cost what their namesakes do.
pub(crate) const CAN_SIMULATE: bool = cfg!(any(test, feature = "simulation"));

/// Spares a process without simulations the access to thread-local storage.
static ANY_SIMULATION: AtomicBool = AtomicBool::new(false);

thread_local! {
    static CURRENT: RefCell<Option<Task>> = const { RefCell::new(None) };
}

#[inline(always)]
pub(crate) fn any_simulation() -> bool {
    CAN_SIMULATE && ANY_SIMULATION.load(Ordering::Relaxed)
}

/// The calling thread, if it is simulated.
#[inline(always)]
pub(crate) fn current() -> Option<Task> {
    #[cold]
    #[inline(never)]
    fn lookup() -> Option<Task> {
        CURRENT.try_with(|task| task.borrow().clone()).ok().flatten()
    }
    if any_simulation() { lookup() } else { None }
}

#[derive(Clone)]
pub(crate) struct Task {
    scheduler: Arc<Mutex<Scheduler>>,
    /// Apart from the scheduler, which is locked while a test's [`Delays`](super::probe::Delays)
    /// run.
    locks: Arc<Mutex<Locks>>,
    /// The instant that stands for the start of the simulation.
    start: Instant,
    id: usize,
}

impl Task {
    pub(super) fn first(seed: u64) -> Task {
        ANY_SIMULATION.store(true, Ordering::Relaxed);
        assert!(any_simulation(), "a simulation needs the feature `simulation` of ferric-runtime");
        let mut scheduler = Scheduler::new(seed);
        let id = scheduler.add("the test");
        let scheduler = Arc::new(Mutex::new(scheduler));
        Task { scheduler, locks: Arc::new(Mutex::new(Locks::new())), start: Instant::now(), id }
    }

    /// Registers another thread of the same simulation, which must then [run](Task::run) or be
    /// [discarded](Task::discard).
    pub(crate) fn add_sibling(&self, name: &str) -> Task {
        Task { id: self.scheduler.lock().add(name), ..self.clone() }
    }

    pub(crate) fn discard(&self) {
        self.scheduler.lock().threads.remove(&self.id);
    }

    pub(super) fn thread_count(&self) -> usize {
        self.scheduler.lock().threads.len()
    }

    /// Makes the calling thread this task.
    pub(super) fn enter(&self) {
        CURRENT.set(Some(self.clone()));
        fastrand::seed(self.scheduler.lock().rng.u64(..));
    }

    /// Ends the simulation, whose first thread this is.
    pub(super) fn finish(&self) {
        let is_alone = || (self.thread_count() == 1).then_some(());
        if !thread::panicking() {
            self.poll_until("the other threads", Some(self.now() + SHUTDOWN_TIMEOUT), is_alone);
        }
        CURRENT.set(None);
        let failure = self.scheduler.lock().failure.take();
        if let Some(failure) = failure.filter(|_| !thread::panicking()) {
            panic!("{failure}");
        }
    }

    /// Waits for the first turn, runs `body`, and passes the turn on.
    pub(crate) fn run(&self, builder: Builder, body: Box<dyn FnOnce() + Send + '_>) {
        self.await_turn(&mut self.scheduler.lock());
        let outcome = self.run_on_new_thread(builder, body);
        let mut scheduler = self.scheduler.lock();
        scheduler.threads.remove(&self.id);
        scheduler.notify(Event::Exit(self.id), usize::MAX);
        scheduler.progress += 1;
        scheduler.switch();
        drop(scheduler);
        outcome.unwrap_or_else(|panic| resume_unwind(panic));
    }

    /// The extra thread lets the destructors of thread-local values, which free deferred memory,
    /// finish within the turn.
    fn run_on_new_thread<T: Send>(
        &self,
        builder: Builder,
        body: impl FnOnce() -> T + Send,
    ) -> thread::Result<T> {
        let seeded = || {
            self.enter();
            body()
        };
        thread::scope(|scope| match builder.spawn_scoped(scope, seeded) {
            Ok(thread) => thread.join(),
            Err(error) => Err(Box::new(error) as _),
        })
    }

    fn await_turn(&self, scheduler: &mut MutexGuard<'_, Scheduler>) {
        let turn = Arc::clone(&scheduler.threads[&self.id].turn);
        while scheduler.running != self.id {
            if scheduler.wants_callers
                && let Some(entry) = scheduler.threads.get_mut(&self.id)
            {
                entry.callers.get_or_insert_with(report::callers);
                scheduler.threads[&scheduler.running].turn.notify_one();
            }
            turn.wait(scheduler);
        }
    }

    pub(super) fn describe_others(&self) -> String {
        self.describe(&mut self.scheduler.lock(), Some(self.id))
    }

    /// Describes all threads except `omitted`. Only a thread itself can tell where it waits, so
    /// each is woken for that, without getting the turn.
    fn describe(
        &self,
        scheduler: &mut MutexGuard<'_, Scheduler>,
        omitted: Option<usize>,
    ) -> String {
        scheduler.wants_callers = true;
        for (id, entry) in &mut scheduler.threads {
            entry.callers = (*id == self.id).then(report::callers);
            entry.turn.notify_one();
        }
        let turn = Arc::clone(&scheduler.threads[&self.id].turn);
        turn.wait_while(scheduler, |it| it.threads.values().any(|entry| entry.callers.is_none()));
        scheduler.wants_callers = false;
        report::threads(scheduler, &self.locks.lock(), omitted)
    }

    #[cold]
    fn fail_with_hang(&self, mut scheduler: MutexGuard<'_, Scheduler>, hang: &str) -> ! {
        let threads = self.describe(&mut scheduler, None);
        self.locks.lock().end_wait(self.id);
        scheduler.hangs.test_waits_since = None;
        let failure = format!("seed {}: {hang}:{threads}", scheduler.seed);
        let earlier = scheduler.failure.as_ref().map(|earlier| format!("\nEarlier, {earlier}"));
        scheduler.failure.get_or_insert_with(|| failure.clone());
        drop(scheduler);
        panic!("{failure}{}", earlier.unwrap_or_default());
    }

    pub(super) fn begin_request(&self, what: &str, limit: Duration) -> u64 {
        let mut scheduler = self.scheduler.lock();
        let what = format!("{what} of {}", scheduler.name(self.id));
        let now = scheduler.moment();
        scheduler.hangs.begin_request(what, now, limit)
    }

    pub(super) fn end_request(&self, number: u64) {
        self.scheduler.lock().hangs.end_request(number);
    }

    pub(crate) fn elapsed(&self) -> Duration {
        let mut scheduler = self.scheduler.lock();
        scheduler.elapsed += CLOCK_READ_TIME;
        scheduler.elapsed
    }

    pub(super) fn skip(&self, time: Duration) {
        let mut scheduler = self.scheduler.lock();
        scheduler.elapsed += time;
        scheduler.skipped += time;
    }

    pub(crate) fn wall_clock_lag(&self) -> Duration {
        self.scheduler.lock().wall_clock_lag
    }

    pub(super) fn set_wall_clock_lag(&self, lag: Duration) {
        self.scheduler.lock().wall_clock_lag = lag;
    }

    pub(crate) fn now(&self) -> Instant {
        self.start + self.elapsed()
    }

    /// Lets other threads run. Returns whether `event` was notified, as opposed to a timeout.
    pub(crate) fn wait(&self, event: Event, deadline: Option<Instant>) -> bool {
        let mut scheduler = self.scheduler.lock();
        let is_poll = matches!(event, Event::Progress(..));
        scheduler.progress += u64::from(!is_poll);
        if self.id == FIRST {
            // The attempts of a poll are one wait, which `poll_until` begins.
            let since = scheduler.hangs.test_waits_since.filter(|_| is_poll);
            let since = since.unwrap_or_else(|| scheduler.moment());
            let is_unbounded = deadline.is_none() && event != Event::Nothing;
            scheduler.hangs.test_waits_since = is_unbounded.then_some(since);
        }
        if let Some(entry) = scheduler.threads.get_mut(&self.id) {
            entry.event = event;
            entry.deadline = deadline.map(|at| at.saturating_duration_since(self.start));
        }
        scheduler.switch();
        self.await_turn(&mut scheduler);
        if let Some(hang) = scheduler.hang.take() {
            self.fail_with_hang(scheduler, &hang);
        }
        scheduler.threads[&self.id].event == Event::Nothing
    }

    /// Repeats `attempt` whenever other threads have run, until it succeeds.
    pub(crate) fn poll<T>(&self, what: &'static str, attempt: impl FnMut() -> Option<T>) -> T {
        self.poll_until(what, None, attempt).expect("only a deadline ends it without a result")
    }

    pub(crate) fn poll_until<T>(
        &self,
        what: &'static str,
        deadline: Option<Instant>,
        mut attempt: impl FnMut() -> Option<T>,
    ) -> Option<T> {
        // The work before the first attempt may be what another thread is waiting for.
        let mut has_worked = true;
        loop {
            let found = attempt();
            if found.is_some() || deadline.is_some_and(|deadline| self.now() >= deadline) {
                return found;
            }
            let mut scheduler = self.scheduler.lock();
            if std::mem::take(&mut has_worked) {
                scheduler.progress += 1;
                scheduler.hangs.test_waits_since.take_if(|_| self.id == FIRST);
            }
            let event = Event::Progress(what, scheduler.progress);
            drop(scheduler);
            self.wait(event, deadline);
        }
    }

    /// Takes a lock with `try_lock`, which returns whether it has. False after the deadline.
    pub(crate) fn lock(
        &self,
        lock: &dyn Lock,
        mode: Mode,
        deadline: Option<Instant>,
        try_lock: &mut dyn FnMut() -> bool,
    ) -> bool {
        let is_preempted = self.locks.lock().draw_preemption();
        if is_preempted {
            self.wait(Event::Nothing, None);
        }
        if mode == Mode::Shared && deadline.is_none() && lock.is_locked() {
            self.forbid_recursive_read(lock.id());
        }
        self.await_lock(lock, mode, deadline, try_lock)
    }

    /// [`Task::lock`] without preemption and checks.
    pub(crate) fn await_lock(
        &self,
        lock: &dyn Lock,
        mode: Mode,
        deadline: Option<Instant>,
        try_lock: &mut dyn FnMut() -> bool,
    ) -> bool {
        if self.try_lock(lock, try_lock) {
            return true;
        }
        self.locks.lock().begin_wait(Waiter { thread: self.id, lock: lock.id(), mode });
        let attempt = || self.try_lock(lock, try_lock).then_some(());
        let is_taken = self.poll_until("a lock", deadline, attempt).is_some();
        self.locks.lock().end_wait(self.id);
        is_taken
    }

    /// Calls `try_lock` once, and notes the holder if it succeeds.
    pub(crate) fn try_lock(&self, lock: &dyn Lock, try_lock: &mut dyn FnMut() -> bool) -> bool {
        let was_locked = lock.is_locked();
        let is_taken = try_lock();
        if is_taken {
            self.locks.lock().note_taken(lock.id(), self.id, was_locked);
        }
        is_taken
    }

    /// On real threads, such a read waits forever if a writer has arrived since the first one.
    /// Simulated readers do not give way to writers, so the read itself fails the simulation.
    fn forbid_recursive_read(&self, lock: LockId) {
        if !self.locks.lock().is_held_only_by(lock, self.id) {
            return;
        }
        let mut scheduler = self.scheduler.lock();
        let seed = scheduler.seed;
        let thread = scheduler.name(self.id);
        scheduler.failure.get_or_insert_with(|| {
            let callers = report::callers();
            format!("seed {seed}: {thread} has waited for {lock} while it held it{callers}")
        });
    }

    pub(super) fn preempt_at_locks(&self) {
        let seed = self.scheduler.lock().rng.u64(..);
        self.locks.lock().preemption = Some(Rng::with_seed(seed));
    }

    pub(crate) fn notify(&self, event: Event, max: usize) {
        self.scheduler.lock().notify(event, max);
    }

    pub(crate) fn park(&self, deadline: Option<Instant>) {
        let take_token = || {
            let threads = &mut self.scheduler.lock().threads;
            threads.get_mut(&self.id).is_some_and(|it| std::mem::take(&mut it.is_unparked))
        };
        if !take_token() {
            self.wait(Event::Unpark, deadline);
            take_token();
        }
    }

    pub(crate) fn unpark(&self) {
        if let Some(entry) = self.scheduler.lock().threads.get_mut(&self.id) {
            entry.is_unparked = true;
            if entry.event == Event::Unpark {
                entry.event = Event::Nothing;
            }
        }
    }

    pub(crate) fn is_finished(&self) -> bool {
        !self.scheduler.lock().threads.contains_key(&self.id)
    }

    /// Has the calling thread wait until this one has ended.
    pub(crate) fn join(&self) {
        if let Some(caller) = current().filter(|_| !self.is_finished()) {
            caller.wait(Event::Exit(self.id), None);
        }
    }

    pub(super) fn record(&self, observation: impl Hash) {
        observation.hash(&mut self.scheduler.lock().digest);
    }

    pub(super) fn with_probes<T>(&self, action: impl FnOnce(&mut Probes) -> T) -> T {
        action(&mut self.scheduler.lock().probes)
    }

    pub(super) fn digest(&self) -> u64 {
        self.scheduler.lock().digest.finish()
    }
}
