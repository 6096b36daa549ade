//! The part of a store's options that concerns its log.

use std::sync::Arc;
use std::time::Duration;

use crate::log::replication::Replication;

/// When a write counts as done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// When it is on stable storage. Replies wait for their writes, and for the writes that they
    /// have read.
    Quorum,
    /// At once; it is on stable storage at most about `interval` later.
    Async {
        /// Time between two syncs while there is something to sync.
        interval: Duration,
    },
}

impl Durability {
    /// The usual time between two syncs of writes that no reply waits for.
    pub const INTERVAL: Duration = Duration::from_millis(100);
}

/// See the fields of the same names in [`Options`](crate::Options).
pub(crate) struct LogSettings {
    pub shards: u16,
    pub durability: Durability,
    pub max_undurable: u64,
    pub max_memory: u64,
    pub maintenance: bool,
    pub space_timeout: Duration,
    pub replication: Option<Arc<dyn Replication>>,
    pub waiters_called: Arc<dyn Fn() + Send + Sync>,
}
