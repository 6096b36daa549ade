//! The chunks of a list, in order.
//!
//! Chunks are grouped in blocks, so a position is found by skipping blocks and then chunks: a list
//! of a million short elements has a few thousand chunks in a few dozen blocks. Blocks and chunks
//! are shared with frozen copies until they change, and copying the directory copies only the block
//! references. A slice of a page counts as a chunk whose elements are stored elsewhere.

use std::collections::VecDeque;
use std::sync::Arc;

use super::End;
use super::chunk::{CHUNK_BYTES, Chunk};
use super::slice::Slice;
use crate::page::WORD;

/// Maximum number of chunks in a block.
const MAX_BLOCK: usize = 128;

/// Size in bytes below which a chunk is joined with a neighbour, if the result fits.
const MIN_CHUNK_BYTES: usize = CHUNK_BYTES / 4;

/// Maximum size in bytes of a joined chunk. It leaves slack, or the next insertion would split the
/// chunk again.
const MAX_JOINED_BYTES: usize = CHUNK_BYTES * 3 / 4;

/// Memory overhead of a chunk, in bytes: its structure with the reference counts, its slot in the
/// block, and allocator overhead for three allocations.
const CHUNK_OVERHEAD: usize = size_of::<Chunk>() + 2 * size_of::<usize>() + size_of::<Node>() + 48;

/// A chunk, and the number of its elements: kept here so that counting does not visit the chunks.
#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) content: Content,
    pub(super) len: usize,
}

/// Where the elements of a node are.
#[derive(Clone, Debug)]
pub(super) enum Content {
    Chunk(Arc<Chunk>),
    Slice(Slice),
}

impl Node {
    fn new(chunk: Chunk) -> Node {
        Node { len: chunk.len(), content: Content::Chunk(Arc::new(chunk)) }
    }

    fn of_slice(slice: Slice, len: usize) -> Node {
        Node { len, content: Content::Slice(slice) }
    }

    #[inline]
    pub(super) fn chunk(&self) -> Option<&Chunk> {
        match &self.content {
            Content::Chunk(chunk) => Some(chunk),
            Content::Slice(_) => None,
        }
    }

    pub(super) fn slice(&self) -> Option<Slice> {
        match self.content {
            Content::Chunk(_) => None,
            Content::Slice(slice) => Some(slice),
        }
    }

    /// Bytes that its elements take, or would take, in a page.
    pub(super) fn bytes(&self) -> usize {
        match &self.content {
            Content::Chunk(chunk) => chunk.data_len() + chunk.len() * WORD,
            Content::Slice(slice) => slice.bytes as usize,
        }
    }
}

/// Consecutive chunks.
#[derive(Clone, Debug, Default)]
pub(super) struct Block {
    nodes: Vec<Node>,
}

impl Block {
    /// The chunk at `node`, if there is one and it is resident.
    pub(super) fn chunk(&self, node: usize) -> Option<&Chunk> {
        self.nodes.get(node)?.chunk()
    }

    pub(super) fn node(&self, node: usize) -> Option<&Node> {
        self.nodes.get(node)
    }

    /// Number of chunks.
    pub(super) fn len(&self) -> usize {
        self.nodes.len()
    }
}

/// A block, and the number of its elements.
#[derive(Clone, Debug, Default)]
struct Group {
    block: Arc<Block>,
    len: usize,
}

impl Group {
    fn of(nodes: Vec<Node>) -> Group {
        Group { len: nodes.iter().map(|node| node.len).sum(), block: Arc::new(Block { nodes }) }
    }

    fn is_full(&self) -> bool {
        self.block.len() >= MAX_BLOCK
    }
}

/// The position of an element in the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ElementPosition {
    /// Index of the block.
    pub(super) block: usize,
    /// Index of the chunk in the block.
    pub(super) node: usize,
    /// Index of the element in the chunk.
    pub(super) at: usize,
}

/// All chunks. None of them is empty.
#[derive(Clone, Debug, Default)]
pub(super) struct Directory {
    groups: VecDeque<Group>,
    totals: Totals,
}

/// Sums over all nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Totals {
    len: usize,
    /// Resident chunks, and the bytes of their elements.
    chunks: usize,
    data: usize,
    /// Slices, their elements and their bytes.
    slices: usize,
    paged_len: usize,
    paged_bytes: u64,
}

impl Totals {
    fn add(&mut self, node: &Node) {
        self.len += node.len;
        match &node.content {
            Content::Chunk(chunk) => {
                self.chunks += 1;
                self.data += chunk.data_len();
            }
            Content::Slice(slice) => {
                self.slices += 1;
                self.paged_len += node.len;
                self.paged_bytes += u64::from(slice.bytes);
            }
        }
    }

