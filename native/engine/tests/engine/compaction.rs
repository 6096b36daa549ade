//! Compaction as users see it: deleted keys stay deleted, written ones stay, and the files do not
//! grow without bound. That holds under failures and crashes, and however the index is recovered.
//!
//! `FERRIC_TEST_SEED=7 FERRIC_TEST_ROUNDS=10 cargo test --profile ci --test engine compaction --
//! --include-ignored` replays other, and more, workloads.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::channel;

use ferric_engine::io::sim::{Fault, SimIo};
use ferric_engine::io::{Io, OpenMode};
use ferric_engine::{Engine, ManualClock, Meta, Options};
use ferric_runtime::sync::Mutex;
use ferric_runtime::thread;
use ferric_test_support::Receive;

use crate::common::images::OpenedImages;
use crate::common::model::{Model, Step, execute, execute_at, random_step, value};
use crate::common::rng::Rng;
use crate::common::{
    NOW, eventually, first_seed, get, key, one_processor, put, quiet, rounds, simulated, wait,
    write,
};

fn options_on(io: &SimIo) -> Options {
    let mut options = quiet(Arc::new(io.clone()));
    options.merge_rate = 0;
    options
}

fn open(io: &SimIo) -> Arc<Engine> {
    Engine::open(options_on(io)).expect("open")
}

/// Compacts everything possible, and waits for the checkpoint that drops the old segments.
fn merge(engine: &Engine) -> Result<(), String> {
    let (sender, receiver) = channel();
    engine.compact_now(Box::new(move |outcome| drop(sender.send(outcome))));
    receiver.receive("the compaction")
}

fn checkpoint(engine: &Engine) {
    let (sender, receiver) = channel();
    engine.checkpoint(Box::new(move |outcome| drop(sender.send(outcome))));
    receiver.receive("the checkpoint").expect("a checkpoint");
}

fn sync_all(engine: &Engine) {
    assert!(wait(engine, engine.written()));
}

/// Fills up the active segment.
fn fill(engine: &Engine) {
    put(engine, b"filler", &value(1, 40_000)).expect("put");
    sync_all(engine);
    put(engine, b"filler", &value(2, 40_000)).expect("put");
    sync_all(engine);
}

fn delete(engine: &Engine, key: &[u8]) {
    write(engine, 0, &[(key, None)]).expect("delete");
}

fn files(io: &SimIo, part: &str) -> Vec<PathBuf> {
    let wanted = |path: &PathBuf| path.to_string_lossy().contains(part);
    io.file_names().into_iter().filter(wanted).collect()
}

fn length(io: &SimIo, path: &Path) -> u64 {
    io.open(path, OpenMode::Read).expect("open").len().expect("length")
}

fn damage_checkpoints(io: &SimIo, number: usize) {
    let newest = files(io, "/checkpoint-").into_iter().rev().take(number);
    newest.for_each(|path| io.corrupt(&path, 40, 0xff).expect("corrupt"));
}

/// The store opened from its newest checkpoint, from the previous one, and from its segments alone.
fn reopened(io: &SimIo) -> Vec<(&'static str, Arc<Engine>)> {
    (0..3)
        .map(|damaged| {
            let io = io.snapshot();
            damage_checkpoints(&io, damaged);
            let engine = open(&io);
            (engine.stats().recovery, engine)
        })
        .collect()
}

fn close(engine: &Engine) {
    engine.close().expect("close");
}

#[test]
fn a_deleted_key_does_not_return_after_compaction() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io);
    put(&engine, b"gone", b"1").expect("put");
    put(&engine, b"kept", b"1").expect("put");
    fill(&engine);
    checkpoint(&engine);
    delete(&engine, b"gone");
    fill(&engine);
    merge(&engine).expect("merge");
    close(&engine);
    for (from, engine) in reopened(&io) {
        assert_eq!(get(&engine, b"gone"), None, "{from}");
        assert_eq!(get(&engine, b"kept").as_deref(), Some(&b"1"[..]), "{from}");
        close(&engine);
    }
}

