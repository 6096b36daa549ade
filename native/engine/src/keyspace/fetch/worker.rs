//! A fetch thread.

use std::io::{Error, Result};
use std::mem;
use std::sync::Arc;

use ferric_io::{BatchReader, Read, Waker, lacks_descriptors};
use ferric_runtime::random::HashMap;
use ferric_runtime::watchdog;

use super::batch::{Job, coalesce};
use super::{ColdRef, Fetcher, Flight, ReadHandler, State, count};

/// The state of one fetch thread. Dropping it, even during a panic, ends every request that it had
/// taken, so that no caller waits forever.
pub(super) struct Worker<'a> {
    fetcher: &'a Fetcher,
    handler: &'a dyn ReadHandler,
    number: usize,
    waker: Waker,
    /// Reads in flight by token, and their total bytes.
    jobs: HashMap<u64, Job>,
    bytes: u64,
    /// This thread's part of [`State::bytes`].
    reported_bytes: u64,
    next_token: u64,
    /// Reads that wait for capacity in the reader.
    backlog: Vec<Job>,
    /// Completed reads whose waiters have not been called.
    finished: Vec<Flight>,
    /// Records taken from the queue that are not part of a job yet.
    taken: Vec<ColdRef>,
}

impl<'a> Worker<'a> {
    /// Registers a new thread; `None` if the fetcher has stopped.
    pub(super) fn start(
        fetcher: &'a Fetcher,
        handler: &'a dyn ReadHandler,
        waker: Waker,
    ) -> Option<Self> {
        let mut state = fetcher.state.lock();
        if state.stopped {
            return None;
        }
        state.started += 1;
        state.running += 1;
        Some(Self {
            fetcher,
            handler,
            number: state.started,
            waker,
            jobs: HashMap::default(),
            bytes: 0,
            reported_bytes: 0,
            next_token: 0,
            backlog: Vec::new(),
            finished: Vec::new(),
            taken: Vec::new(),
        })
    }

    /// Works until the fetcher stops.
    pub(super) fn work(&mut self, reader: &mut dyn BatchReader) {
        while self.take(reader.depth() - reader.in_flight()) {
            watchdog::progress();
            let has_diverted = self.plan();
            self.submit(reader);
            // Diverted reads leave capacity for more, and their completion does not wake this
            // thread.
            if self.finished.is_empty() && !has_diverted {
                reader.wait(&mut |token, bytes| self.complete(token, bytes));
            }
        }
        // The kernel owns the buffers until these reads end, so they may as well be completed.
        while reader.in_flight() > 0 {
            reader.wait(&mut |token, bytes| self.complete(token, bytes));
        }
    }

    /// Calls the waiters of completed reads, and takes as many queued records as fit. Returns false
    /// when the fetcher has stopped.
    fn take(&mut self, capacity: usize) -> bool {
        let finished = mem::take(&mut self.finished);
        let mut state = self.fetcher.state.lock();
        let waiters = state.flights.finish(finished);
        let stopped = state.stopped;
        let mut next = None;
        if !stopped {
            state.idle.retain(|(number, _)| *number != self.number);
            let capacity = capacity.saturating_sub(self.backlog.len());
            let full = self.take_refs(&mut state, capacity);
            if !state.queue.is_empty() && self.taken.len() >= capacity {
                next = state.idle.pop();
            } else if !full || self.reported_bytes == 0 {
                // Records that wait for bytes are taken by the thread that frees some.
                state.idle.push((self.number, Arc::clone(&self.waker)));
            }
        }
        drop(state);
        if let Some((_, wake)) = next {
            wake();
        }
        self.fetcher.call(waiters);
        !stopped
    }

