//! Configured size limits of values.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use ferric_values::string;
use ferric_values::thresholds::{Limit, Thresholds};

use crate::eviction::Eviction;

/// Sizes and limits. Some can be changed while commands run.
pub struct Limits {
    /// Number of databases.
    pub databases: u16,
    /// Sizes at which encodings change.
    pub thresholds: Thresholds,
    /// `maxmemory` and the related settings.
    pub eviction: Arc<Eviction>,
    /// 1 if the server reports itself as Redis 8, whose clients expect more fields in some replies.
    pub reports_redis_8: Limit,
    max_bulk: AtomicU64,
}

impl Limits {
    /// Redis's defaults, with the given number of databases.
    pub fn new(databases: u16) -> Limits {
        Limits {
            databases,
            thresholds: Thresholds::default(),
            eviction: Arc::default(),
            reports_redis_8: Limit::new(0),
            max_bulk: AtomicU64::new(512 << 20),
        }
    }

    /// Longest argument on the wire, in bytes (`proto-max-bulk-len`).
    #[inline]
    pub fn max_bulk(&self) -> usize {
        usize::try_from(self.max_bulk.load(Relaxed)).unwrap_or(usize::MAX)
    }

    /// Sets `proto-max-bulk-len`.
    pub fn set_max_bulk(&self, bytes: u64) {
        self.max_bulk.store(bytes, Relaxed);
    }

    /// Maximum length to which a string may grow, in bytes.
    pub fn max_string(&self) -> usize {
        self.max_bulk().min(string::MAX_LEN)
    }
}
