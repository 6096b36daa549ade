//! Multi-record values with a corrupt record are reported and never served. Also tests how the
//! tools handle such values.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::channel;

use ferric_engine::io::Io;
use ferric_engine::io::sim::SimIo;
use ferric_engine::tools::{ChangedKey, CheckReport, KeyLoss, Settings, check, salvage, stat};
use ferric_engine::{Engine, ManualClock, Options, ReadError};
use ferric_test_support::{Receive, eventually, wait_until};

use crate::common::chains::{
    Change, Lists as Model, Step, close_keeping_deltas, execute, get, name,
};
use crate::common::disk::{RecordLocation, bytes, overwrite, records};
use crate::common::list::Lists;
use crate::common::{NOW, quiet, simulated, wait};

const PUT: u8 = 1;
const DELTA: u8 = 3;
const BASE: u8 = 4;
const BASE_PART: u8 = 7;

fn options(io: &SimIo) -> Options {
    Options { codec: Arc::new(Lists), ..quiet(Arc::new(io.clone())) }
}

fn open(io: &SimIo) -> Arc<Engine> {
    Engine::open(options(io)).expect("open")
}

fn merge(engine: &Engine) -> Result<(), String> {
    let (sender, receiver) = channel();
    engine.compact_now(Box::new(move |outcome| drop(sender.send(outcome))));
    receiver.receive("the compaction")
}

fn settings(io: &SimIo) -> Settings<'static> {
    let mut settings = Settings::new(Arc::new(io.clone()));
    settings.clock = Arc::new(ManualClock::new(NOW));
    settings
}

fn check_it(io: &SimIo) -> CheckReport {
    check(Path::new("/store"), &mut settings(io)).expect("a store that can be checked")
}

fn apply(engine: &Engine, model: &mut Model, step: Step) {
    execute(engine, &step).expect("write");
    model.apply(&step);
}

fn patch(engine: &Engine, model: &mut Model, key: u64, place: usize, len: usize) {
    let string = vec![place as u8; len];
    let changes = vec![Change { key, place, string }];
    apply(engine, model, Step::Write { changes, deletes: Vec::new() });
}

fn put(engine: &Engine, model: &mut Model, key: u64, count: usize, len: usize) {
    let list = vec![vec![key as u8; len]; count];
    apply(engine, model, Step::Put { key, list, expiry_ms: 0 });
}

/// A closed store: list 0 is an image and deltas, list 1 has an image in parts and deltas that may
/// be carried, list 2 is packed, and list 3 was deleted.
fn sample() -> (SimIo, Model) {
    let (io, mut model) = (SimIo::new(), Model::default());
    let engine = open(&io);
    put(&engine, &mut model, 3, 20, 100);
    patch(&engine, &mut model, 3, 1, 10);
    apply(&engine, &mut model, Step::Write { changes: Vec::new(), deletes: vec![3] });
    put(&engine, &mut model, 0, 20, 300);
    put(&engine, &mut model, 1, 40, 9_000);
    put(&engine, &mut model, 2, 2, 10);
    for place in 0..30 {
        patch(&engine, &mut model, 0, place, 50);
        patch(&engine, &mut model, 1, place, 9_000);
        patch(&engine, &mut model, 1, place, 13_001);
    }
    wait_until!(engine.stats().base_rewrites != 0, engine.stats());
    for place in 0..3 {
        patch(&engine, &mut model, 1, place, 100);
    }
    // With later segments and a checkpoint, opening the store does not read the lists' segments.
    for n in 0..4u8 {
        crate::common::put(&engine, &[b'f', n], &[n; 60_000]).expect("put");
    }
    let io = close_keeping_deltas(&engine, &io);
    open(&io).close().expect("close");
    (io, model)
}

/// A list's newest record of this kind.
fn of_kind(io: &SimIo, key: u64, kind: u8) -> RecordLocation {
    let is_it = |record: &RecordLocation| record.key == name(key) && record.kind == kind;
    records(io).into_iter().rfind(is_it).unwrap_or_else(|| panic!("no record of kind {kind}"))
}

