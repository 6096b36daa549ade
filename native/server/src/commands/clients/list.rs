//! CLIENT LIST and CLIENT INFO.

use std::sync::Arc;

use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use super::filter::{Filter, Purpose};
use crate::base::clock::steady_ms;
use crate::node::context::{Args, Context, Handlers, Outcome};
use crate::state::clients::Client;

pub(crate) const HANDLERS: Handlers = &[("client|info", info), ("client|list", list)];

/// Maximum number of connections listed on a normal scheduler.
const MAX_QUICK_CLIENTS: usize = 200;

fn info(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let own = [Arc::clone(ctx.caller.session.client())];
    write_list(ctx, &own, args);
    Ok(())
}

fn list(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(ctx.caller.server.clients().connected(), MAX_QUICK_CLIENTS)?;
    let clients = match args[2..] {
        // As in Redis, IDs alone are listed in the given order.
        [option, ref ids @ ..]
            if is_option(option, "id")
                && !ids.is_empty()
                && ids.iter().all(|id| parse_i64(id).is_some()) =>
        {
            by_id(ctx, ids)
        }
        _ => Filter::parse(ctx, &args[2..], Purpose::List)?.select(ctx.caller.server.clients()),
    };
    write_list(ctx, &clients, args);
    Ok(())
}

fn by_id(ctx: &Context<'_, '_>, ids: &[&[u8]]) -> Vec<Arc<Client>> {
    let find = |id: &&[u8]| ctx.caller.server.clients().get(parse_i64(id)?.try_into().ok()?);
    ids.iter().filter_map(find).filter(|client| client.is_listed()).collect()
}

fn write_list(ctx: &mut Context<'_, '_>, clients: &[Arc<Client>], args: Args<'_>) {
    let own = ctx.caller.session.id();
    let mut text = String::new();
    for client in clients {
        let running = if client.id == own { args } else { &[] };
        client.describe(&mut text, steady_ms(), running, ctx.limits.redis_version());
        text.push('\n');
    }
    ctx.reply.verbatim("txt", text.as_bytes());
}
