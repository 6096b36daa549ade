//! Collections with pages. The tests here use lists and streams.

mod background;
mod cloud_tier;
mod cold;
mod embedded;
mod fairness;
mod field_expiry;
mod full_disk;
mod groups;
mod keyed;
mod keyed_damage;
mod keyed_model;
mod keyed_space;
mod model;
mod progress;
mod reserved;
mod root_damage;
mod size;
mod small_changes;
mod stale;
mod steps;
mod store;
mod streamed;
mod transactions;
mod whole_copy;

use ferric_engine::io::{Io, OpenMode};
use ferric_engine::{Keep, tools};
use ferric_test_support::Deadline;
use ferric_values::StoredValue;
use ferric_values::list::{End, List};

use crate::node::context::Fault;
use store::{LITTLE_MEMORY, Store};

/// Adds `count` numbered elements of 1,000 bytes to the list or stream `key`.
fn fill(store: &mut Store, command: &str, key: &str, count: usize) {
    for n in 1..=count {
        match command {
            "XADD" => store.run(&format!("XADD {key} {n}-1 f {}", element(n))),
            _ => store.run(&format!("{command} {key} {}", element(n))),
        };
    }
}

fn element(n: usize) -> String {
    format!("e{n:0999}")
}

fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

#[test]
#[ignore = "slow"]
fn a_queue_larger_than_memory_keeps_little_in_its_root() {
    for (add, length, last) in
        [("RPUSH", "LLEN", "LINDEX q -1"), ("XADD", "XLEN", "XRANGE q 1500 +")]
    {
        let mut store = Store::new(0, LITTLE_MEMORY);
        fill(&mut store, add, "q", 1500);
        assert!(store.stats().object_bytes < 100_000, "{:?}", store.stats());
        assert!(store.number("MEMORY USAGE q") > 1_500_000);
        assert_eq!(store.number("DBSIZE"), 1);
        let mut store = store.reopened();
        assert_eq!(store.number(&format!("{length} q")), 1500);
        assert!(store.run(last).contains(&element(1500)));
        assert!(store.stats().object_bytes < 100_000, "{:?}", store.stats());
    }
}

#[test]
fn once_changes_a_list_whose_pages_are_on_disk_once() {
    let mut store = Store::new(0, LITTLE_MEMORY);
    fill(&mut store, "RPUSH", "q", 600);
    let mut store = store.reopened();
    let remove = format!("ONCE c 600 LREM q 1 {}", element(300));
    for _ in 0..2 {
        assert_eq!(store.run("ONCE a 600 LMOVE q q LEFT RIGHT"), bulk(&element(1)));
        assert!(store.run("ONCE b 600 LPOP q 100").ends_with(&bulk(&element(101))));
        assert_eq!(store.number(&remove), 1);
        assert_eq!(store.number("LLEN q"), 499);
        store = store.crashed(1);
    }
}

#[test]
#[ignore = "slow"]
fn many_medium_queues_share_a_small_budget() {
    let mut store = Store::new(0, 8 << 20);
    let batch = vec![element(0); 10].join(" ");
    for round in 0..12 {
        (0..60).for_each(|queue| _ = store.run(&format!("RPUSH q{queue} {batch}")));
        if round == 0 {
            store.engine().sweep_now();
        }
    }
    store.engine().tidy_pages();
    // Each is below the size at which a value gets pages while memory is plentiful.
    assert!(store.stats().object_bytes < 60 * 120_000 / 2, "{:?}", store.stats());
    assert!(store.stats().page_records > 60);
}

#[test]
#[ignore = "slow"]
fn a_consumer_finds_its_pages_read_ahead() {
    let mut store = Store::new(4000, u64::MAX);
    fill(&mut store, "RPUSH", "q", 400);
    store.memory = 6 << 20;
    fill(&mut store, "RPUSH", "other", 2500);
    let mut store = store.reopened();
    store.engine().sweep_now();
    assert_eq!(store.run("LPOP q"), bulk(&element(1)));
    // Only one page was requested.
    store.wait_until(|stats| stats.fetched >= 5);
    assert_eq!(store.number("LLEN q"), 399);
}

