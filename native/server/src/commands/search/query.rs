//! FT.SEARCH, FT.AGGREGATE and FT.CURSOR.

use std::sync::Arc;
use std::time::Duration;

use ferric_commands::families::help;
use ferric_search::{Definition, Request, no_such_index};
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use super::{
    default_timeout, fault_of, find, limited_timeout, replies_with_part, view_request,
    with_default_dialect,
};
use crate::node::context::{Args, Caller, Context, Fault, Handlers, Outcome, Rerun};
use crate::state::search::cursors::{Cursor, Owner};
use crate::state::search::index::LiveIndex;
use crate::state::search::query::{Query, QueryContext};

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

/// The most bytes of arguments that are parsed on a thread that must not block.
const MAX_QUICK_ARGUMENT_BYTES: usize = 512;

type Parser = fn(&Arc<Definition>, &[&[u8]]) -> Result<Request, ferric_search::Error>;

fn query(ctx: &mut Context<'_, '_>, args: Args<'_>, parse: Parser) -> Outcome {
    const LONG: Fault = Fault::Rerun(Rerun::Long);
    let is_nested = ctx.access.is_in_transaction();
    let may_block = ctx.long || !is_nested && ctx.access.may_block();
    let argument_bytes = || args.iter().map(|argument| argument.len()).sum::<usize>();
    if !may_block && (is_nested || argument_bytes() > MAX_QUICK_ARGUMENT_BYTES) {
        return Err(LONG);
    }
    let live = find(ctx, args, args[1])?.ok_or_else(|| no_such_index(args[1]))?;
    let request = parse(&live.definition, &with_default_dialect(ctx, &args[2..]))
        .map_err(|error| error.to_string())?;
    if request.cursor().is_some() && is_nested {
        return Err(Fault::error("ERR WITHCURSOR is not allowed in a transaction or script"));
    }
    let (is_part, timeout) = (replies_with_part(ctx), timeout_of(ctx, &request));
    let started = with_query_context(ctx, &request, |ctx, context| match may_block {
        true => Query::start(&live, ctx.access, &request, context).map(Some),
        false if !request.polls_often() => Ok(None),
        false => Ok(Query::run_quickly(&live, ctx.access, &request, context)),
    });
    let mut query = started.map_err(|stop| fault_of(ctx, &live, stop, timeout))?.ok_or(LONG)?;
    if is_part {
        let part = query.into_part()?;
        request.cursor().inspect(|_| ctx.reply.array(1));
        ctx.reply.bulk(&part);
    } else if let Some(options) = request.cursor() {
        reply_with_cursor(ctx, Cursor::new(owner(ctx, live.id), query, options))?;
    } else {
        query.take_reply().write(ctx.reply);
    }
    Ok(())
}

fn timeout_of(ctx: &Context<'_, '_>, request: &Request) -> Duration {
    request.timeout_ms().map_or_else(|| default_timeout(ctx), limited_timeout)
}

fn with_query_context<R>(
    ctx: &mut Context<'_, '_>,
    request: &Request,
    run: impl FnOnce(&mut Context<'_, '_>, QueryContext<'_>) -> R,
) -> R {
    let (timeout, is_part) = (timeout_of(ctx, request), replies_with_part(ctx));
    let view = view_request(ctx, timeout);
    // After a split, the other group's keys remain until they have been trimmed.
    let is_owned = ctx.caller.owned_keys();
    let visible = is_owned.as_deref().map(|it| it as _);
    let pause_at = request.cursor().filter(|_| !is_part).map(|_| view.deadline - timeout / 2);
    run(ctx, QueryContext { view, visible, is_part, pause_at })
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

fn reply_with_cursor(ctx: &mut Context<'_, '_>, mut cursor: Cursor) -> Outcome {
    let (rows, server) = (cursor.query.take_reply(), ctx.caller.server);
    let id = server.search().cursors().keep(server.engine(), cursor)?;
    ctx.reply.array(2);
    rows.write(ctx.reply);
    ctx.reply.integer(id as i64);
    Ok(())
}

/// Parses `index cursor`, and takes the cursor if it exists.
fn take_cursor(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
) -> Result<(Arc<LiveIndex>, u64, Option<Cursor>), Fault> {
    let live = find(ctx, args, args[2])?.ok_or_else(|| no_such_index(args[2]))?;
    let id = parse_i64(args[3]).and_then(|id| u64::try_from(id).ok());
    let id = id.ok_or(Fault::error("Bad cursor ID"))?;
    let cursor = ctx.caller.server.search().cursors().take(&owner(ctx, live.id), id);
    Ok((live, id, cursor))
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
    let (live, id, cursor) = take_cursor(ctx, args)?;
    let mut cursor = cursor.ok_or_else(|| format!("Cursor not found, id: {id}"))?;
    cursor.count = count.unwrap_or(cursor.count);
    let request = cursor.query.request().clone();
    let resumed = with_query_context(ctx, &request, |ctx, context| {
        cursor.query.resume(&live, ctx.access, cursor.count, context)
    });
    let timeout = timeout_of(ctx, &request);
    let Err(stop) = resumed else { return reply_with_cursor(ctx, cursor) };
    // The command may be run again, by the executor or by its client.
    let server = ctx.caller.server;
    server.search().cursors().keep(server.engine(), cursor)?;
    Err(fault_of(ctx, &live, stop, timeout))
}

/// `FT.CURSOR DEL index cursor`
fn delete_cursor(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    take_cursor(ctx, args)?.2.ok_or(Fault::error("Cursor does not exist"))?;
    ctx.reply.ok();
    Ok(())
}
