//! The change feed: committed changes, read from the store's own log.
//!
//! A [cursor] holds all state of a consumer, so any leader can continue from it. The server only
//! protects the log from compaction for consumers that will return ([`retention`]), and wakes
//! consumers that wait for the next commit ([`sleepers`]).

pub(crate) mod archive;
mod backlog;
pub(crate) mod consumers;
pub(crate) mod coverage;
pub(crate) mod cursor;
pub(crate) mod handovers;
mod losses;
pub(crate) mod retention;
mod sleepers;
pub(crate) mod splits;

use std::sync::Arc;

use ferric_runtime::sync::Mutex;

pub(crate) use archive::Fetch;

/// A node's feed state. It outlives the engine, because committed addresses stay valid.
#[derive(Default)]
pub(crate) struct Feed {
    pub(crate) leases: Mutex<retention::Leases>,
    pub(crate) sleepers: Arc<sleepers::Sleepers>,
    pub(crate) downloads: Mutex<archive::Queue>,
    pub(crate) archived: archive::Cache,
    pub(crate) losses: losses::Losses,
    pub(crate) backlog: backlog::Backlog,
}
