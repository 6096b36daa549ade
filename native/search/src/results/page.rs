//! Joining hits with their documents.

use super::hits::{keep_nearest, select};
use super::{Cell, Hit, Reply, ResultSize, Row, SortKey, part};
use crate::aggregate;
use crate::context::{Context, WorkMeter};
use crate::document::Source;
use crate::error::{Error, invalid};
use crate::request::{Origin, Output, Plan, Request, json_text};

/// The hits of a reply, to which the caller adds their documents.
pub struct Page {
    request: Request,
    total: usize,
    hits: Vec<Hit>,
    /// By hit, once it is loaded.
    rows: Vec<Option<Row>>,
    size: ResultSize,
    /// Whether the hits have been sorted and limited.
    is_selected: bool,
}

impl Page {
    pub(super) fn new(request: Request, total: usize, hits: Vec<Hit>, is_selected: bool) -> Page {
        let rows = hits.iter().map(|_| None).collect();
        Page { request, total, hits, rows, size: ResultSize::default(), is_selected }
    }

    /// A page of the loaded hits of several indexes.
    pub(super) fn merged(
        request: Request,
        mut total: usize,
        mut results: Vec<(Hit, Row)>,
    ) -> Result<Page, Error> {
        keep_nearest(&request.plan, &mut results, &mut total, |(hit, _)| hit);
        let mut size = ResultSize::default();
        results.iter().try_for_each(|(_, row)| size.add(row.memory_bytes()))?;
        let (hits, rows) = results.into_iter().map(|(hit, row)| (hit, Some(row))).unzip();
        Ok(Page { request, total, hits, rows, size, is_selected: false })
    }

    /// The hits, in order unless this is a part or only their documents have their sort keys.
    pub fn hits(&self) -> &[Hit] {
        &self.hits
    }

    /// Whether [`Page::load`] must be called for each hit.
    pub fn needs_documents(&self) -> bool {
        let plan = &*self.request.plan;
        plan.loads_all
            || plan.sort_loader().is_some()
            || plan.columns.iter().any(|column| matches!(column.origin, Origin::Document(_)))
    }

    /// Copies the requested fields of the hit at `position`. Repeating a call replaces them.
    ///
    /// # Errors
    /// The result exceeds its size limit, or a path is too expensive.
    ///
    /// # Panics
    /// There is no hit at `position`.
    pub fn load(&mut self, position: usize, source: Source<'_>) -> Result<(), Error> {
        let (plan, hit) = (&*self.request.plan, &mut self.hits[position]);
        self.size.subtract(self.rows[position].take().map_or(0, |old| old.memory_bytes()));
        if let Some(loader) = plan.sort_loader() {
            let key = loader.load(source, false)?;
            self.size.add(if hit.sort_key.is_none() { key.memory_bytes() } else { 0 })?;
            hit.sort_key = key.sort_value().map(SortKey::from);
        }
        self.rows[position] = Some(row(plan, hit, Some(source), &mut self.size)?);
        Ok(())
    }

    /// Runs the steps of an aggregation, if any, and returns the reply.
    ///
    /// # Errors
    /// It was interrupted, exceeds the size limit or fails to evaluate an expression, or a needed
    /// document was not loaded.
    pub fn finish(mut self, context: &Context<'_>) -> Result<Reply, Error> {
        let meter = WorkMeter::new(context);
        let mut results = self.take_results(&meter)?;
        let plan = &*self.request.plan;
        if !self.is_selected {
            select(plan, &mut results, |(hit, _)| hit);
        }
        let (mut hits, mut rows): (Vec<_>, Vec<_>) = results.into_iter().unzip();
        if let Output::Rows { steps, .. } = &plan.output {
            hits = Vec::new();
            self.total = aggregate::run(steps, &mut rows, self.size, &meter)?;
        }
        Ok(Reply::new(self.request, self.total, hits, rows))
    }

    /// Encodes a page from [`Hits::into_part`](crate::Hits::into_part) for [`Reply::from_parts`].
    ///
    /// # Errors
    /// As [`Page::finish`].
    pub fn finish_part(mut self, context: &Context<'_>) -> Result<Vec<u8>, Error> {
        if self.is_selected {
            return Err(invalid!("A page whose LIMIT has been applied cannot be merged"));
        }
        let mut results = self.take_results(&WorkMeter::new(context))?;
        let plan = &*self.request.plan;
        if let (Output::Documents { offset, count, .. }, None) = (&plan.output, &plan.query.nearest)
        {
            results.sort_unstable_by(|a, b| a.0.compare(&b.0, plan.order(), plan));
            results.truncate(offset + count);
        }
        part::encode(&self.request, self.total, &results)
    }

    fn take_results(&mut self, meter: &WorkMeter<'_>) -> Result<Vec<(Hit, Row)>, Error> {
        let needs_documents = self.needs_documents();
        let mut results = Vec::with_capacity(self.hits.len());
        for (hit, loaded) in self.hits.drain(..).zip(self.rows.drain(..)) {
            meter.spend(1)?;
            let row = match loaded {
                Some(row) => row,
                None if needs_documents => return Err(invalid!("A document was not loaded")),
                None => row(&self.request.plan, &hit, None, &mut self.size)?,
            };
            results.push((hit, row));
        }
        Ok(results)
    }
}

fn row(
    plan: &Plan,
    hit: &Hit,
    source: Option<Source<'_>>,
    size: &mut ResultSize,
) -> Result<Row, Error> {
    let mut row = Row::default();
    match source.filter(|_| plan.loads_all) {
        Some(Source::Json(root)) => {
            row.rest.push((Box::from(*b"$"), json_text(&[root], plan.wraps_json)?));
        }
        Some(Source::Hash(pairs)) => {
            let is_column = |name: &[u8]| plan.columns.iter().any(|column| column.name == name);
            let rest = pairs.iter().filter(|(name, _)| !is_column(name));
            row.rest.extend(rest.map(|(name, value)| (Box::from(*name), Box::from(*value))));
        }
        None => (),
    }
    size.add(row.memory_bytes())?;
    row.cells.reserve_exact(plan.columns.len());
    for column in &plan.columns {
        let cell = match (&column.origin, source) {
            (Origin::Key, _) => Cell::Text(Box::from(&*hit.key)),
            (Origin::Score, _) => Cell::Computed(hit.score),
            (Origin::Distance(clause), _) => (hit.distances.get(*clause).copied().flatten())
                .map_or(Cell::Missing, |distance| Cell::Computed(distance.into())),
            (Origin::Document(loader), Some(source)) => loader.load(source, plan.wraps_json)?,
            (Origin::Document(_) | Origin::Computed, _) => Cell::Missing,
        };
        size.add(cell.memory_bytes())?;
        row.cells.push(cell);
    }
    Ok(row)
}
