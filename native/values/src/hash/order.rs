//! The order in which the fields of a small hash were added.
//!
//! Redis returns the fields of a listpack in that order, and applications rely on it. Each field in
//! a table therefore has a rank. An image lists fields by rank, so ranks themselves are not stored.

/// A hash with more fields has no order, and does not get it back when it shrinks. This is above
/// typical values of `hash-max-listpack-entries`.
pub(super) const MAX_ORDERED: usize = 2048;

/// Ranks that may be unused in a hash of any size.
const SPARE_RANKS: usize = 64;

/// Assigns the ranks of one hash.
#[derive(Clone, Copy)]
pub(super) struct Ranks {
    /// All ranks in use are below this. `None` without an order.
    next: Option<u16>,
}

impl Default for Ranks {
    fn default() -> Ranks {
        Ranks::starting_at(0)
    }
}

impl Ranks {
    /// For a hash whose `len` fields have the first ranks.
    pub(super) fn starting_at(len: usize) -> Ranks {
        Ranks { next: (len <= MAX_ORDERED).then_some(len as u16) }
    }

    /// All ranks in use are below this. `None` without an order.
    #[inline]
    pub(super) fn end(self) -> Option<usize> {
        self.next.map(usize::from)
    }

    /// The rank of a field that is added to `len` others.
    pub(super) fn take(&mut self, len: usize) -> Option<u16> {
        let rank = self.next.filter(|_| len < MAX_ORDERED);
        self.next = rank.map(|rank| rank + 1);
        rank
    }

    /// Whether so many fields were removed that the remaining `len` should get new ranks. This
    /// bounds the ranks, and the cost of sorting by them.
    #[inline]
    pub(super) fn are_sparse(self, len: usize) -> bool {
        self.end().is_some_and(|end| end > 2 * len + SPARE_RANKS)
    }
}
