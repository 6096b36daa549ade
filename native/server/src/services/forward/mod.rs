//! The two ends of a link between cluster nodes. See [`crate::node::forward`].

pub(crate) mod inbound;
mod order;
pub(crate) mod outbound;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use crate::node::server::Server;
use crate::state::forward::LinkError;
use crate::state::forward::outbox::Outbox;
use crate::state::forward::wire::Message;

/// How often both ends of a link send something, and how often [`Server::review_leader`] is to be
/// called, in milliseconds.
///
/// [`Server::review_leader`]: crate::Server::review_leader
pub const HEARTBEAT_MS: u64 = 100;
/// After this much silence, a peer's blocked clients are no longer served, a former leader's
/// replies are no longer awaited, and a follower's tracking clients drop their caches.
const SUSPECT_MS: u64 = 1000;

/// The time between a connection's heartbeats. Further lanes are many and often idle, so theirs is
/// longer, but well below `SUSPECT_MS`.
fn heartbeat_interval_ms(is_trunk: bool) -> u64 {
    if is_trunk { HEARTBEAT_MS } else { 3 * HEARTBEAT_MS }
}

/// Sends the map of groups, unless it is still the one in `sent`.
fn send_map(server: &Server, outbox: &Outbox, sent: &mut Arc<[u8]>) {
    let encoded = &server.groups().routes.load().encoded;
    if !encoded.is_empty() && !Arc::ptr_eq(encoded, sent) {
        *sent = Arc::clone(encoded);
        outbox.push(Message::Map { cluster: server.gate().tag(), encoded });
    }
}

/// One end of a lane. Times come from [`steady_ms`](crate::base::clock::steady_ms). Dropping it
/// closes the link.
pub trait Endpoint {
    /// Handles bytes from the peer.
    ///
    /// # Errors
    /// See [`LinkError`].
    fn receive(&mut self, bytes: &[u8], now_ms: u64) -> Result<(), LinkError>;

    /// Does any work that is due, and returns the milliseconds until the next call.
    ///
    /// # Errors
    /// See [`LinkError`].
    fn poll(&mut self, now_ms: u64) -> Result<u64, LinkError>;

    /// Replaces the contents of `buffer` by the bytes that are to be sent next.
    fn take_output(&mut self, buffer: &mut Vec<u8>);

    /// Prepares for the node to stop. Returns true once closing the link loses no reply.
    fn wind_down(&mut self) -> bool {
        true
    }
}
