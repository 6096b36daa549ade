//! The commands of one call: decoding, admission, execution and the handling of faults.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use ferric_commands::eviction::Room;
use ferric_commands::notifications::Events;
use ferric_commands::table::{self, CommandEntry, Flag, Trait};
use ferric_engine::{Access, Lsn, Missing};
use ferric_resp::{ArgSlices, Encoder, Feed, Limits, Protocol, Step};

use crate::acl::CallOrigin;
use crate::clock::steady_ms;
use crate::cold::Keyspace;
use crate::context::{Args, Fault, Handler, Invocation, Outcome, Rerun, Surroundings, run};
use crate::control::Control;
use crate::discovery::{self, Service};
use crate::forward::drain::Permit;
use crate::functions;
use crate::once;
use crate::pubsub::MailNews;
use crate::refusal;
use crate::scripts::{self, Kind};
use crate::server::Server;
use crate::session::{ReplyMode, Session};
use crate::transactions;

use super::lookahead::{self, Lookahead};
use super::meter::{Exclusive, Meter};
use super::{
    CLOCK_BYTES, FIRST_REPLY, LONG_PATIENCE, Lent, MAX_REPLY, Next, OWN_SLICE, PATIENCE,
    QUICK_WORDS, Ran, SLICE, find, reads, wants_quick,
};
use crate::refusal::Refusal;

/// The commands of one call.
pub(super) struct Batch<'c> {
    pub(super) server: &'c Server,
    pub(super) session: &'c mut Session,
    pub(super) access: Access<'c>,
    pub(super) reply: Encoder,
    pub(super) meter: Meter<'c>,
    /// The events that the running command will publish.
    pub(super) events: Events<'c>,
    pub(super) now_us: u64,
    pub(super) long: bool,
    /// Where this call's replies begin.
    pub(super) start: usize,
    /// Bytes moved when the clock was last read.
    pub(super) clocked: usize,
    /// A command requires the replies to wait for the disk regardless of the durability setting.
    pub(super) sync: bool,
    /// The log position that messages and replies to blocked commands depend on.
    pub(super) served: Lsn,
    /// The batch may have published messages that are held until its commit.
    pub(super) has_held_messages: bool,
    /// Why the store accepts no writes, if it does not.
    pub(super) failure: Option<String>,
    /// Auditing is enabled.
    pub(super) audited: bool,
    /// HOTKEYS or COMMANDLOG wants the size of each command and reply.
    pub(super) measures: bool,
    /// The disk is full: the engine refuses writes that need space.
    pub(super) full: bool,
    /// See [`crate::gate::Gate::awaits_second_voter`].
    pub(super) is_only_copy: bool,
    /// The handlers of server commands.
    pub(super) functions: &'static [Option<Handler>],
    /// See [`Permit`].
    pub(super) routes: bool,
    pub(super) leads: bool,
    /// The replies are valid only if this node is still the leader at the end of the call.
    pub(super) needs_lease: bool,
    /// If commands are routed: the number of actions other than local reads.
    pub(super) unrepeatable: usize,
    /// A lease, or the bound on staleness, lets this call read without a barrier.
    pub(super) is_current: bool,
    /// Bytes of input after the running command.
    pub(super) unread: usize,
    pub(super) reading: reads::Reading,
    pub(super) follower_reads: u64,
}

