//! The executor: the only path from a client's bytes to the engine and back.
//!
//! One call takes a chunk of input and runs as many of its commands as it can, with one access to
//! the engine. It stops early when its time slice or reply size is used up, when a command must
//! wait or run elsewhere, and when the transport has to act. The remaining input stays in the
//! session.

mod admit;
pub mod batch;
mod call;
mod divide;
mod fence;
mod full_disk;
mod groups;
mod input;
mod invoke;
mod limits;
mod long;
mod lookahead;
mod messages;
mod meter;
mod missing;
mod notice;
mod postpone;
mod reads;
mod receipts;
mod repeat;
mod restart;
mod resume;
mod route;
mod serve;
mod streamed;
mod upload;

use ferric_commands::table::{self, CommandEntry};

use crate::base::control::Control;
use crate::base::progress::{Next, Progress};
use crate::node::context::Args;
use crate::state::refusal::{self, Refusal};

/// The reply of a node that is not the leader, with Redis's code for an unavailable cluster.
const NOT_LEADING: &[u8] = b"-CLUSTERDOWN This node is not the leader\r\n";

/// The result of one command.
pub enum Ran {
    /// The command has finished and its reply is written.
    Done,
    /// The command has finished and the first part of its reply is written. Further calls write the
    /// rest.
    Streaming,
    /// The command has finished, and the transport has to act.
    Control(Control),
    /// The command did not run and has to be submitted again.
    Stopped(Next),
}

/// Finds the command or subcommand that the arguments name.
#[inline]
pub fn find(args: Args<'_>) -> Result<&'static CommandEntry, Refusal> {
    let name = args.first().copied().unwrap_or_default();
    let Some(entry) = table::lookup(name) else { return Err(refusal::unknown(args)) };
    if entry.subcommands().is_empty() {
        return Ok(entry);
    }
    let Some(second) = args.get(1) else { return Ok(entry) };
    entry.subcommand(second).ok_or_else(|| refusal::unknown_subcommand(entry, second))
}

/// Replaces `out` from `start` on with the reply that this node is not the leader.
pub(crate) fn not_leader(out: &mut Vec<u8>, start: usize, next: Next) -> Progress {
    out.truncate(start);
    out.extend_from_slice(NOT_LEADING);
    Progress { next, ..Progress::closed() }
}
