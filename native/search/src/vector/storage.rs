//! The nodes of one layer of a graph: their vectors and links.

use std::hint::black_box;
use std::io;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use super::{Metric, Vector};
use crate::blocks::{BlockReader, BlockWriter, ensure};

/// Elements of a vector in a cache line.
const ELEMENTS_PER_LINE: usize = 16;

/// Cache lines of a vector that are requested ahead. The processor fetches the rest by itself.
const PREFETCHED_LINES: usize = 2;

/// The number of a node in its layer.
pub(super) type Node = u32;

pub(super) struct Storage {
    pub metric: Metric,
    /// Those of live nodes are shared with the field's column.
    vectors: Vec<Vector>,
    /// For each node, the number of its links and then space for them. Atomic only because the
    /// library changes links through a shared reference: the index's caller excludes readers.
    links: Vec<AtomicU32>,
    max_links: usize,
}

impl Storage {
    pub fn new(metric: Metric, max_links: usize) -> Storage {
        Storage { metric, vectors: Vec::new(), links: Vec::new(), max_links }
    }

    pub fn len(&self) -> usize {
        self.vectors.len()
    }

    /// Excluding the vectors' elements.
    pub fn memory_bytes(&self) -> usize {
        self.vectors.capacity() * size_of::<Vector>() + self.links.capacity() * size_of::<Node>()
    }

    /// Adds a node without links.
    pub fn push(&mut self, vector: Vector) {
        self.vectors.push(vector);
        self.links.resize_with(self.len() * (1 + self.max_links), AtomicU32::default);
    }

    #[inline]
    pub fn vector(&self, node: Node) -> &[f32] {
        &self.vectors[node as usize]
    }

    /// Reads the beginning of several vectors, so that their cache misses overlap.
    pub fn prefetch(&self, nodes: &[Node]) {
        let mut bits = 0;
        for node in nodes {
            let lines = self.vector(*node).iter().step_by(ELEMENTS_PER_LINE);
            lines.take(PREFETCHED_LINES).for_each(|element| bits ^= element.to_bits());
        }
        black_box(bits);
    }

    fn slots(&self, node: Node) -> (&AtomicU32, &[AtomicU32]) {
        let slots = &self.links[node as usize * (1 + self.max_links)..][..1 + self.max_links];
        (&slots[0], &slots[1..])
    }

    pub fn links(&self, node: Node) -> impl ExactSizeIterator<Item = Node> {
        let (count, slots) = self.slots(node);
        slots[..count.load(Relaxed) as usize].iter().map(|link| link.load(Relaxed))
    }

    /// Keeps the first `kept` links of a node and adds others. Returns whether they fit.
    pub fn set_links(&self, node: Node, kept: usize, added: &[Node]) -> bool {
        let (count, slots) = self.slots(node);
        let Some(slots) = slots.get(kept..kept + added.len()) else { return false };
        slots.iter().zip(added).for_each(|(slot, link)| slot.store(*link, Relaxed));
        count.store((kept + added.len()) as u32, Relaxed);
        true
    }

    pub fn save_links(&self, out: &mut BlockWriter<'_>) -> io::Result<()> {
        (0..self.len() as Node).try_for_each(|node| {
            out.count(self.links(node).len())?;
            self.links(node).try_for_each(|link| out.u32(link))
        })
    }

    /// Reads the links of the nodes that have been pushed.
    pub fn load_links(&self, input: &mut BlockReader<'_>) -> io::Result<()> {
        (0..self.len() as Node).try_for_each(|node| {
            let links = input.list(BlockReader::u32)?;
            let in_range = links.iter().all(|link| (*link as usize) < self.len());
            ensure(in_range && self.set_links(node, 0, &links), "invalid links")
        })
    }
}
