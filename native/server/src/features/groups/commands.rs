//! FERRICSTORE.GROUP: lists the groups of a sharded cluster, and chooses one for a connection.

use ferric_commands::families::help;
use ferric_config::Announcement;
use ferric_resp::Encoder;
use ferric_sharding::{Member, SlotSet};
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use crate::node::context::{Args, Context, Fault, Handlers, Outcome};

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[
    ("ferricstore.group|help", print_help),
    ("ferricstore.group|list", list),
    ("ferricstore.group|use", choose),
];

const HELP: &[&str] = &[
    "LIST",
    "    List the groups with their slots and nodes.",
    "USE <id>|ALL",
    "    Send this connection's commands that have no keys to one group, or to all.",
];

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    help(ctx.reply, "FERRICSTORE.GROUP", HELP)
}

/// `FERRICSTORE.GROUP LIST`. A cluster that has not been split, or a single server, is group 0.
fn list(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let routes = ctx.caller.server.groups().routes.load_full();
    if !routes.is_sharded {
        ctx.reply.array(1);
        put_group(ctx.reply, 0, &SlotSet::all(), true, "", &[]);
        return Ok(());
    }
    ctx.reply.array(routes.slots.len());
    for (at, (group, slots)) in routes.map.groups().iter().zip(&routes.slots).enumerate() {
        let is_own = routes.own == Some(at);
        put_group(ctx.reply, group.id(), slots, is_own, &group.leader, &group.members);
    }
    Ok(())
}

fn put_group(
    reply: &mut Encoder,
    id: u16,
    slots: &SlotSet,
    is_own: bool,
    leader: &str,
    members: &[Member],
) {
    let field = |reply: &mut Encoder, name: &str, value: &str| {
        reply.bulk_str(name);
        reply.bulk_str(value);
    };
    reply.map(5);
    reply.bulk_str("id");
    reply.integer(id.into());
    field(reply, "slots", &slots.to_string());
    reply.bulk_str("own");
    reply.integer(is_own.into());
    field(reply, "leader", leader);
    reply.bulk_str("nodes");
    reply.array(members.len());
    for member in members {
        let announced = Announcement::parse(&member.announced).unwrap_or_default();
        reply.map(3);
        field(reply, "name", &member.name);
        field(reply, "host", &announced.host);
        reply.bulk_str("redis_cluster_port");
        reply.integer(announced.cluster_port.into());
    }
}

/// `FERRICSTORE.GROUP USE id|ALL`
fn choose(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let routes = ctx.caller.server.groups().routes.load_full();
    let id = parse_i64(args[2]).and_then(|id| u16::try_from(id).ok());
    let id = id.filter(|id| *id == 0 || routes.position_of(*id).is_some());
    if id.is_none() && !is_option(args[2], "all") {
        return Err(Fault::error("ERR no such group; see FERRICSTORE.GROUP LIST"));
    }
    ctx.caller.session.group = id;
    ctx.reply.ok();
    Ok(())
}
