//! Runs commands: the one way from a client's bytes to the engine and back.
//!
//! One call takes a piece of input and runs every command in it that it can, with one access to the
//! engine. It stops early when its time slice or the size of its replies is used up, when a command
//! must wait or has to run elsewhere, and when whoever serves the connection has to act; what is left
//! stays in the session.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use ferric_commands::eviction::Room;
use ferric_commands::notifications::Events;
use ferric_commands::table::{self, CommandEntry, Flag, Trait};
use ferric_engine::{Access, Loan, Lsn, Missing};
use ferric_resp::{ArgSlices, Decoder, Encoder, Feed, Limits, Protocol, Step};

use crate::acl::CallOrigin;
use crate::clients::Transport;
use crate::clock::{steady_ms, wall_clock_us};
use crate::cold::Keyspace;
use crate::context::{Args, Fault, Handler, Invocation, Outcome, Rerun, Surroundings, run};
use crate::control::Control;
use crate::discovery::{self, Service};
use crate::forward::drain::Permit;
use crate::forward::replies::Resumed;
use crate::forward::round::with_first;
use crate::functions;
use crate::gate::{not_here, unknown_outcome};
use crate::once;
use crate::pubsub::MailNews;
use crate::refusal;
use crate::scripts::{self, Kind};
use crate::server::Server;
use crate::session::{ReplyMode, Session};
use crate::transactions;

#[cfg(test)]
mod cold_cost_tests;
#[cfg(test)]
mod cold_tests;
#[cfg(test)]
mod damage_tests;
mod lookahead;
mod messages;
mod meter;
mod notice;
#[cfg(test)]
mod paged_tests;
mod postpone;
#[cfg(test)]
mod read_tests;
pub(crate) mod reads;
mod resume;
mod route;
mod serve;
#[cfg(test)]
mod tests;

use crate::refusal::Refusal;
use lookahead::Lookahead;
pub use meter::Exclusive;
use meter::Meter;

/// Time slice on a normal scheduler: less than the 1 ms after which Erlang wants to switch.
const SLICE: Duration = Duration::from_micros(400);
/// The same on a thread that serves clients and nothing else. It is what a pipeline of some scripts takes: in pieces, their
/// replies would cost the client, and the system, more than what others wait.
const OWN_SLICE: Duration = Duration::from_millis(2);
/// How long a normal scheduler waits for a lock, which is a few runs of quick commands on the same key; then the command
/// moves to a dirty one.
const PATIENCE: Duration = Duration::from_micros(300);
/// The same there; then it looks whether a script is in the way.
const LONG_PATIENCE: Duration = Duration::from_secs(1);
/// Time slice on a dirty scheduler.
pub(crate) const LONG_SLICE: Duration = Duration::from_millis(50);
/// Replies of one call, in bytes, after which it stops.
const MAX_REPLY: usize = 1 << 20;
/// Keys of a command times subscriptions up to which keyspace events are published on a normal scheduler.
const MAX_TOLD: usize = 5_000;
/// Room for replies made at the start of a call, in bytes.
const FIRST_REPLY: usize = 512;
/// Words of a quick command that may leave its shard locked for the next one: with many it is not quick.
const QUICK_WORDS: usize = 8;
/// Bytes taken in and written after which the clock is read, however few commands they were.
const CLOCK_BYTES: usize = 64 << 10;

/// Bytes of input up to which reads are repeated if this node turns out not to have led.
const MAX_REPEATED: usize = 256 << 10;

/// What came of a call.
#[derive(Debug)]
pub struct Progress {
    /// The replies must not be sent before the log is durable up to here; 0: at once.
    pub wait: Lsn,
    /// What to do after sending them.
    pub next: Next,
    /// With [`Next::Cold`], what is to be fetched before the next call; otherwise empty.
    pub missing: Missing,
    /// How long the commands took, as far as it was measured.
    pub took: Duration,
    /// The part of it in which no other thread could have done the like.
    pub exclusive: Exclusive,
}

impl Progress {
    /// Nothing was executed here.
    fn of(next: Next) -> Progress {
        Progress { next, ..Progress::closed() }
    }

    /// Nothing was executed, and nothing more will be.
    pub(crate) fn closed() -> Progress {
        let next = Next::Control(Control::Close);
        let (missing, exclusive) = Default::default();
        Progress { wait: 0, next, missing, took: Duration::ZERO, exclusive }
    }
}

