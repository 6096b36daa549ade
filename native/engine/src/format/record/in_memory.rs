//! Reading a record in place in memory.

use super::{HEADER, Header, KIND_AT, Kind};
use crate::base::prefetch::prefetch;

/// A record in memory.
///
/// The holder of a shard's lock may read the records its index points to: their bytes only change
/// under that lock.
#[derive(Clone, Copy)]
pub(crate) struct RecordRef(*const u8);

impl RecordRef {
    /// # Safety
    /// `at` points to a whole record that stays in memory, unchanged but for its checksum, for as
    /// long as the result is used.
    pub(crate) unsafe fn new(at: *const u8) -> RecordRef {
        RecordRef(at)
    }

    /// Prefetches the start of the record into the CPU cache.
    pub(crate) fn prefetch(self) {
        prefetch(self.0);
    }

    #[inline(always)]
    pub(crate) fn header(self) -> Header {
        let mut bytes = [0u8; HEADER];
        // SAFETY: `new` guarantees that a header is here. The checksum, which the committer may be
        // writing, is not read.
        unsafe {
            std::ptr::copy_nonoverlapping(self.0.add(4), bytes.as_mut_ptr().add(4), HEADER - 4)
        };
        Header::decode(&bytes).expect("the index points to records only")
    }

    /// Whether the value is stored compressed.
    pub(crate) fn is_compressed(self) -> bool {
        // SAFETY: `new` guarantees that a record is here. Its kind is the byte at offset 16.
        unsafe { self.0.add(KIND_AT).read() == Kind::PutCompressed as u8 }
    }

    /// Whether the record has this key. Reads as few bytes as possible.
    #[inline]
    pub(crate) fn has_key(self, key: &[u8]) -> bool {
        // SAFETY: `new` guarantees that a record is here. Its key length is at offset 4, and its
        // key follows the header.
        unsafe {
            let len = u32::from_le_bytes(self.0.add(4).cast::<[u8; 4]>().read());
            len as usize == key.len()
                && std::slice::from_raw_parts(self.0.add(HEADER), key.len()) == key
        }
    }

    /// Key and value. The caller chooses the lifetime, within the contract of `new`.
    ///
    /// # Safety
    /// The record stays unchanged for `'a`.
    pub(crate) unsafe fn content<'a>(self, header: &Header) -> (&'a [u8], &'a [u8]) {
        // SAFETY: key and value follow the header; see the contracts of `new` and this function.
        unsafe {
            let key = self.0.add(HEADER);
            let value = key.add(header.key_len as usize);
            (
                std::slice::from_raw_parts(key, header.key_len as usize),
                std::slice::from_raw_parts(value, header.value_len as usize),
            )
        }
    }
}
