//! Running a query on an index: filter, nearest neighbors, scores, and selection of the best hits.

mod filter;
mod proximity;
mod score;
mod terms;

use std::borrow::Cow;
use std::cell::Cell;

use roaring::RoaringBitmap;

use crate::context::{Context, WorkMeter};
use crate::error::{Error, Result, invalid};
use crate::index::{DocId, FieldData, Index};
use crate::limits::MAX_RESULTS;
use crate::query::Nearest;
use crate::request::{Plan, Request, SortSource};
use crate::results::{Hit, Hits, Rank, SortKey, SortValue};
use crate::vector::Candidates;
use filter::Evidence;
pub(crate) use score::Scorer;

/// The state of one query.
struct Execution<'a> {
    index: &'a Index,
    plan: &'a Plan,
    context: &'a Context<'a>,
    meter: WorkMeter<'a>,
    /// Terms that patterns have matched so far.
    expansions: Cell<usize>,
}

impl Index {
    /// Finds the documents that match a request.
    ///
    /// # Errors
    /// The query was interrupted, exceeded a limit or was parsed for another definition.
    pub fn query(
        &self,
        request: &Request,
        context: &Context<'_>,
    ) -> std::result::Result<Hits, Error> {
        let plan = &*request.plan;
        let (ours, theirs) = (self.definition(), &plan.definition);
        if !std::sync::Arc::ptr_eq(ours, theirs) && ours.arguments() != theirs.arguments() {
            return Err(invalid!("The index was redefined during the query"));
        }
        let meter = WorkMeter::new(context);
        let execution = Execution { index: self, plan, context, meter, expansions: Cell::new(0) };
        let (total, hits) = execution.run()?;
        Ok(Hits::new(request.clone(), total, hits))
    }
}

impl<'a> Execution<'a> {
    fn run(&self) -> Result<(usize, Vec<Hit>)> {
        let (mut matches, evidence) = self.filter(&self.plan.query.filter, &*self.unexpired()?)?;
        if let Some(nearest) = &self.plan.query.nearest {
            matches = self.nearest(nearest, matches)?;
        } else if self.context.visible.is_some() {
            matches = self.retain(&matches, |id| Ok(self.is_visible(id)))?;
        }
        let total = matches.len() as usize;
        let wanted = self.plan.hits_wanted().unwrap_or(total).min(total);
        if wanted > MAX_RESULTS {
            return Err(invalid!("The query needs more than {MAX_RESULTS} documents"));
        }
        Ok((total, if wanted == 0 { Vec::new() } else { self.best(&matches, &evidence, wanted)? }))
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
        let candidates = Candidates { ids: &ids, visible: &visible, meter: &self.meter };
        let size = (nearest.count, nearest.width);
        let found = vectors
            .nearest(&clause.vector, size, candidates, |id| self.index.table.sequence(id))?;
        Ok(found.iter().map(|neighbor| neighbor.id).collect())
    }

    /// The `wanted` first matches in the request's order, unsorted.
    fn best(
        &self,
        matches: &RoaringBitmap,
        evidence: &Evidence,
        wanted: usize,
    ) -> Result<Vec<Hit>> {
        let scores = self.scores(matches, evidence)?;
        let (score, order) = (self.plan.definition.score, self.plan.order());
        let nearest = self.plan.query.nearest.as_ref();
        let prune = |best: &mut Vec<(Rank<'a>, DocId)>| {
            let last =
                best.select_nth_unstable_by(wanted - 1, |a, b| order.compare(&a.0, &b.0)).1.0;
            best.truncate(wanted);
            last
        };
        let mut best = Vec::with_capacity(wanted);
        let mut bound = None;
        for (position, id) in matches.iter().enumerate() {
            self.meter.spend(1)?;
            let rank = Rank {
                sort_value: self.sort_value(id),
                score: scores.get(position).copied().unwrap_or(score),
                distance: nearest.and_then(|nearest| self.distance(nearest.clause, id)),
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
        best.into_iter().map(|(rank, id)| self.hit(rank, id)).collect()
    }

    fn hit(&self, rank: Rank<'_>, id: DocId) -> Result<Hit> {
        let clauses = 0..self.plan.query.vectors.len();
        self.meter.spend(1 + clauses.len())?;
        let entry = self.index.table.entry(id);
        Ok(Hit {
            key: entry.key.clone(),
            version: entry.stamp.version,
            score: rank.score,
            distances: clauses.map(|clause| self.distance(clause, id)).collect(),
            sort_key: rank.sort_value.map(SortKey::from),
            sequence: rank.sequence,
        })
    }

    /// A document's distance for a vector clause, unless it is outside the clause's radius.
    fn distance(&self, clause: usize, id: DocId) -> Option<f32> {
        let clause = &self.plan.query.vectors[clause];
        let distance = self.index.fields[clause.field].vectors()?.distance(id, &clause.vector)?;
        (distance <= clause.radius).then_some(distance)
    }

    #[inline]
    fn sort_value(&self, id: DocId) -> Option<SortValue<'a>> {
        match self.plan.sort.as_ref()?.source {
            SortSource::Distance(clause) => {
                self.distance(clause, id).map(|distance| SortValue::Number(distance.into()))
            }
            SortSource::Index(field) => match &self.index.fields[field].data {
                FieldData::Terms(terms) => terms.sort_key(id).map(SortValue::Text),
                FieldData::Numbers(numbers) => {
                    numbers.values(id).first().map(|number| SortValue::Number(*number))
                }
                _ => None,
            },
            SortSource::Document(_) => None,
        }
    }
}
