//! The work queue of the thread that loads objects.
//!
//! Callers leave requests with a callback; [`crate::store::objects`] has the thread that works on
//! them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::{Condvar, Mutex};

use super::load::Load;
use super::{ColdValue, HeapGauge};
use crate::keyspace::fetch::{Flights, Waiter};
use crate::keyspace::working_set::WorkingSet;

/// Bytes being loaded at once are limited to this fraction (1/n) of the object budget, and to
/// `MAX_LOADING_BYTES`, unless a single object is larger.
const LOADING_PART: u64 = 4;
const MAX_LOADING_BYTES: u64 = 64 << 20;
/// Chains without an object may take this fraction (1/n) of the capacity. Beyond that, small
/// images are always rewritten.
const IDLE_PART: u64 = 8;
/// Objects other than the kept ones get at least this fraction (1/n) of the capacity.
const OTHERS_PART: u64 = 8;

/// The outcome of a base rewrite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RewriteOutcome {
    /// The base has been written.
    Done,
    /// There is no such chain any more.
    Gone,
    /// The object is needed to produce the image.
    NotInMemory,
    /// The log takes no writes now, the value is corrupt, or the store is closed.
    Refused,
    /// More is to be written.
    NotYet,
    /// More is to be written when the log has space.
    Busy,
}

/// Where to look for chains without an object.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct IdleCursor {
    /// Index of a shard's part of a key space, counted shard by shard.
    pub part: usize,
    pub handle: u32,
}

/// Called with the outcome of writing a new base.
pub(crate) type RewriteDone = Box<dyn FnOnce(RewriteOutcome) + Send>;

/// The thread's queue, and statistics for other threads.
pub(crate) struct Objects {
    state: Mutex<State>,
    wake: Condvar,
    /// Memory of all objects.
    pub heap: HeapGauge,
    /// Accesses to objects since the store was opened.
    pub uses: AtomicU64,
    /// Memory limit for objects, in bytes.
    limit: AtomicU64,
    /// Memory limit for objects and records together, in bytes.
    capacity: AtomicU64,
    /// Bytes of the objects that are kept even if they exceed the limit.
    kept: AtomicU64,
    /// Held while the kept objects are chosen.
    pub choosing: Mutex<()>,
    /// How many objects in memory each exceed the whole budget.
    pub oversized: AtomicU64,
    /// Earliest time of the next warning about an oversized object, in seconds.
    pub next_warning_s: AtomicU32,
    /// Warnings that wait for `next_warning_s`.
    pub warnings: Mutex<VecDeque<String>>,
    /// The log position at which the running base rewrite began; `u64::MAX` if there is none.
    rewriting_from: AtomicU64,
    /// The position of each [`BaseHold`].
    held_from: Arc<Mutex<Vec<u64>>>,
    /// The thread has ended.
    ended: AtomicBool,
    waiters_called: Arc<dyn Fn() + Send + Sync>,
}

/// Keeps compaction away from the bases that are written for a command, until it is dropped.
pub(crate) struct BaseHold {
    held_from: Arc<Mutex<Vec<u64>>>,
    from: u64,
}

impl Drop for BaseHold {
    fn drop(&mut self) {
        let mut held = self.held_from.lock();
        if let Some(at) = held.iter().position(|from| *from == self.from) {
            held.swap_remove(at);
        }
    }
}

#[derive(Default)]
struct State {
    /// Callbacks by the value that they wait for.
    flights: Flights<ColdValue>,
    wanted: VecDeque<ColdValue>,
    /// Loads whose records are being read, by number, and the bytes of all of them.
    reading: HashMap<u64, Arc<Load>>,
    bytes: u64,
    next_load: u64,
    /// Loads whose records have been read.
    reads_done: VecDeque<Arc<Load>>,
    base_rewrites: VecDeque<RewriteJob>,
    /// The log had no space for the base that is being written.
    waits_for_space: bool,
    /// Objects may have to be evicted.
    trim: bool,
    /// Chains without an object take too much memory: some have to be replaced by plain records.
    tidy: bool,
    /// How many such chains are being rewritten, and where to look for more.
    tidied: usize,
    tidy_from: IdleCursor,
    running: bool,
    stopped: bool,
}

