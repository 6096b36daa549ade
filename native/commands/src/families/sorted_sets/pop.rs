//! ZPOPMIN, ZPOPMAX and ZMPOP: taking entries from an end; BZPOPMIN, BZPOPMAX and BZMPOP, which
//! wait for some.

use ferric_engine::Key;
use ferric_resp::{Encoder, Protocol};
use ferric_values::pattern::is_option;
use ferric_values::sorted::{Delta, SortedSet};
use ferric_values::{Kind, StoredValue};

use crate::arguments::{parse_at_least, parse_multi_pop, parse_timeout};
use crate::context::{Args, BlockRequest, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS, commit_as, prepare_removal};

/// An end of a sorted set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Min,
    Max,
}

/// The shape of the reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Style {
    /// Members and scores alternate.
    Flat,
    /// One array per pair.
    Pairs,
    /// The key, and an array of such arrays.
    Key,
    /// The key, a member and its score.
    One,
}

/// `ZPOPMIN key [count]`
pub fn zpopmin(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    pop_from_one(ctx, args, End::Min)
}

/// `ZPOPMAX key [count]`
pub fn zpopmax(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    pop_from_one(ctx, args, End::Max)
}

fn pop_from_one(ctx: &mut Context<'_, '_>, args: Args<'_>, end: End) -> Outcome {
    let (count, style) = match args[2..] {
        [] => (1, Style::Flat),
        [count] => {
            let count = parse_at_least(0, count, "ERR value is out of range, must be positive")?;
            let nested = ctx.reply.protocol() == Protocol::Resp3;
            (count, if nested { Style::Pairs } else { Style::Flat })
        }
        _ => return Err(SYNTAX),
    };
    if !pop(ctx, &args[1..2], end, count, style, None)? {
        ctx.reply.array(0);
    }
    Ok(())
}

/// `ZMPOP numkeys key [key ...] <MIN | MAX> [COUNT count]`
pub fn zmpop(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (keys, end, count) = parse_multi_pop(args, parse_end)?;
    if !pop(ctx, keys, end, count, Style::Key, None)? {
        ctx.reply.null_array();
    }
    Ok(())
}

/// `BZMPOP timeout numkeys key [key ...] <MIN | MAX> [COUNT count]`
pub fn bzmpop(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (keys, end, count) = parse_multi_pop(&args[1..], parse_end)?;
    let timeout_ms = parse_timeout(ctx.now_ms(), args[1])?;
    let request = BlockRequest::new(args, keys, Kind::SortedSet, timeout_ms);
    if !pop(ctx, keys, end, count, Style::Key, Some(request))? {
        ctx.reply.null_array();
    }
    Ok(())
}

/// `BZPOPMIN key [key ...] timeout`
pub fn bzpopmin(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    wait_for_one(ctx, args, End::Min)
}

/// `BZPOPMAX key [key ...] timeout`
pub fn bzpopmax(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    wait_for_one(ctx, args, End::Max)
}

fn wait_for_one(ctx: &mut Context<'_, '_>, args: Args<'_>, end: End) -> Outcome {
    let (keys, timeout) = (&args[1..args.len() - 1], args[args.len() - 1]);
    let timeout_ms = parse_timeout(ctx.now_ms(), timeout)?;
    let request = BlockRequest::new(args, keys, Kind::SortedSet, timeout_ms);
    if !pop(ctx, keys, end, 1, Style::One, Some(request))? {
        ctx.reply.null_array();
    }
    Ok(())
}

fn parse_end(arg: &[u8]) -> Result<End, Fault> {
    if is_option(arg, "MIN") {
        Ok(End::Min)
    } else if is_option(arg, "MAX") {
        Ok(End::Max)
    } else {
        Err(SYNTAX)
    }
}

/// Pops up to `count` entries from the first key that has any, and replies. If there is no such
/// key, blocks if there is a `request`, and otherwise returns false without replying.
fn pop(
    ctx: &mut Context<'_, '_>,
    names: Args<'_>,
    end: End,
    count: usize,
    style: Style,
    request: Option<BlockRequest<'_>>,
) -> Result<bool, Fault> {
    ctx.bound(names.len(), MAX_KEYS)?;
    let names = &names[ctx.caller.to_try(names)];
    let (lookup, may_wait) = (Lookup::new(ctx), ctx.may_wait());
    let keys: Vec<Key<'_>> = names.iter().map(|name| ctx.key(name)).collect();
    let is_disk_tight = ctx.access.is_disk_tight();
    let mut locked = ctx.access.acquire_all(&keys)?;
    for key in &keys {
        let reply = &mut *ctx.reply;
        let popped = lookup.edit_as::<SortedSet, _>(&mut locked, key, |held| {
            let Some(held) = held else { return Ok(None) };
            let len = held.view.len();
            let count = count.min(len);
            lookup.bound(count, MAX_KEYS)?;
            if let Style::Key | Style::One = style {
                reply.array(if style == Style::Key { 2 } else { 3 });
                reply.bulk(key.bytes);
            }
            if count == 0 {
                reply.array(0);
                return Ok(Some(None));
            }
            let ranks = if end == End::Min { 0..count } else { len - count..len };
            let before = reply.len();
            put_popped(reply, &held, ranks.clone(), end, style);
            lookup.bound(reply.len() - before, MAX_COPY)?;
            let mut delta = Delta::default();
            delta.remove_range(ranks);
            Ok(Some(Some(held.change(held.meta, delta.as_slice(), len - count)?)))
        })?;
        let Some(change) = popped else { continue };
        let Some(mut change) = change else { return Ok(true) };
        let _draft =
            prepare_removal::<SortedSet>(&lookup, &mut locked, key, &mut change, is_disk_tight)?;
        let event = if end == End::Min { "zpopmin" } else { "zpopmax" };
        commit_as(&mut locked, ctx.events, (Class::SortedSet, event), *key, change)?;
        return Ok(true);
    }
    match request {
        Some(request) if may_wait => Err(ctx.caller.wait(request)),
        _ => Ok(false),
    }
}

fn put_popped(
    reply: &mut Encoder,
    held: &StoredValue<'_, SortedSet>,
    ranks: std::ops::Range<usize>,
    end: End,
    style: Style,
) {
    let pairs = matches!(style, Style::Pairs | Style::Key);
    match style {
        Style::One => {}
        Style::Flat => reply.array(ranks.len() * 2),
        Style::Pairs | Style::Key => reply.array(ranks.len()),
    }
    held.view.each(ranks, end == End::Max, |score, member| {
        if pairs {
            reply.array(2);
        }
        reply.bulk(member);
        reply.double(score);
    });
}
