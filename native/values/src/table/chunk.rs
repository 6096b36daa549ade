//! Chunks: a few dozen entries, packed into one buffer.
//!
//! ```text
//! buffer:  tags (a byte each) · offsets (2 bytes each, 4 if the buffer is larger than 64 KiB)
//!          · entries · free space
//! entry:   number: 2 * (length of the key + 1) + (1 if there is a payload)
//!          [number: length of the payload] · key · [payload]
//!      or  0 · number: index of the entry's block outside the buffer
//! ```
//!
//! Tags and offsets have capacity for `slots` entries, which are in no particular order. Numbers
//! are encoded as in [`wire`]. Long entries are kept outside, each in a block of its own, so that
//! changing a chunk never moves them.

use std::sync::Arc;

use ferric_engine::{Malformed, prefetch, prefetch_all};
use smallvec::SmallVec;

use super::hash::Hash;
use crate::wire::{self, Reader};

/// Longest key and payload, together, that are kept in the buffer, in bytes.
const MAX_INLINE: usize = 512;

/// The weight of an entry outside the buffer, in bytes.
const OUTSIDE_WEIGHT: usize = 64;

/// Overhead of a chunk beyond its buffer, in bytes: this structure, a reference count and the
/// allocator's header.
const FIXED_BYTES: usize = size_of::<Chunk>() + 16;

/// The largest buffer whose offsets take 2 bytes.
const MAX_NARROW: usize = 1 << 16;

/// Tags that are counted together. The compiler vectorises blocks of this size best.
const TAG_BLOCK: usize = 64;

/// An entry's weight, by which chunk sizes are balanced: approximately its size in bytes.
#[inline]
pub(super) fn weight(key: &[u8], payload: &[u8]) -> usize {
    weight_and_bytes(key.len(), payload.len()).0
}

/// The weight of an entry with a key and a payload of these lengths, and its bytes in the buffer.
#[inline]
pub(super) fn weight_and_bytes(key: usize, payload: usize) -> (usize, usize) {
    const SLOT: usize = 3;
    if key + payload > MAX_INLINE {
        return (OUTSIDE_WEIGHT, Head::outside(0).len);
    }
    let long_numbers = usize::from(2 * (key + 1) >= 0x80) + usize::from(payload >= 0x80);
    let bytes = 1 + usize::from(payload > 0) + long_numbers + key + payload;
    (bytes + SLOT, bytes)
}

/// Unlike the standard one, it is found to be unshared without an atomic write.
type Buffer = triomphe::Arc<[u8]>;

/// Mutable access to a buffer, which is copied first if it is shared.
#[inline]
fn unshared(buffer: &mut Buffer) -> &mut [u8] {
    if !buffer.is_unique() {
        *buffer = Buffer::from(&buffer[..]);
    }
    Buffer::get_mut(buffer).expect("it is not shared")
}

/// The index of the key that has this rank in an order that depends only on which keys there are.
pub(crate) fn nth_by_hash<'k>(tags: &[u8], rank: usize, key: impl Fn(usize) -> &'k [u8]) -> usize {
    let (tag, lower) = nth_tag(tags, rank);
    let mut same: SmallVec<usize, 8> = memchr::memchr_iter(tag, tags).collect();
    same.sort_unstable_by_key(|&at| (Hash::of(key(at)), key(at)));
    same[rank - lower]
}

/// The tag of this rank, and the number of lower tags. It is the highest that has at most `rank`
/// lower ones, so counting finds it bit by bit.
fn nth_tag(tags: &[u8], rank: usize) -> (u8, usize) {
    let (blocks, rest) = tags.as_chunks::<TAG_BLOCK>();
    let mut last = [u8::MAX; TAG_BLOCK];
    last[..rest.len()].copy_from_slice(rest);
    let mut found = (0, 0);
    for bit in (0..u8::BITS).rev() {
        let bound = found.0 | 1 << bit;
        let mut lower = 0;
        for block in blocks.iter().chain([&last]) {
            lower += usize::from(block.iter().map(|&tag| u8::from(tag < bound)).sum::<u8>());
        }
        found = std::hint::select_unpredictable(lower <= rank, (bound, lower), found);
    }
    found
}

/// A chunk. Its buffer is shared with clones, copy on write.
#[derive(Clone)]
pub(super) struct Chunk {
    buffer: Buffer,
    len: u32,
    slots: u32,
    /// Where the entries end.
    end: u32,
    outside: Option<Arc<Outside>>,
}

