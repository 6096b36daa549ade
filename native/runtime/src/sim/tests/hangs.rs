//! Deliberate deadlocks. Their threads are not scoped, because they never end.

use std::panic::{UnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use super::HOUR;
use crate::sim::{Request, describe_threads, preempt_at_locks, run, run_until_idle, skip};
use crate::sync::{Mutex, RwLock};
use crate::thread::{self, JoinHandle};

const SECOND: Duration = Duration::from_secs(1);

fn failure(seed: u64, test: impl FnOnce() + Send + UnwindSafe) -> Option<String> {
    let panic = catch_unwind(|| run(seed, test)).err()?;
    Some(*panic.downcast().expect("a formatted message"))
}

#[track_caller]
fn assert_fails_with(parts: &[&str], test: impl FnOnce() + Send + UnwindSafe) {
    let failure = failure(7, test).expect("the simulation fails");
    for part in parts {
        assert!(failure.contains(part), "{part:?} is not in: {failure}");
    }
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> JoinHandle<()> {
    thread::Builder::named(name).spawn(work).unwrap()
}

fn start_timer() {
    spawn("timer", || {
        loop {
            thread::sleep(SECOND);
        }
    });
}

#[inline(never)]
fn lock_both<A, B>(first: &Mutex<A>, second: &Mutex<B>, between: fn()) {
    let _first = first.lock();
    between();
    drop(second.lock());
}

/// Has this thread and another take two locks in opposite orders.
fn lock_crosswise(between: fn()) {
    let locks = Arc::new((Mutex::new(0u8), Mutex::new(0u16)));
    let shared = Arc::clone(&locks);
    spawn("other", move || lock_both(&shared.1, &shared.0, between));
    lock_both(&locks.0, &locks.1, between);
}

#[test]
fn a_deadlock_names_the_waiting_threads() {
    let parts =
        ["seed 7: no simulated", "the test waits for stuck #1 to end", "stuck #1 is parked"];
    assert_fails_with(&parts, || drop(spawn("stuck", thread::park).join()));
}

#[test]
fn a_deadlock_beside_a_timer_names_the_locks_their_holders_and_the_callers() {
    let parts = [
        "while timers kept firing",
        "the test waits for the lock of u16, held by other #2\n      in ",
        "other #2 waits for the lock of u8, held by the test\n      in ",
        "hangs::lock_both",
        "timer #1 sleeps",
    ];
    assert_fails_with(&parts, || {
        start_timer();
        lock_crosswise(|| thread::sleep(SECOND));
    });
}

#[test]
fn waits_that_end_may_take_hours_together() {
    run(1, || {
        start_timer();
        for _ in 0..3 {
            let (sender, receiver) = std::sync::mpsc::channel();
            spawn("slow", move || {
                thread::sleep(HOUR / 2);
                sender.send(()).unwrap();
            });
            crate::channel::recv(&receiver).unwrap();
        }
    });
}

#[test]
fn a_request_that_keeps_retrying_fails_at_its_limit() {
    assert_fails_with(&["HSET of client #1 has not ended within 5s", "client #1 sleeps"], || {
        spawn("client", || {
            let _request = Request::begin("HSET", 5 * SECOND);
            loop {
                thread::sleep(SECOND);
            }
        });
        thread::sleep(HOUR);
    });
}

#[test]
fn neither_skipped_time_nor_the_time_after_a_request_counts() {
    run(1, || {
        let request = Request::begin("HSET", 5 * SECOND);
        skip(HOUR);
        thread::sleep(4 * SECOND);
        drop(request);
        thread::sleep(HOUR);
    });
}

#[test]
fn a_hang_fails_the_simulation_although_its_panic_is_caught() {
    assert_fails_with(&["the test is parked"], || drop(catch_unwind(thread::park)));
}

#[test]
fn a_recursive_read_fails_although_no_writer_comes() {
    assert_fails_with(&["reader #1 has waited for the lock of u8 while it held it"], || {
        spawn("reader", || {
            let lock = RwLock::new(0u8);
            let _outer = lock.read();
            drop(lock.read());
        });
    });
}

#[test]
fn joining_the_read_of_another_thread_is_not_recursive() {
    run(1, || {
        let lock = RwLock::new(0u8);
        thread::scope(|scope| {
            drop(lock.read());
            scope.spawn(|| {
                let _held = lock.read();
                thread::sleep(SECOND);
            });
            run_until_idle();
            (0..2).for_each(|_| drop(lock.read()));
            scope.spawn(|| *lock.write() = 1);
            run_until_idle();
            let threads = describe_threads();
            assert!(threads.contains("#2 waits for the lock of u8, held by readers"), "{threads}");
        });
    });
}

#[test]
fn preemption_at_locks_finds_a_wrong_order_without_a_wait_in_between() {
    const SEEDS: u64 = 200;
    let preempted = || {
        preempt_at_locks();
        lock_crosswise(|| ());
    };
    assert!((0..SEEDS).all(|seed| failure(seed, || lock_crosswise(|| ())).is_none()));
    let found = (0..SEEDS).find_map(|seed| failure(seed, preempted)).expect("a deadlock");
    assert!(found.contains("the test waits for the lock of u16, held by other #1"), "{found}");
}
