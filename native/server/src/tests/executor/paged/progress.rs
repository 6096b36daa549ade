//! Every command finishes, although all that it has not just fetched is evicted before each of its
//! attempts. The simulation also fails a command that keeps fetching the same data.

use std::time::Duration;

use fastrand::Rng;
use ferric_runtime::{sim, thread};
use ferric_test_support::seeds;

use super::keyed::add;
use super::steps::{assert_same_reply, combine};
use super::store::{LITTLE_MEMORY, Store};
use super::{keyed_model, model};
use crate::testing::{encode, local_peer};

const STEPS: usize = 120;
/// Leaves nothing for objects, and the minimum for the read cache.
const NO_MEMORY: u64 = 4 << 20;
/// Strings that together exceed the caches of all shards, and documents that displace the objects.
const FILLERS: usize = 12;
const FILLER_BYTES: usize = 60_000;
/// A step has a few commands with a few keys and pages each.
const MAX_STOPS_PER_STEP: usize = 60;

/// Commands for the types that have no pages. `%` stands for one of a few numbers.
const OTHERS: &[&str] = &[
    "SETRANGE text% 30000 %",
    "APPEND text% %",
    "SETBIT text% 9999% 1",
    "MGET text0 text1 text2 text3",
    "BITOP OR text% text% text%",
    "COPY text% text% REPLACE",
    "PFADD sketch% a% b%",
    "PFCOUNT sketch% sketch%",
    "BF.ADD bloom% %",
    "CF.ADD cuckoo% %",
    "JSON.STRLEN filler%",
    "EXISTS text% sketch% bloom% filler%",
];

fn other_command(rng: &mut Rng) -> String {
    let template = OTHERS[rng.usize(..OTHERS.len())].chars();
    template.map(|char| if char == '%' { rng.char('0'..='3') } else { char }).collect()
}

/// Lets another client use so much data that everything else is evicted.
fn evict(store: &mut Store) {
    let other = store.fixture.server.connect(local_peer(1)).expect("accepted");
    let session = std::mem::replace(&mut store.fixture.session, other);
    let (stops, hook) = (store.cold_stops, store.before_rerun.take());
    // Reading a record twice lets it displace those that have been reused.
    (0..2 * FILLERS).for_each(|n| _ = store.run(&format!("GETRANGE string{} 0 0", n / 2)));
    (0..FILLERS).for_each(|n| _ = store.number(&format!("JSON.STRLEN filler{n}")));
    store.engine().sweep_now();
    sim::run_until_idle();
    (store.fixture.session, store.cold_stops, store.before_rerun) = (session, stops, hook);
}

fn run(seed: u64) {
    let page_size = [300, 1500][seed as usize % 2];
    let (mut plain, mut starved) = (Store::new(0, u64::MAX), Store::new(page_size, NO_MEMORY));
    for store in [&mut plain, &mut starved] {
        store.run("CONFIG SET zset-max-listpack-entries 8 set-max-intset-entries 8");
        store.run("RPUSH numbers 0 1 2");
        let text = "x".repeat(FILLER_BYTES);
        for n in 0..FILLERS {
            store.run(&format!("JSON.SET filler{n} $ \"{}\"", &text[..FILLER_BYTES / 10]));
            store.run(&format!("SET string{n} {text}"));
        }
    }
    starved.before_rerun = Some(evict);
    let mut rng = Rng::with_seed(seed);
    let mut sequences = model::Generator { rng: rng.fork(), newest: 0 };
    let mut keyed = keyed_model::Generator(rng.fork());
    for step in 0..STEPS {
        let input = match rng.u32(..5) {
            0 | 1 => sequences.step(),
            2 | 3 => keyed.step(),
            _ => {
                let commands = [(); 3].map(|()| other_command(&mut rng));
                combine(&mut rng, &commands)
            }
        };
        // The sequences' generator swaps databases, which the fillers must outlast.
        if input.windows(6).any(|name| name == b"SWAPDB") {
            continue;
        }
        let before = starved.cold_stops;
        assert_same_reply([&mut plain, &mut starved], &input, seed, step);
        let stops = starved.cold_stops - before;
        assert!(stops <= MAX_STOPS_PER_STEP, "seed {seed}, step {step}: {stops} stops");
        if step % 4 == 0 {
            starved.engine().tidy_pages();
            evict(&mut starved);
        }
    }
    assert_eq!(starved.run("DEBUG DIGEST"), plain.run("DEBUG DIGEST"), "seed {seed}");
    let stats = starved.stats();
    assert!(starved.cold_stops > STEPS / 4, "seed {seed}: {} stops", starved.cold_stops);
    assert!(stats.objects_evicted > 0 && stats.cache_evictions > 0, "{stats:?}");
}

