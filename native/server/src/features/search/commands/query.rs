//! The commands that take a query.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ferric_engine::account::Refusable;
use ferric_resp::{Encoder, Protocol};
use ferric_runtime::time;
use ferric_search::{Definition, Delivery, HybridReply, Request, hybrid_searches, no_such_index};
use ferric_values::pattern::is_option;

use super::{
    cursors, default_timeout, fault_of, find, limited_timeout, query_definition, replies_with_part,
    view_request, with_default_dialect, without_relay_mark,
};
use crate::execution::memory;
use crate::features::search::Search;
use crate::features::search::index::LiveIndex;
use crate::features::search::query::{Query, QueryContext};
use crate::node::context::{Args, Caller, Context, Fault, Handlers, Outcome, Rerun};

pub(crate) const HANDLERS: Handlers = &[
    ("ft.search", |ctx, args| query(ctx, args, Request::search)),
    ("ft.aggregate", |ctx, args| query(ctx, args, Request::aggregate)),
    ("ft.hybrid", hybrid),
    ("ft.profile", profile),
    ("ft.explain", |ctx, args| explain(ctx, args, false)),
    ("ft.explaincli", |ctx, args| explain(ctx, args, true)),
];

/// The most bytes of arguments that are parsed on a thread that must not block.
const MAX_QUICK_ARGUMENT_BYTES: usize = 512;

type Parser = fn(&Arc<Definition>, &[&[u8]]) -> Result<Request, ferric_search::Error>;

fn query(ctx: &mut Context<'_, '_>, args: Args<'_>, parse: Parser) -> Outcome {
    const LONG: Fault = Fault::Rerun(Rerun::Long);
    let (args, is_relayed) = without_relay_mark(ctx, args, 3);
    let is_nested = ctx.access.is_in_transaction();
    let argument_bytes = || args.iter().map(|argument| argument.len()).sum::<usize>();
    // A worker runs every query as a long command, because only then is its reply charged.
    if !ctx.long
        && (is_nested || ctx.access.may_block() || argument_bytes() > MAX_QUICK_ARGUMENT_BYTES)
    {
        return Err(LONG);
    }
    if ctx.caller.session.previewed_at_us.is_some() {
        ferric_search::seed_samples(ctx.seed);
    }
    let live = find(ctx, args, args[1])?.ok_or_else(|| no_such_index(args[1]))?;
    let arguments = with_default_dialect(ctx, &args[2..]);
    let definition = query_definition(ctx, &live)?;
    let request = parse(&definition, &arguments).map_err(|error| error.to_string())?;
    let stand_in = stand_in(ctx, &live, &request, &arguments);
    let is_stand_in = stand_in.is_some();
    let (live, request) = stand_in.unwrap_or((live, request));
    if request.cursor().is_some() && is_nested {
        return Err(Fault::error("ERR WITHCURSOR is not allowed in a transaction or script"));
    }
    let delivery = match request.cursor() {
        Some(_) if is_relayed => Delivery::Pages,
        _ if replies_with_part(ctx) => Delivery::Part,
        _ => Delivery::Reply,
    };
    let timeout = timeout_of(ctx, &request);
    let started = with_query_context(ctx, &request, delivery, |ctx, context| match ctx.long {
        true => Query::start(&live, ctx.access, &request, context).map(Some),
        false if !request.polls_often() => Ok(None),
        false => Ok(Query::run_quickly(&live, ctx.access, &request, context)),
    });
    let mut query = started.map_err(|stop| fault_of(ctx, &live, stop, timeout))?.ok_or(LONG)?;
    // An index that has retired meanwhile may have missed a part of a transaction.
    let is_kept =
        || Search::of(ctx.caller.server).predecessor(&live).is_some_and(|it| it.id == live.id);
    if is_stand_in && !is_kept() {
        return Err(Fault::Rerun(Rerun::Contended));
    }
    if delivery == Delivery::Part {
        let part = query.into_part()?;
        request.cursor().inspect(|_| ctx.reply.array(1));
        ctx.reply.bulk(&part);
    } else if let Some(options) = request.cursor() {
        cursors::open(ctx, &live, args[1], query, options)?;
    } else {
        let reply = query.take_reply();
        memory::limited(Refusable::Everything, || {
            reply.write(ctx.reply);
            Ok(())
        })?;
    }
    Ok(())
}

/// While an altered index is built, the one that it replaces, if that can answer. A cursor would
/// outlast it.
fn stand_in(
    ctx: &Context<'_, '_>,
    live: &LiveIndex,
    request: &Request,
    arguments: &[&[u8]],
) -> Option<(Arc<LiveIndex>, Request)> {
    let older = Search::of(ctx.caller.server).predecessor(live)?;
    live.building().filter(|_| request.cursor().is_none())?;
    request.for_predecessor(&older.definition, arguments).map(|request| (older, request))
}

