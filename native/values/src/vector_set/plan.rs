//! Works out the delta of a write, with its changes of the graph. The set itself is only read.

use ferric_vectors::{GraphError, Layer, MAX_WIDTH, Node, Word, max_links};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::delta::{RawVector, Source, Step};
use super::layers::Draft;
use super::{Element, MAX_HEIGHT, Vector, VectorSet};
use crate::wire::put_number;

/// The width of the search that finds the links to a removed node, and their replacements.
const REPAIR_WIDTH: usize = 48;

/// An element to add, or a new vector for one.
pub struct Addition<'a> {
    /// Its name.
    pub name: &'a [u8],
    /// It must have the set's shape.
    pub vector: Vector<'a>,
    /// `EF`: the width of the search for its neighbors. At most [`MAX_WIDTH`] is used.
    pub width: usize,
    /// See [`Source`].
    pub source: Option<Source<'a>>,
}

impl VectorSet {
    /// About the work of a search with this width, as the bytes that it reads.
    pub fn search_work(&self, width: usize) -> usize {
        let comparisons = width.min(MAX_WIDTH) * self.shape.degree_at(0);
        comparisons.min(self.len()) * self.shape.comparison_work()
    }

    /// About the work of [`VectorSet::addition`].
    pub fn addition_work(&self, name: &[u8], width: usize) -> usize {
        let unlinking_work = self.get(name).map_or(0, |_| self.removal_work());
        unlinking_work + self.search_work(width) + self.pruning_work()
    }

    /// About the work of [`VectorSet::removal`]: a search, and two rounds of detours.
    pub fn removal_work(&self) -> usize {
        3 * self.pruning_work()
    }

    fn pruning_work(&self) -> usize {
        let degree = self.shape.degree_at(0).min(self.len());
        degree * degree.max(REPAIR_WIDTH) * self.shape.comparison_work()
    }

    /// The delta that adds an element or replaces its vector. Empty if nothing would change.
    ///
    /// # Errors
    /// The graph's library has failed.
    pub fn addition(&self, addition: &Addition<'_>) -> Result<Vec<u8>, GraphError> {
        let Addition { name, vector, width, source } = *addition;
        let old = self.get(name);
        let node = old.map_or_else(|| self.free_node(), Element::node);
        let height = if old.is_some() { self.height(node) } else { self.new_height(name) };
        let is_moved = old.is_none_or(|old| old.vector().point != vector.point);
        let mut delta = Vec::new();
        let numbers = |it: Vector<'_>| [it.norm, it.range].map(f32::to_bits);
        if is_moved || old.is_some_and(|old| numbers(old.vector()) != numbers(vector)) {
            let vector = RawVector::of(&self.shape, vector);
            Step::Put { name, node, height: height as u8, vector, source }.write(&mut delta);
        }
        if is_moved {
            let mut plan = Plan::new(self);
            old.map_or(Ok(()), |old| plan.unlink(old))?;
            plan.link(node, height, [vector.point, &[node]].concat(), width.min(MAX_WIDTH))?;
            plan.write(&mut delta);
        }
        Ok(delta)
    }

    /// The delta that removes one of its elements.
    ///
    /// # Errors
    /// The graph's library has failed.
    pub fn removal(&self, element: &Element) -> Result<Vec<u8>, GraphError> {
        let mut plan = Plan::new(self);
        plan.unlink(element)?;
        let mut delta = Vec::new();
        Step::Remove { name: element.name() }.write(&mut delta);
        plan.write(&mut delta);
        Ok(delta)
    }

    /// One of every `M` nodes of a layer is also in the next.
    fn new_height(&self, name: &[u8]) -> usize {
        let is_raised = |level: &usize| {
            xxh3_64_with_seed(name, *level as u64).is_multiple_of(self.shape.degree as u64)
        };
        1 + (1..MAX_HEIGHT).take_while(is_raised).count()
    }
}

struct Plan<'s> {
    draft: Draft<'s>,
    /// `None` while the graph has no node.
    entry: Option<Node>,
}

