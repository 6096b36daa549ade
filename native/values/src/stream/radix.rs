//! How many nodes Redis's radix tree would have, for XINFO STREAM.
//!
//! A node holds one byte for each of its children; a chain of nodes with one child each is one
//! node; the end of a key is a node. Source: "Rax", the README of the radix tree's author.

/// Bytes of a key.
const KEY: u32 = u128::BITS / 8;

/// The number of nodes that a new `key` adds to a radix tree. `between` returns the smallest and
/// greatest existing keys within two inclusive bounds. An empty tree has one node.
pub(super) fn growth(key: u128, between: impl Fn(u128, u128) -> Option<(u128, u128)>) -> usize {
    // The depth, in bytes, of the last branch on the path.
    let mut parent: Option<u32> = None;
    loop {
        let known = parent.map_or(0, |branch| branch + 1);
        let rest = u128::MAX.checked_shr(known * 8).unwrap_or(0);
        let Some((least, greatest)) = between(key & !rest, key | rest) else {
            // Another child of the branch, or the first key of all.
            return below(parent, KEY) - usize::from(parent.is_none());
        };
        // All keys with this prefix are equal up to depth `next`.
        let next = shared(least, greatest);
        let branch = shared(key, least);
        if branch == KEY {
            return 0;
        }
        if branch < next {
            let [above, behind] = [below(parent, branch), below(Some(branch), next)];
            return above + behind + below(Some(branch), KEY) - below(parent, next);
        }
        parent = Some(next);
    }
}

/// A summary of a run of keys that, with its first and last key, suffices to count the nodes of a
/// tree that contains the run. The rest of the tree only meets the branches along its edges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shape {
    /// A bit for the depth of each branch on the way to the first key, and to the last.
    pub(super) left: u16,
    pub(super) right: u16,
    /// How many more nodes the run has than one with only those branches.
    pub(super) hidden: i64,
}

impl Shape {
    /// Of distinct keys in ascending order.
    pub(super) fn of(keys: impl Iterator<Item = u128> + Clone) -> Shape {
        let depths: Vec<u32> = keys.clone().zip(keys.skip(1)).map(|(a, b)| shared(a, b)).collect();
        // A branch is on the way if there is none above it nearer to the edge.
        let on_the_way = |bits: u16, depth: &u32| {
            if *depth < bits.trailing_zeros() { bits | 1 << depth } else { bits }
        };
        let (left, right) = (depths.iter().fold(0, on_the_way), depths.iter().rfold(0, on_the_way));
        let shape = Shape { left, right, hidden: 0 };
        Shape { hidden: nodes(depths.into_iter()) as i64 - nodes(shape.depths()) as i64, ..shape }
    }

    /// The depths between the keys of a run with only the branches along the edges.
    fn depths(self) -> impl Iterator<Item = u32> {
        let left = (0..KEY).rev().filter(move |depth| self.left >> depth & 1 == 1);
        left.chain((0..KEY).filter(move |depth| self.right >> depth & 1 == 1))
    }
}

/// The nodes of a tree of one or more runs, each given by its first key, shape and last key.
pub(super) fn nodes_of_runs(runs: impl Iterator<Item = (u128, Shape, u128)>) -> usize {
    let (mut hidden, mut previous) = (0i64, None);
    let depths = runs.flat_map(|(first, shape, last)| {
        hidden = hidden.saturating_add(shape.hidden);
        let between = previous.replace(last).map(|previous| shared(previous, first).min(KEY - 1));
        between.into_iter().chain(shape.depths())
    });
    let shown = nodes(depths);
    shown.saturating_add_signed(hidden as isize)
}

/// The node count of a tree, given the common prefix length of each pair of adjacent keys.
fn nodes(depths: impl Iterator<Item = u32>) -> usize {
    // The branches on the way to the current key.
    let (mut open, mut total) = (Vec::new(), 0);
    for depth in depths.map(Some).chain([None]) {
        let mut child = KEY;
        while let Some(branch) = open.pop_if(|branch| Some(*branch) > depth) {
            total += below(Some(branch), child);
            child = branch;
        }
        total += below(depth, child);
        if open.last().copied() != depth {
            open.extend(depth);
        }
    }
    total
}

/// How many bytes two keys have in common.
fn shared(a: u128, b: u128) -> u32 {
    (a ^ b).leading_zeros() / 8
}

/// The nodes for an item at `depth` below the branch at `parent`: its own, and the chain that leads
/// to it.
fn below(parent: Option<u32>, depth: u32) -> usize {
    let chain = depth - parent.map_or(0, |parent| parent + 1);
    1 + usize::from(chain > 0)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    /// Number of nodes of a tree to which keys are added in this order.
    fn nodes(keys: &[u128]) -> usize {
        let (mut tree, mut nodes) = (BTreeSet::new(), 1);
        for key in keys {
            let within = |from, to| {
                let mut range = tree.range(from..=to);
                let least: u128 = *range.next()?;
                Some((least, range.next_back().copied().unwrap_or(least)))
            };
            nodes += growth(*key, within);
            tree.insert(*key);
        }
        nodes
    }

    #[test]
    fn small_trees() {
        let key = |bytes: [u8; 3]| {
            let mut key = [0; 16];
            key[..3].copy_from_slice(&bytes);
            u128::from_be_bytes(key)
        };
        let nodes_of =
            |keys: &[[u8; 3]]| nodes(&keys.iter().map(|it| key(*it)).collect::<Vec<_>>());
        assert_eq!(nodes_of(&[]), 1);
        assert_eq!(nodes_of(&[[1, 1, 1]]), 2);
        // A branch at the root, two chains, two ends.
        assert_eq!(nodes_of(&[[1, 1, 1], [2, 1, 1]]), 5);
        // The chain to the branch as well.
        assert_eq!(nodes_of(&[[1, 1, 1], [1, 1, 2]]), 6);
        // Two branches without a chain between them.
        assert_eq!(nodes_of(&[[1, 1, 1], [1, 1, 2], [1, 2, 1]]), 9);
        assert_eq!(nodes_of(&[[1, 1, 1], [1, 2, 1], [1, 2, 2]]), 9);
        // Only the last byte differs: no chain below the branch.
        assert_eq!(nodes(&[1, 2, 3]), 5);
    }

    proptest! {
        #[test]
        fn shapes_stand_for_their_runs(
            keys in prop::collection::btree_set(prop::collection::vec(0u8..2, 8), 1..60),
            spread: bool,
            run in 1usize..9,
        ) {
            let shift = if spread { 64 } else { 0 };
            let key = |key: Vec<u8>| u64::from_be_bytes(key.try_into().expect("8"));
            let keys: Vec<u128> = keys.into_iter().map(|it| u128::from(key(it)) << shift).collect();
            let runs = keys.chunks(run);
            let runs = runs.map(|run| (run[0], Shape::of(run.iter().copied()), run[run.len() - 1]));
            prop_assert_eq!(nodes_of_runs(runs), nodes(&keys));
        }

        #[test]
        fn the_order_does_not_matter(keys in prop::collection::vec(prop::collection::vec(0u8..3, 16), 0..30), turn: usize) {
            let mut keys: Vec<u128> =
                keys.into_iter().map(|key| u128::from_be_bytes(key.try_into().expect("16"))).collect();
            let before = nodes(&keys);
            let turn = turn % keys.len().max(1);
            keys.rotate_left(turn);
            prop_assert_eq!(nodes(&keys), before);
            keys.sort_unstable();
            prop_assert_eq!(nodes(&keys), before);
        }
    }
}
