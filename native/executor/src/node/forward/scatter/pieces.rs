//! Divides a round's commands among the groups, and sends the pieces.

use std::sync::Arc;

use ferric_commands::slot::slot_of;
use ferric_commands::table::{Spread, Trait, keys_of};
use ferric_sharding::{GroupId, ScanCursor, ScanVisit, SlotSet};
use ferric_values::numbers::parse_strtoul;

use super::{Leg, Outcome, Scatter};
use crate::node::forward::merge::{Errand, PARTLY_APPLIED};
use crate::node::forward::round::{Purpose, Round, encode, with_first};
use crate::node::forward::router::Route;
use crate::node::forward::slot::Slot;
use crate::node::forward::{WRITES_IN_DOUBT, has_effects};
use crate::node::groups::place::Place;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::groups::routes::{Position, Routes};

/// A command, or the part of it that is for one group.
pub(super) struct Piece {
    /// The command's number in the round.
    pub(super) command: usize,
    pub(super) part: Part,
    /// What is sent in place of the command.
    substitute: Option<Arc<[u8]>>,
}

pub(super) enum Part {
    /// The whole command, for the owner of this slot.
    Slot(u16),
    /// The keys at these positions among the arguments.
    Keys(Vec<usize>),
    /// The whole command, for each group that has some of these slots, and the one that it was
    /// last meant for.
    Slots(SlotSet, Option<GroupId>),
    /// A SCAN, with the group that it was sent to.
    Scan(ScanCursor, Option<ScanVisit>),
}

/// The result of sending the unsent pieces.
pub(super) enum Sent {
    /// Each has been sent, or answered with an error.
    All,
    /// A group has no leader yet. The slot signals when to try again.
    Nothing(Arc<Slot>),
    /// The connection has to be closed.
    Refused,
}

impl Part {
    fn all() -> Part {
        Part::Slots(SlotSet::all(), None)
    }
}

impl Piece {
    pub(super) fn of(round: &Round, command: usize) -> Piece {
        let (entry, bytes) = (round.commands[command].0, round.bytes_of(command));
        let part = match round.places[command] {
            Place::Slot(slot) => Part::Slot(slot),
            Place::Keys => with_first(bytes, |args| {
                let keys = keys_of(entry, args).unwrap_or_default();
                Part::Keys(keys.iter().map(|key| key.position).collect())
            }),
            // Any group reports an invalid cursor.
            Place::Scan => with_first(bytes, |args| parse_strtoul(args[1]))
                .map_or(Part::Slot(0), |cursor| Part::Scan(ScanCursor::unpack(cursor), None)),
            Place::All | Place::Any | Place::Group(_) => Part::all(),
        };
        Piece { command, part, substitute: None }
    }

    pub(super) fn for_all(command: usize) -> Piece {
        Piece { command, part: Part::all(), substitute: None }
    }

    pub(super) fn of_errand(Errand { slot, command }: Errand) -> Piece {
        let part = slot.map_or_else(Part::all, Part::Slot);
        Piece { command: 0, part, substitute: Some(command.into()) }
    }

    /// Adds one piece for each group that this one concerns, unless it is for all groups.
    fn divide(self, round: &Round, routes: &Routes, out: &mut Vec<(Position, Piece)>) {
        let (command, substitute, owners) = (self.command, self.substitute, &routes.owners);
        let mut add = |position, part| {
            out.push((position, Piece { command, part, substitute: substitute.clone() }));
        };
        match self.part {
            Part::Slot(slot) => add(owners.of(slot), self.part),
            Part::Scan(cursor, earlier) => {
                let mut visits = cursor.visits(&routes.map);
                // The other groups of the last step already have their pieces.
                if let Some(earlier) = earlier.filter(|it| it.is_skipped && visits.len() > 1) {
                    visits.retain(|visit| visit.group == earlier.group);
                }
                if visits.is_empty() {
                    add(None, Part::Scan(cursor, None));
                }
                for visit in visits {
                    add(routes.position_of(visit.group), Part::Scan(cursor, Some(visit)));
                }
            }
            Part::Keys(keys) => with_first(round.bytes_of(command), |args| {
                let owned = keys.iter().map(|at| (owners.of(slot_of(args[*at])), *at));
                let mut owned: Vec<_> = owned.collect();
                owned.sort_unstable();
                for keys in owned.chunk_by(|a, b| a.0 == b.0) {
                    add(keys[0].0, Part::Keys(keys.iter().map(|(_, at)| *at).collect()));
                }
            }),
            Part::Slots(..) => {}
        }
    }

