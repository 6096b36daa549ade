//! The change feed: committed changes, read from the store's own log.
//!
//! A [cursor] holds all state of a consumer, so any leader can continue from it. The server only
//! protects the log from compaction for consumers that will return ([`retention`]), and wakes
//! consumers that wait for the next commit ([`sleepers`]).

pub mod archive;
mod backlog;
pub mod consumers;
pub mod coverage;
pub mod cursor;
pub mod handovers;
mod losses;
pub mod retention;
mod sleepers;
pub mod splits;

use std::sync::Arc;

use ferric_runtime::sync::Mutex;

pub use archive::Fetch;

/// A node's feed state. It outlives the engine, because committed addresses stay valid.
#[derive(Default)]
pub struct Feed {
    pub leases: Mutex<retention::Leases>,
    pub sleepers: Arc<sleepers::Sleepers>,
    pub downloads: Mutex<archive::Queue>,
    pub archived: archive::Cache,
    pub losses: losses::Losses,
    pub backlog: backlog::Backlog,
}
