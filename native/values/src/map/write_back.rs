//! Chooses and builds the pages that take changes out of a map's root, and stale entries out of
//! its leaves.

use std::ops::Range;

use ferric_engine::{PageError, PageSource, WriteBack, WriteBackRequest};

use super::block::{Block, LeafSpec, MAX_PATCH_ITEMS, MAX_PATCHES, PageRef, Run};
use super::changes::{Item, State};
use super::{Map, delta};
use crate::page::{PageWriter, WORD};

/// A leaf is rewritten by itself once its changes amount to its size divided by this.
const DENSE_PART: usize = 4;
/// A leaf shorter than the target divided by this is rewritten together with its neighbour.
const SHORT_PART: usize = 4;
/// A step rewrites leaves of about this many bytes at most. The shard is locked meanwhile.
const MAX_STEP_BYTES: usize = 512 << 10;
/// The root holds each leaf's separator. Keys with a longer common prefix than the minimum get
/// leaves of this many separators, up to the maximum bytes.
const PAGE_PER_SEPARATOR: usize = 32;
const MIN_LONG_SEPARATOR: usize = 256;
const MAX_STRETCHED: usize = 96 << 10;
/// Allowance for the header and key of a page's record, which should fit the page's size class.
const RECORD_BYTES: usize = 128;

/// The changes of a leaf that are in the root.
#[derive(Clone, Copy, Default)]
pub(super) struct Changed {
    count: usize,
    additions: usize,
    removals: usize,
    bytes: usize,
}

pub(super) fn changes_per_leaf(block: &Block) -> Vec<Changed> {
    let mut changed = vec![Changed::default(); block.leaves.len()];
    for (leaf, change) in block.changes_by_leaf() {
        changed[leaf].count += 1;
        let state = Item::of(change).state;
        changed[leaf].additions += usize::from(state == State::Added);
        changed[leaf].removals += usize::from(state == State::Removed);
        changed[leaf].bytes += change.len();
    }
    changed
}

/// Whether a block's changes are mostly additions, and so scattered that a patch and its share of
/// the block's next rewrite are shorter than their leaves. Unlike other changes, additions have
/// rarely read their leaves, and leave nothing stale in them.
fn grows_by_patches(block: &Block, changed: &[Changed], patch_len: usize) -> bool {
    let sum = |of: fn(&Changed) -> usize| changed.iter().map(of).sum::<usize>();
    let pages = || block.leaves.iter().map(|leaf| leaf.page.bytes as usize);
    let touched = pages().zip(changed).filter(|(_, it)| it.count > 0).map(|(bytes, _)| bytes);
    let bytes = sum(|it| it.bytes);
    let share = pages().sum::<usize>() / MAX_PATCHES * bytes.div_ceil(patch_len);
    sum(|it| it.removals) == 0
        && 2 * sum(|it| it.additions) > sum(|it| it.count)
        && changed.iter().all(|it| it.bytes <= patch_len / 2)
        // A leaf's rewrite would also read its patches, without freeing them.
        && bytes + share < touched.sum::<usize>() * if block.patches.is_empty() { 1 } else { 2 }
}

/// Which of a block's leaves to rewrite; none if its changes should become a patch.
fn choose_leaves(block: &Block, len: usize, patch_len: usize) -> Vec<Range<usize>> {
    let (count, changed) = (block.leaves.len(), changes_per_leaf(block));
    // Its changes do not fit a patch well, or a rewrite frees space.
    let is_urgent = |at: usize| {
        let Changed { removals, bytes, .. } = changed[at];
        bytes >= len / 2 || removals > 0 && removals * DENSE_PART >= block.leaves[at].len as usize
    };
    let is_dense = |at: usize| {
        let (leaf, Changed { count, bytes, .. }) = (block.leaves[at], changed[at]);
        count > 0
            && (is_urgent(at)
                || bytes * DENSE_PART >= leaf.page.bytes as usize
                || (count + block.marks_of(at).len()) * DENSE_PART >= leaf.len as usize)
    };
    // A patch needs no read. Rewriting a few scattered leaves waits for the disk to free little.
    let bytes_of = |at: usize| changed[at].bytes;
    let dense_bytes: usize = (0..count).filter(|&at| is_dense(at)).map(bytes_of).sum();
    let is_worthwhile = 2 * dense_bytes >= (0..count).map(bytes_of).sum();
    let has_dense = is_worthwhile || (0..count).any(is_urgent);
    let prefers_patch = patch_len > len && grows_by_patches(block, &changed, patch_len);
    let wanted: Vec<bool> = if has_dense && !prefers_patch {
        (0..count).map(is_dense).collect()
    } else if block.patches.len() == MAX_PATCHES {
        (0..count).map(|at| changed[at].count > 0 || !block.marks_of(at).is_empty()).collect()
    } else {
        return Vec::new();
    };
    runs_of((block, &changed), &wanted, len, MAX_STEP_BYTES)
}

