//! Passes replies from a link's thread to one client.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use ferric_runtime::sync::{Mutex, MutexGuard};

use super::doubts::Numbered;
use super::round::each_reply;
use crate::base::job::Waker;
use crate::state::clients::orphans::Orphan;
use crate::state::forward::wire::Stage;

/// The data received since the client last polled.
#[derive(Default)]
pub struct Update {
    /// The latest stage; `None` if nothing has arrived.
    pub stage: Option<Stage>,
    pub replies: Vec<u8>,
    /// Bytes of the round's commands that are unanswered after `replies`.
    pub left: usize,
    /// How many of the replies are from receipts. `left` does not account for those.
    pub recovered: usize,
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
    /// The link's count of such clients, until the stream ends.
    blocked_count: Option<Arc<AtomicUsize>>,
    /// CLIENT UNBLOCK has been called for that wait, with or without ERROR.
    unblock: Option<bool>,
    /// How many rounds with writes have been sent, and whether the last one has yet to end.
    writing_rounds: u64,
    is_writing: bool,
    /// Set while that round has receipts, and has not ended.
    numbered: Option<Numbered>,
    is_streaming: bool,
    /// The leader has suspended that round.
    is_waiting: bool,
    /// The client has gone during that round, whose keys stay its own until the round ends.
    is_closing: bool,
    orphan: Option<Arc<Orphan>>,
}

impl Slot {
    /// A slot that is included in `blocked_count` while its client waits for a key.
    pub(super) fn counted_in(blocked_count: &Arc<AtomicUsize>) -> Slot {
        let blocked_count = Some(Arc::clone(blocked_count));
        Slot(Mutex::new(State { blocked_count, ..State::default() }))
    }

    /// Call when the stream ends.
    pub(super) fn stop_counting(&self) {
        let mut state = self.0.lock();
        if let Some(count) = state.blocked_count.take() {
            count.fetch_sub(state.is_blocked.into(), Relaxed);
        }
    }

    /// Adds to the pending update, and wakes the client.
    pub fn put(&self, stage: Stage, add: impl FnOnce(&mut Update)) {
        Slot::put_locked(self.0.lock(), stage, add);
    }

    fn put_locked(mut state: MutexGuard<'_, State>, stage: Stage, add: impl FnOnce(&mut Update)) {
        state.is_waiting = matches!(stage, Stage::Paused | Stage::Blocked);
        if !state.is_waiting && stage != Stage::Partial {
            state.is_writing = false;
            state.numbered = None;
            state.orphan = None;
        }
        let has_ended =
            matches!(state.update.stage, Some(Stage::Done | Stage::Declined | Stage::Closed));
        if stage == Stage::Lost && has_ended {
            return;
        }
        state.update.stage = Some(stage);
        let before = state.update.replies.len();
        add(&mut state.update);
        let State { update, numbered, is_streaming, .. } = &mut *state;
        if let Some(round) = numbered {
            round.sought.received += (update.replies.len() - before) as u64;
        }
        *is_streaming = update.is_streaming == Some(true);
        let is_blocked = stage == Stage::Blocked && !state.update.extra.is_empty();
        match &state.blocked_count {
            Some(count) if is_blocked && !state.is_blocked => _ = count.fetch_add(1, Relaxed),
            Some(count) if !is_blocked && state.is_blocked => _ = count.fetch_sub(1, Relaxed),
            _ => {}
        }
        state.is_blocked = is_blocked;
        let waker = state.waker.take();
        drop(state);
        if let Some(wake) = waker {
            wake();
        }
    }

    /// Call before sending a round that may write.
    pub(super) fn begin_writing(&self, numbered: Option<Numbered>) {
        let mut state = self.0.lock();
        state.numbered = numbered;
        state.writing_rounds += 1;
        state.is_writing = true;
    }

    /// That round, if its receipts can complete its replies.
    pub(super) fn numbered(&self) -> Option<Numbered> {
        let state = self.0.lock();
        state.numbered.filter(|_| !state.is_streaming)
    }

    /// Ends the round with this number, unless it has ended: with the replies from its receipts, or
    /// with an unknown outcome.
    pub(super) fn resolve(&self, number: u64, replies: Option<&[u8]>) {
        let state = self.0.lock();
        if state.numbered.is_none_or(|round| round.sought.number != number) {
            return;
        }
        let Some(replies) = replies else { return Slot::put_locked(state, Stage::Lost, |_| {}) };
        Slot::put_locked(state, Stage::Recovered, |update| {
            if update.replies.is_empty() {
                update.left = usize::MAX;
            }
            update.replies.extend_from_slice(replies);
            update.recovered = each_reply(replies).count();
        });
    }

    /// Notes that a suspended round is about to continue.
    pub(super) fn end_waiting(&self) {
        self.0.lock().is_waiting = false;
    }

    /// The number of that round, until it has ended.
    pub(crate) fn writing_round(&self) -> Option<u64> {
        let state = self.0.lock();
        state.is_writing.then_some(state.writing_rounds)
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.0.lock().is_waiting
    }

    /// Notes that the client has gone. True if the slot has to stay until its round has ended.
    pub(super) fn close(&self, orphan: Option<Arc<Orphan>>) -> bool {
        let mut state = self.0.lock();
        state.is_closing = state.is_writing;
        state.orphan = orphan.filter(|_| state.is_writing);
        state.is_closing
    }

    /// Whether the slot has outlived its client.
    pub fn is_closing(&self) -> bool {
        self.0.lock().is_closing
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
