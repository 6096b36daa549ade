//! A command that waits for a new base ends, also if that base cannot be written. So does
//! compaction.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use ferric_runtime::sim::{self, Simulation};

use super::*;
use crate::format::record::frame::{self, BLOCK};
use crate::format::record::total_len;
use crate::keyspace::working_set::{Form, Item, Wanted};
use crate::log::{Grant, SegmentState, TIERS};
use crate::maintenance::compaction::{Compactor, Effort, Goal, Planned};
use crate::store::disk_budget::CopyLimits;

const NAME: &[u8] = b"key";
const IMAGE_BYTES: usize = 100_000;

/// A store whose log is replayed elsewhere, so that no delta may refer to its compacted value.
fn with_compacted_value() -> Store {
    let mut store = Store::new(1, u64::MAX);
    store.engine.close().expect("close");
    let options = Store::options(&store.disk, &store.clock, u64::MAX);
    store.engine = Engine::open(Options { replayable: true, ..options }).expect("an intact store");
    let image = List::of(&[vec![1; IMAGE_BYTES]]).image();
    put(&store, NAME, KIND, &image);
    put(&store, b"garbage", 0, &[0; 20_000]);
    put(&store, b"garbage", 0, &[0; 70_000]);
    compact(&store);
    assert!(store.engine.stats().merged_segments > 0);
    store.get(0, NAME).expect("the value");
    store
}

fn compact(store: &Store) {
    let (sender, receiver) = channel();
    store.engine.compact_now(Box::new(move |outcome| sender.send(outcome).expect("heard")));
    receiver.receive("the compaction").expect("compacted");
}

fn put(store: &Store, name: &[u8], kind: u8, value: &[u8]) {
    store.run(|access| {
        let key = store.key(access, 0, name);
        Ok(access.lock(&key).put(&key, Meta { kind, ..Meta::default() }, value)?)
    });
    sim::run_until_idle();
}

/// Logs a change with a new expiry. Panics if that needs a thousand attempts.
fn write(store: &Store, delta: &[u8]) -> Result<(), WriteError> {
    store.run(|access| {
        let key = store.key(access, 0, NAME);
        let meta = Meta { kind: KIND, expiry_ms: 2 * NOW, ..Meta::default() };
        match access.lock(&key).write(&[Op::Patch { key, meta, delta }]) {
            Err(error @ (WriteError::Cold | WriteError::Busy)) => Err(error.into()),
            outcome => Ok(outcome),
        }
    })
}

fn grant(store: &Store, bytes: u64) {
    store.core().log.admission.grant(&grant_of(store, bytes));
}

fn grant_of(store: &Store, bytes: u64) -> Grant {
    let position = store.core().log.position();
    Grant {
        position,
        ends: [position + bytes; TIERS],
        tight: true,
        paced: false,
        is_offloading: false,
        headroom: None,
        nearly_full: false,
        obtainable: bytes,
        now_ms: 0,
    }
}

#[test]
fn a_new_expiry_that_needs_a_new_base_waits_for_the_cloud_tier() {
    let _simulation = Simulation::start(1);
    let store = with_compacted_value();
    let expire = |headroom| {
        let grant = Grant { headroom: Some(headroom), ..grant_of(&store, 1 << 30) };
        store.core().log.admission.grant(&grant);
        let mut access = store.engine.enter(store.now);
        access.set_adds_data(false);
        let key = store.key(&access, 0, NAME);
        let meta = Meta { kind: KIND, expiry_ms: 2 * NOW, ..Meta::default() };
        access.lock(&key).write(&[Op::Patch { key, meta, delta: &[] }])
    };
    assert_eq!(expire(0), Err(WriteError::Busy));
    assert_eq!(expire(1 << 20), Err(WriteError::Cold), "it asks for the base");
    assert_eq!(write(&store, &[]), Ok(()));
    assert_eq!(expire(0), Ok(()), "it needs no other base");
}

