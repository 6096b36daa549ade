//! Several commands as one batch: they see their own writes at once, and others see them
//! atomically.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{
    Access, Change, Changed, Engine, Meta, Observer, Op, Options, ReadError, WriteError,
};
use ferric_runtime::sync::Mutex;

use crate::common::chains::{self, Step};
use crate::common::list::{KIND, List, Lists, delta, strings};
use crate::common::model::{Model, execute_in, random_step};
use crate::common::rng::Rng;
use crate::common::watch::{
    CrashChecker, SMALL_BUDGET, assert_no_failures, checkpoint, merge, with_lists,
};
use crate::common::{NOW, get, key, put, quiet, rounds, run, simulated, wait, wait_for_space};

fn open(io: &SimIo) -> Arc<Engine> {
    let codec = Arc::new(Lists);
    Engine::open(Options { codec, ..quiet(Arc::new(io.clone())) }).expect("open")
}

fn put_in(engine: &Engine, access: &mut Access<'_>, bytes: &[u8], value: &[u8]) {
    let key = key(engine, access, 0, bytes);
    let mut locked = access.acquire(&key).expect("locked");
    locked.put(&key, Meta::default(), value).expect("room");
}

fn get_in(engine: &Engine, access: &mut Access<'_>, bytes: &[u8]) -> Option<Vec<u8>> {
    let key = key(engine, access, 0, bytes);
    access.read(&key, true, |entry| entry.map(|entry| entry.value.to_vec())).expect("in memory")
}

#[test]
fn buffered_writes_are_readable_and_then_written() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io);
    put(&engine, b"old", b"1").expect("room");
    let mut access = engine.enter(NOW);
    access.begin(None).expect("free");
    put_in(&engine, &mut access, b"new", b"2");
    put_in(&engine, &mut access, b"old", b"3");
    let old = key(&engine, &access, 0, b"old");
    assert_eq!(get_in(&engine, &mut access, b"new").as_deref(), Some(&b"2"[..]));
    assert_eq!(get_in(&engine, &mut access, b"old").as_deref(), Some(&b"3"[..]));
    access.acquire(&old).expect("locked").delete(&old).expect("room");
    assert_eq!(get_in(&engine, &mut access, b"old"), None);
    assert_eq!(access.len(0), 1);
    assert_eq!(access.random(0, 7).expect("in memory").as_deref(), Some(&b"new"[..]));
    access.commit().expect("room");
    let lsn = access.depends_on();
    drop(access);
    assert!(wait(&engine, lsn));
    assert_eq!((get(&engine, b"old"), get(&engine, b"new")), (None, Some(b"2".to_vec())));
    engine.close().expect("close");
    assert_eq!(get(&open(&io), b"new"), Some(b"2".to_vec()));
}

#[test]
fn each_of_many_keys_has_the_value_it_got_last() {
    let _simulation = simulated();
    let engine = open(&SimIo::new());
    let name = |number: u32| format!("key {number}").into_bytes();
    let mut access = engine.enter(NOW);
    access.begin(None).expect("free");
    for round in [b"1", b"2"] {
        (0..100).for_each(|number| put_in(&engine, &mut access, &name(number), round));
    }
    for number in (0..100).step_by(2) {
        let name = name(number);
        let key = key(&engine, &access, 0, &name);
        access.acquire(&key).expect("locked").delete(&key).expect("room");
    }
    put_in(&engine, &mut access, &name(0), b"3");
    let expected = |number: u32| match number {
        0 => Some(b"3".to_vec()),
        _ => (number % 2 == 1).then(|| b"2".to_vec()),
    };
    for number in 0..100 {
        assert_eq!(get_in(&engine, &mut access, &name(number)), expected(number), "{number}");
    }
    assert_eq!(access.len(0), 51);
    access.commit().expect("room");
    drop(access);
    assert!((0..100).all(|number| get(&engine, &name(number)) == expected(number)));
}

#[test]
fn nothing_has_happened_after_a_roll_back() {
    let _simulation = simulated();
    let engine = open(&SimIo::new());
    put(&engine, b"key", b"1").expect("room");
    let mut access = engine.enter(NOW);
    access.begin(None).expect("free");
    put_in(&engine, &mut access, b"key", b"2");
    access.flush(&[0]).expect("kept back");
    assert_eq!(get_in(&engine, &mut access, b"key"), None);
    assert!(!access.roll_back());
    assert_eq!(get_in(&engine, &mut access, b"key").as_deref(), Some(&b"1"[..]));
}

#[test]
fn a_key_that_is_not_locked_makes_the_transaction_too_narrow() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine =
        Engine::open(Options { shards: 4, ..crate::common::options(Arc::new(io)) }).expect("open");
    let mut access = engine.enter(NOW);
    let names: Vec<Vec<u8>> = (0..64).map(|n| format!("key {n}").into_bytes()).collect();
    let keys: Vec<_> = names.iter().map(|name| key(&engine, &access, 0, name)).collect();
    let other = keys.iter().find(|key| key.shard != keys[0].shard).expect("several shards");
    access.begin(Some(&mut keys[..1].iter().map(|key| key.shard))).expect("free");
    assert!(access.acquire(&keys[0]).is_ok() && !access.needs_more_shards());
    assert_eq!(access.read(other, true, |_| ()), Err(ReadError::Contended));
    assert!(access.needs_more_shards());
    assert!(access.roll_back());
}

