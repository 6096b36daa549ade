//! Runs threads deterministically from a seed.
//!
//! One thread runs at a time, until it waits or calls [`preempt`]. The seed then picks the next
//! one. When all of them wait, the clock jumps to the earliest deadline, so a test advances time
//! with [`sleep`](crate::thread::sleep) and pays nothing for it.
//!
//! A simulation fails, and says what each thread waits for and where, if
//! - every thread waits without a deadline,
//! - the test's own thread has waited without one for an hour, in which timers kept firing, or
//! - a [`Request`] outlives its limit.
//!
//! It also fails, at its end, if a thread has asked to read under a lock that it already held.
//!
//! Races between two waits happen only at a [`probe::delay`], or after [`preempt_at_locks`]. Others
//! remain the job of loom and of threaded tests.
//!
//! Epoch reclamation is global, so runs repeat exactly only if no other test shares the process,
//! as under cargo-nextest.

mod hangs;
pub(crate) mod locks;
pub mod probe;
mod report;
mod scheduler;
pub(crate) mod task;
#[cfg(test)]
mod tests;

use std::hash::Hash;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use task::{Event, Task};

const STACK_BYTES: usize = 16 << 20;
/// Bounds the clearing of old garbage, which a leaked guard would prevent.
const MAX_FLUSHES: usize = 10_000;

/// A simulation of the calling thread and the threads that it starts. When it is dropped, those get
/// a moment of virtual time to end, and are then never scheduled again.
#[must_use = "the simulation ends when this is dropped"]
pub struct Simulation(Task);

impl Simulation {
    /// Begins to simulate the calling thread, which panics if the simulation hangs.
    pub fn start(seed: u64) -> Simulation {
        clear_garbage();
        let task = Task::first(seed);
        task.enter();
        Simulation(task)
    }
}

impl Drop for Simulation {
    fn drop(&mut self) {
        self.0.finish();
    }
}

/// Runs `test` in a [`Simulation`] on a new thread, so that no thread-local state of an earlier run
/// affects it.
///
/// # Panics
/// If `test` does, or if the simulation fails.
pub fn run<T: Send>(seed: u64, test: impl FnOnce() -> T + Send) -> T {
    let simulate = || {
        let _simulation = Simulation::start(seed);
        test()
    };
    thread::scope(|scope| {
        let thread = thread::Builder::new().stack_size(STACK_BYTES).spawn_scoped(scope, simulate);
        thread.expect("failed to start a thread").join().unwrap_or_else(|it| resume_unwind(it))
    })
}

/// Work that has to end within a limit of virtual time, however it waits. Time that is
/// [skipped](skip) does not count. It has no effect outside of a simulation.
#[must_use = "the request ends when this is dropped"]
pub struct Request {
    task: Option<Task>,
    number: u64,
}

impl Request {
    /// Begins a request of the calling thread. `what` names it in a failure.
    pub fn begin(what: &str, limit: Duration) -> Request {
        let task = task::current();
        let number = task.as_ref().map_or(0, |task| task.begin_request(what, limit));
        Request { task, number }
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        self.task.iter().for_each(|task| task.end_request(self.number));
    }
}

/// What the other threads wait for, and where, to be appended to the message of a failure. Empty
/// outside of a simulation.
pub fn describe_threads() -> String {
    task::current().map(|task| task.describe_others()).unwrap_or_default()
}

/// Whether the calling thread belongs to a simulation.
#[inline]
pub fn is_active() -> bool {
    task::current().is_some()
}

/// Returns when no other thread can run before the clock advances.
///
/// # Panics
/// Outside of a simulation.
pub fn run_until_idle() {
    task::current().expect("a simulation is running").wait(Event::Idle, None);
}

/// Advances the clock without running any thread, as if the process had been suspended. Unlike a
/// long sleep, it wakes each periodic thread only once.
///
/// # Panics
/// Outside of a simulation.
pub fn skip(time: Duration) {
    task::current().expect("a simulation is running").skip(time);
}

/// Makes the wall clock lag by this much from now on. No store may be open, because a simulated
/// one also measures intervals with that clock.
///
/// # Panics
/// Outside of a simulation.
pub fn set_wall_clock_lag(lag: Duration) {
    task::current().expect("a simulation is running").set_wall_clock_lag(lag);
}

/// Lets the seed decide whether another thread runs first. Does nothing outside of a simulation.
pub fn preempt() {
    task::current().inspect(|task| _ = task.wait(Event::Nothing, None));
}

/// From now on, any thread may be preempted before it takes a lock. That finds locks that are taken
/// in the wrong order, but makes a run several times slower.
///
/// # Panics
/// Outside of a simulation.
pub fn preempt_at_locks() {
    task::current().expect("a simulation is running").preempt_at_locks();
}

/// The number of threads in the simulation that have not ended.
///
/// # Panics
/// Outside of a simulation.
pub fn thread_count() -> usize {
    task::current().expect("a simulation is running").thread_count()
}

/// Adds an observation to the [`digest`]. Does nothing outside of a simulation.
pub fn record(observation: impl Hash) {
    task::current().inspect(|task| task.record(observation));
}

/// A hash of every scheduling decision and [observation](record) so far.
///
/// # Panics
/// Outside of a simulation.
pub fn digest() -> u64 {
    task::current().expect("a simulation is running").digest()
}

/// Frees what earlier runs have deferred, which would change when this run's memory is freed.
fn clear_garbage() {
    let clear = || {
        let is_freed = Arc::new(AtomicBool::new(false));
        let marker = Arc::clone(&is_freed);
        crossbeam_epoch::pin().defer(move || marker.store(true, Ordering::Relaxed));
        for _ in (0..MAX_FLUSHES).take_while(|_| !is_freed.load(Ordering::Relaxed)) {
            crossbeam_epoch::pin().flush();
        }
    };
    // The first round defers the nodes of the queue that it empties.
    for _ in 0..2 {
        thread::spawn(clear).join().unwrap_or_else(|panic| resume_unwind(panic));
    }
}
