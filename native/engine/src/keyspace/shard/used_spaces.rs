//! The key spaces of a shard that may have keys, so that statistics and flushes skip the others.

const WORD_BITS: usize = u64::BITS as usize;

/// A set of space numbers. A space enters it with its first key, and leaves it when it is flushed.
#[derive(Default)]
pub(crate) struct UsedSpaces(Vec<u64>);

impl UsedSpaces {
    fn contains(&self, space: usize) -> bool {
        self.0.get(space / WORD_BITS).is_some_and(|word| word >> (space % WORD_BITS) & 1 != 0)
    }

    #[cold]
    pub(crate) fn set(&mut self, space: usize, is_used: bool) {
        if self.contains(space) != is_used {
            self.0.resize(self.0.len().max(space / WORD_BITS + 1), 0);
            self.0[space / WORD_BITS] ^= 1 << (space % WORD_BITS);
        }
    }

    pub(crate) fn swap(&mut self, a: usize, b: usize) {
        let was_a_used = self.contains(a);
        self.set(a, self.contains(b));
        self.set(b, was_a_used);
    }

    /// The numbers, ascending.
    pub(crate) fn iter(&self) -> impl Iterator<Item = usize> {
        self.0.iter().enumerate().flat_map(|(at, &word)| {
            let mut left = word;
            (0..word.count_ones()).map(move |_| {
                let bit = left.trailing_zeros() as usize;
                left &= left - 1;
                at * WORD_BITS + bit
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_added_moved_and_removed() {
        let mut used = UsedSpaces::default();
        [0, 63, 64, 9_999, 63].into_iter().for_each(|space| used.set(space, true));
        used.swap(63, 20_000);
        used.swap(0, 9_999);
        used.set(64, false);
        used.set(30_000, false);
        assert_eq!(used.iter().collect::<Vec<_>>(), [0, 9_999, 20_000]);
    }
}
