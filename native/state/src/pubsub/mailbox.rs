//! The queue of messages for one client.
//!
//! Publishers add messages, and the client's own calls take them. So they are ordered with its
//! replies, and none follows the reply to the UNSUBSCRIBE that ended the subscription.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use ferric_engine::Lsn;
use ferric_resp::{Encoder, Protocol};
use ferric_runtime::sync::Mutex;
use smallvec::SmallVec;

use crate::clients::output_limits::OutputLimit;
use crate::uncommitted::{Commit, HeldQueue, Hold};

/// Approximate memory that a message takes beyond its bytes: its queue entry.
const OVERHEAD_BYTES: usize = size_of::<Arc<[u8]>>();
/// Short messages are packed into chunks of this many bytes, exceeded by at most one message.
const CHUNK_BYTES: usize = 16 << 10;
/// A chunk without spare capacity grows by this multiple of its length.
const GROWTH_FACTOR: usize = 7;
/// An empty queue keeps the capacity for this many chunks.
const MAX_KEPT_CHUNKS: usize = 512;
/// A client that shares long messages copies those below this length.
const MIN_LONG_BYTES: usize = 16 << 10;
/// It takes about this much of them at a time, because short messages are far larger as terms.
const MAX_SHORT_BATCH_BYTES: usize = 1 << 10;

/// An event for a client's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MailEvent {
    /// The mailbox is no longer empty: the client's next call takes the messages.
    Arrived,
    /// The client has exceeded its output limit and is disconnected: it executes nothing more.
    Overflow,
    /// The connection must be closed for another reason.
    Dismissed,
}

/// Notifies a client's process, on the publisher's thread. Called while locks are held, so it must
/// not block.
pub type MailCallback = Box<dyn Fn(MailEvent) + Send + Sync>;

/// The messages to one client, in order.
#[derive(Default)]
pub struct Mailbox {
    state: Mutex<State>,
    /// Memory of the queued messages, in bytes.
    bytes: AtomicUsize,
    callback: OnceLock<MailCallback>,
}

#[derive(Default)]
struct State {
    chunks: VecDeque<Chunk>,
    /// The number of messages in the chunks.
    len: usize,
    /// Later messages, which wait for a commit.
    held: HeldQueue<Arc<[u8]>>,
    /// The client's process has been notified of the messages.
    is_notified: bool,
    /// When the size rose above the soft limit, in milliseconds of the steady clock.
    over_since_ms: Option<u64>,
    /// The client is being disconnected.
    closed: bool,
}

/// Consecutive messages, encoded for RESP2; RESP3 differs in the first byte of an array.
enum Chunk {
    /// A count and that many messages of up to 256 bytes, each after a byte with its length minus
    /// one.
    Short(u32, Vec<u8>),
    /// One message that several clients share.
    Shared(Arc<[u8]>),
}

impl Chunk {
    fn len(&self) -> usize {
        match self {
            Chunk::Short(count, _) => *count as usize,
            Chunk::Shared(_) => 1,
        }
    }

    fn is_long(&self) -> bool {
        matches!(self, Chunk::Shared(message) if message.len() >= MIN_LONG_BYTES)
    }

    /// The memory that counts toward the output limit.
    fn size(&self) -> usize {
        match self {
            Chunk::Short(count, bytes) => bytes.len() + *count as usize * (OVERHEAD_BYTES - 1),
            Chunk::Shared(message) => message.len() + OVERHEAD_BYTES,
        }
    }

    fn write(&self, reply: &mut Encoder) {
        let mut rest = match self {
            Chunk::Short(_, bytes) => bytes.as_slice(),
            Chunk::Shared(message) => return write(message, reply),
        };
        while let Some((&length, behind)) = rest.split_first() {
            let (message, more) = behind.split_at(usize::from(length) + 1);
            write(message, reply);
            rest = more;
        }
    }
}

fn write(message: &[u8], reply: &mut Encoder) {
    match message.strip_prefix(b"*") {
        Some(rest) if reply.protocol() == Protocol::Resp3 => {
            reply.raw(b">");
            reply.raw(rest);
        }
        _ => reply.raw(message),
    }
}

/// A message to be put into a mailbox.
pub trait Message {
    /// The message, encoded for RESP2.
    fn bytes(&self) -> &[u8];

