//! Undoes the last steps of a [suspended](super::suspend) transaction.
//!
//! Each step keeps what the keys that it writes had been before. Without that, all earlier steps
//! would have to be repeated.

use std::collections::{BTreeMap, VecDeque};

use super::pending::{Change, Pending};
use super::pending_memory::PendingMemory;
use super::{Access, Locked};
use crate::format::error::ReadError;

/// How many steps can be undone. Each may keep an old chunk of a large object alive.
pub const MAX_UNDONE_STEPS: usize = 256;
/// Older steps are also forgotten while their copies take more than this.
const MAX_COPIED_BYTES: usize = 8 << 20;

/// The latest steps, the last one at the back.
#[derive(Default)]
pub(super) struct Journal {
    steps: VecDeque<Step>,
    copied_bytes: usize,
}

/// The state of the transaction before a step.
struct Step {
    number: usize,
    keys: usize,
    bytes: usize,
    memory: PendingMemory,
    /// The changes that the step has replaced or added to, by their indexes.
    changes: BTreeMap<usize, Change>,
    copied_bytes: usize,
}

impl Journal {
    /// Returns `pending` to its state before a step, and returns its counts from then. `None` if
    /// the journal does not reach back that far.
    pub(super) fn undo(
        &mut self,
        first: usize,
        pending: &mut Pending,
    ) -> Option<(usize, PendingMemory)> {
        while let Some(step) = self.steps.pop_back() {
            self.copied_bytes -= step.copied_bytes;
            pending.truncate(step.keys);
            step.changes.into_iter().for_each(|(place, change)| *pending.at(place) = change);
            if step.number == first {
                return Some((step.bytes, step.memory));
            }
        }
        None
    }
}

impl Access<'_> {
    /// Begins a step of a resumed transaction that can be undone. Numbers have to ascend, and every
    /// later step must begin with this call too.
    ///
    /// # Errors
    /// A changed object cannot be copied now.
    pub fn begin_undoable_step(&mut self, number: usize) -> Result<(), ReadError> {
        self.copy_patched_objects()?;
        let Some(transaction) = &mut self.transaction else { return Ok(()) };
        let journal = transaction.journal.get_or_insert_default();
        // A step that had to wait begins again.
        if journal.steps.back().is_some_and(|step| step.number == number) {
            return Ok(());
        }
        while journal.steps.len() >= MAX_UNDONE_STEPS || journal.copied_bytes > MAX_COPIED_BYTES {
            journal.copied_bytes -= journal.steps.pop_front().map_or(0, |step| step.copied_bytes);
        }
        journal.steps.push_back(Step {
            number,
            keys: transaction.pending.len(),
            bytes: transaction.bytes,
            memory: transaction.memory.clone(),
            changes: BTreeMap::new(),
            copied_bytes: 0,
        });
        Ok(())
    }
}

impl Locked<'_, '_> {
    /// Must be called before the pending change at this index is written.
    #[cold]
    pub(super) fn keep_for_undo(&mut self, place: Option<usize>) {
        let codec = self.access.core.collections.codec();
        let transaction = self.transaction();
        let (Some(journal), Some(place)) = (&mut transaction.journal, place) else { return };
        let Some(step) = journal.steps.back_mut() else { return };
        if place >= step.keys || step.changes.contains_key(&place) {
            return;
        }
        let Some((copy, bytes)) = transaction.pending.at(place).copy(codec) else {
            transaction.journal = None;
            return;
        };
        step.changes.insert(place, copy);
        step.copied_bytes += bytes;
        journal.copied_bytes += bytes;
    }
}
