//! When a value that is searched by element gets pages, how long they are, when the changes
//! that its root holds are written back to them, and the space of stale elements is reclaimed.

use std::sync::atomic::Ordering;

use crate::format::version::Format;
use crate::keyspace::chains::Chain;
use crate::keyspace::paged::Paged;
use crate::log::Tier;
use crate::store::core::Core;

/// A point read fetches a whole page, so these pages are as short as the root's size allows. Like
/// [`super::MAX_PAGE`], each length is three quarters of a power of two.
const MIN_LEAF: u64 = 3 << 10;
/// A page takes about 64 bytes in its root and the index. Pages get longer once a value has one
/// per this many bytes of the budget, or `MAX_LEAVES`.
const BUDGET_PER_LEAF: u64 = 512;
const MAX_LEAVES: u64 = 1 << 19;
/// A patch is short enough to be read through the page cache, and at most a segment divided by the
/// part. Reclaiming stores 16 patches twice for a while, which a full disk's reserve must hold.
const MAX_PATCH_BYTES: u64 = 15 << 10;
const PATCH_SEGMENT_PART: u64 = 256;
/// A smaller object is loaded whole in about the time that its root and a page take.
const MIN_CONVERTED: u64 = 12 << 10;
/// An object below this size is *medium*. It gets pages only in place of its eviction, and only
/// while the store has at most one family per `BUDGET_PER_FAMILY` bytes of its budget: about 1 KiB
/// for each always stays in memory.
const MIN_LARGE: u64 = 128 << 10;
const BUDGET_PER_FAMILY: u64 = 4 << 10;
/// Converting an object of up to this size takes some milliseconds.
const CHEAP_CONVERSION: u64 = 2 << 20;
/// A larger object gets pages although it fits, since loading it would take many seconds.
const MAX_UNCONVERTED: u64 = 1 << 30;
/// While memory is short, a root may hold changes of its pages' size divided by this.
const PAGED_PER_DIRTY: u64 = 64;
/// A large value's root may hold changes of its pages' size divided by this. The pages written per
/// change then do not grow with the value. The limits are a part of the budget, a size that loads
/// quickly, and a part of the budget for all objects together.
const PAGED_PER_SCALED_DIRTY: u64 = 32;
const BUDGET_PER_SCALED_DIRTY: u64 = 8;
const MAX_SCALED_DIRTY: u64 = 32 << 20;
const BUDGET_PER_SCALED_OBJECTS: u64 = 3;
/// Changes of this many pages in one place are written back at once. That bounds what a
/// transaction copies, and what a range read merges.
const DENSE_PAGES: usize = 8;
/// A root may exceed its allowances by this many bytes, at least, before writers have to help.
const OVERDUE_SLACK: usize = 1 << 20;
/// Pages are rewritten while more than their size divided by this is stale: in a value that is
/// being changed, where waiting saves writes, and in an idle one.
const BUSY_STALE_PART: u64 = 4;
const IDLE_STALE_PART: u64 = 16;

/// How urgently the changes in a root should be written back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    None,
    Due,
    /// The background work has fallen behind.
    Overdue,
}

impl Core {
    /// See [`crate::Observer::is_mirrored`].
    pub(crate) fn is_mirrored(&self, name: &[u8]) -> bool {
        self.expiry.observer().is_mirrored(name)
    }

    /// The target length of the pages of a value of this size.
    pub(crate) fn leaf_len(&self, value_bytes: u64) -> usize {
        if let Some(len) = self.collections.codec().fixed_page_len() {
            return len;
        }
        let leaves = (self.residency.memory().max() / BUDGET_PER_LEAF).clamp(1, MAX_LEAVES);
        let multiple = (value_bytes / leaves).div_ceil(MIN_LEAF).next_power_of_two();
        (MIN_LEAF * multiple).min(super::MAX_PAGE) as usize
    }

    /// See [`crate::WriteBackRequest::max_patch_len`].
    pub(crate) fn max_patch_len(&self) -> usize {
        MAX_PATCH_BYTES.min(self.log.segments.size() / PATCH_SEGMENT_PART) as usize
    }

