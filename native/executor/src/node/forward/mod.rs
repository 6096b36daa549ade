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
//! declined it, it changes nothing, or the log has no [receipt](receipts) for it, so a write never
//! runs twice. With several groups, a round can be [scattered](scatter) over their leaders. Under
//! load, a link has several [lanes].

pub(crate) mod calls;
mod continuity;
pub mod doubts;
pub mod drain;
mod introduction;
pub mod lanes;
pub mod listeners;
pub mod login;
pub mod merge;
pub mod receipts;
pub mod replies;
pub mod round;
pub mod router;
mod scatter;
pub mod served;
pub mod slot;
mod streams;
mod targets;

use ferric_commands::Args;
use ferric_commands::table::{CommandEntry, Flag, Runs, Trait, wrapped};
use ferric_config::table;

pub use drain::{Busy, Drain};

/// The reply to WAIT with `async` durability.
pub(crate) const WRITES_IN_DOUBT: &str =
    "ERR the leader has failed since this connection wrote, so those writes may have been lost";

/// Whether running a command twice could differ from running it once.
pub(crate) fn has_effects(entry: &CommandEntry) -> bool {
    entry.has(Flag::Write) || entry.has(Flag::MayReplicate) || entry.has(Flag::Admin)
}

/// Whether a command needs a round of its own: it may block, or change what its client may do.
pub(crate) fn is_solitary(entry: &CommandEntry, args: Args<'_>) -> bool {
    let entry = wrapped(entry, args).map_or(entry, |(inner, _)| inner);
    entry.has(Flag::Blocking)
        || entry.has(Flag::Admin)
        || entry.is(Trait::RunsTransaction)
        || entry.is(Trait::WaitsForReplicas)
}

/// Whether a parameter of CONFIG SET is the same on all nodes.
pub(crate) fn is_cluster_wide(parameter: &[u8]) -> bool {
    table::parameter(parameter).is_some_and(|(_, setting)| setting.is_cluster_wide())
}

/// Whether a command in a transaction is sent to the leader.
pub fn is_for_leader(entry: &CommandEntry, args: Args<'_>) -> bool {
    match entry.command.runs {
        Runs::Leader => true,
        Runs::ByParameter => args.iter().skip(2).step_by(2).any(|name| is_cluster_wide(name)),
        // SELECT also sets the database of the following commands on the leader.
        Runs::Node => entry.is(Trait::Selects),
        Runs::Announced | Runs::Login => false,
    }
}
