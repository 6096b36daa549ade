//! Reads the samples of a span block by block, and only the pages that it needs.
//!
//! A cursor borrows nothing, so a reply can continue with it later. It must always be given the same
//! state of the series. After an error it continues where it was.

use ferric_engine::{PageError, PageId, PageSource};
use ferric_runtime::watchdog;

use super::part::{Block, Part, Summary};
use super::{Accumulator, Order, Sample, Series, Span};
use crate::page::PageFault;

/// The parts after the current one among which pages are read ahead.
const PARTS_AHEAD: usize = 16;

/// The means for reading samples: the pages, and a limit on the work.
pub struct Reading<'p> {
    pub(super) pages: &'p mut dyn PageSource,
    work_left: usize,
}

impl<'p> Reading<'p> {
    /// Fails with [`PageError::Long`] after about as much work as decoding `max_samples` takes.
    pub fn new(pages: &'p mut dyn PageSource, max_samples: usize) -> Reading<'p> {
        Reading { pages, work_left: max_samples }
    }

    /// Counts work that takes as long as decoding so many samples.
    ///
    /// # Errors
    /// The limit has been reached.
    #[inline]
    pub fn spend(&mut self, samples: usize) -> Result<(), PageFault> {
        let left = self.work_left.checked_sub(samples);
        self.work_left = left.ok_or_else(|| PageFault::new(PageError::Long, String::new))?;
        Ok(())
    }
}

/// Which samples a cursor returns.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Only those with these times, which are sorted.
    pub times_ms: Option<std::sync::Arc<[u64]>>,
    /// Only those with a value in this range, which excludes NaN.
    pub values: Option<std::ops::RangeInclusive<f64>>,
}

impl Filter {
    pub(super) fn is_none(&self) -> bool {
        self.times_ms.is_none() && self.values.is_none()
    }

    fn accepts(&self, sample: &Sample) -> bool {
        self.values.as_ref().is_none_or(|values| values.contains(&sample.value))
            && self.times_ms.as_ref().is_none_or(|all| all.binary_search(&sample.time_ms).is_ok())
    }

    fn may_accept(&self, summary: &Summary) -> bool {
        self.values.as_ref().is_none_or(|it| *it.start() <= summary.max && summary.min <= *it.end())
            && !self.narrow(summary.span()).is_empty()
    }

    /// The part of a span from its first to its last time that may pass.
    fn narrow(&self, span: Span) -> Span {
        let Some(all) = &self.times_ms else { return span };
        let from_start = &all[all.partition_point(|time_ms| *time_ms < span.from_ms)..];
        let within = &from_start[..from_start.partition_point(|time_ms| *time_ms <= span.to_ms)];
        let ends = within.first().zip(within.last());
        ends.map_or(Span::EMPTY, |(&from_ms, &to_ms)| Span { from_ms, to_ms })
    }
}

/// Is offered whole blocks and slices, and returns true if it needs no more than their summaries.
pub(super) type Shortcut<'s> = dyn FnMut(&Summary) -> bool + 's;

/// A position among the samples of a span.
#[derive(Clone)]
pub struct Cursor {
    /// The times that have yet to be decoded.
    left: Span,
    order: Order,
    /// Counts as a further sample, if it is newer than those of the series.
    extra: Option<Sample>,
    /// Decoded samples in the cursor's order, of which `taken` have been returned.
    decoded: Vec<Sample>,
    taken: usize,
    /// The page after which the following ones have been requested.
    announced_after: Option<u64>,
    /// Its user takes no more samples than this, which bounds the pages that are read ahead.
    max_samples: u64,
}

impl Cursor {
    /// Before the first sample of a span that has not expired.
    pub fn new(series: &Series, span: Span, order: Order) -> Cursor {
        let left = span.within(series.retained());
        Cursor {
            left,
            order,
            extra: None,
            decoded: Vec::new(),
            taken: 0,
            announced_after: None,
            max_samples: u64::MAX,
        }
    }

    pub(super) fn for_at_most(self, max_samples: u64) -> Cursor {
        Cursor { max_samples, ..self }
    }

    pub(super) fn with_extra(self, series: &Series, extra: Option<Sample>) -> Cursor {
        Cursor { extra: extra.filter(|extra| series.precedes(extra.time_ms)), ..self }
    }

    /// The next samples, which stay the next until they are [taken](Cursor::take). Empty at the end.
    ///
    /// # Errors
    /// A page cannot be read, or the work has reached its limit.
    #[inline]
    pub fn peek(
        &mut self,
        series: &Series,
        filter: &Filter,
        reading: &mut Reading<'_>,
    ) -> Result<&[Sample], PageFault> {
        self.peek_or_skip(series, filter, reading, &mut |_| false)
    }

