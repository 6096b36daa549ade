//! Replaces `std::thread`.
#![allow(missing_docs, reason = "the items are those of std")]

use std::cell::{Cell, RefCell};
use std::io;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{self as os, Result};
use std::time::{Duration, Instant};

pub use std::thread::{ThreadId, panicking};

use crate::sim::task::{self, Event, Task};
use crate::watchdog;

/// Virtual time that a yield takes, so that a loop which spins until a deadline ends.
const YIELD_TIME: Duration = Duration::from_micros(20);
const SIMULATED_PROCESSORS: usize = 2;

#[track_caller]
pub fn sleep(time: Duration) {
    let _resting = watchdog::resting();
    match task::current() {
        Some(task) => _ = task.wait(Event::Timer, task.now().checked_add(time)),
        None => os::sleep(time),
    }
}

pub fn yield_now() {
    if crate::sim::is_active() { sleep(YIELD_TIME) } else { os::yield_now() }
}

/// Lets waiting threads run, for background work that has just processed `bytes` and holds no lock.
/// The kernel would otherwise leave them waiting until its next tick, which may be 4 ms away.
#[inline]
pub fn give_way(bytes: usize) {
    /// The clock is read after this many bytes, and a call counts as at least the second number.
    const CLOCK_BYTES: usize = 32 << 10;
    const CALL_BYTES: usize = 512;
    thread_local!(static PROCESSED: Cell<usize> = const { Cell::new(0) });

    let processed = PROCESSED.get().saturating_add(bytes.max(CALL_BYTES));
    PROCESSED.set(if processed < CLOCK_BYTES { processed } else { 0 });
    if processed >= CLOCK_BYTES && !crate::sim::is_active() {
        yield_if_due();
    }
}

fn yield_if_due() {
    const MIN_TURN: Duration = Duration::from_micros(100);
    thread_local!(static TURN_END: Cell<Option<Instant>> = const { Cell::new(None) });

    let before = Instant::now();
    if TURN_END.get().is_none_or(|end| end <= before) {
        os::yield_now();
        // It gets as much time as it has given, so that a busy machine cannot starve it.
        let after = Instant::now();
        TURN_END.set(Some(after + MIN_TURN.max(after - before)));
    }
}

/// The argument of [`set_parallelism`], or 0.
static PARALLELISM: AtomicUsize = AtomicUsize::new(0);

/// How many threads of one kind should run at once: the configured number, or one per processor.
pub fn parallelism() -> usize {
    let configured = PARALLELISM.load(Ordering::Relaxed);
    if configured == 0 || crate::sim::is_active() { processors() } else { configured }
}

/// Sets [`parallelism`] for the whole process. Call it before opening a store.
pub fn set_parallelism(threads: usize) {
    PARALLELISM.store(threads, Ordering::Relaxed);
}

/// The number of processors, within the affinity mask and the CPU quota of either cgroup version.
/// It is fixed in a simulation, so that a seed repeats on any machine.
pub fn processors() -> usize {
    static PROCESSORS: LazyLock<usize> =
        LazyLock::new(|| os::available_parallelism().map_or(1, usize::from));
    if crate::sim::is_active() { SIMULATED_PROCESSORS } else { *PROCESSORS }
}

#[track_caller]
pub fn park() {
    let _resting = watchdog::resting();
    task::current().map_or_else(os::park, |task| task.park(None));
}

#[track_caller]
pub fn park_timeout(timeout: Duration) {
    let _resting = watchdog::resting();
    match task::current() {
        Some(task) => task.park(task.now().checked_add(timeout)),
        None => os::park_timeout(timeout),
    }
}

pub fn current() -> Thread {
    Thread { os: os::current(), task: task::current() }
}

#[derive(Clone)]
pub struct Thread {
    os: os::Thread,
    task: Option<Task>,
}

impl Thread {
    pub fn id(&self) -> ThreadId {
        self.os.id()
    }

    #[inline]
    pub fn unpark(&self) {
        let task = self.task.as_ref().filter(|_| task::any_simulation());
        task.map_or_else(|| self.os.unpark(), Task::unpark);
    }
}

/// The settings of a thread. Unlike `std`'s, it needs a name.
#[derive(Clone)]
pub struct Builder {
    name: String,
    stack_bytes: Option<usize>,
}