    /// The same bytes in a buffer that several mailboxes can share.
    fn share(&self) -> Arc<[u8]>;

    /// Whether the message has few receivers, so that copying is cheaper than reference counting.
    fn prefers_copy(&self) -> bool;
}

impl Message for Arc<[u8]> {
    fn bytes(&self) -> &[u8] {
        self
    }

    fn share(&self) -> Arc<[u8]> {
        Arc::clone(self)
    }

    fn prefers_copy(&self) -> bool {
        false
    }
}

/// The result of adding a message.
#[derive(PartialEq, Eq)]
pub enum PutOutcome {
    Accepted,
    /// Accepted, and the queue has doubled to this many bytes. Those of all subscribers of a channel
    /// can do so for the same message.
    Doubled(usize),
    /// The message is held back, and the client has to [register](Hold::register).
    Held,
    /// The client has too many pending messages. They are dropped, and so are all later ones.
    Overflow,
}

impl State {
    fn push(&mut self, message: &impl Message) {
        self.len += 1;
        let bytes = message.bytes();
        let length = match u8::try_from(bytes.len().wrapping_sub(1)) {
            Ok(length) if message.prefers_copy() => length,
            _ => return self.chunks.push_back(Chunk::Shared(message.share())),
        };
        if !matches!(self.chunks.back(), Some(Chunk::Short(_, chunk)) if chunk.len() < CHUNK_BYTES)
        {
            self.chunks.push_back(Chunk::Short(0, Vec::with_capacity(bytes.len() + 1)));
        }
        let Some(Chunk::Short(count, chunk)) = self.chunks.back_mut() else { return };
        if chunk.capacity() < chunk.len() + bytes.len() + 1 {
            // Grow quickly: messages come either in large bursts or hardly at all.
            chunk.reserve((GROWTH_FACTOR * chunk.len()).min(CHUNK_BYTES));
        }
        *count += 1;
        chunk.push(length);
        chunk.extend_from_slice(bytes);
    }
}

impl Mailbox {
    /// Sets the callback for events; only the first call has an effect.
    pub fn set_callback(&self, callback: MailCallback) {
        let _ = self.callback.set(callback);
    }

