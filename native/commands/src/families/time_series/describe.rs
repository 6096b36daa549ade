//! TS.INFO, and the form in which two series are compared.

use ferric_engine::{Keep, PageSource};
use ferric_resp::{Encoder, Protocol};
use ferric_values::pattern::is_option;
use ferric_values::time_series::{Cursor, Filter, Order, Reading, Rule, Series, Span};

use super::links::Links;
use super::reply::put_labels;
use super::{existing, reading};
use crate::context::{Args, Context};
use crate::families::wrong_arity;
use crate::fault::Outcome;
use crate::stored::{Lookup, MAX_COPY, MAX_KEYS};

fn put_number(reply: &mut Encoder, name: &str, number: u64) {
    reply.simple(name);
    reply.integer(number.cast_signed());
}

/// `TS.INFO key [DEBUG]`
pub(super) fn info(ctx: &mut Context<'_, '_>, args: Args<'_>) -> Outcome {
    if args.len() > 3 {
        return Err(wrong_arity("ts.info"));
    }
    let lists_chunks = args.get(2).is_some_and(|arg| is_option(arg, "DEBUG"));
    let key = ctx.key(args[1]);
    let lookup = Lookup::new(ctx);
    let links = Links::new(ctx);
    let reply = &mut *ctx.reply;
    links.lock(ctx.access, &[key], |locked| {
        let series = existing(lookup.read(locked, &key)?)?.into_owned();
        lookup.bound(series.labels().as_bytes().len(), MAX_COPY)?;
        lookup.bound(if lists_chunks { series.chunk_count() } else { 0 }, MAX_KEYS)?;
        let has_source = links.source(locked, (key.bytes, &series))?.is_some();
        let mut rules = Vec::new();
        for rule in series.rules() {
            let destination = links.destination(locked, key.bytes, &rule.destination)?;
            let is_shown =
                destination.is_some() || links.is_out_of_reach(key.bytes, &rule.destination);
            rules.extend(is_shown.then_some(rule));
        }
        let (count, oldest_ms) =
            lookup.again().with_pages(locked, &key, Keep::Pages, |_, pages| {
                let reading = &mut reading(&lookup, pages);
                Ok((series.count(reading)?, series.oldest_time_ms(reading)?))
            })?;
        let settings = series.settings();
        reply.map(if lists_chunks { 16 } else { 14 });
        put_number(reply, "totalSamples", count);
        put_number(reply, "memoryUsage", series.stored_bytes());
        put_number(reply, "firstTimestamp", oldest_ms.unwrap_or(0));
        put_number(reply, "lastTimestamp", series.newest().map_or(0, |newest| newest.time_ms));
        put_number(reply, "retentionTime", settings.retention_ms);
        put_number(reply, "chunkCount", series.chunk_count().max(1) as u64);
        put_number(reply, "chunkSize", settings.chunk_bytes.into());
        reply.simple("chunkType");
        reply.simple(if settings.is_compressed { "compressed" } else { "uncompressed" });
        reply.simple("duplicatePolicy");
        match settings.duplicate_policy {
            Some(policy) => reply.simple(policy.name()),
            None => reply.null(),
        }
        reply.simple("labels");
        put_labels(reply, series.labels().iter().map(|(name, value)| (name, Some(value))));
        reply.simple("sourceKey");
        reply.bulk_or_null(series.source().filter(|_| has_source).map(|name| &name[..]));
        reply.simple("rules");
        put_rules(reply, &rules);
        put_number(reply, "ignoreMaxTimeDiff", settings.ignored_interval_ms);
        reply.simple("ignoreMaxValDiff");
        reply.double(settings.ignored_difference);
        if lists_chunks {
            reply.simple("keySelfName");
            reply.bulk(key.bytes);
            reply.simple("Chunks");
            put_chunks(reply, &series);
        }
        Ok(())
    })
}

fn put_rules(reply: &mut Encoder, rules: &[&Rule]) {
    let is_map = reply.protocol() == Protocol::Resp3;
    if is_map {
        reply.map(rules.len())
    } else {
        reply.array(rules.len())
    }
    for Rule { destination, downsampling, .. } in rules {
        if !is_map {
            reply.array(4);
        }
        reply.bulk(destination);
        if is_map {
            reply.array(3);
        }
        reply.integer(downsampling.buckets.duration_ms().cast_signed());
        reply.simple(&downsampling.aggregator.name().to_ascii_uppercase());
        reply.integer(downsampling.buckets.alignment_ms().cast_signed());
    }
}

fn put_chunks(reply: &mut Encoder, series: &Series) {
    let put = |reply: &mut Encoder, [first_ms, last_ms, count, bytes]: [u64; 4]| {
        reply.map(5);
        put_number(reply, "startTimestamp", first_ms);
        put_number(reply, "endTimestamp", last_ms);
        put_number(reply, "samples", count);
        put_number(reply, "size", bytes);
        reply.simple("bytesPerSample");
        reply.double(bytes as f64 / count.max(1) as f64);
    };
    reply.array(series.chunk_count().max(1));
    if series.chunk_count() == 0 {
        // Redis shows an empty chunk, with the times -1.
        put(reply, [u64::MAX, u64::MAX, 0, 0]);
    }
    for (chunk, bytes) in series.chunks() {
        put(reply, [chunk.first_ms, chunk.last_ms, chunk.count, bytes as u64]);
    }
}

/// Passes bytes to `put` that are equal for series with equal options, labels and samples, however
/// they are stored.
///
/// # Errors
/// A page cannot be read.
pub fn describe(
    series: &Series,
    pages: &mut dyn PageSource,
    put: &mut dyn FnMut(&[u8]),
) -> Outcome {
    /// The calls must not depend on the lengths of the blocks.
    const BATCH_BYTES: usize = 4 << 10;
    put(format!("{:?}", series.settings()).as_bytes());
    put(series.labels().as_bytes());
    let reading = &mut Reading::new(pages, usize::MAX);
    let mut cursor = Cursor::new(series, Span::ALL, Order::Ascending);
    let mut batch = Vec::new();
    loop {
        let samples = cursor.peek(series, &Filter::default(), reading)?;
        if samples.is_empty() {
            put(&batch);
            return Ok(());
        }
        for sample in samples {
            let value = if sample.value.is_nan() { f64::NAN } else { sample.value };
            batch.extend(sample.time_ms.to_le_bytes().into_iter().chain(value.to_le_bytes()));
            if batch.len() == BATCH_BYTES {
                put(&batch);
                batch.clear();
            }
        }
        let count = samples.len();
        cursor.take(count);
    }
}
