//! A byte buffer for deltas, most of which are too short to be worth an allocation.

use crate::collection::SHORT_DELTA;
use crate::wire;

/// Like `SmallVec`, whose general appends cost as much as the allocation that they save.
pub(crate) struct ShortBytes {
    len: usize,
    inline: [u8; SHORT_DELTA],
    /// All bytes, once they do not fit into `inline`.
    heap: Vec<u8>,
}

impl Default for ShortBytes {
    #[inline]
    fn default() -> ShortBytes {
        ShortBytes { len: 0, inline: [0; SHORT_DELTA], heap: Vec::new() }
    }
}

impl ShortBytes {
    #[inline]
    pub(crate) fn as_slice(&self) -> &[u8] {
        self.inline.get(..self.len).unwrap_or(&self.heap)
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    #[inline]
    pub(crate) fn extend(&mut self, bytes: &[u8]) {
        match self.inline.get_mut(self.len..self.len + bytes.len()) {
            Some(space) => space.copy_from_slice(bytes),
            None if self.len > SHORT_DELTA => self.heap.extend_from_slice(bytes),
            None => self.spill(bytes),
        }
        self.len += bytes.len();
    }

    /// Empties it and keeps its memory.
    pub(crate) fn clear(&mut self) {
        self.len = 0;
        self.heap.clear();
    }

    #[inline(never)]
    fn spill(&mut self, bytes: &[u8]) {
        /// Enough for a pipeline of short changes, and small enough for the allocator's fast path.
        const FIRST_CAPACITY: usize = 1000;
        self.heap.reserve(FIRST_CAPACITY.max(self.len + bytes.len()));
        self.heap.extend_from_slice(&self.inline[..self.len]);
        self.heap.extend_from_slice(bytes);
    }

    #[inline]
    pub(crate) fn push(&mut self, byte: u8) {
        self.extend(&[byte]);
    }

    /// See [`wire::put_number`].
    #[inline]
    pub(crate) fn put_number(&mut self, number: u64) {
        wire::for_each_byte(number, |byte| self.push(byte));
    }

    /// See [`wire::put_bytes`].
    #[inline]
    pub(crate) fn put_bytes(&mut self, bytes: &[u8]) {
        self.put_number(bytes.len() as u64);
        self.extend(bytes);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_holds_what_a_vector_would(lens in prop::collection::vec(0..150usize, 0..6)) {
            let (mut short, mut vector) = (ShortBytes::default(), Vec::new());
            for (byte, len) in (1..).zip(lens) {
                short.put_bytes(&vec![byte; len]);
                wire::put_bytes(&mut vector, &vec![byte; len]);
                prop_assert_eq!(short.as_slice(), &vector);
            }
            prop_assert_eq!(short.is_empty(), vector.is_empty());
        }
    }
}
