//! Backups of a store that is in use.
//!
//! `FERRIC_TEST_SEED=7 FERRIC_TEST_ROUNDS=10 cargo test --profile ci --test engine backup --
//! --include-ignored` replays other, and more, workloads.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::channel;

use ferric_engine::io::sim::{Fault, SimIo};
use ferric_engine::io::{Io, OpenMode, PosixIo};
use ferric_engine::tools::{Settings, check, salvage};
use ferric_engine::{BackupSummary, Engine, Options, WriteError};
use ferric_runtime::sync::Mutex;
use ferric_runtime::thread;
use ferric_test_support::{Receive, wait_until};

use crate::common::gate::Gate;
use crate::common::model::{Model, execute, random_step, value};
use crate::common::rng::Rng;
use crate::common::{
    TempDir, dump, first_seed, get, options, put, quiet, rounds, simulated, wait, wait_for_space,
};

fn backup(engine: &Engine, path: &Path) -> Result<BackupSummary, String> {
    let (sender, receiver) = channel();
    engine.backup(
        path,
        Vec::new(),
        Box::new(move |outcome| sender.send(outcome).expect("received")),
    );
    receiver.receive("the backup")
}

/// The settings of a store in `dir`.
fn at(dir: impl Into<PathBuf>, options: Options) -> Options {
    Options { dir: dir.into(), ..options }
}

fn read(dir: &Path, options: Options) -> Model {
    let engine = Engine::open(at(dir, options)).expect("a backup opens");
    let model = Model::read(&engine);
    engine.close().expect("close");
    model
}

/// Digests of the state after 0, 1, 2 … steps, and how many are durable.
#[derive(Default)]
struct History {
    digests: Mutex<Vec<u64>>,
    acked: AtomicUsize,
}

impl History {
    fn begin() -> Arc<History> {
        let history = Arc::<History>::default();
        history.digests.lock().push(Model::default().digest());
        history
    }

    fn run(&self, engine: &Engine, seed: u64, steps: u64) {
        let (mut rng, mut model) = (Rng(seed), Model::default());
        for number in 0..steps {
            let step = random_step(&mut rng, number);
            model.apply(&step);
            let digest = model.digest();
            // Record the digest before the state becomes visible.
            self.digests.lock().push(digest);
            let lsn = execute(engine, &step).expect("write");
            if number % 4 == 0 {
                assert!(wait(engine, lsn));
                self.acked.store(number as usize + 1, Ordering::SeqCst);
            }
        }
    }

    fn steps(&self) -> usize {
        self.digests.lock().len() - 1
    }

    /// Asserts that `model` is the state after `from` to `to` steps.
    fn expect(&self, model: &Model, from: usize, to: usize) {
        let digests = self.digests.lock();
        let found = digests.iter().position(|digest| *digest == model.digest());
        assert!(digests[from..=to].contains(&model.digest()), "{from} to {to}, not {found:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_backup_under_load_is_the_state_at_one_moment_after_its_begin() {
    let _simulation = simulated();
    for seed in first_seed()..first_seed() + rounds(3) {
        let io = SimIo::new();
        let engine = Engine::open(options(Arc::new(io.clone()))).expect("open");
        let history = History::begin();
        let writer = (Arc::clone(&engine), Arc::clone(&history));
        let writer = thread::spawn(move || writer.1.run(&writer.0, seed, 600));
        let (sender, outcomes) = channel();
        for number in 0..8 {
            // Checkpoints come and go meanwhile.
            let (checkpointed, compacted) = (sender.clone(), sender.clone());
            engine.checkpoint(Box::new(move |outcome| drop(checkpointed.send(outcome))));
            engine.compact_now(Box::new(move |outcome| drop(compacted.send(outcome))));
            let from = history.acked.load(Ordering::SeqCst);
            let path = PathBuf::from(format!("/backup{number}"));
            let summary = backup(&engine, &path).expect("backup");
            let to = history.steps();
            assert_eq!(summary.path, path);
            let image = io.crash_images(seed, 1).remove(0);
            let mut settings = Settings::new(Arc::new(image.clone()));
            let report = check(&path, &mut settings).expect("a store");
            assert_eq!(report.corruptions, []);
            history.expect(&read(&path, quiet(Arc::new(image))), from, to);
        }
        writer.join().expect("writer");
        (0..16).for_each(|_| assert_eq!(outcomes.receive("the background work"), Ok(())));
        engine.close().expect("close");
    }
}

#[test]
fn an_empty_store_has_a_backup_too() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(options(Arc::new(io.clone()))).expect("open");
    io.create_dir(Path::new("/empty")).expect("directory");
    let summary = backup(&engine, Path::new("/empty")).expect("backup");
    assert_eq!((summary.files, summary.linked_bytes), (2, 0));
    engine.close().expect("close");
    assert_eq!(read(Path::new("/empty"), quiet(Arc::new(io))), Model::default());
}

#[test]
fn invalid_backup_requests_are_refused() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(options(Arc::new(io.clone()))).expect("open");
    for path in ["relative", "/no/parent", "/store", "/store/inside", "/"] {
        assert!(backup(&engine, Path::new(path)).is_err(), "{path}");
    }
    backup(&engine, Path::new("/backup")).expect("backup");
    let error = backup(&engine, Path::new("/backup")).expect_err("there is one");
    assert!(error.contains("not empty"), "{error}");
    engine.close().expect("close");
    assert_eq!(backup(&engine, Path::new("/later")), Err("the store is closed".into()));
}

