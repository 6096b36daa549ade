//! The arguments of the commands. As in Redis, an option is found by its keyword wherever that
//! stands, and other words have no meaning.

use ferric_values::numbers::{parse_f64, parse_i64};
use ferric_values::pattern::is_option;
use ferric_values::time_series::{
    Aggregation, Aggregator, BucketTime, Buckets, DuplicatePolicy, Filter, Labels, MAX_TIME_MS,
    Order, Query, Settings, Span,
};

use crate::context::Args;
use crate::families::wrong_arity;
use crate::fault::Fault;

/// Maximum aggregators in a list.
const MAX_AGGREGATORS: usize = 64;

pub(super) const INVALID_TIMESTAMP: Fault = Fault::error("ERR TSDB: invalid timestamp");
pub(super) const WRONG_AGGREGATION: Fault = Fault::error("ERR TSDB: Couldn't parse AGGREGATION");
pub(super) const UNKNOWN_AGGREGATOR: Fault = Fault::error("ERR TSDB: Unknown aggregation type");
pub(super) const EMPTY_DURATION: Fault =
    Fault::error("ERR TSDB: bucketDuration must be greater than zero");

fn error(text: &str) -> Fault {
    format!("ERR TSDB: {text}").into()
}

/// The index of the first argument that is this keyword.
#[inline]
pub(super) fn position(args: Args<'_>, keyword: &str) -> Option<usize> {
    args.iter().position(|arg| is_option(arg, keyword))
}

/// The arguments after a keyword.
#[inline]
pub(super) fn after<'a>(args: Args<'a>, keyword: &str) -> Option<Args<'a>> {
    position(args, keyword).map(|at| &args[at + 1..])
}

/// A number that is not negative.
pub(super) fn natural(arg: &[u8]) -> Option<u64> {
    parse_i64(arg)?.try_into().ok()
}

/// The time of a sample, or `None` for `*`.
#[inline]
pub(super) fn sample_time(arg: &[u8]) -> Result<Option<u64>, Fault> {
    const NEGATIVE: Fault =
        Fault::error("ERR TSDB: invalid timestamp, must be a nonnegative integer");
    if arg == b"*" {
        return Ok(None);
    }
    u64::try_from(parse_i64(arg).ok_or(INVALID_TIMESTAMP)?).map(Some).map_err(|_| NEGATIVE)
}

/// The value of a sample: a finite number as JSON writes it, or NaN. Redis does not look at what
/// follows the number. Only its replay gets that leniency, because `1,5` would silently become 1.
#[inline]
pub(super) fn sample_value(arg: &[u8], is_replaying: bool) -> Result<f64, Fault> {
    let number = json_number_len(arg).filter(|len| *len == arg.len() || is_replaying);
    let text = number.and_then(|len| std::str::from_utf8(&arg[..len]).ok());
    match text.and_then(|text| text.parse::<f64>().ok()) {
        Some(value) if value.is_finite() => Ok(value),
        _ if is_option(arg.strip_prefix(b"-").unwrap_or(arg), "NAN") => Ok(f64::NAN),
        _ => Err(Fault::error("ERR TSDB: invalid value")),
    }
}

/// The length of the number with which the text begins.
fn json_number_len(text: &[u8]) -> Option<usize> {
    let digits_from = |start: usize| {
        let count = text.iter().skip(start).take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then_some(start + count)
    };
    let start = usize::from(text.starts_with(b"-"));
    let mut end = digits_from(start).filter(|end| text[start] != b'0' || *end == start + 1)?;
    if text.get(end) == Some(&b'.') {
        end = digits_from(end + 1)?;
    }
    if matches!(text.get(end), Some(b'e' | b'E')) {
        end = digits_from(end + 1 + usize::from(matches!(text.get(end + 1), Some(b'+' | b'-'))))?;
    }
    Some(end)
}

/// The policy after a keyword.
pub(super) fn duplicate_policy(rest: Args<'_>) -> Result<DuplicatePolicy, Fault> {
    let name = rest.first().ok_or_else(|| error("Couldn't parse DUPLICATE_POLICY"))?;
    DuplicatePolicy::named(name).ok_or_else(|| error("Unknown DUPLICATE_POLICY"))
}

/// The options of a command that creates or alters a series.
pub(super) struct Definition<'a> {
    args: Args<'a>,
    /// The index of `LABELS`, or the number of arguments.
    labels_at: usize,
}