impl Default for Chunk {
    fn default() -> Chunk {
        Chunk::with_capacity(0, 0)
    }
}

/// The entries of a chunk that are outside of its buffer.
#[derive(Clone, Default)]
struct Outside {
    blocks: Vec<Option<Block>>,
    /// Bytes of all blocks.
    bytes: usize,
}

/// A key and its payload.
#[derive(Clone)]
struct Block {
    key_len: usize,
    bytes: Arc<[u8]>,
}

impl Block {
    fn new(key: &[u8], payload: &[u8]) -> Block {
        // Zeroing and two copies are much faster than collecting single bytes.
        let mut bytes: Arc<[u8]> = std::iter::repeat_n(0, key.len() + payload.len()).collect();
        let (first, rest) = Arc::make_mut(&mut bytes).split_at_mut(key.len());
        first.copy_from_slice(key);
        rest.copy_from_slice(payload);
        Block { key_len: key.len(), bytes }
    }

    fn split(&self) -> (&[u8], &[u8]) {
        self.bytes.split_at(self.key_len)
    }
}

impl Outside {
    /// Stores a block in a free slot and returns its index.
    fn add(&mut self, block: Block) -> usize {
        self.bytes += block.bytes.len();
        match self.blocks.iter().position(Option::is_none) {
            Some(free) => {
                self.blocks[free] = Some(block);
                free
            }
            None => {
                self.blocks.push(Some(block));
                self.blocks.len() - 1
            }
        }
    }

    fn replace(&mut self, at: usize, block: Option<Block>) {
        self.bytes += block.as_ref().map_or(0, |block| block.bytes.len());
        let old = std::mem::replace(&mut self.blocks[at], block);
        self.bytes -= old.map_or(0, |block| block.bytes.len());
    }
}

/// The header before an entry's key.
#[derive(Default)]
struct Head {
    bytes: [u8; 2 * wire::MAX_NUMBER],
    len: usize,
}

impl Head {
    #[inline(always)]
    fn inline(key: &[u8], payload: &[u8]) -> Head {
        let mut head = Head::default();
        head.put((key.len() + 1) << 1 | usize::from(!payload.is_empty()));
        if !payload.is_empty() {
            head.put(payload.len());
        }
        head
    }

    fn outside(at: usize) -> Head {
        let mut head = Head::default();
        head.put(0);
        head.put(at);
        head
    }

    #[inline]
    fn put(&mut self, mut number: usize) {
        while number >= 0x80 {
            self.bytes[self.len] = number as u8 | 0x80;
            self.len += 1;
            number >>= 7;
        }
        self.bytes[self.len] = number as u8;
        self.len += 1;
    }

    #[inline]
    fn as_bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

/// An entry as it is stored in the buffer.
enum Body<'b> {
    Inline { key: &'b [u8], payload: &'b [u8] },
    Outside(usize),
}

impl<'b> Body<'b> {
    /// Reads the entry at the front of `bytes`, and returns it with its length.
    #[inline]
    fn read(bytes: &'b [u8]) -> Result<(Body<'b>, usize), Malformed> {
        let mut reader = Reader::new(bytes);
        let head = reader.size()?;
        let body = if head == 0 {
            Body::Outside(reader.size()?)
        } else {
            let payload = if head & 1 == 1 { reader.size()? } else { 0 };
            Body::Inline { key: reader.take((head >> 1) - 1)?, payload: reader.take(payload)? }
        };
        Ok((body, bytes.len() - reader.rest().len()))
    }
}

/// Bytes of an offset in a buffer of this length.
#[inline]
fn width(buffer: usize) -> usize {
    if buffer <= MAX_NARROW { 2 } else { 4 }
}

