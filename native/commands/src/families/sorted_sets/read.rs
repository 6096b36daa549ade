//! ZRANGE and its older forms, and ZRANGESTORE.

use std::ops::ControlFlow;

use ferric_resp::{Encoder, Protocol};
use ferric_values::sorted::SortedSet;

use super::entries::Entries;
use super::limits::{Limits, stored};
use super::range::{By, Form, Query, Unit};
use super::store::{output_for, replace, replace_with_output};
use super::streamed;
use crate::context::{Args, Context};
use crate::families::paged_algebra::{Inputs, charge_whole};
use crate::fault::Outcome;
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS};

/// `ZRANGE key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`
pub fn zrange(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    range(ctx, args, Form { unit: None, reverse: None, with_scores: true })
}

/// `ZREVRANGE key start stop [WITHSCORES]`
pub fn zrevrange(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    range(ctx, args, form(Unit::Rank, true))
}

/// `ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]`
pub fn zrangebyscore(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    range(ctx, args, form(Unit::Score, false))
}

/// `ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]`
pub fn zrevrangebyscore(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    range(ctx, args, form(Unit::Score, true))
}

/// `ZRANGEBYLEX key min max [LIMIT offset count]`
pub fn zrangebylex(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    range(ctx, args, form(Unit::Lex, false))
}

/// `ZREVRANGEBYLEX key max min [LIMIT offset count]`
pub fn zrevrangebylex(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    range(ctx, args, form(Unit::Lex, true))
}

fn form(unit: Unit, reverse: bool) -> Form {
    Form { unit: Some(unit), reverse: Some(reverse), with_scores: true }
}

fn range(ctx: &mut Context<'_, '_>, args: Args<'_>, form: Form) -> Outcome {
    let query = Query::parse(&args[2..], form)?;
    if ctx.long
        && let Some(outcome) = streamed::range(ctx, args[1], &query)
    {
        return outcome;
    }
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let Context { access, reply, .. } = ctx;
    lookup.view_as::<SortedSet, ()>(access, &key, |held| {
        let Some(held) = held else {
            reply.array(0);
            return Ok(());
        };
        let ranks = query.ranks(held.view);
        lookup.bound(ranks.len(), MAX_KEYS)?;
        held.view.expect(ranks.len());
        header(reply, ranks.len(), query.with_scores);
        let mut copied = 0;
        let end = held.view.visit(ranks, query.reverse, |score, member| {
            copied += member.len();
            if let Err(fault) = lookup.bound(copied, MAX_COPY) {
                return ControlFlow::Break(fault);
            }
            put_entry(reply, member, score, query.with_scores);
            ControlFlow::Continue(())
        });
        end.break_value().map_or(Ok(()), Err)
    })
}

/// The header of an array of entries.
pub fn header(reply: &mut Encoder, entries: usize, with_scores: bool) {
    let flat = with_scores && reply.protocol() == Protocol::Resp2;
    reply.array(if flat { entries * 2 } else { entries });
}

/// An entry of such an array.
#[inline]
pub fn put_entry(reply: &mut Encoder, member: &[u8], score: f64, with_score: bool) {
    if !with_score {
        return reply.bulk(member);
    }
    if reply.protocol() == Protocol::Resp3 {
        reply.array(2);
    }
    reply.bulk(member);
    reply.double(score);
}

/// `ZRANGESTORE destination source min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]`
pub fn zrangestore(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let form = Form { unit: None, reverse: None, with_scores: false };
    let query = Query::parse(&args[3..], form)?;
    let (target, source) = (ctx.key(args[1]), ctx.key(args[2]));
    let (lookup, limits) = (Lookup::new(ctx), Limits::of(ctx));
    let mut locked = ctx.access.acquire_all([&target, &source])?;
    let mut entries = Entries::default();
    let image_len = lookup.read(&mut locked, &source)?.map_or(0, |entry| entry.image_len());
    let budget = locked.page_reader().memory_budget();
    let long_range = lookup.again().edit_as::<SortedSet, _>(&mut locked, &source, |held| {
        let Some(held) = held else { return Ok(None) };
        let ranks = query.ranks(held.view);
        lookup.bound(ranks.len(), MAX_KEYS)?;
        if held.is_root() && ranks.len() > limits.max_entries() {
            return Ok(Some(ranks));
        }
        let bytes = image_len / held.view.len().max(1) * ranks.len();
        if !charge_whole(budget, &lookup, (ranks.len(), bytes))? {
            return Ok(Some(ranks));
        }
        // Redis knows the result's size in advance only for a range of ranks. Other results start
        // in the compact encoding, which turns minus zero into zero, until they outgrow it.
        let is_known = matches!(query.by, By::Rank(..));
        let mut flags = if is_known { limits.flags(ranks.len(), 0) } else { 0 };
        held.view.each(ranks, query.reverse, |score, member| {
            flags |= limits.flags(entries.count() + 1, member.len());
            entries.push(stored(score, flags), member);
        });
        Ok(None)
    })?;
    let (sources, events) = ([source], (ctx.events, ctx.name));
    if let Some(ranks) = long_range {
        let inputs = Inputs::snapshots(&mut locked, &lookup, &sources)?;
        let mut output = output_for(&locked, &target, limits)?;
        inputs.copy_range(&mut locked, ranks, &mut output)?;
        return replace_with_output(&mut locked, (ctx.reply, events), target, output, limits);
    }
    lookup.bound(entries.bytes(), MAX_COPY)?;
    ctx.reply.integer(entries.count() as i64);
    replace(&mut locked, events, target, &entries.sorted(), limits)
}
