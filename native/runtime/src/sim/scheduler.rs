//! Decides which simulated thread runs next, and what time it is.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash};
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use parking_lot::Condvar;

use super::probe::Probes;

/// The thread that [`run`](super::run) starts.
pub(super) const FIRST: usize = 0;

/// The reason for which a thread waits. A deadline ends any wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    /// The thread can run at once.
    Nothing,
    Timer,
    /// A notification of the condition variable at this address.
    Notification(usize),
    Unpark,
    /// The end of the thread with this ID.
    Exit(usize),
    /// Any work of another thread after [`Scheduler::progress`] had this value. Locks and channels
    /// do not report their changes, so their waiters try again.
    Progress(&'static str, u64),
    /// No other thread can run.
    Idle,
}

pub(super) struct Entry {
    name: String,
    pub event: Event,
    pub deadline: Option<Duration>,
    /// The token of `park`.
    pub is_unparked: bool,
    /// Notified when the thread is chosen.
    pub turn: Arc<Condvar>,
}

pub(super) struct Scheduler {
    /// The threads that have not ended, by IDs in the order of their creation.
    pub threads: BTreeMap<usize, Entry>,
    pub running: usize,
    pub elapsed: Duration,
    pub wall_clock_lag: Duration,
    /// Counts the turns in which a thread did more than retry a lock or a channel.
    pub progress: u64,
    pub digest: DefaultHasher,
    pub rng: Rng,
    /// Describes a deadlock, for the first thread to fail with.
    pub deadlock: Option<String>,
    pub probes: Probes,
    next_id: usize,
}

impl Scheduler {
    pub(super) fn new(seed: u64) -> Scheduler {
        Scheduler {
            threads: BTreeMap::new(),
            running: FIRST,
            elapsed: Duration::ZERO,
            wall_clock_lag: Duration::ZERO,
            progress: 0,
            digest: DefaultHasher::new(),
            rng: Rng::with_seed(seed),
            deadlock: None,
            probes: Probes::default(),
            next_id: FIRST,
        }
    }

    pub(super) fn add(&mut self, name: &str) -> usize {
        let (name, event, turn) = (name.to_owned(), Event::Nothing, Arc::default());
        let entry = Entry { name, event, deadline: None, is_unparked: false, turn };
        self.threads.insert(self.next_id, entry);
        self.next_id += 1;
        self.next_id - 1
    }

    /// Makes up to `max` threads runnable that wait for `event`.
    pub(super) fn notify(&mut self, event: Event, max: usize) {
        let waiting = self.threads.values_mut().filter(|entry| entry.event == event);
        waiting.take(max).for_each(|entry| entry.event = Event::Nothing);
    }

    /// Gives the turn to the next thread.
    pub(super) fn switch(&mut self) {
        self.running = self.choose().unwrap_or_else(|| {
            let describe = |it: &Entry| format!("\n  {} waits for {:?}", it.name, it.event);
            self.deadlock = Some(self.threads.values().map(describe).collect());
            FIRST
        });
        (self.running, self.elapsed).hash(&mut self.digest);
        self.threads[&self.running].turn.notify_one();
    }

    fn choose(&mut self) -> Option<usize> {
        loop {
            let runnable = self.threads.iter().filter(|(_, entry)| self.can_run(entry));
            let runnable: Vec<usize> = runnable.map(|(id, _)| *id).collect();
            let is_idle_awaited = |id: &usize| self.threads[id].event == Event::Idle;
            let idle = || self.threads.keys().copied().find(is_idle_awaited);
            if let Some(id) = self.rng.choice(runnable).or_else(idle) {
                return Some(id);
            }
            self.elapsed = self.threads.values().filter_map(|entry| entry.deadline).min()?;
        }
    }

    fn can_run(&self, entry: &Entry) -> bool {
        entry.event == Event::Nothing
            || matches!(entry.event, Event::Progress(_, seen) if seen != self.progress)
            || entry.deadline.is_some_and(|deadline| deadline <= self.elapsed)
    }
}
