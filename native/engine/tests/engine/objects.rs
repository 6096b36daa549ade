//! Values that are objects: changed by deltas, on disk as chains, in memory while they are used.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Access, Engine, ManualClock, Meta, Op, Options, ReadError, WriteError};
use ferric_runtime::thread;
use ferric_test_support::Deadline;

use crate::common::gate::Gate;
use crate::common::list::{KIND, List, Lists, PACKED, delta, strings};
use crate::common::{NOW, await_state, key, quiet, run, simulated, wait, wait_for_space};

/// Memory for one segment being written, and a few objects.
const BUDGET: u64 = (4 << 20) + (512 << 10);
const META: Meta = Meta { expiry_ms: 0, contents_expiry_ms: 0, kind: KIND, flags: 0 };

type Strings = Vec<Vec<u8>>;

fn options(io: &SimIo) -> Options {
    Options { codec: Arc::new(Lists), ..quiet(Arc::new(io.clone())) }
}

fn open(io: &SimIo) -> Arc<Engine> {
    Engine::open(options(io)).expect("open")
}

fn open_small(io: &SimIo) -> Arc<Engine> {
    Engine::open(Options { max_memory: BUDGET, ..options(io) }).expect("open")
}

fn name(n: u64) -> Vec<u8> {
    format!("list {n}").into_bytes()
}

/// `count` strings of `len` bytes.
fn list(n: u64, count: usize, len: usize) -> Strings {
    (0..count).map(|place| vec![(n as usize + place) as u8; len]).collect()
}

fn retrying<T>(
    engine: &Engine,
    now: u64,
    mut command: impl FnMut(&mut Access<'_>) -> Result<T, WriteError>,
) -> Result<T, WriteError> {
    loop {
        match run(engine, now, &mut command) {
            Ok((outcome, _)) => return Ok(outcome),
            Err(WriteError::Busy) => wait_for_space(engine),
            Err(error) => return Err(error),
        }
    }
}

fn put(engine: &Engine, bytes: &[u8], strings: &Strings) {
    let image = List::of(strings).image();
    let put = |access: &mut Access<'_>| {
        let key = key(engine, access, 0, bytes);
        access.lock(&key).put(&key, META, &image)
    };
    retrying(engine, NOW, put).expect("room");
}

fn get_at(engine: &Engine, now: u64, space: u16, bytes: &[u8]) -> Option<Strings> {
    let get = |access: &mut Access<'_>| {
        let key = key(engine, access, space, bytes);
        access.read(&key, true, |entry| entry.map(|entry| strings(&entry)))
    };
    run(engine, now, get).expect("intact").0
}

fn get(engine: &Engine, bytes: &[u8]) -> Option<Strings> {
    get_at(engine, NOW, 0, bytes)
}

/// Sets or appends a string of a list that is an object. Returns the position to wait for.
fn try_patch(
    engine: &Engine,
    bytes: &[u8],
    place: usize,
    string: &[u8],
) -> Result<u64, WriteError> {
    let delta = delta(place, string);
    let patch = |access: &mut Access<'_>| {
        let key = key(engine, access, 0, bytes);
        let mut locked = access.lock(&key);
        let entry = locked.get(&key)?.expect("it is there");
        assert!(entry.object.is_some());
        let meta = entry.meta;
        locked.write(&[Op::Patch { key, meta, delta: &delta }])
    };
    run(engine, NOW, patch).map(|(_, lsn)| lsn)
}

fn patch(engine: &Engine, bytes: &[u8], place: usize, string: &[u8]) -> u64 {
    loop {
        match try_patch(engine, bytes, place, string) {
            Err(WriteError::Busy) => wait_for_space(engine),
            outcome => return outcome.expect("room"),
        }
    }
}

/// Lists of about 20 KiB under the numbers below `count`, each with a change, most of them not in
/// memory.
fn evicted(engine: &Engine, count: u64) -> BTreeMap<u64, Strings> {
    let mut model = BTreeMap::new();
    for n in 0..count {
        let mut strings = list(n, 40, 500);
        put(engine, &name(n), &strings);
        patch(engine, &name(n), 3, b"changed");
        strings[3] = b"changed".to_vec();
        model.insert(n, strings);
    }
    await_state(engine, |engine| engine.stats().objects < count / 2);
    model
}

