//! ZREM and the removal of ranges.

use std::ops::Range;

use ferric_engine::{Draft, Keep, Key, Locked, Malformed, Object};
use ferric_values::pending_edits::PendingEdits;
use ferric_values::sorted::{Delta, SortedSet, View};

use super::range::{By, Unit, between};
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_KEYS, commit_as, edit_draft, put_draft};

/// Members that are removed from a draft at a time.
const BATCH: usize = 256;
/// Removing members from a draft writes at least their share of the pages divided by this.
const WRITTEN_PART: u64 = 4;

/// `ZREM key member [member ...]`
pub fn zrem(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let members = &args[2..];
    ctx.bound(members.len(), MAX_KEYS)?;
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    let (removed, change) = lookup.edit_as::<SortedSet, _>(&mut locked, &key, |held| {
        let Some(held) = held else { return Ok((0, None)) };
        held.prefetch(members.iter().copied());
        let (mut delta, mut removed) = (Delta::default(), 0);
        let mut gone = PendingEdits::new(members.len());
        for member in members {
            if gone.get(member).is_none() && held.view.score(member).is_some() {
                gone.set(member, ());
                delta.remove(member);
                removed += 1;
            }
        }
        let change = || held.change(held.meta, delta.as_slice(), held.view.len() - removed);
        Ok((removed, (removed > 0).then(change).transpose()?))
    })?;
    ctx.reply.integer(removed as i64);
    let Some(change) = change else { return Ok(()) };
    commit_as(&mut locked, ctx.events, (Class::SortedSet, ctx.name), key, change)
}

/// `ZREMRANGEBYRANK key start stop`
pub fn zremrangebyrank(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    remove_range(ctx, args, Unit::Rank)
}

/// `ZREMRANGEBYSCORE key min max`
pub fn zremrangebyscore(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    remove_range(ctx, args, Unit::Score)
}

/// `ZREMRANGEBYLEX key min max`
pub fn zremrangebylex(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    remove_range(ctx, args, Unit::Lex)
}

fn remove_range(ctx: &mut Context<'_, '_>, args: Args<'_>, unit: Unit) -> Outcome {
    let by = By::parse(unit, false, args[2], args[3])?;
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    let (ranks, change) = lookup.edit_as::<SortedSet, _>(&mut locked, &key, |held| {
        let Some(held) = held else { return Ok((0..0, None)) };
        let ranks = ranks(&by, held.view);
        lookup.bound(ranks.len(), MAX_KEYS)?;
        let left = held.view.len() - ranks.len();
        if ranks.is_empty() || held.is_root() && left > 0 && ranks.len() > MAX_KEYS {
            return Ok((ranks, None));
        }
        let change = held.change(held.meta, range_delta(ranks.clone()).as_slice(), left)?;
        Ok((ranks, Some(change)))
    })?;
    ctx.reply.integer(ranks.len() as i64);
    let event = (Class::SortedSet, ctx.name);
    if let Some(change) = change {
        return commit_as(&mut locked, ctx.events, event, key, change);
    }
    if ranks.is_empty() {
        return Ok(());
    }
    let (draft, expiry_ms) = draft_without(&mut locked, &key, ranks)?;
    commit_as(&mut locked, ctx.events, event, key, put_draft::<SortedSet>(&draft, expiry_ms)?.1)
}

fn range_delta(ranks: Range<usize>) -> Delta {
    let mut delta = Delta::default();
    delta.remove_range(ranks);
    delta
}

/// A root without a long range, and its expiry. A root's delta names each member, so a single one
/// could exceed memory.
fn draft_without<'e>(
    locked: &mut Locked<'_, 'e>,
    key: &Key<'_>,
    ranks: Range<usize>,
) -> Result<(Draft<'e>, u64), Fault> {
    let entry = locked.peek(key)?.ok_or(Malformed)?;
    let (root, expiry_ms) = (entry.object.and_then(Object::snapshot), entry.meta.expiry_ms);
    let root = root.ok_or(Malformed)?;
    let paged = root.paged().ok_or(Malformed)?;
    let share = paged.footprint().paged / paged.element_count().max(1) * ranks.len() as u64;
    let mut draft = locked.removal_draft(key, root, share / WRITTEN_PART)?;
    locked.suspend(&[*key], Keep::Keys, || {
        for start in ranks.clone().step_by(BATCH).rev() {
            let delta = range_delta(start..ranks.end.min(start + BATCH));
            edit_draft::<SortedSet>(&mut draft, |_| delta.as_slice().to_vec())?;
        }
        Ok::<_, Fault>(draft.finish()?)
    })??;
    Ok((draft, expiry_ms))
}

fn ranks(by: &By<'_>, view: View<'_>) -> Range<usize> {
    match by {
        By::Rank(first, last) => between(*first, *last, view.len()),
        By::Score(range) => view.ranks_by_score(range),
        By::Lex(range) => view.ranks_by_lex(range, false),
    }
}
