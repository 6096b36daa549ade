//! The share of the memory budget that search indexes, queries and cursors take.
//!
//! Eviction frees only what clients' writes have added. A build or an import can therefore leave the
//! indexes above their limit, but never costs a document.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

use ferric_engine::Engine;
use ferric_runtime::sync::Mutex;
use ferric_runtime::time;
use ferric_search::{Context, Error};

/// A query may take this much whatever others hold. The number of workers bounds their sum.
const MIN_QUERY_BYTES: usize = 4 << 20;
/// Eviction frees the memory at which writes are limited divided by this.
const EVICTED_DIVISOR: u64 = 64;
/// A write evicts its size divided by this in addition, so that a cache returns to its limit.
const SURCHARGE_DIVISOR: u64 = 8;
/// Indexes are no longer a full cache when they are below their limit by that divided by this.
const RELIEF_DIVISOR: u64 = 16;
/// Writes that have overrun the hard limit evict the budget divided by this at a time.
const OVERRUN_DIVISOR: u64 = 8;

/// Why an index has changed its size.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    Build,
    Writes,
    /// Work on a graph, or the end of the index.
    Upkeep,
}

/// Whose writes fill the indexes.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Writer {
    #[default]
    Unknown,
    /// The indexes are a full cache.
    Clients,
    /// Also a migration, or a move of slots.
    Import,
}

#[derive(Default)]
struct Ledger {
    /// Of the indexes whose builds have ended, and of the others.
    built_bytes: u64,
    building_bytes: u64,
    /// What eviction may free.
    owed_bytes: u64,
    writer: Writer,
}

/// The memory of all indexes, queries and cursors of a node.
#[derive(Default)]
pub struct Memory {
    /// Nothing is locked under it. The atomics repeat its state for the path of a request.
    ledger: Mutex<Ledger>,
    index_bytes: AtomicU64,
    /// Of queries and cursors. It makes caches shrink, but never limits writes.
    query_bytes: AtomicU64,
    is_full: AtomicBool,
    is_cache: AtomicBool,
    is_eviction_due: AtomicBool,
}

impl Memory {
    pub fn bytes(&self) -> u64 {
        self.index_bytes.load(Relaxed) + self.query_bytes.load(Relaxed)
    }

    /// Whether writes that could grow an index are refused, or need an eviction.
    #[inline]
    pub fn is_full(&self) -> bool {
        self.is_full.load(Relaxed)
    }

    /// Whether clients keep the indexes at their limit, also just after an eviction.
    #[inline]
    pub fn is_cache(&self) -> bool {
        self.is_cache.load(Relaxed)
    }

    pub(super) fn is_eviction_due(&self) -> bool {
        self.is_eviction_due.load(Relaxed)
    }

    /// Notes that an index has changed its size.
    pub(super) fn replace(&self, old_bytes: usize, new_bytes: usize, cause: Cause) {
        let ledger = &mut *self.ledger.lock();
        let change = difference(old_bytes, new_bytes);
        self.index_bytes.fetch_add(change, Relaxed);
        let sum = match cause {
            Cause::Build => &mut ledger.building_bytes,
            Cause::Writes | Cause::Upkeep => &mut ledger.built_bytes,
        };
        *sum = sum.wrapping_add(change);
        if cause == Cause::Writes && ledger.writer == Writer::Clients {
            let surcharge = new_bytes.saturating_sub(old_bytes) as u64 / SURCHARGE_DIVISOR;
            ledger.owed_bytes = ledger.owed_bytes.saturating_add_signed(change as i64) + surcharge;
        }
    }

    /// Makes the current size count for the store's caches and for writes.
    pub fn publish(&self, engine: &Engine) {
        engine.set_external_memory(self.bytes());
        self.update(engine, |_| ());
    }

    /// Notes a client's write to full indexes, for which documents may be evicted.
    pub fn note_cache_write(&self, engine: &Engine) {
        self.update(engine, |ledger| ledger.writer = Writer::Clients);
    }

    /// Notes a write for which nothing may be evicted.
    pub fn note_import(&self, engine: &Engine) {
        self.update(engine, |ledger| ledger.writer = Writer::Import);
    }

    pub fn is_importing(&self) -> bool {
        self.ledger.lock().writer == Writer::Import
    }

    /// Asks for an eviction, because clients have written documents that an index has no room for.
    pub fn note_overrun(&self, engine: &Engine) {
        self.update(engine, |ledger| {
            ledger.writer = Writer::Clients;
            ledger.owed_bytes = ledger.owed_bytes.max(engine.max_memory() / OVERRUN_DIVISOR);
        });
    }

