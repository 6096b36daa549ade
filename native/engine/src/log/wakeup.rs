//! Wakes the committer, and only when it is asleep.
//!
//! No wakeup is lost: a writer adds its work *before* it reads `idle`, and the committer sets
//! `idle` *before* it checks for work, all with sequentially consistent accesses. So either the
//! committer sees the work, or the writer sees that it is idle, and wakes it. For `hurry`, fences
//! do the same: they keep each side from reading before its own store is visible.

use std::time::Duration;

use crate::base::sync::{AtomicBool, Ordering, Sleeper, fence};

/// The signals between the committer and the writers.
#[derive(Default)]
pub(crate) struct Handover {
    /// True while the committer sleeps or is about to.
    idle: AtomicBool,
    /// Set to make the committer work now instead of waiting out its interval.
    hurry: AtomicBool,
    stop: AtomicBool,
    committer: Sleeper,
}

/// How long the committer may delay pending work.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SyncDelay {
    /// The time left until the next sync is due.
    pub left: Duration,
    /// The longest sleep, taken when there is no work.
    pub interval: Duration,
}

impl SyncDelay {
    /// The delay in `async` mode, when the last sync was `since_sync` ago.
    pub(crate) fn new(interval: Duration, since_sync: Duration) -> SyncDelay {
        SyncDelay { left: interval.saturating_sub(since_sync), interval }
    }
}

#[derive(Debug, PartialEq)]
enum Step {
    Work,
    Sleep,
    SleepFor(Duration),
}

/// The committer's next step. Reads no clock, so that a test can supply the time.
fn next_step(has_work: bool, hurry: bool, rest: Option<SyncDelay>) -> Step {
    match rest {
        None if has_work => Step::Work,
        None => Step::Sleep,
        Some(rest) if has_work && (hurry || rest.left.is_zero()) => Step::Work,
        Some(rest) if has_work => Step::SleepFor(rest.left),
        Some(rest) => Step::SleepFor(rest.interval.max(rest.left)),
    }
}

impl Handover {
    /// Registers the calling thread as the committer.
    pub(crate) fn begin(&self) {
        self.committer.register();
    }

    /// Wakes the committer if it sleeps. The caller has added its work before.
    pub(crate) fn wake(&self) {
        if self.idle.load(Ordering::SeqCst) && self.idle.swap(false, Ordering::SeqCst) {
            self.committer.wake();
        }
    }

    /// Makes the committer write the work added so far without delay.
    pub(crate) fn hurry(&self) {
        self.hurry.store(true, Ordering::Release);
        // Pairs with the fence in `wait`: either `wait` sees `hurry`, or `wake` sees `idle`.
        fence(Ordering::SeqCst);
        self.wake();
    }

    /// Clears the request of [`Handover::hurry`]. If there was one, the caller must then look for
    /// work, and write it.
    pub(crate) fn take_hurry(&self) -> bool {
        self.hurry.swap(false, Ordering::AcqRel)
    }

    /// Makes the committer end after the pending work.
    pub(crate) fn stop(&self) {
        self.stop.store(true, Ordering::SeqCst);
        // Pairs with the fence in `wait`, as in `hurry`.
        fence(Ordering::SeqCst);
        self.idle.store(true, Ordering::SeqCst);
        self.wake();
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stop.load(Ordering::SeqCst)
    }

    /// Blocks the committer until `has_work` holds and either its delay is over or `hurry` is set.
    /// Returns true when it must stop.
    pub(crate) fn wait(
        &self,
        has_work: impl Fn() -> bool,
        rest: impl Fn() -> Option<SyncDelay>,
    ) -> bool {
        loop {
            self.idle.store(true, Ordering::SeqCst);
            fence(Ordering::SeqCst);
            if self.is_stopping() {
                return true;
            }
            // Before checking for work: a writer adds its work before it sets `hurry`, so clearing
            // the flag without seeing the work would delay that writer.
            let hurry = self.take_hurry();
            let due = has_work();
            match next_step(due, hurry, rest()) {
                Step::Work => break,
                Step::Sleep => self.committer.sleep(),
                Step::SleepFor(time) => self.committer.sleep_for(time),
            }
        }
        self.idle.store(false, Ordering::SeqCst);
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(100);

    /// When the sync of a write at `written` begins, on a simulated clock that starts at a sync.
    fn sync_time(written: Duration, wakes: bool, hurries: bool) -> Duration {
        let mut now = Duration::ZERO;
        for _ in 0..100 {
            let has_work = now >= written;
            match next_step(has_work, has_work && hurries, Some(SyncDelay::new(INTERVAL, now))) {
                Step::Work => return now,
                Step::SleepFor(time) if wakes && !has_work => now = written.min(now + time),
                Step::SleepFor(time) => now += time,
                Step::Sleep => break,
            }
        }
        panic!("the write at {written:?} is never synced");
    }

    #[test]
    fn in_async_mode_writes_are_synced_within_the_interval() {
        for written in (0..=350).map(Duration::from_millis) {
            // Not earlier either: syncs are an interval apart.
            assert_eq!(sync_time(written, true, false), written.max(INTERVAL));
            assert!(sync_time(written, false, false) <= written + INTERVAL, "{written:?}");
            assert_eq!(sync_time(written, true, true), written);
        }
    }
}
