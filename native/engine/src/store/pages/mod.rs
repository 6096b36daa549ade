//! The pages of large collections: see [`crate::keyspace::paged`].
//!
//! Commands neither write nor delete pages. When a change leaves too much in a root, the engine
//! *spills* a page (`access/pages.rs`), in one atomic batch with the delta that references it.
//! Changed elements are *written back* in the same way (`access/write_back.rs`), and a value that
//! is searched by element gets its first pages by a conversion (`convert.rs`). If it has very many
//! elements, that happens early, and it stays in memory as well (`whole_copy.rs`).
//! Pages that no root references any more are found and deleted in the background (`collect.rs`).
//! Popping, trimming, deleting, overwriting, expiring and flushing therefore concern only the root.
//!
//! The size of the data counts a root by its contents, and pages by their records. The bytes that
//! roots have released are subtracted until the collector has deleted them. When that amount is
//! unknown, as after opening the store, nothing is evicted before the collector has examined every
//! root.

mod closing;
mod collect;
mod convert;
mod draft;
mod erase;
mod invariants;
pub(crate) mod keys;
mod policy;
mod queue;
mod reader;
mod registry;
mod rewrite;
mod tidy;
mod whole_copy;
mod worker;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ferric_runtime::random::HashSet;
use ferric_runtime::sync::{Condvar, Mutex};

pub(crate) use closing::prepare_next_start;
pub use draft::Draft;
pub use erase::PageErasure;
pub(crate) use erase::erase_within;
pub(crate) use invariants::PageChecks;
pub(crate) use policy::Urgency;
pub(crate) use queue::Due;
use queue::Queue;
pub use reader::PageReader;
pub(crate) use reader::{CopiedPages, LoadedPage};
pub(crate) use registry::Registry;
pub(crate) use rewrite::rewrite;
pub(crate) use tidy::help_write_back;
pub(crate) use worker::Worker;

use crate::format::meta::Meta;
use crate::format::version::Format;
use crate::keyspace::object::Object;
use crate::keyspace::paged::Footprint;
use crate::log::Tier;
use crate::log::counters::Counters;
use crate::store::core::Core;

/// The bounds of a page's length. Each is three quarters of a power of two, which is the estimated
/// size of a record in its size class.
const MIN_PAGE: u64 = 12 << 10;
const MAX_PAGE: u64 = 192 << 10;
/// The minimum for a value that [grows slowly](Footprint::grows_slowly).
const MIN_SHORT_PAGE: u64 = 3 << 10;
/// Pages grow with their value, which has about this many until they reach the maximum length.
const PAGES_PER_VALUE: u64 = 64;
/// A page is at most the memory budget divided by this, unless it has the minimum length.
const PAGES_PER_BUDGET: u64 = 256;
/// While objects have memory to spare, a value gets pages when it exceeds the budget divided by
/// `RESIDENT_PART`, or `MAX_RESIDENT` bytes.
const RESIDENT_PART: u64 = 32;
const MAX_RESIDENT: u64 = 8 << 20;