#[test]
fn concurrent_readers_share_an_object_and_exclude_writers() {
    let _simulation = simulated();
    let engine = open(&SimIo::new());
    let strings = list(1, 40, 500);
    put(&engine, b"list", &strings);
    get(&engine, b"list");
    let other = || {
        let mut access = engine.enter(NOW);
        access.set_lock_timeout(Duration::from_millis(1));
        access
    };
    let read_twice = || {
        let mut access = engine.enter(NOW);
        let key = key(&engine, &access, 0, b"list");
        let read = access.read(&key, true, |entry| {
            assert!(other().acquire(&key).is_err(), "a writer has not waited");
            let again =
                other().read(&key, true, |entry| entry.map(|it| crate::common::list::strings(&it)));
            // A background thread may be waiting to write, and new readers queue behind it.
            again.is_ok_and(|again| again == entry.map(|it| crate::common::list::strings(&it)))
        });
        read.expect("in memory")
    };
    assert!((0..1_000).any(|_| read_twice()), "readers wait for each other");
    patch(&engine, b"list", 40, b"one more");
}

#[test]
fn changes_are_seen_at_once_and_survive_eviction() {
    let _simulation = simulated();
    let engine = open_small(&SimIo::new());
    let mut model = evicted(&engine, 100);
    for _ in 0..3 {
        for (n, strings) in &mut model {
            assert_eq!(get(&engine, &name(*n)).as_ref(), Some(&*strings));
            patch(&engine, &name(*n), strings.len(), b"one more");
            strings.push(b"one more".to_vec());
            assert_eq!(get(&engine, &name(*n)).as_ref(), Some(&*strings));
        }
    }
    let stats = engine.stats();
    assert!(stats.objects_evicted > 200 && stats.objects_loaded > 200, "{stats:?}");
    engine.close().expect("close");
}

#[test]
fn a_base_that_an_eviction_writes_is_synced_although_no_client_waits() {
    let _simulation = simulated();
    let engine = open_small(&SimIo::new());
    for n in 0..100 {
        put(&engine, &name(n), &list(n, 40, 500));
        assert!(wait(&engine, patch(&engine, &name(n), 3, &[7; 5000])));
    }
    engine.sweep_now();
    assert!(wait(&engine, engine.written()));
    let before = engine.stats().base_rewrites;
    // Only reads follow. They displace the lists that were changed last.
    (0..50).for_each(|n| _ = get(&engine, &name(n)));
    await_state(&engine, |engine| engine.stats().base_rewrites > before);
    await_state(&engine, |engine| engine.is_durable(engine.written()));
}

#[test]
fn memory_stays_within_the_budget() {
    let _simulation = simulated();
    let engine = open_small(&SimIo::new());
    evicted(&engine, 200);
    for n in 0..200 {
        get(&engine, &name(n));
    }
    await_state(&engine, |engine| engine.stats().memory_bytes() <= BUDGET);
    engine.close().expect("close");
}

