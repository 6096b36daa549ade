//! The index of a VECTOR field.
//!
//! Adding a vector only stores it. With HNSW, maintenance links it into the graph later, and until
//! then queries compare it exactly. When a third of the nodes are dead, maintenance builds a second
//! graph beside the first and then switches to it, so recall does not decay with updates.

mod codec;
mod element;
mod graph;
mod search;
mod storage;
mod stored;

use std::io::{self, Read, Write};
use std::sync::Arc;

use ferric_vectors::{GraphError, MAX_EXACT_VECTORS};
use roaring::RoaringBitmap;

use crate::blocks::{BlockReader, BlockWriter, ensure};
use crate::layout::{Column, DocId, SHARED_BYTES};
use crate::limits::MAX_FIELD_VALUES;
use crate::schema::{GraphOptions, VectorOptions};
use codec::{Codec, point_format};
pub(crate) use element::{decode, prepare};
use graph::Graph;
pub(crate) use search::Candidates;
use stored::Stored;

/// The vectors whose mean is the center of a graph's quantization.
const CENTER_SAMPLE_VECTORS: usize = 500;

/// While a graph is rebuilt, one in this many steps goes to the graph that serves the queries.
const STEPS_PER_SERVING_STEP: u64 = 4;

/// The elements of a vector. They are finite.
pub(crate) type Vector = Arc<[f32]>;

pub(crate) struct VectorIndex {
    options: VectorOptions,
    /// Each document's vectors, end to end.
    vectors: Column<Stored>,
    vector_bytes: usize,
    /// The number of documents that belong in the graph.
    count: usize,
    /// The documents with several. They are not in the graph, and always compared exactly.
    multiple: RoaringBitmap,
    /// The documents whose one vector is zero, as placeholders are. It is about equally near to all
    /// others, so in the graph it would displace their links.
    zeros: RoaringBitmap,
    graph: Option<Box<Graph>>,
    /// The graph that will replace `graph`.
    successor: Option<Box<Graph>>,
    steps: u64,
    /// Why the graph was given up. All queries are then exact.
    graph_error: Option<String>,
}

impl VectorIndex {
    pub fn new(options: VectorOptions) -> VectorIndex {
        VectorIndex {
            options,
            vectors: Column::default(),
            vector_bytes: 0,
            count: 0,
            multiple: RoaringBitmap::new(),
            zeros: RoaringBitmap::new(),
            graph: None,
            successor: None,
            steps: 0,
            graph_error: None,
        }
    }

    pub fn graph_error(&self) -> Option<&str> {
        self.graph_error.as_deref()
    }

    pub fn memory_bytes(&self, slots: usize) -> usize {
        let graphs = self.graph.iter().chain(&self.successor);
        slots * Column::<Stored>::SLOT_BYTES
            + self.vector_bytes
            + graphs.map(|graph| graph.memory_bytes()).sum::<usize>()
    }

    /// Estimated bytes of the nodes that the graph lacks, also while there are too few for one.
    pub fn unlinked_bytes(&self) -> usize {
        let Some(options) = self.options.graph.filter(|_| self.graph_error.is_none()) else {
            return 0;
        };
        let format = point_format(self.options.metric, self.options.dimensions);
        let count = self.graph.as_ref().map_or(self.count, |graph| graph.unlinked.len() as usize);
        count * Graph::node_bytes(format, options)
    }

    pub fn set(&mut self, id: DocId, vector: &[f32]) {
        self.store(id, stored::encode(&self.options, vector));
    }

    fn store(&mut self, id: DocId, vector: Stored) {
        if *self.vectors.get(id) == vector {
            return;
        }
        self.remove(id);
        self.vector_bytes += SHARED_BYTES + size_of_val(&*vector);
        let is_single = vector.len() == stored::words(&self.options);
        let is_zero =
            is_single && stored::decode(&self.options, &vector).iter().all(|it| *it == 0.0);
        self.vectors.set(id, vector);
        if !is_single || is_zero {
            let outside = if is_single { &mut self.zeros } else { &mut self.multiple };
            outside.insert(id);
            return;
        }
        self.count += 1;
        for graph in self.graph.iter_mut().chain(&mut self.successor) {
            graph.unlinked.insert(id);
        }
    }

    pub fn remove(&mut self, id: DocId) {
        let old = self.vectors.take(id);
        if old.is_empty() {
            return;
        }
        self.vector_bytes -= SHARED_BYTES + size_of_val(&*old);
        if self.multiple.remove(id) || self.zeros.remove(id) {
            return;
        }
        self.count -= 1;
        self.graph.iter_mut().chain(&mut self.successor).for_each(|graph| graph.remove(id));
        // Half of the threshold, so that a count near it does not build the graph repeatedly.
        if self.count < MAX_EXACT_VECTORS / 2 {
            (self.graph, self.successor) = (None, None);
        }
    }

