//! FERRICSTORE.ERASE.

use ferric_commands::families::help;

use super::Requests;
use crate::features::erasure::leader::Request;
use crate::features::erasure::status::{Row, rows};
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::state::clients::Transport;

pub(crate) const HANDLERS: Handlers = &[
    ("ferricstore.erase|help", erase_help),
    ("ferricstore.erase|node", node),
    ("ferricstore.erase|now", now),
    ("ferricstore.erase|start", start),
    ("ferricstore.erase|status", status),
];

const HELP: &[&str] = &[
    "NOW",
    "    Remove all deleted, overwritten and expired data from the files of every node,",
    "    and reply with the status when no node gets further.",
    "START",
    "    The same in the background.",
    "STATUS",
    "    Show the progress of each node, and list what still has older data.",
];

fn erase_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    help(ctx.reply, "FERRICSTORE.ERASE", HELP)
}

/// Applies a request. Its reply waits for the disk with any durability.
fn apply(ctx: &mut Context<'_, '_>, request: &Request) -> Result<u64, Fault> {
    let number = request.apply(ctx.caller.server, ctx.access)?;
    ctx.access.depend_on_tail();
    ctx.caller.session.running.sync = true;
    Ok(number)
}

fn start(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    apply(ctx, &Request::Begin)?;
    ctx.reply.ok();
    Ok(())
}

fn now(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let server = ctx.caller.server;
    let has_begun = ctx.caller.session.job().is_some();
    let number = if has_begun { 0 } else { Request::Begin.apply(server, ctx.access)? };
    ctx.caller.job(|engine, done| {
        engine.sync_soon();
        Requests::of(server).waiters.lock().push((number, done));
    })?;
    status(ctx, args)
}

fn status(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let rows = rows(ctx.caller.server, ctx.access)?;
    let group = ctx.caller.server.groups().routes.load().record.id();
    ctx.reply.array(rows.len());
    for Row { place, state, detail } in rows {
        ctx.reply.map(4);
        ctx.reply.bulk_str("group");
        ctx.reply.integer(group.into());
        for text in ["place", &place, "state", state, "detail", &detail] {
            ctx.reply.bulk_str(text);
        }
    }
    Ok(())
}

/// `FERRICSTORE.ERASE NODE request`. A client could use it to claim that a node has finished.
fn node(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if ctx.caller.session.peer().transport != Transport::Embedded {
        return Err(Fault::error("ERR this command is only for a cluster's nodes"));
    }
    let request = Request::decode(args[2]).ok_or(Fault::error("ERR syntax error"))?;
    let number = apply(ctx, &request)?;
    ctx.reply.integer(number.cast_signed());
    Ok(())
}
