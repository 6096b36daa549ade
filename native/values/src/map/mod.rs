//! An ordered map from bytes to bytes that lives in pages.
//!
//! The entries are in *leaves*, one page each. The root lists the leaves in *blocks*, with each
//! leaf's first key and exact number of entries, so a count or the leaf of a key or rank is found
//! without reading a page. A change takes three steps, and is written about ten times in all:
//!
//! 1. Its delta puts it among the block's *changes* in the root. That needs no page.
//! 2. The changes of a block move to a *patch*: a page of changes for any of its leaves. The root
//!    keeps a *mark* of 4 bytes for each, with its leaf and some bits of its key's hash.
//! 3. A leaf with many changes is rewritten, and so is a block with 16 patches. Scattered
//!    additions wait for the latter, so a growing block is rewritten about once per doubling.
//!
//! A lookup therefore reads one page, or in rare cases up to one more per patch. A range reads its
//! leaves and those patches that have changes for them. An absent key often needs no page
//! (`filter.rs`).
//!
//! A replaced or removed entry is *stale*, and takes space until its leaf is rewritten. Each leaf
//! counts those, so that the space can be reclaimed without waiting for further changes. That also
//! rewrites the other leaves that the block's patches have changes for: until a patch is freed,
//! the changes that leaves have taken from it are stored twice, which can outweigh the gain.
//!
//! A key's first byte is its *section*, 0 or 1. Each section's entries are counted.
//!
//! ```text
//! image   = family count count { block }            the entries of each section
//! block   = count { leaf } count { patch } count { mark } count { string: item } [stale]
//! stale   = 0 { count }                             the stale entries of each leaf, if any
//! leaf    = string: first key · count · length [page]      length 0: empty, without a page
//! patch   = page length
//! mark    = 4 bytes: leaf (6 bits), hash (12), patch (4), item of the patch (10)
//! item    = number: 4 * (length of the key) + state · key · value     in pages too
//! state   = 0 added | 1 updated | 2 removed
//! delta   = { 0 key value | 1 key value | 2 key     add, update or remove: as the state
//!           | 3 family block count patch            its first changes become a patch
//!           | 4 family block count { run } }        leaves are rewritten, with their changes
//! run     = first count count { leaf }              the old leaves, then the new ones
//! ```
//!
//! Numbers and strings are encoded as in [`crate::wire`]; a family and a page take 8 bytes. Deltas
//! refer to blocks by position, so the rules for splitting and dropping blocks are part of the
//! format.

mod block;
mod changes;
mod delta;
mod erase;
mod filter;
mod image;
mod packed;
mod read;
mod salvage;
mod spans;
#[cfg(test)]
pub(crate) mod tests;
mod write_back;

use std::ops::Range;
use std::sync::Arc;

use ferric_engine::{Dirty, Footprint};

use block::{Block, Leaf, Size};
pub use delta::{Delta, each_change};
use spans::Spans;

use crate::shared_vec::SharedVec;

/// Number of sections.
const SECTIONS: usize = 2;

/// The root of a map. A clone shares the blocks, copy on write.
#[derive(Clone)]
pub struct Map {
    /// The family of its pages; 0 until it has had one.
    family: u64,
    /// Never empty. The first key of the first one is empty.
    blocks: SharedVec<Slot>,
    spans: Spans,
    lens: [usize; SECTIONS],
    /// The sum of the blocks' sizes.
    size: Size,
    dirty: Dirty,
    /// The last block that kept patches when some of its leaves were rewritten, or the blocks that
    /// it has been split into.
    rewritten: Range<usize>,
}

/// A block, with what searches of all blocks need.
#[derive(Clone)]
struct Slot {
    /// See [`prefix`].
    prefix: u64,
    len: usize,
    dirty: usize,
    /// See [`Block::emptied_bytes`].
    emptied: usize,
    /// The sum of [`Leaf::stale_bytes`].
    stale: u64,
    block: Arc<Block>,
}

