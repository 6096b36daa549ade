//! FT.SEARCH, FT.AGGREGATE and FT.CURSOR.

use std::sync::Arc;

use ferric_commands::families::help;
use ferric_runtime::time;
use ferric_search::{Definition, Reply, Request, no_such_index};
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use super::{
    default_timeout, fault_of, find, limited_timeout, replies_with_part, view_request,
    with_default_dialect,
};
use crate::node::context::{Args, Caller, Context, Fault, Handlers, Outcome};
use crate::state::search::cursors::Owner;
use crate::state::search::view::Stop;

pub(crate) const HANDLERS: Handlers = &[
    ("ft.search", |ctx, args| query(ctx, args, Request::search)),
    ("ft.aggregate", |ctx, args| query(ctx, args, Request::aggregate)),
    ("ft.explain", |ctx, args| explain(ctx, args, false)),
    ("ft.explaincli", |ctx, args| explain(ctx, args, true)),
    ("ft.cursor|read", read_cursor),
    ("ft.cursor|del", delete_cursor),
    ("ft.cursor|help", |ctx, _| help(ctx.reply, "FT.CURSOR", CURSOR_HELP)),
];

const CURSOR_HELP: &[&str] = &[
    "READ <index> <cursor> [COUNT <count>]",
    "    Return the next rows of an aggregation.",
    "DEL <index> <cursor>",
    "    Discard the remaining rows.",
];

type Parser = fn(&Arc<Definition>, &[&[u8]]) -> Result<Request, ferric_search::Error>;

fn query(ctx: &mut Context<'_, '_>, args: Args<'_>, parse: Parser) -> Outcome {
    let live = find(ctx, args, args[1])?.ok_or_else(|| no_such_index(args[1]))?;
    let request = parse(&live.definition, &with_default_dialect(ctx, &args[2..]))
        .map_err(|error| error.to_string())?;
    if request.cursor().is_some() && ctx.access.is_in_transaction() {
        return Err(Fault::error("ERR WITHCURSOR is not allowed in a transaction or script"));
    }
    let timeout = request.timeout_ms().map_or_else(|| default_timeout(ctx), limited_timeout);
    let view_request = view_request(ctx, timeout);
    let interrupted = &|| time::now() >= view_request.deadline;
    // After a split, the other group's keys remain until they have been trimmed.
    let (is_part, is_owned) = (replies_with_part(ctx), ctx.caller.owned_keys());
    let visible = is_owned.as_deref().map(|it| it as _);
    let context = |now_ms| ferric_search::Context { now_ms, visible, interrupted };
    let page = live.view(ctx.access, view_request, |view| {
        let hits = view.index.query(&request, &context(view.now_ms())).map_err(Stop::of_search)?;
        let mut page = if is_part { hits.into_part() } else { hits.into_page() };
        if page.needs_documents() {
            view.load(&mut page)?;
        }
        Ok((page, view.now_ms()))
    });
    let (page, now_ms) = page.map_err(|stop| fault_of(ctx, &live, stop, timeout))?;
    if is_part {
        let part = page.finish_part(&context(now_ms)).map_err(|error| error.to_string())?;
        request.cursor().inspect(|_| ctx.reply.array(1));
        ctx.reply.bulk(&part);
        return Ok(());
    }
    let rows = page.finish(&context(now_ms)).map_err(|error| error.to_string())?;
    let Some(options) = request.cursor() else {
        rows.write(ctx.reply);
        return Ok(());
    };
    let (server, owner) = (ctx.caller.server, owner(ctx, live.id));
    reply_with_cursor(ctx, server.search().cursors().open(server.engine(), owner, rows, options)?)
}

/// `FT.EXPLAIN index query [option ...]`, with the options of FT.SEARCH.
fn explain(ctx: &mut Context<'_, '_>, args: Args<'_>, as_lines: bool) -> Outcome {
    let live = find(ctx, args, args[1])?.ok_or_else(|| no_such_index(args[1]))?;
    let request = Request::search(&live.definition, &with_default_dialect(ctx, &args[2..]));
    let text = request.map_err(|error| error.to_string())?.explain();
    if as_lines {
        ctx.reply.array(text.split('\n').count());
        text.split('\n').for_each(|line| ctx.reply.bulk(line.as_bytes()));
    } else {
        ctx.reply.bulk(text.as_bytes());
    }
    Ok(())
}

fn owner(ctx: &Context<'_, '_>, index: u64) -> Owner {
    Owner { index, user: ctx.caller.session.account().name().to_vec() }
}

fn reply_with_cursor(ctx: &mut Context<'_, '_>, (rows, id): (Reply, u64)) -> Outcome {
    ctx.reply.array(2);
    rows.write(ctx.reply);
    ctx.reply.integer(id as i64);
    Ok(())
}

/// Parses `index cursor`.
fn cursor(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Result<(Owner, u64), Fault> {
    let live = find(ctx, args, args[2])?.ok_or_else(|| no_such_index(args[2]))?;
    let id = parse_i64(args[3]).and_then(|id| u64::try_from(id).ok());
    Ok((owner(ctx, live.id), id.ok_or(Fault::error("Bad cursor ID"))?))
}

/// `FT.CURSOR READ index cursor [COUNT count]`
fn read_cursor(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let count = match args[4..] {
        [] => None,
        [option, count] if is_option(option, "COUNT") => {
            let count = parse_i64(count).and_then(|it| usize::try_from(it).ok());
            Some(count.filter(|it| *it > 0).ok_or(Fault::error("ERR COUNT must be positive"))?)
        }
        _ => return Err(Fault::error("ERR syntax error")),
    };
    let (owner, id) = cursor(ctx, args)?;
    let rows = ctx.caller.server.search().cursors().read(&owner, id, count);
    reply_with_cursor(ctx, rows.ok_or_else(|| format!("Cursor not found, id: {id}"))?)
}

/// `FT.CURSOR DEL index cursor`
fn delete_cursor(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (owner, id) = cursor(ctx, args)?;
    if !ctx.caller.server.search().cursors().delete(&owner, id) {
        return Err(Fault::error("Cursor does not exist"));
    }
    ctx.reply.ok();
    Ok(())
}
