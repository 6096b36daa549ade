//! The limit on results that are built whole from pages: the memory budget.
//!
//! A value with pages can be far larger than memory, and one command that copied it would end the
//! process for all clients. A lower limit would refuse what a value without pages allows.

use ferric_engine::PageReader;
use ferric_engine::account::{self, Purpose};

use super::{Lookup, MAX_COPY};
use crate::fault::{Fault, Outcome};
use crate::streaming::PART_BYTES;

/// The error for a result above the limit.
pub const RESULT_TOO_LARGE: Fault = Fault::error(
    "ERR the result would exceed the memory budget; read the value in ranges or with a scan, or \
     raise FERRICSTORE_MAX_MEMORY",
);

const VALUE_TOO_LARGE: Fault = Fault::error(
    "OOM the value would be too large to load into the memory of this machine or container; \
     divide it among several keys, or add memory",
);
/// The size of a growing value is checked whenever it passes a multiple of this.
const GROWTH_STEP_BYTES: usize = 1 << 20;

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
    /// Call before making `count` copies of one value of `len` bytes.
    ///
    /// # Errors
    /// The command is not a long one yet, or the account has no memory for them now.
    #[inline]
    pub(crate) fn copy_value(&self, len: usize, count: usize) -> Outcome {
        self.bound(len, MAX_COPY)?;
        account::note_value(len);
        charge_copies((count * len) as u64)
    }

    /// Call before adding to a value that is loaded whole. `memory` is its size afterwards.
    ///
    /// # Errors
    /// The command is not a long one yet, or the value could not be loaded again.
    #[inline]
    pub(crate) fn limit_growth(
        &self,
        len: usize,
        added: usize,
        memory: impl FnOnce() -> usize,
    ) -> Outcome {
        if len % GROWTH_STEP_BYTES + added < GROWTH_STEP_BYTES {
            return Ok(());
        }
        let bytes = memory();
        self.bound(bytes, account::SMALL_WORK_BYTES as usize)?;
        if account::may_store(bytes as u64) { Ok(()) } else { Err(VALUE_TOO_LARGE) }
    }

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
