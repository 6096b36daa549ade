//! The fence for writes. A command that pauses, disconnects or restricts clients replies only when
//! nothing that was admitted before can still take effect, and what has done so is committed.
//!
//! - Short commands are [counted](super::forward::calls) from their admission to their end, and the
//!   fence waits for them.
//! - A long command is admitted again at its write, and counted from there. The fence therefore
//!   does not wait for a script, which has no effect if it is refused.
//! - Eviction and field expiry in the background are awaited from their gate to their report.
//! - Forwarded commands are awaited until their leader has answered or dropped them.

use std::sync::Arc;

use ferric_engine::Access;
use ferric_runtime::random::HashSet;

use crate::base::clock::steady_ms;
use crate::node::context::{Context, Fault};
use crate::node::forward::calls::Emptied;
use crate::node::forward::slot::Slot;
use crate::node::server::Server;
use crate::state::uncommitted::Position;

/// What the running command waits for before it replies.
#[derive(Default)]
pub struct Fence {
    /// It has paused this node's clients.
    pub is_pause: bool,
    /// The IDs of the clients that it has disconnected.
    pub(crate) killed: HashSet<u64>,
    /// It has disconnected its own client, which stays open until the fence has passed.
    pub(crate) closes_caller: bool,
    emptied: Emptied,
    /// Once no more can be sent: the rounds in flight, each with its client and number.
    rounds: Option<Vec<(u64, Arc<Slot>, u64)>>,
    /// Set once the command has run.
    pub(crate) reply: Option<HeldReply>,
}

/// The reply of a command that waits for its fence.
pub(crate) struct HeldReply {
    /// The command's index in the table.
    pub(crate) index: usize,
    pub(crate) bytes: Vec<u8>,
    pub(crate) depends_on: Position,
    pub(crate) sync: bool,
}

/// Makes the running command wait for the fence. Call it before changing what is admitted, so that
/// the command's own transaction is not refused.
///
/// # Errors
/// The command itself has to be admitted again.
pub fn request<'f>(ctx: &'f mut Context<'_, '_>) -> Result<&'f mut Fence, Fault> {
    ctx.access.pass_gate()?;
    Ok(ctx.caller.session.running.fence.get_or_insert_default())
}

impl Fence {
    /// Whether all that it waits for has ended. The caller must not be counted itself.
    pub(crate) fn has_passed(&mut self, server: &Server, access: &Access<'_>) -> bool {
        let router = &server.node.router;
        if !router.calls.has_passed(&mut self.emptied) {
            return false;
        }
        let is_paused = self.is_pause && server.node.pause.is_in_effect(steady_ms());
        let rounds = self.rounds.get_or_insert_with(|| router.writing_rounds());
        rounds.retain(|(client, slot, number)| {
            // A round that waits for a key, the leader's pause or its reader may do so for ever.
            slot.writing_round() == Some(*number)
                && (self.killed.contains(client) || is_paused && !slot.is_waiting())
        });
        // A blocked client that has been woken is served as part of the earlier write.
        let is_writing = || access.has_promises() || server.node.observer.writes_in_background();
        rounds.is_empty() && !(is_paused && is_writing())
    }
}