#[test]
fn one_backup_at_a_time_and_closing_ends_it() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(quiet(Arc::new(io.clone()))).expect("open");
    wait(&engine, put(&engine, b"k", b"v").expect("write"));
    let gate = Gate::before(&io);
    gate.close();
    let (sender, receiver) = channel();
    engine.backup(
        Path::new("/one"),
        Vec::new(),
        Box::new(move |outcome| sender.send(outcome).expect("sent")),
    );
    gate.await_arrival();
    assert_eq!(backup(&engine, Path::new("/two")), Err("a backup is already in progress".into()));
    let closing = Arc::clone(&engine);
    let closing = thread::spawn(move || closing.close());
    wait_until!(!engine.put_is_accepted());
    gate.open();
    closing.join().expect("thread").expect("close");
    let outcome = receiver.receive("the backup");
    assert_eq!(outcome, Err("the store is being closed".into()));
    assert!(!io.file_names().iter().any(|file| file.starts_with("/one")));
}

trait Accepts {
    fn put_is_accepted(&self) -> bool;
}

impl Accepts for Engine {
    fn put_is_accepted(&self) -> bool {
        put(self, b"other", b"v") != Err(WriteError::Closed)
    }
}

/// A store of several segments.
fn filled(io: &SimIo, seed: u64) -> (Arc<Engine>, Model) {
    let engine = Engine::open(quiet(Arc::new(io.clone()))).expect("open");
    let (mut rng, mut model) = (Rng(seed), Model::default());
    for number in 0..80 {
        let step = random_step(&mut rng, number);
        model.apply(&step);
        execute(&engine, &step).expect("write");
    }
    wait(&engine, engine.written());
    (engine, model)
}

#[test]
#[ignore = "slow"]
fn a_power_cut_leaves_the_whole_backup_or_none() {
    let _simulation = simulated();
    let io = SimIo::new();
    let (engine, model) = filled(&io, first_seed());
    let images: Arc<Mutex<Vec<SimIo>>> = Arc::default();
    let taken = Arc::clone(&images);
    io.on_call(Box::new(move |io, number| taken.lock().extend(io.crash_images(number, 12))));
    backup(&engine, Path::new("/backup")).expect("backup");
    io.on_call(Box::new(|_, _| {}));
    images.lock().extend(io.crash_images(1, 20));
    let (mut whole, mut none) = (0, 0);
    for image in std::mem::take(&mut *images.lock()) {
        assert_eq!(read(Path::new("/store"), quiet(Arc::new(image.snapshot()))), model);
        let names = image.file_names();
        let part = |name: &str| names.iter().any(|file| file.to_string_lossy().starts_with(name));
        let opened = Engine::open(at("/backup", quiet(Arc::new(image.clone()))));
        if part("/backup/STORE") && !part("/backup/STORE.new") {
            assert_eq!(Model::read(&opened.expect("a whole backup")), model);
            whole += 1;
        } else if part("/backup/segment") {
            assert!(opened.is_err());
            none += 1;
        }
    }
    assert!(whole > 0 && none > 20, "{whole}, {none}");
    engine.close().expect("close");
}

