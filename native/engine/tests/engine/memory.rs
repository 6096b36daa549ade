//! Memory follows its budget, and the size of the data is known.

use std::sync::Arc;
use std::sync::mpsc::channel;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Access, Clock, Engine, ManualClock, Meta, Options, WriteError};
use ferric_test_support::Receive;

use crate::common::{
    NOW, await_state, eventually, get, get_at, key, put, quiet, run, simulated, wait,
    wait_for_space, write,
};

/// Bytes that an eight-byte key costs besides its value: header, key and index entry.
const OVERHEAD: u64 = 32 + 8 + 21;

fn name(n: u64) -> [u8; 8] {
    n.to_be_bytes()
}

/// Writes compressible values of `len` bytes, and waits until they are durable.
fn fill(engine: &Engine, keys: impl Iterator<Item = u64>, len: usize, expiry_ms: u64) {
    for n in keys {
        let (bytes, value) = (name(n), vec![n as u8; len]);
        let put = |access: &mut Access<'_>| {
            let key = key(engine, access, 0, &bytes);
            access.lock(&key).put(&key, Meta { expiry_ms, ..Meta::default() }, &value)
        };
        while let Err(error) = run(engine, NOW, put) {
            assert_eq!(error, WriteError::Busy);
            wait_for_space(engine);
        }
    }
    assert!(wait(engine, engine.written()));
}

#[track_caller]
fn assert_size(engine: &Engine, keys: u64, len: u64) {
    let (found, expected) = (engine.stats().data_bytes, keys * (len + OVERHEAD));
    assert!(found.abs_diff(expected) <= expected / 20, "{found} bytes, expected {expected}");
}

#[test]
fn the_size_of_the_data_is_right_for_any_length_of_values() {
    let _simulation = simulated();
    let engine = Engine::open(quiet(Arc::new(SimIo::new()))).expect("it opens");
    // Both ends of a size class, then another class; each overwrites the one before.
    for len in [2_100, 4_000, 4_096, 8] {
        fill(&engine, 0..100, len, 0);
        assert_eq!(engine.stats().data_bytes, 100 * (len.next_multiple_of(8) as u64 + OVERHEAD));
    }
    (0..100).for_each(|n| _ = write(&engine, 0, &[(&name(n), None)]).expect("deleted"));
    assert_eq!(engine.stats().data_bytes, 0);
}

#[test]
fn the_size_of_the_data_is_right_on_disk_compressed_and_after_reopening() {
    let _simulation = simulated();
    let (io, clock) = (SimIo::new(), Arc::new(ManualClock::new(NOW)));
    let open = |shards| {
        let clock = Arc::clone(&clock) as _;
        let options = Options { shards, clock, max_memory: 4 << 20, ..quiet(Arc::new(io.clone())) };
        Engine::open(options).expect("it opens")
    };
    let mut engine = open(3);
    fill(&engine, 0..1_000, 4_000, NOW + 10_000);
    fill(&engine, 1_000..2_000, 2_100, 0);
    // Garbage in every segment, so that all of them are compacted.
    fill(&engine, (1_000..2_000).step_by(10), 2_100, 0);
    engine.sweep_now();
    assert_size(&engine, 2_000, 3_050);
    let (sender, receiver) = channel();
    engine.compact_now(Box::new(move |outcome| _ = sender.send(outcome)));
    assert_eq!(receiver.receive("the compaction"), Ok(()));
    assert!(engine.stats().merged_segments > 0);
    assert_size(&engine, 2_000, 3_050);
    // From a checkpoint, then from the segments.
    for shards in [3, 2] {
        engine.close().expect("it closes");
        engine = open(shards);
        assert_size(&engine, 2_000, 3_050);
    }
    clock.set(NOW + 20_000);
    engine.sweep_now();
    assert_size(&engine, 1_000, 2_100);
}

#[test]
fn the_index_shrinks_when_keys_expire() {
    let _simulation = simulated();
    let clock = Arc::new(ManualClock::new(NOW));
    let options = Options { clock: Arc::clone(&clock) as _, ..quiet(Arc::new(SimIo::new())) };
    let engine = Engine::open(options).expect("it opens");
    fill(&engine, 0..30_000, 1, NOW + 10_000);
    fill(&engine, 30_000..30_020, 1, 0);
    let full = engine.stats().index_bytes;
    clock.set(NOW + 20_000);
    (0..2).for_each(|_| engine.sweep_now());
    assert!(engine.stats().index_bytes < full / 50, "{:?}", engine.stats());
    assert!((30_000..30_020).all(|n| get(&engine, &name(n)).is_some()));
}

#[test]
#[ignore = "slow"]
fn the_index_is_packed_when_it_stops_growing_and_admits_no_more_keys_for_that() {
    let _simulation = simulated();
    const KEYS: u64 = 125_000;
    let io = SimIo::new();
    let options = || Options { shards: 1, segment_size: 8 << 20, ..quiet(Arc::new(io.clone())) };
    let engine = Engine::open(options()).expect("it opens");
    fill(&engine, 0..KEYS, 1, 0);
    engine.close().expect("it closes");
    let limited = Options { max_index_memory: Some(KEYS * 30), ..options() };
    let engine = Engine::open(limited).expect("it opens");
    await_state(&engine, |engine| engine.stats().index_bytes <= KEYS * 20);
    engine.sweep_now();
    assert_eq!(put(&engine, b"new", b"v"), Err(WriteError::IndexFull));
    assert!((0..KEYS).step_by(7).all(|n| get(&engine, &name(n)).is_some()));
}

