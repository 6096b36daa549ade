//! Holds a message back on its subscribers' node until those that [precede it](super::marks) have
//! arrived from other leaders.
//!
//! Each link has a queue, and so have the messages that this node publishes itself. A mark names
//! only messages that were published before it was made, so queues never wait for each other in a
//! circle. While nothing has been overtaken, all are empty and no message is copied.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};

use ferric_commands::notifications::Post;
use ferric_runtime::random::random_u64;
use ferric_runtime::sync::Mutex;

use crate::uncommitted::Position;

/// Messages are dropped while more than this many bytes of them wait.
const MAX_WAITING_BYTES: usize = 128 << 20;

/// A message for this node's subscribers.
#[derive(Clone, Copy)]
pub struct Delivery<'a> {
    pub post: Post<'a>,
    /// It comes from another group.
    pub is_foreign: bool,
    /// For one that this node has published: the writes whose commit it has to wait for.
    pub position: Option<Position>,
}

/// What happens on a link.
#[derive(Clone, Copy)]
pub enum Arrival<'a> {
    /// The message with this number, which is 0 if the peer's release does not count them.
    Message(Delivery<'a>, u64),
    /// The following messages wait for the first `count` of another link.
    After {
        link: u64,
        count: u64,
    },
    /// Those of the first so many messages that have not arrived never will.
    Settled(u64),
    /// The link has stopped delivering, and is not waited for until it continues.
    Stalled,
    Closed,
}

enum Waiting {
    Message(Box<Copied>),
    After { link: u64, count: u64 },
    Settled(u64),
}

struct Copied {
    /// The delivery, without its channel and message.
    delivery: Delivery<'static>,
    channel: Box<[u8]>,
    message: Box<[u8]>,
    number: u64,
}

impl Waiting {
    fn copy_of(Delivery { post, is_foreign, position }: Delivery<'_>, number: u64) -> Waiting {
        let empty = Post { shard: post.shard, is_event: post.is_event, channel: &[], message: &[] };
        let delivery = Delivery { post: empty, is_foreign, position };
        let (channel, message) = (post.channel.into(), post.message.into());
        Waiting::Message(Box::new(Copied { delivery, channel, message, number }))
    }

    fn bytes(&self) -> usize {
        let copied = match self {
            Waiting::Message(it) => size_of::<Copied>() + it.channel.len() + it.message.len(),
            Waiting::After { .. } | Waiting::Settled(_) => 0,
        };
        size_of::<Waiting>() + copied
    }
}

#[derive(Default)]
struct Source {
    link: u64,
    /// The messages up to this number have been delivered, or never will be.
    delivered: u64,
    queue: VecDeque<Waiting>,
    is_stalled: bool,
    is_closed: bool,
}

struct State {
    /// The first is this node itself, which gets its ID with the first link.
    sources: Vec<Source>,
    /// How many of its own messages this node has queued.
    own_count: u64,
    waiting_bytes: usize,
    has_overflowed: bool,
}

impl State {
    fn is_delivered(&self, link: u64, count: u64) -> bool {
        let source = self.sources.iter().find(|source| source.link == link);
        source.is_none_or(|it| it.delivered >= count || it.is_stalled && it.queue.is_empty())
    }

    /// Returns false if there is no room.
    fn enqueue(&mut self, source: usize, waiting: Waiting) -> bool {
        if self.waiting_bytes > MAX_WAITING_BYTES {
            self.has_overflowed = true;
            return false;
        }
        self.waiting_bytes += waiting.bytes();
        self.sources[source].queue.push_back(waiting);
        true
    }

    /// Removes the head of a queue, unless it still has to wait.
    fn dequeue(&mut self, source: usize) -> Option<Waiting> {
        if let Waiting::After { link, count } = *self.sources[source].queue.front()?
            && !self.is_delivered(link, count)
        {
            return None;
        }
        self.sources[source].queue.pop_front().inspect(|it| self.waiting_bytes -= it.bytes())
    }

