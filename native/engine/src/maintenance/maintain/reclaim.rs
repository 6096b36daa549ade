//! Background compaction, driven by the disk budget.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ferric_io::is_full;
use ferric_io::platform::trim_memory;
use ferric_runtime::{thread, time};

use super::Worker;
use super::effort::Situation;
use super::release_pins::Yielded;
use crate::format::address::is_in_log;
use crate::format::record::frame::BLOCK;
use crate::keyspace::live::Share;
use crate::log::{OpenSegment, Tier};
use crate::maintenance::compaction::{CompactionError, Goal, Plan, Planned};
use crate::store::disk_budget::{Budget, DEFAULT_GARBAGE_PERMILLE};

/// Some file systems show the space of removed files late. Nothing is refused for this long.
const LATE_SPACE_TIMEOUT: Duration = Duration::from_secs(3);
/// The poll interval while writers wait for work that is in progress.
const PENDING_PAUSE: Duration = Duration::from_millis(10);
/// Writes are refused after this many fruitless checks in a row, even if clients wrote during each.
const MAX_DISTURBED_CHECKS: u32 = 3;
/// When space is tight, a checkpoint is only worth it for this many times its size in segments.
const CHECKPOINT_GAIN: u64 = 4;

/// The outcome of a step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// Something was done, and more may be possible at once.
    Worked,
    /// Something that is under way elsewhere may free space.
    Pending,
    /// Compaction cannot run: it is paused, or failing.
    Prevented,
    /// Nothing is worth compacting.
    Finished,
}

/// State kept between steps.
#[derive(Default)]
pub(super) struct Reclaim {
    /// The clients' last write count, and the end of the log when it changed. Everything after that
    /// address was written by compaction.
    writes: Option<u64>,
    horizon: u64,
    /// The end of the log, and when it was first seen there.
    end: u64,
    end_seen_ms: u64,
    /// Segments have been sealed or compacted since the heap was last trimmed.
    pub needs_trim: bool,
    /// Consecutive checks that found nothing while clients wrote, and so may have missed a
    /// deletion.
    disturbed: u32,
    awaited: Option<LateSpace>,
    /// When segments were last released without a checkpoint, if none has been taken since.
    pub without_checkpoint: Option<Instant>,
}

/// The space of released files that the file system has yet to show.
struct LateSpace {
    /// The level that the disk should reach.
    level: u64,
    deadline: Instant,
}

impl Worker {
    /// One step of background compaction. Writes that wait are refused if it finds nothing to do.
    pub(super) fn reclaim(&mut self) {
        let log = &self.shared.core.log;
        let writes = log.client_writes();
        if self.reclaim.writes.replace(writes) != Some(writes) {
            self.reclaim.horizon = log.position();
        }
        if self.reclaim.end != log.position() {
            self.reclaim.end = log.position();
            self.reclaim.end_seen_ms = self.shared.core.time.local_ms();
        }
        let budget = self.current_budget();
        let mut progress = self.step(&budget);
        if progress == Progress::Finished && self.is_idle() && self.reclaim.needs_trim {
            // The allocator keeps the buffers of past rounds: tens of megabytes.
            self.reclaim.needs_trim = false;
            trim_memory();
        }
        if matches!(progress, Progress::Prevented | Progress::Finished) {
            self.set_gathering(false);
        }
        let is_disturbed = progress == Progress::Finished
            && budget.blocked().is_some()
            && self.shared.core.log.client_writes() != writes;
        self.reclaim.disturbed =
            if is_disturbed { self.reclaim.disturbed.saturating_add(1) } else { 0 };
        if is_disturbed && self.reclaim.disturbed < MAX_DISTURBED_CHECKS {
            progress = Progress::Pending;
        }
        self.more_to_compact = progress == Progress::Worked;
        if progress != Progress::Worked {
            self.disk.set_paced(false);
        }
        if !budget.is_tight() {
            self.shared.lacks_garbage.store(false, Ordering::Relaxed);
        } else if progress == Progress::Finished
            && budget.min_garbage() < DEFAULT_GARBAGE_PERMILLE / 2
        {
            self.shared.lacks_garbage.store(true, Ordering::Relaxed);
        }
        match (progress, budget.blocked()) {
            (Progress::Pending, blocked) if blocked.is_some() || self.is_gathering() => {
                thread::sleep(PENDING_PAUSE);
                self.more_to_compact = true;
            }
            (Progress::Worked, _) | (_, None) => {}
            (_, Some(tier)) => {
                let writes = (!is_disturbed).then_some(writes);
                self.disk.give_up(tier, writes, progress == Progress::Finished);
            }
        }
    }

