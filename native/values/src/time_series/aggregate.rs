//! Buckets of time, and what is computed from their samples.
//!
//! The arithmetic is done in the order of Redis's, so that the last digits are equal too.

use ferric_engine::Malformed;

use super::part::Summary;
use super::{MAX_TIME_MS, Sample, Span};
use crate::wire::{Reader, put_double, put_number};

/// Values are multiplied by this for a sum that cannot overflow. That is exact, but for tiny ones.
const SHRINK: f64 = 1.0 / (1u128 << 64) as f64;

/// A function of a bucket's samples. All but the last two ignore NaN. The numbers are stored, and
/// are also those of Redis's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names are those of the commands")]
pub enum Aggregator {
    Min = 1,
    Max,
    Sum,
    Avg,
    Count,
    First,
    Last,
    Range,
    StdP,
    StdS,
    VarP,
    VarS,
    /// The time-weighted average of the line through the samples.
    Twa,
    CountNan,
    CountAll,
}

impl Aggregator {
    const ALL: [(Aggregator, &str); 15] = [
        (Aggregator::Min, "min"),
        (Aggregator::Max, "max"),
        (Aggregator::Sum, "sum"),
        (Aggregator::Avg, "avg"),
        (Aggregator::Count, "count"),
        (Aggregator::First, "first"),
        (Aggregator::Last, "last"),
        (Aggregator::Range, "range"),
        (Aggregator::StdP, "std.p"),
        (Aggregator::StdS, "std.s"),
        (Aggregator::VarP, "var.p"),
        (Aggregator::VarS, "var.s"),
        (Aggregator::Twa, "twa"),
        (Aggregator::CountNan, "countnan"),
        (Aggregator::CountAll, "countall"),
    ];

    /// The aggregator with this name, in any case.
    pub fn named(name: &[u8]) -> Option<Aggregator> {
        let found = Self::ALL.iter().find(|(_, known)| name.eq_ignore_ascii_case(known.as_bytes()));
        found.map(|(aggregator, _)| *aggregator)
    }

    /// The aggregator with this number.
    pub fn numbered(number: u64) -> Option<Aggregator> {
        Self::ALL.iter().map(|(aggregator, _)| *aggregator).find(|it| *it as u64 == number)
    }

    /// Its name in lower case.
    pub fn name(self) -> &'static str {
        Self::ALL[self as usize - 1].1
    }

    /// Whether a NaN counts as a sample.
    pub fn counts_nan(self) -> bool {
        matches!(self, Aggregator::CountNan | Aggregator::CountAll)
    }

    pub(super) fn needs_only_summaries(self) -> bool {
        use Aggregator::{Count, Max, Min, Range};
        matches!(self, Min | Max | Range | Count) || self.counts_nan()
    }
}

/// A division of time into buckets of equal length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Buckets {
    duration_ms: u64,
    alignment_ms: u64,
}

impl Buckets {
    /// Buckets of which one begins at `alignment_ms`. `None` if a number is out of range.
    pub fn new(duration_ms: u64, alignment_ms: u64) -> Option<Buckets> {
        let is_valid = (1..=MAX_TIME_MS).contains(&duration_ms) && alignment_ms <= MAX_TIME_MS;
        is_valid.then_some(Buckets { duration_ms, alignment_ms })
    }

    /// The length of a bucket.
    pub fn duration_ms(self) -> u64 {
        self.duration_ms
    }

    /// A time at which a bucket begins.
    pub fn alignment_ms(self) -> u64 {
        self.alignment_ms
    }

    /// The bucket of a time. The first one may be shorter, because there are no negative times.
    #[inline]
    pub fn of(self, time_ms: u64) -> Span {
        let Buckets { duration_ms, alignment_ms } = self;
        let elapsed_ms = (time_ms + (duration_ms - alignment_ms % duration_ms)) % duration_ms;
        Span {
            from_ms: time_ms.saturating_sub(elapsed_ms),
            to_ms: time_ms + (duration_ms - 1 - elapsed_ms),
        }
    }
}

/// The value at a time on the line through two samples.
pub(super) fn interpolate(one: Sample, other: Sample, time_ms: u64) -> f64 {
    let (early, late) = if one.time_ms < other.time_ms { (one, other) } else { (other, one) };
    let elapsed_ms = time_ms as f64 - early.time_ms as f64;
    early.value + elapsed_ms * (late.value - early.value) / (late.time_ms - early.time_ms) as f64
}

/// The area below the line through two samples.
#[inline(always)]
fn trapezoid(one: Sample, other: Sample) -> f64 {
    (one.value + other.value) * one.time_ms.abs_diff(other.time_ms).cast_signed() as f64 / 2.0
}

/// The state of all aggregators for the samples of a bucket, in either order.
#[derive(Clone, Copy, Debug)]
pub struct Accumulator {
    /// The number of values that are not NaN. The fields after `nans` are about those.
    pub count: u64,
    /// The number of the others.
    pub nans: u64,
    /// Their sum.
    pub sum: f64,
    /// Their sum, multiplied by a tiny factor.
    shrunk_sum: f64,
    /// The sum of their squares.
    pub squares: f64,
    /// The lowest one.
    pub min: f64,
    /// The highest one.
    pub max: f64,
    /// The one that was added first.
    pub first: f64,
    /// The sample that was added last, or else the one before the bucket.
    pub latest: Option<Sample>,
    /// The area below the line through the samples, from `line_start_ms` to `latest`.
    pub area: f64,
    /// Where the line enters the bucket.
    pub line_start_ms: u64,
}

impl Default for Accumulator {
    fn default() -> Accumulator {
        Accumulator::entering(0, None)
    }
}

