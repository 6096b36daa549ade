//! Hashes, sets and sorted sets with pages.

use std::collections::BTreeSet;
use std::ops::Range;

use super::bulk;
use super::store::{LITTLE_MEMORY, Store};
use crate::testing::encode;

pub(super) const ADDITIONS: [&str; 3] = ["HSET", "SADD", "ZADD"];

pub(super) fn member(n: usize) -> String {
    format!("m{n:0199}")
}

/// Adds numbered elements of 200 bytes. A field's value and a member's score is its number.
pub(super) fn add(store: &mut Store, command: &str, key: &str, numbers: Range<usize>) {
    add_named(store, (command, key), numbers, member);
}

fn add_named(
    store: &mut Store,
    (command, key): (&str, &str),
    numbers: Range<usize>,
    member: fn(usize) -> String,
) {
    for first in numbers.clone().step_by(100) {
        let elements = (first..numbers.end.min(first + 100)).map(|n| match command {
            "HSET" => format!("{} {n}", member(n)),
            "ZADD" => format!("{n} {}", member(n)),
            _ => member(n),
        });
        store.number(&format!("{command} {key} {}", elements.collect::<Vec<_>>().join(" ")));
    }
}

fn long_member(n: usize) -> String {
    format!("m{n:x<999}")
}

/// [`add`] with elements of 1,000 bytes. A test's cost depends mostly on the number of elements, so
/// these fill the memory budget more cheaply.
fn add_long(store: &mut Store, command: &str, key: &str, numbers: Range<usize>) {
    add_named(store, (command, key), numbers, long_member);
}

/// A store whose key `k` has this many elements, in pages.
fn with_pages(command: &str, count: usize) -> Store {
    let mut store = Store::new(2000, u64::MAX);
    add(&mut store, command, "k", 0..count);
    assert!(store.page_records() as usize > count / 20);
    store
}

/// The members in a reply.
pub(super) fn members(reply: &str) -> Vec<&str> {
    reply.lines().filter(|line| line.starts_with('m')).collect()
}

#[test]
#[ignore = "slow"]
fn a_value_larger_than_memory_gets_pages_and_a_lookup_reads_one() {
    let reads = [
        ("HLEN", "HEXISTS", ":1\r\n"),
        ("SCARD", "SISMEMBER", ":1\r\n"),
        ("ZCARD", "ZSCORE", "$3\r\n777\r\n"),
    ];
    for (command, (length, lookup, found)) in ADDITIONS.into_iter().zip(reads) {
        let mut store = Store::new(0, LITTLE_MEMORY);
        add_long(&mut store, command, "k", 0..2400);
        assert!(store.page_records() > 500, "{command}");
        assert!(store.stats().object_bytes < 400_000, "{:?}", store.stats());
        let mut store = store.reopened();
        // Reads the names of all pages, which would count as fetches below.
        store.page_records();
        assert_eq!(store.number(&format!("{length} k")), 2400);
        let before = store.stats().fetched;
        assert_eq!(store.number(&format!("{length} k")), 2400);
        assert_eq!(store.run(&format!("{lookup} k {}", long_member(777))), found);
        assert!(store.stats().fetched <= before + 1, "{command}");
    }
}

#[test]
#[ignore = "slow"]
fn a_value_that_fits_or_has_a_compact_encoding_gets_no_pages() {
    let mut store = Store::new(0, 1 << 30);
    ADDITIONS.into_iter().for_each(|command| add(&mut store, command, command, 0..5000));
    assert_eq!(store.page_records(), 0);
    store.run("FLUSHALL");
    store.run("CONFIG SET page-size 100");
    (0..100).for_each(|n| _ = store.run(&format!("HSET h {} 1", 99 - n)));
    assert_eq!(store.page_records(), 0);
    assert!(store.run("HKEYS h").starts_with("*100\r\n$2\r\n99\r\n$2\r\n98\r\n"));
}

#[test]
#[ignore = "slow"]
#[allow(clippy::disallowed_methods, reason = "the race needs real threads")]
fn writes_during_a_conversion_are_kept() {
    let (mut plain, mut paged) = (Store::new(0, u64::MAX), Store::new(0, u64::MAX));
    for store in [&mut plain, &mut paged] {
        add(store, "ZADD", "k", 0..8000);
    }
    paged.run("CONFIG SET page-size 3000");
    let engine = std::sync::Arc::clone(paged.engine());
    std::thread::scope(|scope| {
        let conversion = scope.spawn(|| engine.tidy_pages());
        for n in (0..).take_while(|&n| n < 50 || !conversion.is_finished()) {
            for command in [format!("ZINCRBY k 0.5 {}", member(n * 7)), "ZPOPMAX k".to_owned()] {
                assert_eq!(paged.run(&command), plain.run(&command));
            }
        }
    });
    assert!(paged.page_records() > 400);
    assert_eq!(paged.crashed(1).run("DEBUG DIGEST"), plain.run("DEBUG DIGEST"));
}

