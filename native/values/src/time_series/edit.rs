//! Turns a command's intention into a delta. An editor makes each step in a snapshot too, so that
//! later steps see the earlier ones.

use ferric_engine::{Malformed, Object, PageError};

use super::aggregate::{Accumulator, Aggregator};
use super::block::MAX_SAMPLES;
use super::cursor::{Cursor, Filter, Reading};
use super::delta::{Relation, Step, replacement};
use super::part::Part;
use super::rule::{Bucket, Downsampling, Name};
use super::settings::{DuplicatePolicy, Labels, Settings};
use super::{Order, Sample, Series, Span};
use crate::page::PageFault;
use crate::wire::Reader;

/// Changing a block takes about as long as decoding this many samples.
const BLOCK_CHANGE_WORK: usize = 8 * MAX_SAMPLES;

/// What has become of a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Addition {
    /// The series has it, or has combined it with the one of its time.
    Stored,
    /// It is too close to the newest sample, which has this time.
    Ignored(u64),
    /// It is older than the retention.
    Expired,
    /// The duplicate policy has refused it.
    Duplicate,
}

/// A change that a rule makes in its destination.
#[derive(Clone, Copy, Debug)]
pub enum Derived {
    /// The result of a bucket that has just been closed.
    Closed(Sample),
    /// The new result of an older bucket.
    Corrected(Sample),
    /// The buckets that begin at these times have no result any more.
    Removed(Span),
}

/// A series, and the delta that has led to it.
#[derive(Clone)]
pub struct Editor {
    series: Series,
    delta: Vec<u8>,
    derived: Vec<(Name, Derived)>,
    /// By the rule's index: the time of a late sample whose bucket has yet to be computed again.
    uncorrected: Vec<Option<u64>>,
    has_redefined: bool,
}

impl From<Malformed> for PageFault {
    fn from(_: Malformed) -> PageFault {
        PageFault::new(PageError::Damaged, || "some samples".into())
    }
}

impl Series {
    /// Whether all that adding this sample does is a [`Step::Put`] of a new one.
    #[inline]
    pub fn simply_appends(&self, sample: Sample, policy: Option<DuplicatePolicy>) -> bool {
        self.precedes(sample.time_ms)
            && !self.ignores(sample, policy)
            && !self.rules.iter().any(|rule| rule.is_closed_by(sample))
    }

    #[inline]
    fn ignores(&self, sample: Sample, policy: Option<DuplicatePolicy>) -> bool {
        let settings = &self.settings;
        let is_close = |newest: Sample| {
            let interval_ms = sample.time_ms.checked_sub(newest.time_ms);
            interval_ms.is_some_and(|it| it <= settings.ignored_interval_ms)
                && (sample.value - newest.value).abs() <= settings.ignored_difference
        };
        policy.or(settings.duplicate_policy) == Some(DuplicatePolicy::Last)
            && self.source.is_none()
            && self.newest().is_some_and(is_close)
    }

    /// Whether deleting from this time on would need expired samples to correct a rule's results.
    pub fn cannot_correct_rules_from(&self, from_ms: u64) -> bool {
        let mut buckets = self.rules.iter().map(|rule| rule.downsampling.buckets.of(from_ms));
        buckets.any(|bucket| bucket.from_ms < self.retained().from_ms)
    }
}

impl Editor {
    /// Begins with a snapshot.
    pub fn new(series: Series) -> Editor {
        let (delta, derived, uncorrected) = Default::default();
        Editor { series, delta, derived, uncorrected, has_redefined: false }
    }

    /// The series with the changes so far.
    pub fn series(&self) -> &Series {
        &self.series
    }

    /// Whether the series may have other labels or further destinations now.
    pub fn has_redefined(&self) -> bool {
        self.has_redefined
    }

    /// The changes so far.
    pub fn into_delta(self) -> Vec<u8> {
        self.delta
    }

    /// The changes for the rules' destinations since the last call, in their order.
    pub fn take_derived(&mut self) -> Vec<(Name, Derived)> {
        std::mem::take(&mut self.derived)
    }

    /// Makes a step that changes no sample.
    ///
    /// # Errors
    /// The step does not fit the series.
    pub fn take_step(&mut self, step: Step<'_>) -> Result<(), Malformed> {
        self.has_redefined |=
            matches!(step, Step::Define(..) | Step::AddRule(..) | Step::RedirectRule(..));
        step.put(&mut self.delta);
        self.series.take_step(step)
    }

