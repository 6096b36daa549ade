//! Intersections, unions and differences.

use ferric_engine::{Keep, Key, Locked};
use ferric_values::Kind;
use ferric_values::numbers::parse_i64;
use ferric_values::pattern::is_option;
use ferric_values::set::{Builder, HASHTABLE, Set};
use ferric_values::thresholds::Thresholds;

use crate::arguments::parse_at_least;
use crate::context::{Args, Context};
use crate::families::paged_algebra::{Inputs, Operation, Output, Unscored};
use crate::families::sorted_sets::source::Source;
use crate::families::unpaged_algebra::{PerInput, Sources, count_common};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::notifications::Class;
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS, Values, charge_copies, clear, commit_as};

/// Memory of a member of a union, apart from its bytes.
const SEEN_ENTRY_BYTES: usize = 40;

/// `SINTER key [key ...]`
pub fn sinter(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    reply(ctx, Operation::Intersection, &args[1..])
}

/// `SUNION key [key ...]`
pub fn sunion(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    reply(ctx, Operation::Union, &args[1..])
}

/// `SDIFF key [key ...]`
pub fn sdiff(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    reply(ctx, Operation::Difference, &args[1..])
}

/// `SINTERSTORE destination key [key ...]`
pub fn sinterstore(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    store(ctx, Operation::Intersection, args)
}

/// `SUNIONSTORE destination key [key ...]`
pub fn sunionstore(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    store(ctx, Operation::Union, args)
}

/// `SDIFFSTORE destination key [key ...]`
pub fn sdiffstore(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    store(ctx, Operation::Difference, args)
}

/// `SINTERCARD numkeys key [key ...] [LIMIT limit]`
pub fn sintercard(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    count(ctx, Operation::Intersection, args)
}

/// `SUNIONCARD numkeys key [key ...] [APPROX] [LIMIT limit]`
pub fn sunioncard(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    count(ctx, Operation::Union, args)
}

/// `SDIFFCARD numkeys key [key ...] [LIMIT limit]`
pub fn sdiffcard(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    count(ctx, Operation::Difference, args)
}

fn count(ctx: &mut Context<'_, '_>, operation: Operation, args: Args<'_>) -> Outcome {
    let (argv, limit) = parse_count(operation, args)?;
    ctx.bound(argv.len(), MAX_KEYS)?;
    let lookup = Lookup::new(ctx);
    let keys: Vec<Key<'_>> = argv.iter().map(|arg| ctx.key(arg)).collect();
    let mut locked = ctx.access.acquire_all(&keys)?;
    let lens = look_up(&mut locked, &lookup, &keys)?;
    let count = match operation {
        Operation::Intersection => count_common(&mut locked, lookup, &keys, lens, limit)?,
        Operation::Union => count_union(&mut locked, lookup, &keys, lens, limit)?,
        Operation::Difference if operation.cancels(&keys) => 0,
        Operation::Difference => count_difference(&mut locked, lookup, &keys, lens, limit)?,
    };
    ctx.reply.integer(count as i64);
    Ok(())
}

/// The keys, and the limit, which is `usize::MAX` if there is none.
fn parse_count<'a>(operation: Operation, args: Args<'a>) -> Result<(Args<'a>, usize), Fault> {
    let count = parse_at_least(1, args[1], "ERR numkeys should be greater than 0")?;
    let (keys, mut options) = args[2..]
        .split_at_checked(count)
        .ok_or(Fault::error("ERR Number of keys can't be greater than number of args"))?;
    let mut limit = 0;
    loop {
        options = match options {
            [] => return Ok((keys, if limit == 0 { usize::MAX } else { limit })),
            // It permits an estimate, and the exact count is one.
            [arg, rest @ ..] if operation == Operation::Union && is_option(arg, "APPROX") => rest,
            [arg, value, rest @ ..] if is_option(arg, "LIMIT") => {
                limit = parse_at_least(0, value, "ERR LIMIT can't be negative")?;
                rest
            }
            _ => return Err(SYNTAX),
        }
    }
}

