//! A block: consecutive leaves, with their patches and changes.

use std::ops::{Add, Range, Sub};

use ferric_engine::{Malformed, prefetch_all};
use xxhash_rust::xxh3::xxh3_64;

use super::changes::{Changes, Item};
use super::filter::Filter;

/// The limits that the bits of a [`Mark`] set.
pub(super) const MAX_LEAVES: usize = 64;
pub(super) const MAX_PATCHES: usize = 16;
pub(super) const MAX_PATCH_ITEMS: usize = 1024;

/// Typical bytes of a leaf or patch in an image, without the key.
const IMAGE_BYTES: usize = 12;
/// Enough for the first keys of a full block, unless they have long common prefixes.
const MAX_PREFETCHED_KEY_BYTES: usize = 512;

/// A page and its length. The length is 0 if there is no page.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct PageRef {
    pub number: u64,
    pub bytes: u32,
}

/// A leaf as a block holds it.
#[derive(Clone, Copy)]
pub(super) struct Leaf {
    pub page: PageRef,
    /// Its entries, with the effect of all patches and changes.
    pub len: u32,
    /// The entries in its page and patches that later changes have replaced or removed.
    pub stale: u32,
    /// The keys in its page.
    pub filter: Filter,
}

impl Leaf {
    fn new(page: PageRef, len: u32) -> Leaf {
        Leaf { page, len, stale: 0, filter: Filter::UNKNOWN }
    }

    /// Its page, if that may have this key.
    pub(super) fn page_for(&self, key: &[u8]) -> Option<PageRef> {
        (self.page.bytes > 0 && self.filter.may_contain(key)).then_some(self.page)
    }

    /// About how many bytes a rewrite would free, if its entries are of similar length.
    pub(super) fn stale_bytes(&self) -> u64 {
        match u64::from(self.stale) {
            0 => 0,
            stale => (u64::from(self.page.bytes) * stale).div_ceil(stale + u64::from(self.len)),
        }
    }
}

/// A leaf outside a block.
#[derive(Clone, Copy)]
pub(super) struct LeafSpec<'k> {
    /// No greater than any of its keys, and greater than all of the previous leaf.
    pub first_key: &'k [u8],
    pub page: PageRef,
    pub len: u32,
}

/// An item of a patch that its leaf's page does not have yet. Marks sort by leaf, hash and age.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Mark(pub u32);

impl Mark {
    fn new(leaf: usize, hash: u32, patch: usize, item: usize) -> Mark {
        Mark((leaf as u32) << 26 | hash << 14 | (patch as u32) << 10 | item as u32)
    }

    /// The hash needs no secret: keys that collide cost at most one read per patch.
    fn hash_of(key: &[u8]) -> u32 {
        xxh3_64(key) as u32 & 0xfff
    }

    pub(super) fn leaf(self) -> usize {
        (self.0 >> 26) as usize
    }

    fn hash(self) -> u32 {
        self.0 >> 14 & 0xfff
    }

    pub(super) fn patch(self) -> usize {
        (self.0 >> 10 & 0xf) as usize
    }

    pub(super) fn item(self) -> usize {
        (self.0 & 0x3ff) as usize
    }
}

/// Bytes of blocks: in pages, in memory without their changes, and in an image.
#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    pub paged: u64,
    pub heap: usize,
    pub image: usize,
}

impl Add for Size {
    type Output = Size;

    fn add(self, Size { paged, heap, image }: Size) -> Size {
        Size { paged: self.paged + paged, heap: self.heap + heap, image: self.image + image }
    }
}

impl Sub for Size {
    type Output = Size;

    fn sub(self, Size { paged, heap, image }: Size) -> Size {
        Size { paged: self.paged - paged, heap: self.heap - heap, image: self.image - image }
    }
}

/// Old leaves, and the new ones that replace them.
pub(super) type Run<'k> = (Range<usize>, Vec<LeafSpec<'k>>);

#[derive(Clone, Default)]
pub(super) struct Block {
    /// At least one.
    pub leaves: Vec<Leaf>,
    /// The leaves' first keys, one after another, and where each ends.
    keys: Vec<u8>,
    key_ends: Vec<u32>,
    /// The oldest first.
    pub patches: Vec<PageRef>,
    /// Sorted.
    pub marks: Vec<Mark>,
    pub changes: Changes,
}

impl Block {
    pub(super) fn empty() -> Block {
        let leaf = Leaf::new(PageRef::default(), 0);
        Block { leaves: vec![leaf], key_ends: vec![0], ..Block::default() }
    }

