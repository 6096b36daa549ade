//! A session's forwarding state, and its current round.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Flag};
pub(crate) use ferric_resp::scan::each_reply;
use ferric_resp::{Decoder, Encoder, Limits, Protocol};
use ferric_sharding::GroupId;

use super::has_effects;
use super::login::UnverifiedLogin;
use super::receipts::Receipts;
use super::router::Link;
use super::scatter::Scatter;
use super::slot::Slot;
use super::streams::{SeenLeader, Stream};
use crate::base::clock::steady_ms;
use crate::node::groups::place::Place;
use crate::node::session::{ReplyMode, Session};
use crate::state::blocked::Waiter;
use crate::state::clients::orphans::Footprint;
use crate::state::forward::wire::{Message, RemoteWatch};
use crate::state::transactions::Multi;

/// No further command joins a round of this many bytes.
pub(super) const MAX_ROUND_BYTES: usize = 2 << 20;

/// The purpose of a round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// Commands whose replies go to the client.
    #[default]
    Commands,
    /// No commands. A local reply waits until the leader has received everything sent before.
    Confirmation,
    /// The command stays in the input, and is dispatched again with the leader's [`Answer`].
    Question(Question),
}

/// A request to the leader that a command makes before it runs on this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Run the transaction.
    Transaction,
    /// Send the current users and, if there is an AUTH, the owner of its token.
    Login,
    /// Set the cluster-wide parameters.
    Parameters,
}

/// The leader's answer to a [`Question`].
pub struct Answer {
    pub question: Question,
    /// The index of the command that asked.
    pub index: usize,
    /// How many commands were sent, the commands, and their replies.
    pub count: usize,
    pub commands: Vec<u8>,
    pub replies: Vec<u8>,
    /// The name of the user after a login.
    pub user: Vec<u8>,
    /// The connection is to be closed after the command.
    pub is_revoked: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Idle,
    /// More commands may join.
    Open,
    Full,
    Sent,
}

#[derive(Default)]
pub(super) struct Round {
    pub phase: Phase,
    pub purpose: Purpose,
    /// The index of the command that asks a question.
    pub index: usize,
    pub bytes: Vec<u8>,
    /// The commands, each with where it ends in `bytes`.
    pub commands: Vec<(&'static CommandEntry, usize)>,
    /// With several groups, the place of each command. Empty if the round has one stream.
    pub places: Vec<Place>,
    /// Set once such a round has been sent.
    pub scatter: Option<Box<Scatter>>,
    /// How many of the commands are answered.
    pub answered: usize,
    /// Replies that are withheld from the client for now.
    pub kept: Vec<u8>,
    /// CLIENT REPLY has turned the replies off.
    pub is_silent: bool,
    /// CLIENT CACHING was called for the first command.
    pub is_chosen: bool,
    /// For how many of the commands [invalidations](crate::state::tracking::round) are repeated.
    pub repeated: usize,
    /// Set once the leader reports that the command waits. If it waits for a key, holds the command
    /// to send again.
    pub blocked: Option<Vec<u8>>,
    pub wait: Wait,
}

/// The wait state that a blocked command keeps when it is sent to another leader.
#[derive(Clone, Copy, Default)]
pub struct Wait {
    pub deadline_ms: Option<u64>,
    /// See [`crate::state::blocked::Ticket`]; 0 if it has not been blocked.
    pub since_us: u64,
}

impl Wait {
    pub fn of(waiter: &Waiter) -> Wait {
        Wait { deadline_ms: waiter.deadline_ms, since_us: waiter.ticket.since_us }
    }
}

impl Round {
    /// The encoding of one command.
    pub(super) fn bytes_of(&self, command: usize) -> &[u8] {
        let start = command.checked_sub(1).map_or(0, |before| self.commands[before].1);
        &self.bytes[start..self.commands[command].1]
    }

    /// Whether it has a command such as FLUSHALL.
    pub(super) fn may_rearrange(&self) -> bool {
        self.commands.iter().any(|(it, _)| it.has(Flag::Write) && it.command.keys.is_empty())
    }

