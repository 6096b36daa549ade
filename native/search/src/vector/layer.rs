//! One layer of a graph. The crate `diskann` searches it, chooses links and prunes them; this file
//! connects that crate to [`Storage`].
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

use super::codec::{PointFormat, Word};
use super::storage::{Node, Storage};
use crate::schema::Metric;

pub(super) struct Layer(DiskANNIndex<Storage>);

impl Layer {
    /// An empty layer. A node may have a quarter more than `degree` links before they are pruned
    /// to that number, so that not every new link causes pruning.
    pub fn new(format: PointFormat, degree: usize, build_width: usize) -> ANNResult<Layer> {
        let max_links = Layer::max_links(degree);
        let pruning = match format.metric {
            Metric::InnerProduct => PruneKind::Occluding,
            Metric::Cosine | Metric::Euclidean => PruneKind::TriangleInequality,
        };
        let config =
            Builder::new(degree, MaxDegree::Value(max_links), build_width.max(degree), pruning)
                .build()?;
        Ok(Layer(DiskANNIndex::new(config, Storage::new(format, max_links), None)))
    }

    pub fn storage(&self) -> &Storage {
        &self.0.data_provider
    }

    pub fn storage_mut(&mut self) -> &mut Storage {
        &mut self.0.data_provider
    }

    pub fn max_links(degree: usize) -> usize {
        degree + degree / 4
    }

    /// Links the last node with its neighbors, which are searched for from `start`.
    pub fn link_last(&mut self, start: Node) -> ANNResult<()> {
        let node = self.storage().len() as Node - 1;
        complete(self.0.insert(&StartAt(start), &DefaultContext, &node, self.storage().point(node)))
    }

    /// About the `width` nearest nodes, nearest first.
    pub fn search(&self, query: &[Word], width: usize, start: Node) -> ANNResult<Vec<Node>> {
        let mut found: Vec<Neighbor<Node>> = Vec::with_capacity(width + 1);
        let (search, strategy) = (Knn::new_default(width)?, StartAt(start));
        let context = &DefaultContext;
        complete(self.0.search_with(search, &strategy, CopyIds, context, query, &mut found))?;
        Ok(found.iter().map(|neighbor| *neighbor.id()).collect())
    }
}

fn complete<T>(future: impl Future<Output = ANNResult<T>>) -> ANNResult<T> {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => Err(ANNError::message("an operation in memory did not complete")),
    }
}

impl DataProvider for Storage {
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

impl SetElement<&[Word]> for Storage {
    type SetError = Infallible;

    /// The point was pushed before it is linked.
    async fn set_element(
        &self,
        _: &DefaultContext,
        node: &Node,
        _: &[Word],
    ) -> Result<NoopGuard<Node>, Infallible> {
        Ok(NoopGuard::new(*node))
    }
}

/// The strategy of every operation, with the node at which its search begins.
#[derive(Clone, Copy)]
struct StartAt(Node);

impl<'a> SearchStrategy<'a, Storage, &'a [Word]> for StartAt {
    type SearchAccessorError = Infallible;
    type SearchAccessor = Walk<'a>;

    fn search_accessor(
        &'a self,
        storage: &'a Storage,
        _: &'a DefaultContext,
        query: &'a [Word],
    ) -> Result<Walk<'a>, Infallible> {
        Ok(Walk { storage, query, start: self.0, unvisited: Vec::new() })
    }
}

impl<'a> InsertStrategy<'a, Storage, &'a [Word]> for StartAt {
    type SearchAccessor = Walk<'a>;
    type SearchAccessorError = Infallible;
    type PruneStrategy = StartAt;

    fn insert_search_accessor(
        &'a self,
        storage: &'a Storage,
        context: &'a DefaultContext,
        point: &'a [Word],
    ) -> Result<Walk<'a>, Infallible> {
        self.search_accessor(storage, context, point)
    }

    fn prune_strategy(&self) -> StartAt {
        *self
    }
}

