//! The background work on pages, which only a leader does.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::channel;
use std::time::Duration;

use parking_lot::Mutex;

use super::{collect, tidy};
use crate::access::Access;
use crate::core::Core;
use crate::error::WriteError;

/// Time between two rounds: at least, and after one that spent long on marking.
const ROUND: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);
/// The pause is this many times as long as marking took, which bounds its share of a processor.
const PAUSE_FACTOR: u32 = 30;
/// Families that are looked at in an ordinary round.
const FAMILIES: usize = 1024;
/// How long a shard's lock is waited for.
const LOCK_TIMEOUT: Duration = Duration::from_millis(50);
/// How often a step waits for the disk or a lock.
const MAX_ATTEMPTS: u32 = 32;

/// The work could not be done now. Nothing depends on it, and a later round tries again.
pub(super) struct Retry;

/// Runs a step until it finds what it needs in memory, and the log takes what it writes.
pub(super) fn with_retries<R>(
    core: &Core,
    mut step: impl FnMut(&mut Access<'_>) -> Result<R, WriteError>,
) -> Result<R, Retry> {
    for attempts in 0..MAX_ATTEMPTS {
        if core.stopped.load(Ordering::Relaxed) {
            break;
        }
        let mut access = Access::new(core, core.time.now_ms());
        access.set_patience(LOCK_TIMEOUT);
        access.set_blocking(true);
        match step(&mut access) {
            Err(WriteError::Cold) => access.wait_for_missing(attempts),
            Err(WriteError::Busy) => {
                drop(access);
                let (sender, receiver) = channel();
                if core.log.wait_room(Box::new(move |_| _ = sender.send(()))).is_none() {
                    let _ = receiver.recv_timeout(ROUND);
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
    /// The family that was looked at last.
    family: u64,
    /// How often roots had been deleted when this pass through the families began.
    dropped: u64,
    chains: tidy::Cursor,
}

impl Worker {
    pub(crate) fn new(core: Arc<Core>) -> Worker {
        Worker { core, progress: Mutex::default() }
    }

    /// Works until the store is closed.
    pub(crate) fn run(&self) {
        let (core, pages) = (&*self.core, &self.core.pages);
        let mut pause = ROUND;
        loop {
            let mut sleep = pages.sleep.lock();
            if !core.stopped.load(Ordering::Relaxed) && !pages.is_urgent.load(Ordering::Acquire) {
                pages.wake.wait_for(&mut sleep, pause);
            }
            drop(sleep);
            if core.stopped.load(Ordering::Relaxed) {
                return;
            }
            pause = self.round(false);
        }
    }

    /// Does a bounded amount of work, or `all` that there is. Returns how long to pause after it.
    pub(crate) fn round(&self, all: bool) -> Duration {
        let (core, pages) = (&*self.core, &self.core.pages);
        let progress = &mut *self.progress.lock();
        let is_urgent = pages.is_urgent.swap(false, Ordering::AcqRel);
        let works = core.knows_pages() && !core.log.follows();
        let has_more = works && (all || !is_urgent) && progress.chains.advance(core, all);
        let most = if all || is_urgent { usize::MAX } else { FAMILIES };
        if progress.family == 0 || most == usize::MAX {
            (progress.family, progress.dropped) = (0, pages.dropped.load(Ordering::Acquire));
        }
        let mut marking = Duration::ZERO;
        if works && collect::complete_registry(core).is_ok() {
            for _ in 0..most {
                progress.family = pages.registry.lock().after(progress.family).unwrap_or(0);
                if progress.family == 0 || core.stopped.load(Ordering::Relaxed) {
                    break;
                }
                let _ = collect::collect(core, progress.family, &mut marking);
            }
        } else {
            progress.family = 0;
        }
        if progress.family == 0 {
            pages.collected.store(progress.dropped, Ordering::Release);
        }
        if has_more { Duration::ZERO } else { (marking * PAUSE_FACTOR).clamp(ROUND, LONGEST_PAUSE) }
    }
}
