//! Phrases, `SLOP` and `INORDER`: conditions on the positions of an intersection's words.

use roaring::RoaringBitmap;

use super::Execution;
use super::filter::Evidence;
use super::terms::FieldTerm;
use crate::error::Result;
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
            for (terms, positions) in terms.iter().zip(&mut positions) {
                positions.clear();
                for FieldTerm { field, term } in terms {
                    let Some(index) = self.index.fields[*field].terms() else { continue };
                    // Fields follow each other in the schema's order, too far apart for any slop.
                    let start = (*field as u64) << 34;
                    positions.extend(index.positions(id, *term).map(|at| start + u64::from(at)));
                }
                self.meter.spend(terms.len() + positions.len())?;
                positions.sort_unstable();
            }
            // A part without positions matched through a condition other than words.
            let lists = positions.iter().map(Vec::as_slice).filter(|list| !list.is_empty());
            self.is_close(&mut lists.collect::<Vec<_>>(), proximity)
        })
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
