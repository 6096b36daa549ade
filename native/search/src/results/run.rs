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
use std::sync::Arc;

use super::hits::LoadedHits;
use super::pass::Pass;
use super::{Hit, Reply, Row, SortKey, part};
use crate::aggregate::{Pipeline, Route};
use crate::context::{Context, MemoryUse, WorkMeter};
use crate::document::Source;
use crate::error::{Error, Result, invalid};
use crate::execute::{self, Matches};
use crate::index::{Index, Stamp};
use crate::request::{Output, Plan, Request};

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
    Selection(Pipeline),
    Steps(Pipeline),
}

/// The execution of a request.
pub struct Run {
    request: Request,
    is_part: bool,
    matches: Matches,
    /// The position of the next match to take from the index.
    next: usize,
    /// Its first entry has no row.
    queue: VecDeque<Queued>,
    pass: Pass,
    sink: Sink,
    /// The rows with which a cursor pauses.
    wanted_rows: usize,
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
        Run::start(self, request, context, false)
    }

    /// Like [`Index::query`], for a result that another node merges. It ends with
    /// [`Run::into_part`].
    ///
    /// # Errors
    /// As for [`Index::query`].
    pub fn query_part(&self, request: &Request, context: &Context<'_>) -> Result<Run> {
        Run::start(self, request, context, true)
    }
}

impl Run {
    fn start(
        index: &Index,
        request: &Request,
        context: &Context<'_>,
        is_part: bool,
    ) -> Result<Run> {
        let (plan, meter) = (&*request.plan, WorkMeter::new(context));
        let mut matches = execute::find(index, plan, context, &meter)?;
        if let Output::Documents { offset, count, .. } = plan.output
            && plan.sort_loader().is_none()
            && !is_part
        {
            matches.keep(offset..offset + count);
        }
        meter.allocate(matches.memory_bytes())?;
        let (pass, sink) = first_pass(plan, &matches, is_part);
        let cursor = request.cursor().filter(|_| !is_part);
        let mut run = Run {
            request: request.clone(),
            is_part,
            matches,
            next: 0,
            queue: VecDeque::new(),
            pass,
            sink,
            wanted_rows: cursor.map_or(usize::MAX, |cursor| cursor.count),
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

    /// What it needs next.
    pub fn need(&self) -> Need {
        match &self.sink {
            _ if self.is_finished => Need::Nothing,
            _ if !self.queue.is_empty() => Need::Documents,
            Sink::Steps(steps) if steps.row_count() >= self.wanted_rows => Need::Nothing,
            _ => Need::Index,
        }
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
        let fingerprint = self.request.plan.definition.extract(source).fingerprint;
        self.queue.front().is_some_and(|queued| queued.fingerprint == fingerprint)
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
            if let Some(source) = source {
                alone.put(&queued.hit.key, plan.definition.extract(source), Stamp::default());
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

    /// Sets the number of rows of a cursor's next reply. Matches that wait for their documents
    /// are taken from the index again.
    pub fn want_rows(&mut self, count: usize) {
        self.wanted_rows = count;
        self.next = self.queue.front().map_or(self.next, |queued| queued.place);
        self.queue = VecDeque::new();
    }

    /// Whether rows may follow those that have been taken.
    pub fn has_more(&self) -> bool {
        !self.is_finished || matches!(&self.sink, Sink::Steps(steps) if steps.row_count() > 0)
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
            Sink::Selection(_) => Reply::new(request, total, Vec::new(), Vec::new()),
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
        match &mut self.sink {
            _ if !self.is_part || !self.is_finished => Err(invalid!("The part is not complete")),
            Sink::Hits(hits) => part::encode(request, total, &hits.take(&request.plan), None),
            Sink::Selection(steps) | Sink::Steps(steps) => {
                part::encode(request, total, &[], Some(&steps.take_rows(usize::MAX)))
            }
        }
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
            let room = match &self.sink {
                Sink::Steps(steps) if steps.is_streaming() => self.wanted_rows - steps.row_count(),
                _ => BATCH_MATCHES,
            };
            let places = self.next..self.match_count().min(self.next + room.min(BATCH_MATCHES));
            let ids = &self.matches.ids[places.clone()];
            let gone =
                later.map(|it| self.matches.gone(ids, index, plan, it, meter)).transpose()?;
            let mut row = Row::default();
            self.next = places.end;
            for place in places {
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
        let mut row = self.pass.load(plan, &hit, source, meter)?;
        self.sink.push(plan, place, || hit, &mut row, meter)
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
            Sink::Hits(_) => self.is_finished = true,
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
                (self.pass, self.sink) = match self.is_part {
                    true => rows_of_part(plan),
                    false => last_pass(plan, Route::after_selection(plan.steps())),
                };
            }
        }
        Ok(())
    }
}

impl Sink {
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
            Sink::Selection(steps) | Sink::Steps(steps) => {
                steps.push(plan.steps(), place, row, meter)
            }
        }
    }
}

fn no_document_needed() -> Error {
    invalid!("The query needs no document now")
}

fn first_pass(plan: &Plan, matches: &Matches, is_part: bool) -> (Pass, Sink) {
    // The node that merges parts chooses the neighbors, so it needs them all.
    let sends_all = is_part && plan.query.nearest.is_some();
    let (steps, cursor) = match &plan.output {
        Output::Documents { offset, count, .. } => {
            let wanted = if sends_all { usize::MAX } else { offset + count };
            return (Pass::new(plan, None), Sink::Hits(LoadedHits::new(wanted)));
        }
        Output::Rows { .. } if sends_all => return rows_of_part(plan),
        Output::Rows { steps, cursor, .. } => (steps, cursor),
    };
    if let Some(mut route) = Route::selection(steps, is_part) {
        let pass = Pass::of_route(plan, steps, &mut route);
        // Rows that one reply returns anyway need not be read from their documents twice.
        if !pass.needs_documents || cursor.is_some() || is_part {
            let counts_all = plan.counts_all || !pass.needs_documents;
            return (pass, Sink::Selection(Pipeline::new(steps, route, counts_all)));
        }
    }
    match Route::partial_groups(steps) {
        _ if !is_part => last_pass(plan, Route::whole(steps)),
        Some(route) if matches.total > MAX_UNGROUPED_MATCHES => last_pass(plan, route),
        _ => rows_of_part(plan),
    }
}

fn last_pass(plan: &Plan, mut route: Route) -> (Pass, Sink) {
    let pass = Pass::of_route(plan, plan.steps(), &mut route);
    let counts_all = plan.counts_all || !pass.needs_documents;
    (pass, Sink::Steps(Pipeline::new(plan.steps(), route, counts_all)))
}

/// The rows before the first step.
fn rows_of_part(plan: &Plan) -> (Pass, Sink) {
    let pass = Pass::of_route(plan, plan.steps(), &mut Route::whole(plan.steps()));
    (pass, Sink::Hits(LoadedHits::new(usize::MAX)))
}
