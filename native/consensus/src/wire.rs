//! The wire encoding of messages and frame chunks.
//!
//! A packet is a header of [`HEADER`] bytes and a body. The header gives the body's length, and
//! [`body_len`] rejects an excessive length before a buffer is allocated. A message is followed by
//! the chunks of the frames that it lists, in order. The sender's history rarely changes, so it has
//! a packet of its own, which applies to all later messages on the connection.

use std::collections::VecDeque;

use raft::eraftpb::{ConfChangeV2, Entry, EntryType, Message as RaftMessage, MessageType};
use thiserror::Error;

use crate::frame::{Change, Frame, FrameId};
use crate::history::History;
use crate::message::{Message, encode_location, frame_of};
use crate::replica_set::Trust;
use crate::storage::MAX_LISTED;

/// Bytes of the header: the body's length, a checksum of all that follows, version, kind and flags.
pub const HEADER: usize = 12;
/// The maximum number of a frame's bytes in one packet.
pub const MAX_CHUNK_BYTES: usize = 256 << 10;

/// The protocol version. Others are refused: nodes learn each other's versions before they connect.
const VERSION: u16 = 1;
/// The maximum length of a body: enough for a chunk with its position, or for a message that lists
/// the maximum number of frames.
const MAX_BODY: usize = 1 << 20;
/// The maximum length of a frame, in bytes.
const MAX_FRAME: u64 = 1 << 36;
/// The maximum bytes of the context that accompanies a heartbeat or gives a vote request's reason.
const MAX_CONTEXT: usize = 32;
/// The maximum bytes of a membership change: 256 members, and its context.
const MAX_CHANGE: usize = 2 + 256 * 9 + Change::MAX_CONTEXT;

const KIND_CHUNK: u8 = 0xff;
const KIND_HISTORY: u8 = 0xfe;

const REJECT: u8 = 1;
const LOSSY: u8 = 2;
const IMPAIRED: u8 = 4;
const CORRUPT: u8 = 8;
/// Release 0.2.0 ignores the following flags, and sends them as 0.
const HAS_LEASE: u8 = 16;
const NEEDS_SNAPSHOT: u8 = 32;
/// The two highest bits of the flags are an index into [`TRUSTS`].
const TRUST_SHIFT: u32 = 6;
const TRUSTS: [Trust; 4] = [Trust::Confirmed, Trust::Unconfirmed, Trust::Starting, Trust::Copied];

/// The message types that members exchange, indexed by their wire code. All others are local to a
/// node.
const KINDS: [MessageType; 11] = [
    MessageType::MsgAppend,
    MessageType::MsgAppendResponse,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
    MessageType::MsgRequestVote,
    MessageType::MsgRequestVoteResponse,
    MessageType::MsgTimeoutNow,
    MessageType::MsgReadIndex,
    MessageType::MsgReadIndexResp,
];

/// Why bytes are not a valid packet.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum Malformed {
    /// Another version of the protocol.
    #[error("peer uses protocol version {0}, expected {VERSION}")]
    Version(u16),
    /// Longer than any packet.
    #[error("invalid packet length: {0} bytes")]
    TooLong(u64),
    /// The packet was corrupted in transit.
    #[error("packet checksum mismatch")]
    Checksum,
    /// The packet's contents are invalid.
    #[error("malformed packet: {0}")]
    Invalid(&'static str),
}

/// The contents of one packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Packet<'a> {
    /// A message. The frames that it lists follow in chunks.
    Message(Box<Message>),
    /// A chunk of a frame.
    Chunk(Chunk<'a>),
    /// The [`Message::history`] of the messages that follow.
    History(History),
}

/// A chunk of a frame's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chunk<'a> {
    /// The frame that the chunk belongs to.
    pub frame: FrameId,
    /// The chunk's offset within the frame.
    pub offset: u64,
    /// The chunk's data; never empty.
    pub bytes: &'a [u8],
}

/// The length of the body that follows this header.
///
/// # Errors
/// The version differs, or the length exceeds the maximum.
pub fn body_len(header: &[u8; HEADER]) -> Result<usize, Malformed> {
    let mut fields = Fields(header);
    let (len, _, version) = (fields.u32()?, fields.u32()?, fields.u16()?);
    if version != VERSION {
        return Err(Malformed::Version(version));
    }
    if len as usize > MAX_BODY {
        return Err(Malformed::TooLong(u64::from(len)));
    }
    Ok(len as usize)
}

