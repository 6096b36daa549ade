//! Finds the nearest elements, in the graph or by comparing all.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::BinaryHeap;

use ferric_vectors::{COMPARISONS_PER_WIDTH, GraphError, MAX_EXACT_VECTORS, MAX_WIDTH};

use super::filter::Filter;
use super::layers::Draft;
use super::{Element, Vector, VectorSet};

/// A search whose filter has accepted too few is repeated with this many times the width.
const WIDENING: usize = 4;

/// The work of an operation of a filter, and of each byte of attributes that it may read.
const ATTRIBUTE_BYTE_WORK: usize = 4;
const OPERATION_WORK: usize = 64;

/// The arguments of `VSIM`.
pub struct Query<'q> {
    /// It must have the set's shape.
    pub vector: Vector<'q>,
    /// The most elements to return.
    pub count: usize,
    /// The width of the search in the graph. `None` compares all elements.
    pub width: Option<usize>,
    /// Farther elements are left out.
    pub max_distance: f64,
    /// So are those that it does not accept, or that have no attributes.
    pub filter: Option<&'q Filter>,
    /// The width at which a search gives up looking for more that the filter accepts.
    pub max_filter_width: usize,
}

/// An element of a result. Hits are ordered by distance, and then by name.
#[derive(Clone, Copy)]
pub struct Hit<'s> {
    /// See [`Shape::distance`](super::Shape::distance).
    pub distance: f32,
    /// The element.
    pub element: &'s Element,
}

impl Ord for Hit<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_name = || self.element.name().cmp(other.element.name());
        self.distance.total_cmp(&other.distance).then_with(by_name)
    }
}

impl PartialOrd for Hit<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Hit<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Hit<'_> {}

/// Is told of work, as bytes to read, before it is done. An error ends the query.
type Spend<'f, E> = &'f mut dyn FnMut(usize) -> Result<(), E>;

/// The best hits so far.
struct Selection<'s, 'q, E> {
    set: &'s VectorSet,
    query: &'q Query<'q>,
    spend: Spend<'q, E>,
    best: BinaryHeap<Hit<'s>>,
}

impl<'s, E> Selection<'s, '_, E> {
    /// The last hit, once there are enough.
    fn farthest(&self) -> Option<&Hit<'s>> {
        self.best.peek().filter(|_| self.best.len() >= self.query.count)
    }

    fn hit(&self, element: &'s Element) -> Hit<'s> {
        Hit { distance: self.set.shape.distance(self.query.vector, element.vector()), element }
    }

    fn offer(&mut self, element: &'s Element) -> Result<(), E> {
        let hit = self.hit(element);
        let is_outside = f64::from(hit.distance) > self.query.max_distance;
        if is_outside || self.farthest().is_some_and(|farthest| *farthest < hit) {
            return Ok(());
        }
        if let Some(filter) = self.query.filter {
            let text = element.attributes();
            (self.spend)(filter.cost() * (OPERATION_WORK + text.len() * ATTRIBUTE_BYTE_WORK))?;
            if !filter.matches(text) {
                return Ok(());
            }
        }
        self.best.push(hit);
        if self.best.len() > self.query.count {
            self.best.pop();
        }
        Ok(())
    }

    /// Returns false if all elements have to be compared instead, or if that is cheaper.
    fn search_graph(&mut self, mut width: usize) -> Result<bool, E>
    where
        E: From<GraphError>,
    {
        let (set, query) = (self.set, self.query);
        let Some(entry) = set.entry().filter(|_| set.len() > MAX_EXACT_VECTORS) else {
            return Ok(false);
        };
        while width <= MAX_WIDTH && width * COMPARISONS_PER_WIDTH < set.len() {
            (self.spend)(set.search_work(width))?;
            let mut draft = Draft::new(set);
            let start = draft.starts(query.vector.point, entry)?[0];
            // A filter may accept none of the nearest, but some that the search has passed.
            draft.compared = query.filter.map(|_| RefCell::default());
            let found = draft.with_layer(0, |it| it.search(query.vector.point, width, start))?;
            // With fewer, it has been caught in a part of the graph from which no link leads out.
            let Some(last) = found.get(width - 1).and_then(|node| set.element(*node)) else {
                return Ok(false);
            };
            let candidates = draft.compared.map_or(found, |compared| {
                let mut compared = compared.into_inner();
                compared.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));
                compared.into_iter().map(|(_, node)| node).collect()
            });
            let is_exact_affordable = candidates.len() * WIDENING >= set.len();
            for element in candidates.into_iter().filter_map(|node| set.element(node)) {
                self.offer(element)?;
            }
            let reach = self.hit(last).distance;
            if query.filter.is_none()
                || f64::from(reach) > query.max_distance
                || self.farthest().is_some_and(|farthest| farthest.distance <= reach)
            {
                return Ok(true);
            }
            if width >= query.max_filter_width {
                return Ok(self.farthest().is_some() || !is_exact_affordable);
            }
            self.best.clear();
            width = (width * WIDENING).min(query.max_filter_width);
        }
        Ok(false)
    }
}

impl VectorSet {
    /// The hits of a query, nearest first.
    ///
    /// # Errors
    /// That of `spend`, or the graph's library has failed.
    pub fn nearest<'q, E: From<GraphError>>(
        &self,
        query: &'q Query<'q>,
        spend: Spend<'q, E>,
    ) -> Result<Vec<Hit<'_>>, E> {
        let mut selection = Selection { set: self, query, spend, best: BinaryHeap::new() };
        let width = query.width.map(|width| width.max(query.count).max(1));
        if !width.map_or(Ok(false), |width| selection.search_graph(width))? {
            selection.best.clear();
            (selection.spend)(self.len() * self.shape.comparison_work())?;
            for element in (0..self.len()).filter_map(|position| self.at(position)) {
                selection.offer(element)?;
            }
        }
        Ok(selection.best.into_sorted_vec())
    }
}