#[test]
fn an_object_is_patched_several_times_in_one_batch() {
    let _simulation = simulated();
    const META: Meta = Meta { expiry_ms: 0, contents_expiry_ms: 0, kind: KIND, flags: 0 };
    let io = SimIo::new();
    let engine = open(&io);
    let mut model: Vec<Vec<u8>> = (0..40).map(|n| vec![n; 50]).collect();
    put_list(&engine, META, &model);
    for round in 0u8..5 {
        let patches = [(3, vec![round; 9]), (model.len(), vec![round; 70]), (3, vec![round; 2])];
        let patch = |access: &mut Access<'_>| -> Result<(), WriteError> {
            access.begin(None).expect("free");
            for (number, (place, string)) in patches.iter().enumerate() {
                let key = key(&engine, access, 0, b"list");
                let mut locked = access.acquire(&key).expect("locked");
                // In every second round the object is read between patches.
                let is_read = round % 2 == 0 || number == 0;
                let len = if is_read {
                    locked.get(&key)?.map(|entry| strings(&entry).len())
                } else {
                    None
                };
                assert!(len.is_none_or(|len| len == model.len() + usize::from(number == 2)));
                let delta = delta(*place, string);
                locked.write(&[Op::Patch { key, meta: META, delta: &delta }])?;
            }
            access.commit()
        };
        let (_, lsn) = run(&engine, NOW, patch).expect("room");
        assert!(wait(&engine, lsn));
        for (place, string) in patches {
            if place == model.len() { model.push(string) } else { model[place] = string }
        }
        assert_eq!(get_list(&engine), model);
    }
    engine.close().expect("close");
    assert_eq!(get_list(&open(&io)), model);
}

fn put_list(engine: &Engine, meta: Meta, list: &[Vec<u8>]) {
    let mut access = engine.enter(NOW);
    let key = key(engine, &access, 0, b"list");
    access.lock(&key).put(&key, meta, &List::of(list).image()).expect("room");
}

fn get_list(engine: &Engine) -> Vec<Vec<u8>> {
    let get = |access: &mut Access<'_>| {
        let key = key(engine, access, 0, b"list");
        access.read(&key, true, |entry| strings(&entry.expect("it is there")))
    };
    run(engine, NOW, get).expect("intact").0
}

/// Random steps, including flushes and swaps, in groups that are committed or rolled back as a
/// whole.
#[test]
#[ignore = "slow"]
fn groups_of_random_steps_are_done_as_a_whole() {
    let _simulation = simulated();
    for seed in crate::common::first_seed()..crate::common::first_seed() + rounds(8) {
        let (io, mut rng, mut model) = (SimIo::new(), Rng(seed), Model::default());
        let mut engine = open(&io);
        let mut number = 0;
        for round in 0..40 {
            let steps: Vec<_> = (0..1 + rng.below(12))
                .map(|_| {
                    number += 1;
                    random_step(&mut rng, number)
                })
                .collect();
            let kept = rng.one_in(4);
            let mut expected = model.clone();
            steps.iter().for_each(|step| expected.apply(step));
            let group = |access: &mut Access<'_>| -> Result<(), WriteError> {
                access.begin(None).expect("free");
                steps.iter().try_for_each(|step| execute_in(&engine, access, step))?;
                assert_eq!(Model::read_in(access)?, expected, "seed {seed}, round {round}");
                if kept {
                    access.roll_back();
                    return Ok(());
                }
                access.commit()
            };
            let (_, lsn) = run(&engine, NOW, group).expect("room");
            assert!(wait(&engine, lsn));
            if !kept {
                model = expected;
            }
            assert_eq!(Model::read(&engine), model, "seed {seed}, round {round}");
            if rng.one_in(8) {
                engine.close().expect("close");
                engine = open(&io);
                assert_eq!(Model::read(&engine), model, "reopened: seed {seed}, round {round}");
            }
        }
    }
}

/// A group of random steps on lists, each valid after the previous ones, and the resulting state.
fn list_steps(rng: &mut Rng, lists: &chains::Lists, number: u64) -> (Vec<Step>, chains::Lists) {
    let mut after = lists.clone();
    let count = 1 + rng.below(6);
    let step = |n| {
        let step = chains::random_step(rng, &after, number << 4 | n);
        after.apply(&step);
        step
    };
    ((0..count).map(step).collect(), after)
}

/// Runs the steps as one transaction, which is rolled back unless `kept`. Returns the number of
/// attempts and the position to wait for.
fn run_group(engine: &Engine, steps: &[Step], after: &chains::Lists, kept: bool) -> (u64, u64) {
    let mut begun = 0;
    let mut group = |access: &mut Access<'_>| -> Result<(), WriteError> {
        begun += 1;
        access.begin(None).expect("free");
        steps.iter().try_for_each(|step| chains::execute_in(engine, access, step))?;
        assert_eq!(chains::Lists::read_in(engine, access)?.digest(), after.digest(), "{steps:?}");
        if kept {
            return access.commit();
        }
        access.roll_back();
        Ok(())
    };
    loop {
        match run(engine, NOW, &mut group) {
            Err(WriteError::Busy) => wait_for_space(engine),
            outcome => return (begun, outcome.expect("done").1),
        }
    }
}

