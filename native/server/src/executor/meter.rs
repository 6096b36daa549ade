//! Times commands and watches the time slice with few readings of the clock.
//!
//! A run of the same command shares one reading: it is made when another command follows, after
//! [`RUN`] calls, and at the end. The sums are exact; a call's own time is its run's average. Where calls may be
//! slow, or the slow log wants to know of quick ones, each has a reading of its own.

use std::time::{Duration, Instant};

use ferric_commands::tally::Tally;
use ferric_engine::Locking;

use crate::statistics::Stats;

/// Most calls that share a reading.
const RUN: u64 = 16;

/// Time that the commands of a call have spent with one and the same shard locked. An estimate: no clock is read for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Exclusive {
    /// The number of the shard, modulo 64.
    pub shard: u8,
    /// Zero if they have locked none, or different ones.
    pub time: Duration,
}

impl Exclusive {
    pub(super) fn of(
        Locking { times, missed }: Locking,
        commands: u64,
        took: Duration,
    ) -> Exclusive {
        if times == 0 || missed == u64::MAX {
            return Exclusive::default();
        }
        let time =
            if times < commands { took.mul_f32(times as f32 / commands as f32) } else { took };
        Exclusive { shard: missed.trailing_ones() as u8, time }
    }
}

pub(super) struct Meter<'c> {
    /// The lookups of the running command and of those before it that are not booked yet.
    pub(super) tally: Tally,
    stats: &'c Stats,
    /// Each call is measured by itself.
    exact: bool,
    slice: Duration,
    started: Instant,
    read: Instant,
    index: usize,
    calls: u64,
    failed: u64,
    total: u64,
}

impl<'c> Meter<'c> {
    pub(super) fn new(stats: &'c Stats, slice: Duration, exact: bool) -> Meter<'c> {
        let started = Instant::now();
        Meter {
            tally: Tally::default(),
            stats,
            exact,
            slice,
            started,
            read: started,
            index: 0,
            calls: 0,
            failed: 0,
            total: 0,
        }
    }

    /// Command `index` begins.
    #[inline]
    pub(super) fn begin(&mut self, index: usize) {
        if self.index != index {
            self.read_clock();
            self.index = index;
        }
    }

    /// It had stopped, at this time for the first, and is run again: it has been running since then.
    pub(super) fn resume(&mut self, stopped: Instant) {
        self.read_clock();
        self.read = stopped;
    }

    /// It is done. How long it took, if it was measured by itself, as the first of a batch always is.
    #[inline]
    pub(super) fn end(&mut self) -> Option<Duration> {
        self.tally.settle();
        self.calls += 1;
        let alone = self.calls == 1 && (self.exact || self.total == 0);
        if !alone && self.calls < RUN {
            return None;
        }
        let before = self.read;
        self.read_clock();
        alone.then(|| self.read - before)
    }

    /// It has stopped and will be run again.
    pub(super) fn stopped(&self) {
        self.tally.forget();
    }

    /// It ends with an error.
    pub(super) fn failed(&mut self) {
        self.failed += 1;
    }

    /// Books the calls since the last reading.
    pub(super) fn read_clock(&mut self) {
        if self.calls == 0 {
            return;
        }
        let now = Instant::now();
        let (hits, misses) = self.tally.take();
        self.stats.lookups(hits, misses);
        self.stats.executed(self.index, self.calls, self.failed, now - self.read);
        self.total += self.calls;
        self.read = now;
        self.calls = 0;
        self.failed = 0;
    }

    /// Whether the slice had been used up at the last reading.
    #[inline]
    pub(super) fn is_used_up(&self) -> bool {
        self.read - self.started > self.slice
    }

    /// Books the rest; the number of commands in all, and how long they took.
    pub(super) fn finish(&mut self) -> (u64, Duration) {
        self.read_clock();
        (self.total, self.read - self.started)
    }
}
