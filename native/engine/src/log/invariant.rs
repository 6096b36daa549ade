//! Checks of invariants that stay on in production.

use super::Log;
use crate::format::error::Failure;

impl Log {
    /// Returns `holds`. A violation fails the log as a failed sync does, so that the wrong state
    /// never reaches the disk. That calls the log's waiters: hold none of the log's locks.
    #[inline]
    pub(crate) fn check_invariant(&self, holds: bool, describe: impl FnOnce() -> String) -> bool {
        if !holds {
            self.fail_invariant(&describe());
        }
        holds
    }

    #[cold]
    fn fail_invariant(&self, what: &str) {
        let message = format!("an invariant is violated: {what}");
        if self.failure().is_none() {
            ::log::error!("{message}. Writes are refused until a restart; please report this bug");
        }
        self.fail(Failure(message));
    }
}
