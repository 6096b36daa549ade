//! Which keys may be freed because they have expired. See [`crate::log::expiry_mark`].

use super::Core;

/// If the clock is at most this far behind the expiry marks, time stands still until it catches up.
const MAX_STANDSTILL_MS: u64 = 1_000;

impl Core {
    /// Keys that expire before this time may be removed without a tombstone. The answer holds only
    /// while the key's shard is locked. A follower removes only what its leader has marked.
    pub(crate) fn expiry_limit_ms(&self) -> u64 {
        let marked_ms = self.expiry_marks.horizon_ms();
        if self.log.follows() { marked_ms } else { marked_ms.max(self.time.trusted_ms()) }
    }

    /// The time of a batch that has read `now_ms` from the clock.
    #[inline]
    pub(crate) fn batch_time_ms(&self, now_ms: u64) -> u64 {
        let marked_ms = self.expiry_marks.horizon_ms();
        if now_ms >= marked_ms || self.pause_if_clock_is_behind() { now_ms } else { marked_ms }
    }

    /// Pauses writes if the clock has been set back behind the marks, which would otherwise cover
    /// new keys. The sweep resets the marks, and resumes writes.
    #[cold]
    pub(crate) fn pause_if_clock_is_behind(&self) -> bool {
        let marked_ms = self.expiry_marks.horizon_ms();
        let is_behind = !self.log.follows() && self.time.local_ms() + MAX_STANDSTILL_MS < marked_ms;
        if is_behind {
            self.log.pause_writes();
        }
        is_behind
    }
}
