//! The scrub, the list of corrupt files, and the verification of backups.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;

use ferric_engine::io::Io;
use ferric_engine::io::sim::SimIo;
use ferric_engine::{BackupSummary, Durability, Engine, Options, Verifier, VerifyError};
use ferric_test_support::{CapturedLog, Receive, wait_for};

use crate::common::disk::{RecordLocation, bytes, overwrite, records};
use crate::common::model::value;
use crate::common::{eventually, get, options, put, simulated, wait};

const KEYS: u64 = 300;
const SEGMENT: usize = 64 << 10;
/// Memory for the open segment, and little more.
const SMALL_BUDGET: u64 = (4 << 20) + (64 << 10) + (256 << 10);

fn name(n: u64) -> Vec<u8> {
    format!("k{n}").into_bytes()
}

fn settings(io: &SimIo) -> Options {
    let durability = Durability::Async { interval: Duration::from_secs(60) };
    Options { durability, merge_rate: 0, ..options(Arc::new(io.clone())) }
}

/// A store that was reopened with sealed segments, hints and a checkpoint.
fn filled(max_memory: u64) -> (SimIo, Arc<Engine>) {
    let io = SimIo::new();
    let engine = Engine::open(settings(&io)).expect("open");
    for n in 0..KEYS {
        put(&engine, &name(n), &value(n, 1_000)).expect("put");
    }
    engine.close().expect("close");
    let engine = Engine::open(Options { max_memory, ..settings(&io) }).expect("open");
    (io, engine)
}

/// Flips a bit of the key's value, or flips it back.
fn flip(io: &SimIo, key: &[u8]) -> RecordLocation {
    let record = records(io).into_iter().rfind(|it| it.key == key).expect("it is there");
    io.corrupt(&record.file, record.offset as u64 + 500, 4).expect("the file is there");
    record
}

/// Runs a pass, and returns the corrupt files.
fn scrub(engine: &Engine) -> Vec<PathBuf> {
    let ticket = engine.scrub_now();
    eventually("the pass ends", || engine.scrub_status().finished >= ticket);
    assert_eq!(engine.scrub_status().error, None);
    engine.corruption().into_iter().map(|it| it.file).collect()
}

fn merge(engine: &Engine) -> Result<(), String> {
    let (sender, done) = channel();
    engine.compact_now(Box::new(move |outcome| drop(sender.send(outcome))));
    done.receive("the compaction")
}

fn backup(engine: &Engine) -> BackupSummary {
    let (sender, done) = channel();
    let callback = Box::new(move |outcome| drop(sender.send(outcome)));
    engine.backup(Path::new("/backup"), Vec::new(), callback);
    done.receive("the backup").expect("a backup")
}

fn named(io: &SimIo, prefix: &str) -> Vec<PathBuf> {
    let mut files = io.file_names();
    files.retain(|path| path.to_string_lossy().starts_with(prefix));
    files.sort();
    files
}

#[test]
fn an_intact_store_passes_while_it_is_written_and_compacted() {
    let log = CapturedLog::start();
    // Under `cargo test`, earlier tests have logged errors.
    log.take_errors();
    let _simulation = simulated();
    let (_, engine) = filled(u64::MAX);
    for round in 0..6 {
        let ticket = engine.scrub_now();
        for n in (round..KEYS).step_by(3) {
            put(&engine, &name(n), &value(n, 700 * round as usize)).expect("put");
        }
        put(&engine, b"large", &value(round, 3 * SEGMENT)).expect("put");
        merge(&engine).expect("compacted");
        eventually("the pass ends", || engine.scrub_status().finished >= ticket);
    }
    assert_eq!(scrub(&engine), Vec::<PathBuf>::new());
    let status = engine.scrub_status();
    assert_eq!((status.rewritten, status.pass_done), (0, status.pass_total));
    assert_eq!(log.take_errors(), Vec::<String>::new());
}

