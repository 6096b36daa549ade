//! Compaction that an operator has asked for.

use std::collections::BTreeSet;

use ferric_runtime::random::HashSet;

use super::{Done, Worker};
use crate::format::address::is_in_log;
use crate::maintenance::compaction::{CompactionError, Effort, Goal, Planned};
use crate::store::disk_budget::CopyLimits;
use crate::store::seal::seal_corrupt;

/// Manual compaction releases its inputs when they are this many segments, and as large as the
/// index.
const MANUAL_BATCH: u64 = 4;

/// A compaction that an operator has asked for.
pub(super) struct Manual {
    pub waiting: Vec<Done>,
    /// The segments that it covers. Later ones are left alone, so that it ends.
    segments: HashSet<u64>,
    /// The clients' writes when it began.
    writes: u64,
    is_last_pass: bool,
    /// The error if corruption was found.
    outcome: Result<(), String>,
}

impl Worker {
    /// Makes as many segments as possible fit for compaction.
    pub(super) fn prepare_manual(&mut self) {
        let core = &*self.shared.core;
        while self.resolver.step(core) {}
        self.compactor.retry_unreadable();
        self.failed_seals.retain(|&number| {
            if core.is_corrupt_at(core.log.segments.start(number)) {
                seal_corrupt(core, number);
            }
            core.log.segments.state(number).is_some_and(|state| state.summary.is_none())
        });
    }

    /// Begins a manual compaction of the segments that are sealed now.
    pub(super) fn begin_manual(&mut self, waiting: Vec<Done>) {
        self.prepare_manual();
        let log = &self.shared.core.log;
        let sealed = log.segments.states().into_iter().filter(|state| state.summary.is_some());
        let segments = sealed.map(|state| state.number).collect();
        let writes = log.client_writes();
        self.manual =
            Some(Manual { waiting, segments, writes, is_last_pass: false, outcome: Ok(()) });
    }

    /// Runs one round of the manual compaction, if there is one. Calls its waiters when it ends.
    pub(super) fn continue_manual(&mut self) {
        let Some(mut manual) = self.manual.take() else { return };
        let outcome = match self.manual_step(&mut manual) {
            Ok(true) => {
                self.manual = Some(manual);
                return;
            }
            Ok(false) => manual.outcome,
            Err(error) => Err(error),
        };
        let outcome = outcome.and(self.release_manual());
        manual.waiting.into_iter().for_each(|done| done(outcome.clone()));
    }

    /// Removes the last inputs of a manual compaction.
    pub(super) fn release_manual(&mut self) -> Result<(), String> {
        self.set_gathering(false);
        let released = match self.has_space_for_checkpoint(true) {
            true => self.checkpoint(),
            false if self.compactor.retired().is_empty() => Ok(()),
            false => self.release_without_checkpoint(),
        };
        self.disk.watch_quota(true);
        self.disk.refresh();
        released
    }

    /// False when there is nothing left to do.
    fn manual_step(&mut self, manual: &mut Manual) -> Result<bool, String> {
        Ok(self.manual_round(Effort::Everything, &manual.segments, &mut manual.outcome)?
            || self.begin_last_pass(manual))
    }

    /// Compacts some of `segments`, or makes space for that. False if none can be compacted. The
    /// error of a corrupt one is left in `corruption`.
    pub(super) fn manual_round(
        &mut self,
        effort: Effort,
        segments: &HashSet<u64>,
        corruption: &mut Result<(), String>,
    ) -> Result<bool, String> {
        if !self.resolver.is_done(&self.shared.core) {
            return Err(CompactionError::Halted.to_string());
        }
        let budget = self.current_budget();
        let (costly, none) = (self.costly_segments(&budget), BTreeSet::new());
        let only = Some(segments);
        let goal = |copy, costly| Goal { effort, copy, only, costly };
        let Planned::Round(plan) = self.compactor.plan(&goal(budget.copy_limits(), &costly)) else {
            if matches!(self.compactor.plan(&goal(CopyLimits::NONE, &none)), Planned::Round(_)) {
                // A pin may have moved between the two plans, so space need not be the cause.
                let limited = goal(budget.copy_limits(), &costly);
                if matches!(self.compactor.plan(&limited), Planned::Round(_)) {
                    return Ok(true);
                }
                if !self.compactor.retired().is_empty() {
                    return self.release().map(|()| true);
                }
                return match self.gather(&budget, !costly.is_empty()) {
                    Ok(true) => Ok(true),
                    Ok(false) => Err(CompactionError::NoSpace.to_string()),
                    Err(error) => Err(error.to_string()),
                };
            }
            return Ok(false);
        };
        match self.run_round(*plan, &budget) {
            Ok(()) => {}
            // That segment is left alone now; the others are compacted nevertheless.
            Err(error @ CompactionError::Corrupt { .. }) => *corruption = Err(error.to_string()),
            Err(error) => return Err(error.to_string()),
        }
        let batch = MANUAL_BATCH * self.shared.core.log.segments.size();
        let is_enough = self.compactor.retired_bytes() >= batch.max(self.checkpoint_size());
        if is_enough && !self.compactor.retired().is_empty() {
            self.release()?;
        }
        Ok(true)
    }

    /// The first pass copies tombstones until the values that they delete are gone, and new bases
    /// leave garbage of their own. One more pass removes both; false if that has been done.
    fn begin_last_pass(&self, manual: &mut Manual) -> bool {
        let log = &self.shared.core.log;
        let is_quiet = log.client_writes() == manual.writes;
        let states = log.segments.states().into_iter().filter(|state| {
            let is_merged = !is_in_log(log.segments.start(state.number));
            state.summary.is_some_and(|summary| is_quiet || is_merged && summary.tombstones > 0)
        });
        manual.segments = states.map(|state| state.number).collect();
        !std::mem::replace(&mut manual.is_last_pass, true)
    }
}