#[test]
fn an_index_offset_is_not_stale_after_compaction() {
    let _simulation = simulated();
    let io = SimIo::new();
    let mut engine = open(&io);
    let name = |n: u64| format!("key{n}").into_bytes();
    let expected =
        |n: u64, round: u64| value(n * 100 + if n % 3 == round % 3 { round } else { 9 }, 700);
    for n in 0..200 {
        put(&engine, &name(n), &value(n * 100 + 9, 700)).expect("put");
    }
    for round in 0..6 {
        for n in (0..200).filter(|n| n % 3 == round % 3) {
            put(&engine, &name(n), &expected(n, round)).expect("put");
        }
        fill(&engine);
        merge(&engine).expect("merge");
        let check = |engine: &Engine| {
            for n in (0..200).filter(|n| n % 3 == round % 3) {
                assert_eq!(
                    get(engine, &name(n)),
                    Some(expected(n, round)),
                    "round {round}, key {n}"
                );
            }
        };
        check(&engine);
        close(&engine);
        for (_, engine) in reopened(&io) {
            check(&engine);
            close(&engine);
        }
        engine = open(&io);
        for n in (0..200).filter(|n| n % 3 == round % 3) {
            put(&engine, &name(n), &value(n * 100 + 9, 700)).expect("put");
        }
    }
    close(&engine);
}

/// Compaction drops the expired version; the older one must not reappear.
#[test]
fn an_expired_key_does_not_return_after_compaction_and_a_rebuild() {
    let _simulation = simulated();
    let io = SimIo::new();
    let clock = Arc::new(ManualClock::new(NOW));
    let mut options = options_on(&io);
    options.clock = Arc::clone(&clock) as _;
    let engine = Engine::open(options.clone()).expect("open");
    put(&engine, b"k", b"lasting").expect("put");
    // This segment is never compacted, because it has no other garbage.
    put(&engine, b"bulk", &value(1, 60_000)).expect("put");
    sync_all(&engine);
    let brief = Meta { expiry_ms: NOW + 10, ..Meta::default() };
    let expiring = |access: &mut ferric_engine::Access<'_>| {
        let key = key(&engine, access, 0, b"k");
        access.lock(&key).put(&key, brief, b"brief")
    };
    crate::common::run(&engine, NOW, expiring).expect("put");
    fill(&engine);
    clock.set(NOW + 5_000);
    merge(&engine).expect("merge");
    close(&engine);
    for damaged in 0..3 {
        let io = io.snapshot();
        damage_checkpoints(&io, damaged);
        let engine = Engine::open(Options { io: Arc::new(io), ..options.clone() }).expect("open");
        let mut access = engine.enter(NOW + 5_000);
        let key = key(&engine, &access, 0, b"k");
        assert!(access.lock(&key).get(&key).expect("in memory").is_none(), "{damaged}");
        drop(access);
        close(&engine);
    }
}

#[test]
#[ignore = "slow"]
fn a_long_run_of_overwrites_takes_bounded_space() {
    let io = SimIo::new();
    let mut options = options_on(&io);
    (options.maintenance, options.checkpoint_bytes) = (true, 1 << 20);
    let engine = Engine::open(options).expect("open");
    let keys = 400;
    let (mut rng, mut written, mut worst) = (Rng(first_seed()), 0, 0);
    for number in 0..30_000 {
        // Most writes go to a fifth of the keys.
        let n = if rng.one_in(5) { rng.below(keys) } else { rng.below(keys / 5) };
        put(&engine, format!("key{n}").as_bytes(), &value(number, 3_000)).expect("put");
        written += 3_000;
        if number % 8 == 7 {
            sync_all(&engine);
        }
        if number % 3_000 == 2_999 {
            merge(&engine).expect("merge");
            let disk: u64 = files(&io, "/").iter().map(|path| length(&io, path)).sum();
            worst = worst.max(disk);
        }
    }
    let live = keys * 3_000;
    assert!(written > 60 * live);
    assert!(worst * 2 <= live * 5, "{worst} bytes of disk for {live} of data");
    let stats = engine.stats();
    assert!(stats.merges > 0 && stats.dead_bytes < stats.live_bytes, "{stats:?}");
    close(&engine);
}

#[test]
fn compaction_is_automatic_and_can_be_paused() {
    let _simulation = simulated();
    let io = SimIo::new();
    let mut options = options_on(&io);
    options.maintenance = true;
    let engine = Engine::open(options).expect("open");
    engine.pause_compaction(true);
    assert_eq!(engine.stats().merge_state, "paused");
    for number in 0..300 {
        put(&engine, b"one", &value(number, 3_000)).expect("put");
        sync_all(&engine);
    }
    // The thread that takes a checkpoint first seals segments and compacts what is due.
    (0..3).for_each(|_| checkpoint(&engine));
    assert_eq!(engine.stats().merges, 0);
    assert!(merge(&engine).is_err(), "not even when it is asked for");
    engine.pause_compaction(false);
    eventually("compaction begins", || engine.stats().merges > 0);
    close(&engine);
    assert_eq!(get(&open(&io), b"one"), Some(value(299, 3_000)));
}

