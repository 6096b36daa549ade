//! Unreadable values are reported by key, and everything else keeps working.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::channel;
use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{
    Access, DamagedKey, Durability, Engine, ManualClock, Meta, Options, Order, ReadError,
};
use ferric_test_support::{CapturedLog, Receive};

use crate::common::disk::{RecordLocation, bytes, overwrite, records};
use crate::common::model::value;
use crate::common::{NOW, await_state, get, key, options, put, run, simulated};

const KEYS: u64 = 400;
const ASYNC: Durability = Durability::Async { interval: Duration::from_secs(60) };
/// Memory for one segment of 64 KiB being written, and little more.
const SMALL_BUDGET: u64 = (4 << 20) + (64 << 10) + (256 << 10);

fn name(n: u64) -> Vec<u8> {
    format!("k{n}").into_bytes()
}

/// A closed store with `k0`, `k1`, … in some segments.
fn filled() -> SimIo {
    let io = SimIo::new();
    // A frame per value would leave so much padding that segments would be compacted.
    let options = Options { durability: ASYNC, ..options(Arc::new(io.clone())) };
    let engine = Engine::open(options).expect("open");
    for n in 0..KEYS {
        put(&engine, &name(n), &value(n, 1_000)).expect("put");
    }
    engine.close().expect("close");
    io
}

fn open(io: &SimIo, max_memory: u64) -> Arc<Engine> {
    // Drops the errors of earlier engines.
    CapturedLog::start().take_errors();
    let options = Options { max_memory, merge_rate: 0, ..options(Arc::new(io.clone())) };
    Engine::open(options).expect("open")
}

fn place(io: &SimIo, key: &[u8]) -> RecordLocation {
    records(io).into_iter().rfind(|record| record.key == key).expect("it is there")
}

/// Flips a bit of the key's value, or flips it back.
fn flip(io: &SimIo, key: &[u8]) -> RecordLocation {
    let record = place(io, key);
    io.corrupt(&record.file, (record.offset + 500) as u64, 4).expect("the file is there");
    record
}

fn read(engine: &Engine, bytes: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
    let read = |access: &mut Access<'_>| {
        let key = key(engine, access, 0, bytes);
        access.read(&key, true, |entry| entry.map(|entry| entry.value.to_vec()))
    };
    run(engine, NOW, read).map(|(value, _)| value)
}

/// All keys, as KEYS finds them.
fn keys(engine: &Engine) -> BTreeSet<Vec<u8>> {
    let mut found = BTreeSet::new();
    let mut access = engine.enter(NOW);
    access.set_blocking(true);
    let mut cursor = 0;
    loop {
        let visit = &mut |key: &[u8], _: ferric_engine::Entry<'_>| {
            found.insert(key.to_vec());
        };
        cursor = access.scan(0, cursor, 100, visit).expect("the others are there");
        if cursor == 0 {
            return found;
        }
    }
}

fn all_but(missing: &[u64]) -> BTreeSet<Vec<u8>> {
    (0..KEYS).filter(|n| !missing.contains(n)).map(name).collect()
}

fn named(engine: &Engine) -> Vec<Option<Vec<u8>>> {
    engine.damaged(1_000).into_iter().map(|it| it.key).collect()
}

/// Waits until a problem has been logged, and returns the lines.
fn logged_errors(engine: &Engine) -> Vec<String> {
    let mut logged_errors = Vec::new();
    await_state(engine, |_| {
        logged_errors.extend(CapturedLog::start().take_errors());
        !logged_errors.is_empty()
    });
    logged_errors
}

#[test]
fn a_damaged_key_is_reported_and_other_keys_keep_working() {
    let _simulation = simulated();
    let io = filled();
    let record = flip(&io, b"k7");
    let engine = open(&io, SMALL_BUDGET);
    assert_eq!(read(&engine, b"k7"), Err(ReadError::Damaged));
    let lines = logged_errors(&engine);
    let place = format!("damaged data in {} at offset {}: ", record.file.display(), record.offset);
    assert_eq!(lines.len(), 1, "{lines:?}");
    assert!(lines[0].starts_with(&place), "{lines:?}");
    assert!(
        lines[0].ends_with("the value of key \"k7\" in database 0 cannot be read"),
        "{lines:?}"
    );
    let [DamagedKey { space, key: known, file, offset, what, since_ms }] = &engine.damaged(9)[..]
    else {
        panic!("{:?}", engine.damaged(9));
    };
    assert_eq!((*space, known.as_deref(), *since_ms), (Some(0), Some(&b"k7"[..]), NOW));
    assert_eq!((file, *offset), (&record.file, record.offset as u64));
    assert_eq!(what, "record checksum mismatch");
    assert_eq!(engine.stats().damaged_keys, 1);

    // A damaged key is still listed, so that a tool that copies all keys gets an error for it.
    assert_eq!(keys(&engine), all_but(&[]));
    assert_eq!(engine.enter(NOW).len(0), KEYS);
    for n in (0..KEYS).filter(|n| *n != 7) {
        assert_eq!(get(&engine, &name(n)), Some(value(n, 1_000)));
    }
    for seed in 0..2_000 {
        let random = run(&engine, NOW, |access| access.random(0, seed)).expect("another one").0;
        assert_ne!(random.expect("there are keys"), b"k7");
    }
    checkpoint(&engine).expect("a checkpoint");
    merge(&engine).expect("merging");
    engine.close().expect("close");

    // After a restart, a read finds the corruption again and it is logged again.
    let engine = open(&io, SMALL_BUDGET);
    assert_eq!(read(&engine, b"k7"), Err(ReadError::Damaged));
    assert_eq!(logged_errors(&engine).len(), 1);
    engine.close().expect("close");
}

