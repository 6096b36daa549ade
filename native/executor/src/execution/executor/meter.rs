//! Times commands and watches the time slice with few clock readings.
//!
//! Consecutive calls of the same command share one reading, which is taken when another command
//! follows, after [`MAX_RUN_CALLS`] calls, and at the end. The sums are exact; a single call's time
//! is the average of its run. If calls may be slow, or the slow log threshold is low, each call has
//! its own reading.

use std::time::{Duration, Instant};

use ferric_commands::lookup_counters::LookupCounters;
use ferric_runtime::time::{self, Tick};

use crate::state::statistics::Stats;

/// Maximum number of calls that share a reading.
const MAX_RUN_CALLS: u64 = 16;

pub(super) struct Meter<'c> {
    /// Lookups of the running command and earlier ones that are not yet added to the statistics.
    pub(super) lookups: LookupCounters,
    stats: &'c Stats,
    /// Each call is timed individually.
    exact: bool,
    slice: Duration,
    started: Tick,
    read: Tick,
    /// The time from `started` to the last reading.
    took: Duration,
    index: usize,
    calls: u64,
    failed: u64,
    total: u64,
}

impl<'c> Meter<'c> {
    #[inline]
    pub(super) fn new(stats: &'c Stats, slice: Duration, exact: bool) -> Meter<'c> {
        let started = time::tick();
        Meter {
            lookups: LookupCounters::default(),
            stats,
            exact,
            slice,
            started,
            read: started,
            took: Duration::ZERO,
            index: 0,
            calls: 0,
            failed: 0,
            total: 0,
        }
    }

    pub(super) fn started(&self) -> Tick {
        self.started
    }

    /// Disregards the time so far. No command may have begun.
    pub(super) fn restart(&mut self) {
        self.started = time::tick();
        self.read = self.started;
    }

    /// Command `index` begins.
    #[inline]
    pub(super) fn begin(&mut self, index: usize) {
        if self.index != index {
            self.read_clock();
            self.index = index;
        }
    }

    /// Resumes a command that first stopped at `stopped`. The time since then counts as its running
    /// time.
    pub(super) fn resume(&mut self, stopped: Instant) {
        self.read_clock();
        self.read = time::tick() - time::since(stopped);
    }

    /// Ends a command. Returns its duration if it was timed individually, as the first of a batch
    /// always is.
    #[inline]
    pub(super) fn end(&mut self) -> Option<Duration> {
        self.lookups.confirm();
        self.calls += 1;
        let alone = self.calls == 1 && (self.exact || self.total == 0);
        if !alone && self.calls < MAX_RUN_CALLS {
            return None;
        }
        let run = self.end_run();
        alone.then_some(run)
    }

    /// Whether each call is timed individually.
    pub(super) fn is_exact(&self) -> bool {
        self.exact
    }

    /// How many more calls may share the next reading; at least one.
    pub(super) fn calls_left(&self) -> usize {
        (MAX_RUN_CALLS - self.calls) as usize
    }

    /// Counts calls that have succeeded since the command began, besides the one that will end it.
    pub(super) fn add_calls(&mut self, calls: usize) {
        self.calls += calls as u64;
    }

    /// The command has stopped and will be run again.
    pub(super) fn stopped(&self) {
        self.lookups.forget();
    }

    /// Counts a failed call.
    pub(super) fn failed(&mut self) {
        self.failed += 1;
    }

    /// Reads the clock and adds the calls since the last reading to the statistics.
    #[inline]
    pub(super) fn read_clock(&mut self) {
        if self.calls > 0 {
            self.end_run();
        }
    }

    /// Returns the duration of the calls since the last reading.
    fn end_run(&mut self) -> Duration {
        let now = time::tick();
        let run = now - self.read;
        self.took = now - self.started;
        let (hits, misses) = self.lookups.take();
        self.stats.lookups(hits, misses);
        self.stats.executed(self.index, self.calls, self.failed, run);
        self.total += self.calls;
        self.read = now;
        self.calls = 0;
        self.failed = 0;
        run
    }

    /// Whether the slice had been used up at the last reading.
    #[inline]
    pub(super) fn is_used_up(&self) -> bool {
        self.took > self.slice
    }

    /// Records the remaining calls. Returns the total number of commands and their duration.
    pub(super) fn finish(&mut self) -> (u64, Duration) {
        self.read_clock();
        (self.total, self.took)
    }
}