impl Accumulator {
    /// For a bucket that is entered at this time, after the sample `previous`.
    pub fn entering(edge_ms: u64, previous: Option<Sample>) -> Accumulator {
        Accumulator {
            count: 0,
            nans: 0,
            sum: 0.0,
            shrunk_sum: 0.0,
            squares: 0.0,
            min: f64::INFINITY,
            max: f64::NEG_INFINITY,
            first: f64::NAN,
            latest: previous,
            area: 0.0,
            line_start_ms: edge_ms,
        }
    }

    /// Sets the sum to `factor` times `value`, which may be too large for a double.
    pub fn set_sum(&mut self, value: f64, factor: f64) {
        self.sum = value * factor;
        self.shrunk_sum = value * SHRINK * factor;
    }

    /// Adds the next sample.
    #[inline(always)]
    pub fn add(&mut self, sample: Sample) {
        let value = sample.value;
        if value.is_nan() {
            self.nans += 1;
            return;
        }
        match self.latest {
            Some(previous) if self.count > 0 => self.area += trapezoid(previous, sample),
            _ => self.begin(sample),
        }
        self.latest = Some(sample);
        self.count += 1;
        self.sum += value;
        self.shrunk_sum += value * SHRINK;
        self.squares += value * value;
        self.min = if value < self.min { value } else { self.min };
        self.max = if value > self.max { value } else { self.max };
    }

    #[inline(always)]
    fn begin(&mut self, sample: Sample) {
        self.first = sample.value;
        let Some(previous) = self.latest else {
            self.line_start_ms = sample.time_ms;
            return;
        };
        let time_ms = self.line_start_ms;
        let edge = Sample { time_ms, value: interpolate(previous, sample, time_ms) };
        self.area += trapezoid(edge, sample);
    }

    /// Adds samples for the aggregators that [need no more](Aggregator::needs_only_summaries).
    pub(super) fn add_summary(&mut self, summary: &Summary) {
        self.count += summary.count - summary.nans;
        self.nans += summary.nans;
        self.min = if summary.min < self.min { summary.min } else { self.min };
        self.max = if summary.max > self.max { summary.max } else { self.max };
    }

    /// Whether it has a sample that the aggregator does not ignore.
    pub fn has_samples_for(&self, aggregator: Aggregator) -> bool {
        self.count > 0 || self.nans > 0 && aggregator.counts_nan()
    }

    /// The result for the samples so far, if they were added from the oldest.
    pub fn result(&self, aggregator: Aggregator) -> f64 {
        let count = self.count as f64;
        let variance = || {
            let mean = self.sum / count;
            (self.squares - 2.0 * self.sum * self.sum / count + mean * mean * count) / count
        };
        match aggregator {
            Aggregator::Count => count,
            Aggregator::CountNan => self.nans as f64,
            Aggregator::CountAll => count + self.nans as f64,
            Aggregator::Sum => self.sum,
            Aggregator::Last => self.latest.map_or(f64::NAN, |latest| latest.value),
            _ if self.count == 0 => f64::NAN,
            Aggregator::Min => self.min,
            Aggregator::Max => self.max,
            Aggregator::Range => self.max - self.min,
            Aggregator::First => self.first,
            Aggregator::Avg if self.sum.is_finite() => self.sum / count,
            Aggregator::Avg => self.shrunk_sum / count / SHRINK,
            Aggregator::VarP => variance(),
            Aggregator::StdP => variance().sqrt(),
            Aggregator::VarS | Aggregator::StdS if self.count == 1 => 0.0,
            Aggregator::VarS => variance() * count / (count - 1.0),
            Aggregator::StdS => (variance() * count / (count - 1.0)).sqrt(),
            Aggregator::Twa => self.weighted_average(0, None),
        }
    }

    /// [`Aggregator::Twa`] for a bucket that is left at this time, before the sample `next`.
    pub(super) fn weighted_average(&self, edge_ms: u64, next: Option<Sample>) -> f64 {
        let Some(latest) = self.latest else { return f64::NAN };
        let on_line = |time_ms| next.map(|next| interpolate(latest, next, time_ms));
        if self.count == 0 {
            let ends = on_line(self.line_start_ms).zip(on_line(edge_ms));
            return ends.map_or(f64::NAN, |(start, end)| (start + end) / 2.0);
        }
        let end = on_line(edge_ms).map(|value| Sample { time_ms: edge_ms, value });
        let area = end.map_or(self.area, |end| self.area + trapezoid(end, latest));
        match end.unwrap_or(latest).time_ms.abs_diff(self.line_start_ms) {
            0 => latest.value,
            width_ms => area / width_ms as f64,
        }
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        for number in [self.count, self.nans, self.line_start_ms] {
            put_number(out, number);
        }
        for number in [self.sum, self.shrunk_sum, self.squares, self.min, self.max] {
            put_double(out, number);
        }
        put_double(out, self.first);
        put_double(out, self.area);
        out.push(self.latest.is_some().into());
        self.latest.iter().for_each(|latest| latest.put(out));
    }

    pub(super) fn read(input: &mut Reader<'_>) -> Result<Accumulator, Malformed> {
        let mut number = || Some(input.number()?).filter(|it| *it <= MAX_TIME_MS).ok_or(Malformed);
        Ok(Accumulator {
            count: number()?,
            nans: number()?,
            line_start_ms: number()?,
            sum: input.double()?,
            shrunk_sum: input.double()?,
            squares: input.double()?,
            min: input.double()?,
            max: input.double()?,
            first: input.double()?,
            area: input.double()?,
            latest: if input.byte()? == 0 { None } else { Some(Sample::read(input)?) },
        })
    }
}