impl Slot {
    /// How much writing its changes back would free. 0 if it has none.
    fn density(&self) -> usize {
        self.dirty + self.emptied
    }
}

/// The first bytes of a key, which decide most comparisons.
fn prefix(key: &[u8]) -> u64 {
    if let Some(bytes) = key.first_chunk() {
        return u64::from_be_bytes(*bytes);
    }
    let mut bytes = [0; 8];
    bytes[..key.len()].copy_from_slice(key);
    u64::from_be_bytes(bytes)
}

/// A leaf: the position of its block, and its position in that.
#[derive(Clone, Copy)]
struct Place {
    block: usize,
    leaf: usize,
}

impl Default for Map {
    fn default() -> Map {
        Map::of_blocks(0, [0; SECTIONS], vec![Block::empty()])
    }
}

impl Map {
    fn of_blocks(family: u64, lens: [usize; SECTIONS], blocks: Vec<Block>) -> Map {
        let (spans, size, dirty, rewritten) = Default::default();
        let mut map =
            Map { family, blocks: SharedVec::default(), spans, lens, size, dirty, rewritten };
        map.replace_blocks(0..0, blocks);
        map
    }

    /// The number of entries in a section.
    #[inline]
    pub fn len(&self, section: u8) -> usize {
        self.lens[usize::from(section)]
    }

    /// The family and size of its pages.
    pub fn footprint(&self) -> Footprint {
        Footprint { family: self.family, paged: self.size.paged, ..Footprint::default() }
    }

    /// The changes that it has yet to write back.
    pub fn dirty(&self) -> Dirty {
        self.dirty
    }

    /// The root's memory in bytes.
    pub fn heap_bytes(&self) -> usize {
        self.blocks.capacity() * size_of::<Slot>() + self.size.heap + self.dirty.total
    }

    /// About the length of the root's image.
    pub fn image_len(&self) -> usize {
        self.size.image
    }

    /// Appends the numbers of its pages. A patch may occur more than once.
    pub fn page_numbers(&self, out: &mut Vec<u64>) {
        self.blocks.iter().for_each(|slot| out.extend(slot.block.pages()));
    }

    /// The position of the block that a key belongs to.
    fn block_of(&self, key: &[u8]) -> usize {
        let wanted = prefix(key);
        let after = self.blocks.partition_point(|slot| {
            slot.prefix < wanted || slot.prefix == wanted && slot.block.first_key(0) <= key
        });
        after.saturating_sub(1)
    }

    fn place_of(&self, key: &[u8]) -> Place {
        let block = self.block_of(key);
        Place { block, leaf: self.blocks[block].block.leaf_of(key) }
    }

    /// Puts `blocks` in place of those at `range`.
    fn replace_blocks(&mut self, range: Range<usize>, blocks: Vec<Block>) {
        for slot in self.blocks.range(range.clone()) {
            self.size = self.size - slot.block.size();
            self.dirty.total -= slot.dirty;
            self.dirty.stale -= slot.stale;
        }
        let slots = blocks.into_iter().map(|block| {
            let (prefix, len) = (prefix(block.first_key(0)), block.len());
            let (dirty, emptied) = (block.changes.weight(), block.emptied_bytes());
            let stale = block.leaves.iter().map(Leaf::stale_bytes).sum();
            self.size = self.size + block.size();
            self.dirty.total += dirty;
            self.dirty.stale += stale;
            Slot { prefix, len, dirty, emptied, stale, block: Arc::new(block) }
        });
        let mut slots: Vec<Slot> = slots.collect();
        let at = range.start;
        if let (1, [slot]) = (range.len(), &mut slots[..]) {
            std::mem::swap(&mut self.blocks[at], slot);
            self.spans.update(&self.blocks, at, (slot.len, slot.density()));
        } else {
            self.blocks.splice(range, slots);
            self.spans.rebuild_from(&self.blocks, at);
        }
        self.dirty.densest = self.spans.max_density();
    }
}