/// The state of an open store's pages.
#[derive(Default)]
pub(crate) struct Pages {
    /// Locked briefly, possibly while shards are locked.
    pub registry: Mutex<Registry>,
    /// Whether the registry covers the whole page key space. It does not after opening, nor once
    /// another node has written to that key space.
    pub is_complete: AtomicBool,
    /// The registry's families, as of the last round.
    families: AtomicU64,
    /// Snapshots of roots that are being read without a lock. Their pages stay.
    pub readers: Mutex<Vec<Arc<dyn Object>>>,
    /// Values whose write-back needs the disk, and values that should get pages.
    pub write_backs: Queue,
    conversions: Queue,
    /// Values that fit in memory, and should get pages or a whole copy when no conversion is due.
    preparations: Queue,
    /// Values whose stale elements are being reclaimed because disk space is tight.
    reclaims: Queue,
    /// The memory of the object that is being converted.
    pub converting_bytes: AtomicU64,
    /// Addresses of pages that could not be fetched.
    pub suspects: Mutex<HashSet<u64>>,
    /// How often an unknown amount of garbage arose, and how many of those times the collector has
    /// dealt with.
    dropped: AtomicU64,
    collected: AtomicU64,
    /// A caller is waiting for the collector.
    is_urgent: AtomicBool,
    /// The collector is serving such a caller.
    is_collecting: AtomicBool,
    /// How many of the bytes that roots have released the collector has dealt with.
    collected_bytes: AtomicU64,
    /// Bytes of the pages of drafts. They are no key's data yet, so nothing is evicted for them.
    draft_bytes: AtomicU64,
    /// Records of the page key space that came from another node.
    pub entered: AtomicU64,
    /// Pages that were written since the store was opened.
    pub written: AtomicU64,
    /// Whether the thread for conversions has started. A read-only store has none.
    has_converter: AtomicBool,
    /// The store is about to close, so whole copies are of no use.
    is_closing: AtomicBool,
    sleep: Mutex<()>,
    wake: Condvar,
    conversion_wanted: Condvar,
    conversion_ended: Condvar,
}

impl Pages {
    /// Records that an unknown amount of garbage may exist.
    pub(crate) fn note_dropped(&self) {
        self.dropped.fetch_add(1, Ordering::AcqRel);
    }

    /// Whether the store may have pages. After opening, the registry does not list them yet.
    pub(crate) fn may_exist(&self) -> bool {
        self.has_unknown_garbage() || !self.registry.lock().is_empty()
    }

    fn has_unknown_garbage(&self) -> bool {
        self.dropped.load(Ordering::Acquire) != self.collected.load(Ordering::Acquire)
    }

    pub(crate) fn is_reclaiming(&self) -> bool {
        !self.reclaims.is_empty()
    }

    pub(crate) fn queue_reclaim(&self, value: Due) {
        self.reclaims.push(value);
        self.wake();
    }

    pub(crate) fn wake(&self) {
        let _sleep = self.sleep.lock();
        self.wake.notify_one();
    }

    /// Makes the collector examine every family at once.
    pub(crate) fn request_collection(&self) {
        if !self.is_urgent.swap(true, Ordering::AcqRel) {
            self.wake();
        }
    }

    /// Whether other background work on pages should give way to the collector.
    fn is_collection_requested(&self) -> bool {
        self.is_urgent.load(Ordering::Acquire)
    }

    pub(crate) fn queue_conversion(&self, value: Due) {
        self.conversions.push(value);
        let _sleep = self.sleep.lock();
        self.conversion_wanted.notify_one();
    }

    fn queue_preparation(&self, value: Due) {
        self.preparations.push(value);
        let _sleep = self.sleep.lock();
        self.conversion_wanted.notify_one();
    }

    /// Wakes both threads, once the store is closed.
    pub(crate) fn stop(&self) {
        let _sleep = self.sleep.lock();
        self.wake.notify_one();
        self.conversion_wanted.notify_one();
    }
}

impl Core {
    /// Counts pages, given with their numbers, that have been logged.
    pub(crate) fn count_pages_written(&self, pages: &[(u64, Vec<u8>)]) {
        Counters::add(&self.collections.pages().written, pages.len() as u64);
        let bytes = pages.iter().map(|(_, page)| page.len() as u64).sum();
        Counters::add(&self.log.counters.page_bytes, bytes);
    }

    /// Bytes of pages that roots have stopped referencing, since the store was opened.
    fn released_bytes(&self) -> u64 {
        self.keyspace.sizes().iter().map(|size| size.released()).sum()
    }

    /// The estimated bytes of pages that await collection, or belong to a draft.
    pub(crate) fn garbage_bytes(&self) -> u64 {
        let pages = self.collections.pages();
        let collected = pages.collected_bytes.load(Ordering::Acquire);
        self.released_bytes().saturating_sub(collected) + pages.draft_bytes.load(Ordering::Acquire)
    }

