//! MONITOR.

use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::state::clients::Transport;
use crate::state::statistics::monitors::MonitorGuard;

pub(crate) const HANDLERS: Handlers = &[("monitor", monitor)];

/// Streams all subsequent commands to the client. As in Redis, a client that is already a monitor
/// gets no reply.
fn monitor(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let embedded = ctx.caller.session.peer().transport == Transport::Embedded;
    if embedded || ctx.access.is_in_transaction() {
        return Err(Fault::error("ERR MONITOR isn't allowed for DENY BLOCKING client"));
    }
    if !ctx.caller.session.is_monitor() {
        let watching =
            MonitorGuard::new(&ctx.caller.server.node.observation, ctx.caller.session.client());
        ctx.caller.session.set_monitoring(Some(watching));
        ctx.reply.ok();
    }
    Ok(())
}
