//! Random commands are fair, whatever was deleted before. A simulation fixes their seeds.

use std::collections::{BTreeMap, BTreeSet};

use ferric_engine::io::sim::SimIo;
use ferric_runtime::sim;
use ferric_test_support::{assert_uniform, first_seed};

use super::keyed::members;
use super::store::Store;
use crate::testing::encode;

/// How often each element comes up on average.
const DRAWS_PER_ELEMENT: usize = 6;

/// The commands of a type.
struct Type {
    add: &'static str,
    scan: &'static str,
    remove: &'static str,
    draw: &'static str,
}

const SET: Type = Type { add: "SADD", scan: "SSCAN", remove: "SREM", draw: "SRANDMEMBER" };
const HASH: Type = Type { add: "HSET", scan: "HSCAN", remove: "HDEL", draw: "HRANDFIELD" };
const SORTED: Type = Type { add: "ZADD", scan: "ZSCAN", remove: "ZREM", draw: "ZRANDMEMBER" };

/// They are long, so that few fill many chunks and pages.
fn names(count: usize) -> Vec<String> {
    (0..count).map(|n| format!("m{n:0199}")).collect()
}

fn add(store: &mut Store, kind: &Type, key: &str, names: &[String]) {
    let element = |name: &String| match kind.add {
        "HSET" => format!("{name} 1"),
        "ZADD" => format!("1 {name}"),
        _ => name.clone(),
    };
    for names in names.chunks(100) {
        let elements: Vec<String> = names.iter().map(element).collect();
        store.number(&format!("{} {key} {}", kind.add, elements.join(" ")));
    }
}

/// The names in the order in which a scan returns them.
fn scanned(store: &mut Store, scan: &str) -> Vec<String> {
    let mut names = Vec::new();
    let mut cursor = "0".to_owned();
    loop {
        let reply = store.run(&format!("{scan} {cursor} COUNT 100"));
        names.extend(members(&reply).into_iter().map(str::to_owned));
        cursor = reply.lines().nth(2).expect("a cursor").to_owned();
        if cursor == "0" {
            return names;
        }
    }
}

/// Fills the key `k`, and removes what a scan returns first. Returns the `left` other names.
fn thin_out(store: &mut Store, kind: &Type, count: usize, left: usize) -> Vec<String> {
    add(store, kind, "k", &names(count));
    store.page_records();
    let mut removed = scanned(store, &format!("{} k", kind.scan));
    let left = removed.split_off(count - left);
    for names in removed.chunks(100) {
        store.number(&format!("{} k {}", kind.remove, names.join(" ")));
    }
    left
}

/// Repeats `draw`, which returns `size` of the names, until each should have come up several times.
fn assert_draws(what: &str, names: &[String], size: usize, mut draw: impl FnMut() -> String) {
    let mut counts: BTreeMap<&str, u32> = names.iter().map(|name| (&**name, 0)).collect();
    for _ in 0..(DRAWS_PER_ELEMENT * names.len()).div_ceil(size) {
        let reply = draw();
        assert_eq!(members(&reply).len(), size, "{what}");
        members(&reply).into_iter().for_each(|name| *counts.get_mut(name).expect(what) += 1);
    }
    assert_uniform(what, counts.into_values(), names.len());
}

/// Draws in every way that has an algorithm of its own.
fn assert_fair(store: &mut Store, kind: &Type, key: &str, names: &[String]) {
    let single = format!("{} {key}", kind.draw);
    assert_draws(&single, names, 1, || store.run(&single));
    let len = names.len() as i64;
    for count in [5, len * 3 / 10, len / 2, -5, -len] {
        let command = format!("{single} {count}");
        assert_draws(&command, names, count.unsigned_abs() as usize, || {
            let reply = store.run(&command);
            let distinct: BTreeSet<_> = members(&reply).into_iter().collect();
            assert!(count < 0 || distinct.len() as i64 == count, "{command}");
            reply
        });
    }
    if kind.add == SET.add {
        let count = names.len() * 3 / 10;
        assert_draws("SPOP", names, count, || {
            let reply = store.run(&format!("SPOP {key} {count}"));
            let added = store.number(&format!("SADD {key} {}", members(&reply).join(" ")));
            assert_eq!(added, count as u64);
            reply
        });
    }
}

#[test]
fn draws_are_fair_in_a_set_that_a_scan_has_thinned_out() {
    sim::run(first_seed(), || {
        let mut store = Store::new(0, u64::MAX);
        let left = thin_out(&mut store, &SET, 1500, 100);
        assert_fair(&mut store, &SET, "k", &left);
    });
}

