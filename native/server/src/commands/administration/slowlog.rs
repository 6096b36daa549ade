//! SLOWLOG, and COMMANDLOG, which covers the slow log and the logs of large requests and replies.

use ferric_commands::families::help;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use crate::node::context::{Args, Context, Fault, Handlers, Outcome};
use crate::state::statistics::observation::Observation;
use crate::state::statistics::slowlog::SlowLog;

pub(crate) const HANDLERS: Handlers = &[
    ("commandlog|get", commandlog_get),
    ("commandlog|help", commandlog_help),
    ("commandlog|len", commandlog_len),
    ("commandlog|reset", commandlog_reset),
    ("slowlog|get", get),
    ("slowlog|help", print_help),
    ("slowlog|len", len),
    ("slowlog|reset", reset),
];

/// Default number of entries that SLOWLOG GET shows.
const DEFAULT_COUNT: usize = 10;

const HELP: &[&str] = &[
    "GET [<count>]",
    "    List the newest entries (default: 10, -1: all). Each has an ID, a Unix time,",
    "    the duration in microseconds, the arguments, and the client's address and name.",
    "LEN",
    "    Show the number of entries.",
    "RESET",
    "    Clear the slow log.",
];

fn print_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    help(ctx.reply, "SLOWLOG", HELP)
}

fn get(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let count = match args[2..] {
        [] => DEFAULT_COUNT,
        [arg] => parse_count(arg)?,
        _ => {
            let text =
                "ERR unknown subcommand or wrong number of arguments for 'get'. Try SLOWLOG HELP.";
            return Err(Fault::error(text));
        }
    };
    put_entries(ctx, &ctx.caller.server.node.observation.slowlog, count)
}

/// Selects the databases whose entries the caller may see.
fn visible(ctx: &Context<'_, '_>) -> impl Fn(u16) -> bool + use<> {
    let user = ctx.caller.session.account().user();
    let entry = ctx.caller.entry;
    move |db| user.observes_database(&entry.full_name, db)
}

fn parse_count(arg: &[u8]) -> Result<usize, Fault> {
    match parse_i64(arg) {
        Some(-1) => Ok(usize::MAX),
        Some(count @ 0..) => Ok(usize::try_from(count).unwrap_or(usize::MAX)),
        _ => Err(Fault::error("ERR count should be greater than or equal to -1")),
    }
}

fn put_entries(ctx: &mut Context<'_, '_>, log: &SlowLog, count: usize) -> Outcome {
    let entries = log.newest_in(count, &visible(ctx));
    ctx.reply.array(entries.len());
    for entry in entries {
        ctx.reply.array(6);
        for number in [entry.id, entry.at_us / 1_000_000, entry.micros] {
            ctx.reply.integer(i64::try_from(number).unwrap_or(i64::MAX));
        }
        ctx.reply.array(entry.args.len());
        entry.args.iter().for_each(|arg| ctx.reply.bulk(arg));
        ctx.reply.bulk_str(&entry.address);
        ctx.reply.bulk_str(&entry.name);
    }
    Ok(())
}

fn len(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    let len = ctx.caller.server.node.observation.slowlog.len_in(&visible(ctx));
    ctx.reply.integer(i64::try_from(len).unwrap_or(i64::MAX));
    Ok(())
}

fn reset(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    ctx.caller.server.node.observation.slowlog.clear_in(&visible(ctx));
    ctx.reply.ok();
    Ok(())
}

const COMMANDLOG_HELP: &[&str] = &[
    "GET <count> SLOW|LARGE-REQUEST|LARGE-REPLY",
    "    List the newest entries (-1: all) as SLOWLOG GET does, with bytes in place of",
    "    microseconds for large requests and replies.",
    "LEN SLOW|LARGE-REQUEST|LARGE-REPLY",
    "    Show the number of entries.",
    "RESET SLOW|LARGE-REQUEST|LARGE-REPLY",
    "    Clear a log.",
];

fn log_named<'o>(observation: &'o Observation, name: &[u8]) -> Result<&'o SlowLog, Fault> {
    let Observation { slowlog, large_requests, large_replies, .. } = observation;
    let logs =
        [("SLOW", slowlog), ("LARGE-REQUEST", large_requests), ("LARGE-REPLY", large_replies)];
    logs.into_iter().find(|log| is_option(name, log.0)).map(|log| log.1).ok_or(Fault::error(
        "ERR type should be one of the following: slow, large-request, large-reply",
    ))
}

fn commandlog_help(ctx: &mut Context<'_, '_>, _: Args<'_>) -> Outcome {
    help(ctx.reply, "COMMANDLOG", COMMANDLOG_HELP)
}

fn commandlog_get(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let count = parse_count(args[2])?;
    put_entries(ctx, log_named(&ctx.caller.server.node.observation, args[3])?, count)
}

fn commandlog_len(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let len = log_named(&ctx.caller.server.node.observation, args[2])?.len_in(&visible(ctx));
    ctx.reply.integer(len as i64);
    Ok(())
}

fn commandlog_reset(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    log_named(&ctx.caller.server.node.observation, args[2])?.clear_in(&visible(ctx));
    ctx.reply.ok();
    Ok(())
}
