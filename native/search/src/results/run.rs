//! A request on its way from the matches to the reply.
//!
//! A run holds the numbers of the matching documents and a position among them. It makes a row of
//! each, from the index if that has the values and otherwise from the document, and passes it on.
//! The index may change between two batches. A document that has changed is then tested against the
//! query again, and one that was added is not seen.
//!
//! An aggregation that sorts or limits its documents first makes a *selection*: a pass that reads
//! only what decides the order, and yields a shorter list of matches.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use super::hits::LoadedHits;
use super::part::{MAX_PAGE_BYTES, Page};
use super::pass::Pass;
use super::{Reply, part};
use crate::aggregate::{Delivery, Pipeline, Route};
use crate::context::{Context, MemoryUse, WorkMeter};
use crate::document::Source;
use crate::error::{Error, Result, invalid};
use crate::execute::{self, Matches};
use crate::index::{Index, Stamp};
use crate::rank::{Hit, SortKey};
use crate::request::{Output, Plan, Request};
use crate::row::Row;

/// Matches that are taken from the index at a time if their documents are needed.
const BATCH_MATCHES: usize = 1024;

/// Up to this many matches, a part holds rows instead of groups. Release 0.2 reads only those.
const MAX_UNGROUPED_MATCHES: usize = 10_000;

/// What a [`Run`] needs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// A call of [`Run::resume`].
    Index,
    /// The documents of [`Run::next_keys`].
    Documents,
    /// Its reply can be taken.
    Nothing,
}

/// A match that has been taken from the index.
struct Queued {
    hit: Hit,
    /// Its position in the matches.
    place: usize,
    fingerprint: u128,
    /// Set if it only waits for the documents before it.
    row: Option<Row>,
}

/// Where rows go.
enum Sink {
    /// Of a search, or of a part without groups.
    Hits(LoadedHits),
    /// The rows of the next page, and their bytes.
    Page(Vec<(Hit, Row)>, usize),
    Selection(Pipeline),
    Steps(Pipeline),
}

/// The execution of a request.
pub struct Run {
    request: Request,
    delivery: Delivery,
    matches: Matches,
    /// The position of the next match to take from the index.
    next: usize,
    /// Its first entry has no row.
    queue: VecDeque<Queued>,
    pass: Pass,
    sink: Sink,
    /// The rows with which a cursor pauses.
    wanted_rows: usize,
    /// The number of pages that have been taken.
    pages: u64,
    /// See [`Run::take_skipped`].
    skipped: Option<Arc<[u8]>>,
    is_finished: bool,
    memory: MemoryUse,
}

impl Index {
    /// Finds the documents that match a request, and takes the first of them.
    ///
    /// # Errors
    /// The query was interrupted, exceeded a limit or was parsed for another definition, or an
    /// expression cannot be evaluated.
    pub fn query(&self, request: &Request, context: &Context<'_>) -> Result<Run> {
        Run::start(self, request, context, Delivery::Reply)
    }

    /// Like [`Index::query`], for a result that another node merges. It ends with
    /// [`Run::into_part`].
    ///
    /// # Errors
    /// As for [`Index::query`].
    pub fn query_part(&self, request: &Request, context: &Context<'_>) -> Result<Run> {
        Run::start(self, request, context, Delivery::Part)
    }

    /// Like [`Index::query_part`] for a cursor, whose pages a [`MergedRun`](super::MergedRun) takes.
    ///
    /// # Errors
    /// As for [`Index::query`].
    pub fn query_pages(&self, request: &Request, context: &Context<'_>) -> Result<Run> {
        Run::start(self, request, context, Delivery::Pages)
    }
}

impl Run {
    fn start(
        index: &Index,
        request: &Request,
        context: &Context<'_>,
        delivery: Delivery,
    ) -> Result<Run> {
        let (plan, meter) = (&*request.plan, WorkMeter::new(context));
        let mut matches = execute::find(index, plan, context, &meter)?;
        if let Output::Documents { offset, count, .. } = plan.output
            && plan.sort_loader().is_none()
            && delivery == Delivery::Reply
        {
            matches.keep(offset..offset + count);
        }
        meter.allocate(matches.memory_bytes())?;
        let (pass, sink) = first_pass(plan, &matches, delivery);
        let wanted_rows = match (delivery, request.cursor()) {
            (Delivery::Reply, Some(cursor)) => cursor.count,
            // Rows wait until a page is asked for. Groups are made at once, by all indexes together.
            (Delivery::Pages, _) => matches!(sink, Sink::Steps(_)).into(),
            _ => usize::MAX,
        };
        let mut run = Run {
            request: request.clone(),
            delivery,
            matches,
            next: 0,
            queue: VecDeque::new(),
            pass,
            sink,
            wanted_rows,
            pages: 0,
            skipped: None,
            is_finished: false,
            memory: MemoryUse::default(),
        };
        run.advance(plan, index, None, &meter)?;
        run.memory = meter.memory();
        Ok(run)
    }

