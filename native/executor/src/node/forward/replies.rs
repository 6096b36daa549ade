//! Handles a round's outcome on the entry node: replies, a retry, or an unknown result.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_commands::table::{Merge, Spread, Trait};
use ferric_resp::{Encoder, Limits};

use super::drain::Permit;
use super::listeners::end_moved_subscriptions;
use super::round::{
    Answer, Phase, Purpose, Question, Round, Wait, deadline_after, each_reply, encode, with_first,
};
use super::slot::Update;
use crate::base::clock::{steady_ms, wall_clock_us};
use crate::base::control::Control;
use crate::base::progress::Next;
use crate::node::groups::place::Place;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::blocked::Waiter;
use crate::state::forward::wire::Stage;
use crate::state::groups::routes::{Ownership, Routes};
use crate::state::tracking::Sending;

/// Maximum capacity of a round's buffers that is kept for the next round.
const KEPT_BYTES: usize = 4 << 10;
/// Bytes of messages that one call writes.
const MAX_MAIL_BYTES: usize = 1 << 20;

/// How a call of the executor continues.
pub enum Resumed {
    /// With the session's next command.
    Ready,
    /// Like `Ready`, after a round has been answered.
    Answered,
    /// The call ends with this result.
    Stopped(Next),
    /// A command may or may not have run.
    Unknown,
}

impl Server {
    /// Appends a session's received replies to `out`, preceded by its pending messages if
    /// `takes_mail`. Requeues a blocked command that this node may no longer run.
    pub(crate) fn resume_forwarded(
        &self,
        session: &mut Session,
        permit: &Permit<'_>,
        out: &mut Vec<u8>,
        takes_mail: bool,
        long: bool,
    ) -> Resumed {
        session.forward.held = None;
        session.forward.reads = None;
        if session.client().has_stale_slots.load(Relaxed) {
            end_moved_subscriptions(self, session);
        }
        if let Some(waiter) = session.resuming()
            && !session.may_resume(permit.leads, permit.groups(), &waiter)
        {
            let mut command = Vec::new();
            encode(&mut command, &waiter.command.args());
            session.resume(None);
            self.node.blocked.pass_on(std::mem::take(&mut session.ready_keys));
            session.return_to_input(command, waiter.silent, Wait::of(&waiter));
        }
        if session.forward.round.scatter.is_some() {
            let mut commands = session.forward.round.commands.iter();
            if !long && commands.any(|(entry, _)| entry.spread == Spread::Shared(Merge::Custom)) {
                return Resumed::Stopped(Next::Long);
            }
            return resume_scattered(self, session, out, takes_mail);
        }
        let (update, unblock) = match &session.forward.stream {
            Some(stream) if session.forward.round.phase == Phase::Sent => stream.slot.take(),
            _ => return Resumed::Ready,
        };
        let Update {
            stage,
            replies,
            left,
            recovered,
            is_streaming,
            took_ns,
            timeout_ms,
            since_us,
            extra,
        } = update;
        if takes_mail && !session.holds_mail() {
            take_mail(session, out);
        }
        if !replies.is_empty() {
            session.client().relayed_bytes.store(0, Relaxed);
            note_answered(
                self,
                session,
                left,
                recovered,
                Duration::from_nanos(took_ns),
                replies.len(),
            );
            let client = session.client();
            let interleaves = client.tracking().is_on()
                && takes_mail
                && !client.is_streaming()
                && is_streaming != Some(true)
                && client.tracking().round.are_any();
            let round = &mut session.forward.round;
            round.blocked = None;
            match round.purpose {
                Purpose::Commands if round.is_silent => {}
                Purpose::Commands if interleaves => interleave(self, session, &replies, out),
                Purpose::Commands if out.is_empty() && replies.len() > KEPT_BYTES => *out = replies,
                Purpose::Commands => out.extend_from_slice(&replies),
                _ => round.kept.extend_from_slice(&replies),
            }
            if session.forward.round.purpose == Purpose::Commands {
                repeat_invalidations(self, session, session.forward.round.answered);
            }
        }
        if let Some(is_streaming) = is_streaming
            && (is_streaming || session.client().is_streaming())
            && !session.forward.round.is_silent
        {
            session.client().set_streaming(is_streaming);
            session.touch(steady_ms());
        }
        let round = &mut session.forward.round;
        round.wait.deadline_ms = deadline_after(timeout_ms).or(round.wait.deadline_ms);
        round.wait.since_us = round.wait.since_us.max(since_us);
        let resumed = match stage {
            Some(Stage::Recovered) if round.answered == round.commands.len() => {
                session.forward.unblock = None;
                session.forward.unbind();
                return end_round(self, session, Stage::Done, Vec::new(), out);
            }
            Some(
                stage @ (Stage::Done
                | Stage::Declined
                | Stage::Closed
                | Stage::Lost
                | Stage::Recovered),
            ) => {
                let unblock = unblock.or(session.forward.unblock);
                session.forward.unblock = unblock.filter(|_| stage != Stage::Done);
                return end_round(self, session, stage, extra, out);
            }
            stage => continue_round(self, session, stage, extra),
        };
        if takes_mail && !session.holds_mail() {
            take_mail(session, out);
        }
        resumed
    }