#[test]
fn a_conversion_does_not_abort_a_watching_transaction() {
    let mut store = Store::new(0, u64::MAX);
    add(&mut store, "SADD", "k", 0..300);
    store.run("WATCH k");
    store.run("CONFIG SET page-size 2000");
    assert!(store.page_records() > 0);
    assert!(store.send(b"MULTI\r\nSCARD k\r\nEXEC\r\n").ends_with(b"*1\r\n:300\r\n"));
}

#[test]
#[ignore = "slow"]
fn a_scan_finds_every_lasting_element_once_while_pages_are_replaced() {
    for (command, scan) in ADDITIONS.into_iter().zip(["HSCAN", "SSCAN", "ZSCAN"]) {
        let (mut store, mut cursor) = (with_pages(command, 1000), "0".to_owned());
        let mut seen = BTreeSet::new();
        for step in 0.. {
            let reply = store.run(&format!("{scan} k {cursor} COUNT 40"));
            members(&reply).into_iter().for_each(|it| assert!(seen.insert(it.to_owned())));
            cursor = reply.lines().nth(2).expect("a cursor").to_owned();
            if cursor == "0" {
                break;
            }
            add(&mut store, command, "k", 1000 + 20 * step..1020 + 20 * step);
            if step == 10 {
                store = store.reopened();
            }
        }
        assert!((0..1000).all(|n| seen.contains(&member(n))), "{scan}");
    }
}

#[test]
fn random_elements_are_distinct_and_come_from_all_pages() {
    for (command, draw) in ADDITIONS.into_iter().zip(["HRANDFIELD", "SRANDMEMBER", "ZRANDMEMBER"]) {
        let mut store = with_pages(command, 200);
        for count in [5, 60, 150, 200] {
            let reply = store.run(&format!("{draw} k {count}"));
            assert_eq!(members(&reply).into_iter().collect::<BTreeSet<_>>().len(), count, "{draw}");
        }
        let drawn: BTreeSet<String> = (0..600).map(|_| store.run(&format!("{draw} k"))).collect();
        assert!(drawn.len() > 170, "{draw}: {}", drawn.len());
    }
}

#[test]
fn spop_empties_a_cold_set_without_repeats() {
    let mut store = with_pages("SADD", 600);
    store.memory = LITTLE_MEMORY;
    let (mut store, mut popped) = (store.reopened(), BTreeSet::new());
    for count in [1, 7, 50, 200, 320, 30] {
        let reply = store.run(&format!("SPOP k {count}"));
        members(&reply).into_iter().for_each(|it| assert!(popped.insert(it.to_owned())));
        assert_eq!(store.number("SCARD k") as usize, 600 - popped.len());
    }
    assert_eq!((popped.len(), store.page_records()), (600, 0));
}

#[test]
#[ignore = "slow"]
fn draws_are_limited_by_their_own_size() {
    let mut store = Store::new(20_000, LITTLE_MEMORY);
    add_long(&mut store, "SADD", "set", 0..5000);
    add_long(&mut store, "HSET", "hash", 0..5000);
    add_long(&mut store, "ZADD", "sorted", 0..100);
    store.page_records();
    for draw in ["SRANDMEMBER set 2000", "HRANDFIELD hash 2000", "SPOP set 2000"] {
        assert_eq!(members(&store.run(draw)).len(), 2000, "{draw}");
    }
    assert_eq!(members(&store.run("SPOP set 2900")).len(), 2900);
    assert!(store.run("ZRANDMEMBER sorted -9223372036854775807").starts_with("-ERR"));
}

#[test]
fn repeated_draws_from_pages_are_limited_by_the_memory_budget() {
    for (command, draw) in [("SADD", "SRANDMEMBER k"), ("HSET", "HRANDFIELD k")] {
        // With little memory, a value that one command writes may stay a plain record until its
        // next use.
        let mut store = Store::new(20_000, u64::MAX);
        add_long(&mut store, command, "k", 0..100);
        assert!(store.page_records() > 0);
        store.memory = LITTLE_MEMORY;
        let mut store = store.reopened();
        assert!(store.run(&format!("{draw} -200")).starts_with("*200\r\n"), "{draw}");
        let reply = store.run(&format!("{draw} -9223372036854775807"));
        assert!(reply.starts_with("-ERR the result would exceed the memory budget"), "{reply}");
    }
}

