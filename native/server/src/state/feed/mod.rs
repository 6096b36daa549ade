//! The change feed: committed changes, read from the store's own log.
//!
//! A [cursor] holds all state of a consumer, so any leader can continue from it. The server only
//! protects the log from compaction for consumers that will return ([`retention`]), and wakes
//! consumers that wait for the next commit ([`sleepers`]).

mod archive;
mod changes;
mod consumers;
mod cursor;
mod events;
mod losses;
mod retention;
mod sleepers;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ferric_engine::Format;
use parking_lot::Mutex;

pub(crate) use archive::Fetch;
pub(crate) use changes::reply_without_events;

use crate::context::{Fault, Functions, Outcome};
use crate::server::Server;

/// The command handlers.
pub(crate) const FUNCTIONS: Functions = &[
    ("ferricstore.changes", changes::changes),
    ("ferricstore.consumer|del", consumers::delete),
    ("ferricstore.consumer|get", consumers::get),
    ("ferricstore.consumer|help", consumers::print_help),
    ("ferricstore.consumer|list", consumers::list),
    ("ferricstore.consumer|set", consumers::set),
];

/// A node's feed state. It outlives the engine, because committed addresses stay valid.
#[derive(Default)]
pub(crate) struct Feed {
    leases: Mutex<retention::Leases>,
    sleepers: Arc<sleepers::Sleepers>,
    archive: Arc<archive::Fetcher>,
    losses: losses::Losses,
}

impl Server {
    fn feed(&self) -> &Feed {
        &self.observer().feed
    }
}

/// Requires format 5: a node of an earlier release would neither serve a cursor nor keep its log.
fn check_available(server: &Server) -> Outcome {
    if server.engine().format() >= Format::V5 {
        return Ok(());
    }
    Err(Fault::error(
        "ERR the change feed needs a finalized cluster; run 'ferricstore cluster finalize'",
    ))
}
