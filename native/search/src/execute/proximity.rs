//! Phrases, `SLOP` and `INORDER`: conditions on the positions of an intersection's words.

use roaring::RoaringBitmap;

use super::Execution;
use super::filter::Evidence;
use super::terms::FieldTerm;
use crate::document::DETACHED;
use crate::error::Result;
use crate::layout::DocId;
use crate::query::Proximity;

impl Execution<'_> {
    /// The documents of `ids` in which the parts are close enough.
    pub(super) fn with_proximity(
        &self,
        ids: &RoaringBitmap,
        parts: &[Evidence],
        proximity: Proximity,
    ) -> Result<RoaringBitmap> {
        let mut terms = vec![Vec::new(); parts.len()];
        parts.iter().zip(&mut terms).for_each(|(part, terms)| collect_terms(part, terms));
        let mut positions = vec![Vec::new(); parts.len()];
        self.retain(ids, |id| {
            self.find_positions(id, &terms, proximity, &mut positions)?;
            if positions.iter().enumerate().any(|(at, list)| list.is_empty() && proximity.joins(at))
            {
                return Ok(false);
            }
            // A part without positions matched through a condition other than words.
            let lists = positions.iter().map(Vec::as_slice).filter(|list| !list.is_empty());
            self.is_close(&mut lists.collect::<Vec<_>>(), proximity)
        })
    }

    /// The root of the summed squares of the distances between consecutive parts, at least 1.
    pub(super) fn spread(&self, id: DocId, parts: &[Vec<FieldTerm>]) -> Result<f64> {
        let mut positions = vec![Vec::new(); parts.len()];
        self.find_positions(id, parts, Proximity::default(), &mut positions)?;
        positions.retain(|list| !list.is_empty());
        let square = |pair: &[Vec<u64>]| {
            let distances = pair[0].iter().flat_map(|at| {
                let after = pair[1].partition_point(|other| other < at);
                pair[1][after.saturating_sub(1)..].iter().take(2).map(|other| other.abs_diff(*at))
            });
            (distances.min().unwrap_or(0) as f64).powi(2)
        };
        Ok(positions.windows(2).map(square).sum::<f64>().sqrt().floor().max(1.0))
    }

    /// Replaces each list by the ascending positions of a part's terms in a document.
    fn find_positions(
        &self,
        id: DocId,
        parts: &[Vec<FieldTerm>],
        proximity: Proximity,
        lists: &mut [Vec<u64>],
    ) -> Result<()> {
        let starts = self.field_starts(id, parts)?;
        for (part, (terms, positions)) in parts.iter().zip(lists).enumerate() {
            let excluded = if proximity.joins(part) { DETACHED } else { 0 };
            positions.clear();
            for FieldTerm { field, term } in terms {
                let Some(index) = self.index.fields[*field].terms() else { continue };
                let start = starts.get(*field).copied().unwrap_or(0);
                let found = index.positions(id, *term).filter(|at| at & excluded == 0);
                positions.extend(found.map(|at| start + u64::from(at & !DETACHED)));
            }
            self.meter.spend(terms.len() + positions.len())?;
            positions.sort_unstable();
        }
        Ok(())
    }

    /// The position at which each field of a document begins. As in Redis, text fields follow each
    /// other in the schema's order. Empty if that cannot matter, because it takes a pass over them.
    fn field_starts(&self, id: DocId, terms: &[Vec<FieldTerm>]) -> Result<Vec<u64>> {
        let occurs = |it: &&FieldTerm| {
            let index = self.index.fields[it.field].terms();
            index.is_some_and(|index| index.positions(id, it.term).next().is_some())
        };
        let mut used = terms.iter().flatten().filter(occurs).map(|term| term.field);
        if self.plan.definition.text_fields.len() < 2
            || used.next().is_none_or(|first| used.all(|field| field == first))
        {
            return Ok(Vec::new());
        }
        let (mut starts, mut next) = (vec![0; self.index.fields.len()], 0);
        for field in self.plan.definition.text_fields.iter() {
            let Some(index) = self.index.fields[*field].terms() else { continue };
            self.meter.spend(1 + index.length(id))?;
            starts[*field] = next;
            next += index.end_position(id);
        }
        Ok(starts)
    }

    /// Whether one position can be taken from each list so that they satisfy `proximity`.
    fn is_close(&self, lists: &mut [&[u64]], proximity: Proximity) -> Result<bool> {
        let max_span = proximity.slop.map_or(u64::MAX, |slop| (slop + lists.len()) as u64);
        loop {
            self.meter.spend(lists.len())?;
            for at in 1..if proximity.in_order { lists.len() } else { 0 } {
                let previous = lists[at - 1][0];
                lists[at] = &lists[at][lists[at].partition_point(|next| *next <= previous)..];
                if lists[at].is_empty() {
                    return Ok(false);
                }
            }
            let last = lists.iter().map(|list| list[0]).max().unwrap_or(0);
            let Some(first) = lists.iter_mut().min_by_key(|list| list[0]) else { return Ok(true) };
            if last - first[0] < max_span {
                return Ok(true);
            }
            *first = &first[1..];
            if first.is_empty() {
                return Ok(false);
            }
        }
    }
}

/// The terms of each operand of the outermost operator. A single word has two parts: itself, and
/// its other forms.
pub(super) fn outermost_parts(evidence: &Evidence) -> Vec<Vec<FieldTerm>> {
    let terms_of = |part: &Evidence| {
        let mut terms = Vec::new();
        collect_terms(part, &mut terms);
        terms
    };
    match evidence {
        Evidence::None | Evidence::Optional(_) => Vec::new(),
        Evidence::Word { terms, exact } => {
            vec![exact.clone(), terms.iter().filter(|it| !exact.contains(it)).copied().collect()]
        }
        Evidence::Weighted(_, inner) => outermost_parts(inner),
        Evidence::Any(parts) | Evidence::All(_, parts) => parts.iter().map(terms_of).collect(),
    }
}

fn collect_terms(evidence: &Evidence, all: &mut Vec<FieldTerm>) {
    match evidence {
        Evidence::None | Evidence::Optional(_) => (),
        Evidence::Word { terms, .. } => all.extend(terms),
        Evidence::Weighted(_, inner) => collect_terms(inner, all),
        Evidence::Any(parts) | Evidence::All(_, parts) => {
            parts.iter().for_each(|part| collect_terms(part, all));
        }
    }
}
