//! BLPOP, BRPOP, BLMPOP, BLMOVE and BRPOPLPUSH: the blocking list commands.

use ferric_engine::Key;
use ferric_values::Kind;
use ferric_values::list::{End, List};

use super::pop::{parse_lmpop, popped, reply_end, try_pop_many};
use super::relocate::try_relocate;
use super::{parse_end, popping};
use crate::arguments::parse_timeout;
use crate::context::{Args, BlockRequest, Context};
use crate::fault::Outcome;
use crate::stored::{Lookup, MAX_KEYS, commit_as};

/// `BLPOP key [key ...] timeout`
pub fn blpop(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    pop(ctx, args, End::Left)
}

/// `BRPOP key [key ...] timeout`
pub fn brpop(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    pop(ctx, args, End::Right)
}

fn pop(ctx: &mut Context<'_, '_>, args: Args<'_>, end: End) -> Outcome {
    let (names, last) = (&args[1..args.len() - 1], args[args.len() - 1]);
    let timeout_ms = parse_timeout(ctx.now_ms(), last)?;
    let names = &names[ctx.caller.to_try(names)];
    ctx.bound(names.len(), MAX_KEYS)?;
    let (lookup, may_wait) = (Lookup::new(ctx), ctx.may_wait());
    let keys: Vec<Key<'_>> = names.iter().map(|name| ctx.key(name)).collect();
    let mut locked = ctx.access.acquire_all(&keys)?;
    for key in &keys {
        let change = lookup.modify_paged::<List, _>(&mut locked, key, |held, pages| {
            let Some(held) = held else { return Ok(None) };
            ctx.reply.array(2);
            ctx.reply.bulk(key.bytes);
            reply_end(ctx.reply, &lookup, (held.view, pages), end, 1)?;
            popped(&held, end, 1).map(Some)
        })?;
        let Some(change) = change else { continue };
        return commit_as(&mut locked, ctx.events, popping(end), *key, change);
    }
    if !may_wait {
        ctx.reply.null_array();
        return Ok(());
    }
    let request = BlockRequest::new(args, names, Kind::List, timeout_ms);
    Err(ctx.caller.wait(request))
}

/// `BLMPOP timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]`
pub fn blmpop(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (names, end, count) = parse_lmpop(&args[1..])?;
    let timeout_ms = parse_timeout(ctx.now_ms(), args[1])?;
    let request = BlockRequest::new(args, names, Kind::List, timeout_ms);
    try_pop_many(ctx, names, end, count, Some(request))
}

/// `BLMOVE source destination LEFT|RIGHT LEFT|RIGHT timeout`
pub fn blmove(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (from, to) = (parse_end(args[3])?, parse_end(args[4])?);
    relocate(ctx, args, from, to, args[5])
}

/// `BRPOPLPUSH source destination timeout`
pub fn brpoplpush(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    relocate(ctx, args, End::Right, End::Left, args[3])
}

fn relocate(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
    from: End,
    to: End,
    timeout: &[u8],
) -> Outcome {
    let timeout_ms = parse_timeout(ctx.now_ms(), timeout)?;
    let request = BlockRequest::new(args, &args[1..2], Kind::List, timeout_ms);
    try_relocate(ctx, args, from, to, Some(request))
}
