//! Nearest-neighbor and range searches, and the choice between the graph and exact comparison.

use ferric_vectors::{COMPARISONS_PER_WIDTH, MAX_EXACT_VECTORS, MAX_WIDTH};
use roaring::RoaringBitmap;

use super::{VectorIndex, stored};
use crate::context::WorkMeter;
use crate::error::{Result, invalid};
use crate::layout::DocId;

/// The width with which a range search begins. It doubles until it reaches beyond the radius.
const FIRST_RANGE_WIDTH: usize = 64;

/// Dimensions whose comparison counts as one unit of work.
const DIMENSIONS_PER_WORK: usize = 128;

#[derive(Clone, Copy)]
pub(crate) struct Neighbor {
    pub id: DocId,
    pub distance: f32,
}

/// The documents that a search may return.
#[derive(Clone, Copy)]
pub(crate) struct Candidates<'a> {
    /// All have a vector.
    pub ids: &'a RoaringBitmap,
    pub visible: &'a dyn Fn(DocId) -> bool,
    pub meter: &'a WorkMeter<'a>,
}

impl VectorIndex {
    /// The distance from `query` of a document's nearest vector, if it has any.
    pub fn distance(&self, id: DocId, query: &[f32]) -> Option<f32> {
        let vectors = self.vectors.get(id).chunks_exact(stored::words(&self.options));
        let vectors = vectors.map(|vector| stored::decode(&self.options, vector));
        vectors.map(|vector| self.options.metric.distance(query, &vector)).reduce(f32::min)
    }

    /// The `count` nearest candidates, in no order. With a `width`, the graph may be used. Of
    /// equally distant candidates, those with the lowest `tie_break` are taken.
    pub fn nearest(
        &self,
        query: &[f32],
        (count, width): (usize, Option<usize>),
        candidates: Candidates<'_>,
        tie_break: impl Fn(DocId) -> u64,
    ) -> Result<Vec<Neighbor>> {
        if count == 0 {
            return Ok(Vec::new());
        }
        let searched = match width {
            Some(width) => self.search_graph(query, width.max(count), candidates)?,
            None => None,
        };
        let (found, mut unsearched) = searched.unzip();
        let mut found = found.unwrap_or_default();
        if let Some((ids, farthest)) = unsearched.as_mut().zip(found.get(count - 1)) {
            *ids |= self.zeros_within(query, farthest.distance, candidates);
        }
        let prune = |found: &mut Vec<Neighbor>| {
            let order = |a: &Neighbor, b: &Neighbor| {
                (a.distance.total_cmp(&b.distance))
                    .then_with(|| tie_break(a.id).cmp(&tie_break(b.id)))
            };
            let farthest = found.select_nth_unstable_by(count - 1, order).1.distance;
            found.truncate(count);
            farthest
        };
        let mut bound = f32::INFINITY;
        let ids = unsearched.as_ref().unwrap_or(candidates.ids);
        self.compare(query, Candidates { ids, ..candidates }, |neighbor| {
            if neighbor.distance <= bound {
                found.push(neighbor);
                if found.len() >= 2 * count {
                    bound = prune(&mut found);
                }
            }
        })?;
        if found.len() > count {
            prune(&mut found);
        }
        Ok(found)
    }

    /// The candidates within `radius`. With an `epsilon`, the graph may be used.
    pub fn within(
        &self,
        query: &[f32],
        (radius, epsilon): (f32, Option<f64>),
        candidates: Candidates<'_>,
    ) -> Result<RoaringBitmap> {
        let mut found = RoaringBitmap::new();
        let mut add = |neighbor: Neighbor| {
            if neighbor.distance <= radius {
                found.insert(neighbor.id);
            }
        };
        let mut unsearched = None;
        let mut width = FIRST_RANGE_WIDTH;
        while let Some(epsilon) = epsilon
            && let Some((nearest, unlinked)) = self.search_graph(query, width, candidates)?
        {
            // A search is least reliable at its far end, so half of it must be outside.
            if f64::from(nearest[width / 2].distance) > f64::from(radius) * (1.0 + epsilon) {
                nearest.into_iter().for_each(&mut add);
                unsearched = Some(unlinked | self.zeros_within(query, radius, candidates));
                break;
            }
            width *= 2;
        }
        let ids = unsearched.as_ref().unwrap_or(candidates.ids);
        self.compare(query, Candidates { ids, ..candidates }, add)?;
        Ok(found)
    }

