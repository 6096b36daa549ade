//! Commands on whole databases: SELECT, SWAPDB, FLUSHDB, FLUSHALL, DBSIZE.

use ferric_commands::arguments::parse_i64_or_fault;
use ferric_commands::context::KeyFilter;
use ferric_commands::idle_times::Part;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use crate::features::search;
use crate::node::context::{Args, Caller, Context, Fault, Handlers, Outcome};

/// The command handlers.
pub(crate) const HANDLERS: Handlers = &[
    ("select", select),
    ("swapdb", swapdb),
    ("flushdb", flushdb),
    ("flushall", flushall),
    ("dbsize", dbsize),
];

/// Key names scanned per lock acquisition.
const SCAN_BATCH: usize = 1000;

fn select(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let number = parse_i64_or_fault(args[1])?;
    if i32::try_from(number).is_err() {
        let (min, max) = (i32::MIN, i32::MAX);
        let text = format!("ERR value is out of range, value must between {min} and {max}");
        return Err(text.into());
    }
    let db = database(ctx, number)?;
    ctx.caller.session.select(db);
    ctx.reply.ok();
    Ok(())
}

fn swapdb(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let int = |arg| parse_i64(arg).filter(|n| i32::try_from(*n).is_ok());
    let first = int(args[1]).ok_or(Fault::error("ERR invalid first DB index"))?;
    let second = int(args[2]).ok_or(Fault::error("ERR invalid second DB index"))?;
    let (first, second) = (database(ctx, first)?, database(ctx, second)?);
    // A replayed swap has happened already, and later commands rely on it.
    if !ctx.caller.server.config().treats_alike(first, second) && !ctx.caller.session.is_replaying()
    {
        return Err(Fault::error(
            "ERR only one of these databases is in evictable-databases or async-databases",
        ));
    }
    if first != second {
        let swapped = [first, second].map(Part::Database);
        ctx.caller.server.node.idle_times.note_arrival(swapped, ctx.now_ms());
        ctx.access.keep_until_reported();
        ctx.access.swap(first, second)?;
        ctx.events.note_rearranged();
    }
    ctx.reply.ok();
    Ok(())
}

fn flushdb(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    flush(ctx, args, &[ctx.db])
}

fn flushall(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let all: Vec<u16> = (0..ctx.caller.server.databases()).collect();
    flush(ctx, args, &all)
}

/// ASYNC and SYNC are equivalent: memory is always freed in the background.
fn flush(ctx: &mut Context<'_, '_>, args: Args<'_>, databases: &[u16]) -> Outcome {
    match args[1..] {
        [] => {}
        [mode] if is_option(mode, "async") || is_option(mode, "sync") => {}
        _ => return Err(Fault::error("ERR syntax error")),
    }
    search::commands::indexes::flush(ctx, databases)?;
    ctx.events.note_rearranged();
    ctx.reply.ok();
    Ok(())
}

fn dbsize(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let keys = match ctx.caller.owned_keys() {
        None => ctx.access.exact_len(ctx.db)?,
        Some(is_owned) => count_owned(ctx, &is_owned)?,
    };
    ctx.reply.integer(i64::try_from(keys).unwrap_or(i64::MAX));
    Ok(())
}

/// The index does not know slots, so until a split's trim has ended, this reads all names.
fn count_owned(ctx: &mut Context<'_, '_>, is_owned: &KeyFilter) -> Result<u64, Fault> {
    ctx.move_to_worker()?;
    let (mut count, mut cursor) = (0, 0);
    loop {
        let visit = &mut |key: &[u8], _| count += u64::from(is_owned(key));
        cursor = ctx.access.scan_names(ctx.db, cursor, SCAN_BATCH, visit)?;
        if cursor == 0 {
            return Ok(count);
        }
    }
}

fn database(ctx: &Context<'_, '_>, number: i64) -> Result<u16, Fault> {
    let db = u16::try_from(number).ok().filter(|&db| db < ctx.caller.server.databases());
    db.ok_or(Fault::error("ERR DB index is out of range"))
}
