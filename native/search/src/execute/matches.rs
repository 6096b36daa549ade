//! The matches of a query, as the numbers of their documents.

use std::ops::Range;

use roaring::RoaringBitmap;

use super::matching;
use crate::context::{Context, WorkMeter};
use crate::error::Result;
use crate::index::Index;
use crate::layout::DocId;
use crate::request::Plan;

pub(crate) struct Matches {
    /// The number of all matches.
    pub total: usize,
    /// Those that can affect the reply, in order if the request depends on that.
    pub ids: Vec<DocId>,
    /// Their scores. Empty if all have the index's.
    pub(super) scores: Vec<f64>,
    /// The sequence number of the first change after the query.
    pub(super) next_sequence: u64,
}

impl Matches {
    #[inline]
    pub fn score(&self, place: usize, plan: &Plan) -> f64 {
        self.scores.get(place).copied().unwrap_or(plan.definition.score)
    }

    pub fn memory_bytes(&self) -> usize {
        size_of_val(&self.ids[..]) + size_of_val(&self.scores[..])
    }

    pub fn keep(&mut self, places: Range<usize>) {
        fn keep<T>(items: &mut Vec<T>, places: &Range<usize>) {
            items.truncate(places.end);
            items.drain(..places.start.min(items.len()));
        }
        keep(&mut self.ids, &places);
        keep(&mut self.scores, &places);
    }

    /// Keeps the matches at these places, in their order.
    pub fn select(&mut self, places: &[u32]) {
        fn select<T: Copy>(items: &[T], places: &[u32]) -> Vec<T> {
            places.iter().filter_map(|place| items.get(*place as usize).copied()).collect()
        }
        (self.ids, self.scores) = (select(&self.ids, places), select(&self.scores, places));
    }

    /// Those of `ids` whose documents have been removed since the query, or no longer match.
    pub fn gone(
        &self,
        ids: &[DocId],
        index: &Index,
        plan: &Plan,
        context: &Context<'_>,
        meter: &WorkMeter<'_>,
    ) -> Result<RoaringBitmap> {
        let (table, mut gone, mut changed) = (&index.table, Vec::new(), Vec::new());
        for id in ids.iter().copied() {
            let entry = table.entry(id);
            if !table.indexed.contains(id)
                || table.first_sequence(id) >= self.next_sequence
                || entry.stamp.expires_at_ms.is_some_and(|time| time <= context.now_ms)
                || context.visible.is_some_and(|visible| !visible(&entry.key))
            {
                gone.push(id);
            } else if table.sequence(id) >= self.next_sequence {
                changed.push(id);
            }
        }
        let mut changed = RoaringBitmap::from_iter(changed);
        if !changed.is_empty() {
            changed -= matching(index, plan, &changed, context, meter)?;
        }
        Ok(changed | RoaringBitmap::from_iter(gone))
    }
}
