//! A small client of the engine, and helpers that the integration tests share.
#![allow(dead_code, missing_docs, unused_imports, reason = "each program uses a part")]

pub mod backend;
pub mod chains;
pub mod disk;
pub mod gate;
pub mod images;
pub mod list;
pub mod model;
pub mod processor;
pub mod rng;
pub mod tally;
pub mod watch;

use std::sync::Arc;
use std::sync::mpsc::channel;

use ferric_runtime::sim::Simulation;
use ferric_runtime::thread;
use ferric_test_support::{Receive, wait_until};
pub use ferric_test_support::{TempDir, eventually, first_seed, rounds};
pub use processor::{OneProcessor, one_processor};
use proptest::test_runner::{Config as ProptestConfig, FileFailurePersistence};

use ferric_engine::io::Io;
use ferric_engine::{
    Access, Engine, Entry, Key, ManualClock, Meta, Op, OpenError, Options, ReadError, WriteError,
};

/// The time at which the tests read and write unless they say otherwise, Unix milliseconds.
pub const NOW: u64 = 1_000_000;

/// Runs the rest of a test on a virtual clock, with its threads scheduled by the test seed. Waits
/// then cost no time, and do not depend on the machine. `FERRIC_TEST_THREADS=real` turns this off, to
/// look for races, and so does a real disk. Tests of races do not call this, nor do those that
/// open thousands of stores, for which it doubles the cost.
pub fn simulated() -> Option<(Simulation, OneProcessor)> {
    let io = std::env::var("FERRIC_TEST_IO").unwrap_or_default();
    let is_simulated = !wants_real_threads() && ["", "sim"].contains(&&*io);
    is_simulated.then(one_processor).map(|processor| (Simulation::start(first_seed()), processor))
}

fn wants_real_threads() -> bool {
    std::env::var("FERRIC_TEST_THREADS").is_ok_and(|value| value == "real")
}

/// Spreads keys over shards.
pub fn route(key: &[u8], shards: u16) -> u16 {
    key.iter().fold(7u16, |sum, &byte| sum.wrapping_mul(31).wrapping_add(u16::from(byte))) % shards
}

pub fn options(io: Arc<dyn Io>) -> Options {
    let mut options = Options::new("/store", io);
    options.shards = 3;
    options.spaces = 4;
    options.segment_size = 64 << 10;
    options.route = route;
    options.clock = Arc::new(ManualClock::new(NOW));
    options
}

/// [`options`] for a store whose background threads do no I/O, except for a checkpoint on request
/// or at close. A test's I/O calls then have the same numbers in every run.
pub fn quiet(io: Arc<dyn Io>) -> Options {
    let mut options = options(io);
    options.writes_zeros = false;
    options.maintenance = false;
    options
}

pub fn open(io: Arc<dyn Io>) -> Result<Arc<Engine>, OpenError> {
    Engine::open(options(io))
}

/// proptest's settings, with failing cases kept beside the test's file.
pub fn config() -> ProptestConfig {
    let persistence = FileFailurePersistence::WithSource("regressions");
    ProptestConfig { failure_persistence: Some(Box::new(persistence)), ..ProptestConfig::default() }
}

pub fn key<'k>(engine: &Engine, access: &Access<'_>, space: u16, bytes: &'k [u8]) -> Key<'k> {
    access.key(space, route(bytes, engine.shards() as u16), bytes)
}

/// An error that may mean that data has to be fetched first.
pub trait MayBeCold {
    fn is_cold(&self) -> bool;
}

impl MayBeCold for ReadError {
    fn is_cold(&self) -> bool {
        *self == ReadError::Cold
    }
}

impl MayBeCold for WriteError {
    fn is_cold(&self) -> bool {
        *self == WriteError::Cold
    }
}

