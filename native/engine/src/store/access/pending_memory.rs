//! Estimates the memory that a transaction needs until it has committed.

use super::pending::{CHANGE_BYTES, Pending};
use crate::base::account;

/// The writes are measured again when they may have grown by this much, and by their size divided
/// by the divisor. That takes constant time per write on average.
const MIN_GROWTH_BYTES: usize = 256 << 10;
const GROWTH_DIVISOR: usize = 16;

#[derive(Default)]
pub(super) struct PendingMemory {
    /// The last measurement, and the upper bound at that time.
    measured: usize,
    bound: usize,
    /// The stored objects that it changes, which all have to be in memory for the commit.
    objects: usize,
    largest_object: usize,
}

impl PendingMemory {
    pub(super) fn add_object(&mut self, bytes: usize) {
        self.objects += bytes;
        self.largest_object = self.largest_object.max(bytes);
    }

    /// `written` counts every write so far, also those that a later one has replaced.
    pub(super) fn estimate(&mut self, pending: &Pending, written: usize) -> usize {
        let bound = 2 * written + pending.len() * CHANGE_BYTES;
        if bound.abs_diff(self.bound) > MIN_GROWTH_BYTES.max(self.measured / GROWTH_DIVISOR) {
            self.bound = bound;
            self.measured = 0;
            for (bytes, value_len) in pending.all().map(|change| change.memory()) {
                account::note_value(value_len);
                self.measured += bytes;
            }
        }
        // The budget keeps the largest object in use anyway.
        self.measured + bound.saturating_sub(self.bound) + self.objects - self.largest_object
    }
}