/// `FT.HYBRID index SEARCH query ... VSIM @field vector ...`
fn hybrid(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let start = time::now();
    let live = find(ctx, args, args[1])?.ok_or_else(|| no_such_index(args[1]))?;
    let definition = query_definition(ctx, &live)?;
    let searches = hybrid_searches(&definition, &args[2..]).map_err(|it| it.to_string())?;
    let (timeout, mut parts) = (timeout_of(ctx, &searches[0]), Vec::new());
    for request in &searches {
        let query = with_query_context(ctx, request, Delivery::Part, |ctx, context| {
            Query::start(&live, ctx.access, request, context)
        });
        parts.push(query.map_err(|stop| fault_of(ctx, &live, stop, timeout))?.into_part()?);
    }
    if replies_with_part(ctx) {
        ctx.reply.array(parts.len());
        parts.iter().for_each(|part| ctx.reply.bulk(part));
        return Ok(());
    }
    let (server, time_left) = (ctx.caller.server, timeout.saturating_sub(time::since(start)));
    let reply = Search::of(server).merge(server.engine(), time_left, |context| {
        HybridReply::from_parts(&args[2..], [&[&parts[0]], &[&parts[1]]], context)
    });
    reply?.write(elapsed_ms(ctx, start), ctx.reply);
    Ok(())
}

fn elapsed_ms(ctx: &Context<'_, '_>, start: Instant) -> f64 {
    // An embedded transaction's commit has to get the same reply.
    if ctx.caller.session.previewed_at_us.is_some() {
        return 0.0;
    }
    (time::now() - start).as_secs_f64() * 1000.0
}

/// `FT.PROFILE index SEARCH|AGGREGATE [LIMITED] QUERY query [option ...]`. The profile has the time
/// and the syntax tree, because a query has no iterators to report on.
fn profile(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let parse: Parser = match args[2] {
        kind if is_option(kind, "SEARCH") => Request::search,
        kind if is_option(kind, "AGGREGATE") => Request::aggregate,
        _ => return Err(Fault::error("No `SEARCH` or `AGGREGATE` provided")),
    };
    let keyword_at = 3 + usize::from(is_option(args[3], "LIMITED"));
    if !is_option(args[keyword_at], "QUERY") {
        return Err(Fault::error("The QUERY keyword is expected"));
    }
    let args = [&args[..2], &args[keyword_at + 1..]].concat();
    let live = find(ctx, &args, args[1])?.ok_or_else(|| no_such_index(args[1]))?;
    let request = parse(&query_definition(ctx, &live)?, &with_default_dialect(ctx, &args[2..]));
    let (request, start) = (request.map_err(|error| error.to_string())?, time::now());
    let is_resp3 = ctx.reply.protocol() == Protocol::Resp3;
    let label = |out: &mut Encoder, label| {
        if !is_resp3 {
            out.array(2);
        }
        out.simple(label);
    };
    let pairs = |out: &mut Encoder| if is_resp3 { out.map(2) } else { out.array(2) };
    pairs(ctx.reply);
    is_resp3.then(|| ctx.reply.simple("Results"));
    query(ctx, &args, parse)?;
    is_resp3.then(|| ctx.reply.simple("Profile"));
    pairs(ctx.reply);
    label(ctx.reply, "Total profile time");
    ctx.reply.double(elapsed_ms(ctx, start));
    label(ctx.reply, "Query");
    ctx.reply.bulk(request.explain().as_bytes());
    Ok(())
}

pub(super) fn timeout_of(ctx: &Context<'_, '_>, request: &Request) -> Duration {
    request.timeout_ms().map_or_else(|| default_timeout(ctx), limited_timeout)
}

pub(super) fn with_query_context<R>(
    ctx: &mut Context<'_, '_>,
    request: &Request,
    delivery: Delivery,
    run: impl FnOnce(&mut Context<'_, '_>, QueryContext<'_>) -> R,
) -> R {
    let timeout = timeout_of(ctx, request);
    let view = view_request(ctx, timeout);
    // After a split, the other group's keys remain until they have been trimmed.
    let is_owned = ctx.caller.owned_keys();
    let visible = is_owned.as_deref().map(|it| it as _);
    let cursor = request.cursor().filter(|_| delivery != Delivery::Part);
    let pause_at = cursor.map(|_| view.deadline - timeout / 2);
    run(ctx, QueryContext { view, visible, delivery, pause_at })
}

/// `FT.EXPLAIN index query [option ...]`, with the options of FT.SEARCH.
fn explain(ctx: &mut Context<'_, '_>, args: Args<'_>, as_lines: bool) -> Outcome {
    let live = find(ctx, args, args[1])?.ok_or_else(|| no_such_index(args[1]))?;
    let definition = query_definition(ctx, &live)?;
    let request = Request::search(&definition, &with_default_dialect(ctx, &args[2..]));
    let text = request.map_err(|error| error.to_string())?.explain();
    if as_lines {
        ctx.reply.array(text.split('\n').count());
        text.split('\n').for_each(|line| ctx.reply.bulk(line.as_bytes()));
    } else {
        ctx.reply.bulk(text.as_bytes());
    }
    Ok(())
}