impl Builder {
    pub fn named(name: impl Into<String>) -> Builder {
        Builder { name: name.into(), stack_bytes: None }
    }

    #[must_use]
    pub fn stack_size(self, bytes: usize) -> Builder {
        Builder { stack_bytes: Some(bytes), ..self }
    }

    /// # Errors
    /// The system cannot start a thread.
    pub fn spawn<T: Send + 'static>(
        self,
        run: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<JoinHandle<T>> {
        let (builder, task, run) = self.prepare(Box::new(run));
        let os = builder.spawn(run).inspect_err(|_| task.iter().for_each(Task::discard))?;
        Ok(JoinHandle { os, task })
    }

    /// # Errors
    /// The system cannot start a thread.
    pub fn spawn_scoped<'scope, T: Send + 'scope>(
        self,
        scope: &Scope<'scope, '_>,
        run: impl FnOnce() -> T + Send + 'scope,
    ) -> io::Result<ScopedJoinHandle<'scope, T>> {
        let (builder, task, run) = self.prepare(Box::new(run));
        let os = builder.spawn_scoped(scope.os, run);
        let os = os.inspect_err(|_| task.iter().for_each(Task::discard))?;
        scope.tasks.borrow_mut().extend(task.clone());
        Ok(ScopedJoinHandle { os, task })
    }

    fn os_builder(&self) -> os::Builder {
        let builder = os::Builder::new().name(self.name.clone());
        self.stack_bytes.into_iter().fold(builder, os::Builder::stack_size)
    }

    /// `run` is boxed, so that starting a thread is not compiled again for each closure.
    fn prepare<'r, T: Send + 'r>(
        self,
        run: Box<dyn FnOnce() -> T + Send + 'r>,
    ) -> (os::Builder, Option<Task>, impl FnOnce() -> T + Send + 'r) {
        let task = task::current().map(|parent| parent.add_sibling(&self.name));
        let (builder, own) = (self.os_builder(), task.clone());
        let run = move || match own {
            Some(task) => {
                let mut result = None;
                task.run(self.os_builder(), Box::new(|| result = Some(run())));
                result.expect("the task has run")
            }
            None => {
                watchdog::watch_thread();
                run()
            }
        };
        (builder, task, run)
    }
}

/// # Panics
/// If the system cannot start a thread.
pub fn spawn<T: Send + 'static>(run: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    Builder::named("unnamed").spawn(run).expect("failed to start a thread")
}

pub struct JoinHandle<T> {
    os: os::JoinHandle<T>,
    task: Option<Task>,
}

impl<T> JoinHandle<T> {
    /// # Errors
    /// The thread has panicked.
    pub fn join(self) -> Result<T> {
        self.task.iter().for_each(Task::join);
        self.os.join()
    }

    pub fn is_finished(&self) -> bool {
        self.task.as_ref().map_or_else(|| self.os.is_finished(), Task::is_finished)
    }
}

pub fn scope<'env, T>(run: impl for<'scope> FnOnce(&Scope<'scope, 'env>) -> T) -> T {
    os::scope(|os| run(&Scope { os, tasks: RefCell::default() }))
}

pub struct Scope<'scope, 'env> {
    os: &'scope os::Scope<'scope, 'env>,
    tasks: RefCell<Vec<Task>>,
}

impl<'scope> Scope<'scope, '_> {
    /// # Panics
    /// If the system cannot start a thread.
    pub fn spawn<T: Send + 'scope>(
        &self,
        run: impl FnOnce() -> T + Send + 'scope,
    ) -> ScopedJoinHandle<'scope, T> {
        Builder::named("ferric-scoped").spawn_scoped(self, run).expect("failed to start a thread")
    }
}

impl Drop for Scope<'_, '_> {
    /// `std` would wait for the threads without letting them run.
    fn drop(&mut self) {
        self.tasks.get_mut().iter().for_each(Task::join);
    }
}

pub struct ScopedJoinHandle<'scope, T> {
    os: os::ScopedJoinHandle<'scope, T>,
    task: Option<Task>,
}

impl<T> ScopedJoinHandle<'_, T> {
    /// # Errors
    /// The thread has panicked.
    pub fn join(self) -> Result<T> {
        self.task.iter().for_each(Task::join);
        self.os.join()
    }

    pub fn is_finished(&self) -> bool {
        self.task.as_ref().map_or_else(|| self.os.is_finished(), Task::is_finished)
    }
}