fn checkpoint(engine: &Engine) -> Result<(), String> {
    let (sender, receiver) = channel();
    engine.checkpoint(Box::new(move |outcome| drop(sender.send(outcome))));
    receiver.receive("the checkpoint")
}

fn merge(engine: &Engine) -> Result<(), String> {
    let (sender, receiver) = channel();
    engine.compact_now(Box::new(move |outcome| drop(sender.send(outcome))));
    receiver.receive("the compaction")
}

/// This also works before the key's name has been identified.
#[test]
fn a_damaged_key_is_repaired_by_writing_or_deleting_it() {
    let _simulation = simulated();
    let io = filled();
    for n in [7, 8, 9] {
        flip(&io, &name(n));
    }
    for wait in [false, true] {
        let io = io.snapshot();
        let engine = open(&io, SMALL_BUDGET);
        for n in [7, 8, 9] {
            assert_eq!(read(&engine, &name(n)), Err(ReadError::Damaged));
        }
        if wait {
            await_state(&engine, |_| named(&engine).iter().flatten().count() == 3);
        }
        put(&engine, b"k7", b"new").expect("put");
        let delete = |access: &mut Access<'_>| {
            let key = key(&engine, access, 0, b"k8");
            let mut locked = access.lock(&key);
            assert!(locked.exists(&key).expect("it is there"));
            locked.delete(&key).expect("delete");
            locked.exists(&key)
        };
        assert!(!run(&engine, NOW, delete).expect("gone").0);
        let in_transaction = |access: &mut Access<'_>| {
            access.begin(None).expect("nobody else is there");
            let key = key(&engine, access, 0, b"k9");
            let mut locked = access.lock(&key);
            assert!(locked.exists(&key)?);
            locked.put(&key, Meta::default(), b"newer").expect("kept back");
            assert!(locked.exists(&key)?);
            drop(locked);
            access.commit().expect("written");
            Ok::<_, ReadError>(())
        };
        run(&engine, NOW, in_transaction).expect("committed");
        for reopened in [false, true] {
            let engine = match reopened {
                false => Arc::clone(&engine),
                true => {
                    engine.close().expect("close");
                    open(&io, SMALL_BUDGET)
                }
            };
            assert_eq!(get(&engine, b"k7").as_deref(), Some(&b"new"[..]));
            assert_eq!(get(&engine, b"k8"), None);
            assert_eq!(get(&engine, b"k9").as_deref(), Some(&b"newer"[..]));
            assert_eq!((engine.damaged(9), engine.stats().damaged_keys), (vec![], 0));
            assert_eq!(keys(&engine), all_but(&[8]));
            assert_eq!(engine.enter(NOW).len(0), KEYS - 1);
            merge(&engine).expect("what is damaged is garbage now");
        }
    }
}

/// Preloading the segments finds the corruption without any read by a client.
#[test]
fn corruption_is_found_when_all_data_fits_in_memory() {
    let _simulation = simulated();
    let io = filled();
    flip(&io, b"k7");
    flip(&io, b"k250");
    let engine = open(&io, u64::MAX);
    let expected = [Some(b"k7".to_vec()), Some(b"k250".to_vec())];
    await_state(&engine, |_| named(&engine) == expected);
    assert_eq!(read(&engine, b"k7"), Err(ReadError::Damaged));
    assert_eq!(get(&engine, b"k8"), Some(value(8, 1_000)));
    engine.close().expect("close");
}

#[test]
fn a_key_that_becomes_readable_is_no_longer_damaged() {
    let log = CapturedLog::start();
    let _simulation = simulated();
    let io = filled();
    flip(&io, b"k7");
    let clock = Arc::new(ManualClock::new(NOW));
    let options = Options {
        max_memory: SMALL_BUDGET,
        clock: Arc::clone(&clock) as _,
        ..options(Arc::new(io.clone()))
    };
    let engine = Engine::open(options).expect("open");
    assert_eq!(read(&engine, b"k7"), Err(ReadError::Damaged));
    logged_errors(&engine);
    flip(&io, b"k7");
    assert_eq!(read(&engine, b"k7"), Err(ReadError::Damaged), "not yet");
    let now = AtomicU64::new(NOW);
    await_state(&engine, |_| {
        clock.set(now.fetch_add(500, Ordering::Relaxed));
        engine.stats().damaged_keys == 0
    });
    assert_eq!(read(&engine, b"k7"), Ok(Some(value(7, 1_000))));
    await_state(&engine, |_| !log.lines_with("can be read again").is_empty());
    assert!(!log.take_errors().concat().contains("can be read again"));
    engine.close().expect("close");
}