#[test]
#[ignore = "slow"]
fn commands_that_return_no_values_are_not_limited_by_them() {
    let (mut store, value) = (Store::new(2000, LITTLE_MEMORY), "v".repeat(30_000));
    let names: Vec<_> = (0..200).map(|n| format!("f{n}")).collect();
    names.iter().for_each(|name| _ = store.number(&format!("HSET k {name} {value}")));
    store.page_records();
    for call in ["'HKEYS','k'", "'HRANDFIELD','k',200", "'HRANDFIELD','k',-200"] {
        assert_eq!(store.number(&format!("EVAL return#redis.call({call}) 0")), 200, "{call}");
    }
    let names = names[1..].join(" ");
    for command in ["HTTL k", "HEXPIRE k 100", "HPERSIST k"] {
        assert!(store.run(&format!("{command} FIELDS 199 {names}")).starts_with("*199"));
    }
    assert_eq!(store.number(&format!("HDEL k {names}")), 199);
}

#[test]
#[ignore = "slow"]
fn members_with_a_long_common_prefix_keep_the_root_small() {
    let mut store = Store::new(3000, u64::MAX);
    (0..1000).for_each(|n| _ = store.number(&format!("ZADD k 0 m{n:x>999}")));
    store.page_records();
    assert!(store.stats().object_bytes < 200_000, "{}", store.stats().object_bytes);
}

#[test]
#[ignore = "slow"]
fn a_stored_result_larger_than_memory_is_built_in_pages() {
    let mut store = Store::new(0, LITTLE_MEMORY);
    add_long(&mut store, "SADD", "a", 0..3000);
    add_long(&mut store, "ZADD", "b", 2000..5000);
    store.page_records();
    assert_eq!(store.number("ZUNIONSTORE union 2 a b"), 5000);
    assert_eq!(store.number("SUNIONSTORE copy a a"), 3000);
    assert_eq!(store.number("ZRANGESTORE part union 100 -1"), 4900);
    assert!(
        store.run("ZUNION 2 a b").starts_with("-ERR the result would exceed the memory budget")
    );
    for read in ["'ZRANGE','union',0,-1", "'ZPOPMIN','union',4800"] {
        let reply = store.run(&format!("EVAL return(redis.call({read})) 0"));
        assert!(reply.contains("would exceed the memory budget"), "{read}");
    }
    let mut store = store.crashed(1);
    assert_eq!(store.run(&format!("ZSCORE part {}", long_member(2400))), bulk("2401"));
    assert_eq!(store.number("SINTERCARD 2 a copy"), 3000);
    store.run("FLUSHALL");
    assert_eq!(store.page_records(), 0);
}

#[test]
fn a_result_that_a_script_stores_and_deletes_leaves_no_pages() {
    let mut store = with_pages("SADD", 1000);
    let before = store.page_records();
    store.run("EVAL redis.call('SUNIONSTORE','t','k')return(redis.call('DEL','t')) 0");
    assert_eq!((store.number("EXISTS t"), store.page_records()), (0, before));
}

#[test]
#[ignore = "slow"]
fn a_long_range_is_removed_from_a_copy_alone() {
    let mut store = with_pages("ZADD", 3000);
    store.run("COPY k copy");
    store.run("PEXPIRE k 5000");
    assert_eq!(store.number("ZREMRANGEBYSCORE k 10 2989"), 2980);
    let mut store = store.crashed(1);
    store.page_records();
    assert_eq!(members(&store.run("ZRANGE k 9 10")), [member(9), member(2990)]);
    assert_eq!(store.run(&format!("ZSCORE k {}", member(500))), "$-1\r\n");
    assert_eq!((store.number("PTTL k"), store.number("ZCOUNT copy 0 2999")), (5000, 3000));
    store.run("DEL copy");
    assert!(store.page_records() < 200, "{}", store.page_records());
}

#[test]
fn expired_fields_are_removed_from_cold_pages() {
    let mut store = with_pages("HSET", 400);
    let names: Vec<String> = (1..400).map(member).collect();
    store.run(&format!("HPEXPIRE k 1000 FIELDS 399 {}", names.join(" ")));
    let before = store.page_records();
    store.memory = LITTLE_MEMORY;
    let mut store = store.reopened();
    store.pass_time(2000);
    assert_eq!(store.number("HLEN k"), 1);
    let deadline = ferric_test_support::Deadline::start();
    while store.page_records() > before / 10 {
        assert!(!deadline.has_passed(), "{} of {before} pages", store.page_records());
        store.pass_time(1000);
        store.run("HLEN k");
    }
    assert_eq!(members(&store.run("HKEYS k")), [member(0)]);
}

