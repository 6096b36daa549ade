//! The Raft messages that members exchange.

use raft::eraftpb::{Entry, Message as RaftMessage, MessageType};

use crate::frame::{Change, Frame, FrameId};
use crate::history::History;
use crate::replica_set::Trust;

/// The two highest bits of an encoded [`ClockReading`] are its verdict.
const VERDICT_SHIFT: u32 = 62;
const MAX_WALL_MS: u64 = (1 << VERDICT_SHIFT) - 1;

/// What a member knows about its own wall clock, from worst to best. The numbers are transmitted.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Wrong = 1,
    Unknown = 2,
    Right = 3,
}

/// The wall clock of a message's sender.
pub(crate) struct ClockReading {
    pub wall_ms: u64,
    pub verdict: Verdict,
}

/// A message between two members. [`crate::wire`] encodes it, and the frames that it lists follow
/// it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    pub(crate) raft: RaftMessage,
    /// The sender's clock when it was sent.
    pub(crate) sent: u64,
    /// The latest `sent` that the sender has received from the receiver as its leader in this term.
    /// Only responses to a leader need it, so other messages may have [`Message::clock`] here.
    pub(crate) last_contact: u64,
    /// The last frame of the sender's log.
    pub(crate) end: u64,
    /// The sender may have lost acknowledged frames after `end`.
    pub(crate) lossy: bool,
    /// The sender's disk is full, stalled or failed.
    pub(crate) impaired: bool,
    /// The sender's store has corrupt files.
    pub(crate) corrupt: bool,
    /// Whether the sender is known to have all frames that it has acknowledged.
    pub(crate) trust: Trust,
    /// The sender leads, and holds its lease.
    pub(crate) has_lease: bool,
    /// The sender takes no frames until it has installed a snapshot.
    pub(crate) needs_snapshot: bool,
    /// The terms of the sender's log. They travel in a packet of their own, and not from release
    /// 0.2.0 or earlier.
    pub history: Option<History>,
}

impl Message {
    /// The receiver's ID.
    #[must_use]
    pub fn to(&self) -> u64 {
        self.raft.to
    }

    /// The sender's ID.
    #[must_use]
    pub fn from(&self) -> u64 {
        self.raft.from
    }

    /// The number of the last frame in the sender's log.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Whether the sender's store has corrupt files. Older versions never say so.
    #[must_use]
    pub fn is_corrupt(&self) -> bool {
        self.corrupt
    }

    /// Whether it appends to the log. Appends must stay in order, even those without frames.
    #[must_use]
    pub fn is_append(&self) -> bool {
        self.raft.msg_type == MessageType::MsgAppend
    }

    /// Whether it is an append or a heartbeat, which a leader repeats if they are lost.
    #[must_use]
    pub fn is_from_leader(&self) -> bool {
        self.is_append() || self.raft.msg_type == MessageType::MsgHeartbeat
    }

    /// Whether it asks for a vote, which means that its sender has no leader.
    #[must_use]
    pub fn is_vote_request(&self) -> bool {
        matches!(self.raft.msg_type, MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
    }

    /// Whether it is a read index request or response. Release 1eb4713 knows neither.
    #[must_use]
    pub fn is_read_index(&self) -> bool {
        matches!(self.raft.msg_type, MessageType::MsgReadIndex | MessageType::MsgReadIndexResp)
    }

    /// In a response to the leader: for how many milliseconds the sender withholds its vote after
    /// each contact. Older versions send none.
    pub(crate) fn promise_ms(&self) -> Option<u64> {
        Some(self.raft.commit_term).filter(|ms| *ms != 0 && self.answers_leader())
    }

    /// The promise travels in a field that `raft` uses only for votes, so older versions ignore it.
    pub(crate) fn with_promise(mut self, ms: u64) -> Message {
        if self.answers_leader() {
            self.raft.commit_term = ms;
        }
        self
    }

    /// In a heartbeat or an election: the sender's wall clock. Release 0.4.0 ignores the field
    /// there, and sends 0 or a monotonic time, which has no verdict.
    pub(crate) fn clock(&self) -> Option<ClockReading> {
        let mut verdicts = [Verdict::Wrong, Verdict::Unknown, Verdict::Right].into_iter();
        let verdict = verdicts.find(|it| *it as u64 == self.last_contact >> VERDICT_SHIFT)?;
        Some(ClockReading { wall_ms: self.last_contact & MAX_WALL_MS, verdict })
    }

    /// Appends carry no clock, because they can be queued for seconds.
    pub(crate) fn with_clock(mut self, read: impl FnOnce() -> Option<ClockReading>) -> Message {
        if (self.is_of_election() || self.raft.msg_type == MessageType::MsgHeartbeat)
            && let Some(ClockReading { wall_ms, verdict }) = read()
        {
            self.last_contact = (verdict as u64) << VERDICT_SHIFT | wall_ms.min(MAX_WALL_MS);
        }
        self
    }

    pub(crate) fn is_of_election(&self) -> bool {
        use MessageType::{MsgRequestPreVoteResponse, MsgRequestVoteResponse};
        self.is_vote_request()
            || matches!(self.raft.msg_type, MsgRequestPreVoteResponse | MsgRequestVoteResponse)
    }

    fn answers_leader(&self) -> bool {
        let kind = self.raft.msg_type;
        matches!(kind, MessageType::MsgHeartbeatResponse | MessageType::MsgAppendResponse)
    }

    /// The frames that accompany the message.
    pub fn frames(&self) -> impl ExactSizeIterator<Item = Frame> {
        self.raft.entries.iter().map(frame_of)
    }

    /// The membership changes that its frames carry.
    pub fn changes(&self) -> impl Iterator<Item = (FrameId, Change)> {
        let entries = self.raft.entries.iter();
        entries.filter_map(|entry| Some((frame_of(entry).id, Change::decode(&entry.data)?)))
    }
}

/// Bytes of a frame's location (address and length) within an entry.
const LOCATION_BYTES: usize = 16;

/// Encodes a frame's address and length for an entry.
pub(crate) fn encode_location(address: u64, len: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(LOCATION_BYTES);
    bytes.extend_from_slice(&address.to_le_bytes());
    bytes.extend_from_slice(&len.to_le_bytes());
    bytes
}

/// The frame that an entry stands for. All entries here were made by [`encode_location`].
pub(crate) fn frame_of(entry: &Entry) -> Frame {
    let word = |at: usize| {
        let bytes = entry.context.get(at..at + 8).and_then(|bytes| bytes.try_into().ok());
        bytes.map_or(0, u64::from_le_bytes)
    };
    let id = FrameId { number: entry.index, term: entry.term };
    Frame { id, address: word(0), len: word(8) }
}
