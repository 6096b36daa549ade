//! The matches of a query, before their documents are read.

use std::cmp::Ordering;
use std::sync::Arc;

use super::{Order, Page, Rank, SortKey};
use crate::request::{Output, Plan, Request};

/// A matching document.
#[derive(Clone, Debug, PartialEq)]
pub struct Hit {
    /// Its key.
    pub key: Arc<[u8]>,
    /// [`Stamp::version`](crate::Stamp::version) when it matched.
    pub version: u64,
    /// Its relevance, if the request needs it.
    pub score: f64,
    /// Its distance for each vector clause of the query, unless it is outside the radius.
    pub distances: Vec<Option<f32>>,
    /// Its value of the `SORTBY` field, if the index holds that.
    pub sort_key: Option<SortKey>,
    /// Its place in the order in which its index received the documents, which breaks ties.
    pub sequence: u64,
}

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

/// The best matches in one or more indexes, before `LIMIT`'s offset is applied.
pub struct Hits {
    request: Request,
    total: usize,
    hits: Vec<Hit>,
}

impl Hits {
    /// The hits of a request out of `total` matches, for example as another node has sent them.
    pub fn new(request: Request, total: usize, hits: Vec<Hit>) -> Hits {
        Hits { request, total, hits }
    }

    /// The number of matches.
    pub fn total(&self) -> usize {
        self.total
    }

    /// The matches that can appear in the reply, in no order.
    pub fn hits(&self) -> &[Hit] {
        &self.hits
    }

    /// Adds the hits of the same request in an index with other keys. Each index computes its
    /// scores from its own word statistics.
    pub fn merge(&mut self, other: Hits) {
        self.total += other.total;
        self.hits.extend(other.hits);
        keep_nearest(&self.request.plan, &mut self.hits, &mut self.total, |hit| hit);
    }

    /// Selects the hits that the reply is made of.
    pub fn into_page(mut self) -> Page {
        let plan = &*self.request.plan;
        let is_selected = plan.sort_loader().is_none();
        if is_selected {
            select(plan, &mut self.hits, |hit| hit);
        }
        Page::new(self.request, self.total, self.hits, is_selected)
    }

    /// Keeps every hit that can appear in a reply which is merged on another node. The page is
    /// then loaded as usual, and ends with [`Page::finish_part`].
    pub fn into_part(self) -> Page {
        Page::new(self.request, self.total, self.hits, false)
    }
}

/// Of the neighbors from several indexes, keeps as many as the `KNN` clause asks for.
pub(super) fn keep_nearest<T>(
    plan: &Plan,
    items: &mut Vec<T>,
    total: &mut usize,
    hit: fn(&T) -> &Hit,
) {
    if let Some(nearest) = &plan.query.nearest {
        items.sort_unstable_by(|a, b| hit(a).compare(hit(b), Order::Distance, plan));
        items.truncate(nearest.count);
        *total = items.len();
    }
}

/// Sorts hits in the request's order, and applies the `LIMIT` of a search.
pub(super) fn select<T>(plan: &Plan, items: &mut Vec<T>, hit: fn(&T) -> &Hit) {
    items.sort_unstable_by(|a, b| hit(a).compare(hit(b), plan.order(), plan));
    if let Output::Documents { offset, count, .. } = plan.output {
        keep_range(items, offset, count);
    }
}

/// Applies a `LIMIT`.
pub(crate) fn keep_range<T>(items: &mut Vec<T>, offset: usize, count: usize) {
    items.truncate(offset + count);
    items.drain(..offset.min(items.len()));
}
