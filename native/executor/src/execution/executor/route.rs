//! Decides where a command runs on a node of a finalized cluster; see [`crate::node::forward`].

use std::sync::Arc;

use ferric_commands::Args;
use ferric_commands::table::{self, CommandEntry, Flag, Runs, Trait, keys_of};
use ferric_sharding::GroupId;
use ferric_values::pattern::is_option;

use super::batch::Batch;
use super::divide::{check_divisible, cluster_wide_part, leaders_part};
use super::{Ran, find};
use crate::base::control::Control;
use crate::base::errors::OwnError;
use crate::base::progress::Next;
use crate::execution::once;
use crate::execution::redirect::check_slots;
use crate::node::discovery::Service;
use crate::node::forward::round::{Purpose, Question};
use crate::node::forward::router::{Link, Route};
use crate::node::forward::slot::Slot;
use crate::node::forward::{WRITES_IN_DOUBT, has_effects, is_for_leader, is_solitary};
use crate::node::groups::place::Place;
use crate::node::session::{ReplyMode, Session};
use crate::state::acl::tokens;
use crate::state::clients::Transport;
use crate::state::forward::wire::RemoteWatch;
use crate::state::refusal::{NO_LEADER, Refusal};

impl Batch<'_> {
    /// Handles a command that needs no admission: it joins a round, has to wait for one, or was
    /// admitted before it queried the leader.
    pub(super) fn intercept(&mut self, args: Args<'_>) -> Option<Ran> {
        self.unrepeatable += 1;
        if self.session.forward.is_remote {
            // Nothing is forwarded a second time.
            self.session.forward.is_declined = !self.leads;
            return (!self.leads).then_some(Ran::Stopped(Next::Waiting));
        }
        if self.session.forward.is_collecting() {
            let joining = self.may_join(args).filter(|entry| self.join_by_slot(entry, args));
            let Some(entry) = joining else { return Some(Ran::Stopped(Next::Waiting)) };
            self.session.note_command(entry.index);
            self.enqueue(entry, args);
            return Some(Ran::Done);
        }
        let index = self.session.running.answer.as_ref()?.index;
        let Some(entry) = find(args).ok().filter(|entry| entry.index == index) else {
            // An embedded caller has abandoned its command.
            self.session.command_done();
            return None;
        };
        let mark = self.reply.len();
        let ran = self.finish_answered(entry, args);
        if self.session.reply_mode != ReplyMode::On && !matches!(ran, Ran::Stopped(_)) {
            self.drop_reply(mark, args);
        }
        Some(ran)
    }

    /// Returns the command if it can go to the leader with the preceding ones. A command that this
    /// node would refuse waits for their replies.
    fn may_join(&self, args: Args<'_>) -> Option<&'static CommandEntry> {
        let (server, session, account) = (self.server, &*self.session, self.session.account());
        let is_possible = session.forward.has_space(session.reply_mode)
            && !session.is_monitor()
            && !server.node.pause.is_active()
            && server.missing(args).is_none();
        find(args).ok().filter(|entry| {
            is_possible
                && entry.command.runs == Runs::Leader
                && !is_solitary(entry, args)
                && !is_per_node(session, entry)
                // The invalidations of a round's own writes follow all of its replies.
                && !(session.takes_pushes()
                    && session.forward.ends_with_write()
                    && !entry.has(Flag::Write))
                && entry.accepts(args.len())
                && !(server.clients().orphans.are_any() && self.follows_orphan(entry, args))
                && (session.service != Service::Cluster
                    || check_slots(server, session, entry, args).is_ok())
                && (account.is_unrestricted()
                    || account.user().check(entry, args, server.database_scope(session)).is_ok())
        })
    }

    /// Runs an admitted command here, sends it to the leader, or holds it until there is a leader.
    pub(super) fn route(&mut self, entry: &'static CommandEntry, args: Args<'_>) -> Ran {
        let runs = self.runs(entry, args);
        if self.session.has_outdated_login(self.server) {
            if runs != Runs::Login {
                return self.end_outdated_login();
            }
            // A new login that fails must not leave the old one in place.
            self.session.log_out(self.server.acl());
        }
        if let Some(ran) = self.route_by_slot(entry, args, runs) {
            return ran;
        }
        if self.leads {
            return self.lead(entry, args, runs);
        }
        match runs {
            Runs::Node if !self.server.is_open() && entry.is(Trait::NeedsStore) => {
                self.fail(entry, b"LOADING this node is reopening its store")
            }
            Runs::Node => self.execute(entry, args),
            Runs::Announced => self.announce(entry, args),
            Runs::Login => self.log_in(entry, args),
            Runs::Leader | Runs::ByParameter => {
                self.read_here(entry, args).unwrap_or_else(|| self.forward(entry, args))
            }
        }
    }

    fn end_outdated_login(&self) -> Ran {
        self.session.client().log_disconnect("it logged in while this node had outdated users");
        Ran::Control(Control::Close)
    }

    /// Where a command runs: as the table says, except for calls that turn out to need no leader.
    fn runs(&self, entry: &CommandEntry, args: Args<'_>) -> Runs {
        let session = &*self.session;
        if self.leads && entry.command.runs == Runs::Node && entry.is(Trait::ReadsSlot) {
            return Runs::Leader;
        }
        let is_local = match entry.command.runs {
            _ if session.service.is_sentinel() || is_per_node(session, entry) => true,
            _ if entry.is(Trait::SavesFile) => {
                !session.forward.is_remote && self.server.config().redis_files().concern_save()
            }
            Runs::Leader if entry.is(Trait::RunsTransaction) => {
                let watches =
                    session.watching().is_some() || session.forward.watch != RemoteWatch::None;
                session.multi().is_none_or(|multi| {
                    let mut queue = multi.queue();
                    multi.refused || !watches && !queue.any(|(it, argv)| is_for_leader(it, &argv))
                })
            }
            // WATCH is an error in a transaction, and a subscriber's PING has another form.
            Runs::Leader => {
                session.multi().is_some()
                    || entry.is(Trait::ForSubscribers) && session.is_subscriber()
            }
            Runs::Login => password_in(entry, args).is_none(),
            Runs::ByParameter => {
                let pairs: Vec<_> =
                    args[2..].as_chunks::<2>().0.iter().map(|it| (it[0], it[1])).collect();
                !args.len().is_multiple_of(2)
                    || !is_for_leader(entry, args)
                    || self.server.config().listener_changes(&pairs).is_err()
            }
            Runs::Node | Runs::Announced => false,
        };
        if is_local { Runs::Node } else { entry.command.runs }
    }

    fn lead(&mut self, entry: &'static CommandEntry, args: Args<'_>, runs: Runs) -> Ran {
        if !matches!(runs, Runs::Node | Runs::Announced)
            && let Some(stopped) = self.await_leadership()
        {
            return stopped;
        }
        if runs != Runs::Node {
            if !self.is_sharded() {
                self.session.forward.unbind();
            } else if entry.is(Trait::Immediate) && !self.session.forward.is_remote {
                self.session.forward.check_watch(true);
            }
            self.session.forward.generation = self.server.generation();
            if let Some(ran) = self.check_leader(entry, self.server.leadership()) {
                return ran;
            }
            self.needs_lease |= runs != Runs::Announced;
        }
        if runs == Runs::Leader {
            self.note_write(entry);
            let is_read =
                !has_effects(entry) && !is_solitary(entry, args) && !entry.is(Trait::Immediate);
            let tracks = self.session.client().tracking().is_on();
            if is_read && !tracks && self.session.reply_mode == ReplyMode::On {
                self.unrepeatable -= 1;
            }
        }
        self.execute_as_leader(entry, args)
    }

    /// Closes the connection or fails the command if the session cannot continue under this
    /// leadership.
    fn check_leader(&mut self, entry: &CommandEntry, leadership: u64) -> Option<Ran> {
        let (group, server, session) = (self.foreign_target(), self.server, &mut *self.session);
        if session.forward.is_remote {
            return None;
        }
        // The leader may have become known since the command was routed.
        if session.has_outdated_login(server) {
            return Some(self.end_outdated_login());
        }
        if !session.follow_leader(server, group, leadership) {
            return Some(Ran::Control(Control::Close));
        }
        if session.forward.may_have_lost_writes && entry.is(Trait::WaitsForReplicas) {
            session.forward.may_have_lost_writes = false;
            return Some(self.fail(entry, WRITES_IN_DOUBT.as_bytes()));
        }
        None
    }

    fn note_write(&mut self, entry: &CommandEntry) {
        if self.server.config().is_async_in(self.session.db()) {
            let group = self.foreign_target();
            self.session.forward.followed(group).has_written |=
                has_effects(entry) || entry.is(Trait::RunsTransaction);
        }
    }

    fn is_sharded(&self) -> bool {
        self.groups.is_some_and(|routes| routes.is_sharded)
    }

    /// The group that the running command is being sent to, unless that is this node's.
    #[inline]
    fn foreign_target(&self) -> Option<GroupId> {
        let (position, routes) = self.target.zip(self.groups)?;
        routes.group(position).filter(|_| routes.is_foreign(position)).map(|group| group.id())
    }

    pub(super) fn fail(&mut self, entry: &CommandEntry, text: &[u8]) -> Ran {
        if entry.is(Trait::RunsTransaction) {
            self.session.leave_multi();
        }
        self.refuse(Refusal::of(entry, text));
        Ran::Done
    }

    pub(super) fn fail_without_leader(&mut self, entry: &CommandEntry) -> Ran {
        let target = self.target.zip(self.groups);
        let text = target.map_or(NO_LEADER.into(), |(position, it)| it.unreachable(position));
        let ran = self.fail(entry, text.as_bytes());
        let is_own = target.is_none_or(|(position, routes)| position == routes.own);
        if is_own && self.session.service.rediscovers_on_close() {
            Ran::Control(Control::Close)
        } else {
            ran
        }
    }

    /// The link to the leader. The error says how the command waits for one, or is `None` after a
    /// timeout.
    pub(super) fn link(&mut self) -> Result<Arc<Link>, Option<Ran>> {
        let target = self.target.zip(self.groups);
        self.note_epoch();
        let server = self.server;
        match target.map_or_else(|| server.route(), |(at, routes)| server.route_to(routes, at)) {
            Route::Link(link) => Ok(link),
            Route::Hold(slot) => Err(Some(self.hold(slot))),
            Route::Down => Err(None),
        }
    }

    fn note_epoch(&mut self) {
        let group = self.groups.and_then(|routes| routes.group(self.target.unwrap_or(routes.own)));
        self.session.forward.epoch = group.map_or(0, |group| group.epoch);
    }

    /// The leadership ID if the session's stream already goes to the leader. That spares a clone of
    /// the link, whose count all threads would write.
    fn bound_leadership(&mut self) -> Option<u64> {
        self.note_epoch();
        let link = self.session.forward.link().filter(|_| self.target.is_none())?;
        self.server.node.router.is_target(link).then(|| link.leadership())
    }

    /// Stops the running command until the slot is released.
    pub(super) fn hold(&mut self, slot: Arc<Slot>) -> Ran {
        self.session.forward.held = Some(slot);
        self.session.end_turn();
        Ran::Stopped(Next::Waiting)
    }

    fn bind(&mut self, link: Arc<Link>) {
        self.session.bind(link, self.is_sharded());
    }

    /// Fails a command that began here, while this node was its leader.
    pub(super) fn check_forwardable(&mut self, entry: &CommandEntry) -> Option<Ran> {
        let has_job =
            self.session.job().is_some() && !entry.has(Flag::Readonly) && !entry.is(Trait::Watches);
        (has_job || self.session.running.sent_keys.is_some())
            .then(|| self.fail(entry, OwnError::LeaderChanged.text().as_bytes()))
    }

    pub(super) fn forward(&mut self, entry: &'static CommandEntry, args: Args<'_>) -> Ran {
        if let Some(ran) = self.check_forwardable(entry) {
            return ran;
        }
        let (leadership, link) = match self.bound_leadership() {
            Some(leadership) => (leadership, None),
            None => match self.link() {
                Ok(link) => (link.leadership(), Some(link)),
                Err(held) => return held.unwrap_or_else(|| self.fail_without_leader(entry)),
            },
        };
        if let Some(ran) = self.check_leader(entry, leadership) {
            return ran;
        }
        if self.pops_for_closed_client(entry, args) {
            return Ran::Control(Control::Close);
        }
        if let Some(link) = link {
            self.bind(link);
        }
        self.session.freshness.note_forwarded();
        if entry.is(Trait::RunsTransaction) {
            return self.forward_transaction(entry, args);
        }
        if entry.command.runs == Runs::ByParameter {
            let argv = cluster_wide_part(args);
            return self.ask(entry, Question::Parameters, [(entry, &argv[..])]);
        }
        self.session.begin_round(Purpose::Commands, entry);
        self.session.command_done();
        self.enqueue(entry, args);
        if is_solitary(entry, args) {
            self.session.forward.seal();
        }
        Ran::Done
    }

    pub(super) fn enqueue(&mut self, entry: &'static CommandEntry, args: Args<'_>) {
        self.session.forward.add(entry, args);
        self.note_kind(entry, args);
        self.note_write(entry);
        self.sample(entry, args);
        let client = self.session.client();
        if client.tracking().is_on() {
            if client.tracking().registers() {
                self.register_reads(entry, args);
            }
            self.session.end_caching_choice(entry);
        }
    }

    /// Registers a tracking client under the keys that the leader may read for it.
    fn register_reads(&mut self, entry: &'static CommandEntry, args: Args<'_>) {
        let (entry, args) = table::wrapped(entry, args).unwrap_or((entry, args));
        self.session.forward.tracks_scripts |= entry.is(Trait::RunsScript);
        if entry.has(Flag::Readonly) || entry.is(Trait::RunsScript) {
            for key in keys_of(entry, args).unwrap_or_default() {
                self.server.tracking().register(self.session.id(), args[key.position]);
            }
            self.server.limit_tracking();
        }
    }

    /// Sends commands, possibly none, on the session's stream, and stops the current command. That
    /// is dispatched again with the answer, or without one if it has to ask again.
    pub(super) fn ask<'a>(
        &mut self,
        entry: &CommandEntry,
        question: Question,
        commands: impl IntoIterator<Item = (&'static CommandEntry, Args<'a>)>,
    ) -> Ran {
        self.session.begin_round(Purpose::Question(question), entry);
        self.session.end_turn();
        commands.into_iter().for_each(|(entry, args)| self.session.forward.add(entry, args));
        Ran::Stopped(Next::Waiting)
    }

    fn forward_transaction(&mut self, exec: &'static CommandEntry, args: Args<'_>) -> Ran {
        if let Some(Err(text)) = self.session.multi().map(check_divisible) {
            return self.fail(exec, text.as_bytes());
        }
        self.session.forward.check_watch(false);
        if self.session.watching().is_some() {
            // The keys were watched while this node was the leader.
            self.session.forward.watch = RemoteWatch::Lost;
        }
        let Some(multi) = self.session.take_multi() else { return self.execute(exec, args) };
        let mode = self.session.client().tracking();
        let chooses = || multi.entries().any(|entry| entry.is(Trait::ChoosesCaching));
        let registers = mode.registers() || mode.is_on() && chooses();
        let waiting = self.ask(exec, Question::Transaction, []);
        // ONCE stores the whole reply.
        let is_whole = once::is_marked(&multi);
        for (entry, argv) in multi.queue().filter(|(it, argv)| is_whole || is_for_leader(it, argv))
        {
            let argv = leaders_part(entry, argv, self.server.config());
            self.session.forward.add(entry, &argv);
            if registers {
                self.register_reads(entry, &argv);
            }
        }
        self.session.forward.add(exec, args);
        self.session.set_multi(Some(multi));
        self.note_write(exec);
        waiting
    }

    /// Completes a command with the leader's answer.
    fn finish_answered(&mut self, entry: &'static CommandEntry, args: Args<'_>) -> Ran {
        let Some(answer) = &self.session.running.answer else { return self.execute(entry, args) };
        let is_revoked = answer.is_revoked;
        let is_transaction = answer.question == Question::Transaction;
        let refusal = is_transaction.then(|| answer.exec_refusal()).flatten();
        let final_reply = match answer.question {
            _ if refusal.is_some() => refusal.as_deref(),
            Question::Login => None,
            Question::Parameters => Some(&answer.replies[..]).filter(|it| it.starts_with(b"-")),
            Question::Transaction => {
                let (reply, multi) = (answer.exec_reply(), self.session.multi());
                let has_run = reply.starts_with(b"*") && !reply.starts_with(b"*-");
                let is_mixed = multi.is_some_and(|multi| {
                    !once::is_marked(multi)
                        && multi.entries().any(|it| it.command.runs != Runs::Leader)
                });
                Some(reply).filter(|_| !(has_run && is_mixed))
            }
        };
        let ran = match final_reply {
            None => self.execute(entry, args),
            Some(reply) => {
                self.reply.raw(reply);
                self.meter.begin(entry.index);
                self.meter.end();
                if entry.is(Trait::RunsTransaction) {
                    self.session.leave_multi();
                }
                self.session.command_done();
                self.session.end_caching_choice(entry);
                Ran::Done
            }
        };
        if is_revoked && matches!(ran, Ran::Done) { Ran::Control(Control::Close) } else { ran }
    }

    /// Runs a command whose reply must wait until the leader knows its effect, such as SUBSCRIBE.
    fn announce(&mut self, entry: &'static CommandEntry, args: Args<'_>) -> Ran {
        let link = match self.server.route() {
            Route::Link(link) => link,
            // An embedded application cannot connect elsewhere. Its messages resume once there is a
            // leader.
            Route::Down if self.session.peer().transport != Transport::Embedded => {
                return self.fail_without_leader(entry);
            }
            _ if self.session.forward.unverified.is_some() => return self.announce_later(entry),
            _ => return self.execute(entry, args),
        };
        if let Some(ran) = self.check_leader(entry, link.leadership()) {
            return ran;
        }
        let mark = self.reply.len();
        let ran = self.execute(entry, args);
        if matches!(ran, Ran::Done) && self.session.reply_mode == ReplyMode::On {
            self.bind(link);
            self.session.begin_round(Purpose::Confirmation, entry);
            self.session.forward.keep(&self.reply.as_slice()[mark..]);
            self.reply.truncate(mark);
        }
        ran
    }

    /// A subscriber sends no further command, so its login has to be verified first.
    fn announce_later(&mut self, entry: &CommandEntry) -> Ran {
        match self.link() {
            Ok(_) => Ran::Stopped(Next::Again),
            Err(held) => held.unwrap_or_else(|| self.fail_without_leader(entry)),
        }
    }

    fn log_in(&mut self, entry: &'static CommandEntry, args: Args<'_>) -> Ran {
        let link = match self.link() {
            Ok(link) => link,
            Err(Some(held)) => return held,
            // See `forward::login`.
            Err(None) => return self.execute(entry, args),
        };
        self.ask_for_login(link, entry, args)
    }

    pub(super) fn ask_for_login(
        &mut self,
        link: Arc<Link>,
        entry: &CommandEntry,
        args: Args<'_>,
    ) -> Ran {
        self.bind(link);
        // Tokens are data, which this node may not have yet.
        let token = password_in(entry, args).filter(|arg| tokens::is_token(arg));
        let argv = token.map(|token| [&b"AUTH"[..], token]);
        let auth = table::lookup(b"auth").zip(argv.as_ref().map(|argv| &argv[..]));
        self.ask(entry, Question::Login, auth)
    }

    /// Sends the round that this call has begun, if any, and returns how the call then ends.
    #[inline]
    pub(super) fn send_round(&mut self) -> Option<Next> {
        if !self.session.forward.is_collecting() {
            return None;
        }
        self.gather_round();
        let wakes = self.long || !self.session.own_thread;
        self.session.send_round(self.server, wakes, self.takes_streams);
        Some(Next::Waiting)
    }

    /// Lets a round whose commands are all for one other leader take the ordinary way, on which large
    /// replies are streamed.
    fn gather_round(&mut self) {
        let (Some(routes), places) = (self.groups, self.session.forward.places()) else { return };
        let owner =
            |it: &Place| if let Place::Slot(slot) = it { routes.owners.of(*slot) } else { None };
        let position = places.first().and_then(owner);
        if position.is_none() || places.iter().any(|place| owner(place) != position) {
            return;
        }
        self.target = Some(position);
        if let Route::Link(link) = self.server.route_to(routes, position)
            && !link.is_own()
            && !self.session.is_replaying()
        {
            let group = self.foreign_target();
            self.session.follow_leader(self.server, group, link.leadership());
            self.session.forward.followed(group).has_written |=
                self.server.config().is_async_in(self.session.db());
            self.bind(link);
            self.session.forward.gather();
        }
        self.target = None;
    }
}

/// The password or token of an AUTH or HELLO.
pub(super) fn password_in<'a>(entry: &CommandEntry, args: Args<'a>) -> Option<&'a [u8]> {
    if entry.is(Trait::EndsWithPassword) {
        return args.last().copied();
    }
    args.get(2..)?.windows(3).find(|argv| is_option(argv[0], "auth")).map(|argv| argv[2])
}

/// Clients of Redis Cluster send PUBSUB to every node, and add up the replies.
fn is_per_node(session: &Session, entry: &CommandEntry) -> bool {
    session.service == Service::Cluster && entry.is(Trait::CountsSubscribers)
}
