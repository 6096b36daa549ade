//! A [graph](ferric_vectors) over some of a field's vectors.
//!
//! Nodes are only appended. The node of a removed or replaced vector is *dead*: searches pass
//! through it, but do not return it. [`super::VectorIndex`] replaces a graph with many dead nodes.
//!
//! Equal vectors share a node. As nodes of their own, they would fill each other's links, and a
//! search that reached them could not leave.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};

use ferric_vectors::{GraphError, Node, PointFormat, Word, max_links};
use roaring::RoaringBitmap;
use xxhash_rust::xxh3::xxh3_64;

use super::codec::Codec;
use super::storage::Storage;
use crate::blocks::{BlockReader, BlockWriter, ensure};
use crate::layout::{ALLOCATION_BYTES, Column, DocId};
use crate::schema::GraphOptions;

/// The document of a dead node.
const DEAD: DocId = DocId::MAX;

/// The width of the search for a node that a new vector can share.
const SHARING_WIDTH: usize = 12;

/// Estimated bytes of a node's set of copies, and of each document in it.
const COPIES_BYTES: usize = 2 * ALLOCATION_BYTES + 128;
const COPY_BYTES: usize = 3;

pub(super) struct Graph {
    codec: Codec,
    options: GraphOptions,
    /// From the lowest. None is empty.
    layers: Vec<Storage>,
    /// By node of the lowest layer.
    documents: Vec<DocId>,
    /// The further documents of the nodes that have several.
    copies: BTreeMap<Node, RoaringBitmap>,
    copy_count: usize,
    node_of: Column<Option<Node>>,
    dead_count: usize,
    /// The documents whose vectors have no node yet.
    pub unlinked: RoaringBitmap,
    /// Its dead nodes have vectors that must not be saved any more, so it has to be replaced.
    pub has_erased_vectors: bool,
}

impl Graph {
    /// A graph without nodes, into which `unlinked` are to be linked.
    pub fn new(codec: Codec, options: GraphOptions, unlinked: RoaringBitmap) -> Graph {
        Graph {
            codec,
            options,
            layers: Vec::new(),
            documents: Vec::new(),
            copies: BTreeMap::new(),
            copy_count: 0,
            node_of: Column::default(),
            dead_count: 0,
            unlinked,
            has_erased_vectors: false,
        }
    }

    /// Nodes, including dead ones.
    pub fn node_count(&self) -> usize {
        self.documents.len()
    }

    /// The documents that share the node of another.
    pub fn copy_count(&self) -> usize {
        self.copy_count
    }

    pub fn dead_count(&self) -> usize {
        self.dead_count
    }

    pub fn memory_bytes(&self) -> usize {
        self.layers.iter().map(Storage::memory_bytes).sum::<usize>()
            + self.node_count() * (Column::<DocId>::SLOT_BYTES + Column::<Option<Node>>::SLOT_BYTES)
            + self.copies.len() * COPIES_BYTES
            + self.copy_count * (COPY_BYTES + Column::<Option<Node>>::SLOT_BYTES)
    }

    /// What a node adds to [`Graph::memory_bytes`] on average.
    pub fn node_bytes(format: PointFormat, GraphOptions { degree, .. }: GraphOptions) -> usize {
        let in_layer = |degree| (format.words() + 1 + max_links(degree)) * size_of::<Word>();
        in_layer(2 * degree)
            + in_layer(degree) / (degree - 1)
            + Column::<DocId>::SLOT_BYTES
            + Column::<Option<Node>>::SLOT_BYTES
    }

    pub fn remove(&mut self, id: DocId) {
        self.unlinked.remove(id);
        let Some(node) = self.node_of.take(id) else { return };
        let first = &mut self.documents[node as usize];
        let Some(copies) = self.copies.get_mut(&node) else {
            *first = DEAD;
            self.dead_count += 1;
            return;
        };
        if !copies.remove(id) {
            *first = copies.min().unwrap_or(DEAD);
            copies.remove(*first);
        }
        self.copy_count -= 1;
        if copies.is_empty() {
            self.copies.remove(&node);
        }
    }

    /// Gives a document a node that exists, and may be dead.
    fn share(&mut self, node: Node, id: DocId) {
        self.node_of.set(id, Some(node));
        if self.documents[node as usize] == DEAD {
            self.documents[node as usize] = id;
            self.dead_count -= 1;
        } else {
            self.copies.entry(node).or_default().insert(id);
            self.copy_count += 1;
        }
    }

