//! Keeps the disk budget's reserve for new bases current, and shrinks it when writes need the
//! space.
//!
//! *Gathering* gives every value that has deltas a new base, in the order of [`Scatter`]. Only
//! deletions continue meanwhile: new deltas would tie the segments together again.

use std::collections::BTreeSet;

use super::Worker;
use crate::maintenance::compaction::{CompactionError, Scatter};
use crate::maintenance::disk::Peak;
use crate::store::disk_budget::Budget;

/// State kept between steps of compaction.
#[derive(Default)]
pub(super) struct Gather {
    scan: Option<Scan>,
    /// A gathering is under way.
    is_active: bool,
}

/// The last scan of the chains.
struct Scan {
    scatter: Scatter,
    /// The end of the log, and the bytes of values with deltas, at that time.
    position: u64,
    changed_bytes: u64,
}

impl Worker {
    /// Measures the disk. Scans the chains first, unless all of them can be rewritten at once.
    pub(super) fn current_budget(&mut self) -> Budget {
        let (core, budget) = (&*self.shared.core, self.disk.refresh());
        if budget.affords_all_bases() && !self.is_gathering() {
            if self.gather.scan.take().is_some() {
                self.disk.set_peak(None);
            }
            return budget;
        }
        let position = core.log.position();
        let changed_bytes = core.collections.objects().heap.changed();
        let is_exact = budget.blocked().is_some() || self.is_gathering();
        let tolerated = if is_exact { 0 } else { budget.unit / 2 };
        let is_current = |scan: &Scan| {
            scan.position.abs_diff(position) <= tolerated
                && scan.changed_bytes.abs_diff(changed_bytes) <= tolerated
        };
        if self.gather.scan.as_ref().is_some_and(is_current) || !self.resolver.is_done(core) {
            return budget;
        }
        let scatter = Scatter::scan(core);
        self.disk.set_peak(Some(Peak { bytes: scatter.peak(), position }));
        self.gather.scan = Some(Scan { scatter, position, changed_bytes });
        self.disk.refresh()
    }

    /// Segments that must wait for a gathering: rewriting their values out of order could use up
    /// the reserve without releasing anything.
    pub(super) fn costly_segments(&self, budget: &Budget) -> BTreeSet<u64> {
        let scan = self.gather.scan.as_ref();
        scan.map(|it| it.scatter.costlier_than(budget.round_base_bytes())).unwrap_or_default()
    }

    pub(super) fn is_gathering(&self) -> bool {
        self.gather.is_active
    }

    /// Takes a step of the gathering that is under way, or begins one if it `may_begin` and would
    /// free space. False if there was nothing to do.
    ///
    /// # Errors
    /// The next value does not fit, or compaction was interrupted.
    pub(super) fn gather(
        &mut self,
        budget: &Budget,
        may_begin: bool,
    ) -> Result<bool, CompactionError> {
        if !self.is_gathering() {
            if !may_begin || !self.is_worth_gathering(budget) {
                return Ok(false);
            }
            self.set_gathering(true);
            // The order must include the deltas that were logged before writes were stopped.
            self.current_budget();
        }
        let mut written = 0;
        for next in self.gather.scan.iter().flat_map(|it| &it.scatter.rewrites) {
            match self.compactor.rewrite(next) {
                Ok(true) => written += next.bytes.max(1),
                // A value that cannot be rewritten only keeps its own segments.
                Ok(false) | Err(CompactionError::Unwritten) => {}
                Err(_) if written > 0 => return Ok(true),
                Err(error) => return Err(error),
            }
            if written > budget.unit {
                return Ok(true);
            }
        }
        self.set_gathering(false);
        Ok(written > 0)
    }

    fn is_worth_gathering(&self, budget: &Budget) -> bool {
        let Some(Scan { scatter, .. }) = &self.gather.scan else { return false };
        budget.scattered() > 0
            || scatter.excess > budget.unit / 2
            || !self.costly_segments(budget).is_empty()
    }

    pub(super) fn set_gathering(&mut self, is_active: bool) {
        if std::mem::replace(&mut self.gather.is_active, is_active) != is_active {
            self.disk.hold_writes(is_active);
            self.disk.refresh();
        }
    }
}
