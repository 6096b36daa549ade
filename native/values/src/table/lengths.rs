//! An upper bound of the lengths of a table's chunks, which random draws need.

/// How many chunks have a length with each number of bits. The bound that follows from it depends
/// only on the present lengths, and a change updates it without a pass over all chunks.
#[derive(Clone, Default)]
pub(super) struct Lengths {
    /// The last count is not zero.
    counts: Vec<u32>,
}

impl Lengths {
    /// A number above every length, and at most twice the largest one that is not zero.
    pub(super) fn bound(&self) -> usize {
        1 << self.counts.len().saturating_sub(1)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.counts.capacity() * size_of::<u32>()
    }

    /// Counts a new chunk.
    pub(super) fn add(&mut self, len: usize) {
        if self.counts.len() <= bits(len) {
            self.counts.resize(bits(len) + 1, 0);
        }
        self.counts[bits(len)] += 1;
    }

    /// Forgets a chunk.
    pub(super) fn remove(&mut self, len: usize) {
        self.counts[bits(len)] -= 1;
        while self.counts.last() == Some(&0) {
            self.counts.pop();
        }
    }

    /// Notes that the length of a chunk has changed.
    #[inline]
    pub(super) fn change(&mut self, before: usize, after: usize) {
        // True exactly if their highest bits differ.
        if before ^ after > before & after {
            self.add(after);
            self.remove(before);
        }
    }
}

fn bits(len: usize) -> usize {
    (usize::BITS - len.leading_zeros()) as usize
}