    /// Whether an unanswered command is subject to CLIENT PAUSE WRITE.
    pub(super) fn writes_data(&self) -> bool {
        let mut unanswered = self.commands.iter().skip(self.answered);
        unanswered.any(|(entry, _)| entry.has(Flag::Write) || entry.has(Flag::MayReplicate))
    }

    /// Whether an unanswered command may have had an effect.
    pub(super) fn is_in_doubt(&self) -> bool {
        // A transaction runs at its end, whichever of its commands are answered.
        let first = if self.purpose == Purpose::Commands { self.answered } else { 0 };
        self.commands[first..].iter().any(|(entry, _)| has_effects(entry))
    }
}

/// A session's forwarding state.
#[derive(Default)]
pub struct Forward {
    /// On the leader: the session represents a client of another node.
    pub is_remote: bool,
    /// On the leader: set if the entry node has asked for receipts of the current round.
    pub receipts: Option<Box<Receipts>>,
    /// The number of the last round for which this node has asked.
    pub(super) last_number: AtomicU64,
    /// The session must run no more commands of its round.
    pub is_recalled: bool,
    /// The entry node relays streamed replies of the current round.
    pub takes_streams: bool,
    /// The rest of the input has not run, and is returned to the entry node.
    pub is_declined: bool,
    /// The store generation in which the session last ran a data command.
    pub generation: u64,
    /// The epoch of the group that the current round is for.
    pub epoch: u64,
    /// On the leader: the client's commands without keys are meant for this group alone.
    pub is_per_group: bool,
    pub(super) own_leader: SeenLeader,
    pub(super) other_leaders: BTreeMap<GroupId, SeenLeader>,
    /// A leader has failed since the session wrote, which its next WAIT must report.
    pub may_have_lost_writes: bool,
    /// Set if the session logged in without the leader.
    pub unverified: Option<UnverifiedLogin>,
    pub watch: RemoteWatch,
    /// The first watched key, and the slot of the stream that watches it.
    pub watched_key: Option<Box<[u8]>>,
    pub(super) watching_stream: Option<Arc<Slot>>,
    /// Signals when to check for a leader again.
    pub held: Option<Arc<Slot>>,
    /// A protocol error follows the round's commands.
    pub is_malformed: bool,
    /// Commands that have not run, and come before the session's input.
    pub again: Vec<u8>,
    /// The commands of the last call, if they only read and their replies await the log.
    pub reads: Option<Vec<u8>>,
    /// A CLIENT UNBLOCK for the command in `again`.
    pub(super) unblock: Option<bool>,
    pub(super) stream: Option<Stream>,
    /// Idle streams to the leaders of other groups.
    pub(super) parked: Vec<Stream>,
    /// The client tracks the keys that this round's scripts read. Set on both nodes.
    pub tracks_scripts: bool,
    /// The index of the event loop that serves the client.
    pub(super) event_loop: usize,
    /// The lane that the client has last used on each link. Its next stream begins there, so that it
    /// cannot overtake the end of the previous one.
    pub(super) last_lanes: Vec<(Weak<Link>, usize)>,
    pub(super) round: Round,
}

impl Forward {
    /// Whether a round has begun in this call, so that nothing else may be answered in it.
    #[inline]
    pub(crate) fn is_collecting(&self) -> bool {
        matches!(self.round.phase, Phase::Open | Phase::Full)
    }

    /// Whether another command, with or without a reply, may join that round.
    pub(crate) fn has_space(&self, mode: ReplyMode) -> bool {
        self.round.phase == Phase::Open && self.round.is_silent == (mode != ReplyMode::On)
    }

    /// Whether the last command that has joined the round may write.
    pub(crate) fn ends_with_write(&self) -> bool {
        self.round.commands.last().is_some_and(|(entry, _)| has_effects(entry))
    }

    /// Whether a command that has been sent may have had an effect.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.round.phase == Phase::Sent && self.round.is_in_doubt()
    }

    /// The slot that wakes the session, if it waits for another node.
    pub(crate) fn awaited(&self) -> Option<&Arc<Slot>> {
        let is_sent = self.round.phase == Phase::Sent && self.round.scatter.is_none();
        let stream = self.stream.as_ref().filter(|_| is_sent);
        self.held.as_ref().or(stream.map(|stream| &stream.slot))
    }