/// Runs a command as the executor does, retrying until its data is in memory. Returns its result
/// and the position that the result depends on.
pub fn run<T, E: MayBeCold>(
    engine: &Engine,
    now: u64,
    mut command: impl FnMut(&mut Access<'_>) -> Result<T, E>,
) -> Result<(T, u64), E> {
    let mut fetched = ferric_engine::WorkingSet::default();
    for attempts in 0.. {
        let mut access = engine.enter(now);
        match command(&mut access) {
            Ok(outcome) => return Ok((outcome, access.depends_on())),
            Err(error) if error.is_cold() => {
                let missing = access.take_missing_into(&mut fetched);
                drop(access);
                let (sender, receiver) = channel();
                let notify = move || {
                    let _ = sender.send(());
                };
                engine.fetch(missing, Box::new(notify));
                receiver.receive("the fetch");
            }
            Err(error) => return Err(error),
        }
        assert!(attempts < 1_000, "always something missing: {:?}", engine.stats());
    }
    unreachable!("attempts do not end")
}

/// Puts or deletes several keys atomically. Returns the position to wait for.
pub fn write(
    engine: &Engine,
    space: u16,
    changes: &[(&[u8], Option<&[u8]>)],
) -> Result<u64, WriteError> {
    run(engine, NOW, |access| write_with(engine, access, space, changes)).map(|(_, lsn)| lsn)
}

fn write_with(
    engine: &Engine,
    access: &mut Access<'_>,
    space: u16,
    changes: &[(&[u8], Option<&[u8]>)],
) -> Result<(), WriteError> {
    let keys: Vec<Key<'_>> =
        changes.iter().map(|(bytes, _)| key(engine, access, space, bytes)).collect();
    let ops: Vec<Op<'_>> = keys
        .iter()
        .zip(changes)
        .map(|(&key, (_, value))| match value {
            Some(value) => Op::Put { key, meta: Meta::default(), value },
            None => Op::Delete { key },
        })
        .collect();
    access.lock_all(&keys).write(&ops)
}

pub fn put(engine: &Engine, bytes: &[u8], value: &[u8]) -> Result<u64, WriteError> {
    let put = |access: &mut Access<'_>| {
        let key = key(engine, access, 0, bytes);
        access.lock(&key).put(&key, Meta::default(), value)
    };
    run(engine, NOW, put).map(|(_, lsn)| lsn)
}

/// The value, and the position that the reply depends on.
pub fn get_at(engine: &Engine, space: u16, bytes: &[u8]) -> (Option<Vec<u8>>, u64) {
    let get = |access: &mut Access<'_>| {
        let key = key(engine, access, space, bytes);
        access.read(&key, true, |entry| entry.map(|entry| entry.value.to_vec()))
    };
    run(engine, NOW, get).expect("the record is intact")
}

pub fn get(engine: &Engine, bytes: &[u8]) -> Option<Vec<u8>> {
    get_at(engine, 0, bytes).0
}

/// Waits until `lsn` is durable; false when the log has failed.
pub fn wait(engine: &Engine, lsn: u64) -> bool {
    if lsn == 0 {
        return true;
    }
    let (sender, receiver) = channel();
    let waiter = Box::new(move |outcome: Result<u64, _>| {
        let _ = sender.send(outcome.is_ok());
    });
    match engine.wait_durable(lsn, waiter) {
        Some(_) => engine.durable() >= lsn,
        None => receiver.receive("the outcome of the sync"),
    }
}

/// Waits until a write that was refused as busy may be tried again.
pub fn wait_for_space(engine: &Engine) {
    let (sender, receiver) = channel();
    let waiter = Box::new(move |_: Result<u64, _>| {
        let _ = sender.send(());
    });
    match engine.wait_for_space(waiter) {
        Some(_) => thread::yield_now(),
        None => receiver.receive("space in the log"),
    }
}

/// Waits until the engine's threads have reached a state.
#[track_caller]
pub fn await_state(engine: &Engine, mut is_reached: impl FnMut(&Engine) -> bool) {
    wait_until!(is_reached(engine), (engine.stats(), engine.damaged(10)));
}

/// All keys and values of a space.
pub fn dump(engine: &Engine, space: u16) -> std::collections::BTreeMap<Vec<u8>, Vec<u8>> {
    let mut all = std::collections::BTreeMap::new();
    scan(engine, space, NOW, 100, |key, entry| {
        all.insert(key.to_vec(), entry.value.to_vec());
    });
    all
}

/// Visits all keys of a space.
pub fn scan(
    engine: &Engine,
    space: u16,
    now: u64,
    budget: usize,
    mut visit: impl FnMut(&[u8], Entry<'_>),
) {
    let mut cursor = 0;
    loop {
        let step = |access: &mut Access<'_>| access.scan(space, cursor, budget, &mut visit);
        cursor = run(engine, now, step).expect("the records are intact").0;
        if cursor == 0 {
            return;
        }
    }
}
