//! Loads records from disk into memory.
//!
//! Callers submit addresses and a callback. Dedicated threads read many records at a time and pass
//! the bytes to a [`ReadHandler`]. Concurrent requests for one record share a read, and nearby
//! records are coalesced into one read.

use std::collections::VecDeque;
use std::io::Error;
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ferric_io::{BatchReader, Waker};
use ferric_runtime::sync::Mutex;

use crate::log::FileLocation;

mod batch;
mod requests;
#[cfg(test)]
mod tests;
mod worker;

pub(crate) use batch::Job;
pub(crate) use requests::{Flights, Waiter, after_all};
use worker::Worker;

/// A record to load into memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ColdRef {
    /// The record's address, including its region.
    pub address: u64,
    /// Upper bound of its length in bytes.
    pub len: u32,
    /// The shard, keyspace generation and key hash by which the [`ReadHandler`] finds the index
    /// slot.
    pub shard: u16,
    pub space: u32,
    pub hash: u32,
    pub to: Destination,
}

/// The destination of a fetched record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Destination {
    /// Into the read cache.
    Cache,
    /// Only the key name is needed, for the shard's table of names.
    Name,
    /// The load with this number, which builds an object from the record.
    Object(u64),
}

/// The key by which concurrent requests are deduplicated.
type Flight = (u64, Destination);

impl ColdRef {
    /// A record for the read cache. `of` holds the shard, keyspace generation and key hash.
    pub(crate) fn to_cache(address: u64, len: u32, of: (u16, u32, u32)) -> ColdRef {
        let (shard, space, hash) = of;
        ColdRef { address, len, shard, space, hash, to: Destination::Cache }
    }

    /// The estimated number of bytes to read.
    fn expected_len(&self) -> u32 {
        if self.to == Destination::Name { self.len.min(4 << 10) } else { self.len }
    }

    fn flight(&self) -> Flight {
        (self.address, self.to)
    }
}

/// The file range to read for a [`ColdRef`].
pub(crate) struct Extent {
    pub place: FileLocation,
    /// Upper bound of its length in bytes.
    pub len: u32,
    /// See [`ferric_io::Read::cached`].
    pub cached: bool,
}

impl Extent {
    /// The first `len` bytes of the record at `place`.
    pub(crate) fn of_record(place: FileLocation, len: u32) -> Extent {
        Extent { place, len, cached: false }
    }
}

/// Handles completed reads. Called by the fetch threads.
pub(crate) trait ReadHandler: Send + Sync {
    /// The file location of an address; `None` if no file holds it.
    fn locate(&self, address: u64) -> Option<FileLocation>;

    /// The range to read: the whole record, unless less is enough.
    fn extent(&self, cold: &ColdRef) -> Option<Extent> {
        Some(Extent::of_record(self.locate(cold.address)?, cold.len))
    }

    /// Takes over a read that may be slow, and later ends it with [`Fetcher::finish`]. Otherwise
    /// returns the job.
    fn divert(&self, job: Job) -> Option<Job> {
        Some(job)
    }

    /// Receives the bytes of the extent, or fewer if the file's data ends earlier. They have not
    /// been verified.
    fn deliver(&self, cold: &ColdRef, bytes: &[u8]);

    /// Reports a failed read: `NotFound` if no file holds the address, `UnexpectedEof` if it is
    /// past the end of its file's data, otherwise the I/O error.
    fn failed(&self, cold: &ColdRef, error: &Error);
}

/// Cumulative statistics of the fetcher.
#[derive(Default)]
pub(crate) struct Counters {
    /// Reads issued.
    pub reads: AtomicU64,
    /// Bytes read.
    pub bytes: AtomicU64,
    /// Records that shared a read with one before them.
    pub merged: AtomicU64,
    /// Requests for a record that was already in flight.
    pub joined: AtomicU64,
    /// Records that could not be read.
    pub failures: AtomicU64,
}

impl Counters {
    pub(crate) fn count_read(&self, bytes: u64) {
        count(&self.reads, 1);
        count(&self.bytes, bytes);
    }
}

fn count(counter: &AtomicU64, n: u64) {
    counter.fetch_add(n, Ordering::Relaxed);
}

