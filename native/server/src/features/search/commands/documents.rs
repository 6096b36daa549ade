//! FT.GET, FT.MGET and FT.DEL, which Redis has deprecated and redis-py still sends.

use std::sync::Arc;

use ferric_commands::notifications::Class;
use ferric_commands::stored::Lookup;
use ferric_search::{Definition, KeyType, UNKNOWN_INDEX_CAPITALIZED};
use ferric_values::hash::Hash;
use ferric_values::pattern::is_option;

use crate::features::search::definitions;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome, WRONG_TYPE};

pub(crate) const HANDLERS: Handlers = &[
    ("ft.get", |ctx, args| get(ctx, args, false)),
    ("ft.mget", |ctx, args| get(ctx, args, true)),
    ("ft.del", delete),
];

/// These commands name their keys, so they need neither the index nor access to all its keys.
fn definition_of(ctx: &mut Context<'_, '_>, name: &[u8]) -> Result<Arc<Definition>, Fault> {
    let stored = definitions::read(ctx.access)?;
    let index = definitions::resolve(&stored, ctx.db, name);
    Ok(index.ok_or(Fault::error(UNKNOWN_INDEX_CAPITALIZED))?.parse()?)
}

/// `FT.GET index key` and `FT.MGET index key ...`
fn get(ctx: &mut Context<'_, '_>, args: Args<'_>, as_list: bool) -> Outcome {
    let definition = definition_of(ctx, args[1])?;
    if as_list {
        ctx.reply.array(args.len() - 2);
    }
    args[2..].iter().try_for_each(|name| write_document(ctx, &definition, name))
}

/// Replies with the fields of a hash that the index covers, and for any other key with nil.
fn write_document(ctx: &mut Context<'_, '_>, definition: &Definition, name: &[u8]) -> Outcome {
    if definition.key_type() != KeyType::Hash || !definition.covers(name) {
        ctx.reply.null();
        return Ok(());
    }
    let (key, lookup, now_ms) = (ctx.key(name), Lookup::new(ctx), ctx.expiry_clock_ms());
    let Context { access, reply, .. } = ctx;
    let written = lookup.view_as::<Hash, _>(access, &key, |held| {
        let fields = held.map(|held| held.view.live(now_ms)).filter(|it| !it.is_empty());
        let Some(fields) = fields else { return Ok(false) };
        reply.array(2 * fields.len());
        fields.for_each(|name, field| [name, field.value].iter().for_each(|it| reply.bulk(it)));
        Ok(true)
    });
    if !written.or_else(|fault| if fault == WRONG_TYPE { Ok(false) } else { Err(fault) })? {
        ctx.reply.null();
    }
    Ok(())
}

/// `FT.DEL index key [DD]`. As in Redis, the key is deleted with or without `DD`.
fn delete(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if args.len() > 4 || args.get(3).is_some_and(|option| !is_option(option, "DD")) {
        return Err(Fault::error("ERR syntax error"));
    }
    let definition = definition_of(ctx, args[1])?;
    let key = ctx.key(args[2]);
    let mut locked = ctx.access.acquire(&key)?;
    let exists = definition.covers(args[2]) && locked.exists(&key)?;
    ctx.reply.integer(exists.into());
    if exists {
        locked.delete(&key)?;
        ctx.events.note(Class::Generic, "del", &key);
    }
    Ok(())
}