impl<'c> Batch<'c> {
    pub(super) fn new(
        server: &'c Server,
        session: &'c mut Session,
        &Permit { routes, leads, .. }: &Permit<'_>,
        out: &mut Vec<u8>,
        long: bool,
        now_us: u64,
    ) -> Batch<'c> {
        let mut buffer = std::mem::take(out);
        buffer.reserve(FIRST_REPLY);
        let slice = match (long, session.has_own_thread()) {
            (true, _) => server.long_slice,
            (false, true) => OWN_SLICE,
            (false, false) => SLICE,
        };
        let mut access = server.engine().enter(now_us / 1000);
        access.set_blocking(long);
        access.set_commits(session.has_own_thread() && !server.config().is_async());
        access.set_patience(if long { LONG_PATIENCE } else { PATIENCE });
        let events = Events::new(server.config().events());
        if leads {
            server.field_expiry().remove_due(&mut access, server.shards(), &events);
        }
        let start = buffer.len();
        let mut reply = Encoder::with_buffer(buffer, session.protocol());
        reply.set_limit(start.saturating_add(server.largest_reply(session)));
        let measures = server.observation().wants_sizes(server.config().tunables());
        let is_timed = long || wants_quick(server) || server.observation().key_profile.is_on();
        let mut batch = Batch {
            measures,
            access,
            start,
            clocked: 0,
            reply,
            meter: Meter::new(server.stats(), slice, is_timed),
            events,
            failure: if leads { server.engine().failure() } else { None },
            audited: server.audit().is_on(),
            full: leads && server.engine().paused().is_some(),
            is_only_copy: server.awaits_second_voter(),
            functions: functions::of(session),
            server,
            session,
            now_us,
            long,
            sync: false,
            served: 0,
            has_held_messages: false,
            routes,
            leads,
            needs_lease: !routes,
            unrepeatable: 0,
            is_current: false,
            unread: 0,
            reading: reads::Reading::No,
            follower_reads: 0,
        };
        if batch.access.has_changed() || !batch.events.is_empty() {
            // Hash fields have expired, which no client caused.
            batch.follow_up(None);
        }
        batch
    }

    /// Runs the commands of `feed` until the input, the time slice or the reply size is used up.
    pub(super) fn drain(
        &mut self,
        feed: &mut Feed<'_, '_>,
        ahead: &mut Lookahead<'_, '_>,
        slices: &mut ArgSlices,
        mut limits: Limits,
    ) -> Next {
        let offered = feed.remaining();
        loop {
            ahead.step(&mut self.access, self.session.db(), self.server.shards(), feed.remaining());
            match feed.next() {
                Step::Command => {}
                Step::Incomplete { .. } => return Next::Read,
                // The decoder reports it again after the leader's replies.
                Step::Error(_) if self.session.forward.is_collecting() => {
                    self.session.forward.is_malformed = true;
                    return Next::Waiting;
                }
                Step::Error(error) => {
                    error.write_reply(&mut self.reply);
                    self.server.stats().error(b"ERR");
                    return Next::Control(Control::Close);
                }
            }
            self.unread = feed.remaining();
            match slices.with(feed.args(), |args| self.dispatch(args)) {
                Ran::Done if self.reply.is_overflown() => return Next::Control(Control::Close),
                Ran::Done => {}
                Ran::Control(control) => return Next::Control(control),
                Ran::Stopped(next) => {
                    feed.unread();
                    return next;
                }
            }
            if self.session.is_authenticated() != limits.authenticated {
                limits = self.server.limits(self.session);
                feed.set_limits(&limits);
            }
            let left = feed.remaining();
            if left > 0 && (self.reply.gap().is_some() || self.is_used_up(offered - left)) {
                return Next::Again;
            }
        }
    }

    /// Looks up, admits and runs a command, and applies the reply mode.
    pub(super) fn dispatch(&mut self, args: Args<'_>) -> Ran {
        if self.routes
            && let Some(ran) = self.intercept(args)
        {
            return ran;
        }
        self.take_mail(usize::MAX);
        if self.server.config().eviction().is_pressed(&self.access)
            && self.leads
            && !self.make_room()
        {
            return Ran::Stopped(Next::Long);
        }
        let mark = self.reply.len();
        let ran = match self.admit(args) {
            Err(_) if refusal::is_http(args) => Ran::Control(Control::Close),
            Err(refused) => {
                scripts::commands::note_refused(self.session, args);
                let refused = self.spoil_multi(refused);
                self.refuse(refused);
                Ran::Done
            }
            Ok(entry) => match self.postponed(entry, args) {
                Some(wait) => Ran::Stopped(wait),
                None if self.session.multi().is_some() && !transactions::is_immediate(entry) => {
                    self.sample(entry, args);
                    self.queue(entry, args);
                    Ran::Done
                }
                None if self.routes => self.route(entry, args),
                None => self.execute(entry, args),
            },
        };
        if self.session.reply_mode != ReplyMode::On && !matches!(ran, Ran::Stopped(_)) {
            self.drop_reply(mark, args);
        }
        ran
    }

    /// Evicts keys before a command. Returns false if their names have to be read from disk on a
    /// thread that may block.
    #[cold]
    pub(super) fn make_room(&mut self) -> bool {
        if self.server.pause().is_in_effect(steady_ms()) {
            return true;
        }
        self.access.keep_locked(false);
        let eviction = self.server.config().eviction();
        let room = eviction.make_room(&mut self.access, &self.events, self.long);
        if self.access.has_changed() || !self.events.is_empty() {
            self.follow_up(None);
            // Keys that the client tracks may have been evicted. It gets those invalidations before
            // the reply.
            self.take_mail(usize::MAX);
        }
        room != Room::Cold || self.long
    }

    /// Whether the command may run, in Redis's order of checks.
    pub(super) fn admit(&self, args: Args<'_>) -> Result<&'static CommandEntry, Refusal> {
        if let Some(text) = self.server.missing(args) {
            return Err(Refusal { index: None, text });
        }
        let entry = find(args)?;
        self.session.note_command(entry.index);
        if self.session.service.is_sentinel() {
            return discovery::sentinel::admit(self.session, entry, args).map(|()| entry);
        }
        if !entry.accepts(args.len()) {
            return Err(refusal::arity(entry));
        }
        if !self.session.is_authenticated()
            && !entry.has(Flag::NoAuth)
            && self.server.acl().is_closed()
        {
            return Err(refusal::unauthenticated(entry));
        }
        if let Some(reason) = &self.failure
            && (entry.has(Flag::Write) || entry.is(Trait::ChecksHealth))
        {
            return Err(refusal::read_only(entry, reason));
        }
        if entry.has(Flag::NoMulti) && self.session.multi().is_some() {
            return Err(refusal::not_in_multi(entry));
        }
        let place =
            if self.session.multi().is_some() { CallOrigin::Multi } else { CallOrigin::Top };
        self.server
            .permit(self.session, entry, args, place)
            .map_err(|text| Refusal { index: Some(entry.index), text })?;
        if self.session.service == Service::Cluster {
            discovery::check_slots(self.server, self.session, entry, args)
                .map_err(|text| Refusal { index: Some(entry.index), text })?;
        }
        if let Some(multi) = self.session.multi() {
            once::admit_queued(self.server, self.session, multi, (entry, args))
                .map_err(|text| Refusal { index: Some(entry.index), text })?;
        }
        if self.server.config().eviction().is_exhausted() && self.leads && self.adds_data(entry) {
            return Err(refusal::out_of_memory(entry));
        }
        if self.full && entry.is(Trait::ChecksHealth) {
            return Err(refusal::read_only(entry, refusal::NO_SPACE));
        }
        if (self.is_only_copy || self.server.requires_replicas())
            && self.leads
            && self.server.lacks_replicas_for(self.session, entry, args)
        {
            return Err(refusal::no_replicas(entry));
        }
        if self.session.is_monitor() && refusal::is_about_keys(entry) {
            return Err(refusal::monitoring(entry));
        }
        if self.session.is_subscriber()
            && self.session.protocol() == Protocol::Resp2
            && !refusal::is_for_subscribers(entry)
        {
            return Err(refusal::subscribed(entry));
        }
        Ok(entry)
    }

    /// Whether the command may add data, or add to the commands queued for EXEC.
    #[cold]
    pub(super) fn adds_data(&self, entry: &CommandEntry) -> bool {
        let Some(multi) = self.session.multi() else { return entry.has(Flag::DenyOom) };
        if entry.is(Trait::Wraps) || once::is_marked(multi) {
            // ONCE decides, because it may only have to return a stored reply.
            return false;
        }
        if entry.is(Trait::RunsTransaction) {
            return multi.entries().any(|entry| entry.has(Flag::DenyOom));
        }
        !entry.is(Trait::Immediate)
    }

    /// Queues a command for EXEC.
    pub(super) fn queue(&mut self, entry: &'static CommandEntry, args: Args<'_>) {
        let limit = self.server.config().max_query();
        let Some(multi) = self.session.multi_mut() else { return };
        match multi.add(entry, args, limit) {
            Ok(()) => {
                self.reply.raw(b"+QUEUED\r\n");
                if self.audited {
                    self.server.audit().ran(entry, args, self.session.client());
                }
            }
            Err(fault) => {
                multi.refused = true;
                // Nothing has run, so the fault cannot be a rerun.
                self.settle(fault, None, self.reply.len());
            }
        }
        self.session.end_turn();
        self.session.note_multi();
    }

    /// Marks the transaction of a refused command as failed, so that EXEC aborts it. If EXEC itself
    /// is refused, ends the transaction and returns the abort error.
    #[cold]
    pub(super) fn spoil_multi(&mut self, refused: refusal::Refusal) -> refusal::Refusal {
        if refused.index.is_some_and(|index| table::entries()[index].is(Trait::RunsTransaction)) {
            self.session.leave_multi();
            return refusal::aborted(refused);
        }
        if let Some(multi) = self.session.multi_mut() {
            multi.refused = true;
        }
        refused
    }

    #[cold]
    pub(super) fn refuse(&mut self, refused: Refusal) {
        // The command may have been waiting.
        self.session.command_done();
        self.access.keep_locked(false);
        if let Some(index) = refused.index {
            self.server.stats().rejected(index);
        }
        self.server.stats().error(&refused.text);
        self.reply.error_bytes(&refused.text);
    }

    /// Whether a command would pop something for a client that has hung up.
    #[inline]
    pub(super) fn is_for_nobody(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        entry.has(Flag::Blocking)
            && entry.has(Flag::Write)
            && self.session.client().is_abandoned()
            && table::wrapped(entry, args).is_none_or(|(inner, _)| inner.has(Flag::Blocking))
    }

    /// Runs an admitted command.
    pub(super) fn execute(&mut self, entry: &'static CommandEntry, args: Args<'_>) -> Ran {
        if !self.long && self.server.may_take_long(entry, args) {
            return Ran::Stopped(Next::Long);
        }
        if self.is_for_nobody(entry, args) {
            return Ran::Control(Control::Close);
        }
        if !entry.is_callable() {
            // Only a container without subcommands gets here: it is not called by itself.
            self.refuse(refusal::arity(entry));
            return Ran::Done;
        }
        self.meter.begin(entry.index);
        if let Some(stopped) = self.session.stopped() {
            self.meter.resume(stopped);
        }
        let tracks = self.session.client().tracking().is_on();
        if tracks {
            self.server.track(self.session.client(), (entry, args), None);
        }
        let mark = self.reply.len();
        let (mut outcome, mut control) = (Err(Fault::Rerun(Rerun::Long)), None);
        let read =
            (self.reading == reads::Reading::Here).then(|| self.access.begin_follower_read());
        // Even on a thread that may block, most commands are short. Only those that ask for it get
        // snapshots of what they read.
        if !entry.command.long {
            self.access.keep_locked(entry.is_quick && args.len() <= QUICK_WORDS);
            (outcome, control) = self.invoke(entry, args, false);
        }
        if self.long && outcome == Err(Fault::Rerun(Rerun::Long)) {
            self.access.keep_locked(false);
            self.meter.tally.forget();
            self.events.truncate(0);
            self.reply.truncate(mark);
            (outcome, control) = self.invoke(entry, args, true);
        }
        if let Some(read) = read {
            outcome = self.validate(read, outcome);
        }
        let ran = match outcome {
            Ok(()) => control.map_or(Ran::Done, Ran::Control),
            Err(fault) => {
                let fault = self.give_up_on_script(entry, fault);
                self.settle(fault, control, mark)
            }
        };
        if matches!(ran, Ran::Stopped(_)) {
            self.access.keep_locked(false);
            self.meter.stopped();
            self.session.note_stop();
            self.events.truncate(0);
        } else {
            let took = self.meter.end();
            // A blocked command is measured when it is served.
            if let Some(run) = took
                && self.session.blocked().is_none()
            {
                self.note_time(entry, args, run);
            }
            if self.measures {
                self.note_size(entry, args, took.unwrap_or_default(), mark);
            }
            self.sample(entry, args);
            if self.server.observation().monitors.any() {
                self.access.keep_locked(false);
                self.show(entry, args);
            }
            self.session.command_done();
            if self.audited {
                self.access.keep_locked(false);
                self.server.audit().ran(entry, args, self.session.client());
            }
            if tracks {
                self.session.end_caching_choice(entry);
            }
        }
        if self.access.has_changed() || !self.events.is_empty() || self.server.blocked().len() > 0 {
            self.access.keep_locked(false);
            self.follow_up(Some(self.session.id()));
        }
        ran
    }

    /// Calls a command's handler. Unless `long`, the handler must ask for a rerun instead of taking
    /// long. A panic becomes a fault.
    pub(super) fn invoke(
        &mut self,
        entry: &'static CommandEntry,
        args: Args<'_>,
        long: bool,
    ) -> (Outcome, Option<Control>) {
        self.access.set_replaying(self.session.is_replaying());
        // A handler changes nothing after its single write, so a panic leaves consistent state: the
        // reply is truncated, each session setting is set in one step, and the engine's locks are
        // released by unwinding.
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let around = Surroundings {
                access: &mut self.access,
                reply: &mut self.reply,
                tally: &self.meter.tally,
                events: &self.events,
                now_us: self.now_us,
                long,
                in_script: false,
            };
            let (server, functions) = (self.server, self.functions);
            let session = &mut *self.session;
            run(around, &mut Invocation { server, session, entry, functions }, args)
        }));
        self.access.set_replaying(false);
        let running = &mut self.session.running;
        self.sync |= std::mem::take(&mut running.sync);
        self.has_held_messages |= running.has_held_messages;
        self.served = self.served.max(running.mail_depends_on);
        let control = self.session.running.control.take();
        if outcome.is_err() {
            self.access.roll_back();
            self.events.truncate(0);
            self.session.roll_back();
        }
        (outcome.unwrap_or(Err(Fault::error("ERR internal error"))), control)
    }

    /// The disk reads needed by the stopped command at the start of `input`, and by those after it.
    #[cold]
    pub(super) fn missing_of(&mut self, input: &[u8], slices: &mut ArgSlices) -> Missing {
        let limits = self.server.limits(self.session);
        let keyspace = self.keyspace();
        lookahead::note_keys(&mut self.access, keyspace, input, &limits, slices);
        self.take_missing()
    }

    /// The disk reads needed by one command.
    #[cold]
    pub(super) fn missing_of_command(&mut self, args: Args<'_>) -> Missing {
        let keyspace = self.keyspace();
        lookahead::note_command(&mut self.access, keyspace, args, usize::MAX);
        self.take_missing()
    }

    /// Takes the recorded disk reads, with the number of earlier stops: the command may need more
    /// data at once than fits in memory.
    pub(super) fn take_missing(&mut self) -> Missing {
        let mut missing = self.access.take_missing();
        missing.set_attempts(self.session.stopped_cold());
        missing
    }

    pub(super) fn keyspace(&self) -> Keyspace {
        Keyspace { db: self.session.db(), shards: self.server.shards() }
    }

    /// Writes a fault as the error reply, or returns why the command has to wait.
    #[cold]
    pub(super) fn settle(&mut self, fault: Fault, control: Option<Control>, mark: usize) -> Ran {
        self.reply.truncate(mark);
        let text = match fault {
            Fault::Rerun(Rerun::Busy) => return Ran::Stopped(Next::Busy),
            Fault::Rerun(Rerun::Long) => return Ran::Stopped(Next::Long),
            Fault::Rerun(Rerun::Contended) => return Ran::Stopped(self.after_contention(mark)),
            Fault::Rerun(Rerun::Cold) => return Ran::Stopped(Next::Cold),
            Fault::Rerun(Rerun::Waiting) => return Ran::Stopped(Next::Waiting),
            Fault::Blocked(timeout) => return Ran::Control(Control::Block(timeout)),
            Fault::Full if self.server.engine().was_refused_at_ceiling() => {
                refusal::BACKLOG_FULL.into()
            }
            Fault::Full => refusal::misconf(refusal::NO_SPACE),
            Fault::Rerun(Rerun::Paused) => {
                return Ran::Stopped(control.map_or(Next::Again, Next::Control));
            }
            Fault::Failed => {
                let reason = self.server.engine().failure();
                let text = refusal::misconf(reason.as_deref().unwrap_or("the store is closed"));
                self.failure = reason;
                text
            }
            Fault::Error(text) => text.into_owned().into_bytes(),
            Fault::Bytes(text) => text,
            Fault::Ended(text) => text.as_bytes().to_vec(),
            Fault::Counted(text) => {
                self.meter.failed();
                self.reply.error_bytes(&text);
                return Ran::Done;
            }
        };
        self.meter.failed();
        self.server.stats().error(&text);
        self.reply.error_bytes(&text);
        Ran::Done
    }

    /// Fails a command with a BUSY error if a long-running script holds the lock that it needs.
    /// Other commands still run.
    #[cold]
    fn give_up_on_script(&mut self, entry: &CommandEntry, fault: Fault) -> Fault {
        let is_contended = fault == Fault::Rerun(Rerun::Contended);
        let threshold = self.server.config().busy_threshold();
        let script = is_contended.then(|| self.server.scripts().busy(threshold)).flatten();
        let Some(text) = script.map(Kind::busy) else { return fault };
        let refused = Refusal { index: Some(entry.index), text: text.into() };
        // Clients treat any reply to EXEC as the end of their transaction.
        Fault::Bytes(self.spoil_multi(refused).text)
    }

    /// Chooses the next step after a lock timeout. A call that has made progress yields, which lets
    /// a preempted lock holder run. A call without progress moves to a dirty scheduler, where
    /// waiting is harmless.
    pub(super) fn after_contention(&self, mark: usize) -> Next {
        if mark > self.start { Next::Again } else { Next::Long }
    }

    /// CLIENT REPLY: drops the reply that begins at `mark` when it is not wanted.
    #[cold]
    pub(super) fn drop_reply(&mut self, mark: usize, args: Args<'_>) {
        match self.session.reply_mode {
            ReplyMode::On => return,
            ReplyMode::Off => {}
            ReplyMode::SkipNext => self.session.reply_mode = ReplyMode::Skip,
            ReplyMode::Skip => self.session.reply_mode = ReplyMode::On,
        }
        // Replies to (un)subscribe commands are always sent, like messages.
        let is_message = matches!(self.reply.as_slice().get(mark), Some(b'*' | b'>'));
        let subscribes = find(args).is_ok_and(|entry| entry.command.name.ends_with("subscribe"));
        if !(is_message && subscribes) {
            self.reply.truncate(mark);
        }
    }

    /// Whether the call has to stop, having consumed `consumed` bytes of input.
    pub(super) fn is_used_up(&mut self, consumed: usize) -> bool {
        let written = self.reply.len() - self.start;
        if consumed + written > self.clocked + CLOCK_BYTES {
            self.clocked = consumed + written;
            self.meter.read_clock();
        }
        written > MAX_REPLY || self.meter.is_used_up()
    }

    /// Returns the replies in `out`, with the log position that they depend on and the commands'
    /// timing.
    pub(super) fn finish(
        mut self,
        next: &Next,
        out: &mut Vec<u8>,
        bytes_in: usize,
        now_ms: u64,
    ) -> (Lsn, Duration, Exclusive) {
        if *next == Next::Control(Control::Close) {
            self.session.close();
        }
        self.access.keep_locked(false);
        // Deliver the messages that the last command published to its own client.
        if !self.take_mail(MAX_REPLY) {
            self.session.client().mailbox().tell(MailNews::Arrived);
        }
        if self.has_held_messages {
            self.server.release_messages_at(self.access.depends_on());
        }
        let (commands, took) = self.meter.finish();
        if self.reply.is_overflown() {
            // The client gets nothing more, not even the earlier replies.
            self.reply.truncate(self.start);
            self.session.client().overflow();
        }
        let bytes_out = self.reply.len() - self.start;
        let wait = if self.waits() { self.access.depends_on() } else { 0 };
        *out = self.reply.into_inner();
        self.server.stats().batch(now_ms, commands, bytes_in, bytes_out);
        if self.follower_reads > 0 {
            self.server.stats().read_on_follower(self.follower_reads);
        }
        let wait = match wait.max(self.served) {
            // Only replies served while this node was the leader depend on its log.
            _ if !self.leads => self.served,
            0 if bytes_out == 0 => 0,
            position => self.server.engine().hold_reply(position),
        };
        (wait, took, Exclusive::of(self.access.locking(), commands, took))
    }

    /// Takes the pinned value for the gap in the replies. `server` is the batch's own, with a
    /// longer lifetime.
    pub(super) fn take_lent<'s>(&mut self, server: &'s Server) -> Option<Lent<'s>> {
        let at = self.reply.gap()?;
        let value = self.access.take_loan().and_then(|loan| server.engine().extend(loan));
        let value = value.expect("a gap is left only for a value that is lent");
        server.stats().sent(value.bytes().len());
        Some(Lent { at, value })
    }

    /// Whether replies wait for the disk.
    pub(super) fn waits(&self) -> bool {
        self.sync || !self.server.config().is_async()
    }
}
