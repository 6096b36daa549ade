//! Resumes a command that was blocked on a key.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::Args;
use ferric_commands::context::TimeoutReply;
use ferric_commands::table::Trait;

use super::Ran;
use super::batch::Batch;
use crate::base::clock::steady_ms;
use crate::base::control::Control;
use crate::base::errors::OwnError;
use crate::base::progress::Next;
use crate::state::acl::CallOrigin;
use crate::state::blocked::{Waiter, WakeReason};
use crate::state::clients::Transport;
use crate::state::refusal::Refusal;

impl Batch<'_> {
    /// Replies to a blocked command, or runs it again. Returns the reason if the call has to end
    /// before any further command.
    pub(super) fn resume_blocked(&mut self) -> Option<Next> {
        if let Some(waiter) = self.session.blocked().cloned() {
            let Some(ending) = waiter.take_wake_reason() else {
                let left = waiter.alarm_ms().map(|end| end.saturating_sub(steady_ms()));
                return Some(Next::Control(Control::Block(left)));
            };
            self.server.node.blocked.remove(&waiter);
            self.session.ready_keys = waiter.leave();
            self.session.take_blocked();
            self.unrepeatable += 1;
            let mark = self.reply.len();
            match ending {
                WakeReason::Reply(reply, wait) => {
                    let Some(wait) = self.server.rebase(self.session.forward.generation, wait)
                    else {
                        self.session.forward.note_doubt();
                        if !self.session.own_thread {
                            self.reply.error(OwnError::LeaderChanged.text());
                        }
                        return Some(Next::Control(Control::Close));
                    };
                    self.reply.raw(&reply);
                    self.served = self.served.max(wait);
                }
                // The reply has to be stored, and another attempt may have stored one meanwhile.
                WakeReason::Timeout if waiter.command.entry.is(Trait::Wraps) => {
                    self.session.running.once.has_timed_out = true;
                    self.session.resume(Some(Arc::clone(&waiter)));
                }
                WakeReason::Timeout if waiter.timeout_reply == TimeoutReply::Rerun => {
                    waiter.has_timed_out.store(true, Relaxed);
                    self.session.resume(Some(Arc::clone(&waiter)));
                }
                // Only the leader can count replicas.
                WakeReason::Timeout
                    if !self.leads
                        && !matches!(
                            waiter.timeout_reply,
                            TimeoutReply::Nil | TimeoutReply::NoChanges
                        ) =>
                {
                    self.session.resume(Some(Arc::clone(&waiter)));
                }
                WakeReason::Timeout => self.reply_to_timeout(&waiter),
                WakeReason::Error => {
                    const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";
                    self.reply.error(UNBLOCKED);
                    self.server
                        .stats()
                        .failed_late(waiter.command.entry.index, UNBLOCKED.as_bytes());
                }
                WakeReason::Again => self.session.resume(Some(Arc::clone(&waiter))),
            }
            if waiter.silent {
                self.reply.truncate(mark);
            }
        }
        let waiter = self.session.resuming()?;
        let blocked = &self.server.node.blocked;
        self.session.ready_keys.extend(blocked.unpark(waiter.client.id));
        if !self.session.may_resume(self.leads, self.groups, &waiter) {
            // The next call requeues the command, to be routed.
            return Some(Next::Again);
        }
        (self.needs_lease, self.session.forward.generation) = (true, self.server.generation());
        self.unrepeatable += 1;
        let mark = self.reply.len();
        let (entry, args) = (waiter.command.entry, waiter.command.args());
        // It then belongs to the write that has woken it, and a pause waits for it.
        let has_priority = self.session.ready_keys.iter().filter(|it| it.renew()).count() > 0;
        if !has_priority && let Some(next) = self.await_pause(entry, &args) {
            blocked.park(waiter.client.id, std::mem::take(&mut self.session.ready_keys));
            return Some(next);
        }
        self.access.set_has_priority(has_priority);
        let ran = match self.server.permit(self.session, entry, &args, CallOrigin::Top) {
            Ok(()) => self.execute_as_leader(entry, &args),
            // The user's rules have changed since the command blocked.
            Err(text) => {
                self.refuse(Refusal::of(entry, text));
                Ran::Done
            }
        };
        self.access.set_has_priority(false);
        if waiter.silent {
            self.reply.truncate(mark);
        }
        self.insert_earlier_mail(mark);
        if let Ran::Stopped(next) = ran {
            blocked.park(waiter.client.id, std::mem::take(&mut self.session.ready_keys));
            return Some(next);
        }
        self.session.resume(None);
        let keys = std::mem::take(&mut self.session.ready_keys).into_iter();
        self.serve(keys.map(|ready| ready.after(&waiter)).collect());
        match ran {
            Ran::Control(control) => Some(Next::Control(control)),
            _ => None,
        }
    }

    /// Replies to a blocked command that has timed out.
    fn reply_to_timeout(&mut self, waiter: &Waiter) {
        match waiter.timeout_reply {
            TimeoutReply::Replicas(position) => {
                self.reply.integer(self.server.replicas_with(position))
            }
            TimeoutReply::LocalAndReplicas(position) => {
                self.access.depend_on_tail();
                self.sync = true;
                self.reply.array(2);
                self.reply.integer(1);
                self.reply.integer(self.server.replicas_with(position));
            }
            TimeoutReply::NoChanges => {
                self.reply.array(2);
                self.reply.bulk(waiter.command.args()[1]);
                self.reply.array(0);
            }
            TimeoutReply::Nil | TimeoutReply::Rerun => self.reply.null_array(),
        }
    }

    /// Runs a command, or resumes the blocked one if there is one.
    pub(super) fn call_or_resume(&mut self, args: Args<'_>) -> Ran {
        if self.session.client().is_killed() {
            return Ran::Control(Control::Close);
        }
        if self.session.blocked().is_none() && self.session.resuming().is_none() {
            return self.dispatch(args);
        }
        match self.resume_blocked() {
            None => Ran::Done,
            Some(Next::Control(control)) => Ran::Control(control),
            Some(next) => Ran::Stopped(next),
        }
    }

    /// Writes about `limit` bytes of the client's pending messages into its replies. Returns false
    /// if more remain.
    #[inline]
    pub(super) fn take_mail(&mut self, limit: usize) -> bool {
        let client = self.session.client();
        // An embedded call returns one term, so its messages stay until they are asked for.
        if client.mailbox().bytes() == 0
            || client.peer.transport == Transport::Embedded
            || self.session.holds_mail()
        {
            return true;
        }
        self.unrepeatable += 1;
        if self.has_held_messages {
            // The held messages belong among these replies, which wait for a commit anyway.
            self.served = self.served.max(client.mailbox().release_early(self.server.commit()));
        } else {
            client.mailbox().release(self.server.commit());
        }
        let mut take = || client.mailbox().take(&mut self.reply, limit);
        match self.session.blocked() {
            // Messages that arrive after the command has been served follow its reply.
            Some(waiter) => waiter.while_waiting(take).unwrap_or(false),
            None => take(),
        }
    }
}
