//! Runs a long command within the memory account.

use ferric_commands::table::{CommandEntry, Trait};
use ferric_engine::account::{self, Purpose, RESERVE_BYTES, Shortage, Work};
use ferric_runtime::time;

use super::batch::Batch;
use crate::base::control::Control;
use crate::execution::memory::{self, HTTP_REPLY_COPIES, grant_reply};
use crate::node::buffers::{
    CHARGE_STEP_BYTES, charge_client, forget_sent_reply, note_reply, request_bytes,
};
use crate::node::context::{Args, Fault, Outcome, Rerun};
use crate::state::clients::Transport;
use crate::state::transactions::Multi;

impl Batch<'_> {
    /// Runs a command whose reply begins at `mark`, again each time it has had to wait for memory.
    #[inline(never)]
    pub(super) fn invoke_long(
        &mut self,
        entry: &'static CommandEntry,
        args: Args<'_>,
        mark: usize,
    ) -> (Outcome, Option<Control>) {
        if self.is_already_decided() {
            return self.attempt(entry, args, mark);
        }
        forget_sent_reply(self.session.client());
        self.session.note_multi();
        charge_client(self.server, self.session.client());
        let engine = self.server.engine();
        let multi = self.session.multi();
        let mut work = Work::begin(engine.account(), request_bytes(self.session.client()));
        account::note_value(multi.map_or(0, Multi::longest_command));
        args.iter().for_each(|arg| account::note_value(arg.len()));
        account::grant(Purpose::Fetched, self.session.fetched.charged_bytes());
        if let Some(queued) = self.session.running.queued.take() {
            work.note_queue_time(time::since(queued));
        }
        if let Some(waits) = self.session.running.memory_waits.take() {
            work.resume(*waits);
            if !work.is_waiting() {
                self.access.unpinned(|| engine.make_room());
                self.access.publish_clock();
            } else if !self.wait_for_memory(&mut work) {
                self.session.running.memory_waits = work.waits().map(Box::new);
                return (Err(Fault::Rerun(Rerun::Long)), None);
            }
        }
        loop {
            let (outcome, control) = self.attempt(entry, args, mark);
            let is_rerun = outcome == Err(Fault::Rerun(Rerun::Long));
            if is_rerun
                && work.shortage() == Some(Shortage::Temporary)
                && self.wait_for_memory(&mut work)
            {
                continue;
            }
            if outcome == Err(Fault::Rerun(Rerun::Contended)) {
                work.note_lock_timeout();
            }
            if matches!(outcome, Err(Fault::Rerun(_))) {
                self.session.running.memory_waits = work.waits().map(Box::new);
            }
            // The charge passes to the client without a gap, unless the application takes the reply.
            let len = self.reply.len().saturating_sub(mark);
            let is_sent_here = self.session.peer().transport != Transport::Embedded
                && !self.session.forward.is_remote;
            // Other workers may use up the reserve before this reply is sent. It would then count as
            // growth, for which its client is disconnected.
            let counts = len as u64 > account::SMALL_WORK_BYTES
                || len > CHARGE_STEP_BYTES && !engine.account().keeps_reserve(RESERVE_BYTES);
            if is_sent_here && counts {
                let copies = if self.session.origin.is_http() { HTTP_REPLY_COPIES } else { 1 };
                note_reply(self.session.client(), copies * len);
            }
            charge_client(self.server, self.session.client());
            return (outcome, control);
        }
    }

    /// False if the command has to queue for a thread again, so that others can run meanwhile.
    fn wait_for_memory(&mut self, work: &mut Work) -> bool {
        let engine = self.server.engine();
        let has_ended = self.access.unpinned(|| work.wait().then(|| engine.make_room()).is_some());
        self.access.publish_clock();
        self.session.running.restarted = Some(time::now());
        has_ended
    }

    fn attempt(
        &mut self,
        entry: &'static CommandEntry,
        args: Args<'_>,
        mark: usize,
    ) -> (Outcome, Option<Control>) {
        self.access.keep_locked(false);
        self.meter.lookups.forget();
        self.events.truncate(0);
        self.reply.truncate(mark);
        let forward = &self.session.forward;
        let may_stream = self.takes_streams && (!forward.is_remote || forward.takes_streams);
        self.session.may_stream = may_stream.then_some(entry.index);
        let meter = if self.session.origin.is_http() {
            grant_reply::<HTTP_REPLY_COPIES>
        } else {
            grant_reply::<1>
        };
        self.reply.set_meter(Some(meter));
        let mut control = None;
        let outcome = memory::limited(memory::refusable_alone(entry, args), || {
            memory::charge_arguments(entry, args)?;
            self.start(entry);
            self.access.forget_clock();
            let mut invoked = self.invoke(entry, args, true, None);
            if invoked.0 == Err(Fault::Rerun(Rerun::Contended)) {
                invoked = self.restart(entry, args, true, mark);
            }
            control = invoked.1;
            invoked.0
        });
        self.reply.set_meter(None);
        // The next command must not take effect with the time from before this one.
        self.access.publish_clock();
        self.session.may_stream = None;
        if matches!(outcome, Err(Fault::Rerun(_) | Fault::Ended(_))) {
            self.session.set_streamed(None);
            self.reply.truncate(mark);
            self.reply.shrink();
        }
        (outcome, control)
    }

    /// Refuses a command that stops for yet more keys when those it has fetched fill the budget. A
    /// transaction stops only a few times.
    #[cold]
    pub(super) fn limit_fetched(&self, entry: &CommandEntry, fault: Fault) -> Fault {
        let account = self.server.engine().account();
        let is_refused = fault == Fault::Rerun(Rerun::Cold)
            && self.session.cold_stops() > 0
            && !entry.is(Trait::RunsTransaction)
            && !self.is_already_decided()
            && self.session.fetched.charged_bytes() > account.limit();
        if !is_refused {
            return fault;
        }
        account.count_refusal();
        memory::TOO_LARGE
    }

    /// Whether the command has succeeded on the leader, or on the server whose log is replayed. Its
    /// sender could do nothing about a refusal.
    pub(super) fn is_already_decided(&self) -> bool {
        self.session.is_replaying() || self.session.running.answer.is_some()
    }
}
