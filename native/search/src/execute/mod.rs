//! Running a query on an index: filter, nearest neighbors, scores, and selection of the best hits.

mod filter;
mod matches;
mod proximity;
mod score;
mod terms;

use std::borrow::Cow;
use std::cell::Cell;

use roaring::RoaringBitmap;

use crate::aggregate::depends_on_order;
use crate::context::{Context, WorkMeter};
use crate::error::{Result, invalid};
use crate::index::{FieldData, Index};
use crate::layout::DocId;
use crate::query::Nearest;
use crate::rank::{Hit, Rank, SortKey, SortValue};
use crate::request::{Output, Plan, SortSource};
use crate::vector::Candidates;
use filter::Evidence;
pub(crate) use matches::Matches;

/// The state of one query.
struct Execution<'a> {
    index: &'a Index,
    plan: &'a Plan,
    context: &'a Context<'a>,
    meter: &'a WorkMeter<'a>,
    /// Terms that patterns have matched so far.
    expansions: Cell<usize>,
}

/// Finds the documents that match a request.
pub(crate) fn find(
    index: &Index,
    plan: &Plan,
    context: &Context<'_>,
    meter: &WorkMeter<'_>,
) -> Result<Matches> {
    let (ours, theirs) = (index.definition(), &plan.definition);
    if !std::sync::Arc::ptr_eq(ours, theirs) && ours.arguments() != theirs.arguments() {
        return Err(invalid!("The index was redefined during the query"));
    }
    Execution { index, plan, context, meter, expansions: Cell::new(0) }.run()
}

/// The documents of `within` that pass the query's filter.
pub(crate) fn matching(
    index: &Index,
    plan: &Plan,
    within: &RoaringBitmap,
    context: &Context<'_>,
    meter: &WorkMeter<'_>,
) -> Result<RoaringBitmap> {
    let execution = Execution { index, plan, context, meter, expansions: Cell::new(0) };
    let (mut ids, _) = execution.filter(&plan.query.filter, within)?;
    if let Some(nearest) = &plan.query.nearest {
        ids &= &index.fields[plan.query.vectors[nearest.clause].field].present;
    }
    Ok(ids)
}

impl<'a> Execution<'a> {
    fn run(&self) -> Result<Matches> {
        let (mut matches, evidence) = self.filter(&self.plan.query.filter, &*self.unexpired()?)?;
        if let Some(nearest) = &self.plan.query.nearest {
            matches = self.nearest(nearest, matches)?;
        } else if self.context.visible.is_some() {
            matches = self.retain(&matches, |id| Ok(self.is_visible(id)))?;
        }
        let total = matches.len() as usize;
        let (ids, scores) = match self.plan.hits_wanted().map(|wanted| wanted.min(total)) {
            Some(0) => Default::default(),
            Some(wanted) => self.best(&matches, &evidence, wanted)?,
            None => self.all(&matches, &evidence)?,
        };
        Ok(Matches { total, ids, scores, next_sequence: self.index.table.change_count() })
    }