impl<'s> Plan<'s> {
    fn new(set: &'s VectorSet) -> Plan<'s> {
        Plan { draft: Draft::new(set), entry: set.entry() }
    }

    /// Takes a node out of the graph, and closes the gap that it leaves in each layer.
    fn unlink(&mut self, element: &Element) -> Result<(), GraphError> {
        let (set, node, point) = (self.draft.set, element.node(), element.numbered_point());
        let mut nearest = Vec::new();
        for level in 0..set.height(node) {
            let found = self.draft.with_layer(level, |it| it.search(point, REPAIR_WIDTH, node))?;
            nearest.push(found.into_iter().filter(|other| *other != node).collect::<Vec<_>>());
        }
        self.draft.absent = Some(node);
        for (level, nearest) in nearest.iter().enumerate() {
            self.draft.with_layer(level, |layer| Gap::new(layer, node, point, nearest).close());
        }
        if self.entry == Some(node) {
            let any = (0..2).filter_map(|at| set.at(at)).map(Element::node);
            let highest = nearest.iter().rev().flatten().copied();
            self.entry = highest.chain(any).find(|other| *other != node);
        }
        Ok(())
    }

    fn link(
        &mut self,
        node: Node,
        height: usize,
        point: Vec<Word>,
        width: usize,
    ) -> Result<(), GraphError> {
        self.draft.absent = Some(node);
        let starts = self.entry.map_or(Ok(Vec::new()), |it| self.draft.starts(&point, it))?;
        self.draft.point = Some(point);
        for level in 0..height {
            self.draft.links.get_mut().insert((node, level), Vec::new());
            if let Some(start) = starts.get(level) {
                self.draft.with_layer(level, |layer| layer.link(node, width, *start))?;
            }
        }
        if height > starts.len() {
            self.entry = Some(node);
        }
        Ok(())
    }

    /// Appends the steps for the links and the entry that have changed.
    fn write(self, delta: &mut Vec<u8>) {
        let set = self.draft.set;
        let (mut removed, mut added, mut old) = (Vec::new(), Vec::new(), Vec::new());
        for ((node, level), mut new) in self.draft.links.into_inner() {
            let stored = set.links_on(node, level).unwrap_or_default();
            removed.clear();
            added.clear();
            // The usual change is one appended link, which needs no sorting.
            if let Some(appended) = new.strip_prefix(stored) {
                appended.iter().for_each(|link| put_number(&mut added, (*link).into()));
            } else {
                stored.clone_into(&mut old);
                old.sort_unstable();
                new.sort_unstable();
                for (at, _) in (0..).zip(stored).filter(|it| new.binary_search(it.1).is_err()) {
                    put_number(&mut removed, at);
                }
                for link in new.iter().filter(|link| old.binary_search(link).is_err()) {
                    put_number(&mut added, (*link).into());
                }
            }
            if !removed.is_empty() || !added.is_empty() {
                let level = level as u8;
                Step::Relink { node, level, removed_positions: &removed, added_nodes: &added }
                    .write(delta);
            }
        }
        if let Some(node) = self.entry.filter(|node| *node != set.entry) {
            Step::Entry { node }.write(delta);
        }
    }
}

/// The place of a removed node in one layer. Each path through it is replaced by one through a node
/// nearby, as in "In-Place Updates of a Graph Index for Streaming Approximate Nearest Neighbor
/// Search" (Xu and others, 2025), so that recall does not decay and nothing has to be rebuilt.
struct Gap<'g> {
    layer: Layer<'g>,
    removed: Node,
    /// The nodes around it, with their points and their distances from it.
    nearest: Vec<(Node, &'g [Word], f32)>,
}

impl<'g> Gap<'g> {
    fn new(layer: Layer<'g>, removed: Node, point: &[Word], nearest: &[Node]) -> Gap<'g> {
        let describe = |node: &Node| {
            let other = layer.nodes.point(*node)?;
            Some((*node, other, layer.format.distance(point, other)))
        };
        Gap { layer, removed, nearest: nearest.iter().filter_map(describe).collect() }
    }

    fn close(&self) {
        let Gap { layer, removed, .. } = *self;
        let mut targets = Vec::new();
        layer.valid_links(removed, &mut targets);
        let mut links = Vec::new();
        // A node that has lost its link no longer has it the second time.
        for node in self.nearest.iter().map(|it| it.0).chain(targets.iter().copied()) {
            links.clear();
            layer.nodes.links(node, &mut links);
            if links.contains(&removed) {
                layer.valid_links(node, &mut links);
                let detour = self.detours(node).find(|other| !links.contains(other));
                links.extend(detour);
                layer.nodes.set_links(node, &links);
            }
        }
        for target in targets {
            let has_space = |node: &Node| {
                links.clear();
                layer.nodes.links(*node, &mut links);
                if links.contains(&target) {
                    return false;
                }
                links.retain(|link| layer.nodes.contains(*link));
                links.len() < max_links(layer.degree)
            };
            if let Some(node) = self.detours(target).find(has_space) {
                links.push(target);
                layer.nodes.set_links(node, &links);
            }
        }
    }

    /// The nodes around the gap, by the length of the way from `node` through them to the gap.
    fn detours(&self, node: Node) -> impl Iterator<Item = Node> + use<> {
        let point = self.layer.nodes.point(node);
        let others = self.nearest.iter().filter(|it| it.0 != node);
        let length = |(other, other_point, rest): &(Node, &[Word], f32)| {
            Some((self.layer.format.distance(point?, other_point) + rest, *other))
        };
        let mut detours: Vec<(f32, Node)> = others.filter_map(length).collect();
        // Usually one of the first is taken, so they are not sorted.
        std::iter::from_fn(move || {
            let shortest = detours.iter().enumerate().min_by(|a, b| a.1.0.total_cmp(&b.1.0))?.0;
            Some(detours.swap_remove(shortest).1)
        })
    }
}
