//! Runs an admitted command, and turns its fault into an error reply or a reason to stop.

use std::panic::{AssertUnwindSafe, catch_unwind};

use ferric_commands::Prepared;
use ferric_commands::table::{self, CommandEntry, Flag};

use super::batch::Batch;
use super::limits::MAX_QUICK_ARGS;
use super::repeat::Run;
use super::{Ran, reads};
use crate::base::control::{Control, POLL_AGAIN};
use crate::base::errors::OwnError;
use crate::base::progress::Next;
use crate::execution::async_databases::stays_async;
use crate::execution::audit;
use crate::execution::order::take_earlier_mail;
use crate::execution::run::{ExecutionEnv, run_each};
use crate::node::context::{Args, Fault, Invocation, Outcome, Rerun};
use crate::state::clients::Transport;
use crate::state::refusal::{self, Refusal};
use crate::state::scripts::Kind;

impl<'c> Batch<'c> {
    /// Whether a command would pop something for a client that has hung up.
    #[inline]
    pub(super) fn pops_for_closed_client(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        entry.has(Flag::Blocking)
            && entry.has(Flag::Write)
            && self.session.client().is_abandoned()
            && table::wrapped(entry, args).is_none_or(|(inner, _)| inner.has(Flag::Blocking))
    }

    /// Runs an admitted command.
    pub fn execute(&mut self, entry: &'static CommandEntry, args: Args<'_>) -> Ran {
        self.execute_run(entry, args, None)
    }

