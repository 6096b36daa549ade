//! One entry of the read cache: a head, and the record's bytes as they are in the log.
//!
//! The address of an entry is that of its record; the head lies in front of it.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

use crossbeam_epoch::Guard;

use super::chunks::Chunks;

/// Bytes of a head.
pub(super) const HEAD: usize = size_of::<Head>();

/// Inserted and not yet read: the command that asked for the record has not run again.
const UNREAD: u8 = 0;
/// Read once, by the command that requested the record.
const READ: u8 = 1;
/// The read count saturates here, at three reuses.
const MAX_READS: u8 = 4;
/// No slot points to the entry any more.
const DEAD: u8 = u8::MAX;

/// The header of a cache entry. Only the atomic fields change once a slot points to it.
#[repr(C)]
pub(super) struct Head {
    /// Address of the record in the log or a merged segment.
    origin: AtomicU64,
    /// Generation of its key space.
    pub space: u32,
    /// The index's bits of its key's hash.
    pub hash: u32,
    /// Bytes of the record, padding included.
    pub len: u32,
    reads: AtomicU8,
    spare: [u8; 3],
}

const _: () = assert!(HEAD == 24);

impl Head {
    pub(super) fn new(origin: u64, space: u32, hash: u32, len: u32) -> Head {
        let reads = AtomicU8::new(UNREAD);
        Head { origin: AtomicU64::new(origin), space, hash, len, reads, spare: [0; 3] }
    }

    pub(super) fn origin(&self) -> u64 {
        self.origin.load(Ordering::Acquire)
    }

    /// How often the entry was reused, up to 3.
    pub(super) fn reuse(&self) -> u8 {
        self.reads.load(Ordering::Relaxed).saturating_sub(READ).min(MAX_READS - READ)
    }

    /// Whether the command that asked for it has not read it yet.
    pub(super) fn is_unread(&self) -> bool {
        self.reads.load(Ordering::Relaxed) == UNREAD
    }

    /// Sets the value that `reuse` returns. A concurrent reader's count may be lost.
    pub(super) fn set_reuse(&self, reuse: u8) {
        self.reads.store(READ + reuse, Ordering::Relaxed);
    }

    pub(super) fn is_dead(&self) -> bool {
        self.reads.load(Ordering::Relaxed) == DEAD
    }
}

impl Chunks {
    fn head<'g>(&self, address: u64, guard: &'g Guard) -> &'g Head {
        let head = self.at(address, guard).wrapping_sub(HEAD).cast::<Head>();
        // SAFETY: by `at`'s condition this is the address of an entry, whose head was written in
        // front of its record before any slot pointed there, aligned to 8; `guard` keeps the
        // memory, and from then on only the head's atomics change.
        unsafe { &*head }
    }

    /// Counts a read of an entry, without a lock. Concurrent reads may count as one. The address
    /// must meet the conditions of [`Chunks::at`].
    pub(crate) fn touch(&self, address: u64, guard: &Guard) {
        let reads = &self.head(address, guard).reads;
        let now = reads.load(Ordering::Relaxed);
        if now < MAX_READS {
            // A lost race means two nearly simultaneous reads, and one count serves both.
            let _ = reads.compare_exchange(now, now + 1, Ordering::Relaxed, Ordering::Relaxed);
        }
        if now != UNREAD {
            self.count_hit(address);
        }
    }

    /// The disk address of an entry's record. `address` must meet the conditions of [`Chunks::at`].
    pub(crate) fn origin(&self, address: u64, guard: &Guard) -> u64 {
        self.head(address, guard).origin()
    }

    /// Notes that an entry's record has moved on disk. The shard must be locked.
    pub(crate) fn set_origin(&self, address: u64, origin: u64, guard: &Guard) {
        self.head(address, guard).origin.store(origin, Ordering::Release);
    }

    /// Notes that no slot points to an entry any more, because its key was overwritten or deleted.
    /// The shard must be locked. The entry is then evicted without an index lookup, and is never
    /// retained. Optional: eviction also detects an entry without a slot.
    pub(crate) fn forget(&self, address: u64, guard: &Guard) {
        self.head(address, guard).reads.store(DEAD, Ordering::Relaxed);
    }
}
