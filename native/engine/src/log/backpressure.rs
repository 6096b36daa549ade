//! Holds writers back while too much is unsynced or writes are paused, and releases them.

use std::sync::atomic::Ordering;

use super::{LARGE_FRAME_BYTES, Log, Tail, Tier, Waiter};
use crate::base::probe::broken;

impl Log {
    pub(super) fn takes_writes(&self) -> bool {
        !self.failed.load(Ordering::Acquire) && !self.is_stopping() && !self.is_paused(Tier::Write)
    }

    /// Refuses the writes of commands as `Busy`, except deletions, until [`Log::resume_writes`].
    pub(crate) fn pause_writes(&self) {
        self.is_paused.store(true, Ordering::SeqCst);
    }

    pub(crate) fn resume_writes(&self) {
        if self.is_paused.swap(false, Ordering::SeqCst) {
            self.release_space_waiters();
            self.notify_waiters_called();
        }
    }

    #[inline]
    pub(super) fn is_paused(&self, tier: Tier) -> bool {
        tier < Tier::Delete && self.is_paused.load(Ordering::Acquire)
    }

    /// Where a write of this tier may end.
    #[inline]
    pub(super) fn limit(&self, tier: Tier) -> u64 {
        self.undurable_limit().min(self.admission.limit(tier)).min(self.admission.ceiling(tier))
    }

    /// The address at which the limit on unsynced bytes is reached.
    #[inline]
    fn undurable_limit(&self) -> u64 {
        self.durable().saturating_add(self.max_undurable())
    }

    /// Whether `len` more bytes would exceed the limit on unsynced bytes. A write counts with at
    /// most half of the limit, so that a long one gets through between the writes of others.
    pub(super) fn is_behind(&self, tail: &Tail, len: u64) -> bool {
        let is_behind = self.exceeds_undurable(tail, len) && !broken!("writers never wait");
        if is_behind {
            self.longest_delayed.fetch_max(len, Ordering::Relaxed);
        }
        is_behind
    }

    fn exceeds_undurable(&self, tail: &Tail, len: u64) -> bool {
        self.frames_end(tail) > self.durable()
            && tail.address + len.min(self.max_undurable() / 2) > self.undurable_limit()
    }

    /// Adds a waiter for capacity in the log; returns it if there is capacity already.
    pub(crate) fn wait_for_space(&self, waiter: Waiter) -> Option<Waiter> {
        let back = self
            .space_waiters
            .add(0, waiter, || self.has_capacity() || self.failed.load(Ordering::Acquire));
        if back.is_none() {
            self.kick_now();
        }
        back
    }

    /// Whether a writer that was refused as `Busy` may retry.
    fn has_capacity(&self) -> bool {
        let is_waiting =
            self.admission.is_stalled() || self.runway.is_reached() || self.is_paused(Tier::Write);
        let is_granted = !is_waiting || self.is_stopping();
        // Writers continue after each large frame. Waiting for much more would stall them for as
        // long as the disk needs to write it.
        let wanted = LARGE_FRAME_BYTES.max(self.longest_delayed.load(Ordering::Relaxed));
        is_granted && !self.exceeds_undurable(&self.lock_tail(), wanted)
    }

    pub(super) fn release_space_waiters(&self) {
        if self.space_waiters.is_empty() {
            return;
        }
        if self.has_capacity() {
            self.longest_delayed.store(0, Ordering::Relaxed);
            self.space_waiters.release(self.durable());
        } else if self.sync_interval().is_some()
            && !self.admission.is_stuck()
            && self.undurable() > 0
        {
            // Other writes have taken the space, and would wait for the end of the interval.
            self.kick_now();
        }
    }
}