/// Why a call ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// All input is consumed but for an incomplete command: give more.
    Read,
    /// The time slice or the reply size is used up: call again.
    Again,
    /// The next command is long: call again on a dirty scheduler.
    Long,
    /// Too much data waits for the disk: call again when there is room.
    Busy,
    /// A key has to be fetched from disk: call again when what [`Progress::missing`] says is there.
    Cold,
    /// The command waits for a job or another node: call again when [`Session::wait_for_job`] says so.
    Waiting,
    /// Whoever serves the connection has to act, then call again (except after closing).
    Control(Control),
}

/// A value that belongs into the replies, and that their sender inserts.
pub struct Lent<'s> {
    /// Its offset in the replies.
    pub at: usize,
    /// Its bytes.
    pub value: Loan<'s>,
}

/// What came of one command.
enum Ran {
    /// It is done; its reply is written.
    Done,
    /// It is done, and whoever serves the connection has to act.
    Control(Control),
    /// It was not run and has to be given again.
    Stopped(Next),
}

impl Server {
    /// Runs the commands in `bytes` and in what the session kept from earlier, appending replies to
    /// `out`. `long` says that the caller may take long (a dirty scheduler).
    pub fn execute(
        &self,
        session: &mut Session,
        bytes: &[u8],
        out: &mut Vec<u8>,
        long: bool,
    ) -> Progress {
        self.execute_at(session, bytes, out, long, wall_clock_us())
    }

    /// The same at a given time, in microseconds since 1970.
    pub fn execute_at(
        &self,
        session: &mut Session,
        bytes: &[u8],
        out: &mut Vec<u8>,
        long: bool,
        now_us: u64,
    ) -> Progress {
        self.execute_with(session, bytes, (out, None), long, now_us)
    }

    /// [`Server::execute`] for a caller that sends the replies at once, and may not take long. The
    /// last value that they contain may be left where it lies.
    pub fn execute_lending(
        &self,
        session: &mut Session,
        bytes: &[u8],
        out: &mut Vec<u8>,
    ) -> (Progress, Option<Lent<'_>>) {
        let (mut lent, now_us) = (None, wall_clock_us());
        let progress = self.execute_with(session, bytes, (out, Some(&mut lent)), false, now_us);
        // The replies may have been withdrawn.
        (progress, lent.filter(|lent| lent.at < out.len()))
    }

