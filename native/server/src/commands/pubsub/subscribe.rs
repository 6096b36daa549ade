//! SUBSCRIBE and UNSUBSCRIBE, of channels, patterns and shard channels.

use std::sync::Arc;

use ferric_resp::Protocol;

use super::MAX_QUICK_ITEMS;
use crate::base::control::POLL_AGAIN;
use crate::execution::order::take_all_mail;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome, Rerun};
use crate::state::clients::Transport;
use crate::state::pubsub::Topic;

pub(crate) const HANDLERS: Handlers = &[
    ("subscribe", subscribe),
    ("unsubscribe", unsubscribe),
    ("psubscribe", psubscribe),
    ("punsubscribe", punsubscribe),
    ("ssubscribe", ssubscribe),
    ("sunsubscribe", sunsubscribe),
];

fn subscribe(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    add(ctx, Topic::Channel, args)
}

fn psubscribe(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    add(ctx, Topic::Pattern, args)
}

fn ssubscribe(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    add(ctx, Topic::Shard, args)
}

fn unsubscribe(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    remove(ctx, Topic::Channel, args)
}

fn punsubscribe(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    remove(ctx, Topic::Pattern, args)
}

fn sunsubscribe(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    remove(ctx, Topic::Shard, args)
}

/// Subscribes to the names, with a reply for each.
fn add(ctx: &mut Context<'_, '_>, topic: Topic, args: Args<'_>) -> Outcome {
    let transaction = ctx.access.is_in_transaction();
    if transaction && topic == Topic::Shard {
        let name = ctx.name.to_uppercase();
        return Err(format!("ERR {name} isn't allowed for a DENY BLOCKING client").into());
    }
    ctx.bound(args.len(), MAX_QUICK_ITEMS)?;
    let server = ctx.caller.server;
    let is_sentinel = ctx.caller.session.service.is_sentinel();
    let registry = if is_sentinel { server.node.discovery.channels() } else { server.pubsub() };
    let _turn = take_turn(ctx, topic, &args[1..])?;
    for name in &args[1..] {
        ctx.caller.session.subscriptions(registry).add(topic, name, transaction);
        confirm(ctx, topic, Some(name));
    }
    Ok(())
}

/// Unsubscribes from the names, or from all if none is given. Replies for each, or once if there
/// are no subscriptions.
fn remove(ctx: &mut Context<'_, '_>, topic: Topic, args: Args<'_>) -> Outcome {
    if args.len() > 1 {
        ctx.bound(args.len(), MAX_QUICK_ITEMS)?;
        let _turn = take_turn(ctx, topic, &args[1..])?;
        args[1..].iter().for_each(|name| remove_one(ctx, topic, name));
        return Ok(());
    }
    let names: Vec<Arc<[u8]>> = ctx.caller.session.subscribed(topic);
    ctx.bound(names.len(), MAX_QUICK_ITEMS)?;
    let _turn = take_turn(ctx, topic, &names.iter().map(|name| &**name).collect::<Vec<_>>())?;
    if names.is_empty() {
        confirm(ctx, topic, None);
    }
    names.iter().for_each(|name| remove_one(ctx, topic, name));
    Ok(())
}

/// Places the command between two messages, and writes the earlier ones. A transaction changes its
/// subscriptions at once, because it may itself have frozen them.
fn take_turn<'c>(
    ctx: &mut Context<'c, '_>,
    topic: Topic,
    names: &[&[u8]],
) -> Result<Option<impl Sized + use<'c>>, Fault> {
    if ctx.access.is_in_transaction() {
        return Ok(None);
    }
    let server = ctx.caller.server;
    let Some(turn) = server.pubsub().begin_change(topic, names) else {
        if let Some(script) = server.node.scripts.busy(server.config().busy_threshold()) {
            return Err(Fault::error(script.busy()));
        }
        ctx.caller.session.running.control = Some(POLL_AGAIN);
        return Err(Fault::Rerun(Rerun::Paused));
    };
    if ctx.caller.session.peer().transport != Transport::Embedded {
        take_all_mail(ctx);
    }
    Ok(Some(turn))
}

fn remove_one(ctx: &mut Context<'_, '_>, topic: Topic, name: &[u8]) {
    let transaction = ctx.access.is_in_transaction();
    ctx.caller.session.unsubscribe(topic, name, transaction);
    if !transaction {
        // Messages received so far must precede the confirmation.
        take_all_mail(ctx);
    } else if !ctx.caller.session.is_subscriber()
        && ctx.caller.session.protocol() == Protocol::Resp2
    {
        // Pending messages cannot be written within EXEC's reply, and afterwards the client would
        // mistake them for replies.
        ctx.caller.session.client().mailbox().clear();
    }
    confirm(ctx, topic, Some(name));
}

/// Writes the confirmation: the command, the name, and the number of subscriptions. Shard channels
/// are counted separately.
fn confirm(ctx: &mut Context<'_, '_>, topic: Topic, name: Option<&[u8]>) {
    let count = match topic {
        Topic::Shard => ctx.caller.session.subscription_count(Topic::Shard),
        Topic::Channel | Topic::Pattern => {
            ctx.caller.session.subscription_count(Topic::Channel)
                + ctx.caller.session.subscription_count(Topic::Pattern)
        }
    };
    let reply = &mut *ctx.reply;
    reply.push(3);
    reply.bulk_str(ctx.name);
    match name {
        Some(name) => reply.bulk(name),
        None => reply.null(),
    }
    reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
}