    /// Memory of the queued messages, in bytes.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Acquire)
    }

    /// The number of queued messages, including held ones.
    pub fn len(&self) -> usize {
        let state = self.state.lock();
        state.len + state.held.len()
    }

    /// Adds a message.
    pub fn put(
        &self,
        message: &impl Message,
        hold: Option<Hold<'_>>,
        limit: OutputLimit,
        now_ms: impl Fn() -> u64,
    ) -> PutOutcome {
        let mut state = self.state.lock();
        if state.closed {
            return PutOutcome::Accepted;
        }
        let bytes = self.bytes() + message.bytes().len() + OVERHEAD_BYTES;
        // Read the clock only above the soft limit.
        let now_ms = if limit.is_over_soft(bytes) { now_ms() } else { 0 };
        state.over_since_ms =
            limit.is_over_soft(bytes).then(|| state.over_since_ms.unwrap_or(now_ms));
        if limit.is_exceeded(bytes, state.over_since_ms, now_ms) {
            *state = State { closed: true, ..State::default() };
            self.bytes.store(0, Ordering::Release);
            return PutOutcome::Overflow;
        }
        self.bytes.store(bytes, Ordering::Release);
        if hold.is_some() || !state.held.is_empty() {
            let must_register = state.held.push(message.share(), hold);
            return if must_register { PutOutcome::Held } else { PutOutcome::Accepted };
        }
        let capacity = state.chunks.capacity();
        state.push(message);
        let outcome = match state.chunks.capacity() {
            new if new > capacity.max(MAX_KEPT_CHUNKS) => {
                PutOutcome::Doubled(new * size_of::<Chunk>())
            }
            _ => PutOutcome::Accepted,
        };
        let notification = !std::mem::replace(&mut state.is_notified, true);
        drop(state);
        if notification {
            self.notify(MailEvent::Arrived);
        }
        outcome
    }

    /// Lets the client's own call take the messages that are committed.
    pub fn release(&self, commit: Commit) {
        self.move_released(&mut self.state.lock(), commit);
    }

    /// Releases all messages. Returns the position that the client's replies have to wait for,
    /// or 0.
    pub fn release_early(&self, commit: Commit) -> Lsn {
        let mut state = self.state.lock();
        let needed = state.held.anticipate(commit);
        self.move_released(&mut state, needed);
        if needed.lsn() > commit.lsn() { needed.lsn() } else { 0 }
    }

    /// See [`Holder`](crate::uncommitted::Holder).
    pub(crate) fn release_registered(&self, commit: Commit) -> bool {
        let mut state = self.state.lock();
        self.move_released(&mut state, commit);
        let stays = state.held.stays_registered();
        let must_notify = state.len > 0 && !std::mem::replace(&mut state.is_notified, true);
        drop(state);
        if must_notify {
            self.notify(MailEvent::Arrived);
        }
        stays
    }

    fn move_released(&self, state: &mut State, commit: Commit) {
        while let Some((message, is_to_be_sent)) = state.held.pop(commit) {
            if is_to_be_sent {
                state.push(&message);
            } else {
                self.bytes.fetch_sub(message.len() + OVERHEAD_BYTES, Ordering::AcqRel);
            }
        }
    }

    /// Whether the mailbox has been above the soft limit for too long.
    pub fn is_overdue(&self, limit: OutputLimit, now_ms: u64) -> bool {
        let bytes = self.bytes();
        limit.is_over_soft(bytes)
            && limit.is_exceeded(bytes, self.state.lock().over_since_ms, now_ms)
    }

    /// Notifies the client's process.
    pub fn notify(&self, notification: MailEvent) {
        if let Some(callback) = self.callback.get() {
            callback(notification);
        }
    }

    /// Writes messages to the client's replies, up to about `limit` bytes. Returns whether none are
    /// left.
    pub fn take(&self, reply: &mut Encoder, limit: usize) -> bool {
        if self.bytes() == 0 {
            return true;
        }
        let (chunks, all) = self.pop(limit, |_| true);
        chunks.iter().for_each(|chunk| chunk.write(reply));
        all
    }

    /// [`Mailbox::take`] of a few messages, which stops before a long one.
    pub fn take_short(&self, reply: &mut Encoder) -> bool {
        let (chunks, all) = self.pop(MAX_SHORT_BATCH_BYTES, |chunk| !chunk.is_long());
        chunks.iter().for_each(|chunk| chunk.write(reply));
        all
    }

    /// Removes the next message if it is long, without copying it. It is encoded for RESP2.
    pub fn take_long(&self) -> Option<Arc<[u8]>> {
        match self.pop(1, Chunk::is_long).0.pop()? {
            Chunk::Shared(message) => Some(message),
            Chunk::Short(..) => None,
        }
    }

    /// Removes messages of about `limit` bytes, up to the first chunk that is not wanted. Also
    /// returns whether none are left.
    fn pop(&self, limit: usize, is_wanted: impl Fn(&Chunk) -> bool) -> (SmallVec<Chunk, 1>, bool) {
        let mut state = self.state.lock();
        let (mut count, mut size) = (0, 0);
        while size < limit
            && let Some(chunk) = state.chunks.get(count).filter(|it| is_wanted(it))
        {
            size += chunk.size();
            count += 1;
        }
        let taken: SmallVec<Chunk, 1> = state.chunks.drain(..count).collect();
        state.len -= taken.iter().map(Chunk::len).sum::<usize>();
        self.bytes.store(self.bytes().saturating_sub(size), Ordering::Release);
        let all = state.chunks.is_empty();
        if all && state.chunks.capacity() > MAX_KEPT_CHUNKS {
            state.chunks = VecDeque::new();
        }
        // A caller that takes only some messages calls again without a notification.
        state.is_notified &= !all;
        (taken, all)
    }

    /// Drops all messages, and all later ones.
    pub fn close(&self) {
        let mut state = self.state.lock();
        *state = State { closed: true, ..State::default() };
        self.bytes.store(0, Ordering::Release);
    }

    /// Drops all messages.
    pub fn clear(&self) {
        let mut state = self.state.lock();
        state.chunks.clear();
        state.held.clear();
        state.len = 0;
        state.is_notified = false;
        self.bytes.store(0, Ordering::Release);
    }
}