    fn execute_with<'s>(
        &'s self,
        session: &mut Session,
        bytes: &[u8],
        (out, lent): (&mut Vec<u8>, Option<&mut Option<Lent<'s>>>),
        long: bool,
        now_us: u64,
    ) -> Progress {
        if session.is_closing() {
            return Progress::closed();
        }
        let (start, permit) = (out.len(), self.permit_call(session));
        let mut kept = None;
        if permit.routes {
            session.freshness.note_input(bytes.len());
            let (resumed, limits) =
                (self.resume_forwarded(session, permit.leads, out, true), self.limits(session));
            match resumed {
                Resumed::Ready | Resumed::Answered => session.requeue(&limits),
                Resumed::Unknown | Resumed::Stopped(Next::Control(Control::Close)) => {
                    session.close();
                    return Progress::closed();
                }
                Resumed::Stopped(next) => {
                    drop(session.input.decoder.feed(bytes, &limits));
                    return Progress::of(next);
                }
            }
            let pending = session.input.decoder.pending();
            let may_repeat = permit.leads && out.len() == start && pending.len() <= MAX_REPEATED;
            kept = may_repeat.then(|| pending.to_vec());
        } else if !self.serves() {
            return not_here(out, start, Next::Control(Control::Close));
        }
        if bytes.is_empty()
            && let Some(progress) = self.deliver(session, out)
        {
            return progress;
        }
        // The session lends its input to the decoder while commands change the session.
        let mut input = std::mem::take(&mut session.input);
        let limits = self.limits(session);
        // Input that continues a command cannot be looked at without that command's beginning.
        let mut ahead = Decoder::new();
        let fresh = if input.decoder.buffered() == 0 { bytes } else { &[] };
        let mut ahead = Lookahead::new(ahead.feed(fresh, &limits), fresh);
        let mut feed = input.decoder.feed(bytes, &limits);
        let mut batch = Batch::new(self, session, &permit, out, long, now_us);
        if lent.is_some() {
            batch.reply.allow_gap();
        }
        // Before anything else, so that no reply gets ahead of a message that came before it.
        // But the reply to a command that has waited may be followed by what that has led to.
        let waited = batch.session.blocked().is_some();
        let flooded = !waited && !batch.take_mail(MAX_REPLY);
        let stopped = if flooded { Some(Next::Again) } else { batch.go_on() };
        let resumed = stopped.is_some();
        let next = stopped
            .unwrap_or_else(|| batch.drain(&mut feed, &mut ahead, &mut input.slices, limits));
        ahead.end();
        drop(feed);
        let next = match next {
            Next::Control(Control::Close) => next,
            next => batch.send_round().unwrap_or(next),
        };
        let (needs_lease, has_only_read) = (batch.needs_lease, batch.unrepeatable == 0);
        let missing = match next {
            Next::Cold if resumed => batch.missing_of_resumed(),
            Next::Cold => batch.missing_of(input.decoder.pending(), &mut input.slices),
            _ => Missing::default(),
        };
        let now_ms = steady_ms();
        if let Some(lent) = lent {
            *lent = batch.take_lent(self);
        }
        let (wait, took, exclusive) = batch.finish(&next, out, bytes.len(), now_ms);
        session.restore(input);
        let crowded = || self.after_growth(session.client(), now_ms);
        let next = match next {
            Next::Read => crowded().map_or(Next::Read, Next::Control),
            other => other,
        };
        // A client that only gets messages is idle.
        if !bytes.is_empty() {
            session.touch(now_ms);
        }
        let has_lapsed = needs_lease && !self.serves();
        if let Some(mut reads) = kept.filter(|_| has_only_read)
            && matches!(next, Next::Read | Next::Again)
            && (has_lapsed || wait != 0 && !self.engine().is_durable(wait))
            && bytes.len() <= MAX_REPEATED
        {
            reads.extend_from_slice(bytes);
            reads.truncate(reads.len().saturating_sub(session.input.decoder.buffered()));
            session.forward.reads = reads;
        }
        if has_lapsed {
            // Another node may lead by now, and know better than what was read here. What was written may stay or not: an error
            // would say that it was not done.
            out.truncate(start);
            return if session.repeat_reads() {
                Progress::of(Next::Again)
            } else {
                Progress::closed()
            };
        }
        Progress { wait, next, missing, took, exclusive }
    }

    /// Runs one command given as words. With [`Next::Again`], [`Next::Busy`], [`Next::Long`],
    /// [`Next::Cold`] or [`Next::Waiting`] it is not done, and has to be given again.
    pub fn call(
        &self,
        session: &mut Session,
        args: &[&[u8]],
        out: &mut Vec<u8>,
        long: bool,
    ) -> Progress {
        if session.is_closing() {
            return Progress::closed();
        }
        let (start, permit) = (out.len(), self.permit_call(session));
        if !permit.routes {
            if !self.serves() {
                return not_here(out, start, Next::Read);
            }
            return self.call_now(session, &permit, args, out, long).0;
        }
        match self.resume_forwarded(session, permit.leads, out, false) {
            Resumed::Ready => {}
            Resumed::Answered => return Progress::of(Next::Read),
            Resumed::Unknown => return unknown_outcome(out, start),
            Resumed::Stopped(next) => {
                if next == Next::Control(Control::Close) {
                    session.close();
                }
                return Progress::of(next);
            }
        }
        let again = std::mem::take(&mut session.forward.again);
        if again.is_empty() {
            return self.call_now(session, &permit, args, out, long).0;
        }
        // A command that has been blocked comes back with other arguments, such as XREAD's IDs.
        let (progress, stopped) =
            with_first(&again, |args| self.call_now(session, &permit, args, out, long));
        if stopped {
            session.forward.again = again;
        }
        progress
    }

