//! The disk budget: the one place that decides which writes may use the remaining space.
//!
//! A log needs space to free space. This module measures the disk ten times a second and after each
//! step of compaction, divides what is left (`store/disk_budget.rs`, which draws the quantities), and gives the log its limits
//! (`log/admission.rs`). It also holds the reserve as files (`log/reserve.rs`) and hands them out.
//! Further files cover the writes that are admitted between two measurements (`log/runway.rs`).
//! `maintain/reclaim.rs` acts on the result.

mod estimate;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ferric_io::{Volume, is_full};
use ferric_runtime::sync::Mutex;
use ferric_runtime::time;

use crate::format::address::is_in_log;
use crate::format::record::frame::BLOCK;
use crate::log::{Files, Grant, TIERS, Tier};
use crate::store::core::Core;
use crate::store::disk_budget::{Budget, MAX_SPACE_BYTES, Measurement};
use crate::store::offload::Pace;
use crate::store::options::Options;
use crate::store::stats::Stats;
use estimate::default_runway;
pub(crate) use estimate::largest_segment;
pub use estimate::usable_space;

/// Segments that a probe tries to allocate.
const PROBED_SEGMENTS: u64 = 16;
/// Time between two probes while nothing is released.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A quota that no probe has reached for this long is taken to be lifted.
const QUOTA_TTL: Duration = Duration::from_secs(60);
/// Maximum files held for the default runway. A cluster's segments need this many.
const RUNWAY_FILES: u64 = 4;
/// How long a measurement waits for a segment's allocation. After that it may find too little.
const ALLOCATION_TIMEOUT: Duration = Duration::from_millis(50);

/// The space found by allocating files, after the file system has refused space that it reported as
/// free.
#[derive(Clone, Copy)]
struct Probe {
    pool: u64,
    /// [`Layout::consumed`] at the time.
    consumed: u64,
    at: Instant,
    /// When a probe last met the limit.
    limited_at: Instant,
}

/// The disk space that the segments take.
struct Layout {
    /// The address up to which the log has files.
    allocated_end: u64,
    /// Bytes of frames in all segments, and in those without a summary.
    used: u64,
    unhinted: u64,
    segments: u64,
    /// Grows by the space that the log and compaction take.
    consumed: u64,
}

/// The running round of compaction.
#[derive(Clone, Copy)]
struct Round {
    planned_bytes: u64,
    /// [`Files::merged_bytes`] when it began.
    merged_before: u64,
}

/// The runway that a recent long write has needed.
#[derive(Clone, Copy)]
struct LongRunway {
    bytes: u64,
    needed_at: Instant,
}

/// The space that rewriting the values with deltas needs at a time.
#[derive(Clone, Copy)]
pub(crate) struct Peak {
    pub bytes: u64,
    /// The end of the log when that was found.
    pub position: u64,
}

#[derive(Clone, Copy)]
struct Measured {
    budget: Budget,
    volume: Volume,
}

struct State {
    /// The last answer of the file system.
    volume: Volume,
    probe: Option<Probe>,
    /// Size of a hint for one segment.
    hint: u64,
    round: Option<Round>,
    paced: bool,
    long_runway: Option<LongRunway>,
    peak: Option<Peak>,
    /// See [`Disk::hold_writes`].
    holds_writes: bool,
    /// See [`Budget::last_resort`].
    floors: [u64; TIERS],
}

impl State {
    /// Bytes that the running round has yet to write.
    fn unwritten(&self, files: &Files) -> u64 {
        let end = self.round.map_or(0, |it| it.merged_before + it.planned_bytes);
        end.saturating_sub(files.merged_bytes.load(Ordering::Relaxed))
    }
}

/// The disk budget of one store.
pub(crate) struct Disk {
    core: Arc<Core>,
    files: Arc<Files>,
    holds_reserve: bool,
    /// Held while measuring, and while reserve files are created or removed.
    state: Mutex<State>,
    /// The last result, for callers that must not wait for the file system.
    last: Mutex<Measured>,
}