/// Runs groups of random steps on lists with compaction and crashes. Memory is so small that most
/// groups hit cold data and are retried. After each crash, a group is either complete or absent.
fn run_groups_with_crashes(seed: u64, groups: u64) -> (u64, Arc<CrashChecker>) {
    let (io, mut rng, mut lists) = (SimIo::new(), Rng(seed), chains::Lists::default());
    let watch = Arc::new(CrashChecker::default());
    watch.begin(lists.digest());
    watch.watch(&io, seed, 4);
    let open = || {
        let options = with_lists(quiet(Arc::new(io.clone())));
        Engine::open(Options { max_memory: SMALL_BUDGET, ..options }).expect("open")
    };
    let (mut engine, mut done, mut again) = (open(), 0, 0);
    for number in 0..groups {
        let (steps, after) = list_steps(&mut rng, &lists, seed << 20 | number);
        let kept = !rng.one_in(5);
        if kept {
            watch.begin(after.digest());
            (lists, done) = (after.clone(), done + 1);
        }
        let (begun, lsn) = run_group(&engine, &steps, &after, kept);
        again += begun - 1;
        let mut durable = rng.one_in(2) && wait(&engine, lsn);
        match rng.below(16) {
            0 => merge(&engine).expect("merge"),
            1 => checkpoint(&engine).expect("checkpoint"),
            2 => {
                watch.close(&engine);
                (engine, durable) = (open(), true);
            }
            3 => watch.check_images(&io, seed ^ number),
            _ => {}
        }
        if durable {
            watch.acked.store(done, Ordering::SeqCst);
        }
        assert!(chains::Lists::read(&engine).as_ref() == Ok(&lists), "seed {seed}, {number}");
        assert_no_failures(&watch, &format!("seed {seed}, group {number}: {steps:?}"));
    }
    watch.close(&engine);
    (again, watch)
}

#[test]
#[ignore = "slow"]
fn all_of_a_group_on_objects_survives_a_crash_or_nothing() {
    let _simulation = simulated();
    let (mut again, mut images) = (0, 0);
    for seed in crate::common::first_seed()..crate::common::first_seed() + rounds(4) {
        let (more, watch) = run_groups_with_crashes(seed, 40);
        again += more;
        images += watch.images.load(Ordering::Relaxed);
    }
    println!("{images} images, {again} times something was on disk only");
    // The count depends on the machine's load.
    assert!(again > 0 && images > 100, "{again} {images}");
}

/// Records the events that it observes.
#[derive(Default)]
struct Listener(Mutex<Vec<String>>);

impl Observer for Listener {
    fn changed(&self, space: u16, key: &[u8], _: Change) -> bool {
        self.0.lock().push(format!("{space} {}", String::from_utf8_lossy(key)));
        key == b"a"
    }

    fn rearranged(&self, after: &[Option<u16>], has_key: &dyn Fn(u16, &[u8]) -> bool) {
        let (after, keys) = (&after[..2], [has_key(0, b"a"), has_key(1, b"a"), has_key(0, b"c")]);
        self.0.lock().push(format!("{after:?} {keys:?}"));
    }

    fn follows_expiry(&self, _change: Change) -> bool {
        true
    }

    fn expired(&self, keys: Vec<Changed>) {
        self.0.lock().extend(keys.iter().map(|it| format!("gone {:?}", it.key)));
    }
}

#[test]
fn an_observer_is_notified_when_changes_take_effect() {
    let _simulation = simulated();
    let listener = Arc::new(Listener::default());
    let options = Options { observer: listener.clone(), ..quiet(Arc::new(SimIo::new())) };
    let engine = Engine::open(options).expect("open");
    let mut access = engine.enter(NOW);
    access.begin(None).expect("free");
    put_in(&engine, &mut access, b"b", b"1");
    put_in(&engine, &mut access, b"a", b"1");
    assert!(listener.0.lock().is_empty());
    access.commit().expect("room");
    put_in(&engine, &mut access, b"a", b"2");
    let noted = [Change::Created, Change::Updated].map(|change| Changed {
        space: 0,
        key: b"a"[..].into(),
        change,
    });
    assert_eq!(access.take_changed(), noted);
    access.swap(0, 1).expect("room");
    access.flush(&[1]).expect("room");
    let events = std::mem::take(&mut *listener.0.lock());
    let (swapped, emptied) = ("[Some(1), Some(0)]", "[Some(0), None]");
    assert_eq!(events[..3], ["0 b", "0 a", "0 a"], "in the order in which they were written");
    assert_eq!(events[3], format!("{swapped} [true, false, false]"));
    assert_eq!(events[4], format!("{emptied} [false, true, false]"));
}