#[test]
fn cold_objects_are_deleted_overwritten_expired_flushed_and_swapped() {
    let _simulation = simulated();
    let io = SimIo::new();
    let clock = Arc::new(ManualClock::new(NOW));
    let options = Options { clock: Arc::clone(&clock) as _, max_memory: BUDGET, ..options(&io) };
    let engine = Engine::open(options).expect("open");
    let model = evicted(&engine, 60);
    let is_cold = |n: u64| {
        let mut access = engine.enter(NOW);
        let bytes = name(n);
        let key = key(&engine, &access, 0, &bytes);
        matches!(access.read(&key, false, |_| ()), Err(ReadError::Cold))
    };
    // A value that has become an ordinary record on disk must be fetched for any operation.
    let is_known = |n: u64| {
        let mut access = engine.enter(NOW);
        let bytes = name(n);
        let key = key(&engine, &access, 0, &bytes);
        matches!(access.lock(&key).value_info(&key), Ok(Some(value_info)) if value_info.is_object)
    };
    let deadline = Deadline::start();
    let cold = loop {
        deadline.check("five objects are cold");
        let cold: Vec<u64> = (0..60).filter(|n| is_cold(*n) && is_known(*n)).take(5).collect();
        if cold.len() == 5 {
            break cold;
        }
        // Too many have become ordinary records, and only a write makes objects of them again.
        evicted(&engine, 60);
    };
    let write = |n: u64, op: &dyn Fn(ferric_engine::Key<'_>, Meta) -> Result<(), WriteError>| {
        let bytes = name(n);
        let access = engine.enter(NOW);
        op(key(&engine, &access, 0, &bytes), META)
    };
    // Deleting, overwriting and changing the expiry do not need the object.
    for &n in &cold[..2] {
        write(n, &|key, _| engine.enter(NOW).lock(&key).delete(&key)).expect("delete");
    }
    for &n in &cold[2..4] {
        write(n, &|key, meta| engine.enter(NOW).lock(&key).put(&key, meta, b"")).expect("put");
    }
    for &n in &cold[4..] {
        write(n, &|key, meta| {
            let meta = Meta { expiry_ms: NOW + 1_000, ..meta };
            engine.enter(NOW).lock(&key).write(&[Op::Patch { key, meta, delta: &[] }])
        })
        .expect("patch");
        assert!(is_cold(n), "{n}");
    }
    let expected = |n: u64, now: u64| match cold.iter().position(|cold| *cold == n) {
        Some(0..2) => None,
        Some(2..4) => Some(Strings::new()),
        Some(_) if now > NOW + 1_000 => None,
        _ => Some(model[&n].clone()),
    };
    for n in 0..60 {
        assert_eq!(get(&engine, &name(n)), expected(n, NOW), "{n}");
    }
    let later = NOW + 3_000;
    clock.set(later);
    assert_eq!(get_at(&engine, later, 0, &name(cold[4])), None);
    await_state(&engine, |engine| engine.stats().keys == 57);

    engine.enter(later).swap(0, 1).expect("swap");
    for n in 0..60 {
        assert_eq!(get_at(&engine, later, 0, &name(n)), None);
        assert_eq!(get_at(&engine, later, 1, &name(n)), expected(n, later), "{n}");
    }
    engine.enter(later).flush(&[1]).expect("flush");
    await_state(&engine, |engine| engine.stats().object_bytes == 0);
    assert_eq!(engine.stats().keys, 0);
    engine.close().expect("close");
}

#[test]
#[ignore = "slow"]
fn a_large_object_is_written_in_parts_while_it_changes() {
    let _simulation = simulated();
    let clock = Arc::new(ferric_engine::ManualClock::new(NOW));
    let options = Options { max_memory: BUDGET, clock: clock.clone(), ..options(&SimIo::new()) };
    let engine = Engine::open(options).expect("open");
    let mut strings = list(0, 3_000, 500);
    put(&engine, b"large", &strings);
    let mut rounds = 0;
    // A base rewrite is due when half of its bytes have changed.
    while engine.stats().base_rewrites < 2 {
        let (place, string) = (rounds * 7 % strings.len(), vec![rounds as u8; 2_000]);
        patch(&engine, b"large", place, &string);
        strings[place] = string;
        rounds += 1;
        assert!(rounds < 100_000);
    }
    assert_eq!(get(&engine, b"large").as_ref(), Some(&strings));
    // Once unused, the object is evicted, and is later reloaded from its parts and deltas.
    clock.set(NOW + 3_600_000);
    await_state(&engine, |engine| engine.stats().objects == 0);
    let loaded = engine.stats().objects_loaded;
    assert_eq!(get(&engine, b"large").as_ref(), Some(&strings));
    assert!(engine.stats().objects_loaded > loaded);
    engine.close().expect("close");
}

