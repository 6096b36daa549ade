//! One layer of a graph. The crate `diskann` searches it, chooses links and prunes them; this file
//! connects that crate to the caller's [`Nodes`].
//!
//! The crate's interface is asynchronous, for graphs on disk. Nothing here waits, so each of its
//! futures completes when it is first polled, and no runtime is needed.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use diskann::error::Infallible;
use diskann::graph::config::{Builder, MaxDegree, PruneKind};
use diskann::graph::glue::{
    CopyIds, HybridPredicate, InsertStrategy, PruneAccessor, PruneStrategy, SearchAccessor,
    SearchStrategy,
};
use diskann::graph::search::Knn;
use diskann::graph::workingset::View;
use diskann::graph::{AdjacencyList, DiskANNIndex};
use diskann::neighbor::Neighbor;
use diskann::provider::{
    DataProvider, DefaultContext, HasId, NeighborAccessor, NeighborAccessorMut, NoopGuard,
    SetElement,
};
use diskann::{ANNError, ANNResult};
use diskann_vector::DistanceFunction;

use crate::visited::Visited;
use crate::{Metric, PointFormat, Word};

/// Up to this many vectors, exact search is about as fast as a graph.
pub const MAX_EXACT_VECTORS: usize = 1000;

/// Roughly how many exact comparisons cost as much as one unit of a search's width.
pub const COMPARISONS_PER_WIDTH: usize = 16;

/// A search cannot be interrupted, so a wider one should be replaced by exact comparison.
pub const MAX_WIDTH: usize = 8192;

/// The library reserves memory for the product of a search's width and the degree. This bounds it
/// for [`Layer::link`], but not below the usual width.
const MAX_LINKING_CELLS: usize = 1 << 20;
const USUAL_LINKING_WIDTH: usize = 200;
/// For a search, the degree is only that hint.
const MAX_SEARCH_DEGREE: usize = 32;

/// The width of a search on the upper layers.
const DESCENT_WIDTH: usize = 4;

/// The number of a node in its layer.
pub type Node = u32;

/// Why an operation has failed. The links may be partly changed.
pub type GraphError = ANNError;

/// A node may have a quarter more than `degree` links before they are pruned to that number, so
/// that not every new link causes pruning.
pub fn max_links(degree: usize) -> usize {
    degree + degree / 4
}

/// The points and links of a layer.
pub trait Nodes {
    /// `None` if the layer has no such node any more. Links to it are then ignored.
    fn point(&self, node: Node) -> Option<&[Word]>;

    /// Whether [`Nodes::point`] has the node. It should not read the point.
    fn contains(&self, node: Node) -> bool;

    /// Requests the points of these nodes from memory, so that their cache misses overlap.
    fn prefetch(&self, nodes: &[Node]);

    /// Appends the links of a node to `out`.
    fn links(&self, node: Node, out: &mut Vec<Node>);

    /// Replaces the links of a node. Returns false if they do not fit.
    fn set_links(&self, node: Node, links: &[Node]) -> bool;

    /// Called for each node that a search compares, once.
    fn compared(&self, _node: Node, _distance: f32) {}
}

/// The operations on a layer.
#[derive(Clone, Copy)]
pub struct Layer<'n> {
    /// Its contents.
    pub nodes: &'n dyn Nodes,
    /// The format of its points.
    pub format: PointFormat,
    /// The links that pruning leaves a node.
    pub degree: usize,
    /// At least the number of its nodes. No operation reserves memory for more.
    pub len: usize,
}

