//! Commands about replication. Only a single server or a leader runs them.

use ferric_values::pattern::is_option;

use crate::context::{Args, Context, Fault, Outcome};

/// A single server is a master without replicas.
pub(super) fn role(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    if let Some(master) = crate::discovery::roles::master_of(ctx) {
        ctx.reply.array(5);
        ctx.reply.bulk_str("slave");
        ctx.reply.bulk_str(&master.host);
        ctx.reply.integer(master.port.into());
        ctx.reply.bulk_str(if master.is_up { "connected" } else { "connect" });
        ctx.reply.integer(ctx.caller.server.replication_offset() as i64);
        return Ok(());
    }
    let replicas = crate::discovery::roles::replicas_of(ctx);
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

/// `REPLICAOF NO ONE` asks for what is; `REPLICAOF host port` for what cannot be.
pub(super) fn replicaof(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if !is_option(args[1], "no") || !is_option(args[2], "one") {
        return Err(Fault::error("ERR FerricStore cannot be a replica of a Redis server"));
    }
    ctx.reply.ok();
    Ok(())
}

pub(super) fn failover(_: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    Err(match args[1..] {
        [option] if is_option(option, "abort") => Fault::error("ERR No failover in progress."),
        _ => Fault::error("ERR FAILOVER requires connected replicas."),
    })
}
