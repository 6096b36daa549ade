//! Values that are renamed or copied without being rewritten.

use std::path::Path;
use std::sync::Arc;

use ferric_engine::io::Io;
use ferric_engine::io::sim::SimIo;
use ferric_engine::tools::{Settings, check, salvage};
use ferric_engine::{Engine, Options, Source};

use crate::common::chains::{Change, Lists as Model, Step, execute, name};
use crate::common::watch::{checkpoint, merge, open, with_lists};
use crate::common::{quiet, simulated, wait};

const BIG: u64 = 0;
const OTHER: u64 = 1;
const THIRD: u64 = 2;

fn list(seed: u8) -> Vec<Vec<u8>> {
    (0..40u8).map(|n| vec![n ^ seed; 9_000]).collect()
}

/// A store with its model.
struct Store {
    io: SimIo,
    engine: Arc<Engine>,
    model: Model,
}

impl Store {
    fn new() -> Store {
        let io = SimIo::new();
        let mut store = Store { engine: open(&io, 2).expect("open"), io, model: Model::default() };
        store.run(&Step::Put { key: BIG, list: list(1), expiry_ms: 0 });
        store.change(BIG, 3);
        store
    }

    fn run(&mut self, step: &Step) {
        let lsn = execute(&self.engine, step).expect("written");
        assert!(wait(&self.engine, lsn));
        self.model.apply(step);
        assert!(Model::read(&self.engine).as_ref() == Ok(&self.model), "after {step:?}");
    }

    fn change(&mut self, key: u64, place: usize) {
        let changes = vec![Change { key, place, string: vec![place as u8; 50] }];
        self.run(&Step::Write { changes, deletes: Vec::new() });
    }

    fn give(&mut self, from: u64, to: u64, source: Source) {
        let before = self.engine.stats().record_bytes;
        self.run(&Step::Give { from, to, source });
        let written = self.engine.stats().record_bytes - before;
        assert!(written < 2_000, "{written} bytes for a value of 360,000");
    }

    fn delete(&mut self, key: u64) {
        self.run(&Step::Write { changes: Vec::new(), deletes: vec![key] });
    }

    /// Checks that the store is unchanged after reopening, with and without its checkpoints, and
    /// that `check` finds nothing wrong.
    fn reopen(&mut self) {
        self.engine.close().expect("close");
        let copy = self.io.snapshot();
        for path in copy.file_names() {
            if path.to_string_lossy().contains("/checkpoint-") {
                copy.corrupt(&path, 40, 0xff).expect("corrupt");
            }
        }
        let rebuilt = open(&copy, 3).expect("open");
        assert!(Model::read(&rebuilt).as_ref() == Ok(&self.model), "rebuilt");
        rebuilt.close().expect("close");
        let mut settings = Settings::new(Arc::new(self.io.clone()) as Arc<dyn Io>);
        let report = check(Path::new("/store"), &mut settings).expect("checked");
        assert!(report.corruptions.is_empty(), "{:?}", report.corruptions);
        self.engine = open(&self.io, 2).expect("open");
        assert!(Model::read(&self.engine).as_ref() == Ok(&self.model), "by a checkpoint");
    }
}

#[test]
fn a_value_moves_from_key_to_key_and_back() {
    let _simulation = simulated();
    let mut store = Store::new();
    for round in 0..3 {
        store.give(BIG, OTHER, Source::Deleted);
        store.change(OTHER, 4 + round);
        store.give(OTHER, THIRD, Source::Deleted);
        store.reopen();
        store.give(THIRD, BIG, Source::Deleted);
        store.change(BIG, 10 + round);
        store.reopen();
    }
    merge(&store.engine).expect("merge");
    store.reopen();
}

#[test]
fn a_copy_and_its_original_change_independently() {
    let _simulation = simulated();
    let mut store = Store::new();
    store.give(BIG, OTHER, Source::Kept);
    // The newest record of the original is part of both: it must not get the next change.
    store.change(BIG, 5);
    store.change(OTHER, 6);
    store.reopen();
    store.delete(BIG);
    store.reopen();
    merge(&store.engine).expect("merge");
    store.run(&Step::Put { key: BIG, list: vec![b"new".to_vec()], expiry_ms: 0 });
    store.reopen();
}

/// The first key's records must stay as long as another key uses them, and must not reappear under
/// the first key.
#[test]
fn compaction_rewrites_a_shared_value_before_dropping_its_records() {
    let _simulation = simulated();
    let mut store = Store::new();
    checkpoint(&store.engine).expect("checkpoint");
    store.give(BIG, OTHER, Source::Deleted);
    let disk = |store: &Store| store.engine.stats().disk_bytes;
    for seed in 2..6 {
        store.run(&Step::Put { key: THIRD, list: list(seed), expiry_ms: 0 });
        merge(&store.engine).expect("merge");
        store.reopen();
    }
    store.delete(THIRD);
    store.delete(OTHER);
    merge(&store.engine).expect("merge");
    store.reopen();
    assert!(disk(&store) < 1_500_000, "{} bytes for nothing", disk(&store));
}

#[test]
fn a_salvaged_store_has_the_value() {
    let _simulation = simulated();
    let mut store = Store::new();
    store.give(BIG, OTHER, Source::Deleted);
    store.change(OTHER, 7);
    store.engine.close().expect("close");
    let mut settings = Settings::new(Arc::new(store.io.clone()) as Arc<dyn Io>);
    let report = salvage(Path::new("/store"), Path::new("/out"), &mut settings).expect("salvage");
    assert_eq!(report.unreadable, 0);
    let options = with_lists(quiet(Arc::new(store.io.clone())));
    let engine = Engine::open(Options { dir: "/out".into(), spaces: 30, ..options }).expect("open");
    assert!(Model::read(&engine) == Ok(store.model));
    engine.close().expect("close");
}

#[test]
fn short_values_are_written_again() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io, 1).expect("open");
    let key = name(BIG);
    let put = Step::Put { key: BIG, list: vec![vec![1; 2_000]; 10], expiry_ms: 0 };
    execute(&engine, &put).expect("written");
    let outcome = crate::common::run(&engine, crate::common::NOW, |access| {
        let [from, to] = [&key[..], b"to"].map(|bytes| access.key(0, 0, bytes));
        let mut locked = access.lock_all([&from, &to]);
        let meta = locked.value_info(&from)?.expect("there").meta;
        locked.share(&from, &to, meta, Source::Deleted)
    });
    assert!(!outcome.expect("no error").0);
    engine.close().expect("close");
}