/// The offsets of a buffer's entries.
enum Offsets<'b> {
    Narrow(&'b mut [[u8; 2]]),
    Wide(&'b mut [[u8; 4]]),
}

impl Offsets<'_> {
    #[inline]
    fn of(buffer: &mut [u8], slots: usize) -> Offsets<'_> {
        let width = width(buffer.len());
        let bytes = &mut buffer[slots..slots * (1 + width)];
        match width {
            2 => Offsets::Narrow(bytes.as_chunks_mut().0),
            _ => Offsets::Wide(bytes.as_chunks_mut().0),
        }
    }

    #[inline]
    fn get(&self, at: usize) -> usize {
        match self {
            Offsets::Narrow(offsets) => usize::from(u16::from_le_bytes(offsets[at])),
            Offsets::Wide(offsets) => u32::from_le_bytes(offsets[at]) as usize,
        }
    }

    #[inline]
    fn set(&mut self, at: usize, offset: usize) {
        match self {
            Offsets::Narrow(offsets) => offsets[at] = (offset as u16).to_le_bytes(),
            Offsets::Wide(offsets) => offsets[at] = (offset as u32).to_le_bytes(),
        }
    }

    /// Adjusts the first `count` offsets after `len` bytes were removed at `gap`.
    fn close_gap(&mut self, count: usize, gap: usize, len: usize) {
        for at in 0..count {
            let offset = self.get(at);
            self.set(at, if offset > gap { offset - len } else { offset });
        }
    }
}

impl Chunk {
    /// An empty chunk with capacity for `slots` entries and `bytes` bytes.
    pub(super) fn with_capacity(slots: usize, bytes: usize) -> Chunk {
        let narrow = slots * 3 + bytes;
        let len = if narrow <= MAX_NARROW { narrow } else { slots * 5 + bytes };
        // Allocators provide multiples of 16 bytes, less 8 for their header. The reference count
        // takes 8.
        let len = len.next_multiple_of(16);
        let end = slots * (1 + width(len));
        Chunk {
            buffer: std::iter::repeat_n(0, len).collect(),
            len: 0,
            slots: slots as u32,
            end: end as u32,
            outside: None,
        }
    }