#[test]
#[ignore = "slow"]
fn a_backup_that_fails_leaves_nothing_and_the_store_as_it_was() {
    let _simulation = simulated();
    let io = SimIo::new();
    let (engine, model) = filled(&io, first_seed());
    engine.close().expect("close");
    let reopen = |image: &SimIo| Engine::open(quiet(Arc::new(image.clone()))).expect("open");
    let image = io.snapshot();
    let engine = reopen(&image);
    let begin = image.calls();
    backup(&engine, Path::new("/backup")).expect("backup");
    let calls = image.calls() - begin;
    engine.close().expect("close");
    assert!(calls > 20);
    let mut failed = 0;
    for call in 1..=calls {
        for fault in [Fault::Eio, Fault::Enospc] {
            let image = io.snapshot();
            let engine = reopen(&image);
            image.fail_at(image.calls() + call, fault);
            let outcome = backup(&engine, Path::new("/backup"));
            if image.faults_fired() == 0 {
                // Call numbers depend on the store's background work.
                drop(engine);
                continue;
            }
            match &outcome {
                Ok(_) => {
                    let copy = Arc::new(image.snapshot());
                    assert_eq!(read(Path::new("/backup"), quiet(copy)), model);
                }
                Err(error) => {
                    failed += 1;
                    let names = image.file_names();
                    let left: Vec<_> =
                        names.iter().filter(|file| file.starts_with("/backup")).collect();
                    assert!(left.is_empty(), "call {call}, {error}: {left:?}");
                    assert!(image.list(Path::new("/backup")).is_err(), "call {call}");
                    backup(&engine, Path::new("/backup")).expect("a second try");
                }
            }
            wait(&engine, put(&engine, b"later", b"v").expect("the store goes on"));
            assert_eq!(engine.failure(), None);
            engine.close().expect("close");
        }
    }
    assert!(failed > 20, "{failed} of {calls}");
}

/// On real files: segments are hard links, yet writes to either store do not change the other.
#[test]
#[ignore = "slow"]
fn a_backup_larger_than_memory_is_served_and_written_to_apart_from_its_store() {
    let temp = TempDir::new();
    let io: Arc<dyn Io> = Arc::new(PosixIo);
    let settings = |dir: &str| {
        let mut options = at(temp.path().join(dir), options(Arc::clone(&io)));
        options.max_memory = 6 << 20;
        options
    };
    let engine = Engine::open(settings("store")).expect("open");
    let key = |number: u64| format!("key{number}").into_bytes();
    for number in 0..6_000u64 {
        while put(&engine, &key(number), &value(number, 2_000)).is_err() {
            wait_for_space(&engine);
        }
    }
    let path = temp.path().join("backup");
    let summary = backup(&engine, &path).expect("backup");
    assert!(summary.linked_bytes > 8 << 20 && summary.copied_bytes < 1 << 20, "{summary:?}");
    let segment = |dir: &str| temp.path().join(dir).join(format!("segment-{:012x}", 1));
    let inode = |path: PathBuf| {
        use std::os::unix::fs::MetadataExt;
        std::fs::metadata(path).expect("metadata").ino()
    };
    assert_eq!(inode(segment("store")), inode(segment("backup")));

    let restored = Engine::open(settings("backup")).expect("a backup opens beside its store");
    for number in (0..6_000).step_by(97) {
        assert_eq!(get(&restored, &key(number)), Some(value(number, 2_000)));
    }
    for number in 0..200 {
        wait(&restored, put(&restored, &key(number), b"restored").expect("write"));
        wait(&engine, put(&engine, &key(number), b"original").expect("write"));
    }
    restored.close().expect("close");
    engine.close().expect("close");
    for (dir, expected) in [("store", b"original"), ("backup", b"restored")] {
        let mut tool = Settings::new(Arc::clone(&io));
        let report = check(&temp.path().join(dir), &mut tool).expect("checked");
        assert_eq!(report.corruptions, [], "{dir}");
        let engine = Engine::open(settings(dir)).expect("open");
        let content = dump(&engine, 0);
        assert_eq!(content.len(), 6_000);
        assert!((0..200).all(|number| content[&key(number)] == expected));
        assert_eq!(content[&key(5_000)], value(5_000, 2_000));
        engine.close().expect("close");
    }
    assert!(io.open(&path.join("LOCK"), OpenMode::Read).is_ok());
}