#[test]
fn a_scheduled_pass_names_a_damaged_key_that_nobody_has_read() {
    let _simulation = simulated();
    let (io, engine) = filled(SMALL_BUDGET);
    engine.close().expect("close");
    let record = flip(&io, b"k7");
    let scrub_interval = Duration::from_millis(1);
    let engine =
        Engine::open(Options { max_memory: SMALL_BUDGET, scrub_interval, ..settings(&io) });
    let engine = engine.expect("open");
    let listed = wait_for("the key is listed", || engine.damaged(9).pop());
    assert_eq!(listed.key, Some(name(7)), "it has its name from the start");
    eventually("the file is listed", || !engine.corruption().is_empty());
    let found = &engine.corruption()[0];
    assert_eq!((&found.file, found.offset), (&record.file, record.offset as u64));
}

#[test]
fn a_value_that_is_intact_in_memory_is_written_again() {
    let _simulation = simulated();
    let (io, engine) = filled(u64::MAX);
    eventually("all is in memory", || engine.stats().cold_segments == 0);
    flip(&io, b"k7");
    eventually("the file is repaired", || scrub(&engine).is_empty());
    let engine = Engine::open(Options { max_memory: SMALL_BUDGET, ..settings(&io.snapshot()) });
    assert_eq!(get(&engine.expect("open"), b"k7"), Some(value(7, 1_000)));
}

#[test]
fn a_finding_outlasts_a_restart() {
    let _simulation = simulated();
    let (io, engine) = filled(SMALL_BUDGET);
    let record = flip(&io, b"k7");
    assert_eq!(scrub(&engine), [record.file.as_path()]);
    assert_eq!(engine.stats().corrupt_files, 1);
    engine.close().expect("close");

    let engine = Engine::open(Options { max_memory: SMALL_BUDGET, ..settings(&io) }).expect("open");
    assert_eq!(engine.corruption().len(), 1);
    io.corrupt(&record.file, record.offset as u64 + 500, 4).expect("flipped back");
    assert_eq!(scrub(&engine), Vec::<PathBuf>::new());
}

#[test]
fn overwriting_the_key_and_compacting_ends_the_corruption() {
    let _simulation = simulated();
    let (io, engine) = filled(SMALL_BUDGET);
    let record = flip(&io, b"k7");
    assert_eq!(scrub(&engine), [record.file]);
    put(&engine, b"k7", b"restored").expect("put");
    eventually("the segment is compacted", || merge(&engine).is_ok() && scrub(&engine).is_empty());
}

#[test]
fn a_failed_read_makes_the_store_corrupt_without_a_pass() {
    let _simulation = simulated();
    let (io, engine) = filled(SMALL_BUDGET);
    let record = flip(&io, b"k7");
    let read = |access: &mut ferric_engine::Access<'_>| {
        let key = crate::common::key(&engine, access, 0, b"k7");
        access.read(&key, true, |_| ())
    };
    assert!(crate::common::run(&engine, crate::common::NOW, read).is_err());
    eventually("it is listed", || engine.corruption().iter().any(|it| it.file == record.file));
    assert_eq!(engine.scrub_status().completed_s, 0);
}

#[test]
fn every_kind_of_place_is_verified() {
    let _simulation = simulated();
    type Fault = fn(&SimIo, &Engine) -> PathBuf;
    fn at(io: &SimIo, path: &str, offset: u64) -> PathBuf {
        io.corrupt(Path::new(path), offset, 1).expect("it is there");
        path.into()
    }
    const FIRST: &str = "/store/segment-000000000000";
    let faults: [Fault; 7] = [
        |io, _| at(io, FIRST, 17),
        |io, _| at(io, FIRST, 4096 + 41),
        |io, _| at(io, "/store/STORE", 17),
        |io, _| io.lose_block(Path::new(FIRST), 8192).map(|()| FIRST.into()).expect("lost"),
        |io, _| io.remove(Path::new(FIRST)).map(|()| FIRST.into()).expect("removed"),
        |io, engine| {
            let written = put(engine, b"last", &value(1, 1_000)).expect("put");
            engine.sync_soon();
            assert!(wait(engine, written.max(engine.written())));
            flip(io, b"last").file
        },
        |io, engine| {
            for n in (0..KEYS).step_by(2) {
                put(engine, &name(n), b"").expect("put");
            }
            merge(engine).expect("compacted");
            engine.pause_compaction(true);
            let merged = named(io, "/store/merged-").remove(0);
            at(io, &merged.to_string_lossy(), 4096 + 100)
        },
    ];
    for (number, fault) in faults.into_iter().enumerate() {
        let (io, engine) = filled(u64::MAX);
        let file = fault(&io, &engine);
        assert_eq!(scrub(&engine), [file], "fault {number}");
    }
}