/// The queue between callers that need records and the threads that read them.
///
/// It needs no bound: each caller waits for one request at a time, so its length is at most the
/// number of callers times the records per request.
pub(crate) struct Fetcher {
    state: Mutex<State>,
    /// Maximum bytes in flight on all threads, unless a single record is longer.
    max_bytes: u64,
    /// Called after each batch of waiters.
    waiters_called: Arc<dyn Fn() + Send + Sync>,
    pub(crate) counters: Counters,
}

#[derive(Default)]
struct State {
    /// Records that no thread has taken.
    queue: VecDeque<ColdRef>,
    /// The waiters of queued and in-flight reads.
    flights: Flights<Flight>,
    /// The numbers and wakers of threads that can take more work.
    idle: Vec<(usize, Waker)>,
    /// The bytes that all threads have taken and not yet reported as read.
    bytes: u64,
    /// Threads started so far, and threads still running.
    started: usize,
    running: usize,
    stopped: bool,
}

impl Fetcher {
    /// Creates a fetcher with at most `max_bytes` in flight in all. It calls `waiters_called`
    /// after each batch of waiters, so that waiters can queue their notifications and send them
    /// together.
    pub(crate) fn new(max_bytes: u64, waiters_called: Arc<dyn Fn() + Send + Sync>) -> Fetcher {
        Fetcher {
            state: Mutex::default(),
            max_bytes,
            waiters_called,
            counters: Counters::default(),
        }
    }

    /// Calls `waiter` from a fetch thread when all of `refs` have completed or failed. After
    /// [`Fetcher::stop`] nothing is read, and this thread calls `waiter` at once.
    pub(crate) fn fetch(&self, refs: Vec<ColdRef>, waiter: Waiter) {
        let mut state = self.state.lock();
        if state.stopped {
            drop(state);
            self.call(vec![waiter]);
            return;
        }
        let joined = state.add(refs, waiter);
        let nothing = state.queue.is_empty() && !state.flights.has_due();
        let waker = if nothing { None } else { state.idle.pop() };
        drop(state);
        count(&self.counters.joined, joined);
        if let Some((_, wake)) = waker {
            wake();
        }
    }

    /// The body of a fetch thread: serves the queue with its own `reader` until [`Fetcher::stop`].
    /// When the last thread ends, for any reason, the fetcher stops.
    pub(crate) fn run(&self, mut reader: Box<dyn BatchReader>, handler: &dyn ReadHandler) {
        if let Some(mut worker) = Worker::start(self, handler, reader.waker()) {
            worker.work(&mut *reader);
        }
    }

    /// Ends a [diverted](ReadHandler::divert) read, and calls its waiters.
    pub(crate) fn finish(
        &self,
        job: &Job,
        handler: &dyn ReadHandler,
        outcome: &Result<Vec<u8>, Error>,
    ) {
        let delivered = catch_unwind(AssertUnwindSafe(|| {
            job.parts.iter().for_each(|part| match outcome {
                Ok(bytes) => handler.deliver(&part.cold, job.slice(part, bytes)),
                Err(error) => handler.failed(&part.cold, error),
            });
        }));
        let flights = job.parts.iter().map(|part| part.cold.flight());
        let waiters = self.state.lock().flights.finish(flights);
        self.call(waiters);
        delivered.unwrap_or_else(|panic| resume_unwind(panic));
    }

    /// Ends the threads once the reads in flight have completed. All other waiters are called by
    /// the last thread, or by this thread if none is running.
    pub(crate) fn stop(&self) {
        let mut state = self.state.lock();
        state.stopped = true;
        let wakers = mem::take(&mut state.idle);
        let left = if state.running == 0 { state.abandon() } else { Vec::new() };
        drop(state);
        wakers.iter().for_each(|(_, wake)| wake());
        self.call(left);
    }

    fn call(&self, waiters: Vec<Waiter>) {
        if waiters.is_empty() {
            return;
        }
        waiters.into_iter().for_each(|waiter| waiter());
        (self.waiters_called)();
    }
}

impl State {
    /// Queues the records that are not in flight yet. Returns how many already were.
    fn add(&mut self, refs: Vec<ColdRef>, waiter: Waiter) -> u64 {
        let wanted = refs.len();
        let new = self.flights.add(refs, ColdRef::flight, waiter);
        let joined = wanted - new.len();
        self.queue.extend(new);
        joined as u64
    }

    /// Drops all requests and returns their waiters.
    fn abandon(&mut self) -> Vec<Waiter> {
        self.queue.clear();
        self.flights.abandon()
    }
}
