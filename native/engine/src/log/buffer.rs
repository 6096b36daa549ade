//! Memory of a segment that is still being appended to.

use std::ops::Range;
use std::sync::{Arc, Weak};

use ferric_io::platform::{Os, Platform};
use ferric_runtime::thread;
use memmap2::{MmapOptions, MmapRaw};

use super::recycling::BufferPool;

/// Page-aligned memory outside the allocator, written through raw pointers. Zeroed, unless it comes
/// from a [`BufferPool`].
///
/// The log controls access. Record bytes in the open frame belong to the writer that has claimed
/// them, until it releases the claim. Sealed frames never change, except for checksums and frame
/// headers, which only the committer writes and reads.
pub(crate) struct Buffer {
    /// `None` only while it is dropped.
    map: Option<MmapRaw>,
    pool: Weak<BufferPool>,
}

impl Drop for Buffer {
    fn drop(&mut self) {
        match (self.map.take(), self.pool.upgrade()) {
            (Some(map), Some(pool)) => pool.put(map),
            (map, _) => map.into_iter().for_each(unmap),
        }
    }
}

/// Frees a long mapping in steps, because unmapping its small pages at once takes milliseconds.
pub(super) fn unmap(map: MmapRaw) {
    const STEP_BYTES: usize = 2 << 20;
    for start in (STEP_BYTES..map.len()).step_by(STEP_BYTES) {
        // SAFETY: this function owns the mapping, and uses it no more.
        drop(unsafe { Os::discard_pages(&map, start - STEP_BYTES..start) });
        thread::give_way(STEP_BYTES);
    }
}

impl Buffer {
    /// # Errors
    /// The system has no memory or no address space left.
    pub(crate) fn new(len: usize) -> std::io::Result<Buffer> {
        let map = MmapOptions::new().len(len).map_anon()?;
        // The whole buffer is soon written sequentially. Without huge pages the page faults cost
        // more than the writes. This is only a hint.
        Os::prefer_huge_pages(&map);
        Ok(Buffer::of(map.into()))
    }

    pub(super) fn of(map: MmapRaw) -> Buffer {
        Buffer { map: Some(map), pool: Weak::new() }
    }

    /// Returns the memory to `pool` when the buffer is dropped.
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

    /// Chooses the size of the pages that `range` has yet to get.
    pub(super) fn use_huge_pages(&self, range: Range<usize>, is_huge: bool) {
        Os::use_huge_pages(self.map(), range, is_huge);
    }

    /// Allocates the pages of `range`, which other threads may be writing.
    pub(super) fn prefault(&self, range: Range<usize>) {
        Os::prefault(self.map(), range);
    }

    /// Returns the pages that lie entirely within `range` to the system.
    ///
    /// # Safety
    /// The range must no longer be read or written.
    pub(crate) unsafe fn give_back(&self, range: Range<usize>) {
        let range = whole_pages(range, page_size());
        if range.is_empty() {
            return;
        }
        // SAFETY: the memory is anonymous and private, and its contents are no longer needed.
        let advised = unsafe { Os::discard_pages(self.map(), range) };
        // On failure the pages are freed with the rest of the buffer.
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
