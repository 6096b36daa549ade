//! LPUSH, RPUSH, LPUSHX and RPUSHX: adding elements at an end.

use ferric_values::ValueChange;
use ferric_values::list::{self, Delta, End, List};
use smallvec::SmallVec;

use super::pushing;
use crate::context::{Args, Context};
use crate::fault::Outcome;
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS};

/// `LPUSH key element [element ...]`
pub fn lpush(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    push(ctx, args, End::Left, true)
}

/// `RPUSH key element [element ...]`
pub fn rpush(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    push(ctx, args, End::Right, true)
}

/// `LPUSHX key element [element ...]`
pub fn lpushx(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    push(ctx, args, End::Left, false)
}

/// `RPUSHX key element [element ...]`
pub fn rpushx(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    push(ctx, args, End::Right, false)
}

/// Pushes elements one after the other. `create` allows creating a missing list.
fn push(ctx: &mut Context<'_, '_>, args: Args<'_>, end: End, create: bool) -> Outcome {
    let (key, lookup, calls) = (ctx.key(args[1]), Lookup::new(ctx), ctx.calls(args));
    ctx.bound(args.len() - 2, MAX_KEYS)?;
    ctx.bound(args[2..].iter().map(|element| element.len()).sum(), MAX_COPY)?;
    let mut locked = ctx.access.acquire(&key)?;
    let change = match lookup.modify_as::<List>(&mut locked, &key)? {
        Some(held) => {
            let (mut len, mut delta) = (held.view.len(), Delta::new());
            for args in calls {
                delta.add_push(end, &args[2..]);
                len += args.len() - 2;
                ctx.reply.integer(len as i64);
            }
            held.change(held.meta, delta.bytes(), len)?
        }
        None if create => {
            let mut elements = SmallVec::<&[u8], 4>::new();
            for args in calls {
                elements.extend_from_slice_copy(&args[2..]);
                ctx.reply.integer(elements.len() as i64);
            }
            created(&elements, end)
        }
        None => {
            calls.for_each(|_| ctx.reply.integer(0));
            return Ok(());
        }
    };
    change.write(&mut locked, &key)?;
    let (class, name) = pushing(end);
    ctx.events.note(class, name, &key);
    Ok(())
}

/// A new list of elements that were added at an end, one after the other.
pub(super) fn created(elements: &[&[u8]], end: End) -> ValueChange {
    match end {
        End::Left => list::put(elements.iter().rev().copied(), 0),
        End::Right => list::put(elements.iter().copied(), 0),
    }
}
