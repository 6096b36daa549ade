//! The store's time, and how far the wall clock can be trusted.
//!
//! Commands compare expiry times with the wall clock. Work that frees many keys at once uses the
//! *trusted* time instead, which follows a forward step only after the clock has been steady for
//! [`SETTLING_MS`]. Downtime and a change of leader count as steps from the log's last time.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU32, AtomicU64, Ordering};

use ferric_runtime::sync::Mutex;

use crate::base::clock::Clock;

/// How long the wall clock must run evenly after a step before it is trusted again.
pub const SETTLING_MS: u64 = 15_000;
/// Smaller differences between the wall clock and the monotonic clock are not steps.
const STEP_TOLERANCE_MS: u64 = 1_000;
/// Frames and checkpoints carry their time in whole seconds.
pub(crate) const LOG_TIME_UNIT_MS: u64 = 1_000;
/// A frame's time is stored modulo 194 days, so it means nothing to a clock that is far off.
const MAX_LOG_TIME_DISTANCE_MS: u64 = 3_600_000;
/// Two readings of the clocks that lie further apart cannot be compared.
const MAX_READING_GAP_MS: u64 = 100;
/// The trusted offset while no time at all is trusted.
const UNTRUSTED: i64 = i64::MIN;

/// The store's clock.
pub(crate) struct Time {
    clock: Arc<dyn Clock>,
    /// The monotonic clock's seconds minus the wall clock's; wraps.
    ahead_s: AtomicU32,
    /// On a follower, the leader's time in the last frame, in Unix milliseconds. Otherwise 0.
    of_log: AtomicU64,
    /// Once this store leads: earlier leaders have reported what expired before this time.
    reported_ms: AtomicU64,
    /// The trusted time minus the monotonic clock.
    trusted_offset_ms: AtomicI64,
    observed: Mutex<Observed>,
    steps: AtomicU64,
}

/// The wall clock minus the monotonic clock, and the monotonic time since which that has held.
struct Observed {
    offset_ms: i64,
    since_ms: u64,
}

impl Time {
    /// Trusts the clock, as a new store may.
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Time {
        let since_ms = clock.steady_ms();
        let offset_ms = clock.now_ms().wrapping_sub(since_ms) as i64;
        Time {
            clock,
            ahead_s: AtomicU32::new(ahead_s(offset_ms)),
            of_log: AtomicU64::new(0),
            reported_ms: AtomicU64::new(0),
            trusted_offset_ms: AtomicI64::new(offset_ms),
            observed: Mutex::new(Observed { offset_ms, since_ms }),
            steps: AtomicU64::new(0),
        }
    }

    /// Milliseconds of the monotonic clock, for timeouts.
    pub(crate) fn steady_ms(&self) -> u64 {
        self.clock.steady_ms()
    }

    /// Unix milliseconds; on a follower, the leader's. Must not be used to decide what to free.
    pub(crate) fn now_ms(&self) -> u64 {
        match self.of_log.load(Ordering::Relaxed) {
            0 => self.clock.now_ms(),
            of_log => of_log,
        }
    }

    /// This machine's clock, which also advances on a follower that receives nothing.
    pub(crate) fn local_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    /// A time that has been reached even if the wall clock has just been set ahead by mistake.
    pub(crate) fn trusted_ms(&self) -> u64 {
        self.clock.now_ms().min(self.max_trusted_ms())
    }

    /// Whether the wall clock is trusted.
    pub(crate) fn is_steady(&self) -> bool {
        self.clock.now_ms() <= self.max_trusted_ms() || self.has_settled()
    }

    /// Whether the next call of [`Time::observe`] is going to trust the clock.
    #[cold]
    fn has_settled(&self) -> bool {
        let (steady_ms, observed) = (self.clock.steady_ms(), self.observed.lock());
        let offset_ms = self.clock.now_ms().wrapping_sub(steady_ms) as i64;
        steady_ms >= observed.since_ms + SETTLING_MS
            && offset_ms.abs_diff(observed.offset_ms) <= STEP_TOLERANCE_MS
    }

