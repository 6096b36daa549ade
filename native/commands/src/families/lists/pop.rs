//! LPOP, RPOP and LMPOP: taking elements from an end.

use std::ops::{ControlFlow, Range};

use ferric_engine::{Key, PageReader};
use ferric_resp::Encoder;
use ferric_values::list::{self, Delta, End, List, View};
use ferric_values::{StoredValue, ValueChange};

use super::{parse_end, popping};
use crate::arguments::{parse_at_least, parse_multi_pop};
use crate::context::{Args, BlockRequest, Context};
use crate::families::wrong_arity;
use crate::fault::{Fault, Outcome};
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS, commit_as};

/// `LPOP key [count]`
pub fn lpop(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    pop(ctx, args, End::Left)
}

/// `RPOP key [count]`
pub fn rpop(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    pop(ctx, args, End::Right)
}

fn pop(ctx: &mut Context<'_, '_>, args: Args<'_>, end: End) -> Outcome {
    let count = match args[2..] {
        [] => None,
        [arg] => Some(parse_at_least(0, arg, "ERR value is out of range, must be positive")?),
        _ => return Err(wrong_arity(ctx.name)),
    };
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    let change = lookup.modify_paged::<List, _>(&mut locked, &key, |held, pages| {
        let Some(held) = held else {
            if count.is_some() {
                ctx.reply.null_array()
            } else {
                ctx.reply.null()
            }
            return Ok(None);
        };
        let taken = count.unwrap_or(1).min(held.view.len());
        if count.is_some() {
            ctx.reply.array(taken);
        }
        if taken == 0 {
            return Ok(None);
        }
        reply_end(ctx.reply, &lookup, (held.view, pages), end, taken)?;
        popped(&held, end, taken).map(Some)
    })?;
    let Some(change) = change else { return Ok(()) };
    commit_as(&mut locked, ctx.events, popping(end), key, change)
}

/// `LMPOP numkeys key [key ...] LEFT|RIGHT [COUNT count]`
pub fn lmpop(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (names, end, count) = parse_multi_pop(args, parse_end)?;
    try_pop_many(ctx, names, end, Some(count), None)
}

/// Pops from the first list that exists. If none does, blocks if there is a `request`. Without a
/// `count`, the reply has one element in place of an array of them.
pub(super) fn try_pop_many(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
    end: End,
    count: Option<usize>,
    request: Option<BlockRequest<'_>>,
) -> Outcome {
    ctx.bound(args.len(), MAX_KEYS)?;
    let args = &args[ctx.caller.to_try(args)];
    let (lookup, may_wait) = (Lookup::new(ctx), ctx.may_wait());
    let keys: Vec<Key<'_>> = args.iter().map(|arg| ctx.key(arg)).collect();
    let mut locked = ctx.access.acquire_all(&keys)?;
    for key in &keys {
        let change = lookup.modify_paged::<List, _>(&mut locked, key, |held, pages| {
            let Some(held) = held else { return Ok(None) };
            let taken = count.unwrap_or(1).min(held.view.len());
            ctx.reply.array(2);
            ctx.reply.bulk(key.bytes);
            if count.is_some() {
                ctx.reply.array(taken);
            }
            reply_end(ctx.reply, &lookup, (held.view, pages), end, taken)?;
            popped(&held, end, taken).map(Some)
        })?;
        let Some(change) = change else { continue };
        return commit_as(&mut locked, ctx.events, popping(end), *key, change);
    }
    match request {
        Some(request) if may_wait => Err(ctx.caller.wait(request)),
        _ => {
            ctx.reply.null_array();
            Ok(())
        }
    }
}

/// Replies with `count` elements from an end, outermost first. The list must have that many.
pub(super) fn reply_end(
    reply: &mut Encoder,
    lookup: &Lookup<'_>,
    (view, pages): (View<'_>, &mut PageReader<'_>),
    end: End,
    count: usize,
) -> Outcome {
    lookup.bound(count, MAX_KEYS)?;
    let (range, mut copied) = (outermost(view, end, count), 0);
    lookup.limit_reply(pages, || view.paged_bytes(range.clone()))?;
    view.visit(range, end, pages, |element| {
        copied += element.len();
        reply.bulk(element);
        lookup.bound(copied, MAX_COPY).map(ControlFlow::Continue)
    })
}

/// The positions of the `count` elements at an end. The list must have that many.
pub(super) fn outermost(view: View<'_>, end: End, count: usize) -> Range<usize> {
    if end == End::Left { 0..count } else { view.len() - count..view.len() }
}

/// The change that pops `count` elements from an end. The list must have that many.
pub(super) fn popped(
    held: &StoredValue<'_, List>,
    end: End,
    count: usize,
) -> Result<ValueChange, Fault> {
    match end {
        End::Left => trimmed(held, count, 0),
        End::Right => trimmed(held, 0, count),
    }
}

/// The change that removes elements from both ends. The list must have that many.
pub(super) fn trimmed(
    held: &StoredValue<'_, List>,
    front: usize,
    back: usize,
) -> Result<ValueChange, Fault> {
    let left = held.view.len() - front - back;
    let delta = Delta::new().trim(front, back);
    if left == 0 || left > MAX_KEYS || front + back <= MAX_KEYS || held.view.has_pages() {
        return Ok(held.change(held.meta, delta.bytes(), left)?);
    }
    // Few elements remain of many. Write a new value, so that the engine frees the old one later.
    let kept: Vec<&[u8]> = held.view.range(front, left).collect();
    if kept.iter().map(|element| element.len()).sum::<usize>() > MAX_COPY {
        return Ok(held.change(held.meta, delta.bytes(), left)?);
    }
    Ok(list::put(kept.iter().copied(), held.meta.expiry_ms))
}
