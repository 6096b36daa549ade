//! Memory of a segment that is still being appended to.

use std::ops::Range;
use std::sync::{Arc, Weak};

use memmap2::{MmapOptions, MmapRaw};

use super::recycling::BufferPool;
use crate::platform::{Os, Platform};

/// Page-aligned memory outside the allocator, written through raw pointers. Zeroed, unless it comes
/// from a [`BufferPool`].
///
/// Who may write where is the log's rule: bytes of records in the open frame belong to the writer that
/// has a claim to them, until it says it is done; bytes of sealed frames never change, but for checksums
/// and frame headers, which only the committer writes and reads.
pub(crate) struct Buffer {
    /// `None` only while it is dropped.
    map: Option<MmapRaw>,
    pool: Weak<BufferPool>,
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if let Some((pool, map)) = self.pool.upgrade().zip(self.map.take()) {
            pool.put(map);
        }
    }
}

impl Buffer {
    /// # Errors
    /// The system has no memory or no address space left.
    pub(crate) fn new(len: usize) -> std::io::Result<Buffer> {
        let map = MmapOptions::new().len(len).map_anon()?;
        // All of it is written soon, one page after another. Without large pages the faults cost more than the writing; a
        // system that has none does without.
        Os::prefer_huge_pages(&map);
        Ok(Buffer::of(map.into()))
    }

    pub(super) fn of(map: MmapRaw) -> Buffer {
        Buffer { map: Some(map), pool: Weak::new() }
    }

    /// Has its memory go to `pool` when it is dropped.
    pub(super) fn returning_to(mut self, pool: &Arc<BufferPool>) -> Buffer {
        self.pool = Arc::downgrade(pool);
        self
    }

    #[inline]
    fn map(&self) -> &MmapRaw {
        self.map.as_ref().expect("a buffer has its memory until it is dropped")
    }

    pub(crate) fn base(&self) -> *mut u8 {
        self.map().as_mut_ptr()
    }

    /// Returns the pages that lie entirely within `range` to the system.
    ///
    /// # Safety
    /// Nobody reads or writes the range any more.
    pub(crate) unsafe fn give_back(&self, range: Range<usize>) {
        let range = whole_pages(range, page_size());
        if range.is_empty() {
            return;
        }
        // SAFETY: the memory is anonymous and private, and nobody relies on what is in it.
        let advised = unsafe { Os::discard_pages(self.map(), range) };
        // Where that cannot be done it is freed with the rest.
        drop(advised);
    }

    pub(crate) fn len(&self) -> usize {
        self.map().len()
    }
}

/// The system's page size in bytes: 4 KiB on x86-64, but also 16 or 64 KiB on arm64.
pub(super) fn page_size() -> usize {
    // SAFETY: sysconf takes no pointer and may be called from any thread.
    let size = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
    usize::try_from(size).expect("every system has a page size")
}

/// The kernel would round the range outward, and so discard bytes that are still in use.
fn whole_pages(range: Range<usize>, page: usize) -> Range<usize> {
    range.start.next_multiple_of(page)..range.end / page * page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partly_used_page_is_not_given_back() {
        assert!(whole_pages(0..32 << 10, 64 << 10).is_empty());
        assert_eq!(whole_pages(32 << 10..160 << 10, 64 << 10), 64 << 10..128 << 10);
        assert_eq!(whole_pages(0..8192, 4096), 0..8192);
    }
}