#[test]
fn a_corrupt_hint_checkpoint_or_list_is_written_again() {
    let _simulation = simulated();
    for prefix in ["/store/segment-", "/store/checkpoint-", "/store/SEGMENTS"] {
        let (io, engine) = filled(u64::MAX);
        let file = named(&io, prefix).remove(0);
        io.corrupt(&file, bytes(&io, &file).len() as u64 - 40, 1).expect("it is there");
        assert_eq!(scrub(&engine), Vec::<PathBuf>::new(), "{prefix}");
        assert_eq!(engine.scrub_status().rewritten, 1, "{prefix}");
        eventually("it is replaced", || {
            !prefix.contains("check") || !io.file_names().contains(&file)
        });
        engine.close().expect("close");
        let mut settings = ferric_engine::tools::Settings::new(Arc::new(io));
        let report = ferric_engine::tools::check(Path::new("/store"), &mut settings);
        let report = report.expect("checked");
        assert_eq!((report.corruptions, report.others), (vec![], vec![]), "{prefix}");
    }
}

#[test]
fn a_backup_is_verified_file_by_file_and_its_corruption_is_the_stores() {
    let _simulation = simulated();
    let (io, engine) = filled(u64::MAX);
    put(&engine, b"last", &value(1, 1_000)).expect("put");
    let position = backup(&engine).position;
    let verifier = Verifier::open(Arc::new(io.clone()), Path::new("/backup"), position);
    let verifier = verifier.expect("intact");
    for file in named(&io, "/backup/") {
        assert_eq!(verifier.verify(&file).expect("intact"), bytes(&io, &file).len() as u64);
    }
    let segments = named(&io, "/backup/segment-");
    io.corrupt(&segments[0], SEGMENT as u64 + 200, 1).expect("in the hint");
    assert_eq!(verifier.verify(&segments[0]).expect("the frames are intact"), SEGMENT as u64);

    let last = segments.last().expect("segments");
    let offset = bytes(&io, last).windows(4).position(|it| it == b"last").expect("the key");
    let checkpoint = named(&io, "/backup/checkpoint-").remove(0);
    for (file, offset) in [(&segments[1], 5000), (last, offset as u64), (&checkpoint, 30)] {
        io.corrupt(file, offset, 1).expect("it is there");
        let Err(VerifyError::Corrupt(found)) = verifier.verify(file) else { panic!("{file:?}") };
        engine.report_corruption(found);
    }
    let own = |file: &PathBuf| Path::new("/store").join(file.file_name().expect("a name"));
    let listed: Vec<PathBuf> = engine.corruption().into_iter().map(|it| it.file).collect();
    assert_eq!(listed, [own(&segments[1]), own(last)]);
}

#[test]
fn the_checkpoint_after_corruption_in_the_open_segment_begins_in_the_next_one() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(settings(&io)).expect("open");
    for n in 0..3 {
        assert!(wait(&engine, put(&engine, &name(n), &value(n, 15_000)).expect("put")));
    }
    let record = flip(&io, b"k0");
    let corrupt = bytes(&io, &record.file);
    assert_eq!(scrub(&engine), [record.file.as_path()]);
    eventually("a checkpoint is taken", || engine.stats().checkpoints > 0);
    // The failing disk has not kept the block that was rewritten from memory.
    let image = io.snapshot();
    overwrite(&image, &record.file, 0, &corrupt[..record.offset + record.len]);
    let engine = Engine::open(settings(&image)).expect("it opens");
    assert_eq!(get(&engine, b"k2"), Some(value(2, 15_000)));
}

#[test]
fn an_open_segment_that_is_exactly_full_is_verified() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(settings(&io)).expect("open");
    for n in 0..3 {
        assert!(wait(&engine, put(&engine, &name(n), &value(n, 20_000)).expect("put")));
    }
    assert_eq!(engine.durable(), 64 << 10);
    let record = flip(&io, b"k0");
    assert_eq!(scrub(&engine), [record.file.as_path()]);
}
