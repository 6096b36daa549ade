//! FT.CURSOR, and the first reply of `WITHCURSOR`.

use std::sync::Arc;

use ferric_commands::families::help;
use ferric_resp::Encoder;
use ferric_search::{CursorOptions, no_such_index};
use ferric_sharding::SlotSet;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;

use super::query::{timeout_of, with_query_context};
use super::{fault_of, find, permit, without_relay_mark};
use crate::features::search::Search;
use crate::features::search::cursors::{Cursor, Owner, Paused};
use crate::features::search::index::LiveIndex;
use crate::features::search::merged::{CLOSE, FETCH, MergedQuery, PAGE, ROWS, SOURCES};
use crate::features::search::query::Query;
use crate::node::context::{Args, Context, Fault, Handlers, Outcome};

pub(crate) const HANDLERS: Handlers = &[
    ("ft.cursor|read", read),
    ("ft.cursor|del", delete),
    ("ft.cursor|help", |ctx, _| help(ctx.reply, "FT.CURSOR", HELP)),
];

const HELP: &[&str] = &[
    "READ <index> <cursor> [COUNT <count>]",
    "    Return the next rows of an aggregation.",
    "DEL <index> <cursor>",
    "    Discard the remaining rows.",
];

const SYNTAX: Fault = Fault::error("ERR syntax error");
const SLOTS_MOVED: Fault =
    Fault::error("ERR slots have moved between groups since the query began; repeat the query");
const NOT_RELAYED: Fault =
    Fault::error("TRYAGAIN read this cursor through a node that runs release 0.3.0 or later");

/// The options of `FT.CURSOR READ`. All but the first come from a node that relays.
enum Read<'a> {
    Rows { count: Option<usize> },
    Merge { sources: Vec<u64> },
    NextPage { rows: usize },
    Deliver { page: &'a [u8] },
}