    /// [`Cursor::peek`] that passes over what `shortcut` takes. That is offered only samples which
    /// all belong to the result.
    #[inline]
    pub(super) fn peek_or_skip(
        &mut self,
        series: &Series,
        filter: &Filter,
        reading: &mut Reading<'_>,
        shortcut: &mut Shortcut<'_>,
    ) -> Result<&[Sample], PageFault> {
        while self.taken == self.decoded.len() && !self.left.is_empty() {
            self.advance(series, filter, reading, shortcut)?;
        }
        Ok(&self.decoded[self.taken..])
    }

    /// Moves past so many of the samples that [`Cursor::peek`] has returned.
    #[inline]
    pub fn take(&mut self, count: usize) {
        self.taken += count;
    }

    /// The number of samples that have not been taken, up to a limit. Most of them need not be
    /// decoded for that.
    pub(super) fn count_rest(
        mut self,
        series: &Series,
        max: u64,
        reading: &mut Reading<'_>,
    ) -> Result<u64, PageFault> {
        let mut count = 0;
        loop {
            let shortcut = &mut |summary: &Summary| {
                let is_below = count + summary.count < max;
                count += if is_below { summary.count } else { 0 };
                is_below
            };
            let decoded = self.peek_or_skip(series, &Filter::default(), reading, shortcut)?.len();
            count += decoded as u64;
            if decoded == 0 || count >= max {
                return Ok(count.min(max));
            }
            self.take(decoded);
        }
    }

    /// Shortens `left`, and decodes at most one block.
    fn advance(
        &mut self,
        series: &Series,
        filter: &Filter,
        reading: &mut Reading<'_>,
        shortcut: &mut Shortcut<'_>,
    ) -> Result<(), PageFault> {
        self.decoded.clear();
        self.taken = 0;
        self.left = filter.narrow(self.left);
        let Some(next) = self.next_piece(series) else {
            self.left = Span::EMPTY;
            return Ok(());
        };
        reading.spend(8)?;
        let decoded = match next {
            Piece::Sample(sample) => {
                self.decoded.push(sample);
                Span::at(sample.time_ms)
            }
            Piece::Growing(block) => self.read_block(block, filter, shortcut)?,
            Piece::Part(part) if self.skips(&part.summary, filter, shortcut) => part.summary.span(),
            Piece::Part(part) => {
                let outcome = self.read_part(series, part, filter, reading.pages, shortcut);
                self.read_ahead(series, part, &outcome, reading.pages);
                outcome?
            }
        };
        if let Err(fault) = reading.spend(self.decoded.len()) {
            self.decoded.clear();
            return Err(fault);
        }
        watchdog::progress();
        let left = self.left;
        if !left.covers(decoded) || !filter.is_none() {
            self.decoded.retain(|sample| left.contains(sample.time_ms) && filter.accepts(sample));
        }
        if self.order == Order::Descending {
            self.decoded.reverse();
        }
        self.left = left.within(decoded.beyond(self.order));
        Ok(())
    }

    /// The first piece of the series, in the cursor's order, that overlaps `left`.
    fn next_piece<'s>(&self, series: &'s Series) -> Option<Piece<'s>> {
        let samples = &series.samples;
        let part = match self.order {
            Order::Ascending => {
                let mut parts = samples.parts.from_floor(self.left.from_ms);
                parts.find(|part| part.summary.last_ms >= self.left.from_ms)
            }
            Order::Descending => samples.parts.floor(self.left.to_ms),
        };
        let pieces = [
            part.map(Piece::Part),
            samples.growing_block().map(Piece::Growing),
            samples.newest.map(Piece::Sample),
            self.extra.map(Piece::Sample),
        ];
        let overlaps = |piece: &Piece<'_>| !piece.span().within(self.left).is_empty();
        let mut pieces = pieces.into_iter().flatten().filter(overlaps);
        if self.order == Order::Ascending { pieces.next() } else { pieces.next_back() }
    }

    fn skips(&self, summary: &Summary, filter: &Filter, shortcut: &mut Shortcut<'_>) -> bool {
        !filter.may_accept(summary)
            || filter.is_none() && self.left.covers(summary.span()) && shortcut(summary)
    }

    /// Reads the part's next block, and returns the span that this has dealt with.
    fn read_part(
        &mut self,
        series: &Series,
        part: &Part,
        filter: &Filter,
        pages: &mut dyn PageSource,
        shortcut: &mut Shortcut<'_>,
    ) -> Result<Span, PageFault> {
        let blocks = part.open(series.samples.family, pages)?;
        let at = match self.order {
            Order::Ascending => blocks.count_while(|it| it.last_ms < self.left.from_ms)?,
            Order::Descending => {
                blocks.count_while(|it| it.first_ms <= self.left.to_ms)?.wrapping_sub(1)
            }
        };
        if at >= blocks.count() {
            return Err(part.summary.fault(PageError::Damaged));
        }
        self.read_block(blocks.get(at)?, filter, shortcut)
    }

    fn read_block(
        &mut self,
        block: Block<'_>,
        filter: &Filter,
        shortcut: &mut Shortcut<'_>,
    ) -> Result<Span, PageFault> {
        if !self.skips(&block.summary, filter, shortcut) && block.decode(&mut self.decoded).is_err()
        {
            self.decoded.clear();
            return Err(block.summary.fault(PageError::Damaged));
        }
        Ok(block.summary.span())
    }

    /// Requests the following pages of the span, if this one is cold or the second to be read.
    fn read_ahead(
        &mut self,
        series: &Series,
        part: &Part,
        outcome: &Result<Span, PageFault>,
        pages: &mut dyn PageSource,
    ) {
        let Some(number) = part.page_number() else { return };
        let previous = self.announced_after.replace(number);
        let is_cold = outcome.as_ref().is_err_and(|fault| fault.error == PageError::Cold);
        if !is_cold && previous.is_none_or(|previous| previous == number) {
            return;
        }
        let parts = &series.samples.parts;
        let following: &mut dyn Iterator<Item = &Part> = match self.order {
            Order::Ascending => &mut parts.from(part.summary.first_ms),
            Order::Descending => &mut parts.back_from(part.summary.first_ms),
        };
        let wanted = following.skip(1).take(PARTS_AHEAD);
        let wanted = wanted.take_while(|part| !part.summary.span().within(self.left).is_empty());
        let mut missing = self.max_samples;
        let wanted = wanted.take_while(|part| {
            let is_needed = missing > 0;
            missing = missing.saturating_sub(part.summary.count);
            is_needed
        });
        let id = |number| PageId { family: series.samples.family, number };
        pages.read_ahead(&mut wanted.filter_map(Part::page_number).map(id));
    }
}

