//! The change feed: committed changes, read from the store's own log.
//!
//! A [cursor] holds all state of a consumer, so any leader can continue from it. The server only
//! protects the log from compaction for consumers that will return ([`retention`]), and wakes
//! consumers that wait for the next commit ([`sleepers`]).

pub mod archive;
mod backlog;
pub(crate) mod commands;
pub mod consumers;
pub mod coverage;
pub mod cursor;
mod downloads;
pub mod handovers;
mod losses;
pub mod retention;
mod sleepers;
pub mod splits;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ferric_engine::{Access, Lsn, Options};
use ferric_runtime::sync::Mutex;

use crate::node::features::{Feature, FeatureMemory};
use crate::node::server::Server;
use crate::services::metrics::{Metric, counter, gauge};
use crate::state::config::Config;

pub use archive::Fetch;

#[rustfmt::skip]
pub(crate) const METRICS: &[Metric] = &[
    counter("feed_dropped_consumers",
        "Named consumers of the change feed that fell so far behind that their log was released.",
        |s| Feed::of(s.server).losses.dropped()),
    counter("feed_expired_cursors",
        "Reads of the change feed that failed because the cursor had expired.",
        |s| Feed::of(s.server).losses.expired()),
    gauge("feed_held_bytes",
        "Bytes of log that a named consumer of the change feed keeps from moving to the cloud tier.",
        |s| Feed::of(s.server).backlog.held_bytes()),
];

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

impl Feed {
    pub fn of(server: &Server) -> &Arc<Feed> {
        server.features().get().expect("every server has it")
    }
}

impl Feature for Feed {
    fn prepare(&self, _options: &mut Options) {
        self.reopen();
    }

    fn memory(&self) -> FeatureMemory {
        FeatureMemory { derived: 0, kept: self.archived.bytes() as u64 }
    }

    fn observes_store(&self) -> bool {
        true
    }

    fn needs_log_from(&self, access: &mut Access<'_>, config: &Config) -> Option<Lsn> {
        self.oldest_needed(access, config)
    }
}
