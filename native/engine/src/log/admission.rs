//! Admits writes to the log as far as disk space has been granted to them.
//!
//! The disk budget gives each [`Tier`] a log address that its records may reach. A writer checks it
//! with one atomic load. A writer that would pass it must wait while compaction can free space, and
//! is refused when compaction cannot, or has taken too long.

use std::ops::Range;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use ferric_runtime::sync::Mutex;
use ferric_runtime::time;

use super::upload_queue::UploadQueue;
use crate::format::error::WriteError;
use crate::log::counters::Counters;

/// A write that has not been tried again for this long is no longer waiting, unless there is a
/// [`SlowWrite`].
const DEMAND_LIFETIME: Duration = Duration::from_secs(1);
/// While writers are paced, each grant covers their usable space divided by this.
const PACED_PART: u64 = 4;
/// What each grant leaves to [`Tier::Shrink`] while writers wait for the cloud tier: enough for
/// many pops, and too little to keep the uploads from catching up.
const MIN_SHRINK_HEADROOM: u64 = 64 << 10;

/// The purpose of a write. Each tier may use space that the ones before it may not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Tier {
    /// A command that may add data.
    Write,
    /// A command that adds no data but logs more than tombstones: a pop, a trim, a new expiry.
    Shrink,
    /// A removal from a value with pages, which takes space until those are rewritten. While space
    /// is tight, also the pages that take changes out of a root, so that both stop together.
    Remove,
    /// Pages that are rewritten without their stale elements while space is tight.
    Reclaim,
    /// Tombstones and flushes.
    Delete,
    /// A new base of a value, which turns its old records into garbage. Never waits.
    Image,
    /// The few bytes that compaction logs before it can release segments. Never waits.
    Compaction,
    /// A flush that has been refused as a deletion. The last bytes of the log are reserved for it.
    Flush,
}

pub(crate) const TIERS: usize = 8;
/// The tiers that wait for space.
const WAITING: [Tier; 5] = [Tier::Write, Tier::Shrink, Tier::Remove, Tier::Reclaim, Tier::Delete];

/// The result of one measurement of the disk.
pub(crate) struct Grant {
    /// The end of the log at the time.
    pub position: u64,
    /// The address that each tier may reach.
    pub ends: [u64; TIERS],
    /// Space is low, so compaction must free some.
    pub tight: bool,
    /// Compaction is catching up, so ordinary writes get their space a part at a time.
    pub paced: bool,
    /// Uploads to the cloud tier are freeing space, so waiting for it does not time out.
    pub is_offloading: bool,
    /// Bytes that clients may add before they wait for the cloud tier.
    pub headroom: Option<u64>,
    /// So little is left that refusing one ordinary write means refusing all.
    pub nearly_full: bool,
    /// The most bytes that compaction could ever make available.
    pub obtainable: u64,
    /// Steady time in milliseconds.
    pub now_ms: u64,
}

/// Tells the disk budget that a waiting write needs long for each attempt. Until it is dropped, the
/// budget keeps the timeouts and the space of waiting writes, however long ago they were tried.
#[must_use = "waiting writes may be forgotten once it is dropped"]
pub struct SlowWrite {
    _counted: Arc<()>,
}

/// The largest write of a tier that was recently delayed or refused.
#[derive(Clone, Copy)]
struct Demand {
    /// Bytes of its records, and of the log that it would take.
    len: u64,
    need: u64,
    asked_at: Instant,
    /// Since when it has not fitted, in steady milliseconds.
    blocked_since_ms: Option<u64>,
    timed_out: bool,
    decision: Option<Decision>,
}

/// Compaction's decision that it cannot free space for a write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Decision {
    /// Holds while clients have made this many writes: the next one may be a deletion.
    After(u64),
    /// Clients kept writing meanwhile, so waiting for a quiet moment might never end.
    Regardless,
}

struct State {
    position: u64,
    ends: [u64; TIERS],
    obtainable: u64,
    demands: [Option<Demand>; WAITING.len()],
    upload_queue: UploadQueue,
    /// Ordinary writes wait for the cloud tier's uploads.
    lacks_headroom: bool,
}

