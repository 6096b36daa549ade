//! Full indexes of a server with an eviction policy.

use ferric_test_support::wait_until;

use super::*;
use crate::state::search::OUT_OF_MEMORY;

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

#[test]
fn a_build_that_does_not_fit_evicts_until_it_does() {
    let _simulation = simulated();
    let mut store = cache("allkeys-lfu");
    store.write("FT.DROPINDEX i");
    (0..2 * DOCUMENTS).for_each(|number| _ = put(&mut store, number));
    store.write(CREATE);
    wait_until!(store.info("indexing") == "0" && !store.server.search().memory().is_full());
    let keys: usize = store.say("DBSIZE").parse().expect("a number");
    assert!(keys > DOCUMENTS / 3, "{keys}");
    assert_eq!(store.info("num_docs"), (keys - 1).to_string());
}
