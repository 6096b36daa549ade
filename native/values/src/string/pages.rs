//! The bytes of a long string: one contiguous buffer, whose unwritten pages are neither touched nor
//! counted.

use std::ops::Range;

use ferric_engine::ZeroedBuffer;

/// The unit in which memory is written and counted.
pub const PAGE: usize = 4096;

/// A buffer grows by at least its length divided by this, so that appending seldom moves it.
const GROWTH: usize = 8;
/// Reading a page that was never written still takes an entry of the page table.
const TABLE_ENTRY: usize = 8;

static ZEROS: [u8; PAGE] = [0; PAGE];

/// Whether up to a page of bytes are all zero.
pub(super) fn is_zero(bytes: &[u8]) -> bool {
    *bytes == ZEROS[..bytes.len()]
}

/// A string, followed by zeros up to the end of its buffer.
pub(super) struct Pages {
    buffer: ZeroedBuffer,
    len: usize,
    /// One bit for each page of the buffer that has been written, and how many are set.
    written: Vec<u64>,
    written_count: usize,
}

fn words_for(capacity: usize) -> usize {
    capacity.div_ceil(PAGE).div_ceil(64)
}

impl Pages {
    /// An empty string that can grow to `capacity` bytes in place.
    pub(super) fn with_capacity(capacity: usize) -> Pages {
        let (buffer, written) = (ZeroedBuffer::new(capacity), vec![0; words_for(capacity)]);
        Pages { buffer, len: 0, written, written_count: 0 }
    }

    #[inline]
    pub(super) fn bytes(&self) -> &[u8] {
        &self.buffer[..self.len]
    }

    /// An upper bound on the bytes that are not zero.
    pub(super) fn written_bytes(&self) -> usize {
        self.len.min(self.written_count * PAGE)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let buffer = match self.buffer.is_lazy() {
            true => self.written_count * PAGE + self.buffer.len() / PAGE * TABLE_ENTRY,
            false => self.buffer.len(),
        };
        buffer + size_of_val(&self.written[..]) + size_of::<Pages>()
    }

    /// The first written page that begins at or after the byte `from`, as a range of the string.
    pub(super) fn next_written(&self, from: usize) -> Option<Range<usize>> {
        let first = from.div_ceil(PAGE);
        let mut words = self.written.iter().enumerate().skip(first / 64);
        let page = words.find_map(|(at, word)| {
            let word = if at == first / 64 { word & u64::MAX << (first % 64) } else { *word };
            (word != 0).then(|| at * 64 + word.trailing_zeros() as usize)
        })?;
        Some(page * PAGE..self.len.min((page + 1) * PAGE)).filter(|range| !range.is_empty())
    }

    /// Adds zeros until the string has at least `len` bytes.
    pub(super) fn lengthen(&mut self, len: usize) {
        if len > self.buffer.len() {
            let capacity = len.max(self.len + self.len / GROWTH);
            match self.buffer.try_grow(capacity) {
                true => self.written.resize(words_for(capacity), 0),
                false => *self = self.copy(capacity),
            }
        }
        self.len = self.len.max(len);
    }

    /// Truncates the string. The removed bytes must all be zero.
    pub(super) fn shorten(&mut self, len: usize) {
        self.len = self.len.min(len);
    }

    /// Writes `bytes` at `offset`. Zeros fill any gap after the string's end.
    pub(super) fn write(&mut self, mut offset: usize, mut bytes: &[u8]) {
        self.lengthen(offset + bytes.len());
        while !bytes.is_empty() {
            let (part, rest) = bytes.split_at(bytes.len().min(PAGE - offset % PAGE));
            let (word, bit) = (&mut self.written[offset / PAGE / 64], 1 << (offset / PAGE % 64));
            if *word & bit != 0 || !is_zero(part) {
                self.written_count += usize::from(*word & bit == 0);
                *word |= bit;
                self.buffer[offset..offset + part.len()].copy_from_slice(part);
            }
            (offset, bytes) = (offset + part.len(), rest);
        }
    }

    fn copy(&self, capacity: usize) -> Pages {
        let mut copy = Pages { len: self.len, ..Pages::with_capacity(capacity) };
        let mut from = 0;
        while let Some(page) = self.next_written(from) {
            from = page.end;
            copy.write(page.start, &self.buffer[page]);
        }
        copy
    }
}

impl Clone for Pages {
    fn clone(&self) -> Pages {
        self.copy(self.buffer.len())
    }
}
