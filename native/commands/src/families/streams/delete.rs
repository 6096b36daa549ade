//! XDEL and XSETID.

use ferric_values::pattern::is_option;
use ferric_values::stream::{Delta, Id, Stream, View};

use super::ids::parse;
use crate::RedisVersion;
use crate::arguments::parse_i64_or_fault;
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_KEYS, commit_as, tend_as};

/// `XDEL key id [id ...]`
pub fn xdel(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    ctx.bound(args.len(), MAX_KEYS)?;
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    let change = lookup.modify_paged::<Stream, _>(&mut locked, &key, |held, pages| {
        let Some(held) = held else {
            ctx.reply.integer(0);
            return Ok(None);
        };
        let mut ids = args[2..].iter().map(|arg| parse(arg)).collect::<Result<Vec<_>, _>>()?;
        ids.sort_unstable();
        ids.dedup();
        let (delta, count) = held.view.delete(&ids, pages)?;
        ctx.reply.integer(count as i64);
        if count == 0 {
            return Ok(None);
        }
        Ok(Some(held.change(held.meta, delta.as_bytes(), 1)?))
    })?;
    let Some(change) = change else { return Ok(()) };
    commit_as(&mut locked, ctx.events, (Class::Stream, "xdel"), key, change)
}

/// XSETID's arguments.
struct Counters {
    last: Id,
    added: Option<u64>,
    max_deleted: Option<Id>,
}

impl Counters {
    fn parse(args: Args<'_>) -> Result<Counters, Fault> {
        let last = parse(args[2])?;
        let mut counters = Counters { last, added: None, max_deleted: None };
        let mut argv = &args[3..];
        while let Some((arg, rest)) = argv.split_first() {
            let Some((value, rest)) = rest.split_first() else {
                return Err(SYNTAX);
            };
            if is_option(arg, "ENTRIESADDED") {
                let added = u64::try_from(parse_i64_or_fault(value)?);
                let refusal = Fault::error("ERR entries_added must be positive");
                counters.added = Some(added.map_err(|_| refusal)?);
            } else if is_option(arg, "MAXDELETEDID") {
                counters.max_deleted = Some(parse(value)?).filter(|id| *id != Id::MIN);
                if counters.max_deleted.is_some_and(|id| last < id) {
                    return Err(Fault::error(
                        "ERR The ID specified in XSETID is smaller than the provided \
                         max_deleted_entry_id",
                    ));
                }
            } else {
                return Err(SYNTAX);
            }
            argv = rest;
        }
        Ok(counters)
    }

    /// Refuses a last ID or entry count below what the stream holds.
    fn check(&self, view: View<'_>) -> Outcome {
        if view.last_id().is_some_and(|top| self.last < top) {
            return Err(Fault::error(
                "ERR The ID specified in XSETID is smaller than the target stream top item",
            ));
        }
        if self.added.is_some_and(|added| added < view.state().length) {
            return Err(Fault::error(
                "ERR The entries_added specified in XSETID is smaller than the target stream length",
            ));
        }
        Ok(())
    }
}

/// `XSETID key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]`
pub fn xsetid(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let counters = Counters::parse(args)?;
    let (key, lookup) = (ctx.key(args[1]), Lookup::new(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    let Some(held) = lookup.modify_as::<Stream>(&mut locked, &key)? else {
        return Err(Fault::error("ERR no such key"));
    };
    let state = held.view.state();
    // A replayed log may come from Redis 7.0, which lets a deleted ID be used again.
    if counters.last < state.max_deleted
        && ctx.limits.redis_version() != RedisVersion::V7_0
        && !ctx.caller.is_replaying()
    {
        return Err(Fault::error(
            "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id",
        ));
    }
    counters.check(held.view)?;
    let mut delta = Delta::default();
    delta.set_state(
        counters.last,
        counters.added.unwrap_or(state.added),
        counters.max_deleted.unwrap_or(state.max_deleted),
    );
    let change = held.change(held.meta, delta.as_bytes(), 1)?;
    ctx.reply.ok();
    tend_as(&mut locked, ctx.events, (Class::Stream, "xsetid"), key, change)
}
