//! Routes commands by their slots in a cluster of several groups, and on any leader checks them
//! against its group's record. See [`crate::node::groups`].

use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::Args;
use ferric_commands::slot::slot_of;
use ferric_commands::table::{CommandEntry, Flag, Runs, Spread, Trait, keys_of};

use super::Ran;
use super::batch::Batch;
use super::divide::cluster_wide_part;
use super::lookahead::Lookahead;
use super::route::password_in;
use crate::base::progress::Next;
use crate::node::forward::is_solitary;
use crate::node::forward::round::{Purpose, Question};
use crate::node::groups::place::{Place, SlotRule};
use crate::node::session::ReplyMode;
use crate::state::acl::tokens;
use crate::state::clients::Transport;
use crate::state::groups::routes::{Ownership, Position, Routes};
use crate::state::groups::violations::Violation;

impl<'c> Batch<'c> {
    /// Handles a command unless it is for this node's own group and takes the ordinary way there.
    #[inline]
    pub(super) fn route_by_slot(
        &mut self,
        entry: &'static CommandEntry,
        args: Args<'_>,
        runs: Runs,
    ) -> Option<Ran> {
        let routes = self.groups?;
        if !routes.is_strict && entry.has_one_key(args.len()) && !entry.is(Trait::Immediate) {
            return None;
        }
        match runs {
            Runs::Leader | Runs::ByParameter => self.locate(routes, entry, args),
            _ if !routes.is_sharded => None,
            Runs::Node if entry.spread == Spread::Chosen => self.check_own_group(routes, entry),
            Runs::Node => None,
            Runs::Announced => self.announce_everywhere(routes, entry, args),
            Runs::Login => self.log_in_by_token(routes, entry, args),
        }
    }

    /// Whether other groups will run the command, so that this group's limits do not apply to it.
    /// Also true while its slot has no known owner: it then waits, and is admitted again.
    #[cold]
    pub(super) fn is_for_other_groups(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        let Some(routes) = self.groups.filter(|it| it.is_strict) else { return false };
        let keys = keys_of(entry, args).unwrap_or_default();
        // A queued command without keys follows its transaction, whose EXEC is admitted too.
        if keys.is_empty() && self.session.multi().is_some() && !entry.is(Trait::Immediate) {
            return routes.is_sharded || !routes.is_whole;
        }
        let is_elsewhere = |slot| routes.ownership_of(slot) != Ownership::Serves;
        match self.session.place_of(entry, args) {
            Ok(Place::Slot(slot)) => is_elsewhere(slot),
            Ok(Place::Keys) => keys.iter().all(|key| is_elsewhere(slot_of(args[key.position]))),
            Ok(Place::Any) | Err(_) => false,
            Ok(Place::All | Place::Scan | Place::Group(_)) => {
                entry.command.runs == Runs::Leader
                    && self.ownership_of_group(routes) != Ownership::Serves
            }
        }
    }

    /// What to do with a command for this whole group, as the client's node knows the group.
    fn ownership_of_group(&self, routes: &Routes) -> Ownership {
        routes.ownership_of_group(match self.session.forward.is_remote {
            true => self.session.forward.epoch,
            false => routes.group(routes.own).map_or(0, |it| it.epoch),
        })
    }

    fn locate(
        &mut self,
        routes: &Routes,
        entry: &'static CommandEntry,
        args: Args<'_>,
    ) -> Option<Ran> {
        let is_remote = self.session.forward.is_remote;
        let is_routed = routes.is_sharded && !is_remote;
        if !self.leads && !is_routed {
            self.session.note_watch(entry, args);
            return None;
        }
        let place = match self.session.place_of(entry, args) {
            Ok(place) => place,
            Err(violation) => return self.report_violation(routes, entry, violation),
        };
        self.session.note_watch(entry, args);
        let ownership = match place {
            _ if !self.leads => Ownership::Elsewhere,
            Place::Slot(slot) => routes.ownership_of(slot),
            Place::Any => Ownership::Serves,
            Place::Keys => {
                let keys = keys_of(entry, args).unwrap_or_default();
                let each = keys.iter().map(|key| routes.ownership_of(slot_of(args[key.position])));
                each.max().unwrap_or(Ownership::Serves)
            }
            Place::All | Place::Scan if is_routed => Ownership::Elsewhere,
            Place::Group(Some(id)) if is_routed && routes.position_of(id) != routes.own => {
                Ownership::Elsewhere
            }
            _ => self.ownership_of_group(routes),
        };
        match ownership {
            Ownership::Serves => {
                if routes.is_strict {
                    self.count_load(place, entry, args);
                }
                if entry.is(Trait::RunsScript)
                    || entry.is(Trait::RunsTransaction)
                    || entry.is(Trait::Wraps)
                    || entry.is(Trait::Watches)
                {
                    let slot = if let Place::Slot(slot) = place { Some(slot) } else { None };
                    self.session.running.slot_rule =
                        Some(SlotRule { slot, is_strict: routes.is_strict });
                }
                None
            }
            Ownership::Waits
                if routes.has_lost_group() || self.server.groups().is_stalled.load(Relaxed) =>
            {
                Some(self.fail(entry, routes.stalled().as_bytes()))
            }
            Ownership::Waits => Some(self.hold(self.server.node.router.hold())),
            Ownership::Elsewhere if is_remote => {
                self.session.forward.is_declined = true;
                Some(Ran::Stopped(Next::Waiting))
            }
            Ownership::Elsewhere => self.send_to(routes, place, entry, args),
        }
    }

