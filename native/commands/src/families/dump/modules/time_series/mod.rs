//! Time series as RedisTimeSeries saves them.
//!
//! ```text
//! value = key retention chunk-size options last-time last-value samples duplicate-policy
//!         (0 | 1 source) ignored-interval ignored-difference label-count (name value)*
//!         rule-count rule* chunk-count chunk*
//! rule  = destination duration alignment aggregator bucket-start has-samples state
//! chunk = first-time count size data       uncompressed; a sample is a time and a double
//! ```
//!
//! A file has a series's source and rules, and the payload of `DUMP` does not. Only the version
//! with NaN has `has-samples`.

mod gorilla;

use ferric_engine::PageSource;
use ferric_rdb::Error;
use ferric_rdb::encode::{ModuleWriter, Writer};
use ferric_rdb::module::{Data, ModuleType};
use ferric_runtime::watchdog;
use ferric_values::time_series::{
    Accumulator, Aggregator, Bucket, Buckets, Downsampling, DuplicatePolicy, MAX_TIME_MS, Query,
    Reading, Relation, Rows, Rule, Sample, Series, Settings, Span, Step, Table,
};
use ferric_values::{Collection, Kind};

use super::super::build::Built;
use super::MALFORMED;
use crate::fault::{Fault, Outcome};

/// The version of RedisTimeSeries 1.10, which lacks `IGNORE`, that of 1.12, and the one with NaN.
const OLDEST_VERSION: u16 = 7;
const IGNORE_VERSION: u16 = 8;
const NAN_VERSION: u16 = 9;

const UNCOMPRESSED: u64 = 1;
const COMPRESSED: u64 = 2;
const SAMPLE_BYTES: usize = 16;
/// A compressed chunk gets one sample for so many bytes of the series's chunk size.
const TYPICAL_SAMPLE_BYTES: usize = 4;
/// The start of a rule's bucket before its first sample.
const NO_BUCKET: u64 = u64::MAX;
/// Each sample that is out of order rewrites a block. Redis has next to none.
const MAX_LATE_SAMPLES: usize = 256;
/// Leaves room for counting on.
const MAX_BUCKET_SAMPLES: u64 = 1 << 53;

/// Whether only Redis 8.6 and later can hold a series.
pub(in crate::families::dump) fn needs_nan(
    series: &Series,
    pages: &mut dyn PageSource,
) -> Result<bool, Fault> {
    let counts_nan = series.rules().iter().any(|rule| rule.downsampling.aggregator.counts_nan());
    Ok(counts_nan || series.has_nan(&mut Reading::new(pages, usize::MAX))?)
}

/// An estimate of a payload's length that is seldom too low.
pub(in crate::families::dump) fn max_payload_bytes(series: &Series) -> usize {
    let samples = series.stored_count() as usize;
    let per_sample = if series.settings().is_compressed { 8 } else { SAMPLE_BYTES };
    series.stored_bytes() as usize + series.settings().chunk_bytes as usize + samples * per_sample
}

/// Writes a series, with its links if it has a key in a file.
pub(in crate::families::dump) fn write(
    writer: &mut Writer,
    series: &Series,
    key_in_file: Option<&[u8]>,
    pages: &mut dyn PageSource,
) -> Outcome {
    let unlinked = key_in_file.is_none().then(|| series.unlinked());
    let series = unlinked.as_ref().unwrap_or(series);
    let version = if needs_nan(series, pages)? { NAN_VERSION } else { IGNORE_VERSION };
    let reading = &mut Reading::new(pages, usize::MAX);
    let count = series.count(reading)?;
    let settings = series.settings();
    let newest = series.newest().unwrap_or(Sample { time_ms: 0, value: 0.0 });
    let mut out = writer.module(&ModuleType { name: Kind::TimeSeries.name().into(), version });
    out.string(key_in_file.unwrap_or_default());
    let options = if settings.is_compressed { COMPRESSED } else { UNCOMPRESSED };
    out.unsigned([settings.retention_ms, settings.chunk_bytes.into(), options, newest.time_ms]);
    out.doubles([newest.value]);
    let policy = settings.duplicate_policy.map_or(0, |policy| policy as u64);
    out.unsigned([count, policy, series.source().is_some().into()]);
    series.source().iter().for_each(|name| out.string(name));
    out.unsigned([settings.ignored_interval_ms]);
    out.doubles([settings.ignored_difference]);
    out.unsigned([series.labels().iter().count() as u64]);
    series.labels().iter().flat_map(<[_; 2]>::from).for_each(|word| out.string(word));
    out.unsigned([series.rules().len() as u64]);
    series.rules().iter().for_each(|rule| write_rule(&mut out, rule, version));

    let chunk_bytes = settings.chunk_bytes as usize;
    let per_chunk =
        chunk_bytes / if settings.is_compressed { TYPICAL_SAMPLE_BYTES } else { SAMPLE_BYTES };
    let chunks = count.div_ceil(per_chunk as u64).max(1);
    out.unsigned([chunks]);
    let query = Query::of(Span::ALL);
    let mut rows = Rows::new(series, &query, None);
    for _ in 0..chunks {
        let mut table = Table::default();
        rows.read((series, &query), reading, per_chunk, &mut table)?;
        let samples = table.rows().map(|(time_ms, values)| Sample { time_ms, value: values[0] });
        let samples: Vec<Sample> = samples.collect();
        match settings.is_compressed {
            // Redis adds further samples to the last chunk, and has no use for a short empty one.
            true => gorilla::write(&mut out, &samples, if count == 0 { chunk_bytes } else { 0 }),
            false => write_uncompressed(&mut out, &samples, chunk_bytes),
        }
    }
    out.end();
    Ok(())
}