    fn unexpired(&self) -> Result<Cow<'a, RoaringBitmap>> {
        let mut ids = Cow::Borrowed(&self.index.table.indexed);
        for id in self.index.table.expired(self.context.now_ms) {
            self.meter.spend(1)?;
            ids.to_mut().remove(id);
        }
        Ok(ids)
    }

    fn is_visible(&self, id: DocId) -> bool {
        self.context.visible.is_none_or(|visible| visible(&self.index.table.entry(id).key))
    }

    fn retain(
        &self,
        ids: &RoaringBitmap,
        mut keeps: impl FnMut(DocId) -> Result<bool>,
    ) -> Result<RoaringBitmap> {
        let mut kept = Vec::new();
        for id in ids {
            self.meter.spend(1)?;
            if keeps(id)? {
                kept.push(id);
            }
        }
        Ok(kept.into_iter().collect())
    }

    fn nearest(&self, nearest: &Nearest, mut ids: RoaringBitmap) -> Result<RoaringBitmap> {
        let clause = &self.plan.query.vectors[nearest.clause];
        let field = &self.index.fields[clause.field];
        let Some(vectors) = field.vectors() else { return Ok(RoaringBitmap::new()) };
        ids &= &field.present;
        let visible = |id| self.is_visible(id);
        let candidates = Candidates { ids: &ids, visible: &visible, meter: self.meter };
        let size = (nearest.count, nearest.width);
        let found = vectors
            .nearest(&clause.vector, size, candidates, |id| self.index.table.sequence(id))?;
        Ok(found.iter().map(|neighbor| neighbor.id).collect())
    }

    /// All matches with their scores. They are in the order of their changes if that matters.
    fn all(&self, matches: &RoaringBitmap, evidence: &Evidence) -> Result<(Vec<DocId>, Vec<f64>)> {
        self.meter.spend(matches.len() as usize)?;
        let (mut ids, mut rest) = (Vec::with_capacity(matches.len() as usize), matches.iter());
        std::iter::from_fn(|| rest.next_range()).for_each(|range| ids.extend(range));
        let scores = self.scores(matches, evidence)?;
        let sequence = |id: &DocId| self.index.table.sequence(*id);
        if !matches!(&self.plan.output, Output::Rows { steps, .. } if depends_on_order(steps)) {
            return Ok((ids, scores));
        } else if scores.is_empty() {
            ids.sort_unstable_by_key(sequence);
            return Ok((ids, scores));
        }
        let mut scored: Vec<_> = ids.into_iter().zip(scores).collect();
        scored.sort_unstable_by_key(|(id, _)| sequence(id));
        Ok(scored.into_iter().unzip())
    }

    /// The `wanted` first matches in the request's order, with their scores.
    fn best(
        &self,
        matches: &RoaringBitmap,
        evidence: &Evidence,
        wanted: usize,
    ) -> Result<(Vec<DocId>, Vec<f64>)> {
        let capacity = (2 * wanted).min(matches.len() as usize);
        self.meter.check_room(capacity * size_of::<(Rank<'_>, DocId)>())?;
        let scores = self.scores(matches, evidence)?;
        let (score, order) = (self.plan.definition.score, self.plan.order());
        let nearest = self.plan.query.nearest.as_ref();
        let prune = |best: &mut Vec<(Rank<'a>, DocId)>| {
            let last =
                best.select_nth_unstable_by(wanted - 1, |a, b| order.compare(&a.0, &b.0)).1.0;
            best.truncate(wanted);
            last
        };
        let mut best = Vec::with_capacity(capacity);
        let mut bound = None;
        for (position, id) in matches.iter().enumerate() {
            self.meter.spend(1)?;
            let rank = Rank {
                sort_value: sort_value(self.index, self.plan, id),
                score: scores.get(position).copied().unwrap_or(score),
                distance: nearest.and_then(|it| distance(self.index, self.plan, it.clause, id)),
                sequence: self.index.table.sequence(id),
            };
            if bound.as_ref().is_none_or(|bound| order.compare(&rank, bound).is_lt()) {
                best.push((rank, id));
                if best.len() == 2 * wanted {
                    bound = Some(prune(&mut best));
                }
            }
        }
        prune(&mut best);
        best.sort_unstable_by(|a, b| order.compare(&a.0, &b.0));
        Ok(best.into_iter().map(|(rank, id)| (id, rank.score)).unzip())
    }
}

pub(crate) fn hit(index: &Index, plan: &Plan, id: DocId, score: f64) -> Hit {
    Hit {
        key: index.table.entry(id).key.clone(),
        score,
        distances: (0..plan.query.vectors.len()).map(|at| distance(index, plan, at, id)).collect(),
        sort_key: sort_value(index, plan, id).map(SortKey::from),
        sequence: index.table.sequence(id),
    }
}

/// A document's distance for a vector clause, unless it is outside the clause's radius.
pub(crate) fn distance(index: &Index, plan: &Plan, clause: usize, id: DocId) -> Option<f32> {
    let clause = &plan.query.vectors[clause];
    let distance = index.fields[clause.field].vectors()?.distance(id, &clause.vector)?;
    (distance <= clause.radius).then_some(distance)
}

#[inline]
fn sort_value<'i>(index: &'i Index, plan: &Plan, id: DocId) -> Option<SortValue<'i>> {
    match plan.sort.as_ref()?.source {
        SortSource::Distance(clause) => {
            distance(index, plan, clause, id).map(|distance| SortValue::Number(distance.into()))
        }
        SortSource::Index(at) => {
            let field = &index.fields[at];
            let first = match &field.data {
                FieldData::Terms(terms) => terms.sort_key(id).map(|key| SortValue::Text(key)),
                FieldData::Numbers(all) => all.values(id).first().map(|it| SortValue::Number(*it)),
                _ => None,
            };
            // As in Redis, null counts as missing only in a sortable field.
            let is_null = || !plan.definition.fields[at].sortable && field.present.contains(id);
            first.or_else(|| is_null().then_some(SortValue::Null))
        }
        SortSource::Document(_) => None,
    }
}