#[test]
fn a_patch_needs_an_object() {
    let _simulation = simulated();
    let engine = open(&SimIo::new());
    let short = list(0, 2, 10);
    assert!(List::of(&short).image().len() < PACKED);
    put(&engine, b"short", &short);
    put(&engine, b"long", &list(0, 40, 100));
    get(&engine, b"long");
    let before = engine.written();
    let change = delta(0, b"other");
    let mut access = engine.enter(NOW);
    let keys = [&b"short"[..], b"absent", b"long"].map(|bytes| key(&engine, &access, 0, bytes));
    let patch = |key| Op::Patch { key, meta: META, delta: &change };
    let delete = |key| Op::Delete { key };
    for ops in [
        vec![patch(keys[0])],
        vec![patch(keys[1])],
        vec![patch(keys[2]), patch(keys[0])],
        vec![patch(keys[2]), patch(keys[2])],
        vec![delete(keys[2]), patch(keys[2])],
    ] {
        let mut locked = access.lock_all(&keys);
        assert_eq!(locked.write(&ops), Err(WriteError::NoObject));
    }
    drop(access);
    assert_eq!(engine.written(), before, "nothing was logged");
    assert_eq!(get(&engine, b"long"), Some(list(0, 40, 100)));
    engine.close().expect("close");
}

/// A read that sees a change must wait until the change is durable.
#[test]
fn a_read_depends_on_the_newest_change() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io);
    put(&engine, b"k", &list(0, 40, 100));
    assert!(wait(&engine, patch(&engine, b"k", 0, b"durable")));
    let depends = |read: &dyn Fn(&mut Access<'_>)| {
        let mut access = engine.enter(NOW);
        read(&mut access);
        access.depends_on()
    };
    let read = |access: &mut Access<'_>| {
        let key = key(&engine, access, 0, b"k");
        access.read(&key, true, |entry| assert!(entry.is_some())).expect("in memory");
    };
    assert_eq!(depends(&read), 0);
    let gate = Gate::before(&io);
    gate.close();
    let lsn = patch(&engine, b"k", 0, b"in flight");
    gate.await_arrival();
    assert_eq!(depends(&read), lsn);
    let value_info = |access: &mut Access<'_>| {
        let key = key(&engine, access, 0, b"k");
        assert!(access.value_info(&key).expect("in memory").expect("there").is_object);
    };
    assert_eq!(depends(&value_info), lsn);
    gate.open();
    assert!(wait(&engine, lsn));
    assert_eq!(depends(&read), 0);
    engine.close().expect("close");
}

/// A write that the log refuses has no effect.
#[test]
fn a_refused_patch_changes_nothing() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(Options { max_undurable: 256 << 10, ..options(&io) }).expect("open");
    let strings = list(0, 40, 100);
    put(&engine, b"k", &strings);
    get(&engine, b"k");
    assert!(wait(&engine, engine.written()));
    let gate = Gate::before(&io);
    gate.close();
    let mut appended = strings.clone();
    let refused = loop {
        let string = vec![7; 10_000];
        match try_patch(&engine, b"k", appended.len(), &string) {
            Ok(_) => appended.push(string),
            Err(error) => break error,
        }
        assert!(appended.len() < 1_000);
    };
    assert_eq!(refused, WriteError::Busy);
    assert_eq!(get(&engine, b"k").as_ref(), Some(&appended));
    gate.open();
    wait_for_space(&engine);
    patch(&engine, b"k", 0, b"accepted");
    appended[0] = b"accepted".to_vec();
    assert_eq!(get(&engine, b"k").as_ref(), Some(&appended));
    engine.close().expect("close");
}

#[test]
fn a_full_disk_leaves_objects_as_they_are() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open_small(&io);
    let model = evicted(&engine, 60);
    assert!(wait(&engine, engine.written()));
    io.disk_full_after(0);
    let mut patched = 0;
    while try_patch(&engine, &name(patched % 60), 0, &[7; 100]).is_ok() {
        patched += 1;
        assert!(patched < 100_000, "the disk is full");
    }
    // All are readable, although that evicts objects which cannot be written.
    for (n, strings) in &model {
        let mut expected = strings.clone();
        if *n < patched {
            expected[0] = vec![7; 100];
        }
        assert_eq!(get(&engine, &name(*n)), Some(expected), "{n}");
    }
    let _ = engine.close();
}

