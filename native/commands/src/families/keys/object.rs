//! OBJECT: how a value is stored.

use ferric_engine::{Entry, ValueInfo};
use ferric_values::{Kind, registry, string};

use crate::context::{Args, Context};
use crate::families;
use crate::families::key_specs::key_at;
use crate::fault::{Fault, Outcome};
use crate::stored::Lookup;
use crate::table::{Command, Flag, Trait};

/// OBJECT's subcommands.
pub const SUBCOMMANDS: &[Command] = &[
    Command {
        name: "help",
        arity: 2,
        flags: &[Flag::Loading, Flag::Stale],
        categories: &["keyspace", "slow"],
        keys: &[],
        tips: &[],
        since: "6.2.0",
        summary: "Lists the subcommands.",
        handler: Some(help),
        ..SUBCOMMAND
    },
    Command {
        name: "encoding",
        summary: "Returns the name of the representation of a value.",
        handler: Some(encoding),
        ..SUBCOMMAND
    },
    Command {
        name: "freq",
        traits: &[Trait::ReadsNoValue],
        since: "4.0.0",
        summary: "Returns how often a key is used, where that is counted.",
        handler: Some(freq),
        ..SUBCOMMAND
    },
    Command {
        name: "idletime",
        traits: &[Trait::ReadsNoValue],
        summary: "Returns the seconds since a key was used.",
        handler: Some(idletime),
        ..SUBCOMMAND
    },
    Command {
        name: "refcount",
        summary: "Returns the number of references to a value.",
        handler: Some(refcount),
        ..SUBCOMMAND
    },
];

/// Defaults for the subcommands that take a key.
const SUBCOMMAND: Command = Command {
    arity: 3,
    flags: &[Flag::Readonly],
    categories: &["keyspace", "read", "slow"],
    keys: &[key_at(&["RO"], 2)],
    tips: &["nondeterministic_output"],
    group: "generic",
    since: "2.2.3",
    complexity: "O(1)",
    ..Command::BLANK
};

const HELP: &[&str] = &[
    "ENCODING <key>",
    "    How Redis would represent the value in memory.",
    "FREQ <key>",
    "    How often the key is used; needs an LFU policy.",
    "IDLETIME <key>",
    "    Seconds since the key was last used.",
    "REFCOUNT <key>",
    "    How many keys Redis would let share the value.",
];

/// `OBJECT HELP`
fn help(ctx: &mut Context<'_, '_>, _args: Args<'_>) -> Outcome {
    families::help(ctx.reply, "OBJECT", HELP)
}

/// `OBJECT ENCODING key`
fn encoding(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let Some(encoding) = value_info(ctx, args, registry::encoding)? else {
        return Ok(());
    };
    ctx.reply.bulk_str(encoding);
    Ok(())
}

/// `OBJECT FREQ key`
fn freq(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if metadata(ctx, args)?.is_none() {
        return Ok(());
    }
    if !ctx.limits.eviction.usage().keeps_frequencies() {
        return Err(Fault::error(
            "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please \
             note that when switching between policies at runtime LRU and LFU data will take some \
             time to adjust.",
        ));
    }
    let key = ctx.key(args[2]);
    let frequency = ctx.access.acquire(&key)?.frequency(&key)?;
    ctx.reply.integer(i64::from(frequency));
    Ok(())
}

/// `OBJECT IDLETIME key`
fn idletime(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let Some(ValueInfo { idle_seconds: seconds, .. }) = metadata(ctx, args)? else { return Ok(()) };
    if ctx.limits.eviction.usage().keeps_frequencies() {
        return Err(Fault::error(
            "ERR An LFU maxmemory policy is selected, idle time not tracked. Please note that when \
             switching between policies at runtime LRU and LFU data will take some time to adjust.",
        ));
    }
    let max_seconds = ctx.caller.idle_times().max_idle_seconds(&ctx.key(args[2]), ctx.now_ms());
    ctx.reply.integer(max_seconds.min(seconds.into()) as i64);
    Ok(())
}

/// `OBJECT REFCOUNT key`
fn refcount(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let shares = !ctx.limits.eviction.tracks_access();
    let Some(references) = value_info(ctx, args, |entry| match Kind::of(entry.meta.kind) {
        Some(Kind::String) if shares => string::references(entry.meta.flags, entry.value),
        _ => 1,
    })?
    else {
        return Ok(());
    };
    ctx.reply.integer(references);
    Ok(())
}

/// The key's metadata, without reading its value. Replies with null if the key does not exist.
fn metadata(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Result<Option<ValueInfo>, Fault> {
    let key = ctx.key(args[2]);
    let value_info = ctx.access.value_info(&key)?;
    ctx.lookups.add(value_info.is_some());
    if value_info.is_none() {
        ctx.reply.null();
    }
    Ok(value_info)
}

/// Applies `describe` to the key's entry. Replies with null if the key does not exist.
fn value_info<T>(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
    describe: impl FnOnce(&Entry<'_>) -> T,
) -> Result<Option<T>, Fault> {
    let (key, lookup) = (ctx.key(args[2]), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    let description = lookup.inspect(&mut locked, &key)?.map(|entry| describe(&entry));
    if description.is_none() {
        ctx.reply.null();
    }
    Ok(description)
}
