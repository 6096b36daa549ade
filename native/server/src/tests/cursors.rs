//! Scans that are continued on another replica of a store, or in another process.

use std::collections::BTreeSet;
use std::process::Command;

use ferric_engine::replica::Identity;
use ferric_sharding::{Group, Map, ScanCursor};

use crate::base::options::ServerOptions;
use crate::testing::Fixture;

const ELEMENTS: usize = 1500;
/// Lua prints larger numbers with an exponent.
const MAX_CURSOR: u64 = 100_000_000_000_000;

fn replica(secret: u64, shards: u16) -> Fixture {
    Fixture::with(ServerOptions::default(), |engine| {
        (engine.identity, engine.shards) = (Some(Identity::new(7, secret, 20)), shards);
    })
}

/// Runs `command` with all elements, each as `format` with `{}` replaced by its name.
fn fill(store: &mut Fixture, command: &str, format: &str) {
    let elements = (0..ELEMENTS).map(|n| format.replace("{}", &format!("e{n}")));
    let reply = store.run(&format!("{command} {}", elements.collect::<Vec<_>>().join(" ")));
    assert!(!reply.starts_with('-'), "{reply}");
}

/// The next cursor, and the names of the elements.
fn page(store: &mut Fixture, command: &str) -> (u64, Vec<String>) {
    let reply = store.run(command);
    let cursor = reply.lines().nth(2).and_then(|it| it.parse().ok()).expect("a cursor");
    assert!(cursor < MAX_CURSOR);
    (cursor, reply.lines().filter(|line| line.starts_with('e')).map(String::from).collect())
}

#[test]
fn scan_is_complete_when_stores_with_different_shard_counts_take_turns() {
    let mut stores = [1, 2, 3, 64, 450].map(|shards| replica(1, shards));
    stores.iter_mut().for_each(|store| fill(store, "MSET", "{} 1"));
    for seed in 0..12 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (mut cursor, mut seen, mut at) = (0, BTreeSet::new(), seed as usize % stores.len());
        loop {
            let command = format!("SCAN {cursor} COUNT {}", random.usize(1..200));
            let (next, keys) = page(&mut stores[at], &command);
            seen.extend(keys);
            cursor = next;
            if cursor == 0 {
                break;
            }
            if random.u64(..=seed % 3) == 0 {
                at = random.usize(..stores.len());
            }
        }
        assert_eq!(seen.len(), ELEMENTS, "seed {seed}");
    }
}

#[test]
fn cursors_over_groups_have_14_digits_with_the_default_shard_counts() {
    for shards in [4, 8, 64].map(crate::base::machine::shards::default_shards) {
        let mut store = replica(1, shards);
        fill(&mut store, "MSET", "{} 1");
        let mut map = Map::default();
        map.offer(&Group::of_split(1, (0..8192).collect(), 1));
        map.offer(&Group::of_split(1, (8192..16384).collect(), 2));
        let first = ScanCursor::default().visits(&map).remove(0);
        let second = first.after(0).visits(&map).remove(0);
        let mut cursor = page(&mut store, "SCAN 0").0;
        while cursor != 0 {
            let packed = second.after(cursor).pack();
            assert!(ScanCursor::spans_groups(packed) && packed < MAX_CURSOR, "{shards}: {packed}");
            cursor = page(&mut store, &format!("SCAN {cursor} COUNT 20")).0;
        }
    }
}

const COLLECTIONS: [(&str, &str, &str); 3] =
    [("HSET h", "{} 1", "HSCAN h"), ("SADD s", "{}", "SSCAN s"), ("ZADD z", "1 {}", "ZSCAN z")];

/// The table seed belongs to a process, so the test below runs this one in processes of its own.
#[test]
#[ignore = "run by element_scans_are_complete_across_processes"]
fn scan_in_this_process() {
    let Ok(task) = std::env::var("SCAN_TASK") else { return };
    let task: Vec<u64> = task.split(' ').map(|it| it.parse().expect("a number")).collect();
    let [secret, count, cursors @ ..] = &task[..] else { panic!("a task") };
    let mut store = replica(*secret, 2);
    for ((command, format, scan), cursor) in COLLECTIONS.into_iter().zip(cursors) {
        fill(&mut store, command, format);
        let (next, elements) = page(&mut store, &format!("{scan} {cursor} COUNT {count}"));
        println!("\npage {next} {}", elements.join(" "));
    }
}

/// A page of each collection, from a new process.
fn pages(secret: u64, count: usize, cursors: &[u64]) -> Vec<(u64, Vec<String>)> {
    let cursors: Vec<String> = cursors.iter().map(u64::to_string).collect();
    let output = Command::new(std::env::current_exe().expect("a path"))
        .args(["--exact", "tests::cursors::scan_in_this_process", "--ignored", "--nocapture"])
        .env("SCAN_TASK", format!("{secret} {count} {}", cursors.join(" ")))
        .output()
        .expect("it runs");
    let text = String::from_utf8(output.stdout).expect("text");
    let parse = |line: &str| {
        let mut words = line.strip_prefix("page ")?.split(' ');
        Some((words.next()?.parse().ok()?, words.map(String::from).collect()))
    };
    let pages: Vec<_> = text.lines().filter_map(parse).collect();
    assert_eq!(pages.len(), COLLECTIONS.len(), "{text}");
    pages
}

#[test]
fn element_scans_are_complete_across_processes() {
    let first = pages(1, ELEMENTS / 2, &[0; 3]);
    let cursors: Vec<u64> = first.iter().map(|(cursor, _)| *cursor).collect();
    assert!(!cursors.contains(&0));
    for ((_, before), (end, after)) in first.iter().zip(pages(1, 2 * ELEMENTS, &cursors)) {
        let seen: BTreeSet<_> = before.iter().chain(&after).collect();
        assert_eq!((end, seen.len(), before.len() + after.len()), (0, ELEMENTS, ELEMENTS));
    }
    // With another secret the order differs, so the scan has to start over.
    for (end, after) in pages(2, 2 * ELEMENTS, &cursors) {
        assert_eq!((end, after.len()), (0, ELEMENTS));
    }
}
