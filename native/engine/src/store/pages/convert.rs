//! Gives pages to a value that has outgrown memory, while commands keep using it.
//!
//! A snapshot of the value is copied into a [`Draft`]. The deltas that arrive meanwhile are kept
//! in a [`Journal`] and applied to the draft afterwards, the last few with the key reserved. One
//! record then replaces the value with the draft's root, so a crash or a follower sees either form
//! whole.
//!
//! An *early* conversion is for a value that fits in memory. Each of its steps lets writers add a
//! little to the journal. So they never wait for all of it, and it ends before the value has grown
//! by much, however fast that is being loaded.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::worker::{MAX_ATTEMPTS, retrying};
use super::{Draft, Due};
use crate::format::error::{ReadError, WriteError};
use crate::keyspace::chains::{Chain, Journal};
use crate::keyspace::paged::Conversion;
use crate::store::access::{Keep, Key, Locked};
use crate::store::core::Core;

/// Bytes that one step copies, and that it applies. Applying reads a page for each change.
const STEP_BYTES: usize = 256 << 10;
const CATCH_UP_BYTES: usize = 32 << 10;
/// A shorter journal is applied with the key reserved.
const FINAL_BYTES: usize = 16 << 10;
/// The journal may take this part of the budget or of the value, whichever is more.
const BUDGET_PER_JOURNAL: u64 = 32;
const VALUE_PER_JOURNAL: u64 = 8;
/// A value takes at most about this many times its image in pages: a sorted set has two orders.
const MAX_EXPANSION: u64 = 3;

/// An early conversion lets writers record a byte for this many that it has copied, and for this
/// many of the journal that it has applied.
const COPIED_PER_RECORDED: usize = 16;
const APPLIED_PER_RECORDED: usize = 3;

/// Why a value is converted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    /// It does not fit in memory.
    Memory,
    /// Loading it after a start would take long.
    Early,
}

/// A conversion in progress.
pub(super) struct Converter<'e> {
    core: &'e Core,
    value: Due,
    conversion: Box<dyn Conversion>,
    draft: Draft<'e>,
    journal: Arc<Journal>,
    /// Deltas from the journal, and how many of their bytes have been applied.
    deltas: (Vec<u8>, usize),
    reason: Reason,
}