/// Expects an error for the corrupt list, and the right value for all others.
fn expect_damaged(engine: &Engine, model: &Model, damaged: u64, when: &str) {
    assert_eq!(get(engine, damaged).err(), Some(ReadError::Damaged), "{when}");
    for other in (0..4).filter(|other| *other != damaged) {
        assert!(get(engine, other).as_ref() == Ok(&model.0.get(&other).cloned()), "{when}");
    }
}

#[test]
#[ignore = "slow"]
fn a_flipped_bit_in_any_record_of_a_value_is_reported_and_never_served() {
    let _simulation = simulated();
    let (io, model) = sample();
    let places = [(0, PUT), (0, DELTA), (1, BASE), (1, BASE_PART), (1, DELTA)];
    for (key, kind) in places {
        let record = of_kind(&io, key, kind);
        for at in [0, 5, 17, 32, 33 + record.key.len(), record.len - 1] {
            let copy = io.snapshot();
            let byte = bytes(&copy, &record.file)[record.offset + at] ^ 4;
            overwrite(&copy, &record.file, record.offset + at, &[byte]);
            let report = check_it(&copy);
            let found = |range: std::ops::Range<usize>| {
                let within = |at: u64| range.contains(&(at as usize));
                report.corruptions.iter().any(|it| it.file == record.file && within(it.offset))
            };
            assert!(
                found(record.offset - 4096..record.offset + record.len),
                "{:?}",
                report.corruptions
            );
            let engine = open(&copy);
            let when = format!("list {key}, kind {kind}, byte {at}");
            expect_damaged(&engine, &model, key, &when);
            let merged = merge(&engine);
            expect_damaged(&engine, &model, key, &when);
            engine.close().expect("close");
            let engine = open(&copy);
            expect_damaged(&engine, &model, key, &format!("{when}, merged {merged:?}"));
            engine.close().expect("close");
        }
    }
}

#[test]
fn a_damaged_value_can_be_deleted_and_written_again() {
    let _simulation = simulated();
    let (io, mut model) = sample();
    let record = of_kind(&io, 1, BASE_PART);
    overwrite(&io, &record.file, record.offset + 100, &[1, 2, 3]);
    let engine = open(&io);
    expect_damaged(&engine, &model, 1, "before");
    put(&engine, &mut model, 1, 3, 500);
    assert!(Model::read(&engine).as_ref() == Ok(&model));
    engine.close().expect("close");
    assert!(Model::read(&open(&io)) == Ok(model));
}

/// Whichever record was corrupt, the whole chain is followed again.
#[test]
fn a_value_recovers_when_its_records_become_readable() {
    let _simulation = simulated();
    let (io, model) = sample();
    for (key, kind) in [(0, PUT), (0, DELTA), (1, BASE), (1, BASE_PART), (1, DELTA)] {
        let (copy, clock) = (io.snapshot(), Arc::new(ManualClock::new(NOW)));
        let record = of_kind(&copy, key, kind);
        let flip = || copy.corrupt(&record.file, (record.offset + record.len - 1) as u64, 4);
        flip().expect("the file is there");
        let settings =
            || Options { clock: Arc::clone(&clock) as _, maintenance: true, ..options(&copy) };
        let engine = Engine::open(settings()).expect("open");
        expect_damaged(&engine, &model, key, "damaged");
        let until = |is_reached: &dyn Fn() -> bool| {
            wait_until!(is_reached(), (key, kind, engine.damaged(9)));
        };
        until(&|| matches!(&engine.damaged(9)[..], [it] if it.key == Some(name(key))));
        flip().expect("the file is there");
        let seconds = std::cell::Cell::new(0);
        until(&|| {
            seconds.set(seconds.get() + 1);
            clock.set(NOW + seconds.get() * 1_000);
            engine.stats().damaged_keys == 0
        });
        assert!(Model::read(&engine).as_ref() == Ok(&model), "list {key}, kind {kind}");
        merge(&engine).expect("merge");
        engine.close().expect("close");
        assert!(Model::read(&open(&copy)).as_ref() == Ok(&model), "list {key}, kind {kind}");
    }
}

