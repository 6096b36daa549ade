//! Keeps the log for a standby that is away, with a named consumer of the change feed.
//!
//! That is replicated, so the next leader keeps the log too, and `feed-retention` bounds it. The
//! consumer is set by its command, which a follower forwards.

use ferric_engine::Lsn;

use crate::base::clock::steady_ms;
use crate::base::progress::Next;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::clients::{Peer, Transport};
use crate::state::replicaof::shown;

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
    session: Option<Session>,
}

impl Pin {
    pub(super) fn new(name: &str) -> Pin {
        let consumer = format!("standby:{name}");
        Pin { consumer, segment: None, due_ms: 0, update: None, warning: String::new() }
    }

    /// Takes note of a mark that ends at `offset`, and needs the log from `address` on.
    pub(super) fn offer(&mut self, server: &Server, offset: u64, address: Lsn, cursor: Vec<u8>) {
        let segment = server.engine().enter(0).segment_start(address);
        if self.update.is_none() && (segment != self.segment || steady_ms() >= self.due_ms) {
            self.segment = segment;
            self.update = Some(Update { offset, cursor, session: None });
        }
    }

    /// Advances an update without waiting for it.
    pub(super) fn step(&mut self, server: &Server, acked: u64) {
        let update = self.update.as_mut().filter(|it| it.offset <= acked);
        let Some(reply) = update.and_then(|it| it.poll(server, &self.consumer)) else { return };
        self.update = None;
        if reply.starts_with(b"+") {
            self.warning.clear();
            self.due_ms = steady_ms() + RENEWAL_INTERVAL_MS;
        } else {
            self.warning =
                format!("the source cannot keep its log for an outage: {}", shown(&reply));
            self.due_ms = steady_ms() + RETRY_INTERVAL_MS;
        }
    }
}

impl Update {
    /// Returns the command's reply once it has one.
    fn poll(&mut self, server: &Server, consumer: &str) -> Option<Vec<u8>> {
        let transport = Transport::Embedded;
        let peer =
            Peer { address: consumer.into(), local: String::new(), transport, loopback: true };
        let session = match self.session.take().map_or_else(|| server.connect(peer), Ok) {
            Ok(session) => self.session.insert(session),
            Err(reply) => return Some(reply.into()),
        };
        session.group = Some(server.groups().routes.load().record.id);
        let args = [&b"FERRICSTORE.CONSUMER"[..], b"SET", consumer.as_bytes(), &self.cursor];
        let mut reply = Vec::new();
        let progress = server.call(session, &args, &mut reply, true);
        if progress.next == Next::Cold {
            server.engine().fetch(progress.missing, Box::new(|| ()));
        }
        (progress.next == Next::Read || session.is_closing()).then_some(reply)
    }
}
