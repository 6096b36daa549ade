//! Names and metadata of cold keys are read without their values, and a transaction can wait for
//! cold keys without giving up its isolation.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{
    Access, Change, Changed, Compression, Durability, Engine, ManualClock, Meta, Missing, Observer,
    Options, ReadError, Stats, WriteError,
};
use ferric_runtime::channel::recv;
use ferric_runtime::sync::Mutex;
use ferric_runtime::thread;
use ferric_test_support::{Receive, wait_until};

use crate::common::disk::{bytes, records, segments};
use crate::common::model::value;
use crate::common::{NOW, get, key, put, quiet, run, simulated, wait, wait_for_space, write};

/// Memory for the segment that is being written, and little more.
const BUDGET: u64 = (4 << 20) + (64 << 10) + (256 << 10);
const KEYS: u64 = 300;
const VALUE: usize = 10_000;
/// Maximum bytes read per name: a block of a hint, and its share of verifying the hint.
const NAME_BYTES: u64 = 400;

fn name(n: u64) -> Vec<u8> {
    format!("k{n}").into_bytes()
}

fn meta(n: u64) -> Meta {
    Meta { expiry_ms: NOW + 10_000 + n % 1_000, kind: (n % 2) as u8, ..Meta::default() }
}

/// No hint is written until a checkpoint is requested.
fn options(io: &SimIo) -> Options {
    let durability = Durability::Async { interval: Duration::from_secs(60) };
    Options { max_memory: BUDGET, durability, merge_rate: 0, ..quiet(Arc::new(io.clone())) }
}

#[track_caller]
fn await_stats(engine: &Engine, mut is_reached: impl FnMut(Stats) -> bool) {
    wait_until!(is_reached(engine.stats()), engine.stats());
}

fn store(engine: &Engine, bytes: &[u8], meta: Meta, value: &[u8]) {
    let put = |access: &mut Access<'_>| {
        let key = key(engine, access, 0, bytes);
        access.lock(&key).put(&key, meta, value)
    };
    while let Err(error) = run(engine, NOW, put) {
        assert_eq!(error, WriteError::Busy);
        wait_for_space(engine);
    }
}

fn sync(engine: &Engine) {
    engine.sync_soon();
    assert!(wait(engine, engine.written()));
}

/// Waits until no more than the newest segments are in memory.
fn cool(engine: &Engine) {
    sync(engine);
    await_stats(engine, |stats| stats.warm_segments() <= 2);
}

/// A store with `k0`, `k1`, … whose values can be compressed to a half.
fn filled(options: Options) -> Arc<Engine> {
    let engine = Engine::open(options).expect("open");
    for n in 0..KEYS {
        let mut rng = fastrand::Rng::with_seed(n);
        let value: Vec<u8> =
            (0..VALUE).map(|at| if at < VALUE / 2 { rng.u8(..) } else { 0 }).collect();
        store(&engine, &name(n), meta(n), &value);
    }
    cool(&engine);
    engine
}

fn finish(start: impl FnOnce(Box<dyn FnOnce(Result<(), String>) + Send>)) {
    let (sender, receiver) = mpsc::channel();
    start(Box::new(move |outcome| sender.send(outcome).expect("the test waits")));
    receiver.receive("the outcome").expect("done");
}

/// A filled store in which every key's segment has a hint.
fn with_hints(options: Options) -> Arc<Engine> {
    let segment_size = options.segment_size;
    let engine = filled(options);
    // The segment that is being written gets no hint, and later writes can make it cold.
    let end = engine.written() + segment_size;
    while engine.written() < end {
        store(&engine, b"filler", Meta::default(), &[0; VALUE]);
        sync(&engine);
    }
    write(&engine, 0, &[(b"filler", None)]).expect("deleted");
    cool(&engine);
    finish(|done| engine.checkpoint(done));
    engine
}

fn value_info(engine: &Engine, bytes: &[u8]) -> Result<Option<Meta>, ReadError> {
    let value_info = |access: &mut Access<'_>| access.value_info(&key(engine, access, 0, bytes));
    Ok(run(engine, NOW, value_info)?.0.map(|value_info| value_info.meta))
}

fn names(engine: &Engine) -> BTreeMap<Vec<u8>, Meta> {
    let (mut all, mut cursor) = (BTreeMap::new(), 0);
    loop {
        let visit = &mut |key: &[u8], meta| _ = all.insert(key.to_vec(), meta);
        cursor = run(engine, NOW, |access| access.scan_names(0, cursor, 50, visit)).expect("ok").0;
        if cursor == 0 {
            return all;
        }
    }
}