    /// Runs an admitted command, and the repeats of it that `run` supplies. Returns the result of
    /// the last one.
    pub(super) fn execute_run<'a>(
        &mut self,
        entry: &'static CommandEntry,
        mut args: Args<'a>,
        mut run: Option<&mut Run<'a, 'c>>,
    ) -> Ran {
        if !self.long && self.server.may_take_long(entry, args) {
            self.session.begin_attempt();
            return Ran::Stopped(Next::Long);
        }
        if self.pops_for_closed_client(entry, args) {
            return Ran::Control(Control::Close);
        }
        if !entry.is_callable() {
            // Only a container without a subcommand gets here, and it has no handler.
            self.refuse(refusal::arity(entry));
            return Ran::Done;
        }
        let is_async = stays_async(self.server.config(), self.session, entry)
            && !matches!(self.reading, reads::Reading::Here(_));
        if is_async
            && !self.server.engine().has_async_share()
            && self.await_async_share(entry, args)
        {
            return Ran::Stopped(Next::Waiting);
        }
        self.meter.begin(entry.index);
        if let Some(stopped) = self.session.stopped() {
            self.meter.resume(stopped);
        }
        let tracks = self.session.client().tracking().is_on();
        if tracks {
            self.server.track(self.session.client(), entry, args, None);
        }
        if self.long {
            self.begin_uncounted(entry, args);
        }
        self.start(entry);
        let mut mark = self.reply.len();
        let (mut outcome, mut control) = (Err(Fault::Rerun(Rerun::Long)), None);
        let read = matches!(self.reading, reads::Reading::Here(_))
            .then(|| self.access.begin_follower_read());
        self.session.running.is_async = is_async;
        let before_async = is_async.then(|| self.access.earlier_commands());
        let earlier = self.full.then(|| self.begin_on_full_disk(entry)).flatten();
        // Even on a thread that may block, most commands are short. Only those that ask for it get
        // snapshots of what they read.
        if !(entry.command.long || self.is_large && entry.has(Flag::DenyOom)) {
            self.access.keep_locked(entry.is_quick && args.len() <= MAX_QUICK_ARGS);
            (outcome, control) = self.invoke(entry, args, false, run.as_deref_mut());
        }
        if let Some(run) = run {
            (args, mark) = run.last();
            self.meter.add_calls(run.succeeded());
            self.session.skip_seeds(run.succeeded());
        }
        if matches!(outcome, Err(Fault::Rerun(Rerun::Contended))) {
            (outcome, control) = self.restart(entry, args, false, mark);
        }
        if self.long && outcome == Err(Fault::Rerun(Rerun::Long)) {
            // Each retry would repeat the work that precedes its lock.
            self.access.set_avoids_cold_waits(false);
            (outcome, control) = self.invoke_long(entry, args, mark);
            self.access.set_avoids_cold_waits(true);
        }
        if self.long {
            outcome = self.admit_reply(entry, outcome);
        }
        if let Some(read) = read {
            outcome = self.validate(read, outcome);
        }
        if let Some(earlier) = earlier {
            outcome = self.end_on_full_disk(earlier, outcome);
        }
        if let Some(earlier) = before_async.filter(|_| self.session.running.is_async) {
            self.make_async(earlier);
        }
        self.succeeded = outcome.is_ok().then_some(entry);
        let mut ran = match outcome {
            Ok(()) => control.map_or(Ran::Done, Ran::Control),
            Err(fault) => {
                let fault = self.fail_if_script_busy(entry, fault);
                let fault = self.limit_fetched(entry, fault);
                self.handle_fault(fault, control, mark)
            }
        };
        if let Ran::Stopped(next) = &ran {
            self.events.truncate(0);
            self.unlock_unless_reporting();
            self.meter.stopped();
            if entry.has(Flag::Blocking) && self.session.running.since_us == 0 {
                // If it goes on to block, it comes before the clients that arrive meanwhile.
                self.session.running.since_us = self.now_us;
            }
            if self.audited && *next == Next::Waiting {
                audit::waiting(self.server, self.session, entry, args);
            }
            self.session.note_stop(next, self.server.engine());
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
            if self.server.node.observation.monitors.any() {
                self.unlock_unless_reporting();
                self.show(entry, args);
            }
            if self.audited {
                self.unlock_unless_reporting();
                let reply = self.reply.as_slice().get(mark..).unwrap_or_default();
                audit::finished(self.server, self.session, entry, args, reply);
            }
            if tracks {
                self.session.end_caching_choice(entry);
                // A listing or search locks no key, and registers none.
                if entry.has(Flag::Readonly)
                    && entry.command.keys.is_empty()
                    && self.session.takes_pushes()
                {
                    take_earlier_mail(self.server, self.session);
                }
            }
        }
        if self.access.has_unreported()
            || !self.events.is_empty()
            || self.server.node.blocked.len() > 0
        {
            self.propagate_changes();
        }
        if self.long || self.session.running.fence.is_some() {
            ran = self.end_uncounted(entry, mark, ran);
        }
        if !matches!(ran, Ran::Stopped(_)) {
            self.session.command_done();
        }
        ran
    }

    /// Calls a command's handler. Unless `long`, the handler must ask for a rerun instead of taking
    /// long. A panic becomes a fault.
    pub(super) fn invoke<'a>(
        &mut self,
        entry: &'static CommandEntry,
        args: Args<'a>,
        long: bool,
        mut run: Option<&mut Run<'a, 'c>>,
    ) -> (Outcome, Option<Control>) {
        self.access.set_replaying(self.session.is_replaying());
        // A handler changes nothing after its single write, so a panic leaves consistent state: the
        // reply is truncated, each session setting is set in one step, and the engine's locks are
        // released by unwinding.
        let outcome = catch_unwind(AssertUnwindSafe(|| {
            let env = ExecutionEnv {
                access: &mut self.access,
                reply: &mut self.reply,
                lookups: &self.meter.lookups,
                events: &self.events,
                now_us: self.now_us,
                long,
                in_script: false,
                prepared: run
                    .as_mut()
                    .map_or(Prepared { first_key: self.first_key, merged: &[] }, |run| {
                        run.prepare()
                    }),
            };
            let caller = &mut Invocation { server: self.server, session: self.session, entry };
            run_each(env, caller, args, |ctx, succeeded| run.as_mut()?.advance(ctx, succeeded))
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
        (outcome.unwrap_or(Err(Fault::error(OwnError::Internal.text()))), control)
    }

    /// Writes a fault as the error reply, or returns why the command has to wait.
    #[cold]
    pub(super) fn handle_fault(
        &mut self,
        fault: Fault,
        control: Option<Control>,
        mark: usize,
    ) -> Ran {
        if fault != Fault::Streaming {
            self.reply.truncate(mark);
        }
        let text = match fault {
            Fault::Streaming => return Ran::Streaming,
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
            Fault::Failed if self.is_stopped_embedded_store() => OwnError::Stopped.text().into(),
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

    /// Whether an embedded call has failed because its store is being stopped. A cluster node also
    /// closes its engine to reopen it.
    fn is_stopped_embedded_store(&self) -> bool {
        self.session.peer().transport == Transport::Embedded
            && !self.server.is_clustered()
            && self.server.engine().failure().is_none()
    }

    /// Fails a command with a BUSY error if a long-running script holds the lock that it needs.
    /// Other commands still run.
    #[cold]
    fn fail_if_script_busy(&mut self, entry: &CommandEntry, fault: Fault) -> Fault {
        let is_contended = fault == Fault::Rerun(Rerun::Contended);
        let threshold = self.server.config().busy_threshold();
        let script = is_contended.then(|| self.server.node.scripts.busy(threshold)).flatten();
        let Some(text) = script.map(Kind::busy) else { return fault };
        // A cold script releases its locks at its next read, so a longer wait will get them.
        if !self.access.take_reservation_timeout()
            && !self.long
            && self.server.node.scripts.has_cold_run()
        {
            return fault;
        }
        let refused = Refusal::of(entry, text);
        // Clients treat any reply to EXEC as the end of their transaction.
        Fault::Bytes(self.fail_multi(refused).text)
    }

    /// Chooses the next step after a lock timeout. A call that has made progress yields, which lets
    /// a preempted lock holder run. A call without progress moves to a dirty scheduler, where
    /// waiting is harmless. Those that wait for a cold transaction would occupy all such threads,
    /// so they poll instead.
    pub(super) fn after_contention(&mut self, mark: usize) -> Next {
        if self.access.take_avoided_cold_wait() {
            return Next::Control(POLL_AGAIN);
        }
        if mark > self.start { Next::Again } else { Next::Long }
    }
}