    /// The candidates whose vector is zero, if that is within `radius`.
    fn zeros_within(
        &self,
        query: &[f32],
        radius: f32,
        candidates: Candidates<'_>,
    ) -> RoaringBitmap {
        match self.zeros.min().and_then(|id| self.distance(id, query)) {
            Some(distance) if distance <= radius => &self.zeros & candidates.ids,
            _ => RoaringBitmap::new(),
        }
    }

    /// The linked candidates of about the `width` nearest nodes, nearest first, and the candidates
    /// that are neither linked nor zero. `None` if comparing all candidates is cheaper.
    ///
    /// The graph is searched without the filter. The fewer of its nodes are candidates, the wider
    /// that search must be.
    fn search_graph(
        &self,
        query: &[f32],
        width: usize,
        candidates: Candidates<'_>,
    ) -> Result<Option<(Vec<Neighbor>, RoaringBitmap)>> {
        let Some(graph) = &self.graph else { return Ok(None) };
        let unlinked = (&graph.unlinked & candidates.ids) | (&self.multiple & candidates.ids);
        let zeros = self.zeros.intersection_len(candidates.ids);
        let linked = (candidates.ids.len() - unlinked.len() - zeros) as usize;
        if linked <= MAX_EXACT_VECTORS {
            return Ok(None);
        }
        // Half as much again for the excluded nodes, so that one search is usually enough.
        let excluded = graph.node_count() + graph.copy_count() - linked;
        let mut unfiltered = width + (3 * width * excluded).div_ceil(2 * linked);
        while unfiltered <= MAX_WIDTH && unfiltered * COMPARISONS_PER_WIDTH < linked {
            candidates.meter.spend(unfiltered * COMPARISONS_PER_WIDTH)?;
            let nodes = graph.search(query, unfiltered);
            let nodes = nodes.map_err(|error| invalid!("The vector graph failed: {error}"))?;
            let is_candidate =
                |id: &DocId| candidates.ids.contains(*id) && (candidates.visible)(*id);
            let (mut found, mut found_nodes) = (Vec::with_capacity(width), 0);
            for node in nodes {
                let before = found.len();
                found.extend(graph.documents_of(node).filter(is_candidate));
                found_nodes += usize::from(found.len() > before);
                if found_nodes == width {
                    candidates
                        .meter
                        .spend(found.len() * (1 + query.len() / DIMENSIONS_PER_WORK))?;
                    let neighbor = |id| Some(Neighbor { id, distance: self.distance(id, query)? });
                    let mut nearest: Vec<_> = found.into_iter().filter_map(neighbor).collect();
                    nearest.sort_by(|a, b| a.distance.total_cmp(&b.distance));
                    return Ok(Some((nearest, unlinked)));
                }
            }
            unfiltered *= 2;
        }
        Ok(None)
    }

    fn compare(
        &self,
        query: &[f32],
        candidates: Candidates<'_>,
        mut add: impl FnMut(Neighbor),
    ) -> Result<()> {
        for id in candidates.ids {
            let elements = self.vectors.get(id).len() / stored::words(&self.options) * query.len();
            candidates.meter.spend(1 + elements / DIMENSIONS_PER_WORK)?;
            if (candidates.visible)(id)
                && let Some(distance) = self.distance(id, query)
            {
                add(Neighbor { id, distance });
            }
        }
        Ok(())
    }
}
