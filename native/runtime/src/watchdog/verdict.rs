//! Decides from two samples of all threads which of them have got nowhere in between.

use std::collections::BTreeMap;
use std::time::Duration;

use super::record::{LastHolder, Lock, Sample, WaitKind};

/// For how long a thread has made no progress.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Stall {
    /// The processor time that it has used, and how much its command has announced.
    pub computed: Duration,
    pub expected: Duration,
    /// The time for which it has waited while nothing could end the wait.
    pub waited: Duration,
}

impl Stall {
    pub fn looped(&self) -> Duration {
        self.computed.saturating_sub(self.expected)
    }

    pub fn longest(&self) -> Duration {
        self.looped().max(self.waited)
    }
}

/// The latest samples of all threads, with the ones before.
pub(super) struct Threads<'s> {
    pub all: &'s [Sample],
    earlier: &'s BTreeMap<u64, Sample>,
}

impl Sample {
    pub fn has_task(&self) -> bool {
        self.command.is_some() || self.job.is_some()
    }

    pub fn wait_kind(&self) -> Option<WaitKind<LastHolder>> {
        self.wait.map(|wait| wait.kind)
    }

    /// Whether only another thread can let it continue.
    pub fn is_blocked(&self) -> bool {
        matches!(self.wait_kind(), Some(WaitKind::Thread { .. } | WaitKind::Lock { .. }))
    }

    fn has_same_wait(&self, other: &Sample) -> bool {
        match (self.wait_kind(), other.wait_kind()) {
            (Some(WaitKind::Lock { lock, .. }), Some(WaitKind::Lock { lock: other, .. })) => {
                lock == other
            }
            (Some(WaitKind::Thread { what }), Some(WaitKind::Thread { what: other })) => {
                what == other
            }
            _ => false,
        }
    }
}

impl<'s> Threads<'s> {
    pub fn new(all: &'s [Sample], earlier: &'s BTreeMap<u64, Sample>) -> Threads<'s> {
        Threads { all, earlier }
    }

    /// `None` for a thread that has never waited, and has never run a command or a job.
    pub fn holder(&self, holder: LastHolder) -> Option<&'s Sample> {
        self.all.iter().find(|thread| thread.tag == holder.tag)
    }

    /// The thread's stall after another `interval`, if it was `before` at the last sample.
    pub fn stall(&self, thread: &Sample, before: Stall, interval: Duration) -> Stall {
        let Some(earlier) = self.without_progress(thread) else { return Stall::default() };
        let mut stall = Stall { expected: thread.expected, ..Stall::default() };
        let may_loop = (thread.is_watched || thread.has_task()) && !thread.is_finite;
        if may_loop
            && thread.rests == earlier.rests
            && thread.sleeps == earlier.sleeps
            && let Some((now, then)) = thread.processor_time.zip(earlier.processor_time)
        {
            stall.computed = before.computed + now.saturating_sub(then);
        }
        if thread.has_same_wait(earlier) {
            // Work elsewhere only delays the alarm, because it may have nothing to do with the wait.
            let added = if self.may_be_released(thread) { Duration::ZERO } else { interval };
            stall.waited = before.waited + added;
        }
        stall
    }

    /// The thread's earlier sample, unless it has made progress since.
    fn without_progress(&self, thread: &Sample) -> Option<&'s Sample> {
        self.earlier.get(&thread.id).filter(|earlier| earlier.progress == thread.progress)
    }

    /// Whether the thread has been running one command or job since the last sample.
    pub fn has_long_task(&self, thread: &Sample) -> bool {
        self.earlier.get(&thread.id).is_some_and(|earlier| {
            thread.command.is_some() && earlier.commands == thread.commands
                || thread.job.is_some() && earlier.jobs == thread.jobs
        })
    }

    /// Whether a thread is at work that others may be waiting for. A short command does not count,
    /// since it would have released its keys.
    fn is_any_at_work(&self) -> bool {
        self.all.iter().any(|thread| self.has_long_task(thread) && !thread.is_blocked())
    }

    /// Whether a thread is at work that may hold a brief lock, or that its holder may wait for. One
    /// that rests does not count, since it may itself be waiting for what needs that lock.
    fn is_any_running(&self) -> bool {
        self.all.iter().any(|thread| self.has_long_task(thread) && thread.wait.is_none())
    }

    /// Whether something is at work that could end this thread's wait.
    fn may_be_released(&self, mut thread: &'s Sample) -> bool {
        // A chain of holders that is longer than this is a cycle.
        for _ in 0..=self.all.len() {
            let Some(WaitKind::Lock { lock, holder }) = thread.wait_kind() else {
                return self.is_any_at_work();
            };
            if self.may_be_held_unnoted(lock) {
                return true;
            }
            if holder.is_reader {
                // The last reader may have left, and the others are unknown.
                return !lock.is_brief || self.is_any_running();
            }
            let holding = self.holder(holder);
            match holding.filter(|it| it.wait.is_some() && self.without_progress(it).is_some()) {
                None => return true,
                Some(holding) if holding.is_blocked() => thread = holding,
                Some(_) => return !lock.is_brief || self.is_any_running(),
            }
        }
        false
    }

    fn may_be_held_unnoted(&self, lock: Lock) -> bool {
        self.all.iter().any(|thread| thread.reacquired == lock.address && thread.wait.is_none())
    }
}