#[test]
#[ignore = "slow"]
fn every_command_finishes_while_everything_is_evicted() {
    seeds(1).for_each(|seed| sim::run(seed, || run(seed)));
}

#[test]
fn a_command_that_needs_more_than_the_budget_runs_and_then_releases_it() {
    sim::run(1, || {
        let mut store = Store::new(0, LITTLE_MEMORY);
        let names: Vec<String> = (0..60).map(|n| format!("k{n}")).collect();
        names.iter().for_each(|name| _ = store.run(&format!("SET {name} {}", "x".repeat(100_000))));
        store.engine().sweep_now();
        let reply = store.run(&format!("MGET {}", names.join(" ")));
        assert_eq!(reply.matches("$100000\r\n").count(), names.len());
        let stats = store.stats();
        assert!(stats.fetched <= 60 && stats.working_set_bytes == 0, "{stats:?}");
        store.wait_until(|stats| stats.cache_bytes < 2 << 20);
    });
}

#[test]
#[ignore = "slow"]
fn collections_of_a_few_pages_get_pages_instead_of_being_loaded_again_and_again() {
    const KEYS: usize = 200;
    sim::run(1, || {
        let mut store = Store::new(0, 8 << 20);
        let fields: String = (0..300).map(|n| format!(" {n} {}", "x".repeat(100))).collect();
        (0..KEYS).for_each(|key| _ = store.number(&format!("HSET k{key}{fields}")));
        let mut read_all = || {
            let before = store.stats().objects_loaded;
            for key in 0..KEYS {
                assert_eq!(store.number(&format!("HSTRLEN k{key} 7")), 100);
                thread::sleep(Duration::from_millis(10));
            }
            store.stats().objects_loaded - before
        };
        let loads = [(); 3].map(|()| read_all());
        assert!(loads[2] < KEYS as u64 / 10, "{loads:?}");
    });
}

#[test]
fn a_pipeline_reads_no_further_ahead_than_memory_holds() {
    const KEYS: u64 = 100;
    sim::run(1, || {
        // The values get no pages, whose reads would count as fetches too.
        let mut store = Store::new(1 << 20, 6 << 20);
        let fields: String = (0..60).map(|n| format!(" {n} {}", "x".repeat(1000))).collect();
        (0..KEYS).for_each(|key| _ = store.number(&format!("HSET k{key}{fields}")));
        let mut store = store.reopened();
        store.engine().sweep_now();
        let lookup = |key| encode(&[b"HSTRLEN", format!("k{key}").as_bytes(), b"7"]);
        let replies = store.send(&(0..KEYS).flat_map(lookup).collect::<Vec<u8>>());
        assert_eq!(replies, b":1000\r\n".repeat(KEYS as usize));
        let stats = store.stats();
        assert!(stats.objects_evicted > 0, "{stats:?}");
        assert!(stats.fetched.max(stats.objects_loaded) <= KEYS * 5 / 4, "{stats:?}");
        assert!(store.cold_stops < KEYS as usize, "{} stops", store.cold_stops);
    });
}

#[test]
#[ignore = "slow"]
fn roots_in_use_stay_in_memory_while_other_keys_are_read_far_more_often() {
    const ROOTS: usize = 100;
    sim::run(1, || {
        let mut store = Store::new(2000, LITTLE_MEMORY + (2 << 20));
        (0..400).for_each(|n| _ = store.run(&format!("SET s{n} {}", "x".repeat(10_000))));
        for n in 0..ROOTS {
            add(&mut store, "HSET", &format!("h{n}"), 0..30);
            add(&mut store, "HSET", &format!("h{n}"), 30..40);
            assert!(store.page_records() > 2 * n as u64);
        }
        (0..ROOTS).for_each(|n| add(&mut store, "HSET", &format!("h{n}"), 40..50));
        let read_strings = |store: &mut Store| {
            for _ in 0..3 {
                (0..1000).for_each(|n| _ = store.run(&format!("STRLEN s{}", n % 400)));
                thread::sleep(Duration::from_millis(300));
            }
            store.stats().objects_evicted
        };
        (0..ROOTS).for_each(|n| assert_eq!(store.number(&format!("HLEN h{n}")), 50));
        let before = store.stats().objects_evicted;
        assert_eq!(read_strings(&mut store), before);
        store.pass_time(10_000);
        assert!(read_strings(&mut store) > before, "idle roots give way to the strings");
    });
}
