//! LSET, LINSERT, LREM and LTRIM: changes anywhere in a list.

use std::ops::ControlFlow;

use ferric_engine::PageSource;
use ferric_values::list::{Delta, End, List, View};
use ferric_values::pattern::is_option;

use super::pop::trimmed;
use super::{MAX_COMPARED, extent, position};
use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY, commit_as};

/// `LSET key index element`
pub fn lset(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (key, lookup, element) = (ctx.key(args[1]), Lookup::new(ctx), args[3]);
    ctx.bound(element.len(), MAX_COPY)?;
    let mut locked = ctx.access.acquire(&key)?;
    let held = lookup.modify_as::<List>(&mut locked, &key)?;
    let held = held.ok_or(Fault::error("ERR no such key"))?;
    let index = parse_i64_or_fault(args[2])?;
    let len = held.view.len();
    let at = position(index, len).ok_or(Fault::error("ERR index out of range"))?;
    ctx.reply.ok();
    let change = held.change(held.meta, Delta::new().set(at, element).bytes(), len)?;
    commit_as(&mut locked, ctx.events, (Class::List, "lset"), key, change)
}

/// `LINSERT key BEFORE|AFTER pivot element`
pub fn linsert(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let after = match args[2] {
        arg if is_option(arg, "AFTER") => true,
        arg if is_option(arg, "BEFORE") => false,
        _ => return Err(SYNTAX),
    };
    let (key, lookup, pivot, element) = (ctx.key(args[1]), Lookup::new(ctx), args[3], args[4]);
    ctx.bound(element.len(), MAX_COPY)?;
    let mut locked = ctx.access.acquire(&key)?;
    let change = lookup.modify_paged::<List, _>(&mut locked, &key, |held, pages| {
        let Some(held) = held else {
            ctx.reply.integer(0);
            return Ok(None);
        };
        let [at] = equal(&lookup, held.view, pages, pivot, 1)?[..] else {
            ctx.reply.integer(-1);
            return Ok(None);
        };
        let len = held.view.len() + 1;
        ctx.reply.integer(len as i64);
        let delta = Delta::new().insert(at + usize::from(after), element);
        Ok(Some(held.change(held.meta, delta.bytes(), len)?))
    })?;
    let Some(change) = change else { return Ok(()) };
    commit_as(&mut locked, ctx.events, (Class::List, "linsert"), key, change)
}

/// `LREM key count element`
pub fn lrem(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let count = parse_i64_or_fault(args[2])?;
    let (key, lookup, element) = (ctx.key(args[1]), Lookup::new(ctx), args[3]);
    let mut locked = ctx.access.acquire(&key)?;
    let change = lookup.modify_paged::<List, _>(&mut locked, &key, |held, pages| {
        let Some(held) = held else {
            ctx.reply.integer(0);
            return Ok(None);
        };
        let positions = equal(&lookup, held.view, pages, element, count)?;
        ctx.reply.integer(positions.len() as i64);
        if positions.is_empty() {
            return Ok(None);
        }
        let left = held.view.len() - positions.len();
        Ok(Some(held.change(held.meta, Delta::new().remove(&positions).bytes(), left)?))
    })?;
    let Some(change) = change else { return Ok(()) };
    commit_as(&mut locked, ctx.events, (Class::List, "lrem"), key, change)
}

/// Ascending positions of the elements that equal `element`: of all (`count` 0), of the first
/// `count`, or of the last `-count`.
fn equal(
    lookup: &Lookup<'_>,
    view: View<'_>,
    pages: &mut dyn PageSource,
    element: &[u8],
    count: i64,
) -> Result<Vec<usize>, Fault> {
    let wanted = if count == 0 { u64::MAX } else { count.unsigned_abs() };
    // An image can only be read forwards, so find all matches and keep the last ones.
    let is_image = matches!(view, View::Image(..));
    let max_matches = if count < 0 && is_image { u64::MAX } else { wanted };
    let from = if count < 0 && !is_image { End::Right } else { End::Left };
    let (mut positions, len, mut compared) = (Vec::new(), view.len(), 0);
    view.visit::<Fault>(0..len, from, pages, |other| {
        lookup.bound(compared, MAX_COMPARED)?;
        if other == element {
            positions.push(if from == End::Left { compared } else { len - 1 - compared });
        }
        compared += 1;
        let is_done = positions.len() as u64 == max_matches;
        Ok(if is_done { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
    })?;
    if from == End::Right {
        positions.reverse();
    }
    let more = positions.len().saturating_sub(usize::try_from(wanted).unwrap_or(usize::MAX));
    positions.drain(..more);
    Ok(positions)
}

/// `LTRIM key start stop`
pub fn ltrim(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (start, stop) = (parse_i64_or_fault(args[2])?, parse_i64_or_fault(args[3])?);
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    ctx.reply.ok();
    let Some(held) = lookup.modify_as::<List>(&mut locked, &key)? else { return Ok(()) };
    let len = held.view.len();
    let (from, count) = extent(start, stop, len);
    if count == len {
        // Redis counts this as a change anyway.
        locked.claim_change(&key);
        ctx.events.note(Class::List, "ltrim", &key);
        return Ok(());
    }
    if count > 0 {
        // The engine frees a list that is deleted entirely, but trimmed elements are freed here.
        lookup.bound(len - count, MAX_COMPARED)?;
    }
    let change = trimmed(&held, from, len - from - count)?;
    commit_as(&mut locked, ctx.events, (Class::List, "ltrim"), key, change)
}
