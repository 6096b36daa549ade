//! The nodes that a search has seen. A search meets most of them several times, and a bit for each
//! node is much cheaper to test than the library's hash set.

use crate::Node;

/// Clearing the bits of this many nodes costs less than one unit of a search's width.
const NODES_PER_WIDTH: usize = 16 << 10;

const WORD_BITS: usize = u64::BITS as usize;

/// Bits for the first nodes of a layer. It has none if the layer is too large for the search.
pub(crate) struct Visited(Vec<u64>);

impl Visited {
    pub(crate) fn new(node_count: usize, width: usize) -> Visited {
        let is_worthwhile = node_count <= width.saturating_mul(NODES_PER_WIDTH);
        Visited(vec![0; if is_worthwhile { node_count.div_ceil(WORD_BITS) } else { 0 }])
    }

    /// Returns whether the node is new, or `None` if it has no bit.
    #[inline]
    pub(crate) fn insert(&mut self, node: Node) -> Option<bool> {
        let word = self.0.get_mut(node as usize / WORD_BITS)?;
        let bit = 1 << (node as usize % WORD_BITS);
        Some(std::mem::replace(word, *word | bit) & bit == 0)
    }

    /// Inserts the nodes, and keeps those that were new. `is_new` decides for those without a bit.
    #[inline]
    pub(crate) fn keep_new(&mut self, nodes: &mut Vec<Node>, mut is_new: impl FnMut(Node) -> bool) {
        // Unlike `retain`, this has no branch on the result, which the processor cannot predict.
        let mut kept = 0;
        for at in 0..nodes.len() {
            let node = nodes[at];
            nodes[kept] = node;
            kept += usize::from(self.insert(node).unwrap_or_else(|| is_new(node)));
        }
        nodes.truncate(kept);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_new_once_with_or_without_a_bit() {
        for node_count in [0, 64, 1000, NODES_PER_WIDTH + 1] {
            let (mut visited, mut others) = (Visited::new(node_count, 1), Vec::new());
            let mut nodes = vec![3, 900, 3, 63, 64, 900, 64, 0];
            visited.keep_new(&mut nodes, |node| {
                others.push(node);
                others.iter().filter(|other| **other == node).count() == 1
            });
            assert_eq!(nodes, [3, 900, 63, 64, 0], "{node_count}");
        }
    }
}
