//! Full indexes of a server with an eviction policy.

use ferric_test_support::wait_until;

use super::*;
use crate::features::search::OUT_OF_MEMORY;
use crate::features::search::Search;

/// About twice as many as fit.
const DOCUMENTS: usize = 1000;

fn cache(policy: &str) -> Store {
    let mut store = open_with(SimIo::new(), |options| options.max_memory = 1 << 20);
    store.write(&format!("CONFIG SET maxmemory-policy {policy}; {CREATE}; SET other 1"));
    store
}

fn put(store: &mut Store, number: usize) -> String {
    store.say(&format!("HSET d:{number} tag {number:0900} response r"))
}

#[test]
#[ignore = "slow"]
fn a_full_index_evicts_its_least_recently_used_documents() {
    let _simulation = simulated();
    let mut store = cache("allkeys-lru");
    store.write("HSET d:used tag used response r");
    for number in 0..DOCUMENTS {
        assert_eq!(put(&mut store, number), "2");
        if number % 50 == 0 {
            thread::sleep(Duration::from_secs(2));
            assert_eq!(
                store.say("FT.SEARCH i @tag:{used} RETURN 1 response"),
                "1 d:used response r"
            );
        }
    }
    let kept: usize = store.info("num_docs").parse().expect("a number");
    let evicted = store.server.config().eviction().evicted() as usize;
    assert!(kept > DOCUMENTS / 3 && evicted > DOCUMENTS / 3, "{kept} and {evicted}");
    assert_eq!((kept + evicted, store.say("EXISTS other")), (DOCUMENTS + 1, "1".into()));
}

#[test]
fn a_volatile_policy_evicts_only_documents_that_expire() {
    let _simulation = simulated();
    let mut store = cache("volatile-ttl");
    for number in 0..20 {
        put(&mut store, number);
        store.write(&format!("EXPIRE d:{number} 100000"));
    }
    let accepted = (20..DOCUMENTS).take_while(|it| put(&mut store, *it) != OUT_OF_MEMORY).count();
    assert!(accepted < DOCUMENTS - 20);
    assert_eq!(store.server.config().eviction().evicted(), 20);
    assert_eq!(store.info("num_docs"), accepted.to_string());
    store.write("CONFIG SET maxmemory-policy allkeys-random");
    assert_eq!(put(&mut store, DOCUMENTS), "2");
}

const SECOND: &str = "FT.CREATE j PREFIX 1 d: SCHEMA tag TAG";

/// Adds documents until the indexes take a part of the budget, and returns their number.
fn fill(store: &mut Store, percent: u64) -> usize {
    let mut count = 0;
    while Search::of(&store.server).memory().bytes() < (percent << 20) / 100 {
        put(store, count);
        count += 1;
        assert_eq!(store.info("num_docs"), count.to_string());
    }
    count
}

/// The evicted keys, once background work has had its time.
fn evicted(store: &Store) -> u64 {
    thread::sleep(Duration::from_secs(10));
    store.server.config().eviction().evicted()
}

fn count(store: &mut Store, index: &str) -> String {
    store.say(&format!("FT.SEARCH {index} * LIMIT 0 0"))
}

#[test]
#[ignore = "slow"]
fn a_build_that_does_not_fit_fails_and_names_a_budget_that_suffices() {
    let _simulation = simulated();
    let mut store = cache("allkeys-lfu");
    store.write("FT.DROPINDEX i");
    (0..2 * DOCUMENTS).for_each(|number| _ = put(&mut store, number));
    store.write(CREATE);
    let error = count(&mut store, "i");
    assert!(error.contains("needs about 3 MiB") && error.contains("at least 6mb"), "{error}");
    assert!(store.info("Index Errors").contains("needs about 3 MiB"));
    let scans = store.scans();
    assert_eq!(put(&mut store, 2 * DOCUMENTS), "2");
    assert_eq!((evicted(&store), store.scans()), (0, scans));
    store.server.engine().set_max_memory(6 << 20);
    wait_until!(store.info("indexing") == "0");
    assert_eq!(count(&mut store, "i"), (2 * DOCUMENTS + 1).to_string());
    assert_eq!(store.info("hash_indexing_failures"), "0");
    assert!(!Search::of(&store.server).memory().is_full());
}

