//! Passes replies from a link's thread to one client.

use ferric_runtime::sync::Mutex;

use crate::base::job::Waker;
use crate::state::forward::wire::Stage;

/// The data received since the client last polled.
#[derive(Default)]
pub struct Update {
    /// The latest stage; `None` if nothing has arrived.
    pub stage: Option<Stage>,
    pub replies: Vec<u8>,
    /// Bytes of the round's commands that are unanswered after `replies`.
    pub left: usize,
    /// Whether the replies so far end inside a streamed one; `None` if the leader has sent nothing.
    pub is_streaming: Option<bool>,
    pub took_ns: u64,
    pub timeout_ms: u64,
    pub since_us: u64,
    pub extra: Vec<u8>,
}

#[derive(Default)]
pub struct Slot(Mutex<State>);

#[derive(Default)]
struct State {
    update: Update,
    waker: Option<Waker>,
    /// The client waits for a key on the leader.
    is_blocked: bool,
    /// CLIENT UNBLOCK has been called for that wait, with or without ERROR.
    unblock: Option<bool>,
}

impl Slot {
    /// Adds to the pending update, and wakes the client.
    pub fn put(&self, stage: Stage, add: impl FnOnce(&mut Update)) {
        let mut state = self.0.lock();
        let has_ended =
            matches!(state.update.stage, Some(Stage::Done | Stage::Declined | Stage::Closed));
        if stage == Stage::Lost && has_ended {
            return;
        }
        state.update.stage = Some(stage);
        add(&mut state.update);
        state.is_blocked = stage == Stage::Blocked && !state.update.extra.is_empty();
        let waker = state.waker.take();
        drop(state);
        if let Some(wake) = waker {
            wake();
        }
    }

    /// Wakes a client that waits for a leader.
    pub(super) fn release(&self) {
        self.put(Stage::Declined, |_| {});
    }

    /// Takes the pending update, and any CLIENT UNBLOCK that the round ended without applying.
    pub(super) fn take(&self) -> (Update, Option<bool>) {
        let mut state = self.0.lock();
        let unblock = if state.is_blocked { None } else { state.unblock.take() };
        (std::mem::take(&mut state.update), unblock)
    }

    /// Registers `waker` for the next update. Returns it if an update is already pending.
    pub fn wait(&self, waker: Waker) -> Option<Waker> {
        let mut state = self.0.lock();
        if state.update.stage.is_some() {
            return Some(waker);
        }
        state.waker = Some(waker);
        None
    }

    pub(super) fn is_blocked(&self) -> bool {
        self.0.lock().is_blocked
    }

    /// Notes a CLIENT UNBLOCK. False if the client is not blocked.
    pub(super) fn note_unblock(&self, with_error: bool) -> bool {
        let mut state = self.0.lock();
        state.unblock = state.is_blocked.then_some(with_error);
        state.is_blocked
    }
}
