//! Decides which simulated thread runs next, and what time it is.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash};
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use parking_lot::Condvar;

use super::hangs::{Hangs, Moment};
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
    /// Where it waits, while a report is being made.
    pub callers: Option<String>,
}

pub(super) struct Scheduler {
    /// The threads that have not ended, by IDs in the order of their creation.
    pub threads: BTreeMap<usize, Entry>,
    pub running: usize,
    pub elapsed: Duration,
    /// The part of `elapsed` in which no thread could run.
    pub skipped: Duration,
    clock_jumps: u64,
    pub wall_clock_lag: Duration,
    /// Counts the turns in which a thread did more than retry a lock or a channel.
    pub progress: u64,
    pub digest: DefaultHasher,
    pub rng: Rng,
    pub seed: u64,
    pub hangs: Hangs,
    /// Says what hangs, for the first thread to fail with at once.
    pub hang: Option<String>,
    /// The first failure. The simulation ends with it, even if a panic has been caught.
    pub failure: Option<String>,
    /// The running thread waits until the others have noted their [`Entry::callers`].
    pub wants_callers: bool,
    pub probes: Probes,
    next_id: usize,
}

impl Scheduler {
    pub(super) fn new(seed: u64) -> Scheduler {
        Scheduler {
            threads: BTreeMap::new(),
            running: FIRST,
            elapsed: Duration::ZERO,
            skipped: Duration::ZERO,
            clock_jumps: 0,
            wall_clock_lag: Duration::ZERO,
            progress: 0,
            digest: DefaultHasher::new(),
            rng: Rng::with_seed(seed),
            seed,
            hangs: Hangs::default(),
            hang: None,
            failure: None,
            wants_callers: false,
            probes: Probes::default(),
            next_id: FIRST,
        }
    }

    pub(super) fn add(&mut self, name: &str) -> usize {
        let (name, event, turn) = (name.to_owned(), Event::Nothing, Arc::default());
        let entry = Entry { name, event, deadline: None, is_unparked: false, turn, callers: None };
        self.threads.insert(self.next_id, entry);
        self.next_id += 1;
        self.next_id - 1
    }

    /// Several threads can have one name, so the ID is added.
    pub(super) fn name(&self, id: usize) -> String {
        match self.threads.get(&id) {
            Some(entry) if id == FIRST => entry.name.clone(),
            Some(entry) => format!("{} #{id}", entry.name),
            None => format!("the ended thread #{id}"),
        }
    }

    pub(super) fn moment(&self) -> Moment {
        Moment { time: self.elapsed - self.skipped, clock_jumps: self.clock_jumps }
    }

    /// Makes up to `max` threads runnable that wait for `event`.
    pub(super) fn notify(&mut self, event: Event, max: usize) {
        let waiting = self.threads.values_mut().filter(|entry| entry.event == event);
        waiting.take(max).for_each(|entry| entry.event = Event::Nothing);
    }

    /// Gives the turn to the next thread.
    pub(super) fn switch(&mut self) {
        let next = self.choose();
        self.hang = match next {
            Some(_) => self.hangs.take_hang(self.moment()),
            None => Some("no simulated thread can ever run again".into()),
        };
        self.running = next.filter(|_| self.hang.is_none()).unwrap_or(FIRST);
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
            self.clock_jumps += 1;
        }
    }

    fn can_run(&self, entry: &Entry) -> bool {
        entry.event == Event::Nothing
            || matches!(entry.event, Event::Progress(_, seen) if seen != self.progress)
            || entry.deadline.is_some_and(|deadline| deadline <= self.elapsed)
    }
}
