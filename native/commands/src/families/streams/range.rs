//! XLEN, XRANGE and XREVRANGE.

use ferric_values::pattern::is_option;
use ferric_values::stream::{Id, Order, Stream};

use super::ids::parse_range;
use super::reply::{Budget, Selection, put_entries};
use super::streamed;
use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::stored::Lookup;

/// `XLEN key`
pub fn xlen(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let length = lookup.view_as::<Stream, _>(ctx.access, &key, |held| {
        Ok(held.map_or(0, |held| held.view.state().length))
    })?;
    ctx.reply.integer(length as i64);
    Ok(())
}

/// `XRANGE key start end [COUNT count]`
pub fn xrange(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let range = parse_range(args[2], args[3])?;
    reply_range(ctx, args, range, Order::Ascending)
}

/// `XREVRANGE key end start [COUNT count]`
pub fn xrevrange(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let range = parse_range(args[3], args[2])?;
    reply_range(ctx, args, range, Order::Descending)
}

fn reply_range(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
    range: (Id, Id),
    order: Order,
) -> Outcome {
    let count = parse_count(&args[4..])?;
    let wanted = Selection { range, order, max_count: count.unwrap_or(0) };
    if ctx.long
        && count != Some(0)
        && let Some(outcome) = streamed::range(ctx, args[1], wanted)
    {
        return outcome;
    }
    let (key, lookup, mut budget) = (ctx.key(args[1]), Lookup::new(ctx), Budget::new(ctx));
    let Context { access, reply, .. } = ctx;
    lookup.view_paged_as::<Stream, _>(access, &key, |held, pages| {
        match (held, count) {
            (None, _) => reply.array(0),
            (Some(_), Some(0)) => reply.null_array(),
            (Some(held), _) => put_entries(reply, &mut budget, (held.view, pages), wanted)?,
        }
        Ok(())
    })
}

/// The last COUNT among the options; a negative one is 0.
fn parse_count(mut args: Args<'_>) -> Result<Option<u64>, Fault> {
    let mut count = None;
    while let Some((arg, rest)) = args.split_first() {
        let Some((number, rest)) = rest.split_first().filter(|_| is_option(arg, "COUNT")) else {
            return Err(SYNTAX);
        };
        count = Some(u64::try_from(parse_i64_or_fault(number)?).unwrap_or(0));
        args = rest;
    }
    Ok(count)
}
