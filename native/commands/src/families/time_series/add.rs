//! TS.ADD, TS.MADD, TS.INCRBY, TS.DECRBY and TS.DEL: changes of samples.

use ferric_engine::{Key, Locked, Meta, Op};
use ferric_values::numbers::parse_f64;
use ferric_values::time_series::{
    Addition, DuplicatePolicy, Reading, Relation, Sample, Series, Step,
};

use super::change::Changes;
use super::define::put_new;
use super::links::{Links, is_series};
use super::options::{self, Definition, INVALID_TIMESTAMP};
use super::{NO_KEY, WRONG_TYPE, existing};
use crate::context::{Args, Caller, Context};
use crate::families::wrong_arity;
use crate::fault::{Fault, Outcome};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_KEYS};

const NOT_A_SERIES: Fault = Fault::error("ERR TSDB: the key is not a TSDB key");

/// TS.MADD requests the memory of so many series together.
const PREFETCHED_SERIES: usize = 32;

/// The sample that a command makes of the series's newest, and the policy for its time.
type Intention<'i> =
    dyn Fn(Option<Sample>, u64) -> Result<(Sample, Option<DuplicatePolicy>), Fault> + 'i;

/// A command that adds one sample.
struct Single<'a> {
    args: Args<'a>,
    definition: Definition<'a>,
    /// `None` for the server's time.
    time_ms: Option<u64>,
    event: &'static str,
    wrong_type: Fault,
    intention: &'a Intention<'a>,
}

/// `TS.ADD key timestamp value [options]`
pub(super) fn add(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let value = options::sample_value(args[3], ctx.caller.is_replaying())?;
    let time_ms = options::sample_time(args[2])?;
    let policy = || Definition::new(&args[4..]).option("ON_DUPLICATE", options::duplicate_policy);
    let single = Single {
        args,
        definition: Definition::new(&args[4..]),
        time_ms,
        event: "ts.add",
        wrong_type: NOT_A_SERIES,
        intention: &|_, time_ms| Ok((Sample { time_ms, value }, policy()?)),
    };
    single.run(ctx)
}

/// `TS.INCRBY key addend [TIMESTAMP timestamp] [options]`
pub(super) fn incrby(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    increase(ctx, args, 1.0, "ts.incrby")
}

/// `TS.DECRBY key subtrahend [TIMESTAMP timestamp] [options]`
pub(super) fn decrby(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    increase(ctx, args, -1.0, "ts.decrby")
}

fn increase(ctx: &mut Context<'_, '_>, args: Args<'_>, sign: f64, event: &'static str) -> Outcome {
    const INVALID: Fault = Fault::error("ERR TSDB: invalid increase/decrease value");
    const NOT_A_NUMBER: Fault = Fault::error("ERR TSDB: cannot increment/decrement NaN value");
    const TOO_OLD: Fault = Fault::error(
        "TSDB: timestamp must be equal to or higher than the maximum existing timestamp",
    );
    let amount = sign * parse_f64(args[2]).ok_or(INVALID)?;
    let definition = Definition::new(&args[3..]);
    let given = definition
        .option("TIMESTAMP", |rest| options::sample_time(rest.first().ok_or(INVALID_TIMESTAMP)?))?;
    let time_ms = given.flatten();
    // Redis replicates the command without its time, and this server's clock may be behind.
    let follows_clock = time_ms.is_none() && ctx.caller.is_replaying();
    let intention = &|newest: Option<Sample>, time_ms: u64| {
        let newest = newest.unwrap_or(Sample { time_ms: 0, value: 0.0 });
        if time_ms < newest.time_ms && !follows_clock {
            return Err(TOO_OLD);
        } else if newest.value.is_nan() {
            return Err(NOT_A_NUMBER);
        }
        let sample = Sample { time_ms: time_ms.max(newest.time_ms), value: newest.value + amount };
        Ok((sample, Some(DuplicatePolicy::Last)))
    };
    Single { args, definition, time_ms, event, wrong_type: WRONG_TYPE, intention }.run(ctx)
}