    #[inline]
    fn count_load(&self, place: Place, entry: &CommandEntry, args: Args<'_>) {
        let load = &self.server.groups().load;
        match place {
            Place::Slot(slot) => load.count(slot),
            Place::Keys => {
                let keys = keys_of(entry, args).unwrap_or_default();
                keys.iter().for_each(|key| load.count(slot_of(args[key.position])));
            }
            _ => {}
        }
    }

    /// Counts a command that several groups cannot run, and refuses it in strict mode.
    #[cold]
    fn report_violation(
        &mut self,
        routes: &Routes,
        entry: &'static CommandEntry,
        violation: Violation,
    ) -> Option<Ran> {
        // An operator's commands keep working until there really are several groups.
        let is_sharded = routes.is_sharded || routes.record.is_sharded();
        if violation == Violation::NoGroup && entry.has(Flag::Admin) && !is_sharded {
            let is_paused = routes.is_paused || routes.record.frozen().is_some();
            return is_paused.then(|| self.fail(entry, violation.error(entry).as_bytes()));
        }
        let refused = routes.is_strict.then(|| violation.error(entry));
        if !std::mem::replace(&mut self.session.running.has_violation, true) {
            self.server.groups().violations.note(entry, violation);
        }
        refused.map(|text| self.fail(entry, text.as_bytes()))
    }

    /// Sends a command to other groups, or to this one's leader.
    fn send_to(
        &mut self,
        routes: &Routes,
        place: Place,
        entry: &'static CommandEntry,
        args: Args<'_>,
    ) -> Option<Ran> {
        let position = match place {
            Place::Slot(slot) => routes.owners.of(slot),
            Place::Group(Some(id)) => routes.position_of(id),
            Place::Group(None) | Place::Any => routes.own.or(routes.owners.of(0)),
            Place::Keys | Place::All | Place::Scan => None,
        };
        let is_keyed = joins_rounds(entry, args, place);
        if matches!(place, Place::Slot(_))
            && position.is_some()
            && position == routes.own
            && let Some(ran) = self.read_here(entry, args)
        {
            return Some(ran);
        }
        // Another group must not act on this command before the client's earlier ones here are
        // committed: it may publish a message about them.
        if !is_keyed && self.leads && self.reply.len() > self.start {
            return Some(Ran::Stopped(Next::Again));
        }
        if !is_keyed && !matches!(place, Place::All | Place::Scan) {
            let ran = self.with_target(position, |batch| batch.forward(entry, args));
            if self.session.forward.is_collecting() {
                self.session.forward.seal();
            }
            return Some(ran);
        } else if let Some(ran) = self.check_forwardable(entry) {
            return Some(ran);
        }
        self.session.freshness.note_forwarded();
        if entry.command.runs == Runs::ByParameter {
            let argv = cluster_wide_part(args);
            let asked = self.ask(entry, Question::Parameters, [(entry, &argv[..])]);
            self.session.forward.scatter(place);
            return Some(asked);
        }
        self.session.begin_round(Purpose::Commands, entry);
        self.session.command_done();
        self.enqueue(entry, args);
        self.session.forward.scatter(place);
        if !is_keyed {
            self.session.forward.seal();
        }
        Some(Ran::Done)
    }

    /// Calls `send` so that the link that it asks for is the one to this group.
    fn with_target(&mut self, position: Position, send: impl FnOnce(&mut Self) -> Ran) -> Ran {
        self.target = Some(position);
        let ran = send(self);
        self.target = None;
        ran
    }