    /// Ends the wait for a key on another node, as a timeout does.
    pub(crate) fn cancel_wait(&self) {
        if let Some(stream) = &self.stream
            && !stream.link.unblock(stream.id, false)
        {
            // The round may be in doubt.
            stream.slot.note_unblock(false);
        }
    }

    /// Asks the leader to kill the script that an embedded caller no longer wants to wait for.
    pub fn cancel_script(&self) {
        if let Some(stream) = &self.stream {
            let message = Message::Unblock { stream: stream.id, with_error: false };
            stream.link.outbox.send_ordered(message);
        }
    }

    /// Notes that the session ends because this node cannot tell whether its writes are committed.
    pub fn note_doubt(&mut self) {
        self.receipts.iter_mut().for_each(|receipts| receipts.is_in_doubt = true);
    }

    /// Adds a command to the round that has begun.
    pub fn add(&mut self, entry: &'static CommandEntry, args: Args<'_>) {
        let round = &mut self.round;
        encode(&mut round.bytes, args);
        round.commands.push((entry, round.bytes.len()));
        if round.bytes.len() >= MAX_ROUND_BYTES {
            round.phase = Phase::Full;
        }
    }

    /// Notes the place of a command, so that the round is divided among the groups.
    pub(crate) fn scatter(&mut self, place: Place) {
        self.round.places.push(place);
    }

    /// The places of the round's commands.
    pub(crate) fn places(&self) -> &[Place] {
        &self.round.places
    }

    /// Lets the round go to the current stream, because all of its commands are for that group.
    pub(crate) fn gather(&mut self) {
        self.round.places.clear();
    }

    /// Closes the round to further commands.
    pub fn seal(&mut self) {
        self.round.phase = Phase::Full;
    }

    /// Keeps the reply that a [`Purpose::Confirmation`] delays.
    pub fn keep(&mut self, reply: &[u8]) {
        self.round.kept.extend_from_slice(reply);
    }
}

impl Session {
    /// The keys of the writes that have arrived and have not finished. `None` before a login.
    pub fn footprint(&self) -> Option<Footprint> {
        let mut keys = self.is_authenticated().then(Footprint::default)?;
        for (entry, args) in self.multi().into_iter().flat_map(Multi::queue) {
            keys.add_write(entry, &args);
        }
        keys.add_input(&self.forward.round.bytes);
        // Only the commands above have been admitted.
        keys.restrict_to(self.account());
        keys.add_input(&self.forward.again);
        keys.add_input(self.input.decoder.pending());
        Some(keys)
    }

    /// Whether its commands have been sent to other nodes, and are not all answered.
    pub fn awaits_round(&self) -> bool {
        self.forward.round.phase == Phase::Sent
    }

    /// Begins a round on the stream, for the command that is being dispatched.
    pub fn begin_round(&mut self, purpose: Purpose, entry: &CommandEntry) {
        self.forward.tracks_scripts = false;
        let tracking = self.client().tracking();
        if tracking.is_on() && tracking.redirect() == 0 && self.protocol() == Protocol::Resp3 {
            tracking.round.begin();
        }
        let is_chosen = tracking.is_chosen();
        let round = &mut self.forward.round;
        round.phase = if purpose == Purpose::Commands { Phase::Open } else { Phase::Full };
        (round.purpose, round.index, round.is_chosen) = (purpose, entry.index, is_chosen);
        round.is_silent = self.reply_mode != ReplyMode::On;
        round.wait =
            Wait { deadline_ms: self.running.deadline_ms, since_us: self.running.since_us };
    }

    /// Whether messages must wait for a reply that has yet to be written: the rest of a streamed
    /// one, the confirmation of a subscription, or that of a transaction which the leader has run.
    pub(crate) fn holds_mail(&self) -> bool {
        let round = &self.forward.round;
        let is_pending =
            round.phase != Phase::Idle && round.blocked.as_ref().is_none_or(Vec::is_empty);
        self.running.answer.is_some()
            || self.client().is_streaming()
            || is_pending && round.purpose == Purpose::Confirmation
    }