    /// Links one of the unlinked vectors, if there is any. After an error the graph is unusable.
    pub fn link_next<'v>(
        &mut self,
        vector_of: impl Fn(DocId) -> Cow<'v, [f32]>,
    ) -> Result<(), GraphError> {
        let Some(id) = self.unlinked.min() else { return Ok(()) };
        self.unlinked.remove(id);
        let point = self.codec.encode(&vector_of(id));
        let starts = self.starts(&point)?;
        if let Some((lowest, start)) = self.layers.first().zip(starts.first()) {
            let is_equal = |node: &Node| self.codec.format.coincide(&point, lowest.point(*node));
            let near = lowest.layer().search(&point, SHARING_WIDTH, *start)?;
            if let Some(node) = near.into_iter().chain([*start]).find(is_equal) {
                self.share(node, id);
                return Ok(());
            }
        }
        let height = self.append(id, &point);
        // A layer that the node has just begun has no start, and nothing to link to.
        self.layers[..height].iter().zip(starts).try_for_each(|(storage, start)| {
            storage.layer().link(storage.len() as Node - 1, self.options.ef_construction, start)
        })
    }

    /// About the `width` nearest nodes, nearest first.
    pub fn search(&self, query: &[f32], width: usize) -> Result<Vec<Node>, GraphError> {
        let query = &self.codec.encode(query);
        let Some(start) = self.starts(query)?.first().copied() else { return Ok(Vec::new()) };
        self.layers[0].layer().search(query, width, start)
    }

    pub fn documents_of(&self, node: Node) -> impl Iterator<Item = DocId> {
        let first = Some(self.documents[node as usize]).filter(|id| *id != DEAD);
        first.into_iter().chain(self.copies.get(&node).into_iter().flatten())
    }

    /// For each layer, a node near `point`.
    fn starts(&self, point: &[Word]) -> Result<Vec<Node>, GraphError> {
        let mut starts = vec![0; self.layers.len()];
        for (level, storage) in self.layers.iter().enumerate().skip(1).rev() {
            starts[level - 1] = self.node_below(storage.layer().descend(point, starts[level])?);
        }
        Ok(starts)
    }

    /// Node `n` of a layer is one of the `n`th `M` nodes of the layer below. Which one varies, so
    /// that a period in the order of the vectors does not keep some kinds off the upper layers. It
    /// is never the first, or the first node would be in infinitely many layers.
    fn node_below(&self, node: Node) -> Node {
        let degree = self.options.degree as u64;
        (u64::from(node) * degree + 1 + xxh3_64(&node.to_le_bytes()) % (degree - 1)) as Node
    }

    /// Adds a node without links. Returns the number of layers that it is in.
    fn append(&mut self, id: DocId, point: &[Word]) -> usize {
        let degree = self.options.degree;
        match id {
            DEAD => self.dead_count += 1,
            _ => self.node_of.set(id, Some(self.node_count() as Node)),
        }
        self.documents.push(id);
        let mut level = 0;
        loop {
            if level == self.layers.len() {
                let degree = if level == 0 { 2 * degree } else { degree };
                self.layers.push(Storage::new(self.codec.format, degree));
            }
            let storage = &mut self.layers[level];
            let node = storage.len() as Node;
            storage.push(point);
            level += 1;
            if self.node_below(node / degree as Node) != node {
                return level;
            }
        }
    }

    pub fn save(&self, out: &mut BlockWriter<'_>) -> io::Result<()> {
        self.codec.save(out)?;
        out.count(self.node_count())?;
        for (node, id) in (0..).zip(&self.documents) {
            out.u32(*id)?;
            out.write_all(bytemuck::cast_slice(self.layers[0].point(node)))?;
        }
        self.layers.iter().try_for_each(|layer| layer.save_links(out))?;
        out.count(self.copy_count)?;
        self.copies.iter().try_for_each(|(node, ids)| {
            ids.iter().try_for_each(|id| out.u32(*node).and_then(|()| out.u32(id)))
        })
    }

    /// Fills a graph without nodes.
    pub fn load(&mut self, input: &mut BlockReader<'_>) -> io::Result<()> {
        self.codec.load(input)?;
        let mut point = vec![0; self.codec.format.words()];
        for _ in 0..input.u32()? {
            let id = input.u32()?;
            ensure(id == DEAD || self.unlinked.remove(id), "a node has no vector")?;
            input.read_exact(bytemuck::cast_slice_mut(&mut point))?;
            self.append(id, &point);
        }
        self.layers.iter().try_for_each(|layer| layer.load_links(input))?;
        for _ in 0..input.u32()? {
            let (node, id) = (input.u32()?, input.u32()?);
            let is_valid = (node as usize) < self.node_count() && self.unlinked.remove(id);
            ensure(is_valid, "a copy has no node or no vector")?;
            self.share(node, id);
        }
        Ok(())
    }
}