    /// Number of entries.
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.len as usize
    }

    /// Memory that it takes, in bytes.
    #[inline]
    pub(super) fn heap_bytes(&self) -> usize {
        let outside = self.outside.as_ref().map_or(0, |outside| {
            const BLOCK: usize = size_of::<Option<Block>>() + 24;
            outside.bytes + outside.blocks.len() * BLOCK + size_of::<Outside>()
        });
        self.buffer.len() + outside + FIXED_BYTES
    }

    /// The index and payload of a key's entry.
    #[inline]
    pub(super) fn find(&self, tag: u8, key: &[u8]) -> Option<(usize, &[u8])> {
        memchr::memchr_iter(tag, &self.buffer[..self.len()]).find_map(|at| {
            let (found, payload) = self.entry(at);
            wire::is_same(found, key).then_some((at, payload))
        })
    }

    /// Prefetches the tags and the offsets.
    #[inline]
    pub(super) fn prefetch_slots(&self) {
        prefetch_all(&self.buffer[..self.slots as usize * (1 + width(self.buffer.len()))]);
    }

    /// Prefetches the entries with this tag or, if there is none, the space for a new one.
    #[inline]
    pub(super) fn prefetch_entries(&self, tag: u8) {
        let (start, mut is_new) = (self.buffer[..].as_ptr(), true);
        for at in memchr::memchr_iter(tag, &self.buffer[..self.len()]) {
            prefetch(start.wrapping_add(self.offset(at)));
            is_new = false;
        }
        if is_new {
            prefetch(start.wrapping_add(self.end as usize));
        }
    }

    /// The key and the payload of an entry.
    #[inline(always)]
    pub(super) fn entry(&self, at: usize) -> (&[u8], &[u8]) {
        // Most entries are inline and have lengths of one byte.
        match self.buffer[self.offset(at)..] {
            [head @ 2..0x80, ref rest @ ..] if head & 1 == 0 => {
                (&rest[..usize::from(head >> 1) - 1], &[])
            }
            [head @ 3..0x80, len @ ..0x80, ref rest @ ..] => {
                let (key, rest) = rest.split_at(usize::from(head >> 1) - 1);
                (key, &rest[..usize::from(len)])
            }
            _ => self.long_entry(at),
        }
    }

    fn long_entry(&self, at: usize) -> (&[u8], &[u8]) {
        match self.body(at).0 {
            Body::Inline { key, payload } => (key, payload),
            Body::Outside(at) => self.block(at).split(),
        }
    }

    /// All entries.
    pub(super) fn entries(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        (0..self.len()).map(|at| self.entry(at))
    }

    /// The entries whose keys have this tag.
    pub(super) fn with_tag(&self, tag: u8) -> impl Iterator<Item = (&[u8], &[u8])> {
        memchr::memchr_iter(tag, &self.buffer[..self.len()]).map(|at| self.entry(at))
    }

    /// The entry of this rank in an order that depends only on which entries there are.
    pub(super) fn nth(&self, rank: usize) -> usize {
        nth_by_hash(&self.buffer[..self.len()], rank, |at| self.entry(at).0)
    }

    /// Adds an entry, whose key must not be here yet.
    pub(super) fn push(&mut self, tag: u8, key: &[u8], payload: &[u8]) {
        if key.len() + payload.len() <= MAX_INLINE {
            self.append(tag, [Head::inline(key, payload).as_bytes(), key, payload]);
        } else {
            self.push_block(tag, Block::new(key, payload));
        }
    }

    /// The buffer offset of a payload that this chunk has returned; `None` if it is outside.
    #[inline]
    pub(super) fn offset_of(&self, payload: &[u8]) -> Option<usize> {
        let offset = payload.as_ptr().addr().wrapping_sub(self.buffer[..].as_ptr().addr());
        (offset < self.buffer.len()).then_some(offset)
    }

    /// Replaces the payload at `offset` by one of the same length.
    #[inline]
    pub(super) fn overwrite(&mut self, offset: usize, payload: &[u8]) {
        unshared(&mut self.buffer)[offset..][..payload.len()].copy_from_slice(payload);
    }

    /// Mutable access to an entry's payload. Copies the storage first if it is shared.
    pub(super) fn payload_mut(&mut self, at: usize) -> &mut [u8] {
        match self.body(at) {
            (Body::Inline { payload, .. }, len) => {
                let (end, len) = (self.offset(at) + len, payload.len());
                &mut unshared(&mut self.buffer)[end - len..end]
            }
            (Body::Outside(at), _) => {
                let block = self.outside_mut().blocks[at].as_mut();
                let block = block.expect("an entry outside has a block");
                &mut Arc::make_mut(&mut block.bytes)[block.key_len..]
            }
        }
    }

    /// Replaces an entry's payload. The entry's index may change.
    pub(super) fn set_payload(&mut self, at: usize, payload: &[u8]) {
        let tag = self.buffer[at];
        let fits = |key: &[u8]| key.len() + payload.len() <= MAX_INLINE;
        match self.body(at) {
            (Body::Inline { key, .. }, _) => {
                let key: SmallVec<u8, MAX_INLINE> = SmallVec::from(key);
                self.remove(at);
                self.push(tag, &key, payload);
            }
            (Body::Outside(block), _) => {
                let key = self.block(block).split().0;
                if fits(key) {
                    let key: SmallVec<u8, MAX_INLINE> = SmallVec::from(key);
                    self.remove(at);
                    self.push(tag, &key, payload);
                } else {
                    let new = Block::new(key, payload);
                    self.outside_mut().replace(block, Some(new));
                }
            }
        }
    }

    /// Removes an entry; the last one takes its place.
    pub(super) fn remove(&mut self, at: usize) {
        let (body, len) = self.body(at);
        if let Body::Outside(block) = body {
            self.outside_mut().replace(block, None);
        }
        let (offset, last, end) = (self.offset(at), self.len() - 1, self.end as usize);
        let buffer = unshared(&mut self.buffer);
        buffer.copy_within(offset + len..end, offset);
        buffer[at] = buffer[last];
        let mut offsets = Offsets::of(buffer, self.slots as usize);
        offsets.set(at, offsets.get(last));
        offsets.close_gap(last, offset, len);
        self.len -= 1;
        self.end -= len as u32;
        self.shrink();
    }

    /// Moves the entries for which `goes` is true into a new chunk.
    pub(super) fn divide(&mut self, goes: impl Fn(Hash) -> bool) -> Chunk {
        let moves: SmallVec<bool, 256> =
            self.entries().map(|(key, _)| goes(Hash::of(key))).collect();
        let [stay, go] = [false, true].map(|going| {
            let chosen = || (0..self.len()).filter(|&at| moves[at] == going);
            let bytes = chosen().map(|at| self.body(at).1).sum();
            let mut chunk = Chunk::with_capacity(chosen().count(), bytes);
            chosen().for_each(|at| chunk.push_from(self, at));
            chunk
        });
        *self = stay;
        go
    }

    /// Adds all entries of another chunk.
    pub(super) fn absorb(&mut self, other: &Chunk) {
        self.reallocate(other.len(), other.used());
        (0..other.len()).for_each(|at| self.push_from(other, at));
    }

    fn push_from(&mut self, other: &Chunk, at: usize) {
        let (body, len) = other.body(at);
        let (tag, offset) = (other.buffer[at], other.offset(at));
        match body {
            Body::Inline { .. } => {
                self.append(tag, [&other.buffer[offset..offset + len], &[], &[]]);
            }
            Body::Outside(block) => self.push_block(tag, other.block(block).clone()),
        }
    }

    fn push_block(&mut self, tag: u8, block: Block) {
        let at = self.outside_mut().add(block);
        self.append(tag, [Head::outside(at).as_bytes(), &[], &[]]);
    }

    /// Adds an entry that consists of `parts`.
    fn append(&mut self, tag: u8, parts: [&[u8]; 3]) {
        let need: usize = parts.iter().map(|part| part.len()).sum();
        if self.len == self.slots || self.end as usize + need > self.buffer.len() {
            let spare = need + (self.used() / 16).clamp(8, 128);
            let entries = self.len() * spare / self.used().max(1);
            self.reallocate(entries + 1, spare);
        }
        let (at, mut end) = (self.len(), self.end as usize);
        let buffer = unshared(&mut self.buffer);
        buffer[at] = tag;
        Offsets::of(buffer, self.slots as usize).set(at, end);
        for part in parts {
            buffer[end..end + part.len()].copy_from_slice(part);
            end += part.len();
        }
        self.end = end as u32;
        self.len += 1;
    }

    /// Bytes of the entries in the buffer.
    fn used(&self) -> usize {
        self.end as usize - self.slots as usize * (1 + width(self.buffer.len()))
    }

    /// Reallocates with spare capacity for just `entries` more entries of `bytes` bytes in total.
    fn reallocate(&mut self, entries: usize, bytes: usize) {
        let used = self.used();
        let mut new = Chunk::with_capacity(self.len() + entries, used + bytes);
        let (from, to) = (self.end as usize - used, new.end as usize);
        let buffer = unshared(&mut new.buffer);
        buffer[..self.len()].copy_from_slice(&self.buffer[..self.len()]);
        buffer[to..to + used].copy_from_slice(&self.buffer[from..from + used]);
        match Offsets::of(buffer, new.slots as usize) {
            // The usual case, in a form that the compiler vectorises.
            Offsets::Narrow(offsets) if self.buffer.len() <= MAX_NARROW => {
                let old = self.buffer[self.slots as usize..][..2 * self.len()].as_chunks().0;
                let shift = to.wrapping_sub(from) as u16;
                for (new, old) in offsets.iter_mut().zip(old) {
                    *new = u16::from_le_bytes(*old).wrapping_add(shift).to_le_bytes();
                }
            }
            mut offsets => {
                (0..self.len()).for_each(|at| offsets.set(at, self.offset(at) - from + to));
            }
        }
        (new.len, new.end) = (self.len, (to + used) as u32);
        new.outside = self.outside.take();
        *self = new;
    }

    /// Shrinks the buffer if much of it is unused.
    fn shrink(&mut self) {
        const SLACK_BYTES: usize = 128;
        let needed = self.used() + self.len() * 3;
        if self.buffer.len() > needed + needed / 2 + SLACK_BYTES {
            self.reallocate(0, 0);
        }
        if self.outside.as_ref().is_some_and(|outside| outside.bytes == 0) {
            self.outside = None;
        }
    }

    #[inline]
    fn offset(&self, at: usize) -> usize {
        let (slots, len) = (self.slots as usize, self.buffer.len());
        if len <= MAX_NARROW {
            let bytes = &self.buffer[slots + 2 * at..][..2];
            usize::from(u16::from_le_bytes([bytes[0], bytes[1]]))
        } else {
            let bytes = &self.buffer[slots + 4 * at..][..4];
            u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]) as usize
        }
    }

    #[inline]
    fn body(&self, at: usize) -> (Body<'_>, usize) {
        let bytes = &self.buffer[self.offset(at)..self.end as usize];
        Body::read(bytes).expect("a chunk holds only entries that it has written")
    }

    fn block(&self, at: usize) -> &Block {
        let outside = self.outside.as_ref().and_then(|outside| outside.blocks[at].as_ref());
        outside.expect("an entry outside has a block")
    }

    fn outside_mut(&mut self) -> &mut Outside {
        Arc::make_mut(self.outside.get_or_insert_default())
    }
}
