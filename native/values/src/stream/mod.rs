//! Streams: a log of entries, and groups of consumers that share it.
//!
//! Entries are kept in chunks ([`chunk`]) which end where Redis's nodes do, in a sorted sequence of
//! shared runs ([`runs`]); so are the pending entries of a group and of each consumer ([`group`]).
//! Changes are deltas ([`delta`]), the whole is written as an image ([`image`]) which is also read
//! in place ([`view`]). In a long stream, most chunks are in pages ([`paged`], [`mod@slice`]).
//! So are most pending entries of a large group.

pub mod chunk;
mod delta;
pub(crate) mod edits;
mod erase;
mod group;
mod groups;
mod id;
mod idempotence;
mod image;
mod measure;
mod paged;
mod radix;
mod references;
mod runs;
mod salvage;
mod slice;
#[cfg(test)]
mod tests;
mod trim;
mod view;
mod word;

use std::sync::Arc;

use ferric_engine::{Image, Malformed, Object, Paged};

use super::{Collection, Kind};
use chunk::Chunk;
pub use chunk::Entry;
pub use delta::Delta;
pub use edits::StreamEdit;
pub use group::{
    Consumer, Cursor, Fetched, Group, IdleEntries, Located, Name, Pending, PendingRange,
    UNKNOWN_READ,
};
use groups::Groups;
pub use id::{Id, Text};
pub use idempotence::{Idempotence, Producer, Retention};
pub use paged::Order;
pub(crate) use runs::Ordered;
pub use runs::Runs;
pub use trim::{Bound, Plan, Trim};
pub use view::View;
pub use word::Word;

/// A stream's counters and boundary IDs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// Number of entries.
    pub length: u64,
    /// The greatest ID ever assigned; the next one is greater.
    pub last: Id,
    /// The greatest identifier that was deleted, not counting trimming.
    pub max_deleted: Id,
    /// Number of entries that were ever added.
    pub added: u64,
}

/// A stream.
#[derive(Clone, Default)]
pub struct Stream {
    state: State,
    chunks: Runs<Arc<Chunk>>,
    /// Bytes in the resident chunks.
    packed: usize,
    /// Nodes that Redis's radix tree of these chunks would have, beside the one that it has without
    /// any. Not kept up to date once there has been a slice.
    radix_nodes: usize,
    groups: Groups,
    paged: InPages,
    idempotence: Option<Arc<Idempotence>>,
}

/// Sums over the slices of a stream.
#[derive(Clone, Copy, Default)]
struct InPages {
    /// The family of the pages, if there have ever been any since the stream was decoded.
    family: u64,
    slices: usize,
    /// The number of chunks that the slices represent, and their bytes.
    chunks: usize,
    bytes: u64,
}

/// Whether two families are equal, or one of them is 0.
fn is_same_family(one: u64, other: u64) -> bool {
    one == other || one == 0 || other == 0
}

impl Stream {
    /// The groups in the order of their names.
    pub fn groups(&self) -> impl ExactSizeIterator<Item = (&Name, &Group)> {
        self.groups.iter().map(|(name, group)| (name, &**group))
    }

    /// The group with this name.
    pub fn group(&self, name: &[u8]) -> Option<&Group> {
        self.groups.get(name)
    }

    /// The idempotence state, if the stream has ever used or configured it.
    pub fn idempotence(&self) -> Option<&Idempotence> {
        self.idempotence.as_deref()
    }

    /// Whether it has idempotence records or released entries, which Redis 7 and Valkey cannot
    /// hold.
    pub fn has_redis_8_state(&self) -> bool {
        self.idempotence.is_some() || self.groups().any(|(_, group)| group.released_count() > 0)
    }

    /// The number of nodes in Redis's radix tree. With pages, this visits every slice.
    pub fn radix_nodes(&self) -> usize {
        if self.chunks.is_empty() {
            return 1;
        }
        if self.paged.family == 0 {
            return 1 + self.radix_nodes;
        }
        radix::nodes_of_runs(self.chunks.iter().map(|span| {
            let first = span.head().first.to_number();
            match span.slice() {
                Some(slice) => (first, slice.shape, slice.last_chunk.to_number()),
                None => (first, radix::Shape::of([first].into_iter()), first),
            }
        }))
    }

    /// The family of its pages; 0 if it has none.
    fn family(&self) -> u64 {
        if self.paged.slices > 0 { self.paged.family } else { self.groups.family() }
    }

    /// Whether a chunk or slice can be added: all pages of a stream must be of one family.
    fn accepts(&self, span: &Chunk) -> bool {
        span.slice().is_none_or(|it| is_same_family(self.family(), it.page.family))
    }

    /// The number of nodes that a chunk starting at `first` adds to the radix tree of the others.
    fn radix_growth(&self, first: Id) -> usize {
        if self.paged.family != 0 {
            return 0;
        }
        radix::growth(first.to_number(), |from, to| {
            let (from, to) = (Id::from_number(from), Id::from_number(to));
            let within = |chunk: &&Arc<Chunk>| (from..=to).contains(&chunk.head().first);
            let greatest = self.chunks.floor(to).filter(within)?.head().first;
            let mut others = self.chunks.from_floor(from);
            let least = others.find(within).map_or(greatest, |chunk| chunk.head().first);
            Some((least.to_number(), greatest.to_number()))
        })
    }

    /// The stream after a change; nothing but what the change touches is copied.
    ///
    /// # Errors
    /// The delta is malformed.
    pub fn after(&self, delta: &Delta) -> Result<Stream, Malformed> {
        let mut stream = self.clone();
        stream.apply(delta.as_bytes())?;
        Ok(stream)
    }