    /// Also returns whether the command has stopped without any effect.
    #[inline]
    fn call_now(
        &self,
        session: &mut Session,
        permit: &Permit<'_>,
        args: Args<'_>,
        out: &mut Vec<u8>,
        long: bool,
    ) -> (Progress, bool) {
        let (start, now_us) = (out.len(), wall_clock_us());
        let mut batch = Batch::new(self, session, permit, out, long, now_us);
        let (next, stopped) = match batch.call_or_go_on(args) {
            Ran::Done => (Next::Read, false),
            Ran::Control(control) => (Next::Control(control), false),
            Ran::Stopped(next) => (next, true),
        };
        let next = batch.send_round().unwrap_or(next);
        let (needs_lease, has_only_read) = (batch.needs_lease, batch.unrepeatable == 0);
        let missing = match next {
            Next::Cold if batch.session.resuming().is_some() => batch.missing_of_resumed(),
            Next::Cold => batch.missing_of_command(args),
            _ => Missing::default(),
        };
        let bytes = if stopped { 0 } else { args.iter().map(|arg| arg.len()).sum() };
        let now_ms = steady_ms();
        let (wait, took, exclusive) = batch.finish(&next, out, bytes, now_ms);
        session.touch(now_ms);
        if !stopped {
            session.freshness.end_call();
        }
        if needs_lease && !self.serves() && !(permit.routes && stopped) {
            if !(permit.routes && has_only_read) {
                return (unknown_outcome(out, start), false);
            }
            out.truncate(start);
            return (Progress::of(Next::Again), true);
        }
        // What has stopped has no reply that could depend on anything.
        (Progress { wait: if stopped { 0 } else { wait }, next, missing, took, exclusive }, stopped)
    }

    /// Whether a command has to run on a dirty scheduler: by its nature, or because it tells so many of so many keys.
    #[inline]
    pub(crate) fn may_take_long(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        entry.command.long
            || self.config().events().are_any()
                && args.len().saturating_mul(self.pubsub().total()) > MAX_TOLD
    }

    /// Most bytes of replies that may wait for a client.
    fn largest_reply(&self, session: &Session) -> usize {
        match session.client().peer.transport {
            Transport::Embedded => usize::MAX,
            _ if session.is_subscriber() => self.config().output_limits().pubsub().most(),
            _ => self.config().largest_reply(),
        }
    }

    /// Decoder limits for the session.
    fn limits(&self, session: &Session) -> Limits {
        if !session.is_authenticated() {
            return Limits::unauthenticated();
        }
        let config = self.config();
        Limits {
            max_bulk: config.max_bulk(),
            max_query: config.max_query(),
            ..Limits::authenticated()
        }
    }
}

/// The commands of one call.
struct Batch<'c> {
    server: &'c Server,
    session: &'c mut Session,
    access: Access<'c>,
    reply: Encoder,
    meter: Meter<'c>,
    /// What the running command will have sent.
    events: Events<'c>,
    now_us: u64,
    long: bool,
    /// Where this call's replies begin.
    start: usize,
    /// Bytes moved when the clock was last read.
    clocked: usize,
    /// A command wants its replies to wait for the disk whatever the durability.
    sync: bool,
    /// What the replies to commands that have waited for a key depend on.
    served: Lsn,
    /// Why the store accepts no writes, if it does not.
    failure: Option<String>,
    /// An auditor wants to know what administrators do.
    audited: bool,
    /// The disk is full: the engine refuses the writes it has no room for.
    full: bool,
    /// What runs commands about the server.
    functions: &'static [Option<Handler>],
    /// See [`Permit`].
    routes: bool,
    leads: bool,
    /// The replies hold only if this node still leads at the end of the call.
    needs_lease: bool,
    /// If commands are routed: how many things it has done other than read here.
    unrepeatable: usize,
    /// A lease, or the bound on staleness, lets this call read without a barrier.
    is_current: bool,
    /// Bytes of input after the running command.
    unread: usize,
    reading: reads::Reading,
    follower_reads: u64,
}

impl<'c> Batch<'c> {
    fn new(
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
        let mut batch = Batch {
            access,
            start,
            clocked: 0,
            reply,
            meter: Meter::new(server.stats(), slice, long || wants_quick(server)),
            events,
            failure: if leads { server.engine().failure() } else { None },
            audited: server.audit().is_on(),
            full: leads && server.engine().paused().is_some(),
            functions: functions::of(session),
            server,
            session,
            now_us,
            long,
            sync: false,
            served: 0,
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
            // Fields have expired, which is no client's doing.
            batch.follow_up(None);
        }
        batch
    }