impl<'a> Read<'a> {
    fn parse(options: &[&'a [u8]], is_relayed: bool) -> Result<Read<'a>, Fault> {
        let number = |text: &[u8]| parse_i64(text).and_then(|it| usize::try_from(it).ok());
        Ok(match *options {
            [] => Read::Rows { count: None },
            [option, count] if is_option(option, "COUNT") => {
                let count = number(count).filter(|it| *it > 0);
                Read::Rows { count: Some(count.ok_or(Fault::error("ERR COUNT must be positive"))?) }
            }
            _ if !is_relayed => return Err(SYNTAX),
            [option, page] if is_option(option, PAGE) => Read::Deliver { page },
            [option, rows] if is_option(option, ROWS) => {
                Read::NextPage { rows: number(rows).ok_or(SYNTAX)? }
            }
            [option, _, ..] if is_option(option, SOURCES) => {
                let sources = options[1..].iter().map(|id| parse_id(id));
                Read::Merge { sources: sources.collect::<Result<_, _>>()? }
            }
            _ => return Err(SYNTAX),
        })
    }
}

fn parse_id(text: &[u8]) -> Result<u64, Fault> {
    parse_i64(text).and_then(|id| u64::try_from(id).ok()).ok_or(Fault::error("Bad cursor ID"))
}

fn owner(ctx: &Context<'_, '_>, index: u64, name: &[u8]) -> Owner {
    let user = ctx.caller.session.account().name().to_vec();
    Owner { index, name: (ctx.db, name.to_vec()), user, slots: own_slots(ctx) }
}

fn own_slots(ctx: &Context<'_, '_>) -> SlotSet {
    let routes = ctx.caller.server.groups().routes.load();
    routes.own.map_or_else(SlotSet::all, |own| routes.slots[own].clone())
}

/// Returns the ID of a cursor that can be read again, or else 0.
fn keep(ctx: &Context<'_, '_>, cursor: Cursor) -> Result<u64, Fault> {
    Search::of(ctx.caller.server).cursors().keep(ctx.caller.server.engine(), cursor)
}

/// Replies with the first rows of a query and its cursor. One that yields pages has only an ID.
pub(super) fn open(
    ctx: &mut Context<'_, '_>,
    live: &LiveIndex,
    name: &[u8],
    mut query: Query,
    options: CursorOptions,
) -> Outcome {
    let rows = (!query.yields_pages()).then(|| query.take_reply());
    let id = keep(ctx, Cursor::new(owner(ctx, live.id, name), Paused::Query(query), options))?;
    match rows {
        Some(rows) => write_rows(&rows, id, ctx.reply),
        None => ctx.reply.integer(id as i64),
    }
    Ok(())
}

fn write_rows(rows: &ferric_search::Reply, id: u64, out: &mut Encoder) {
    out.array(2);
    rows.write(out);
    out.integer(id as i64);
}

/// Parses `index cursor`, and takes the cursor if it exists.
fn take(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
) -> Result<(Arc<LiveIndex>, Option<Cursor>), Fault> {
    let live = find(ctx, args, args[2])?.ok_or_else(|| no_such_index(args[2]))?;
    let (id, search) = (parse_id(args[3])?, Search::of(ctx.caller.server));
    let cursor = search.cursors().take(&owner(ctx, live.id, args[2]), id);
    let Some(own) = cursor.as_ref().and_then(|it| search.with_id(it.owner.index)) else {
        return Ok((live, None));
    };
    permit(ctx, args, &own.definition, false)?;
    Ok((own, cursor))
}

/// `FT.CURSOR READ index cursor [COUNT count]`
fn read(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (args, is_relayed) = without_relay_mark(ctx, args, 4);
    let read = Read::parse(&args[4..], is_relayed)?;
    let (live, cursor) = take(ctx, args)?;
    let mut cursor = cursor.ok_or(Fault::error("Cursor not found"))?;
    // It would leave out the documents that have moved.
    if cursor.owner.slots != own_slots(ctx) {
        return Err(SLOTS_MOVED);
    }
    if let Read::Rows { count: Some(count) } = read {
        cursor.options.count = count;
    }
    let refusal = match (&mut cursor.query, read) {
        (Paused::Query(query), Read::Rows { .. }) if !query.yields_pages() => {
            match query.take_skipped() {
                Some(key) => skipped(&key),
                None => return read_query(ctx, &live, cursor, None),
            }
        }
        (Paused::Query(query), Read::NextPage { rows }) if query.yields_pages() => {
            return read_query(ctx, &live, cursor, Some(rows));
        }
        (Paused::Query(query), Read::Merge { sources }) => {
            let query = Paused::Merged(MergedQuery::new(&live, query.request(), &sources));
            let merged = Cursor::new(cursor.owner.clone(), query, cursor.options);
            keep(ctx, cursor)?;
            return read_merged(ctx, merged, None);
        }
        (Paused::Merged(_), _) if !is_relayed => NOT_RELAYED,
        (Paused::Merged(query), Read::Rows { .. }) => match query.begin_read() {
            Some(key) => skipped(&key),
            None => return read_merged(ctx, cursor, None),
        },
        (Paused::Merged(_), Read::Deliver { page }) => return read_merged(ctx, cursor, Some(page)),
        _ => SYNTAX,
    };
    keep(ctx, cursor)?;
    Err(refusal)
}

fn skipped(key: &[u8]) -> Fault {
    let key = key[..key.len().min(128)].escape_ascii();
    format!(
        "ERR the cursor has left out {key}, which does not fit in the memory budget; read the \
         cursor again to continue, or name single fields in LOAD"
    )
    .into()
}

/// Replies with the next rows, or with a page of `page_rows`.
fn read_query(
    ctx: &mut Context<'_, '_>,
    live: &Arc<LiveIndex>,
    mut cursor: Cursor,
    page_rows: Option<usize>,
) -> Outcome {
    let Paused::Query(query) = &mut cursor.query else { return Err(SYNTAX) };
    let (request, rows) = (query.request().clone(), page_rows.unwrap_or(cursor.options.count));
    let resumed = with_query_context(ctx, &request, query.delivery(), |ctx, context| {
        query.resume(live, ctx.access, rows, context)
    });
    if let Err(stop) = resumed {
        // The command may be run again, by the executor or by its client.
        keep(ctx, cursor)?;
        return Err(fault_of(ctx, live, stop, timeout_of(ctx, &request)));
    }
    if page_rows.is_some() {
        let page = query.take_page()?;
        keep(ctx, cursor)?;
        ctx.reply.bulk(&page);
    } else {
        let rows = query.take_reply();
        write_rows(&rows, keep(ctx, cursor)?, ctx.reply);
    }
    Ok(())
}

/// Replies with the next rows, or asks the client's node for a page.
fn read_merged(ctx: &mut Context<'_, '_>, mut cursor: Cursor, page: Option<&[u8]>) -> Outcome {
    let (rows, max_idle) = (cursor.options.count, cursor.max_idle());
    let Paused::Merged(query) = &mut cursor.query else { return Err(SYNTAX) };
    let timeout = timeout_of(ctx, query.request());
    let advanced = query.advance(ctx.caller.server.engine(), page, rows, timeout, max_idle);
    let sources = query.open_cursors();
    let outcome = match advanced {
        Ok(Some(fetch)) => {
            let id = keep(ctx, cursor)?;
            ctx.reply.array(4);
            ctx.reply.simple(FETCH);
            [id, fetch.source, fetch.rows as u64]
                .iter()
                .for_each(|it| ctx.reply.integer(*it as i64));
            return Ok(());
        }
        Ok(None) => {
            let reply = query.take_reply(rows);
            keep(ctx, cursor).map(|id| (reply, id))
        }
        Err(fault) => Err(fault),
    };
    match outcome {
        Ok((reply, 0)) => close(&sources, ctx.reply, |out| write_rows(&reply, 0, out)),
        Ok((reply, id)) => write_rows(&reply, id, ctx.reply),
        Err(Fault::Error(text)) => close(&sources, ctx.reply, |out| out.error(&text)),
        Err(fault) => return Err(fault),
    }
    Ok(())
}

/// Has the client's node delete cursors before it passes on a reply.
fn close(sources: &[u64], out: &mut Encoder, reply: impl FnOnce(&mut Encoder)) {
    out.array(2 + sources.len());
    out.simple(CLOSE);
    reply(out);
    sources.iter().for_each(|id| out.integer(*id as i64));
}

/// `FT.CURSOR DEL index cursor`
fn delete(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    match take(ctx, args)?.1.ok_or(Fault::error("Cursor does not exist"))?.query {
        Paused::Merged(query) => close(&query.open_cursors(), ctx.reply, Encoder::ok),
        Paused::Query(_) => ctx.reply.ok(),
    }
    Ok(())
}