    /// Adds a command's place to the round that is being collected. Returns false if it cannot join,
    /// because commands without keys wait for all earlier ones.
    #[inline]
    pub(super) fn join_by_slot(&mut self, entry: &CommandEntry, args: Args<'_>) -> bool {
        if !self.groups.is_some_and(|routes| routes.is_sharded) {
            self.session.note_watch(entry, args);
            return true;
        }
        let place = self.session.place_of(entry, args).ok();
        let place = place.filter(|place| joins_rounds(entry, args, *place));
        place.inspect(|place| self.session.forward.scatter(*place)).is_some()
    }

    /// A command that reads this node's own store must be meant for its group.
    fn check_own_group(&mut self, routes: &Routes, entry: &'static CommandEntry) -> Option<Ran> {
        let own = routes.group(routes.own).map(|group| group.id());
        let text = match self.session.group {
            _ if !self.session.is_per_group() => Violation::NoGroup.error(entry),
            Some(id) if Some(id) != own => format!("ERR send this command to a node of group {id}"),
            _ if own.is_none() => "ERR this node's group has no slots".into(),
            _ => return None,
        };
        Some(self.fail(entry, text.as_bytes()))
    }

    /// Runs a command such as SUBSCRIBE, and holds its reply until all leaders know its effect.
    fn announce_everywhere(
        &mut self,
        routes: &Routes,
        entry: &'static CommandEntry,
        args: Args<'_>,
    ) -> Option<Ran> {
        if self.session.forward.unverified.is_some() || self.server.is_cut_off() {
            return None;
        }
        if self.hears_no_channel(routes, entry, args) {
            // Many clients subscribe again only on a new connection.
            self.session.client().awaits_group.store(true, Relaxed);
            let text = routes.unreachable(routes.owners.of(slot_of(args[1])));
            return Some(self.fail(entry, text.as_bytes()));
        }
        let mark = self.reply.len();
        let ran = self.execute(entry, args);
        if matches!(ran, Ran::Done) && self.session.reply_mode == ReplyMode::On {
            self.session.begin_round(Purpose::Confirmation, entry);
            self.session.forward.scatter(Place::All);
            self.session.forward.keep(&self.reply.as_slice()[mark..]);
            self.reply.truncate(mark);
        }
        Some(ran)
    }

    /// Whether a command subscribes only to channels of groups that this node has given up on. An
    /// embedded application cannot connect elsewhere, so it may wait for them.
    fn hears_no_channel(&self, routes: &Routes, entry: &CommandEntry, args: Args<'_>) -> bool {
        let is_unheard = |channel: &&[u8]| {
            let owner = routes.group(routes.owners.of(slot_of(channel)));
            // Keyspace events and invalidations come from the groups of their keys.
            !channel.starts_with(b"__key")
                && !channel.starts_with(b"__redis__:")
                && owner.is_some_and(|group| self.server.node.router.is_down(group.id()))
        };
        entry.is(Trait::SubscribesToChannels)
            && self.session.peer().transport != Transport::Embedded
            && args[1..].iter().all(is_unheard)
    }

    /// Only the first group has the tokens.
    fn log_in_by_token(
        &mut self,
        routes: &Routes,
        entry: &'static CommandEntry,
        args: Args<'_>,
    ) -> Option<Ran> {
        let is_token = password_in(entry, args).is_some_and(tokens::is_token);
        if !is_token || routes.is_in_first_group() || self.session.forward.is_remote {
            return None;
        }
        Some(self.with_target(routes.owners.of(0), |batch| match batch.link() {
            Ok(link) => batch.ask_for_login(link, entry, args),
            Err(held) => held.unwrap_or_else(|| batch.fail_without_leader(entry)),
        }))
    }

    /// How many of the next `repeats` commands, which repeat `entry`, this leader may run unrouted.
    #[inline]
    pub(super) fn served_repeats(
        &self,
        entry: &CommandEntry,
        ahead: &Lookahead<'c>,
        repeats: usize,
    ) -> usize {
        let Some(routes) = self.groups.filter(|routes| routes.is_strict) else { return repeats };
        let served_slot = |number: usize| {
            let args = ahead.window.args(ahead.next + number);
            let slot = entry.has_one_key(args.len()).then(|| slot_of(args[1]));
            slot.filter(|slot| routes.ownership_of(*slot) == Ownership::Serves)
        };
        let load = &self.server.groups().load;
        (0..repeats).map_while(served_slot).inspect(|slot| load.count(*slot)).count()
    }
}

/// Whether a command may share a round with commands for other groups.
fn joins_rounds(entry: &CommandEntry, args: Args<'_>, place: Place) -> bool {
    matches!(place, Place::Slot(_) | Place::Keys)
        && matches!(entry.spread, Spread::Keys | Spread::Scattered(_))
        && !entry.is(Trait::Immediate)
        && !is_solitary(entry, args)
}
