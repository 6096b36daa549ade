//! How values with pages count against `maxmemory`.

use super::store::{LITTLE_MEMORY, Store};
use super::{element, fill};

/// A store with 400 KB in the list `q`, and a limit that this does not fit twice.
fn limited(page_size: usize, memory: u64) -> Store {
    let mut store = Store::new(page_size, memory);
    fill(&mut store, "RPUSH", "q", 400);
    store.run("CONFIG SET maxmemory 500000 maxmemory-policy allkeys-random");
    store
}

fn assert_nothing_is_evicted(store: &mut Store, case: &str) {
    assert_eq!(store.run("SET a 1"), "+OK\r\n", "{case}");
    assert_eq!(store.fixture.server.config().eviction().evicted(), 0, "{case}");
}

#[test]
fn a_value_counts_once_while_it_gets_pages() {
    for (add, change) in [("RPUSH", "LPOP q"), ("XADD", "XADD q 999-1 f v")] {
        let mut store = Store::new(0, u64::MAX);
        fill(&mut store, add, "q", 400);
        store.run("CONFIG SET maxmemory 500000 maxmemory-policy allkeys-random page-size 4000");
        store.run(change);
        assert!(store.stats().data_bytes < 500_000, "{add}: {:?}", store.stats());
        assert_nothing_is_evicted(&mut store, add);
        assert!(store.page_records() > 50);
        assert!(store.stats().data_bytes > 390_000, "{add}: {:?}", store.stats());
    }
}

#[test]
#[ignore = "slow"]
fn released_pages_do_not_count_until_they_are_collected() {
    let push = format!("RPUSH other {}", vec![element(0); 400].join(" "));
    for way in ["LPOP q 399", "LTRIM q 0 0", "SET q 1", "RENAME k q", "PEXPIRE q 1"] {
        let mut store = limited(4000, u64::MAX);
        store.run("SET k 1");
        store.run(way);
        store.pass_time(10_000);
        store.run("EXISTS q");
        store.run(&push);
        assert_nothing_is_evicted(&mut store, way);
        assert_eq!(store.number("LLEN other"), 400, "{way}");
    }
}

#[test]
fn garbage_from_before_a_crash_evicts_nothing() {
    let mut store = limited(4000, LITTLE_MEMORY);
    store.run("LTRIM q 0 9");
    let mut store = store.crashed(1);
    store.run("CONFIG SET maxmemory 100000 maxmemory-policy allkeys-random");
    assert_nothing_is_evicted(&mut store, "after a crash");
    assert_eq!(store.number("LLEN q"), 10);
}

#[test]
fn a_busy_consumer_does_not_suspend_the_limit() {
    let mut store = limited(4000, u64::MAX);
    store.run("CONFIG SET maxmemory 300000 maxmemory-policy noeviction");
    for _ in 0..5 {
        store.run("LPOP q");
        assert!(store.run("SET a 1").starts_with("-OOM"));
    }
}
