//! The limit on results that are built whole from pages: the memory budget.
//!
//! A value with pages can be far larger than memory, and one command that copied it would end the
//! process for all clients. A lower limit would refuse what a value without pages allows.

use ferric_engine::PageReader;
use ferric_engine::account::{self, Purpose};

use super::Lookup;
use crate::fault::{Fault, Outcome};
use crate::streaming::PART_BYTES;

/// The error for a result above the limit.
pub const RESULT_TOO_LARGE: Fault = Fault::error(
    "ERR the result would exceed the memory budget; read the value in ranges or with a scan, or \
     raise FERRICSTORE_MAX_MEMORY",
);

/// The limit in bytes. It is never below the size from which a reply is streamed.
pub(crate) fn max_result_bytes(pages: &PageReader<'_>) -> u64 {
    pages.memory_budget().max(PART_BYTES as u64)
}

/// Charges the `bytes` that a command has collected so far, before its write.
///
/// # Errors
/// The account has no memory for them now.
pub(crate) fn charge_copies(bytes: u64) -> Outcome {
    if account::grant(Purpose::Copies, bytes) { Ok(()) } else { Err(RESULT_TOO_LARGE) }
}

impl Lookup<'_> {
    /// Refuses to copy more than the memory budget out of pages. Call it before the result is
    /// built. `bytes` estimates it, and is only called for a long command, because
    /// [`Lookup::bound`] stops any other one far below the limit.
    ///
    /// # Errors
    /// The result would be too large.
    #[inline]
    pub fn limit_reply(&self, pages: &PageReader<'_>, bytes: impl FnOnce() -> u64) -> Outcome {
        if !self.is_long() {
            return Ok(());
        }
        let bytes = bytes();
        let fits = bytes <= max_result_bytes(pages) && account::grant(Purpose::Reserved, bytes);
        if fits { Ok(()) } else { Err(RESULT_TOO_LARGE) }
    }
}