    /// Requeues commands that did not run.
    pub(super) fn return_to_input(&mut self, commands: Vec<u8>, is_silent: bool, wait: Wait) {
        self.command_done();
        (self.running.deadline_ms, self.running.since_us) = (wait.deadline_ms, wait.since_us);
        if is_silent && self.reply_mode == ReplyMode::On {
            self.reply_mode = ReplyMode::Skip;
        }
        self.forward.again = commands;
    }

    /// Puts the requeued commands in front of the input.
    pub(crate) fn requeue(&mut self, limits: &Limits) {
        if self.forward.again.is_empty() {
            return;
        }
        let mut input = std::mem::take(&mut self.forward.again);
        input.extend_from_slice(std::mem::take(&mut self.input.decoder).pending());
        if self.forward.is_malformed {
            // The decoder has dropped the malformed input that must still end the connection.
            input.extend_from_slice(b"*?\r\n");
        }
        drop(self.input.decoder.feed(&input, limits));
    }
}

/// Appends a command as clients send it.
pub fn encode(out: &mut Vec<u8>, args: Args<'_>) {
    let mut encoder = Encoder::with_buffer(std::mem::take(out), Protocol::Resp2);
    encoder.array(args.len());
    args.iter().for_each(|arg| encoder.bulk(arg));
    *out = encoder.into_inner();
}

/// Calls `visit` with the arguments of the first command in the output of [`encode`].
pub(crate) fn with_first<T>(bytes: &[u8], visit: impl FnOnce(Args<'_>) -> T) -> T {
    let limits = Limits { max_bulk: usize::MAX, max_query: usize::MAX, ..Limits::authenticated() };
    let mut decoder = Decoder::new();
    let mut feed = decoder.feed(bytes, &limits);
    feed.next();
    let visited = visit(&feed.args().iter().collect::<Vec<_>>());
    feed.discard();
    visited
}

/// A deadline as it is sent: the time that is left, or 0 for none.
pub fn time_until(deadline_ms: Option<u64>) -> u64 {
    deadline_ms.map_or(0, |end| end.saturating_sub(steady_ms()).max(1))
}

/// The inverse of `time_until`.
pub fn deadline_after(timeout_ms: u64) -> Option<u64> {
    (timeout_ms > 0).then(|| steady_ms().saturating_add(timeout_ms))
}

impl Answer {
    /// The reply to EXEC. Each command before it has been answered by one line.
    pub fn exec_reply(&self) -> &[u8] {
        let mut rest = &self.replies[..];
        for _ in 1..self.count {
            rest = memchr::memchr(b'\n', rest).map_or(rest, |end| &rest[end + 1..]);
        }
        rest
    }

    /// The reply to EXEC if the leader has refused one of the transaction's commands. The client
    /// saw QUEUED for all of them, so the reply names the cause, as for a refusal of EXEC itself.
    pub(crate) fn exec_refusal(&self) -> Option<Vec<u8>> {
        let queued = &self.replies[..self.replies.len() - self.exec_reply().len()];
        let mut lines = queued.split_inclusive(|byte| *byte == b'\n');
        let cause = lines.find_map(|line| line.strip_prefix(b"-"))?;
        Some([b"-EXECABORT Transaction discarded because of: ", cause].concat())
    }

    /// If the leader was asked about this token: the name of its user, if it is valid.
    pub fn holder_of(&self, token: &[u8]) -> Option<Option<&[u8]>> {
        let is_asked = self.question == Question::Login
            && self.count > 0
            && with_first(&self.commands, |args| args.last() == Some(&token));
        is_asked.then(|| self.replies.starts_with(b"+").then_some(&self.user[..]))
    }
}

/// The contents of a reply that is a bulk string.
pub fn bulk_in(reply: &[u8]) -> Option<&[u8]> {
    let rest = reply.strip_prefix(b"$")?;
    rest[rest.iter().position(|byte| *byte == b'\n')? + 1..].strip_suffix(b"\r\n")
}

/// Splits an array, such as the reply to an EXEC, into its elements.
pub fn replies_in(exec_reply: &[u8]) -> impl Iterator<Item = &[u8]> {
    each_reply(memchr::memchr(b'\n', exec_reply).map_or(exec_reply, |at| &exec_reply[at + 1..]))
}