    /// Bytes of changes that one root may hold while memory is plentiful.
    pub(super) fn max_dirty(&self) -> usize {
        let of_budget = self.residency.memory().max() / super::RESIDENT_PART;
        let chosen = of_budget.min(super::MAX_RESIDENT) as usize;
        self.collections.codec().fixed_page_len().map_or(chosen, |len| 2 * len)
    }

    /// Bytes of changes that a root with `paged` bytes of pages and `dirty` of changes may hold, if
    /// it is large enough for more than `usual`.
    fn scaled_dirty(&self, paged: u64, dirty: usize, usual: usize) -> Option<usize> {
        let wanted = (paged / PAGED_PER_SCALED_DIRTY).min(MAX_SCALED_DIRTY);
        if wanted <= usual as u64 || self.collections.codec().fixed_page_len().is_some() {
            return None;
        }
        let budget = self.residency.memory().max();
        let others = self.collections.objects().heap.used().saturating_sub(dirty as u64);
        let free = (budget / BUDGET_PER_SCALED_OBJECTS).saturating_sub(others);
        let allowed = wanted.min(budget / BUDGET_PER_SCALED_DIRTY).min(free) as usize;
        (allowed > usual).then_some(allowed)
    }

    pub(crate) fn write_back_urgency(&self, root: &dyn Paged) -> Urgency {
        let dirty = root.dirty();
        // A stream has changes to write back without having been converted.
        if dirty.total == 0 || self.log.format.get() < Format::V6 {
            return Urgency::None;
        }
        let (paged, objects) = (root.footprint().paged, self.collections.objects());
        let (len, most) = (self.leaf_len(paged), self.max_dirty());
        let dense = DENSE_PAGES * len;
        let scaled = self.scaled_dirty(paged, dirty.total, most);
        if dirty.total > scaled.unwrap_or(most) + most.max(OVERDUE_SLACK)
            || dirty.densest > dense + OVERDUE_SLACK
        {
            return Urgency::Overdue;
        }
        let allowed = match objects.heap.used() > objects.limit() / 2 {
            true => most.min((paged / PAGED_PER_DIRTY) as usize + 2 * len),
            false => most,
        };
        let allowed = scaled.unwrap_or(allowed);
        if dirty.total > allowed || dirty.densest > dense { Urgency::Due } else { Urgency::None }
    }

    /// Whether a root's pages should be rewritten for the space that their stale elements take.
    #[inline]
    pub(crate) fn is_reclaim_due(&self, root: &dyn Paged, is_idle: bool) -> bool {
        let (stale, admission) = (root.dirty().stale, &self.log.admission);
        if stale == 0 {
            return false;
        }
        // Removals take space themselves, so on a full disk each has to free some at once. Before
        // that, there may already be too little space for a large one, or to write them back.
        if admission.is_nearly_full()
            || admission.is_tight() && (is_idle || admission.is_blocked(Tier::Remove))
        {
            return true;
        }
        let paged = root.footprint().paged;
        let part = if is_idle { IDLE_STALE_PART } else { BUSY_STALE_PART };
        stale > paged / part && stale > self.leaf_len(paged) as u64
    }

    /// Whether a value in memory has no pages, and is large enough for some.
    #[inline]
    pub(crate) fn can_convert(&self, chain: &Chain) -> bool {
        let codec = self.collections.codec();
        let Some(object) = chain.object.as_deref().filter(|_| codec.is_convertible(chain.meta))
        else {
            return false;
        };
        let is_large = match codec.fixed_page_len() {
            Some(len) => object.image_len() > len,
            None => chain.heap() as u64 >= self.min_converted(),
        };
        is_large
            && self.log.format.get() >= Format::V6
            && chain.journal().is_none()
            && !self.is_mirrored(&chain.key)
    }

    #[inline]
    fn min_converted(&self) -> u64 {
        if self.has_room_for_family() { MIN_CONVERTED } else { MIN_LARGE }
    }

    /// Whether a small value may get its first pages.
    #[inline]
    pub(super) fn has_room_for_family(&self) -> bool {
        let families = self.collections.pages().families.load(Ordering::Relaxed);
        families < self.residency.memory().max() / BUDGET_PER_FAMILY
    }