#[test]
#[ignore = "slow"]
fn readers_and_writers_together_see_whole_changes() {
    const PAIRS: u64 = 12;
    let engine = open_small(&SimIo::new());
    for n in 0..2 * PAIRS {
        put(&engine, &name(n), &list(n / 2, 40, 400));
    }
    let (done, reads) = (AtomicBool::new(false), AtomicU64::new(0));
    thread::scope(|scope| {
        let (engine, done, reads) = (&engine, &done, &reads);
        for writer in 0..2 {
            scope.spawn(move || {
                for round in 0..600u64 {
                    let pair = (round * 5 + writer) % PAIRS;
                    patch_both(engine, pair, &round.to_le_bytes());
                }
            });
        }
        for reader in 0..2u64 {
            scope.spawn(move || {
                for pair in (reader..).step_by(7).map(|n| n % PAIRS) {
                    let (one, other) = get_both(engine, pair);
                    assert_eq!(one[0], other[0], "{pair}");
                    assert!(one.len() == 40 && one[1..] == other[1..]);
                    assert_eq!(get(engine, &name(2 * pair)).map(|strings| strings.len()), Some(40));
                    reads.fetch_add(1, Ordering::Relaxed);
                    if done.load(Ordering::Relaxed) {
                        return;
                    }
                }
            });
        }
        scope.spawn(move || {
            for n in 0..100 {
                put(engine, &name(1_000 + n), &list(n, 40, 500));
                get(engine, &name(1_000 + n));
            }
            done.store(true, Ordering::Relaxed);
        });
    });
    assert!(reads.into_inner() > 0);
    assert!(engine.stats().objects_evicted > 0);
    engine.close().expect("close");
}

/// Sets the first string of two lists, at once.
fn patch_both(engine: &Engine, pair: u64, string: &[u8]) {
    let (names, delta) = ([name(2 * pair), name(2 * pair + 1)], delta(0, string));
    let change = |access: &mut Access<'_>| {
        let keys = [0, 1].map(|n: usize| key(engine, access, 0, &names[n]));
        let mut locked = access.lock_all(&keys);
        for key in &keys {
            assert!(locked.get(key)?.expect("it is there").object.is_some());
        }
        locked.write(&keys.map(|key| Op::Patch { key, meta: META, delta: &delta }))
    };
    retrying(engine, NOW, change).expect("room");
}

fn get_both(engine: &Engine, pair: u64) -> (Strings, Strings) {
    let names = [name(2 * pair), name(2 * pair + 1)];
    let read = |access: &mut Access<'_>| {
        let keys = [0, 1].map(|n: usize| key(engine, access, 0, &names[n]));
        let mut locked = access.lock_all(&keys);
        let mut all = Vec::new();
        for key in &keys {
            all.push(strings(&locked.get(key)?.expect("it is there")));
        }
        Ok::<_, ReadError>((all.swap_remove(0), all.swap_remove(0)))
    };
    run(engine, NOW, read).expect("intact").0
}

/// Chains take memory even when their objects are evicted.
#[test]
#[ignore = "slow"]
fn chains_without_objects_are_dropped_when_over_budget() {
    let _simulation = simulated();
    const COUNT: u64 = 3_000;
    let engine = open_small(&SimIo::new());
    let mut model = BTreeMap::new();
    for n in 0..COUNT {
        let mut strings = list(n, 12, 500);
        put(&engine, &name(n), &strings);
        patch(&engine, &name(n), 3, b"changed");
        strings[3] = b"changed".to_vec();
        model.insert(n, strings);
    }
    // A chain with its key takes a few hundred bytes; all of them would exceed the objects' budget.
    await_state(&engine, |engine| engine.stats().chains < 300);
    await_state(&engine, |engine| engine.stats().memory_bytes() <= BUDGET);
    for (n, strings) in &model {
        assert_eq!(get(&engine, &name(*n)).as_ref(), Some(strings), "{n}");
    }
    engine.close().expect("close");
}

