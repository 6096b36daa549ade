//! Aligned buffers for direct reads.

use std::io::Result;

use memmap2::MmapMut;

use crate::batch::MAX_SPARE_BYTES;

/// Minimum buffer size: fits a record of a few kilobytes, rounded out to whole blocks.
const MIN_BYTES: usize = 16 << 10;

/// A pool of buffers. Each is a separate mapping, so it is page-aligned as direct reads require,
/// and a large one is returned to the system at once.
pub(super) struct Memory {
    spare: Vec<MmapMut>,
    spare_bytes: usize,
    pub(super) max_spare_bytes: usize,
}

impl Default for Memory {
    fn default() -> Memory {
        Memory { spare: Vec::new(), spare_bytes: 0, max_spare_bytes: MAX_SPARE_BYTES }
    }
}

impl Memory {
    /// A buffer of at least `len` bytes, with arbitrary contents.
    pub(super) fn take(&mut self, len: usize) -> Result<MmapMut> {
        if let Some(at) = self.spare.iter().rposition(|buffer| buffer.len() >= len) {
            let buffer = self.spare.swap_remove(at);
            self.spare_bytes -= buffer.len();
            return Ok(buffer);
        }
        MmapMut::map_anon(len.max(MIN_BYTES).next_power_of_two())
    }

    /// Takes a buffer back.
    pub(super) fn put(&mut self, buffer: MmapMut) {
        if self.spare_bytes + buffer.len() <= self.max_spare_bytes {
            self.spare_bytes += buffer.len();
            self.spare.push(buffer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_are_used_again_and_not_hoarded() {
        let mut memory = Memory::default();
        let buffer = memory.take(5000).unwrap();
        let (address, len) = (buffer.as_ptr(), buffer.len());
        assert!(address.addr().is_multiple_of(4096) && len == MIN_BYTES);
        memory.put(buffer);
        assert_eq!(memory.take(MIN_BYTES).unwrap().as_ptr(), address);
        let many: Vec<_> = (0..40).map(|_| memory.take(1 << 20).unwrap()).collect();
        many.into_iter().for_each(|buffer| memory.put(buffer));
        assert_eq!(memory.spare_bytes, MAX_SPARE_BYTES);
        assert_eq!(memory.spare.len(), 16);
    }
}
