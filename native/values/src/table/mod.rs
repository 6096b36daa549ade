//! A compact hash table of keys with payloads: the large form of hashes and sets.
//!
//! Linear hashing (W. Litwin: "Linear hashing: a new tool for file and table addressing", 1980)
//! over packed [chunks](chunk) of 1 to 4 KiB. The number of chunks follows from the size of the
//! entries: an insertion that needs one more splits one chunk, a removal that needs one less joins
//! two, and nothing else ever moves. Clones share the chunks, and a change copies only the chunk
//! that it touches.
//!
//! Beyond the keys' and payloads' bytes an entry takes 3 bytes for tag and offset, 1 or 2 for the
//! lengths, and a share of its chunk: about 8 together.
//!
//! The entry that [`Table::random`] chooses depends on the entries, the generator and the process's
//! hash seed, but not on the order of the changes that led to the entries.

mod chunk;
mod hash;
mod lengths;
mod loader;
#[cfg(test)]
mod tests;

use ferric_engine::{Upcoming, prefetch};
use ferric_runtime::watchdog;
use smallvec::SmallVec;

use chunk::{Chunk, weight};
use hash::{Hash, POSITION_BITS};
use lengths::Lengths;

pub(crate) use chunk::nth_by_hash;
pub use hash::{Keyed, are_distinct};
pub(crate) use loader::Loader;

use super::rng::SampleRng;
use super::shared_vec::SharedVec;

/// Average weight of a chunk's entries. One chunk holds any set whose image takes a kilobyte,
/// because random draws from such a set must not depend on whether it is a table.
const CHUNK_WEIGHT: usize = 2304;

/// Memory of a group of chunks, and of the list of groups, apart from their elements.
const GROUP_BYTES: usize = 112;

/// Exclusive upper bound of scan positions.
const END: u64 = 1 << POSITION_BITS;

/// A hash table. Cloning it takes constant time.
#[derive(Clone)]
pub struct Table {
    chunks: SharedVec<Chunk>,
    lengths: Lengths,
    len: usize,
    weight: usize,
    content: usize,
    heap: usize,
}

impl Default for Table {
    fn default() -> Table {
        Table::new()
    }
}

impl Table {
    /// A table without entries.
    pub fn new() -> Table {
        let mut table = Table::without_chunks();
        table.push_chunk(Chunk::default());
        table
    }

    fn without_chunks() -> Table {
        let lengths = Lengths::default();
        Table { chunks: SharedVec::default(), lengths, len: 0, weight: 0, content: 0, heap: 0 }
    }

    /// Number of entries.
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no entries.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Bytes of all keys and payloads together.
    #[inline]
    pub fn content_bytes(&self) -> usize {
        self.content
    }

    /// Memory that it takes, in bytes.
    #[inline]
    pub fn heap_bytes(&self) -> usize {
        let groups = (self.chunks.group_count() + 1) * GROUP_BYTES;
        self.heap + groups + self.lengths.heap_bytes()
    }

    /// The payload of a key.
    #[inline]
    pub fn get(&self, key: &[u8]) -> Option<&[u8]> {
        let hash = Hash::of(key);
        Some(self.chunk(self.index(hash)).find(hash.tag(), key)?.1)
    }

