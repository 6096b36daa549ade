//! Members of one set, and moving one to another.

use ferric_engine::Key;
use ferric_values::set::{Edit, HASHTABLE, Member, Set, View};
use ferric_values::{StoredValue, ValueChange};
use smallvec::SmallVec;

use super::streamed;
use crate::context::{Args, Context};
use crate::families::element_scan::{self, ElementScan};
use crate::fault::{Fault, Outcome};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS, commit, commit_as};

/// `SADD key member [member ...]`
pub fn sadd(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    change(ctx, args, |edit, member| edit.add(member))
}

/// `SREM key member [member ...]`
pub fn srem(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    change(ctx, args, |edit, member| edit.remove(member))
}

/// Applies `make` to each named member, and replies with the number of changes.
fn change<'a, 'c: 'a>(
    ctx: &mut Context<'c, '_>,
    args: Args<'a>,
    make: impl Fn(&mut Edit<'_, 'a>, &'a [u8]) -> bool,
) -> Outcome {
    let calls = ctx.calls(args);
    let names = calls.operands();
    ctx.bound(names, MAX_KEYS)?;
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let (thresholds, mark) = (&ctx.limits.thresholds, ctx.reply.len());
    let mut plan = |held: Option<StoredValue<'_, Set>>| {
        held.iter().for_each(|held| held.prefetch(args[2..].iter().copied()));
        let mut edit = Edit::new(held, thresholds, names);
        // An earlier plan may have been discarded.
        ctx.reply.truncate(mark);
        for args in calls.clone() {
            let changed = args[2..].iter().filter(|member| make(&mut edit, member)).count();
            ctx.reply.integer(changed as i64);
        }
        Ok::<_, Fault>(edit.finish()?)
    };
    let mut locked = ctx.access.acquire(&key)?;
    let mut planned = None;
    if names > MAX_KEYS && locked.value_info(&key)?.is_none() {
        // Build a large new set without holding the shard's lock.
        drop(locked);
        planned = Some(plan(None)?);
        locked = ctx.access.acquire(&key)?;
        if locked.value_info(&key)?.is_some() {
            planned = None;
        }
    }
    let change = match planned {
        Some(planned) => planned,
        None => lookup.edit_as(&mut locked, &key, plan)?,
    };
    let event = (Class::Set, ctx.name);
    match change {
        Some(change) => commit_as(&mut locked, ctx.events, event, key, change),
        None => Ok(()),
    }
}

/// `SCARD key`
pub fn scard(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let len = lookup
        .view_as::<Set, _>(ctx.access, &key, |held| Ok(held.map_or(0, |held| held.view.len())))?;
    ctx.reply.integer(len as i64);
    Ok(())
}

/// `SISMEMBER key member`
pub fn sismember(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let found = lookup.view_as::<Set, _>(ctx.access, &key, |held| {
        Ok(held.is_some_and(|held| held.view.contains(args[2])))
    })?;
    ctx.reply.integer(i64::from(found));
    Ok(())
}

/// `SMISMEMBER key member [member ...]`
pub fn smismember(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(args.len(), MAX_KEYS)?;
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let Context { access, reply, .. } = ctx;
    lookup.view_as::<Set, _>(access, &key, |held| {
        held.iter().for_each(|held| held.prefetch(args[2..].iter().copied()));
        reply.array(args.len() - 2);
        for member in &args[2..] {
            let found = held.as_ref().is_some_and(|held| held.view.contains(member));
            reply.integer(i64::from(found));
        }
        Ok(())
    })
}

/// `SMEMBERS key`
pub fn smembers(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if ctx.long
        && let Some(outcome) = streamed::members(ctx, args[1])
    {
        return outcome;
    }
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let Context { access, reply, .. } = ctx;
    lookup.view_as::<Set, _>(access, &key, |held| {
        let Some(held) = held else {
            reply.set(0);
            return Ok(());
        };
        lookup.bound(held.view.len(), MAX_KEYS)?;
        lookup.bound(held.view.bytes(), MAX_COPY)?;
        reply.set(held.view.len());
        held.view.for_each(|member| member.with(|bytes| reply.bulk(bytes)));
        Ok(())
    })
}

/// `SSCAN key cursor [MATCH pattern] [COUNT count]`
pub fn sscan(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let cursor = element_scan::parse_cursor(args[2])?;
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let Context { access, reply, .. } = ctx;
    lookup.view_as::<Set, _>(access, &key, |held| {
        let Some(held) = held else {
            element_scan::reply_nothing(reply);
            return Ok(());
        };
        let scan = ElementScan::parse(cursor, &args[3..], None)?;
        let view = held.view;
        let is_table = held.meta.flags & HASHTABLE != 0;
        let scan_set = if is_table { View::scan_in_parts } else { View::scan };
        scan.reply(
            reply,
            &lookup,
            (view.len(), held.scan_fingerprint()),
            |cursor, count, visit| {
                scan_set(&view, cursor, count, &mut |member| {
                    member.with(|text| visit(text, member));
                })
            },
            |reply, member: Member<'_>| member.with(|text| reply.bulk(text)),
        )
    })
}

/// `SMOVE source destination member`
pub fn smove(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (source, destination, member) = (ctx.key(args[1]), ctx.key(args[2]), args[3]);
    let lookup = Lookup::new(ctx);
    let thresholds = &ctx.limits.thresholds;
    let mut locked = ctx.access.acquire_all([&source, &destination])?;
    let removal = lookup.edit_as::<Set, _>(&mut locked, &source, |from| {
        let Some(from) = from else { return Ok(None) };
        let mut edit = Edit::new(Some(from), thresholds, 1);
        Ok(Some((edit.remove(member), edit.finish()?)))
    })?;
    let Some((found, removed)) = removal else {
        ctx.reply.integer(0);
        return Ok(());
    };
    let moves = found && source.bytes != destination.bytes;
    let added = lookup.edit_as::<Set, _>(&mut locked, &destination, |to| {
        let mut edit = Edit::new(to, thresholds, 1);
        if moves {
            edit.add(member);
        }
        Ok(edit.finish()?)
    })?;
    ctx.reply.integer(i64::from(found));
    if !moves {
        return Ok(());
    }
    let changes: SmallVec<(Key<'_>, ValueChange), 2> = [(source, removed), (destination, added)]
        .into_iter()
        .filter_map(|(key, change)| Some((key, change?)))
        .collect();
    let emptied = matches!(changes.first(), Some((_, ValueChange::Delete)));
    commit(&mut locked, &changes)?;
    ctx.events.note_change(Class::Set, "srem", &source, emptied);
    if changes.len() > 1 {
        ctx.events.note(Class::Set, "sadd", &destination);
    }
    Ok(())
}