/// Consecutive changes with nothing logged between them share a record, regardless of its initial
/// length, and all of them survive a crash.
#[test]
fn changes_that_follow_each_other_share_records() {
    let _simulation = simulated();
    const COUNT: usize = 600;
    let io = SimIo::new();
    let engine = open(&io);
    let mut strings = list(1, 300, 500);
    let bytes = name(1);
    put(&engine, &bytes, &strings);
    wait(&engine, patch(&engine, &bytes, 0, b"now it is an object"));
    let before = engine.stats();
    // The gate holds the committer's first frame until all changes are made, so the rest share the
    // next one.
    let gate = Gate::before(&io);
    gate.close();
    let mut access = engine.enter(NOW);
    for n in 0..COUNT {
        let key = key(&engine, &access, 0, &bytes);
        let string = format!("changed {n}").into_bytes();
        let delta = delta(n % 7, &string);
        let mut locked = access.lock(&key);
        assert!(locked.get(&key).expect("intact").is_some_and(|entry| entry.object.is_some()));
        locked.write(&[Op::Patch { key, meta: META, delta: &delta }]).expect("room");
        strings[n % 7] = string;
    }
    let lsn = access.depends_on();
    drop(access);
    gate.open();
    wait(&engine, lsn);
    let after = engine.stats();
    let records = after.group_records - before.group_records;
    assert_eq!(records + (after.coalesced - before.coalesced), COUNT as u64);
    assert!(records < COUNT as u64 / 20, "{after:?}");
    assert_eq!(get(&engine, &bytes), Some(strings.clone()));
    for crashed in io.crash_images(7, 4) {
        let engine = open(&crashed);
        assert_eq!(get(&engine, &bytes).as_ref(), Some(&strings));
        engine.close().expect("close");
    }
}

/// A value that is rewritten while nothing else is logged has one record, also if it becomes
/// longer.
#[test]
fn a_value_that_grows_at_the_end_of_the_log_keeps_its_record() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io);
    let before = engine.stats();
    let gate = Gate::before(&io);
    gate.close();
    let mut access = engine.enter(NOW);
    for len in 1..500 {
        let (key, value) = (key(&engine, &access, 0, b"grows"), vec![len as u8; len]);
        access.lock(&key).put(&key, Meta::default(), &value).expect("room");
    }
    let lsn = access.depends_on();
    drop(access);
    gate.open();
    wait(&engine, lsn);
    // One record that the committer took at once, and one for all writes made in the meantime.
    let records = engine.stats().group_records - before.group_records;
    assert!(records <= 2, "{records}");
    let value = vec![499u16 as u8; 499];
    for crashed in io.crash_images(7, 4) {
        let engine = open(&crashed);
        assert_eq!(crate::common::get(&engine, b"grows").as_ref(), Some(&value));
        engine.close().expect("close");
    }
}

#[test]
fn a_value_that_only_grows_is_not_written_again_and_again() {
    let _simulation = simulated();
    let engine = open(&SimIo::new());
    let (bytes, mut strings) = (name(1), list(1, 200, 500));
    put(&engine, &bytes, &strings);
    patch(&engine, &bytes, 0, b"now it is an object");
    strings[0] = b"now it is an object".to_vec();
    let base_rewrites = engine.stats().base_rewrites;
    for n in 200..2_000 {
        let string = vec![n as u8; 500];
        patch(&engine, &bytes, n, &string);
        strings.push(string);
    }
    assert_eq!(engine.stats().base_rewrites, base_rewrites);
    assert_eq!(get(&engine, &bytes), Some(strings));
    engine.close().expect("close");
}