/// Decodes one packet: header and body.
///
/// # Errors
/// The bytes are not a valid packet.
pub fn decode(packet: &[u8]) -> Result<Packet<'_>, Malformed> {
    let (header, body) = packet.split_first_chunk().ok_or(Malformed::Invalid("truncated"))?;
    if body_len(header)? != body.len() {
        return Err(Malformed::Invalid("length mismatch"));
    }
    if Fields(&packet[4..]).u32()? != crc32c::crc32c(&packet[8..]) {
        return Err(Malformed::Checksum);
    }
    let [.., kind, flags] = *header;
    let mut fields = Fields(body);
    let read = if kind == KIND_CHUNK {
        Packet::Chunk(read_chunk(&mut fields)?)
    } else if kind == KIND_HISTORY {
        let history = History::decode(std::mem::take(&mut fields.0));
        Packet::History(history.ok_or(Malformed::Invalid("invalid history"))?)
    } else {
        let kind = KINDS.get(usize::from(kind)).ok_or(Malformed::Invalid("unknown kind"))?;
        Packet::Message(Box::new(read_message(&mut fields, *kind, flags)?))
    };
    if !fields.0.is_empty() {
        return Err(Malformed::Invalid("trailing bytes"));
    }
    Ok(read)
}

/// Encodes a message as a packet.
#[must_use]
pub fn encode(message: &Message) -> Vec<u8> {
    let mut out = Vec::new();
    push(&mut out, message);
    out
}

/// Appends a history to `out` as a packet. Release 0.2.0 refuses that packet.
pub fn push_history(out: &mut Vec<u8>, history: &History) {
    let at = out.len();
    start(out, KIND_HISTORY, 0);
    out.extend_from_slice(&history.encode());
    finish(&mut out[at..]);
}

/// Appends a message to `out` as a packet, without its history.
pub fn push(out: &mut Vec<u8>, message: &Message) {
    let at = out.len();
    let raft = &message.raft;
    let kind = KINDS.iter().position(|kind| *kind == raft.msg_type);
    debug_assert!(kind.is_some(), "{:?} is a local message type", raft.msg_type);
    let flag = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
    let trust = TRUSTS.iter().position(|trust| *trust == message.trust).unwrap_or_default();
    let flags = flag(raft.reject, REJECT)
        | flag(message.lossy, LOSSY)
        | flag(message.impaired, IMPAIRED)
        | flag(message.corrupt, CORRUPT)
        | flag(message.has_lease, HAS_LEASE)
        | flag(message.needs_snapshot, NEEDS_SNAPSHOT)
        | (trust as u8) << TRUST_SHIFT;
    start(out, kind.unwrap_or(KINDS.len()) as u8, flags);
    let numbers = [
        raft.to,
        raft.from,
        raft.term,
        raft.log_term,
        raft.index,
        raft.commit,
        raft.commit_term,
        raft.reject_hint,
        message.sent,
        message.last_contact,
        message.end,
    ];
    for number in numbers {
        out.extend_from_slice(&number.to_le_bytes());
    }
    push_bytes(out, &raft.context);
    out.extend_from_slice(&(raft.entries.len() as u16).to_le_bytes());
    for entry in &raft.entries {
        let frame = frame_of(entry);
        for number in [frame.id.term, frame.address, frame.len] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        push_bytes(out, &entry.data);
    }
    finish(&mut out[at..]);
}

/// The packets that carry a frame with these bytes.
pub fn chunks(frame: FrameId, bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    bytes.chunks(MAX_CHUNK_BYTES).enumerate().map(move |(number, chunk)| {
        let mut out = Vec::new();
        let fill = |out: &mut Vec<u8>| out.extend_from_slice(chunk);
        push_chunk(&mut out, frame, (number * MAX_CHUNK_BYTES) as u64, fill);
        out
    })
}

/// Appends one packet to `out`. `fill` appends the frame's bytes from `offset` on, at most
/// [`MAX_CHUNK_BYTES`] of them.
pub fn push_chunk<T>(
    out: &mut Vec<u8>,
    frame: FrameId,
    offset: u64,
    fill: impl FnOnce(&mut Vec<u8>) -> T,
) -> T {
    let at = out.len();
    start(out, KIND_CHUNK, 0);
    for number in [frame.number, frame.term, offset] {
        out.extend_from_slice(&number.to_le_bytes());
    }
    let filled = fill(out);
    finish(&mut out[at..]);
    filled
}

/// Tracks the chunks that are still expected after a message.
#[derive(Debug)]
pub struct ExpectedChunks {
    frames: VecDeque<Frame>,
    /// Bytes of the first frame that have arrived.
    offset: u64,
}

impl ExpectedChunks {
    /// Expects all frames that `message` lists.
    #[must_use]
    pub fn new(message: &Message) -> ExpectedChunks {
        ExpectedChunks { frames: message.frames().collect(), offset: 0 }
    }

    /// Whether all chunks have arrived.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    /// Records a received chunk, and returns the log address of its bytes.
    ///
    /// # Errors
    /// The chunk is not the next one expected.
    pub fn place(&mut self, chunk: &Chunk<'_>) -> Result<u64, Malformed> {
        let frame = self.frames.front().ok_or(Malformed::Invalid("fragment without a frame"))?;
        let end = self.offset + chunk.bytes.len() as u64;
        if chunk.frame != frame.id || chunk.offset != self.offset || end > frame.len {
            return Err(Malformed::Invalid("fragment out of order"));
        }
        let address = frame.address + self.offset;
        self.offset = end;
        if end == frame.len {
            self.frames.pop_front();
            self.offset = 0;
        }
        Ok(address)
    }
}