#[test]
#[ignore = "slow"]
fn draws_are_fair_in_every_representation_of_a_part_of_a_scan() {
    for kind in [SET, HASH, SORTED] {
        for page_size in [0, 2000] {
            sim::run(first_seed(), || {
                let mut store = Store::new(page_size, u64::MAX);
                let left = thin_out(&mut store, &kind, 2000, 120);
                add(&mut store, &kind, "copy", &left);
                assert_eq!(store.page_records() > 0, page_size > 0);
                assert_fair(&mut store, &kind, "k", &left);
                assert_fair(&mut store, &kind, "copy", &left);
                assert_fair(&mut store.reopened(), &kind, "k", &left);
            });
        }
    }
}

#[test]
fn draws_are_fair_in_compact_values() {
    sim::run(first_seed(), || {
        let mut store = Store::new(0, u64::MAX);
        let names: Vec<String> = (0..40).map(|n| format!("m{n}")).collect();
        for kind in [SET, HASH, SORTED] {
            add(&mut store, &kind, kind.add, &names);
            assert_fair(&mut store, &kind, kind.add, &names);
        }
    });
}

#[test]
#[ignore = "slow"]
fn draws_are_fair_among_the_fields_that_have_not_expired() {
    for page_size in [0, 2000] {
        for count in [200, 1000] {
            sim::run(first_seed(), || {
                let mut store = Store::new(page_size, u64::MAX);
                store.run("DEBUG SET-ACTIVE-EXPIRE 0");
                add(&mut store, &HASH, "k", &names(count));
                store.page_records();
                let mut expired = scanned(&mut store, "HSCAN k");
                let left = expired.split_off(count - 50);
                for names in expired.chunks(50) {
                    store.run(&format!("HEXPIRE k 100 FIELDS 50 {}", names.join(" ")));
                }
                store.pass_time(200_000);
                assert_fair(&mut store, &HASH, "k", &left);
            });
        }
    }
}

/// Runs a command for each key, in one pipeline.
fn for_keys(store: &mut Store, command: &str, keys: &[String], arguments: &[&str]) {
    let request = |key: &String| {
        let words = [command, key].into_iter().chain(arguments.iter().copied());
        encode(&words.map(str::as_bytes).collect::<Vec<_>>())
    };
    store.send(&keys.iter().flat_map(request).collect::<Vec<u8>>());
}

fn with_keys(count: usize) -> Store {
    let disk = (SimIo::new(), "store");
    let mut store = Store::open_with(disk, 0, u64::MAX, 1_800_000_000_000, |it| it.shards = 16);
    let keys: Vec<String> = (0..count).map(|n| format!("m{n}")).collect();
    for_keys(&mut store, "SET", &keys, &["1"]);
    store
}

#[test]
fn randomkey_is_fair_after_a_scan_has_deleted_most_keys() {
    sim::run(first_seed(), || {
        let mut store = with_keys(2000);
        let mut deleted = scanned(&mut store, "SCAN");
        let left = deleted.split_off(1800);
        for_keys(&mut store, "DEL", &deleted, &[]);
        assert_draws("RANDOMKEY", &left, 1, || store.run("RANDOMKEY"));
        let mut store = store.reopened();
        assert_draws("RANDOMKEY after a start", &left, 1, || store.run("RANDOMKEY"));
    });
}

#[test]
#[ignore = "slow"]
fn randomkey_finds_the_few_keys_among_many_that_have_expired() {
    sim::run(first_seed(), || {
        let mut store = with_keys(4);
        let left = scanned(&mut store, "SCAN");
        store.run("DEBUG SET-ACTIVE-EXPIRE 0");
        let expired: Vec<String> = (0..8000).map(|n| format!("expired:{n}")).collect();
        for_keys(&mut store, "SET", &expired, &["1", "EX", "100"]);
        store.pass_time(200_000);
        assert_draws("RANDOMKEY", &left, 1, || store.run("RANDOMKEY"));
        assert!(store.long_calls > 0, "the draws have always found a key");
    });
}

#[test]
fn eviction_samples_all_keys_alike_after_a_scan_has_emptied_most_shards() {
    sim::run(first_seed(), || {
        let mut store = with_keys(1000);
        let mut deleted = scanned(&mut store, "SCAN");
        let left = deleted.split_off(780);
        for_keys(&mut store, "DEL", &deleted, &[]);
        for_keys(&mut store, "EXPIRE", &left, &["1000"]);
        for expiring in [false, true] {
            let mut access = store.engine().enter(0);
            let mut victim = || {
                let victim = access.victim(ferric_engine::Order::Random, expiring, 1, |_| true);
                let name = access.name_of(&victim.expect("free").expect("a key"));
                String::from_utf8(name.expect("in memory").expect("there").into()).expect("text")
            };
            // Consecutive victims often share a shard, so only every twentieth counts.
            assert_draws("victims", &left, 1, || (0..20).fold(String::new(), |_, _| victim()));
        }
    });
}
