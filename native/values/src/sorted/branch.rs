//! The inner nodes of a large sorted set's tree.

use std::ops::Range;

/// Maximum number of children.
const MAX_CHILDREN: usize = 64;

/// A branch's summary of one child.
#[derive(Clone, Copy, Debug)]
pub struct Child {
    /// Number of the leaf or branch.
    pub id: u32,
    /// Number of entries below the child.
    pub count: usize,
    /// The score of its first entry.
    pub first: f64,
}

/// Neighbouring nodes, in order.
#[derive(Clone, Debug, Default)]
pub struct Branch {
    /// The children; a branch that is in use has at least one.
    pub children: Vec<Child>,
}

impl Branch {
    /// Number of entries below the branch.
    pub fn count(&self) -> usize {
        self.children.iter().map(|child| child.count).sum()
    }

    /// The index of the child that holds `rank`, and that child's range of ranks in the branch.
    pub fn child_of(&self, rank: usize) -> (usize, Range<usize>) {
        let mut start = 0;
        for (at, child) in self.children.iter().enumerate() {
            if rank < start + child.count {
                return (at, start..start + child.count);
            }
            start += child.count;
        }
        let last = self.children.len().saturating_sub(1);
        (last, start - self.children.last().map_or(0, |child| child.count)..start)
    }

    /// Whether there are too many children.
    pub fn is_too_large(&self) -> bool {
        self.children.len() > MAX_CHILDREN
    }

    /// Whether it should be joined with a neighbour.
    pub fn is_small(&self) -> bool {
        self.children.len() < MAX_CHILDREN / 4
    }

    /// Whether both fit in one branch with space to grow.
    pub fn fits_with(&self, other: &Branch) -> bool {
        self.children.len() + other.children.len() <= MAX_CHILDREN * 3 / 4
    }

    /// Splits off the second half, or only the last child if it is the one just `inserted`, so that
    /// ascending insertions leave full branches.
    pub fn split_off(&mut self, inserted: usize) -> Branch {
        let len = self.children.len();
        let at = if inserted + 1 == len { inserted } else { len / 2 };
        Branch { children: self.children.split_off(at) }
    }
}
