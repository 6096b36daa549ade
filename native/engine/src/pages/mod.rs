//! The pages of large lists and streams: see [`crate::paged`].
//!
//! Commands neither write nor delete pages. When a change leaves too much in a root, the engine
//! *spills* a page (`access/pages.rs`), in one atomic batch with the delta that names it. Pages
//! that no root names any more are found and deleted in the background (`collect.rs`). Popping,
//! trimming, deleting, overwriting, expiring and flushing therefore concern only the root.

mod collect;
pub(crate) mod keys;
mod reader;
mod registry;
mod tidy;
mod worker;

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Condvar, Mutex};

pub(crate) use reader::LoadedPage;
pub use reader::PageReader;
pub(crate) use registry::Registry;
pub(crate) use worker::Worker;

use crate::core::Core;
use crate::format::Format;
use crate::meta::Meta;
use crate::object::Object;
use crate::paged::Footprint;

/// The lengths of pages. Each is three quarters of a power of two, which is what a record of its
/// size class is taken to weigh.
const MIN_PAGE: u64 = 12 << 10;
const MAX_PAGE: u64 = 192 << 10;
/// Pages grow with their value, which has about this many until they are as long as they get.
const PAGES_A_VALUE: u64 = 64;
/// No page is longer than one part in this many of the memory budget, unless it is the shortest.
const PAGES_A_BUDGET: u64 = 256;
/// While objects have memory to spare, a value gets pages when it exceeds one part in this many of
/// the budget, or this many bytes.
const RESIDENT_PART: u64 = 32;
const MAX_RESIDENT: u64 = 8 << 20;

/// What an open store knows of its pages.
#[derive(Default)]
pub(crate) struct Pages {
    /// Locked for a moment, possibly while shards are locked.
    pub registry: Mutex<Registry>,
    /// Whether the registry covers the whole key space. It does not after opening, nor once another
    /// node has written to that.
    pub is_complete: AtomicBool,
    /// Snapshots of roots that are being read without a lock. Their pages stay.
    pub readers: Mutex<Vec<Arc<dyn Object>>>,
    /// Addresses of pages that could not be fetched.
    pub suspects: Mutex<HashSet<u64>>,
    /// How often roots were deleted, and how many of those times the collector has dealt with.
    dropped: AtomicU64,
    collected: AtomicU64,
    /// Somebody waits for that.
    is_urgent: AtomicBool,
    /// Pages that were written since the store was opened.
    pub written: AtomicU64,
    sleep: Mutex<()>,
    wake: Condvar,
}

impl Pages {
    /// Notes that roots were deleted.
    pub(crate) fn note_dropped(&self) {
        self.dropped.fetch_add(1, Ordering::AcqRel);
    }

    /// Whether the size of the data still includes pages of deleted roots. If so, they are
    /// collected at once, since the caller cannot tell how much else has to go until then.
    pub(crate) fn awaits_collection(&self) -> bool {
        let awaits = self.dropped.load(Ordering::Acquire) != self.collected.load(Ordering::Acquire);
        if awaits && !self.is_urgent.swap(true, Ordering::AcqRel) {
            self.wake();
        }
        awaits
    }

    pub(crate) fn wake(&self) {
        let _sleep = self.sleep.lock();
        self.wake.notify_one();
    }
}

impl Core {
    /// The number of the key space of pages: the last one.
    pub(crate) fn page_space(&self) -> u16 {
        self.spaces.count - 1
    }

    /// Whether a value has pages, or has had some.
    #[inline]
    pub(crate) fn is_root(&self, meta: Meta) -> bool {
        meta.flags != 0 && meta.flags & self.codec.paged_flag(meta.kind) != 0
    }

    /// Whether the store's values can have pages at all. Without knowing them, as in the offline
    /// tools, nobody can tell which pages are needed.
    pub(crate) fn knows_pages(&self) -> bool {
        (0..16).any(|kind| self.codec.paged_flag(kind) != 0)
    }

    /// The length of a value's next page.
    pub(crate) fn page_len(&self, of: &Footprint) -> usize {
        if let Some(len) = self.codec.fixed_page_len() {
            return len;
        }
        let wanted = (of.paged + of.resident as u64) / PAGES_A_VALUE;
        let wanted = wanted.min(self.memory.max() / PAGES_A_BUDGET).clamp(MIN_PAGE, MAX_PAGE);
        (MIN_PAGE << (wanted / MIN_PAGE).ilog2()) as usize
    }

    /// Whether a root holds so much that some of it belongs in a page.
    #[inline]
    pub(crate) fn is_spill_due(&self, object: &dyn Object) -> bool {
        let Some(footprint) = object.paged().map(|paged| paged.footprint()) else { return false };
        let fixed = self.codec.fixed_page_len();
        let growing = if fixed.is_some() { 0 } else { footprint.growing };
        let resident = (footprint.resident - growing) as u64;
        if resident < fixed.map_or(MIN_PAGE, |len| len as u64) || self.log.format.get() < Format::V5
        {
            return false;
        }
        let is_wanted = fixed.is_some() || footprint.family != 0
            || resident >= (self.memory.max() / RESIDENT_PART).min(MAX_RESIDENT)
            // Many values of medium size must not push each other out of memory.
            || self.objects.heap.used() > self.objects.limit() / 2;
        is_wanted && resident >= self.page_len(&footprint) as u64
    }

    /// Whether edits have left a root with far more slices than its size calls for.
    pub(crate) fn is_fragmented(&self, of: &Footprint) -> bool {
        let len = self.page_len(of) as u64;
        of.slices as u64 > 4 + len / 256 + 4 * (of.paged / len)
    }
}
