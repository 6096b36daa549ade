//! WAIT and WAITAOF: count the followers that have synced all earlier writes.
//!
//! A single server has no followers, so a client that asks for any waits until its timeout.

use std::sync::Arc;

use ferric_commands::arguments::{check_deadline, parse_i64_or_fault};
use ferric_engine::Lsn;
use ferric_values::Kind;
use ferric_values::numbers::parse_i64;

use crate::node::context::{
    Args, BlockRequest, Caller, Context, Fault, Handlers, Outcome, TimeoutReply,
};
use crate::state::blocked::WakeReason;

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[("wait", wait), ("waitaof", waitaof)];

/// `WAIT numreplicas timeout`
fn wait(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let replicas = parse_i64_or_fault(args[1])?;
    let timeout_ms = parse_timeout(ctx.now_ms(), args[2])?;
    let server = ctx.caller.server;
    let position = server.replication_offset();
    let count = server.replicas_with(position);
    if count >= replicas || !ctx.may_wait() {
        ctx.reply.integer(count);
        return Ok(());
    }
    if server.is_clustered() {
        // With `async` durability the writes may not have been sent yet.
        server.engine().sync_soon();
    }
    Err(block(ctx, request(args, timeout_ms, TimeoutReply::Replicas(position)), position, replicas))
}

/// `WAITAOF numlocal numreplicas timeout`
fn waitaof(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let local = parse_i64(args[1]).filter(|local| (0..=1).contains(local));
    local.ok_or(Fault::error("ERR value is out of range, value must between 0 and 1"))?;
    let replicas = parse_i64(args[2]).filter(|&replicas| replicas >= 0);
    let replicas = replicas.ok_or(Fault::error("ERR value is out of range, must be positive"))?;
    let timeout_ms = parse_timeout(ctx.now_ms(), args[3])?;
    let position = ctx.caller.server.replication_offset();
    let count = ctx.caller.server.replicas_with(position);
    ctx.caller.server.engine().sync_soon();
    if count < replicas && ctx.may_wait() {
        let request = request(args, timeout_ms, TimeoutReply::LocalAndReplicas(position));
        return Err(block(ctx, request, position, replicas));
    }
    ctx.access.depend_on_tail();
    ctx.caller.session.running.sync = true;
    ctx.reply.array(2);
    ctx.reply.integer(1);
    ctx.reply.integer(count);
    Ok(())
}

/// Blocks the client until `wanted` replicas have the log up to `position`.
fn block(
    ctx: &mut Context<'_, '_>,
    request: BlockRequest<'_>,
    position: Lsn,
    wanted: i64,
) -> Fault {
    let fault = ctx.caller.wait(request);
    if let Some(waiter) = ctx.caller.session.blocked().map(Arc::downgrade) {
        let watcher = move |count: usize| match waiter.upgrade() {
            Some(_) if (count as i64) < wanted => false,
            Some(waiter) => {
                // The reply is the same as after a timeout: the count at that moment.
                waiter.end(WakeReason::Timeout);
                true
            }
            None => true,
        };
        ctx.caller.server.gate().watch_replicas(position, Box::new(watcher));
    }
    fault
}

fn parse_timeout(now_ms: u64, word: &[u8]) -> Result<u64, Fault> {
    let timeout =
        parse_i64(word).ok_or(Fault::error("ERR timeout is not an integer or out of range"))?;
    let timeout = u64::try_from(timeout).map_err(|_| Fault::error("ERR timeout is negative"))?;
    check_deadline(now_ms, timeout)
}

/// A block request without keys, so that no key change ends the wait.
fn request(args: Args<'_>, timeout_ms: u64, timeout_reply: TimeoutReply) -> BlockRequest<'_> {
    BlockRequest { timeout_reply, ..BlockRequest::new(args, &[], Kind::String, timeout_ms) }
}