/// A base to be written.
pub(crate) struct RewriteJob {
    pub value: ColdValue,
    /// The callback, if the base was requested: then it is always written, and the object is loaded
    /// first if need be.
    done: Option<RewriteDone>,
    /// How often the object has been brought into memory for it.
    pub loads: u32,
    /// Keeps that object there.
    pub loaded: WorkingSet,
}

impl RewriteJob {
    /// Whether the base was requested, and not merely due.
    pub(crate) fn is_requested(&self) -> bool {
        self.done.is_some()
    }

    pub(crate) fn end(self, outcome: RewriteOutcome) {
        // First, because the callback may want to evict the object.
        drop(self.loaded);
        if let Some(done) = self.done {
            done(outcome);
        }
    }
}

/// Requests that are unfinished when the thread ends.
#[derive(Default)]
struct Unfinished {
    waiters: Vec<Waiter>,
    base_rewrites: VecDeque<RewriteJob>,
}

impl State {
    fn abandon(&mut self) -> Unfinished {
        self.wanted.clear();
        self.reads_done.clear();
        self.reading.clear();
        Unfinished {
            waiters: self.flights.abandon(),
            base_rewrites: std::mem::take(&mut self.base_rewrites),
        }
    }
}

/// Ends all requests when the thread ends, even by a panic.
pub(crate) struct Ended<'a>(&'a Objects);

impl Drop for Ended<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        (state.stopped, state.running) = (true, false);
        self.0.ended.store(true, Ordering::Release);
        let left = state.abandon();
        drop(state);
        self.0.give_up(left);
    }
}

/// The thread's next task.
pub(crate) enum Job {
    Finish(Arc<Load>),
    Begin(ColdValue),
    BaseRewrite(RewriteJob),
    /// Continues the running base rewrite.
    ContinueRewrite,
    Trim,
    Tidy,
}

impl Objects {
    /// Calls `waiters_called` each time waiters were called.
    pub(crate) fn new(heap: HeapGauge, waiters_called: Arc<dyn Fn() + Send + Sync>) -> Objects {
        Objects {
            state: Mutex::default(),
            wake: Condvar::new(),
            heap,
            uses: AtomicU64::new(0),
            limit: AtomicU64::new(u64::MAX),
            capacity: AtomicU64::new(u64::MAX),
            kept: AtomicU64::new(0),
            choosing: Mutex::default(),
            oversized: AtomicU64::new(0),
            next_warning_s: AtomicU32::new(0),
            warnings: Mutex::default(),
            rewriting_from: AtomicU64::new(u64::MAX),
            held_from: Arc::default(),
            ended: AtomicBool::new(false),
            waiters_called,
        }
    }