/// Overwrites all frames of the segment that holds the key, and its hint if `hint`.
fn corrupt_segment(io: &SimIo, key: &[u8], hint: bool) -> PathBuf {
    let file = place(io, key).file;
    let len = bytes(io, &file).len();
    overwrite(io, &file, 4096, &vec![0xa5; (64 << 10) - 4096]);
    assert!(len > 64 << 10, "there is a hint");
    if hint {
        overwrite(io, &file, 64 << 10, &[0; 64]);
    }
    file
}

#[test]
#[ignore = "slow"]
fn a_fully_corrupt_segment_affects_only_its_keys() {
    let _simulation = simulated();
    for (hint, max_memory) in [(false, SMALL_BUDGET), (false, u64::MAX), (true, SMALL_BUDGET)] {
        let io = filled();
        let lost: Vec<u64> = {
            let file = place(&io, b"k100").file;
            let of_file = records(&io).into_iter().filter(|it| it.file == file);
            of_file.map(|it| String::from_utf8_lossy(&it.key[1..]).parse().expect("n")).collect()
        };
        assert!(lost.len() > 30);
        corrupt_segment(&io, b"k100", hint);
        let engine = open(&io, max_memory);
        for n in 0..KEYS {
            let expected =
                if lost.contains(&n) { Err(ReadError::Damaged) } else { Ok(Some(value(n, 1_000))) };
            assert_eq!(read(&engine, &name(n)), expected, "{n}");
        }
        assert_eq!(engine.stats().damaged_keys, lost.len() as u64);
        if hint {
            // The names of these keys are lost.
            assert_eq!(keys(&engine), all_but(&lost));
        } else {
            await_state(&engine, |_| named(&engine).iter().flatten().count() == lost.len());
            assert_eq!(keys(&engine), all_but(&[]));
        }
        let lines = logged_errors(&engine).len();
        assert!(lines <= 101, "{lines}");
        checkpoint(&engine).expect("a checkpoint");
        merge(&engine).expect("merging");
        // Overwriting repairs a key, whether or not its name is known.
        put(&engine, b"k100", b"new").expect("put");
        assert_eq!(read(&engine, b"k100"), Ok(Some(b"new".to_vec())));
        assert_eq!(engine.stats().damaged_keys, lost.len() as u64 - 1);
        engine.enter(NOW).flush(&[0]).expect("flush");
        await_state(&engine, |_| engine.stats().damaged_keys == 0);
        assert_eq!(engine.enter(NOW).len(0), 0);
        merge(&engine).expect("merging");
        engine.close().expect("close");
        assert_eq!(open(&io, max_memory).enter(NOW).len(0), 0);
    }
}

#[test]
fn damaged_keys_expire_and_can_be_evicted() {
    let _simulation = simulated();
    let (io, clock) = (SimIo::new(), Arc::new(ManualClock::new(NOW)));
    let options = || Options {
        max_memory: SMALL_BUDGET,
        clock: Arc::clone(&clock) as _,
        ..options(Arc::new(io.clone()))
    };
    let engine = Engine::open(options()).expect("open");
    // Compaction would move and perhaps compress the records, so the test could not locate and
    // corrupt them.
    engine.pause_compaction(true);
    for n in 0..KEYS {
        let (name, value) = (name(n), value(n, 1_000));
        let meta = Meta { expiry_ms: if n < 100 { NOW + 5_000 } else { 0 }, ..Meta::default() };
        let put = |access: &mut Access<'_>| {
            let key = key(&engine, access, 0, &name);
            access.lock(&key).put(&key, meta, &value)
        };
        run(&engine, NOW, put).expect("put");
    }
    engine.close().expect("close");
    corrupt_segment(&io, b"k10", true);
    flip(&io, b"k200");
    let engine = Engine::open(options()).expect("open");
    (0..KEYS).for_each(|n| drop(read(&engine, &name(n))));
    await_state(&engine, |_| named(&engine).contains(&Some(b"k200".to_vec())));
    // How many keys a segment has depends on how they were synced.
    assert!(engine.stats().damaged_keys > 1);
    clock.set(NOW + 10_000);
    await_state(&engine, |_| engine.stats().keys == KEYS - 100);
    await_state(&engine, |_| engine.stats().damaged_keys == 1);
    // All keys are evicted, in any order, including the damaged one by its name.
    let mut gone = BTreeSet::new();
    while engine.stats().keys > 0 {
        let give_up = |access: &mut Access<'_>| {
            let victim =
                access.victim(Order::Idle, false, 16, |_| true).expect("nobody else is there");
            let Some(name) = access.name_of(&victim.expect("there are keys"))? else {
                return Ok(None);
            };
            let key = key(&engine, access, 0, &name);
            access.lock(&key).delete(&key).expect("delete");
            Ok::<_, ReadError>(Some(name))
        };
        gone.extend(run(&engine, NOW + 10_000, give_up).expect("another one").0);
    }
    assert!(gone.contains(&b"k200"[..]) && gone.len() as u64 == KEYS - 100);
    engine.close().expect("close");
}
