//! The pending entries that XREADGROUP's CLAIM may take, in the order in which it takes them.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::PageSource;

use super::span::{Span, claim_order, split_order};
use super::{Group, Located};
use crate::page::PageFault;
use crate::stream::Id;

/// An entry, or a span that stands for its entries until one of them may be next.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    /// Whether it has an owner, and its time or position.
    order: (bool, u64),
    id: Id,
    entry: Option<Located>,
}

/// Released entries in the order of their release, then idle ones by the time of their delivery.
///
/// It holds the resident ones, and the remaining ones of each page that has supplied an entry.
pub struct IdleEntries<'g> {
    group: &'g Group,
    now_ms: u64,
    min_idle_ms: u64,
    heap: BinaryHeap<Reverse<Candidate>>,
    wait_ms: Option<u64>,
}

impl Group {
    /// The entries that are released, or have been idle for at least `min_idle_ms`. `check` is
    /// called with the amount of work and may reject it.
    ///
    /// # Errors
    /// `check` fails.
    pub fn idle_entries<E>(
        &self,
        now_ms: u64,
        min_idle_ms: u64,
        check: impl FnOnce(usize) -> Result<(), E>,
    ) -> Result<IdleEntries<'_>, E> {
        let heap = BinaryHeap::new();
        let mut idle = IdleEntries { group: self, now_ms, min_idle_ms, heap, wait_ms: None };
        // Fast path: a consumer's loop sends CLAIM with every read, and usually nothing is idle.
        if self.pending_count() == 0
            || self.released_count() == 0 && !idle.admits((true, self.earliest_delivery_ms()))
        {
            return Ok(idle);
        }
        check(self.pending.len() + self.spans.len())?;
        idle.add_entries(self.pending.iter().map(Located::resident));
        self.spans.iter().for_each(|span| idle.add_span(span));
        let owned = self.pending.iter().filter(|it| !it.is_released()).map(|it| it.delivered_ms);
        let earliest_ms = owned.chain(self.spans.iter().map(|span| span.earliest_ms())).min();
        self.earliest_ms.0.store(earliest_ms.unwrap_or(u64::MAX), Relaxed);
        Ok(idle)
    }
}

impl IdleEntries<'_> {
    /// Once all entries have been taken: no other becomes idle within this many milliseconds.
    pub fn wait_ms(&self) -> Option<u64> {
        self.wait_ms
    }

    /// Takes the next entry.
    ///
    /// # Errors
    /// A page cannot be read.
    pub fn next(&mut self, pages: &mut dyn PageSource) -> Result<Option<Located>, PageFault> {
        while let Some(Reverse(Candidate { order, id, entry })) = self.heap.pop() {
            let (None, Some(span)) = (entry, self.group.span_of(id)) else { return Ok(entry) };
            let entries: Vec<Located> = span.open(pages)?.live().collect::<Result<_, _>>()?;
            let Some(least) = entries.iter().map(|it| claim_order(&it.pending)).min() else {
                continue;
            };
            if split_order(least) > order {
                // Its earliest entries have been removed, so other spans may come first.
                span.raise_bound(least);
                self.add_span(span);
            } else {
                self.add_entries(entries.into_iter());
            }
        }
        Ok(None)
    }

    /// Whether an entry with this order can be claimed now. If not, notes when it can.
    fn admits(&mut self, (is_owned, time_ms): (bool, u64)) -> bool {
        let wait_ms = self.min_idle_ms.saturating_sub(self.now_ms.saturating_sub(time_ms));
        if is_owned && wait_ms > 0 {
            self.wait_ms = Some(self.wait_ms.map_or(wait_ms, |least| least.min(wait_ms)));
            return false;
        }
        true
    }

    fn add_span(&mut self, span: &Span) {
        let order = split_order(span.bound());
        if self.admits(order) {
            self.heap.push(Reverse(Candidate { order, id: span.first, entry: None }));
        }
    }

    fn add_entries(&mut self, entries: impl Iterator<Item = Located>) {
        let candidates = entries.map(|entry| Candidate {
            order: (!entry.pending.is_released(), entry.pending.delivered_ms),
            id: entry.pending.id,
            entry: Some(entry),
        });
        let admitted: Vec<_> = candidates.filter(|it| self.admits(it.order)).map(Reverse).collect();
        self.heap.append(&mut admitted.into());
    }
}
