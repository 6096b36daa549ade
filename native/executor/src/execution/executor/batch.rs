//! The state of one call, and the loop over its commands.

use std::sync::atomic::Ordering;

use ferric_commands::notifications::Events;
use ferric_commands::table::{self, CommandEntry, Flag, Trait};
use ferric_engine::{Access, EarlierCommands, Key, Lsn, Missing};
use ferric_resp::{ArgSlices, Encoder, Feed, Limits, Step};

use super::limits::{
    CLOCK_BYTES, HTTP_LOCK_TIMEOUT, LOCK_TIMEOUT, LONG_LOCK_TIMEOUT, MAX_REPLY_BYTES, OWN_SLICE,
    REPLY_RESERVE_BYTES, SLICE, has_low_slowlog_threshold,
};
use super::lookahead::Lookahead;
use super::meter::Meter;
use super::{Ran, find, reads};
use crate::base::control::Control;
use crate::base::progress::{Exclusive, Next, PinnedReply, Progress, RequestKind};
use crate::execution::memory::MAX_UNCHARGED_ARG_BYTES;
use crate::execution::scripts;
use crate::node::context::Args;
use crate::node::forward::calls::Counted;
use crate::node::forward::drain::Permit;
use crate::node::server::Server;
use crate::node::session::{ReplyMode, Session};
use crate::state::groups::routes::{Position, Routes};
use crate::state::pubsub::MailEvent;
use crate::state::refusal;

/// The commands of one call.
pub struct Batch<'c> {
    pub(super) server: &'c Server,
    pub session: &'c mut Session,
    pub(super) access: Access<'c>,
    pub(super) reply: Encoder,
    pub(super) meter: Meter<'c>,
    /// The events that the running command will publish.
    pub(super) events: Events<'c>,
    pub(super) now_us: u64,
    pub(super) long: bool,
    has_long_limits: bool,
    /// The caller can send a reply in parts.
    pub(super) takes_streams: bool,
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
    /// The log position that such messages may wait for, although the replies do not.
    async_position: Lsn,
    /// Why the store accepts no writes, if it does not.
    pub(super) failure: Option<String>,
    /// Auditing is enabled.
    pub(super) audited: bool,
    /// HOTKEYS or COMMANDLOG wants the size of each command and reply.
    pub(super) measures: bool,
    /// The disk is full: the engine refuses writes that need space.
    pub(super) full: bool,
    /// A feature may delay or refuse writes.
    pub(super) limits_writes: bool,
    /// Its error for the running command.
    pub(super) write_refusal: Option<&'static str>,
    /// See [`crate::node::gate::Gate::awaits_second_voter`].
    pub(super) is_only_copy: bool,
    /// See [`Permit`].
    pub(super) routes: bool,
    pub(super) leads: bool,
    pub(super) groups: Option<&'c Routes>,
    /// With several groups: the one that the running command is being sent to.
    pub(super) target: Option<Position>,
    /// The replies are valid only if this node is still the leader at the end of the call.
    pub(super) needs_lease: bool,
    /// The kind of the commands that have been forwarded, or wait for a job.
    pub(super) kind: RequestKind,
    /// The number of actions other than local reads.
    pub(super) unrepeatable: usize,
    /// A lease, or the bound on staleness, lets this call read without a barrier.
    pub(super) is_current: bool,
    /// Bytes of input after the running command.
    pub(super) unread: usize,
    /// The running command exceeds [`MAX_UNCHARGED_ARG_BYTES`].
    pub(super) is_large: bool,
    pub(super) reading: reads::Reading,
    pub(super) follower_reads: u64,
    /// The first key of a recent command, hashed by the lookahead.
    pub(super) first_key: Option<Key<'c>>,
    /// The number of commands that shared the lock and the write of an earlier one.
    pub(super) merged: u64,
    /// The previous command, if it was executed here without a fault.
    pub(super) succeeded: Option<&'static CommandEntry>,
    /// Set while fences wait for this call.
    pub(super) counted: Option<Counted<'c>>,
    /// How many orphans there had been when a call on a worker began.
    pub(super) known_orphans: u64,
}

