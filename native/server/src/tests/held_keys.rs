//! Transactions that hold keys instead of shards, on a simulated clock.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferric_commands::slot::shard_of;
use ferric_engine::io::sim::SimIo;
use ferric_engine::{Access, Engine, MAX_HELD_KEYS};
use ferric_runtime::{sim, thread};

use crate::testing::store::open;

const STEP: Duration = Duration::from_millis(10);

fn holding<'e>(engine: &'e Engine, names: &[&[u8]]) -> Access<'e> {
    let mut access = engine.enter(engine.clock_ms());
    access.begin_with_keys(names).expect("there is no timeout");
    access
}

fn can_use(access: &mut Access<'_>, name: &[u8]) -> bool {
    access.acquire(&access.key(0, shard_of(name, 3), name)).is_ok()
}

fn is_free(engine: &Engine, name: &[u8]) -> bool {
    let mut access = engine.enter(engine.clock_ms());
    access.set_lock_timeout(STEP);
    can_use(&mut access, name)
}

#[test]
fn of_two_transactions_that_need_each_others_keys_one_starts_again() {
    sim::run(1, || {
        let store = open(SimIo::new());
        let mut first = holding(store.server.engine(), &[b"a"]);
        let mut second = holding(store.server.engine(), &[b"b"]);
        assert!(!can_use(&mut first, b"b"));
        assert!(first.roll_back());
        assert!(can_use(&mut second, b"a"));
        assert_eq!(second.commit(), Ok(()));
        assert!(is_free(store.server.engine(), b"a") && is_free(store.server.engine(), b"b"));
    });
}

#[test]
fn a_transaction_with_too_many_keys_continues_with_all_shards() {
    sim::run(1, || {
        let store = open(SimIo::new());
        let engine = store.server.engine();
        let mut access = holding(engine, &[]);
        assert!((0..MAX_HELD_KEYS).all(|number| can_use(&mut access, &number.to_le_bytes())));
        assert!(is_free(engine, b"other"));
        assert!(can_use(&mut access, b"one more"));
        assert!(!is_free(engine, b"other"));
        assert!(!access.roll_back());
    });
}

/// Two threads each take their key again as soon as they have released it.
#[test]
fn a_stream_of_transactions_starves_neither_a_writer_nor_a_flush() {
    for (line, is_declared) in [("SET a 1", true), ("SET a 1", false), ("FLUSHALL", false)] {
        sim::run(1, || {
            let mut store = open(SimIo::new());
            let engine = store.server.engine().clone();
            let is_done = AtomicBool::new(false);
            let repeat = |name: &[u8]| {
                (0..5).any(|_| {
                    let mut access = holding(&engine, is_declared.then_some(name).as_slice());
                    can_use(&mut access, name);
                    thread::sleep(STEP);
                    is_done.load(Relaxed)
                })
            };
            thread::scope(|scope| {
                let holders = [b"a", b"b"].map(|name| {
                    let holder = scope.spawn(move || repeat(name));
                    thread::sleep(STEP / 3);
                    holder
                });
                assert_eq!(store.say(line), "OK");
                is_done.store(true, Relaxed);
                assert_eq!(holders.map(|it| it.join().expect("no panic")), [true; 2], "{line}");
            });
        });
    }
}

#[test]
fn only_the_held_key_of_a_shard_outlasts_its_expiry() {
    sim::run(1, || {
        let mut store = open(SimIo::new());
        store.write("SET {a}held 1 EX 1; SET {a}other 1 EX 1");
        let engine = store.server.engine();
        let access = holding(engine, &[b"{a}held"]);
        thread::sleep(Duration::from_secs(20));
        engine.sweep_now();
        assert_eq!(engine.stats().expired, 1);
        drop(access);
        engine.sweep_now();
        assert_eq!(engine.stats().expired, 2);
    });
}

#[test]
fn a_transaction_starts_again_if_a_key_has_expired_before_its_first_use() {
    for is_swept in [false, true] {
        sim::run(1, || {
            let mut store = open(SimIo::new());
            store.write("SET a 1 PX 10");
            let engine = store.server.engine().clone();
            let mut access = holding(&engine, &[]);
            thread::sleep(2 * STEP);
            if is_swept {
                thread::sleep(Duration::from_secs(20));
                engine.sweep_now();
            } else {
                assert_eq!(store.say("DEL a"), "0");
            }
            assert!(can_use(&mut access, b"b"), "it is in another shard");
            assert!(!can_use(&mut access, b"a"));
            assert!(access.roll_back());
            assert!(can_use(&mut holding(&engine, &[]), b"a"));
        });
    }
}
