//! Trimming that considers the references of consumer groups: DELREF and ACKED.

use ferric_engine::{Malformed, PageSource};

use super::{Bound, Delta, Id, Order, Plan, Stream, Trim};
use crate::Collection;
use crate::page::PageFault;

impl Stream {
    /// Whether a group has not been delivered this entry yet, or has not acknowledged it.
    pub fn is_referenced(&self, id: Id) -> bool {
        self.groups().any(|(_, group)| group.last < id || group.pending().get(id).is_some())
    }

    /// Removes these entries from the pending ones of every group.
    pub fn dereference(&self, ids: &[Id], delta: &mut Delta) {
        for (name, group) in self.groups() {
            let pending = ids.iter().filter(|id| group.pending().get(**id).is_some());
            let pending: Vec<Id> = pending.copied().collect();
            if !pending.is_empty() {
                delta.group(name);
                delta.acknowledge(&pending);
            }
        }
    }
}

impl Trim {
    /// DELREF: trims, and removes the trimmed entries from all groups. Returns their number.
    /// `check` is called with the amount of work and may reject it.
    ///
    /// # Errors
    /// A page cannot be read, or `check` fails.
    pub fn with_references<E: From<PageFault>>(
        &self,
        (stream, pages): (&Stream, &mut dyn PageSource),
        delta: &mut Delta,
        check: impl Fn(usize) -> Result<(), E>,
    ) -> Result<u64, E> {
        let plan = self.exact_plan(stream, pages)?;
        let mut work = plan.chunks as usize + stream.groups().len();
        check(work)?;
        if plan.is_empty() {
            return Ok(0);
        }
        plan.add_to(delta);
        for (name, group) in stream.groups() {
            let mut trimmed = Vec::new();
            for pending in group.pending().iter().take_while(|it| it.id <= plan.last) {
                work += 1;
                check(work)?;
                // Entries that were deleted earlier stay pending, as in Redis.
                trimmed.extend(stream.view().with_entry(pending.id, pages, |entry| entry.id)?);
            }
            if !trimmed.is_empty() {
                delta.group(name);
                delta.acknowledge(&trimmed);
            }
        }
        Ok(plan.removed)
    }

    /// ACKED: trims only entries that no group references. Past the first entry that stays, it
    /// removes up to about `max_scattered` more. Otherwise like [`Trim::with_references`].
    ///
    /// # Errors
    /// The same as for DELREF.
    pub fn acknowledged<E: From<PageFault> + From<Malformed>>(
        &self,
        (stream, pages): (&Stream, &mut dyn PageSource),
        delta: &mut Delta,
        max_scattered: usize,
        check: impl Fn(usize) -> Result<(), E>,
    ) -> Result<u64, E> {
        let first_referenced = stream.groups().flat_map(|(_, group)| {
            group.pending().first().map(|it| it.id).into_iter().chain(group.last.next())
        });
        let first_referenced = first_referenced.min();
        // Before the first referenced entry, whole chunks and pages are removed without being read.
        let mut plan = self.exact_plan(stream, pages)?;
        let blocked = first_referenced.filter(|id| *id <= plan.last);
        if let Some(id) = blocked {
            plan = Trim { bound: Bound::From(id), ..*self }.exact_plan(stream, pages)?;
        }
        check(plan.chunks as usize + stream.groups().len())?;
        let mut prefix = Delta::default();
        if !plan.is_empty() {
            plan.add_to(&mut prefix);
        }
        delta.extend(&prefix);
        if blocked.is_none() {
            return Ok(plan.removed);
        }
        let rest = stream.after(&prefix)?;
        let ids = self.unreferenced((&rest, pages), plan.removed, max_scattered, check)?;
        if !ids.is_empty() {
            let (view, state) = (rest.view(), rest.state);
            delta.extend(&view.delete(&ids, pages)?.0);
            // Trimming does not count as deleting.
            delta.set_state(state.last, state.added, state.max_deleted);
        }
        Ok(plan.removed + ids.len() as u64)
    }

    /// With DELREF and ACKED, Redis trims within a chunk even if trimming is approximate.
    fn exact_plan(&self, stream: &Stream, pages: &mut dyn PageSource) -> Result<Plan, PageFault> {
        Trim { approximate: false, ..*self }.plan(stream.view(), None, pages)
    }

    /// The entries to delete individually, after `removed` others. As in Redis, the search ends
    /// with the first chunk that is not entirely within the trim's bound.
    fn unreferenced<E: From<PageFault>>(
        &self,
        (stream, pages): (&Stream, &mut dyn PageSource),
        removed: u64,
        max: usize,
        check: impl Fn(usize) -> Result<(), E>,
    ) -> Result<Vec<Id>, E> {
        let delivered = stream.groups().map(|(_, group)| group.last).min().unwrap_or(Id::MAX);
        let (mut ids, mut visited, mut outcome) = (Vec::new(), 0, Ok(()));
        let left = |ids: &[Id]| stream.state.length - ids.len() as u64;
        stream.view().visit_chunks(
            (Id::MIN, delivered),
            Order::Ascending,
            pages,
            &mut |chunk| {
                let live = u64::from(chunk.head.live);
                visited += live as usize * stream.groups().len();
                outcome = check(visited);
                if outcome.is_err() || self.exceeds_limit(removed + ids.len() as u64 + live) {
                    return false;
                }
                let is_within = self.takes_all(live, chunk.head.last, left(&ids));
                for entry in chunk.entries() {
                    if self.is_done(left(&ids))
                        || matches!(self.bound, Bound::From(id) if entry.id >= id)
                    {
                        return false;
                    }
                    if !stream.is_referenced(entry.id) {
                        ids.push(entry.id);
                    }
                }
                is_within && ids.len() < max
            },
        )?;
        outcome.map(|()| ids)
    }
}