impl<'a> Definition<'a> {
    #[inline]
    pub(super) fn new(args: Args<'a>) -> Definition<'a> {
        Definition { args, labels_at: position(args, "LABELS").unwrap_or(args.len()) }
    }

    /// The value of an option. Clients also put options behind the labels. What does not parse
    /// there is just a label.
    #[inline]
    pub(super) fn option<T>(
        &self,
        keyword: &str,
        parse: impl FnOnce(Args<'a>) -> Result<T, Fault>,
    ) -> Result<Option<T>, Fault> {
        let Some(at) = position(self.args, keyword) else { return Ok(None) };
        match parse(&self.args[at + 1..]) {
            Err(_) if at > self.labels_at => Ok(None),
            parsed => parsed.map(Some),
        }
    }

    pub(super) fn labels(&self) -> Result<Option<Labels>, Fault> {
        let Some(words) = self.args.get(self.labels_at + 1..) else { return Ok(None) };
        let pairs = words.as_chunks::<2>().0.iter().map(|&[name, value]| (name, value));
        let is_invalid = |(name, value): (&[u8], &[u8])| {
            name.is_empty() || value.is_empty() || value.iter().any(|byte| b"(),".contains(byte))
        };
        if pairs.clone().any(is_invalid) {
            return Err(error("Couldn't parse LABELS"));
        }
        Ok(Some(pairs.collect()))
    }

    /// `base` with the options that are given.
    pub(super) fn settings(&self, base: Settings) -> Result<Settings, Fault> {
        let integer = |rest: Args<'_>, at: usize| parse_i64(rest.get(at)?);
        let retention_ms = self.option("RETENTION", |rest| {
            let number = integer(rest, 0).ok_or_else(|| error("Couldn't parse RETENTION"))?;
            u64::try_from(number).map_err(|_| Fault::error("TSDB: Couldn't parse RETENTION"))
        })?;
        let chunk_bytes = self.option("CHUNK_SIZE", |rest| {
            let number = integer(rest, 0).ok_or_else(|| error("Couldn't parse CHUNK_SIZE"))?;
            let size =
                u32::try_from(number).ok().filter(|it| Settings::is_chunk_size((*it).into()));
            let range = "CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]";
            size.ok_or_else(|| error(range))
        })?;
        let is_compressed = self.option("ENCODING", |rest| match rest.first() {
            Some(name) if is_option(name, "COMPRESSED") => Ok(true),
            Some(name) if is_option(name, "UNCOMPRESSED") => Ok(false),
            _ => Err(error("unknown ENCODING parameter")),
        })?;
        let has_old_flag = position(self.args, "UNCOMPRESSED").is_some();
        let duplicate_policy = self.option("DUPLICATE_POLICY", duplicate_policy)?;
        let ignored = self.option("IGNORE", |rest| {
            let numbers = integer(rest, 0).zip(rest.get(1).and_then(|arg| parse_f64(arg)));
            match numbers.ok_or_else(|| error("Couldn't parse IGNORE"))? {
                (interval @ 0.., difference @ 0.0..) => Ok((interval.cast_unsigned(), difference)),
                _ => Err(error("IGNORE arguments cannot be negative")),
            }
        })?;
        Ok(Settings {
            retention_ms: retention_ms.unwrap_or(base.retention_ms),
            chunk_bytes: chunk_bytes.unwrap_or(base.chunk_bytes),
            is_compressed: is_compressed.unwrap_or(base.is_compressed && !has_old_flag),
            duplicate_policy: duplicate_policy.or(base.duplicate_policy),
            ignored_interval_ms: ignored.map_or(base.ignored_interval_ms, |it| it.0),
            ignored_difference: ignored.map_or(base.ignored_difference, |it| it.1),
        })
    }
}

/// `fromTimestamp toTimestamp`
pub(super) fn span(from: &[u8], to: &[u8]) -> Result<Span, Fault> {
    let from_ms = if from == b"-" { Some(0) } else { natural(from) };
    let to_ms = if to == b"+" { Some(MAX_TIME_MS) } else { natural(to) };
    Ok(Span {
        from_ms: from_ms.ok_or_else(|| error("wrong fromTimestamp"))?,
        to_ms: to_ms.ok_or_else(|| error("wrong toTimestamp"))?,
    })
}

/// The arguments of a range command, from its two times on.
pub(super) struct Range {
    /// One for each list of aggregators, and at least one.
    pub queries: Vec<Query>,
    pub wants_latest: bool,
}

impl Range {
    /// `AGGREGATION` is followed by so many `lists` of aggregators.
    pub(super) fn parse(
        command: &str,
        args: Args<'_>,
        order: Order,
        lists: usize,
    ) -> Result<Range, Fault> {
        let [from, to, options @ ..] = args else { return Err(wrong_arity(command)) };
        let span = span(from, to)?;
        let max_rows = count(options, lists)?;
        let aggregation = after(options, "AGGREGATION");
        let parsed = aggregation.map(|_| Unaligned::parse(command, options, lists)).transpose()?;
        let alignment_ms = match after(options, "ALIGN") {
            None => 0,
            Some(rest) => {
                let arg = rest.first().ok_or_else(|| wrong_arity(command))?;
                alignment(arg, [from, to], span, parsed.is_some())?
            }
        };
        let query = Query { order, filter: filter(options)?, max_rows, ..Query::of(span) };
        let queries = match parsed {
            None => vec![query],
            Some(Unaligned { lists, duration_ms, time, reports_empty }) => {
                let buckets = Buckets::new(duration_ms, alignment_ms).ok_or(EMPTY_DURATION)?;
                let with = |aggregators| Query {
                    aggregation: Some(Aggregation { aggregators, buckets, time, reports_empty }),
                    ..query.clone()
                };
                lists.into_iter().map(with).collect()
            }
        };
        Ok(Range { queries, wants_latest: position(options, "LATEST").is_some() })
    }
}

fn count(options: Args<'_>, lists: usize) -> Result<u64, Fault> {
    // The word is also an aggregator.
    let aggregators = position(options, "AGGREGATION").map_or(0..0, |at| at + 1..at + 1 + lists);
    let is_it = |at: &usize| is_option(options[*at], "COUNT") && !aggregators.contains(at);
    let Some(at) = (0..options.len()).find(is_it) else { return Ok(u64::MAX) };
    let arg = options.get(at + 1).ok_or_else(|| error("COUNT argument is missing"))?;
    match parse_i64(arg).ok_or_else(|| error("Couldn't parse COUNT"))? {
        count @ 1.. => Ok(count.cast_unsigned()),
        _ => Err(error("Invalid COUNT value")),
    }
}

/// `AGGREGATION` with its options.
struct Unaligned {
    lists: Vec<Vec<Aggregator>>,
    duration_ms: u64,
    time: BucketTime,
    reports_empty: bool,
}

impl Unaligned {
    fn parse(command: &str, options: Args<'_>, lists: usize) -> Result<Unaligned, Fault> {
        let start = position(options, "AGGREGATION").unwrap_or(0) + 1;
        let duration = options.get(start + lists).and_then(|arg| parse_i64(arg));
        let duration = duration.ok_or(WRONG_AGGREGATION)?;
        let lists: Result<_, _> = options[start..start + lists].iter().map(aggregators).collect();
        let lists: Vec<_> = lists?;
        let duration_ms =
            u64::try_from(duration).ok().filter(|it| *it > 0).ok_or(EMPTY_DURATION)?;
        let end = start + lists.len() + 1;
        let empty_at = position(options, "EMPTY");
        if empty_at.is_some_and(|at| at != end && at != end + 2) {
            return Err(error("EMPTY flag should be the 3rd or 5th flag after AGGREGATION flag"));
        }
        let time = match position(options, "BUCKETTIMESTAMP") {
            None => BucketTime::Start,
            Some(at) if at == end || at == end + 1 => {
                bucket_time(options.get(at + 1).ok_or_else(|| wrong_arity(command))?)?
            }
            Some(_) => {
                let text =
                    "BUCKETTIMESTAMP flag should be the 3rd or 4th flag after AGGREGATION flag";
                return Err(error(text));
            }
        };
        Ok(Unaligned { lists, duration_ms, time, reports_empty: empty_at.is_some() })
    }
}

fn aggregators(list: &&[u8]) -> Result<Vec<Aggregator>, Fault> {
    let names = list.split(|byte| *byte == b',');
    if names.clone().count() > MAX_AGGREGATORS {
        return Err(error(&format!("a list can have at most {MAX_AGGREGATORS} aggregators")));
    }
    names.map(|name| Aggregator::named(name).ok_or(UNKNOWN_AGGREGATOR)).collect()
}

fn bucket_time(arg: &[u8]) -> Result<BucketTime, Fault> {
    match &arg.to_ascii_lowercase()[..] {
        b"-" | b"start" => Ok(BucketTime::Start),
        b"~" | b"mid" => Ok(BucketTime::Middle),
        b"+" | b"end" => Ok(BucketTime::End),
        _ => Err(error("unknown BUCKETTIMESTAMP parameter")),
    }
}

fn alignment(
    arg: &[u8],
    [from, to]: [&[u8]; 2],
    span: Span,
    has_aggregation: bool,
) -> Result<u64, Fault> {
    let explicit = |end: &str| {
        error(&format!("{end} alignment can only be used with explicit {end} timestamp"))
    };
    let alignment_ms = match &arg.to_ascii_lowercase()[..] {
        b"-" | b"start" if from == b"-" => Err(explicit("start")),
        b"+" | b"end" if to == b"+" => Err(explicit("end")),
        b"-" | b"start" => Ok(span.from_ms),
        b"+" | b"end" => Ok(span.to_ms),
        other => Ok(natural(other).ok_or_else(|| error("unknown ALIGN parameter"))?),
    };
    match has_aggregation {
        true => alignment_ms,
        false => Err(error("ALIGN parameter can only be used with AGGREGATION")),
    }
}

fn filter(options: Args<'_>) -> Result<Filter, Fault> {
    let values = after(options, "FILTER_BY_VALUE").map(|rest| match rest {
        [min, max, ..] => {
            let min = parse_f64(min).ok_or_else(|| error("Couldn't parse MIN"))?;
            Ok(min..=parse_f64(max).ok_or_else(|| error("Couldn't parse MAX"))?)
        }
        _ => Err(error("FILTER_BY_VALUE one or more arguments are missing")),
    });
    let values = values.transpose()?;
    let times_ms = after(options, "FILTER_BY_TS").map(|rest| {
        let mut times_ms: Vec<u64> = rest.iter().map_while(|arg| natural(arg)).collect();
        times_ms.sort_unstable();
        match times_ms.is_empty() {
            true => Err(error("FILTER_BY_TS one or more arguments are missing")),
            false => Ok(times_ms.into()),
        }
    });
    Ok(Filter { times_ms: times_ms.transpose()?, values })
}
