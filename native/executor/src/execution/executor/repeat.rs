//! Runs: consecutive calls of one data command that share their admission, routing and context.
//!
//! A data command cannot change its session, so what allowed one call allows the next. Only other
//! clients can change that, for example with CLIENT PAUSE or ACL SETUSER. All commands of a run had
//! arrived before its checks, so it races with such a change as a single command does, and it is
//! never longer than the lookahead's window.
//!
//! Calls on one key are also *merged* if their command allows it: its handler answers them all with
//! one lookup and one write.

use ferric_commands::table::{CommandEntry, Flag, Trait};
use ferric_commands::{Args, Context, Prepared};

use super::Ran;
use super::batch::Batch;
use super::limits::CLOCK_BYTES;
use super::lookahead::Lookahead;
use crate::base::seeds::Seeds;
use crate::node::discovery::Service;
use crate::node::session::ReplyMode;
use crate::state::transactions::watches::Watches;

/// The calls that may follow the running one.
pub(super) struct Run<'r, 'b> {
    ahead: &'r Lookahead<'b>,
    /// The number of the running command in the window.
    current: usize,
    /// How many of the following commands are merged with it.
    merged: usize,
    may_merge: bool,
    /// The sum of `merged` over the calls that have succeeded.
    total_merged: usize,
    /// The number of the first command that is no repeat, or has to wait for a reading of the clock.
    end: usize,
    /// Where the reply of the running command begins.
    mark: usize,
    /// The length of the replies at which the run ends.
    max_reply: usize,
    seeds: Seeds,
}

impl<'r, 'b> Run<'r, 'b> {
    /// Chooses the calls to merge with the running one.
    #[inline]
    pub(super) fn prepare(&mut self) -> Prepared<'r> {
        let (ahead, current) = (self.ahead, self.current);
        let repeats = if self.may_merge { ahead.repeats_on_key(current) } else { 0 };
        let mut prepared = Prepared { first_key: ahead.key(current), merged: &[] };
        if repeats > 0 {
            self.merged = repeats.min(self.end - current - 1);
            prepared.merged = ahead.window.joined_args(current..current + 1 + self.merged);
        }
        prepared
    }

    /// Prepares the context for the next call, and returns its arguments. `None` if the executor
    /// has to act first.
    #[inline(always)]
    pub(super) fn advance<'c>(
        &mut self,
        ctx: &mut Context<'c, '_>,
        succeeded: bool,
    ) -> Option<Args<'r>>
    where
        'r: 'c,
    {
        let merged = std::mem::take(&mut self.merged);
        if !succeeded {
            return (merged > 0).then(|| self.retry_alone(ctx));
        }
        self.current += merged;
        self.total_merged += merged;
        let next = self.current + 1;
        let continues = next < self.end
            && ctx.reply.len() < self.max_reply
            && ctx.reply.gap().is_none()
            && !ctx.reply.is_overflown()
            && !ctx.access.has_changed()
            && !ctx.limits.eviction.needs_eviction(ctx.access);
        if !continues {
            return None;
        }
        (self.current, self.mark) = (next, ctx.reply.len());
        self.seeds.skip(merged + 1);
        ctx.lookups.confirm();
        ctx.access.continue_locked();
        (ctx.seed, ctx.prepared) = (self.seeds.current(), self.prepare());
        Some(self.ahead.window.args(next))
    }

    /// Takes back merged calls that have failed, because any of them may be the cause.
    #[cold]
    fn retry_alone(&mut self, ctx: &mut Context<'_, '_>) -> Args<'r> {
        (self.may_merge, ctx.prepared.merged) = (false, &[]);
        ctx.reply.truncate(self.mark);
        ctx.lookups.forget();
        drop(ctx.access.take_missing());
        self.ahead.window.args(self.current)
    }

    /// The number of calls that have succeeded before the last one.
    pub(super) fn succeeded(&self) -> usize {
        self.current - self.ahead.next
    }

    /// The arguments of the last call, and where its reply begins.
    pub(super) fn last(&self) -> (Args<'r>, usize) {
        (self.ahead.window.args(self.current), self.mark)
    }
}

impl<'c> Batch<'c> {
    /// Whether calls of a command that has just succeeded may follow it without being dispatched.
    /// They may not if any feature looks at each command or at its arguments.
    pub(super) fn may_repeat(&self, entry: &CommandEntry) -> bool {
        let (server, session) = (self.server, &*self.session);
        let is_plain = entry.command.handler.is_some()
            && !entry.command.keys.is_empty()
            && !entry.has(Flag::Blocking)
            // The window compares only the first argument, which does not identify a subcommand.
            && entry.full_name.len() == entry.command.name.len();
        let is_observed = self.audited
            || self.measures
            || self.meter.is_exact()
            || server.node.observation.monitors.any()
            || server.node.observation.hot_keys.is_on()
            || server.config().events().are_any()
            || server.node.watches.are_any() && Watches::looks_at(entry.command.name);
        let is_ordinary_client = session.reply_mode == ReplyMode::On
            && session.account().is_unrestricted()
            && session.service != Service::Cluster
            && !session.is_subscriber()
            && !session.client().tracking().is_on();
        is_plain
            && !is_observed
            && is_ordinary_client
            && self.leads
            && !self.full
            && !self.limits_writes
            && !self.may_postpone()
            && !server.config().eviction().needs_eviction(&self.access)
    }

    /// Runs the next commands, which repeat `entry`. Returns the number of those that succeeded
    /// before the last one, and the result of that.
    pub(super) fn repeat(
        &mut self,
        entry: &'static CommandEntry,
        ahead: &Lookahead<'c>,
    ) -> (usize, Ran) {
        let (current, mark) = (ahead.next, self.reply.len());
        let repeats = self.served_repeats(entry, ahead, ahead.window.repeats_from(current));
        if repeats == 0 {
            return (0, self.dispatch(ahead.window.args(current)));
        }
        let (end, max_reply) = (current + repeats.min(self.meter.calls_left()), mark + CLOCK_BYTES);
        // Blocked clients are served, and the memory limit is checked, after every single call.
        let may_merge = entry.is(Trait::MergesCalls)
            && self.server.node.blocked.len() == 0
            && self.server.config().eviction().limit() == 0;
        let seeds = self.session.seeds();
        let mut run = Run {
            ahead,
            current,
            merged: 0,
            may_merge,
            total_merged: 0,
            end,
            mark,
            max_reply,
            seeds,
        };
        let ran = self.execute_run(entry, ahead.window.args(current), Some(&mut run));
        self.merged += run.total_merged as u64;
        (run.succeeded(), ran)
    }
}
