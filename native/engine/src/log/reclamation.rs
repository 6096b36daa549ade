//! Slows commits down while the memory of earlier ones cannot be freed and the process has little
//! left.
//!
//! A long command keeps its epoch, and may block the budget's round with a lock. All that other
//! clients write meanwhile stays in memory. A slower committer holds them back as a slow disk does.
//! It never stops, because the long command may itself be waiting for a commit.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ferric_runtime::{RateLimit, thread, time};

use super::Log;
use super::segments::retire;
use crate::Lsn;
use crate::base::account::{Account, Pressure};

/// Commits may always be this far ahead of the memory that has been freed.
const MAX_UNRECLAIMED_BYTES: u64 = 4 << 20;
/// The pace beyond that, in bytes per second.
const SLOW_RATE: u64 = 1 << 20;
/// The longest delay of one commit. A longer one would look like a stalled disk.
const MAX_DELAY: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// How far the budget has taken effect on the log's memory.
#[derive(Default)]
pub(super) struct Reclamation {
    account: OnceLock<Arc<Account>>,
    /// What the budget has evicted below this position has been freed.
    reclaimed: Arc<AtomicU64>,
    /// The position up to which the account knows of the log's growth.
    reported: AtomicU64,
    /// The last result of [`Log::lacks_memory`].
    is_lacking: AtomicBool,
}

/// Follows evicted memory through the epoch and the queue, and advances the position behind it.
struct Marker {
    reclaimed: Arc<AtomicU64>,
    position: Lsn,
}

impl Drop for Marker {
    fn drop(&mut self) {
        self.reclaimed.fetch_max(self.position, Relaxed);
    }
}

impl Log {
    /// Sets the account that measures the process. Call it once, before the first write.
    pub(crate) fn watch_memory(&self, account: &Arc<Account>) {
        self.reclamation.reclaimed.fetch_max(self.durable(), Relaxed);
        let _ = self.reclamation.account.set(Arc::clone(account));
    }

    /// Notes that the budget has evicted all that it does not keep below `position`.
    pub(crate) fn note_evicted(&self, position: Lsn) {
        let reclaimed = Arc::clone(&self.reclamation.reclaimed);
        if position > reclaimed.load(Relaxed) {
            let marker = Arc::new(Marker { reclaimed, position });
            retire(Some(marker), crossbeam_epoch::pin(), &self.deferred_free);
        }
    }

    /// Whether the next commit has to [wait](Log::wait_for_memory).
    pub(crate) fn lacks_memory(&self) -> bool {
        let Reclamation { account, reclaimed, reported, is_lacking } = &self.reclamation;
        let durable = self.durable();
        let reclaimed = reclaimed.load(Relaxed);
        let lacks = durable > reclaimed + MAX_UNRECLAIMED_BYTES
            && account.get().is_some_and(|account| {
                let known = reported.swap(durable, Relaxed).max(reclaimed);
                account.note_uncharged(durable.saturating_sub(known));
                account.pressure(0) > Pressure::Normal
            });
        if is_lacking.load(Relaxed) != lacks {
            is_lacking.store(lacks, Relaxed);
        }
        lacks
    }

    /// The limit on unsynced bytes. Those that gather behind a delayed commit take memory too.
    #[inline]
    pub(super) fn max_undurable(&self) -> u64 {
        match self.reclamation.is_lacking.load(Relaxed) {
            true => self.max_undurable.min(MAX_UNRECLAIMED_BYTES),
            false => self.max_undurable,
        }
    }

    /// Whether delays are no longer enough, because the next commit would reach the reserve.
    pub(crate) fn is_memory_held_up(&self) -> bool {
        let is_critical =
            |it: &Arc<Account>| it.pressure(MAX_UNRECLAIMED_BYTES) >= Pressure::Critical;
        self.lacks_memory() && self.reclamation.account.get().is_some_and(is_critical)
    }

    /// Delays a commit in proportion to its size, or until there is memory again. A follower passes
    /// the bytes that it has `received`, because they are not in its log yet.
    pub(crate) fn wait_for_memory(&self, received: u64) {
        let mut since = None;
        while self.lacks_memory() && !self.is_stopping() {
            let bytes = received + self.written().saturating_sub(self.submitted.load(Relaxed));
            let began = *since.get_or_insert_with(time::now);
            if time::now() >= RateLimit::new(began, bytes).due(SLOW_RATE).min(began + MAX_DELAY) {
                return;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}
