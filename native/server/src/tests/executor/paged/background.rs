//! What happens to hashes, sets and sorted sets while no command uses them.

use std::time::Duration;

use ferric_commands::slot::shard_of;
use ferric_engine::Keep;
use ferric_runtime::{sim, thread};

use super::keyed::{ADDITIONS, add, member};
use super::store::Store;

#[test]
#[ignore = "slow"]
fn a_value_that_records_push_out_of_memory_gets_pages() {
    for command in ADDITIONS {
        sim::run(1, || {
            let mut store = Store::new(0, 20 << 20);
            add(&mut store, command, "k", 0..11_000);
            store.pass_time(60_000);
            thread::sleep(Duration::from_secs(10));
            assert_eq!(store.page_records(), 0, "{command}: it fits");
            let value = "v".repeat(30_000);
            (0..800).for_each(|key| _ = store.run(&format!("SET {key} {value}")));
            // Cold reads move the budget from objects to records.
            (0..300).for_each(|key| _ = store.run(&format!("STRLEN {key}")));
            thread::sleep(Duration::from_secs(5));
            let stats = store.stats();
            assert!(stats.page_records > 100 && stats.objects_loaded == 0, "{command}: {stats:?}");
        });
    }
}

#[test]
#[ignore = "slow"]
fn an_idle_root_with_many_deltas_gets_one_new_base() {
    sim::run(1, || {
        // With such long pages, the root holds all of the later changes.
        let mut store = Store::new(150_000, u64::MAX);
        // Compaction would write a base for each of the small segments.
        store.engine().pause_compaction(true);
        // Converted only afterwards, so that the root begins without changes.
        store.run("CONFIG SET page-size 0");
        add(&mut store, "HSET", "k", 0..1600);
        store.run("CONFIG SET page-size 150000");
        assert!(store.page_records() > 0);
        // Until the converted object has been freed.
        thread::sleep(Duration::from_secs(1));
        // The gauge also counts the table of chains, so only its growth shows the root's size.
        let written_back = store.stats().object_bytes;
        add(&mut store, "HSET", "k", 1600..2100);
        assert!(store.stats().object_bytes > written_back + 100_000);
        thread::sleep(Duration::from_secs(10));
        let before = store.stats().base_rewrites;
        for n in 0..400 {
            store.run(&format!("HSET k {} {n}", member(0)));
            thread::sleep(Duration::from_millis(50));
        }
        assert_eq!(store.stats().base_rewrites, before, "not while it changes");
        thread::sleep(Duration::from_secs(30));
        assert_eq!(store.stats().base_rewrites, before + 1);
        assert_eq!(store.reopened().run(&format!("HGET k {}", member(0))), super::bulk("399"));
    });
}

#[test]
#[ignore = "slow"]
fn a_root_that_was_busy_until_the_store_closed_loads_with_few_reads() {
    const DELTAS: u64 = 1200;
    sim::run(1, || {
        // With such long pages, the root holds all of the later changes.
        let mut store = Store::new(150_000, u64::MAX);
        // Compaction would write a base for each of the small segments.
        store.engine().pause_compaction(true);
        add(&mut store, "HSET", "k", 0..1600);
        assert!(store.page_records() > 0);
        add(&mut store, "HSET", "k", 1600..2100);
        thread::sleep(Duration::from_secs(10));
        (1..=DELTAS).for_each(|n| _ = store.run(&format!("HSET k {} {n}", member(0))));
        store.engine().close().expect("it closes");
        let before = store.fixture.disk.calls();
        let mut store = store.reopened();
        assert_eq!(store.run(&format!("HGET k {}", member(0))), super::bulk(&DELTAS.to_string()));
        let calls = store.fixture.disk.calls() - before;
        assert!(calls < DELTAS, "{calls} calls of the disk");
    });
}

#[test]
fn a_conversion_waits_for_a_key_that_stays_reserved() {
    sim::run(1, || {
        let mut store = Store::new(0, u64::MAX);
        add(&mut store, "HSET", "k", 0..1600);
        store.run("CONFIG SET page-size 4000");
        let engine = store.engine().clone();
        let mut access = engine.enter(store.now_ms);
        access.set_blocking(true);
        let key = access.key(0, shard_of(b"k", store.fixture.server.shards()), b"k");
        // As a transaction does while it reads from disk.
        let hold = || thread::sleep(Duration::from_secs(20));
        access.acquire(&key).expect("free").suspend(&[], Keep::Keys, hold).expect("in memory");
        drop(access);
        assert_eq!(store.stats().page_records, 0);
        thread::sleep(Duration::from_secs(2));
        assert!(store.run("INFO ferricstore").contains("failed_conversions:0\r\n"));
        assert!(store.stats().page_records > 0);
    });
}
