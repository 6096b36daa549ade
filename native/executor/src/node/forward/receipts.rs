//! Receipts: the replies to a forwarded round, logged in the frames of its writes.
//!
//! The first write of a call has the round's label, and a receipt follows the last one as a note of
//! the engine. It has the label, and the replies up to that write with their offset in the round.
//! So any later leader can tell from its log which commands have taken effect, and how they were
//! answered; see [`super::doubts`]. A label that no receipt follows leaves that unknown.
//!
//! Receipts are no keys, and need no deletion. Compaction drops them, and is kept from doing so
//! only until the entry node has confirmed their replies.

use ferric_commands::table::{CommandEntry, Flag, Trait};
use ferric_engine::{Access, Label};
use ferric_fields::{Reader, Writer};
use ferric_runtime::random::HashMap;

use super::has_effects;

/// A read that precedes a write cannot be repeated after it, so its reply is logged too. Beyond
/// this many bytes, the write waits until the entry node has those replies instead.
const MAX_EARLIER_BYTES: usize = 32 << 10;
/// A write with a longer reply gets no receipt.
const MAX_REPLY_BYTES: usize = 1 << 20;
/// How much of the log is kept and searched for receipts.
pub const MAX_LOG_BYTES: u64 = 1 << 30;
/// The replies that one search returns.
const MAX_FOUND_BYTES: usize = 256 << 20;

/// The label of a round: its link's token, its stream and its number.
pub fn label_of(token: u64, stream: u64, number: u64) -> Label {
    let fields = [token, stream, number].map(u64::to_le_bytes);
    std::array::from_fn(|at| fields.as_flattened()[at])
}

/// Whether a command without a receipt can be sent again. Others have effects outside the log.
pub(super) fn is_recoverable(entry: &CommandEntry) -> bool {
    entry.command.handler.is_some()
        || !has_effects(entry)
        || entry.is(Trait::RunsScript)
        || entry.has(Flag::Pubsub)
        || entry.has(Flag::Write) && !entry.has(Flag::Admin) && !entry.is(Trait::WritesElsewhere)
}

/// Logs replies that begin at this offset in their round. False if that is impossible.
pub(crate) fn append(access: &mut Access<'_>, label: &Label, offset: u64, replies: &[u8]) -> bool {
    let mut head = [0; size_of::<Label>() + size_of::<u64>()];
    head[..label.len()].copy_from_slice(label);
    head[label.len()..].copy_from_slice(&offset.to_le_bytes());
    replies.len() <= MAX_EARLIER_BYTES + MAX_REPLY_BYTES && access.append_note([&head, replies])
}

/// On the leader: how far a round's replies are in its receipts.
#[derive(Default)]
pub struct Receipts {
    pub label: Label,
    /// The round must not run in any other. A leader in between may have said that it has not run.
    pub leadership: u64,
    /// Bytes of replies that have been sent, and so precede those in the session's output.
    sent: u64,
    /// Bytes of replies that are in receipts, or have been confirmed.
    covered: u64,
    /// The replies that have been sent and are not covered, unless they are too long to be logged.
    earlier: Vec<u8>,
    /// The next command waits until the entry node has confirmed the replies so far.
    pub wants_confirmation: bool,
    /// The last label has got no receipt.
    pub is_incomplete: bool,
    /// The session has ended because this node cannot tell whether its writes are committed.
    pub is_in_doubt: bool,
    /// In a call: the latest command that may write.
    pub(crate) writer: Writing,
}

/// A command that may write.
#[derive(Clone, Copy, Default)]
pub(crate) struct Writing {
    /// Where its reply begins in the output, and where it ends once another command has begun.
    pub start: usize,
    pub end: Option<usize>,
    /// It writes once, and has no other effect.
    pub is_simple: bool,
}

impl Receipts {
    pub fn new(label: Label, leadership: u64) -> Receipts {
        Receipts { label, leadership, ..Receipts::default() }
    }

    /// Whether a write's receipt has room for the uncovered replies, with so many in the output.
    pub(crate) fn has_room(&self, output_len: usize) -> bool {
        self.sent + output_len as u64 <= self.covered + MAX_EARLIER_BYTES as u64
    }

    fn uncovered<'o>(&self, output: &'o [u8]) -> &'o [u8] {
        output.get(self.covered.saturating_sub(self.sent) as usize..).unwrap_or_default()
    }

    /// Notes that the session's output is being sent, before the round has ended.
    pub fn note_sent(&mut self, output: &[u8]) {
        if self.has_room(output.len()) {
            self.earlier.extend_from_slice(self.uncovered(output));
        }
        self.sent += output.len() as u64;
    }

    /// Notes that the entry node has all replies that were sent.
    pub fn note_confirmed(&mut self) {
        self.covered = self.sent;
        self.earlier.clear();
        self.wants_confirmation = false;
    }

    /// Logs the uncovered replies, which end with `output`.
    pub(crate) fn write(&mut self, access: &mut Access<'_>, output: &[u8]) {
        let mut replies = self.uncovered(output);
        let joined;
        if !self.earlier.is_empty() {
            joined = [&self.earlier, replies].concat();
            replies = &joined;
        }
        self.is_incomplete = !append(access, &self.label, self.covered, replies);
        if !self.is_incomplete {
            self.covered += replies.len() as u64;
            self.earlier.clear();
        }
    }
}

/// A round that an entry node asks about.
#[derive(Clone, Copy)]
pub struct Sought {
    pub stream: u64,
    pub number: u64,
    /// Bytes of replies that the entry node has.
    pub received: u64,
}

impl Sought {
    pub(super) fn encode(rounds: &[Sought]) -> Vec<u8> {
        let mut out = Writer::default();
        out.list(rounds, |out, it| _ = out.number(it.stream).number(it.number).number(it.received));
        out.finish()
    }

    pub fn decode(bytes: &[u8]) -> Option<Vec<Sought>> {
        Reader(bytes).list(|input| {
            Some(Sought {
                stream: input.number()?,
                number: input.number()?,
                received: input.number()?,
            })
        })
    }
}

/// For each round of a link, the replies that its entry node lacks, up to the last command that
/// has taken effect. `None` where that is unknown.
///
/// # Errors
/// Those of `read_notes`, which visits the log's notes in order.
pub fn find<E>(
    token: u64,
    rounds: &[Sought],
    read_notes: impl FnOnce(&mut dyn FnMut(&[u8])) -> Result<(), E>,
) -> Result<Vec<Option<Vec<u8>>>, E> {
    let labels = rounds.iter().map(|round| label_of(token, round.stream, round.number));
    let places: HashMap<Label, usize> = labels.zip(0..).collect();
    let mut found = vec![(true, Vec::new()); rounds.len()];
    let mut room = MAX_FOUND_BYTES;
    read_notes(&mut |note| {
        let Some((label, receipt)) = note.split_first_chunk::<{ size_of::<Label>() }>() else {
            return;
        };
        let Some(&place) = places.get(label) else { return };
        let (is_known, replies) = &mut found[place];
        let end = rounds[place].received + replies.len() as u64;
        let more = receipt.split_first_chunk().and_then(|(offset, logged)| {
            let known = end.checked_sub(u64::from_le_bytes(*offset))?;
            let more = logged.get(known as usize..).unwrap_or_default();
            room = room.checked_sub(more.len())?;
            Some(more)
        });
        *is_known = more.is_some();
        replies.extend_from_slice(more.unwrap_or_default());
    })?;
    Ok(found.into_iter().map(|(is_known, replies)| is_known.then_some(replies)).collect())
}