impl<'e> Converter<'e> {
    /// `None` if the value needs no conversion.
    ///
    /// # Errors
    /// It cannot be converted now.
    pub(super) fn begin(
        core: &'e Core,
        value: &Due,
        reason: Reason,
    ) -> Result<Option<Converter<'e>>, WriteError> {
        let is_due = |chain: &Chain| match reason {
            Reason::Memory => core.is_conversion_still_due(chain),
            Reason::Early => core.is_early_conversion_due(chain),
        };
        let begun = with_key(core, value, |mut locked, key| {
            // It may have been evicted while it was queued.
            locked.peek(&key)?;
            let Some(chain) = locked.chain_mut(&key)?.filter(|it| is_due(it)) else {
                return Ok(None);
            };
            let snapshot = chain.object.as_ref().and_then(|object| object.snapshot());
            let snapshot = snapshot.ok_or(WriteError::NoObject)?;
            let bytes = snapshot.image_len() as u64;
            let free = core.log.admission.spill_limit().saturating_sub(core.log.position());
            if core.log.admission.is_tight() && free < bytes * MAX_EXPANSION {
                return Err(WriteError::Full);
            }
            let of_budget = core.residency.memory().max() / BUDGET_PER_JOURNAL;
            let max_bytes = of_budget.min(1 << 30).max(bytes / VALUE_PER_JOURNAL) as usize;
            let max_bytes = if reason == Reason::Early { STEP_BYTES } else { max_bytes };
            let journal = Arc::new(Journal::new(max_bytes));
            chain.set_journal(&journal);
            Ok(Some((chain.meta, snapshot, (bytes, chain.heap() as u64), journal)))
        })?;
        let Some((meta, snapshot, (bytes, heap_bytes), journal)) = begun.flatten() else {
            return Ok(None);
        };
        let started = core.collections.codec().conversion(meta, snapshot).and_then(|conversion| {
            Some((Draft::new(core, &value.name, conversion.empty_root(), bytes).ok()?, conversion))
        });
        let Some((draft, conversion)) = started else {
            journal.release();
            return Err(WriteError::NoObject);
        };
        if reason == Reason::Memory {
            core.collections.pages().converting_bytes.store(heap_bytes, Ordering::Relaxed);
        }
        let value = value.clone();
        let deltas = Default::default();
        Ok(Some(Converter { core, value, conversion, draft, journal, deltas, reason }))
    }

    /// Whether it is an early conversion that should be given up: the thread or the disk's space is
    /// needed for more urgent work.
    pub(super) fn must_give_way(&self) -> bool {
        self.reason == Reason::Early
            && (!self.core.collections.pages().conversions.is_empty()
                || self.core.log.admission.is_tight())
    }

    /// Does a bounded part of the work. False after the last, or if the value is gone.
    ///
    /// # Errors
    /// The conversion has failed. The value is intact.
    pub(super) fn step(&mut self) -> Result<bool, WriteError> {
        // Only the chain refers to the journal weakly.
        if Arc::weak_count(&self.journal) == 0 {
            return Ok(false);
        }
        if let Some(delta) = self.conversion.copy(STEP_BYTES) {
            self.draft.apply(&delta)?;
            self.admit_writes(delta.len() / COPIED_PER_RECORDED);
            return Ok(true);
        }
        if self.deltas.1 == self.deltas.0.len() {
            self.deltas = (self.journal.take(), 0);
            if self.deltas.0.len() <= FINAL_BYTES {
                return self.finish().map(|()| false);
            }
        }
        let applied = self.deltas.1;
        self.catch_up(CATCH_UP_BYTES)?;
        self.admit_writes((self.deltas.1 - applied) / APPLIED_PER_RECORDED);
        Ok(true)
    }

    /// Other conversions are short of memory, so their journals have a fixed limit.
    fn admit_writes(&self, bytes: usize) {
        if self.reason == Reason::Early {
            self.journal.allow(bytes);
        }
    }

    /// Applies about `bytes` of the deltas that were taken from the journal.
    fn catch_up(&mut self, bytes: usize) -> Result<(), WriteError> {
        let (deltas, applied) = &mut self.deltas;
        let (end, mut reader) = (applied.saturating_add(bytes), self.draft.reader());
        while *applied < end.min(deltas.len()) {
            let mut rest = &deltas[*applied..];
            let delta = self.conversion.translate(self.draft.root(), &mut rest, &mut reader)?;
            *applied = deltas.len() - rest.len();
            reader.unpin();
            self.draft.apply(&delta)?;
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<(), WriteError> {
        self.catch_up(usize::MAX)?;
        self.draft.write_back_all()?;
        self.draft.finish()?;
        // A transaction that waits for the journal may have the shard reserved.
        self.journal.release();
        let (core, value) = (self.core, self.value.clone());
        with_key(core, &value, |mut locked, key| {
            if !self.is_current(&mut locked, &key)? {
                return Ok(());
            }
            self.deltas = (self.journal.take(), 0);
            if !self.deltas.0.is_empty() {
                let caught_up = locked.suspend(&[], Keep::Keys, || self.catch_up(usize::MAX))?;
                // Not an error that is retried: the draft has missed a part of the deltas.
                caught_up.map_err(|_| WriteError::Damaged)?;
            }
            match self.is_current(&mut locked, &key)? {
                true => locked.put_converted(&key, self.draft.root()),
                false => Ok(()),
            }
        })
        .map(drop)
    }

    /// Whether the key still has the value that is being converted.
    fn is_current(&self, locked: &mut Locked<'_, '_>, key: &Key<'_>) -> Result<bool, WriteError> {
        let journal = locked.chain_mut(key)?.and_then(|chain| chain.journal());
        Ok(journal.is_some_and(|journal| Arc::ptr_eq(&journal, &self.journal)))
    }
}

/// Runs a step with the value's key locked; `None` if the value is gone.
///
/// A transaction that reads from disk can keep the key for minutes, which is no reason to fail. It
/// never waits for the conversion meanwhile, because no journal holds up writers at these steps.
fn with_key<R>(
    core: &Core,
    value: &Due,
    mut step: impl FnMut(Locked<'_, '_>, Key<'_>) -> Result<R, WriteError>,
) -> Result<Option<R>, WriteError> {
    retrying(core, MAX_ATTEMPTS, |access| {
        while !core.is_closed() {
            match access.acquire_due(value) {
                Err(ReadError::Contended) => {}
                found => return found?.map(|(locked, key)| step(locked, key)).transpose(),
            }
            // A pinned epoch would keep evicted memory from being freed.
            access.unpinned(|| ());
        }
        Err(WriteError::Closed)
    })
}

impl Drop for Converter<'_> {
    fn drop(&mut self) {
        self.core.collections.pages().converting_bytes.store(0, Ordering::Relaxed);
        self.journal.release();
    }
}
