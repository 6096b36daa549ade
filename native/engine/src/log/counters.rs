//! Event counts of an open store. They are here because the log is the lowest layer that counts.

use std::sync::atomic::{AtomicU64, Ordering};

/// Counters the committer and the sweeper add to.
#[derive(Default)]
#[expect(missing_docs, reason = "the server's table of metrics describes them")]
pub struct Counters {
    pub groups: AtomicU64,
    pub group_bytes: AtomicU64,
    pub group_records: AtomicU64,
    pub record_bytes: AtomicU64,
    pub syncs: AtomicU64,
    pub expired: AtomicU64,
    pub last_sync_s: AtomicU64,
    pub recovery_ms: AtomicU64,
    pub damaged: AtomicU64,
    /// Objects loaded in the background, bases written, and objects evicted.
    pub loaded: AtomicU64,
    pub base_rewrites: AtomicU64,
    pub evicted: AtomicU64,
    pub failed_conversions: AtomicU64,
    /// Bytes that were logged as pages, and as new bases of values.
    pub page_bytes: AtomicU64,
    pub base_bytes: AtomicU64,
    pub merges: AtomicU64,
    pub hints: AtomicU64,
    pub compaction_read: AtomicU64,
    pub compaction_written: AtomicU64,
    /// Writes that compaction has made like a client.
    pub own_writes: AtomicU64,
}

impl Counters {
    pub(crate) fn add(counter: &AtomicU64, n: u64) {
        counter.fetch_add(n, Ordering::Relaxed);
    }
}