    fn push(&mut self, item: &chunk::Item<'_>, id: Id, new_chunk: bool) {
        match self.chunks.last() {
            Some(last) if !new_chunk && last.head().first <= id => self.push_to_last(item),
            // The last chunk can start after the new ID only if it is empty and XSETID was used.
            Some(last) if !new_chunk => {
                let first = last.head().first;
                self.take_chunk(first);
                self.add_chunk(Chunk::new(item));
            }
            _ => {
                if let Some(last) = self.chunks.last_mut().and_then(Arc::get_mut) {
                    last.close();
                }
                self.add_chunk(Chunk::new(item));
            }
        }
        self.state.length += 1;
        self.state.added = self.state.added.wrapping_add(1);
        self.state.last = id;
    }

    fn push_to_last(&mut self, item: &chunk::Item<'_>) {
        if let Some(last) = self.chunks.last_mut().map(Arc::make_mut) {
            let before = last.packed_len();
            last.push(item);
            self.packed += last.packed_len() - before;
        }
    }

    fn add_chunk(&mut self, chunk: Chunk) {
        self.packed += chunk.packed_len();
        if let Some(slice) = chunk.slice() {
            self.paged.family = slice.page.family;
            self.paged.slices += 1;
            self.paged.chunks += slice.chunks as usize;
            self.paged.bytes += u64::from(slice.bytes);
        }
        self.radix_nodes += self.radix_growth(chunk.head().first);
        if let Some(before) = self.chunks.insert(Arc::new(chunk)) {
            self.discount(&before);
        }
    }

    fn discount(&mut self, chunk: &Chunk) {
        self.packed -= chunk.packed_len();
        if let Some(slice) = chunk.slice() {
            self.paged.slices -= 1;
            self.paged.chunks -= slice.chunks as usize;
            self.paged.bytes -= u64::from(slice.bytes);
        }
    }

    fn take_chunk(&mut self, first: Id) {
        if let Some(chunk) = self.chunks.remove(first) {
            self.radix_nodes -= self.radix_growth(first);
            self.discount(&chunk);
            self.state.length -= u64::from(chunk.head().live);
        }
    }

    /// The identifier of the last entry.
    fn top(&self) -> Option<Id> {
        self.view().last_id()
    }

    /// Removes the first `chunks` chunks, and the entries up to `through` from the one after them.
    fn trim(&mut self, chunks: u64, through: Id) -> Result<(), Malformed> {
        for _ in 0..chunks {
            let Some(first) = self.chunks.first().map(|chunk| chunk.head().first) else { break };
            self.take_chunk(first);
        }
        if let Some(first) = self.chunks.first().map(|chunk| chunk.head().first) {
            self.remove_from(first, Id::MIN, through)?;
        }
        Ok(())
    }

    /// Removes an entry, and its chunk with it if it is the only one there.
    fn delete(&mut self, id: Id) -> Result<(), Malformed> {
        let Some(head) = self.chunks.floor(id).map(|chunk| chunk.head()) else { return Ok(()) };
        if self.remove_from(head.first, id, id)? == 0 {
            return Ok(());
        }
        if head.live == 1 {
            self.take_chunk(head.first);
        }
        self.state.max_deleted = self.state.max_deleted.max(id);
        Ok(())
    }

    /// Removes the entries from `low` to `high` in the chunk that starts at `first`, and returns
    /// their number.
    fn remove_from(&mut self, first: Id, low: Id, high: Id) -> Result<u32, Malformed> {
        if high < first {
            return Ok(0);
        }
        let Some(chunk) = self.chunks.get_mut(first) else { return Ok(0) };
        if chunk.slice().is_some() {
            return Err(Malformed);
        }
        let before = chunk.packed_len();
        let chunk = Arc::make_mut(chunk);
        let removed = chunk.remove(low, high);
        self.packed = self.packed + chunk.packed_len() - before;
        self.state.length -= u64::from(removed);
        Ok(removed)
    }
}

impl Object for Stream {
    fn apply(&mut self, delta: &[u8]) -> Result<(), Malformed> {
        delta::apply(self, delta)
    }

    fn heap_bytes(&self) -> usize {
        /// A chunk, its slot in a run, and allocator overhead.
        const CHUNK: usize = size_of::<Chunk>() + 48;
        let spans = self.chunks.len() * CHUNK + self.paged.slices * size_of::<slice::Slice>();
        let idempotence = self.idempotence().map_or(0, Idempotence::heap_bytes);
        size_of::<Stream>() + self.packed + spans + self.groups.heap_bytes() + idempotence
    }

    fn image_len(&self) -> usize {
        /// A chunk's head.
        const HEAD: usize = 40;
        /// Additional bytes for a slice.
        const SLICE: usize = 16;
        let spans = self.chunks.len() * HEAD + self.paged.slices * SLICE;
        let idempotence = self.idempotence().map_or(0, Idempotence::image_len);
        HEAD + self.packed + spans + self.groups.image_len() + idempotence
    }

    fn freeze(&self) -> Box<dyn Image> {
        Box::new(image::Frozen::new(self))
    }

    fn snapshot(&self) -> Option<Box<dyn Object>> {
        Some(Box::new(self.clone()))
    }

    fn paged(&self) -> Option<&dyn Paged> {
        Some(self)
    }
}

impl Collection for Stream {
    const KIND: Kind = Kind::Stream;

    type View<'a> = View<'a>;

    fn view(&self) -> View<'_> {
        View::of_stream(self)
    }

    fn view_image(image: &[u8]) -> View<'_> {
        View::of_image(image)
    }

    fn decode(image: &[u8]) -> Result<Stream, Malformed> {
        image::decode(image)
    }

    fn encoding(_view: View<'_>, _flags: u8) -> &'static str {
        "stream"
    }
}
