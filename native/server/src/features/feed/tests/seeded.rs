//! A consumer that is interrupted and resumed converges to the store's state, and never sees a
//! write that was not committed.
//!
//! `FERRIC_TEST_SEED=7 FERRIC_TEST_ROUNDS=10` runs other, and more, histories.

use std::collections::BTreeMap;

use fastrand::Rng;

use super::replicas::Group;
use super::*;

const DATABASES: u16 = 3;
const STEPS: usize = 250;
/// The value of writes that are never committed.
const LOST: &str = "lost";

/// Type, expiry and contents, by database and key.
type Data = BTreeMap<(u16, String), [String; 3]>;

fn contents(store: &mut Store, key: &str) -> String {
    match &*store.say(&format!("TYPE {key}")) {
        "list" => store.say(&format!("LRANGE {key} 0 -1")),
        "hash" => store.say(&format!("HMGET {key} f0 f1 f2")),
        _ => store.say(&format!("GET {key}")),
    }
}

/// Replaces one database of `data` by the store's.
fn copy_database(store: &mut Store, db: u16, data: &mut Data) {
    data.retain(|(of, _), _| *of != db);
    store.say(&format!("SELECT {db}"));
    for key in items(&store.ask("KEYS *")).iter().map(text) {
        let expiry = store.say(&format!("PEXPIRETIME {key}")).replace("-1", "nil");
        let state = [store.say(&format!("TYPE {key}")), expiry, contents(store, &key)];
        data.insert((db, key), state);
    }
}

fn copy_all(store: &mut Store) -> Data {
    let mut data = Data::new();
    (0..DATABASES).for_each(|db| copy_database(store, db, &mut data));
    data
}

/// Applies an event as the guide prescribes for consumers.
fn apply(store: &mut Store, event: &Fields, data: &mut Data) {
    let db = |name: &str| event[name].parse::<u16>().expect("a database");
    match &*event["event"] {
        "set" | "changed" => {
            store.say(&format!("SELECT {}", db("db")));
            let value = event.get("value").cloned();
            let value = value.unwrap_or_else(|| contents(store, &event["key"]));
            let state = [event["type"].clone(), event["expires_at"].clone(), value];
            data.insert((db("db"), event["key"].clone()), state);
        }
        "delete" => _ = data.remove(&(db("db"), event["key"].clone())),
        "flush" => data.retain(|(of, _), _| *of != db("db")),
        "swap" => {
            [db("db"), db("other_db")].into_iter().for_each(|db| copy_database(store, db, data))
        }
        other => assert_eq!(other, "commit"),
    }
}

fn random_write(rng: &mut Rng) -> String {
    let (key, other, db) = (rng.u8(..12), rng.u8(..12), rng.u16(..DATABASES));
    let len = match rng.u8(..30) {
        0 => SEGMENT + 5000,
        1..10 => 3000,
        _ => 4,
    };
    let value = rng.alphanumeric().to_string().repeat(len);
    match rng.u8(..100) {
        0..25 => format!("SET k{key} {value}"),
        25..32 => format!("MSET k{key} {value} k{other} {key}"),
        32..42 => format!("APPEND k{key} {value}"),
        42..57 => format!("RPUSH k{key} {value}"),
        57..62 => format!("LPOP k{key}"),
        62..72 => format!("HSET k{key} f{} {value}", other % 3),
        72..79 => format!("DEL k{key}"),
        79..85 => format!("RENAME k{key} k{other}"),
        85..88 => format!("COPY k{key} k{other} DB {db} REPLACE"),
        88..93 => format!("PEXPIREAT k{key} {}", 4_102_444_800_000 + u64::from(other)),
        93..95 => format!("PERSIST k{key}"),
        95..98 => format!("SWAPDB {db} {}", rng.u16(..DATABASES)),
        98 => "FLUSHDB".into(),
        _ => "FLUSHALL".into(),
    }
}

/// One to three commands in one database, perhaps as a transaction.
fn write_some(store: &mut Store, rng: &mut Rng) {
    store.say(&format!("SELECT {}", rng.u16(..DATABASES)));
    let is_atomic = rng.u8(..4) == 0;
    let writes: Vec<_> = (0..rng.u8(1..=3)).map(|_| random_write(rng)).collect();
    let (first, last) = (is_atomic.then(|| "MULTI".into()), is_atomic.then(|| "EXEC".into()));
    first.into_iter().chain(writes).chain(last).for_each(|line| _ = store.ask(&line));
}

/// Crashes the leader while it has a write that cannot be committed.
fn crash_with_lost_write(group: &mut Group, cursor: &str, seed: u64) {
    // A single server commits everything that reaches its disk.
    let is_lost = group.is_replicated();
    group.leader.say(&format!("SET k0 {}", if is_lost { LOST } else { "uncertain" }));
    if is_lost {
        group.leader.server.engine().sync();
        assert!(!group.leader.events(&mut cursor.to_owned(), "").contains(LOST));
    }
    group.crash(seed);
}

/// `prepare` runs before each compaction, and after each crash: a node that has just started cannot
/// read its archive yet. `is_pinned` is false if `prepare` saves the log elsewhere.
pub(super) fn run(mut group: Group, seed: u64, is_pinned: bool, prepare: &dyn Fn(&mut Store)) {
    let mut rng = Rng::with_seed(seed);
    (0..10).for_each(|_| write_some(&mut group.leader, &mut rng));
    group.commit();
    let mut cursor = group.leader.cursor();
    (0..3).for_each(|_| write_some(&mut group.leader, &mut rng));
    group.commit();
    let (mut data, mut saved) = (copy_all(&mut group.leader), String::new());
    for step in 0..=STEPS {
        let store = &mut group.leader;
        match if step == 0 { 0 } else { rng.u8(..100) } {
            0..10 => {
                saved.clone_from(&cursor);
                if is_pinned {
                    assert_eq!(store.say(&format!("FERRICSTORE.CONSUMER SET c {saved}")), "OK");
                }
            }
            10..35 => {
                let events = store.page(&mut cursor, &format!("COUNT {}", rng.u8(1..12)));
                events.iter().for_each(|event| apply(store, event, &mut data));
            }
            35..38 if is_pinned => cursor = store.say("FERRICSTORE.CONSUMER GET c"),
            35..38 => cursor.clone_from(&saved),
            38..42 => {
                crash_with_lost_write(&mut group, &cursor, rng.u64(..));
                prepare(&mut group.leader);
            }
            42..47 => {
                prepare(store);
                store.end_leases();
                group.compact();
            }
            _ => write_some(store, &mut rng),
        }
        group.commit();
        if step % 50 == 0 {
            let (store, mut before) = (&mut group.leader, String::new());
            while before != cursor {
                before.clone_from(&cursor);
                store.page(&mut cursor, "").iter().for_each(|it| apply(store, it, &mut data));
            }
            assert!(data == copy_all(store), "seed {seed}, step {step}");
        }
    }
    assert!(!group.leader.has_first_segment(), "seed {seed}: nothing was compacted");
}

pub(super) fn seeds() -> std::ops::Range<u64> {
    ferric_test_support::seeds(2)
}

#[test]
fn a_consumer_converges_through_crashes_and_compaction() {
    seeds().for_each(|seed| run(Group::single(open), seed, true, &|_| ()));
}

#[test]
#[ignore = "slow"]
fn a_consumer_converges_through_failovers() {
    seeds().for_each(|seed| run(Group::replicated(), seed, true, &|_| ()));
}