    fn update(&self, engine: &Engine, change: impl FnOnce(&mut Ledger)) {
        let limit = write_limit(engine);
        let step = limit / EVICTED_DIVISOR;
        let mut ledger = self.ledger.lock();
        change(&mut ledger);
        let has_room = ledger.built_bytes < limit - limit / RELIEF_DIVISOR;
        if engine.has_source() {
            ledger.writer = Writer::Import;
        } else if ledger.writer == Writer::Clients && has_room {
            ledger.writer = Writer::Unknown;
        }
        ledger.owed_bytes = ledger.owed_bytes.min(ledger.built_bytes.saturating_sub(limit - step));
        // Not their sum: a build that may yet fail must not stop the writes to other indexes.
        self.is_full.store(ledger.built_bytes.max(ledger.building_bytes) >= limit, Relaxed);
        self.is_cache.store(ledger.writer == Writer::Clients, Relaxed);
        self.is_eviction_due.store(ledger.owed_bytes >= step.max(1), Relaxed);
    }

    /// The bytes for which documents may still be added. Builds give way to writes.
    pub fn headroom(&self, engine: &Engine, cause: Cause) -> usize {
        let ledger = self.ledger.lock();
        let building_bytes = if cause == Cause::Build { ledger.building_bytes } else { 0 };
        let left = hard_limit(engine).saturating_sub(ledger.built_bytes + building_bytes);
        usize::try_from(left).unwrap_or(usize::MAX)
    }

    /// The bytes that a move may add. It stops short of where clients' writes would evict.
    pub fn import_headroom(&self, engine: &Engine) -> u64 {
        let limit = write_limit(engine);
        (limit - limit / RELIEF_DIVISOR).saturating_sub(self.index_bytes.load(Relaxed))
    }

    /// The bytes that an eviction has yet to free.
    pub(super) fn owed_bytes(&self) -> u64 {
        self.ledger.lock().owed_bytes
    }
}

/// One query's part of the memory, until this is dropped.
pub(super) struct Charge {
    memory: Arc<Memory>,
    bytes: AtomicUsize,
}

impl Charge {
    pub fn new(memory: &Arc<Memory>) -> Charge {
        Charge { memory: Arc::clone(memory), bytes: AtomicUsize::new(0) }
    }

    /// Raises the charge to `bytes`, unless indexes and queries would exceed [`hard_limit`], or
    /// other requests have left the budget or the process no memory.
    pub(super) fn grow(&self, engine: &Engine, bytes: usize) -> bool {
        let before = self.set(bytes);
        let is_full = || {
            self.memory.bytes() > hard_limit(engine)
                || engine.account().is_crowded(0)
                || !engine.account().can_spare(bytes.saturating_sub(before) as u64)
        };
        if bytes > MIN_QUERY_BYTES && is_full() {
            self.set(before);
            return false;
        }
        engine.set_external_memory(self.memory.bytes());
        true
    }

    /// Runs work that reads no index, and charges its memory.
    pub(super) fn merge<R>(
        &self,
        engine: &Engine,
        timeout: Duration,
        work: impl FnOnce(&Context<'_>) -> Result<R, Error>,
    ) -> Result<R, String> {
        let deadline = time::now() + timeout;
        let context = Context {
            now_ms: 0,
            visible: None,
            interrupted: &|| time::now() >= deadline,
            grant_memory: &|bytes| self.grow(engine, bytes),
        };
        work(&context).map_err(|error| error.to_string())
    }

    /// Returns the previous charge. The store learns of the change in the indexer's next round.
    pub(super) fn set(&self, bytes: usize) -> usize {
        let before = self.bytes.swap(bytes, Relaxed);
        if before != bytes {
            self.memory.query_bytes.fetch_add(difference(before, bytes), Relaxed);
        }
        before
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The number whose wrapping addition changes a sum from one size to the other.
fn difference(old_bytes: usize, new_bytes: usize) -> u64 {
    (new_bytes as u64).wrapping_sub(old_bytes as u64)
}

/// The size of the indexes from which writes are limited.
fn write_limit(engine: &Engine) -> u64 {
    engine.max_memory() / 2
}

/// The size from which a new index fails on a server that evicts. It is a little above
/// [`write_limit`], so that the index of a full cache can be dropped and created again.
pub fn cache_build_limit(engine: &Engine) -> u64 {
    engine.max_memory() / 16 * 9
}

/// The size from which indexes remain incomplete. It leaves space for the writes that were in a
/// backlog when [`write_limit`] was reached.
pub fn hard_limit(engine: &Engine) -> u64 {
    engine.max_memory() / 8 * 7
}