#[test]
fn expired_fields_are_removed_although_their_pages_are_long() {
    let (mut store, value) = (Store::new(2000, u64::MAX), "v".repeat(100_000));
    store.run("HSET k stays 1");
    (0..40).for_each(|n| _ = store.run(&format!("HSETEX k PX 1000 FIELDS 1 {n} {value}")));
    assert!(store.page_records() > 32);
    let deadline = ferric_test_support::Deadline::start();
    while store.page_records() > 8 {
        assert!(!deadline.has_passed(), "{} pages", store.page_records());
        store.pass_time(2000);
        store.run("PING");
    }
    assert_eq!(store.run("HKEYS k"), "*1\r\n$5\r\nstays\r\n");
}

#[test]
fn a_dump_restores_the_same_value() {
    for command in ADDITIONS {
        let mut store = with_pages(command, 500);
        store.run(&format!("HPEXPIRE k 9000 FIELDS 1 {}", member(3)));
        let reply = store.send(b"DUMP k\r\n");
        let start = reply.iter().position(|&byte| byte == b'\n').expect("a length") + 1;
        let restore = encode(&[b"RESTORE", b"copy", b"0", &reply[start..reply.len() - 2]]);
        assert_eq!(store.send(&restore), b"+OK\r\n");
        assert_eq!(store.run("DEBUG DIGEST-VALUE copy"), store.run("DEBUG DIGEST-VALUE k"));
        let expiry = |key| format!("HPTTL {key} FIELDS 2 {} {}", member(3), member(4));
        assert_eq!(store.run(&expiry("copy")), store.run(&expiry("k")));
    }
}

#[test]
fn pipelined_lookups_fetch_their_pages_together() {
    let mut store = Store::new(0, u64::MAX);
    add_long(&mut store, "HSET", "k", 0..6000);
    // A conversion writes each page once, which additions in random order do not.
    store.run("CONFIG SET page-size 4000");
    assert!(store.page_records() > 1000);
    store.memory = 6 << 20;
    let mut store = store.reopened();
    store.number("HLEN k");
    let lookups: String = (0..40).map(|n| format!("HEXISTS k {}\r\n", long_member(n))).collect();
    store.cold_stops = 0;
    assert_eq!(store.send(lookups.as_bytes()), ":1\r\n".repeat(40).as_bytes());
    assert!((1..10).contains(&store.cold_stops), "{} stops", store.cold_stops);
}

#[test]
#[ignore = "slow"]
fn a_scan_with_a_huge_count_returns_a_part_and_is_not_refused() {
    let mut store = Store::new(0, LITTLE_MEMORY);
    add_long(&mut store, "SADD", "k", 0..5000);
    assert!(store.page_records() > 0);
    let reply = store.run("SSCAN k 0 COUNT 1000000000");
    assert!((1000..5000).contains(&members(&reply).len()), "{}", &reply[..50]);
}

#[test]
#[ignore = "slow"]
fn count_and_limit_keep_only_what_they_return() {
    let mut stores = [Store::new(0, u64::MAX), Store::new(30_000, LITTLE_MEMORY)];
    for store in &mut stores {
        for n in 0..250 {
            // Numbers, so that SORT can take them for scores, in an order unlike their places'.
            let name = format!("{}.{}", n * 77 % 250, "0".repeat(20_000));
            store.number(&format!("GEOADD k {} 50 {name}", f64::from(n) / 100.0));
        }
    }
    assert!(stores[1].page_records() > 100);
    let search = "GEOSEARCH k FROMLONLAT 1.003 50 BYRADIUS 500 km";
    for command in [
        &format!("{search} ASC COUNT 5 WITHDIST"),
        &format!("{search} DESC COUNT 70"),
        "SORT k ALPHA LIMIT 3 5",
        "SORT k DESC LIMIT 20 5",
    ] {
        let [expected, actual] = stores.each_mut().map(|store| store.run(command));
        assert!(actual.starts_with('*') && actual == expected, "{command}: {actual:.100}");
    }
    for command in [search, "SORT k ALPHA"] {
        assert!(stores[1].run(command).starts_with("-ERR the result would exceed"), "{command}");
    }
}

#[test]
fn removing_most_members_writes_only_those_that_remain() {
    let mut store = with_pages("ZADD", 1500);
    store.run("PEXPIRE k 100000000");
    let before = store.stats().pages_written;
    assert_eq!(store.number("ZREMRANGEBYRANK k 10 -21"), 1470);
    assert!(store.stats().pages_written - before < 30, "{:?}", store.stats());
    assert!(store.page_records() < 30);
    let mut store = store.reopened();
    let left: Vec<String> = (0..10).chain(1480..1500).map(member).collect();
    assert_eq!(members(&store.run("ZRANGE k 0 -1")), left);
    assert_eq!(store.run(&format!("ZSCORE k {}", member(1499))), bulk("1499"));
    assert_eq!(store.number("PTTL k"), 100_000_000);
}
