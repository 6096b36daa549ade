//! The nodes of one layer of a graph: their points and links.

use std::hint::black_box;
use std::io;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use ferric_vectors::{Layer, Node, Nodes, PointFormat, Word, max_links};

use crate::blocks::{BlockReader, BlockWriter, ensure};

const WORDS_PER_CACHE_LINE: usize = 16;

/// Cache lines of a point that are requested ahead. The processor fetches the rest by itself.
const PREFETCHED_LINES: usize = 8;

pub(super) struct Storage {
    format: PointFormat,
    degree: usize,
    points: Vec<Word>,
    /// For each node, the number of its links and then space for them. Atomic only because the
    /// library changes links through a shared reference: the index's caller excludes readers.
    links: Vec<AtomicU32>,
    max_links: usize,
}

impl Storage {
    pub fn new(format: PointFormat, degree: usize) -> Storage {
        let max_links = max_links(degree);
        Storage { format, degree, points: Vec::new(), links: Vec::new(), max_links }
    }

    pub fn layer(&self) -> Layer<'_> {
        Layer { nodes: self, format: self.format, degree: self.degree, len: self.len() }
    }

    pub fn len(&self) -> usize {
        self.points.len() / self.format.words()
    }

    /// Spare capacity does not count: the pages of a large allocation are mapped when written.
    pub fn memory_bytes(&self) -> usize {
        size_of_val(&self.points[..]) + size_of_val(&self.links[..])
    }

    /// Adds a node without links.
    pub fn push(&mut self, point: &[Word]) {
        self.points.extend_from_slice(point);
        self.links.resize_with(self.len() * (1 + self.max_links), AtomicU32::default);
    }

    #[inline]
    pub fn point(&self, node: Node) -> &[Word] {
        &self.points[node as usize * self.format.words()..][..self.format.words()]
    }

    fn slots(&self, node: Node) -> (&AtomicU32, &[AtomicU32]) {
        let slots = &self.links[node as usize * (1 + self.max_links)..][..1 + self.max_links];
        (&slots[0], &slots[1..])
    }

    pub fn links(&self, node: Node) -> impl ExactSizeIterator<Item = Node> {
        let (count, slots) = self.slots(node);
        slots[..count.load(Relaxed) as usize].iter().map(|link| link.load(Relaxed))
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
            ensure(in_range && self.set_links(node, &links), "invalid links")
        })
    }
}

impl Nodes for Storage {
    fn point(&self, node: Node) -> Option<&[Word]> {
        Some(self.point(node))
    }

    fn contains(&self, _: Node) -> bool {
        true
    }

    fn prefetch(&self, nodes: &[Node]) {
        let mut bits = 0;
        for node in nodes {
            let lines = self.point(*node).iter().step_by(WORDS_PER_CACHE_LINE);
            lines.take(PREFETCHED_LINES).for_each(|word| bits ^= word);
        }
        black_box(bits);
    }

    fn links(&self, node: Node, out: &mut Vec<Node>) {
        out.extend(self.links(node));
    }

    fn set_links(&self, node: Node, links: &[Node]) -> bool {
        let (count, slots) = self.slots(node);
        let Some(slots) = slots.get(..links.len()) else { return false };
        slots.iter().zip(links).for_each(|(slot, link)| slot.store(*link, Relaxed));
        count.store(links.len() as u32, Relaxed);
        true
    }
}