/// Scans, inspects and deletes the keys with these numbers, which must be all, and fetches no
/// value. The records of at most `without_hint` of them are read whole, for their checksums.
fn assert_names_suffice(
    engine: &Engine,
    keys: impl Iterator<Item = u64> + Clone,
    without_hint: u64,
) {
    let count = keys.clone().count() as u64;
    assert_eq!(names(engine), keys.clone().map(|n| (name(n), meta(n))).collect());
    for n in keys {
        assert_eq!(value_info(engine, &name(n)), Ok(Some(meta(n))));
        write(engine, 0, &[(&name(n), None)]).expect("deleted");
    }
    assert!(engine.enter(NOW).is_empty(0));
    let stats = engine.stats();
    assert!(stats.names_fetched > count / 2 && stats.fetched == 0, "{stats:?}");
    let max_bytes = stats.names_fetched * NAME_BYTES + without_hint * 2 * VALUE as u64;
    assert!(stats.fetch_bytes <= max_bytes, "{stats:?}");
}

#[test]
fn names_are_read_without_values_with_and_without_hints() {
    let _simulation = simulated();
    assert_names_suffice(&with_hints(options(&SimIo::new())), 0..KEYS, 0);
    assert_names_suffice(&filled(options(&SimIo::new())), 0..KEYS, KEYS);
}

#[test]
#[ignore = "slow"]
fn names_are_read_without_values_from_compacted_segments() {
    let _simulation = simulated();
    for compression in [Compression::None, Compression::Lz4, Compression::Zstd] {
        let io = SimIo::new();
        let engine = filled(Options { compression, ..options(&io) });
        for n in (0..KEYS).filter(|n| n % 3 == 0) {
            write(&engine, 0, &[(&name(n), None)]).expect("deleted");
        }
        cool(&engine);
        finish(|done| engine.compact_now(done));
        assert!(engine.stats().merged_segments > 10);
        engine.close().expect("close");
        let engine = Engine::open(options(&io)).expect("open");
        cool(&engine);
        // A segment that compaction leaves less than half full has no hint.
        assert_names_suffice(&engine, (0..KEYS).filter(|n| n % 3 != 0), KEYS / 15);
    }
}

#[test]
fn a_scan_leaves_the_read_cache_alone() {
    let _simulation = simulated();
    let engine = with_hints(options(&SimIo::new()));
    get(&engine, b"k0");
    assert_eq!(names(&engine).len() as u64, KEYS);
    get(&engine, b"k0");
    let stats = engine.stats();
    assert_eq!((stats.fetched, stats.cache_evictions), (1, 0));
}

#[test]
fn a_long_hint_is_loaded_once_it_is_in_demand() {
    let _simulation = simulated();
    let long = |n: u64| format!("{n:01000}").into_bytes();
    let large = Options { segment_size: 1 << 20, max_memory: u64::MAX, ..options(&SimIo::new()) };
    let engine = Engine::open(large).expect("open");
    (0..700).for_each(|n| store(&engine, &long(n), meta(n), &value(n, 2_000)));
    sync(&engine);
    finish(|done| engine.checkpoint(done));
    engine.set_max_memory(BUDGET);
    await_stats(&engine, |stats| stats.cold_segments >= 2);
    let mut numbers = (0..300).cycle();
    let mut cost = || {
        let (n, before) = (numbers.next().expect("endless"), engine.stats().fetch_bytes);
        assert_eq!(value_info(&engine, &long(n)), Ok(Some(meta(n))));
        engine.stats().fetch_bytes - before
    };
    assert_eq!(cost(), 4096, "one name is not worth the hint");
    await_stats(&engine, |_| (1..2_000).contains(&cost()));
}

#[test]
fn a_corrupt_hint_is_ignored() {
    let _simulation = simulated();
    for is_loaded in [false, true] {
        let io = SimIo::new();
        let engine = with_hints(options(&io));
        if is_loaded {
            assert_eq!(value_info(&engine, b"k0"), Ok(Some(meta(0))));
        }
        let file = &segments(&io)[0];
        let key_at = bytes(&io, file).windows(2).rposition(|it| it == b"k1").expect("in the hint");
        // The type: before the key come its space (1 byte), expiry (3) and two lengths (1, 2).
        io.corrupt(file, key_at as u64 - 8, 4).expect("the file is there");
        assert_eq!(value_info(&engine, b"k1"), Ok(Some(meta(1))));
        assert_eq!(engine.stats().damaged, 0);
    }
}

#[test]
fn a_record_that_does_not_match_its_index_entry_is_corrupt() {
    let _simulation = simulated();
    // Its key space, its expiry and its key.
    for at in [12, 26, 33] {
        let io = SimIo::new();
        let engine = filled(options(&io));
        let record = records(&io).into_iter().find(|it| it.key == b"k1").expect("it is there");
        io.corrupt(&record.file, (record.offset + at) as u64, 1).expect("the file is there");
        // Its name may have been recovered by the time it is asked for again.
        let found = value_info(&engine, b"k1");
        assert!(found == Err(ReadError::Damaged) || found == Ok(Some(meta(1))), "{found:?}");
        assert_eq!(engine.stats().damaged, 1, "byte {at}");
    }
}

