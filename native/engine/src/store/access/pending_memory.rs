//! Estimates the memory that a transaction needs until it has committed.

use super::pending::{CHANGE_BYTES, Pending};
use crate::base::account;

/// The writes are measured again when they may have grown by this much, and by their size divided
/// by the divisor. That takes constant time per write on average.
const MIN_GROWTH_BYTES: usize = 256 << 10;
const GROWTH_DIVISOR: usize = 16;

#[derive(Clone, Default)]
pub(super) struct PendingMemory {
    /// The last measurement, and the upper bound at that time.
    measured: usize,
    bound: usize,
    /// The stored objects that it changes, which all have to be in memory for the commit.
    objects: usize,
    largest_object: usize,
    /// The lengths of all values that it has renamed or copied by sharing their records.
    shared: usize,
    largest_shared: usize,
}

impl PendingMemory {
    pub(super) fn add_object(&mut self, bytes: usize) {
        self.objects += bytes;
        self.largest_object = self.largest_object.max(bytes);
    }

    /// A shared value counts as if it were written, because a later command or the commit may have
    /// to copy it after all.
    pub(super) fn add_shared(&mut self, bytes: usize) {
        self.shared += bytes;
        self.largest_shared = self.largest_shared.max(bytes);
    }

    /// The largest one is free, so that a value of any size can be renamed.
    #[inline]
    pub(super) fn shared_bytes(&self) -> usize {
        self.shared - self.largest_shared
    }

    /// `written` counts every write so far, also those that a later one has replaced.
    pub(super) fn estimate(&mut self, pending: &Pending, written: usize) -> usize {
        let bound = 2 * (written + self.shared_bytes()) + pending.len() * CHANGE_BYTES;
        if bound.abs_diff(self.bound) > MIN_GROWTH_BYTES.max(self.measured / GROWTH_DIVISOR) {
            self.bound = bound;
            self.measured = 0;
            for (bytes, value_len) in pending.all().map(|change| change.memory()) {
                account::note_value(value_len);
                self.measured += bytes;
            }
            let shared = || pending.all().filter_map(|it| Some(it.origin.as_ref()?.value_len));
            self.measured += 2 * (shared().sum::<usize>() - shared().max().unwrap_or(0));
        }
        // The budget keeps the largest object in use anyway.
        self.measured + bound.saturating_sub(self.bound) + self.objects - self.largest_object
    }
}