#[test]
fn closing_does_not_wait_for_a_slow_compaction() {
    let _simulation = simulated();
    let io = SimIo::new();
    let mut options = options_on(&io);
    options.merge_rate = 1;
    let engine = Engine::open(options).expect("open");
    for number in 0..40 {
        put(&engine, format!("k{}", number % 30).as_bytes(), &value(number, 10_000)).expect("put");
        sync_all(&engine);
    }
    let (sender, receiver) = channel();
    engine.compact_now(Box::new(move |outcome| drop(sender.send(outcome))));
    eventually("compaction begins", || engine.stats().merge_state == "running");
    let closing = thread::spawn(move || close(&engine));
    eventually("it closes, though the rest would take days", || closing.is_finished());
    closing.join().expect("closed");
    assert!(receiver.receive("the compaction").is_err());
    let engine = open(&io);
    assert_eq!(get(&engine, b"k29"), Some(value(29, 10_000)));
    close(&engine);
}

/// A workload that includes compactions and checkpoints.
struct Work {
    rng: Rng,
    seed: u64,
    steps: u64,
}

/// The states that a running store has had, and which of them recovery may find.
#[derive(Default)]
struct History {
    digests: Mutex<Vec<u64>>,
    acked: AtomicUsize,
    known: OpenedImages<Found>,
}

