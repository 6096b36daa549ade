//! Simulates clients on threads of their own, which are delayed at random places, and checks all
//! that they receive against a [model] of a server with one thread.
//!
//! `scripts/check simulate --histories 10000` runs more seeds. Lua times a script by the real
//! clock, so on a busy machine a seed can take another course. A failure prints the whole history.

mod client;
mod model;
mod plan;

use std::collections::BTreeSet;
use std::fmt::Write;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use fastrand::Rng;
use ferric_engine::Durability;
use ferric_engine::io::sim::SimIo;
use ferric_runtime::sim::probe::{self, Delays, Marks};
use ferric_runtime::{sim, thread};
use ferric_test_support::{first_seed, from_env};

use crate::base::options::ServerOptions;
use crate::testing::Fixture;
use crate::testing::store::{Store, manual};
use client::{Client, History};
use model::Rules;
use plan::{COLD_KEYS, Kind, Planner, STRINGS, Subject};

/// Each undoes one of the mechanisms. With only the commands of its subject, that shows sooner.
const FAULTS: [(&str, Subject); 16] = [
    ("the clock is read before the wait", Subject::Times),
    ("a script keeps its time after a later command", Subject::Times),
    ("a read of fields ignores held keys", Subject::FieldExpiry),
    ("a listing ignores held keys", Subject::Expiry),
    ("a listing misses changes", Subject::Names),
    ("a count misses changes", Subject::Names),
    ("a fence does not wait", Subject::Values),
    ("a long command is admitted only once", Subject::Values),
    ("later commands overtake an orphan", Subject::Values),
    ("later commands overtake blocked clients", Subject::Queues),
    ("messages are sent after unlocking", Subject::Values),
    ("the sweep reports after unlocking", Subject::Expiry),
    ("only the channel orders messages", Subject::Messages),
    ("a script's receivers are not counted again", Subject::Messages),
    ("a reply overtakes messages", Subject::Values),
    ("a read is not registered again", Subject::Values),
];

const SITUATIONS: [&str; 9] = [
    "a command restarted with its locks",
    "a transaction restarted for its time",
    "a transaction restarted for its receivers",
    "a listing waited for an expired key",
    "a fence waited",
    "a long command was refused at its write",
    "a command waited for an orphan",
    "a command gave way to a blocked client",
    "a key was handed to its waiter",
];

fn open(rng: &mut Rng, subject: Option<Subject>) -> Store {
    let mut options = ServerOptions::default();
    if rng.bool() {
        options.durability = Durability::Async { interval: Duration::from_millis(2) };
    }
    let reads_disk = subject == Some(Subject::ColdReads);
    let is_cold = rng.u8(..8) == 0 || reads_disk;
    let mut store = Store(Fixture::over_with(SimIo::new(), options, |options| {
        manual(options);
        options.shards = [2, 3, 5, 16][rng.usize(..4)];
        if is_cold {
            options.max_memory = 1 << 16;
        }
    }));
    store.write("MSET k0 0 k1 0 k2 0 k3 0; HSET h4 f 0 g 0; HSET h5 f 0 g 0");
    if reads_disk {
        (0..COLD_KEYS).for_each(|n| store.write(&format!("SET cold{n} {:02000}", 0)));
    }
    if is_cold {
        store.fill(8);
        store.compact();
        store.server.engine().sweep_now();
    }
    if reads_disk {
        store.disk.on_call(Box::new(|_, _| thread::sleep(Duration::from_millis(1))));
    }
    store
}

fn delays(mut rng: Rng) -> Delays {
    let percent = rng.u8(5..40);
    Box::new(move |place| {
        let (percent, max_us) = match place {
            "within a transaction" | "after a sweep" => (40, 6000),
            _ => (percent, 2000),
        };
        (rng.u8(..100) < percent).then(|| Duration::from_micros(rng.u64(..max_us)))
    })
}

