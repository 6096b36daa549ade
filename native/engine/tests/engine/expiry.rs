//! Expired keys are removed in the background.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Engine, ManualClock, Meta};
use ferric_runtime::thread;
use ferric_test_support::Deadline;

use crate::common::{NOW, key, options, simulated};

fn put(engine: &Engine, n: u32, expiry_ms: u64) {
    let deadline = Deadline::start();
    loop {
        let mut access = engine.enter(NOW);
        let bytes = n.to_le_bytes();
        let key = key(engine, &access, 0, &bytes);
        let meta = Meta { expiry_ms, ..Meta::default() };
        if access.lock(&key).put(&key, meta, b"value").is_ok() {
            return;
        }
        drop(access);
        deadline.check("the write is accepted");
        deadline.pause();
    }
}

fn open(clock: &Arc<ManualClock>) -> Arc<Engine> {
    let mut options = options(Arc::new(SimIo::new()));
    options.clock = Arc::clone(clock) as _;
    options.segment_size = 4 << 20;
    options.max_undurable = 1 << 30;
    Engine::open(options).expect("an empty store")
}

#[test]
#[ignore = "slow"]
fn many_keys_expire_together_while_others_are_read() {
    const KEYS: u32 = 300_000;
    let clock = Arc::new(ManualClock::new(NOW));
    let engine = open(&clock);
    (0..KEYS).for_each(|n| put(&engine, n, NOW + 10_000));
    put(&engine, KEYS, 0);
    let (done, reads) = (AtomicBool::new(false), AtomicU64::new(0));
    thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                let mut access = engine.enter(NOW);
                let bytes = KEYS.to_le_bytes();
                let key = key(&engine, &access, 0, &bytes);
                assert!(access.lock(&key).get(&key).expect("in memory").is_some());
                reads.fetch_add(1, Ordering::Relaxed);
            }
        });
        // The background thread's clock, not the readers'.
        clock.set(NOW + 11_000);
        while engine.stats().keys > 1 {
            engine.sweep_now();
        }
        done.store(true, Ordering::Relaxed);
    });
    assert!(reads.into_inner() > 0);
    let stats = engine.stats();
    assert_eq!((stats.keys, stats.expires, stats.expired), (1, 0, u64::from(KEYS)));
}

#[test]
fn keys_are_swept_after_their_second_unless_sweeping_is_off() {
    let _simulation = simulated();
    let clock = Arc::new(ManualClock::new(NOW));
    let engine = open(&clock);
    (0..100).for_each(|n| put(&engine, n, NOW + 1_000 * u64::from(n + 1)));
    for second in [1, 10, 50, 99] {
        clock.set(NOW + second * 1_000 + 1);
        engine.sweep_now();
        assert_eq!(engine.stats().keys, 100 - second);
    }
    engine.set_sweeping(false);
    // A round that had already begun might still remove keys.
    engine.sweep_now();
    put(&engine, 1000, NOW + 150_000);
    clock.set(NOW + 1_000_000);
    engine.sweep_now();
    assert_eq!(engine.stats().keys, 2);
    engine.set_sweeping(true);
    engine.sweep_now();
    assert_eq!(engine.stats().keys, 0);
}
