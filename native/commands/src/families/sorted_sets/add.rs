//! ZADD and ZINCRBY.

use ferric_engine::{Meta, Object};
use ferric_values::numbers::parse_f64;
use ferric_values::pattern::is_option;
use ferric_values::pending_edits::PendingEdits;
use ferric_values::sorted::{Delta, Entry, SKIPLIST, SortedSet, View};
use ferric_values::{StoredValue, ValueChange};
use smallvec::SmallVec;

use super::limits::{Limits, stored};
use crate::context::{Args, Context};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_KEYS, commit_as};

/// ZADD's options.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// NX: only new members.
    pub absent: bool,
    /// XX: only existing members.
    pub present: bool,
    /// GT: only if the score becomes greater.
    pub greater: bool,
    /// LT: only if the score becomes less.
    pub less: bool,
    /// CH: reply with the number of changes instead of additions.
    pub changes: bool,
    /// INCR: add to the score, and reply with the sum.
    pub increment: bool,
}

impl Options {
    /// Parses the options before the pairs, and returns the remaining arguments.
    fn parse(mut self, mut argv: Args<'_>) -> (Options, Args<'_>) {
        while let [arg, rest @ ..] = argv {
            let flag = if is_option(arg, "NX") {
                &mut self.absent
            } else if is_option(arg, "XX") {
                &mut self.present
            } else if is_option(arg, "CH") {
                &mut self.changes
            } else if is_option(arg, "GT") {
                &mut self.greater
            } else if is_option(arg, "LT") {
                &mut self.less
            } else if is_option(arg, "INCR") {
                &mut self.increment
            } else {
                break;
            };
            *flag = true;
            argv = rest;
        }
        (self, argv)
    }

    fn check(self, pairs: usize) -> Outcome {
        if self.absent && self.present {
            return Err(Fault::error("ERR XX and NX options at the same time are not compatible"));
        }
        let conflict = self.greater && (self.absent || self.less) || self.less && self.absent;
        if conflict {
            return Err(Fault::error(
                "ERR GT, LT, and/or NX options at the same time are not compatible",
            ));
        }
        if self.increment && pairs > 1 {
            return Err(Fault::error("ERR INCR option supports a single increment-element pair"));
        }
        Ok(())
    }
}

/// `ZADD key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]`
pub fn zadd(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    add_from_args(ctx, args, Options::default())
}

/// `ZINCRBY key increment member`
pub fn zincrby(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    add_from_args(ctx, args, Options { increment: true, ..Options::default() })
}

/// Implements both commands. An increment that is spelled like an option is parsed as that option.
fn add_from_args(ctx: &mut Context<'_, '_>, args: Args<'_>, options: Options) -> Outcome {
    let (options, argv) = options.parse(&args[2..]);
    let (pairs, rest) = argv.as_chunks::<2>();
    if pairs.is_empty() || !rest.is_empty() {
        return Err(SYNTAX);
    }
    options.check(pairs.len())?;
    let mut entries = SmallVec::<Entry<'_>, 4>::with_capacity(pairs.len());
    for [score, member] in pairs {
        entries.push((parse_score(score)?, member));
    }
    add(ctx, args[1], &entries, options)
}

fn parse_score(arg: &[u8]) -> Result<f64, Fault> {
    parse_f64(arg).ok_or(Fault::error("ERR value is not a valid float"))
}