fn run_clients(store: &Store, rng: &mut Rng, subject: Option<Subject>) -> Vec<History> {
    let mut kinds = vec![Kind::Application; rng.usize(3..5)];
    kinds.extend(vec![Kind::Receiver; rng.usize(..3)]);
    match rng.u8(..4) {
        0 => kinds.extend([Kind::Operator, Kind::Victim]),
        1 => kinds.push(Kind::Impatient),
        _ => {}
    }
    if subject == Some(Subject::ColdReads) {
        kinds = vec![Kind::ColdReader, Kind::Lister, Kind::Application];
    }
    let moments = AtomicU64::new(0);
    let has_ended = AtomicBool::new(rng.bool());
    let mut planner = Planner::new(rng.fork(), subject);
    let connect = |kind| (Client::new(store, &moments, kind, rng.fork()), planner.plan(kind));
    let clients: Vec<_> = kinds.into_iter().map(connect).collect();
    probe::set_delays(Some(delays(rng.fork())));
    thread::scope(|scope| {
        scope.spawn(|| {
            while !has_ended.load(SeqCst) {
                store.server.engine().sweep_now();
                thread::sleep(Duration::from_millis(4));
            }
        });
        let threads = clients.into_iter().map(|(it, plan)| scope.spawn(move || it.run(&plan)));
        let results: Vec<_> = threads.collect::<Vec<_>>().into_iter().map(|it| it.join()).collect();
        has_ended.store(true, SeqCst);
        results.into_iter().map(|history| history.expect("no panic")).collect()
    })
}

/// Returns the situations that have arisen, or describes a history that the model rejects.
fn simulate(
    seed: u64,
    subject: Option<Subject>,
    fault: Option<&'static str>,
) -> Result<Marks, String> {
    sim::run(seed, || {
        let mut rng = Rng::with_seed(seed);
        let mut store = open(&mut rng, subject);
        let has_events = rng.bool();
        if has_events {
            store.write("CONFIG SET notify-keyspace-events E$x");
        }
        let other_keys = store.say("DBSIZE").parse::<usize>().expect("a count") - STRINGS;
        fault.into_iter().for_each(|fault| probe::set_broken(fault, true));
        // Not a fault of the order: a key on disk has this effect, but is rarely one of the lists.
        probe::set_broken("a writer cannot read its waiter's key", seed.is_multiple_of(3));
        let histories = run_clients(&store, &mut rng, subject);
        let checked = model::check(&Rules { histories: &histories, has_events, other_keys });
        checked
            .map_err(|state| format!("seed {seed}\n{}stuck at {state:?}", describe(&histories)))?;
        Ok(probe::take_marks())
    })
}

fn describe(histories: &[History]) -> String {
    let mut text = String::new();
    for (client, History { kind, calls, messages, invalidations }) in histories.iter().enumerate() {
        writeln!(text, "{client}: {kind:?} {messages:?} {invalidations:?}").expect("a string");
        for (number, call) in calls.iter().enumerate() {
            writeln!(text, "  {client}.{number} {call:?}").expect("a string");
        }
    }
    text
}

fn run_seeds(count: u64, subject: Option<Subject>) -> BTreeSet<&'static str> {
    let run = |seed| simulate(seed, subject, None).unwrap_or_else(|history| panic!("{history}"));
    (first_seed()..).take(count as usize).flat_map(|seed| run(seed).into_keys()).collect()
}

#[test]
fn a_few_histories_have_a_serial_order() {
    assert!(run_seeds(5, None).contains(SITUATIONS[0]));
}

#[test]
#[ignore = "slow"]
fn many_histories_have_a_serial_order_and_reach_every_situation() {
    let reached = run_seeds(from_env("FERRIC_TEST_HISTORIES").unwrap_or(300), None);
    let missed: Vec<_> = SITUATIONS.iter().filter(|it| !reached.contains(*it)).collect();
    assert!(missed.is_empty(), "{missed:?}");
}

#[test]
#[ignore = "slow"]
fn histories_with_transactions_that_wait_for_the_disk_have_a_serial_order() {
    let count = from_env("FERRIC_TEST_HISTORIES").unwrap_or(300_u64).div_ceil(15);
    let reached = run_seeds(count, Some(Subject::ColdReads));
    assert!(reached.contains("a transaction restarted for its time"));
}

#[test]
#[ignore = "slow"]
fn the_model_rejects_a_history_when_any_mechanism_is_undone() {
    let only = from_env::<String>("FERRIC_TEST_FAULT").unwrap_or_default();
    for (fault, subject) in FAULTS.into_iter().filter(|(fault, _)| fault.contains(&only)) {
        let seed = (1..=5000).find(|seed| simulate(*seed, Some(subject), Some(fault)).is_err());
        println!("{fault}: seed {}", seed.expect(fault));
    }
}