    /// Whether a value without pages should get some. One that fits in memory is faster without.
    #[inline]
    pub(crate) fn is_conversion_due(&self, chain: &Chain) -> bool {
        self.can_convert(chain)
            && (chain.was_evicted
                || self.collections.codec().fixed_page_len().is_some()
                || chain.heap() as u64 >= MIN_LARGE && self.is_memory_short(chain))
    }

    /// [`Core::is_conversion_due`] for a queued value. It may have been evicted since, and a small
    /// one's chain does not remember that.
    pub(super) fn is_conversion_still_due(&self, chain: &Chain) -> bool {
        self.is_conversion_due(chain) || self.can_convert(chain) && self.is_memory_short(chain)
    }

    /// Whether a value that fits in memory should get pages for the sake of the next start.
    pub(super) fn is_early_conversion_due(&self, chain: &Chain) -> bool {
        self.can_convert(chain) && self.is_slow_to_decode(chain) && !self.log.admission.is_tight()
    }

    /// Whether a value would be slow to load now, and is getting pages or due to get them.
    pub(super) fn awaits_early_conversion(&self, chain: &Chain) -> bool {
        let is_converting = chain.journal().is_some() && !self.is_root(chain.meta);
        is_converting && self.is_slow_to_decode(chain) || self.is_early_conversion_due(chain)
    }

    fn is_slow_to_decode(&self, chain: &Chain) -> bool {
        chain.object.as_deref().is_some_and(|it| self.collections.codec().is_slow_to_decode(it))
    }

    /// Whether the object of a value that is being converted should become the root's whole copy.
    pub(crate) fn keeps_whole_copy(&self, chain: &Chain) -> bool {
        self.is_slow_to_decode(chain) && !chain.was_evicted && !self.is_memory_short(chain)
    }

    /// Whether a root should get a whole copy. That needs twice the memory that it will take, so
    /// that it is not freed again soon.
    pub(super) fn is_whole_copy_due(&self, chain: &Chain) -> bool {
        let Some(root) = chain.object.as_deref().filter(|it| it.whole_copy().is_none()) else {
            return false;
        };
        let bytes = 2 * root.paged().map_or(0, |root| root.footprint().paged);
        self.is_root(chain.meta)
            && self.is_slow_to_decode(chain)
            && chain.journal().is_none()
            && !chain.was_evicted
            && !self.would_memory_be_short(bytes, bytes)
    }

    /// Whether memory is too short to keep this object whole.
    #[inline]
    pub(super) fn is_memory_short(&self, chain: &Chain) -> bool {
        self.would_memory_be_short(chain.heap() as u64, 0)
    }

    /// [`Core::is_memory_short`] for an object of `object_bytes`, with `more_bytes` in use.
    fn would_memory_be_short(&self, object_bytes: u64, more_bytes: u64) -> bool {
        let (budget, objects) = (self.residency.memory().max(), self.collections.objects());
        // The open segments take their part only while clients write.
        let open = (2 * self.log.segments.size()).min(budget / 2);
        let capacity = objects.capacity().clamp(budget / 4, budget - open);
        let max_used = match object_bytes < CHEAP_CONVERSION {
            // A growing value converts while that is cheap, before any other has to.
            true => capacity.min(objects.limit()) / 16 * 11,
            false => capacity / 16 * 13,
        };
        // A conversion can double the value's memory while it is being changed.
        object_bytes > MAX_UNCONVERTED.min(budget / 5 * 2)
            || objects.heap.used() + more_bytes > max_used
    }

    /// Whether a value needs any work on its pages after a change.
    #[inline]
    pub(crate) fn needs_pages(&self, chain: &Chain) -> bool {
        let Some(object) = chain.object.as_deref() else { return false };
        match object.paged() {
            Some(root) => {
                let is_due = self.is_spill_due(object)
                    || self.write_back_urgency(root) > Urgency::None
                    || self.is_reclaim_due(root, false);
                is_due && !self.is_mirrored(&chain.key)
            }
            None => self.is_conversion_due(chain),
        }
    }
}
