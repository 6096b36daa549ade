//! A session's forwarding state: its stream to the leader, and its current round.

use std::sync::Arc;

use ferric_commands::Args;
use ferric_commands::table::CommandEntry;
use ferric_resp::{Decoder, Encoder, Limits, Protocol};

use super::has_effects;
use super::login::UnverifiedLogin;
use super::router::Link;
use super::slot::Slot;
use crate::base::clock::steady_ms;
use crate::node::server::Server;
use crate::node::session::{ReplyMode, Session};
use crate::state::acl::Account;
use crate::state::blocked::Waiter;
use crate::state::clients::Transport;
use crate::state::forward::wire::{Added, Message, RemoteWatch, Stage};

/// No further command joins a round of this many bytes.
const MAX_ROUND_BYTES: usize = 256 << 10;

/// The purpose of a round.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Purpose {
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
pub(crate) enum Question {
    /// Run the transaction.
    Transaction,
    /// Send the current users and, if there is an AUTH, the owner of its token.
    Login,
    /// Set the cluster-wide parameters.
    Parameters,
}

/// The leader's answer to a [`Question`].
pub(crate) struct Answer {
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
    /// How many of them are answered.
    pub answered: usize,
    /// Replies that are withheld from the client for now.
    pub kept: Vec<u8>,
    /// CLIENT REPLY has turned the replies off.
    pub is_silent: bool,
    /// CLIENT CACHING was called for the first command.
    pub is_chosen: bool,
    /// The client's tracking was on for the first command, and wanted its keys.
    pub is_tracked: bool,
    /// Set once the leader reports that the command waits. If it waits for a key, holds the command
    /// to send again.
    pub blocked: Option<Vec<u8>>,
    pub wait: Wait,
}

/// The wait state that a blocked command keeps when it is sent to another leader.
#[derive(Clone, Copy, Default)]
pub(crate) struct Wait {
    pub deadline_ms: Option<u64>,
    /// See [`crate::state::blocked::Ticket`]; 0 if it has not been blocked.
    pub since_us: u64,
}

impl Wait {
    pub(crate) fn of(waiter: &Waiter) -> Wait {
        Wait { deadline_ms: waiter.deadline_ms, since_us: waiter.ticket.since_us }
    }
}

impl Round {
    /// Whether an unanswered command may have had an effect.
    pub(super) fn is_in_doubt(&self) -> bool {
        // A transaction runs at its end, whichever of its commands are answered.
        let first = if self.purpose == Purpose::Commands { self.answered } else { 0 };
        self.commands[first..].iter().any(|(entry, _)| has_effects(entry))
    }
}

/// The settings last sent to the leader's session.
struct Mirrored {
    account: Arc<Account>,
    settings: (u16, Protocol, [bool; 4]),
}

/// The client's session on another node.
pub(super) struct Stream {
    id: u64,
    pub link: Arc<Link>,
    pub slot: Arc<Slot>,
    mirrored: Option<Mirrored>,
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.link.streams.lock().remove(&self.id);
        self.link.outbox.send(Message::Close { stream: self.id });
    }
}

/// A session's forwarding state.
#[derive(Default)]
pub(crate) struct Forward {
    /// On the leader: the session represents a client of another node.
    pub is_remote: bool,
    /// The session must run no more commands of its round.
    pub is_recalled: bool,
    /// The entry node relays streamed replies of the current round.
    pub takes_streams: bool,
    /// The rest of the input has not run, and is returned to the entry node.
    pub is_declined: bool,
    /// The store generation in which the session last ran a data command.
    pub generation: u64,
    /// The leadership ID at its last data command, or 0.
    pub leadership: u64,
    /// With `async` durability: the session has written under that leadership.
    pub has_written: bool,
    /// A leader has failed since the session wrote, which its next WAIT must report.
    pub may_have_lost_writes: bool,
    /// Set if the session logged in without the leader.
    pub unverified: Option<UnverifiedLogin>,
    pub watch: RemoteWatch,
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