/// Consecutive samples, wherever a series keeps them.
enum Piece<'s> {
    Part(&'s Part),
    Growing(Block<'s>),
    Sample(Sample),
}

impl Piece<'_> {
    fn span(&self) -> Span {
        match self {
            Piece::Part(part) => part.summary.span(),
            Piece::Growing(block) => block.summary.span(),
            Piece::Sample(sample) => Span::at(sample.time_ms),
        }
    }
}

impl Series {
    /// The first sample of a span in this order.
    ///
    /// # Errors
    /// As for [`Cursor::peek`].
    pub fn first_in(
        &self,
        span: Span,
        order: Order,
        reading: &mut Reading<'_>,
    ) -> Result<Option<Sample>, PageFault> {
        let mut cursor = Cursor::new(self, span, order).for_at_most(1);
        Ok(cursor.peek(self, &Filter::default(), reading)?.first().copied())
    }

    /// The time of the oldest sample. That needs a page only if some of its samples have expired.
    ///
    /// # Errors
    /// As for [`Cursor::peek`].
    pub fn oldest_time_ms(&self, reading: &mut Reading<'_>) -> Result<Option<u64>, PageFault> {
        match self.chunks().next() {
            Some((first, _)) if first.first_ms >= self.retained().from_ms => {
                Ok(Some(first.first_ms))
            }
            _ => Ok(self.first_in(Span::ALL, Order::Ascending, reading)?.map(|it| it.time_ms)),
        }
    }

    /// The number of samples in a span, or `max` if that is less.
    ///
    /// # Errors
    /// As for [`Cursor::peek`].
    pub fn count_up_to(
        &self,
        span: Span,
        max: u64,
        reading: &mut Reading<'_>,
    ) -> Result<u64, PageFault> {
        Cursor::new(self, span, Order::Ascending).count_rest(self, max, reading)
    }

    /// The number of all samples, for which at most one page is read.
    ///
    /// # Errors
    /// As for [`Cursor::peek`].
    pub fn count(&self, reading: &mut Reading<'_>) -> Result<u64, PageFault> {
        let Some((first, _)) = self.chunks().next() else { return Ok(0) };
        // Only the first chunk can have expired samples.
        Ok(self.stored_count() - first.count + self.count_up_to(first.span(), u64::MAX, reading)?)
    }

    /// Whether a sample is NaN, for which at most one page is read.
    ///
    /// # Errors
    /// As for [`Cursor::peek`].
    pub fn has_nan(&self, reading: &mut Reading<'_>) -> Result<bool, PageFault> {
        let mut chunks = self.chunks().map(|(summary, _)| summary);
        let mut totals = Accumulator::default();
        if let Some(first) = chunks.next().filter(|first| first.nans > 0) {
            let mut cursor = Cursor::new(self, first.span(), Order::Ascending);
            cursor.add_to(&mut totals, first.span(), true, (self, &Filter::default()), reading)?;
        }
        Ok(totals.nans > 0 || chunks.any(|summary| summary.nans > 0))
    }

    /// The number of all samples, including expired ones.
    pub fn stored_count(&self) -> u64 {
        let growing = self.samples.growing.as_ref().map_or(0, |growing| growing.summary.count);
        self.samples.totals.samples + growing + u64::from(self.newest().is_some())
    }
}