impl Disk {
    /// Measures at once, so that the first write already has its limit.
    pub(crate) fn new(core: Arc<Core>, files: Arc<Files>, options: &Options) -> Arc<Disk> {
        let volume = Volume::with_free(u64::MAX);
        let hint = core.log.segments.size() / 4;
        let state = State {
            volume,
            probe: None,
            hint,
            round: None,
            paced: false,
            long_runway: None,
            peak: None,
            holds_writes: false,
            floors: [0; TIERS],
        };
        let disk = Disk {
            core,
            files,
            holds_reserve: options.maintenance,
            state: Mutex::new(state),
            last: Mutex::new(Measured { budget: Budget::default(), volume }),
        };
        disk.refresh();
        Arc::new(disk)
    }

    /// Measures the disk, gives the log new limits, and lets waiting writers try again.
    pub(crate) fn refresh(&self) -> Budget {
        let log = &self.core.log;
        let mut state = self.state.lock();
        self.fit_runway(&mut state);
        let mut budget = self.measure(&mut state);
        let now_ms = self.core.time.steady_ms();
        let cloud = self.core.storage.remote().offload().filter(|_| self.holds_reserve);
        let Pace { is_offloading, headroom } =
            cloud.map(|it| it.pace(&self.core, &budget)).unwrap_or_default();
        log.admission.grant(&Grant {
            is_offloading,
            headroom,
            position: budget.measured.position,
            ends: budget.ends(state.floors),
            tight: budget.is_tight(),
            paced: state.paced && budget.is_tight(),
            nearly_full: budget.is_nearly_full(),
            obtainable: budget.measured.stored + budget.measured.pool,
            now_ms,
        });
        let runway = match self.files_to_hold(&budget) {
            0 => u64::MAX,
            _ => default_runway(&state.volume, log.segments.size()).max(budget.measured.runway),
        };
        log.runway.grant(budget.measured.allocated_end, runway);
        budget.measured.blocked = log.admission.blocked();
        *self.last.lock() = Measured { budget, volume: state.volume };
        drop(state);
        log.release_stalled(now_ms);
        budget
    }

    /// Extends the runway for a write that is longer than it. The files for that are made before
    /// the measurement that admits the write.
    fn fit_runway(&self, state: &mut State) {
        let log = &self.core.log;
        let longest = log.runway.take_longest();
        let is_unused = || self.layout().allocated_end >= log.position();
        state.long_runway.take_if(|it| log.admission.is_abandoned(it.needed_at) && is_unused());
        let before = state.long_runway.map_or(0, |it| it.bytes);
        if longest > default_runway(&state.volume, log.segments.size()) && longest >= before {
            state.long_runway = Some(LongRunway { bytes: longest, needed_at: time::now() });
            if longest > before {
                let budget = self.measure(state);
                self.grow_reserve(&budget, budget.round_bound(state.unwritten(&self.files)));
            }
        }
    }

    /// The result of the last measurement.
    pub(crate) fn budget(&self) -> Budget {
        self.last.lock().budget
    }

    fn layout(&self) -> Layout {
        let (log, states) = (&self.core.log, self.core.log.segments.states());
        let position = log.position();
        let (mut used, mut unhinted, mut allocated_end) = (0, 0, None);
        for state in &states {
            let start = log.segments.start(state.number);
            let end = log.segments.start(state.number + u64::from(state.span));
            match state.summary {
                Some(summary) => used += summary.end - start,
                None if is_in_log(start) => unhinted += position.clamp(start, end) - start,
                None => used += end - start,
            }
            if is_in_log(start) && !state.has_file {
                allocated_end = allocated_end.or(Some(start));
            }
        }
        let allocated_end = allocated_end.unwrap_or_else(|| {
            let ends = states.iter().map(|it| log.segments.start(it.number + u64::from(it.span)));
            ends.rev().find(|&end| is_in_log(end - 1)).unwrap_or(position)
        });
        Layout {
            allocated_end,
            used: used + unhinted,
            unhinted,
            segments: states.len() as u64,
            consumed: allocated_end + self.files.merged_bytes.load(Ordering::Relaxed),
        }
    }