/// For each leaf, whether it has changes in patches, but no stale entries.
fn only_patched(block: &Block) -> impl Iterator<Item = bool> {
    let leaves = block.leaves.iter().enumerate();
    leaves.map(|(at, leaf)| leaf.stale == 0 && !block.marks_of(at).is_empty())
}

/// The first wanted leaves, up to about `max_bytes`, each with its short neighbours.
pub(super) fn runs_of(
    (block, changed): (&Block, &[Changed]),
    wanted: &[bool],
    len: usize,
    max_bytes: usize,
) -> Vec<Range<usize>> {
    let count = block.leaves.len();
    let is_short = |at: usize| {
        let leaf = block.leaves[at];
        leaf.len == 0 || leaf.page.bytes as usize + changed[at].bytes < len / SHORT_PART
    };
    let (mut runs, mut bytes) = (Vec::<Range<usize>>::new(), 0);
    for at in (0..count).filter(|&at| wanted[at]) {
        if bytes >= max_bytes {
            break;
        }
        bytes += block.leaves[at].page.bytes as usize + changed[at].bytes;
        let start = at - (0..at).rev().take_while(|&it| is_short(it)).count();
        let end = at + 1 + (at + 1..count).take_while(|&it| is_short(it)).count();
        match runs.last_mut() {
            Some(run) if start <= run.end => run.end = run.end.max(end),
            _ => runs.push(start..end),
        }
    }
    runs
}

/// Divides entries evenly into pages of about `len` bytes, and at most a third more.
fn divide(entries: &PageWriter, len: usize) -> Vec<Range<usize>> {
    let max = (len + len / 3).saturating_sub(RECORD_BYTES).max(len);
    let count = ((entries.len() + len / 2) / len).max(entries.len().div_ceil(max)).max(1);
    let target = entries.len().div_ceil(count);
    let (mut pages, mut start, mut bytes) = (Vec::new(), 0, 0);
    for (at, item) in entries.items().enumerate() {
        if at > start && (bytes >= target || bytes + item.len() + WORD > max) {
            pages.push(start..at);
            (start, bytes) = (at, 0);
        }
        bytes += item.len() + WORD;
    }
    pages.push(start..entries.count());
    pages
}

/// The shortest prefix of `next` that is greater than `previous`.
fn separator<'k>(previous: &[u8], next: &'k [u8]) -> &'k [u8] {
    let common = previous.iter().zip(next).take_while(|(a, b)| a == b).count();
    &next[..next.len().min(common + 1)]
}

/// Adds a page of these items to `built`.
fn add_page<'i>(
    built: &mut WriteBack,
    request: &mut WriteBackRequest<'_>,
    items: impl Iterator<Item = &'i [u8]>,
) -> Result<PageRef, PageError> {
    let mut page = PageWriter::new(request.len + request.len / 3);
    items.for_each(|item| page.push_bytes(item));
    if page.count() == 0 {
        return Ok(PageRef::default());
    }
    let (page, number) = (page.finish(), (request.new_number)().ok_or(PageError::Damaged)?);
    let bytes = u32::try_from(page.len()).map_err(|_| PageError::Damaged)?;
    built.pages.push((number, page));
    Ok(PageRef { number, bytes })
}

impl Map {
    /// See [`ferric_engine::Paged::write_back`].
    ///
    /// # Errors
    /// A page cannot be read.
    pub fn write_back(
        &self,
        mut request: WriteBackRequest<'_>,
        pages: &mut dyn PageSource,
    ) -> Result<Option<WriteBack>, PageError> {
        let mut dirty = (0..self.blocks.len()).filter(|&at| self.blocks[at].dirty > 0);
        let chosen = match request.choice {
            None => self.spans.densest(&self.blocks),
            Some(choice) => dirty.nth(choice as usize % dirty.clone().count().max(1)),
        };
        let Some(at) = chosen else { return Ok(None) };
        let (block, mut built) = (&*self.blocks[at].block, WriteBack::default());
        let patch_len = request.max_patch_len.max(request.len);
        let runs = choose_leaves(block, request.len, patch_len);
        if !runs.is_empty() {
            self.rewrite((at, block), &runs, &mut request, pages, &mut built)?;
            return Ok(Some(built));
        }
        let (mut count, mut bytes) = (0, 0);
        for change in block.changes.iter().take(MAX_PATCH_ITEMS) {
            bytes += change.len() + WORD;
            if count > 0 && bytes > patch_len {
                break;
            }
            count += 1;
        }
        let items = block.changes.iter().take(count);
        let page = add_page(&mut built, &mut request, items)?;
        built.delta = delta::patch(request.family, at, count, page);
        Ok(Some(built))
    }

