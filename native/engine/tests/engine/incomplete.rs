//! Missing and truncated files are detected.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::channel;

use ferric_engine::io::sim::SimIo;
use ferric_engine::io::{Io, OpenMode, PosixIo};
use ferric_engine::tools::{CheckReport, Settings, check};
use ferric_engine::{Engine, OpenError, Options, WriteError};
use ferric_test_support::{Receive, wait_for};

use crate::common::disk::{bytes, frames, overwrite, replace, segments};
use crate::common::{TempDir, options, put, quiet, simulated, wait};

const BACKUP: &str = "/backup";

fn fill(engine: &Engine) {
    for n in 0..40u8 {
        assert!(wait(engine, put(engine, &[n], &[n; 3_000]).expect("written")));
    }
}

/// A disk with nothing but a backup of several segments.
fn with_backup() -> SimIo {
    let io = SimIo::new();
    let engine = Engine::open(quiet(Arc::new(io.clone()))).expect("open");
    fill(&engine);
    let (sender, done) = channel();
    engine.backup(Path::new(BACKUP), Vec::new(), Box::new(move |it| drop(sender.send(it))));
    done.receive("the backup").expect("a backup");
    engine.close().expect("closed");
    io.list(Path::new("/store"))
        .expect("listed")
        .iter()
        .for_each(|it| io.remove(it).expect("gone"));
    io
}

fn check_in(io: &SimIo, dir: &str) -> CheckReport {
    check(Path::new(dir), &mut Settings::new(Arc::new(io.clone()))).expect("a store")
}

fn open_in(io: &SimIo, dir: &str) -> Result<Arc<Engine>, OpenError> {
    Engine::open(Options { dir: dir.into(), ..quiet(Arc::new(io.clone())) })
}

#[track_caller]
fn assert_refused(io: &SimIo, dir: &str, what: &str) {
    assert!(!check_in(io, dir).is_intact(), "{what} passes the check");
    assert!(open_in(io, dir).is_err(), "{what} opens");
}

#[test]
fn a_copy_that_has_only_the_extent_does_not_become_an_empty_store() {
    let _simulation = simulated();
    let (io, extent) = (with_backup(), Path::new(BACKUP).join("EXTENT"));
    let files = io.list(Path::new(BACKUP)).expect("listed");
    files.iter().filter(|file| **file != extent).for_each(|file| io.remove(file).expect("gone"));
    let refusal = open_in(&io, BACKUP).map(drop).expect_err("refused").to_string();
    assert!(refusal.contains("empty the directory"), "{refusal}");
    io.remove(&extent).expect("gone");
    assert_eq!(open_in(&io, BACKUP).expect("a new store").stats().keys, 0);
}

#[test]
fn a_backup_that_lacks_a_file_or_its_end_is_refused() {
    let _simulation = simulated();
    let whole = with_backup();
    assert!(check_in(&whole, BACKUP).is_intact());
    assert_eq!(open_in(&whole.snapshot(), BACKUP).expect("it opens").stats().keys, 40);
    let extent = Path::new(BACKUP).join("EXTENT");
    for file in segments(&whole).into_iter().chain([extent]) {
        let io = whole.snapshot();
        io.remove(&file).expect("removed");
        assert_refused(&io, BACKUP, &format!("a backup without {file:?}"));
    }
    let last = frames(&whole).pop().expect("a frame");
    let io = whole.snapshot();
    replace(&io, &last.file, &bytes(&io, &last.file)[..last.offset]);
    assert_refused(&io, BACKUP, "a backup that was cut short");
    let io = whole.snapshot();
    overwrite(&io, &last.file, last.offset, &vec![0; last.len]);
    assert_refused(&io, BACKUP, "a preallocated copy that was cut short");
}

#[test]
fn a_companion_may_be_edited_but_not_cut_short() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open_in(&io, "/store").expect("open");
    let file = io.open(Path::new("/settings"), OpenMode::Create).expect("created");
    file.write_durable(b"timeout 5\nmaxmemory 500mb\n", 0).expect("written");
    let ((sender, done), companions) = (channel(), vec![("/settings".into(), "settings")]);
    engine.backup(Path::new(BACKUP), companions, Box::new(move |it| drop(sender.send(it))));
    done.receive("the backup").expect("a backup");
    let copy = Path::new(BACKUP).join("settings");
    replace(&io, &copy, b"timeout 5\nmaxmemory 5");
    assert_refused(&io, BACKUP, "a backup with a part of its settings");
    replace(&io, &copy, b"timeout 5\n");
    assert!(check_in(&io, BACKUP).is_intact());
}