#[test]
fn pipelined_pops_from_many_cold_queues_fetch_their_pages_together() {
    let mut store = Store::new(2000, u64::MAX);
    (0..40).for_each(|queue| fill(&mut store, "RPUSH", &format!("q{queue}"), 4));
    store.memory = 8 << 20;
    let filler = "x".repeat(50_000);
    (0..200).for_each(|key| _ = store.run(&format!("SET {key} {filler}")));
    let mut store = store.reopened();
    store.page_records();
    for (pop, expected) in [("LPOP", 1), ("RPOP", 4)] {
        let pops: String = (0..40).map(|queue| format!("{pop} q{queue}\r\n")).collect();
        store.cold_stops = 0;
        assert_eq!(store.send(pops.as_bytes()), bulk(&element(expected)).repeat(40).as_bytes());
        assert!((1..10).contains(&store.cold_stops), "{pop}: {} stops", store.cold_stops);
    }
}

#[test]
fn a_value_without_pages_is_converted_in_the_background() {
    let mut store = Store::new(0, u64::MAX);
    fill(&mut store, "RPUSH", "list", 100);
    fill(&mut store, "XADD", "stream", 100);
    let digest = store.run("DEBUG DIGEST");
    assert_eq!(store.page_records(), 0);
    store.run("CONFIG SET page-size 5000");
    assert!(store.page_records() > 30);
    assert!(store.stats().object_bytes < 30_000, "{:?}", store.stats());
    assert_eq!(store.run("DEBUG DIGEST"), digest);
}

#[test]
fn pages_are_freed_however_their_value_is_removed() {
    let ways =
        ["DEL q", "SET q 1", "FLUSHDB", "LPOP q 50", "LTRIM q 1 0", "PEXPIREAT q 1", "RENAME k q"];
    for way in ways {
        let mut store = Store::new(2000, u64::MAX);
        store.run("SET k 1");
        fill(&mut store, "RPUSH", "q", 50);
        assert_eq!(store.page_records(), 26, "{way}");
        store.run(way);
        // After a restart the store has to discover the unused pages itself.
        assert_eq!(store.crashed(1).page_records(), 0, "{way}");
        assert_eq!(store.page_records(), 0, "{way}");
    }
}

#[test]
fn pages_are_freed_when_their_value_expires() {
    let mut store = Store::new(2000, u64::MAX);
    fill(&mut store, "XADD", "q", 20);
    store.run("PEXPIRE q 1000");
    assert!(store.page_records() > 0);
    store.pass_time(10_000);
    assert_eq!(store.number("EXISTS q"), 0);
    assert_eq!(store.page_records(), 0);
}

#[test]
fn copies_share_pages_until_the_last_one_is_removed() {
    let mut store = Store::new(2000, u64::MAX);
    fill(&mut store, "RPUSH", "a", 20);
    let written = store.stats().pages_written;
    for command in ["COPY a b DB 1", "RENAME a c", "MOVE c 2", "SWAPDB 1 0", "LPOP b 10"] {
        assert!(!store.run(command).starts_with('-'), "{command}");
    }
    assert_eq!((store.page_records(), store.stats().pages_written), (10 + 2, written));
    store.run("SELECT 2");
    assert_eq!(store.run("LINDEX c 0"), bulk(&element(1)));
    store.run("FLUSHDB");
    assert_eq!(store.page_records(), 5 + 1);
    assert_eq!(store.crashed(1).run("LINDEX b 0"), bulk(&element(11)));
}

#[test]
fn a_long_read_keeps_its_pages_while_the_value_is_deleted() {
    let mut store = Store::new(2000, u64::MAX);
    fill(&mut store, "RPUSH", "q", 20);
    let engine = std::sync::Arc::clone(store.engine());
    let mut access = engine.enter(0);
    let key = access.key(0, ferric_commands::slot::shard_of(b"q", 3), b"q");
    let read = access.lock(&key).read_pages(&key, Keep::Pages, |entry, pages| {
        assert_eq!(store.number("DEL q"), 1);
        assert_eq!(store.page_records(), 11);
        let (view, mut count) = (StoredValue::<List>::of(entry)?.view, 0);
        view.visit::<Fault>(0..20, End::Left, pages, |found| {
            count += 1;
            assert_eq!(found, element(count).as_bytes());
            Ok(std::ops::ControlFlow::Continue(()))
        })?;
        Ok::<_, Fault>(count)
    });
    assert_eq!(read, Ok(Ok(20)));
    assert_eq!(store.page_records(), 0);
}