fn count_union(
    locked: &mut Locked<'_, '_>,
    lookup: Lookup<'_>,
    keys: &[Key<'_>],
    lens: PerInput,
    limit: usize,
) -> Result<usize, Fault> {
    let largest = lens.iter().copied().max().unwrap_or(0);
    if largest >= limit || largest == lens.iter().sum::<usize>() {
        return Ok(largest.min(limit));
    }
    if let Some(inputs) = Inputs::of(locked, &lookup, keys)? {
        return inputs.count_union(locked, limit);
    }
    let mut count = 0;
    let mut sources = Sources { lookup, values: lookup.keep_all(locked, keys)?, keys, lens };
    sources.union(limit, &mut |_| count += 1, |bytes| charge_copies(bytes as u64))?;
    Ok(count.min(limit))
}

fn count_difference(
    locked: &mut Locked<'_, '_>,
    lookup: Lookup<'_>,
    keys: &[Key<'_>],
    lens: PerInput,
    limit: usize,
) -> Result<usize, Fault> {
    let others: usize = lens[1..].iter().sum();
    if others == 0 || lens[0].saturating_sub(others) >= limit {
        return Ok(lens[0].min(limit));
    }
    if let Some(inputs) = Inputs::of(locked, &lookup, keys)? {
        return inputs.count_difference(locked, limit);
    }
    let mut count = 0;
    let mut sources = Sources { lookup, values: lookup.keep_all(locked, keys)?, keys, lens };
    sources.difference_by_lookup(limit, &mut |_| count += 1)?;
    Ok(count)
}

fn reply(ctx: &mut Context<'_, '_>, operation: Operation, argv: Args<'_>) -> Outcome {
    ctx.bound(argv.len(), MAX_KEYS)?;
    let lookup = Lookup::new(ctx);
    let keys: Vec<Key<'_>> = argv.iter().map(|arg| ctx.key(arg)).collect();
    let mut locked = ctx.access.acquire_all(&keys)?;
    let lens = look_up(&mut locked, &lookup, &keys)?;
    if operation.cancels(&keys) {
        ctx.reply.set(0);
        return Ok(());
    }
    if let Some(inputs) = Inputs::of(&mut locked, &lookup, &keys)? {
        let mut output = Output::in_memory(&locked);
        inputs.combine(&mut locked, (operation, &Unscored), &mut output, Keep::Pages)?;
        let members = output.into_scores();
        ctx.reply.set(members.len());
        members.into_keys().for_each(|member| ctx.reply.bulk(&member));
        return Ok(());
    }
    let mut sources =
        Sources { lookup, values: lookup.keep_all(&mut locked, &keys)?, keys: &keys, lens };
    let mark = ctx.reply.begin_deferred();
    let mut count = 0;
    let mut write = |member: &[u8]| {
        ctx.reply.bulk(member);
        count += 1;
    };
    match operation {
        Operation::Intersection => sources.intersection(usize::MAX, &mut write)?,
        Operation::Union => {
            sources.union(usize::MAX, &mut write, |bytes| charge_copies(bytes as u64))?
        }
        Operation::Difference => sources.difference_by_lookup(usize::MAX, &mut write)?,
    }
    ctx.reply.end_deferred_set(mark, count);
    Ok(())
}

fn store(ctx: &mut Context<'_, '_>, operation: Operation, args: Args<'_>) -> Outcome {
    ctx.bound(args.len(), MAX_KEYS)?;
    let lookup = Lookup::new(ctx);
    let thresholds = &ctx.limits.thresholds;
    let keys: Vec<Key<'_>> = args[1..].iter().map(|arg| ctx.key(arg)).collect();
    let mut locked = ctx.access.acquire_all(&keys)?;
    let (target, keys, event) = (keys[0], &keys[1..], (Class::Set, ctx.name));
    let lens = look_up(&mut locked, &lookup, keys)?;
    if operation.cancels(keys) {
        ctx.reply.integer(0);
        return clear(&mut locked, ctx.events, target);
    }
    let result =
        if let Some(inputs) = Inputs::for_result(&mut locked, &lookup, (keys, &lens), operation)? {
            let max_compact = thresholds.set_max_intset.size();
            let mut output = Output::for_key(&locked, &target, (Kind::Set, max_compact))?;
            inputs.combine(&mut locked, (operation, &Unscored), &mut output, Keep::Keys)?;
            if let Some((len, change)) = output.as_root()? {
                ctx.reply.integer(len as i64);
                return commit_as(&mut locked, ctx.events, event, target, change);
            }
            let mut result = Builder::new(thresholds);
            output.into_scores().into_keys().for_each(|member| result.add(&member));
            let first = locked.value_info(&keys[0])?;
            if operation == Operation::Difference
                && !is_lookup_cheaper(&lens)
                && first.is_some_and(|first| first.meta.flags & HASHTABLE != 0)
            {
                result.outgrow();
            }
            result
        } else {
            Sources { lookup, values: Values::Locked(&mut locked), keys, lens }
                .build(operation, thresholds)?
        };
    ctx.reply.integer(result.count() as i64);
    if result.count() == 0 {
        return clear(&mut locked, ctx.events, target);
    }
    commit_as(&mut locked, ctx.events, event, target, result.finish(0))
}

/// Looks up all keys before doing any work, as Redis does. Returns the size of each set.
fn look_up(
    locked: &mut Locked<'_, '_>,
    lookup: &Lookup<'_>,
    keys: &[Key<'_>],
) -> Result<PerInput, Fault> {
    let look = |key| Ok(lookup.read_as::<Set>(locked, key)?.map_or(0, |held| held.view.len()));
    keys.iter().map(look).collect()
}

/// Redis's estimate: whether it is less work to look every member of the first set up in the
/// others than to remove the members of the others from a copy of it. The encoding of the result
/// depends on it.
fn is_lookup_cheaper(lens: &[usize]) -> bool {
    let present = lens.iter().filter(|&&len| len > 0).count();
    present * lens[0] / 2 <= lens.iter().sum()
}

/// The operations on plain sets.
impl Sources<'_, '_, '_> {
    /// Checks that all members of all sets may be visited on this scheduler.
    fn bound_all(&mut self) -> Outcome {
        self.lookup.bound(self.lens.iter().sum(), MAX_KEYS)?;
        let mut bytes = 0;
        for index in 0..self.keys.len() {
            if let Source::Plain(view) = self.source(index)? {
                bytes += view.bytes();
            }
        }
        self.lookup.bound(bytes, MAX_COPY)
    }

    /// Visits each member of any set once, and begins no further set after `limit` members.
    /// `charge` may refuse the memory that this takes so far.
    fn union(
        &mut self,
        limit: usize,
        visit: &mut dyn FnMut(&[u8]),
        charge: fn(usize) -> Outcome,
    ) -> Outcome {
        self.bound_all()?;
        let mut seen = self.empty_union();
        let mut charged = Ok(());
        for index in 0..self.keys.len() {
            if seen.count() >= limit {
                break;
            }
            let is_last = index + 1 == self.keys.len();
            self.source(index)?.each(|score, member| {
                if charged.is_ok() && (index == 0 || seen.find(member).is_none()) {
                    visit(member);
                    if !is_last {
                        seen.push(score, member);
                        charged = charge(seen.count() * SEEN_ENTRY_BYTES + seen.bytes());
                    }
                }
            });
        }
        charged
    }

    /// Visits up to `limit` members of the first set that no other has.
    fn difference_by_lookup(&mut self, limit: usize, visit: &mut dyn FnMut(&[u8])) -> Outcome {
        let mut others: PerInput = (1..self.keys.len()).collect();
        // The largest is the most likely to have a member.
        others.sort_by_key(|index| std::cmp::Reverse(self.lens[*index]));
        self.filter(0, &others, false, limit, visit)
    }

    /// The result as a set.
    fn build(&mut self, operation: Operation, thresholds: &Thresholds) -> Result<Builder, Fault> {
        let mut result = Builder::new(thresholds);
        let add = &mut |member: &[u8]| result.add(member);
        match operation {
            Operation::Intersection => self.intersection(usize::MAX, add)?,
            // A result that may be large is built in pages instead.
            Operation::Union => self.union(usize::MAX, add, |_| Ok(()))?,
            Operation::Difference if is_lookup_cheaper(&self.lens) => {
                self.difference_by_lookup(usize::MAX, add)?
            }
            Operation::Difference => {
                self.bound_all()?;
                self.difference()?.iter().for_each(|(_, member)| add(member));
                // Redis removes members from a copy of the first set, whose encoding stays.
                let mut is_intset = self.lens[0] <= thresholds.set_max_intset.size();
                if is_intset {
                    self.source(0)?.each(|_, member| is_intset &= parse_i64(member).is_some());
                }
                if !is_intset {
                    result.outgrow();
                }
            }
        }
        Ok(result)
    }
}