    fn remove(&mut self, node: &Node) {
        self.len -= node.len;
        match &node.content {
            Content::Chunk(chunk) => {
                self.chunks -= 1;
                self.data -= chunk.data_len();
            }
            Content::Slice(slice) => {
                self.slices -= 1;
                self.paged_len -= node.len;
                self.paged_bytes -= u64::from(slice.bytes);
            }
        }
    }
}

impl Directory {
    /// Number of elements.
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.totals.len
    }

    /// Number of elements that are not in pages.
    pub(super) fn resident_len(&self) -> usize {
        self.totals.len - self.totals.paged_len
    }

    /// Bytes of the resident elements.
    pub(super) fn data_len(&self) -> usize {
        self.totals.data
    }

    /// Bytes that the resident elements would take in pages.
    pub(super) fn resident_bytes(&self) -> usize {
        self.totals.data + self.resident_len() * WORD
    }

    /// Number of slices of pages.
    #[inline]
    pub(super) fn slices(&self) -> usize {
        self.totals.slices
    }

    /// Approximate size of the slices.
    pub(super) fn paged_bytes(&self) -> u64 {
        self.totals.paged_bytes
    }

    /// Memory that the list takes, in bytes, ignoring the chunks' spare capacity.
    pub(super) fn heap_bytes(&self) -> usize {
        let Totals { data, chunks, slices, .. } = self.totals;
        let nodes = chunks * CHUNK_OVERHEAD + slices * size_of::<Node>();
        data + self.resident_len() * size_of::<u16>() + nodes
    }

    /// The blocks as they are now.
    pub(super) fn blocks(&self) -> Vec<Arc<Block>> {
        self.groups.iter().map(|group| Arc::clone(&group.block)).collect()
    }

    /// The block at `number`, if there is one.
    pub(super) fn block(&self, number: usize) -> Option<&Block> {
        self.groups.get(number).map(|group| &*group.block)
    }

    /// A node, which must exist.
    #[inline]
    fn node(&self, block: usize, node: usize) -> &Node {
        &self.groups[block].block.nodes[node]
    }

    /// Whether a node is a resident chunk to which an element of `len` bytes may be added.
    #[inline]
    fn takes(&self, block: usize, node: usize, len: usize) -> bool {
        self.node(block, node).chunk().is_some_and(|chunk| chunk.has_space(len))
    }

    /// All nodes, beginning at an end.
    pub(super) fn nodes(&self, from: End) -> Nodes<'_> {
        let place = self.locate(if from == End::Left { 0 } else { self.len().wrapping_sub(1) });
        Nodes { directory: self, next: place.map(|place| (place.block, place.node)), from }
    }

    /// The nodes starting at `place`, moving away from the end `from`.
    pub(super) fn nodes_from(&self, place: ElementPosition, from: End) -> Nodes<'_> {
        Nodes { directory: self, next: Some((place.block, place.node)), from }
    }

    /// Finds element `index`, if it exists, by counting from the nearer end.
    pub(super) fn locate(&self, index: usize) -> Option<ElementPosition> {
        if index >= self.len() {
            return None;
        }
        let (block, at) = skip(self.groups.iter().map(|group| group.len), index, self.len())?;
        let nodes = &self.groups[block].block.nodes;
        let (node, at) = skip(nodes.iter().map(|node| node.len), at, self.groups[block].len)?;
        Some(ElementPosition { block, node, at })
    }

    /// Changes a node if it is a resident chunk. [`Directory::tidy`] removes one that becomes
    /// empty.
    #[inline]
    fn edit(&mut self, block: usize, node: usize, change: impl FnOnce(&mut Chunk)) {
        let group = &mut self.groups[block];
        let node = &mut Arc::make_mut(&mut group.block).nodes[node];
        let Content::Chunk(chunk) = &mut node.content else { return };
        let chunk = Arc::make_mut(chunk);
        let (len, data) = (chunk.len(), chunk.data_len());
        change(chunk);
        node.len = chunk.len();
        group.len = group.len - len + chunk.len();
        self.totals.len = self.totals.len - len + chunk.len();
        self.totals.data = self.totals.data - data + chunk.data_len();
    }

    /// Keeps `count` elements of a node, from the one at `at` on.
    #[inline]
    fn keep(&mut self, block: usize, node: usize, at: usize, count: usize) {
        let Node { len, .. } = *self.node(block, node);
        let Some(slice) = self.node(block, node).slice() else {
            return self.edit(block, node, |chunk| {
                if at + count < len {
                    chunk.drop_back(len - at - count);
                }
                if at > 0 {
                    chunk.drop_front(at);
                }
            });
        };
        let group = &mut self.groups[block];
        let node = &mut Arc::make_mut(&mut group.block).nodes[node];
        self.totals.remove(node);
        *node = Node::of_slice(slice.part(len, at, count), count);
        self.totals.add(node);
        group.len -= len - count;
    }

    /// Adds an element at the end.
    #[inline]
    pub(super) fn push_back(&mut self, element: &[u8]) {
        if let Some(block) = self.groups.len().checked_sub(1) {
            let node = self.groups[block].block.len() - 1;
            if self.takes(block, node, element.len()) {
                return self.edit(block, node, |chunk| chunk.push_back(element));
            }
            // The chunk becomes an interior one and stops growing.
            self.edit(block, node, Chunk::shrink);
        }
        self.append_chunk(Chunk::of(element));
    }

    /// Adds an element at the beginning.
    #[inline]
    pub(super) fn push_front(&mut self, element: &[u8]) {
        let (block, node) = (0, 0);
        if !self.groups.is_empty() {
            if self.takes(block, node, element.len()) {
                return self.edit(block, node, |chunk| chunk.push_front(element));
            }
            self.edit(block, node, Chunk::shrink);
        }
        if self.groups.front().is_none_or(Group::is_full) {
            self.groups.push_front(Group::default());
        }
        self.insert_node(0, 0, Node::new(Chunk::of(element)));
    }

    /// Adds a chunk at the end.
    pub(super) fn append_chunk(&mut self, chunk: Chunk) {
        self.append(Node::new(chunk));
    }

    /// Adds a slice of `len` elements at the end.
    pub(super) fn append_slice(&mut self, slice: Slice, len: usize) {
        self.append(Node::of_slice(slice, len));
    }

    fn append(&mut self, node: Node) {
        if self.groups.back().is_none_or(Group::is_full) {
            self.groups.push_back(Group::default());
        }
        let block = self.groups.len() - 1;
        self.insert_node(block, self.groups[block].block.len(), node);
    }

    /// Inserts a node at index `at` of a block. If that overfills the block, the caller must call
    /// [`Directory::part`].
    fn insert_node(&mut self, block: usize, at: usize, node: Node) {
        let group = &mut self.groups[block];
        self.totals.add(&node);
        group.len += node.len;
        Arc::make_mut(&mut group.block).nodes.insert(at, node);
    }

    /// Removes the chunks `from..to` of a block, and the block if it becomes empty.
    fn remove_chunks(&mut self, block: usize, from: usize, to: usize) {
        let group = &mut self.groups[block];
        for node in Arc::make_mut(&mut group.block).nodes.drain(from..to) {
            group.len -= node.len;
            self.totals.remove(&node);
        }
        if group.block.len() == 0 {
            self.groups.remove(block);
        }
    }

    /// Splits a block that has too many chunks.
    fn part(&mut self, block: usize) {
        while let Some(group) = self.groups.get_mut(block).filter(|it| it.block.len() > MAX_BLOCK) {
            let nodes = &mut Arc::make_mut(&mut group.block).nodes;
            let tail = Group::of(nodes.split_off(nodes.len() - MAX_BLOCK / 2));
            nodes.shrink_to(MAX_BLOCK);
            group.len -= tail.len;
            self.groups.insert(block + 1, tail);
        }
    }

    /// Splits a node before an element other than its first. The block may then need splitting too.
    fn split(&mut self, ElementPosition { block, node, at }: ElementPosition) {
        let len = self.node(block, node).len;
        let mut tail = self.node(block, node).slice().map(|slice| {
            self.keep(block, node, 0, at);
            Node::of_slice(slice.part(len, at, len - at), len - at)
        });
        self.edit(block, node, |chunk| tail = Some(Node::new(chunk.split_off(at))));
        tail.into_iter().for_each(|tail| self.insert_node(block, node + 1, tail));
    }

    /// Replaces `len` existing elements from position `at` on with a slice of the same length.
    pub(super) fn replace(&mut self, at: usize, slice: Slice, len: usize) {
        for boundary in [at, at + len] {
            if let Some(place) = self.locate(boundary).filter(|place| place.at > 0) {
                self.split(place);
                self.part(place.block);
            }
        }
        // The slice comes first, so that it stays in the block of the nodes that it replaces.
        let Some(first) = self.locate(at) else { return };
        self.insert_node(first.block, first.node, Node::of_slice(slice, len));
        let mut left = len;
        while left > 0
            && let Some(ElementPosition { block, node, .. }) = self.locate(at + len)
        {
            let (nodes, rest) = whole(self.groups[block].block.nodes[node..].iter(), left);
            self.remove_chunks(block, node, node + nodes);
            left = rest;
        }
        self.join_blocks(first.block);
    }

    /// Moves a short block into a neighbour that has the space. A page replaces many chunks, which
    /// would leave blocks of a few nodes each.
    fn join_blocks(&mut self, block: usize) {
        let fits = |first: usize| match (self.groups.get(first), self.groups.get(first + 1)) {
            (Some(one), Some(other)) => one.block.len() + other.block.len() <= MAX_BLOCK * 3 / 4,
            _ => false,
        };
        let candidates = [block.checked_sub(1), Some(block)];
        let Some(first) = candidates.into_iter().flatten().find(|&first| fits(first)) else {
            return;
        };
        let Some(second) = self.groups.remove(first + 1) else { return };
        let group = &mut self.groups[first];
        Arc::make_mut(&mut group.block).nodes.extend_from_slice(&second.block.nodes);
        group.len += second.len;
    }

    /// Removes the first `count` elements, which must exist.
    pub(super) fn drop_front(&mut self, mut count: usize) {
        while count > 0
            && let Some(group) = self.groups.front()
        {
            let (nodes, rest) = whole(group.block.nodes.iter(), count);
            count = rest;
            if nodes > 0 {
                self.remove_chunks(0, 0, nodes);
            } else {
                self.keep(0, 0, count, self.node(0, 0).len - count);
                count = 0;
            }
        }
    }

    /// Removes the last `count` elements, which must exist.
    pub(super) fn drop_back(&mut self, mut count: usize) {
        while count > 0
            && let Some(group) = self.groups.back()
        {
            let (nodes, rest) = whole(group.block.nodes.iter().rev(), count);
            let (block, end) = (self.groups.len() - 1, group.block.len());
            count = rest;
            if nodes > 0 {
                self.remove_chunks(block, end - nodes, end);
            } else {
                self.keep(block, end - 1, 0, self.node(block, end - 1).len - count);
                count = 0;
            }
        }
    }

    /// Replaces the existing element at `place`.
    pub(super) fn set(&mut self, place: ElementPosition, element: &[u8]) {
        let ElementPosition { block, node, at } = place;
        let Some(chunk) = self.node(block, node).chunk() else {
            let len = self.node(block, node).len;
            if at + 1 < len {
                self.split(ElementPosition { at: at + 1, ..place });
            }
            self.insert_node(block, node + 1, Node::new(Chunk::of(element)));
            match at {
                0 => self.remove_chunks(block, node, node + 1),
                _ => self.keep(block, node, 0, at),
            }
            self.join(block, node + usize::from(at > 0));
            return self.part(block);
        };
        if chunk.may_replace(at, element.len()) {
            return self.edit(block, node, |chunk| chunk.replace(at, element));
        }
        // The chunk has other elements, so it does not become empty meanwhile.
        self.edit(block, node, |chunk| chunk.remove(&[at]));
        self.insert(place, element);
    }

    /// Inserts an element before the one at `place`, or at the end of its chunk.
    pub(super) fn insert(&mut self, place: ElementPosition, element: &[u8]) {
        let ElementPosition { block, node, at } = place;
        if self.takes(block, node, element.len()) {
            return self.edit(block, node, |chunk| chunk.insert(at, element));
        }
        if at > 0 && at < self.node(block, node).len {
            self.split(place);
        }
        let next = node + usize::from(at > 0);
        self.insert_node(block, next, Node::new(Chunk::of(element)));
        self.join(block, next);
        self.part(block);
    }

    /// Removes the elements at these ascending positions, which must exist.
    pub(super) fn remove(&mut self, positions: &[usize]) {
        let mut left = positions;
        // Back to front, so that a removal does not shift the remaining positions.
        while let Some(place) = left.last().and_then(|&last| self.locate(last)) {
            let begin = left[left.len() - 1] - place.at;
            let (before, here) = left.split_at(left.partition_point(|&position| position < begin));
            let here: Vec<usize> = here.iter().map(|position| position - begin).collect();
            match self.node(place.block, place.node).slice() {
                Some(slice) => self.remove_from_slice(place, slice, &here),
                None => {
                    self.edit(place.block, place.node, |chunk| chunk.remove(&here));
                    self.tidy(place.block, place.node);
                }
            }
            left = before;
        }
    }

    /// Replaces a slice with the slices between its removed elements, `gone`.
    fn remove_from_slice(
        &mut self,
        ElementPosition { block, node, .. }: ElementPosition,
        slice: Slice,
        gone: &[usize],
    ) {
        let (len, mut from, mut next) = (self.node(block, node).len, 0, node + 1);
        for &end in gone.iter().chain([&len]) {
            if from < end {
                let part = Node::of_slice(slice.part(len, from, end - from), end - from);
                self.insert_node(block, next, part);
                next += 1;
            }
            from = end + 1;
        }
        self.remove_chunks(block, node, node + 1);
        self.part(block);
    }

    /// Removes a chunk if it has become empty, and joins it with a neighbour if it has become
    /// short.
    fn tidy(&mut self, block: usize, node: usize) {
        match self.node(block, node).chunk() {
            Some(chunk) if chunk.len() == 0 => self.remove_chunks(block, node, node + 1),
            Some(chunk) if chunk.size() < MIN_CHUNK_BYTES => self.join(block, node),
            _ => {}
        }
    }

    /// Joins a chunk with the one after it or the one before it in its block, if that is resident
    /// and not too long.
    fn join(&mut self, block: usize, node: usize) {
        let nodes = &self.groups[block].block.nodes;
        let pair = |first: usize| match (nodes.get(first)?.chunk()?, &nodes.get(first + 1)?.content)
        {
            (a, Content::Chunk(b)) if a.size() + b.size() <= MAX_JOINED_BYTES => {
                Some((first, Arc::clone(b)))
            }
            _ => None,
        };
        let Some((first, second)) = pair(node).or_else(|| pair(node.checked_sub(1)?)) else {
            return;
        };
        self.remove_chunks(block, first + 1, first + 2);
        self.edit(block, first, |chunk| chunk.append(&second));
    }

    /// Checks the directory's invariants.
    #[cfg(test)]
    pub(super) fn check(&self) {
        let mut totals = Totals::default();
        for node in self.groups.iter().flat_map(|group| &group.block.nodes) {
            assert!(node.len > 0 && node.chunk().is_none_or(|chunk| node.len == chunk.len()));
            assert!(node.len == 1 || node.chunk().is_none_or(|chunk| chunk.size() <= CHUNK_BYTES));
            totals.add(node);
        }
        assert_eq!(totals, self.totals);
        for group in &self.groups {
            assert!((1..=MAX_BLOCK).contains(&group.block.len()));
            assert_eq!(group.block.nodes.iter().map(|node| node.len).sum::<usize>(), group.len);
        }
    }

    /// Memory of the chunks, including spare capacity.
    #[cfg(test)]
    pub(super) fn reserved_bytes(&self) -> usize {
        let chunks = self.nodes(End::Left).filter_map(Node::chunk);
        chunks.map(|chunk| chunk.heap_bytes() + CHUNK_OVERHEAD).sum()
    }
}

