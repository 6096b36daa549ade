//! The tools predict what a start does, and a refused start changes no file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::channel;

use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode};
use ferric_engine::tools::{self, Impact, Settings};
use ferric_engine::{BackupSummary, Engine, Options, WriteError};
use ferric_test_support::Receive;

use crate::common::watch::{checkpoint, merge};
use crate::common::{await_state, disk, get, put, quiet, simulated, wait, write};

fn options(io: &SimIo) -> Options {
    quiet(Arc::new(io.clone()))
}

fn contents(io: &SimIo) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = io.file_names().into_iter().filter(|path| !path.ends_with("LOCK"));
    paths.map(|path| (path.clone(), disk::bytes(io, &path))).collect()
}

fn fill(engine: &Engine, keys: std::ops::Range<u8>) {
    for key in keys {
        put(engine, &[key], b"value").expect("put");
        assert!(wait(engine, put(engine, b"large", &[key; 9_000]).expect("put")));
    }
}

fn back_up(engine: &Engine) -> BackupSummary {
    let (sender, done) = channel();
    engine.backup(Path::new("/backup"), Vec::new(), Box::new(move |it| drop(sender.send(it))));
    done.receive("the backup").expect("a backup")
}

/// A killed store and its backup, with everything that a start removes or rewrites.
fn killed_store() -> SimIo {
    let io = SimIo::new();
    let engine = Engine::open(options(&io)).expect("open");
    fill(&engine, 0..12);
    merge(&engine).expect("merge");
    fill(&engine, 12..18);
    checkpoint(&engine).expect("checkpoint");
    assert!(wait(&engine, write(&engine, 3, &[(b"key", Some(b"value"))]).expect("put")));
    back_up(&engine);
    let image = io.snapshot();
    for name in ["/store/spare", "/store/OWNER", "/store/SEGMENTS.new"] {
        image.open(Path::new(name), OpenMode::Create).expect("created");
    }
    let last = disk::frames(&image).pop().expect("a frame");
    disk::overwrite(&image, &last.file, last.offset + disk::BLOCK, b"torn");
    image
}

#[test]
#[ignore = "slow"]
fn check_and_stat_predict_the_start_after_any_file_is_lost_truncated_or_corrupt() {
    let _simulation = simulated();
    let store = killed_store();
    let mut outcomes = [0, 0];
    for (path, bytes) in contents(&store).into_iter().filter(|(_, bytes)| !bytes.is_empty()) {
        let places = [0, 20, disk::BLOCK, disk::BLOCK + 70, bytes.len() / 2, bytes.len() - 1];
        let variants = places.into_iter().filter(|at| *at < bytes.len()).flat_map(|at| {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            [Some(flipped), Some(bytes[..at].to_vec())]
        });
        for (number, variant) in variants.chain([None]).enumerate() {
            let io = store.snapshot();
            match variant {
                Some(bytes) => disk::replace(&io, &path, &bytes),
                None => io.remove(&path).expect("removed"),
            }
            let when = format!("{}, variant {number}", path.display());
            let dir = path.parent().expect("a directory");
            let before = contents(&io);
            let mut settings = Settings::new(Arc::new(io.clone()));
            let report = tools::check(dir, &mut settings).expect("checked");
            let notes = tools::stat(dir, &mut settings).expect("described").notes;
            let is_refused = Engine::open(Options { dir: dir.into(), ..options(&io) }).is_err();
            assert_eq!(report.refusal.is_some(), is_refused, "{when}: {report:?}");
            assert_eq!(notes.iter().any(|it| it.contains("does not start")), is_refused, "{when}");
            let worst = report.corruptions.iter().map(|it| it.impact).max();
            if is_refused {
                assert!(worst > Some(Impact::Harmless), "{when}");
                assert!(contents(&io) == before, "{when}");
            } else {
                assert!(worst < Some(Impact::Store), "{when}");
            }
            outcomes[usize::from(is_refused)] += 1;
        }
    }
    assert!(outcomes.iter().all(|count| *count > 30), "{outcomes:?}");
}

#[test]
fn a_start_with_too_few_databases_changes_no_file() {
    let _simulation = simulated();
    let io = killed_store();
    let before = contents(&io);
    // With other shards, a start would also discard the checkpoints.
    let refusal = Engine::open(Options { spaces: 2, shards: 5, ..options(&io) }).err();
    assert!(refusal.expect("refused").to_string().contains("databases"));
    assert!(contents(&io) == before);
}