    /// Adds a sample under the series's rules. `policy` replaces its duplicate policy. Late samples
    /// of one bucket share a correction, so the last call needs [`Editor::settle`] after it.
    ///
    /// # Errors
    /// A page cannot be read, or the work has reached its limit. The editor is then of no use.
    pub fn add(
        &mut self,
        sample: Sample,
        policy: Option<DuplicatePolicy>,
        reading: &mut Reading<'_>,
    ) -> Result<Addition, PageFault> {
        let series = &self.series;
        reading.spend(8 * (1 + series.rules.len()))?;
        if let Some(newest) = series.newest().filter(|_| series.ignores(sample, policy)) {
            return Ok(Addition::Ignored(newest.time_ms));
        }
        if series.precedes(sample.time_ms) {
            self.settle(reading)?;
            for rule in &self.series.rules {
                let result = rule.result_before(sample).map(Derived::Closed);
                self.derived.extend(result.map(|it| (rule.destination.clone(), it)));
            }
            // On a replica, later results of the same write may have made the sample expire.
            let is_derived = self.series.source.is_some();
            let relation = if is_derived { Relation::Unknown } else { Relation::New };
            self.take_step(Step::Put(sample, relation))?;
            return Ok(Addition::Stored);
        }
        let policy = policy.or(series.settings.duplicate_policy).unwrap_or(DuplicatePolicy::Block);
        self.settle_all_but(Some(sample.time_ms), reading)?;
        let addition = self.put(sample, policy, reading)?;
        for at in 0..self.series.rules.len() {
            if addition == Addition::Stored && !self.has_replaced(at, sample.time_ms, reading)? {
                self.uncorrected.resize(self.series.rules.len(), None);
                self.uncorrected[at] = Some(sample.time_ms);
            }
        }
        Ok(addition)
    }

    /// Whether a rule has taken the new value of this time, and needs no correction. One would also
    /// add the samples from before the rule, and leave out the expired ones.
    fn has_replaced(
        &self,
        at: usize,
        time_ms: u64,
        reading: &mut Reading<'_>,
    ) -> Result<bool, PageFault> {
        let is_replaced = |open: &&Bucket| open.newest.is_some_and(|it| it.time_ms == time_ms);
        let Some(open) = self.series.rules[at].open.as_ref().filter(is_replaced) else {
            return Ok(false);
        };
        let count = self.series.count_up_to(open.span, u64::MAX, reading)?;
        Ok(count == open.earlier.count + open.earlier.nans + 1)
    }

    /// Whether [`Editor::settle`] may have work.
    pub fn has_late_samples(&self) -> bool {
        !self.uncorrected.is_empty()
    }

    /// Corrects the rules for the late samples so far.
    ///
    /// # Errors
    /// As for [`Editor::add`].
    pub fn settle(&mut self, reading: &mut Reading<'_>) -> Result<(), PageFault> {
        self.settle_all_but(None, reading)?;
        self.uncorrected.clear();
        Ok(())
    }

    /// Leaves out the buckets of `next_ms`, which are about to change again.
    fn settle_all_but(
        &mut self,
        next_ms: Option<u64>,
        reading: &mut Reading<'_>,
    ) -> Result<(), PageFault> {
        for at in 0..self.uncorrected.len() {
            let buckets = self.series.rules[at].downsampling.buckets;
            let is_due = |late: &mut u64| next_ms.is_none_or(|it| !buckets.of(*late).contains(it));
            if let Some(time_ms) = self.uncorrected[at].take_if(is_due) {
                self.correct(at, time_ms, reading)?;
            }
        }
        Ok(())
    }

    /// Makes the change of the rule that derives this series.
    ///
    /// # Errors
    /// As for [`Editor::add`].
    pub fn derive(&mut self, change: Derived, reading: &mut Reading<'_>) -> Result<(), PageFault> {
        match change {
            Derived::Closed(sample) | Derived::Corrected(sample) => {
                self.put(sample, DuplicatePolicy::Last, reading).map(drop)
            }
            Derived::Removed(span) => self.remove(span, reading).map(drop),
        }
    }