    /// Appends the command that the group runs.
    fn encode(&self, round: &Round, out: &mut Vec<u8>) {
        if round.purpose == Purpose::Confirmation {
            return;
        }
        let (entry, bytes) = (round.commands[self.command].0, round.bytes_of(self.command));
        match &self.part {
            Part::Slot(_) | Part::Slots(..) => {
                out.extend_from_slice(self.substitute.as_deref().unwrap_or(bytes));
            }
            Part::Keys(keys) => with_first(bytes, |args| {
                let step = entry.args_per_key();
                let rest = keys.iter().flat_map(|at| &args[*at..*at + step]);
                encode(out, &args[..1].iter().chain(rest).copied().collect::<Vec<_>>());
            }),
            // A group that is skipped is asked too, because it must confirm its slots.
            Part::Scan(_, visit) => with_first(bytes, |args| {
                let local = visit.as_ref().map_or(0, |visit| visit.local).to_string();
                let mut args = args.to_vec();
                args[1] = local.as_bytes();
                if visit.as_ref().is_some_and(|visit| visit.is_skipped) {
                    args.extend([&b"COUNT"[..], b"1"]);
                }
                encode(out, &args);
            }),
        }
    }
}

/// Divides the pieces that remain of a command for all groups.
///
/// A group answers for all of its slots. So if a move has mixed answered slots with others, the
/// command begins again, unless it changes what the groups share and so needs each only once.
fn divide_among_groups(
    unsent: &[Piece],
    outcome: &mut Outcome,
    round: &Round,
    routes: &Routes,
    out: &mut Vec<(Position, Piece)>,
) {
    let Piece { command, substitute, .. } = &unsent[0];
    let (mut rest, mut meant) = (SlotSet::default(), Vec::new());
    for piece in unsent {
        if let Part::Slots(slots, group) = &piece.part {
            rest = rest.union(slots);
            meant.extend(*group);
        }
    }
    let entry = round.commands.get(*command).map(|(entry, _)| *entry);
    let changes = entry.is_none_or(has_effects);
    let is_shared = changes && entry.is_none_or(|it| matches!(it.spread, Spread::Shared(_)));
    let groups = || routes.map.groups().iter().map(|group| group.id).zip(&routes.slots).enumerate();
    let is_mixed =
        |slots: &SlotSet| ![slots, &SlotSet::default()].contains(&&rest.intersection(slots));
    if !is_shared && routes.slots.iter().any(is_mixed) {
        (rest, outcome.parts, outcome.groups) = (SlotSet::all(), Vec::new(), Vec::new());
    }
    let is_first = outcome.parts.is_empty();
    let mut add = |position, part| {
        out.push((position, Piece { command: *command, part, substitute: substitute.clone() }));
    };
    for (position, (id, slots)) in groups() {
        let own = rest.intersection(slots);
        rest = rest.without(&own);
        // A group without slots has nothing to read, but must learn of every change.
        let is_meant =
            (is_shared || changes && slots.is_empty()) && (is_first || meant.contains(&id));
        if (is_meant || !own.is_empty()) && !(is_shared && outcome.groups.contains(&id)) {
            add(Some(position), Part::Slots(own, Some(id)));
        }
    }
    if !rest.is_empty() {
        add(None, Part::Slots(rest, None));
    }
}

