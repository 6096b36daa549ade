//! A value that is read where it lies after its batch has ended, so that a large reply need not be
//! copied before it is sent.

use crossbeam_epoch::Guard;

use super::{Access, Entry, Key};
use crate::core::Core;

/// The bytes of a value. No memory of any store is reclaimed while it exists, so its holder must
/// not wait for anything.
pub struct Loan<'e> {
    bytes: *const [u8],
    guard: Guard,
    core: &'e Core,
}

impl Loan<'_> {
    /// The value.
    pub fn bytes(&self) -> &[u8] {
        // SAFETY: the bytes are in a record that no longer changes. It was found under a pin of the
        // epoch that `guard` has continued without a gap, and its store outlives `self`.
        unsafe { &*self.bytes }
    }

    /// The same loan for as long as `core` lives, if it is from there.
    pub(crate) fn of(self, core: &Core) -> Option<Loan<'_>> {
        std::ptr::eq(self.core, core).then_some(Loan { bytes: self.bytes, guard: self.guard, core })
    }
}

impl<'e> Access<'e> {
    /// Keeps the key's value for [`Access::take_loan`] and returns its length, if it can be read
    /// without a lock and `is_wanted` says so. Notes no access to the key.
    pub fn lend(
        &mut self,
        key: &Key<'_>,
        is_wanted: impl FnOnce(&Entry<'_>) -> bool,
    ) -> Option<usize> {
        if self.is_in_transaction() {
            return None;
        }
        let (entry, depends) = self.find_settled(key).filter(|(entry, _)| is_wanted(entry))?;
        let bytes = std::ptr::from_ref(entry.value);
        self.depends = self.depends.max(depends);
        self.loan = Some(Loan { bytes, guard: crossbeam_epoch::pin(), core: self.core });
        Some(bytes.len())
    }

    /// The value that was lent last.
    pub fn take_loan(&mut self) -> Option<Loan<'e>> {
        self.loan.take()
    }
}
