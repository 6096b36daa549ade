//! Decides whether a command runs, is queued for EXEC, or is refused.

use ferric_commands::eviction::EvictionOutcome;
use ferric_commands::table::{self, CommandEntry, Flag, Trait};
use ferric_engine::EarlierCommands;
use ferric_engine::account::{Purpose, SMALL_WORK_BYTES};
use ferric_resp::Protocol;

use super::batch::Batch;
use super::find;
use crate::base::clock::steady_ms;
use crate::base::progress::Next;
use crate::execution::memory;
use crate::execution::once;
use crate::execution::redirect;
use crate::execution::sentinel;
use crate::node::buffers::{CHARGE_STEP_BYTES, charge_client, queued_bytes};
use crate::node::context::{Args, Outcome};
use crate::node::discovery::Service;
use crate::node::features::{Admission, WriteRequest};
use crate::node::min_replicas::{begins_write, lacks_replicas_for, requires_replicas};
use crate::node::server::permit::READ_ONLY;
use crate::state::acl::CallOrigin;
use crate::state::refusal::{self, Refusal};
use crate::state::transactions::Multi;

impl Batch<'_> {
    /// Evicts keys before a command. Returns false if their names have to be read from disk on a
    /// thread that may block.
    #[cold]
    pub(super) fn evict(&mut self) -> bool {
        if self.server.node.pause.is_in_effect(steady_ms()) {
            return true;
        }
        self.access.keep_locked(false);
        let eviction = self.server.config().eviction();
        let earlier = self.access.earlier_commands();
        let outcome = eviction.evict(&mut self.access, &self.events, self.long);
        self.report_evictions(earlier);
        outcome != EvictionOutcome::Cold || self.long
    }

    fn report_evictions(&mut self, earlier: EarlierCommands) {
        if self.session.client().mailbox().bytes() > 0 {
            self.has_held_messages = true;
            // Keys that the client tracks may have been evicted. It gets those invalidations before
            // the reply.
            self.take_mail(usize::MAX);
        }
        // A later command that misses an evicted key depends on the eviction by itself.
        if self.server.config().async_databases().contains(self.session.db()) {
            self.make_async(earlier);
        }
    }

    /// Asks the features about a command, and returns why it has to stop first. A refusal is left
    /// for [`Batch::admit`], because other errors take precedence.
    #[cold]
    pub(super) fn admit_write(&mut self, args: Args<'_>) -> Option<Next> {
        let earlier = self.access.earlier_commands();
        let Batch { server, session, access, events, long, .. } = self;
        let request = WriteRequest { args, access, events: Some(events), long: *long };
        let admission = server.features().admit_write(server, session, request);
        self.access.keep_locked(false);
        self.report_evictions(earlier);
        match admission {
            Admission::Admit => self.write_refusal = None,
            Admission::Refuse(text) => self.write_refusal = Some(text),
            Admission::Delay(next) => return Some(next),
        }
        None
    }

    /// Whether the command may run, in Redis's order of checks.
    pub(super) fn admit(&mut self, args: Args<'_>) -> Result<&'static CommandEntry, Refusal> {
        if let Some(text) = self.server.missing(args) {
            return Err(Refusal { index: None, text });
        }
        let entry = find(args)?;
        self.session.note_command(entry.index);
        if self.session.service.is_sentinel() {
            return sentinel::admit(self.server, self.session, entry, args).map(|()| entry);
        }
        if !entry.accepts(args.len()) {
            return Err(refusal::arity(entry));
        }
        if !self.session.is_authenticated()
            && !entry.has(Flag::NoAuth)
            && self.server.acl().is_closed()
        {
            return Err(Refusal::of(entry, refusal::NO_AUTH));
        }
        if let Some(reason) = &self.failure
            && (entry.has(Flag::Write) || entry.is(Trait::ChecksHealth))
        {
            return Err(refusal::read_only(entry, reason));
        }
        if entry.has(Flag::NoMulti) && self.session.multi().is_some() {
            return Err(Refusal::of(entry, refusal::NOT_IN_MULTI));
        }
        let origin =
            if self.session.multi().is_some() { CallOrigin::Multi } else { CallOrigin::Top };
        self.server
            .permit(self.session, entry, args, origin)
            .map_err(|text| Refusal::of(entry, text))?;
        // As a whole, or its messages would be sent without its writes.
        if entry.command.handler.is_none()
            && self.server.is_read_only()
            && !self.session.origin.is_source()
            && begins_write(self.server, self.session, entry, args)
        {
            return Err(Refusal::of(entry, READ_ONLY));
        }
        if self.session.service == Service::Cluster {
            redirect::check_slots(self.server, self.session, entry, args)
                .map_err(|text| Refusal::of(entry, text))?;
        }
        if let Some(multi) = self.session.multi() {
            once::admit_queued(self.server, self.session, multi, entry, args)
                .map_err(|text| Refusal::of(entry, text))?;
        }
        if let Some(text) = self.server.growth_refusal(self.session)
            && self.leads
            && self.adds_data(entry)
            && !self.is_for_other_groups(entry, args)
        {
            return Err(Refusal::of(entry, text));
        }
        if let Some(text) = self.write_refusal
            && !self.is_for_other_groups(entry, args)
        {
            return Err(Refusal::of(entry, text));
        }
        if self.full && entry.is(Trait::ChecksHealth) {
            return Err(refusal::read_only(entry, refusal::NO_SPACE));
        }
        if (self.is_only_copy || requires_replicas(self.server))
            && self.leads
            && lacks_replicas_for(self.server, self.session, entry, args)
            && !self.is_for_other_groups(entry, args)
        {
            return Err(Refusal::of(entry, refusal::NO_REPLICAS));
        }
        if self.session.is_monitor() && refusal::accesses_keyspace(entry) {
            return Err(Refusal::of(entry, refusal::MONITORING));
        }
        if self.session.is_subscriber()
            && self.session.protocol() == Protocol::Resp2
            && !entry.is(Trait::ForSubscribers)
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
        // Redis queues nothing beyond `maxmemory`. Otherwise reads and deletions keep working.
        !entry.is(Trait::Immediate)
            && (entry.has(Flag::DenyOom) || self.server.config().eviction().is_exhausted())
    }

    /// Queues a command for EXEC.
    pub(super) fn queue(&mut self, entry: &'static CommandEntry, args: Args<'_>) {
        let limit = self.server.config().max_query();
        let scope = entry.is(Trait::Selects).then(|| self.server.database_scope(self.session));
        let Some(multi) = self.session.multi_mut() else { return };
        if let Some(db) = scope.and_then(|scope| scope.named(args[1])) {
            multi.selected = Some(db);
        }
        // As in Redis, a transaction that cannot run any more keeps no further commands.
        let mut added = if multi.refused { Ok(()) } else { multi.add(entry, args, limit) };
        if multi.bytes() > CHARGE_STEP_BYTES && added.is_ok() {
            added = self.charge_queue();
        }
        match added {
            Ok(()) => self.reply.raw(b"+QUEUED\r\n"),
            Err(fault) => {
                let mut emptied = Multi::default();
                emptied.refused = true;
                self.session.set_multi(Some(emptied));
                charge_client(self.server, self.session.client());
                // Nothing has run, so the fault cannot be a rerun.
                self.handle_fault(fault, None, self.reply.len());
            }
        }
        self.session.end_turn();
        self.session.note_multi();
    }

    /// Charges a long queue to its client, unless it exceeds the limit, alone or with the others.
    /// It cannot wait for those, because they may be waiting for it.
    #[cold]
    fn charge_queue(&self) -> Outcome {
        let Some(multi) = self.session.multi() else { return Ok(()) };
        self.session.note_multi();
        let has_grown = charge_client(self.server, self.session.client());
        let account = self.server.engine().account();
        let limit = account.limit_with(multi.longest_command() as u64);
        let own = multi.bytes() as u64;
        // The rest is needed to run one of them.
        let for_others = limit / 3 * 2;
        let is_crowded = || {
            account.bytes(Purpose::Clients) > for_others
                && queued_bytes(self.server) > own + for_others
                || own > SMALL_WORK_BYTES
                    && account.is_crowded(self.session.client().memory() as u64)
        };
        // A follower copies the queue into a round and a message before the leader can refuse it.
        let copies = if self.leads { 1 } else { 3 };
        let fault = match copies * own > limit {
            _ if self.is_already_decided() => return Ok(()),
            true => memory::TOO_LARGE,
            false if has_grown && is_crowded() => memory::CROWDED,
            false => return Ok(()),
        };
        account.count_refusal();
        Err(fault)
    }

    /// Marks the transaction of a refused command as failed, so that EXEC aborts it. If EXEC itself
    /// is refused, ends the transaction and returns the abort error.
    #[cold]
    pub(super) fn fail_multi(&mut self, refused: refusal::Refusal) -> refusal::Refusal {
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
        self.session.audit = None;
        self.access.keep_locked(false);
        if let Some(index) = refused.index {
            self.server.stats().rejected(index);
        }
        self.server.stats().error(&refused.text);
        self.reply.error_bytes(&refused.text);
    }
}