/// Adds scores and members to the sorted set at a key, and replies.
///
/// # Errors
/// The key holds something else, or a sum is not a number.
pub fn add(
    ctx: &mut Context<'_, '_>,
    key: &[u8],
    entries: &[Entry<'_>],
    options: Options,
) -> Outcome {
    ctx.bound(entries.len(), MAX_KEYS)?;
    let (key, lookup, limits) = (ctx.key(key), Lookup::new(ctx), Limits::of(ctx));
    let mut locked = ctx.access.acquire(&key)?;
    let mut planned = None;
    if entries.len() > MAX_KEYS && locked.value_info(&key)?.is_none() {
        // Build a large new set without holding the shard's lock.
        drop(locked);
        planned = Some(plan(None, limits, entries, options)?);
        locked = ctx.access.acquire(&key)?;
        if locked.value_info(&key)?.is_some() {
            planned = None;
        }
    }
    let Planned { added, updated, sum, change } = match planned {
        Some(planned) => planned,
        None => lookup.edit_as(&mut locked, &key, |held| plan(held, limits, entries, options))?,
    };
    match sum {
        Some(sum) => ctx.reply.double(sum),
        None if options.increment => ctx.reply.null(),
        None if options.changes => ctx.reply.integer((added + updated) as i64),
        None => ctx.reply.integer(added as i64),
    }
    let Some(change) = change else { return Ok(()) };
    let event = if options.increment { "zincr" } else { "zadd" };
    commit_as(&mut locked, ctx.events, (Class::SortedSet, event), key, change)
}

/// The result of adding entries, and the change to write, if any.
struct Planned {
    added: usize,
    updated: usize,
    sum: Option<f64>,
    change: Option<ValueChange>,
}

/// Plans the addition of entries to a key's value.
fn plan(
    held: Option<StoredValue<'_, SortedSet>>,
    limits: Limits,
    entries: &[Entry<'_>],
    options: Options,
) -> Result<Planned, Fault> {
    held.iter().for_each(|held| held.prefetch(entries.iter().map(|(_, member)| *member)));
    let mut plan = Plan::new(held.as_ref(), limits, options, entries.len());
    // XX never changes a missing key.
    if held.is_some() || !options.present {
        entries.iter().try_for_each(|(score, member)| plan.add(*score, member))?;
    }
    let (added, updated, sum) = (plan.added, plan.updated, plan.sum);
    let changes = !plan.delta.is_empty();
    let change = if changes { Some(plan.change(held.as_ref())?) } else { None };
    Ok(Planned { added, updated, sum, change })
}

/// The state of an addition that is being planned.
struct Plan<'v, 'm> {
    /// The stored members, unless `scores` has them all.
    view: Option<View<'v>>,
    limits: Limits,
    options: Options,
    /// Pending scores, because a member may be named more than once.
    scores: PendingEdits<'m, f64>,
    delta: Delta,
    flags: u8,
    /// The resulting number of members.
    len: usize,
    added: usize,
    updated: usize,
    /// The resulting score of INCR.
    sum: Option<f64>,
}

impl<'v: 'm, 'm> Plan<'v, 'm> {
    fn new(
        held: Option<&StoredValue<'v, SortedSet>>,
        limits: Limits,
        options: Options,
        count: usize,
    ) -> Plan<'v, 'm> {
        /// For more members, indexing a run of bytes costs less than searching it for each.
        const MAX_LINEAR_SEARCHES: usize = 24;
        let mut view = held.map(|held| held.view);
        let mut scores = PendingEdits::new(count);
        if count > MAX_LINEAR_SEARCHES
            && let Some(View::Packed(packed)) = view
        {
            packed.iter().for_each(|(score, member)| scores.set(member, score));
            view = None;
        }
        Plan {
            view,
            limits,
            options,
            scores,
            delta: Delta::default(),
            flags: held.map_or(0, |held| held.meta.flags),
            len: held.map_or(0, |held| held.view.len()),
            added: 0,
            updated: 0,
            sum: None,
        }
    }

    fn score(&self, member: &[u8]) -> Option<f64> {
        self.scores.get(member).or_else(|| self.view?.score(member))
    }

    fn add(&mut self, score: f64, member: &'m [u8]) -> Outcome {
        let options = self.options;
        let Some(old) = self.score(member) else {
            if !options.present {
                self.len += 1;
                self.flags |= self.limits.flags(self.len, member.len());
                self.added += 1;
                self.sum = options.increment.then_some(score);
                self.set(score, member);
            }
            return Ok(());
        };
        if options.absent {
            return Ok(());
        }
        let new = if options.increment { old + score } else { score };
        if new.is_nan() {
            return Err(Fault::error("ERR resulting score is not a number (NaN)"));
        }
        if options.greater && new <= old || options.less && new >= old {
            return Ok(());
        }
        self.sum = options.increment.then_some(new);
        if new != old {
            self.updated += 1;
            self.set(new, member);
        }
        Ok(())
    }

    fn set(&mut self, score: f64, member: &'m [u8]) {
        let score = stored(score, self.flags);
        self.delta.set(score, member);
        self.scores.set(member, score);
    }

    fn change(self, held: Option<&StoredValue<'_, SortedSet>>) -> Result<ValueChange, Fault> {
        let delta = self.delta.as_slice();
        match held {
            Some(held) => {
                let flags = held.meta.flags | self.flags & SKIPLIST;
                Ok(held.change(Meta { flags, ..held.meta }, delta, self.len)?)
            }
            None => {
                let mut set = SortedSet::default();
                set.apply(delta)?;
                Ok(ValueChange::put(&set, self.flags, 0))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_end_where_pairs_begin() {
        let argv: &[&[u8]] = &[b"nx", b"CH", b"Incr", b"1", b"xx"];
        let expected =
            Options { absent: true, changes: true, increment: true, ..Options::default() };
        assert_eq!(Options::default().parse(argv), (expected, &argv[3..]));
    }

    #[test]
    fn contradictions() {
        let all = Options::default();
        let (nx, xx) = (Options { absent: true, ..all }, Options { present: true, ..all });
        for options in [
            Options { present: true, ..nx },
            Options { greater: true, ..nx },
            Options { less: true, ..nx },
            Options { greater: true, less: true, ..all },
        ] {
            assert!(options.check(1).is_err(), "{options:?}");
        }
        assert!(Options { greater: true, ..xx }.check(2).is_ok());
        assert!(Options { increment: true, ..all }.check(2).is_err());
    }
}