    /// Whether a command that has been sent may have had an effect.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.round.phase == Phase::Sent && self.round.is_in_doubt()
    }

    /// The slot that wakes the session, if it waits for another node.
    pub(crate) fn awaited(&self) -> Option<&Arc<Slot>> {
        let stream = self.stream.as_ref().filter(|_| self.round.phase == Phase::Sent);
        self.held.as_ref().or(stream.map(|stream| &stream.slot))
    }

    /// Ends the wait for a key on another node, as a timeout does.
    pub(crate) fn cancel_wait(&self) {
        if let Some(stream) = &self.stream {
            stream.link.unblock(stream.id, false);
        }
    }

    /// The leader's session has to be updated before the next round.
    pub(crate) fn outdate(&mut self) {
        if let Some(stream) = &mut self.stream {
            stream.mirrored = None;
        }
    }

    /// Ends the session on another node, if there is one.
    #[inline]
    pub(crate) fn unbind(&mut self) {
        if self.stream.take().is_some() && self.watch == RemoteWatch::Active {
            self.watch = RemoteWatch::Lost;
        }
    }

    /// Adds a command to the round that has begun.
    pub(crate) fn add(&mut self, entry: &'static CommandEntry, args: Args<'_>) {
        let round = &mut self.round;
        encode(&mut round.bytes, args);
        round.commands.push((entry, round.bytes.len()));
        if round.bytes.len() >= MAX_ROUND_BYTES {
            round.phase = Phase::Full;
        }
    }

    /// Closes the round to further commands.
    pub(crate) fn seal(&mut self) {
        self.round.phase = Phase::Full;
    }

    /// Keeps the reply that a [`Purpose::Confirmation`] delays.
    pub(crate) fn keep(&mut self, reply: &[u8]) {
        self.round.kept.extend_from_slice(reply);
    }
}

impl Session {
    /// Makes sure that the client's stream is on this link.
    pub(crate) fn bind(&mut self, link: Arc<Link>) {
        if self.forward.stream.as_ref().is_some_and(|stream| Arc::ptr_eq(&stream.link, &link)) {
            return;
        }
        self.forward.unbind();
        let (id, slot) = (self.id(), Arc::<Slot>::default());
        link.streams.lock().insert(id, Arc::clone(&slot));
        self.forward.stream = Some(Stream { id, link, slot, mirrored: None });
    }

    /// Begins a round on the stream, for the command that is being dispatched.
    pub(crate) fn begin_round(&mut self, purpose: Purpose, entry: &CommandEntry) {
        let tracking = self.client().tracking();
        let (is_chosen, is_tracked) = (tracking.is_chosen(), tracking.registers());
        let round = &mut self.forward.round;
        round.phase = if purpose == Purpose::Commands { Phase::Open } else { Phase::Full };
        (round.purpose, round.index, round.is_chosen) = (purpose, entry.index, is_chosen);
        (round.is_tracked, round.is_silent) = (is_tracked, self.reply_mode != ReplyMode::On);
        round.wait =
            Wait { deadline_ms: self.running.deadline_ms, since_us: self.running.since_us };
    }

    /// Sends the round that has begun. Unless `wakes`, it waits for [`Server::flush_forwarded`].
    /// `takes_streams` means that the client takes a reply in parts.
    pub(crate) fn send_round(&mut self, server: &Server, wakes: bool, takes_streams: bool) {
        let Some(mut stream) = self.forward.stream.take() else { return };
        self.mirror(server, &mut stream);
        self.client().begin_forwarding();
        let round = &mut self.forward.round;
        round.phase = Phase::Sent;
        let is_sent = stream.link.outbox.push(Message::Run {
            stream: stream.id,
            is_transaction: round.purpose == Purpose::Question(Question::Transaction),
            is_login: round.purpose == Purpose::Question(Question::Login),
            watch: self.forward.watch,
            timeout_ms: time_until(round.wait.deadline_ms),
            since_us: round.wait.since_us,
            commands: &round.bytes,
            takes_streams: Added(takes_streams && round.purpose == Purpose::Commands),
        });
        if !is_sent {
            stream.slot.put(Stage::Declined, |update| update.extra = round.bytes.clone());
        } else if wakes {
            stream.link.outbox.wake();
        }
        self.forward.stream = Some(stream);
    }