/// The digest of a store's state, and how its index was recovered.
type Found = (u64, &'static str);

fn read_state(io: &SimIo) -> Result<Found, String> {
    let engine = Engine::open(options_on(io)).map_err(|error| format!("open: {error}"))?;
    let found = (Model::read(&engine).digest(), engine.stats().recovery);
    engine.close().map_err(|error| error.to_string())?;
    Ok(found)
}

impl History {
    fn push(&self, model: &Model) {
        self.digests.lock().push(model.digest());
    }

    fn ack(&self) {
        self.acked.store(self.digests.lock().len() - 1, Ordering::SeqCst);
    }

    /// Checks that the store on `io` has one of the permitted states.
    fn check(&self, io: &SimIo, acked: usize) -> Result<(), String> {
        self.expect(read_state(io)?, acked)
    }

    /// [`History::check`] for a disk without faults, which is not used afterwards.
    fn check_image(&self, image: &SimIo, acked: usize) -> Result<(), String> {
        self.expect(self.known.get_or_open(image, 0, || read_state(image))?, acked)
    }

    fn expect(&self, (digest, from): Found, acked: usize) -> Result<(), String> {
        let digests = self.digests.lock();
        if digests[acked..].contains(&digest) {
            return Ok(());
        }
        let found = digests.iter().position(|known| *known == digest);
        Err(format!("{from}: {acked} acknowledged, the state is that after {found:?}"))
    }
}

impl Work {
    fn new(seed: u64) -> Work {
        Work { rng: Rng(seed), seed, steps: 0 }
    }

    /// Executes a random step.
    fn step(&mut self, engine: &Engine, model: &mut Model, history: &History) {
        self.steps += 1;
        let step = random_step(&mut self.rng, self.seed << 20 | self.steps);
        model.apply(&step);
        history.push(model);
        execute(engine, &step).expect("write");
    }
}

/// Each call of a compaction fails, alone and with all that follow. That fails the compaction, or
/// the log if the call is the log's. Nothing is lost, even if the power then fails.
#[test]
#[ignore = "slow"]
fn every_call_of_a_compaction_fails_in_turn() {
    let _processor = one_processor();
    for (fault, persistent) in
        [(Fault::Eio, false), (Fault::Eio, true), (Fault::Enospc, true), (Fault::FailedSync, false)]
    {
        for n in 1.. {
            let io = SimIo::new();
            let history = History::default();
            let mut model = Model::default();
            history.push(&model);
            let engine = open(&io);
            let mut work = Work::new(first_seed());
            for round in 0..3 {
                for _ in 0..25 {
                    work.step(&engine, &mut model, &history);
                }
                fill(&engine);
                delete(&engine, b"filler");
                sync_all(&engine);
                if round < 2 {
                    merge(&engine).expect("merge");
                }
            }
            history.ack();
            let (call, fired) = (io.calls() + n, io.faults_fired());
            if persistent {
                io.fail_from(call, fault)
            } else {
                io.fail_at(call, fault)
            }
            let outcome = merge(&engine);
            let beyond = io.calls() < call;
            let what = format!("{fault:?} at {n}, lasting {persistent}");
            assert!(outcome.is_ok() || io.faults_fired() > fired, "{what}: {outcome:?}");
            assert_eq!(Model::read(&engine).digest(), model.digest(), "{what}");
            for image in io.crash_images(n, 6) {
                history.check_image(&image, history.acked.load(Ordering::SeqCst)).expect(&what);
            }
            io.fail_from(u64::MAX, fault);
            // Failed queries do not stop the log, and a second attempt succeeds.
            if engine.failure().is_none() && fault != Fault::FailedSync && !beyond {
                merge(&engine).unwrap_or_else(|error| panic!("{what}, again: {error}"));
            }
            drop(engine.close());
            // A call that was not reached would fail now.
            let disk = if beyond { io.snapshot() } else { io.clone() };
            let restarted = history.check(&disk, history.acked.load(Ordering::SeqCst));
            if let Err(reason) = restarted {
                assert!(reason.contains("sync directory"), "{what}: {reason}");
            }
            if beyond {
                break;
            }
        }
    }
}

/// The store behaves as a map, whenever it is compacted and however its index is recovered.
#[test]
#[ignore = "slow"]
fn the_store_is_a_map_while_segments_are_compacted() {
    for seed in first_seed()..first_seed() + rounds(12) {
        let io = SimIo::new();
        let clock = Arc::new(ManualClock::new(NOW));
        let open = |io: &SimIo, rng: &mut Rng| {
            let mut options = options_on(io);
            options.maintenance = rng.one_in(2);
            (options.checkpoint_bytes, options.clock) = (100_000, Arc::clone(&clock) as _);
            Engine::open(options).expect("open")
        };
        let (mut rng, mut model, mut now) = (Rng(seed), Model::default(), NOW);
        let mut engine = open(&io, &mut rng);
        for number in 0..400 {
            match rng.below(30) {
                0 => merge(&engine).expect("merge"),
                1 => checkpoint(&engine),
                2 => {
                    now += rng.below(400_000);
                    clock.set(now);
                }
                3 => {
                    close(&engine);
                    let damaged = rng.below(3) as usize;
                    damage_checkpoints(&io, damaged);
                    engine = open(&io, &mut rng);
                }
                _ => {
                    let mut step = random_step(&mut rng, seed << 20 | number);
                    if let Step::Put { expiry_ms, .. } = &mut step
                        && *expiry_ms > 0
                    {
                        *expiry_ms += now - NOW;
                    }
                    while execute_at(&engine, &step, now).is_err() {
                        crate::common::wait_for_space(&engine);
                    }
                    model.apply(&step);
                    if rng.one_in(4) {
                        sync_all(&engine);
                    }
                    continue;
                }
            }
            for content in &mut model.0 {
                content.retain(|_, (_, expiry)| *expiry == 0 || now <= *expiry);
            }
            assert!(Model::read_at(&engine, now) == model, "seed {seed}, after step {number}");
        }
        close(&engine);
    }
}

#[test]
fn an_idle_store_frees_the_memory_of_a_little_garbage() {
    let _simulation = simulated();
    let clock = Arc::new(ManualClock::new(NOW));
    let mut options = options_on(&SimIo::new());
    (options.maintenance, options.segment_size, options.clock) = (true, 8 << 20, clock.clone());
    let engine = Engine::open(options).expect("open");
    let set = |numbers: std::ops::Range<u32>| {
        for n in numbers {
            put(&engine, &n.to_le_bytes(), &[7; 7000]).expect("put");
        }
        sync_all(&engine);
    };
    set(0..1300);
    // About a sixth of the first segment.
    set(0..200);
    checkpoint(&engine);
    checkpoint(&engine);
    assert_eq!(engine.stats().merges, 0, "not worth it while clients write");
    eventually("a round of compaction", || {
        clock.step(1000);
        engine.stats().merges > 0
    });
    assert!((0..1300u32).all(|n| get(&engine, &n.to_le_bytes()).is_some()));
}

#[test]
fn the_older_checkpoint_is_not_used_with_a_new_merged_segment_of_an_old_id() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io);
    put(&engine, b"gone", b"1").expect("put");
    fill(&engine);
    merge(&engine).expect("merge");
    let merged = files(&io, "/merged-");
    delete(&engine, b"gone");
    put(&engine, b"kept", b"1").expect("put");
    sync_all(&engine);
    merge(&engine).expect("merge");
    assert_eq!((merged.len(), files(&io, "/merged-").len()), (1, 0));

    let io = io.snapshot();
    let engine = open(&io);
    fill(&engine);
    let images = Arc::new(Mutex::new(Vec::new()));
    let taken = Arc::clone(&images);
    io.on_call(Box::new(move |io, _| taken.lock().push(io.snapshot())));
    merge(&engine).expect("merge");
    let images = std::mem::take(&mut *images.lock());
    assert!(images.iter().any(|image| files(image, "/merged-") == merged));
    for (from, engine) in images.iter().flat_map(reopened) {
        assert_eq!((engine.stats().keys, get(&engine, b"gone")), (2, None), "{from}");
    }
}
