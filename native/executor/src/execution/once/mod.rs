//! ONCE: runs a command or a transaction at most once for an id, so that clients can retry it.
//!
//! The command runs in a transaction of the engine that also writes the id's [record](attempt), so
//! both are in one frame: a crash or failover keeps both or neither. The record's shard is locked
//! from the lookup to the commit, so concurrent attempts run one after another.

pub mod attempt;
pub mod call;
pub(super) mod reply;

use ferric_commands::table::{CommandEntry, Trait};

use crate::node::context::{Args, Context, Fault};
use crate::node::once::count;
use crate::node::server::Server;
use crate::node::session::Session;
use crate::state::acl::CallOrigin;
use crate::state::transactions::Multi;
use call::{Call, Subject};

pub use attempt::{Attempt, key_of};
pub use reply::prepare_reply;

/// Whether a transaction begins with `ONCE id seconds [FOR request]`.
#[inline]
pub fn is_marked(multi: &Multi) -> bool {
    multi.entries().next().is_some_and(|first| first.is(Trait::Wraps))
        && multi.queue().next().is_some_and(|(_, args)| call::is_mark(&args))
}

/// Checks what ONCE requires of a command that is about to be queued, so that a mistake discards
/// the transaction.
///
/// # Errors
/// The error line, without its `-`.
#[inline]
pub(crate) fn admit_queued(
    server: &Server,
    session: &Session,
    multi: &Multi,
    entry: &CommandEntry,
    args: Args<'_>,
) -> Result<(), Vec<u8>> {
    if !entry.is(Trait::Wraps) {
        let is_covered = is_marked(multi) && !entry.is(Trait::Immediate);
        return if is_covered { call::check_supported(entry) } else { Ok(()) };
    }
    match Call::parse(server, session, args)?.subject {
        Subject::Command(entry, args) => server.permit(session, entry, args, CallOrigin::Multi),
        Subject::Part { .. } => Ok(()),
        Subject::Transaction(_) if multi.len() == 0 => Ok(()),
        Subject::Transaction(_) => Err(call::NOT_FIRST.into()),
    }
}

/// Called by EXEC before it locks anything. Returns the attempt of a marked transaction.
///
/// # Errors
/// The transaction must not run here, or not at all.
pub fn prepare_transaction(
    ctx: &mut Context<'_, '_>,
    multi: &Multi,
) -> Result<Option<Attempt>, Fault> {
    if multi.entries().any(|entry| entry.is(Trait::Wraps)) {
        count::refresh(ctx);
    }
    if !is_marked(multi) {
        return Ok(None);
    }
    ctx.bound(multi.bytes(), attempt::MAX_HASHED_BYTES)?;
    let queue: Vec<_> = multi.queue().collect();
    for (entry, args) in &queue {
        // A stored reply is only for a user who may still run the commands.
        ctx.caller.server.permit(ctx.caller.session, entry, args, CallOrigin::Exec)?;
    }
    let call = Call::parse(ctx.caller.server, ctx.caller.session, &queue[0].1)?;
    Ok(Some(match call.subject {
        Subject::Transaction(Some(request)) => Attempt::of_request(ctx, &call, request),
        _ => Attempt::of_commands(ctx, &call, queue[1..].iter().map(|(it, args)| (*it, &args[..]))),
    }))
}