/// While a record that links to the rest of a value is unreadable, the rest is kept.
#[test]
fn compaction_waits_for_records_that_may_become_readable() {
    let _simulation = simulated();
    let (io, mut model) = sample();
    model.0.remove(&3);
    for (key, kind) in [(0, DELTA), (1, DELTA), (1, BASE)] {
        let (copy, clock) = (io.snapshot(), Arc::new(ManualClock::new(NOW)));
        let record = of_kind(&copy, key, kind);
        let flip = || copy.corrupt(&record.file, (record.offset + record.len - 1) as u64, 4);
        flip().expect("the file is there");
        let settings =
            Options { clock: Arc::clone(&clock) as _, maintenance: true, ..options(&copy) };
        let engine = Engine::open(settings).expect("open");
        expect_damaged(&engine, &model, key, "damaged");
        for n in 0..40 {
            crate::common::put(&engine, b"garbage", &[n; 60_000]).expect("put");
        }
        // The maintenance thread looks for segments to compact before each checkpoint.
        for _ in 0..8 {
            let (sender, receiver) = channel();
            engine.checkpoint(Box::new(move |outcome| drop(sender.send(outcome))));
            receiver.receive("the checkpoint").expect("a checkpoint");
        }
        flip().expect("the file is there");
        let mut seconds = 0;
        eventually(&format!("list {key}, kind {kind} is readable again"), || {
            seconds += 1;
            clock.set(NOW + seconds * 1_000);
            engine.stats().damaged_keys == 0
        });
        for list in 0..3 {
            assert!(
                get(&engine, list).as_ref() == Ok(&model.0.get(&list).cloned()),
                "{key} {kind}"
            );
        }
        engine.close().expect("close");
    }
}

#[test]
fn tools_handle_multi_record_values() {
    let _simulation = simulated();
    let (io, model) = sample();
    let report = check_it(&io);
    assert_eq!((report.corruptions, report.live_keys), (Vec::new(), Some(3 + 4)));
    let described = stat(Path::new("/store"), &mut settings(&io)).expect("a store");
    let count = |kind: u8| records(&io).iter().filter(|it| it.kind == kind).count() as u64;
    let counted = (described.deltas, described.bases, described.base_parts);
    assert_eq!(counted, (count(DELTA), count(BASE), count(BASE_PART)));
    assert!(described.deltas > 60 && described.bases > 0 && described.base_parts > 1);
    let salvaged =
        salvage(Path::new("/store"), Path::new("/out"), &mut settings(&io)).expect("out");
    assert_eq!((salvaged.keys[0], salvaged.unreadable), (3 + 4, 0));
    let options = Options { dir: PathBuf::from("/out"), spaces: 16, ..options(&io) };
    for shards in [1, 3] {
        let engine = Engine::open(Options { shards, ..options.clone() }).expect("a store");
        assert!(Model::read(&engine).as_ref() == Ok(&model));
        merge(&engine).expect("merge");
        assert!(Model::read(&engine).as_ref() == Ok(&model));
        engine.close().expect("close");
    }
}

#[test]
fn salvage_keeps_a_value_as_it_was_before_the_corrupt_change() {
    let _simulation = simulated();
    let (io, mut model) = sample();
    // Not the newest delta: without that one, the previous value would be a complete chain.
    let deltas = records(&io).into_iter().filter(|it| it.kind == DELTA && it.key == name(0));
    let deltas: Vec<RecordLocation> = deltas.collect();
    let record = &deltas[deltas.len() - 5];
    overwrite(&io, &record.file, record.offset + 40, &[0xff; 4]);
    let report = check_it(&io);
    assert!(
        report.corruptions.iter().any(|damage| damage.what.contains("part of a value is lost"))
    );
    let salvaged =
        salvage(Path::new("/store"), Path::new("/out"), &mut settings(&io)).expect("out");
    assert_eq!((salvaged.keys[0], salvaged.unreadable), (3 + 4, 0));
    let changed = ChangedKey { space: Some(0), key: name(0), loss: KeyLoss::Reverted };
    assert_eq!(salvaged.changed, [changed]);
    model.apply(&Step::Put { key: 0, list: vec![vec![0; 300]; 20], expiry_ms: 0 });
    for place in 0..25 {
        let changes = vec![Change { key: 0, place, string: vec![place as u8; 50] }];
        model.apply(&Step::Write { changes, deletes: Vec::new() });
    }
    let options = Options { dir: PathBuf::from("/out"), spaces: 16, shards: 1, ..options(&io) };
    let engine = Engine::open(options).expect("a store");
    assert!(Model::read(&engine) == Ok(model));
    engine.close().expect("close");
}

