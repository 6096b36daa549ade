//! Keeps a transaction's pending writes without its locks, so that a later one can read them.
//!
//! Such writes are never committed: the form of a stored value may change meanwhile, and its deltas
//! would then no longer fit. So each changed object is kept as a copy. The caller must find out
//! whether a key has changed, and must expect that a copy's pages have been deleted.

use super::flush_swap::Arrangement;
use super::pending::Pending;
use super::pending_memory::PendingMemory;
use super::transaction::MAX_TENTATIVE_REVERTS;
use super::undo::Journal;
use super::{Access, Key};
use crate::format::error::ReadError;

/// The pending writes of a transaction that has been rolled back.
#[derive(Default)]
pub struct Suspended {
    arrangement: Option<Arrangement>,
    pending: Pending,
    bytes: usize,
    memory: PendingMemory,
    journal: Option<Box<Journal>>,
}

impl Suspended {
    /// The writes as they were before [this step](Access::begin_undoable_step), if that is known.
    pub fn before_step(mut self, number: usize) -> Option<Suspended> {
        (self.bytes, self.memory) = self.journal.as_mut()?.undo(number, &mut self.pending)?;
        Some(self)
    }
}

impl Access<'_> {
    /// Sets the time of a transaction's next commands, and returns the one to restore before it
    /// ends. Stored keys still expire by the real time, because others may have seen that.
    pub fn replace_command_time(&mut self, now_ms: u64) -> u64 {
        std::mem::replace(&mut self.clock_ms, now_ms)
    }

    /// The time by which pending writes expire.
    #[inline]
    pub(super) fn pending_clock_ms(&self) -> u64 {
        self.now_ms.min(self.clock_ms)
    }

    /// Gives a transaction that has just begun these writes. It must not be committed.
    pub fn resume_writes(&mut self, writes: Suspended) {
        let Some(transaction) = &mut self.transaction else { return };
        transaction.memo.take();
        transaction.arrangement = writes.arrangement;
        transaction.pending = writes.pending;
        transaction.bytes = writes.bytes;
        transaction.memory = writes.memory;
        transaction.journal = writes.journal;
        transaction.patched = Some(Vec::new());
        transaction.reverts = MAX_TENTATIVE_REVERTS;
    }

    /// Takes the writes out of a resumed transaction, which then has to be rolled back.
    ///
    /// # Errors
    /// A changed object cannot be copied now.
    pub fn suspend_writes(&mut self) -> Result<Suspended, ReadError> {
        self.copy_patched_objects()?;
        Ok(self.transaction.as_mut().map_or_else(Suspended::default, |transaction| Suspended {
            arrangement: transaction.arrangement.take(),
            pending: std::mem::take(&mut transaction.pending),
            bytes: transaction.bytes,
            memory: std::mem::take(&mut transaction.memory),
            journal: transaction.journal.take(),
        }))
    }

    /// Applies the new deltas of a resumed transaction to copies of their objects.
    pub(super) fn copy_patched_objects(&mut self) -> Result<(), ReadError> {
        while let Some(transaction) = &mut self.transaction
            && let Some(place) = transaction.patched.as_mut().and_then(Vec::pop)
        {
            if place < transaction.pending.len()
                && transaction.pending.at(place).has_unapplied_deltas()
            {
                let Key { space, shard, hash, bytes } = transaction.pending.at(place).key();
                let bytes = bytes.to_vec();
                let key = Key { space, shard, hash, bytes: &bytes };
                self.acquire(&key)?.apply_pending(&key, place)?;
            }
        }
        Ok(())
    }
}
