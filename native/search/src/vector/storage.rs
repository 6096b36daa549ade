//! The nodes of one layer of a graph: their points and links.

use std::hint::black_box;
use std::io;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use super::codec::{PointFormat, Word};
use crate::blocks::{BlockReader, BlockWriter, ensure};

const WORDS_PER_CACHE_LINE: usize = 16;

/// Cache lines of a point that are requested ahead. The processor fetches the rest by itself.
const PREFETCHED_LINES: usize = 8;

/// The number of a node in its layer.
pub(super) type Node = u32;

pub(super) struct Storage {
    pub format: PointFormat,
    points: Vec<Word>,
    /// For each node, the number of its links and then space for them. Atomic only because the
    /// library changes links through a shared reference: the index's caller excludes readers.
    links: Vec<AtomicU32>,
    max_links: usize,
}

impl Storage {
    pub fn new(format: PointFormat, max_links: usize) -> Storage {
        Storage { format, points: Vec::new(), links: Vec::new(), max_links }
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

    /// Reads a word of each cache line of several points, so that their cache misses overlap.
    pub fn prefetch(&self, nodes: &[Node]) {
        let mut bits = 0;
        for node in nodes {
            let lines = self.point(*node).iter().step_by(WORDS_PER_CACHE_LINE);
            lines.take(PREFETCHED_LINES).for_each(|word| bits ^= word);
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
