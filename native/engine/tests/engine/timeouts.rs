//! Lock waits time out, and a stalled reader blocks no other thread.

use std::sync::Arc;
use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Engine, Options, ReadError};
use ferric_runtime::{thread, time};
use ferric_test_support::{Receive, wait_until};

use crate::common::backend::disk;
use crate::common::{NOW, key, open, put, quiet, simulated, wait, wait_for_space};

#[test]
fn a_locked_shard_fails_callers_with_a_timeout_and_blocks_others() {
    let _simulation = simulated();
    let engine = open(disk()).expect("open");
    let (held, release) = std::sync::mpsc::channel();
    let (let_go, hold) = std::sync::mpsc::channel::<()>();
    let holder = {
        let engine = Arc::clone(&engine);
        thread::spawn(move || {
            let mut access = engine.enter(1_000_000);
            let key = key(&engine, &access, 0, b"k");
            let _locked = access.lock(&key);
            held.send(()).expect("the test waits");
            hold.receive("the signal to unlock");
        })
    };
    release.receive("the lock to be held");
    {
        let mut access = engine.enter(1_000_000);
        access.set_lock_timeout(Duration::from_millis(1));
        let key = key(&engine, &access, 0, b"k");
        assert!(access.acquire(&key).is_err());
        assert!(access.acquire_all([&key]).is_err());
    }
    let_go.send(()).expect("the holder waits");
    let mut access = engine.enter(1_000_000);
    let key = key(&engine, &access, 0, b"k");
    assert!(
        access
            .acquire(&key)
            .expect("without a timeout it waits")
            .get(&key)
            .expect("in memory")
            .is_none()
    );
    holder.join().expect("the holder");
    drop(access);
    engine.close().expect("close");
}

#[test]
fn a_kept_lock_is_released_on_request_or_for_another_shard() {
    let _simulation = simulated();
    let engine = open(disk()).expect("open");
    let mut access = engine.enter(NOW);
    let one = key(&engine, &access, 0, b"k");
    let others: Vec<[u8; 4]> = (0..99u32).map(u32::to_le_bytes).collect();
    let mut others = others.iter().map(|bytes| key(&engine, &access, 0, bytes));
    let other = others.find(|other| other.shard != one.shard).expect("there are several shards");
    let is_free_within = |ms| {
        let find_out = || {
            let mut access = engine.enter(NOW);
            access.set_lock_timeout(Duration::from_millis(ms));
            access.acquire(&one).is_ok()
        };
        thread::scope(|scope| scope.spawn(find_out).join().expect("no panic"))
    };
    // The engine's own threads hold the lock occasionally.
    let is_free = || is_free_within(20_000);
    access.keep_locked(true);
    drop(access.acquire(&one));
    assert!(!is_free_within(1));
    assert!(access.acquire(&one).expect("it is ours").get(&one).expect("in memory").is_none());
    assert!(!is_free_within(1));
    drop(access.acquire(&other));
    assert!(is_free());
    drop(access.acquire(&one));
    access.keep_locked(false);
    assert!(is_free());
    access.keep_locked(true);
    drop(access.acquire(&one));
    assert_eq!(access.len(0), 0, "which asks all shards");
    assert!(is_free());
    drop(access.acquire(&one));
    (0..100).for_each(|_| access.keep_locked(true));
    assert!(is_free(), "others get their turn");
}

/// Prefetching a pipeline's keys must not skip those whose shard is briefly locked. Otherwise each
/// of their commands would fetch separately.
#[test]
fn lookup_on_a_locked_shard_waits_until_its_timeout() {
    let _simulation = simulated();
    let max_memory = (4 << 20) + (64 << 10) + (256 << 10);
    let options = Options { max_memory, ..quiet(Arc::new(SimIo::new())) };
    let engine = Engine::open(options).expect("open");
    for n in 0..2_000u32 {
        while put(&engine, &n.to_le_bytes(), &[7; 1_000]).is_err() {
            wait_for_space(&engine);
        }
    }
    assert!(wait(&engine, engine.written()));
    wait_until!(engine.stats().cold_segments >= 20);
    let shard = |bytes: &[u8]| crate::common::route(bytes, engine.shards() as u16);
    let cold = 0u32.to_le_bytes();
    let mut others = (1..50u32).map(u32::to_le_bytes);
    let other = others.find(|other| shard(other) == shard(&cold)).expect("there are few shards");
    thread::scope(|scope| {
        let (held, is_held) = std::sync::mpsc::channel();
        let (let_go, may_let_go) = std::sync::mpsc::channel::<()>();
        let holder = engine.clone();
        scope.spawn(move || {
            let mut access = holder.enter(NOW);
            let key = key(&holder, &access, 0, &cold);
            let _locked = access.lock(&key);
            held.send(()).expect("the test waits");
            may_let_go.receive("the signal to unlock");
            thread::sleep(Duration::from_millis(20));
        });
        is_held.receive("the lock to be held");
        let mut impatient = engine.enter(NOW);
        impatient.set_lock_timeout(Duration::from_millis(100));
        let keys = [&cold, &other].map(|bytes| key(&engine, &impatient, 0, bytes));
        let began = time::now();
        // A timeout for each key, instead of one for all, would add up to over a quarter of an
        // hour.
        for n in 0..10_000 {
            impatient.look_for_value(&keys[n % 2]);
            assert!(time::since(began) < Duration::from_secs(120), "one timeout covers all keys");
        }
        assert!(impatient.take_missing().is_empty());
        let_go.send(()).expect("the holder waits");
        let mut patient = engine.enter(NOW);
        patient.look_for_value(&keys[0]);
        assert!(!patient.take_missing().is_empty());
    });
    engine.close().expect("close");
}

/// A fetched record is available to the command that requested it, even if no memory that the read
/// cache retires is freed because a stalled reader may still use it. This test is apart from the
/// other read cache tests, since the reader holds up all stores of its process.
#[test]
fn a_stalled_reader_does_not_block_other_reads() {
    let _simulation = simulated();
    let max_memory = (4 << 20) + (64 << 10) + (256 << 10);
    let options = Options { max_memory, ..quiet(Arc::new(SimIo::new())) };
    let engine = Engine::open(options).expect("open");
    let value = [7; 1_000];
    for n in 0..3_000u32 {
        while put(&engine, &n.to_le_bytes(), &value).is_err() {
            wait_for_space(&engine);
        }
    }
    assert!(wait(&engine, engine.written()));
    wait_until!(engine.stats().cold_segments >= 30);
    let standing_still = engine.enter(NOW);
    let mut fetches = 0;
    for n in 0..2_000u32 {
        while !is_there(&engine, &n.to_le_bytes(), &value) {
            fetches += 1;
            assert!(fetches < 2_100, "key {n}");
        }
    }
    drop(standing_still);
    assert!(fetches > 1_000, "{fetches}");
    engine.close().expect("close");
}

/// Checks that the key has the value. If it is on disk only, fetches it and returns false.
fn is_there(engine: &Engine, bytes: &[u8], value: &[u8]) -> bool {
    let mut access = engine.enter(NOW);
    let key = key(engine, &access, 0, bytes);
    match access.read(&key, true, |entry| entry.map(|entry| entry.value == value)) {
        Ok(found) => {
            assert_eq!(found, Some(true));
            true
        }
        Err(error) => {
            assert_eq!(error, ReadError::Cold);
            let missing = access.take_missing();
            drop(access);
            let (sender, receiver) = std::sync::mpsc::channel();
            engine.fetch(missing, Box::new(move || sender.send(()).expect("the test waits")));
            receiver.receive("the fetch");
            false
        }
    }
}
