//! A set's graph as [`ferric_vectors`] sees it, with the changes that a write has planned so far.

use std::cell::RefCell;
use std::collections::BTreeMap;

use ferric_vectors::{GraphError, Layer, Node, Nodes, Word};

use super::VectorSet;
use super::element::Links;

pub(super) struct Draft<'s> {
    pub set: &'s VectorSet,
    /// A node that has lost its place, or has not found its new one yet.
    pub absent: Option<Node>,
    /// The numbered point of that node, while it is being linked.
    pub point: Option<Vec<Word>>,
    /// The new links, by node and level.
    pub links: RefCell<BTreeMap<(Node, usize), Vec<Node>>>,
    /// If set, it receives each node that a search compares, with its distance.
    pub compared: Option<RefCell<Vec<(f32, Node)>>>,
}

struct Level<'d> {
    draft: &'d Draft<'d>,
    level: usize,
}

impl Nodes for Level<'_> {
    #[inline]
    fn point(&self, node: Node) -> Option<&[Word]> {
        if self.draft.absent == Some(node) {
            return self.draft.point.as_deref();
        }
        Some(self.draft.set.element_on(node, self.level)?.numbered_point())
    }

    fn contains(&self, node: Node) -> bool {
        if self.draft.absent == Some(node) {
            return self.draft.point.is_some();
        }
        self.draft.set.element_on(node, self.level).is_some()
    }

    fn prefetch(&self, nodes: &[Node]) {
        let (set, words) = (self.draft.set, self.draft.set.shape().format().words());
        nodes.iter().filter_map(|node| set.element(*node)).for_each(|it| it.prefetch(words));
        nodes
            .iter()
            .filter_map(|node| set.links.get(*node as usize)?.as_ref())
            .for_each(Links::prefetch);
    }

    fn links(&self, node: Node, out: &mut Vec<Node>) {
        let changed = self.draft.links.borrow();
        let changed = changed.get(&(node, self.level)).map(Vec::as_slice);
        let links = changed.or_else(|| self.draft.set.links_on(node, self.level));
        out.extend_from_slice(links.unwrap_or_default());
    }

    fn set_links(&self, node: Node, links: &[Node]) -> bool {
        self.draft.links.borrow_mut().insert((node, self.level), links.to_vec());
        true
    }

    #[inline]
    fn compared(&self, node: Node, distance: f32) {
        if let Some(compared) = &self.draft.compared {
            compared.borrow_mut().push((distance, node));
        }
    }
}

impl<'s> Draft<'s> {
    pub(super) fn new(set: &'s VectorSet) -> Draft<'s> {
        Draft { set, absent: None, point: None, links: RefCell::default(), compared: None }
    }

    pub(super) fn with_layer<R>(&self, level: usize, use_layer: impl FnOnce(Layer<'_>) -> R) -> R {
        let (nodes, shape) = (&Level { draft: self, level }, self.set.shape());
        let len = self.set.len() + 1;
        use_layer(Layer { nodes, format: shape.format(), degree: shape.degree_at(level), len })
    }

    /// For each layer of `entry`, from the lowest, a node near `point`.
    pub(super) fn starts(&self, point: &[Word], entry: Node) -> Result<Vec<Node>, GraphError> {
        let mut starts = vec![entry; self.set.height(entry)];
        for level in (1..starts.len()).rev() {
            starts[level - 1] = self.with_layer(level, |it| it.descend(point, starts[level]))?;
        }
        Ok(starts)
    }
}
