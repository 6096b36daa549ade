//! Real-world disks, file systems and limits: unreadable blocks, quotas, no mappings and too few
//! descriptors. Each is tested while a store is opened, written, sealed, loaded into memory,
//! compacted, checkpointed and backed up.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::channel;

use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Backend, Io, open_backend};
use ferric_engine::{Engine, OpenError, Options, ReadError, WriteError};
use ferric_test_support::{Receive, eventually};

use crate::common::disk::{BLOCK, segments};
use crate::common::model::value;
use crate::common::{
    NOW, TempDir, dump, get, key, options, put, quiet, simulated, wait, wait_for_space, write,
};

type Outcome = Result<(), String>;

fn await_outcome(ask: impl FnOnce(Box<dyn FnOnce(Outcome) + Send>)) -> Outcome {
    let (sender, receiver) = channel();
    ask(Box::new(move |outcome| drop(sender.send(outcome))));
    receiver.receive("the outcome")
}

fn backup(engine: &Engine, to: &str) -> Outcome {
    let done = |done: Box<dyn FnOnce(Outcome) + Send>| {
        engine.backup(Path::new(to), Vec::new(), Box::new(|outcome| done(outcome.map(drop))));
    };
    await_outcome(done)
}

/// Sealing, compaction, a checkpoint and a backup.
fn maintain(engine: &Engine, to: &str) -> Outcome {
    await_outcome(|done| engine.checkpoint(done))?;
    await_outcome(|done| engine.compact_now(done))?;
    backup(engine, to)
}

fn name(n: u64) -> Vec<u8> {
    format!("k{n}").into_bytes()
}

/// Puts values of 3 KB under the keys `from..to`, and waits until they are durable.
fn fill(engine: &Engine, from: u64, to: u64) {
    for n in from..to {
        while let Err(error) = put(engine, &name(n), &value(n, 3_000)) {
            assert_eq!(error, WriteError::Busy);
            wait_for_space(engine);
        }
    }
    assert!(wait(engine, engine.written()));
}

fn has_all(engine: &Engine, from: u64, to: u64) -> bool {
    (from..to).all(|n| get(engine, &name(n)) == Some(value(n, 3_000)))
}

/// The disk that a killed process leaves: several segments, the last one partly written, and no
/// faults.
fn killed() -> SimIo {
    let io = SimIo::new();
    let engine = Engine::open(quiet(Arc::new(io.clone()))).expect("open");
    // One frame per value, so that frame sizes do not depend on scheduling.
    (0..50).for_each(|n| fill(&engine, n, n + 1));
    let left = io.snapshot();
    engine.close().expect("close");
    left
}

#[test]
fn a_lost_block_is_named_when_a_store_is_opened_unless_nothing_is_in_it() {
    let _simulation = simulated();
    let disk = killed();
    let (mut refused, mut opened) = (0, 0);
    let all: Vec<(PathBuf, usize)> = segments(&disk)
        .into_iter()
        .flat_map(|file| (0..16).map(move |n| (file.clone(), n * BLOCK)))
        .collect();
    for (file, at) in all {
        let io = disk.snapshot();
        io.lose_block(&file, at as u64).expect("lose");
        match Engine::open(quiet(Arc::new(io.clone()))) {
            Err(OpenError::Corrupt { file: named, offset, what }) => {
                assert_eq!((&named, offset), (&file, at as u64), "{what}");
                assert!(what.contains("cannot be read"), "{what}");
                refused += 1;
            }
            Err(error) => panic!("{}, {at}: {error}", file.display()),
            Ok(engine) => {
                // Writing continues on good blocks, and the store can be opened again.
                fill(&engine, 50, 80);
                assert!(has_all(&engine, 0, 80), "{}, {at}", file.display());
                engine.close().expect("close");
                let engine = Engine::open(quiet(Arc::new(io.clone()))).expect("open again");
                assert!(has_all(&engine, 0, 80), "{}, {at}", file.display());
                engine.close().expect("close");
                opened += 1;
            }
        }
    }
    assert!(refused > 30 && opened > 0, "{refused} refused, {opened} opened");
}