/// An object's records need not be in memory while the object is.
#[test]
fn segments_that_only_objects_need_are_not_kept_in_memory() {
    let _simulation = simulated();
    const COUNT: u64 = 100;
    let engine = open(&SimIo::new());
    for n in 0..COUNT {
        put(&engine, &name(n), &list(n, 40, 500));
        patch(&engine, &name(n), 3, b"changed");
    }
    assert!(wait(&engine, engine.written()));
    await_state(&engine, |engine| engine.stats().cold_segments > 20);
    let stats = engine.stats();
    assert_eq!((stats.objects, stats.fetched), (COUNT, 0));
    for n in 0..COUNT {
        let mut strings = list(n, 40, 500);
        strings[3] = b"changed".to_vec();
        assert_eq!(get(&engine, &name(n)), Some(strings));
    }
    assert_eq!(engine.stats().fetched, 0);
    engine.close().expect("close");
}

/// The active segment takes little memory if it holds only the records of objects.
#[test]
fn the_durable_part_of_the_open_segment_is_released() {
    let _simulation = simulated();
    const SEGMENT: u64 = 4 << 20;
    let io = SimIo::new();
    let engine = Engine::open(Options { segment_size: SEGMENT, ..options(&io) }).expect("open");
    let changed = |n: u64| {
        let mut strings = list(n, 40, 500);
        strings[3] = b"changed".to_vec();
        strings
    };
    for n in 0..150 {
        put(&engine, &name(n), &list(n, 40, 500));
        patch(&engine, &name(n), 3, b"changed");
    }
    await_state(&engine, |engine| engine.stats().buffer_bytes < SEGMENT / 2);
    assert_eq!(engine.stats().segments, 1);
    // From now on, records that are read in place stay in memory.
    put(&engine, b"a record", &list(1, 1, 8));
    assert!(wait(&engine, engine.written()));
    (0..150).for_each(|n| assert_eq!(get(&engine, &name(n)), Some(changed(n))));
    assert_eq!(get(&engine, b"a record"), Some(list(1, 1, 8)));
    assert_eq!(engine.stats().fetched, 0);
    engine.close().expect("close");
    let engine = open(&io);
    (0..150).for_each(|n| assert_eq!(get(&engine, &name(n)), Some(changed(n))));
    engine.close().expect("close");
}

/// Setting an expiry repeatedly must not build a chain that is slow to read.
#[test]
fn changes_without_the_object_are_bounded() {
    let _simulation = simulated();
    let engine = open_small(&SimIo::new());
    let model = evicted(&engine, 60);
    let cold = |n: &u64| {
        let (mut access, bytes) = (engine.enter(NOW), name(*n));
        let key = key(&engine, &access, 0, &bytes);
        access.read(&key, false, |_| ()) == Err(ReadError::Cold)
    };
    let n = (0..60).find(cold).expect("some are on disk only");
    // Background work would load the others to rewrite their bases, which would be counted too.
    for other in (0..60).filter(|other| *other != n).map(name) {
        let delete = |access: &mut Access<'_>| {
            let key = key(&engine, access, 0, &other);
            access.lock(&key).delete(&key)
        };
        retrying(&engine, NOW, delete).expect("room");
    }
    engine.sweep_now();
    let (bytes, before) = (name(n), engine.stats());
    for expiry_ms in NOW + 1..NOW + 1_000 {
        let patch = |access: &mut Access<'_>| {
            let key = key(&engine, access, 0, &bytes);
            let op = Op::Patch { key, meta: Meta { expiry_ms, ..META }, delta: &[] };
            let mut locked = access.lock(&key);
            if !matches!(locked.value_info(&key), Ok(Some(value_info)) if value_info.is_object) {
                // It has become an ordinary record: reading it makes it an object again.
                locked.get(&key)?;
            }
            locked.write(&[op])
        };
        retrying(&engine, NOW, patch).expect("room");
        // So that the next change has a record of its own.
        put(&engine, &name(expiry_ms), &list(0, 1, 8));
    }
    // Each change has replaced the one before.
    let after = engine.stats();
    assert!(after.objects_loaded <= before.objects_loaded + 1, "{after:?}");
    assert_eq!(get(&engine, &bytes).as_ref(), model.get(&n));
    assert!(engine.stats().fetch_reads <= after.fetch_reads + 3, "{:?}", engine.stats());
    engine.close().expect("close");
}
