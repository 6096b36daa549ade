//! Notices threads that make no progress, and says what they wait for.
//!
//! Each thread notes what it is doing in a record of its own, and the watchdog samples the records
//! of the whole process. A thread is stuck if, for the whole timeout, it has
//!
//! - used the processor without any [`progress`] and without waiting, beyond the time that its
//!   command has [announced](expect_work), or
//! - waited for a lock or [for another thread](waiting_for), while nothing was at work that could
//!   end the wait.
//!
//! All else counts as work, however long it takes: a system call, and any other wait, such as one for
//! the disk, a peer or a client. The first rule counts processor time, and the second counts samples,
//! so neither a busy machine nor a stopped process raises an alarm.
//!
//! Code has three duties. A loop that can compute for long calls [`progress`]. A wait without a
//! limit that only another thread can end is inside [`waiting_for`]. Background work that such a
//! wait depends on is a [`job`].

mod platform;
mod process;
mod record;
mod report;
#[cfg(test)]
mod tests;
mod verdict;

use std::collections::BTreeMap;
use std::panic::Location;
use std::time::Duration;

pub use process::{Alarm, Host, alarm, configure, is_stuck};
pub(crate) use record::{Holder, note_reacquired, waiting_for_lock};
pub use record::{RunningCommand, RunningJob, Waiting};
use record::{Sample, Wait, WaitKind};
use verdict::{Stall, Threads};

/// Notes that the calling thread has done a part of its work.
#[inline]
pub fn progress() {
    record::own().advance();
}

/// Makes the watchdog notice an endless loop on the calling thread. Without this, it does so only
/// during a command or a job. [`crate::thread::Builder`] calls it for its threads.
pub fn watch_thread() {
    record::own().watch();
}

/// Notes that the calling thread runs the command with this index, until the result is dropped.
#[inline]
pub fn command(index: usize) -> RunningCommand {
    record::own().begin_command(index)
}

/// Notes work that other threads may be waiting for, until the result is dropped. `what` continues
/// the words "a thread that is". A job inside another counts as part of it.
pub fn job(what: &'static str) -> RunningJob {
    record::own().begin_job(what)
}

/// Makes the rest of the running job a new one. A thread that serves others without a pause calls
/// this after each piece of work, since a job that never ends would excuse every wait.
pub fn renew_job() {
    record::own().renew_job();
}

/// Notes a wait that only a command or a job on another thread can end, until the result is
/// dropped. `what` continues the words "waits for".
#[track_caller]
pub fn waiting_for(what: &'static str) -> Waiting<'static> {
    record::own().begin_wait(Wait { kind: WaitKind::Thread { what }, at: Location::caller() })
}

/// Notes a wait that may take any time, until the result is dropped. The waits of this crate call
/// it themselves.
#[track_caller]
pub fn resting() -> Waiting<'static> {
    record::own().begin_wait(Wait { kind: WaitKind::Rest, at: Location::caller() })
}

/// Lets the running command compute for this much longer than the timeout without [`progress`].
#[inline]
pub fn expect_work(time: Duration) {
    record::own().expect_work(time);
}

/// Runs work that is certain to end, or can be ended, but cannot report its progress: a library's
/// sort, or a script. A command that it runs is watched again.
#[inline]
pub fn finite<R>(work: impl FnOnce() -> R) -> R {
    let _finite = record::own().begin_finite();
    work()
}

/// Compares samples of all threads.
struct Watchdog {
    timeout: Duration,
    command_name: fn(usize) -> &'static str,
    /// By the ID of each thread's record.
    earlier: BTreeMap<u64, Sample>,
    stalls: BTreeMap<u64, Stall>,
}

impl Watchdog {
    fn new(timeout: Duration, command_name: fn(usize) -> &'static str) -> Watchdog {
        Watchdog { timeout, command_name, earlier: BTreeMap::new(), stalls: BTreeMap::new() }
    }

    /// Samples all threads. If one is stuck, returns a sentence for each that is involved.
    ///
    /// `interval` is the time that the caller meant to let pass since the last call, not the time
    /// that has passed, which would include a pause of the whole process.
    fn check(&mut self, interval: Duration) -> Option<Vec<String>> {
        self.judge(record::sample_all(), interval)
    }

    fn judge(&mut self, mut samples: Vec<Sample>, interval: Duration) -> Option<Vec<String>> {
        for sample in &mut samples {
            sample.count_sleeps(self.earlier.get(&sample.id));
        }
        let threads = Threads::new(&samples, &self.earlier);
        let stall = |sample: &Sample| {
            let before = self.stalls.get(&sample.id).copied().unwrap_or_default();
            (sample.id, threads.stall(sample, before, interval))
        };
        self.stalls = samples.iter().map(stall).collect();
        let is_stuck = self.stalls.values().any(|stall| stall.longest() >= self.timeout);
        let report = is_stuck
            .then(|| report::describe(&threads, &self.stalls, self.timeout, self.command_name));
        self.earlier = samples.into_iter().map(|sample| (sample.id, sample)).collect();
        report
    }
}
