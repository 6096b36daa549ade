//! Models of the fences that keep a link's lanes behind its trunk.

use loom::sync::{Arc, Mutex};
use loom::thread;

use crate::explore;
use crate::forward::fence::{FenceWaiter, Fences};

/// A lane that finds a fence missing is woken when it arrives, also after an earlier one.
pub fn a_waiting_lane_is_woken() {
    explore(3, || {
        let shared = Arc::new((Fences::default(), FenceWaiter::default()));
        let for_trunk = Arc::clone(&shared);
        let woken = Arc::new(loom::sync::Notify::new());
        let wake = Arc::clone(&woken);
        let trunk = thread::spawn(move || {
            for number in [1, 2] {
                for_trunk.0.pass(number);
                if for_trunk.1.take() {
                    wake.notify();
                }
            }
        });
        // A lost wake-up is a deadlock.
        while !shared.0.has_passed(2, &shared.1) {
            woken.wait();
        }
        trunk.join().expect("no panic");
    });
}

/// A notification was held when the trunk sent its last fence. While the log's thread releases it,
/// a lane replies to the write that caused it, and must await a later fence.
pub fn a_reply_follows_a_notification_that_is_being_released() {
    explore(3, || {
        let fences = Arc::new(Fences::default());
        fences.note_queue(true);
        let sent = fences.for_trunk();
        let for_log = Arc::clone(&fences);
        let log = thread::spawn(move || for_log.note_queue(false));
        assert!(fences.for_lane() > sent);
        log.join().expect("no panic");
    });
}

/// A fence that a lane awaits is never sent ahead of the notification that the lane has queued.
pub fn a_fence_covers_what_was_queued_before_it() {
    explore(3, || {
        let shared = Arc::new((Fences::default(), Mutex::new([false; 2])));
        let lanes = [0, 1].map(|lane| {
            let shared = Arc::clone(&shared);
            thread::spawn(move || {
                shared.1.lock().expect("no panic")[lane] = true;
                shared.0.raise();
                shared.0.for_lane()
            })
        });
        let fence = shared.0.for_trunk();
        let taken = *shared.1.lock().expect("no panic");
        for (lane, is_taken) in lanes.into_iter().zip(taken) {
            assert!(lane.join().expect("no panic") > fence || is_taken);
        }
    });
}