#[test]
fn a_batch_gets_more_names_than_are_usually_kept() {
    let _simulation = simulated();
    let engine = Engine::open(options(&SimIo::new())).expect("open");
    let all: Vec<Vec<u8>> = (0..10_000).map(name).collect();
    all.iter().for_each(|name| store(&engine, name, Meta::default(), &[0; 100]));
    cool(&engine);
    let deletions: Vec<_> = all.iter().map(|name| (name.as_slice(), None)).collect();
    write(&engine, 0, &deletions).expect("deleted");
    assert!(engine.enter(NOW).is_empty(0));
    assert_eq!(engine.stats().fetched, 0);
    // The names alone take more, until they are freed.
    await_stats(&engine, |stats| stats.index_bytes < 500_000);
}

/// Records the size of each batch of expired keys.
#[derive(Default)]
struct Batches(Mutex<Vec<usize>>);

impl Observer for Batches {
    fn changed(&self, _: u16, _: &[u8], change: Change) -> bool {
        change == Change::Expired
    }

    fn rearranged(&self, _: &[Option<u16>], _: &dyn Fn(u16, &[u8]) -> bool) {}

    fn follows_expiry(&self, _: Change) -> bool {
        true
    }

    fn expired(&self, keys: Vec<Changed>) {
        self.0.lock().push(keys.len());
    }
}

#[test]
#[ignore = "slow"]
fn expired_keys_are_reported_in_bulk_without_their_values() {
    let _simulation = simulated();
    const COUNT: usize = 10_000;
    let (batches, clock) = (Arc::new(Batches::default()), Arc::new(ManualClock::new(NOW)));
    let (observer, shared) = (Arc::clone(&batches) as _, Arc::clone(&clock) as _);
    let engine = Engine::open(Options { observer, clock: shared, ..options(&SimIo::new()) });
    let engine = engine.expect("open");
    (0..COUNT as u64).for_each(|n| store(&engine, &name(n), meta(n), &[0; 500]));
    cool(&engine);
    clock.set(NOW + 20_000);
    await_stats(&engine, |_| batches.0.lock().iter().sum::<usize>() == COUNT);
    assert_eq!(engine.stats().fetched, 0);
    assert!(batches.0.lock().iter().any(|&keys| keys > 600), "{:?}", batches.0.lock());
}

#[test]
fn a_transaction_that_waits_for_the_disk_stays_isolated() {
    let clock = Arc::new(ManualClock::new(NOW));
    let engine = filled(Options { clock: Arc::clone(&clock) as _, ..options(&SimIo::new()) });
    put(&engine, b"warm", b"before").expect("put");
    let rounds = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&rounds);
    engine.set_periodic_task(Box::new(move |_| _ = counted.fetch_add(1, Ordering::Relaxed)));
    // This waiter stalls the fetch thread.
    let (resume, stalled) = mpsc::channel::<()>();
    let (stands, standing) = mpsc::channel();
    engine.fetch(Missing::default(), Box::new(move || _ = (stands.send(()), recv(&stalled))));
    standing.receive("the fetcher to stall");
    let (begun, has_begun) = mpsc::channel();
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut access = engine.enter(NOW);
            access.set_blocking(true);
            access.begin(None).expect("locked");
            access.let_transaction_wait();
            let [warm, cold] = [&b"warm"[..], b"k0"].map(|it| key(&engine, &access, 0, it));
            access.lock(&warm).put(&warm, Meta::default(), b"pending").expect("buffered");
            begun.send(()).expect("the test waits");
            let found = loop {
                match access.read(&cold, true, |entry| entry.map(|it| it.value.len())) {
                    Err(ReadError::Cold) => access.wait_for_missing(0),
                    found => break found,
                }
            };
            assert_eq!(found, Ok(Some(VALUE)));
            assert_eq!(access.len(0), KEYS + 1);
            access.commit().expect("written");
        });
        has_begun.receive("the thread to begin");
        // Dropped also if an assertion fails.
        let resume = resume;
        clock.set(NOW + 20_000);
        let before = rounds.load(Ordering::Relaxed);
        // Both need the shards' locks, so the transaction is waiting by then.
        await_stats(&engine, |_| rounds.load(Ordering::Relaxed) >= before + 3);
        assert_eq!(engine.stats().keys, KEYS + 1, "nothing expires under its feet");
        assert_eq!(get(&engine, b"warm"), Some(b"before".to_vec()));
        let mut writer = engine.enter(NOW);
        writer.set_lock_timeout(Duration::from_millis(1));
        let warm = key(&engine, &writer, 0, b"warm");
        assert!(writer.acquire(&warm).is_err());
        drop(writer);
        scope.spawn(|| put(&engine, b"warm", b"after").expect("put"));
        drop(resume);
    });
    assert_eq!(get(&engine, b"warm"), Some(b"after".to_vec()));
    await_stats(&engine, |stats| stats.keys == 1);
}
