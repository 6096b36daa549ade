//! The share of the memory budget that search indexes, queries and cursors take.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

use ferric_engine::Engine;
use ferric_runtime::time;
use ferric_search::{Context, Error};

/// A query may take this much whatever others hold. The number of workers bounds their sum.
const MIN_QUERY_BYTES: usize = 4 << 20;
/// Eviction frees the memory at which writes are limited divided by this.
const EVICTED_DIVISOR: u64 = 64;

/// The memory of all indexes, queries and cursors of a node.
#[derive(Default)]
pub(crate) struct Memory {
    index_bytes: AtomicU64,
    /// Of queries and cursors. It makes caches shrink, but never limits writes.
    query_bytes: AtomicU64,
    is_full: AtomicBool,
}

impl Memory {
    pub(crate) fn bytes(&self) -> u64 {
        self.index_bytes.load(Relaxed) + self.query_bytes.load(Relaxed)
    }

    /// Whether writes that could grow an index are refused, or need an eviction.
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Relaxed)
    }

    /// Notes that an index has changed its size.
    pub(crate) fn replace(&self, old_bytes: usize, new_bytes: usize) {
        self.index_bytes.fetch_add(difference(old_bytes, new_bytes), Relaxed);
    }

    /// Makes the current size count for the store's caches and for writes.
    pub(crate) fn publish(&self, engine: &Engine) {
        engine.set_external_memory(self.bytes());
        self.is_full.store(self.index_bytes.load(Relaxed) >= write_limit(engine), Relaxed);
    }

    /// The bytes for which documents may still be added.
    pub(crate) fn headroom(&self, engine: &Engine) -> usize {
        let left = hard_limit(engine).saturating_sub(self.index_bytes.load(Relaxed));
        usize::try_from(left).unwrap_or(usize::MAX)
    }

    /// The bytes that an eviction has yet to free.
    pub(super) fn excess(&self, engine: &Engine) -> u64 {
        let limit = write_limit(engine);
        self.index_bytes.load(Relaxed).saturating_sub(limit - limit / EVICTED_DIVISOR)
    }
}

/// One query's part of the memory, until this is dropped.
pub(super) struct Charge {
    memory: Arc<Memory>,
    bytes: AtomicUsize,
}

impl Charge {
    pub(crate) fn new(memory: &Arc<Memory>) -> Charge {
        Charge { memory: Arc::clone(memory), bytes: AtomicUsize::new(0) }
    }

    /// Raises the charge to `bytes`, unless indexes and queries would exceed [`hard_limit`].
    pub(super) fn grow(&self, engine: &Engine, bytes: usize) -> bool {
        let before = self.set(bytes);
        if bytes > MIN_QUERY_BYTES && self.memory.bytes() > hard_limit(engine) {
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

/// The size from which indexes remain incomplete. It leaves space for the writes that were in a
/// backlog when [`write_limit`] was reached.
pub(super) fn hard_limit(engine: &Engine) -> u64 {
    engine.max_memory() / 8 * 7
}
