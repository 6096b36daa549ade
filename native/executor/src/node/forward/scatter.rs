//! A round whose commands go to several groups at once.
//!
//! Each command becomes one *piece* per group, and the pieces of a group travel as one *leg*, an
//! ordinary round on the client's stream to that leader. All commands on a slot are in the same leg,
//! so they keep their order, also when a leader declines the rest of a leg and it is routed again.
//! Replies are returned in the order of the commands.

mod pieces;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ferric_commands::table::{Merge, Spread};
use ferric_resp::Protocol;
use ferric_sharding::GroupId;
use smallvec::SmallVec;

use super::has_effects;
use super::merge::{
    Errand, Next, PartReply, Relay, is_error, merge, note_partial_success, scan_reply,
};
use super::round::{Purpose, Round, each_reply, with_first};
use super::slot::Update;
use super::streams::Stream;
use crate::base::clock::steady_ms;
use crate::node::features::CommandParts;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::forward::wire::Stage;
use pieces::{Part, Piece, Sent};

pub(super) struct Scatter {
    /// For each command of the round, or one for a confirmation.
    outcomes: Vec<Outcome>,
    /// Pieces that have not been sent, or have been declined.
    unsent: Vec<Piece>,
    legs: Vec<Leg>,
    /// Set for a command that takes several steps. It has its round to itself.
    relay: Option<Box<dyn Relay>>,
}

#[derive(Default)]
struct Outcome {
    /// The number of pieces without a reply.
    missing: usize,
    /// The reply of a command that was not divided.
    reply: SmallVec<u8, 24>,
    parts: Vec<PartReply>,
    /// The groups that have answered a command for all of them.
    groups: Vec<GroupId>,
}

struct Leg {
    stream: Stream,
    /// Those without a reply.
    pieces: VecDeque<Piece>,
    is_paused: bool,
}

impl Scatter {
    pub(super) fn new(server: &Server, round: &Round) -> Scatter {
        let unsent: Vec<Piece> = match round.purpose {
            Purpose::Confirmation => vec![Piece::for_all(0)],
            _ => (0..round.places.len()).map(|command| Piece::of(round, command)).collect(),
        };
        let outcomes = unsent.iter().map(|_| Outcome { missing: 1, ..Outcome::default() });
        let mut scatter =
            Scatter { outcomes: outcomes.collect(), unsent, legs: Vec::new(), relay: None };
        if let [(entry, _)] = round.commands[..]
            && entry.spread == Spread::Shared(Merge::Custom)
            && let Some((relay, errand)) = with_first(&round.bytes, |it| {
                server.features().iter().find_map(|feature| feature.begin_relay(entry, it))
            })
        {
            scatter.relay = Some(relay);
            scatter.send_instead(vec![errand]);
        }
        scatter
    }

    /// Replaces the pieces of the round's only command.
    fn send_instead(&mut self, errands: Vec<Errand>) {
        self.outcomes[0] = Outcome { missing: errands.len(), ..Outcome::default() };
        self.unsent = errands.into_iter().map(Piece::of_errand).collect();
    }

    /// Gives the relay the replies that it has waited for.
    fn advance_relay(&mut self, server: &Server, round: &Round, protocol: Protocol) {
        let Some(mut relay) = self.relay.take_if(|_| self.outcomes[0].missing == 0) else { return };
        let Outcome { reply, parts, .. } = std::mem::take(&mut self.outcomes[0]);
        let merge = || {
            let (entry, mut out) = (round.commands[0].0, Vec::new());
            with_first(&round.bytes, |args| {
                let parts = CommandParts { entry, args, parts: &parts, protocol };
                server.features().merge(server, &parts, &mut out);
            });
            out
        };
        match relay.advance(&reply, &parts, &merge) {
            Next::Send(errands) => {
                self.send_instead(errands);
                self.relay = Some(relay);
            }
            Next::Reply(reply) => self.outcomes[0].reply = reply.into(),
            Next::SendUnchanged => {
                self.outcomes[0].missing = 1;
                self.unsent = vec![Piece::for_all(0)];
            }
        }
    }

    fn answer(&mut self, Piece { command, part, .. }: Piece, reply: &[u8]) {
        let outcome = &mut self.outcomes[command];
        outcome.missing -= 1;
        match part {
            // A confirmation must not replace another group's error, or a new beginning.
            Part::Scan(_, Some(visit))
                if visit.is_skipped && !outcome.reply.is_empty() && !is_error(reply) => {}
            Part::Scan(_, Some(visit)) => outcome.reply = scan_reply(&visit, reply).into(),
            Part::Slot(_) | Part::Scan(_, None) => outcome.reply = reply.into(),
            Part::Keys(keys) => outcome.parts.push(PartReply { keys, reply: reply.into() }),
            // The first group's reply comes first, because it is the authority.
            Part::Slots(slots, group) => {
                outcome.groups.extend(group);
                let at = if slots.contains(0) { 0 } else { outcome.parts.len() };
                outcome.parts.insert(at, PartReply { keys: Vec::new(), reply: reply.into() });
            }
        }
    }

