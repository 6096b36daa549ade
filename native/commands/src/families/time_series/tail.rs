//! TS.GET and TS.READ: the newest samples.

use ferric_engine::{Keep, Key};
use ferric_values::Kind;
use ferric_values::pattern::is_option;
use ferric_values::time_series::{MAX_TIME_MS, Query, Sample, Series, Span, is_linked};

use super::links::Links;
use super::options::{INVALID_TIMESTAMP, natural};
use super::range::reply_with_rows;
use super::reply::RowWriter;
use super::{NO_KEY, existing, reading};
use crate::context::{Args, BlockRequest, Context, TimeoutReply};
use crate::families::wrong_arity;
use crate::fault::{Fault, Outcome};
use crate::stored::Lookup;

/// `TS.GET key [LATEST]`
pub(super) fn get(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if args.len() > 3 {
        return Err(wrong_arity("ts.get"));
    }
    let key = ctx.key(args[1]);
    let mut sample = Lookup::new(ctx).view(ctx.access, &key, |it| Ok(existing(it)?.newest()))?;
    if let Some(option) = args.get(2) {
        if !is_option(option, "LATEST") {
            return Err(Fault::error("ERR TSDB: wrong 3rd argument"));
        }
        sample = latest(ctx, args, key)?.or(sample);
    }
    RowWriter::new(ctx.reply).sample(sample);
    Ok(())
}

/// The result so far of the open bucket, if the key is a rule's destination.
pub(super) fn latest(
    ctx: &mut Context<'_, '_>,
    args: Args<'_>,
    key: Key<'_>,
) -> Result<Option<Sample>, Fault> {
    let links = Links::new(ctx);
    links.lock(ctx.access, &[key], |locked| {
        if !locked.value_info(&key)?.is_some_and(|it| is_linked(it.meta)) {
            return Ok(None);
        }
        let series = existing(locked.peek(&key)?)?.into_owned();
        links.latest(locked, (ctx.caller, args), (key.bytes, &series))
    })
}

/// The options of TS.READ.
struct Batch {
    /// The timeout, and the number of samples to wait for.
    block: Option<(u64, u64)>,
    max_count: u64,
}

impl Batch {
    fn parse(mut options: Args<'_>) -> Result<Batch, Fault> {
        let error = |text: &str| Fault::from(format!("ERR TSDB: {text}"));
        let positive = |arg, name: &str| {
            let number = natural(arg).filter(|number| *number > 0);
            number.ok_or_else(|| error(&format!("{name} must be a positive integer")))
        };
        let mut batch = Batch { block: None, max_count: u64::MAX };
        while !options.is_empty() {
            options = match *options {
                [name, timeout, min_count, ref rest @ ..] if is_option(name, "BLOCK") => {
                    let timeout_ms = natural(timeout)
                        .ok_or_else(|| error("milliseconds must be a nonnegative integer"))?;
                    batch.block = Some((timeout_ms, positive(min_count, "min_count")?));
                    rest
                }
                [name, count, ref rest @ ..] if is_option(name, "MAX_COUNT") => {
                    batch.max_count = positive(count, "max_count")?;
                    rest
                }
                _ => return Err(wrong_arity("ts.read")),
            };
        }
        if batch.block.is_some_and(|(_, min_count)| min_count > batch.max_count) {
            return Err(error("min_count must not be greater than max_count"));
        }
        Ok(batch)
    }
}

/// The time from which TS.READ returns samples.
fn start_ms(arg: &[u8], series: Option<&Series>) -> Result<u64, Fault> {
    let newest_ms = series.and_then(Series::newest).map(|newest| newest.time_ms);
    match arg {
        b"-" => Ok(0),
        b"+" => Ok(newest_ms.unwrap_or(0)),
        b"$" => Ok(newest_ms.map_or(0, |time_ms| time_ms + 1)),
        _ => natural(arg).ok_or(INVALID_TIMESTAMP),
    }
}

/// `TS.READ key timestamp [BLOCK milliseconds min_count] [MAX_COUNT max_count]`
pub(super) fn read(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    const CANNOT_BLOCK: Fault =
        Fault::error("ERR TSDB: BLOCK is not allowed in a transaction or script");
    let batch = Batch::parse(&args[3..])?;
    if batch.block.is_some() && !ctx.may_wait() && !ctx.caller.has_waited() {
        return Err(CANNOT_BLOCK);
    }
    let key = ctx.key(args[1]);
    let lookup = Lookup::new(ctx);
    let may_wait = ctx.may_wait() && !ctx.caller.has_timed_out();
    let mut locked = ctx.access.acquire(&key)?;
    let entry = locked.peek(&key)?;
    let series = entry.map(|entry| existing(Some(entry))).transpose()?;
    let span = Span { from_ms: start_ms(args[2], series.as_deref())?, to_ms: MAX_TIME_MS };
    let exists = series.is_some();
    let is_removed = !exists && ctx.caller.has_waited();
    if let Some((timeout_ms, min_count)) = batch.block.filter(|_| may_wait && !is_removed) {
        let count = lookup.again().with_pages(&mut locked, &key, Keep::Keys, |entry, pages| {
            let Some(entry) = entry else { return Ok(0) };
            Ok(Series::of(entry)?.count_up_to(span, min_count, &mut reading(&lookup, pages))?)
        })?;
        if count < min_count {
            let start = span.from_ms.min(MAX_TIME_MS).to_string();
            let resolved = [&args[..2], &[start.as_bytes()], &args[3..]].concat();
            let request = BlockRequest::new(&resolved, &args[1..2], Kind::TimeSeries, timeout_ms);
            let timeout_reply = TimeoutReply::Rerun;
            return Err(ctx.caller.wait(BlockRequest { of_group: true, timeout_reply, ..request }));
        }
    }
    drop(locked);
    match reply_with_rows(ctx, key, Query { max_rows: batch.max_count, ..Query::of(span) }, None) {
        Err(fault) if fault == NO_KEY => ctx.reply.array(0),
        outcome => return outcome,
    }
    Ok(())
}
