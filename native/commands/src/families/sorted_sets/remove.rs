//! ZREM and the removal of ranges.

use std::ops::{ControlFlow, Range};

use ferric_engine::{Draft, Entry, Keep, Key, Locked, Malformed, Object};
use ferric_values::keyed::Root;
use ferric_values::pending_edits::PendingEdits;
use ferric_values::sorted::{Delta, SortedSet, View};

use super::range::{By, Unit, between};
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_KEYS, commit_as, edit_draft, put_draft, with_elements};

/// Members that are removed from a draft, or added to one, at a time.
const BATCH: usize = 256;
/// Fewer are added if they have this many bytes.
const MAX_BATCH_BYTES: usize = 256 << 10;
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
    let is_disk_tight = ctx.access.is_disk_tight();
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
    let (draft, expiry_ms) = draft_without(&mut locked, &key, ranks, is_disk_tight)?;
    commit_as(&mut locked, ctx.events, event, key, put_draft::<SortedSet>(&draft, expiry_ms)?.1)
}

fn range_delta(ranks: Range<usize>) -> Delta {
    let mut delta = Delta::default();
    delta.remove_range(ranks);
    delta
}

/// A root without a long range, and its expiry. A root's delta names each member, so a single one
/// could exceed memory. If most members go, the others are copied, and no other page is read.
fn draft_without<'e>(
    locked: &mut Locked<'_, 'e>,
    key: &Key<'_>,
    ranks: Range<usize>,
    is_disk_tight: bool,
) -> Result<(Draft<'e>, u64), Fault> {
    let entry = locked.peek(key)?.ok_or(Malformed)?;
    let (root, meta) = (entry.object.and_then(Object::snapshot).ok_or(Malformed)?, entry.meta);
    let paged = root.paged().ok_or(Malformed)?;
    let len = paged.element_count() as usize;
    let member_bytes = paged.footprint().paged / len.max(1) as u64;
    let left = len - ranks.len();
    let copy_bytes = member_bytes * left as u64;
    let removal_bytes = member_bytes * ranks.len() as u64 / WRITTEN_PART;
    // On a tight disk, what counts is the space that is needed before any is freed.
    if left > ranks.len() || is_disk_tight && copy_bytes > removal_bytes {
        let mut draft = locked.removal_draft(key, root, removal_bytes)?;
        locked.suspend(&[*key], Keep::Keys, || remove_from(&mut draft, ranks))??;
        return Ok((draft, meta.expiry_ms));
    }
    let mut draft = locked.removal_draft(key, Box::<Root>::default(), copy_bytes)?;
    let (source, kept) = (Entry::of_object(meta, &*root, 0), [0..ranks.start, ranks.end..len]);
    locked.suspend(&[*key], Keep::Keys, || copy_into(&mut draft, source, kept))??;
    Ok((draft, meta.expiry_ms))
}

fn remove_from(draft: &mut Draft<'_>, ranks: Range<usize>) -> Outcome {
    for start in ranks.clone().step_by(BATCH).rev() {
        let delta = range_delta(start..ranks.end.min(start + BATCH));
        edit_draft::<SortedSet>(draft, |_| delta.as_slice().to_vec())?;
    }
    Ok(draft.finish()?)
}

/// Adds the members of `source` that have these ranks.
fn copy_into(draft: &mut Draft<'_>, source: Entry<'_>, ranges: [Range<usize>; 2]) -> Outcome {
    for ranks in ranges {
        let mut start = ranks.start;
        while start < ranks.end {
            let mut delta = Delta::default();
            with_elements::<SortedSet, _>(Some(source), &mut draft.reader(), |held| {
                let batch = start..ranks.end.min(start + BATCH);
                let _ = held.ok_or(Malformed)?.view.search(batch, |score, member| {
                    delta.set(score, &member.keep());
                    start += 1;
                    let is_full = delta.as_slice().len() >= MAX_BATCH_BYTES;
                    if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
                });
                Ok(())
            })?;
            edit_draft::<SortedSet>(draft, |_| delta.as_slice().to_vec())?;
        }
    }
    Ok(draft.finish()?)
}

fn ranks(by: &By<'_>, view: View<'_>) -> Range<usize> {
    match by {
        By::Rank(first, last) => between(*first, *last, view.len()),
        By::Score(range) => view.ranks_by_score(range),
        By::Lex(range) => view.ranks_by_lex(range, false),
    }
}