#[test]
fn an_open_store_keeps_working_despite_a_lost_block() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(options(Arc::new(io.clone()))).expect("open");
    fill(&engine, 0, 100);
    engine.close().expect("close");
    io.lose_block(&segments(&io)[1], 5 * BLOCK as u64).expect("lose");
    let engine =
        Engine::open(options(Arc::new(io.clone()))).expect("a checkpoint spares reading it");
    let damaged = |n: &u64| {
        let name = name(*n);
        let read = |access: &mut ferric_engine::Access<'_>| {
            let key = key(&engine, access, 0, &name);
            access.read(&key, true, |entry| entry.map(|entry| entry.value.to_vec()))
        };
        match crate::common::run(&engine, NOW, read) {
            Ok((found, _)) => {
                assert_eq!(found, Some(value(*n, 3_000)));
                false
            }
            Err(error) => {
                assert_eq!(error, ReadError::Damaged);
                true
            }
        }
    };
    let lost: Vec<u64> = (0..100).filter(damaged).collect();
    assert!((1..=3).contains(&lost.len()), "{lost:?}");
    eventually("the other segments come into memory", || engine.stats().cold_segments <= 1);
    // Writes, deletions, checkpoints and compaction continue. A backup reports what it could not
    // read, or uses links.
    fill(&engine, 100, 200);
    write(&engine, 0, &[(&name(150), None)]).expect("delete");
    await_outcome(|done| engine.checkpoint(done)).expect("a checkpoint");
    drop(await_outcome(|done| engine.compact_now(done)));
    drop(backup(&engine, "/backup"));
    assert!(has_all(&engine, 100, 150) && has_all(&engine, 151, 200));
    assert_eq!((0..100).filter(damaged).collect::<Vec<u64>>(), lost);
    engine.close().expect("close");
}

#[test]
fn a_quota_pauses_writing_as_a_full_disk_does() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(options(Arc::new(io.clone()))).expect("open");
    fill(&engine, 0, 20);
    io.set_quota(600_000);
    let mut n = 20;
    eventually("writes are refused", || {
        let written = put(&engine, &name(n), &value(n, 3_000));
        n += u64::from(written.is_ok());
        written == Err(WriteError::Full)
    });
    assert!(
        io.free_space(Path::new("/store")).expect("room") > 1 << 30,
        "what is free does not tell"
    );
    assert!(has_all(&engine, 0, 20) && engine.failure().is_none() && engine.paused().is_some());
    // Acknowledged writes survive, even if maintenance fails for lack of space.
    drop(maintain(&engine, "/backup"));
    let image = Engine::open(quiet(Arc::new(io.snapshot()))).expect("open");
    assert!(has_all(&image, 0, 20));
    image.close().expect("close");
    io.set_quota(1 << 30);
    eventually("writes are accepted again", || put(&engine, b"more", b"x").is_ok());
    assert!(wait(&engine, engine.written()) && has_all(&engine, 0, n));
    maintain(&engine, "/later").expect("maintenance");
    engine.close().expect("close");
}

#[test]
fn a_value_that_does_not_fit_is_refused_and_others_are_not() {
    let _simulation = simulated();
    let io = SimIo::new();
    io.disk_full_after(600_000);
    let engine = Engine::open(options(Arc::new(io.clone()))).expect("open");
    assert_eq!(put(&engine, b"large", &value(1, 2_000_000)), Err(WriteError::Full));
    fill(&engine, 0, 20);
    assert!(has_all(&engine, 0, 20) && engine.paused().is_none());
    engine.close().expect("close");
}

