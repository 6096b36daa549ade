//! Memory that is zero until it is written, and takes no space until then.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicUsize, Ordering};

use ferric_io::platform::{Os, Platform};
use memmap2::MmapMut;

/// Shorter buffers are on the heap.
const MIN_MAPPED: usize = 1 << 20;
/// A process may have about 65,000 mappings, and the log needs some. Further buffers use the heap.
const MAX_MAPPINGS: usize = 16 << 10;

static MAPPINGS: AtomicUsize = AtomicUsize::new(0);

/// A buffer of zeros. A large one is a mapping of its own, whose pages exist once they are written.
pub struct ZeroedBuffer(Storage);

enum Storage {
    Heap(Vec<u8>),
    Mapped(MmapMut),
}

impl ZeroedBuffer {
    /// `len` zeros.
    pub fn new(len: usize) -> ZeroedBuffer {
        let may_map = len >= MIN_MAPPED && MAPPINGS.load(Ordering::Relaxed) < MAX_MAPPINGS;
        match may_map.then(|| MmapMut::map_anon(len)) {
            Some(Ok(map)) => {
                MAPPINGS.fetch_add(1, Ordering::Relaxed);
                Os::avoid_huge_pages(&map);
                ZeroedBuffer(Storage::Mapped(map))
            }
            // The allocator may still have the memory, and reports it if not.
            Some(Err(_)) | None => ZeroedBuffer(Storage::Heap(vec![0; len])),
        }
    }

    /// Whether only the pages that were written take memory.
    pub fn is_lazy(&self) -> bool {
        matches!(self.0, Storage::Mapped(_))
    }

    /// Adds zeros up to `len` bytes, if that needs no copy. False if nothing has happened.
    pub fn try_grow(&mut self, len: usize) -> bool {
        match &mut self.0 {
            Storage::Mapped(map) => Os::grow_mapping(map, len),
            Storage::Heap(_) => false,
        }
    }
}

impl Deref for ZeroedBuffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Storage::Heap(bytes) => bytes,
            Storage::Mapped(map) => map,
        }
    }
}

impl DerefMut for ZeroedBuffer {
    #[inline]
    fn deref_mut(&mut self) -> &mut [u8] {
        match &mut self.0 {
            Storage::Heap(bytes) => bytes,
            Storage::Mapped(map) => map,
        }
    }
}

impl Drop for ZeroedBuffer {
    fn drop(&mut self) {
        if self.is_lazy() {
            MAPPINGS.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_grows_by_zeros_or_not_at_all() {
        for len in [10, MIN_MAPPED + 1] {
            let mut buffer = ZeroedBuffer::new(len);
            buffer[len - 1] = 7;
            let grown = buffer.try_grow(3 * len);
            assert_eq!(buffer.len(), if grown { 3 * len } else { len });
            assert_eq!(buffer[len - 1], 7);
            assert!(buffer[len..].iter().all(|byte| *byte == 0));
        }
    }
}
