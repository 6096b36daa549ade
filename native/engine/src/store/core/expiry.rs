//! Which keys may be freed because they have expired. See [`crate::log::expiry_mark`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crossbeam_epoch::Guard;
use ferric_runtime::sync::Mutex;

use super::Core;
use crate::Lsn;
use crate::format::error::WriteError;
use crate::format::meta::End;
use crate::log::counters::Counters;
use crate::log::expiry_mark::MarkWriter;
use crate::log::{Tier, Write};
use crate::store::observer::{Changed, Observer};
use crate::store::options::Options;
use crate::store::pages::keys::UNCHANGED;

/// If the clock is at most this far behind the expiry marks, time stands still until it catches up.
const MAX_STANDSTILL_MS: u64 = 1_000;

/// The part of [`Core`] that removes expired keys and reports changes.
pub(crate) struct Expiry {
    marks: MarkWriter,
    is_sweeping: AtomicBool,
    observer: Arc<dyn Observer>,
    /// Expired keys that were removed in the background and not yet reported to the observer.
    unreported: Mutex<Vec<Changed>>,
    /// Written under that mutex, which it spares most callers.
    has_unreported: AtomicBool,
}

impl Expiry {
    pub(super) fn new(options: &Options) -> Expiry {
        let ((marks, unreported), observer) = (Default::default(), Arc::clone(&options.observer));
        let has_unreported = AtomicBool::new(false);
        Expiry { marks, is_sweeping: AtomicBool::new(true), observer, unreported, has_unreported }
    }

    fn queue(&self, key: Changed) {
        let mut unreported = self.unreported.lock();
        unreported.push(key);
        self.has_unreported.store(true, Ordering::Release);
    }

    #[inline]
    pub(crate) fn marks(&self) -> &MarkWriter {
        &self.marks
    }

    #[inline]
    pub(crate) fn observer(&self) -> &dyn Observer {
        &*self.observer
    }

    /// Whether expired keys are removed in the background.
    pub(crate) fn is_sweeping(&self) -> bool {
        self.is_sweeping.load(Ordering::Relaxed)
    }

    pub(crate) fn set_sweeping(&self, is_on: bool) {
        self.is_sweeping.store(is_on, Ordering::Relaxed);
    }
}

impl Core {
    /// Keys that expire before this time may be removed without a tombstone. The answer holds only
    /// while the key's shard is locked. A follower removes only what its leader has marked.
    pub(crate) fn expiry_limit_ms(&self) -> u64 {
        let marked_ms = self.expiry.marks().horizon_ms();
        if self.log.follows() { marked_ms } else { marked_ms.max(self.time.trusted_ms()) }
    }

    /// The time of a batch that has read `now_ms` from the clock.
    #[inline]
    pub(crate) fn batch_time_ms(&self, now_ms: u64) -> u64 {
        let marked_ms = self.expiry.marks().horizon_ms();
        if now_ms >= marked_ms || self.pause_if_clock_is_behind() { now_ms } else { marked_ms }
    }

    /// Pauses writes if the clock has been set back behind the marks, which would otherwise cover
    /// new keys. The sweep resets the marks, and resumes writes.
    #[cold]
    pub(crate) fn pause_if_clock_is_behind(&self) -> bool {
        let marked_ms = self.expiry.marks().horizon_ms();
        let is_behind = !self.log.follows() && self.time.local_ms() + MAX_STANDSTILL_MS < marked_ms;
        if is_behind {
            self.log.pause_writes();
        }
        is_behind
    }

    /// Whether expired keys get tombstones; see [`Observer::repeats_log`].
    pub(crate) fn logs_expired_keys(&self) -> bool {
        let observer = self.expiry.observer();
        !self.log.follows() && (observer.repeats_log() || observer.shares_expiry())
    }

    /// Logs the tombstone of an expired key, which the change feed skips, and returns the position
    /// after it. The key's shard is locked, and `space` is a generation.
    pub(crate) fn log_expired(
        &self,
        (shard, space): (u16, u32),
        key: &[u8],
        guard: &Guard,
    ) -> Result<Lsn, WriteError> {
        // Reads must not wait for a log that has no space.
        if self.log.admission.is_refusing() {
            return Err(WriteError::Full);
        }
        let writes = [UNCHANGED, Write { space, key, ..UNCHANGED }];
        let mut position = 0;
        self.log.append_in((shard, Tier::Delete), &writes, guard, |_, at| position = at + 1)?;
        Ok(position)
    }

    /// Notes a key that has expired and is removed in the background, under its shard's lock.
    pub(crate) fn note_expired(&self, space: usize, key: &[u8], end: End) {
        // There are at most 2^16 - 1.
        let (space, change) = (space as u16, end.change());
        if !self.time.is_reported(end.at_ms) && self.expiry.observer().changed(space, key, change) {
            self.expiry.queue(Changed { space, key: key.into(), change });
        }
    }

    /// Reports these expired keys, for which the observer has asked.
    pub(crate) fn report_expired(&self, keys: impl Iterator<Item = Changed>) {
        keys.for_each(|key| self.expiry.queue(key));
        self.notify_expired();
    }

    /// Counts a key that is removed because it has expired.
    pub(crate) fn count_expired(&self, end: End) {
        Counters::add(&self.log.counters.expired, u64::from(!end.of_contents));
    }

    /// Reports expired keys to the observer. Call it before unlocking their shard, so that the
    /// report precedes that of their next change.
    pub(crate) fn notify_expired(&self) {
        let Expiry { observer, unreported, has_unreported, .. } = &self.expiry;
        if has_unreported.load(Ordering::Acquire) && (self.log.follows() || observer.can_report()) {
            // Locked throughout, because these may include another thread's keys.
            let mut unreported = unreported.lock();
            observer.expired(std::mem::take(&mut *unreported));
            has_unreported.store(false, Ordering::Release);
            drop(unreported);
            self.log.notify_waiters_called();
        }
    }
}