    /// Call when the log will never commit the replies of a session's last call. If that call only
    /// read, and this node no longer leads or is a single server with a full disk, requeues its
    /// commands and returns true.
    pub fn retry_reads(&self, session: &mut Session) -> bool {
        if self.is_clustered() {
            return !self.serves() && session.repeat_reads();
        }
        let engine = self.engine();
        if engine.paused().is_none() || engine.failure().is_some() || !session.repeat_reads() {
            return false;
        }
        session.requeue(&Limits::authenticated());
        // The client has seen none of those replies.
        session.awaited = session.awaited.min(engine.durable());
        true
    }
}

fn resume_scattered(
    server: &Server,
    session: &mut Session,
    out: &mut Vec<u8>,
    takes_mail: bool,
) -> Resumed {
    if takes_mail && !session.holds_mail() {
        take_mail(session, out);
    }
    let Some(mut scatter) = session.forward.round.scatter.take() else { return Resumed::Ready };
    let start = out.len();
    let stage = scatter.advance(server, session, out);
    if out.len() > start {
        session.client().relayed_bytes.store(0, Relaxed);
    }
    let round = &mut session.forward.round;
    if round.purpose != Purpose::Commands {
        round.kept.extend(out.drain(start..));
    } else if round.is_silent {
        out.truncate(start);
    }
    match stage {
        Some(stage) => end_round(server, session, stage, Vec::new(), out),
        None => {
            round.scatter = Some(scatter);
            continue_round(server, session, None, Vec::new())
        }
    }
}

/// Queues the [repeated invalidations](crate::state::tracking::round) for the round's commands
/// before `end`.
fn repeat_invalidations(server: &Server, session: &mut Session, end: usize) {
    let first = std::mem::replace(&mut session.forward.round.repeated, end);
    let (round, client) = (&session.forward.round, session.client());
    let invalidations = &client.tracking().round;
    if client.tracking().is_on() && invalidations.are_any() {
        let sending = Sending::now(server.config());
        for command in first..end {
            let entry = round.commands[command].0;
            with_first(round.bytes_of(command), |it| {
                invalidations.repeat(client, entry, it, sending)
            });
        }
    }
}

/// Appends whole replies to the round's next commands, each followed by its invalidations.
#[cold]
fn interleave(server: &Server, session: &mut Session, replies: &[u8], out: &mut Vec<u8>) {
    for reply in each_reply(replies) {
        out.extend_from_slice(reply);
        let round = &session.forward.round;
        repeat_invalidations(server, session, round.answered.min(round.repeated + 1));
        take_mail(session, out);
    }
}

/// Records statistics for a round's answered commands, as if they had run here. See [`Update`].
fn note_answered(
    server: &Server,
    session: &mut Session,
    left: usize,
    recovered: usize,
    took: Duration,
    bytes_out: usize,
) {
    let round = &session.forward.round;
    let end = round.bytes.len().saturating_sub(left);
    let first = round.answered;
    let last = round.commands.partition_point(|(_, at)| *at <= end).max(first);
    let last = round.commands.len().min(last + recovered);
    session.forward.round.answered = last;
    let round = &session.forward.round;
    if round.purpose != Purpose::Commands {
        return;
    } else if last <= first {
        // A further part of a streamed reply.
        return server.stats().sent(bytes_out);
    }
    let (each, tunables) = (took / (last - first) as u32, server.config().tunables());
    let is_slow = (0..=each.as_micros() as i64).contains(&tunables.slowlog_slower_than.get());
    let mut start = first.checked_sub(1).map_or(0, |before| round.commands[before].1);
    let mut watches = false;
    for &(entry, end) in &round.commands[first..last] {
        server.stats().executed(entry.index, 1, 0, each);
        watches |= entry.is(Trait::Watches);
        if is_slow || tunables.latency_threshold.get() > 0 {
            with_first(&round.bytes[start..end], |args| {
                let (client, now_us) = (session.client(), wall_clock_us());
                server.node.observation.took(client, entry, args, each, now_us, tunables);
            });
        }
        start = end;
    }
    server.stats().batch(steady_ms(), (last - first) as u64, 0, bytes_out);
    if watches {
        session.forward.note_watching();
    }
}

impl Session {
    /// Whether this node may run a command again that has been blocked.
    pub(crate) fn may_resume(&self, leads: bool, routes: Option<&Routes>, waiter: &Waiter) -> bool {
        let is_served =
            |routes: &Routes| match self.place_of(waiter.command.entry, &waiter.command.args()) {
                Ok(Place::Slot(slot)) => routes.ownership_of(slot) == Ownership::Serves,
                Ok(_) => true,
                Err(_) => false,
            };
        leads && routes.filter(|routes| routes.is_strict).is_none_or(is_served)
    }

    /// Whether its replies may be mixed with messages, which would be lost with them.
    pub(crate) fn gets_messages(&self) -> bool {
        self.is_subscriber() || self.is_monitor() || self.client().tracking().is_on()
    }