impl State {
    fn is_blocked(&self, tier: Tier) -> bool {
        let end = self.ends[tier as usize];
        self.demands[tier as usize].is_some_and(|demand| self.position + demand.need > end)
    }
}

/// The log's limits, and the writes that wait at them.
pub(crate) struct Admission {
    limits: [AtomicU64; TIERS],
    /// See [`Admission::spill_limit`].
    spill_limit: AtomicU64,
    state: Mutex<State>,
    /// See [`Engine::set_write_ceiling`](crate::Engine::set_write_ceiling); `u64::MAX` without one.
    pub ceiling: AtomicU64,
    /// The last write that was refused had reached it, and did not lack space.
    pub was_at_ceiling: AtomicBool,
    /// The address that the last refused part of a base would have reached.
    refused_image_end: AtomicU64,
    /// Whether compaction runs in the background. Without it there is nothing to wait for.
    compacts: bool,
    timeout_ms: u64,
    tight: AtomicBool,
    /// See [`Grant::nearly_full`].
    nearly_full: AtomicBool,
    /// A writer waits for the next grant.
    stalled: AtomicBool,
    /// All ordinary writes are refused.
    refusing: AtomicBool,
    /// A frame that was admitted cannot be written for lack of space.
    stuck: AtomicBool,
    /// Each [`SlowWrite`] has a clone.
    slow_writes: Arc<()>,
    wake_compaction: OnceLock<Box<dyn Fn() + Send + Sync>>,
    /// How often a write was delayed, and how often one was refused.
    pub delayed: AtomicU64,
    pub refused: AtomicU64,
}

