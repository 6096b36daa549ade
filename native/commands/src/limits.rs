//! Configured size limits of values.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use ferric_values::string;
use ferric_values::thresholds::{Limit, Thresholds};

use crate::RedisVersion;
use crate::eviction::Eviction;

/// Sizes and limits. Some can be changed while commands run.
pub struct Limits {
    /// Number of databases.
    pub databases: u16,
    /// Sizes at which encodings change.
    pub thresholds: Thresholds,
    /// `maxmemory` and the related settings.
    pub eviction: Arc<Eviction>,
    /// The position of `reported-redis-version` among its choices. See [`Limits::redis_version`].
    pub reported_version: Limit,
    max_bulk: AtomicU64,
}

impl Limits {
    /// Redis's defaults, with the given number of databases.
    pub fn new(databases: u16) -> Limits {
        Limits {
            databases,
            thresholds: Thresholds::default(),
            eviction: Arc::default(),
            reported_version: Limit::new(RedisVersion::V7_4 as i64),
            max_bulk: AtomicU64::new(512 << 20),
        }
    }

    /// The Redis version whose behaviour clients expect.
    #[inline]
    pub fn redis_version(&self) -> RedisVersion {
        RedisVersion::of_choice(self.reported_version.get())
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
