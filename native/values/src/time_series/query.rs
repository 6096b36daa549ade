//! The rows of a range query: samples, or the results of their buckets.

use super::aggregate::{Accumulator, Aggregator, Buckets};
use super::cursor::{Cursor, Filter, Reading};
use super::part::Summary;
use super::{MAX_TIME_MS, Order, Sample, Series, Span};
use crate::page::PageFault;

/// Putting a row into a reply takes about as long as decoding this many samples.
const SAMPLES_PER_ROW: usize = 12;

/// Which time of a bucket its row has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum BucketTime {
    /// Its first time.
    #[default]
    Start,
    /// Half a duration later.
    Middle,
    /// A whole duration later.
    End,
}

/// How samples are combined.
#[derive(Clone, Debug)]
pub struct Aggregation {
    /// A row has one value for each.
    pub aggregators: Vec<Aggregator>,
    /// A row stands for one of them.
    pub buckets: Buckets,
    /// The time of a row.
    pub time: BucketTime,
    /// Whether buckets without samples between others get rows. With [`Aggregator::Twa`], so do
    /// those between a sample within the query's span and one outside it.
    pub reports_empty: bool,
}

impl Aggregation {
    fn has(&self, aggregator: Aggregator) -> bool {
        self.aggregators.contains(&aggregator)
    }

    /// Whether a result can depend on samples outside its bucket.
    fn needs_neighbors(&self) -> bool {
        self.has(Aggregator::Twa) || self.has(Aggregator::Last) && self.reports_empty
    }
}

/// What is read from a series.
#[derive(Clone, Debug)]
pub struct Query {
    /// The times of the samples.
    pub span: Span,
    /// The order of the rows.
    pub order: Order,
    /// Applies before the aggregation.
    pub filter: Filter,
    /// `None` for a row for each sample.
    pub aggregation: Option<Aggregation>,
    /// The most rows.
    pub max_rows: u64,
}

impl Query {
    /// All samples of a span, from the oldest.
    pub fn of(span: Span) -> Query {
        let filter = Filter::default();
        Query { span, order: Order::Ascending, filter, aggregation: None, max_rows: u64::MAX }
    }

    /// The number of values in a row.
    pub fn width(&self) -> usize {
        self.aggregation.as_ref().map_or(1, |aggregation| aggregation.aggregators.len())
    }
}

/// Rows, each with a time and equally many values.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Table {
    /// The time of each row.
    pub times_ms: Vec<u64>,
    /// The values of one row after the other.
    pub values: Vec<f64>,
}

impl Table {
    /// The number of rows.
    pub fn len(&self) -> usize {
        self.times_ms.len()
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.times_ms.is_empty()
    }

    /// Removes all rows.
    pub fn clear(&mut self) {
        self.times_ms.clear();
        self.values.clear();
    }

    /// Each row's time and values.
    pub fn rows(&self) -> impl ExactSizeIterator<Item = (u64, &[f64])> {
        let width = self.values.len().checked_div(self.len()).unwrap_or(1).max(1);
        self.times_ms.iter().copied().zip(self.values.chunks_exact(width))
    }

    /// Its memory.
    pub fn bytes(&self) -> usize {
        size_of_val(&self.times_ms[..]) + size_of_val(&self.values[..])
    }
}

/// A position among the rows of a query. Like a [`Cursor`], it must always be given the same series
/// and query, and it continues after an error.
#[derive(Clone)]
pub struct Rows {
    cursor: Cursor,
    extra: Option<Sample>,
    rows_left: u64,
    /// The bucket that is being read.
    bucket: Option<(Span, Accumulator)>,
    /// The times after the last bucket; `None` before the first.
    left: Option<Span>,
    /// The last sample before `left` that is not NaN.
    behind: Option<Sample>,
    /// The result of the last search for the next such sample.
    ahead: Option<Option<Sample>>,
    empty_rows: u64,
}

impl Rows {
    /// Before the first row. `extra` counts as a sample if it is newer than those of the series.
    pub fn new(series: &Series, query: &Query, extra: Option<Sample>) -> Rows {
        let has_row_per_sample = query.aggregation.is_none() && query.filter.is_none();
        let max_samples = if has_row_per_sample { query.max_rows } else { u64::MAX };
        let cursor = Cursor::new(series, query.span, query.order).for_at_most(max_samples);
        Rows {
            cursor: cursor.with_extra(series, extra),
            extra,
            rows_left: if query.span.is_empty() { 0 } else { query.max_rows },
            bucket: None,
            left: None,
            behind: None,
            ahead: None,
            empty_rows: 0,
        }
    }