    /// Empties a queue as far as possible. Returns whether it has removed anything.
    fn advance(&mut self, source: usize, deliver: &mut impl FnMut(Delivery<'_>)) -> bool {
        let before = self.waiting_bytes;
        while let Some(waiting) = self.dequeue(source) {
            match waiting {
                Waiting::Message(copied) => {
                    let (channel, message) = (&copied.channel[..], &copied.message[..]);
                    let post = Post { channel, message, ..copied.delivery.post };
                    deliver(Delivery { post, ..copied.delivery });
                    self.sources[source].delivered = copied.number;
                }
                Waiting::Settled(count) => self.sources[source].delivered = count,
                Waiting::After { .. } => {}
            }
        }
        self.waiting_bytes < before
    }

    fn advance_all(&mut self, deliver: &mut impl FnMut(Delivery<'_>)) {
        let mut has_advanced = true;
        while has_advanced && self.waiting_bytes > 0 {
            has_advanced = false;
            for source in 0..self.sources.len() {
                has_advanced |= self.advance(source, deliver);
            }
        }
        self.sources.retain(|source| !(source.is_closed && source.queue.is_empty()));
    }
}

/// The messages that wait for earlier ones.
pub struct Inbox {
    /// Held during delivery, so it is locked before any channel or mailbox.
    state: Mutex<State>,
    /// This node's own queue is not empty.
    holds_own: AtomicBool,
}

impl Default for Inbox {
    fn default() -> Inbox {
        let sources = vec![Source::default()];
        let state = State { sources, own_count: 0, waiting_bytes: 0, has_overflowed: false };
        Inbox { state: Mutex::new(state), holds_own: AtomicBool::new(false) }
    }
}

impl Inbox {
    /// Adds a link and returns its ID, which is never 0.
    pub fn open(&self) -> u64 {
        let (link, sources) = (random_u64().max(1), &mut self.state.lock().sources);
        if sources[0].link == 0 {
            sources[0].link = random_u64().max(1);
        }
        sources.push(Source { link, ..Source::default() });
        link
    }

    /// Handles an arrival, and calls `deliver` for all messages that are then due. Returns false if
    /// messages have been dropped since the last call, because too many were waiting.
    pub fn receive(
        &self,
        link: u64,
        arrival: Arrival<'_>,
        mut deliver: impl FnMut(Delivery<'_>),
    ) -> bool {
        let state = &mut *self.state.lock();
        let found = (1..state.sources.len()).find(|at| state.sources[*at].link == link);
        let Some(at) = found else { return true };
        let source = &mut state.sources[at];
        source.is_closed = matches!(arrival, Arrival::Closed);
        source.is_stalled = source.is_closed || matches!(arrival, Arrival::Stalled);
        match arrival {
            Arrival::Message(delivery, number) if source.queue.is_empty() => {
                deliver(delivery);
                source.delivered = number;
            }
            Arrival::Message(it, number) => _ = state.enqueue(at, Waiting::copy_of(it, number)),
            Arrival::After { link, count } if !state.is_delivered(link, count) => {
                state.enqueue(at, Waiting::After { link, count });
            }
            Arrival::Settled(count) => _ = state.enqueue(at, Waiting::Settled(count)),
            Arrival::After { .. } | Arrival::Stalled | Arrival::Closed => {}
        }
        state.advance_all(&mut deliver);
        self.holds_own.store(!state.sources[0].queue.is_empty(), Ordering::Release);
        !std::mem::take(&mut state.has_overflowed)
    }

    /// Makes this node's later messages wait for the first `count` of a link.
    pub(super) fn require(&self, link: u64, count: u64) {
        let mut state = self.state.lock();
        if link != state.sources[0].link
            && !state.is_delivered(link, count)
            && state.enqueue(0, Waiting::After { link, count })
        {
            self.holds_own.store(true, Ordering::Release);
        }
    }

    /// Whether a message that this node publishes may have to wait.
    #[inline]
    pub(crate) fn holds_own(&self) -> bool {
        self.holds_own.load(Ordering::Acquire)
    }

    /// Takes a message that this node publishes. False if it need not wait.
    pub(super) fn hold_own(&self, delivery: Delivery<'_>) -> bool {
        let mut state = self.state.lock();
        if state.sources[0].queue.is_empty() {
            return false;
        }
        let number = state.own_count + 1;
        if state.enqueue(0, Waiting::copy_of(delivery, number)) {
            state.own_count = number;
        }
        true
    }

    /// The ID and the count for a mark of the messages that [`Inbox::hold_own`] has taken.
    pub(super) fn own_mark(&self) -> (u64, u64) {
        let state = self.state.lock();
        (state.sources[0].link, state.own_count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_beyond_the_bound_are_dropped_and_reported_once() {
        let (inbox, large) = (Inbox::default(), vec![0; MAX_WAITING_BYTES]);
        let (slow, fast, mut lengths) = (inbox.open(), inbox.open(), Vec::new());
        let message = |message, number| {
            let post = Post { shard: false, is_event: false, channel: b"c", message };
            Arrival::Message(Delivery { post, is_foreign: true, position: None }, number)
        };
        let arrivals = [
            (fast, Arrival::After { link: slow, count: 1 }),
            (fast, message(&large[..], 1)),
            (fast, message(b"dropped", 2)),
            (slow, message(b"1", 1)),
        ];
        let is_complete = arrivals.map(|(link, arrival)| {
            inbox.receive(link, arrival, |delivery| lengths.push(delivery.post.message.len()))
        });
        assert_eq!(is_complete, [true, true, false, true]);
        assert_eq!(lengths, [1, MAX_WAITING_BYTES]);
    }
}