impl Scatter {
    /// Sends the unsent pieces. There must be no legs, because a stream carries one round at a time.
    pub(super) fn send(&mut self, server: &Server, session: &mut Session, wakes: bool) -> Sent {
        let routes = server.groups().routes.load_full();
        let pieces = self.divide(&session.forward.round, &routes);
        let mut targets: Vec<(Position, Route)> = Vec::new();
        for (position, _) in &pieces {
            if targets.iter().all(|(known, _)| known != position) {
                targets.push((*position, server.route_to(&routes, *position)));
            }
        }
        // Sending the others first could reorder the commands on one of their slots.
        if let Some((_, Route::Hold(slot))) =
            targets.iter().find(|it| matches!(it.1, Route::Hold(_)))
        {
            self.unsent = pieces.into_iter().map(|(_, piece)| piece).collect();
            return Sent::Nothing(Arc::clone(slot));
        }
        let (mut links, mut down) = (Vec::new(), Vec::new());
        for (position, route) in targets {
            match (route, routes.group(position)) {
                (Route::Link(link), Some(group)) => {
                    let id = routes.is_foreign(position).then(|| group.id());
                    let leadership =
                        if link.is_own() { server.leadership() } else { link.leadership() };
                    if !session.follow_leader(server, id, leadership) {
                        return Sent::Refused;
                    }
                    links.push((position, id, group.epoch, link, Vec::new()));
                }
                _ => down.push(position),
            }
        }
        for (position, piece) in self.refuse(session, &routes, &down, pieces) {
            if let Some(link) = links.iter_mut().find(|link| link.0 == position) {
                link.4.push(piece);
            }
        }
        let mut commands = Vec::new();
        for (_, id, epoch, link, pieces) in links.into_iter().filter(|link| !link.4.is_empty()) {
            let round = &session.forward.round;
            commands.clear();
            pieces.iter().for_each(|piece| piece.encode(round, &mut commands));
            let writes =
                |it: &Piece| round.commands.get(it.command).is_some_and(|it| has_effects(it.0));
            if server.config().is_async_in(session.db()) && pieces.iter().any(writes) {
                session.forward.followed(id).has_written = true;
            }
            let mut stream = session.stream_on(link);
            session.run_on(server, &mut stream, &commands, epoch, wakes, false);
            self.legs.push(Leg { stream, pieces: pieces.into(), is_paused: false });
        }
        Sent::All
    }

    /// Divides the unsent pieces by the current map, in the order of their commands.
    fn divide(&mut self, round: &Round, routes: &Routes) -> Vec<(Position, Piece)> {
        self.unsent.sort_by_key(|piece| piece.command);
        let mut pieces = Vec::with_capacity(self.unsent.len());
        let mut unsent = self.unsent.drain(..).peekable();
        while let Some(piece) = unsent.next() {
            let (outcome, before) = (&mut self.outcomes[piece.command], pieces.len());
            if matches!(piece.part, Part::Slots(..)) {
                let command = piece.command;
                let others = std::iter::from_fn(|| unsent.next_if(|next| next.command == command));
                let same: Vec<Piece> = std::iter::once(piece).chain(others).collect();
                outcome.missing -= same.len();
                divide_among_groups(&same, outcome, round, routes, &mut pieces);
            } else {
                outcome.missing -= 1;
                piece.divide(round, routes, &mut pieces);
            }
            outcome.missing += pieces.len() - before;
        }
        pieces
    }

    /// Answers the pieces that cannot be sent, and returns the others. A command with a group that
    /// is down runs on none, unless it changes what all groups share: a user must be revocable
    /// during an outage.
    fn refuse(
        &mut self,
        session: &mut Session,
        routes: &Routes,
        down: &[Position],
        pieces: Vec<(Position, Piece)>,
    ) -> Vec<(Position, Piece)> {
        let forward = &mut session.forward;
        let commands = &forward.round.commands;
        let waits = commands.first().is_some_and(|(entry, _)| entry.is(Trait::WaitsForReplicas));
        let is_in_doubt = waits && std::mem::take(&mut forward.may_have_lost_writes);
        if down.is_empty() && !is_in_doubt {
            return pieces;
        }
        let mut failed: Vec<Option<Position>> = vec![None; self.outcomes.len()];
        for (position, piece) in pieces.iter().filter(|(position, _)| down.contains(position)) {
            failed[piece.command] = Some(*position);
        }
        let has_replies: Vec<bool> = self.outcomes.iter().map(|it| !it.parts.is_empty()).collect();
        let mut rest = Vec::new();
        for (position, mut piece) in pieces {
            let entry = commands.get(piece.command).map(|(entry, _)| *entry);
            let continues = entry.is_none_or(|it| matches!(it.spread, Spread::Shared(_)));
            let mut error = match failed[piece.command] {
                _ if is_in_doubt => WRITES_IN_DOUBT.to_owned(),
                Some(failed) if !continues || down.contains(&position) => {
                    routes.unreachable(failed)
                }
                _ => {
                    rest.push((position, piece));
                    continue;
                }
            };
            let may_apply = entry.is_some_and(has_effects) && piece.substitute.is_none();
            if (continues || has_replies[piece.command]) && may_apply {
                error += PARTLY_APPLIED;
            }
            if let Part::Scan(_, visit) = &mut piece.part {
                *visit = None;
            }
            self.answer(piece, format!("-{error}\r\n").as_bytes());
        }
        rest
    }
}
