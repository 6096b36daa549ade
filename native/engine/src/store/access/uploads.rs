//! Lets a command wait for the cloud tier's uploads once, before the work that it would lose.
//!
//! A command whose write has to wait runs again. If it has logged pages or bases by then, those take
//! the headroom that its write needs, and it might never end.

use super::Access;
use crate::format::error::WriteError;
use crate::log::{Tier, Write};

/// Whether the running command waits for the cloud tier's uploads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pacing {
    /// This is no command. The uploads may be waiting for the engine's own work.
    Engine,
    /// Its first base waits.
    Due,
    /// It has had its turn, so neither further bases nor its write wait.
    Done,
}

impl Access<'_> {
    /// Lets a long command wait before its work, unless it `has_waited` in an earlier run. It is
    /// recognized by `id`, such as its client's. Call this after [`Access::set_adds_data`].
    ///
    /// # Errors
    /// `Busy` if the command is to run again after the next grant.
    #[cold]
    pub fn await_uploads(&mut self, id: u64, has_waited: &mut bool) -> Result<(), WriteError> {
        let log = &self.core.log;
        if !*has_waited {
            if !log.admission.is_paced_by_uploads() {
                return Ok(());
            }
            // No write has such a length.
            log.await_uploads(!id)?;
            *has_waited = true;
        }
        self.pacing = Pacing::Done;
        Ok(())
    }

    /// Called before the command's records are appended.
    #[inline]
    pub(super) fn pass_if_paced(&self, tier: Tier, writes: &[Write<'_>]) {
        if self.pacing == Pacing::Done {
            self.exceed_headroom(tier, writes);
        }
    }

    #[cold]
    fn exceed_headroom(&self, tier: Tier, writes: &[Write<'_>]) {
        let len = writes.iter().map(Write::total_len).sum::<u64>() + self.label_len();
        self.core.log.exceed_headroom(tier, len);
    }
}