    /// The store's own files are counted before the free space, so that a file that is made in
    /// between is missing from the result and not counted twice.
    fn measure(&self, state: &mut State) -> Budget {
        let (log, files) = (&self.core.log, &self.files);
        let (layout, durable) = (self.layout(), log.durable());
        let allocation = files.allocated_end.try_lock_for(ALLOCATION_TIMEOUT);
        // A segment has its space some syncs before it is listed with its file.
        let unlisted =
            allocation.as_ref().map_or(0, |end| end.saturating_sub(layout.allocated_end));
        let (held, missing) = (self.held(), files.growth.missing_bytes());
        let merged_bytes = files.merged_bytes.load(Ordering::Relaxed);
        // An error here says nothing about space; writes report what is wrong with the disk.
        state.volume = files.io.volume(&files.dir).unwrap_or(state.volume);
        drop(allocation);
        let (size, preallocates) = (log.segments.size(), state.volume.preallocates);
        let known = match state.probe {
            _ if files.was_refused.load(Ordering::Acquire) => held,
            Some(probe) => (probe.pool + probe.consumed).saturating_sub(layout.consumed + unlisted),
            None => MAX_SPACE_BYTES,
        };
        // The open segment's file grows into the free space, as far as there is any.
        let free = state.volume.free.min(MAX_SPACE_BYTES);
        let promised = missing.min(free).min(known.saturating_sub(held));
        let allocated_end = (layout.allocated_end + unlisted + promised).saturating_sub(missing);
        let changed = self.core.image_space(self.core.collections.objects().heap.changed());
        // Everything logged since the segment statistics were taken may be deltas.
        let peak =
            state.peak.map_or(changed, |it| it.bytes + log.position().saturating_sub(it.position));
        Budget::of(Measurement {
            segment_size: size,
            pool: (free + held).min(known) - promised,
            position: log.position(),
            allocated_end: if preallocates { allocated_end } else { durable },
            preallocates,
            stored: log.segments.disk_bytes() + unlisted,
            segments: layout.segments,
            used: layout.used,
            runway: match state.long_runway {
                Some(long) => long.bytes,
                None => default_runway(&state.volume, size).min(RUNWAY_FILES * size),
            },
            unhinted: layout.unhinted,
            hint: state.hint,
            image: self.core.largest_image().filter(|_| !log.follows()),
            changed,
            peak: peak.min(changed),
            has_pages: self.core.collections.pages().may_exist(),
            holds_writes: state.holds_writes,
            is_watched: self.holds_reserve,
            round_planned: state.round.map_or(0, |it| it.planned_bytes),
            round_written: state.round.map_or(0, |it| merged_bytes - it.merged_before),
            probed: state.probe.is_some(),
            wanted: log.admission.wanted(),
            blocked: log.admission.blocked(),
        })
    }

    /// Bytes of the files that hold space and have no contents.
    fn held(&self) -> u64 {
        self.files.held_bytes()
    }

    /// Sets whether compaction is working for space, so that writers are slowed to its pace.
    pub(crate) fn set_paced(&self, paced: bool) {
        self.state.lock().paced = paced;
    }

    /// With `None` the reserve covers all values with deltas.
    pub(crate) fn set_peak(&self, peak: Option<Peak>) {
        self.state.lock().peak = peak;
    }

    /// Sets whether only deletions get space, from the next measurement on.
    pub(crate) fn hold_writes(&self, holds: bool) {
        self.state.lock().holds_writes = holds;
    }

    /// Sets space aside for a round that will write about `bytes`, until [`Disk::end_round`].
    pub(crate) fn begin_round(&self, bytes: u64) {
        let merged_before = self.files.merged_bytes.load(Ordering::Relaxed);
        self.state.lock().round = Some(Round { planned_bytes: bytes, merged_before });
        let budget = self.refresh();
        let bytes = budget.round_bound(bytes);
        self.files.spares_free_space.store(!budget.has_free(bytes), Ordering::Release);
        self.provide(bytes);
    }

