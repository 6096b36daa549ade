//! PUBSUB: inspects the subscriptions.

use ferric_commands::families::help;

use super::MAX_QUICK_ITEMS;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::node::discovery::Service;
use crate::state::pubsub::{Scope, Topic};

pub(crate) const HANDLERS: Handlers = &[
    ("pubsub|channels", channels),
    ("pubsub|help", print_help),
    ("pubsub|numpat", patterns),
    ("pubsub|numsub", subscribers),
    ("pubsub|shardchannels", channels),
    ("pubsub|shardnumsub", subscribers),
];

const HELP: &[&str] = &[
    "CHANNELS [<pattern>]",
    "    List the channels that have subscribers, optionally filtered.",
    "NUMPAT",
    "    Show the number of patterns that have subscribers.",
    "NUMSUB [<channel> ...]",
    "    Show each channel's number of subscribers, excluding pattern subscribers.",
    "SHARDCHANNELS [<pattern>]",
    "    List the shard channels that have subscribers, optionally filtered.",
    "SHARDNUMSUB [<shardchannel> ...]",
    "    Show each shard channel's number of subscribers.",
];

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    help(ctx.reply, "PUBSUB", HELP)
}

/// Clients of Redis Cluster ask every node and add up the answers.
fn scope(ctx: &Context<'_, '_>) -> Scope {
    if ctx.caller.session.service == Service::Cluster { Scope::Node } else { Scope::Cluster }
}

/// `PUBSUB CHANNELS [pattern]` and `PUBSUB SHARDCHANNELS [pattern]`
fn channels(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let shard = ctx.name == "shardchannels";
    let pattern = match args[2..] {
        [] => None,
        [pattern] => Some(pattern),
        _ => {
            let text = format!(
                "ERR unknown subcommand or wrong number of arguments for '{}'. Try PUBSUB HELP.",
                String::from_utf8_lossy(args[1])
            );
            return Err(Fault::from(text));
        }
    };
    let registry = ctx.caller.server.pubsub();
    let topic = if shard { Topic::Shard } else { Topic::Channel };
    ctx.bound(
        registry.len(topic) + ctx.caller.server.node.mesh.len(topic.into()),
        MAX_QUICK_ITEMS,
    )?;
    let names = registry.active(scope(ctx), shard, pattern);
    ctx.reply.array(names.len());
    names.iter().for_each(|name| ctx.reply.bulk(name));
    Ok(())
}

fn patterns(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    ctx.bound(ctx.caller.server.node.mesh.len(Topic::Pattern.into()), MAX_QUICK_ITEMS)?;
    let count = ctx.caller.server.pubsub().active_patterns(scope(ctx));
    ctx.reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
    Ok(())
}

/// `PUBSUB NUMSUB [channel ...]` and `PUBSUB SHARDNUMSUB [channel ...]`
fn subscribers(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(args.len(), MAX_QUICK_ITEMS)?;
    let shard = ctx.name == "shardnumsub";
    ctx.reply.array(2 * (args.len() - 2));
    for channel in &args[2..] {
        ctx.reply.bulk(channel);
        let count = ctx.caller.server.pubsub().subscribers(scope(ctx), shard, channel);
        ctx.reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
    }
    Ok(())
}
