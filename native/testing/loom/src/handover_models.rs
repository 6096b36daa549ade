//! Models of waking the committer. A lost wake-up leaves the committer asleep forever, which loom
//! reports as a deadlock.

use std::sync::Arc;
use std::time::Duration;

use loom::sync::Mutex;
use loom::thread;

use crate::explore;
use crate::log::handover::{Handover, SyncDelay};

/// The part of the log that the hand-over needs: a count of pending writes, under the tail lock.
#[derive(Default)]
struct Log {
    handover: Handover,
    waiting: Mutex<u32>,
}

impl Log {
    fn add(&self) {
        *self.waiting.lock().expect("no model panics here") += 1;
    }

    fn has_work(&self) -> bool {
        *self.waiting.lock().expect("no model panics here") > 0
    }

    fn take(&self) -> u32 {
        std::mem::take(&mut *self.waiting.lock().expect("no model panics here"))
    }

    /// Runs the committer until it has seen `until` writes or is stopped. Returns how many it saw.
    fn commit(&self, until: u32, rest: Option<SyncDelay>) -> u32 {
        self.handover.begin();
        let mut seen = 0;
        while seen < until {
            let stopping = self.handover.wait(|| self.has_work(), || rest);
            seen += self.take();
            if stopping {
                break;
            }
        }
        seen
    }
}

/// An hour, because a timeout would only hide a lost wake-up.
const LONG: SyncDelay =
    SyncDelay { left: Duration::from_secs(3600), interval: Duration::from_secs(3600) };

fn with_writers(writers: u32, writes: u32, rest: Option<SyncDelay>, notify: fn(&Handover)) {
    explore(2, move || {
        let log = Arc::new(Log::default());
        let threads: Vec<_> = (0..writers)
            .map(|_| {
                let log = Arc::clone(&log);
                thread::spawn(move || {
                    (0..writes).for_each(|_| {
                        log.add();
                        notify(&log.handover);
                    });
                })
            })
            .collect();
        assert_eq!(log.commit(writers * writes, rest), writers * writes);
        threads.into_iter().for_each(|thread| thread.join().expect("the writer has not failed"));
    });
}

/// Every write is committed, although writers wake the committer only when it appears to be asleep.
pub fn every_write_is_committed() {
    with_writers(1, 3, None, Handover::wake);
    with_writers(2, 1, None, Handover::wake);
}

/// An urgent request wakes a committer that would otherwise rest for an hour.
pub fn an_urgent_request_wakes_the_committer() {
    with_writers(1, 3, Some(LONG), Handover::hurry);
    with_writers(2, 1, Some(LONG), Handover::hurry);
}

/// The committer stops on request, resting or not, and only after committing all earlier writes.
pub fn a_stop_request_is_not_lost() {
    for rest in [None, Some(LONG)] {
        explore(3, move || {
            let log = Arc::new(Log::default());
            let committer = {
                let log = Arc::clone(&log);
                thread::spawn(move || log.commit(u32::MAX, rest))
            };
            log.add();
            log.handover.wake();
            log.handover.stop();
            assert_eq!(committer.join().expect("it has not failed"), 1);
            assert!(!log.has_work());
        });
    }
}
