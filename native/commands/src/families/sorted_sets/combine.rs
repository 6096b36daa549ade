//! Unions, intersections and differences.

use ferric_engine::{Keep, Key};
use ferric_resp::Encoder;
use ferric_values::numbers::parse_f64;
use ferric_values::pattern::is_option;
use ferric_values::sorted::Entry;

use super::entries::Entries;
use super::limits::Limits;
use super::read::{header, put_entry};
use super::source::Source;
use super::store::{in_order, output_for, replace, replace_with_output};
use crate::arguments::{parse_at_least, parse_i64_or_fault};
use crate::context::{Args, Context};
use crate::families::paged_algebra::{Inputs, Operation, Output, Scoring, number};
use crate::families::unpaged_algebra::{PerInput, Sources, count_common};
use crate::fault::{Fault, Outcome, SYNTAX};
use crate::stored::{Lookup, MAX_KEYS, Values};

/// How the result is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    Reply,
    Store,
    Count,
}

/// How several scores of one member are combined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights of the inputs that have the member.
    Count,
}

impl Aggregate {
    /// The contribution of a member with `score` in an input with `weight`.
    fn weigh(self, weight: f64, score: f64) -> f64 {
        if self == Aggregate::Count { weight } else { weight * score }
    }

    fn apply(self, score: &mut f64, other: f64) {
        match self {
            Aggregate::Sum | Aggregate::Count => *score = number(*score + other),
            Aggregate::Min if other < *score => *score = other,
            Aggregate::Max if other > *score => *score = other,
            Aggregate::Min | Aggregate::Max => {}
        }
    }
}

/// The options of a combination.
#[derive(Debug)]
struct Options {
    /// A factor for each input.
    weights: Vec<f64>,
    aggregate: Aggregate,
    with_scores: bool,
    /// Maximum number of members to count; 0 for no limit.
    limit: usize,
}

impl Options {
    fn parse(
        mut argv: Args<'_>,
        inputs: usize,
        operation: Operation,
        purpose: Purpose,
    ) -> Result<Options, Fault> {
        let weighted = operation != Operation::Difference && purpose != Purpose::Count;
        let mut options = Options {
            weights: vec![1.0; inputs],
            aggregate: Aggregate::Sum,
            with_scores: false,
            limit: 0,
        };
        while let [arg, rest @ ..] = argv {
            argv = if weighted && is_option(arg, "WEIGHTS") {
                let (weights, rest) = rest.split_at_checked(inputs).ok_or(SYNTAX)?;
                for (weight, arg) in options.weights.iter_mut().zip(weights) {
                    *weight =
                        parse_f64(arg).ok_or(Fault::error("ERR weight value is not a float"))?;
                }
                rest
            } else if let (true, [name, rest @ ..]) =
                (weighted && is_option(arg, "AGGREGATE"), rest)
            {
                options.aggregate = parse_aggregate(name)?;
                rest
            } else if purpose == Purpose::Reply && is_option(arg, "WITHSCORES") {
                options.with_scores = true;
                rest
            } else if let (true, [limit, rest @ ..]) =
                (purpose == Purpose::Count && is_option(arg, "LIMIT"), rest)
            {
                options.limit = parse_at_least(0, limit, "ERR LIMIT can't be negative")?;
                rest
            } else {
                return Err(SYNTAX);
            };
        }
        Ok(options)
    }
}

impl Scoring for Options {
    fn weigh(&self, input: usize, score: f64) -> f64 {
        self.aggregate.weigh(self.weights[input], score)
    }

    fn combine(&self, score: &mut f64, other: f64) {
        self.aggregate.apply(score, other);
    }
}

fn parse_aggregate(arg: &[u8]) -> Result<Aggregate, Fault> {
    let names = [
        ("SUM", Aggregate::Sum),
        ("MIN", Aggregate::Min),
        ("MAX", Aggregate::Max),
        ("COUNT", Aggregate::Count),
    ];
    let found = names.into_iter().find(|(name, _)| is_option(arg, name));
    found.map(|(_, aggregate)| aggregate).ok_or(SYNTAX)
}

/// `ZUNION numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE how] [WITHSCORES]`
pub fn zunion(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    combine(ctx, args, Operation::Union, Purpose::Reply)
}

/// `ZINTER numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE how] [WITHSCORES]`
pub fn zinter(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    combine(ctx, args, Operation::Intersection, Purpose::Reply)
}

/// `ZDIFF numkeys key [key ...] [WITHSCORES]`
pub fn zdiff(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    combine(ctx, args, Operation::Difference, Purpose::Reply)
}

/// `ZINTERCARD numkeys key [key ...] [LIMIT limit]`
pub fn zintercard(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    combine(ctx, args, Operation::Intersection, Purpose::Count)
}

/// `ZUNIONSTORE destination numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE how]`
pub fn zunionstore(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    combine(ctx, args, Operation::Union, Purpose::Store)
}

/// `ZINTERSTORE destination numkeys key [key ...] [WEIGHTS weight ...] [AGGREGATE how]`
pub fn zinterstore(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    combine(ctx, args, Operation::Intersection, Purpose::Store)
}

/// `ZDIFFSTORE destination numkeys key [key ...]`
pub fn zdiffstore(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    combine(ctx, args, Operation::Difference, Purpose::Store)
}