    /// Whether no row is left. That may be known only after another read.
    pub fn is_done(&self) -> bool {
        self.rows_left == 0
    }

    /// How many rows so far stand for buckets without samples. The data does not bound that.
    pub fn empty_rows(&self) -> u64 {
        self.empty_rows
    }

    /// Appends `max_rows` rows, or all that are left.
    ///
    /// # Errors
    /// A page cannot be read, or the work has reached its limit. Some rows may have been appended.
    pub fn read(
        &mut self,
        (series, query): (&Series, &Query),
        reading: &mut Reading<'_>,
        max_rows: usize,
        out: &mut Table,
    ) -> Result<(), PageFault> {
        let end = out.len().saturating_add(max_rows);
        while !self.is_done() && out.len() < end {
            let before = out.len();
            let has_more = match &query.aggregation {
                Some(aggregation) => self.read_bucket(series, query, aggregation, reading, out)?,
                None => {
                    let wanted =
                        (end - before).min(self.rows_left.try_into().unwrap_or(usize::MAX));
                    let next = self.cursor.peek(series, &query.filter, reading)?;
                    let next = &next[..next.len().min(wanted)];
                    out.times_ms.extend(next.iter().map(|sample| sample.time_ms));
                    out.values.extend(next.iter().map(|sample| sample.value));
                    self.cursor.take(out.len() - before);
                    out.len() > before
                }
            };
            let added = out.len() - before;
            self.rows_left = if has_more { self.rows_left - added as u64 } else { 0 };
            reading.spend(added * query.width() * SAMPLES_PER_ROW)?;
        }
        Ok(())
    }

    /// The number of rows that are left, if that is known without computing them.
    ///
    /// # Errors
    /// As for [`Rows::read`].
    pub fn count_left(
        &self,
        (series, query): (&Series, &Query),
        reading: &mut Reading<'_>,
    ) -> Result<Option<u64>, PageFault> {
        if self.is_done() {
            return Ok(Some(0));
        } else if query.aggregation.is_some() || !query.filter.is_none() {
            return Ok(None);
        }
        self.cursor.clone().count_rest(series, self.rows_left, reading).map(Some)
    }

    /// Reads one bucket, and appends its row if it has one. False if there was no bucket.
    fn read_bucket(
        &mut self,
        series: &Series,
        query: &Query,
        aggregation: &Aggregation,
        reading: &mut Reading<'_>,
        out: &mut Table,
    ) -> Result<bool, PageFault> {
        if self.bucket.is_none() {
            let Some(span) = self.next_bucket(series, query, aggregation, reading)? else {
                return Ok(false);
            };
            let [entry_ms, _] = edges(span, query);
            self.bucket = Some((span, Accumulator::entering(entry_ms, self.behind)));
        }
        let Some((span, totals)) = &mut self.bucket else { return Ok(false) };
        let span = *span;
        let uses_summaries = aggregation.aggregators.iter().all(|it| it.needs_only_summaries());
        self.cursor.add_to(totals, span, uses_summaries, (series, &query.filter), reading)?;
        let totals = *totals;
        let next = match aggregation.needs_neighbors() {
            true => self.neighbor_ahead(span, series, query, reading)?,
            false => None,
        };
        self.bucket = None;
        self.left = Some(query.span.within(span.beyond(query.order)));
        self.behind = totals.latest;

        let has_samples = aggregation.aggregators.iter().any(|it| totals.has_samples_for(*it));
        if has_samples || aggregation.reports_empty {
            self.empty_rows += u64::from(totals.count + totals.nans == 0);
            let offset_ms = match aggregation.time {
                BucketTime::Start => 0,
                BucketTime::Middle => aggregation.buckets.duration_ms() / 2,
                BucketTime::End => aggregation.buckets.duration_ms(),
            };
            out.times_ms.push((span.from_ms + offset_ms).min(MAX_TIME_MS));
            let [_, exit_ms] = edges(span, query);
            let is_reversed = query.order == Order::Descending;
            out.values.extend(aggregation.aggregators.iter().map(|aggregator| match aggregator {
                Aggregator::Twa => totals.weighted_average(exit_ms, next),
                Aggregator::First if is_reversed && totals.count > 0 => {
                    totals.result(Aggregator::Last)
                }
                Aggregator::Last if is_reversed && totals.count > 0 => totals.first,
                Aggregator::Last if is_reversed => next.map_or(f64::NAN, |older| older.value),
                other => totals.result(*other),
            }));
        }
        Ok(true)
    }

