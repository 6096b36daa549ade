//! The background work on pages, which only a leader does.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::channel;
use std::time::Duration;

use ferric_runtime::channel::recv_timeout;
use ferric_runtime::sync::Mutex;

use super::{collect, tidy};
use crate::format::error::WriteError;
use crate::store::access::Access;
use crate::store::core::Core;

/// The minimum and maximum pause between two rounds.
const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(2);
/// The pause is this many times as long as marking took, which bounds its share of a processor.
const PAUSE_FACTOR: u32 = 30;
/// Families examined in an ordinary round.
const FAMILIES_PER_ROUND: usize = 1024;
/// How long a shard's lock is waited for.
const LOCK_TIMEOUT: Duration = Duration::from_millis(50);
/// How often a step waits for the disk or a lock.
const MAX_ATTEMPTS: u32 = 32;
/// Passes in a row that may fail before their garbage counts as data, so that a corrupt root does
/// not suspend the limit on the size of the data.
const MAX_FAILED_PASSES: u32 = 8;

/// The work could not be done now. Nothing depends on it, and a later round tries again.
pub(super) struct Retry;

/// Retries a step until the data that it needs is in memory and the log accepts its writes.
pub(super) fn with_retries<R>(
    core: &Core,
    mut step: impl FnMut(&mut Access<'_>) -> Result<R, WriteError>,
) -> Result<R, Retry> {
    for attempts in 0..MAX_ATTEMPTS {
        if core.is_closed() {
            break;
        }
        let mut access = Access::new(core, core.time.now_ms());
        access.set_lock_timeout(LOCK_TIMEOUT);
        access.set_blocking(true);
        match step(&mut access) {
            Err(WriteError::Cold) => access.wait_for_missing(attempts),
            Err(WriteError::Busy) => {
                drop(access);
                let (sender, receiver) = channel();
                if core.log.wait_for_space(Box::new(move |_| _ = sender.send(()))).is_none() {
                    let _ = recv_timeout(&receiver, MIN_PAUSE);
                }
            }
            outcome => return outcome.map_err(|_| Retry),
        }
    }
    Err(Retry)
}

pub(crate) struct Worker {
    core: Arc<Core>,
    /// Locked during a round.
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// The last family examined.
    family: u64,
    /// The counts of unknown and of known garbage when this pass through the families began.
    dropped: u64,
    released: u64,
    /// Whether this pass has left a family out, and how many in a row did so before it.
    has_failed: bool,
    failed_passes: u32,
    chains: tidy::Cursor,
}

impl Worker {
    pub(crate) fn new(core: Arc<Core>) -> Worker {
        let space = usize::from(core.page_space());
        if core.keyspace.shards().iter().any(|shard| shard.read().spaces[space].index.len() > 0) {
            core.collections.pages().note_dropped();
        }
        Worker { core, progress: Mutex::default() }
    }

    /// Works until the store is closed.
    pub(crate) fn run(&self) {
        let (core, pages) = (&*self.core, self.core.collections.pages());
        let mut pause = MIN_PAUSE;
        loop {
            let mut sleep = pages.sleep.lock();
            if !core.is_closed() && !pages.is_urgent.load(Ordering::Acquire) {
                pages.wake.wait_for(&mut sleep, pause);
            }
            drop(sleep);
            if core.is_closed() {
                return;
            }
            pause = self.round(false);
        }
    }

    /// Does a bounded amount of work, or with `all` everything. Returns how long to pause after it.
    pub(crate) fn round(&self, all: bool) -> Duration {
        let (core, pages) = (&*self.core, self.core.collections.pages());
        let progress = &mut *self.progress.lock();
        let is_urgent = pages.is_urgent.swap(false, Ordering::AcqRel);
        let follows = core.log.follows();
        let works = core.knows_pages() && !follows;
        let has_more = works && (all || !is_urgent) && progress.chains.advance(core, all);
        let max = if all || is_urgent { usize::MAX } else { FAMILIES_PER_ROUND };
        if progress.family == 0 || max == usize::MAX {
            (progress.family, progress.dropped) = (0, pages.dropped.load(Ordering::Acquire));
            (progress.released, progress.has_failed) = (core.released_bytes(), false);
        }
        let mut marking = Duration::ZERO;
        if works && collect::complete_registry(core).is_ok() {
            for _ in 0..max {
                progress.family = pages.registry.lock().after(progress.family).unwrap_or(0);
                if progress.family == 0 || core.is_closed() {
                    break;
                }
                let outcome =
                    collect::collect(core, progress.family, progress.released, &mut marking);
                progress.has_failed |= outcome.is_err();
            }
        } else {
            (progress.family, progress.has_failed) = (0, works);
        }
        if follows && !pages.registry.lock().is_empty() {
            // This node may become the leader before the current one has collected.
            pages.note_dropped();
        }
        if progress.family == 0 {
            progress.failed_passes =
                if progress.has_failed { progress.failed_passes.saturating_add(1) } else { 0 };
            if !(1..=MAX_FAILED_PASSES).contains(&progress.failed_passes) {
                pages.collected_bytes.fetch_max(progress.released, Ordering::AcqRel);
                if !follows {
                    pages.collected.store(progress.dropped, Ordering::Release);
                }
            }
        }
        if has_more { Duration::ZERO } else { (marking * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE) }
    }
}
