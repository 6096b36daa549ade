//! The nodes of a tree by number, in groups that clones share until one of them changes.

use std::ops::{Index, IndexMut};
use std::sync::Arc;

/// Nodes of a group.
const GROUP: usize = 128;

/// A list whose clone copies one pointer per group.
#[derive(Clone, Debug)]
pub struct Nodes<T> {
    /// All but the last are full.
    groups: Vec<Arc<Vec<T>>>,
}

impl<T: Clone> Nodes<T> {
    pub fn new(nodes: impl IntoIterator<Item = T>) -> Nodes<T> {
        let mut all = Nodes { groups: Vec::new() };
        nodes.into_iter().for_each(|node| all.push(node));
        all
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.groups.last().map_or(0, |last| (self.groups.len() - 1) * GROUP + last.len())
    }

    pub fn push(&mut self, node: T) {
        match self.groups.last_mut().filter(|last| last.len() < GROUP) {
            Some(last) => Arc::make_mut(last).push(node),
            None => self.groups.push(Arc::new(vec![node])),
        }
    }

    pub fn get_mut(&mut self, at: usize) -> Option<&mut T> {
        (at < self.len()).then(|| &mut self[at])
    }
}

impl<T> Index<usize> for Nodes<T> {
    type Output = T;

    #[inline]
    fn index(&self, at: usize) -> &T {
        &self.groups[at / GROUP][at % GROUP]
    }
}

impl<T: Clone> IndexMut<usize> for Nodes<T> {
    #[inline]
    fn index_mut(&mut self, at: usize) -> &mut T {
        &mut Arc::make_mut(&mut self.groups[at / GROUP])[at % GROUP]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_a_clone_copies_one_group() {
        let shared = Arc::new(());
        let nodes = Nodes::new((0..5 * GROUP + 1).map(|n| (n, Arc::clone(&shared))));
        let (mut clone, before) = (nodes.clone(), Arc::strong_count(&shared));
        clone[GROUP].0 = 0;
        assert_eq!(Arc::strong_count(&shared) - before, GROUP);
        assert_eq!((nodes[GROUP].0, clone[GROUP].0, clone.len()), (GROUP, 0, 5 * GROUP + 1));
    }
}