impl Layer<'_> {
    /// About the `width` nearest nodes, nearest first.
    ///
    /// # Errors
    /// The width or the degree is zero, or `start` is no node.
    pub fn search(self, query: &[Word], width: usize, start: Node) -> ANNResult<Vec<Node>> {
        let mut found: Vec<Neighbor<Node>> = Vec::with_capacity(width + 1);
        let (search, strategy) = (Knn::new_default(width)?, Route { start, skipped: None, width });
        let context = &DefaultContext;
        Layer { degree: self.degree.min(MAX_SEARCH_DEGREE), ..self }.with_index(
            width,
            |index| {
                complete(index.search_with(search, &strategy, CopyIds, context, query, &mut found))
            },
        )?;
        Ok(found.iter().map(|neighbor| *neighbor.id()).collect())
    }

    /// The node near `query` from which to search the layer below.
    ///
    /// # Errors
    /// As for [`Layer::search`].
    pub fn descend(self, query: &[Word], start: Node) -> ANNResult<Node> {
        Ok(self.search(query, DESCENT_WIDTH, start)?.first().copied().unwrap_or(start))
    }

    /// Links a node with its neighbors, which a search of this `width` finds from another node.
    ///
    /// # Errors
    /// As for [`Layer::search`], or links do not fit.
    pub fn link(self, node: Node, width: usize, start: Node) -> ANNResult<()> {
        let point = self.nodes.point(node).ok_or_else(no_node)?;
        let degree = self.degree.min(self.len).max(1);
        let max_width = (MAX_LINKING_CELLS / degree).max(USUAL_LINKING_WIDTH).min(self.len);
        let width = width.max(degree).min(max_width);
        // Links to an earlier node with this number may lead to it already.
        let strategy = Route { start, skipped: Some(node), width };
        Layer { degree, ..self }.with_index(width, |index| {
            complete(index.insert(&strategy, &DefaultContext, &node, point))
        })
    }

    /// Replaces `out` by those links of a node that lead to a node.
    pub fn valid_links(self, node: Node, out: &mut Vec<Node>) {
        out.clear();
        self.nodes.links(node, out);
        out.retain(|link| self.nodes.contains(*link));
    }

    /// `operation` must not let the index, or anything borrowed from it, reach another thread.
    fn with_index<R: 'static>(
        self,
        width: usize,
        operation: impl FnOnce(&DiskANNIndex<Provider>) -> ANNResult<R>,
    ) -> ANNResult<R> {
        let pruning = match self.format.metric {
            Metric::InnerProduct => PruneKind::Occluding,
            Metric::Cosine | Metric::Euclidean => PruneKind::TriangleInequality,
        };
        let max_degree = MaxDegree::Value(max_links(self.degree));
        let config = Builder::new(self.degree, max_degree, width, pruning).build()?;
        // SAFETY: only the lifetime changes. The library requires a provider without one. The
        // index is dropped before this function returns, and both operations return only numbers.
        let layer = unsafe { std::mem::transmute::<Layer<'_>, Layer<'static>>(self) };
        operation(&DiskANNIndex::new(config, Provider(layer), None))
    }
}

fn no_node() -> ANNError {
    ANNError::message("a node does not exist")
}

fn complete<T>(future: impl Future<Output = ANNResult<T>>) -> ANNResult<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => Err(ANNError::message("an operation in memory did not complete")),
    }
}

/// A layer during one operation.
struct Provider(Layer<'static>);

// SAFETY: it never leaves its thread. The library's `insert` and `search_with` spawn nothing, and
// `complete` polls them where they were made.
unsafe impl Send for Provider {}
// SAFETY: as for `Send`.
unsafe impl Sync for Provider {}

impl DataProvider for Provider {
    type Context = DefaultContext;
    type InternalId = Node;
    type ExternalId = Node;
    type Error = Infallible;
    type Guard = NoopGuard<Node>;

    fn to_internal_id(&self, _: &DefaultContext, node: &Node) -> Result<Node, Infallible> {
        Ok(*node)
    }

    fn to_external_id(&self, _: &DefaultContext, node: Node) -> Result<Node, Infallible> {
        Ok(node)
    }
}

impl SetElement<&[Word]> for Provider {
    type SetError = Infallible;

    /// The caller has stored the point already.
    async fn set_element(
        &self,
        _: &DefaultContext,
        node: &Node,
        _: &[Word],
    ) -> Result<NoopGuard<Node>, Infallible> {
        Ok(NoopGuard::new(*node))
    }
}

/// The strategy of every operation: where its search begins, and a node that it must not find.
#[derive(Clone, Copy)]
struct Route {
    start: Node,
    skipped: Option<Node>,
    width: usize,
}

impl<'a> SearchStrategy<'a, Provider, &'a [Word]> for Route {
    type SearchAccessorError = Infallible;
    type SearchAccessor = Walk<'a>;

    fn search_accessor(
        &'a self,
        provider: &'a Provider,
        _: &'a DefaultContext,
        query: &'a [Word],
    ) -> Result<Walk<'a>, Infallible> {
        let mut visited = Visited::new(provider.0.len, self.width);
        visited.insert(self.start);
        visited.insert(self.skipped.unwrap_or(self.start));
        Ok(Walk { provider, query, route: *self, visited, unvisited: Vec::with_capacity(64) })
    }
}

impl<'a> InsertStrategy<'a, Provider, &'a [Word]> for Route {
    type SearchAccessor = Walk<'a>;
    type SearchAccessorError = Infallible;
    type PruneStrategy = Route;

    fn insert_search_accessor(
        &'a self,
        provider: &'a Provider,
        context: &'a DefaultContext,
        point: &'a [Word],
    ) -> Result<Walk<'a>, Infallible> {
        self.search_accessor(provider, context, point)
    }

    fn prune_strategy(&self) -> Route {
        *self
    }
}