impl Admission {
    /// Admits everything until the first grant.
    pub(crate) fn new(compacts: bool, timeout: Duration) -> Admission {
        let state = State {
            position: 0,
            ends: [u64::MAX; TIERS],
            obtainable: u64::MAX,
            demands: Default::default(),
            upload_queue: UploadQueue::default(),
            lacks_headroom: false,
        };
        Admission {
            limits: state.ends.map(AtomicU64::new),
            spill_limit: AtomicU64::new(state.ends[Tier::Write as usize]),
            state: Mutex::new(state),
            ceiling: AtomicU64::new(u64::MAX),
            was_at_ceiling: AtomicBool::new(false),
            refused_image_end: AtomicU64::new(0),
            compacts,
            timeout_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX),
            tight: AtomicBool::new(false),
            nearly_full: AtomicBool::new(false),
            stalled: AtomicBool::new(false),
            refusing: AtomicBool::new(false),
            stuck: AtomicBool::new(false),
            slow_writes: Arc::new(()),
            wake_compaction: OnceLock::new(),
            delayed: AtomicU64::new(0),
            refused: AtomicU64::new(0),
        }
    }

    /// Registers `wake`, to be called when a write begins to wait. Only the first registration
    /// counts.
    pub(crate) fn on_demand(&self, wake: Box<dyn Fn() + Send + Sync>) {
        let _ = self.wake_compaction.set(wake);
    }

    pub(crate) fn begin_slow_write(&self) -> SlowWrite {
        SlowWrite { _counted: Arc::clone(&self.slow_writes) }
    }

    /// Whether a write that was last tried at `asked_at` is taken to wait no longer.
    pub(crate) fn is_abandoned(&self, asked_at: Instant) -> bool {
        Arc::strong_count(&self.slow_writes) == 1 && time::since(asked_at) > DEMAND_LIFETIME
    }

    /// The address that the tier's records may reach.
    #[inline]
    pub(crate) fn limit(&self, tier: Tier) -> u64 {
        self.limits[tier as usize].load(Ordering::Relaxed)
    }

    /// The address that a spilled page may reach. Spills do not wait for the cloud tier: clients
    /// would use up every grant first, and the list or stream that they add to would grow in memory
    /// without bound.
    pub(crate) fn spill_limit(&self) -> u64 {
        self.spill_limit.load(Ordering::Relaxed)
    }

    /// The address from which the tier is refused although there is space.
    #[inline]
    pub(super) fn ceiling(&self, tier: Tier) -> u64 {
        if tier < Tier::Delete { self.ceiling.load(Ordering::Relaxed) } else { u64::MAX }
    }

    /// Decides on `len` bytes of records that would move the log's end from `from` to `to`.
    /// `writes` counts the clients' writes so far.
    ///
    /// # Errors
    /// `Busy` if the caller is to try again after the next grant, else `Full`.
    pub(super) fn admit(
        &self,
        tier: Tier,
        len: u64,
        Range { start: from, end: to }: Range<u64>,
        writes: impl FnOnce() -> u64,
    ) -> Result<(), WriteError> {
        if to <= self.limit(tier) {
            return Ok(());
        }
        if !WAITING.contains(&tier) {
            if tier == Tier::Image {
                self.refused_image_end.store(to, Ordering::Relaxed);
            }
            return Err(WriteError::Full);
        }
        let mut state = self.state.lock();
        if to <= self.limit(tier) {
            // A grant has come meanwhile.
            return Ok(());
        }
        let is_only_paced = to <= state.ends[tier as usize];
        let need = to - from;
        let mut is_refused = self.is_stuck() || need > state.obtainable;
        if !is_refused {
            let demand = self.note_demand(&mut state.demands[tier as usize], len, need);
            let is_decided = match demand.decision {
                Some(Decision::After(count)) => count == writes(),
                decision => decision.is_some(),
            };
            is_refused = !is_only_paced && (!self.compacts || demand.timed_out || is_decided);
        }
        if is_refused {
            if tier == Tier::Write && self.is_nearly_full() {
                // Small writes must not trickle in between the refusals of larger ones.
                self.refusing.store(true, Ordering::Release);
                self.close_writes();
                state.ends[tier as usize] = 0;
            }
            Counters::add(&self.refused, 1);
            return Err(WriteError::Full);
        }
        let waits_for_uploads =
            if tier == Tier::Write { to <= self.spill_limit() } else { is_only_paced };
        if waits_for_uploads && state.upload_queue.take_turn(tier, len) {
            // The write may be admitted again, or in parts, before it is appended.
            self.limits[tier as usize].fetch_max(to, Ordering::Relaxed);
            return Ok(());
        }
        self.stalled.store(true, Ordering::Release);
        drop(state);
        Counters::add(&self.delayed, 1);
        if !is_only_paced {
            self.wake();
        }
        Err(WriteError::Busy)
    }

    /// Whether ordinary writes would wait for the cloud tier before they wait for disk space.
    pub(crate) fn is_paced_by_uploads(&self) -> bool {
        self.limit(Tier::Write) < self.spill_limit()
    }

    /// Waits for the cloud tier as an ordinary write at the log's `position` would, but not for
    /// disk space. The caller is recognized by `mark`, in place of a length.
    ///
    /// # Errors
    /// `Busy` if the caller is to try again after the next grant.
    pub(super) fn await_uploads(&self, mark: u64, position: u64) -> Result<(), WriteError> {
        let mut state = self.state.lock();
        let is_used_up = (self.limit(Tier::Write)..self.spill_limit()).contains(&position);
        if !(state.lacks_headroom || is_used_up) || state.upload_queue.take_turn(Tier::Write, mark)
        {
            return Ok(());
        }
        self.stalled.store(true, Ordering::Release);
        Counters::add(&self.delayed, 1);
        Err(WriteError::Busy)
    }

    /// Lets the tier reach `end` without waiting for the cloud tier, if the disk has the space.
    pub(super) fn exceed_headroom(&self, tier: Tier, end: u64) {
        let state = self.state.lock();
        let limit =
            if tier == Tier::Write { self.spill_limit() } else { state.ends[tier as usize] };
        if end <= limit && !self.is_stuck() {
            self.limits[tier as usize].fetch_max(end, Ordering::Relaxed);
        }
    }

    /// Whether a part of a base has been refused, and would still not fit.
    pub(super) fn has_refused_image(&self) -> bool {
        self.refused_image_end.load(Ordering::Relaxed) > self.limit(Tier::Image)
    }

    /// Remembers a write that was not admitted, unless a larger one is waiting.
    fn note_demand(&self, slot: &mut Option<Demand>, len: u64, need: u64) -> Demand {
        let asked_at = time::now();
        let new = Demand {
            len,
            need,
            asked_at,
            blocked_since_ms: None,
            timed_out: false,
            decision: None,
        };
        let demand = slot.get_or_insert(new);
        if len >= demand.len || self.is_abandoned(demand.asked_at) {
            (demand.len, demand.need, demand.asked_at) = (len, need, asked_at);
        } else if demand.blocked_since_ms.is_none() {
            // A shorter record can need more of the log: it may have to begin a new segment.
            demand.need = demand.need.max(need);
        }
        *demand
    }

    pub(super) fn wake(&self) {
        if let Some(wake) = self.wake_compaction.get() {
            wake();
        }
    }

    /// Sets new limits. Writers that wait may be released afterwards.
    pub(crate) fn grant(&self, grant: &Grant) {
        let mut state = self.state.lock();
        let (is_stuck, write) = (self.is_stuck(), Tier::Write as usize);
        let refusing = is_stuck || self.is_refusing() && grant.nearly_full;
        self.refusing.store(refusing, Ordering::Release);
        self.tight.store(grant.tight, Ordering::Relaxed);
        self.nearly_full.store(grant.nearly_full, Ordering::Relaxed);
        (state.position, state.ends) = (grant.position, grant.ends);
        (state.obtainable, state.lacks_headroom) = (grant.obtainable, grant.headroom == Some(0));
        if is_stuck {
            state.ends = [0; TIERS];
        } else if refusing {
            state.ends[write] = 0;
        }
        let was_stalled = self.stalled.swap(false, Ordering::AcqRel);
        for tier in WAITING {
            let is_blocked = state.is_blocked(tier);
            let slot = &mut state.demands[tier as usize];
            slot.take_if(|demand| !was_stalled && self.is_abandoned(demand.asked_at));
            let Some(demand) = slot else { continue };
            if is_blocked && !grant.is_offloading {
                if tier == Tier::Reclaim {
                    // No client waits for this write, and giving up would free nothing.
                    continue;
                }
                let since_ms = *demand.blocked_since_ms.get_or_insert(grant.now_ms);
                demand.timed_out = grant.now_ms.saturating_sub(since_ms) >= self.timeout_ms;
            } else {
                (demand.blocked_since_ms, demand.timed_out, demand.decision) = (None, false, None);
            }
        }
        let mut limits = state.ends;
        if grant.paced {
            let need = state.demands[write].map_or(0, |demand| demand.need);
            let part = limits[write].saturating_sub(grant.position) / PACED_PART;
            limits[write] = limits[write].min(grant.position + part.max(need));
        }
        self.spill_limit.store(limits[write], Ordering::Relaxed);
        if let Some(headroom) = grant.headroom {
            // A new expiry logs a short value again. Unlimited, that would leave others no headroom.
            for (tier, least) in [(Tier::Write, 0), (Tier::Shrink, MIN_SHRINK_HEADROOM)] {
                let limit = &mut limits[tier as usize];
                *limit = grant.position.saturating_add(headroom.max(least)).min(*limit);
            }
        }
        // The engine's own work uses `Shrink`, and the uploads may be waiting for that work.
        let is_open = |tier| tier == Tier::Shrink || grant.headroom != Some(0);
        state.upload_queue.give_turns(is_open, |asked_at| self.is_abandoned(asked_at));
        self.limits.iter().zip(limits).for_each(|(to, limit)| to.store(limit, Ordering::Relaxed));
    }

    /// The highest tier that has a write which does not fit.
    pub(crate) fn blocked(&self) -> Option<Tier> {
        let state = self.state.lock();
        WAITING.into_iter().rev().find(|&tier| state.is_blocked(tier))
    }

    /// Whether this tier has a write which does not fit.
    pub(crate) fn is_blocked(&self, tier: Tier) -> bool {
        self.state.lock().is_blocked(tier)
    }

    /// Bytes of the log that the largest waiting write needs.
    pub(crate) fn wanted(&self) -> u64 {
        self.state.lock().demands.iter().flatten().map(|demand| demand.need).max().unwrap_or(0)
    }

    /// Records that compaction found no space for these tiers. `writes` is the clients' write count
    /// when the search began; `None` if they keep writing.
    pub(crate) fn refuse(&self, tiers: RangeInclusive<Tier>, writes: Option<u64>) {
        let decision = writes.map_or(Decision::Regardless, Decision::After);
        let mut state = self.state.lock();
        let tiers = *tiers.start() as usize..=*tiers.end() as usize;
        for demand in state.demands[tiers].iter_mut().flatten() {
            demand.decision = Some(decision);
        }
    }

    /// Makes ordinary writes wait for the next grant: the last one was too generous.
    pub(super) fn revoke(&self) {
        self.close_writes();
        self.wake();
    }

    fn close_writes(&self) {
        self.limits[Tier::Write as usize].store(0, Ordering::Relaxed);
        self.spill_limit.store(0, Ordering::Relaxed);
    }

    /// Sets whether an admitted frame lacks space. While one does, all writes are refused.
    pub(super) fn set_stuck(&self, stuck: bool) {
        let _state = self.state.lock();
        self.stuck.store(stuck, Ordering::Release);
        if stuck {
            self.refusing.store(true, Ordering::Release);
            self.limits.iter().for_each(|limit| limit.store(0, Ordering::Relaxed));
            self.close_writes();
        }
    }

    pub(crate) fn is_tight(&self) -> bool {
        self.tight.load(Ordering::Relaxed)
    }

    pub(crate) fn is_nearly_full(&self) -> bool {
        self.nearly_full.load(Ordering::Relaxed)
    }

    pub(crate) fn is_stuck(&self) -> bool {
        self.stuck.load(Ordering::Acquire)
    }

    pub(crate) fn is_refusing(&self) -> bool {
        self.refusing.load(Ordering::Acquire)
    }

    pub(super) fn is_stalled(&self) -> bool {
        self.stalled.load(Ordering::Acquire)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT_MS: u64 = 10_000;

    fn admission() -> Admission {
        Admission::new(true, Duration::from_millis(TIMEOUT_MS))
    }

    /// Ordinary writes may take `free` bytes after address 1000, deletions 500 more.
    fn grant(free: u64, now_ms: u64) -> Grant {
        let ends = [0, 250, 300, 400, 500, 500, 600, 650].map(|more| 1000 + free + more);
        let nearly_full = free < 100;
        Grant {
            position: 1000,
            ends,
            tight: true,
            paced: false,
            nearly_full,
            obtainable: 1 << 20,
            now_ms,
            is_offloading: false,
            headroom: None,
        }
    }

    fn ask(admission: &Admission, tier: Tier, len: u64, writes: u64) -> Result<(), WriteError> {
        admission.admit(tier, len, 1000..1000 + len, || writes)
    }

    #[test]
    fn a_write_waits_until_compaction_gives_up_and_again_after_a_deletion() {
        let admission = admission();
        admission.grant(&grant(10, 0));
        assert_eq!(ask(&admission, Tier::Write, 50, 7), Err(WriteError::Busy));
        assert_eq!(admission.blocked(), Some(Tier::Write));
        admission.refuse(Tier::Write..=Tier::Write, Some(7));
        assert_eq!(ask(&admission, Tier::Write, 50, 7), Err(WriteError::Full));
        assert_eq!(ask(&admission, Tier::Write, 5, 7), Err(WriteError::Full));
        assert!(admission.is_refusing());
        assert_eq!(ask(&admission, Tier::Delete, 400, 7), Ok(()));
        assert_eq!(ask(&admission, Tier::Write, 50, 8), Err(WriteError::Busy));
        admission.grant(&grant(200, 0));
        assert_eq!(ask(&admission, Tier::Write, 50, 8), Ok(()));
        assert!(!admission.is_refusing());
    }

    #[test]
    fn pages_are_written_while_clients_wait_for_the_cloud_tier() {
        let admission = admission();
        admission.grant(&Grant { headroom: Some(0), ..grant(4000, 0) });
        assert_eq!(ask(&admission, Tier::Write, 50, 0), Err(WriteError::Busy));
        assert_eq!(admission.spill_limit(), 5000);
        admission.revoke();
        assert_eq!(admission.spill_limit(), 0);
    }

    #[test]
    fn new_expiries_are_slowed_but_not_stopped_by_the_cloud_tier() {
        let admission = admission();
        let _not_abandoned = admission.begin_slow_write();
        let waiting = || Grant { headroom: Some(0), ..grant(1 << 20, 0) };
        admission.grant(&waiting());
        assert_eq!(ask(&admission, Tier::Shrink, 50, 0), Ok(()));
        assert_eq!(ask(&admission, Tier::Shrink, 100_000, 0), Err(WriteError::Busy));
        assert_eq!(ask(&admission, Tier::Delete, 100_000, 0), Ok(()));
        admission.grant(&waiting());
        assert_eq!(ask(&admission, Tier::Shrink, 100_000, 0), Ok(()));
    }

    #[test]
    fn a_write_that_has_waited_for_uploads_passes_although_others_took_the_headroom() {
        let admission = admission();
        let _not_abandoned = admission.begin_slow_write();
        let with = |headroom| Grant { headroom: Some(headroom), ..grant(1 << 20, 0) };
        for _ in 0..3 {
            admission.grant(&with(0));
            assert_eq!(ask(&admission, Tier::Write, 5000, 0), Err(WriteError::Busy));
        }
        admission.grant(&with(100));
        admission.grant(&with(0));
        assert_eq!(ask(&admission, Tier::Write, 6000, 0), Err(WriteError::Busy));
        assert_eq!(ask(&admission, Tier::Write, 5000, 0), Ok(()));
        admission.grant(&with(0));
        assert_eq!(ask(&admission, Tier::Write, 5000, 0), Err(WriteError::Busy));
    }

    #[test]
    fn a_turn_does_not_admit_a_write_that_the_disk_cannot_take() {
        let admission = admission();
        let _not_abandoned = admission.begin_slow_write();
        admission.grant(&Grant { headroom: Some(0), ..grant(1 << 20, 0) });
        assert_eq!(ask(&admission, Tier::Write, 5000, 0), Err(WriteError::Busy));
        admission.grant(&Grant { headroom: Some(100), ..grant(4000, 0) });
        assert_eq!(ask(&admission, Tier::Write, 5000, 0), Err(WriteError::Busy));
    }

    #[test]
    fn a_write_may_exceed_the_headroom_but_not_the_disk() {
        let admission = admission();
        admission.grant(&Grant { headroom: Some(0), ..grant(4000, 0) });
        for (len, outcome) in [(5000, Err(WriteError::Busy)), (3000, Ok(()))] {
            admission.exceed_headroom(Tier::Write, 1000 + len);
            assert_eq!(ask(&admission, Tier::Write, len, 0), outcome);
        }
    }

    #[test]
    fn a_write_does_not_wait_longer_than_the_timeout() {
        let admission = admission();
        admission.grant(&grant(10, 0));
        for now_ms in [0, TIMEOUT_MS - 1, TIMEOUT_MS] {
            assert_eq!(ask(&admission, Tier::Write, 50, now_ms), Err(WriteError::Busy));
            admission.grant(&grant(10, now_ms));
        }
        assert_eq!(ask(&admission, Tier::Write, 50, 1), Err(WriteError::Full));
    }

    #[test]
    fn paced_writes_are_delayed_and_not_refused() {
        let admission = admission();
        let paced = || Grant { paced: true, ..grant(4000, 0) };
        admission.grant(&paced());
        assert_eq!(ask(&admission, Tier::Write, 1000, 0), Ok(()));
        assert_eq!(ask(&admission, Tier::Write, 3000, 0), Err(WriteError::Busy));
        assert_eq!(admission.blocked(), None);
        admission.grant(&paced());
        assert_eq!(ask(&admission, Tier::Write, 3000, 0), Ok(()));
    }

    #[test]
    fn a_value_that_is_too_large_does_not_stop_smaller_ones() {
        let admission = admission();
        admission.grant(&grant(4000, 0));
        assert_eq!(ask(&admission, Tier::Write, 2 << 20, 0), Err(WriteError::Full));
        assert_eq!(ask(&admission, Tier::Write, 4000, 0), Ok(()));
        assert!(!admission.is_refusing());
    }
}
