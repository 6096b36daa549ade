//! The store's time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use crate::clock::Clock;

/// The store's clock, and a second hand that goes on evenly when somebody sets it.
pub(crate) struct Time {
    clock: Arc<dyn Clock>,
    /// What has to be added to the clock's seconds for that; wraps.
    ahead_s: AtomicU32,
    /// Where another store takes the writes: when it had written the last frame that was entered, Unix milliseconds.
    /// 0 where this store does.
    of_log: AtomicU64,
    /// The clock counts from this time on only: what expires for this store had expired for the one before.
    least_ms: AtomicU64,
    /// The latest time of the expiry marks that earlier leaders have logged.
    marked_ms: AtomicU64,
    /// Once this store leads: earlier leaders have reported what expired before this time.
    reported_ms: AtomicU64,
}

impl Time {
    /// Milliseconds of a clock that nobody sets, for timeouts.
    pub(crate) fn steady_ms(&self) -> u64 {
        self.clock.steady_ms()
    }

    pub(crate) fn new(clock: Arc<dyn Clock>) -> Time {
        let ahead_s = AtomicU32::new(ahead_s(&*clock));
        let [of_log, least_ms, marked_ms, reported_ms] = Default::default();
        Time { clock, ahead_s, of_log, least_ms, marked_ms, reported_ms }
    }

    /// Unix milliseconds, for expiry.
    pub(crate) fn now_ms(&self) -> u64 {
        match self.of_log.load(Ordering::Relaxed) {
            0 => self.not_before(self.clock.now_ms()),
            of_log => of_log,
        }
    }

    /// This machine's clock, which also advances on a follower that receives nothing.
    pub(crate) fn local_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    /// That time of the clock, or the last one that this store's log knows of.
    #[inline]
    pub(crate) fn not_before(&self, now_ms: u64) -> u64 {
        now_ms.max(self.least_ms.load(Ordering::Relaxed))
    }

    /// A frame was entered that another store had written at this time.
    pub(crate) fn follow(&self, written_ms: u64) {
        self.of_log.fetch_max(written_ms, Ordering::Relaxed);
    }

    /// The log has an expiry mark with this time.
    pub(crate) fn note_mark(&self, before_ms: u64) {
        self.marked_ms.fetch_max(before_ms, Ordering::Relaxed);
    }

    /// Whether an earlier leader has reported the keys that expired at this time. A follower still
    /// has some of them, because it knows its leader's time only to the second.
    pub(crate) fn is_reported(&self, expiry_ms: u64) -> bool {
        expiry_ms < self.reported_ms.load(Ordering::Relaxed)
    }

    /// This store takes the writes from now on.
    pub(crate) fn lead(&self) {
        let last = self.of_log.swap(0, Ordering::Relaxed);
        self.least_ms.fetch_max(last, Ordering::Relaxed);
        let marked_ms = self.marked_ms.load(Ordering::Relaxed);
        self.reported_ms.store(marked_ms.min(self.now_ms()), Ordering::Relaxed);
    }

    /// The second that uses of keys are noted with at this time of the clock: how long ago they were does not depend on
    /// what somebody sets it to.
    #[inline]
    pub(crate) fn steady_s(&self, now_ms: u64) -> u32 {
        ((now_ms / 1000) as u32).wrapping_add(self.ahead_s.load(Ordering::Relaxed))
    }

    /// [`Time::steady_s`] of now.
    pub(crate) fn now_s(&self) -> u32 {
        self.steady_s(self.now_ms())
    }

    /// Notes whether somebody has set the clock. To be called often.
    pub(crate) fn follow_clock(&self) {
        self.ahead_s.store(ahead_s(&*self.clock), Ordering::Relaxed);
        // Keys that are written after the clock was set back have yet to be reported.
        self.reported_ms.fetch_min(self.now_ms(), Ordering::Relaxed);
    }
}

/// How far, in seconds, a clock that nobody sets is ahead of this one; wraps.
fn ahead_s(clock: &dyn Clock) -> u32 {
    let ahead_ms = clock.steady_ms().wrapping_sub(clock.now_ms()) as i64;
    ahead_ms.saturating_add(500).div_euclid(1000) as u32
}