    pub(crate) fn end_round(&self) {
        self.state.lock().round = None;
        self.files.spares_free_space.store(false, Ordering::Release);
    }

    /// Whether [`Disk::provide`] would give up a file for `bytes`.
    pub(crate) fn needs_held_files(&self, bytes: u64) -> bool {
        if self.budget().has_free(bytes) {
            return false;
        }
        let pool = self.measure(&mut self.state.lock()).measured.pool;
        let held = self.held();
        held > 0 && pool.saturating_sub(held) < bytes
    }

    /// Gives up held files until `bytes` are free, or none is left.
    pub(crate) fn provide(&self, bytes: u64) {
        if self.budget().has_free(bytes) {
            return;
        }
        let mut state = self.state.lock();
        let free = self.measure(&mut state).measured.pool.saturating_sub(self.held());
        let lacking = bytes.saturating_sub(free).div_ceil(1 << self.files.shift);
        // If that fails, so does the write that needs the space, and it is reported there.
        if lacking > self.files.reserve_files()
            && self.core.keyspace.spaces().was_flushed.load(Ordering::Acquire)
        {
            drop(self.files.release_last_reserve());
        }
        drop(self.files.shrink_reserve(lacking));
    }

    /// Provides the space for a segment's hint; false if compaction needs that space.
    pub(crate) fn provide_for_hint(&self, bytes: u64) -> bool {
        let mut state = self.state.lock();
        state.hint = bytes.max(state.hint / 2).min(self.core.log.segments.size());
        let is_affordable = !self.holds_reserve
            || self.budget().has_free(bytes)
            || self.measure(&mut state).affords_hint(bytes);
        drop(state);
        if is_affordable {
            self.provide(bytes + BLOCK);
        }
        is_affordable
    }

    /// Brings the number of reserve files to its target, as far as there is space. If another round
    /// `follows` at once, the space for it stays free.
    pub(crate) fn hold_reserve(&self, follows: bool) {
        let mut state = self.state.lock();
        let budget = self.measure(&mut state);
        if self.files_to_hold(&budget) > 0 && budget.affords(self.files.last_reserve_bytes()) {
            self.core.keyspace.spaces().was_flushed.store(false, Ordering::Release);
            // The next call tries again.
            drop(self.files.keep_last_reserve());
        }
        let round = if follows { budget.with_hints(budget.unit) } else { 0 };
        self.grow_reserve(&budget, budget.round_bound(round));
        let excess = self.files.reserve_files().saturating_sub(self.files_to_hold(&budget));
        drop(self.files.shrink_reserve(excess));
    }

    fn files_to_hold(&self, budget: &Budget) -> u64 {
        let holds = self.holds_reserve && budget.measured.preallocates;
        let files = if holds { budget.reserve_files() } else { 0 };
        // Its log is nearly all garbage, and one file lets that log continue.
        if self.files.growth.is_dormant() { files.min(1) } else { files }
    }

    /// Adds the reserve files that are missing, as far as `kept` bytes stay free.
    fn grow_reserve(&self, budget: &Budget, kept: u64) {
        let missing = self.files_to_hold(budget).saturating_sub(self.files.reserve_files());
        let free = budget.measured.pool.saturating_sub(self.held() + kept);
        let mut files = 0..missing.min(free / budget.measured.segment_size);
        // The next call tries again, and until then the reserve is judged by free space.
        drop(files.try_for_each(|_| self.files.grow_reserve()));
    }

    /// Probes for a quota if a file was refused although there seemed to be space, and periodically
    /// while the quota may still apply. `at_once` says that the answer has changed or must be
    /// current.
    pub(crate) fn watch_quota(&self, at_once: bool) {
        let mut state = self.state.lock();
        let is_due = state.probe.is_some_and(|probe| {
            let is_used_up = self.layout().consumed.saturating_sub(probe.consumed) > probe.pool / 4;
            at_once || is_used_up || time::since(probe.at) > PROBE_INTERVAL
        });
        if is_due || self.files.was_refused.load(Ordering::Acquire) {
            self.probe(&mut state);
        }
    }

