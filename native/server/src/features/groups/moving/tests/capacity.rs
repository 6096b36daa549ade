//! A move stops before the limits of its target.

use super::*;
use crate::features::groups::capacity::{Verdict, allow_eviction, check_capacity, demand_of};
use crate::features::groups::survey::Measurement;
use crate::features::groups::tend_groups;
use crate::features::search::Search;

/// What a plan would hear about the upper slots.
fn verdict(pair: &Pair, source: usize) -> Verdict {
    let slots = UPPER.parse().expect("slots");
    loop {
        let demand = demand_of(&pair.stores[source].server, &slots).expect("readable");
        let Measurement::Complete(demand) = demand else { continue };
        match check_capacity(&pair.stores[1 - source].server, demand).expect("readable") {
            Verdict::Counting(_) => {}
            verdict => return verdict,
        }
    }
}

fn run_until_it_waits(pair: &mut Pair, source: usize, reason: &str) {
    pair.begin(source);
    while !pair.moves[source].progress().0.contains(reason) {
        assert!(!pair.record(source).outgoing.expect("a move").is_handed_over());
        pair.step(source);
    }
}

/// Group 1 has the upper slots, with 130 KB. Group 0 is a cache of 100 KB that has one key.
fn with_cache(policy: &str) -> Pair {
    let mut pair = with_keys();
    pair.begin(0);
    pair.finish(0, |_| {});
    pair.trim(0);
    pair.stores[0].write(&format!("CONFIG SET maxmemory 100000 maxmemory-policy {policy}"));
    pair.stores[1].write(&format!("CONFIG SET maxmemory-policy {policy}"));
    pair
}

#[test]
#[ignore = "slow"]
fn a_cache_with_writers_evicts_nothing_for_a_move_until_the_operator_agrees() {
    let mut pair = with_cache("allkeys-lru");
    let evicted = |pair: &Pair| pair.stores[0].server.config().eviction().evicted();
    assert!(matches!(verdict(&pair, 1), Verdict::Evicts(_)));
    allow_eviction(&pair.stores[0].server, 1).expect("consent to another move");
    run_until_it_waits(&mut pair, 1, "to accept eviction");
    tend_groups(&pair.stores[0].server).expect("done");
    (0..300).for_each(|n| pair.stores[0].write(&format!("SET {{b}}{n} {n:0200}")));
    assert_eq!(evicted(&pair), 0);

    let number = pair.record(1).outgoing.expect("a move").id.number;
    allow_eviction(&pair.stores[0].server, number).expect("it leads");
    pair.finish(1, |pair| assert_eq!(evicted(pair), 0));
    tend_groups(&pair.stores[0].server).expect("done");
    wait_until!(pair.stores[0].server.engine().stats().data_bytes <= 100_000);
}

#[test]
fn a_policy_makes_room_only_for_what_it_can_evict() {
    let mut pair = with_cache("volatile-lru");
    assert!(matches!(verdict(&pair, 1), Verdict::Refused(it) if it.contains("can evict only")));
    (0..200).for_each(|n| pair.stores[1].write(&format!("EXPIRE {{a}}{n} 100000")));
    assert!(matches!(verdict(&pair, 1), Verdict::Evicts(_)));
    for store in &mut pair.stores {
        store.write("CONFIG SET evictable-databases 3");
    }
    assert!(matches!(verdict(&pair, 1), Verdict::Refused(_)));
}

#[test]
#[ignore = "slow"]
fn a_move_stops_before_the_disk_is_full_and_continues_on_a_larger_one() {
    let mut pair = Pair::new();
    (0..600).for_each(|n| pair.stores[0].write(&format!("SET {{a}}{n:04000} 1")));
    pair.stores[1].disk.disk_full_after(5 << 20);
    pair.stores[1].server.engine().sweep_now();
    assert!(matches!(verdict(&pair, 0), Verdict::Refused(it) if it.contains("disk space")));
    run_until_it_waits(&mut pair, 0, "of disk space");
    pair.stores[1].write("SET {b} own");
    pair.stores[1].disk.disk_full_after(50 << 20);
    pair.stores[1].server.engine().sweep_now();
    pair.finish(0, |_| {});
}

#[test]
#[ignore = "slow"]
fn a_move_stops_before_the_search_indexes_are_full() {
    let mut pair = Pair::new();
    for store in &mut pair.stores {
        store.write("FT.CREATE i SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 256 DISTANCE_METRIC L2");
    }
    (0..1200).for_each(|n| pair.stores[0].write(&format!("HSET {{a}}{n} v {n:01024}")));
    wait_until!(Search::of(&pair.stores[0].server).memory().bytes() > 1200 << 10);
    pair.stores[1].server.engine().set_max_memory(2 << 20);
    assert!(matches!(verdict(&pair, 0), Verdict::Refused(it) if it.contains("search")));
    run_until_it_waits(&mut pair, 0, "for search indexes");
    wait_until!(Search::of(&pair.stores[1].server).backlog_keys() == 0);
    assert!(!Search::of(&pair.stores[1].server).memory().is_full());
}