    /// A block without patches and changes.
    ///
    /// # Errors
    /// The leaves are too few or too many, or not in order.
    pub(super) fn of_leaves(specs: &[LeafSpec<'_>]) -> Result<Block, Malformed> {
        let is_sorted = specs.windows(2).all(|two| two[0].first_key < two[1].first_key);
        if !is_sorted || !(1..=MAX_LEAVES).contains(&specs.len()) {
            return Err(Malformed);
        }
        let mut keys = Vec::with_capacity(specs.iter().map(|spec| spec.first_key.len()).sum());
        let mut leaves = Vec::with_capacity(specs.len());
        let mut key_ends = Vec::with_capacity(specs.len());
        for &LeafSpec { first_key, page, len } in specs {
            keys.extend_from_slice(first_key);
            key_ends.push(u32::try_from(keys.len()).map_err(|_| Malformed)?);
            leaves.push(Leaf::new(page, len));
        }
        Ok(Block { leaves, keys, key_ends, ..Block::default() })
    }

    #[inline]
    pub(super) fn first_key(&self, leaf: usize) -> &[u8] {
        let start = leaf.checked_sub(1).map_or(0, |previous| self.key_ends[previous]);
        &self.keys[start as usize..self.key_ends[leaf] as usize]
    }

    pub(super) fn spec(&self, leaf: usize) -> LeafSpec<'_> {
        let Leaf { page, len, .. } = self.leaves[leaf];
        LeafSpec { first_key: self.first_key(leaf), page, len }
    }

    /// The number of entries.
    pub(super) fn len(&self) -> usize {
        self.leaves.iter().map(|leaf| leaf.len as usize).sum()
    }

    /// Requests the memory in which a key's leaf and change are searched first.
    pub(super) fn prefetch(&self) {
        prefetch_all(&self.key_ends);
        prefetch_all(&self.keys[..self.keys.len().min(MAX_PREFETCHED_KEY_BYTES)]);
        self.changes.prefetch();
    }

    /// The leaf that one of the block's keys belongs to.
    pub(super) fn leaf_of(&self, key: &[u8]) -> usize {
        let (mut low, mut high) = (0, self.leaves.len());
        while high - low > 1 {
            let middle = low.midpoint(high);
            if self.first_key(middle) <= key { low = middle } else { high = middle }
        }
        low
    }

    fn page_refs(&self) -> impl Iterator<Item = PageRef> {
        let leaves = self.leaves.iter().map(|leaf| leaf.page).filter(|page| page.bytes > 0);
        leaves.chain(self.patches.iter().copied())
    }

    pub(super) fn pages(&self) -> impl Iterator<Item = u64> {
        self.page_refs().map(|page| page.number)
    }

    pub(super) fn size(&self) -> Size {
        let common = self.keys.len() + size_of_val(&self.marks[..]);
        let arrays = size_of_val(&self.leaves[..])
            + size_of_val(&self.key_ends[..])
            + size_of_val(&self.patches[..]);
        Size {
            paged: self.page_refs().map(|page| u64::from(page.bytes)).sum(),
            heap: size_of::<Block>() + common + arrays,
            image: common
                + self.changes.image_len()
                + IMAGE_BYTES * (self.leaves.len() + self.patches.len()),
        }
    }

    pub(super) fn marks_of(&self, leaf: usize) -> &[Mark] {
        let later = &self.marks[self.marks.partition_point(|mark| mark.leaf() < leaf)..];
        &later[..later.partition_point(|mark| mark.leaf() == leaf)]
    }

    /// The marks of a leaf that may be for this key, the newest first.
    pub(super) fn marks_for(&self, leaf: usize, key: &[u8]) -> impl Iterator<Item = Mark> {
        let marks = self.marks_of(leaf);
        let hash = if marks.is_empty() { 0 } else { Mark::hash_of(key) };
        marks.iter().rev().copied().filter(move |mark| mark.hash() == hash)
    }

    /// The patches that have changes for a leaf, by position, the oldest first.
    pub(super) fn patches_of(&self, leaf: usize) -> impl Iterator<Item = usize> + use<> {
        let bits = self.marks_of(leaf).iter().fold(0u16, |bits, mark| bits | 1 << mark.patch());
        (0..self.patches.len()).filter(move |patch| bits & 1 << patch != 0)
    }

    /// The pages that hold a leaf's entries.
    pub(super) fn pages_of(&self, leaf: usize) -> impl Iterator<Item = u64> {
        let own = Some(self.leaves[leaf].page).filter(|page| page.bytes > 0);
        let patches = self.patches_of(leaf).map(|patch| self.patches[patch]);
        patches.chain(own).map(|page| page.number)
    }

    pub(super) fn changes_of(&self, leaf: usize) -> impl Iterator<Item = &[u8]> {
        let end = (leaf + 1 < self.leaves.len()).then(|| self.first_key(leaf + 1));
        self.changes.range(self.first_key(leaf), end)
    }

