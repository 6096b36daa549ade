//! Writes the [receipts] of a forwarded round.
//!
//! No frame is committed between a write and its receipt. So only short commands share one, and
//! only until the log wants to commit.

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Trait};
use ferric_engine::Label;

use super::Ran;
use super::batch::Batch;
use super::restart::is_data_command;
use crate::base::progress::Next;
use crate::node::context::Fault;
use crate::node::forward::has_effects;
use crate::node::forward::receipts::{self, Writing};

/// A command with more bytes of arguments begins a receipt of its own, for which the log makes room.
const MAX_SHARING_BYTES: usize = 16 << 10;

impl Batch<'_> {
    /// Runs an admitted command on the leader.
    #[inline]
    pub(super) fn execute_as_leader(
        &mut self,
        entry: &'static CommandEntry,
        args: Args<'_>,
    ) -> Ran {
        if self.session.forward.receipts.is_some() && !self.prepare_receipt(entry, args) {
            self.session.end_turn();
            return Ran::Stopped(Next::Waiting);
        }
        self.execute(entry, args)
    }

    /// False if the command has to wait until the entry node has the earlier replies.
    fn prepare_receipt(&mut self, entry: &CommandEntry, args: Args<'_>) -> bool {
        let Some(receipts) = &mut self.session.forward.receipts else { return true };
        let start = self.reply.len();
        let is_simple = is_data_command(entry);
        receipts.writer.end.get_or_insert(start);
        if self.access.holds_frame() {
            let shares = is_simple
                && !self.long
                && receipts.has_room(start)
                && args.iter().map(|arg| arg.len()).sum::<usize>() <= MAX_SHARING_BYTES
                && !self.access.should_release_frame();
            if !shares {
                self.write_receipt();
            }
        }
        let Some(receipts) = &mut self.session.forward.receipts else { return true };
        let may_write = has_effects(entry) || entry.is(Trait::RunsTransaction);
        receipts.wants_confirmation = may_write && !receipts.has_room(start);
        let writes = may_write && !receipts.wants_confirmation;
        if writes {
            receipts.writer = Writing { start, end: None, is_simple };
        }
        let label = (writes && !self.access.holds_frame()).then_some(receipts.label);
        if label.is_some() {
            self.access.let_frame_end();
        }
        self.access.replace_label(label);
        !receipts.wants_confirmation
    }

    /// Logs the replies up to the last command that may have written, and releases the frame.
    #[inline(never)]
    pub(super) fn write_receipt(&mut self) {
        let is_streaming = self.session.streamed.is_some();
        if let Some(receipts) = &mut self.session.forward.receipts {
            let Writing { start, end, is_simple } = receipts.writer;
            // Only a simple command has had no effect if it has stopped without a reply.
            let has_ended = !is_streaming && (is_simple || self.reply.len() > start);
            let end = end.or(has_ended.then(|| self.reply.len()));
            let end = end.filter(|_| !self.reply.is_overflown());
            match end.and_then(|end| self.reply.as_slice().get(..end)) {
                Some(output) => receipts.write(&mut self.access, output),
                None => receipts.is_incomplete = true,
            }
        }
        self.access.release_frame();
    }

    /// Runs a blocked client's command, and gives it a receipt if it has a label. Such a command is
    /// alone in its round.
    pub(super) fn with_receipt(
        &mut self,
        label: Option<Label>,
        run: impl FnOnce(&mut Self) -> Result<Vec<u8>, Fault>,
    ) -> Result<Vec<u8>, Fault> {
        let Some(label) = label else { return run(self) };
        let was_held = self.access.holds_frame();
        let own = self.access.replace_label(Some(label));
        let outcome = run(self);
        if self.access.replace_label(own).is_none() {
            receipts::append(&mut self.access, &label, 0, outcome.as_deref().unwrap_or_default());
        }
        if !was_held {
            self.access.release_frame();
        }
        outcome
    }
}
