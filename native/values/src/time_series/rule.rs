//! Downsampling rules. The source of a rule holds it, with the bucket that is still open.

use ferric_engine::Malformed;
use triomphe::Arc;

use super::aggregate::{Accumulator, Aggregator, Buckets};
use super::{MAX_TIME_MS, Sample, Span};
use crate::wire::{Reader, put_bytes, put_number};

/// Maximum rules of one source. Each of them sees every sample.
pub const MAX_RULES: usize = 1024;

/// The key at the other end of a rule. A clone shares it.
pub type Name = Arc<[u8]>;

/// What a rule computes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Downsampling {
    /// Gives a bucket's value.
    pub aggregator: Aggregator,
    /// Each becomes one sample, with the time at which it begins.
    pub buckets: Buckets,
}

impl Downsampling {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        out.push(self.aggregator as u8);
        put_number(out, self.buckets.duration_ms());
        put_number(out, self.buckets.alignment_ms());
    }

    pub(super) fn read(input: &mut Reader<'_>) -> Result<Downsampling, Malformed> {
        let aggregator = Aggregator::numbered(input.byte()?.into()).ok_or(Malformed)?;
        let buckets = Buckets::new(input.number()?, input.number()?).ok_or(Malformed)?;
        Ok(Downsampling { aggregator, buckets })
    }

    /// The sample for a bucket, if it has any that count. `next` is the first sample after it.
    pub(super) fn result(&self, bucket: &Bucket, next: Option<Sample>) -> Option<Sample> {
        let (span, totals) = (bucket.span, bucket.totals());
        let value = match self.aggregator {
            Aggregator::Twa => totals.weighted_average(span.to_ms + 1, next),
            other => totals.result(other),
        };
        totals.has_samples_for(self.aggregator).then_some(Sample { time_ms: span.from_ms, value })
    }
}

/// A bucket with its samples so far.
#[derive(Clone, Copy, Debug)]
pub struct Bucket {
    /// Its times.
    pub span: Span,
    /// Its samples but for `newest`.
    pub earlier: Accumulator,
    /// The source's newest sample. Kept apart, because a counter replaces it again and again.
    pub newest: Option<Sample>,
}

impl Bucket {
    /// All its samples.
    pub fn totals(&self) -> Accumulator {
        let mut totals = self.earlier;
        self.newest.into_iter().for_each(|sample| totals.add(sample));
        totals
    }

    pub(super) fn put(bucket: Option<&Bucket>, out: &mut Vec<u8>) {
        out.push(bucket.is_some().into());
        if let Some(Bucket { span, earlier, newest }) = bucket {
            span.put(out);
            earlier.put(out);
            out.push(newest.is_some().into());
            newest.iter().for_each(|sample| sample.put(out));
        }
    }

    pub(super) fn read(input: &mut Reader<'_>) -> Result<Option<Bucket>, Malformed> {
        if input.byte()? == 0 {
            return Ok(None);
        }
        let span = Span::read(input)?;
        if span.from_ms > MAX_TIME_MS {
            return Err(Malformed);
        }
        let earlier = Accumulator::read(input)?;
        let newest = (input.byte()? != 0).then(|| Sample::read(input)).transpose()?;
        Ok(Some(Bucket { span, earlier, newest }))
    }
}

/// A rule. It is in force while its destination is a series that names this source.
#[derive(Clone, Debug)]
pub struct Rule {
    /// The key of the series that gets the results.
    pub destination: Name,
    /// What it computes.
    pub downsampling: Downsampling,
    /// The bucket of the newest sample, unless that is older than the rule.
    pub open: Option<Bucket>,
}

impl Rule {
    /// The result of the open bucket so far.
    pub fn latest(&self) -> Option<Sample> {
        self.downsampling.result(self.open.as_ref()?, None)
    }

    /// Whether this new sample of the source closes the open bucket.
    #[inline]
    pub(super) fn is_closed_by(&self, sample: Sample) -> bool {
        self.open.as_ref().is_some_and(|open| sample.time_ms > open.span.to_ms)
    }

    /// The result of the bucket that this new sample closes.
    pub(super) fn result_before(&self, sample: Sample) -> Option<Sample> {
        let open = self.open.as_ref().filter(|_| self.is_closed_by(sample))?;
        self.downsampling.result(open, Some(sample).filter(|next| !next.value.is_nan()))
    }

    /// Adds a sample that is newer than all others of the source.
    #[inline]
    pub(super) fn add(&mut self, sample: Sample) {
        let open = match &mut self.open {
            Some(open) if sample.time_ms <= open.span.to_ms => open,
            closed => {
                let span = self.downsampling.buckets.of(sample.time_ms);
                let previous = closed.and_then(|it| it.totals().latest);
                let earlier = Accumulator::entering(span.from_ms, previous);
                closed.insert(Bucket { span, earlier, newest: None })
            }
        };
        if let Some(previous) = open.newest.replace(sample) {
            open.earlier.add(previous);
        }
    }

    /// Takes a new value of the source's newest sample, and ignores other samples.
    pub(super) fn replace(&mut self, sample: Sample) {
        let newest = self.open.as_mut().and_then(|open| open.newest.as_mut());
        newest.filter(|it| it.time_ms == sample.time_ms).into_iter().for_each(|it| *it = sample);
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.destination);
        self.downsampling.put(out);
        Bucket::put(self.open.as_ref(), out);
    }

    pub(super) fn read(input: &mut Reader<'_>) -> Result<Rule, Malformed> {
        Ok(Rule {
            destination: input.bytes()?.into(),
            downsampling: Downsampling::read(input)?,
            open: Bucket::read(input)?,
        })
    }
}
