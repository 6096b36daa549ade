//! Large objects stay in memory while they are in use, and take little more to load.

use std::sync::Arc;

use ferric_engine::{Clock, ManualClock, SystemClock};
use ferric_test_support::CapturedLog;

use crate::meter;
use crate::store::Store;

const BUDGET: u64 = 6 << 20;

fn small_store() -> (Store, Arc<ManualClock>) {
    CapturedLog::start();
    let clock = Arc::new(ManualClock::new(SystemClock.now_ms()));
    let shared = Arc::clone(&clock);
    let store = Store::with(move |options| {
        (options.max_memory, options.clock, options.shards) = (BUDGET, Arc::clone(&shared) as _, 1);
    });
    (store, clock)
}

/// The number of log lines that name the key.
fn warnings_about(key: &str) -> usize {
    CapturedLog::start().lines_with(&format!("key \"{key}\"")).len()
}

/// Writes and changes a JSON document of this many kilobytes. Unlike a hash, it never gets pages.
fn add_document(store: &mut Store, key: &str, kilobytes: usize) {
    let text = "x".repeat(1_000);
    let members: Vec<String> = (0..kilobytes).map(|n| format!("\"m{n}\":\"{text}\"")).collect();
    assert_eq!(store.run(&format!("JSON.SET {key} $ {{{}}}", members.join(","))), "+OK");
    assert_eq!(store.run(&format!("JSON.SET {key} .m10 \"y\"")), "+OK");
}

/// Whether reading the document has to wait for its object to be loaded.
fn is_loaded_again(store: &mut Store, key: &str) -> bool {
    let before = store.cold_calls;
    assert_eq!(store.run(&format!("JSON.STRLEN {key} .m10")), ":1");
    store.cold_calls > before
}

/// Writes and reads enough other objects to exceed the remaining memory.
fn use_others(store: &mut Store, round: usize) {
    for n in 0..30 {
        store.fill("HSET", &format!("other:{round}:{n}"), 30, 1_000);
        store.run(&format!("HLEN other:{round}:{n}"));
    }
    store.engine().sweep_now();
}

#[test]
fn a_document_over_the_budget_stays_while_it_is_used_and_is_reported_once() {
    let _shared = meter::shared();
    let (mut store, clock) = small_store();
    add_document(&mut store, "large", 7_000);
    store.engine().sweep_now();
    for round in 0..4 {
        use_others(&mut store, round);
        assert!(!is_loaded_again(&mut store, "large"), "round {round}");
    }
    assert!(store.engine().stats().objects_evicted > 0, "the others have made way");
    assert!(store.run("INFO ferricstore").contains(" objects_over_budget:1 "));
    assert_eq!(warnings_about("large"), 1);
    clock.set(clock.now_ms() + 60_000);
    while store.engine().stats().objects_over_budget > 0 {
        store.engine().sweep_now();
    }
}

#[test]
fn a_value_whose_warning_has_to_wait_is_named_later() {
    let _shared = meter::shared();
    let (mut store, clock) = small_store();
    for key in ["first", "second"] {
        add_document(&mut store, key, 7_000);
        store.engine().sweep_now();
    }
    store.run("DEL second");
    assert_eq!(warnings_about("second"), 0);
    clock.set(clock.now_ms() + 10_000);
    store.engine().sweep_now();
    assert_ne!(warnings_about("second"), 0);
}

#[test]
fn a_list_that_is_about_to_get_pages_is_not_reported() {
    let _shared = meter::shared();
    let (mut store, _clock) = small_store();
    store.run(&format!("RPUSH q{}", format!(" {}", "x".repeat(100_000)).repeat(70)));
    assert_eq!(store.run("LLEN q"), ":70");
    store.engine().sweep_now();
    assert_eq!(warnings_about("q"), 0);
}

#[test]
fn documents_that_compete_with_other_keys_are_loaded_again_at_most_once() {
    let _shared = meter::shared();
    let (mut store, _clock) = small_store();
    let keys = ["first", "second"];
    keys.iter().for_each(|key| add_document(&mut store, key, 1_600));
    let mut loads = [0; 2];
    for round in 0..6 {
        use_others(&mut store, round);
        for (key, loads) in keys.iter().zip(&mut loads) {
            *loads += usize::from(is_loaded_again(&mut store, key));
        }
    }
    assert!(loads.iter().all(|loads| *loads <= 1), "{loads:?}");
}

#[test]
#[ignore = "slow"]
fn loading_a_collection_takes_little_more_than_its_size() {
    let _alone = meter::alone();
    let mut store = Store::with(|options| options.writes_zeros = false);
    // A 16 MB hash, first as deltas and then as a base.
    store.fill("HSET", "key", 16_000, 1_000);
    for is_compacted in [false, true] {
        if is_compacted {
            store.run("HSET key 10 changed");
            store.roll_segment();
            store.compact();
        }
        store = store.reopened();
        store.engine().sweep_now();
        let bytes = meter::transient(|| assert_eq!(store.run("HLEN key"), ":16000"));
        assert!(bytes < 8 << 20, "{bytes}");
    }
}
