//! Evaluation of clauses as set operations on bitmaps.

use roaring::RoaringBitmap;

use super::Execution;
use super::terms::FieldTerm;
use crate::error::Result;
use crate::geo::latitude_span;
use crate::index::FieldData;
use crate::query::{Clause, Pattern, Proximity};
use crate::vector::Candidates;

/// Documents of a bitmap whose processing counts as one unit of work.
pub(super) const DOCUMENTS_PER_WORK: u64 = 256;

/// The words through which a clause matched, for scores and proximity.
pub(super) enum Evidence {
    None,
    /// The terms that one word of the query stands for, and those that are the word itself if it
    /// also has other forms.
    Word {
        terms: Vec<FieldTerm>,
        exact: Vec<FieldTerm>,
    },
    Any(Vec<Evidence>),
    /// An intersection's parts count only in the documents that matched all of them.
    All(RoaringBitmap, Vec<Evidence>),
    Weighted(f64, Box<Evidence>),
    /// Counts for the score, but need not be near other words.
    Optional(Box<Evidence>),
}

impl Execution<'_> {
    /// The documents of `within` that match. The parser bounds the recursion.
    pub(super) fn filter(
        &self,
        clause: &Clause,
        within: &RoaringBitmap,
    ) -> Result<(RoaringBitmap, Evidence)> {
        // The cost of tags follows their own documents, so a rare one is cheap in any index.
        let documents = if let Clause::Tags(..) = clause { 0 } else { within.len() };
        self.meter.spend(1 + (documents / DOCUMENTS_PER_WORK) as usize)?;
        Ok(match clause {
            Clause::And(parts, proximity) => self.intersection(parts, *proximity, within)?,
            Clause::Or(alternatives) => {
                let (mut union, mut all_evidence) = (RoaringBitmap::new(), Vec::new());
                for alternative in alternatives {
                    let (ids, evidence) = self.filter(alternative, within)?;
                    union |= ids;
                    all_evidence.push(evidence);
                }
                (union, Evidence::Any(all_evidence))
            }
            Clause::Optional(inner) => {
                (within.clone(), Evidence::Optional(Box::new(self.filter(inner, within)?.1)))
            }
            Clause::Weighted(weight, inner) => {
                let (ids, evidence) = self.filter(inner, within)?;
                (ids, Evidence::Weighted(*weight, Box::new(evidence)))
            }
            Clause::Word(fields, pattern) => {
                let (mut terms, mut exact) = (Vec::new(), Vec::new());
                for field in fields.iter() {
                    self.expand(*field, pattern, &mut terms)?;
                    if let Pattern::Stemmed { .. } | Pattern::Synonyms(..) = pattern {
                        exact.extend(pattern.word().and_then(|it| self.find_term(*field, it)));
                    }
                }
                if exact.len() == terms.len() {
                    exact.clear();
                }
                (self.documents_with(&terms, within)?, Evidence::Word { terms, exact })
            }
            _ => (self.condition(clause, within)?, Evidence::None),
        })
    }

    /// Evaluates a clause that has no part in the score.
    fn condition(&self, clause: &Clause, within: &RoaringBitmap) -> Result<RoaringBitmap> {
        let (fields, meter) = (&self.index.fields, self.meter);
        Ok(match clause {
            Clause::All => within.clone(),
            Clause::Not(inner) => within - self.filter(inner, within)?.0,
            Clause::Missing(field) => within - &fields[*field].present,
            Clause::Tags(field, patterns) => {
                let mut terms = Vec::new();
                patterns.iter().try_for_each(|pattern| self.expand(*field, pattern, &mut terms))?;
                self.documents_with(&terms, within)?
            }
            Clause::Range { field, min, max } => match &fields[*field].data {
                FieldData::Numbers(numbers) => numbers.between((*min, *max), within, meter)?,
                _ => RoaringBitmap::new(),
            },
            Clause::Radius { field, center, meters } => match &fields[*field].data {
                FieldData::Points(points) => {
                    let span = latitude_span(*meters);
                    let latitudes = (center.latitude - span, center.latitude + span);
                    let band = points.between(latitudes, within, meter)?;
                    points.select(&band, meter, |point| center.meters_to(point) <= *meters)?
                }
                _ => RoaringBitmap::new(),
            },
            Clause::Shape { field, relation, placements } => match &fields[*field].data {
                FieldData::Shapes(shapes) => shapes.select(*relation, placements, within, meter)?,
                _ => RoaringBitmap::new(),
            },
            Clause::Keys(keys) => {
                meter.spend(keys.len())?;
                keys.iter().filter_map(|key| self.index.table.id(key)).collect::<RoaringBitmap>()
                    & within
            }
            Clause::VectorRange(clause) => {
                let clause = &self.plan.query.vectors[*clause];
                let field = &fields[clause.field];
                let Some(vectors) = field.vectors() else { return Ok(RoaringBitmap::new()) };
                let ids = within & &field.present;
                let candidates = Candidates { ids: &ids, visible: &|_| true, meter };
                vectors.within(&clause.vector, (clause.radius, clause.epsilon), candidates)?
            }
            _ => RoaringBitmap::new(),
        })
    }

    /// Each part is evaluated within the matches of the cheaper ones.
    fn intersection(
        &self,
        parts: &[Clause],
        proximity: Proximity,
        within: &RoaringBitmap,
    ) -> Result<(RoaringBitmap, Evidence)> {
        let mut by_cost: Vec<usize> = (0..parts.len()).collect();
        by_cost.sort_by_cached_key(|at| cost(&parts[*at]));
        let mut evidence: Vec<_> = parts.iter().map(|_| Evidence::None).collect();
        let mut matches = None;
        for at in by_cost {
            let ids;
            (ids, evidence[at]) = self.filter(&parts[at], matches.as_ref().unwrap_or(within))?;
            if ids.is_empty() {
                return Ok((ids, Evidence::None));
            }
            matches = Some(ids);
        }
        let mut matches = matches.unwrap_or_default();
        evidence.retain(|evidence| !matches!(evidence, Evidence::None));
        if evidence.is_empty() {
            return Ok((matches, Evidence::None));
        }
        if proximity != Proximity::default() {
            matches = self.with_proximity(&matches, &evidence, proximity)?;
        }
        Ok((matches.clone(), Evidence::All(matches, evidence)))
    }
}

/// Ranks clauses by how much their cost grows with the number of candidates.
fn cost(clause: &Clause) -> u8 {
    match clause {
        Clause::Nothing | Clause::Tags(..) | Clause::Word(..) => 0,
        Clause::Missing(_) | Clause::Keys(_) => 0,
        Clause::Range { .. } => 1,
        Clause::Radius { .. } | Clause::Shape { .. } => 2,
        Clause::VectorRange(_) => 3,
        Clause::All | Clause::Optional(_) => 4,
        Clause::Not(inner) | Clause::Weighted(_, inner) => cost(inner),
        Clause::And(parts, _) | Clause::Or(parts) => parts.iter().map(cost).max().unwrap_or(0),
    }
}
