//! The choice among hits when they come in no order.

use std::cmp::Ordering;

use crate::context::WorkMeter;
use crate::error::Result;
use crate::rank::{Hit, Order, Rank, SortKey};
use crate::request::{Output, Plan};
use crate::row::Row;

impl Hit {
    pub(super) fn compare(&self, other: &Hit, order: Order, plan: &Plan) -> Ordering {
        order.compare(&self.rank(plan), &other.rank(plan)).then_with(|| self.key.cmp(&other.key))
    }

    fn rank(&self, plan: &Plan) -> Rank<'_> {
        let nearest = plan.query.nearest.as_ref();
        Rank {
            sort_value: self.sort_key.as_ref().map(SortKey::value),
            score: self.score,
            distance: nearest.and_then(|nearest| *self.distances.get(nearest.clause)?),
            sequence: self.sequence,
        }
    }
}

/// Hits with their rows. If only the first are wanted, it holds at most twice as many.
pub(super) struct LoadedHits {
    items: Vec<(Hit, Row)>,
    wanted: usize,
}

impl LoadedHits {
    pub fn new(wanted: usize) -> LoadedHits {
        LoadedHits { items: Vec::new(), wanted }
    }

    pub fn push(&mut self, plan: &Plan, item: (Hit, Row), meter: &WorkMeter<'_>) -> Result<()> {
        meter.allocate(memory_bytes(&item))?;
        self.items.push(item);
        if self.items.len() > self.wanted.saturating_mul(2) {
            self.items.sort_by(|a, b| a.0.compare(&b.0, plan.order(), plan));
            self.items.drain(self.wanted..).for_each(|item| meter.free(memory_bytes(&item)));
        }
        Ok(())
    }

    /// The wanted hits, in the request's order.
    pub fn take(&mut self, plan: &Plan) -> Vec<(Hit, Row)> {
        self.items.sort_by(|a, b| a.0.compare(&b.0, plan.order(), plan));
        self.items.truncate(self.wanted);
        std::mem::take(&mut self.items)
    }
}

fn memory_bytes((hit, row): &(Hit, Row)) -> usize {
    let sort_key_bytes = if let Some(SortKey::Text(text)) = &hit.sort_key { text.len() } else { 0 };
    size_of::<Hit>() + sort_key_bytes + row.memory_bytes()
}

/// Brings the hits of several indexes into the request's order, and applies the count of `KNN` and
/// the `LIMIT` of a search.
pub(super) fn merge(plan: &Plan, items: &mut Vec<(Hit, Row)>, total: &mut usize) {
    if let Some(nearest) = &plan.query.nearest {
        items.sort_by(|a, b| a.0.compare(&b.0, Order::Distance, plan));
        items.truncate(nearest.count);
        *total = items.len();
    }
    items.sort_by(|a, b| a.0.compare(&b.0, plan.order(), plan));
    if let Output::Documents { offset, count, .. } = plan.output {
        items.truncate(offset + count);
        items.drain(..offset.min(items.len()));
    }
}