    /// Requeues the commands of the last call, if they only read.
    pub(crate) fn repeat_reads(&mut self) -> bool {
        let Some(reads) = self.forward.reads.take() else { return false };
        self.set_streamed(None);
        self.return_to_input(reads, false, Wait::default());
        true
    }
}

fn take_mail(session: &Session, out: &mut Vec<u8>) {
    let mailbox = session.client().mailbox();
    if mailbox.bytes() > 0 {
        let mut reply = Encoder::with_buffer(std::mem::take(out), session.protocol());
        if !mailbox.take(&mut reply, MAX_MAIL_BYTES) {
            mailbox.notify(crate::state::pubsub::MailEvent::Arrived);
        }
        *out = reply.into_inner();
    }
}

/// Handles an update of a round that has not ended.
fn continue_round(
    server: &Server,
    session: &mut Session,
    stage: Option<Stage>,
    extra: Vec<u8>,
) -> Resumed {
    let id = session.id();
    let forward = &mut session.forward;
    match (stage, &forward.stream) {
        (Some(Stage::Paused), Some(stream)) => stream.resume(server),
        (Some(Stage::Blocked), Some(stream)) => {
            forward.unblock.take().map(|with_error| stream.link.unblock(id, with_error));
            forward.round.blocked = Some(extra);
        }
        _ => {}
    }
    let is_blocked = forward.round.blocked.is_some();
    session.client().set_blocked(is_blocked);
    Resumed::Stopped(match is_blocked {
        true if session.client().is_revoked() => Next::Control(Control::Close),
        // The leader enforces the timeout.
        true => Next::Control(Control::Block(None)),
        false => Next::Waiting,
    })
}

fn end_round(
    server: &Server,
    session: &mut Session,
    stage: Stage,
    extra: Vec<u8>,
    out: &mut Vec<u8>,
) -> Resumed {
    if session.client().tracking().is_on() {
        let round = &session.forward.round;
        // Commands that are sent again register again, unless other groups have answered some.
        if stage == Stage::Done || !round.places.is_empty() {
            repeat_invalidations(server, session, round.commands.len());
        }
        session.client().tracking().round.end(session.client(), Sending::now(server.config()));
    }
    let mut round = std::mem::take(&mut session.forward.round);
    session.client().set_blocked(false);
    session.client().relayed_bytes.store(0, Relaxed);
    let is_revoked = session.client().end_forwarding();
    if matches!(stage, Stage::Closed | Stage::Lost | Stage::Recovered) {
        session.forward.unbind();
    }
    let resumed = match (round.purpose, stage) {
        // Repeating the command could not complete the reply that the client has begun to read.
        _ if session.client().is_streaming() => {
            session.client().log_disconnect("the leader did not send the rest of its reply");
            Resumed::Stopped(Next::Control(Control::Close))
        }
        (Purpose::Question(question), Stage::Done) => {
            if question == Question::Login && !round.bytes.is_empty() {
                session.forward.outdate();
            }
            let (index, commands, replies) = (round.index, round.bytes, round.kept);
            let (count, user) = (round.commands.len(), extra);
            let answer = Answer { question, index, count, commands, replies, user, is_revoked };
            session.running.answer = Some(Box::new(answer));
            return Resumed::Ready;
        }
        (Purpose::Commands, Stage::Done) => Resumed::Answered,
        // The next leader knows the client's interests as well.
        (Purpose::Confirmation, _) => {
            out.extend_from_slice(&round.kept);
            Resumed::Answered
        }
        (_, Stage::Closed | Stage::Lost) if round.is_in_doubt() => {
            if round.purpose == Purpose::Question(Question::Transaction) {
                session.leave_multi();
            }
            session.forward.unblock = None;
            session.command_done();
            Resumed::Unknown
        }
        (_, Stage::Closed) => Resumed::Stopped(Next::Control(Control::Close)),
        (Purpose::Question(_), _) => Resumed::Ready,
        (Purpose::Commands, stage) => {
            let commands = unanswered(&mut round, stage, extra);
            if round.is_chosen && round.answered == 0 {
                session.client().tracking().choose();
            }
            session.return_to_input(commands, round.is_silent, round.wait);
            Resumed::Ready
        }
    };
    if round.bytes.capacity() <= KEPT_BYTES {
        round.bytes.clear();
        round.commands.clear();
        round.places.clear();
        let Round { bytes, commands, places, .. } = round;
        session.forward.round = Round { bytes, commands, places, ..Round::default() };
    }
    if is_revoked { Resumed::Stopped(Next::Control(Control::Close)) } else { resumed }
}

/// The commands to send again.
fn unanswered(round: &mut Round, stage: Stage, extra: Vec<u8>) -> Vec<u8> {
    if stage == Stage::Declined || !extra.is_empty() {
        return extra;
    }
    // The leader's version of a blocked XREAD has an ID in place of `$`.
    round.blocked.take().filter(|command| !command.is_empty()).unwrap_or_else(|| {
        let start = round.answered.checked_sub(1).map_or(0, |last| round.commands[last].1);
        round.bytes[start..].to_vec()
    })
}