#[test]
fn the_configured_budget_stays_while_caches_give_way_to_the_application() {
    const MIB: u64 = 1 << 20;
    let _simulation = simulated();
    let mut options = quiet(Arc::new(SimIo::new()));
    options.max_memory = 600 * MIB;
    options.affordable_memory = Some(Arc::new(|own| own + 100 * MIB));
    let engine = Engine::open(options).expect("it opens");
    // Search indexes are the store's own memory, not the application's.
    engine.set_external_memory(200 * MIB);
    await_state(&engine, |engine| (300..350).contains(&(engine.stats().max_memory / MIB)));
    assert_eq!(engine.max_memory(), 600 * MIB);
}

#[test]
fn an_idle_store_frees_the_garbage_in_its_open_segment() {
    let _simulation = simulated();
    let clock = Arc::new(ManualClock::new(NOW));
    let mut options = quiet(Arc::new(SimIo::new()));
    (options.maintenance, options.segment_size, options.clock) = (true, 8 << 20, clock.clone());
    let engine = Engine::open(options).expect("it opens");
    let write_garbage = || (0..3).for_each(|_| fill(&engine, 0..20, 70_000, 0));
    let is_compact = || engine.stats().buffer_bytes < 2 << 20;
    write_garbage();
    assert!(!is_compact());
    eventually("the garbage is freed", || {
        clock.step(1000);
        is_compact()
    });
    // Each new segment costs a file, so the next one has to wait.
    let freed_at = clock.now_ms();
    write_garbage();
    eventually("the garbage is freed again", || {
        clock.step(1000);
        is_compact()
    });
    assert!(clock.now_ms() - freed_at > 60_000);
    assert!((0..20).all(|n| get(&engine, &name(n)) == Some(vec![n as u8; 70_000])));
}

#[test]
fn a_store_keeps_to_a_budget_that_is_smaller_than_its_segments() {
    let _simulation = simulated();
    const BUDGET: u64 = 6 << 20;
    let io = SimIo::new();
    let open = |max_memory| {
        let options = Options { segment_size: 32 << 20, max_memory, ..quiet(Arc::new(io.clone())) };
        Engine::open(options).expect("it opens")
    };
    let engine = open(u64::MAX);
    fill(&engine, 0..100, 100_000, 0);
    engine.close().expect("it closes");
    let engine = open(BUDGET);
    assert!(engine.stats().memory_bytes() <= BUDGET, "{:?}", engine.stats());
    fill(&engine, 100..200, 100_000, 0);
    engine.sweep_now();
    assert!(engine.stats().memory_bytes() <= BUDGET, "{:?}", engine.stats());
    assert!((0..200).all(|n| get(&engine, &name(n)) == Some(vec![n as u8; 100_000])));
}

#[test]
fn a_flushed_keyspace_is_released_after_its_records_leave_the_cache() {
    let _simulation = simulated();
    let options = Options { max_memory: 4 << 20, ..quiet(Arc::new(SimIo::new())) };
    let engine = Engine::open(options).expect("it opens");
    let value = [7; 4_000];
    let write_to = |space, n| write(&engine, space, &[(&name(n), Some(&value))]).expect("written");
    (0..100).for_each(|n| assert!(wait(&engine, write_to(1, n))));
    fill(&engine, 0..1_000, 2_000, 0);
    engine.sweep_now();
    let held = engine.hold_sweeper();
    assert!((0..100).all(|n| get_at(&engine, 1, &name(n)).0.is_some()));
    engine.enter(NOW).flush(&[1]).expect("flushed");
    assert!((0..1_000).all(|n| get(&engine, &name(n)).is_some()));
    drop(held);
    engine.sweep_now();
    assert_size(&engine, 1_000, 2_000);
}

#[test]
fn new_keys_are_refused_while_the_index_is_at_its_limit() {
    let _simulation = simulated();
    use ferric_engine::WriteError;

    use crate::common::{put, quiet, write};

    let options = Options { max_index_memory: Some(1), ..quiet(Arc::new(SimIo::new())) };
    let io = Arc::clone(&options.io);
    let unlimited = Engine::open(quiet(io)).expect("open");
    fill(&unlimited, 0..1_000, 8, 0);
    unlimited.close().expect("close");
    let engine = Engine::open(options).expect("open");
    engine.sweep_now();
    assert_eq!(put(&engine, b"new", b"v"), Err(WriteError::IndexFull));
    put(&engine, &name(1), b"changed").expect("a key that exists");
    write(&engine, 0, &[(&name(2), None)]).expect("deleted");
    engine.sweep_now();
    put(&engine, b"new", b"v").expect("there is room for one");
}