    /// Deletes the samples of a span, corrects the rules, and returns the number of samples.
    ///
    /// # Errors
    /// As for [`Editor::add`].
    pub fn delete(&mut self, span: Span, reading: &mut Reading<'_>) -> Result<u64, PageFault> {
        let Some(newest) = self.series.newest() else { return Ok(0) };
        let span = Span { to_ms: span.to_ms.min(newest.time_ms), ..span };
        if span.is_empty() {
            return Ok(0);
        }
        let retained = self.series.retained();
        let count = self.remove(span, reading)?;
        for at in 0..self.series.rules.len() {
            let rule = &self.series.rules[at];
            let buckets = rule.downsampling.buckets;
            let first = buckets.of(span.from_ms);
            let last = buckets.of(span.to_ms);
            let open = self.series.newest().map(|it| buckets.of(it.time_ms));
            let was_open = buckets.of(newest.time_ms);
            // An older bucket may be the open one again. If it has lost samples to the retention,
            // it stays closed, because only its result still counts them.
            let open = open.filter(|open| open.from_ms >= retained.from_ms);
            let reopened = open.filter(|open| open.from_ms < first.from_ms);
            let closed = was_open.beyond(Order::Descending);
            let deleted = Span { from_ms: first.from_ms, to_ms: last.from_ms }.within(closed);
            for removed in reopened.map(|it| Span::at(it.from_ms)).into_iter().chain([deleted]) {
                if !removed.is_empty() {
                    self.derived.push((rule.destination.clone(), Derived::Removed(removed)));
                }
            }
            let Some(open) = open else {
                self.take_step(Step::SetBucket(at, None))?;
                continue;
            };
            let first_ms = first.from_ms.min(open.from_ms);
            let last_ms = last.from_ms.min(open.from_ms);
            self.correct(at, first_ms, reading)?;
            if last_ms != first_ms {
                self.correct(at, last_ms, reading)?;
            }
        }
        Ok(count)
    }

    /// Replaces the settings and labels.
    ///
    /// # Errors
    /// As for [`Editor::add`].
    pub fn define(
        &mut self,
        settings: Settings,
        labels: Labels,
        reading: &mut Reading<'_>,
    ) -> Result<(), PageFault> {
        if settings.retention_ms != self.series.settings.retention_ms {
            self.purge(reading)?;
        }
        Ok(self.take_step(Step::Define(settings, labels))?)
    }

    /// Makes the changes of a delta for a copy of the series, which may have other pages.
    ///
    /// # Errors
    /// As for [`Editor::add`], or the delta is malformed.
    pub fn repeat(&mut self, delta: &[u8], reading: &mut Reading<'_>) -> Result<(), PageFault> {
        let mut input = Reader::new(delta);
        while !input.is_empty() {
            match Step::read(&mut input)? {
                Step::Replace { .. } | Step::Purge(_) => {}
                Step::Delete(span) => _ = self.remove(span, reading)?,
                Step::Define(settings, labels) => self.define(settings, labels, reading)?,
                Step::Put(sample, relation) => {
                    self.bring_back(sample.time_ms, reading)?;
                    self.take_step(Step::Put(sample, relation))?;
                }
                other => self.take_step(other)?,
            }
        }
        Ok(())
    }

    /// Adds or combines a sample, without a look at the rules.
    fn put(
        &mut self,
        Sample { time_ms, value }: Sample,
        policy: DuplicatePolicy,
        reading: &mut Reading<'_>,
    ) -> Result<Addition, PageFault> {
        if !self.series.retained().contains(time_ms) {
            return Ok(Addition::Expired);
        }
        let old = self.series.first_in(Span::at(time_ms), Order::Ascending, reading)?;
        let resolved = old.map_or(Some(value), |old| policy.resolve(old.value, value));
        let Some(value) = resolved else { return Ok(Addition::Duplicate) };
        let relation = match old.map(|old| old.value) {
            // The rules compute its bucket again, which those of a replica have to do too.
            Some(old) if old.to_bits() == value.to_bits() && self.series.rules.is_empty() => {
                return Ok(Addition::Stored);
            }
            _ if self.series.source.is_some() => Relation::Unknown,
            None => Relation::New,
            Some(old) if value > old || old.to_bits() == value.to_bits() => Relation::Higher,
            Some(old) if value < old => Relation::Lower,
            Some(_) => Relation::Unknown,
        };
        if self.series.newest().is_some_and(|newest| time_ms < newest.time_ms) {
            reading.spend(BLOCK_CHANGE_WORK)?;
            self.bring_back(time_ms, reading)?;
        }
        self.take_step(Step::Put(Sample { time_ms, value }, relation))?;
        Ok(Addition::Stored)
    }