#[test]
fn a_store_works_without_file_mappings() {
    let _simulation = simulated();
    let mut io = SimIo::new();
    for round in 0..3 {
        io.refuse_mappings();
        let engine = Engine::open(options(Arc::new(io.clone()))).expect("open");
        assert!(has_all(&engine, 0, round * 100));
        fill(&engine, round * 100, round * 100 + 100);
        eventually("all is in memory", || engine.stats().cold_segments == 0);
        // The store is killed, then closed, then killed with checkpoints.
        let left = io.snapshot();
        maintain(&engine, &format!("/backup{round}")).expect("maintenance");
        engine.close().expect("close");
        if round != 1 {
            io = left;
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_store_has_more_segments_than_descriptors() {
    let _simulation = simulated();
    const DESCRIPTORS: u64 = 12;
    const KEYS: u64 = 4_000;
    let io = SimIo::new();
    io.limit_descriptors(DESCRIPTORS);
    let little = || Options { max_memory: 5 << 20, ..options(Arc::new(io.clone())) };
    let engine = Engine::open(little()).expect("open");
    fill(&engine, 0, KEYS);
    eventually("most is on disk only", || engine.stats().cold_segments > 10 * DESCRIPTORS);
    assert!(has_all(&engine, 0, KEYS));
    // With no descriptors available, writes wait and nothing fails permanently.
    io.limit_descriptors(0);
    for n in KEYS..KEYS + 50 {
        put(&engine, &name(n), &value(n, 3_000)).expect("put");
    }
    assert!(await_outcome(|done| engine.checkpoint(done)).is_err());
    io.limit_descriptors(DESCRIPTORS);
    assert!(wait(&engine, engine.written()) && engine.failure().is_none());
    for (n, name) in (0..KEYS).map(|n| (n, name(n))).filter(|(n, _)| n % 3 > 0) {
        while let Err(error) = write(&engine, 0, &[(&name, None)]) {
            assert_eq!(error, WriteError::Busy, "{n}");
            wait_for_space(&engine);
        }
    }
    maintain(&engine, "/backup").expect("maintenance");
    engine.close().expect("close");
    let engine = Engine::open(little()).expect("open again");
    assert_eq!(dump(&engine, 0).len() as u64, KEYS.div_ceil(3) + 50);
    assert!(io.open_files() <= DESCRIPTORS && has_all(&engine, KEYS, KEYS + 50));
    engine.close().expect("close");
}

/// How many files below `dir` this process has open, and how many descriptors it may have.
fn descriptors(dir: &Path) -> (u64, u64) {
    let open = std::fs::read_dir("/proc/self/fd").expect("descriptors").filter(|entry| {
        let target = entry.as_ref().ok().and_then(|entry| std::fs::read_link(entry.path()).ok());
        target.is_some_and(|target| target.starts_with(dir))
    });
    let limits = std::fs::read_to_string("/proc/self/limits").expect("limits");
    let line = limits.lines().find(|line| line.starts_with("Max open files")).expect("a limit");
    let limit = line.split_whitespace().nth(3).and_then(|word| word.parse().ok());
    (open.count() as u64, limit.unwrap_or(u64::MAX))
}

#[test]
#[ignore = "slow"]
fn files_stay_open_for_an_eighth_of_the_descriptors_at_most() {
    const KEYS: u64 = 5_000;
    let temp = TempDir::new();
    let io = open_backend(Backend::Auto).expect("a back end");
    let small = || {
        let options = Options { max_memory: 5 << 20, ..options(Arc::clone(&io)) };
        Options { dir: temp.path().join("store"), ..options }
    };
    for round in 0..2 {
        let engine = Engine::open(small()).expect("open");
        if round == 0 {
            fill(&engine, 0, KEYS);
        }
        eventually("most is on disk only", || engine.stats().cold_segments > 150);
        assert!(has_all(&engine, 0, KEYS));
        // The margin covers the lock, the active segment and one that is being created.
        let (open, limit) = descriptors(temp.path());
        assert!(open <= (limit / 8).max(32) + 8, "{open} of {limit}");
        engine.close().expect("close");
    }
}

#[test]
fn a_large_value_does_not_widen_a_segment_whose_file_is_being_created() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(Options { writes_zeros: false, ..options(Arc::new(io.clone())) });
    let engine = engine.expect("open");
    put(&engine, b"garbage", &value(1, 200_000)).expect("put");
    assert!(wait(&engine, engine.written()));
    // Once the value is deleted, writing leaves the large segment; the next one gets its file
    // before it has a frame.
    let (sender, receiver) = channel();
    let writer = Arc::clone(&engine);
    let is_first = std::sync::atomic::AtomicBool::new(true);
    io.on_call(Box::new(move |io, _| {
        if io.file_names().iter().any(|name| name.ends_with("segment.new"))
            && is_first.swap(false, std::sync::atomic::Ordering::Relaxed)
        {
            let _ = sender.send(put(&writer, b"large", &value(2, 200_000)));
        }
    }));
    write(&engine, 0, &[(b"garbage", None)]).expect("delete");
    let early = receiver.receive("the creation of a segment");
    io.on_call(Box::new(|_, _| {}));
    early.expect("it gets a segment of its own");
    assert!(wait(&engine, engine.written()));
    let killed = io.snapshot();
    engine.close().expect("close");
    for io in [killed, io] {
        let engine = Engine::open(options(Arc::new(io))).expect("open again");
        assert!(get(&engine, b"large") == Some(value(2, 200_000)));
        engine.close().expect("close");
    }
}

#[test]
fn a_large_values_space_is_freed_without_further_writes() {
    let _simulation = simulated();
    let io = SimIo::new();
    let options = || Options { checkpoint_bytes: 1 << 20, ..options(Arc::new(io.clone())) };
    let engine = Engine::open(options()).expect("open");
    let used = || (1 << 40) - io.free_space(Path::new("/store")).expect("room");
    fill(&engine, 0, 10);
    put(&engine, b"large", &value(1, 5_000_000)).expect("put");
    assert!(wait(&engine, engine.written()) && used() > 5_000_000);
    write(&engine, 0, &[(b"large", None)]).expect("delete");
    eventually("its room is free", || used() < 1_000_000);
    assert!(has_all(&engine, 0, 10));
    engine.close().expect("close");
    let engine = Engine::open(options()).expect("open again");
    assert!(has_all(&engine, 0, 10) && get(&engine, b"large").is_none());
    engine.close().expect("close");
}