    /// Notes that background work has run out of space that the budget had granted.
    pub(crate) fn note_out_of_space(&self) {
        self.probe(&mut self.state.lock());
    }

    /// Finds out how much can be allocated: a user's quota does not show in the free space.
    fn probe(&self, state: &mut State) {
        let (files, size) = (&self.files, self.core.log.segments.size());
        let consumed = self.layout().consumed;
        let free = files.io.volume(&files.dir).map_or(0, |volume| volume.free);
        let wanted = (PROBED_SEGMENTS + self.core.log.admission.wanted() / size).min(free / size);
        let mut made = 0;
        let outcome = (0..wanted).try_for_each(|_| files.grow_reserve().map(|()| made += 1));
        let (pool, at) = (self.held(), time::now());
        // Files that cannot be removed count as held, and the next `hold_reserve` removes them.
        drop(files.shrink_reserve(made));
        files.was_refused.store(false, Ordering::Release);
        let limited_at = match outcome {
            Err(error) if is_full(&error) => Some(at),
            // Without background work, probes are too rare to keep up with writers.
            _ if !self.holds_reserve => None,
            _ => state.probe.map(|last| last.limited_at).filter(|it| time::since(*it) < QUOTA_TTL),
        };
        state.probe = limited_at.map(|limited_at| Probe { pool, consumed, at, limited_at });
    }

    /// A number that grows by the space that is freed, regardless of what the log allocates
    /// meanwhile.
    pub(crate) fn level(&self) -> u64 {
        let measured = self.measure(&mut self.state.lock()).measured;
        measured.pool + measured.allocated_end
    }

    /// Refuses the writes of the tiers up to `last`, because compaction can do nothing for them.
    /// See `Admission::refuse` for `writes`. If compaction `is_finished`, and not merely held up,
    /// deletions may use the reserve first.
    pub(crate) fn give_up(&self, last: Tier, writes: Option<u64>, is_finished: bool) {
        let log = &self.core.log;
        if is_finished && last > Tier::Write {
            let mut state = self.state.lock();
            state.floors = self.measure(&mut state).last_resort(log.follows());
        }
        // Rewriting pages can continue in the reserve, and may then free space for earlier tiers.
        let continues =
            is_finished && last >= Tier::Reclaim && self.core.collections.pages().is_reclaiming();
        let first = if continues { Tier::Reclaim } else { Tier::Write };
        log.admission.refuse(first..=last, writes);
        self.refresh();
    }

    /// Adds the disk metrics. `garbage` is the bytes that compaction could free.
    pub(crate) fn add_to(&self, stats: &mut Stats, garbage: u64) {
        let Measured { budget, volume } = *self.last.lock();
        let admission = &self.core.log.admission;
        stats.cloud =
            self.core.storage.remote().offload().and_then(|cloud| cloud.stats(&self.core, &budget));
        stats.disk_bytes = budget.measured.stored;
        stats.disk_free_bytes = volume.free.min(budget.measured.pool);
        stats.disk_reserve_bytes = budget.reserve();
        stats.disk_usable_bytes = garbage.saturating_add_signed(budget.slack());
        stats.disk_state = match (admission.is_refusing(), budget.is_tight()) {
            (true, _) => "full",
            (false, true) => "tight",
            (false, false) => "ok",
        };
        let device = self.core.log.device.report();
        stats.disk_limit = device.limit;
        stats.disk_write_us = device.average.as_micros() as u64;
        stats.disk_lowest_write_us = device.lowest.as_micros() as u64;
        stats.disk_delayed_writes = admission.delayed.load(Ordering::Relaxed);
        stats.disk_refused_writes = admission.refused.load(Ordering::Relaxed);
    }
}
