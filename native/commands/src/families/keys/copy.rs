//! COPY, and database numbers as arguments.

use ferric_engine::Source;
use ferric_values::pattern::is_option;
use ferric_values::time_series::{Series, is_linked};
use ferric_values::{Collection, Kind, string};

use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome, Rerun, SYNTAX};
use crate::notifications::Class;
use crate::stored::Lookup;

/// `COPY source destination [DB destination-db] [REPLACE]`
pub fn copy(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (db, replace) = parse_options(ctx, &args[3..])?;
    if db == ctx.db && args[1] == args[2] {
        return Err(Fault::error("ERR source and destination objects are the same"));
    }
    let (source, target) = (ctx.key(args[1]), ctx.key_in(db, args[2]));
    let lookup = Lookup::new(ctx);
    let mut locked = ctx.access.acquire_all([&source, &target])?;
    let there = lookup.exists(&mut locked, &source)?;
    let free = !locked.exists(&target)? || replace;
    let Some(value_info) = locked.value_info(&source)?.filter(|_| there && free) else {
        ctx.reply.integer(0);
        return Ok(());
    };
    lookup.note_use(&mut locked, &source)?;
    let meta = value_info.meta;
    locked.share_pages(&source, &target)?;
    if is_linked(meta) {
        let entry = locked.peek(&source)?.ok_or(Fault::Rerun(Rerun::Cold))?;
        lookup.copy_value(entry.image_len(), 2)?;
        let copy = Series::of(entry)?.unlinked();
        locked.put(&target, copy.meta(meta), &copy.encode())?;
    } else if !locked.share(&source, &target, meta, Source::Kept)? {
        let entry = locked.peek(&source)?.ok_or(Fault::Rerun(Rerun::Cold))?;
        lookup.copy_value(entry.image_len(), 2)?;
        let (mut meta, value) = entry.record();
        let value = value.into_owned();
        if meta.kind == Kind::String as u8 {
            meta.flags = string::flags_of_copy(meta.flags, &value);
        }
        locked.put(&target, meta, &value)?;
    }
    ctx.reply.integer(1);
    if replace {
        // For notifications, the old key counts as deleted first, so the target is new.
        ctx.events.note(Class::New, "new", &target);
    }
    ctx.events.note(Class::Generic, "copy_to", &target);
    ctx.caller.idle_times().note_copy(&source, &target, meta);
    ctx.field_expiry.note_value(&target, meta);
    Ok(())
}

/// The database to copy to, and whether a key there may be replaced.
fn parse_options(ctx: &Context<'_, '_>, mut args: Args<'_>) -> Result<(u16, bool), Fault> {
    let (mut db, mut replace) = (ctx.db, false);
    loop {
        args = match *args {
            [] => return Ok((db, replace)),
            [arg, ref rest @ ..] if is_option(arg, "REPLACE") => {
                replace = true;
                rest
            }
            [arg, number, ref rest @ ..] if is_option(arg, "DB") => {
                db = parse_database(ctx, number)?;
                rest
            }
            _ => return Err(SYNTAX),
        };
    }
}

/// The number of an existing database.
pub fn parse_database(ctx: &Context<'_, '_>, arg: &[u8]) -> Result<u16, Fault> {
    let number = i32::try_from(parse_i64_or_fault(arg)?).map_err(|_| {
        let (min, max) = (i32::MIN, i32::MAX);
        Fault::from(format!("ERR value is out of range, value must between {min} and {max}"))
    })?;
    u16::try_from(number)
        .ok()
        .filter(|&db| db < ctx.limits.databases)
        .ok_or(Fault::error("ERR DB index is out of range"))
}
