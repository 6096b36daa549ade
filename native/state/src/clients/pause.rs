//! CLIENT PAUSE: commands wait until the pause ends, and then run in arrival order.
//!
//! As in Redis, the data set does not change during a pause: keys neither expire nor are evicted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ferric_engine::{Engine, ExpiryHold};
use ferric_runtime::sync::Mutex;

use super::Client;
use crate::base::job::Waker;

/// How often a paused client polls, in milliseconds, in case the client that should wake it has
/// gone.
const POLL_INTERVAL_MS: u64 = 1_000;

/// The commands that a pause suspends. The greater value includes the lesser.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// Commands that may change data.
    Writes,
    /// All commands.
    All,
}

/// The current pause, if any, and the clients waiting for its end.
#[derive(Default)]
pub struct Pause {
    /// While this is false, a command's check is a single atomic load.
    active: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The scope of the pause, and its end by [`steady_ms`](crate::base::clock::steady_ms).
    held: Option<(Scope, u64)>,
    /// Keeps expired keys in the store for as long as `held` is set.
    expiry: Option<ExpiryHold>,
    /// On a follower, the end of the leader's pause. It applies here when this node leads.
    of_leader: Option<u64>,
    /// This node has announced `held` as the leader, so the next leader decides when it ends.
    is_announced: bool,
    /// The waiting clients, in arrival order.
    queue: BTreeMap<u64, Waiting>,
    tickets: u64,
}

impl State {
    fn end(&mut self) {
        (self.held, self.expiry, self.is_announced) = (None, None, false);
    }

    fn end_if_over(&mut self, now_ms: u64) {
        if self.held.is_some_and(|(_, until)| until <= now_ms) {
            self.end();
        }
    }
}

#[derive(Default)]
struct Waiting {
    waker: Option<Waker>,
    /// The pause was over at the client's last check, but other clients were ahead of it.
    overdue: bool,
}

/// A client's position in the queue. Dropped when its command has finished.
pub struct Turn {
    pause: Arc<Pause>,
    client: Arc<Client>,
    ticket: u64,
}

impl Pause {
    /// Whether commands have to call `admit`.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.active.load(Ordering::SeqCst)
    }

    /// Pauses commands until `until_ms`. Overlapping pauses take the stricter scope and the later
    /// end.
    pub fn begin(&self, scope: Scope, until_ms: u64) {
        let mut state = self.state.lock();
        let (held, until) = state.held.unwrap_or((scope, until_ms));
        state.held = Some((held.max(scope), until.max(until_ms)));
        self.active.store(true, Ordering::SeqCst);
    }

    /// Suspends expiry in this engine for the rest of the pause, if there is one.
    pub fn hold_expiry(&self, engine: &Engine) {
        let mut state = self.state.lock();
        state.expiry = state.held.map(|_| engine.hold_expiry());
    }

    /// Whether one of the engine's holds on expiry belongs to the pause.
    pub fn holds_expiry(&self) -> bool {
        self.state.lock().expiry.is_some()
    }

    /// Whether a pause is in effect. Ends one that has timed out.
    pub fn is_in_effect(&self, now_ms: u64) -> bool {
        if !self.is_active() {
            return false;
        }
        let mut state = self.state.lock();
        state.end_if_over(now_ms);
        state.held.is_some()
    }

    /// The scope of the pause, and its remaining milliseconds.
    pub fn remaining(&self, now_ms: u64) -> Option<(Scope, u64)> {
        let (scope, until_ms) = self.state.lock().held?;
        (until_ms > now_ms).then(|| (scope, until_ms - now_ms))
    }

    /// The end of the pause, which a leader tells its followers.
    pub fn announce(&self, now_ms: u64) -> Option<u64> {
        if !self.is_active() {
            return None;
        }
        let mut state = self.state.lock();
        let until_ms = state.held.map(|(_, until_ms)| until_ms).filter(|it| *it > now_ms);
        state.is_announced = until_ms.is_some();
        until_ms
    }

    /// Notes what the leader has announced. A former leader may have missed all but the end.
    pub fn follow(&self, until_ms: Option<u64>) {
        let mut state = self.state.lock();
        state.of_leader = until_ms;
        if until_ms.is_none() && state.is_announced {
            state.end();
            self.wake_next(&mut state);
        }
    }

    /// Continues the previous leader's pause, before this node serves as the leader. That covers only
    /// writes: a pause of all commands includes CLIENT UNPAUSE, and no restart would end it any more.
    pub fn take_over(&self, engine: &Engine) {
        let inherited = self.state.lock().of_leader.take();
        if let Some(until_ms) = inherited {
            self.begin(Scope::Writes, until_ms);
            self.hold_expiry(engine);
        }
    }

    /// Ends the pause.
    pub fn end(&self) {
        let mut state = self.state.lock();
        state.end();
        self.wake_next(&mut state);
    }

    /// Number of paused clients.
    pub fn waiting(&self) -> usize {
        if self.is_active() { self.state.lock().queue.len() } else { 0 }
    }

    /// Whether a client's command may run. If not, returns the maximum milliseconds until it should
    /// ask again.
    pub fn admit(
        self: &Arc<Self>,
        turn: &mut Option<Turn>,
        client: &Arc<Client>,
        changes: bool,
        now_ms: u64,
    ) -> Result<(), u64> {
        let mut state = self.state.lock();
        state.end_if_over(now_ms);
        if let Some((scope, until)) = state.held {
            if scope == Scope::Writes && !changes {
                return Ok(());
            }
            if turn.is_none() {
                let ticket = state.tickets;
                state.tickets += 1;
                state.queue.insert(ticket, Waiting::default());
                client.postponed.store(true, Ordering::Relaxed);
                *turn = Some(Turn { pause: Arc::clone(self), client: Arc::clone(client), ticket });
            }
            return Err((until - now_ms).min(POLL_INTERVAL_MS));
        }
        let Some(Turn { ticket, .. }) = turn else {
            self.wake_next(&mut state);
            return Ok(());
        };
        let first = state.queue.keys().next() == Some(ticket);
        match state.queue.get_mut(ticket) {
            Some(waiting) if !first && !waiting.overdue => {
                waiting.overdue = true;
                Err(POLL_INTERVAL_MS)
            }
            _ => Ok(()),
        }
    }

    /// Wakes the first waiting client, if the pause is over.
    fn wake_next(&self, state: &mut State) {
        if state.held.is_some() {
            return;
        }
        match state.queue.values_mut().next() {
            Some(first) => first.waker.take().into_iter().for_each(|wake| wake()),
            None => self.active.store(false, Ordering::Release),
        }
    }
}

