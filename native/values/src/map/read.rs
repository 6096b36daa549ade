//! Reading a map through its pages.

use std::cmp::Ordering;
use std::ops::{ControlFlow, Range};

use ferric_engine::{PageError, PageId, PageSource};

use super::block::Block;
use super::changes::{Item, State};
use super::{Map, Place};
use crate::page::{Page, PageWriter};

/// The range of the number of leaves that a visit fetches together. It starts small, because the
/// visitor may stop early.
const WINDOW: std::ops::RangeInclusive<usize> = 8..=64;
/// A visit of at most this many entries starts with the largest window, since each cold one
/// restarts its command.
const SHORT_VISIT: usize = 256;

/// Receives the keys and values of entries.
pub type Visitor<'v> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'v;

pub(super) fn item_of(page: Page<'_>, at: usize) -> Result<Item<'_>, PageError> {
    Item::parse(page.item(at)?).map_err(|_| PageError::Damaged)
}

/// The number of a page's items whose keys are less than `key`.
fn lower_bound(page: Page<'_>, key: &[u8]) -> Result<usize, PageError> {
    let (mut low, mut high) = (0, page.count());
    while low < high {
        let middle = low.midpoint(high);
        if item_of(page, middle)?.key < key { low = middle + 1 } else { high = middle }
    }
    Ok(low)
}

impl Map {
    pub(super) fn page_id(&self, number: u64) -> PageId {
        PageId { family: self.family, number }
    }

    pub(super) fn block(&self, place: Place) -> &Block {
        &self.blocks[place.block].block
    }

    /// The pages that [`Map::get`] may read for a key.
    pub fn pages_for(&self, key: &[u8], out: &mut Vec<PageId>) {
        let place = self.place_of(key);
        let (block, leaf) = (self.block(place), self.block(place).leaves[place.leaf]);
        if block.changes.get(key).is_none() && leaf.len > 0 {
            let patches = block.marks_for(place.leaf, key).map(|it| block.patches[it.patch()]);
            // A mark is nearly always the key's own.
            let page = patches.chain(leaf.page_for(key)).find(|page| page.bytes > 0);
            out.extend(page.map(|page| self.page_id(page.number)));
        }
    }

    /// Passes the value of a key to `use_value`; `None` if the key has no entry.
    ///
    /// # Errors
    /// A page cannot be read.
    pub fn get<R>(
        &self,
        key: &[u8],
        pages: &mut dyn PageSource,
        use_value: impl FnOnce(&[u8]) -> R,
    ) -> Result<Option<R>, PageError> {
        let block = &*self.blocks[self.block_of(key)].block;
        if let Some(change) = block.changes.get(key) {
            return Ok(change.live_value().map(use_value));
        }
        let at = block.leaf_of(key);
        let leaf = block.leaves[at];
        if leaf.len == 0 {
            return Ok(None);
        }
        for mark in block.marks_for(at, key) {
            let page = Page::parse(pages.read(self.page_id(block.patches[mark.patch()].number))?)?;
            let item = item_of(page, mark.item())?;
            if item.key == key {
                return Ok(item.live_value().map(use_value));
            }
        }
        if leaf.page_for(key).is_none() {
            return Ok(None);
        }
        let page = Page::parse(pages.read(self.page_id(leaf.page.number))?)?;
        match lower_bound(page, key)? {
            at if at == page.count() => Ok(None),
            at => Ok(Some(item_of(page, at)?)
                .filter(|it| it.key == key)
                .map(|it| use_value(it.value))),
        }
    }

    /// Appends the entries of a leaf, with its patches and changes applied. They are valid items.
    pub(super) fn merge_leaf(
        &self,
        block: &Block,
        at: usize,
        pages: &mut dyn PageSource,
        out: &mut PageWriter,
    ) -> Result<(), PageError> {
        let (leaf, before) = (block.leaves[at], out.count());
        if leaf.len == 0 {
            return Ok(());
        }
        let mut patched = PageWriter::new(0);
        for patch in block.patches_of(at) {
            let page = Page::parse(pages.read(self.page_id(block.patches[patch].number))?)?;
            for mark in block.marks_of(at).iter().filter(|mark| mark.patch() == patch) {
                item_of(page, mark.item())?;
                patched.push_bytes(page.item(mark.item())?);
            }
        }
        let oldest_first = patched.items().chain(block.changes_of(at));
        let mut changes: Vec<(Item<'_>, &[u8])> =
            oldest_first.map(|bytes| (Item::of(bytes), bytes)).collect();
        if patched.count() > 0 {
            changes.reverse();
            changes.sort_by_key(|(item, _)| item.key);
            changes.dedup_by_key(|(item, _)| item.key);
        }
        let mut changes = changes.into_iter().peekable();
        let put = |out: &mut PageWriter, (item, bytes): (Item<'_>, &[u8])| {
            if item.state != State::Removed {
                out.push_bytes(bytes);
            }
        };
        if leaf.page.bytes > 0 {
            let page = Page::parse(pages.read(self.page_id(leaf.page.number))?)?;
            for position in 0..page.count() {
                let bytes = page.item(position)?;
                let stored = Item::parse(bytes).map_err(|_| PageError::Damaged)?;
                let mut order = Ordering::Less;
                while let Some(change) = changes.next_if(|(item, _)| item.key <= stored.key) {
                    order = change.0.key.cmp(stored.key);
                    put(out, change);
                }
                if order == Ordering::Less {
                    put(out, (stored, bytes));
                }
            }
        }
        changes.for_each(|change| put(out, change));
        if out.count() - before == leaf.len as usize { Ok(()) } else { Err(PageError::Damaged) }
    }

    fn prefetch(&self, places: &[Place], pages: &mut dyn PageSource) -> Result<(), PageError> {
        let of_leaf = |place: &Place| self.block(*place).pages_of(place.leaf);
        let mut numbers: Vec<u64> = places.iter().flat_map(of_leaf).collect();
        numbers.sort_unstable();
        numbers.dedup();
        match numbers.len() {
            0 | 1 => Ok(()),
            _ => pages.prefetch(&mut numbers.into_iter().map(|number| self.page_id(number))),
        }
    }

    /// The number of entries whose keys are less than `key`.
    ///
    /// # Errors
    /// A page cannot be read.
    pub fn rank(&self, key: &[u8], pages: &mut dyn PageSource) -> Result<usize, PageError> {
        let place = self.place_of(key);
        let block = self.block(place);
        let before = self.spans.len_before(&self.blocks, place.block)
            + block.leaves[..place.leaf].iter().map(|leaf| leaf.len as usize).sum::<usize>();
        if block.leaves[place.leaf].len == 0 || block.first_key(place.leaf) == key {
            return Ok(before);
        }
        if block.marks_of(place.leaf).is_empty() && block.changes_of(place.leaf).next().is_none() {
            let page = pages.read(self.page_id(block.leaves[place.leaf].page.number))?;
            return Ok(before + lower_bound(Page::parse(page)?, key)?);
        }
        self.prefetch(&[place], pages)?;
        let mut entries = PageWriter::new(block.leaves[place.leaf].page.bytes as usize);
        self.merge_leaf(block, place.leaf, pages, &mut entries)?;
        Ok(before + entries.items().take_while(|bytes| Item::of(bytes).key < key).count())
    }

    /// The leaf with the entry of this rank, and the rank of its first entry.
    fn place_at(&self, rank: usize) -> Option<(Place, usize)> {
        let mut first = 0;
        let mut passes = |len: usize| {
            let is_before = first + len <= rank;
            first += if is_before { len } else { 0 };
            is_before
        };
        let block = self.spans.position(&self.blocks, &mut passes)?;
        let leaf =
            self.blocks[block].block.leaves.iter().position(|it| !passes(it.len as usize))?;
        Some((Place { block, leaf }, first))
    }

    fn neighbour(&self, Place { block, leaf }: Place, reverse: bool) -> Option<Place> {
        let count = |block: usize| self.blocks.get(block).map(|slot| slot.block.leaves.len());
        match reverse {
            false if leaf + 1 < count(block)? => Some(Place { block, leaf: leaf + 1 }),
            false => count(block + 1).map(|_| Place { block: block + 1, leaf: 0 }),
            true if leaf > 0 => Some(Place { block, leaf: leaf - 1 }),
            true => Some(Place { block: block.checked_sub(1)?, leaf: count(block - 1)? - 1 }),
        }
    }

    /// Passes the entries with these ranks to `visit` until it breaks, in order or in reverse.
    ///
    /// # Errors
    /// A page cannot be read.
    pub fn visit(
        &self,
        ranks: Range<usize>,
        reverse: bool,
        pages: &mut dyn PageSource,
        visit: &mut Visitor<'_>,
    ) -> Result<(), PageError> {
        let ranks = ranks.start..ranks.end.min(self.lens.iter().sum());
        if ranks.is_empty() {
            return Ok(());
        }
        let from = if reverse { ranks.end - 1 } else { ranks.start };
        let (start, first) = self.place_at(from).ok_or(PageError::Damaged)?;
        let len_of = |place: Place| self.block(place).leaves[place.leaf].len as usize;
        let mut skipped = if reverse { first + len_of(start) - 1 - from } else { from - first };
        let places = std::iter::successors(Some(start), |&place| self.neighbour(place, reverse));
        let mut places = places.filter(|&place| len_of(place) > 0);
        let mut left = ranks.len();
        let mut size = if left <= SHORT_VISIT { *WINDOW.end() } else { *WINDOW.start() };
        let mut entries = PageWriter::new(self.block(start).leaves[start.leaf].page.bytes as usize);
        while left > 0 {
            let (mut window, mut covered) = (Vec::new(), 0);
            while window.len() < size && covered < skipped + left {
                let place = places.next().ok_or(PageError::Damaged)?;
                covered += len_of(place);
                window.push(place);
            }
            self.prefetch(&window, pages)?;
            for place in window {
                entries.clear();
                self.merge_leaf(self.block(place), place.leaf, pages, &mut entries)?;
                for step in (std::mem::take(&mut skipped)..entries.count()).take(left) {
                    let at = if reverse { entries.count() - 1 - step } else { step };
                    let item = Item::of(entries.item(at));
                    left -= 1;
                    if visit(item.key, item.value).is_break() {
                        return Ok(());
                    }
                }
            }
            size = (2 * size).min(*WINDOW.end());
        }
        Ok(())
    }
}
