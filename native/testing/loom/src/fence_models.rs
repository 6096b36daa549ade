//! Models of the fences that keep a link's lanes behind its trunk.

use loom::sync::{Arc, Mutex};
use loom::thread;

use crate::explore;
use crate::forward::fence::{FenceWaiter, Fences};
use crate::forward::mark_changes::MarkChanges;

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

/// Two lanes send output while a message is published. The next output of each carries its mark,
/// whichever of them has noted that.
pub fn every_lane_sends_the_mark_of_a_published_message() {
    /// With the number of published messages, and the number that the marks have.
    type Shared = (MarkChanges, Mutex<u64>, Mutex<u64>);
    fn send((changes, published, marks): &Shared, (mut seen, mut sent): (u64, u64)) -> (u64, u64) {
        if changes.are_new(&mut seen) {
            let mut marks = marks.lock().expect("no panic");
            if changes.take_published() {
                *marks = *published.lock().expect("no panic");
            }
            sent = *marks;
        }
        (seen, sent)
    }
    explore(3, || {
        let shared = Arc::new(Shared::default());
        // An earlier change lets the lanes take the flag before the count has moved.
        shared.0.note();
        let lanes = [(); 2].map(|()| {
            let shared = Arc::clone(&shared);
            thread::spawn(move || send(&shared, (0, 0)))
        });
        *shared.1.lock().expect("no panic") += 1;
        shared.0.note_published();
        for lane in lanes {
            assert_eq!(send(&shared, lane.join().expect("no panic")).1, 1);
        }
    });
}
