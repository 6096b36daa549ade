//! A session that is blocked on a key, or held by CLIENT PAUSE.

use std::ops::Range;
use std::sync::Arc;

use ferric_commands::fault::Rerun;
use ferric_commands::table::CommandEntry;
use ferric_commands::{Args, BlockRequest, Fault};

use super::{ReplyMode, Session};
use crate::base::clock::steady_ms;
use crate::base::job::Waker;
use crate::state::blocked::{Blocked, Ticket, Waiter, Waiting, WakeReason};
use crate::state::clients::Clients;
use crate::state::clients::pause::Pause;

impl Session {
    /// A session that runs a blocked client's command on its behalf, after the key `changed` has
    /// changed.
    pub(crate) fn on_behalf_of(
        clients: &Arc<Clients>,
        waiters: &Arc<Blocked>,
        waiter: &Waiter,
        changed: &[u8],
    ) -> Session {
        let client = Arc::clone(&waiter.client);
        let mut session =
            Session::new(client, Arc::clone(clients), Arc::clone(waiters), waiter.seed);
        session.db = waiter.db;
        session.protocol = waiter.protocol;
        session.authenticated = true;
        session.changed_key = Some(changed.into());
        session
    }

    /// Whether the session was created by `on_behalf_of`.
    pub(crate) fn acts_for_waiter(&self) -> bool {
        self.changed_key.is_some()
    }

    /// Whether the running command has been blocked before.
    pub(crate) fn has_waited(&self) -> bool {
        self.acts_for_waiter() || self.resumed.is_some()
    }

    /// Which of a command's keys to try: all of them, except that, as in Redis, a blocked client
    /// tries only the key that changed.
    pub(crate) fn to_try(&self, names: Args<'_>) -> Range<usize> {
        let changed = self.changed_key.as_ref().or(self.ready_keys.first().map(|it| &it.key));
        let Some(changed) = changed else { return 0..names.len() };
        let at = names.iter().position(|name| **name == **changed).unwrap_or(0);
        at..names.len().min(at + 1)
    }

    /// Blocks the client. Call it while the keys' shards are locked; the command returns the fault.
    pub fn wait(&mut self, entry: &'static CommandEntry, mut request: BlockRequest<'_>) -> Fault {
        if self.acts_for_waiter() {
            return Fault::Blocked(request.expires_in_ms);
        }
        if let Some(waiter) = self.resumed.as_ref().filter(|_| !self.ready_keys.is_empty()) {
            // It has tried only this key, and has to wait for all of them again.
            self.waiters.pass_on(vec![self.ready_keys.remove(0).after(waiter)]);
            return Fault::Rerun(Rerun::Paused);
        }
        if let Some(end) = self.running.deadline_ms {
            request.timeout_ms = end.saturating_sub(steady_ms()).max(1);
        }
        // From now on, another client's write can run the command.
        if !self.client.cancellation.forbid() {
            self.client.kill();
        }
        let silent = match &self.resumed {
            Some(before) => before.silent,
            None => self.reply_mode != ReplyMode::On,
        };
        let waiting = Waiting {
            client: Arc::clone(&self.client),
            db: self.db,
            protocol: self.protocol,
            seed: self.seeds().current(),
            silent,
            label: self.forward.receipts.as_ref().map(|it| it.label),
            before: self.resumed(),
            since_us: self.running.since_us,
        };
        let (waiter, wait_ms) = self.waiters.begin(waiting, entry, request);
        self.blocked = Some(waiter);
        Fault::Blocked(wait_ms)
    }

    /// The current wait, which may have ended and not yet been taken with
    /// [`Session::take_blocked`].
    pub fn blocked(&self) -> Option<&Arc<Waiter>> {
        self.blocked.as_ref()
    }

    /// Takes the wait, so that the client is no longer blocked.
    pub(crate) fn take_blocked(&mut self) -> Option<Arc<Waiter>> {
        self.blocked.take()
    }

    /// Sets the wait whose command has to be run again. The keys of the previous one are passed on.
    pub fn resume(&mut self, waiter: Option<Arc<Waiter>>) {
        if std::mem::replace(&mut self.resumed, waiter).is_some() {
            self.waiters.pass_on(self.waiters.unpark(self.id()));
        }
    }

    pub(crate) fn resuming(&self) -> Option<Arc<Waiter>> {
        self.resumed.clone()
    }

    /// The ticket and deadline of the resumed wait.
    pub fn resumed(&self) -> Option<(Ticket, Option<u64>)> {
        self.resumed.as_ref().map(|waiter| (waiter.ticket, waiter.deadline_ms))
    }

    /// Registers `waker` to be called by whichever thread unblocks the client. Returns it uncalled
    /// if the client is not blocked any more.
    pub fn on_unblocked(&self, waker: Waker) -> Option<Waker> {
        if let Some(slot) = self.forward.awaited() {
            return slot.wait(waker);
        }
        match (&self.blocked, &self.running.turn) {
            (Some(waiter), _) => waiter.wait(waker),
            (None, Some(turn)) => turn.wait(waker),
            (None, None) => Some(waker),
        }
    }

    /// Called when the timeout of `Control::Block` has passed.
    pub fn end_wait(&self) {
        if let Some(waiter) = &self.blocked {
            self.waiters.timer_fired(waiter);
        } else if let Some(turn) = &self.running.turn {
            turn.wake();
        }
    }

    /// Whether the running command may have taken effect, although it has no reply yet.
    pub fn has_pending_outcome(&self) -> bool {
        self.is_in_doubt()
            || self.blocked.is_some()
            || self.running.answer.is_some()
            || self.running.fence.is_some()
            || self.running.sent_keys.is_some()
    }

    /// Ends the wait early, as CLIENT UNBLOCK does. A reply that is ready is kept.
    pub fn cancel_wait(&self) {
        self.forward.cancel_wait();
        if !self.waiters.end(self.id(), WakeReason::Timeout) {
            self.end_wait();
        }
    }

    /// Gives up the command's queue position for CLIENT PAUSE.
    #[inline]
    pub(crate) fn end_turn(&mut self) {
        self.running.turn = None;
    }

    /// Whether the next command may run although there is a pause; see [`Pause::admit`].
    pub(crate) fn ask_for_turn(
        &mut self,
        pause: &Arc<Pause>,
        changes: bool,
        now_ms: u64,
    ) -> Result<(), u64> {
        pause.admit(&mut self.running.turn, &self.client, changes, now_ms)
    }
}