/// Appends a packet header, whose length and checksum `finish` fills in.
fn start(out: &mut Vec<u8>, kind: u8, flags: u8) {
    out.extend_from_slice(&[0; 8]);
    out.extend_from_slice(&VERSION.to_le_bytes());
    out.extend_from_slice(&[kind, flags]);
}

fn finish(out: &mut [u8]) {
    let len = (out.len() - HEADER) as u32;
    out[..4].copy_from_slice(&len.to_le_bytes());
    let crc = crc32c::crc32c(&out[8..]);
    out[4..8].copy_from_slice(&crc.to_le_bytes());
}

fn push_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&(bytes.len() as u16).to_le_bytes());
    out.extend_from_slice(bytes);
}

fn read_chunk<'a>(fields: &mut Fields<'a>) -> Result<Chunk<'a>, Malformed> {
    let frame = FrameId { number: fields.u64()?, term: fields.u64()? };
    let offset = fields.u64()?;
    let bytes = std::mem::take(&mut fields.0);
    if bytes.is_empty() || bytes.len() > MAX_CHUNK_BYTES {
        return Err(Malformed::Invalid("invalid fragment length"));
    }
    Ok(Chunk { frame, offset, bytes })
}

fn read_message(
    fields: &mut Fields<'_>,
    msg_type: MessageType,
    flags: u8,
) -> Result<Message, Malformed> {
    let mut raft = RaftMessage {
        msg_type,
        reject: flags & REJECT != 0,
        to: fields.u64()?,
        from: fields.u64()?,
        term: fields.u64()?,
        log_term: fields.u64()?,
        index: fields.u64()?,
        commit: fields.u64()?,
        commit_term: fields.u64()?,
        reject_hint: fields.u64()?,
        ..RaftMessage::default()
    };
    let (sent, last_contact, end) = (fields.u64()?, fields.u64()?, fields.u64()?);
    raft.context = fields.bytes(MAX_CONTEXT)?.to_vec();
    let count = usize::from(fields.u16()?);
    if count > 2 * MAX_LISTED || count > 0 && msg_type != MessageType::MsgAppend {
        return Err(Malformed::Invalid("too many frames"));
    }
    if raft.index > u64::MAX / 2 {
        return Err(Malformed::Invalid("invalid frame number"));
    }
    let first = raft.index + 1;
    let entries = (first..first + count as u64).map(|number| read_entry(fields, number));
    raft.entries = entries.collect::<Result<_, _>>()?;
    Ok(Message {
        raft,
        sent,
        last_contact,
        end,
        lossy: flags & LOSSY != 0,
        impaired: flags & IMPAIRED != 0,
        corrupt: flags & CORRUPT != 0,
        trust: TRUSTS[usize::from(flags >> TRUST_SHIFT)],
        has_lease: flags & HAS_LEASE != 0,
        needs_snapshot: flags & NEEDS_SNAPSHOT != 0,
        history: None,
    })
}

fn read_entry(fields: &mut Fields<'_>, index: u64) -> Result<Entry, Malformed> {
    let (term, address, len) = (fields.u64()?, fields.u64()?, fields.u64()?);
    if len == 0 || len > MAX_FRAME || address > u64::MAX / 2 {
        return Err(Malformed::Invalid("invalid frame address"));
    }
    let data = fields.bytes(MAX_CHANGE)?.to_vec();
    let mut entry_type = EntryType::EntryNormal;
    if !data.is_empty() {
        entry_type = EntryType::EntryConfChangeV2;
        protobuf::Message::merge_from_bytes(&mut ConfChangeV2::default(), &data)
            .map_err(|_| Malformed::Invalid("invalid membership change"))?;
    }
    Ok(Entry { entry_type, term, index, data, context: encode_location(address, len) })
}

/// Bytes that have not been read yet.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], Malformed> {
        let (taken, rest) = self.0.split_at_checked(len).ok_or(Malformed::Invalid("truncated"))?;
        self.0 = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        self.take(N)?.try_into().map_err(|_| Malformed::Invalid("truncated"))
    }

    fn u16(&mut self) -> Result<u16, Malformed> {
        self.array().map(u16::from_le_bytes)
    }

    fn u32(&mut self) -> Result<u32, Malformed> {
        self.array().map(u32::from_le_bytes)
    }

    fn u64(&mut self) -> Result<u64, Malformed> {
        self.array().map(u64::from_le_bytes)
    }

    fn bytes(&mut self, max_len: usize) -> Result<&'a [u8], Malformed> {
        let len = usize::from(self.u16()?);
        if len > max_len {
            return Err(Malformed::Invalid("field too long"));
        }
        self.take(len)
    }
}

#[cfg(test)]
mod tests;