fn combine(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
    operation: Operation,
    purpose: Purpose,
) -> Outcome {
    let target = (purpose == Purpose::Store).then(|| ctx.key(args[1]));
    let argv = &args[1 + usize::from(target.is_some())..];
    let (names, argv) = split_keys(argv, ctx.name)?;
    ctx.bound(names.len(), MAX_KEYS)?;
    let (lookup, limits) = (Lookup::new(ctx), Limits::of(ctx));
    let keys: Vec<Key<'_>> = names.iter().map(|name| ctx.key(name)).collect();
    let mut locked = ctx.access.acquire_all(target.iter().chain(&keys))?;
    let mut lens = PerInput::with_capacity(keys.len());
    for key in &keys {
        lens.push(Source::of(lookup.read(&mut locked, key)?)?.len());
    }
    let options = Options::parse(argv, keys.len(), operation, purpose)?;
    if purpose == Purpose::Count {
        ctx.reply.integer(count_common(&mut locked, lookup, &keys, lens, options.limit)? as i64);
        return Ok(());
    }
    let events = (ctx.events, ctx.name);
    if operation.cancels(&keys) {
        let Some(target) = target else {
            ctx.reply.array(0);
            return Ok(());
        };
        ctx.reply.integer(0);
        return replace(&mut locked, events, target, &[], limits);
    }
    if let Some(inputs) = Inputs::for_result(&mut locked, &lookup, (&keys, &lens), operation)? {
        if let Some(target) = target {
            let mut output = output_for(&locked, &target, limits)?;
            inputs.combine(&mut locked, (operation, &options), &mut output, Keep::Keys)?;
            return replace_with_output(&mut locked, (ctx.reply, events), target, output, limits);
        }
        let mut output = Output::in_memory(&locked);
        inputs.combine(&mut locked, (operation, &options), &mut output, Keep::Pages)?;
        put_scores(ctx.reply, &in_order(&output.into_scores()), options.with_scores);
        return Ok(());
    }
    let work = match operation {
        Operation::Intersection => lens.len() * lens.iter().min().unwrap_or(&0),
        Operation::Union | Operation::Difference => lens.iter().sum(),
    };
    lookup.bound(work, MAX_KEYS)?;
    let values = match target {
        Some(_) => Values::Locked(&mut locked),
        None => lookup.keep_all(&mut locked, &keys)?,
    };
    let mut sources = Sources { lookup, values, keys: &keys, lens };
    let result = match operation {
        Operation::Union => unite(&mut sources, &options)?,
        Operation::Intersection => intersect(&mut sources, &options)?,
        Operation::Difference => sources.difference()?,
    };
    if let Some(target) = target {
        ctx.reply.integer(result.count() as i64);
        return replace(&mut locked, events, target, &result.sorted(), limits);
    }
    put_scores(ctx.reply, &result.sorted(), options.with_scores);
    Ok(())
}

fn put_scores(reply: &mut Encoder, scores: &[Entry<'_>], with_scores: bool) {
    header(reply, scores.len(), with_scores);
    for &(score, member) in scores {
        put_entry(reply, member, score, with_scores);
    }
}

/// Parses `numkeys`, and splits the keys from the remaining arguments.
fn split_keys<'a>(argv: Args<'a>, command: &str) -> Result<(Args<'a>, Args<'a>), Fault> {
    let [count, argv @ ..] = argv else { return Err(SYNTAX) };
    let count = parse_i64_or_fault(count)?;
    if count < 1 {
        return Err(format!("ERR at least 1 input key is needed for '{command}' command").into());
    }
    let count = usize::try_from(count).map_err(|_| SYNTAX)?;
    argv.split_at_checked(count).ok_or(SYNTAX)
}

fn unite(sources: &mut Sources<'_, '_, '_>, options: &Options) -> Result<Entries, Fault> {
    let mut result = sources.empty_union();
    for at in sources.by_size() {
        let weight = options.weights[at];
        sources.source(at)?.each(|score, member| {
            let score = number(options.aggregate.weigh(weight, score));
            if let Some((_, sum)) = result.find(member) {
                options.aggregate.apply(sum, score);
            } else {
                result.push(score, member);
            }
        });
    }
    Ok(result)
}

fn intersect(sources: &mut Sources<'_, '_, '_>, options: &Options) -> Result<Entries, Fault> {
    let order = sources.by_size();
    let mut result = Entries::with_capacity(sources.lens[order[0]]);
    sources.source(order[0])?.each(|score, member| {
        result.push(number(options.weigh(order[0], score)), member);
    });
    for &at in &order[1..] {
        sources.source(at)?.join(&mut result, |sum, found| {
            let Some(score) = found else { return false };
            options.combine(sum, options.weigh(at, score));
            true
        });
    }
    Ok(result)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nan_sums_count_as_zero() {
        let mut score = f64::INFINITY;
        Aggregate::Sum.apply(&mut score, f64::NEG_INFINITY);
        assert_eq!(score, 0.0);
        let mut score = 2.0;
        Aggregate::Min.apply(&mut score, f64::NAN);
        Aggregate::Max.apply(&mut score, 1.0);
        assert_eq!(score, 2.0);
        Aggregate::Max.apply(&mut score, 3.0);
        assert_eq!(score, 3.0);
    }

    #[test]
    fn options() {
        let argv: &[&[u8]] = &[b"WEIGHTS", b"2", b"-inf", b"aggregate", b"max", b"withscores"];
        let parse = |argv, operation, purpose| Options::parse(argv, 2, operation, purpose);
        let options = parse(argv, Operation::Union, Purpose::Reply).expect("options");
        assert_eq!(options.weights, [2.0, f64::NEG_INFINITY]);
        assert_eq!(options.aggregate, Aggregate::Max);
        assert!(options.with_scores);
        assert!(parse(argv, Operation::Union, Purpose::Store).is_err());
        assert!(parse(argv, Operation::Difference, Purpose::Reply).is_err());
        assert!(parse(&argv[..2], Operation::Intersection, Purpose::Reply).is_err());
        let limit = parse(&[b"limit", b"7"], Operation::Intersection, Purpose::Count);
        assert_eq!(limit.expect("options").limit, 7);
    }
}