impl<'c> Batch<'c> {
    /// Must be followed by [`Batch::begin`]. A batch is too large to be moved cheaply, so it is
    /// built in place, and never passed by value.
    #[inline]
    pub fn new(
        server: &'c Server,
        session: &'c mut Session,
        permit @ &Permit { routes, leads, .. }: &'c Permit<'_>,
        out: &mut Vec<u8>,
        long: bool,
        now_us: u64,
    ) -> Batch<'c> {
        let mut buffer = std::mem::take(out);
        buffer.reserve(REPLY_RESERVE_BYTES);
        let has_long_limits = long || server.has_long_limits.load(Ordering::Relaxed);
        let slice = match (has_long_limits, session.own_thread) {
            (true, _) => server.long_slice,
            (false, true) => OWN_SLICE,
            (false, false) => SLICE,
        };
        let start = buffer.len();
        let mut reply = Encoder::with_buffer(buffer, session.protocol());
        reply.set_double_format(server.config().redis_version().double_format());
        reply.set_limit(start.saturating_add(server.largest_reply(session)));
        let measures = server.node.observation.wants_sizes(server.config().tunables());
        let is_timed = long
            || has_low_slowlog_threshold(server)
            || server.node.observation.key_profile.is_on();
        Batch {
            counted: Some(server.node.router.calls.admit()),
            known_orphans: if long { server.clients().orphans.registered() } else { 0 },
            measures,
            has_long_limits,
            start,
            clocked: 0,
            reply,
            meter: Meter::new(server.stats(), slice, is_timed),
            events: Events::reported_to(server.config().events(), server),
            failure: if leads { server.engine().failure() } else { None },
            audited: server.audit().is_on(),
            full: leads && server.engine().paused().is_some(),
            limits_writes: leads && server.features().limit_writes(),
            write_refusal: None,
            is_only_copy: server.awaits_second_voter(),
            server,
            session,
            now_us,
            long,
            takes_streams: false,
            sync: false,
            served: 0,
            has_held_messages: false,
            async_position: 0,
            routes,
            leads,
            groups: permit.groups(),
            target: None,
            needs_lease: !routes,
            kind: RequestKind::Read,
            unrepeatable: 0,
            is_current: false,
            unread: 0,
            is_large: false,
            reading: reads::Reading::No,
            follower_reads: 0,
            first_key: None,
            merged: 0,
            succeeded: None,
            access: server.engine().enter(now_us / 1000),
        }
    }

    /// Sets up the access, and removes hash fields that are due. Unless `is_live`, the time stands
    /// still.
    #[inline(always)]
    pub fn begin(&mut self, is_live: bool) {
        let lock_timeout = match self.has_long_limits {
            false => LOCK_TIMEOUT,
            true if self.session.origin.is_http() && !self.session.forward.is_remote => {
                HTTP_LOCK_TIMEOUT
            }
            true => LONG_LOCK_TIMEOUT,
        };
        self.leave_writes_to_source();
        let Batch { server, access, .. } = self;
        self.session.note_rights();
        if is_live {
            access.follow_clock(self.now_us / 1000);
        }
        if server.node.observer.announces_writes() || server.node.observation.monitors.any() {
            access.hide_writes();
        }
        access.set_blocking(self.long);
        access.set_caller_syncs(self.session.own_thread && !server.config().is_async());
        access.set_lock_timeout(lock_timeout);
        access.set_avoids_cold_waits(true);
        if self.leads && server.field_expiry().remove_due(access, server.shards(), &self.events) {
            // This time belongs to no command.
            self.meter.restart();
        }
    }

    /// Runs the commands of `feed` until the input, the time slice or the reply size is used up.
    pub(super) fn drain<'b: 'c>(
        &mut self,
        feed: &mut Feed<'_, 'b>,
        slices: &mut ArgSlices,
        mut limits: Limits,
    ) -> Next {
        let offered = feed.remaining();
        let mut ahead = Lookahead::default();
        loop {
            let keyspace = self.keyspace();
            let ran = match ahead.step(feed, &mut self.access, keyspace) {
                true => self.run_decoded(feed, &mut ahead),
                false => self.decode_and_run(feed, slices),
            };
            match ran {
                Ran::Done if self.reply.is_overflown() => return Next::Control(Control::Close),
                Ran::Done => {}
                Ran::Streaming => return Next::Again,
                Ran::Control(control) => return Next::Control(control),
                Ran::Stopped(next) => return next,
            }
            if self.session.is_authenticated() != limits.authenticated {
                limits = self.server.limits(self.session);
                feed.set_limits(&limits);
                ahead.clear();
            }
            let left = feed.remaining();
            if left == 0 {
                return Next::Read;
            }
            if self.reply.gap().is_some() || self.is_used_up(offered - left) {
                return Next::Again;
            }
        }
    }

    /// Runs the next command or run of the lookahead, and consumes the commands that have finished.
    #[inline]
    fn run_decoded<'b: 'c>(&mut self, feed: &mut Feed<'_, 'b>, ahead: &mut Lookahead<'b>) -> Ran {
        self.first_key = ahead.key(ahead.next);
        self.unread = feed.remaining() - ahead.bytes(1);
        let repeated = self.succeeded.take().filter(|_| ahead.window.is_repeat(ahead.next));
        let (succeeded, ran) = match repeated {
            Some(entry) if self.may_repeat(entry) => self.repeat(entry, ahead),
            _ => (0, self.dispatch(ahead.window.args(ahead.next))),
        };
        ahead.consume(feed, succeeded + usize::from(!matches!(ran, Ran::Stopped(_))));
        ran
    }

    /// Runs a command that the lookahead has left to the decoder. Stops if there is none.
    fn decode_and_run(&mut self, feed: &mut Feed<'_, '_>, slices: &mut ArgSlices) -> Ran {
        let offered = feed.remaining();
        match feed.next() {
            Step::Command => {}
            Step::Incomplete { .. } => return Ran::Stopped(Next::Read),
            // The decoder reports it again after the leader's replies.
            Step::Error(_) if self.session.forward.is_collecting() => {
                self.session.forward.is_malformed = true;
                return Ran::Stopped(Next::Waiting);
            }
            Step::Error(error) => {
                if error == ferric_resp::ProtocolError::QueryTooLong {
                    self.session.client().note_input_overflow();
                }
                error.write_reply(&mut self.reply);
                self.server.stats().error(b"ERR");
                return Ran::Control(Control::Close);
            }
        }
        self.unread = feed.remaining();
        self.is_large = offered - self.unread > MAX_UNCHARGED_ARG_BYTES;
        let ran = slices.with(feed.args(), |args| self.dispatch(args));
        self.is_large = false;
        if matches!(ran, Ran::Stopped(_)) {
            feed.unread();
        }
        ran
    }

    /// Looks up, admits and runs a command, and applies the reply mode.
    pub(super) fn dispatch(&mut self, args: Args<'_>) -> Ran {
        if self.session.running.fence.is_some()
            && let Some(ran) = self.resume_fenced(args)
        {
            return ran;
        }
        if self.routes
            && let Some(ran) = self.intercept(args)
        {
            return ran;
        }
        self.take_mail(usize::MAX);
        if self.server.config().eviction().needs_eviction(&self.access)
            && self.leads
            && !self.evict()
        {
            return Ran::Stopped(Next::Long);
        }
        if self.limits_writes
            && let Some(next) = self.admit_write(args)
        {
            return Ran::Stopped(next);
        }
        let mark = self.reply.len();
        let ran = match self.admit(args) {
            Err(_) if refusal::is_http(args) => Ran::Control(Control::Close),
            Err(refused) => {
                scripts::note_refused(self.session, args);
                let refused = self.fail_multi(refused);
                self.refuse(refused);
                Ran::Done
            }
            Ok(entry) => match self.postponed(entry, args) {
                Some(ran) => ran,
                None if self.session.multi().is_some() && !entry.is(Trait::Immediate) => {
                    self.sample(entry, args);
                    self.queue(entry, args);
                    Ran::Done
                }
                None if self.routes => self.route(entry, args),
                None => {
                    self.unrepeatable += usize::from(!entry.has(Flag::Readonly));
                    self.execute(entry, args)
                }
            },
        };
        match ran {
            Ran::Stopped(Next::Waiting) => self.note_wait(args),
            Ran::Stopped(_) => {}
            _ if self.session.reply_mode != ReplyMode::On => self.drop_reply(mark, args),
            _ => {}
        }
        if self.session.earlier_mail.is_some() {
            self.insert_earlier_mail(mark);
        }
        ran
    }

    /// Notes the kind of a command that has no effect here yet.
    pub(super) fn note_kind(&mut self, entry: &'static CommandEntry, args: Args<'_>) {
        let entry = table::wrapped(entry, args).map_or(entry, |(inner, _)| inner);
        let writes = entry.has(Flag::Write) || entry.has(Flag::MayReplicate);
        let is_job = entry.has(Flag::Admin);
        if is_job || entry.has(Flag::Blocking) || entry.is(Trait::WaitsForReplicas) {
            self.kind = RequestKind::Wait;
        } else if writes || entry.is(Trait::RunsTransaction) {
            self.kind = self.kind.max(RequestKind::Write);
        }
    }

    #[cold]
    fn note_wait(&mut self, args: Args<'_>) {
        if let Ok(entry) = find(args) {
            self.note_kind(entry, args);
        }
    }

    /// CLIENT REPLY: drops the reply that begins at `mark` when it is not wanted.
    #[cold]
    pub(super) fn drop_reply(&mut self, mark: usize, args: Args<'_>) {
        self.unrepeatable += 1;
        match self.session.reply_mode {
            ReplyMode::On => return,
            ReplyMode::Off => {}
            ReplyMode::SkipNext => self.session.reply_mode = ReplyMode::Skip,
            ReplyMode::Skip => self.session.reply_mode = ReplyMode::On,
        }
        // Replies to (un)subscribe commands are always sent, like messages.
        let is_message = matches!(self.reply.as_slice().get(mark), Some(b'*' | b'>'));
        let subscribes = find(args)
            .is_ok_and(|entry| entry.has(Flag::Pubsub) && entry.is(Trait::ForSubscribers));
        if !(is_message && subscribes) {
            self.reply.truncate(mark);
            self.session.set_streamed(None);
        }
    }

    /// Whether the call has to stop, having consumed `consumed` bytes of input.
    pub(super) fn is_used_up(&mut self, consumed: usize) -> bool {
        let written = self.reply.len() - self.start;
        if consumed + written > self.clocked + CLOCK_BYTES {
            self.clocked = consumed + written;
            self.meter.read_clock();
        }
        written > MAX_REPLY_BYTES || self.meter.is_used_up()
    }

    /// Returns the replies in `out`, with the log position that they depend on and the commands'
    /// timing.
    #[inline(always)]
    pub fn finish(
        &mut self,
        next: Next,
        missing: Missing,
        out: &mut Vec<u8>,
        bytes_in: usize,
        now_ms: u64,
    ) -> Progress {
        if self.access.holds_frame() {
            self.write_receipt();
        }
        if next == Next::Control(Control::Close) {
            self.session.close();
        }
        self.access.keep_locked(false);
        self.release_fetched(&next);
        // Deliver the messages that the last command published to its own client.
        if !self.take_mail(MAX_REPLY_BYTES) {
            self.session.client().mailbox().notify(MailEvent::Arrived);
        }
        if self.has_held_messages {
            self.server.release_messages_at(self.access.depends_on().max(self.async_position));
        }
        let (commands, took) = self.meter.finish();
        if self.reply.is_overflown() {
            // The client gets nothing more, not even the earlier replies.
            self.reply.truncate(self.start);
            self.session.client().overflow();
        }
        let bytes_out = self.reply.len() - self.start;
        let wait = if self.waits() { self.access.depends_on() } else { 0 };
        self.session.awaited = self.session.awaited.max(wait);
        *out = self.reply.take();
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
        let exclusive = Exclusive::of(self.access.locking(), commands - self.merged, took);
        let local = match next {
            // A pause of clients also blocks, but has no waiter.
            Next::Control(Control::Block(_)) if self.session.blocked().is_some() => {
                RequestKind::Wait
            }
            Next::Control(Control::Sleep(_)) => RequestKind::Wait,
            _ if self.access.has_written() => RequestKind::Write,
            _ => RequestKind::Read,
        };
        let (kind, began) = (self.kind.max(local), Some(self.meter.started()));
        Progress { wait, next, missing, kind, began, took, exclusive }
    }

    /// Takes the pinned value for the gap in the replies. `server` is the batch's own, with a
    /// longer lifetime.
    pub(super) fn take_pinned_reply<'s>(&mut self, server: &'s Server) -> Option<PinnedReply<'s>> {
        let at = self.reply.gap()?;
        let value = self.access.take_pinned().and_then(|pinned| server.engine().extend(pinned));
        let value = value.expect("a gap is left only for a pinned value");
        server.stats().sent(value.bytes().len());
        Some(PinnedReply { at, value })
    }

    /// Keeps the replies from waiting for what has been done since `earlier`.
    pub(super) fn make_async(&mut self, earlier: EarlierCommands) {
        if !self.sync {
            self.async_position = self.async_position.max(self.access.depends_on());
            self.access.make_async(earlier);
        }
    }

    /// Whether replies wait for the disk.
    pub(super) fn waits(&self) -> bool {
        self.sync || !self.server.config().is_async()
    }
}