/// Nodes in order, or in reverse order.
#[derive(Clone)]
pub(super) struct Nodes<'d> {
    directory: &'d Directory,
    /// Block index and node index.
    next: Option<(usize, usize)>,
    from: End,
}

impl<'d> Iterator for Nodes<'d> {
    type Item = &'d Node;

    fn next(&mut self) -> Option<&'d Node> {
        let (block, node) = self.next?;
        let here = self.directory.block(block)?;
        self.next = match self.from {
            End::Left if node + 1 < here.len() => Some((block, node + 1)),
            End::Left => Some((block + 1, 0)),
            End::Right if node > 0 => Some((block, node - 1)),
            End::Right => {
                block.checked_sub(1).map(|it| (it, self.directory.groups[it].block.len() - 1))
            }
        };
        here.node(node)
    }
}

/// Maps `index` to a run and an offset in it, counting from the nearer end. The runs have the
/// lengths `lens`, which sum to `total`.
fn skip(
    lens: impl DoubleEndedIterator<Item = usize> + ExactSizeIterator,
    index: usize,
    total: usize,
) -> Option<(usize, usize)> {
    let mut left = if index < total / 2 { index } else { total.checked_sub(index)? };
    if index < total / 2 {
        for (number, len) in lens.enumerate() {
            if left < len {
                return Some((number, left));
            }
            left -= len;
        }
    } else {
        for (number, len) in lens.enumerate().rev() {
            if left <= len {
                return Some((number, len - left));
            }
            left -= len;
        }
    }
    None
}

/// The number of leading nodes that `count` elements cover completely, and the remainder of
/// `count`.
fn whole<'n>(nodes: impl Iterator<Item = &'n Node>, mut count: usize) -> (usize, usize) {
    let mut number = 0;
    for node in nodes {
        if node.len > count {
            break;
        }
        count -= node.len;
        number += 1;
    }
    (number, count)
}