    /// Its request.
    pub fn request(&self) -> &Request {
        &self.request
    }

    /// The form of its result.
    pub fn delivery(&self) -> Delivery {
        self.delivery
    }

    /// What it needs next.
    pub fn need(&self) -> Need {
        match &self.sink {
            _ if self.is_finished || self.skipped.is_some() => Need::Nothing,
            Sink::Page(rows, bytes)
                if rows.len() >= self.wanted_rows || *bytes >= MAX_PAGE_BYTES =>
            {
                Need::Nothing
            }
            _ if !self.queue.is_empty() => Need::Documents,
            Sink::Steps(steps) if steps.row_count() >= self.wanted_rows => Need::Nothing,
            _ => Need::Index,
        }
    }

    /// Whether a cursor has rows that it could return now.
    pub fn has_rows(&self) -> bool {
        self.sink.row_count() > 0
    }

    /// The number of matches that it goes through.
    pub fn match_count(&self) -> usize {
        self.matches.ids.len()
    }

    /// Estimated heap memory in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.memory.bytes
    }

    /// Takes the next matches from the index in which the query ran. That may have changed since.
    ///
    /// # Errors
    /// As for [`Index::query`]. The run cannot continue after any error.
    pub fn resume(&mut self, index: &Index, context: &Context<'_>) -> Result<()> {
        self.metered(context, |run, plan, meter| run.advance(plan, index, Some(context), meter))
    }

    /// The keys whose documents it needs, in order.
    pub fn next_keys(&self) -> impl Iterator<Item = &Arc<[u8]>> {
        self.queue.iter().filter(|queued| queued.row.is_none()).map(|queued| &queued.hit.key)
    }

    /// The hash fields that [`Run::load`] reads. `None` for all.
    pub fn hash_fields(&self) -> Option<Vec<&[u8]>> {
        self.pass.hash_fields(&self.request.plan)
    }

    /// Whether the next document has the indexed fields with which it matched.
    pub fn is_as_indexed(&self, source: Source<'_>) -> bool {
        self.queue.front().is_some_and(|queued| {
            let document = self.request.plan.definition.document(&queued.hit.key, source);
            document.is_some_and(|document| document.fingerprint == queued.fingerprint)
        })
    }

    /// Takes the next document, whose indexed fields must be those with which it matched.
    ///
    /// # Errors
    /// As for [`Run::resume`].
    pub fn load(&mut self, source: Source<'_>, context: &Context<'_>) -> Result<()> {
        self.metered(context, |run, plan, meter| {
            let queued = run.queue.pop_front().ok_or_else(no_document_needed)?;
            run.accept(plan, queued, source, meter)?;
            run.settle(plan, meter)
        })
    }

    /// Takes the next document, which has changed or is gone. It stays in the result if it still
    /// matches. `source` must have the indexed fields as well.
    ///
    /// # Errors
    /// As for [`Run::resume`].
    pub fn load_changed(
        &mut self,
        source: Option<Source<'_>>,
        context: &Context<'_>,
    ) -> Result<()> {
        self.metered(context, |run, plan, meter| {
            let queued = run.queue.pop_front().ok_or_else(no_document_needed)?;
            let mut alone = Index::new(plan.definition.clone());
            if let Some(document) =
                source.and_then(|it| plan.definition.document(&queued.hit.key, it))
            {
                alone.put(&queued.hit.key, document, Stamp::default());
            }
            let id = execute::matching(&alone, plan, &alone.table.indexed, context, meter)?.min();
            if let Some((id, source)) = id.zip(source) {
                let Hit { score, sequence, .. } = queued.hit;
                let hit = Hit { sequence, ..execute::hit(&alone, plan, id, score) };
                run.accept(plan, Queued { hit, ..queued }, source, meter)?;
            } else {
                run.matches.total = run.matches.total.saturating_sub(1);
            }
            run.settle(plan, meter)
        })
    }

    /// Whether it is a cursor, which can [skip](Run::skip) a document.
    pub fn can_skip(&self) -> bool {
        self.request.cursor().is_some() && self.delivery != Delivery::Part
    }

    /// Leaves out the next document, which is too large. The current reply ends before it.
    ///
    /// # Errors
    /// As for [`Run::resume`].
    pub fn skip(&mut self, context: &Context<'_>) -> Result<()> {
        self.metered(context, |run, plan, meter| {
            run.skipped = Some(run.queue.pop_front().ok_or_else(no_document_needed)?.hit.key);
            run.settle(plan, meter)
        })
    }

    /// The key of a document that has been left out. The caller must report it, and the cursor
    /// continues only then.
    pub fn take_skipped(&mut self) -> Option<Arc<[u8]>> {
        self.skipped.take()
    }

    /// Sets the number of rows of a cursor's next reply. Matches that wait for their documents
    /// are taken from the index again.
    pub fn want_rows(&mut self, count: usize) {
        self.wanted_rows = count;
        self.next = self.queue.front().map_or(self.next, |queued| queued.place);
        self.queue = VecDeque::new();
    }

    /// Whether rows may follow those that have been taken.
    pub fn has_more(&self) -> bool {
        let owes_page = self.delivery == Delivery::Pages && self.pages == 0;
        !self.is_finished || self.sink.row_count() > 0 || self.skipped.is_some() || owes_page
    }

    /// Takes the result once nothing is needed. A cursor can take the rows so far at any time.
    pub fn take_reply(&mut self) -> Reply {
        let (request, total) = (self.request.clone(), self.matches.total);
        match &mut self.sink {
            Sink::Hits(hits) => {
                let mut items = hits.take(&request.plan);
                if let (Output::Documents { offset, .. }, Some(_)) =
                    (&request.plan.output, request.plan.sort_loader())
                {
                    items.drain(..items.len().min(*offset));
                }
                let (hits, rows) = items.into_iter().unzip();
                Reply::new(request, total, hits, rows)
            }
            Sink::Page(..) | Sink::Selection(_) => {
                Reply::new(request, total, Vec::new(), Vec::new())
            }
            Sink::Steps(steps) => {
                let rows = steps.take_rows(self.wanted_rows);
                if request.cursor().is_some() {
                    self.memory.free(rows.iter().map(Row::memory_bytes).sum());
                }
                Reply::new(request, steps.total().unwrap_or(total), Vec::new(), rows)
            }
        }
    }

    /// Encodes the result of [`Index::query_part`] for [`Reply::from_parts`].
    ///
    /// # Errors
    /// The run is not that of a part, or still needs something.
    pub fn into_part(mut self) -> Result<Vec<u8>> {
        let (request, total) = (&self.request, self.matches.total);
        let is_complete = self.delivery == Delivery::Part && self.is_finished;
        match &mut self.sink {
            Sink::Hits(hits) if is_complete => {
                part::encode(request, total, &hits.take(&request.plan), None)
            }
            Sink::Steps(steps) if is_complete => {
                part::encode(request, total, &[], Some(&steps.take_rows(usize::MAX)))
            }
            _ => Err(invalid!("The part is not complete")),
        }
    }

    /// Encodes the rows or groups so far, for [`MergedRun::add_page`](super::MergedRun::add_page).
    ///
    /// # Errors
    /// A value cannot be encoded.
    pub fn take_page(&mut self) -> Result<Vec<u8>> {
        let (rows, groups) = match &mut self.sink {
            Sink::Page(rows, bytes) => {
                self.memory.free(std::mem::take(bytes));
                (std::mem::take(rows), Vec::new())
            }
            Sink::Steps(steps) => (Vec::new(), steps.take_rows(self.wanted_rows)),
            Sink::Hits(_) | Sink::Selection(_) => Default::default(),
        };
        self.memory.free(groups.iter().map(Row::memory_bytes).sum());
        let (number, total, skipped) = (self.pages, self.matches.total, self.skipped.take());
        self.pages += 1;
        let page = Page { number, total, has_more: self.has_more(), skipped, rows, groups };
        page.encode(&self.request.plan.definition)
    }

    fn metered(
        &mut self,
        context: &Context<'_>,
        work: impl FnOnce(&mut Run, &Plan, &WorkMeter<'_>) -> Result<()>,
    ) -> Result<()> {
        let (plan, meter) = (self.request.plan.clone(), WorkMeter::resume(context, self.memory));
        work(self, &plan, &meter)?;
        self.memory = meter.memory();
        Ok(())
    }

    /// Takes matches until documents or nothing more are needed. With `later`, the index may have
    /// changed since the query.
    fn advance(
        &mut self,
        plan: &Plan,
        index: &Index,
        later: Option<&Context<'_>>,
        meter: &WorkMeter<'_>,
    ) -> Result<()> {
        self.settle(plan, meter)?;
        while self.need() == Need::Index {
            let room = match self.sink.is_streaming() {
                true => self.wanted_rows - self.sink.row_count(),
                false => BATCH_MATCHES,
            };
            let places = self.next..self.match_count().min(self.next + room.min(BATCH_MATCHES));
            let ids = &self.matches.ids[places.clone()];
            let gone =
                later.map(|it| self.matches.gone(ids, index, plan, it, meter)).transpose()?;
            let mut row = Row::default();
            self.next = places.end;
            let counted = match gone {
                None => self.count_facets(plan, index, places.clone(), meter)?,
                Some(_) => 0,
            };
            for place in places.skip(counted) {
                let (id, score) = (self.matches.ids[place], self.matches.score(place, plan));
                meter.spend(1 + plan.query.vectors.len())?;
                if gone.as_ref().is_some_and(|gone| gone.contains(id)) {
                    self.matches.total = self.matches.total.saturating_sub(1);
                    continue;
                }
                let is_filled = self.pass.fill(plan, index, id, score, &mut row);
                let hit = || execute::hit(index, plan, id, score);
                if is_filled && self.queue.is_empty() {
                    self.sink.push(plan, place, hit, &mut row, meter)?;
                } else {
                    let row = is_filled.then(|| std::mem::take(&mut row));
                    let fingerprint = index.table.entry(id).fingerprint();
                    self.queue.push_back(Queued { hit: hit(), place, fingerprint, row });
                }
            }
            self.settle(plan, meter)?;
        }
        Ok(())
    }

    /// If the matches are only counted by a tag, does so without making rows, up to the first match
    /// that lacks the tag. Returns how many it has counted.
    fn count_facets(
        &mut self,
        plan: &Plan,
        index: &Index,
        places: Range<usize>,
        meter: &WorkMeter<'_>,
    ) -> Result<usize> {
        let Sink::Steps(steps) = &mut self.sink else { return Ok(0) };
        let column = steps.facet_column(plan.steps()).filter(|_| !self.pass.needs_documents);
        let loader = column.and_then(|at| plan.columns[at].origin.loader());
        let Some(terms) = loader.and_then(|loader| loader.terms(index)) else { return Ok(0) };
        let (texts, mut count) =
            (self.matches.ids[places].iter().map_while(|id| terms.sort_key(*id)), 0);
        steps.push_facets(plan.steps(), texts.inspect(|_| count += 1), meter)?;
        Ok(count)
    }

    fn accept(
        &mut self,
        plan: &Plan,
        Queued { mut hit, place, .. }: Queued,
        source: Source<'_>,
        meter: &WorkMeter<'_>,
    ) -> Result<()> {
        if let Some(loader) = plan.sort_loader() {
            hit.sort_key = loader.load(source, false)?.sort_value().map(SortKey::from);
        }
        match self.pass.load(plan, &hit, source, meter) {
            Ok(mut row) => return self.sink.push(plan, place, || hit, &mut row, meter),
            Err(Error::OutOfMemory) if self.can_skip() && self.sink.is_streaming() => (),
            Err(error) => return Err(error),
        }
        if self.sink.row_count() > 0 {
            // The reply ends here, and the next one begins with this document.
            (self.next, self.wanted_rows) = (place, self.sink.row_count());
            self.queue.clear();
        } else {
            // If not even this much is left, the document is not the cause.
            meter.check_room(MAX_PAGE_BYTES)?;
            self.skipped = Some(hit.key);
        }
        Ok(())
    }

    /// Passes on the rows that wait for no document, and ends the pass after its last match.
    fn settle(&mut self, plan: &Plan, meter: &WorkMeter<'_>) -> Result<()> {
        while let Some(mut row) = self.queue.front_mut().and_then(|queued| queued.row.take())
            && let Some(Queued { hit, place, .. }) = self.queue.pop_front()
        {
            self.sink.push(plan, place, || hit, &mut row, meter)?;
        }
        while !self.is_finished {
            let has_input = !self.queue.is_empty() || self.next < self.match_count();
            match &mut self.sink {
                Sink::Selection(steps) | Sink::Steps(steps) if steps.is_satisfied() => (),
                _ if has_input => break,
                _ => (),
            }
            self.queue.clear();
            self.end_pass(plan, meter)?;
        }
        Ok(())
    }

    fn end_pass(&mut self, plan: &Plan, meter: &WorkMeter<'_>) -> Result<()> {
        match &mut self.sink {
            Sink::Hits(_) | Sink::Page(..) => self.is_finished = true,
            Sink::Steps(steps) => {
                steps.finish(plan.steps(), meter)?;
                self.is_finished = true;
            }
            Sink::Selection(steps) => {
                steps.finish(plan.steps(), meter)?;
                meter.free(self.matches.memory_bytes());
                self.matches.total = steps.total().unwrap_or(self.matches.total);
                self.matches.select(steps.selected());
                meter.allocate(self.matches.memory_bytes())?;
                self.next = 0;
                (self.pass, self.sink) = match self.delivery {
                    Delivery::Reply => last_pass(plan, Route::after_selection(plan.steps())),
                    delivery => rows_of_part(plan, delivery),
                };
            }
        }
        Ok(())
    }
}

