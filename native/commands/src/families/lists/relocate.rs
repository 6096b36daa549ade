//! LMOVE and RPOPLPUSH: moving an element from one end to another.

use std::ops::ControlFlow;

use ferric_engine::Key;
use ferric_values::ValueChange;
use ferric_values::list::{Delta, End, List};

use super::pop::{outermost, popped};
use super::push::created;
use super::{parse_end, popping, pushing};
use crate::context::{Args, BlockRequest, Context};
use crate::fault::{Fault, Outcome};
use crate::notifications::Events;
use crate::stored::{Lookup, MAX_COPY, commit};

/// `LMOVE source destination LEFT|RIGHT LEFT|RIGHT`
pub fn lmove(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (from, to) = (parse_end(args[3])?, parse_end(args[4])?);
    try_relocate(ctx, args, from, to, None)
}

/// `RPOPLPUSH source destination`
pub fn rpoplpush(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    try_relocate(ctx, args, End::Right, End::Left, None)
}

/// Moves an element. If the source is empty, blocks if there is a `request`.
pub(super) fn try_relocate(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
    from: End,
    to: End,
    request: Option<BlockRequest<'_>>,
) -> Outcome {
    let (source, target) = (ctx.key(args[1]), ctx.key(args[2]));
    let (lookup, may_wait) = (Lookup::new(ctx), ctx.may_wait());
    let mut locked = ctx.access.acquire_all([&source, &target])?;
    let (mut element, rotates) = (Vec::new(), source.bytes == target.bytes);
    let taken = lookup.modify_paged::<List, _>(&mut locked, &source, |held, pages| {
        let Some(held) = held else { return Ok(None) };
        held.view.visit::<Fault>(outermost(held.view, from, 1), from, pages, |found| {
            lookup.bound(found.len(), MAX_COPY)?;
            element = found.to_vec();
            Ok(ControlFlow::Break(()))
        })?;
        if !rotates {
            return popped(&held, from, 1).map(Some);
        }
        let delta = Delta::new().pop(from, 1).push(to, &[&element]);
        Ok(Some(held.change(held.meta, delta.bytes(), held.view.len())?))
    })?;
    let Some(taken) = taken else {
        return match request {
            Some(request) if may_wait => Err(ctx.caller.wait(request)),
            _ => {
                ctx.reply.null();
                Ok(())
            }
        };
    };
    ctx.reply.bulk(&element);
    if rotates {
        commit(&mut locked, &[(source, taken)])?;
        note(ctx.events, (&source, from, false), (&target, to));
        return Ok(());
    }
    let added = match lookup.modify_as::<List>(&mut locked, &target)? {
        Some(held) => {
            let delta = Delta::new().push(to, &[&element]);
            held.change(held.meta, delta.bytes(), held.view.len() + 1)?
        }
        None => created(&[&element], to),
    };
    let emptied = matches!(taken, ValueChange::Delete);
    commit(&mut locked, &[(source, taken), (target, added)])?;
    note(ctx.events, (&source, from, emptied), (&target, to));
    Ok(())
}

/// Records the push and pop events.
pub(super) fn note(
    events: &Events<'_>,
    (source, from, emptied): (&Key<'_>, End, bool),
    (target, to): (&Key<'_>, End),
) {
    let ((pushed, push), (popped, pop)) = (pushing(to), popping(from));
    events.note(pushed, push, target);
    events.note_change(popped, pop, source, emptied);
}
