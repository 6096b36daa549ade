//! A cursor over several indexes with different keys.
//!
//! Each index has a cursor of its own, which yields [pages](super::Run::take_page): partial groups,
//! or rows in the order of the first sort. This holds one page of each, and runs the steps.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use super::part::{MAX_PAGE_BYTES, Page, restore};
use super::{Reply, hits};
use crate::aggregate::{Delivery, Pipeline, Route, Step, compare_rows};
use crate::context::{Context, MemoryUse, WorkMeter};
use crate::error::{Error, Result, invalid};
use crate::rank::Hit;
use crate::request::{Plan, Request};
use crate::row::Row;

/// The fewest rows of a page if they are grouped, because one reply may then need all of them.
const MIN_GROUPED_PAGE_ROWS: usize = 4096;

/// The cursor of one index.
struct Source {
    rows: VecDeque<(Hit, Row)>,
    next_page: u64,
    total: usize,
    has_more: bool,
}

/// The execution of an aggregation whose rows come from several cursors.
pub struct MergedRun {
    request: Request,
    sources: Vec<Source>,
    /// The position of the step by which the sources have sorted and limited their rows.
    selecting: Option<usize>,
    /// The steps before that one, and all others.
    before: Pipeline,
    after: Pipeline,
    /// The number of rows that have been taken from the sources.
    taken: usize,
    /// At most one key for each source.
    skipped: Vec<Arc<[u8]>>,
    is_finished: bool,
    memory: MemoryUse,
}

impl MergedRun {
    /// Begins to merge this many results of [`Index::query_pages`](crate::Index::query_pages).
    pub fn new(request: &Request, sources: usize) -> MergedRun {
        let steps = request.plan.steps();
        let selection = Route::selection(steps, Delivery::Pages);
        let selecting =
            selection.filter(|_| request.plan.query.nearest.is_none()).map(|it| it.last_step());
        let before = Route::whole(&steps[..selecting.unwrap_or(0)]);
        let after = Route::starting_at(steps, selecting.map_or(0, |at| at + 1));
        let source = |_| Source { rows: VecDeque::new(), next_page: 0, total: 0, has_more: true };
        MergedRun {
            request: request.clone(),
            sources: (0..sources).map(source).collect(),
            selecting,
            before: Pipeline::new(steps, before, true),
            after: Pipeline::new(steps, after, true),
            taken: 0,
            skipped: Vec::new(),
            is_finished: false,
            memory: MemoryUse::default(),
        }
    }

    /// Its request.
    pub fn request(&self) -> &Request {
        &self.request
    }

    /// The rows to ask a source for, if a reply has `reply_rows`.
    pub fn page_rows(&self, reply_rows: usize) -> usize {
        let is_grouped =
            self.request.plan.steps().iter().any(|it| matches!(it, Step::Group { .. }));
        if is_grouped { reply_rows.max(MIN_GROUPED_PAGE_ROWS) } else { reply_rows }
    }

    /// Whether the cursor of a source has more pages.
    pub fn is_open(&self, source: usize) -> bool {
        self.sources[source].has_more
    }