    pub fn erase_removed(&mut self) {
        for graph in self.graph.iter_mut().chain(&mut self.successor) {
            graph.has_erased_vectors |= graph.dead_count() > 0;
        }
    }

    /// The number of steps that maintenance has left.
    pub fn backlog(&self) -> u64 {
        let unlinked = |graph: &Graph| graph.unlinked.len();
        let rebuild = if self.needs_new_graph() { self.count as u64 } else { 0 };
        rebuild
            + self.graph.as_deref().map_or(0, unlinked)
            + self.successor.as_deref().map_or(0, unlinked)
    }

    pub fn needs_maintenance(&self) -> bool {
        self.successor.is_some() || self.backlog() > 0
    }

    fn needs_new_graph(&self) -> bool {
        match (&self.graph, &self.successor) {
            _ if self.options.graph.is_none() || self.graph_error.is_some() => false,
            (None, _) => self.count > MAX_EXACT_VECTORS,
            (Some(graph), None) => {
                graph.has_erased_vectors || 3 * graph.dead_count() > graph.node_count()
            }
            (Some(_), Some(_)) => false,
        }
    }

    pub fn maintain(&mut self, steps: usize, present: &RoaringBitmap) {
        for _ in 0..steps {
            if !self.needs_maintenance() {
                return;
            }
            if let Err(error) = self.step(present) {
                (self.graph, self.successor) = (None, None);
                self.graph_error = Some(error.to_string());
            }
        }
    }

    fn new_graph(&self, options: GraphOptions, present: &RoaringBitmap) -> Box<Graph> {
        let single = present - &self.multiple - &self.zeros;
        let ids = single.iter().step_by(1 + self.count / CENTER_SAMPLE_VECTORS);
        let sample: Vec<_> =
            ids.map(|id| stored::decode(&self.options, self.vectors.get(id))).collect();
        let codec = Codec::new(self.options.metric, self.options.dimensions, &sample);
        Box::new(Graph::new(codec, options, single))
    }

    fn step(&mut self, present: &RoaringBitmap) -> Result<(), GraphError> {
        if let Some(options) = self.options.graph.filter(|_| self.needs_new_graph()) {
            self.successor = Some(self.new_graph(options, present));
        }
        // The successor takes over as soon as it leaves no more vectors to exact comparison.
        let unlinked = self.graph.as_ref().map_or(u64::MAX, |graph| graph.unlinked.len());
        if let Some(successor) = self.successor.take_if(|next| next.unlinked.len() <= unlinked) {
            self.graph = Some(successor);
        }
        self.steps += 1;
        let serving_turn = unlinked > 0 && self.steps.is_multiple_of(STEPS_PER_SERVING_STEP);
        let successor = self.successor.as_mut().filter(|_| !serving_turn);
        let vector_of = |id| stored::decode(&self.options, self.vectors.get(id));
        successor.or(self.graph.as_mut()).map_or(Ok(()), |graph| graph.link_next(vector_of))
    }

    /// An unfinished successor is not saved. Maintenance begins it again after loading.
    pub fn save(&self, present: &RoaringBitmap, out: &mut BlockWriter<'_>) -> io::Result<()> {
        for vector in present.iter().map(|id| self.vectors.get(id)) {
            out.count(vector.len())?;
            out.write_all(bytemuck::cast_slice(vector))?;
        }
        let graph = self.graph.as_ref().filter(|graph| !graph.has_erased_vectors);
        out.count(graph.iter().len())?;
        graph.map_or(Ok(()), |graph| graph.save(out))
    }

    pub fn load(&mut self, present: &RoaringBitmap, input: &mut BlockReader<'_>) -> io::Result<()> {
        for id in present {
            self.store(id, load_vector(stored::words(&self.options), input)?);
        }
        if let (1, Some(options)) = (input.u32()?, self.options.graph) {
            let mut graph = self.new_graph(options, present);
            graph.load(input)?;
            self.graph = Some(graph);
        }
        Ok(())
    }
}

fn load_vector(words: usize, input: &mut BlockReader<'_>) -> io::Result<Stored> {
    let len = input.u32()? as usize;
    // A compressed vector of one dimension has two words.
    let is_valid = (1..=2 * MAX_FIELD_VALUES).contains(&len) && len.is_multiple_of(words);
    ensure(is_valid, "a vector has another length")?;
    let mut vector: Stored = std::iter::repeat_n(0, len).collect();
    input.read_exact(bytemuck::cast_slice_mut(Arc::make_mut(&mut vector)))?;
    Ok(vector)
}
