//! Command forwarding: every node of a finalized cluster serves clients, and only the leader runs
//! their data commands. Nothing here touches a socket; `ferric_net` moves the bytes.
//!
//! ```text
//!  entry node                                          leader
//!  Session ─► executor ─► Outbound ── Open, Run ─────► Inbound ─► executor (disposable Session)
//!     ▲                      │     ◄─ Reply ──────────    │
//!     └─ own subscribers ◄───┘     ◄─ messages ───────   Mesh
//! ```
//!
//! Every node keeps a link to every other one, and announces its role on the links that it accepts.
//! A client has one *round* of commands in flight. A command is sent again only if the leader has
//! declined it or it changes nothing, so a write runs at most once.

pub(crate) mod drain;
mod inbound;
pub(crate) mod login;
pub(crate) mod mesh;
mod outbound;
mod outbox;
pub(crate) mod replies;
pub(crate) mod round;
pub(crate) mod router;
mod slot;
#[cfg(test)]
mod tests;
pub(crate) mod transaction;
mod wire;

use std::sync::Arc;

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Flag, Runs, Trait, wrapped};
use ferric_config::table;

pub use drain::{Busy, Drain};
pub use inbound::{Inbound, Spawn};
pub use outbound::Outbound;

/// How often both ends of a link send something, and how often [`Server::review_leader`] is to be
/// called, in milliseconds.
///
/// [`Server::review_leader`]: crate::Server::review_leader
pub const HEARTBEAT_MS: u64 = 100;
/// After this much silence, a peer's blocked clients are no longer served, a former leader's
/// replies are no longer awaited, and a follower's tracking clients drop their caches.
const SUSPECT_MS: u64 = 1000;

/// Asks for a call of [`Endpoint::poll`]. It is called while locks are held, so it must not wait.
pub type Wake = Arc<dyn Fn() + Send + Sync>;

/// Why a link has to be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Broken {
    /// The peer has sent something that is not part of the protocol.
    Malformed,
    /// The peer has sent nothing for too long.
    Silent,
    /// The server is gone, or the peer has opened a newer link.
    Ended,
}

/// One end of a link. Times come from [`steady_ms`](crate::clock::steady_ms). Dropping it closes
/// the link.
pub trait Endpoint {
    /// Handles bytes from the peer.
    ///
    /// # Errors
    /// See [`Broken`].
    fn receive(&mut self, bytes: &[u8], now_ms: u64) -> Result<(), Broken>;

    /// Does any work that is due, and returns the milliseconds until the next call.
    ///
    /// # Errors
    /// See [`Broken`].
    fn poll(&mut self, now_ms: u64) -> Result<u64, Broken>;

    /// Replaces the contents of `buffer` by the bytes that are to be sent next.
    fn take_output(&mut self, buffer: &mut Vec<u8>);

    /// Prepares for the node to stop. Returns true once closing the link loses no reply.
    fn wind_down(&mut self) -> bool {
        true
    }
}

/// Whether running a command twice could differ from running it once.
pub(crate) fn has_effects(entry: &CommandEntry) -> bool {
    entry.has(Flag::Write) || entry.has(Flag::MayReplicate) || entry.has(Flag::Admin)
}

/// Whether the command is WAIT or WAITAOF.
pub(crate) fn waits_for_replicas(entry: &CommandEntry) -> bool {
    entry.command.name.starts_with("wait")
}

/// Whether a command needs a round of its own: it may block, or change what its client may do.
pub(crate) fn is_solitary(entry: &CommandEntry, args: Args<'_>) -> bool {
    let entry = wrapped(entry, args).map_or(entry, |(inner, _)| inner);
    entry.has(Flag::Blocking)
        || entry.has(Flag::Admin)
        || entry.is(Trait::RunsTransaction)
        || waits_for_replicas(entry)
}

/// Whether a parameter of CONFIG SET is the same on all nodes.
pub(crate) fn is_cluster_wide(parameter: &[u8]) -> bool {
    table::parameter(parameter).is_some_and(|(_, setting)| setting.is_cluster_wide())
}

/// Whether a command in a transaction is sent to the leader.
pub(crate) fn is_for_leader(entry: &CommandEntry, args: Args<'_>) -> bool {
    match entry.command.runs {
        Runs::Leader => true,
        Runs::ByParameter => args.iter().skip(2).step_by(2).any(|name| is_cluster_wide(name)),
        // SELECT also sets the database of the following commands on the leader.
        Runs::Node => entry.command.name == "select",
        Runs::Announced | Runs::Login => false,
    }
}
