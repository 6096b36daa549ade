//! The executor's part of the [fence](crate::node::fence) for writes.

use std::sync::Arc;

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Flag, Trait};
use ferric_runtime::sim::probe::{self, is_broken};

use super::batch::Batch;
use super::restart::is_data_command;
use super::{Ran, find};
use crate::base::clock::steady_ms;
use crate::base::control::{Control, POLL_AGAIN};
use crate::base::errors::OwnError;
use crate::base::progress::Next;
use crate::execution::once::call::check_supported;
use crate::node::context::{Fault, Outcome};
use crate::node::fence::HeldReply;
use crate::state::uncommitted::Position;

impl Batch<'_> {
    /// Keeps a client from changing a store that has a source, whatever its command's flags say. A
    /// store gets a source behind a fence, so this is due wherever one may have passed.
    #[inline]
    pub(super) fn leave_writes_to_source(&mut self) {
        if !self.session.origin.is_source() {
            self.access.leave_writes_to_source();
        }
    }

    /// Lets fences pass while a command runs or waits on a worker. In return, it is admitted again
    /// at its write.
    #[cold]
    pub(super) fn begin_uncounted(&mut self, entry: &CommandEntry, args: Args<'_>) {
        self.counted = None;
        if is_broken("a long command is admitted only once") {
            return;
        }
        let server = self.server;
        // Finding out exactly costs a script's hash, and a wrong guess only a restart.
        let may_change = match server.node.pause.is_active() {
            _ if self.access.has_priority() => false,
            true => self.is_subject_to_pause(entry, args),
            false => !entry.has(Flag::Readonly) || entry.has(Flag::MayReplicate),
        };
        let client = Arc::clone(self.session.client());
        let account = Arc::clone(self.session.account());
        let rights = self.session.rights;
        let was_read_only = server.is_read_only() && !entry.has(Flag::Write);
        self.leave_writes_to_source();
        let may_write_anyway = self.session.origin.is_source() || entry.is(Trait::ManagesStore);
        let known_orphans = self.known_orphans;
        if self.asks_before_effects(entry) {
            client.cancellation.allow();
        }
        let mut counted = None;
        self.access.set_gate(Some(Box::new(move || {
            if counted.is_none() {
                let count = server.node.router.calls.admit();
                let is_refused = !client.cancellation.forbid()
                    || client.is_killed()
                    || account.revision() != rights
                    || may_change && server.node.pause.is_in_effect(steady_ms())
                    || server.is_read_only() && !was_read_only && !may_write_anyway
                    || server.clients().orphans.has_new_before(known_orphans, &client);
                probe::mark_if("a long command was refused at its write", || is_refused);
                counted = Some(count).filter(|_| !is_refused);
            }
            counted.is_some()
        })));
    }

    /// Whether all that a command changes passes the engine's gate.
    fn asks_before_effects(&self, entry: &CommandEntry) -> bool {
        let asks = |entry: &CommandEntry| {
            is_data_command(entry)
                || entry.has(Flag::Readonly)
                || [Trait::RunsScript, Trait::Wraps, Trait::Watches].iter().any(|it| entry.is(*it))
        };
        let is_decided = self.is_already_decided() || self.session.has_waited();
        match self.session.multi().filter(|_| entry.is(Trait::RunsTransaction)) {
            _ if is_decided => false,
            Some(multi) => multi.entries().all(|it| asks(it) || check_supported(it).is_ok()),
            None => asks(entry),
        }
    }

    /// Admits a data command again that has not written, and may show what has been written since.
    #[cold]
    pub(super) fn admit_reply(&mut self, entry: &CommandEntry, outcome: Outcome) -> Outcome {
        if is_data_command(entry) && matches!(outcome, Ok(()) | Err(Fault::Streaming)) {
            self.access.pass_gate().inspect_err(|_| self.session.set_streamed(None))?;
        }
        outcome
    }

    /// Ends [`Batch::begin_uncounted`], and waits for the fence if the command has asked for one.
    /// Its reply begins at `mark`.
    #[cold]
    pub(super) fn end_uncounted(&mut self, entry: &CommandEntry, mark: usize, ran: Ran) -> Ran {
        self.session.client().cancellation.forbid();
        self.access.set_gate(None);
        self.access.keep_locked(false);
        self.counted = None;
        let is_fenced = !matches!(ran, Ran::Done) || self.pass_fence(entry, mark);
        self.counted = Some(self.server.node.router.calls.admit());
        self.leave_writes_to_source();
        self.session.note_rights();
        if is_fenced && self.session.running.fence.as_ref().is_some_and(|it| it.closes_caller) {
            self.session.close();
        }
        match ran {
            _ if !is_fenced => Ran::Stopped(Next::Control(POLL_AGAIN)),
            Ran::Done if self.session.is_closing() => Ran::Control(Control::Close),
            ran => ran,
        }
    }

    /// False if the reply has been taken out of the output, because the fence has yet to pass.
    fn pass_fence(&mut self, entry: &CommandEntry, mark: usize) -> bool {
        let lsn = if self.waits() { self.access.depends_on() } else { 0 };
        let Some(fence) = &mut self.session.running.fence else { return true };
        if fence.has_passed(self.server, &self.access) || is_broken("a fence does not wait") {
            // An operator has to be able to stop clients while the log takes nothing.
            if self.leads && !self.full && self.failure.is_none() {
                self.access.depend_on_tail();
                self.sync |= fence.is_pause;
            }
            return true;
        }
        probe::mark("a fence waited");
        fence.reply = Some(HeldReply {
            index: entry.index,
            bytes: self.reply.as_slice()[mark..].to_vec(),
            depends_on: Position { generation: self.server.generation(), lsn },
            sync: self.sync,
        });
        self.reply.truncate(mark);
        false
    }

    /// Continues a command that has run, and waits for its fence. `None` for any other.
    #[cold]
    pub(super) fn resume_fenced(&mut self, args: Args<'_>) -> Option<Ran> {
        let reply = self.session.running.fence.as_mut()?.reply.take()?;
        let Some(entry) = find(args).ok().filter(|entry| entry.index == reply.index) else {
            // An embedded caller has abandoned its command.
            self.session.command_done();
            return None;
        };
        self.unrepeatable += 1;
        let Position { generation, lsn } = reply.depends_on;
        let Some(lsn) = self.server.rebase(generation, lsn) else {
            if !self.session.own_thread {
                self.reply.error(OwnError::LeaderChanged.text());
            }
            return Some(Ran::Control(Control::Close));
        };
        self.access.depend_on_position(lsn);
        self.served = self.served.max(lsn);
        self.sync |= reply.sync;
        let mark = self.reply.len();
        self.reply.raw(&reply.bytes);
        let ran = self.end_uncounted(entry, mark, Ran::Done);
        if !matches!(ran, Ran::Stopped(_)) {
            self.session.command_done();
            self.drop_reply(mark, args);
        }
        Some(ran)
    }
}
