//! Commands that have to wait until CLIENT PAUSE is over, for the writes of a closed connection, or
//! for a transaction's exclusive turn.

use std::time::Duration;

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Flag, Trait, keys_of};
use ferric_runtime::sim::probe::{self, is_broken};
use ferric_runtime::time;

use super::Ran;
use super::batch::Batch;
use crate::base::clock::steady_ms;
use crate::base::control::{Control, POLL_AGAIN};
use crate::base::job::Job;
use crate::base::progress::Next;
use crate::state::clients::orphans::Footprint;
use crate::state::refusal::Refusal;
use crate::state::transactions::Multi;
use crate::state::transactions::watches::Watch;

/// After this time, a write to an async database goes ahead. A long one needs a worker first, and
/// could lose the share of each frame to the others meanwhile.
const MAX_SHARE_WAIT: Duration = Duration::from_secs(1);

impl Batch<'_> {
    /// Whether any command may have to wait.
    #[inline]
    pub(super) fn may_postpone(&self) -> bool {
        self.server.node.pause.is_active()
            || self.server.clients().orphans.are_any()
            || self.server.node.watches.turns.are_any_exclusive()
    }

    /// Stops a command that has to wait.
    #[inline]
    pub(super) fn postponed(&mut self, entry: &CommandEntry, args: Args<'_>) -> Option<Ran> {
        if !self.may_postpone() {
            return None;
        }
        self.await_pause(entry, args)
            .map(Ran::Stopped)
            .or_else(|| self.await_orphans(entry, args))
            .or_else(|| self.await_turns(entry, args))
    }

    #[cold]
    fn await_turns(&mut self, entry: &CommandEntry, args: Args<'_>) -> Option<Ran> {
        let (turns, session) = (&self.server.node.watches.turns, &*self.session);
        if !turns.are_any_exclusive() || session.origin.is_source() {
            return None;
        }
        let own = session.watching().and_then(Watch::ticket);
        let is_excluded = |entry: &CommandEntry, args: Args<'_>| {
            let keys = keys_of(entry, args).unwrap_or_default();
            self.may_change(entry, args)
                && keys.iter().any(|key| turns.excludes(session.db(), args[key.position], own))
        };
        let has_to_wait = match session.multi() {
            None => is_excluded(entry, args),
            Some(multi) => {
                entry.is(Trait::RunsTransaction)
                    && multi.queue().any(|(entry, args)| is_excluded(entry, &args))
            }
        };
        has_to_wait.then(|| {
            self.session.end_turn();
            Ran::Stopped(Next::Control(POLL_AGAIN))
        })
    }

    /// Whether a command of an async database has to wait for the next frame.
    #[cold]
    pub(super) fn await_async_share(&mut self, entry: &CommandEntry, args: Args<'_>) -> bool {
        let is_overdue = self.session.stopped().is_some_and(|at| time::since(at) >= MAX_SHARE_WAIT);
        let is_exempt = is_overdue || !self.leads || self.session.origin.is_source();
        if is_exempt || !self.is_subject_to_pause(entry, args) {
            return false;
        }
        let (job, done) = Job::new();
        let waiter = Box::new(move |_| done(Ok(())));
        if self.server.engine().wait_for_async_share(waiter).is_some() {
            return false;
        }
        self.session.freshness.delay = Some(job);
        self.session.note_stop(&Next::Waiting, self.server.engine());
        true
    }

    /// Returns how a command has to wait, if a pause applies to it. Monitors are never paused.
    #[cold]
    pub(super) fn await_pause(&mut self, entry: &CommandEntry, args: Args<'_>) -> Option<Next> {
        let pause = &self.server.node.pause;
        if !pause.is_active() || self.session.is_monitor() || self.has_begun_pause() {
            return None;
        }
        let changes = self.is_subject_to_pause(entry, args);
        let left = self.session.ask_for_turn(pause, changes, steady_ms()).err()?;
        Some(Next::Control(Control::Block(Some(left))))
    }

    /// Whether the running transaction has paused clients, and is being run again.
    fn has_begun_pause(&self) -> bool {
        self.session.running.fence.as_ref().is_some_and(|fence| fence.is_pause)
    }

    /// Whether a pause of writes applies to a command.
    pub(super) fn is_subject_to_pause(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        let runs_changes = || {
            let mut queue = self.session.multi().into_iter().flat_map(Multi::queue);
            queue.any(|(entry, argv)| self.may_change(entry, &argv))
        };
        // The leader has already run the writes of an answered command.
        (self.may_change(entry, args) || entry.is(Trait::RunsTransaction) && runs_changes())
            && !self.has_begun_pause()
            && self.session.running.answer.is_none()
    }

    /// Whether a closed connection has yet to write one of the command's keys.
    #[cold]
    pub(super) fn follows_orphan(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        let session = &*self.session;
        // These commands have reached another server first.
        if session.forward.is_remote || session.origin.is_source() {
            return false;
        }
        let mut keys = Footprint::default();
        match session.multi() {
            None => keys.add(entry, args),
            Some(multi) if entry.is(Trait::RunsTransaction) => {
                multi.queue().for_each(|(entry, argv)| keys.add(entry, &argv));
            }
            Some(_) => {}
        }
        self.server.clients().orphans.precede(session.client(), &keys)
    }

    #[cold]
    fn await_orphans(&mut self, entry: &CommandEntry, args: Args<'_>) -> Option<Ran> {
        if !self.follows_orphan(entry, args) || is_broken("later commands overtake an orphan") {
            return None;
        }
        probe::mark("a command waited for an orphan");
        self.session.end_turn();
        let threshold = self.server.config().busy_threshold();
        // The orphan may be such a script, here or on its leader, or be waiting for one.
        let elsewhere = || self.server.clients().orphans.slow_script(threshold);
        let busy = self.server.node.scripts.busy(threshold);
        let Some(script) =
            busy.or_else(|| elsewhere().filter(|_| !self.leads || self.groups.is_some()))
        else {
            return Some(Ran::Stopped(Next::Control(POLL_AGAIN)));
        };
        let refused = self.fail_multi(Refusal::of(entry, script.busy()));
        self.refuse(refused);
        Some(Ran::Done)
    }

    /// Whether a command may change data or be replicated. A script may unless it is declared
    /// read-only.
    fn may_change(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        (entry.has(Flag::Write) || entry.has(Flag::MayReplicate))
            && !self.server.node.scripts.declares_no_writes(entry, args)
    }
}