impl Single<'_> {
    #[inline]
    fn run(self, ctx: &mut Context<'_, '_>) -> Outcome {
        let key = ctx.key(self.args[1]);
        let lookup = Lookup::new(ctx);
        let links = Links::new(ctx);
        let mut locked = ctx.access.acquire(&key)?;
        let time_ms = self.time_ms.unwrap_or_else(|| locked.now_ms());
        match lookup.modify(&mut locked, &key)? {
            None => {
                let mut series = super::define::new_series(&self.definition)?;
                let (sample, _) = (self.intention)(None, time_ms)?;
                series.take_step(Step::Put(sample, Relation::New))?;
                put_new(&lookup, &mut locked, &key, &series)?;
            }
            Some(entry) => {
                let Ok(series) = Series::of(entry) else { return Err(self.wrong_type) };
                let (sample, policy) = (self.intention)(series.newest(), time_ms)?;
                let needs_no_other_key = series.simply_appends(sample, policy)
                    && !needs_look_at_links(&series, links, ctx.caller, self.args);
                if !needs_no_other_key || sample.time_ms != time_ms {
                    drop(locked);
                    return self.run_with_links(ctx, key, lookup.again());
                }
                let meta = entry.meta;
                append(&mut locked, key, meta, sample)?;
            }
        }
        ctx.events.note(Class::Module, self.event, &key);
        ctx.reply.integer(time_ms.cast_signed());
        Ok(())
    }

    #[inline(never)]
    fn run_with_links(
        self,
        ctx: &mut Context<'_, '_>,
        key: Key<'_>,
        lookup: Lookup<'_>,
    ) -> Outcome {
        let links = Links::new(ctx);
        let time_ms = links.lock(ctx.access, &[key], |locked| {
            let mut changes = Changes::new(links);
            // The key may have changed since the first look at it.
            let at = changes.include(&lookup, locked, &key)?.ok_or(super::CHANGED)?;
            changes.prepare_rules(&lookup, locked, (ctx.caller, self.args), at)?;
            let time_ms = self.time_ms.unwrap_or_else(|| locked.now_ms());
            let (sample, policy) = (self.intention)(changes.series(at).newest(), time_ms)?;
            let time_ms = changes.edit(&lookup, locked, |changes, reading| {
                let reply = changes.add(at, (sample, policy), self.event, reading)?;
                changes.settle(reading)?;
                reply
            })?;
            changes.commit(locked, ctx.events, Vec::new()).map(|()| time_ms)
        })?;
        ctx.reply.integer(time_ms.cast_signed());
        Ok(())
    }
}

/// Whether it matters for a new sample which of the series's links are in force.
#[inline]
fn needs_look_at_links(series: &Series, links: Links, caller: &dyn Caller, args: Args<'_>) -> bool {
    // The destination of a rule ignores no samples.
    series.source().is_some()
        || links.has_groups && super::has_rule_across_slots(series, args[1])
        || !series.rules().iter().all(|rule| caller.may_use_key(args, &rule.destination, true))
}

#[inline]
fn append(locked: &mut Locked<'_, '_>, key: Key<'_>, meta: Meta, sample: Sample) -> Outcome {
    let mut delta = Vec::with_capacity(24);
    Step::Put(sample, Relation::New).put(&mut delta);
    Ok(locked.write(&[Op::Patch { key, meta, delta: &delta }])?)
}

impl Changes {
    /// Adds a sample with all that it derives, up to [`Changes::settle`]. The inner result is the
    /// reply for it.
    fn add(
        &mut self,
        at: usize,
        (sample, policy): (Sample, Option<DuplicatePolicy>),
        event: &'static str,
        reading: &mut Reading<'_>,
    ) -> Result<Result<u64, Fault>, Fault> {
        const EXPIRED: Fault = Fault::error("ERR TSDB: Timestamp is older than retention");
        const DUPLICATE: Fault = Fault::error(
            "ERR TSDB: Error at upsert, update is not supported when DUPLICATE_POLICY is set to \
             BLOCK mode",
        );
        const MIXED: Fault = Fault::error(
            "ERR TSDB: Error at upsert, MIN, MAX and SUM cannot combine NaN with a number",
        );
        let applied = policy.or(self.series(at).settings().duplicate_policy);
        if self.series(at).source().is_some() {
            self.settle(reading)?;
        }
        let addition = self.editor(at).add(sample, policy, reading)?;
        self.derive(at, reading)?;
        if self.editor(at).has_late_samples() {
            self.unsettled.insert(at);
        }
        Ok(match addition {
            Addition::Stored => {
                self.note(event, at);
                Ok(sample.time_ms)
            }
            Addition::Ignored(newest_ms) => Ok(newest_ms),
            Addition::Expired => Err(EXPIRED),
            Addition::Duplicate if applied.is_none_or(|it| it == DuplicatePolicy::Block) => {
                Err(DUPLICATE)
            }
            Addition::Duplicate => Err(MIXED),
        })
    }
}