impl Sink {
    /// Whether each row comes out before the next goes in.
    fn is_streaming(&self) -> bool {
        match self {
            Sink::Page(..) => true,
            Sink::Steps(steps) => steps.is_streaming(),
            Sink::Hits(_) | Sink::Selection(_) => false,
        }
    }

    /// The number of rows that a cursor can take.
    fn row_count(&self) -> usize {
        match self {
            Sink::Page(rows, _) => rows.len(),
            Sink::Steps(steps) => steps.row_count(),
            Sink::Hits(_) | Sink::Selection(_) => 0,
        }
    }

    #[inline]
    fn push(
        &mut self,
        plan: &Plan,
        place: usize,
        hit: impl FnOnce() -> Hit,
        row: &mut Row,
        meter: &WorkMeter<'_>,
    ) -> Result<()> {
        match self {
            Sink::Hits(hits) => hits.push(plan, (hit(), std::mem::take(row)), meter),
            Sink::Page(rows, bytes) => {
                meter.allocate(row.memory_bytes())?;
                *bytes += row.memory_bytes();
                rows.push((hit(), std::mem::take(row)));
                Ok(())
            }
            Sink::Selection(steps) | Sink::Steps(steps) => {
                steps.push(plan.steps(), place, row, meter)
            }
        }
    }
}