    /// Takes what has arrived on the legs. The error is the stage with which the round ends.
    fn receive(&mut self, server: &Server, session: &mut Session) -> Result<(), Stage> {
        for mut leg in std::mem::take(&mut self.legs) {
            let (Update { stage, replies, took_ns, .. }, _) = leg.stream.slot.take();
            let round = &session.forward.round;
            let each = Duration::from_nanos(took_ns / leg.pieces.len().max(1) as u64);
            let (is_own, before) = (leg.stream.link.is_own(), leg.pieces.len());
            for reply in each_reply(&replies) {
                let Some(piece) = leg.pieces.pop_front() else { break };
                // This node has counted what it has run itself.
                if !is_own && round.purpose == Purpose::Commands {
                    server.stats().executed(round.commands[piece.command].0.index, 1, 0, each);
                }
                self.answer(piece, reply);
            }
            if !is_own && before > leg.pieces.len() {
                let count = (before - leg.pieces.len()) as u64;
                server.stats().batch(steady_ms(), count, 0, replies.len());
            }
            let may_have_run = |piece: &Piece| {
                round.commands.get(piece.command).is_some_and(|(entry, _)| has_effects(entry))
            };
            match stage {
                None | Some(Stage::Partial | Stage::Confirming) => self.legs.push(leg),
                // WAIT. The connection is then watched for its end.
                Some(Stage::Blocked) => {
                    session.forward.round.blocked = Some(Vec::new());
                    self.legs.push(leg);
                }
                Some(Stage::Paused) => self.legs.push(Leg { is_paused: true, ..leg }),
                Some(Stage::Closed | Stage::InDoubt) => return Err(Stage::Closed),
                Some(Stage::Lost) if leg.pieces.iter().any(may_have_run) => {
                    return Err(Stage::Lost);
                }
                Some(Stage::Lost | Stage::Recovered) => self.unsent.extend(leg.pieces),
                Some(Stage::Declined) => {
                    self.unsent.extend(leg.pieces);
                    session.forward.parked.push(leg.stream);
                }
                Some(Stage::Done) => {
                    // Only the pieces of a confirmation have no reply.
                    leg.pieces.into_iter().for_each(|piece| self.answer(piece, b""));
                    session.forward.parked.push(leg.stream);
                }
            }
        }
        Ok(())
    }

    /// Appends the replies that are next in order. Returns whether all have been returned.
    fn emit(
        &mut self,
        server: &Server,
        round: &mut Round,
        protocol: Protocol,
        out: &mut Vec<u8>,
    ) -> bool {
        self.advance_relay(server, round, protocol);
        while let Some(outcome) = self.outcomes.get_mut(round.answered).filter(|it| it.missing == 0)
        {
            let Outcome { reply, parts, .. } = std::mem::take(outcome);
            match round.commands.get(round.answered).map(|(entry, _)| entry.spread) {
                None => {}
                Some(_) if parts.is_empty() => out.extend_from_slice(&reply),
                Some(Spread::Shared(Merge::Custom)) => {
                    let entry = round.commands[round.answered].0;
                    with_first(round.bytes_of(round.answered), |args| {
                        let parts = CommandParts { entry, args, parts: &parts, protocol };
                        server.features().merge(server, &parts, out);
                    });
                }
                Some(Spread::Scattered(how) | Spread::All(how) | Spread::Shared(how)) => {
                    let start = out.len();
                    merge(how, &parts, out);
                    if has_effects(round.commands[round.answered].0) {
                        note_partial_success(&parts, start, out);
                    }
                }
                Some(_) => merge(Merge::First, &parts, out),
            }
            round.answered += 1;
        }
        round.answered == self.outcomes.len()
    }

    /// Makes the session wait for the leg that has the next reply. The others pause when their
    /// windows are full, unless a declined piece can only be sent once they have ended.
    fn await_next(&mut self, server: &Server, session: &mut Session) {
        let first = |leg: &Leg| leg.pieces.front().map_or(0, |piece| piece.command);
        self.legs.sort_by_key(first);
        let resumed = if self.unsent.is_empty() { 1 } else { self.legs.len() };
        for leg in self.legs.iter_mut().take(resumed) {
            if std::mem::take(&mut leg.is_paused) {
                leg.stream.resume(server);
            }
        }
        session.forward.held = self.legs.first().map(|leg| Arc::clone(&leg.stream.slot));
    }

    /// Sends what can be sent, and appends the replies that are due to `out`. Returns the stage with
    /// which the round ends, or `None` if the session has to wait.
    pub(super) fn advance(
        &mut self,
        server: &Server,
        session: &mut Session,
        out: &mut Vec<u8>,
    ) -> Option<Stage> {
        let received = self.receive(server, session);
        loop {
            let protocol = session.protocol();
            let is_answered = self.emit(server, &mut session.forward.round, protocol, out);
            if let Err(stage) = received {
                return Some(stage);
            } else if !self.legs.is_empty() {
                self.await_next(server, session);
                return None;
            } else if is_answered {
                return Some(Stage::Done);
            }
            // These pieces were admitted long ago, and no fence has waited for them.
            let _admitted = server.node.router.calls.admit();
            if session.forward.round.writes_data() && server.node.pause.is_in_effect(steady_ms()) {
                session.forward.held = Some(server.node.router.hold());
                return None;
            }
            match self.send(server, session, true) {
                Sent::All => {}
                Sent::Nothing(slot) => {
                    session.forward.held = Some(slot);
                    return None;
                }
                Sent::Refused => return Some(Stage::Closed),
            }
        }
    }

    /// Sends the round for the first time. Unless `wakes`, it waits for [`Server::flush_forwarded`].
    pub(super) fn begin(&mut self, server: &Server, session: &mut Session, wakes: bool) {
        match self.send(server, session, wakes) {
            Sent::Nothing(slot) => session.forward.held = Some(slot),
            // Without a leg, the session does not wait, and its next call finds the outcome.
            Sent::All => self.await_next(server, session),
            Sent::Refused => session.close(),
        }
    }
}
