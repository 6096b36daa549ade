//! TS.CREATERULE and TS.DELETERULE, and the renaming of a rule's end.

use ferric_engine::{Key, Object};
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;
use ferric_values::time_series::{Aggregator, Buckets, Downsampling, MAX_RULES, Step};
use ferric_values::{Collection, ValueChange};

use super::change::Changes;
use super::links::{ACROSS_SLOTS, Links, permit};
use super::options::{EMPTY_DURATION, UNKNOWN_AGGREGATOR, WRONG_AGGREGATION, natural};
use super::{CHANGED, NO_KEY, existing};
use crate::context::{Args, Context};
use crate::families::wrong_arity;
use crate::fault::{Fault, Outcome};
use crate::stored::Lookup;

fn downsampling(args: Args<'_>) -> Result<Downsampling, Fault> {
    const WRONG_ALIGNMENT: Fault = Fault::error("ERR TSDB: Couldn't parse alignTimestamp");
    let (name, duration, alignment) = match *args {
        [keyword, name, duration] if is_option(keyword, "AGGREGATION") => (name, duration, None),
        [keyword, name, duration, alignment] if is_option(keyword, "AGGREGATION") => {
            (name, duration, Some(alignment))
        }
        _ => return Err(wrong_arity("ts.createrule")),
    };
    let duration = parse_i64(duration).ok_or(WRONG_AGGREGATION)?;
    let alignment_ms = alignment.map_or(Some(0), natural).ok_or(WRONG_ALIGNMENT)?;
    let aggregator = Aggregator::named(name).ok_or(UNKNOWN_AGGREGATOR)?;
    let buckets = u64::try_from(duration).ok().and_then(|it| Buckets::new(it, alignment_ms));
    Ok(Downsampling { aggregator, buckets: buckets.ok_or(EMPTY_DURATION)? })
}

/// `TS.CREATERULE sourceKey destKey AGGREGATION aggregator bucketDuration [alignTimestamp]`
pub(super) fn create(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let error = |text: &str| Err(format!("ERR TSDB: {text}").into());
    let downsampling = downsampling(&args[3..])?;
    let links = Links::new(ctx);
    if args[1] == args[2] {
        return error("the source key and destination key should be different");
    } else if links.is_out_of_reach(args[1], args[2]) {
        return Err(ACROSS_SLOTS);
    }
    let keys = [ctx.key(args[1]), ctx.key(args[2])];
    let lookup = Lookup::new(ctx);
    links.lock(ctx.access, &keys, |locked| {
        let mut changes = Changes::new(links);
        let mut include = |changes: &mut Changes, key| {
            existing(locked.peek(key)?)?;
            let at = changes.include(&lookup, locked, key)?.ok_or(NO_KEY)?;
            changes.follow_links(&lookup, locked, at).map(|()| at)
        };
        let source = include(&mut changes, &keys[0])?;
        if changes.series(source).source().is_some() {
            return error("the source key already has a source rule");
        }
        let destination = include(&mut changes, &keys[1])?;
        if !changes.series(destination).rules().is_empty() {
            return error("the destination key already has a dst rule");
        } else if changes.series(destination).source().is_some() {
            return error("the destination key already has a src rule");
        } else if changes.series(source).rules().len() == MAX_RULES {
            return error(&format!("a series can have at most {MAX_RULES} rules"));
        }
        changes.editor(source).take_step(Step::AddRule(args[2], downsampling))?;
        changes.editor(destination).take_step(Step::SetSource(Some(args[1])))?;
        changes.note("ts.createrule:src", source);
        changes.note("ts.createrule:dest", destination);
        changes.commit(locked, ctx.events, Vec::new())
    })?;
    ctx.reply.ok();
    Ok(())
}

/// `TS.DELETERULE sourceKey destKey`. The destination is not one of its keys, so that it can remove
/// a rule which crosses slots.
pub(super) fn delete(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    const NO_RULE: Fault = Fault::error("ERR TSDB: compaction rule does not exist");
    permit(ctx.caller, args, args[2], true)?;
    let key = ctx.key(args[1]);
    let lookup = Lookup::new(ctx);
    let links = Links::new(ctx);
    links.lock(ctx.access, &[key], |locked| {
        let series = existing(locked.peek(&key)?)?.into_owned();
        series.rule_for(args[2]).ok_or(NO_RULE)?;
        let is_in_force = links.destination(locked, args[1], args[2])?.is_some();
        if !is_in_force && !links.is_out_of_reach(args[1], args[2]) {
            return Err(NO_RULE);
        }
        let mut changes = Changes::new(links);
        let source = changes.include(&lookup, locked, &key)?.ok_or(NO_KEY)?;
        changes.editor(source).take_step(Step::RemoveRule(args[2]))?;
        changes.note("ts.deleterule:src", source);
        if is_in_force {
            let key = links.key(locked, args[2]);
            let destination = changes.include(&lookup, locked, &key)?.ok_or(NO_KEY)?;
            changes.editor(destination).take_step(Step::SetSource(None))?;
            changes.note("ts.deleterule:dest", destination);
        }
        changes.commit(locked, ctx.events, Vec::new())
    })?;
    ctx.reply.ok();
    Ok(())
}

/// Renames a series that has links, and gives their other ends its new name.
pub(crate) fn rename(
    ctx: &mut Context<'_, '_>,
    old: Key<'_>,
    new: Key<'_>,
    replaces: bool,
) -> Outcome {
    let lookup = Lookup::new(ctx).again();
    let links = Links::new(ctx);
    links.lock(ctx.access, &[old, new], |locked| {
        if !replaces && locked.exists(&new)? {
            return Err(CHANGED);
        }
        let entry = locked.peek(&old)?.ok_or(CHANGED)?;
        let meta = entry.meta;
        let before = existing(Some(entry)).map_err(|_| CHANGED)?.into_owned();
        lookup.copy_value(before.image_len(), 2)?;
        let mut series = before.clone();
        let mut changes = Changes::new(links);
        if let Some(name) = before.source() {
            let source =
                links.source(locked, (old.bytes, &before))?.filter(|_| **name != *new.bytes);
            if let Some(source) = source {
                let key = links.key(locked, name);
                let at = changes.include(&lookup, locked, &key)?.ok_or(CHANGED)?;
                let editor = changes.editor(at);
                // The new name may be another destination, which is replaced.
                if source.rule_for(new.bytes).is_some() {
                    editor.take_step(Step::RemoveRule(new.bytes))?;
                }
                let mut rules = editor.series().rules().iter().enumerate();
                let found = rules.find(|(_, rule)| *rule.destination == *old.bytes);
                let (index, downsampling) =
                    found.map(|it| (it.0, it.1.downsampling)).ok_or(CHANGED)?;
                editor.take_step(Step::RedirectRule(index, new.bytes, downsampling))?;
            } else {
                series.take_step(Step::SetSource(None))?;
            }
        }
        for name in before.rules().iter().map(|rule| &rule.destination) {
            let destination = links.destination(locked, old.bytes, name)?;
            if destination.is_none() || **name == *new.bytes {
                series.take_step(Step::RemoveRule(name))?;
                continue;
            }
            let key = links.key(locked, name);
            let at = changes.include(&lookup, locked, &key)?.ok_or(CHANGED)?;
            changes.editor(at).take_step(Step::SetSource(Some(new.bytes)))?;
        }
        locked.share_pages(&old, &new)?;
        let put = ValueChange::put_image(series.meta(meta), series.encode());
        changes.commit(locked, ctx.events, vec![(new, put), (old, ValueChange::Delete)])
    })
}
