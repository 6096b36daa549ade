//! The bytes that wait to be sent on a link, to which any thread may add.
//!
//! Commands and replies are bounded per client, by its one round and the leader's window.

use std::sync::Arc;

use parking_lot::Mutex;

use super::Wake;
use super::wire::{KEPT_BYTES, Message};

/// Notifications are dropped while more than so many bytes of them wait.
const MAX_NOTIFICATION_BYTES: usize = 128 << 20;

pub(super) struct Outbox {
    state: Mutex<State>,
    wake: Wake,
}

#[derive(Default)]
struct State {
    bytes: Vec<u8>,
    notification_bytes: usize,
    has_overflowed: bool,
    is_closed: bool,
}

impl Outbox {
    pub(super) fn new(wake: Wake) -> Arc<Outbox> {
        Arc::new(Outbox { state: Mutex::default(), wake })
    }

    /// Adds a message without waking the link's thread. False if the link is closed.
    pub(super) fn push(&self, message: Message<'_>) -> bool {
        let mut state = self.state.lock();
        if !state.is_closed {
            message.encode(&mut state.bytes);
        }
        !state.is_closed
    }

    pub(super) fn send(&self, message: Message<'_>) {
        self.push(message);
        self.wake();
    }

    /// Sends a message that nobody has asked for, so that nothing slows its source down.
    pub(super) fn notify(&self, message: Message<'_>) {
        let mut state = self.state.lock();
        if state.is_closed {
            return;
        }
        if state.notification_bytes <= MAX_NOTIFICATION_BYTES {
            let before = state.bytes.len();
            message.encode(&mut state.bytes);
            state.notification_bytes += state.bytes.len() - before;
        } else {
            state.has_overflowed = true;
        }
        drop(state);
        self.wake();
    }

    pub(super) fn wake(&self) {
        (self.wake)();
    }

    pub(super) fn len(&self) -> usize {
        self.state.lock().bytes.len()
    }

    /// Replaces the contents of `buffer` by everything that waits.
    pub(super) fn take(&self, buffer: &mut Vec<u8>) {
        buffer.clear();
        buffer.shrink_to(KEPT_BYTES);
        let mut state = self.state.lock();
        std::mem::swap(&mut state.bytes, buffer);
        state.notification_bytes = 0;
        if std::mem::take(&mut state.has_overflowed) {
            Message::Overflow {}.encode(buffer);
        }
    }

    pub(super) fn close(&self) {
        *self.state.lock() = State { is_closed: true, ..State::default() };
        self.wake();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }
}
