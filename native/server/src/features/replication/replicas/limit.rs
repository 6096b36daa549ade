//! Keeps the [stored limit](super::offsets) just ahead of a replica's offset.
//!
//! A limit has room only for commands of writes that are committed. So a copy of the store that has
//! the limit also has those writes, at whatever moment it was made.

use super::consumer::Caller;
use crate::base::clock::steady_ms;
use crate::node::server::Server;

/// Room for three pings, but for no transaction.
const ROOM_BYTES: u64 = 42;
const RETRY_INTERVAL_MS: u64 = 100;
/// A store that can no longer write needs its replica most, so the stream goes on after this time.
pub(super) const MAX_WAIT_MS: u64 = 10_000;

/// All times are by [`steady_ms`].
#[derive(Default)]
pub(super) struct Limit {
    /// The offset after the commands that are about to be sent.
    pub offset: u64,
    /// The offset after an argument that is sent in parts, which then need only one update.
    pub announced: u64,
    /// The store has at least this limit.
    stored: Option<u64>,
    /// The limit that is being stored.
    update: Option<u64>,
    caller: Caller,
    retry_ms: u64,
    /// Since when the offset has been beyond the limit, although there is a leader.
    waiting_ms: Option<u64>,
    error: Option<String>,
    has_given_up: bool,
}

impl Limit {
    /// Advances an update, and returns whether the commands up to `offset` may be sent.
    pub(super) fn poll(&mut self, server: &Server, id: &str) -> bool {
        let now_ms = steady_ms();
        if self.update.is_none() && now_ms >= self.retry_ms && Some(self.offset) > self.stored {
            self.update = Some(self.offset.max(self.announced) + ROOM_BYTES);
        }
        if let Some(limit) = self.update {
            self.store(server, id, limit);
        }
        let is_covered = Some(self.offset) <= self.stored;
        if is_covered || !server.node.gates.knows_leader() {
            self.waiting_ms = None;
            self.has_given_up = false;
            return is_covered;
        }
        let is_overdue = now_ms >= *self.waiting_ms.get_or_insert(now_ms) + MAX_WAIT_MS;
        if (is_overdue || server.engine().failure().is_some()) && !self.has_given_up {
            self.has_given_up = true;
            log::warn!(
                "cannot store a replica's offset, so its next snapshot may need consent: {}",
                self.error.as_deref().unwrap_or("the write is not committed")
            );
        }
        self.has_given_up
    }

    fn store(&mut self, server: &Server, id: &str, limit: u64) {
        let text = limit.to_string();
        let args = [b"REPLICA", id.as_bytes(), text.as_bytes()];
        let Some(outcome) = self.caller.poll(server, args) else { return };
        self.update = None;
        self.error = outcome.err();
        if self.error.is_none() {
            self.stored = Some(limit);
        } else {
            self.retry_ms = steady_ms() + RETRY_INTERVAL_MS;
        }
    }
}