#[test]
fn a_missing_newest_segment_is_noticed_after_a_crash() {
    let _simulation = simulated();
    let disk = SimIo::new();
    let engine = open_in(&disk, "/store").expect("open");
    fill(&engine);
    let io = disk.snapshot();
    io.remove(&frames(&io).pop().expect("a frame").file).expect("removed");
    assert_refused(&io, "/store", "a store without its newest segment");
}

#[test]
fn the_completeness_of_an_earlier_releases_store_is_unknown() {
    let _simulation = simulated();
    let disk = SimIo::new();
    let engine = open_in(&disk, "/store").expect("open");
    fill(&engine);
    let io = disk.snapshot();
    io.remove(Path::new("/store/EXTENT")).expect("removed");
    let report = check_in(&io, "/store");
    assert!(
        report.is_intact() && report.notes.iter().any(|it| it.contains("unknown")),
        "{report:?}"
    );
    assert_eq!(open_in(&io, "/store").expect("it opens").stats().keys, 40);
}

fn on_real_disk(dir: &TempDir) -> Options {
    Options { dir: dir.path().join("store"), ..options(Arc::new(PosixIo)) }
}

#[test]
fn deleting_the_lock_file_lets_no_second_store_in() {
    let dir = TempDir::new();
    let _first = Engine::open(on_real_disk(&dir)).expect("open");
    std::fs::remove_file(dir.path().join("store/LOCK")).expect("removed");
    assert!(matches!(Engine::open(on_real_disk(&dir)), Err(OpenError::Locked(_))));
}

#[test]
fn a_start_waits_for_the_writes_that_a_killed_process_has_left_in_flight() {
    let log = ferric_test_support::CapturedLog::start();
    let dir = TempDir::new();
    let engine = Engine::open(on_real_disk(&dir)).expect("open");
    put(&engine, b"key", b"value").expect("written");
    engine.close().expect("closed");
    let entries = std::fs::read_dir(dir.path().join("store")).expect("listed");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let segment = paths.filter(|path| path.to_string_lossy().contains("/segment-")).max();
    let in_flight = std::fs::File::open(segment.expect("a segment")).expect("opened");
    in_flight.lock_shared().expect("locked");

    let options = on_real_disk(&dir);
    let start = ferric_runtime::thread::spawn(move || Engine::open(options));
    let is_waiting = || !log.lines_with("an earlier process's writes").is_empty();
    ferric_test_support::eventually("the start waits", is_waiting);
    assert!(!start.is_finished());
    drop(in_flight);
    start.join().expect("no panic").expect("open").close().expect("closed");
}

#[test]
#[ignore = "slow"]
fn an_open_store_refuses_writes_once_its_files_are_deleted_or_replaced() {
    let copy_back = |store: &Path| {
        for entry in std::fs::read_dir(store).expect("listed") {
            let (path, copy) = (entry.expect("an entry").path(), store.with_file_name("copy"));
            if path.to_string_lossy().contains("/segment-") {
                std::fs::copy(&path, &copy).and_then(|_| std::fs::rename(&copy, path)).expect("ok");
            }
        }
    };
    let move_away = |store: &Path| std::fs::rename(store, store.with_file_name("old")).expect("ok");
    for mistake in [copy_back, move_away] {
        let dir = TempDir::new();
        let (options, store): (_, PathBuf) = (on_real_disk(&dir), dir.path().join("store"));
        let engine = Engine::open(options).expect("open");
        assert!(wait(&engine, put(&engine, b"k", b"v").expect("written")));
        mistake(&store);
        let failure = wait_for("the log fails", || engine.failure());
        assert!(failure.contains("store"), "{failure}");
        assert_eq!(put(&engine, b"k", b"w"), Err(WriteError::Failed));
    }
}