/// `TS.MADD key timestamp value [key timestamp value ...]`
pub(super) fn madd(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    let (triples, []) = args[1..].as_chunks::<3>() else { return Err(wrong_arity("ts.madd")) };
    ctx.bound(triples.len(), MAX_KEYS)?;
    let lookup = Lookup::new(ctx);
    let links = Links::new(ctx);
    let keys: Vec<Key<'_>> = triples.iter().map(|[name, ..]| ctx.key(name)).collect();
    if append_to_each(ctx, args, &keys)? {
        return Ok(());
    }
    let is_replaying = ctx.caller.is_replaying();
    let replies = links.lock(ctx.access, &keys, |locked| {
        let mut changes = Changes::new(links);
        let mut places = Vec::with_capacity(keys.len());
        let mut prepared = Vec::new();
        for (key, triple) in keys.iter().zip(triples) {
            let at = changes.include(&lookup, locked, key)?;
            prepared.resize(changes.len(), false);
            if let Some(at) = at.filter(|at| !std::mem::replace(&mut prepared[*at], true)) {
                // The permissions are checked as for this sample alone, in constant time.
                let alone = [args[0], triple[0], triple[1], triple[2]];
                changes.prepare_rules(&lookup, locked, (ctx.caller, &alone), at)?;
            }
            places.push(at);
        }
        let uses_clock = triples.iter().any(|[_, time, _]| *time == b"*");
        let now_ms = if uses_clock { locked.now_ms() } else { 0 };
        let replies = changes.edit(&lookup, locked, |changes, reading| {
            let mut replies = Vec::with_capacity(triples.len());
            for ([_, time, value], at) in triples.iter().zip(&places) {
                let parsed = options::sample_value(value, is_replaying).and_then(|value| {
                    let time_ms = options::sample_time(time)?.unwrap_or(now_ms);
                    Ok((at.ok_or(NOT_A_SERIES)?, Sample { time_ms, value }))
                });
                replies.push(match parsed {
                    Ok((at, sample)) => changes.add(at, (sample, None), "ts.add", reading)?,
                    Err(refusal) => Err(refusal),
                });
            }
            changes.settle(reading)?;
            Ok(replies)
        })?;
        changes.commit(locked, ctx.events, Vec::new()).map(|()| replies)
    })?;
    ctx.reply.array(replies.len());
    for reply in replies {
        match reply {
            Ok(time_ms) => ctx.reply.integer(time_ms.cast_signed()),
            Err(Fault::Error(text)) => ctx.reply.error(&text),
            Err(other) => return Err(other),
        }
    }
    Ok(())
}

/// TS.MADD without snapshots, if each series gets one sample that it simply appends. Otherwise it
/// does nothing and returns false.
fn append_to_each(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
    keys: &[Key<'_>],
) -> Result<bool, Fault> {
    let triples = args[1..].as_chunks::<3>().0;
    if Key::any_repeats(keys.iter()) {
        return Ok(false);
    }
    let (lookup, links) = (Lookup::new(ctx), Links::new(ctx));
    let mut locked = ctx.access.acquire_all(keys)?;
    let mut deltas = Vec::with_capacity(24 * keys.len());
    let mut appended = Vec::with_capacity(keys.len());
    for (at, (key, [name, time, text])) in keys.iter().zip(triples).enumerate() {
        if at % PREFETCHED_SERIES == 0 {
            locked.warm_up_objects(&keys[at..keys.len().min(at + PREFETCHED_SERIES)]);
        }
        let parsed = (options::sample_time(time), options::sample_value(text, false));
        let (Ok(time_ms), Ok(value)) = parsed else { return Ok(false) };
        let sample = Sample { time_ms: time_ms.unwrap_or_else(|| locked.now_ms()), value };
        // The other path fetches all keys that are on disk together.
        if is_series(&mut locked, key) != Ok(true) {
            return Ok(false);
        }
        let Ok(Some(entry)) = lookup.modify(&mut locked, key) else { return Ok(false) };
        let series = Series::of(entry)?;
        if !series.simply_appends(sample, None)
            || needs_look_at_links(&series, links, ctx.caller, &[args[0], name, time, text])
        {
            return Ok(false);
        }
        let start = deltas.len();
        Step::Put(sample, Relation::New).put(&mut deltas);
        appended.push((*key, entry.meta, start..deltas.len(), sample.time_ms));
    }
    let patches = appended.iter().map(|(key, meta, range, _)| Op::Patch {
        key: *key,
        meta: *meta,
        delta: &deltas[range.clone()],
    });
    locked.write(&patches.collect::<Vec<_>>())?;
    ctx.reply.array(appended.len());
    for (key, _, _, time_ms) in &appended {
        ctx.events.note(Class::Module, "ts.add", key);
        ctx.reply.integer(time_ms.cast_signed());
    }
    Ok(true)
}

/// `TS.DEL key fromTimestamp toTimestamp`
pub(super) fn delete(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    const BEYOND_RETENTION: Fault = Fault::error(
        "ERR TSDB: When a series has compactions, deleting samples or compaction buckets beyond \
         the series retention period is not possible",
    );
    let span = options::span(args[2], args[3])?;
    let key = ctx.key(args[1]);
    let lookup = Lookup::new(ctx);
    let links = Links::new(ctx);
    let count = links.lock(ctx.access, &[key], |locked| {
        existing(locked.peek(&key)?)?;
        let mut changes = Changes::new(links);
        let at = changes.include(&lookup, locked, &key)?.ok_or(NO_KEY)?;
        changes.prepare_rules(&lookup, locked, (ctx.caller, args), at)?;
        if changes.series(at).cannot_correct_rules_from(span.from_ms) {
            return Err(BEYOND_RETENTION);
        }
        let count = changes.edit(&lookup, locked, |changes, reading| {
            let count = changes.editor(at).delete(span, reading)?;
            changes.derive(at, reading)?;
            Ok(count)
        })?;
        changes.note("ts.del", at);
        changes.commit(locked, ctx.events, Vec::new()).map(|()| count)
    })?;
    ctx.reply.integer(count.cast_signed());
    Ok(())
}
