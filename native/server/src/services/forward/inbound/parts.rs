//! Sends large replies in parts, interleaved with the link's other messages.

use std::collections::VecDeque;
use std::sync::Arc;

use ferric_engine::account::{Account, Charge, Purpose};
use ferric_engine::history::LogPosition;

use crate::state::forward::wire::Message;

/// Maximum bytes of one reply that are sent ahead of another client's reply.
const PART_BYTES: usize = 128 << 10;

enum Unsent {
    /// The beginning of a reply, and how much of it has been sent.
    Parts { replies: Vec<u8>, sent: usize, _charge: Charge },
    /// An encoded message that has to follow those parts, and a place before its receipts.
    Message(Vec<u8>, LogPosition),
}

/// The streams that are in the middle of a large reply. Each has at most its window and one reply.
#[derive(Default)]
pub(super) struct LargeReplies {
    /// The peer supports [`Message::ReplyPart`].
    pub(super) is_enabled: bool,
    streams: VecDeque<(u64, VecDeque<Unsent>)>,
}

impl LargeReplies {
    pub(super) fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    /// A place before the receipts of all unsent replies.
    pub(super) fn unsettled_from(&self) -> Option<LogPosition> {
        let unsent = self.streams.iter().flat_map(|(_, queue)| queue);
        unsent
            .filter_map(|it| if let Unsent::Message(_, from) = it { Some(*from) } else { None })
            .min()
    }

    fn queue(&mut self, stream: u64) -> Option<&mut VecDeque<Unsent>> {
        self.streams.iter_mut().find(|(id, _)| *id == stream).map(|(_, queue)| queue)
    }

    /// Takes all but the last byte of large `replies`; that byte must stay in the reply message.
    pub(super) fn split(&mut self, stream: u64, replies: &mut Vec<u8>, account: &Arc<Account>) {
        if !self.is_enabled || replies.len() <= PART_BYTES {
            return;
        }
        let last = replies.split_off(replies.len() - 1);
        let mut charge = Charge::new(Purpose::Clients);
        charge.set(account, replies.len() as u64);
        let replies = std::mem::replace(replies, last);
        let parts = Unsent::Parts { replies, sent: 0, _charge: charge };
        match self.queue(stream) {
            Some(queue) => queue.push_back(parts),
            None => self.streams.push_back((stream, VecDeque::from([parts]))),
        }
    }

    /// Keeps a message behind its stream's unsent parts. False if there are none.
    pub(super) fn defer(&mut self, stream: u64, message: Message<'_>, from: LogPosition) -> bool {
        let Some(queue) = self.queue(stream) else { return false };
        let mut encoded = Vec::new();
        message.encode(&mut encoded);
        queue.push_back(Unsent::Message(encoded, from));
        true
    }

    /// Appends one part of the stream whose turn it is, and the messages that only waited for it.
    pub(super) fn send_next(&mut self, out: &mut Vec<u8>) {
        let Some((stream, mut queue)) = self.streams.pop_front() else { return };
        if let Some(Unsent::Parts { replies, sent, .. }) = queue.front_mut() {
            let end = replies.len().min(*sent + PART_BYTES);
            Message::ReplyPart { stream, bytes: &replies[*sent..end] }.encode(out);
            *sent = end;
            if end == replies.len() {
                queue.pop_front();
            }
        }
        while let Some(Unsent::Message(encoded, _)) = queue.front() {
            out.extend_from_slice(encoded);
            queue.pop_front();
        }
        if !queue.is_empty() {
            self.streams.push_back((stream, queue));
        }
    }
}
