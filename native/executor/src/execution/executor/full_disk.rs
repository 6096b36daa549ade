//! Replies while the log holds a write that the full disk cannot store.
//!
//! A reply waits until all that its command has seen is durable, and a connection whose reply can
//! never be sent is closed. That is right for a write, whose outcome is unknown. A command that has
//! changed nothing gets an error instead, so that its client stays connected. Commands that count
//! or list keys answer from what is durable.

use ferric_commands::table::{CommandEntry, Flag, Trait};
use ferric_engine::EarlierCommands;

use super::batch::Batch;
use crate::node::context::{Fault, Outcome};

const SEES_UNSTORED_WRITE: Fault = Fault::error(
    "MISCONF the reply depends on a write that is not stored yet: No space left on device",
);

impl Batch<'_> {
    /// `None` for a command whose reply has to wait in any case, such as WAIT, or never does.
    #[cold]
    pub(super) fn begin_on_full_disk(&mut self, entry: &CommandEntry) -> Option<EarlierCommands> {
        let uses_keys = entry.has(Flag::Readonly)
            || entry.has(Flag::Write)
            || entry.is(Trait::RunsScript)
            || entry.is(Trait::RunsTransaction);
        // A migration's batches report a full disk themselves, and have no client.
        if !uses_keys || !self.waits() || self.session.origin.is_source() {
            return None;
        }
        if entry.is(Trait::ListsKeys) {
            self.access.list_durable_keys(self.access.depends_on().max(self.session.awaited));
        }
        Some(self.access.begin_command())
    }

    /// Replaces an outcome that would reveal such a write.
    #[cold]
    pub(super) fn end_on_full_disk(
        &mut self,
        earlier: EarlierCommands,
        outcome: Outcome,
    ) -> Outcome {
        if !self.access.end_command(earlier) {
            return outcome;
        }
        match outcome {
            Ok(()) | Err(Fault::Error(_) | Fault::Bytes(_) | Fault::Counted(_)) => {
                Err(SEES_UNSTORED_WRITE)
            }
            Err(Fault::Streaming) => {
                self.session.set_streamed(None);
                Err(SEES_UNSTORED_WRITE)
            }
            // Its timeout would reveal that it found nothing.
            Err(Fault::Blocked(_)) => {
                self.access.depend_on_tail();
                outcome
            }
            // These have no reply, or one that says nothing about the data.
            Err(Fault::Rerun(_) | Fault::Full | Fault::Failed | Fault::Ended(_)) => outcome,
        }
    }
}
