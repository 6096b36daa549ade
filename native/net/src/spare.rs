//! A spare thread that takes over an event loop whose own thread is stuck in a sync.
//!
//! A loop's thread syncs the log itself, because waking another thread would cost more than the
//! commands did. But the duration of a sync is unpredictable, so the thread parks its loop here
//! meanwhile. If the spare thread finds the loop parked for too long, it continues serving the
//! clients, and the other thread becomes the spare when its sync returns. Only one thread syncs
//! at a time, so one spare is enough.

use std::time::Duration;

use ferric_runtime::sync::{Condvar, Mutex};

/// A loop is taken over when it has been parked for one to two ticks.
const TICK: Duration = Duration::from_millis(10);
/// After this many ticks without a sync, the spare sleeps until the next sync.
const IDLE_TICKS: u32 = 10;

pub(crate) struct Spare<T> {
    state: Mutex<State<T>>,
    changed: Condvar,
}

struct State<T> {
    /// The parked loops, with their tickets.
    parked: Vec<(u64, T)>,
    next_ticket: u64,
    asleep: bool,
    /// Loops that have not ended.
    running: usize,
}

impl<T> Spare<T> {
    pub(crate) fn new(running: usize) -> Spare<T> {
        let state = State { parked: Vec::new(), next_ticket: 0, asleep: false, running };
        Spare { state: Mutex::new(state), changed: Condvar::new() }
    }

    /// Calls `sync` while `event_loop` is parked. Returns the loop unless it has been taken over.
    pub(crate) fn park_during(&self, event_loop: T, sync: impl FnOnce()) -> Option<T> {
        let mut state = self.state.lock();
        let ticket = state.next_ticket;
        state.next_ticket += 1;
        state.parked.push((ticket, event_loop));
        if std::mem::take(&mut state.asleep) {
            self.changed.notify_all();
        }
        drop(state);
        sync();
        self.state.lock().take(|parked| parked == ticket)
    }

    /// Waits for a loop to take over; `None` when all have ended.
    pub(crate) fn wait(&self) -> Option<T> {
        let mut state = self.state.lock();
        let mut idle_ticks = 0;
        while state.running > 0 {
            let seen = state.next_ticket;
            if idle_ticks >= IDLE_TICKS && state.parked.is_empty() {
                state.asleep = true;
                self.changed.wait(&mut state);
            } else {
                self.changed.wait_for(&mut state, TICK);
            }
            if let Some(event_loop) = state.take(|parked| parked < seen) {
                return Some(event_loop);
            }
            idle_ticks = if state.next_ticket == seen { idle_ticks + 1 } else { 0 };
        }
        None
    }

    /// Notes that a loop has ended.
    pub(crate) fn note_end(&self) {
        self.state.lock().running -= 1;
        self.changed.notify_all();
    }
}

impl<T> State<T> {
    fn take(&mut self, wanted: impl Fn(u64) -> bool) -> Option<T> {
        let index = self.parked.iter().position(|(ticket, _)| wanted(*ticket))?;
        Some(self.parked.swap_remove(index).1)
    }
}
