//! Commands that have to wait until CLIENT PAUSE is over.

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Flag, Trait};

use super::batch::Batch;
use crate::base::clock::steady_ms;
use crate::base::control::Control;
use crate::base::progress::Next;
use crate::state::transactions::Multi;

impl Batch<'_> {
    /// Returns how a command has to wait, if a pause applies to it. Monitors are never paused.
    #[inline]
    pub(super) fn postponed(&mut self, entry: &CommandEntry, args: Args<'_>) -> Option<Next> {
        if !self.server.node.pause.is_active() || self.session.is_monitor() {
            return None;
        }
        self.postpone(entry, args)
    }

    #[cold]
    fn postpone(&mut self, entry: &CommandEntry, args: Args<'_>) -> Option<Next> {
        let runs_changes = || {
            let mut queue = self.session.multi().into_iter().flat_map(Multi::queue);
            queue.any(|(entry, argv)| self.may_change(entry, &argv))
        };
        let changes =
            self.may_change(entry, args) || (entry.is(Trait::RunsTransaction) && runs_changes());
        let left =
            self.session.ask_for_turn(&self.server.node.pause, changes, steady_ms()).err()?;
        Some(Next::Control(Control::Block(Some(left))))
    }

    /// Whether a command may change data or be replicated. A script may unless it is declared
    /// read-only.
    fn may_change(&self, entry: &CommandEntry, args: Args<'_>) -> bool {
        (entry.has(Flag::Write) || entry.has(Flag::MayReplicate))
            && !self.server.node.scripts.declares_no_writes(entry, args)
    }
}