#[test]
fn a_second_index_evicts_nothing_and_is_built_when_the_first_is_dropped() {
    let _simulation = simulated();
    let mut store = cache("allkeys-lru");
    let first = fill(&mut store, 38);
    store.write(SECOND);
    (first..first + 25).for_each(|number| _ = put(&mut store, number));
    assert!(count(&mut store, "j").starts_with("OOM index j"));
    (first + 25..first + 50).for_each(|number| _ = put(&mut store, number));
    assert_eq!(evicted(&store), 0);

    store.server.engine().close().expect("it closes");
    let mut store = open_with(store.disk.clone(), |options| options.max_memory = 1 << 20);
    store.write("CONFIG SET maxmemory-policy allkeys-lru");
    assert_eq!(count(&mut store, "i"), (first + 50).to_string());
    store.write("FT.DROPINDEX i");
    assert_eq!(evicted(&store), 0);
    assert_eq!(count(&mut store, "j"), (first + 50).to_string());
}

#[test]
fn writes_do_not_evict_what_a_build_has_added() {
    let _simulation = simulated();
    let mut store = cache("noeviction");
    let first = fill(&mut store, 38);
    store.write(SECOND);
    assert_eq!(count(&mut store, "j"), first.to_string());
    store.write("CONFIG SET maxmemory-policy allkeys-lru");
    assert_eq!(evicted(&store), 0);
    (first..first + 10).for_each(|number| assert_eq!(put(&mut store, number), "2"));
    assert!((10..=25).contains(&evicted(&store)), "{}", evicted(&store));
}

#[test]
fn the_index_of_a_full_cache_can_be_created_again() {
    let _simulation = simulated();
    let mut store = cache("allkeys-lru");
    (0..DOCUMENTS).for_each(|number| _ = put(&mut store, number));
    let before = (evicted(&store), count(&mut store, "i"));
    store.write(&format!("FT.DROPINDEX i; {CREATE}"));
    assert_eq!((evicted(&store), count(&mut store, "i")), before);
}

#[test]
#[ignore = "slow"]
fn an_altered_index_that_does_not_fit_leaves_the_previous_one_in_service() {
    for policy in ["allkeys-lru", "noeviction"] {
        let _simulation = simulated();
        let mut store = cache(policy);
        let documents = fill(&mut store, 40);
        store.write("FT.ALTER i SCHEMA ADD tag AS second TAG tag AS third TAG");
        assert!(store.found("@second:{x}").starts_with("OOM index i"));
        assert_eq!(put(&mut store, documents), "2");
        assert_eq!(evicted(&store), 0);
        assert_eq!(count(&mut store, "i"), (documents + 1).to_string());
    }
}

#[test]
fn an_altered_index_that_fits_only_alone_replaces_the_previous_one() {
    let _simulation = simulated();
    let mut store = cache("allkeys-lru");
    let documents = fill(&mut store, 46);
    store.write("FT.ALTER i SCHEMA ADD response TAG");
    assert_eq!(store.say("FT.SEARCH i @response:{r} LIMIT 0 0"), documents.to_string());
    assert_eq!(evicted(&store), 0);
}

#[test]
fn a_swap_that_brings_too_many_documents_evicts_none() {
    let _simulation = simulated();
    let mut store = cache("allkeys-lru");
    fill(&mut store, 10);
    store.write("SELECT 1");
    (0..DOCUMENTS).for_each(|number| _ = put(&mut store, number));
    store.write("SELECT 0; SWAPDB 0 1");
    assert!(count(&mut store, "i").contains("needs about 2 MiB"));
    assert_eq!(evicted(&store), 0);
}

#[test]
#[ignore = "slow"]
fn an_import_into_a_full_index_is_refused_and_evicts_nothing() {
    for start in ["FERRICSTORE.REPLAY ON", "CLIENT SETNAME ferricstore-import", "PING"] {
        let _simulation = simulated();
        let mut store = cache("allkeys-lru");
        fill(&mut store, 10);
        let Value::Bulk(dump) = store.ask("DUMP d:0") else { panic!("no dump") };
        store.write(start);
        let import = |number: usize| match start != "PING" {
            true => put(&mut store, number),
            false => {
                text(&store.ask_with(&[b"RESTORE", format!("d:{number}").as_bytes(), b"0", &dump]))
            }
        };
        let refusal = (DOCUMENTS..9 * DOCUMENTS).map(import).find(|it| it.starts_with("OOM"));
        assert!(refusal.is_some_and(|it| it.contains("an import evicts no documents")));
        assert_eq!(evicted(&store), 0);
    }
}

#[test]
#[ignore = "slow"]
fn a_script_that_overruns_the_index_of_a_cache_evicts() {
    let _simulation = simulated();
    let mut store = cache("allkeys-lru");
    assert_eq!(count(&mut store, "i"), "0");
    store.eval("for n = 1, 1500 do redis.call('HSET', 'd:' .. n, 'tag', n .. ('x'):rep(900)) end");
    wait_until!(store.info("indexing") == "0");
    let kept = 1500 - evicted(&store);
    assert!(kept > 300, "{kept}");
    assert_eq!(count(&mut store, "i"), kept.to_string());
}
