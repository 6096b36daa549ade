//! RENAME, RENAMENX and MOVE: a value gets another key.

use ferric_engine::{Key, Locked, Object, Op, Source};
use ferric_values::pattern::is_option;
use ferric_values::time_series::{Series, is_linked};
use ferric_values::{Collection, registry};

use super::copy::parse_database;
use crate::context::{Args, Context};
use crate::families::time_series;
use crate::fault::{Fault, Outcome};
use crate::field_expiry::FieldExpiry;
use crate::idle_times::IdleTimes;
use crate::notifications::{Class, Events};
use crate::renames;
use crate::stored::Lookup;

/// `RENAME key newkey`
pub fn rename(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    renames::noting(ctx, args[1], &|ctx| rename_over(ctx, args))
}

fn rename_over(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    rename_key(ctx, args, true)?;
    ctx.reply.ok();
    Ok(())
}

/// Returns whether the key has been renamed.
fn rename_key(ctx: &mut Context<'_, '_>, args: Args<'_>, replaces: bool) -> Result<bool, Fault> {
    let (source, target) = (ctx.key(args[1]), ctx.key(args[2]));
    let lookup = Lookup::new(ctx);
    let mut locked = ctx.access.acquire_all([&source, &target])?;
    let meta = locked.value_info(&source)?.ok_or(NO_SUCH_KEY)?.meta;
    if source.bytes == target.bytes || !replaces && locked.exists(&target)? {
        return Ok(false);
    }
    if is_linked(meta) {
        drop(locked);
        time_series::rename(ctx, source, target, replaces)?;
    } else {
        relocate(ctx.field_expiry, ctx.caller.idle_times(), &lookup, &mut locked, source, target)?;
    }
    note(ctx.events, [("rename_from", &source), ("rename_to", &target)]);
    Ok(true)
}

/// `RENAMENX key newkey`
pub fn renamenx(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    renames::noting(ctx, args[1], &|ctx| rename_unless_taken(ctx, args))
}

fn rename_unless_taken(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let is_renamed = rename_key(ctx, args, false)?;
    ctx.reply.integer(is_renamed.into());
    Ok(())
}

/// `MOVE key db [REPLACE]`
pub fn move_key(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    renames::noting(ctx, args[1], &|ctx| move_to_database(ctx, args))
}

fn move_to_database(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let replaces = match args[3..] {
        [] => false,
        [option] if is_option(option, "REPLACE") => true,
        _ => return Err(Fault::error("ERR wrong number of arguments for 'move' command")),
    };
    let db = parse_database(ctx, args[2])?;
    if db == ctx.db {
        return Err(Fault::error("ERR source and destination objects are the same"));
    }
    let (source, target) = (ctx.key(args[1]), ctx.key_in(db, args[1]));
    let lookup = Lookup::new(ctx);
    let mut locked = ctx.access.acquire_all([&source, &target])?;
    if locked.value_info(&source)?.is_none() || (locked.exists(&target)? && !replaces) {
        ctx.reply.integer(0);
        return Ok(());
    }
    ctx.reply.integer(1);
    let idle_times = ctx.caller.idle_times();
    let has_links = locked.value_info(&source)?.is_some_and(|it| is_linked(it.meta));
    // The Redis that is being migrated keeps the links, and may use them again.
    if has_links && !ctx.caller.is_replaying() {
        move_without_links(idle_times, &lookup, &mut locked, source, target)?;
    } else {
        relocate(ctx.field_expiry, idle_times, &lookup, &mut locked, source, target)?;
    }
    note(ctx.events, [("move_from", &source), ("move_to", &target)]);
    Ok(())
}

/// Moves a time series and ends its rules. Links that stayed would put a rule in force again when
/// its keys meet, with a gap in its open bucket, and only on some replicas.
fn move_without_links(
    idle_times: &IdleTimes,
    lookup: &Lookup<'_>,
    locked: &mut Locked<'_, '_>,
    source: Key<'_>,
    target: Key<'_>,
) -> Outcome {
    let entry = locked.peek(&source)?.ok_or(NO_SUCH_KEY)?;
    lookup.copy_value(entry.image_len(), 2)?;
    let series = Series::of(entry)?.unlinked();
    let meta = series.meta(entry.meta);
    idle_times.note_copy(&source, &target, meta);
    locked.share_pages(&source, &target)?;
    let put = Op::Put { key: target, meta, value: &series.encode() };
    Ok(locked.write(&[put, Op::Delete { key: source }])?)
}

/// Records events for both keys. The target always counts as new, because its old value is deleted.
fn note(events: &Events<'_>, moved: [(&'static str, &Key<'_>); 2]) {
    events.note(Class::New, "new", moved[1].1);
    moved.into_iter().for_each(|(name, key)| events.note(Class::Generic, name, key));
}

const NO_SUCH_KEY: Fault = Fault::error("ERR no such key");

/// Puts the source's value, with its expiry, at the target, and deletes the source.
fn relocate(
    field_expiry: &FieldExpiry,
    idle_times: &IdleTimes,
    lookup: &Lookup<'_>,
    locked: &mut Locked<'_, '_>,
    source: Key<'_>,
    target: Key<'_>,
) -> Outcome {
    let value_info = locked.value_info(&source)?.ok_or(NO_SUCH_KEY)?;
    idle_times.note_copy(&source, &target, value_info.meta);
    locked.share_pages(&source, &target)?;
    if locked.share(&source, &target, value_info.meta, Source::Deleted)? {
        field_expiry.note_value(&target, value_info.meta);
        return Ok(());
    }
    let entry = locked.peek(&source)?.ok_or(NO_SUCH_KEY)?;
    lookup.copy_value(entry.image_len(), 2)?;
    let (meta, value) = entry.record();
    let value = value.into_owned();
    // The next command would otherwise decode the image.
    let object = entry.object.filter(|_| !registry::is_paged(meta)).and_then(Object::snapshot);
    let put = Op::Put { key: target, meta, value: &value };
    locked.write(&[put, Op::Delete { key: source }])?;
    if let Some(object) = object {
        locked.give_object(&target, object);
    }
    field_expiry.note_value(&target, meta);
    Ok(())
}