    /// The bucket after the last one that needs a look.
    fn next_bucket(
        &mut self,
        series: &Series,
        query: &Query,
        aggregation: &Aggregation,
        reading: &mut Reading<'_>,
    ) -> Result<Option<Span>, PageFault> {
        let left = self.left.unwrap_or(query.span);
        if left.is_empty() {
            return Ok(None);
        }
        if self.left.is_none() && aggregation.needs_neighbors() {
            let backwards = opposite(query.order);
            let before = query.span.beyond(backwards);
            self.behind =
                self.find_neighbor(before, backwards, (series, &query.filter), reading)?;
        }
        let next_ms =
            self.cursor.peek(series, &query.filter, reading)?.first().map(|it| it.time_ms);
        let is_interpolated = aggregation.reports_empty && aggregation.has(Aggregator::Twa);
        let has_previous = self.left.is_some() || is_interpolated && self.behind.is_some();
        let fills_gap = aggregation.reports_empty
            && has_previous
            && (next_ms.is_some()
                || is_interpolated && self.neighbor_ahead(left, series, query, reading)?.is_some());
        let time_ms = if fills_gap { Some(left.start(query.order)) } else { next_ms };
        Ok(time_ms.map(|time_ms| aggregation.buckets.of(time_ms)))
    }

    /// The first sample that is not NaN after those that have been read, which end within `span`.
    fn neighbor_ahead(
        &mut self,
        span: Span,
        series: &Series,
        query: &Query,
        reading: &mut Reading<'_>,
    ) -> Result<Option<Sample>, PageFault> {
        let next = self.cursor.peek(series, &query.filter, reading)?.first().copied();
        if let Some(next) = next.filter(|next| !next.value.is_nan()) {
            return Ok(Some(next));
        }
        let read = if next.is_some() { span } else { query.span };
        let rest = read.beyond(query.order);
        let is_current = |found: &Option<Sample>| found.is_none_or(|it| rest.contains(it.time_ms));
        if let Some(found) = self.ahead.filter(is_current) {
            return Ok(found);
        }
        let found = self.find_neighbor(rest, query.order, (series, &query.filter), reading)?;
        self.ahead = Some(found);
        Ok(found)
    }

    fn find_neighbor(
        &self,
        span: Span,
        order: Order,
        (series, filter): (&Series, &Filter),
        reading: &mut Reading<'_>,
    ) -> Result<Option<Sample>, PageFault> {
        let cursor = Cursor::new(series, span, order).with_extra(series, self.extra);
        cursor.first_number(series, filter, reading)
    }
}

fn opposite(order: Order) -> Order {
    if order == Order::Ascending { Order::Descending } else { Order::Ascending }
}

/// The times at which the line through the samples enters and leaves a bucket.
fn edges(bucket: Span, query: &Query) -> [u64; 2] {
    let from_ms = bucket.from_ms.max(query.span.from_ms);
    let to_ms = (bucket.to_ms + 1).min(query.span.to_ms);
    if query.order == Order::Ascending { [from_ms, to_ms] } else { [to_ms, from_ms] }
}

impl Cursor {
    /// Takes the next samples as long as they lie in the bucket.
    pub(super) fn add_to(
        &mut self,
        totals: &mut Accumulator,
        bucket: Span,
        uses_summaries: bool,
        (series, filter): (&Series, &Filter),
        reading: &mut Reading<'_>,
    ) -> Result<(), PageFault> {
        loop {
            let shortcut = &mut |summary: &Summary| {
                let is_taken = uses_summaries && bucket.covers(summary.span());
                if is_taken {
                    totals.add_summary(summary);
                }
                is_taken
            };
            let next = self.peek_or_skip(series, filter, reading, shortcut)?;
            // A copy stays in registers.
            let mut local = *totals;
            let mut count = 0;
            for sample in next.iter().take_while(|sample| bucket.contains(sample.time_ms)) {
                local.add(*sample);
                count += 1;
            }
            *totals = local;
            let is_complete = count < next.len() || count == 0;
            self.take(count);
            if is_complete {
                return Ok(());
            }
        }
    }

    /// The next sample that is not NaN.
    pub(super) fn first_number(
        mut self,
        series: &Series,
        filter: &Filter,
        reading: &mut Reading<'_>,
    ) -> Result<Option<Sample>, PageFault> {
        loop {
            let has_only_nans = &mut |summary: &Summary| summary.nans == summary.count;
            let next = self.peek_or_skip(series, filter, reading, has_only_nans)?;
            let found = next.iter().find(|sample| !sample.value.is_nan()).copied();
            let count = next.len();
            if found.is_some() || count == 0 {
                return Ok(found);
            }
            self.take(count);
        }
    }
}
