//! A run of elements, packed.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::gap::GapVec;

/// Maximum size in bytes of a chunk of several elements, including per-element overhead. This is
/// also Redis's default node size: per-chunk overhead is negligible, and an edit in the middle
/// still moves few bytes.
pub(super) const CHUNK_BYTES: usize = 8 << 10;

/// Overhead per element, in bytes.
const PER_ELEMENT: usize = size_of::<u16>();

/// Length from which an element gets a chunk of its own, even if others would fit.
static LARGE_ELEMENT_BYTES: AtomicUsize = AtomicUsize::new(CHUNK_BYTES);

/// Sets the length from which new elements get a chunk of their own, for all lists in the process;
/// 0 restores the default. Lets tests have large elements without writing many bytes.
pub fn set_large_element_bytes(len: usize) {
    LARGE_ELEMENT_BYTES.store(if len == 0 { CHUNK_BYTES } else { len }, Relaxed);
}

/// Contiguous elements and their start offsets.
///
/// A chunk of several elements is at most [`CHUNK_BYTES`] long; a longer element is alone in its
/// chunk. Offsets are kept modulo 2^16, relative to the first element's arbitrary offset, so adding
/// or removing at one end does not change the others.
#[derive(Clone, Debug, Default)]
pub(super) struct Chunk {
    data: GapVec<u8>,
    starts: GapVec<u16>,
}

impl Chunk {
    /// A chunk of one element.
    pub(super) fn of(element: &[u8]) -> Chunk {
        let mut chunk = Chunk::default();
        chunk.push_back(element);
        chunk
    }

    /// Number of elements.
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.starts.len()
    }

    /// Bytes of the elements.
    #[inline]
    pub(super) fn data_len(&self) -> usize {
        self.data.len()
    }

    /// Memory beyond the structure itself, in bytes.
    #[cfg(test)]
    pub(super) fn heap_bytes(&self) -> usize {
        self.data.capacity() + self.starts.capacity() * PER_ELEMENT
    }

    /// The size that counts against the chunk limit, in bytes.
    pub(super) fn size(&self) -> usize {
        self.data.len() + self.starts.len() * PER_ELEMENT
    }

    /// Whether an element of `len` bytes may be added.
    #[inline]
    pub(super) fn has_space(&self, len: usize) -> bool {
        self.len() == 0
            || len < LARGE_ELEMENT_BYTES.load(Relaxed)
                && self.size() + PER_ELEMENT + len <= CHUNK_BYTES
    }

    /// Whether the existing element at `at` may become `len` bytes long.
    pub(super) fn may_replace(&self, at: usize, len: usize) -> bool {
        self.len() == 1
            || len < LARGE_ELEMENT_BYTES.load(Relaxed)
                && self.size() - self.get(at).len() + len <= CHUNK_BYTES
    }

    /// The offset of the element at `at`, or the end of the data if `at` is the number of elements.
    #[inline]
    fn offset(&self, at: usize) -> usize {
        match self.starts.as_slice() {
            [first, ..] if at < self.len() => {
                usize::from(self.starts.as_slice()[at].wrapping_sub(*first))
            }
            _ => self.data.len(),
        }
    }

    /// The element at `at`, which must exist.
    #[inline]
    pub(super) fn get(&self, at: usize) -> &[u8] {
        &self.data.as_slice()[self.offset(at)..self.offset(at + 1)]
    }

    /// Appends an element, which must fit.
    #[inline]
    pub(super) fn push_back(&mut self, element: &[u8]) {
        let first = self.starts.as_slice().first().copied().unwrap_or(0);
        self.starts.push_back(&[first.wrapping_add(self.data.len() as u16)]);
        self.data.push_back(element);
    }

    /// Prepends an element, which must fit.
    #[inline]
    pub(super) fn push_front(&mut self, element: &[u8]) {
        let first = self.starts.as_slice().first().copied().unwrap_or(0);
        self.starts.push_front(&[first.wrapping_sub(element.len() as u16)]);
        self.data.push_front(element);
    }

    /// Inserts an element, which must fit, before the one at `at`.
    pub(super) fn insert(&mut self, at: usize, element: &[u8]) {
        if at == 0 {
            return self.push_front(element);
        }
        if at >= self.len() {
            return self.push_back(element);
        }
        let start = self.starts.as_slice()[at];
        self.data.replace(self.offset(at), 0, element);
        self.starts.replace(at, 0, &[start]);
        self.shift(at + 1, element.len() as u16);
    }

    /// Replaces the existing element at `at`. [`Chunk::may_replace`] must allow it.
    pub(super) fn replace(&mut self, at: usize, element: &[u8]) {
        let (from, to) = (self.offset(at), self.offset(at + 1));
        self.data.replace(from, to - from, element);
        self.shift(at + 1, (element.len() as u16).wrapping_sub((to - from) as u16));
    }

    /// Adds `by` to the start offsets from `at` on.
    fn shift(&mut self, at: usize, by: u16) {
        for start in &mut self.starts.as_mut_slice()[at..] {
            *start = start.wrapping_add(by);
        }
    }

    /// Removes the first `count` elements, which must exist.
    pub(super) fn drop_front(&mut self, count: usize) {
        self.data.drop_front(self.offset(count));
        self.starts.drop_front(count);
    }

    /// Removes the last `count` elements, which must exist.
    pub(super) fn drop_back(&mut self, count: usize) {
        let kept = self.len() - count;
        self.data.drop_back(self.data.len() - self.offset(kept));
        self.starts.drop_back(count);
    }

    /// Removes the elements at these ascending positions, which must exist.
    pub(super) fn remove(&mut self, positions: &[usize]) {
        if let [at] = *positions {
            return self.remove_one(at);
        }
        let mut kept = Chunk {
            data: GapVec::with_capacity(self.data.len()),
            starts: GapVec::with_capacity(self.len() - positions.len()),
        };
        let mut removed = positions.iter().peekable();
        for at in 0..self.len() {
            if removed.next_if(|&&position| position == at).is_none() {
                kept.push_back(self.get(at));
            }
        }
        *self = kept;
    }

    fn remove_one(&mut self, at: usize) {
        if at == 0 {
            return self.drop_front(1);
        }
        let (from, to) = (self.offset(at), self.offset(at + 1));
        self.data.replace(from, to - from, &[]);
        self.starts.replace(at, 1, &[]);
        self.shift(at, ((to - from) as u16).wrapping_neg());
    }

    /// Moves the elements from `at` on into a new chunk.
    pub(super) fn split_off(&mut self, at: usize) -> Chunk {
        let mut tail = self.clone();
        tail.drop_front(at);
        self.drop_back(self.len() - at);
        self.shrink();
        tail.shrink();
        tail
    }

    /// Appends the elements of another chunk, which must fit.
    pub(super) fn append(&mut self, other: &Chunk) {
        for at in 0..other.len() {
            self.push_back(other.get(at));
        }
    }

    /// Releases spare capacity.
    pub(super) fn shrink(&mut self) {
        self.data.shrink();
        self.starts.shrink();
    }
}
