//! BLPOP, BRPOP, BLMPOP, BLMOVE, BLMOVEM and BRPOPLPUSH: the blocking list commands.

use ferric_values::Kind;
use ferric_values::list::End;

use super::parse_end;
use super::pop::try_pop_many;
use super::relocate::try_relocate;
use super::relocate_many::{Move, try_move};
use crate::arguments::{parse_multi_pop, parse_timeout};
use crate::context::{Args, BlockRequest, Context};
use crate::fault::Outcome;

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
    let request = BlockRequest::new(args, names, Kind::List, timeout_ms);
    try_pop_many(ctx, names, end, None, Some(request))
}

/// `BLMPOP timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]`
pub fn blmpop(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (names, end, count) = parse_multi_pop(&args[1..], parse_end)?;
    let timeout_ms = parse_timeout(ctx.now_ms(), args[1])?;
    let request = BlockRequest::new(args, names, Kind::List, timeout_ms);
    try_pop_many(ctx, names, end, Some(count), Some(request))
}

/// `BLMOVE source destination LEFT|RIGHT LEFT|RIGHT timeout`
pub fn blmove(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (from, to) = (parse_end(args[3])?, parse_end(args[4])?);
    relocate(ctx, args, from, to, args[5])
}

/// `BLMOVEM source destination LEFT|RIGHT LEFT|RIGHT timeout [COUNT|EXACTLY count OBO|BULK]`
pub fn blmovem(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let wanted = Move::parse(args[3], args[4], &args[6..])?;
    let timeout_ms = parse_timeout(ctx.now_ms(), args[5])?;
    let request = BlockRequest::new(args, &args[1..2], Kind::List, timeout_ms);
    try_move(ctx, args, wanted, Some(request))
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
