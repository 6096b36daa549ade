//! A connection's send buffer, to which any thread may append.
//!
//! Commands and replies are bounded per client, by its one round and the leader's window.

use std::sync::{Arc, Weak};

use ferric_commands::notifications::Post;
use ferric_runtime::sync::{Mutex, MutexGuard};

use super::Wake;
use super::fence::{FenceWaiter, Fences};
use super::wire::{Added, KEPT_BYTES, Message};
use crate::uncommitted::{Commit, HeldQueue, Hold, Holder};

/// Notifications are dropped while more than this many bytes of them are queued.
const MAX_NOTIFICATION_BYTES: usize = 128 << 20;
/// The next message waits for at most this many other links. Those that have ended go first.
const MAX_REQUIRED_LINKS: usize = 256;

pub struct Outbox {
    state: Mutex<State>,
    wake: Wake,
    /// Of a trunk: the outboxes of the link's further lanes. Locked before any `state`.
    lanes: Mutex<Vec<Weak<Outbox>>>,
    pub fences: Fences,
    pub fence_waiter: FenceWaiter,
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
    /// The ID that the peer has given this link, or 0 if it takes no marks.
    link: u64,
    /// The number of the last published message.
    published: u64,
    /// The peer's other links that the next message has to follow, each with a count of messages.
    required: Vec<(u64, u64)>,
}

impl State {
    fn release(&mut self, commit: Commit, fences: &Fences) {
        let before = self.held.len();
        while let Some((message, is_to_be_sent)) = self.held.pop(commit) {
            self.held_bytes -= message.len();
            if is_to_be_sent {
                self.bytes.extend_from_slice(&message);
                self.notification_bytes += message.len();
            }
        }
        if self.held.len() < before {
            fences.note_queue(!self.held.is_empty());
        }
    }

    /// Adds a notification, unless too many are queued.
    fn add(&mut self, message: Message<'_>) {
        if self.is_full() {
            self.has_overflowed = true;
        } else if !self.is_closed {
            let before = self.bytes.len();
            message.encode(&mut self.bytes);
            self.notification_bytes += self.bytes.len() - before;
        }
    }

    /// Like `add`, but keeps the message in order with those that wait for a commit. Returns the
    /// hold if the outbox has to register with it.
    fn add_after<'h>(&mut self, message: Message<'_>, hold: Option<Hold<'h>>) -> Option<Hold<'h>> {
        if hold.is_none() && self.held.is_empty() || self.is_closed || self.is_full() {
            self.add(message);
            return None;
        }
        let mut encoded = Vec::new();
        message.encode(&mut encoded);
        self.held_bytes += encoded.len();
        let must_register = self.held.push(encoded, hold);
        hold.filter(|_| must_register)
    }

    fn is_full(&self) -> bool {
        self.notification_bytes + self.held_bytes > MAX_NOTIFICATION_BYTES
    }
}

impl Holder for Outbox {
    fn release_registered(&self, commit: Commit) -> bool {
        let mut state = self.state.lock();
        state.release(commit, &self.fences);
        let stays = state.held.stays_registered();
        drop(state);
        self.wake();
        stays
    }
}

impl Outbox {
    pub fn new(wake: Wake) -> Arc<Outbox> {
        Arc::new(Outbox {
            state: Mutex::default(),
            wake,
            lanes: Mutex::default(),
            fences: Fences::default(),
            fence_waiter: FenceWaiter::default(),
        })
    }

    /// Adds a further lane to this trunk, with which it is closed.
    pub fn add_lane(&self, lane: &Arc<Outbox>) {
        let mut lanes = self.lanes.lock();
        lanes.retain(|lane| lane.strong_count() > 0);
        lanes.push(Arc::downgrade(lane));
        if self.is_closed() {
            lane.close();
        }
    }

    pub fn has_lanes(&self) -> bool {
        !self.lanes.lock().is_empty()
    }

    /// Lets the lanes continue that await this fence from the peer.
    pub fn pass_fence(&self, number: u64) {
        self.fences.pass(number);
        for lane in self.lanes.lock().iter().filter_map(Weak::upgrade) {
            if lane.fence_waiter.take() {
                lane.wake();
            }
        }
    }