    /// Prefetches the memory that lookups of these keys read. Each pass depends on the previous
    /// one, and the cache misses within a pass overlap.
    pub fn prefetch<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        let mut wanted: SmallVec<(&Chunk, u8), { Upcoming::WINDOW }> = SmallVec::new();
        for hash in keys.map(Hash::of) {
            let chunk = self.chunk(self.index(hash));
            prefetch(chunk);
            wanted.push((chunk, hash.tag()));
        }
        wanted.iter().for_each(|(chunk, _)| chunk.prefetch_slots());
        wanted.iter().for_each(|(chunk, tag)| chunk.prefetch_entries(*tag));
    }

    /// Whether the key is there.
    #[inline]
    pub fn contains(&self, key: &[u8]) -> bool {
        let hash = Hash::of(key);
        self.chunk(self.index(hash)).find(hash.tag(), key).is_some()
    }

    /// Sets a key's payload. Returns false if the key already existed.
    pub fn insert(&mut self, key: &[u8], payload: &[u8]) -> bool {
        let hash = Hash::of(key);
        let index = self.index(hash);
        let chunk = self.chunk(index);
        let found = chunk.find(hash.tag(), key);
        let is_new = found.is_none();
        match found {
            Some((at, old)) => {
                if old == payload {
                    return false;
                }
                if old.len() == payload.len()
                    && let Some(offset) = chunk.offset_of(old)
                {
                    self.chunk_mut(index).overwrite(offset, payload);
                    return false;
                }
                let (content, weighed) = (old.len(), weight(key, old));
                self.content = self.content - content + payload.len();
                self.weight = self.weight - weighed + weight(key, payload);
                self.change(index, |chunk| chunk.set_payload(at, payload));
            }
            None => {
                self.len += 1;
                self.content += key.len() + payload.len();
                self.weight += weight(key, payload);
                self.change(index, |chunk| chunk.push(hash.tag(), key, payload));
            }
        }
        self.rebalance();
        is_new
    }

    /// Overwrites some bytes within a key's payload, if the key is there.
    pub fn patch(&mut self, key: &[u8], offset: usize, bytes: &[u8]) {
        let hash = Hash::of(key);
        let index = self.index(hash);
        if let Some((at, _)) = self.chunk(index).find(hash.tag(), key) {
            self.chunk_mut(index).payload_mut(at)[offset..][..bytes.len()].copy_from_slice(bytes);
        }
    }

    /// Removes a key. False if it was not there.
    pub fn remove(&mut self, key: &[u8]) -> bool {
        let hash = Hash::of(key);
        let index = self.index(hash);
        let chunk = self.chunk(index);
        let Some((at, payload)) = chunk.find(hash.tag(), key) else { return false };
        let (content, weighed) = (key.len() + payload.len(), weight(key, payload));
        self.content -= content;
        self.weight -= weighed;
        self.len -= 1;
        self.change(index, |chunk| chunk.remove(at));
        self.rebalance();
        true
    }

    /// The hash of a key, for [`Table::with_hash`]. It depends on the process's hash seed.
    #[inline]
    pub fn hash(key: &[u8]) -> u64 {
        Hash::of(key).0
    }

    /// The entries whose keys have this hash; hardly ever more than one.
    pub fn with_hash(&self, hash: u64) -> impl Iterator<Item = (&[u8], &[u8])> {
        let chunk = self.chunk(self.index(Hash(hash)));
        chunk.with_tag(Hash(hash).tag()).filter(move |(key, _)| Hash::of(key).0 == hash)
    }

    /// All entries: key and payload.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        (0..self.chunks.len()).flat_map(|index| {
            watchdog::progress();
            self.chunk(index).entries()
        })
    }

    /// Number of chunks, for callers that read the entries incrementally.
    pub fn chunks(&self) -> usize {
        self.chunks.len()
    }

    /// The entries of a chunk; empty if the index is out of range.
    pub fn entries_of(&self, chunk: usize) -> impl Iterator<Item = (&[u8], &[u8])> {
        watchdog::progress();
        let chunk = (chunk < self.chunks.len()).then(|| self.chunk(chunk));
        chunk.into_iter().flat_map(Chunk::entries)
    }

    /// The entries of a chunk in an order that depends only on which entries the table has.
    pub fn ordered_entries_of(&self, chunk: usize) -> Vec<(&[u8], &[u8])> {
        let mut entries: Vec<_> = self.entries_of(chunk).collect();
        entries.sort_by_cached_key(|(key, _)| (Table::order(key), *key));
        entries
    }

    /// The sort key that [`Table::ordered_entries_of`] and [`Table::random`] use.
    pub fn order(key: &[u8]) -> impl Ord {
        let hash = Hash::of(key);
        (hash.tag(), hash)
    }

    /// A key's tag, for [`nth_by_hash`].
    pub(crate) fn tag(key: &[u8]) -> u8 {
        Hash::of(key).tag()
    }

    /// A uniformly random entry; `None` if there is none.
    ///
    /// Uses rejection sampling: draws a chunk and a rank below a bound until the chunk has that
    /// rank. The bound comes from the largest chunk, because a few chunks have all entries of a
    /// table that holds part of a scan. After as many tries as there are chunks, it counts entries.
    pub fn random(&self, rng: &mut SampleRng) -> Option<(&[u8], &[u8])> {
        let bound = self.len.min(self.lengths.bound());
        for _ in 0..self.chunks.len() {
            let chunk = self.chunk(rng.below(self.chunks.len()));
            let rank = rng.below(bound);
            if rank < chunk.len() {
                return Some(chunk.entry(chunk.nth(rank)));
            }
        }
        let mut rank = rng.below(self.len);
        for chunk in self.chunks.iter() {
            if rank < chunk.len() {
                return Some(chunk.entry(chunk.nth(rank)));
            }
            rank -= chunk.len();
        }
        None
    }

    /// Passes about `count` entries from `cursor` on to `visit`, and returns the next cursor, 0 at
    /// the end. The first cursor is 0, and any number is a valid cursor.
    ///
    /// Entries are visited in the order of their positions, which never change. Regardless of other
    /// insertions and removals, an entry that is present throughout the scan is visited, and none
    /// is visited twice.
    pub fn scan<'t>(
        &'t self,
        cursor: u64,
        count: usize,
        visit: &mut dyn FnMut(&'t [u8], &'t [u8]),
    ) -> u64 {
        let (mut position, mut left) = (cursor, count.max(1));
        while position < END {
            let (chunk, end) = self.chunk_at(position);
            let entries = (0..chunk.len()).map(|at| (Table::position(chunk.entry(at).0), at));
            let next = scan_list(entries, position, &mut left, &mut |at| {
                let (key, payload) = chunk.entry(at);
                visit(key, payload);
            });
            if let Some(next) = next {
                return next;
            }
            position = end;
            if left == 0 && position < END {
                return position;
            }
        }
        0
    }

    /// Like [`Table::scan`] of the keys of a table that does not change between the calls. It needs
    /// neither hashes nor sorting.
    pub(crate) fn walk(&self, cursor: u64, mut count: usize, visit: &mut dyn FnMut(&[u8])) -> u64 {
        let mut start = cursor as u32 as usize;
        for index in (cursor >> u32::BITS) as usize..self.chunks.len() {
            let chunk = self.chunk(index);
            let end = chunk.len().min(start + count);
            (start..end).for_each(|at| visit(chunk.entry(at).0));
            if end < chunk.len() {
                return (index as u64) << u32::BITS | end as u64;
            }
            count -= end - start;
            start = 0;
        }
        0
    }

    /// A key's position in scan order.
    pub fn position(key: &[u8]) -> u64 {
        Hash::of(key).position()
    }

    /// The chunk whose entries have this position, and where the positions of its entries end.
    fn chunk_at(&self, position: u64) -> (&Chunk, u64) {
        let (index, level) = (self.index(Hash::at(position)), self.chunks.len().ilog2());
        let divided = index < self.chunks.len() - (1 << level) || index >= 1 << level;
        let span = END >> (level + u32::from(divided));
        (self.chunk(index), (position / span + 1) * span)
    }

    #[inline]
    fn index(&self, hash: Hash) -> usize {
        hash.chunk_among(self.chunks.len())
    }

    #[inline]
    fn chunk(&self, index: usize) -> &Chunk {
        &self.chunks[index]
    }

    #[inline]
    fn chunk_mut(&mut self, index: usize) -> &mut Chunk {
        &mut self.chunks[index]
    }

    fn change(&mut self, index: usize, change: impl FnOnce(&mut Chunk)) {
        let chunk = self.chunk_mut(index);
        let before = chunk.heap_bytes();
        let old_len = chunk.len();
        change(chunk);
        let after = chunk.heap_bytes();
        let new_len = chunk.len();
        self.lengths.change(old_len, new_len);
        self.heap = self.heap - before + after;
    }

    /// Splits or joins chunks until their number matches the entries' weight.
    fn rebalance(&mut self) {
        let wanted = self.weight.div_ceil(CHUNK_WEIGHT).max(1);
        while self.chunks.len() < wanted {
            self.divide();
        }
        while self.chunks.len() > wanted {
            self.join();
        }
    }

    /// Splits the next chunk in linear hashing order.
    fn divide(&mut self) {
        let level = self.chunks.len().ilog2();
        let mut new = Chunk::default();
        self.change(self.chunks.len() - (1 << level), |chunk| {
            new = chunk.divide(|hash| hash.0 >> level & 1 == 1);
        });
        self.push_chunk(new);
    }

    /// Undoes the last split.
    fn join(&mut self) {
        let Some(chunk) = self.chunks.pop() else { return };
        self.heap -= chunk.heap_bytes();
        self.lengths.remove(chunk.len());
        let level = self.chunks.len().ilog2();
        self.change(self.chunks.len() - (1 << level), |into| into.absorb(&chunk));
    }

    fn push_chunk(&mut self, chunk: Chunk) {
        self.heap += chunk.heap_bytes();
        self.lengths.add(chunk.len());
        self.chunks.push(chunk);
    }
}

/// Visits entries, given with their positions, as [`Table::scan`] does: from `cursor` on, `left` of
/// them or a few more. Returns the next cursor if entries remain. Otherwise `left` is the number
/// still wanted.
pub fn scan_list<E: Copy>(
    entries: impl Iterator<Item = (u64, E)>,
    cursor: u64,
    left: &mut usize,
    visit: &mut dyn FnMut(E),
) -> Option<u64> {
    let mut found: Vec<(u64, E)> = Vec::with_capacity(entries.size_hint().0);
    found.extend(entries.filter(|(at, _)| *at >= cursor));
    let position = |(at, _): &(u64, E)| *at;
    let mut next = None;
    if *left < found.len() {
        // Those that share a position are visited together.
        let last = found.select_nth_unstable_by_key(left.saturating_sub(1), position).1.0;
        next = found.iter().map(position).filter(|at| *at > last).min();
        found.retain(|(at, _)| *at <= last);
    }
    found.sort_unstable_by_key(position);
    *left = left.saturating_sub(found.len());
    for (_, entry) in found {
        visit(entry);
    }
    next
}