fn write_uncompressed(out: &mut ModuleWriter<'_>, samples: &[Sample], chunk_bytes: usize) {
    let words = samples.iter().flat_map(|sample| [sample.time_ms, sample.value.to_bits()]);
    let mut data: Vec<u8> = words.flat_map(u64::to_le_bytes).collect();
    data.resize(chunk_bytes, 0);
    let first_ms = samples.first().map_or(0, |first| first.time_ms);
    out.unsigned([first_ms, samples.len() as u64, chunk_bytes as u64]);
    out.string(&data);
}

fn write_rule(out: &mut ModuleWriter<'_>, rule: &Rule, version: u16) {
    let Downsampling { aggregator, buckets } = rule.downsampling;
    let open = rule.open.filter(|open| open.totals().has_samples_for(aggregator));
    let totals = open.map_or_else(Accumulator::default, |open| open.totals());
    out.string(&rule.destination);
    out.unsigned([buckets.duration_ms(), buckets.alignment_ms(), aggregator as u64]);
    out.unsigned([open.map_or(NO_BUCKET, |open| open.span.from_ms)]);
    if version >= NAN_VERSION {
        out.unsigned([open.is_some().into()]);
    }
    let result = if open.is_some() { totals.result(aggregator) } else { 0.0 };
    match aggregator {
        Aggregator::Min | Aggregator::Max | Aggregator::Range => {
            out.doubles([totals.max.max(f64::MIN), totals.min.min(f64::MAX)]);
        }
        Aggregator::Avg => {
            let has_overflown = totals.sum.is_infinite();
            out.doubles([if has_overflown { result } else { totals.sum }, totals.count as f64]);
            out.unsigned([has_overflown.into()]);
        }
        Aggregator::First => {
            out.doubles([result]);
            out.unsigned([open.is_none().into()]);
        }
        Aggregator::StdP | Aggregator::StdS | Aggregator::VarP | Aggregator::VarS => {
            out.doubles([totals.sum, totals.squares]);
            out.unsigned([totals.count]);
        }
        Aggregator::Twa => {
            let latest = totals.latest.unwrap_or(Sample { time_ms: 0, value: 0.0 });
            out.doubles([totals.area]);
            out.unsigned([latest.time_ms]);
            out.doubles([latest.value]);
            out.unsigned(open.map_or([0, 0], |open| [open.span.from_ms, open.span.to_ms + 1]));
            // Then whether it is the first bucket, which matters only before its first sample, the
            // number of samples, and whether they come in reverse.
            out.unsigned([totals.line_start_ms, latest.time_ms, open.is_none().into()]);
            out.unsigned([totals.count, 0]);
        }
        _ => out.doubles([result]),
    }
}

