//! The change feed: committed changes, read from the log that is there anyway.
//!
//! A [cursor] holds all state of a consumer, so any node that leads can continue it. The server
//! only keeps the log from compaction for those who will come back ([`retention`]), and wakes those
//! who wait for the next commit ([`sleepers`]).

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

/// What runs the commands.
pub(crate) const FUNCTIONS: Functions = &[
    ("ferricstore.changes", changes::changes),
    ("ferricstore.consumer|del", consumers::delete),
    ("ferricstore.consumer|get", consumers::get),
    ("ferricstore.consumer|help", consumers::print_help),
    ("ferricstore.consumer|list", consumers::list),
    ("ferricstore.consumer|set", consumers::set),
];

/// A node's part in the feed. It outlives the engine, because committed addresses do.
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

/// A node of an earlier release would neither serve a cursor nor keep the log for it.
fn check_available(server: &Server) -> Outcome {
    if server.engine().format() >= Format::V5 {
        return Ok(());
    }
    Err(Fault::error(
        "ERR the change feed needs a finalized cluster; run 'ferricstore cluster finalize'",
    ))
}