    pub(super) fn idle_ms(&self) -> u64 {
        self.shared.core.time.local_ms().saturating_sub(self.reclaim.end_seen_ms)
    }

    fn is_idle(&self) -> bool {
        self.idle_ms() >= self.shared.core.tuning.idle_ms
    }

    fn step(&mut self, budget: &Budget) -> Progress {
        let core = &*self.shared.core;
        if !self.resolver.is_done(core) {
            return Progress::Pending;
        }
        if budget.blocked().is_some() && core.storage.snapshots().revoke_removed(core, &self.files)
        {
            return Progress::Worked;
        }
        let is_prevented = core.awaits_records() || self.shared.compaction.is_paused();
        // Checked before the segment statistics, which miss garbage that arises while they are
        // collected.
        let is_pending =
            (budget.blocked().is_some() || self.is_gathering()) && self.expects_space(budget);
        let demand = self.cloud_demand(budget);
        if (budget.is_tight() || demand.wants_release) && !self.compactor.retired().is_empty() {
            return self.release().map_or(Progress::Prevented, |()| Progress::Worked);
        }
        if is_prevented {
            self.files.growth.set_dormant(false);
            return Progress::Prevented;
        }
        let is_dormant = self.shrink(budget);
        self.leave_large_garbage(budget);
        let all_fits = self.shared.core.residency.memory().all_fits.load(Ordering::Relaxed);
        let frees_memory = self.is_idle() && all_fits;
        if frees_memory && !budget.is_tight() && self.seal_idle_garbage() {
            // The log has moved on, but the store is still idle.
            self.reclaim.end = self.shared.core.log.position();
        }
        let tuning = self.shared.core.tuning;
        let situation = Situation {
            is_tight: budget.is_tight(),
            is_blocked: budget.blocked().is_some(),
            min_garbage: budget.min_garbage(),
            horizon: self.reclaim.horizon,
            is_over_local_limit: demand.is_over_limit,
            is_dormant,
            frees_memory,
            competes_with_reads: !all_fits && self.idle_ms() < tuning.sparing_ms,
            has_room_to_wait: budget.affords(tuning.slack_to_wait_bytes),
            has_room_to_double: budget.affords(budget.measured.stored),
        };
        let effort = situation.effort();
        let (copy, costly) = (budget.copy_limits(), &self.costly_segments(budget));
        let goal = Goal { effort, copy, only: None, costly };
        let planned = match self.compactor.plan(&goal) {
            Planned::Nothing => self.plan_demotion(demand, budget, costly),
            planned => planned,
        };
        match planned {
            Planned::Round(plan) => {
                self.disk.set_paced(budget.is_tight());
                match self.run_round(*plan, budget) {
                    // Those inputs are left alone for a while; others may do.
                    Ok(())
                    | Err(
                        CompactionError::NoSpace
                        | CompactionError::Unavailable
                        | CompactionError::Corrupt { .. },
                    ) => Progress::Worked,
                    Err(CompactionError::Io(error)) if is_full(&error) => Progress::Worked,
                    Err(_) => Progress::Prevented,
                }
            }
            Planned::NotYet => Progress::Worked,
            Planned::Nothing if budget.blocked().is_some() => match self.yield_pins(&goal) {
                Yielded::Released => Progress::Worked,
                Yielded::Soon => Progress::Pending,
                Yielded::Nothing => self.step_without_round(budget, is_pending),
            },
            Planned::Nothing => self.step_without_round(budget, is_pending),
        }
    }