    /// Adds a message without waking the link's thread. False if the link is closed.
    pub fn push(&self, message: Message<'_>) -> bool {
        let mut state = self.state.lock();
        if !state.is_closed {
            message.encode(&mut state.bytes);
        }
        !state.is_closed
    }

    pub fn send(&self, message: Message<'_>) {
        self.push(message);
        self.wake();
    }

    /// Sends a message on a trunk, ahead of whatever any lane sends later.
    pub fn send_ordered(&self, message: Message<'_>) {
        self.push(message);
        self.fences.raise();
        self.wake();
    }

    /// Sends an unsolicited message. Its source gets no backpressure, so it may be dropped.
    pub(super) fn notify(&self, message: Message<'_>) {
        self.state.lock().add(message);
        self.fences.raise();
        self.wake();
    }

    /// Like `notify`, but keeps the message in order with those that wait for a commit.
    pub(super) fn notify_after(self: &Arc<Outbox>, message: Message<'_>, hold: Option<Hold<'_>>) {
        let mut state = self.state.lock();
        let unregistered = state.add_after(message, hold);
        self.finish_adding(state, unregistered);
    }

    /// Like `notify_after`, for a message to subscribers.
    pub(super) fn publish(self: &Arc<Outbox>, post: Post<'_>, hold: Option<Hold<'_>>) {
        let (Post { shard, is_event, channel, message }, mut state) = (post, self.state.lock());
        while let Some((link, count)) = state.required.pop() {
            state.add_after(Message::After { link, count }, None);
        }
        state.published += 1;
        let (number, is_event) = (Added(state.published), Added(is_event));
        let message = Message::Publish { shard, channel, message, number, is_event };
        let unregistered = state.add_after(message, hold);
        self.finish_adding(state, unregistered);
    }

    fn finish_adding(self: &Arc<Outbox>, state: MutexGuard<'_, State>, hold: Option<Hold<'_>>) {
        let has_output = state.held.is_empty() || state.has_overflowed;
        self.fences.note_queue(!state.held.is_empty());
        drop(state);
        if let Some(hold) = hold {
            hold.register(Arc::clone(self) as _);
        }
        if has_output {
            self.wake();
        }
    }

    /// Notes the ID that the peer has given this link.
    pub fn set_link(&self, link: u64) {
        self.state.lock().link = link;
    }

    /// The ID and the count for a mark of all that has been published, if the peer takes marks.
    pub(super) fn mark(&self) -> Option<(u64, u64)> {
        let state = self.state.lock();
        (state.link != 0).then_some((state.link, state.published))
    }

    /// Makes later messages follow the first `count` on another of the peer's links.
    pub(super) fn require(&self, link: u64, mut count: u64) {
        let mut state = self.state.lock();
        if state.link == 0 || state.link == link {
            return;
        }
        if let Some(at) = state.required.iter().rposition(|(other, _)| *other == link) {
            count = count.max(state.required.remove(at).1);
        } else if state.required.len() == MAX_REQUIRED_LINKS {
            state.required.remove(0);
        }
        state.required.push((link, count));
    }

    /// The number of the next published message, or 0 while earlier ones wait for a commit.
    pub fn next_number(&self) -> u64 {
        let state = self.state.lock();
        if state.held.is_empty() { state.published + 1 } else { 0 }
    }

    /// Puts the notifications that are committed ahead of the replies that follow.
    pub fn release(&self, commit: Commit) {
        self.state.lock().release(commit, &self.fences);
    }

    pub fn wake(&self) {
        (self.wake)();
    }

    pub fn len(&self) -> usize {
        self.state.lock().bytes.len()
    }

    /// Replaces the contents of `buffer` with all queued bytes.
    pub fn take(&self, buffer: &mut Vec<u8>) {
        buffer.clear();
        buffer.shrink_to(KEPT_BYTES);
        let mut state = self.state.lock();
        std::mem::swap(&mut state.bytes, buffer);
        state.notification_bytes = 0;
        if std::mem::take(&mut state.has_overflowed) {
            Message::Overflow {}.encode(buffer);
        }
    }

    pub fn close(&self) {
        *self.state.lock() = State { is_closed: true, ..State::default() };
        self.lanes.lock().iter().filter_map(Weak::upgrade).for_each(|lane| lane.close());
        self.wake();
    }

    pub fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }
}
