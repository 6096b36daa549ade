//! Size limits for Redis's compact encodings.
//!
//! These are Redis's parameters, with its defaults. Here they decide the reply of OBJECT ENCODING,
//! as clients and their tests expect, and not how FerricStore stores values.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

/// A limit that can be changed while the server runs.
#[derive(Default)]
pub struct Limit(AtomicI64);

impl Limit {
    /// A limit with this value.
    pub const fn new(value: i64) -> Limit {
        Limit(AtomicI64::new(value))
    }

    /// Its value now.
    #[inline]
    pub fn get(&self) -> i64 {
        self.0.load(Relaxed)
    }

    /// The value as a size, for limits that are never negative.
    #[inline]
    pub fn size(&self) -> usize {
        usize::try_from(self.get()).unwrap_or(0)
    }

    /// Changes the value.
    pub fn set(&self, value: i64) {
        self.0.store(value, Relaxed);
    }
}

/// The limits.
pub struct Thresholds {
    /// Maximum fields of a hash that is a listpack.
    pub hash_max_entries: Limit,
    /// Longest field or value of a hash that is a listpack, in bytes.
    pub hash_max_value: Limit,
    /// Longest HyperLogLog in the sparse representation, in bytes.
    pub hll_sparse_max: Limit,
    /// Size of a list's node: entries, or -1 to -5 for 4 to 64 KiB.
    pub list_max_size: Limit,
    /// Nodes at both ends of a list that Redis does not compress; 0 = no compression. Only
    /// reported: FerricStore does not compress memory.
    pub list_compress_depth: Limit,
    /// Elements above which a hash, set or sorted set gets pages although it fits; 0 = no limit.
    pub max_whole_elements: Limit,
    /// Length of the pages of collections, in bytes; 0 = chosen by the value's size. Shared
    /// with the codec.
    pub page_size: Arc<Limit>,
    /// Maximum members of a set that is an intset.
    pub set_max_intset: Limit,
    /// How long a stream recognises a retried entry unless XCFGSET says otherwise, in seconds.
    pub stream_idmp_duration: Limit,
    /// How many entries per producer a stream recognises as retries.
    pub stream_idmp_maxsize: Limit,
    /// Longest node of a stream, in bytes; 0 = no limit.
    pub stream_node_bytes: Limit,
    /// Maximum entries of a stream's node; 0 = no limit.
    pub stream_node_entries: Limit,
    /// Maximum members of a sorted set that is a listpack.
    pub zset_max_entries: Limit,
    /// Longest member of a sorted set that is a listpack, in bytes.
    pub zset_max_value: Limit,
}

impl Default for Thresholds {
    fn default() -> Thresholds {
        Thresholds {
            hash_max_entries: Limit::new(512),
            hash_max_value: Limit::new(64),
            hll_sparse_max: Limit::new(3000),
            list_max_size: Limit::new(-2),
            list_compress_depth: Limit::new(0),
            max_whole_elements: Limit::new(2_000_000),
            page_size: Arc::default(),
            set_max_intset: Limit::new(512),
            stream_idmp_duration: Limit::new(100),
            stream_idmp_maxsize: Limit::new(100),
            stream_node_bytes: Limit::new(4096),
            stream_node_entries: Limit::new(100),
            zset_max_entries: Limit::new(128),
            zset_max_value: Limit::new(64),
        }
    }
}