fn read_rule(data: &mut Data<'_>, version: u16) -> Result<Rule, Error> {
    let destination = data.string()?.into();
    let buckets = Buckets::new(data.unsigned()?, data.unsigned()?).ok_or(MALFORMED)?;
    let aggregator = Aggregator::numbered(data.unsigned()?).ok_or(MALFORMED)?;
    let start_ms = data.unsigned()?;
    // A bucket that has had only NaN gets no result, whatever its state says.
    let has_samples = version < NAN_VERSION || data.unsigned()? != 0;
    // Redis keeps only what the aggregator needs.
    let mut totals = Accumulator::default();
    totals.count = 1;
    let first = data.double()?;
    match aggregator {
        Aggregator::Min | Aggregator::Max | Aggregator::Range => {
            totals.max = first;
            totals.min = data.double()?;
        }
        Aggregator::Sum => totals.set_sum(first, 1.0),
        Aggregator::Avg => {
            let count = data.double()?;
            totals.count = count as u64;
            totals.set_sum(first, if data.unsigned()? == 0 { 1.0 } else { count });
        }
        Aggregator::Count | Aggregator::CountAll => totals.count = first as u64,
        Aggregator::CountNan => totals.nans = first as u64,
        Aggregator::First => {
            totals.first = first;
            totals.count = (data.unsigned()? == 0).into();
        }
        Aggregator::Last => {}
        Aggregator::StdP | Aggregator::StdS | Aggregator::VarP | Aggregator::VarS => {
            totals.set_sum(first, 1.0);
            totals.squares = data.double()?;
            totals.count = data.unsigned()?;
        }
        Aggregator::Twa => {
            totals.area = first;
            totals.latest = Some(Sample { time_ms: data.unsigned()?, value: data.double()? });
            let mut fields = [0; 7];
            for field in &mut fields {
                *field = data.unsigned()?;
            }
            [_, _, totals.line_start_ms, _, _, totals.count, _] = fields;
        }
    }
    if totals.count > MAX_BUCKET_SAMPLES {
        return Err(MALFORMED);
    }
    // Without a previous sample, the next one would count as the bucket's first.
    totals.latest.get_or_insert(Sample { time_ms: start_ms, value: first });
    let bucket = || Bucket { span: buckets.of(start_ms), earlier: totals, newest: None };
    let open = (has_samples && start_ms <= MAX_TIME_MS).then(bucket);
    Ok(Rule { destination, downsampling: Downsampling { aggregator, buckets }, open })
}

pub(super) fn build(version: u16, data: &mut Data<'_>) -> Result<Built, Error> {
    if !(OLDEST_VERSION..=NAN_VERSION).contains(&version) {
        return Err(Error::Unsupported(format!("TSDB-TYPE (version {version})")));
    }
    data.string()?;
    let retention_ms = data.unsigned()?;
    let chunk_bytes = Some(data.unsigned()?).filter(|bytes| Settings::is_chunk_size(*bytes));
    let is_compressed = data.unsigned()? & UNCOMPRESSED == 0;
    // The chunks have the newest sample and the number of samples too.
    data.unsigned()?;
    data.double()?;
    data.unsigned()?;
    let duplicate_policy = DuplicatePolicy::numbered(data.unsigned()?).map_err(|_| MALFORMED)?;
    let source = (data.unsigned()? != 0).then(|| data.string()).transpose()?;
    let has_ignore = version >= IGNORE_VERSION;
    let settings = Settings {
        retention_ms,
        chunk_bytes: chunk_bytes.ok_or(MALFORMED)? as u32,
        is_compressed,
        duplicate_policy,
        ignored_interval_ms: if has_ignore { data.unsigned()? } else { 0 },
        ignored_difference: if has_ignore { data.double()? } else { 0.0 },
    };
    let labels = (0..data.unsigned()?).map(|_| Ok((data.string()?, data.string()?)));
    let labels = labels.collect::<Result<Vec<_>, Error>>()?;
    let labels = labels.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    let rules = (0..data.unsigned()?).map(|_| read_rule(data, version));
    let rules = rules.collect::<Result<Vec<_>, _>>()?;

    let mut series = Series::new(settings, labels);
    let mut late = 0;
    let add = &mut |sample: Sample| {
        watchdog::progress();
        late += usize::from(series.newest().is_some_and(|it| sample.time_ms < it.time_ms));
        let is_valid = sample.time_ms <= MAX_TIME_MS && late <= MAX_LATE_SAMPLES;
        let step = is_valid.then_some(Step::Put(sample, Relation::New));
        series.take_step(step.ok_or(MALFORMED)?).map_err(|_| MALFORMED)
    };
    for _ in 0..data.unsigned()? {
        if is_compressed { gorilla::read(data, add)? } else { read_uncompressed(data, add)? }
    }
    series.take_step(Step::SetSource(source.as_deref())).map_err(|_| MALFORMED)?;
    rules.into_iter().try_for_each(|rule| series.add_rule(rule)).map_err(|_| MALFORMED)?;
    let image = series.encode();
    // That checks the numbers of the open buckets.
    Series::decode(&image).map_err(|_| MALFORMED)?;
    let mut built = Built::of_image(Kind::TimeSeries, image);
    built.flags = series.meta(Default::default()).flags;
    Ok(built)
}

fn read_uncompressed(
    data: &mut Data<'_>,
    add: &mut dyn FnMut(Sample) -> Result<(), Error>,
) -> Result<(), Error> {
    data.unsigned()?;
    let count = usize::try_from(data.unsigned()?).map_err(|_| MALFORMED)?;
    data.unsigned()?;
    let bytes = data.string()?;
    let pairs = bytes.as_chunks::<8>().0.as_chunks::<2>().0;
    pairs.get(..count).ok_or(MALFORMED)?.iter().try_for_each(|[time, value]| {
        add(Sample { time_ms: u64::from_le_bytes(*time), value: f64::from_le_bytes(*value) })
    })
}