fn no_document_needed() -> Error {
    invalid!("The query needs no document now")
}

fn first_pass(plan: &Plan, matches: &Matches, delivery: Delivery) -> (Pass, Sink) {
    let is_part = delivery != Delivery::Reply;
    // The node that merges parts chooses the neighbors, so it needs them all.
    let sends_all = is_part && plan.query.nearest.is_some();
    let (steps, cursor) = match &plan.output {
        Output::Documents { offset, count, .. } => {
            let wanted = if sends_all { usize::MAX } else { offset + count };
            return (Pass::new(plan, None), Sink::Hits(LoadedHits::new(wanted)));
        }
        Output::Rows { .. } if sends_all => return rows_of_part(plan, delivery),
        Output::Rows { steps, cursor, .. } => (steps, cursor),
    };
    if let Some(mut route) = Route::selection(steps, delivery) {
        let pass = Pass::of_route(plan, steps, &mut route);
        // Rows that one reply returns anyway need not be read from their documents twice.
        if !pass.needs_documents || cursor.is_some() || is_part {
            let counts_all = plan.counts_all || !pass.needs_documents;
            return (pass, Sink::Selection(Pipeline::new(steps, route, counts_all)));
        }
    }
    match Route::partial_groups(steps) {
        _ if !is_part => last_pass(plan, Route::whole(steps)),
        Some(route) if delivery == Delivery::Pages || matches.total > MAX_UNGROUPED_MATCHES => {
            last_pass(plan, route)
        }
        _ => rows_of_part(plan, delivery),
    }
}

fn last_pass(plan: &Plan, mut route: Route) -> (Pass, Sink) {
    let pass = Pass::of_route(plan, plan.steps(), &mut route);
    let counts_all = plan.counts_all || !pass.needs_documents;
    (pass, Sink::Steps(Pipeline::new(plan.steps(), route, counts_all)))
}

/// The rows before the first step.
fn rows_of_part(plan: &Plan, delivery: Delivery) -> (Pass, Sink) {
    let pass = Pass::of_route(plan, plan.steps(), &mut Route::whole(plan.steps()));
    match delivery {
        Delivery::Pages => (pass, Sink::Page(Vec::new(), 0)),
        _ => (pass, Sink::Hits(LoadedHits::new(usize::MAX))),
    }
}
