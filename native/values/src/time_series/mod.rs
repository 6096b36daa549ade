//! Time series: samples in the order of their times, with settings, labels and downsampling rules.
//!
//! A series is always an object, so a sample is logged as a [delta](Step) of 15 bytes. Its root
//! compresses the samples into [blocks](block), and the engine moves full blocks to pages. To change
//! a block of a page, a delta brings it back into the root, as for a stream.
//!
//! ```text
//! image = settings labels source rule-count rule* family:8 (0 | 1 newest-sample) part*
//! ```
//!
//! A sample expires by the time of the newest one, so that needs no clock. Readers skip expired
//! samples, and a part is removed when it has no others.

mod aggregate;
pub mod bits;
mod block;
mod cursor;
mod delta;
mod edit;
mod paged;
mod part;
mod query;
mod rule;
mod samples;
mod settings;
#[cfg(test)]
mod tests;

use std::any::Any;
use std::borrow::Cow;

use ferric_engine::{Entry, Image, Malformed, Meta, Object, Paged, prefetch};

pub use crate::stream::Order;
pub use aggregate::{Accumulator, Aggregator, Buckets};
pub use cursor::{Cursor, Filter, Reading};
pub use delta::{Relation, Step};
pub use edit::{Addition, Derived, Editor};
pub use part::Summary;
pub use query::{Aggregation, BucketTime, Query, Rows, Table};
pub use rule::{Bucket, Downsampling, MAX_RULES, Name, Rule};
pub use settings::{DuplicatePolicy, Labels, Settings};

use crate::page::{PAGED, put_word, read_word};
use crate::wire::{Reader, put_bytes, put_double, put_number};
use crate::{Collection, Kind, StoredValue, ValueError};
use part::{Part, SUMMARY_BYTES};
use samples::Samples;

/// The latest time that a sample can have.
pub const MAX_TIME_MS: u64 = i64::MAX as u64;

/// The flag of a series that has rules or a source. It spares other commands a look at the value.
pub const LINKED: u8 = 1;

/// About the encoded lengths of a root without labels, rules and parts, of a rule, and of a slice.
const EMPTY_IMAGE_BYTES: usize = 48;
const RULE_BYTES: usize = 128;
const SLICE_BYTES: usize = SUMMARY_BYTES + 14;

/// A value at a time.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sample {
    /// Usually in Unix milliseconds. At most [`MAX_TIME_MS`].
    pub time_ms: u64,
    /// Any double.
    pub value: f64,
}

impl Sample {
    #[inline]
    fn put(&self, out: &mut Vec<u8>) {
        put_number(out, self.time_ms);
        put_double(out, self.value);
    }

    #[inline]
    fn read(input: &mut Reader<'_>) -> Result<Sample, Malformed> {
        let sample = Sample { time_ms: input.number()?, value: input.double()? };
        if sample.time_ms <= MAX_TIME_MS { Ok(sample) } else { Err(Malformed) }
    }
}

/// A range of times, with both ends. It is empty if they are in the wrong order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The first time.
    pub from_ms: u64,
    /// The last time.
    pub to_ms: u64,
}

impl Span {
    /// All times.
    pub const ALL: Span = Span { from_ms: 0, to_ms: MAX_TIME_MS };
    const EMPTY: Span = Span { from_ms: 1, to_ms: 0 };

    /// Just this time.
    pub fn at(time_ms: u64) -> Span {
        Span { from_ms: time_ms, to_ms: time_ms }
    }

    /// Whether it has no time.
    #[inline]
    pub fn is_empty(self) -> bool {
        self.from_ms > self.to_ms
    }

    #[inline]
    fn contains(self, time_ms: u64) -> bool {
        self.from_ms <= time_ms && time_ms <= self.to_ms
    }

    #[inline]
    fn covers(self, other: Span) -> bool {
        self.from_ms <= other.from_ms && other.to_ms <= self.to_ms
    }

    /// The times that both have.
    #[inline]
    fn within(self, other: Span) -> Span {
        Span { from_ms: self.from_ms.max(other.from_ms), to_ms: self.to_ms.min(other.to_ms) }
    }

    /// The times that come after these in this order.
    #[inline]
    fn beyond(self, order: Order) -> Span {
        match (order, self.from_ms.checked_sub(1)) {
            (Order::Ascending, _) => Span { from_ms: self.to_ms + 1, to_ms: MAX_TIME_MS },
            (Order::Descending, Some(to_ms)) => Span { from_ms: 0, to_ms },
            (Order::Descending, None) => Span::EMPTY,
        }
    }

    /// The time that comes first in this order.
    #[inline]
    fn start(self, order: Order) -> u64 {
        if order == Order::Ascending { self.from_ms } else { self.to_ms }
    }

    fn put(self, out: &mut Vec<u8>) {
        put_number(out, self.from_ms);
        put_number(out, self.to_ms - self.from_ms);
    }

