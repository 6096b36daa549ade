//! CLIENT KILL.

use super::filter::{Filter, Purpose};
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::node::disconnect::{disconnect, disconnect_listed};
use crate::node::fence;

pub(crate) const HANDLERS: Handlers = &[("client|kill", kill)];

fn kill(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    fence::request(ctx)?;
    if let [address] = args[2..] {
        if disconnect(ctx, |client| client.address().as_bytes() == address) == 0 {
            return Err(Fault::error("ERR No such client"));
        }
        ctx.reply.ok();
        return Ok(());
    }
    let filter = Filter::parse(ctx, &args[2..], Purpose::Kill)?;
    let closed = disconnect_listed(ctx, filter.select(ctx.caller.server.clients()));
    ctx.reply.integer(i64::try_from(closed).unwrap_or(i64::MAX));
    Ok(())
}