#[test]
fn a_write_waits_for_the_cloud_tier_before_its_new_base_and_not_after_it() {
    let _simulation = Simulation::start(1);
    let store = with_compacted_value();
    let write = |headroom| {
        let grant = Grant { headroom: Some(headroom), ..grant_of(&store, 1 << 30) };
        store.core().log.admission.grant(&grant);
        let mut access = store.engine.enter(store.now);
        access.set_adds_data(true);
        let key = store.key(&access, 0, NAME);
        let meta = Meta { kind: KIND, ..Meta::default() };
        let outcome =
            access.lock(&key).write(&[Op::Patch { key, meta, delta: &delta(1, &[1; 5000]) }]);
        access.fetch_missing_in_background();
        drop(access);
        sim::run_until_idle();
        outcome
    };
    let rewrites = store.engine.stats().base_rewrites;
    assert_eq!(write(0), Err(WriteError::Busy));
    assert_eq!(store.engine.stats().base_rewrites, rewrites);
    assert_eq!(write(1 << 20), Err(WriteError::Cold), "it asks for the base");
    assert_eq!(write(0), Ok(()));
    assert_eq!(write(0), Err(WriteError::Busy), "the next write waits again");
}

#[test]
fn a_write_is_refused_while_its_new_base_does_not_fit_behind_the_open_segment() {
    let _simulation = Simulation::start(1);
    let store = with_compacted_value();
    // Leaves most of the open segment unused, which is too little for the base.
    put(&store, b"filler", 0, &[0; 70_000]);
    grant(&store, store.core().image_space(IMAGE_BYTES as u64));
    assert_eq!(write(&store, &delta(0, b"")), Err(WriteError::Full));
    assert!(store.core().log.refuses_images(), "the base was expected to fit");
    grant(&store, 1 << 20);
    assert_eq!(write(&store, &delta(0, b"")), Ok(()));
}

#[test]
fn a_new_expiry_is_refused_if_the_value_is_too_damaged_for_a_new_base() {
    let _simulation = Simulation::start(1);
    let store = with_compacted_value();
    for shard in store.core().keyspace.shards() {
        let chains = &mut shard.write().spaces[0].chains;
        if let Some(chain) = chains.get_mut(0) {
            chain.damaged = true;
            chains.set_object(0, None);
        }
    }
    assert_eq!(write(&store, &[]), Err(WriteError::Damaged));
}

fn with_compacted_values() -> (Store, Vec<[u8; 1]>) {
    let store = with_compacted_value();
    let names: Vec<[u8; 1]> = (b'a'..b'u').map(|letter| [letter]).collect();
    for name in &names {
        put(&store, name, KIND, &List::of(&[vec![1; IMAGE_BYTES]]).image());
        put(&store, b"garbage", 0, &[0; 20_000]);
        put(&store, b"garbage", 0, &[0; 70_000]);
    }
    compact(&store);
    names.iter().for_each(|name| _ = store.get(0, name).expect("the value"));
    (store, names)
}

fn expire_in_transaction(store: &Store, names: &[[u8; 1]]) {
    store.run(|access| {
        access.set_blocking(true);
        access.set_adds_data(false);
        access.begin(None).expect("not contended");
        access.let_transaction_wait();
        for name in names {
            let key = store.key(access, 0, name);
            let meta = Meta { kind: KIND, expiry_ms: 2 * NOW, ..Meta::default() };
            access.lock(&key).write(&[Op::Patch { key, meta, delta: &[] }])?;
        }
        Ok(access.commit()?)
    });
}

#[test]
fn a_commit_that_needs_many_new_bases_waits_once_for_all() {
    let _simulation = Simulation::start(1);
    let (store, names) = with_compacted_values();
    let rewrites = store.engine.stats().base_rewrites;
    expire_in_transaction(&store, &names);
    assert!(store.engine.stats().base_rewrites >= rewrites + names.len() as u64 / 2);
    assert_eq!(sim::probe::take_marks().get("a commit waits for the disk"), Some(&1));
}

#[test]
fn a_command_that_needs_many_new_bases_runs_again_once_for_all() {
    let _simulation = Simulation::start(1);
    let (store, names) = with_compacted_values();
    let (rewrites, mut runs) = (store.engine.stats().base_rewrites, 0);
    store.run(|access| {
        runs += 1;
        access.set_adds_data(true);
        let keys: Vec<_> = names.iter().map(|name| store.key(access, 0, name)).collect();
        let meta = Meta { kind: KIND, expiry_ms: 2 * NOW, ..Meta::default() };
        let ops: Vec<_> = keys.iter().map(|&key| Op::Patch { key, meta, delta: &[] }).collect();
        Ok(access.acquire_all(&keys).expect("not contended").write(&ops)?)
    });
    assert!(store.engine.stats().base_rewrites >= rewrites + names.len() as u64 / 2);
    assert_eq!(runs, 2);
    assert_eq!(store.core().collections.objects().rewriting_from(), u64::MAX);
}