#[test]
fn a_backup_has_values_of_several_records() {
    let _simulation = simulated();
    let (io, mut model) = sample();
    let engine = open(&io);
    merge(&engine).expect("merge");
    patch(&engine, &mut model, 1, 7, 70);
    let (sender, receiver) = channel();
    engine.backup(
        Path::new("/copy"),
        Vec::new(),
        Box::new(move |outcome| drop(sender.send(outcome))),
    );
    receiver.receive("the backup").expect("a backup");
    patch(&engine, &mut model.clone(), 1, 8, 70);
    engine.close().expect("close");
    let options = Options { dir: PathBuf::from("/copy"), ..options(&io) };
    let engine = Engine::open(options).expect("a backup opens");
    assert!(Model::read(&engine) == Ok(model));
    engine.close().expect("close");
}

#[test]
fn multi_record_values_are_reindexed_with_little_memory() {
    let _simulation = simulated();
    let (io, mut model) = (SimIo::new(), Model::default());
    let engine = open(&io);
    for round in 0..40 {
        for key in 0..6 {
            match (round + key) % 10 {
                0 => put(&engine, &mut model, key, 20, 100 + round as usize),
                _ if model.0.contains_key(&key) => {
                    patch(&engine, &mut model, key, round as usize % 20, 90)
                }
                _ => {}
            }
        }
    }
    let filler: BTreeSet<Vec<u8>> = (0..3_000u64).map(|n| format!("key{n}").into_bytes()).collect();
    for key in &filler {
        crate::common::put(&engine, key, b"value").expect("put");
    }
    merge(&engine).expect("merge");
    patch(&engine, &mut model, 5, 3, 33);
    engine.close().expect("close");
    for path in io.file_names() {
        if path.to_string_lossy().contains("checkpoint") {
            io.remove(&path).expect("remove");
        }
    }
    let engine = Engine::open(Options { rebuild_memory: 0, ..options(&io) }).expect("open");
    assert_eq!(engine.stats().recovery, "rebuild");
    assert!(Model::read(&engine) == Ok(model));
    assert!(filler.iter().all(|key| crate::common::get(&engine, key).as_deref() == Some(b"value")));
    engine.close().expect("close");
}

#[test]
fn an_expired_value_does_not_return_after_its_base_is_compacted() {
    let _simulation = simulated();
    let (io, mut model) = (SimIo::new(), Model::default());
    let clock = Arc::new(ManualClock::new(NOW));
    let options = || Options { clock: Arc::clone(&clock) as _, ..options(&io) };
    let engine = Engine::open(options()).expect("open");
    put(&engine, &mut model, 0, 20, 300);
    patch(&engine, &mut model, 0, 3, 30);
    // The base and the delta are in sealed segments; the record that sets the expiry is not.
    put(&engine, &mut model, 1, 40, 4_000);
    put(&engine, &mut model, 1, 40, 4_001);
    apply(&engine, &mut model, Step::Expire { key: 0, expiry_ms: NOW + 1_000 });
    assert!(wait(&engine, engine.written()));
    clock.set(NOW + 2_000);
    merge(&engine).expect("merge");
    engine.close().expect("close");
    assert_ne!(records(&io)[0].key, name(0), "the base has been merged");
    assert_eq!(of_kind(&io, 0, DELTA).key, name(0), "the expiry has not");
    model.0.remove(&0);
    // The value stays gone with or without a checkpoint, and its remains are not corruption.
    for shards in [3, 2] {
        let engine = Engine::open(Options { shards, ..options() }).expect("open");
        assert!(Model::read_at(&engine, NOW + 2_000).as_ref() == Ok(&model));
        merge(&engine).expect("merge");
        assert_eq!((engine.stats().damaged, engine.stats().keys), (0, 1));
        engine.close().expect("close");
    }
    assert_eq!(check_it(&io).corruptions, []);
}