impl Turn {
    /// Registers `waker` to be called when it may be this client's turn. Returns it uncalled if
    /// that is now.
    pub fn wait(&self, waker: Waker) -> Option<Waker> {
        let mut state = self.pause.state.lock();
        let first = state.queue.keys().next() == Some(&self.ticket);
        if state.held.is_none() && first {
            return Some(waker);
        }
        if let Some(waiting) = state.queue.get_mut(&self.ticket) {
            waiting.waker = Some(waker);
        }
        None
    }

    /// Wakes the client so that it asks again.
    pub fn wake(&self) {
        let mut state = self.pause.state.lock();
        let waiting = state.queue.get_mut(&self.ticket);
        if let Some(wake) = waiting.and_then(|waiting| waiting.waker.take()) {
            wake();
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut state = self.pause.state.lock();
        state.queue.remove(&self.ticket);
        self.client.postponed.store(false, Ordering::Relaxed);
        self.pause.wake_next(&mut state);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;
    use crate::testing::{local_peer, users};

    fn client(id: u64) -> Arc<Client> {
        Arc::new(Client::new(id, local_peer(1), 0, 2, users().default()))
    }

    #[test]
    fn paused_commands_resume_in_arrival_order() {
        let pause = Arc::<Pause>::default();
        let (one, two) = (client(1), client(2));
        let (mut first, mut second) = (None, None);
        assert!(!pause.is_active());
        pause.begin(Scope::Writes, 5_000);
        assert_eq!(pause.admit(&mut None, &one, false, 0), Ok(()));
        assert_eq!(pause.admit(&mut first, &one, true, 0), Err(1_000));
        assert_eq!(pause.admit(&mut second, &two, true, 4_500), Err(500));
        assert_eq!(pause.waiting(), 2);
        let (sender, woken) = mpsc::channel();
        for (name, turn) in [("two", &second), ("one", &first)] {
            let sender = sender.clone();
            let waker = Box::new(move || sender.send(name).expect("heard"));
            assert!(turn.as_ref().expect("it waits").wait(waker).is_none());
        }
        pause.end();
        assert_eq!(woken.try_iter().collect::<Vec<_>>(), ["one"]);
        assert_eq!(pause.admit(&mut second, &two, true, 4_600), Err(1_000));
        assert_eq!(pause.admit(&mut first, &one, true, 4_600), Ok(()));
        drop(first);
        assert_eq!(woken.try_iter().collect::<Vec<_>>(), ["two"]);
        assert_eq!(pause.admit(&mut second, &two, true, 4_700), Ok(()));
        drop(second);
        assert!(!pause.is_active());
    }

    #[test]
    fn a_former_leader_ends_its_pause_although_it_missed_the_next_leaders() {
        let pause = Pause::default();
        pause.begin(Scope::Writes, 9_000);
        pause.follow(None);
        assert!(pause.is_in_effect(0), "a follower's own pause stays");
        assert_eq!(pause.announce(0), Some(9_000));
        pause.follow(None);
        assert!(!pause.is_in_effect(0));
    }

    #[test]
    fn a_pause_ends_by_itself_and_only_grows() {
        let (pause, one) = (Arc::<Pause>::default(), client(1));
        pause.begin(Scope::All, 2_000);
        pause.begin(Scope::Writes, 1_000);
        assert_eq!(pause.admit(&mut None, &one, false, 1_500), Err(500));
        assert_eq!(pause.admit(&mut None, &one, true, 2_000), Ok(()));
        assert!(!pause.is_active());
    }
}