    /// The remaining options when no segment is worth a round.
    fn step_without_round(&mut self, budget: &Budget, is_pending: bool) -> Progress {
        let is_blocked = budget.blocked().is_some();
        match self.gather(budget, is_blocked && !is_pending) {
            Ok(true) => Progress::Worked,
            Err(CompactionError::Halted) => Progress::Prevented,
            _ if is_pending => Progress::Pending,
            _ if is_blocked => {
                // Space that has come back since the measurement may allow a round after all.
                let now = self.disk.refresh();
                let has_grown = now.copy_limits().per_segment > budget.copy_limits().per_segment
                    || now.blocked().is_none();
                if has_grown { Progress::Pending } else { self.last_reserves(budget) }
            }
            _ => Progress::Finished,
        }
    }

    /// Whether work in progress elsewhere will produce garbage or free space.
    fn expects_space(&mut self, budget: &Budget) -> bool {
        let core = &*self.shared.core;
        // A flush that has been logged holds every shard until its garbage is announced.
        drop(core.keyspace.shards()[0].read());
        let (log, states) = (&core.log, core.log.segments.states());
        let unsealed = states
            .iter()
            .filter(|state| state.summary.is_none() && is_in_log(log.segments.start(state.number)));
        let is_sealing = unsealed.count() > 1 + self.failed_seals.len()
            && (!log.needs_opening_frame() || budget.affords_new_segment(0));
        let disk = &self.disk;
        self.reclaim.awaited.take_if(|it| time::now() > it.deadline || disk.level() >= it.level);
        let is_expected = is_sealing
            || self.reclaim.awaited.is_some()
            || core.keyspace.spaces().uncounted.load(Ordering::Relaxed) > 0
            || core.collections.objects().rewriting_from() != u64::MAX
            || budget.blocked().is_some_and(|tier| core.expects_page_garbage(tier))
            || self.compactor.retired_bytes() > 0
            || self.expects_uploads();
        is_expected && !log.admission.is_stuck()
    }

    /// Reclaims space as a last resort before writes are refused: that of the older checkpoint, of
    /// garbage in the open segment, and of a large newest checkpoint.
    fn last_reserves(&mut self, budget: &Budget) -> Progress {
        let [newest, older] = self.checkpointer.stored_bytes();
        let outcome = if older > 0 {
            self.drop_older_checkpoint()
        } else if self.leave_open_segment(budget) {
            return Progress::Pending;
        } else if newest > budget.small_checkpoint() {
            self.release_without_checkpoint()
        } else {
            return Progress::Finished;
        };
        self.disk.watch_quota(true);
        outcome.map_or(Progress::Prevented, |()| Progress::Worked)
    }

    /// The live data of a segment.
    pub(super) fn live_share(&self, number: u64) -> Share {
        let core = &*self.shared.core;
        core.shares(core.log.segments.state(number).as_slice()).pop().unwrap_or_default()
    }

    /// Starts a new segment if the open one may have garbage, so that it can be compacted.
    fn leave_open_segment(&self, budget: &Budget) -> bool {
        let log = &self.shared.core.log;
        let OpenSegment { number, used, .. } = log.open_segment();
        let live = self.live_share(number);
        // Live bytes are estimated by size class: between 3/4 and 3/2 of the real value.
        let garbage = used.saturating_sub(BLOCK + live.bytes / 3 * 2);
        let threshold = if budget.blocked() == Some(Tier::Write) { budget.unit / 8 } else { 0 };
        garbage > threshold
            // Its unused end would be lost until these values have new bases.
            && !live.has_chains()
            && log.segments.start(number) + BLOCK < self.reclaim.horizon
            && budget.affords_new_segment(used.min(live.bytes / 3 * 4))
            && log.leave(number)
    }