    /// Estimated heap memory in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.memory.bytes
    }

    /// The part of [`MergedRun::memory_bytes`] that the sources' current pages take.
    pub fn page_bytes(&self) -> usize {
        self.sources.iter().flat_map(|it| &it.rows).map(|(_, row)| row.memory_bytes()).sum()
    }

    /// Takes the next page of a source.
    ///
    /// # Errors
    /// The page is corrupt, not the next one or for another definition, or a step fails. The run
    /// cannot continue after any error.
    pub fn add_page(&mut self, source: usize, page: &[u8], context: &Context<'_>) -> Result<()> {
        let (plan, meter) = (&*self.request.plan, WorkMeter::resume(context, self.memory));
        let (page, source) = (Page::decode(page, &plan.definition)?, &mut self.sources[source]);
        if page.number != source.next_page {
            return Err(invalid!("ERR rows of the cursor were lost in transit; repeat the query"));
        }
        (source.next_page, source.total) = (page.number + 1, page.total);
        source.has_more = page.has_more;
        self.skipped.extend(page.skipped);
        for (hit, mut row) in page.rows {
            restore(plan, &mut row)?;
            self.before.push(plan.steps(), 0, &mut row, &meter)?;
            source.rows.extend(self.before.take_rows(1).pop().map(|row| (hit, row)));
        }
        page.groups.iter().try_for_each(|it| self.after.push_group(plan.steps(), it, &meter))?;
        if plan.query.nearest.is_some() && !self.sources.iter().any(|it| it.has_more) {
            choose_neighbors(plan, &mut self.sources, &meter);
        }
        self.memory = meter.memory();
        Ok(())
    }

    /// Continues until it has `rows` for a reply. Returns the source whose next page it needs first.
    ///
    /// # Errors
    /// A step fails.
    pub fn advance(&mut self, rows: usize, context: &Context<'_>) -> Result<Option<usize>> {
        let (plan, meter) = (self.request.plan.clone(), WorkMeter::resume(context, self.memory));
        let needed = self.merge(&plan, rows, &meter)?;
        self.memory = meter.memory();
        Ok(needed)
    }

    fn merge(&mut self, plan: &Plan, rows: usize, meter: &WorkMeter<'_>) -> Result<Option<usize>> {
        let (kept, needs_all) = (self.kept(plan), plan.query.nearest.is_some());
        while !self.is_finished && self.skipped.is_empty() {
            let is_needed = |it: &Source| it.has_more && (needs_all || it.rows.is_empty());
            let needed = self.sources.iter().position(is_needed);
            let next = self.first_source(plan).filter(|_| self.taken < kept.end);
            if needed.or(next).is_none() {
                self.after.finish(plan.steps(), meter)?;
                self.is_finished = true;
            } else if self.has_reply(rows, meter) {
                break;
            } else if needed.is_some() {
                return Ok(needed);
            } else if let Some((_, mut row)) = next.and_then(|at| self.sources[at].rows.pop_front())
            {
                meter.spend(self.sources.len())?;
                meter.free(row.memory_bytes());
                if kept.contains(&self.taken) {
                    self.after.push(plan.steps(), self.taken, &mut row, meter)?;
                }
                self.taken += 1;
            }
        }
        Ok(None)
    }

    /// Whether the next reply is complete, or another page might not fit beside it.
    fn has_reply(&self, rows: usize, meter: &WorkMeter<'_>) -> bool {
        let count = self.after.row_count();
        count >= rows
            || count > 0 && meter.check_room(2 * MAX_PAGE_BYTES) == Err(Error::OutOfMemory)
    }

    /// The positions in the merged order that are passed on.
    fn kept(&self, plan: &Plan) -> Range<usize> {
        match self.selecting.map(|at| &plan.steps()[at]) {
            Some(Step::Arrange { offset, count, .. }) => *offset..offset.saturating_add(*count),
            _ => 0..usize::MAX,
        }
    }

    /// The source whose next row comes first.
    fn first_source(&self, plan: &Plan) -> Option<usize> {
        let keys = match self.selecting.map(|at| &plan.steps()[at]) {
            Some(Step::Arrange { keys, .. }) => &keys[..],
            _ => &[],
        };
        let compare = |a: &(Hit, Row), b: &(Hit, Row)| -> Ordering {
            compare_rows(keys, &a.1, &b.1, a.0.compare(&b.0, plan.order(), plan))
        };
        let heads = self.sources.iter().enumerate();
        let heads = heads.filter_map(|(at, source)| Some((at, source.rows.front()?)));
        heads.min_by(|a, b| compare(a.1, b.1)).map(|(at, _)| at)
    }

    /// Takes up to `rows` of the rows so far.
    pub fn take_reply(&mut self, rows: usize) -> Reply {
        let rows = self.after.take_rows(rows);
        self.memory.free(rows.iter().map(Row::memory_bytes).sum());
        let matches = || self.sources.iter().map(|it| it.total).fold(0, usize::saturating_add);
        let total = self.after.total().unwrap_or_else(matches);
        Reply::new(self.request.clone(), total, Vec::new(), rows)
    }

    /// See [`Run::take_skipped`](super::Run::take_skipped).
    pub fn take_skipped(&mut self) -> Option<Arc<[u8]>> {
        self.skipped.pop()
    }

    /// Whether rows may follow those that have been taken.
    pub fn has_more(&self) -> bool {
        !self.is_finished || self.after.row_count() > 0 || !self.skipped.is_empty()
    }
}

/// Leaves the nearest of all sources' neighbors in the first source.
fn choose_neighbors(plan: &Plan, sources: &mut [Source], meter: &WorkMeter<'_>) {
    let bytes = |all: &[(Hit, Row)]| all.iter().map(|(_, row)| row.memory_bytes()).sum::<usize>();
    let mut all: Vec<_> = sources.iter_mut().flat_map(|it| std::mem::take(&mut it.rows)).collect();
    let (before, mut total) = (bytes(&all), 0);
    hits::merge(plan, &mut all, &mut total);
    meter.free(before - bytes(&all));
    sources.iter_mut().for_each(|source| source.total = 0);
    (sources[0].rows, sources[0].total) = (all.into(), total);
}
