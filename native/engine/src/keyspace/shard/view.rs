//! The lock-free view of a shard.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crossbeam_epoch::{Atomic, Guard, Owned};

use super::Space;
use super::reservation::Reservation;
use super::unsettled::Unsettled;
use crate::base::probe::broken;
use crate::keyspace::index::IndexReader;

/// Deletions are remembered by this many hash classes, see [`View::deleted`].
const DELETION_CLASSES: usize = 256;

/// No batch is in progress.
pub(crate) const NO_BATCH: u64 = u64::MAX;

/// A key space's part of a shard.
pub(crate) struct SpaceView {
    pub index: Arc<IndexReader>,
    /// Position of the last flush or swap, on which every read of the keyspace depends.
    pub lsn: u64,
}

/// The public side of a shard. Only the holder of the shard's lock changes it.
pub(crate) struct View {
    spaces: Box<[Atomic<SpaceView>]>,
    /// The position just after the newest deletion, by class of key hash. A lookup that finds no
    /// key depends on it, since a crash could bring the key back while the deletion is not durable.
    deleted: Box<[AtomicU64]>,
    /// Log position at which the batch in progress begins; [`NO_BATCH`] without one.
    batch: AtomicU64,
    pub reservation: Reservation,
    pub unsettled: Unsettled,
}

impl View {
    /// The view of a shard with `spaces` key spaces, none of which is published yet.
    pub(crate) fn new(spaces: usize) -> View {
        View {
            spaces: (0..spaces).map(|_| Atomic::null()).collect(),
            deleted: (0..DELETION_CLASSES).map(|_| AtomicU64::new(0)).collect(),
            batch: AtomicU64::new(NO_BATCH),
            reservation: Reservation::default(),
            unsettled: Unsettled::default(),
        }
    }

    /// Publishes a key space to readers.
    pub(crate) fn publish(&self, number: usize, space: &Space, guard: &Guard) {
        let view = Owned::new(SpaceView { index: space.index.reader(), lsn: space.lsn });
        let old = self.spaces[number].swap(view, Ordering::AcqRel, guard);
        if !old.is_null() {
            // SAFETY: no reader can load the old view any more, and it was swapped out only once.
            unsafe { guard.defer_destroy(old) };
        }
    }

    /// A keyspace, for a lock-free reader.
    #[inline]
    pub(crate) fn space<'g>(&self, number: u16, guard: &'g Guard) -> Option<&'g SpaceView> {
        // SAFETY: null, or a view that is destroyed through the epoch after it was swapped out.
        unsafe { self.spaces[usize::from(number)].load(Ordering::Acquire, guard).as_ref() }
    }

    /// Log records below this position do not belong to a batch in progress. A lock-free reader
    /// could see part of such a batch, so it accepts a record only if it is below this position,
    /// and the position was the same before and after the search. It sees each key as it was before
    /// the batch until the whole batch is done.
    ///
    /// A reader that has seen one key of a batch either sees here that it is in progress, or sees
    /// all of it: the position is set in all affected shards before the first key changes.
    #[inline]
    pub(crate) fn stable_below(&self) -> u64 {
        self.batch.load(Ordering::Acquire)
    }

    /// Begins a batch whose records start at `from`. Pass 0 if it changes more than their keys.
    pub(crate) fn begin_batch(&self, from: u64) {
        self.batch.store(from, Ordering::Release);
    }

    pub(crate) fn end_batch(&self) {
        self.batch.store(NO_BATCH, Ordering::Release);
    }

    /// The log position that a reply depends on if no key with this hash was found. To be read
    /// after the search.
    #[inline]
    pub(crate) fn deleted(&self, hash: u32) -> u64 {
        self.deleted[hash as usize % DELETION_CLASSES].load(Ordering::Acquire)
    }

    /// Notes a deletion, before the entry is removed: a reader that no longer finds it sees this.
    pub(crate) fn note_deletion(&self, hash: u32, lsn: u64) {
        if broken!("reads do not wait for deletions") {
            return;
        }
        self.deleted[hash as usize % DELETION_CLASSES].fetch_max(lsn, Ordering::AcqRel);
    }
}

impl Drop for View {
    fn drop(&mut self) {
        for space in &self.spaces {
            // SAFETY: `&mut self` means that the views have no readers any more, and `self` is
            // their only owner.
            unsafe {
                let space = space.load(Ordering::Relaxed, crossbeam_epoch::unprotected());
                if !space.is_null() {
                    drop(space.into_owned());
                }
            }
        }
    }
}