    /// Deletes the samples of a span without a look at the rules, and returns their number.
    fn remove(&mut self, span: Span, reading: &mut Reading<'_>) -> Result<u64, PageFault> {
        let count = self.series.count_up_to(span, u64::MAX, reading)?;
        if count == 0 {
            return Ok(0);
        }
        reading.spend(2 * BLOCK_CHANGE_WORK)?;
        let has_newest = self.series.newest().is_some_and(|it| span.contains(it.time_ms));
        if has_newest {
            // The retention will count from an earlier time.
            self.purge(reading)?;
        }
        self.cut_at(span, reading)?;
        let before = span.from_ms.checked_sub(1).and_then(|it| self.series.samples.parts.floor(it));
        let growing = self.series.samples.growing_block();
        let is_growing = growing.is_some_and(|block| block.summary.first_ms < span.from_ms);
        if let Some(part) = before.filter(|_| has_newest && !is_growing) {
            self.bring_back(part.summary.last_ms, reading)?;
        }
        self.take_step(Step::Delete(span))?;
        Ok(count)
    }

    /// Removes the expired samples that the first part still has. A copy of the series may have
    /// some although this one has none, so the step is always made.
    pub(super) fn purge(&mut self, reading: &mut Reading<'_>) -> Result<(), PageFault> {
        let expired = self.series.retained().beyond(Order::Descending);
        if !expired.is_empty() {
            self.cut_at(expired, reading)?;
            self.take_step(Step::Purge(expired))?;
        }
        Ok(())
    }

    /// Makes sure that no slice has samples both inside and outside the span.
    fn cut_at(&mut self, span: Span, reading: &mut Reading<'_>) -> Result<(), PageFault> {
        for time_ms in [span.from_ms, span.to_ms] {
            let part = self.series.samples.part_at(time_ms);
            if part.is_some_and(|part| !span.covers(part.summary.span())) {
                self.bring_back(time_ms, reading)?;
            }
        }
        Ok(())
    }

    /// If a slice encloses this time, divides it there. A block that encloses the time moves into
    /// the root.
    fn bring_back(&mut self, time_ms: u64, reading: &mut Reading<'_>) -> Result<(), PageFault> {
        let samples = &self.series.samples;
        let Some(part) = samples.part_at(time_ms).filter(|part| part.block().is_none()) else {
            return Ok(());
        };
        let blocks = part.open(samples.family, reading.pages)?;
        let all = blocks.all()?;
        let start = all.partition_point(|block| block.summary.last_ms < time_ms);
        let end = all.partition_point(|block| block.summary.first_ms <= time_ms);
        let resident = all[start..end].iter().map(|block| block.to_part());
        let parts = blocks.slice(&all, 0..start).into_iter().chain(resident);
        let parts: Vec<Part> = parts.chain(blocks.slice(&all, end..all.len())).collect();
        let delta = replacement(part.summary.span(), samples.family, &parts);
        self.delta.extend_from_slice(&delta);
        Ok(self.series.apply(&delta)?)
    }

    /// Computes the bucket of a time again for the rule at an index.
    fn correct(
        &mut self,
        at: usize,
        time_ms: u64,
        reading: &mut Reading<'_>,
    ) -> Result<(), PageFault> {
        let series = &self.series;
        let rule = &series.rules[at];
        let Downsampling { aggregator, buckets } = rule.downsampling;
        let span = buckets.of(time_ms);
        let filter = &Filter::default();
        let mut neighbor = |order| match aggregator {
            Aggregator::Twa => {
                Cursor::new(series, span.beyond(order), order).first_number(series, filter, reading)
            }
            _ => Ok(None),
        };
        let mut totals = Accumulator::entering(span.from_ms, neighbor(Order::Descending)?);
        let next = neighbor(Order::Ascending)?;
        let newest = series.newest().filter(|newest| span.contains(newest.time_ms));
        let before =
            newest.map_or(span, |it| span.within(Span::at(it.time_ms).beyond(Order::Descending)));
        if !before.is_empty() {
            let mut cursor = Cursor::new(series, before, Order::Ascending);
            let uses_summaries = aggregator.needs_only_summaries();
            cursor.add_to(&mut totals, before, uses_summaries, (series, filter), reading)?;
        }
        let bucket = Bucket { span, earlier: totals, newest };
        if newest.is_some() {
            return Ok(self.take_step(Step::SetBucket(at, Some(bucket)))?);
        }
        let result = rule.downsampling.result(&bucket, next);
        let change = result.map_or(Derived::Removed(Span::at(span.from_ms)), Derived::Corrected);
        self.derived.push((rule.destination.clone(), change));
        Ok(())
    }
}
