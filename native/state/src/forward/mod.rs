//! The messages between cluster nodes, and their queues. See `node::forward`.

pub mod fence;
pub mod inbox;
mod mark_changes;
pub mod marks;
pub mod mesh;
pub mod outbox;
pub mod wire;

// The model checker gives `fence` and `mark_changes` its own atomics under this name.
use std::sync::{Arc, atomic};

/// Asks for a call of `Endpoint::poll`. It is called while locks are held, so it must not wait.
pub type Wake = Arc<dyn Fn() + Send + Sync>;

/// Why a link has to be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkError {
    /// The peer has sent something that is not part of the protocol.
    Malformed,
    /// The peer has sent nothing for too long.
    Silent,
    /// The server is gone, or the peer has opened a newer link.
    Ended,
}
