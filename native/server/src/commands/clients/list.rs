//! CLIENT LIST and CLIENT INFO.

use std::sync::Arc;

use ferric_commands::families::as_c_string;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use super::SYNTAX;
use crate::base::clock::steady_ms;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::state::clients::Client;

pub(crate) const HANDLERS: Handlers = &[("client|info", info), ("client|list", list)];

/// Maximum number of connections listed on a normal scheduler.
const MAX_QUICK_CLIENTS: usize = 200;

/// The client types of CLIENT LIST and CLIENT KILL.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Clients of no other type.
    Normal,
    /// Subscribers.
    Pubsub,
    /// Masters and replicas, of which there are none.
    Replication,
}

impl Kind {
    pub(super) fn matches(self, client: &Client) -> bool {
        match self {
            Kind::Normal => !client.is_subscriber(),
            Kind::Pubsub => client.is_subscriber(),
            Kind::Replication => false,
        }
    }
}

/// Parses a client type.
pub(super) fn kind(arg: &[u8]) -> Result<Kind, Fault> {
    if is_option(arg, "normal") {
        return Ok(Kind::Normal);
    }
    if is_option(arg, "pubsub") {
        return Ok(Kind::Pubsub);
    }
    if ["master", "replica", "slave"].iter().any(|other| is_option(arg, other)) {
        return Ok(Kind::Replication);
    }
    Err(Fault::Bytes([b"ERR Unknown client type '", as_c_string(arg), b"'"].concat()))
}

fn info(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let own = [Arc::clone(ctx.caller.session.client())];
    write_list(ctx, &own, args);
    Ok(())
}

fn list(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(ctx.caller.server.clients().connected(), MAX_QUICK_CLIENTS)?;
    let clients = match args[2..] {
        [] => ctx.caller.server.clients().list(),
        [option, arg] if is_option(option, "type") => {
            let kind = kind(arg)?;
            let mut clients = ctx.caller.server.clients().list();
            clients.retain(|client| kind.matches(client));
            clients
        }
        [option, ref ids @ ..] if is_option(option, "id") && !ids.is_empty() => by_id(ctx, ids)?,
        _ => return Err(SYNTAX),
    };
    write_list(ctx, &clients, args);
    Ok(())
}

fn by_id(ctx: &Context<'_, '_>, ids: &[&[u8]]) -> Result<Vec<Arc<Client>>, Fault> {
    let mut found = Vec::new();
    for arg in ids {
        let id = parse_i64(arg).ok_or(Fault::error("ERR Invalid client ID"))?;
        let client = u64::try_from(id).ok().and_then(|id| ctx.caller.server.clients().get(id));
        found.extend(client.filter(|client| client.is_listed()));
    }
    Ok(found)
}

fn write_list(ctx: &mut Context<'_, '_>, clients: &[Arc<Client>], args: Args<'_>) {
    let own = ctx.caller.session.id();
    let mut text = String::new();
    for client in clients {
        let running = if client.id == own { args } else { &[] };
        client.describe(&mut text, steady_ms(), running);
        text.push('\n');
    }
    ctx.reply.verbatim("txt", text.as_bytes());
}