    /// Whether the size of the data includes an unknown amount of garbage. If so, collection starts
    /// at once, since the caller cannot tell how much to evict until then.
    pub(crate) fn awaits_collection(&self) -> bool {
        let pages = self.collections.pages();
        let awaits = pages.has_unknown_garbage();
        if awaits && !self.log.follows() {
            pages.request_collection();
        }
        awaits
    }

    /// Whether work on pages is about to give compaction garbage, while writes up to the tier
    /// `blocked` wait for space. Work that may itself be waiting does not count.
    pub(crate) fn expects_page_garbage(&self, blocked: Tier) -> bool {
        let pages = self.collections.pages();
        if blocked >= Tier::Delete || !self.knows_pages() || self.log.follows() {
            return false;
        }
        blocked < Tier::Reclaim && pages.is_reclaiming()
            || self.awaits_collection()
            || pages.is_collection_requested()
            || pages.is_collecting.load(Ordering::Acquire)
    }

    /// The number of the key space of pages: the last one.
    pub(crate) fn page_space(&self) -> u16 {
        self.keyspace.spaces().count - 1
    }

    /// Whether a value has pages, or has had some.
    #[inline]
    pub(crate) fn is_root(&self, meta: Meta) -> bool {
        meta.flags != 0 && meta.flags & self.collections.codec().paged_flag(meta.kind) != 0
    }

    /// Whether the codec supports pages. Without that, as in the offline tools, the store cannot
    /// tell which pages are needed.
    pub(crate) fn knows_pages(&self) -> bool {
        (0..16).any(|kind| self.collections.codec().paged_flag(kind) != 0)
    }

    /// The length of a value's next page.
    pub(crate) fn page_len(&self, of: &Footprint) -> usize {
        if let Some(len) = self.collections.codec().fixed_page_len() {
            return len;
        }
        let wanted = (of.paged + of.resident as u64) / PAGES_PER_VALUE;
        let min = self.min_page_len(of);
        let wanted =
            wanted.min(self.residency.memory().max() / PAGES_PER_BUDGET).clamp(min, MAX_PAGE);
        (min << (wanted / min).ilog2()) as usize
    }

    #[inline]
    fn min_page_len(&self, of: &Footprint) -> u64 {
        let is_short = of.grows_slowly && (of.family != 0 || self.has_room_for_family());
        if is_short { MIN_SHORT_PAGE } else { MIN_PAGE }
    }

    /// Whether a root holds so much that some of it belongs in a page.
    #[inline]
    pub(crate) fn is_spill_due(&self, object: &dyn Object) -> bool {
        let Some(footprint) = object.paged().map(|paged| paged.footprint()) else { return false };
        let fixed = self.collections.codec().fixed_page_len();
        let growing = if fixed.is_some() { 0 } else { footprint.growing };
        let resident = (footprint.resident - growing) as u64;
        let min = fixed.map_or_else(|| self.min_page_len(&footprint), |len| len as u64);
        if resident < min || self.log.format.get() < Format::V5 {
            return false;
        }
        let is_wanted = fixed.is_some() || footprint.family != 0 || footprint.grows_slowly
            || resident >= (self.residency.memory().max() / RESIDENT_PART).min(MAX_RESIDENT)
            // Many values of medium size must not push each other out of memory.
            || self.collections.objects().heap.used() > self.collections.objects().limit() / 2;
        is_wanted && resident >= self.page_len(&footprint) as u64
    }

    /// Whether edits have left a root with far more slices than its size calls for.
    pub(crate) fn is_fragmented(&self, of: &Footprint) -> bool {
        let len = self.page_len(of) as u64;
        of.slices as u64 > 4 + len / 256 + 4 * (of.paged / len)
    }
}