    fn read(input: &mut Reader<'_>) -> Result<Span, Malformed> {
        let from_ms = input.number()?;
        let to_ms = from_ms.checked_add(input.number()?).filter(|it| *it < u64::MAX);
        Ok(Span { from_ms, to_ms: to_ms.ok_or(Malformed)? })
    }
}

/// A time series. A clone shares all but its rules and its growing block.
#[derive(Clone, Default)]
pub struct Series {
    settings: Settings,
    labels: Labels,
    source: Option<Name>,
    rules: Vec<Rule>,
    samples: Samples,
}

/// Whether a value is a series with rules or a source.
#[inline]
pub fn is_linked(meta: Meta) -> bool {
    meta.kind == Kind::TimeSeries as u8 && meta.flags & LINKED != 0
}

impl Series {
    /// A series without samples.
    pub fn new(settings: Settings, labels: Labels) -> Series {
        Series { settings, labels, ..Series::default() }
    }

    /// The series of an entry. Only one that has not come from a lookup has to be decoded.
    ///
    /// # Errors
    /// The entry has a different type or is malformed.
    #[inline]
    pub fn of<'e>(entry: Entry<'e>) -> Result<Cow<'e, Series>, ValueError> {
        match entry.object.and_then(|object| (object as &dyn Any).downcast_ref()) {
            Some(series) => Ok(Cow::Borrowed(series)),
            None => Ok(StoredValue::<Series>::of(entry)?.view.series()?),
        }
    }

    /// Its options.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Its labels.
    pub fn labels(&self) -> &Labels {
        &self.labels
    }

    /// The key from which a rule derives it, if that still has the rule.
    pub fn source(&self) -> Option<&Name> {
        self.source.as_ref()
    }

    /// The rules that derive other series from it, oldest first.
    pub fn rules(&self) -> &[Rule] {
        &self.rules
    }

    /// The rule with this destination.
    pub fn rule_for(&self, destination: &[u8]) -> Option<&Rule> {
        self.rules.iter().find(|rule| *rule.destination == *destination)
    }

    /// The keys of its source and its destinations.
    pub fn links(&self) -> impl Iterator<Item = &Name> {
        self.source.iter().chain(self.rules.iter().map(|rule| &rule.destination))
    }

    /// The same series without rules or a source.
    pub fn unlinked(&self) -> Series {
        Series { source: None, rules: Vec::new(), ..self.clone() }
    }

    /// Whether both have the same definition, links, pages and samples. Their images can differ
    /// even then, because a root that is loaded again may divide its blocks otherwise.
    pub fn is_same(&self, other: &Series) -> bool {
        self.contents().is_ok_and(|own| other.contents().is_ok_and(|other| own == other))
    }

    /// The image, with the samples of each block in its place.
    fn contents(&self) -> Result<Vec<u8>, Malformed> {
        let mut out = Vec::new();
        self.put_head(&mut out);
        let growing = self.samples.growing_block().map(|block| block.to_part());
        for part in self.samples.parts.iter().chain(&growing) {
            let Some(block) = part.block() else {
                part.put(&mut out);
                continue;
            };
            let mut samples = Vec::new();
            block.decode(&mut samples)?;
            samples.retain(|sample| self.retained().contains(sample.time_ms));
            samples.iter().for_each(|sample| sample.put(&mut out));
        }
        Ok(out)
    }

    /// The metadata for this series in place of one that has `meta`.
    pub fn meta(&self, meta: Meta) -> Meta {
        let linked = if self.links().next().is_some() { LINKED } else { 0 };
        Meta { kind: Kind::TimeSeries as u8, flags: meta.flags & PAGED | linked, ..meta }
    }

    /// The sample with the latest time.
    #[inline]
    pub fn newest(&self) -> Option<Sample> {
        self.samples.newest
    }

    /// Whether all its samples are older than this.
    #[inline]
    fn precedes(&self, time_ms: u64) -> bool {
        self.newest().is_none_or(|newest| newest.time_ms < time_ms)
    }

    /// The times that have not expired.
    #[inline]
    pub fn retained(&self) -> Span {
        let newest = self.newest().filter(|_| self.settings.retention_ms != 0);
        let from_ms = newest.map_or(0, |it| it.time_ms.saturating_sub(self.settings.retention_ms));
        Span { from_ms, ..Span::ALL }
    }

    /// Its blocks and slices of pages, with their lengths in bytes. The last one includes the
    /// samples that have yet to fill a block.
    pub fn chunks(&self) -> impl Iterator<Item = (Summary, usize)> {
        let growing = self.samples.growing_block();
        let last = self.newest().map(|newest| {
            let newest = Summary::of(newest);
            let mut summary = growing.map_or(newest, |block| block.summary);
            growing.iter().for_each(|_| summary.append(&newest));
            (summary, size_of::<Sample>() + growing.map_or(0, |block| block.paged_len()))
        });
        self.samples.parts.iter().map(|part| (part.summary, part.paged_len())).chain(last)
    }

    /// The number of [`Series::chunks`].
    pub fn chunk_count(&self) -> usize {
        self.samples.parts.len() + usize::from(self.newest().is_some())
    }

    /// About the bytes that it takes on disk, with its pages.
    pub fn stored_bytes(&self) -> u64 {
        self.image_len() as u64 + self.samples.totals.paged_bytes
    }

    fn growing_bytes(&self) -> usize {
        self.samples.growing_block().map_or(0, |block| block.paged_len())
    }

    fn put_head(&self, out: &mut Vec<u8>) {
        self.settings.put(out);
        put_bytes(out, self.labels.as_bytes());
        delta::put_optional_name(out, self.source.as_deref());
        put_number(out, self.rules.len() as u64);
        self.rules.iter().for_each(|rule| rule.put(out));
        put_word(out, self.samples.family);
        out.push(self.newest().is_some().into());
        self.newest().iter().for_each(|newest| newest.put(out));
    }
}