    /// Takes records from the queue. Returns true if some did not fit, or no further one would.
    fn take_refs(&mut self, state: &mut State, capacity: usize) -> bool {
        let of_others = state.bytes - self.reported_bytes;
        let mut bytes = of_others + self.bytes + self.backlog.iter().map(Job::len).sum::<u64>();
        loop {
            state.bytes = bytes;
            self.reported_bytes = bytes - of_others;
            let full =
                self.taken.len() >= capacity || (bytes > 0 && bytes >= self.fetcher.max_bytes);
            let Some(cold) = state.queue.front().filter(|_| !full) else { return full };
            let with = bytes + u64::from(cold.expected_len());
            // A record that exceeds the limit is read alone.
            if bytes > 0 && with > self.fetcher.max_bytes {
                return true;
            }
            bytes = with;
            self.taken.extend(state.queue.pop_front());
        }
    }

    /// Turns the taken records into reads. Returns true if some were diverted.
    fn plan(&mut self) -> bool {
        if self.taken.is_empty() {
            return false;
        }
        let (mut jobs, mut failed) = (Vec::with_capacity(self.taken.len()), Vec::new());
        for cold in &self.taken {
            match Job::of(*cold, self.handler) {
                Ok(job) => jobs.push(job),
                Err(error) => {
                    self.fail(cold, &error);
                    failed.push(cold.flight());
                }
            }
        }
        // Cleared only now, in case the completion handler panics.
        self.taken.clear();
        self.finished.extend(failed);
        let records = jobs.len();
        let merged = coalesce(jobs);
        let reads = merged.len();
        count(&self.fetcher.counters.merged, (records - reads) as u64);
        let local: Vec<Job> =
            merged.into_iter().filter_map(|job| self.handler.divert(job)).collect();
        let has_diverted = local.len() < reads;
        // Taken from the end, so that addresses ascend.
        self.backlog.extend(local.into_iter().rev());
        has_diverted
    }

    /// Submits as many reads as the reader accepts.
    fn submit(&mut self, reader: &mut dyn BatchReader) {
        while let Some(job) = self.backlog.pop() {
            let (len, token) = (job.len(), self.next_token);
            let file = Arc::clone(&job.file);
            // A record's length fits in 32 bits, and coalesced reads stay far below that.
            let read =
                Read { file, offset: job.start, len: len as usize, cached: job.cached, token };
            if reader.submit(read).is_err() {
                self.backlog.push(job);
                return;
            }
            self.next_token += 1;
            self.bytes += len;
            self.jobs.insert(token, job);
            self.fetcher.counters.count_read(len);
        }
    }

    /// Handles the outcome of a read.
    fn complete(&mut self, token: u64, outcome: Result<&[u8]>) {
        let Some(job) = self.jobs.remove(&token) else { return };
        self.bytes -= job.len();
        match outcome {
            Ok(bytes) => {
                self.finished.extend(job.parts.iter().map(|part| part.cold.flight()));
                for part in &job.parts {
                    self.handler.deliver(&part.cold, job.slice(part, bytes));
                }
            }
            // The records are intact, so retry. The code that opens files has already waited for a
            // descriptor.
            Err(error) if lacks_descriptors(&error) => self.backlog.push(job),
            Err(error) if job.parts.len() == 1 => {
                self.finished.push(job.parts[0].cold.flight());
                self.fail(&job.parts[0].cold, &error);
            }
            // A bad block must not fail the neighbouring records, so each is read separately.
            Err(_) => self.backlog.extend(job.split().rev()),
        }
    }

    fn fail(&self, cold: &ColdRef, error: &Error) {
        count(&self.fetcher.counters.failures, 1);
        self.handler.failed(cold, error);
    }
}

impl Drop for Worker<'_> {
    fn drop(&mut self) {
        let mut ended = mem::take(&mut self.finished);
        ended.extend(self.taken.iter().map(ColdRef::flight));
        for job in self.jobs.values().chain(&self.backlog) {
            ended.extend(job.parts.iter().map(|part| part.cold.flight()));
        }
        let mut state = self.fetcher.state.lock();
        let mut waiters = state.flights.finish(ended);
        state.idle.retain(|(number, _)| *number != self.number);
        state.running -= 1;
        state.bytes -= self.reported_bytes;
        let next = state.idle.pop();
        if state.running == 0 {
            state.stopped = true;
            waiters.extend(state.abandon());
        }
        drop(state);
        next.inspect(|(_, wake)| wake());
        self.fetcher.call(waiters);
    }
}
