//! Keeps the log for a standby that is away, with a named consumer of the change feed.
//!
//! That is replicated, so the next leader keeps the log too, and `feed-retention` bounds it.

use ferric_engine::Lsn;

use crate::base::clock::steady_ms;
use crate::features::replication::replicas::consumer::Caller;
use crate::features::replication::replicas::registry::CONSUMER_PREFIX;
use crate::node::server::Server;

/// Whole segments are kept, so within one the consumer is only renewed, in case it was deleted.
const RENEWAL_INTERVAL_MS: u64 = 60_000;
const RETRY_INTERVAL_MS: u64 = 1000;

pub(super) struct Pin {
    consumer: String,
    /// The segment of the last update, and when the next is due regardless.
    segment: Option<Lsn>,
    due_ms: u64,
    update: Option<Update>,
    /// Why the last update has failed, or nothing.
    pub warning: String,
}

/// A cursor to store once the standby has acknowledged `offset`.
struct Update {
    offset: u64,
    cursor: Vec<u8>,
    caller: Caller,
}

impl Pin {
    pub(super) fn new(name: &str) -> Pin {
        let consumer = format!("{CONSUMER_PREFIX}{name}");
        Pin { consumer, segment: None, due_ms: 0, update: None, warning: String::new() }
    }

    /// Takes note of a mark that ends at `offset`, and needs the log from `address` on.
    pub(super) fn offer(&mut self, server: &Server, offset: u64, address: Lsn, cursor: Vec<u8>) {
        let segment = server.engine().enter(0).segment_start(address);
        if self.update.is_none() && (segment != self.segment || steady_ms() >= self.due_ms) {
            self.segment = segment;
            self.update = Some(Update { offset, cursor, caller: Caller::default() });
        }
    }

    /// Advances an update without waiting for it.
    pub(super) fn step(&mut self, server: &Server, acked: u64) {
        let update = self.update.as_mut().filter(|it| it.offset <= acked);
        let name = self.consumer.as_bytes();
        let outcome = update.and_then(|it| it.caller.poll(server, [b"SET", name, &it.cursor]));
        let Some(outcome) = outcome else { return };
        self.update = None;
        if let Err(error) = outcome {
            self.warning = format!("the source cannot keep its log for an outage: {error}");
            self.due_ms = steady_ms() + RETRY_INTERVAL_MS;
        } else {
            self.warning.clear();
            self.due_ms = steady_ms() + RENEWAL_INTERVAL_MS;
        }
    }
}