    /// See [`ferric_engine::Paged::reclaim`].
    ///
    /// # Errors
    /// A page cannot be read.
    pub fn reclaim(
        &self,
        mut request: WriteBackRequest<'_>,
        pages: &mut dyn PageSource,
    ) -> Result<Option<WriteBack>, PageError> {
        let mut stale = (0..self.blocks.len()).filter(|&at| self.blocks[at].stale > 0);
        let chosen = match request.choice {
            _ if self.dirty.stale == 0 => None,
            None => {
                // An emptied leaf is freed without a read or a write.
                let gain = |&at: &usize| (self.blocks[at].emptied > 0, self.blocks[at].stale);
                let best = stale.max_by_key(gain);
                best.filter(|at| gain(at).0).or_else(|| self.unfinished_block()).or(best)
            }
            Some(choice) => stale.nth(choice as usize % stale.clone().count().max(1)),
        };
        let Some(at) = chosen else { return Ok(None) };
        let (block, mut built) = (&*self.blocks[at].block, WriteBack::default());
        // The stale leaves come last, so that reclaiming stays due until the patches are freed.
        let mut wanted: Vec<bool> = only_patched(block).collect();
        if !wanted.contains(&true) {
            wanted = block.leaves.iter().map(|leaf| leaf.stale > 0).collect();
        }
        let max_bytes = std::mem::replace(&mut request.max_bytes, usize::MAX);
        let runs = runs_of((block, &changes_per_leaf(block)), &wanted, request.len, max_bytes);
        self.rewrite((at, block), &runs, &mut request, pages, &mut built)?;
        Ok(Some(built))
    }

    /// A block that still has patches after the last rewrite of some of its leaves.
    fn unfinished_block(&self) -> Option<usize> {
        let block = |at: usize| &*self.blocks[at].block;
        let patched = self.rewritten.clone().filter(|&at| !block(at).patches.is_empty());
        patched.max_by_key(|&at| only_patched(block(at)).any(|it| it))
    }

    pub(super) fn prefetch_leaves(
        &self,
        block: &Block,
        leaves: &mut dyn Iterator<Item = usize>,
        pages: &mut dyn PageSource,
    ) -> Result<(), PageError> {
        let needed = leaves.filter(|&leaf| block.leaves[leaf].len > 0);
        let mut needed: Vec<u64> = needed.flat_map(|leaf| block.pages_of(leaf)).collect();
        needed.sort_unstable();
        needed.dedup();
        pages.prefetch(&mut needed.into_iter().map(|number| self.page_id(number)))
    }

    pub(super) fn rewrite(
        &self,
        (at, block): (usize, &Block),
        runs: &[Range<usize>],
        request: &mut WriteBackRequest<'_>,
        pages: &mut dyn PageSource,
        built: &mut WriteBack,
    ) -> Result<(), PageError> {
        let leaves = || runs.iter().flat_map(Range::clone);
        let stored = leaves().map(|leaf| block.leaves[leaf].page.bytes as usize);
        let changed = leaves().flat_map(|leaf| block.changes_of(leaf)).map(<[u8]>::len);
        if stored.chain(changed).sum::<usize>() > request.max_bytes {
            return Err(PageError::Long);
        }
        self.prefetch_leaves(block, &mut leaves(), pages)?;

        let mut contents = Vec::with_capacity(runs.len());
        for run in runs {
            let mut entries = PageWriter::new(run.len() * request.len);
            run.clone().try_for_each(|leaf| self.merge_leaf(block, leaf, pages, &mut entries))?;
            contents.push(entries);
        }
        let mut replacements: Vec<Run<'_>> = Vec::with_capacity(runs.len());
        for (run, entries) in runs.iter().zip(&contents) {
            let (key, mut specs) = (|at: usize| Item::of(entries.item(at)).key, Vec::new());
            let last = entries.count().checked_sub(1);
            let shared = last.map_or(0, |last| separator(key(0), key(last)).len());
            let len = request.len.max((PAGE_PER_SEPARATOR * shared).min(MAX_STRETCHED));
            let len =
                if shared < MIN_LONG_SEPARATOR || last == Some(0) { request.len } else { len };
            for items in divide(entries, len) {
                let first_key = match items.start {
                    0 => block.first_key(run.start),
                    start => separator(key(start - 1), key(start)),
                };
                let len = items.len() as u32;
                let page = add_page(built, request, items.map(|at| entries.item(at)))?;
                specs.push(LeafSpec { first_key, page, len });
            }
            replacements.push((run.clone(), specs));
        }
        built.delta = delta::rewrite(request.family, at, &replacements);

        // Patches are left to the collector: a block that has been split shares them.
        let old = leaves().map(|leaf| block.leaves[leaf].page).filter(|page| page.bytes > 0);
        for page in old {
            built.replaced.push(page.number);
            built.replaced_bytes += u64::from(page.bytes);
        }
        let mut freed = block.patches.clone();
        let kept = (0..block.leaves.len()).filter(|at| !runs.iter().any(|run| run.contains(at)));
        kept.flat_map(|leaf| block.patches_of(leaf)).for_each(|patch| freed[patch].bytes = 0);
        built.replaced_bytes += freed.iter().map(|patch| u64::from(patch.bytes)).sum::<u64>();
        Ok(())
    }
}