    /// A value larger than a segment gets a large segment, which later writes also use. When most
    /// of it is garbage, this starts a new segment, so that the space is reclaimed even if nothing
    /// more is written.
    fn leave_large_garbage(&self, budget: &Budget) {
        let log = &self.shared.core.log;
        let OpenSegment { number, span, used } = log.open_segment();
        let is_garbage =
            span > 1 && used > log.segments.size() && self.live_share(number).bytes < used / 4;
        if is_garbage && budget.affords_new_segment(0) {
            log.leave(number);
        }
    }

    /// Runs a round, and releases its inputs at once if space is tight.
    pub(super) fn run_round(&mut self, plan: Plan, budget: &Budget) -> Result<(), CompactionError> {
        self.disk.begin_round(budget.with_hints(plan.copy_bytes));
        self.shared.in_round.store(true, Ordering::Relaxed);
        self.reclaim.needs_trim = true;
        self.inform_cloud(true);
        let outcome = self.compactor.run(plan, &self.checkpointer, budget.is_tight());
        self.shared.in_round.store(false, Ordering::Relaxed);
        self.shared.retired_bytes.store(self.compactor.retired_bytes(), Ordering::Relaxed);
        if outcome.is_ok() && budget.is_tight() && !self.compactor.retired().is_empty() {
            // A failure has been recorded, and the next step tries again.
            drop(self.release());
        }
        self.disk.end_round();
        match &outcome {
            Ok(())
            | Err(
                CompactionError::Halted | CompactionError::NoSpace | CompactionError::Unavailable,
            ) => {}
            // The leadership has passed during the round, and the new leader rewrites the value.
            Err(CompactionError::Unwritten) if self.shared.core.log.follows() => {}
            Err(error) => {
                if matches!(error, CompactionError::Io(error) if is_full(error)) {
                    self.disk.note_out_of_space();
                }
                self.note_failure(error.to_string());
            }
        }
        outcome
    }

    /// Removes the inputs of finished rounds. That takes a checkpoint if the disk has space for one
    /// and it is worth it; else the store does without one until it has.
    pub(super) fn release(&mut self) -> Result<(), String> {
        let (budget, level) = (self.disk.refresh(), self.disk.level());
        let (retired, size) = (self.compactor.retired_bytes(), self.checkpoint_size());
        let is_pressed = budget.is_tight() || self.is_above_ceiling(&budget);
        let is_worth_it =
            !is_pressed || size <= budget.small_checkpoint() || size * CHECKPOINT_GAIN <= retired;
        let keeps_checkpoint = is_worth_it && budget.affords_checkpoint(size, false);
        if !keeps_checkpoint || self.checkpoint().is_err() {
            self.release_without_checkpoint()?;
        }
        self.disk.end_round();
        self.disk.watch_quota(true);
        // Files have holes, so their lengths overstate the space that is freed.
        let expected = level + retired / 4;
        if budget.is_tight() && self.disk.level() < expected {
            self.checkpointer.reclaim_removed();
            self.reclaim.awaited =
                Some(LateSpace { level: expected, deadline: time::now() + LATE_SPACE_TIMEOUT });
        }
        Ok(())
    }

    /// Removes the inputs of finished rounds and with them all checkpoints, which point into them.
    pub(super) fn release_without_checkpoint(&mut self) -> Result<(), String> {
        self.disk.provide(self.disk.budget().margin());
        let removed = self.compactor.retired().to_vec();
        let outcome = self.checkpointer.release(&removed);
        let left_over = outcome.inspect_err(|error| self.note_failure(error.clone()))?;
        self.note_released(&removed, left_over);
        self.reclaim.without_checkpoint = Some(time::now());
        Ok(())
    }

    pub(super) fn drop_older_checkpoint(&mut self) -> Result<(), String> {
        self.disk.provide(self.disk.budget().margin());
        self.checkpointer.drop_older().inspect_err(|error| self.note_failure(error.clone()))
    }
}
