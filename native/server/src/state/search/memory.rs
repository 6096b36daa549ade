//! The share of the memory budget that search indexes take.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

use ferric_engine::Engine;

/// The memory of all indexes and cursors of a node.
#[derive(Default)]
pub(crate) struct Memory {
    bytes: AtomicU64,
    is_full: AtomicBool,
}

impl Memory {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// Whether writes that could grow an index are refused.
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.is_full.load(Relaxed)
    }

    /// Notes that a structure has changed its size.
    pub(super) fn replace(&self, old_bytes: usize, new_bytes: usize) {
        self.bytes.fetch_add((new_bytes as u64).wrapping_sub(old_bytes as u64), Relaxed);
    }

    /// Makes the current size count for the store's caches and for writes.
    pub(super) fn publish(&self, engine: &Engine) {
        let bytes = self.bytes();
        engine.set_external_memory(bytes);
        self.is_full.store(bytes >= write_limit(engine), Relaxed);
    }

    /// The bytes for which documents may still be added.
    pub(super) fn headroom(&self, engine: &Engine) -> usize {
        usize::try_from(hard_limit(engine).saturating_sub(self.bytes())).unwrap_or(usize::MAX)
    }
}

/// The size from which writes are refused.
fn write_limit(engine: &Engine) -> u64 {
    engine.max_memory() / 2
}

/// The size from which indexes remain incomplete. It leaves space for the writes that were in a
/// backlog when [`write_limit`] was reached.
pub(super) fn hard_limit(engine: &Engine) -> u64 {
    engine.max_memory() / 8 * 7
}