/// Read access to a series or its image.
#[derive(Clone, Copy)]
pub enum View<'a> {
    /// A series in memory.
    Object(&'a Series),
    /// An image.
    Image(&'a [u8]),
}

impl<'a> View<'a> {
    /// The series.
    ///
    /// # Errors
    /// The image is malformed.
    pub fn series(self) -> Result<Cow<'a, Series>, Malformed> {
        match self {
            View::Object(series) => Ok(Cow::Borrowed(series)),
            View::Image(image) => Series::decode(image).map(Cow::Owned),
        }
    }
}

impl Collection for Series {
    const KIND: Kind = Kind::TimeSeries;
    type View<'a> = View<'a>;

    fn view(&self) -> View<'_> {
        View::Object(self)
    }

    fn view_image(image: &[u8]) -> View<'_> {
        View::Image(image)
    }

    /// A block is checked whenever it is decoded, and not here.
    fn decode(image: &[u8]) -> Result<Series, Malformed> {
        let input = &mut Reader::new(image);
        let mut series = Series::new(Settings::read(input)?, Labels::of_bytes(input.bytes()?)?);
        series.source = delta::read_optional_name(input)?.map(Into::into);
        for _ in 0..input.number()? {
            series.add_rule(Rule::read(input)?)?;
        }
        series.samples.family = read_word(input)?;
        series.samples.newest = (input.byte()? != 0).then(|| Sample::read(input)).transpose()?;
        if !input.is_empty() {
            let span = Span::at(series.newest().ok_or(Malformed)?.time_ms);
            let parts = delta::read_parts(input.rest())?;
            series.samples.replace(span.beyond(Order::Descending), parts)?;
        }
        Ok(series)
    }
}

impl Object for Series {
    fn apply(&mut self, delta: &[u8]) -> Result<(), Malformed> {
        Reader::read_all(delta, |input| self.take_step(Step::read(input)?))
    }

    fn heap_bytes(&self) -> usize {
        let Samples { parts, growing, totals, .. } = &self.samples;
        size_of::<Series>()
            + self.labels.as_bytes().len()
            + self.rules.len() * (size_of::<Rule>() + RULE_BYTES)
            + parts.len() * size_of::<Part>() * 3 / 2
            + totals.resident_bytes
            + growing.as_ref().map_or(0, |growing| growing.heap_bytes())
    }

    fn image_len(&self) -> usize {
        let totals = &self.samples.totals;
        EMPTY_IMAGE_BYTES
            + self.labels.as_bytes().len()
            + self.rules.len() * RULE_BYTES
            + totals.slices * SLICE_BYTES
            + totals.resident_bytes
            + self.growing_bytes()
    }

    fn freeze(&self) -> Box<dyn Image> {
        Box::new(Frozen { series: self.clone(), next_ms: None })
    }

    fn prefetch_end(&self) {
        self.samples
            .growing
            .iter()
            .for_each(|growing| prefetch(growing.bytes().as_ptr_range().end.wrapping_sub(1)));
    }

    fn snapshot(&self) -> Option<Box<dyn Object>> {
        Some(Box::new(self.clone()))
    }

    fn paged(&self) -> Option<&dyn Paged> {
        Some(self)
    }
}

/// An image that is being written.
struct Frozen {
    series: Series,
    /// The time of the next part, once what precedes the parts has been written.
    next_ms: Option<u64>,
}

impl Image for Frozen {
    fn write(&mut self, out: &mut Vec<u8>, budget: usize) -> bool {
        let end = out.len().saturating_add(budget);
        if self.next_ms.is_none() {
            self.series.put_head(out);
        }
        for part in self.series.samples.parts.from(self.next_ms.unwrap_or(0)) {
            part.put(out);
            if out.len() >= end {
                self.next_ms = Some(part.summary.last_ms + 1);
                return true;
            }
        }
        self.series.samples.growing_block().iter().for_each(|block| block.put_as_part(out));
        false
    }
}
