//! The memory of one slot, which is read while a writer changes it.
//!
//! There is one writer at a time, the holder of the shard's lock, and any number of lock-free
//! readers. All stores are releases and all loads acquires, so a reader that sees a store sees
//! everything that writers did before it, including the record's bytes and earlier stores to other
//! slots.
//!
//! **Word order.** An entry is written `meta` first, `place` second, and read `place` first,
//! `meta` second; removal writes only `place`. `place` is authoritative: it says whether there is
//! an entry, and which record to compare the key with. `meta` is never older than `place`. A
//! change between a reader's two loads has these effects:
//!
//! - *Replaced, same key.* The reader sees the old `place` with the new `meta`. Both have the
//!   key's hash, so the entry is not missed; the record at the old address is the key's and was
//!   current when `place` was read. Expiry and size class may be the newer write's: lock-free
//!   readers treat them as hints, and the record's header is authoritative.
//! - *Removed.* `meta` is not touched, so the reader finds the entry that was there when it read
//!   `place`.
//! - *Removed and reused by another key.* The reader sees the old `place` with another key's
//!   `meta`. If the hashes match, the record decides: it is the old key's, current when `place`
//!   was read. If they do not, the old key is not found here. It was removed before the other key's
//!   `meta` was stored, which the reader has seen, so the key was absent at some moment during the
//!   search. The two words together may match a third key; comparing the record rejects that.

use super::slot::{EMPTY, Slot, TOMBSTONE};
use crate::base::sync::{AtomicU64, Ordering};

/// One slot of a table.
pub(crate) struct Cell {
    place: AtomicU64,
    meta: AtomicU64,
}

impl Cell {
    /// A slot that was never used.
    pub(crate) fn empty() -> Cell {
        Cell { place: AtomicU64::new(EMPTY.place), meta: AtomicU64::new(EMPTY.meta) }
    }

    /// Loads the slot. A lock-free reader may get a mixed pair, as the module documentation
    /// describes.
    #[inline]
    pub(crate) fn load(&self) -> Slot {
        let place = self.place.load(Ordering::Acquire);
        Slot { place, meta: self.meta.load(Ordering::Acquire) }
    }

    /// Loads the slot if it may be the entry of a key with this hash. Reads the second word only if
    /// the first one matches.
    #[inline]
    pub(crate) fn probe(&self, hash: u32) -> Probe {
        let place = self.place.load(Ordering::Acquire);
        let first = Slot { place, meta: 0 };
        if !first.has_tag_of(hash) {
            return if first.is_empty() { Probe::End } else { Probe::Other };
        }
        let slot = Slot { place, meta: self.meta.load(Ordering::Acquire) };
        if slot.has_low_bits_of(hash) { Probe::Match(slot) } else { Probe::Other }
    }

    /// Stores `slot` in an unused cell, or over the same key's entry. Writer only.
    #[inline]
    pub(crate) fn store(&self, slot: Slot) {
        self.meta.store(slot.meta, Ordering::Release);
        self.place.store(slot.place, Ordering::Release);
    }

    /// Removes the entry. Writer only. `is_last` means that no probe sequence continues past this
    /// cell.
    pub(crate) fn clear(&self, is_last: bool) {
        let nothing = if is_last { EMPTY } else { TOMBSTONE };
        self.place.store(nothing.place, Ordering::Release);
    }

    /// Records an access to the entry that was read as `slot`, unless its second word has changed
    /// since. Any thread may call this: the compare-and-swap changes only the access time, so it
    /// never undoes a writer's change. If another key with an identical word has taken the cell,
    /// that key is marked as accessed.
    pub(crate) fn touch(&self, slot: Slot, stamp: u32) {
        let mut touched = slot;
        touched.touch(stamp);
        self.retouch(slot, touched);
    }

    /// [`Cell::touch`] with the access time already set in `touched`.
    pub(crate) fn retouch(&self, slot: Slot, touched: Slot) {
        debug_assert_eq!(
            (slot.address(), slot.expiry_s()),
            (touched.address(), touched.expiry_s())
        );
        if slot.meta != touched.meta {
            let (done, failed) = (Ordering::AcqRel, Ordering::Relaxed);
            // Failure means that another thread has recorded an access, or the entry is newer.
            let _ = self.meta.compare_exchange(slot.meta, touched.meta, done, failed);
        }
    }
}

/// The result of probing one slot.
pub(crate) enum Probe {
    /// An empty slot, which ends the probe sequence.
    End,
    /// Another key's entry, or one that was removed.
    Other,
    /// An entry with the hash.
    Match(Slot),
}