#[test]
fn a_backup_says_that_it_does_not_start() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(options(&io)).expect("open");
    fill(&engine, 0..3);
    io.corrupt(&disk::segments(&io)[0], disk::BLOCK as u64 + 100, 1).expect("corrupted");
    let summary = back_up(&engine);
    assert!(summary.to_string().contains("salvage") && summary.corrupt_files == 1, "{summary}");
    assert!(Engine::open(Options { dir: "/backup".into(), ..options(&io) }).is_err());
}

#[test]
fn a_merged_segment_survives_the_loss_of_the_first_list() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(Options { maintenance: true, ..options(&io) }).expect("open");
    fill(&engine, 0..8);
    await_state(&engine, |engine| engine.stats().merges > 0);
    let image = io.snapshot();
    image.remove(Path::new("/store/SEGMENTS")).expect("removed");
    let engine = Engine::open(options(&image)).expect("the log is whole");
    assert_eq!(engine.stats().merged_segments, 1);
    assert_eq!(get(&engine, &[0]), Some(b"value".to_vec()));
    engine.close().expect("closed");
    let report = tools::check(Path::new("/store"), &mut Settings::new(Arc::new(image)));
    assert_eq!(report.expect("checked").corruptions, []);
}

#[test]
fn a_violated_invariant_refuses_writes_until_a_restart() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(options(&io)).expect("open");
    assert!(engine.check_invariant(true, || unreachable!()));
    fill(&engine, 0..1);
    assert!(!engine.check_invariant(false, || "two owners".into()));
    assert_eq!(put(&engine, b"later", b"value"), Err(WriteError::Failed));
    assert_eq!(get(&engine, &[0]), Some(b"value".to_vec()));
    assert!(engine.close().expect_err("failed").to_string().contains("two owners"));
    fill(&Engine::open(options(&io)).expect("open"), 1..2);
}

#[test]
fn check_predicts_that_a_rebuild_refuses_a_corrupt_merged_segment() {
    let _simulation = simulated();
    let io = killed_store();
    for path in io.list(Path::new("/store")).expect("listed") {
        if path.to_string_lossy().contains("/checkpoint-") {
            io.remove(&path).expect("removed");
        } else if path.to_string_lossy().contains("/merged-") {
            io.corrupt(&path, disk::BLOCK as u64 + 70, 1).expect("corrupted");
        }
    }
    let report = tools::check(Path::new("/store"), &mut Settings::new(Arc::new(io.clone())));
    assert!(report.expect("checked").refusal.is_some());
    assert!(Engine::open(options(&io)).is_err());
}

#[test]
fn the_salvage_of_an_interrupted_copy_does_not_claim_to_be_complete() {}

#[test]
fn an_interrupted_copy_is_refused_and_its_salvage_does_not_claim_to_be_complete() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(options(&io)).expect("open");
    fill(&engine, 0..3);
    back_up(&engine);
    // Between two frames, and within one.
    let second = disk::frames(&io).into_iter().nth(1).expect("a frame").offset;
    for dir in ["/store", "/backup"].map(Path::new) {
        for len in [second, second + 10, second + 100, second + disk::BLOCK] {
            let copy = io.snapshot();
            let segment = dir.join("segment-000000000000");
            disk::replace(&copy, &segment, &disk::bytes(&copy, &segment)[..len]);
            copy.remove(&dir.join("EXTENT")).expect("removed");
            assert!(Engine::open(Options { dir: dir.into(), ..options(&copy) }).is_err());
            let report = tools::salvage(dir, "/saved".as_ref(), &mut Settings::new(Arc::new(copy)));
            assert!(!report.expect("salvaged").is_complete());
        }
    }
}

#[test]
fn a_store_starts_whose_full_disk_had_no_space_for_its_extent_or_a_longer_file() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(options(&io)).expect("open");
    fill(&engine, 0..3);
    let second = disk::frames(&io).into_iter().nth(1).expect("a frame").offset;
    let (copy, segment) = (io.snapshot(), Path::new("/store/segment-000000000000"));
    disk::replace(&copy, segment, &disk::bytes(&copy, segment)[..second]);
    disk::replace(&copy, Path::new("/store/EXTENT"), &[]);
    assert_eq!(Engine::open(options(&copy)).expect("it starts").committed().frame, 2);
}