    /// Runs the commands of `feed` until they or the call's allowances end.
    fn drain(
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

    /// Finds the command, checks it, runs it and settles its reply.
    fn dispatch(&mut self, args: Args<'_>) -> Ran {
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

    /// Gives up keys for what is to come; false if their names have to be read where that may be waited for.
    #[cold]
    fn make_room(&mut self) -> bool {
        self.access.keep_locked(false);
        let eviction = self.server.config().eviction();
        let room = eviction.make_room(&mut self.access, &self.events, self.long);
        if self.access.has_changed() || !self.events.is_empty() {
            self.follow_up(None);
            // What the client had read may be gone: it hears of that before the reply.
            self.take_mail(usize::MAX);
        }
        room != Room::Cold || self.long
    }

    /// Whether the command may run, in Redis's order of checks.
    fn admit(&self, args: Args<'_>) -> Result<&'static CommandEntry, Refusal> {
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

    /// Whether the command may make the data larger, or those that wait for EXEC more.
    #[cold]
    fn adds_data(&self, entry: &CommandEntry) -> bool {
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

    /// Has a command wait for EXEC.
    fn queue(&mut self, entry: &'static CommandEntry, args: Args<'_>) {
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
                // It cannot stop: nothing has been run.
                self.settle(fault, None, self.reply.len());
            }
        }
        self.session.end_turn();
        self.session.note_multi();
    }

    /// What a refused command means for the transaction it belongs to: EXEC will refuse it, or, if that is
    /// the one, has ended it and says so.
    #[cold]
    fn spoil_multi(&mut self, refused: refusal::Refusal) -> refusal::Refusal {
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
    fn refuse(&mut self, refused: Refusal) {
        // It may have been waiting.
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
    fn is_for_nobody(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        entry.has(Flag::Blocking)
            && entry.has(Flag::Write)
            && self.session.client().is_abandoned()
            && table::wrapped(entry, args).is_none_or(|(inner, _)| inner.has(Flag::Blocking))
    }

    /// Runs an admitted command.
    fn execute(&mut self, entry: &'static CommandEntry, args: Args<'_>) -> Ran {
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
        // Also where a command may take long, most do not: only those that ask for it are given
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
            Err(fault) => self.settle(fault, control, mark),
        };
        if matches!(ran, Ran::Stopped(_)) {
            self.access.keep_locked(false);
            self.meter.stopped();
            self.session.note_stop();
            self.events.truncate(0);
        } else {
            let took = self.meter.end();
            // Who waits for a key is measured when it is served.
            if let Some(run) = took
                && self.session.blocked().is_none()
            {
                self.note_time(entry, args, run);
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

    /// Calls a command's function, which may take long or has to say that it would; a panic in it
    /// becomes a fault.
    fn invoke(
        &mut self,
        entry: &'static CommandEntry,
        args: Args<'_>,
        long: bool,
    ) -> (Outcome, Option<Control>) {
        self.access.set_replaying(self.session.is_replaying());
        // A handler changes nothing after its single write, so what a panic leaves behind is whole:
        // the reply is cut back, the session's settings are each set at once, and the locks of the
        // engine are released as the handler's frame unwinds.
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
        self.sync |= std::mem::take(&mut self.session.running.sync);
        let control = self.session.running.control.take();
        if outcome.is_err() {
            self.access.roll_back();
            self.events.truncate(0);
            self.session.roll_back();
        }
        (outcome.unwrap_or(Err(Fault::error("ERR internal error"))), control)
    }

    /// What the command at the beginning of `input`, which has stopped, and those after it need from
    /// disk.
    #[cold]
    fn missing_of(&mut self, input: &[u8], slices: &mut ArgSlices) -> Missing {
        let limits = self.server.limits(self.session);
        let keyspace = self.keyspace();
        lookahead::note_keys(&mut self.access, keyspace, input, &limits, slices);
        self.take_missing()
    }

    /// The same for one command.
    #[cold]
    fn missing_of_command(&mut self, args: Args<'_>) -> Missing {
        let keyspace = self.keyspace();
        lookahead::note_command(&mut self.access, keyspace, args, usize::MAX);
        self.take_missing()
    }

    /// What has been noted, and how often the command has stopped before: it may need more at a
    /// time than there is room for.
    fn take_missing(&mut self) -> Missing {
        let mut missing = self.access.take_missing();
        missing.set_attempts(self.session.stopped_cold());
        missing
    }

    fn keyspace(&self) -> Keyspace {
        Keyspace { db: self.session.db(), shards: self.server.shards() }
    }

    /// Replies with a fault, or says what the command waits for.
    #[cold]
    fn settle(&mut self, fault: Fault, control: Option<Control>, mark: usize) -> Ran {
        self.reply.truncate(mark);
        let text = match fault {
            Fault::Rerun(Rerun::Busy) => return Ran::Stopped(Next::Busy),
            Fault::Rerun(Rerun::Long) => return Ran::Stopped(Next::Long),
            Fault::Rerun(Rerun::Contended) => match self.busy_script() {
                None => return Ran::Stopped(self.after_contention(mark)),
                Some(text) => text.as_bytes().to_vec(),
            },
            Fault::Rerun(Rerun::Cold) => return Ran::Stopped(Next::Cold),
            Fault::Rerun(Rerun::Waiting) => return Ran::Stopped(Next::Waiting),
            Fault::Blocked(timeout) => return Ran::Control(Control::Block(timeout)),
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

    /// The reply to a command that needs what a script has locked for long; others are run meanwhile.
    fn busy_script(&self) -> Option<&'static str> {
        let threshold = self.server.config().busy_threshold();
        self.server.scripts().busy(threshold).map(Kind::busy)
    }

    /// What to do when a lock could not be had. A call that has done something lets others run, which is
    /// what whoever has the lock waits for, if it was interrupted; one that has come to nothing moves to
    /// a scheduler where waiting hurts nobody.
    fn after_contention(&self, mark: usize) -> Next {
        if mark > self.start { Next::Again } else { Next::Long }
    }

    /// CLIENT REPLY: drops the reply that begins at `mark` when it is not wanted.
    #[cold]
    fn drop_reply(&mut self, mark: usize, args: Args<'_>) {
        match self.session.reply_mode {
            ReplyMode::On => return,
            ReplyMode::Off => {}
            ReplyMode::SkipNext => self.session.reply_mode = ReplyMode::Skip,
            ReplyMode::Skip => self.session.reply_mode = ReplyMode::On,
        }
        // What subscribing answers is sent in any case, as messages are.
        let is_message = matches!(self.reply.as_slice().get(mark), Some(b'*' | b'>'));
        let subscribes = find(args).is_ok_and(|entry| entry.command.name.ends_with("subscribe"));
        if !(is_message && subscribes) {
            self.reply.truncate(mark);
        }
    }

    /// Whether the call has to stop, having consumed `consumed` bytes of input.
    fn is_used_up(&mut self, consumed: usize) -> bool {
        let written = self.reply.len() - self.start;
        if consumed + written > self.clocked + CLOCK_BYTES {
            self.clocked = consumed + written;
            self.meter.read_clock();
        }
        written > MAX_REPLY || self.meter.is_used_up()
    }

    /// Hands the replies back and says what they have to wait for, and how long the commands took.
    fn finish(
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
        // What the last command has published to its own client.
        if !self.take_mail(MAX_REPLY) {
            self.session.client().mailbox().tell(MailNews::Arrived);
        }
        let (commands, took) = self.meter.finish();
        if self.reply.is_overflown() {
            // The client gets nothing more, not even what comes before.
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
            // Only what was served while this node led depends on its log.
            _ if !self.leads => self.served,
            0 if bytes_out == 0 => 0,
            position => self.server.engine().hold_reply(position),
        };
        (wait, took, Exclusive::of(self.access.locking(), commands, took))
    }

    /// What belongs into the gap of the replies. `server` is the batch's own, borrowed for longer.
    fn take_lent<'s>(&mut self, server: &'s Server) -> Option<Lent<'s>> {
        let at = self.reply.gap()?;
        let value = self.access.take_loan().and_then(|loan| server.engine().extend(loan));
        let value = value.expect("a gap is left only for a value that is lent");
        server.stats().sent(value.bytes().len());
        Some(Lent { at, value })
    }

    /// Whether replies wait for the disk.
    fn waits(&self) -> bool {
        self.sync || !self.server.config().is_async()
    }
}

/// Whether the slow log is to have commands that take no longer than a time slice.
fn wants_quick(server: &Server) -> bool {
    let slower_than = server.config().tunables().slowlog_slower_than.get();
    (0..SLICE.as_micros() as i64).contains(&slower_than)
}

/// Finds the command or subcommand that the words name.
#[inline]
fn find(args: Args<'_>) -> Result<&'static CommandEntry, Refusal> {
    let name = args.first().copied().unwrap_or_default();
    let Some(entry) = table::lookup(name) else { return Err(refusal::unknown(args)) };
    if entry.subcommands().is_empty() {
        return Ok(entry);
    }
    let Some(second) = args.get(1) else { return Ok(entry) };
    entry.subcommand(second).ok_or_else(|| refusal::unknown_subcommand(entry, second))
}
