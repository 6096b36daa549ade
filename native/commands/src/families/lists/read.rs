//! LLEN, LINDEX and LRANGE: reading a list.

use std::ops::ControlFlow;

use ferric_values::list::{End, List};

use super::{extent, position, streamed};
use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::fault::Outcome;
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS};

/// `LLEN key`
pub fn llen(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let len = lookup
        .view_as::<List, _>(ctx.access, &key, |held| Ok(held.map_or(0, |held| held.view.len())))?;
    ctx.reply.integer(len as i64);
    Ok(())
}

/// `LINDEX key index`
pub fn lindex(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let Context { access, reply, .. } = ctx;
    lookup.view_paged_as::<List, _>(access, &key, |held, pages| {
        let Some(held) = held else {
            reply.null();
            return Ok(());
        };
        let index = parse_i64_or_fault(args[2])?;
        let Some(at) = position(index, held.view.len()) else {
            reply.null();
            return Ok(());
        };
        held.view.visit(at..at + 1, End::Left, pages, |element| {
            lookup.bound(element.len(), MAX_COPY)?;
            reply.bulk(element);
            Ok(ControlFlow::Break(()))
        })
    })
}

/// `LRANGE key start stop`
pub fn lrange(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (start, stop) = (parse_i64_or_fault(args[2])?, parse_i64_or_fault(args[3])?);
    if ctx.long
        && let Some(outcome) = streamed::range(ctx, args[1], (start, stop))
    {
        return outcome;
    }
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let Context { access, reply, .. } = ctx;
    lookup.view_paged_as::<List, _>(access, &key, |held, pages| {
        let Some(held) = held else {
            reply.array(0);
            return Ok(());
        };
        let (from, count) = extent(start, stop, held.view.len());
        lookup.bound(count, MAX_KEYS)?;
        lookup.limit_reply(pages, || held.view.paged_bytes(from..from + count))?;
        reply.array(count);
        let mut copied = 0;
        held.view.visit(from..from + count, End::Left, pages, |element| {
            copied += element.len();
            lookup.bound(copied, MAX_COPY)?;
            reply.bulk(element);
            Ok(ControlFlow::Continue(()))
        })
    })
}