#[test]
fn slices_that_edits_leave_behind_are_merged() {
    let mut store = Store::new(2000, u64::MAX);
    store.run("CONFIG SET stream-node-max-entries 1");
    let (filler, mut unwanted) = ("x".repeat(100), String::new());
    for n in 1..=100 {
        store.run(&format!("RPUSH q {n:0100} {}", [&*filler; 19].join(" ")));
        store.run(&format!("XADD s {n}-1 f kept"));
        store.run(&format!("XADD s {n}-2 f {}", filler.repeat(20)));
        unwanted += &format!(" {n}-2");
    }
    let before = store.page_records();
    assert_eq!(store.number(&format!("LREM q 0 {filler}")), 1900);
    assert_eq!(store.number(&format!("XDEL s{unwanted}")), 100);
    let digest = store.run("DEBUG DIGEST");
    assert!(store.page_records() < before / 3, "{} of {before}", store.page_records());
    assert_eq!(store.run("DEBUG DIGEST"), digest);
}

#[test]
fn eviction_counts_pages_and_takes_no_more_than_it_needs() {
    let mut store = Store::new(4000, u64::MAX);
    for queue in 0..4 {
        fill(&mut store, "RPUSH", &format!("q{queue}"), 100);
    }
    store.run("CONFIG SET maxmemory-policy allkeys-random");
    let limit = store.stats().data_bytes - 20_000;
    store.run(&format!("CONFIG SET maxmemory {limit}"));
    store.wait_until(|stats| stats.data_bytes <= limit);
    assert_eq!(store.number("DBSIZE"), 3);
    assert_eq!(store.page_records(), 3 * 26);
    assert!(!store.run("DEBUG DIGEST").starts_with('-'));
}

#[test]
#[ignore = "slow"]
fn popping_frees_a_full_disk() {
    let mut store = Store::new(4000, u64::MAX);
    store.fixture.disk.disk_full_after(4 << 20);
    let push = format!("RPUSH q {}", vec![element(7); 8].join(" "));
    while !store.run(&push).starts_with("-MISCONF") {}
    let len = store.number("LLEN q");
    assert!(len > 1000, "only {len} elements fit");
    assert_eq!(store.run("LPOP q"), bulk(&element(7)));
    assert_eq!(store.run("LTRIM q -100 -1"), "+OK\r\n");
    store.wait_until(|stats| stats.page_records < 40);
    let deadline = Deadline::start();
    while store.run(&push).starts_with("-MISCONF") {
        assert!(!deadline.has_passed(), "the space never came back");
        store.engine().sweep_now();
    }
}

#[test]
fn a_corrupt_page_is_reported_and_can_be_trimmed_away() {
    let mut store = Store::new(2000, LITTLE_MEMORY);
    // Compaction would compress the page, which the test searches for below.
    store.engine().pause_compaction(true);
    store.run(&format!("RPUSH q {} {}", "a".repeat(1000), "b".repeat(1000)));
    fill(&mut store, "RPUSH", "q", 500);
    store.engine().close().expect("it closes");
    let (disk, page) = (&store.fixture.disk, format!("a{}", "b".repeat(10)));
    for path in disk.file_names() {
        let file = disk.open(&path, OpenMode::Read).expect("a file");
        let mut bytes = vec![0; file.len().expect("a length") as usize];
        file.read_exact_at(&mut bytes, 0).expect("its bytes");
        if let Some(at) = bytes.windows(page.len()).position(|it| it == page.as_bytes()) {
            disk.corrupt(&path, at as u64, 1).expect("a flipped bit");
        }
    }
    let damaged = std::sync::Arc::new(disk.snapshot());
    let mut store = store.reopened();
    let refusal =
        "-ERR the page with elements 0 to 1 is damaged or lost; trim them to continue\r\n";
    assert_eq!(store.run("LPOP q"), refusal);
    assert_eq!(store.run("LINDEX q 2"), bulk(&element(1)));
    assert_eq!(store.run("LTRIM q 2 -1"), "+OK\r\n");
    assert_eq!(store.run("LPOP q"), bulk(&element(1)));

    // Salvaging keeps the other pages, and counts none as a key.
    let mut settings = tools::Settings::new(damaged.clone());
    let report = tools::salvage("store".as_ref(), "salvaged".as_ref(), &mut settings);
    assert_eq!(report.expect("salvaged").keys.iter().sum::<u64>(), 1);
    let mut store = Store::open((*damaged).clone(), "salvaged", 2000, u64::MAX, store.now_ms);
    assert_eq!(store.run("LINDEX q 1"), refusal);
    assert_eq!(store.run("LRANGE q 2 -1").matches("$1000").count(), 500);
}