#[test]
fn companion_files_are_copied_by_backup_and_salvage() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(options(Arc::new(io.clone()))).expect("open");
    wait(&engine, put(&engine, b"key", b"value").expect("write"));
    io.create_dir(Path::new("/etc")).expect("made");
    let text = |path: &str| {
        let file = io.open(Path::new(path), OpenMode::Read).ok()?;
        let mut text = vec![0; file.len().expect("a length") as usize];
        file.read_exact_at(&mut text, 0).expect("read");
        Some(text)
    };
    let users = io.open(Path::new("/etc/users"), OpenMode::Create).expect("made");
    users.write_durable(b"somebody", 0).expect("written");
    let (sender, receiver) = channel();
    let companions = vec![("/etc/users".into(), "users"), ("/etc/none".into(), "none")];
    let done = Box::new(move |outcome| sender.send(outcome).expect("received"));
    engine.backup(Path::new("/copy"), companions, done);
    receiver.receive("the backup").expect("a backup");
    assert_eq!(text("/copy/users").as_deref(), Some(&b"somebody"[..]));
    assert_eq!(text("/copy/none"), None);
    engine.close().expect("close");

    let mut settings = Settings::new(Arc::new(io.clone()));
    let report = check(Path::new("/copy"), &mut settings).expect("checked");
    assert!(report.is_intact() && report.notes.is_empty());
    assert_eq!(report.others, [PathBuf::from("/copy/users")]);
    settings.companions = &["users", "none"];
    salvage(Path::new("/copy"), Path::new("/saved"), &mut settings).expect("salvaged");
    assert_eq!(text("/saved/users").as_deref(), Some(&b"somebody"[..]));
}

#[test]
fn a_backup_opens_although_a_power_cut_has_undone_a_linked_hint() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(quiet(Arc::new(io.clone()))).expect("open");
    for key in [b"a", b"b"] {
        assert!(wait(&engine, put(&engine, key, &[1; 50_000]).expect("put")));
    }
    let sealed = io.open(Path::new("/store/segment-000000000000"), OpenMode::Write).expect("open");
    sealed.write_all_at(b"the beginning of a hint", 64 << 10).expect("write");
    backup(&engine, Path::new("/backup")).expect("a backup");
    let image = io.crash_images(0, 1).remove(0);
    let restored = Engine::open(at("/backup", quiet(Arc::new(image)))).expect("it opens");
    assert_eq!(get(&restored, b"a"), Some(vec![1; 50_000]));
}

#[test]
fn a_backup_and_a_snapshot_do_without_a_checkpoint_that_is_missing() {
    let _simulation = simulated();
    let io = SimIo::new();
    let options = quiet(Arc::new(io.clone()));
    let engine = Engine::open(options.clone()).expect("open");
    put(&engine, b"key", b"value").expect("put");
    crate::common::watch::checkpoint(&engine).expect("checkpoint");
    io.remove(Path::new("/store/checkpoint-000000000001")).expect("removed");
    engine.snapshot().expect("a snapshot");
    backup(&engine, Path::new("/backup")).expect("a backup");
    let restored = Engine::open(at("/backup", options)).expect("it opens");
    assert_eq!(get(&restored, b"key"), Some(b"value".to_vec()));
}
