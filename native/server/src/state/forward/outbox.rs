//! A link's send buffer, to which any thread may append.
//!
//! Commands and replies are bounded per client, by its one round and the leader's window.

use std::sync::Arc;

use ferric_runtime::sync::{Mutex, MutexGuard};

use super::Wake;
use super::wire::{KEPT_BYTES, Message};
use crate::state::uncommitted::{Commit, HeldQueue, Hold, Holder};

/// Notifications are dropped while more than this many bytes of them are queued.
const MAX_NOTIFICATION_BYTES: usize = 128 << 20;

pub(crate) struct Outbox {
    state: Mutex<State>,
    wake: Wake,
}

#[derive(Default)]
struct State {
    bytes: Vec<u8>,
    notification_bytes: usize,
    /// Encoded notifications that wait for a commit, and their size.
    held: HeldQueue<Vec<u8>>,
    held_bytes: usize,
    has_overflowed: bool,
    is_closed: bool,
}

impl State {
    fn release(&mut self, commit: Commit) {
        while let Some((message, is_to_be_sent)) = self.held.pop(commit) {
            self.held_bytes -= message.len();
            if is_to_be_sent {
                self.bytes.extend_from_slice(&message);
                self.notification_bytes += message.len();
            }
        }
    }

    fn is_full(&self) -> bool {
        self.notification_bytes + self.held_bytes > MAX_NOTIFICATION_BYTES
    }
}

impl Holder for Outbox {
    fn release_registered(&self, commit: Commit) -> bool {
        let mut state = self.state.lock();
        state.release(commit);
        let stays = state.held.stays_registered();
        drop(state);
        self.wake();
        stays
    }
}

impl Outbox {
    pub(crate) fn new(wake: Wake) -> Arc<Outbox> {
        Arc::new(Outbox { state: Mutex::default(), wake })
    }

    /// Adds a message without waking the link's thread. False if the link is closed.
    pub(crate) fn push(&self, message: Message<'_>) -> bool {
        let mut state = self.state.lock();
        if !state.is_closed {
            message.encode(&mut state.bytes);
        }
        !state.is_closed
    }

    pub(crate) fn send(&self, message: Message<'_>) {
        self.push(message);
        self.wake();
    }

    /// Sends an unsolicited message. Its source gets no backpressure, so it may be dropped.
    pub(super) fn notify(&self, message: Message<'_>) {
        self.notify_locked(self.state.lock(), message);
    }

    /// Like `notify`, but keeps the message in order with those that wait for a commit.
    pub(super) fn notify_after(self: &Arc<Outbox>, message: Message<'_>, hold: Option<Hold<'_>>) {
        let mut state = self.state.lock();
        if hold.is_none() && state.held.is_empty() || state.is_closed || state.is_full() {
            return self.notify_locked(state, message);
        }
        let mut encoded = Vec::new();
        message.encode(&mut encoded);
        state.held_bytes += encoded.len();
        let must_register = state.held.push(encoded, hold);
        drop(state);
        if let Some(hold) = hold.filter(|_| must_register) {
            hold.register(Arc::clone(self) as _);
        }
    }

    /// Puts the notifications that are committed ahead of the replies that follow.
    pub(crate) fn release(&self, commit: Commit) {
        self.state.lock().release(commit);
    }

    fn notify_locked(&self, mut state: MutexGuard<'_, State>, message: Message<'_>) {
        if state.is_closed {
            return;
        }
        if !state.is_full() {
            let before = state.bytes.len();
            message.encode(&mut state.bytes);
            state.notification_bytes += state.bytes.len() - before;
        } else {
            state.has_overflowed = true;
        }
        drop(state);
        self.wake();
    }

    pub(crate) fn wake(&self) {
        (self.wake)();
    }

    pub(crate) fn len(&self) -> usize {
        self.state.lock().bytes.len()
    }

    /// Replaces the contents of `buffer` with all queued bytes.
    pub(crate) fn take(&self, buffer: &mut Vec<u8>) {
        buffer.clear();
        buffer.shrink_to(KEPT_BYTES);
        let mut state = self.state.lock();
        std::mem::swap(&mut state.bytes, buffer);
        state.notification_bytes = 0;
        if std::mem::take(&mut state.has_overflowed) {
            Message::Overflow {}.encode(buffer);
        }
    }

    pub(crate) fn close(&self) {
        *self.state.lock() = State { is_closed: true, ..State::default() };
        self.wake();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }
}