    fn max_trusted_ms(&self) -> u64 {
        let offset_ms = self.trusted_offset_ms.load(Ordering::Relaxed);
        (self.clock.steady_ms() + STEP_TOLERANCE_MS).saturating_add_signed(offset_ms)
    }

    /// Trusts no more than the time that the log's end carries, and what elapses from now on.
    pub(crate) fn trust_only(&self, logged_ms: u64) {
        let is_plausible = logged_ms.abs_diff(self.clock.now_ms()) <= MAX_LOG_TIME_DISTANCE_MS;
        let offset_ms = (logged_ms + LOG_TIME_UNIT_MS).wrapping_sub(self.clock.steady_ms()) as i64;
        let offset_ms = if is_plausible { offset_ms } else { UNTRUSTED };
        self.trusted_offset_ms.store(offset_ms, Ordering::Relaxed);
    }

    /// Notes that a frame which the leader wrote at this time has been applied.
    pub(crate) fn follow(&self, written_ms: u64) {
        self.of_log.store(written_ms, Ordering::Relaxed);
        self.trust_only(written_ms);
    }

    /// Whether an earlier leader has reported the keys that expired at this time.
    pub(crate) fn is_reported(&self, expiry_ms: u64) -> bool {
        expiry_ms < self.reported_ms.load(Ordering::Relaxed)
    }

    /// Notes that this store has become the leader. Earlier leaders have expired keys up to
    /// `marked_ms`.
    pub(crate) fn lead(&self, marked_ms: u64) {
        self.of_log.store(0, Ordering::Relaxed);
        self.reported_ms.store(marked_ms, Ordering::Relaxed);
        self.restart_settling();
    }

    /// The keys that were reported are gone, and new ones may expire earlier than they did.
    pub(crate) fn forget_reported(&self) {
        self.reported_ms.store(0, Ordering::Relaxed);
    }

    fn restart_settling(&self) {
        self.observed.lock().since_ms = self.clock.steady_ms();
    }

    /// The second with which an access at this wall-clock time is recorded. Steps do not affect it.
    #[inline]
    pub(crate) fn steady_s(&self, now_ms: u64) -> u32 {
        ((now_ms / 1000) as u32).wrapping_add(self.ahead_s.load(Ordering::Relaxed))
    }

    /// [`Time::steady_s`] of now.
    pub(crate) fn now_s(&self) -> u32 {
        self.steady_s(self.now_ms())
    }

    /// Compares the two clocks, and returns by how much the wall clock has stepped since the last
    /// call, if it has. A follower's own clock never becomes trusted. To be called often.
    pub(crate) fn observe(&self, follows: bool) -> Option<i64> {
        if follows {
            self.restart_settling();
        }
        let (steady_ms, now_ms) = (self.clock.steady_ms(), self.clock.now_ms());
        if self.clock.steady_ms().abs_diff(steady_ms) > MAX_READING_GAP_MS {
            return None;
        }
        let offset_ms = now_ms.wrapping_sub(steady_ms) as i64;
        self.ahead_s.store(ahead_s(offset_ms), Ordering::Relaxed);
        let mut observed = self.observed.lock();
        let step_ms = offset_ms.wrapping_sub(std::mem::replace(&mut observed.offset_ms, offset_ms));
        if step_ms.unsigned_abs() > STEP_TOLERANCE_MS {
            observed.since_ms = steady_ms;
            self.steps.fetch_add(1, Ordering::Relaxed);
            return Some(step_ms);
        }
        if !follows && steady_ms >= observed.since_ms + SETTLING_MS {
            self.trusted_offset_ms.store(offset_ms, Ordering::Relaxed);
        }
        None
    }

    /// Steps of the wall clock since the store was opened.
    pub(crate) fn steps(&self) -> u64 {
        self.steps.load(Ordering::Relaxed)
    }
}

fn ahead_s(offset_ms: i64) -> u32 {
    500i64.saturating_sub(offset_ms).div_euclid(1000) as u32
}
