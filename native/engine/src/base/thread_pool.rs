//! Threads among which one background thread divides its work.
//!
//! Scoped threads would do, but starting them takes as long as applying a frame. A library's pool
//! would block where a simulation cannot see it.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use ferric_runtime::sim;
use ferric_runtime::sync::{Condvar, Mutex};
use ferric_runtime::thread::Builder;
use ferric_runtime::watchdog;

type Job<'j> = &'j (dyn Fn() + Sync);

/// Its threads start when they are first needed, and end when it is dropped.
pub(crate) struct ThreadPool {
    name: &'static str,
    shared: Arc<Shared>,
    started: usize,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    has_job: Condvar,
    is_done: Condvar,
}

#[derive(Default)]
struct State {
    /// The current job, once for each thread that may still join it.
    offers: Vec<Job<'static>>,
    running: usize,
    is_stopped: bool,
}

/// Waits, when it is dropped, until no thread can use the current job.
struct Completion<'s>(&'s Shared);

impl Drop for Completion<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        self.0.is_done.wait_while(&mut state, |it| it.running > 0 || !it.offers.is_empty());
    }
}

impl ThreadPool {
    pub(crate) fn new(name: &'static str) -> ThreadPool {
        ThreadPool { name, shared: Arc::default(), started: 0 }
    }

    /// Does `work` for each item on up to `threads` threads, and returns the results in the items'
    /// order. The caller does it itself if `threads` is 1, or if the system refuses all threads.
    pub(crate) fn map<T: Send, R: Send>(
        &mut self,
        threads: usize,
        items: Vec<T>,
        work: impl Fn(T) -> R + Sync,
    ) -> Vec<R> {
        let threads = if threads > 1 { self.start(threads.min(items.len())) } else { 0 };
        if threads == 0 {
            return items.into_iter().map(work).collect();
        }
        let mut results: Vec<_> = items.iter().map(|_| None).collect();
        let queue = Mutex::new(items.into_iter().zip(&mut results));
        let next = || queue.lock().next();
        self.run(threads, &|| {
            while let Some((item, result)) = next() {
                sim::preempt();
                watchdog::progress();
                *result = Some(catch_unwind(AssertUnwindSafe(|| work(item))));
            }
        });
        drop(queue);
        let results = results.into_iter().map(|it| it.expect("the queue is empty"));
        results.map(|it| it.unwrap_or_else(|panic| resume_unwind(panic))).collect()
    }

    /// Returns how many of the `wanted` threads there are.
    fn start(&mut self, wanted: usize) -> usize {
        while self.started < wanted {
            let shared = Arc::clone(&self.shared);
            if Builder::named(self.name).spawn(move || shared.serve()).is_err() {
                return self.started;
            }
            self.started += 1;
        }
        wanted
    }

    /// Runs `job` on at least one and at most `threads` threads. It must not panic.
    fn run(&mut self, threads: usize, job: Job<'_>) {
        let _completion = Completion(&self.shared);
        // SAFETY: only the lifetime changes. Each copy of the reference is in `offers` or counts in
        // `running`, and `_completion` keeps this function from ending until there is none.
        let job = unsafe { std::mem::transmute::<Job<'_>, Job<'static>>(job) };
        self.shared.state.lock().offers.resize(threads, job);
        self.shared.has_job.notify_one();
    }
}

impl Drop for ThreadPool {
    fn drop(&mut self) {
        self.shared.state.lock().is_stopped = true;
        self.shared.has_job.notify_all();
    }
}

impl Shared {
    fn serve(&self) {
        let mut state = self.state.lock();
        loop {
            self.has_job.wait_while(&mut state, |it| it.offers.is_empty() && !it.is_stopped);
            let Some(job) = state.offers.pop() else { return };
            state.running += 1;
            // A wake-up takes microseconds, so the threads share that work too.
            let to_wake = state.offers.len().min(2);
            drop(state);
            (0..to_wake).for_each(|_| self.has_job.notify_one());
            job();
            state = self.state.lock();
            // No item is left for a thread that has yet to wake up.
            state.offers.clear();
            state.running -= 1;
            if state.running == 0 {
                self.is_done.notify_one();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ferric_runtime::{thread, time};
    use ferric_test_support::seeds;

    use super::*;

    const STEP: Duration = Duration::from_secs(1);

    #[test]
    fn items_run_side_by_side_on_the_given_number_of_threads() {
        for seed in seeds(10) {
            sim::run(seed, || {
                let mut pool = ThreadPool::new("test");
                for threads in [6, 1, 2, 12, 3] {
                    let began = time::now();
                    pool.map(threads, vec![STEP; 12], thread::sleep);
                    assert_eq!(time::since(began).as_secs(), 12 / threads as u64);
                }
            });
        }
    }

    #[test]
    fn results_keep_the_order_of_their_items() {
        let mut pool = ThreadPool::new("test");
        for round in 0..300 {
            let numbers: Vec<usize> = (round..round + round % 9).collect();
            assert_eq!(pool.map(round % 5, numbers.iter().collect(), |it| *it), numbers);
        }
    }

    #[test]
    fn a_panic_reaches_the_caller_after_the_other_items() {
        sim::run(1, || {
            let mut pool = ThreadPool::new("test");
            let finished = Mutex::new(0);
            let work = |fails: bool| {
                assert!(!fails, "on purpose");
                thread::sleep(STEP);
                *finished.lock() += 1;
            };
            let map = AssertUnwindSafe(|| pool.map(2, vec![true, false, false], work));
            assert!(catch_unwind(map).is_err());
            assert_eq!(*finished.lock(), 2);
            assert_eq!(pool.map(2, vec![false; 2], work).len(), 2);
        });
    }
}