#[test]
fn compaction_leaves_the_new_bases_of_a_waiting_commit_alone() {
    let _simulation = Simulation::start(1);
    let (store, names) = with_compacted_values();
    let (core, has_ended) = (Arc::clone(store.engine.core()), Arc::new(AtomicBool::new(false)));
    let (began, ended) = (core.log.submitted(), Arc::clone(&has_ended));
    let observe = move || {
        let mut latest = 0;
        while !ended.load(Ordering::Relaxed) {
            let from = core.collections.objects().rewriting_from();
            latest = latest.max(if from == u64::MAX { 0 } else { from });
            ferric_runtime::thread::yield_now();
        }
        latest
    };
    let observer = ferric_runtime::thread::spawn(observe);
    expire_in_transaction(&store, &names);
    has_ended.store(true, Ordering::Relaxed);
    assert_eq!(observer.join().expect("no panic"), began);
    assert_eq!(store.core().collections.objects().rewriting_from(), u64::MAX);
}

#[test]
fn new_bases_do_not_make_each_other_due_again() {
    let _simulation = Simulation::start(1);
    let store = Store::new(1, u64::MAX);
    // Such an image fills its segment, so the record that lists its parts is alone in the next.
    let overhead = BLOCK + frame::HEADER + total_len(3, 32);
    let image = List::of(&[vec![1; ((2 << SHIFT) - overhead) as usize]]).image();
    for name in [b"one", b"two"] {
        put(&store, name, KIND, &image);
        store.get(0, name).expect("the value");
        store.run(|access| {
            let key = store.key(access, 0, name);
            let (meta, delta) = (Meta { kind: KIND, ..Meta::default() }, &*delta(1, b"x"));
            Ok(access.lock(&key).write(&[Op::Patch { key, meta, delta }])?)
        });
    }
    put(&store, b"end", 0, &image);
    compact(&store);
    let segments = &store.core().log.segments;
    let is_nearly_empty = |state: &SegmentState| {
        state.summary.is_some_and(|it| it.end - segments.start(state.number) == 2 * BLOCK)
    };
    assert!(segments.states().iter().any(is_nearly_empty));

    let options = Store::options(&store.disk, &store.clock, u64::MAX);
    let (core, files) = (Arc::clone(store.engine.core()), Arc::clone(store.engine.files()));
    let (copy, costly) = (CopyLimits::NONE, &BTreeSet::new());
    let goal = Goal { effort: Effort::Normal, copy, only: None, costly };
    let planned = Compactor::new(core, files, Arc::default(), &options).plan(&goal);
    assert!(matches!(planned, Planned::Nothing));
}

/// A transaction that sets the expiry of many cold keys holds all their names, and is charged for
/// no more. The values that their new bases load must not pile up.
#[test]
fn holding_the_name_of_a_key_does_not_keep_its_value_in_memory() {
    let _simulation = Simulation::start(1);
    for (form, is_kept) in [(Form::Name, false), (Form::Object(0), true)] {
        let store = with_compacted_value();
        let (core, mut held) = (store.core(), crate::WorkingSet::default());
        let space = core.keyspace.shards()[usize::from(route(NAME, 2))].read().spaces[0].id;
        let item = Item { key: (space, core.hash(NAME)), address: 0, form };
        let wanted = [Wanted { item, bytes: 0, is_ahead: false }];
        held.holder(core.residency.working_sets()).add_at_once(&wanted, Box::new(|| {}))();

        // An object that was just used is spared.
        store.clock.set(NOW + 10_000);
        core.time.now_ms();
        core.collections.objects().set_limit(0);
        core.trim_objects(0);
        let used = core.collections.objects().heap.used();
        assert_eq!(used >= IMAGE_BYTES as u64, is_kept, "{form:?}: {used} bytes");
    }
}