impl PruneStrategy<Provider> for Route {
    type PruneAccessor<'a> = &'a Provider;
    type PruneAccessorError = Infallible;

    fn prune_accessor<'a>(
        &'a self,
        provider: &'a Provider,
        _: &'a DefaultContext,
        _capacity: usize,
    ) -> Result<&'a Provider, Infallible> {
        Ok(provider)
    }
}

/// One search's access to the layer.
struct Walk<'a> {
    provider: &'a Provider,
    query: &'a [Word],
    route: Route,
    visited: Visited,
    /// A buffer for the links of one step.
    unvisited: Vec<Node>,
}

impl Walk<'_> {
    fn compare(&self, node: Node, point: &[Word]) -> f32 {
        let distance = self.provider.0.format.distance(self.query, point);
        self.provider.0.nodes.compared(node, distance);
        distance
    }
}

impl HasId for Walk<'_> {
    type Id = Node;
}

impl SearchAccessor for Walk<'_> {
    async fn starting_points(&self) -> ANNResult<Vec<Node>> {
        Ok(vec![self.route.start])
    }

    async fn start_point_distances<F>(&mut self, mut found: F) -> ANNResult<()>
    where
        F: FnMut(Node, f32) + Send,
    {
        let start = self.route.start;
        found(start, self.compare(start, self.provider.0.nodes.point(start).ok_or_else(no_node)?));
        Ok(())
    }

    async fn expand_beam<I, P, F>(&mut self, nodes: I, mut is_new: P, mut found: F) -> ANNResult<()>
    where
        I: Iterator<Item = Node> + Send,
        P: HybridPredicate<Node> + Send + Sync,
        F: FnMut(Node, f32) + Send,
    {
        let layer = self.provider.0.nodes;
        self.unvisited.clear();
        nodes.for_each(|node| layer.links(node, &mut self.unvisited));
        let skipped = self.route.skipped;
        self.visited
            .keep_new(&mut self.unvisited, |it| Some(it) != skipped && is_new.eval_mut(&it));
        layer.prefetch(&self.unvisited);
        for node in &self.unvisited {
            if let Some(point) = layer.point(*node) {
                found(*node, self.compare(*node, point));
            }
        }
        Ok(())
    }
}

impl HasId for Provider {
    type Id = Node;
}

impl PruneAccessor for &Provider {
    type Neighbors<'a>
        = &'a Provider
    where
        Self: 'a;
    type ElementRef<'a> = &'a [Word];
    type View<'a>
        = &'a Provider
    where
        Self: 'a;
    type Distance<'a>
        = PointFormat
    where
        Self: 'a;

    fn neighbors(&mut self) -> &Provider {
        self
    }

    async fn fill<I>(&mut self, _: I) -> ANNResult<(&Provider, PointFormat)>
    where
        I: ExactSizeIterator<Item = Node> + Clone + Send + Sync,
    {
        Ok((self, self.0.format))
    }
}

impl View<Node> for &Provider {
    type ElementRef<'a> = &'a [Word];
    type Element<'a>
        = &'a [Word]
    where
        Self: 'a;

    fn get(&self, node: Node) -> Option<&[Word]> {
        self.0.nodes.point(node)
    }
}

impl DistanceFunction<&[Word], &[Word]> for PointFormat {
    fn evaluate_similarity(&self, a: &[Word], b: &[Word]) -> f32 {
        self.distance(a, b)
    }
}

impl Provider {
    fn links(&self, node: Node) -> Vec<Node> {
        let mut links = Vec::with_capacity(max_links(self.0.degree) + 1);
        self.0.valid_links(node, &mut links);
        links
    }

    fn set_links(&self, node: Node, links: &[Node]) -> ANNResult<()> {
        let fits = self.0.nodes.set_links(node, links);
        if fits { Ok(()) } else { Err(ANNError::message("a node has too many links")) }
    }
}

impl NeighborAccessor for &Provider {
    async fn get_neighbors(
        &mut self,
        node: Node,
        links: &mut AdjacencyList<Node>,
    ) -> ANNResult<()> {
        links.overwrite_trusted(&self.links(node));
        Ok(())
    }
}

impl NeighborAccessorMut for &Provider {
    async fn set_neighbors(&mut self, node: Node, links: &[Node]) -> ANNResult<()> {
        self.set_links(node, links)
    }

    async fn append_vector(&mut self, node: Node, added: &[Node]) -> ANNResult<()> {
        let mut links = self.links(node);
        links.extend_from_slice(added);
        self.set_links(node, &links)
    }
}