    /// Whether the thread has ended, so that nothing on disk becomes an object any more.
    pub(crate) fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }

    /// Whether another object fits without an eviction.
    pub(crate) fn has_space(&self) -> bool {
        self.heap.used() < self.limit()
    }

    /// Bytes that objects may take at the moment.
    pub(crate) fn limit(&self) -> u64 {
        let limit = self.limit.load(Ordering::Relaxed);
        match self.kept() {
            0 => limit,
            kept => limit.max(kept + self.capacity() / OTHERS_PART),
        }
    }

    pub(crate) fn capacity(&self) -> u64 {
        self.capacity.load(Ordering::Relaxed)
    }

    pub(crate) fn set_capacity(&self, bytes: u64) {
        self.capacity.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn kept(&self) -> u64 {
        self.kept.load(Ordering::Relaxed)
    }

    pub(crate) fn set_kept(&self, bytes: u64) {
        self.kept.store(bytes, Ordering::Relaxed);
    }

    /// Sets the limit in bytes, once in each round of the budget. Objects beyond it are evicted.
    pub(crate) fn set_limit(&self, limit: u64) {
        self.limit.store(limit, Ordering::Relaxed);
        let (trim, tidy) = (!self.has_space(), self.is_untidy());
        if trim || tidy {
            let mut state = self.state.lock();
            (state.trim, state.tidy) = (trim, tidy);
            drop(state);
            self.wake.notify_one();
        }
    }

    /// Whether chains without an object exceed their share of the budget.
    pub(crate) fn is_untidy(&self) -> bool {
        self.heap.idle() > self.capacity() / IDLE_PART
    }

    /// The log position at which the running base rewrite or the oldest [`BaseHold`] began;
    /// `u64::MAX` if there is none. The rewrite's parts, which belong to no chain yet, lie after this
    /// position. Compaction checks it after choosing segments, and skips those that extend beyond it.
    pub(crate) fn rewriting_from(&self) -> u64 {
        let running = self.rewriting_from.load(Ordering::Acquire);
        self.held_from.lock().iter().copied().fold(running, u64::min)
    }

    pub(crate) fn hold_bases(&self, from: u64) -> BaseHold {
        self.held_from.lock().push(from);
        BaseHold { held_from: Arc::clone(&self.held_from), from }
    }

    pub(crate) fn set_rewriting_from(&self, position: u64) {
        self.rewriting_from.store(position, Ordering::Release);
    }

    /// Makes objects of `values`, and calls `waiter` when each of them is in memory or has turned
    /// out to be unreadable. After [`Objects::stop`] it is called at once.
    pub(crate) fn load(&self, values: Vec<ColdValue>, waiter: Waiter) {
        let mut state = self.state.lock();
        if state.stopped {
            drop(state);
            return self.call(vec![waiter]);
        }
        let new = state.flights.add(values, |value| *value, waiter);
        state.wanted.extend(new);
        drop(state);
        self.wake.notify_one();
    }

    /// Queues a base rewrite that is due, without a callback.
    pub(crate) fn rewrite_later(&self, value: ColdValue) {
        self.push_rewrite(RewriteJob {
            value,
            done: None,
            loads: 0,
            loaded: WorkingSet::default(),
        });
    }

    /// Queues writing a new base of the value, whose object need not be in memory; `done` is called
    /// once.
    pub(crate) fn request_rewrite(&self, value: ColdValue, done: RewriteDone) {
        self.push_rewrite(RewriteJob {
            value,
            done: Some(done),
            loads: 0,
            loaded: WorkingSet::default(),
        });
    }

    pub(crate) fn push_rewrite(&self, job: RewriteJob) {
        let mut state = self.state.lock();
        if state.stopped {
            drop(state);
            return job.end(RewriteOutcome::Refused);
        }
        state.base_rewrites.push_back(job);
        drop(state);
        self.wake.notify_one();
    }

    /// The load with this number whose records are being read.
    pub(crate) fn reading(&self, number: u64) -> Option<Arc<Load>> {
        self.state.lock().reading.get(&number).cloned()
    }

    /// Ends the thread after its current job, and calls all waiters.
    pub(crate) fn stop(&self) {
        let mut state = self.state.lock();
        state.stopped = true;
        let left = if state.running { Unfinished::default() } else { state.abandon() };
        drop(state);
        self.wake.notify_one();
        self.give_up(left);
    }

    fn give_up(&self, left: Unfinished) {
        left.base_rewrites.into_iter().for_each(|job| job.end(RewriteOutcome::Refused));
        self.call(left.waiters);
    }

    fn call(&self, waiters: Vec<Waiter>) {
        if waiters.is_empty() {
            return;
        }
        waiters.into_iter().for_each(|waiter| waiter());
        (self.waiters_called)();
    }

    /// Calls the waiters for a value.
    pub(crate) fn finish(&self, value: ColdValue) {
        let waiters = self.state.lock().flights.finish([value]);
        self.call(waiters);
    }

    /// Waits for the next job; `None` when stopped. `is_rewriting` says that a base is being
    /// written.
    pub(crate) fn next(&self, is_rewriting: bool) -> Option<Job> {
        let mut state = self.state.lock();
        loop {
            if state.stopped {
                return None;
            }
            if let Some(job) = self.take(&mut state, is_rewriting) {
                return Some(job);
            }
            self.wake.wait(&mut state);
        }
    }

    /// Jobs that a command waits for come first.
    fn take(&self, state: &mut State, is_rewriting: bool) -> Option<Job> {
        if let Some(load) = state.reads_done.pop_front() {
            return Some(Job::Finish(load));
        }
        let max_bytes = (self.limit() / LOADING_PART).min(MAX_LOADING_BYTES);
        if state.bytes < max_bytes.max(1)
            && let Some(value) = state.wanted.pop_front()
        {
            return Some(Job::Begin(value));
        }
        if std::mem::take(&mut state.trim) {
            return Some(Job::Trim);
        }
        if is_rewriting {
            return (!state.waits_for_space).then_some(Job::ContinueRewrite);
        }
        let rewrite = state.base_rewrites.pop_front().map(Job::BaseRewrite);
        let tidy = rewrite.is_none() && state.tidied == 0 && std::mem::take(&mut state.tidy);
        if tidy { Some(Job::Tidy) } else { rewrite }
    }

    /// Notes that all reads of a load have completed or failed.
    pub(crate) fn reads_done(&self, number: u64) {
        let mut state = self.state.lock();
        if let Some(load) = state.reading.remove(&number) {
            state.reads_done.push_back(load);
        }
        drop(state);
        self.wake.notify_one();
    }

    /// Marks the thread as running until the result is dropped.
    pub(crate) fn begin(&self) -> Ended<'_> {
        self.state.lock().running = true;
        Ended(self)
    }

    /// Allocates a number for a load.
    pub(crate) fn next_load(&self) -> u64 {
        let mut state = self.state.lock();
        state.next_load += 1;
        state.next_load
    }

    /// Counts a load until it is [`finished`](Objects::finished).
    pub(crate) fn begun(&self, load: &Load) {
        self.state.lock().bytes += load.len();
    }

    /// Keeps a numbered load until it can continue: at once if it needs no reads, or else when the
    /// records of its window have [`reads_done`](Objects::reads_done).
    pub(crate) fn keep(&self, number: u64, load: Arc<Load>, is_complete: bool) {
        let mut state = self.state.lock();
        if is_complete {
            state.reads_done.push_back(load);
        } else {
            state.reading.insert(number, load);
        }
    }

    /// Ends a load and calls its waiters.
    pub(crate) fn finished(&self, load: &Load) {
        self.state.lock().bytes -= load.len();
        self.finish(load.value);
    }

    /// Continues the search for chains without an object, which `find` does from the cursor on.
    /// Counts those that it returns as being rewritten.
    pub(crate) fn tidy<T>(&self, find: impl FnOnce(&mut IdleCursor) -> Vec<T>) -> Vec<T> {
        let mut from = self.state.lock().tidy_from;
        let found = find(&mut from);
        let mut state = self.state.lock();
        (state.tidied, state.tidy_from) = (found.len(), from);
        found
    }

    /// Notes that the rewrite of one such chain has finished or failed.
    pub(crate) fn tidied(&self, outcome: RewriteOutcome) {
        let mut state = self.state.lock();
        state.tidied -= 1;
        // If the log takes no writes, the next round of the budget retries.
        state.tidy |= outcome == RewriteOutcome::Done && self.is_untidy();
    }

    /// Sets whether the running base rewrite waits for space in the log.
    pub(crate) fn set_waits_for_space(&self, waits: bool) {
        self.state.lock().waits_for_space = waits;
        if !waits {
            self.wake.notify_one();
        }
    }
}