    /// All changes with their leaves, in one pass.
    pub(super) fn changes_by_leaf(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let mut leaf = 0;
        self.changes.iter().map(move |change| {
            let key = Item::of(change).key;
            while leaf + 1 < self.leaves.len() && self.first_key(leaf + 1) <= key {
                leaf += 1;
            }
            (leaf, change)
        })
    }

    /// Bytes of the pages that its changes have emptied. Removals take little memory, so their
    /// own weight would never get a page with a long entry freed.
    pub(super) fn emptied_bytes(&self) -> usize {
        let leaves = self.leaves.iter().enumerate();
        let emptied =
            leaves.filter(|(at, it)| it.len == 0 && self.changes_of(*at).next().is_some());
        emptied.map(|(_, leaf)| leaf.page.bytes as usize).sum()
    }

    /// The block after its first `count` changes have moved to a patch.
    ///
    /// # Errors
    /// It has too few changes, or too many patches.
    pub(super) fn with_patch(&self, count: usize, page: PageRef) -> Result<Block, Malformed> {
        let (mut block, patch) = (self.clone(), self.patches.len());
        let is_valid = (1..=MAX_PATCH_ITEMS.min(self.changes.len())).contains(&count);
        if !is_valid || patch == MAX_PATCHES || page.bytes == 0 {
            return Err(Malformed);
        }
        block.marks.reserve_exact(count);
        for (item, (leaf, change)) in self.changes_by_leaf().take(count).enumerate() {
            block.marks.push(Mark::new(leaf, Mark::hash_of(Item::of(change).key), patch, item));
        }
        block.marks.sort();
        block.patches.push(page);
        block.changes = self.changes.select((0..).map(|at| at >= count));
        Ok(block)
    }

    /// The blocks that replace this one after runs of its leaves have been rewritten. A block with
    /// too many leaves is split evenly into blocks that are at most three quarters full.
    ///
    /// # Errors
    /// The runs are not in order, or do not match the leaves that they replace.
    pub(super) fn rewritten(&self, runs: &[Run<'_>]) -> Result<Vec<Block>, Malformed> {
        // Each leaf, with its old position if it keeps its marks and changes.
        let (mut leaves, mut next) = (Vec::new(), 0);
        let kept = |old: usize| (self.spec(old), Some(old));
        for (old, new) in runs {
            let replaced = self.leaves.get(old.clone()).filter(|it| !it.is_empty());
            let len: u64 = replaced.ok_or(Malformed)?.iter().map(|it| u64::from(it.len)).sum();
            if old.start < next
                || new.iter().map(|it| u64::from(it.len)).sum::<u64>() != len
                || new.first().is_none_or(|it| it.first_key != self.first_key(old.start))
            {
                return Err(Malformed);
            }
            leaves.extend((next..old.start).map(kept));
            leaves.extend(new.iter().map(|&spec| (spec, None)));
            next = old.end;
        }
        leaves.extend((next..self.leaves.len()).map(kept));
        let parts = match leaves.len() {
            ..=MAX_LEAVES => 1,
            len => len.div_ceil(MAX_LEAVES / 4 * 3),
        };
        leaves.chunks(leaves.len().div_ceil(parts)).map(|part| self.part(part)).collect()
    }

    /// A block of new and old leaves. It lists the patches that the old ones still need.
    fn part(&self, leaves: &[(LeafSpec<'_>, Option<usize>)]) -> Result<Block, Malformed> {
        let specs: Vec<LeafSpec<'_>> = leaves.iter().map(|(spec, _)| *spec).collect();
        let mut block = Block::of_leaves(&specs)?;
        let kept = || leaves.iter().enumerate().filter_map(|(new, (_, old))| Some((new, (*old)?)));
        let mut is_used = [false; MAX_PATCHES];
        kept().flat_map(|(_, old)| self.patches_of(old)).for_each(|patch| is_used[patch] = true);
        let mut positions = [0; MAX_PATCHES];
        for (old, patch) in self.patches.iter().enumerate().filter(|(old, _)| is_used[*old]) {
            positions[old] = block.patches.len();
            block.patches.push(*patch);
        }
        for (new, old) in kept() {
            block.leaves[new] = self.leaves[old];
            let moved = |it: &Mark| Mark::new(new, it.hash(), positions[it.patch()], it.item());
            block.marks.extend(self.marks_of(old).iter().map(moved));
        }
        block.marks.shrink_to_fit();
        let kept_bits = kept().fold(0u64, |bits, (_, old)| bits | 1 << old);
        if kept_bits != 0 {
            let is_kept = self.changes_by_leaf().map(|(leaf, _)| kept_bits & 1 << leaf != 0);
            block.changes = self.changes.select(is_kept);
        }
        Ok(block)
    }

    /// Whether it holds nothing at all, so that the previous block can take over its keys.
    pub(super) fn is_vacant(&self) -> bool {
        self.changes.weight() == 0 && self.pages().next().is_none()
    }
}