impl PruneStrategy<Storage> for StartAt {
    type PruneAccessor<'a> = &'a Storage;
    type PruneAccessorError = Infallible;

    fn prune_accessor<'a>(
        &'a self,
        storage: &'a Storage,
        _: &'a DefaultContext,
        _capacity: usize,
    ) -> Result<&'a Storage, Infallible> {
        Ok(storage)
    }
}

/// One search's access to the layer.
struct Walk<'a> {
    storage: &'a Storage,
    query: &'a [Word],
    start: Node,
    /// A buffer for the links of one step.
    unvisited: Vec<Node>,
}

impl Walk<'_> {
    fn distance(&self, node: Node) -> f32 {
        self.storage.format.distance(self.query, self.storage.point(node))
    }
}

impl HasId for Walk<'_> {
    type Id = Node;
}

impl SearchAccessor for Walk<'_> {
    async fn starting_points(&self) -> ANNResult<Vec<Node>> {
        Ok(vec![self.start])
    }

    async fn start_point_distances<F>(&mut self, mut found: F) -> ANNResult<()>
    where
        F: FnMut(Node, f32) + Send,
    {
        found(self.start, self.distance(self.start));
        Ok(())
    }

    async fn expand_beam<I, P, F>(&mut self, nodes: I, mut is_new: P, mut found: F) -> ANNResult<()>
    where
        I: Iterator<Item = Node> + Send,
        P: HybridPredicate<Node> + Send + Sync,
        F: FnMut(Node, f32) + Send,
    {
        self.unvisited.clear();
        for node in nodes {
            self.unvisited.extend(self.storage.links(node).filter(|link| is_new.eval_mut(link)));
        }
        self.storage.prefetch(&self.unvisited);
        self.unvisited.iter().for_each(|node| found(*node, self.distance(*node)));
        Ok(())
    }
}

impl HasId for Storage {
    type Id = Node;
}

impl PruneAccessor for &Storage {
    type Neighbors<'a>
        = &'a Storage
    where
        Self: 'a;
    type ElementRef<'a> = &'a [Word];
    type View<'a>
        = &'a Storage
    where
        Self: 'a;
    type Distance<'a>
        = PointFormat
    where
        Self: 'a;

    fn neighbors(&mut self) -> &Storage {
        self
    }

    async fn fill<I>(&mut self, _: I) -> ANNResult<(&Storage, PointFormat)>
    where
        I: ExactSizeIterator<Item = Node> + Clone + Send + Sync,
    {
        Ok((self, self.format))
    }
}

impl View<Node> for &Storage {
    type ElementRef<'a> = &'a [Word];
    type Element<'a>
        = &'a [Word]
    where
        Self: 'a;

    fn get(&self, node: Node) -> Option<&[Word]> {
        Some(self.point(node))
    }
}

impl DistanceFunction<&[Word], &[Word]> for PointFormat {
    fn evaluate_similarity(&self, a: &[Word], b: &[Word]) -> f32 {
        self.distance(a, b)
    }
}

impl NeighborAccessor for &Storage {
    async fn get_neighbors(
        &mut self,
        node: Node,
        links: &mut AdjacencyList<Node>,
    ) -> ANNResult<()> {
        links.overwrite_trusted(&self.links(node).collect::<Vec<_>>());
        Ok(())
    }
}

impl NeighborAccessorMut for &Storage {
    async fn set_neighbors(&mut self, node: Node, links: &[Node]) -> ANNResult<()> {
        check_fit(self.set_links(node, 0, links))
    }

    async fn append_vector(&mut self, node: Node, links: &[Node]) -> ANNResult<()> {
        check_fit(self.set_links(node, self.links(node).len(), links))
    }
}

fn check_fit(fits: bool) -> ANNResult<()> {
    if fits { Ok(()) } else { Err(ANNError::message("a node has too many links")) }
}
