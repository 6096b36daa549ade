//! ROLE and FAILOVER. Only a single server or a leader runs them.

use ferric_values::pattern::is_option;

use crate::node::context::{Args, Context, Fault, Handlers, Outcome};

pub(crate) const HANDLERS: Handlers = &[("failover", failover), ("role", role)];

/// A single server is a master without replicas.
fn role(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let source = crate::features::replication::source::as_replica(ctx)
        .map(|it| (it.role(), it.port, it.host));
    let leader = crate::commands::discovery::roles::master_of(ctx).map(|it| {
        let state = if it.is_up { "connected" } else { "connect" };
        ((state, ctx.caller.server.replication_offset() as i64), it.port, it.host)
    });
    if let Some(((state, offset), port, host)) = source.or(leader) {
        ctx.reply.array(5);
        ctx.reply.bulk_str("slave");
        ctx.reply.bulk_str(&host);
        ctx.reply.integer(port.into());
        ctx.reply.bulk_str(state);
        ctx.reply.integer(offset);
        return Ok(());
    }
    let replicas = crate::commands::discovery::roles::replicas_of(ctx);
    ctx.reply.array(3);
    ctx.reply.bulk_str("master");
    ctx.reply.integer(ctx.caller.server.replication_offset() as i64);
    ctx.reply.array(replicas.len());
    for (host, port, replica) in &replicas {
        ctx.reply.array(3);
        ctx.reply.bulk_str(host);
        ctx.reply.bulk_str(&port.to_string());
        ctx.reply.bulk_str(&replica.synced.to_string());
    }
    Ok(())
}

fn failover(_: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    Err(match args[1..] {
        [option] if is_option(option, "abort") => Fault::error("ERR No failover in progress."),
        _ => Fault::error("ERR FAILOVER requires connected replicas."),
    })
}
