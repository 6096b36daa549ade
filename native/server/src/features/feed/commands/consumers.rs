//! FERRICSTORE.CONSUMER.

use ferric_commands::families::help;
use ferric_engine::feed::FeedError;

use super::{check_available, parse_cursor};
use crate::features::feed::consumers::{Consumer, KEY, UNREADABLE, load, read_as, store};
use crate::features::feed::cursor::{Cursor, Signer, fault_of};
use crate::features::feed::retention;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};

pub(crate) const HANDLERS: Handlers = &[
    ("ferricstore.consumer|del", delete),
    ("ferricstore.consumer|get", get),
    ("ferricstore.consumer|help", print_help),
    ("ferricstore.consumer|list", list),
    ("ferricstore.consumer|set", set),
];
const MAX_CONSUMERS: usize = 128;
const MAX_NAME_BYTES: usize = 128;

/// `FERRICSTORE.CONSUMER SET name cursor`
fn set(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (server, name) = (ctx.caller.server, args[2]);
    if name.is_empty() || name.len() > MAX_NAME_BYTES {
        return Err(Fault::error("ERR a consumer's name must have 1 to 128 bytes"));
    }
    check_available(server)?;
    let Cursor { position, owes_sync, .. } = parse_cursor(ctx, args[3])?;
    // A reader moves a cursor whose frame has been compacted to a position that can be pinned.
    let position = match server.engine().read_changes(position.clone(), None, ctx.long) {
        Ok(reader) => reader.position().clone(),
        Err(FeedError::Missing) => position,
        Err(error) => return Err(fault_of(error)),
    };
    let cursor = Signer::of(server.engine()).sign(&position, owes_sync);
    let (account, updated_ms) = (ctx.caller.session.account(), ctx.now_ms());
    let key = ctx.access.reserved_key(KEY);
    let mut locked = ctx.access.acquire(&key)?;
    let mut consumers = load(&mut locked, &key, ctx.long)?;
    match consumers.binary_search_by(|consumer| consumer.name[..].cmp(name)) {
        // Moving another user's cursor would make that user skip changes.
        Ok(at) if consumers[at].user != account.name() && !account.is_unrestricted() => {
            return Err(Fault::error("NOPERM this consumer belongs to another user"));
        }
        Ok(at) => (consumers[at].cursor, consumers[at].updated_ms) = (cursor, updated_ms),
        Err(_) if consumers.len() >= MAX_CONSUMERS => {
            return Err(Fault::error(
                "ERR there are 128 consumers already; remove one with FERRICSTORE.CONSUMER DEL",
            ));
        }
        Err(at) => {
            let (name, user) = (name.to_vec(), account.name().to_vec());
            consumers.insert(at, Consumer { name, user, cursor, updated_ms });
        }
    }
    store(&mut locked, &key, &consumers)?;
    ctx.reply.ok();
    Ok(())
}

/// `FERRICSTORE.CONSUMER GET name`
fn get(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    match read_as(ctx.access, ctx.long)?.iter().find(|consumer| consumer.name == args[2]) {
        Some(consumer) => ctx.reply.bulk(&consumer.cursor),
        None => ctx.reply.null(),
    }
    Ok(())
}

/// `FERRICSTORE.CONSUMER DEL name`
fn delete(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let key = ctx.access.reserved_key(KEY);
    let mut locked = ctx.access.acquire(&key)?;
    let loaded = load(&mut locked, &key, ctx.long);
    let is_corrupt = loaded.as_ref().is_err_and(|fault| *fault == UNREADABLE);
    let mut consumers = if is_corrupt { Vec::new() } else { loaded? };
    let removed = consumers.extract_if(.., |consumer| consumer.name == args[2]).count();
    if removed > 0 || is_corrupt {
        store(&mut locked, &key, &consumers)?;
    }
    ctx.reply.integer(removed as i64);
    Ok(())
}

/// `FERRICSTORE.CONSUMER LIST`
fn list(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let (server, consumers) = (ctx.caller.server, read_as(ctx.access, ctx.long)?);
    let (access, reply) = (&*ctx.access, &mut *ctx.reply);
    reply.array(consumers.len());
    for consumer in consumers {
        let position = consumer.cursor_in(access.timeline()).map(|it| it.position);
        reply.map(6);
        let Consumer { name, user, cursor, updated_ms } = &consumer;
        for (field, text) in [("name", name), ("user", user), ("cursor", cursor)] {
            reply.bulk_str(field);
            reply.bulk(text);
        }
        reply.bulk_str("updated_at");
        reply.integer(*updated_ms as i64);
        reply.bulk_str("lag_bytes");
        match &position {
            Some(position) => reply.integer(access.log_after(position.unread()) as i64),
            None => reply.null(),
        }
        let kept =
            position.and_then(|it| retention::kept_from(access, server.config(), it.address()));
        reply.bulk_str("pinned");
        reply.integer(kept.is_some().into());
    }
    Ok(())
}

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let lines = [
        "DEL <name>",
        "    Remove a consumer, and release the log that was kept for it.",
        "GET <name>",
        "    Return a consumer's cursor.",
        "LIST",
        "    Return all consumers with their cursors and lag.",
        "REPLICA <replicationid> <offset>",
        "    Internal: store the offset up to which a node may serve a replica.",
        "SET <name> <cursor>",
        "    Store a cursor of FERRICSTORE.CHANGES, or $, and keep the log after it.",
    ];
    help(ctx.reply, "FERRICSTORE.CONSUMER", &lines)
}
