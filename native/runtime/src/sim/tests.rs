mod hangs;

use std::collections::BTreeSet;
use std::sync::mpsc::{RecvTimeoutError, channel, sync_channel};
use std::time::Duration;

use super::{digest, preempt, run, run_until_idle};
use crate::random::{HashSet, random_u64};
use crate::sync::{Condvar, Mutex};
use crate::{channel, thread, time};

const HOUR: Duration = Duration::from_secs(3600);

fn interleaving(seed: u64) -> (Vec<u64>, u64) {
    run(seed, || {
        let steps = Mutex::new(Vec::new());
        thread::scope(|scope| {
            for id in 0..3 {
                let steps = &steps;
                scope.spawn(move || {
                    for _ in 0..5 {
                        steps.lock().push(id);
                        preempt();
                    }
                });
            }
        });
        (steps.into_inner(), digest())
    })
}

#[test]
fn a_seed_decides_the_order_of_threads() {
    (0..20).for_each(|seed| assert_eq!(interleaving(seed), interleaving(seed)));
    let (orders, digests): (BTreeSet<_>, BTreeSet<_>) = (0..20).map(interleaving).unzip();
    assert_eq!((orders.len(), digests.len()), (20, 20));
}

#[test]
fn a_seed_decides_random_numbers_and_the_order_of_maps() {
    let draw = || (random_u64(), Vec::from_iter((0..100).collect::<HashSet<u32>>()));
    let in_thread = || thread::spawn(draw).join().unwrap();
    assert_eq!(run(1, in_thread), run(1, in_thread));
    assert_ne!(run(1, in_thread).0, run(2, in_thread).0);
    let (first, second) = (draw(), draw());
    assert!(first.0 != second.0 && first.1 != second.1, "outside, both are unpredictable");
}

#[test]
fn the_clock_jumps_to_the_next_deadline() {
    run(1, || {
        let (start, wall, (sender, receiver)) = (time::now(), time::unix(), channel());
        thread::spawn(move || {
            thread::sleep(2 * HOUR);
            sender.send(7).unwrap();
        });
        assert_eq!(channel::recv_timeout(&receiver, HOUR), Err(RecvTimeoutError::Timeout));
        assert_eq!(channel::recv(&receiver), Ok(7));
        assert_eq!(time::since(start).as_secs(), 7200);
        assert_eq!((time::unix() - wall).as_secs(), 7200);
    });
}

#[test]
fn running_until_idle_finishes_ready_work_and_no_timer() {
    run(1, || {
        let (sender, receiver) = channel();
        thread::spawn(move || {
            preempt();
            sender.send("now").unwrap();
            thread::sleep(Duration::from_millis(1));
            sender.send("later").unwrap();
        });
        run_until_idle();
        assert_eq!(Vec::from_iter(receiver.try_iter()), ["now"]);
        assert_eq!(channel::recv(&receiver), Ok("later"));
    });
}

#[test]
fn a_lock_that_is_held_across_a_wait_delays_a_notified_thread() {
    for seed in 0..10 {
        let (value, changed) = (Mutex::new(0), Condvar::new());
        let wait = || {
            let mut value = value.lock();
            assert!(changed.wait_for(&mut value, HOUR).timed_out());
            assert!(!changed.wait_for(&mut value, 2 * HOUR).timed_out());
            assert_eq!(*value, 1);
        };
        run(seed, || {
            thread::scope(|scope| {
                scope.spawn(wait);
                thread::sleep(2 * HOUR);
                let mut value = value.lock();
                changed.notify_one();
                thread::sleep(HOUR);
                *value = 1;
            });
        });
    }
}

#[test]
fn a_full_channel_and_a_parked_thread_let_others_run() {
    run(1, || {
        let ((sender, receiver), test) = (sync_channel(1), thread::current());
        thread::spawn(move || {
            test.unpark();
            (0..4).for_each(|number| channel::send(&sender, number).unwrap());
        });
        thread::park();
        let received = std::iter::from_fn(|| channel::recv(&receiver).ok());
        assert_eq!(Vec::from_iter(received), [0, 1, 2, 3]);
    });
}

#[test]
fn a_panic_of_a_thread_is_reported_to_the_one_that_joins_it() {
    assert!(run(1, || thread::spawn(|| panic!("expected")).join().is_err()));
}