    /// Sends the client's identity and settings to the leader, if they have changed.
    fn mirror(&self, server: &Server, stream: &mut Stream) {
        let flags =
            [self.is_authenticated(), self.no_touch(), self.is_replaying(), self.debugs_scripts];
        let (account, settings) = (self.account(), (self.db(), self.protocol(), flags));
        let is_same = |it: &Mirrored| Arc::ptr_eq(&it.account, account) && it.settings == settings;
        if stream.mirrored.as_ref().is_some_and(is_same) {
            return;
        }
        stream.mirrored = Some(Mirrored { account: Arc::clone(account), settings });
        let peer = self.peer();
        stream.link.outbox.push(Message::Open {
            stream: stream.id,
            address: peer.address.as_bytes(),
            local: peer.local.as_bytes(),
            is_unix: peer.transport == Transport::Unix,
            is_embedded: peer.transport == Transport::Embedded,
            is_loopback: peer.loopback,
            user: account.name(),
            is_trusted: Arc::ptr_eq(account, server.acl().trusted()),
            is_authenticated: self.is_authenticated(),
            name: self.identity().name.as_bytes(),
            db: self.db().into(),
            is_resp3: self.protocol() == Protocol::Resp3,
            no_touch: self.no_touch(),
            is_replaying: self.is_replaying(),
            debugs_scripts: self.debugs_scripts,
            max_exec_reply: self.max_exec_reply as u64,
        });
    }

    /// Whether messages must wait for a reply that has yet to be written: the rest of a streamed
    /// one, the confirmation of a subscription, or a value that an invalidation refers to.
    pub(crate) fn holds_mail(&self) -> bool {
        let round = &self.forward.round;
        let is_pending =
            round.phase != Phase::Idle && round.blocked.as_ref().is_none_or(Vec::is_empty);
        self.running.answer.is_some()
            || self.client().is_streaming()
            || is_pending
                && (round.purpose == Purpose::Confirmation || self.client().tracking().is_on())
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
pub(crate) fn encode(out: &mut Vec<u8>, args: Args<'_>) {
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
pub(crate) fn time_until(deadline_ms: Option<u64>) -> u64 {
    deadline_ms.map_or(0, |end| end.saturating_sub(steady_ms()).max(1))
}

/// The inverse of `time_until`.
pub(crate) fn deadline_after(timeout_ms: u64) -> Option<u64> {
    (timeout_ms > 0).then(|| steady_ms().saturating_add(timeout_ms))
}

impl Answer {
    /// The reply to EXEC. Each command before it has been answered by one line.
    pub(crate) fn exec_reply(&self) -> &[u8] {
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
    pub(crate) fn holder_of(&self, token: &[u8]) -> Option<Option<&[u8]>> {
        let is_asked = self.question == Question::Login
            && self.count > 0
            && with_first(&self.commands, |args| args.last() == Some(&token));
        is_asked.then(|| self.replies.starts_with(b"+").then_some(&self.user[..]))
    }
}

/// Splits the reply to an EXEC into the replies of its commands.
pub(crate) fn replies_in(exec_reply: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = memchr::memchr(b'\n', exec_reply).map_or(exec_reply, |at| &exec_reply[at + 1..]);
    std::iter::from_fn(move || {
        let (start, mut missing) = (rest, 1_usize);
        // Unlike `ferric_resp::Value`, this has no recursion and no limit on depth.
        while missing > 0 {
            let line = rest.split_off(..=memchr::memchr(b'\n', rest)?)?;
            let number =
                || std::str::from_utf8(line.get(1..)?).ok()?.trim_end().parse::<usize>().ok();
            missing -= 1;
            match (line[0], number()) {
                (b'$' | b'=' | b'!', Some(len)) => _ = rest.split_off(..len + 2)?,
                (b'*' | b'~' | b'>', Some(len)) => missing += len,
                (b'%', Some(len)) => missing += 2 * len,
                (b'|', Some(len)) => missing += 2 * len + 1,
                _ => {}
            }
        }
        Some(&start[..start.len() - rest.len()])
    })
}
