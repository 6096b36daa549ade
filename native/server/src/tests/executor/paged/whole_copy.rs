//! Values that fit in memory, and get pages so that they answer at once after a start.

use std::time::Duration;

use fastrand::Rng;
use ferric_runtime::{sim, thread};
use ferric_test_support::seeds;

use super::keyed::{ADDITIONS, add, member};
use super::keyed_model::Generator;
use super::steps::assert_same_reply;
use super::store::Store;

const LIMIT: &str = "CONFIG SET max-whole-elements 1000";
const ELEMENTS: usize = 3000;

fn lookup(addition: &str) -> String {
    let command = match addition {
        "HSET" => "HEXISTS",
        "SADD" => "SISMEMBER",
        _ => "ZRANK",
    };
    format!("{command} k {}", member(1))
}

#[test]
#[ignore = "slow"]
fn a_value_with_many_elements_answers_after_a_crash_without_being_loaded() {
    for (addition, seed) in ADDITIONS.into_iter().zip(seeds(3)) {
        sim::run(seed, || {
            let mut store = Store::new(0, 16 << 20);
            store.run(LIMIT);
            add(&mut store, addition, "k", 0..ELEMENTS);
            thread::sleep(Duration::from_secs(2));
            assert!(store.has_whole_copy("k"), "{addition}");
            add(&mut store, addition, "k", ELEMENTS..ELEMENTS + 100);
            store.memory = 5 << 20;
            let mut small = store.crashed(seed);
            assert_eq!(small.number(&lookup(addition)), 1);
            assert!(small.stats().object_bytes < 200_000, "{addition}: {:?}", small.stats());

            store.memory = 16 << 20;
            let mut store = store.reopened();
            store.run(LIMIT);
            assert_eq!(store.number(&lookup(addition)), 1);
            thread::sleep(Duration::from_secs(2));
            assert!(store.has_whole_copy("k"), "{addition}");
        });
    }
}

/// Asserts that the first command on "k" after a start loads far less than its `count` elements.
fn assert_answers_from_pages(mut store: Store, addition: &str, count: usize) {
    assert_eq!(store.number(&lookup(addition)), 1);
    let loaded = store.stats().object_bytes as usize;
    assert!(loaded < count * member(0).len() / 2, "{addition}: {loaded} bytes");
    let length = match addition {
        "HSET" => "HLEN k",
        "SADD" => "SCARD k",
        _ => "ZCARD k",
    };
    assert_eq!(store.number(length), count as u64);
}

#[test]
#[ignore = "slow"]
fn a_value_gets_its_pages_while_it_is_being_loaded() {
    for (addition, seed) in ADDITIONS.into_iter().zip(seeds(3)) {
        sim::run(seed, || {
            let mut store = Store::new(0, 16 << 20);
            store.run(LIMIT);
            for round in 0..30 {
                add(&mut store, addition, "k", round * 200..(round + 1) * 200);
                thread::sleep(Duration::from_millis(20));
            }
            assert_answers_from_pages(store.crashed(seed), addition, 6000);
        });
    }
}

#[test]
#[ignore = "slow"]
fn a_stop_right_after_loading_gives_a_value_its_pages() {
    for (addition, seed) in ADDITIONS.into_iter().zip(seeds(3)) {
        sim::run(seed, || {
            let mut store = Store::new(0, 16 << 20);
            add(&mut store, addition, "k", 0..ELEMENTS);
            store.run(LIMIT);
            assert_eq!(store.stats().pages_written, 0);
            assert_answers_from_pages(store.reopened(), addition, ELEMENTS);
        });
    }
}

#[test]
fn a_store_with_a_data_limit_converts_nothing_early() {
    sim::run(1, || {
        let mut store = Store::new(0, 64 << 20);
        store.run(&format!("{LIMIT} maxmemory 1gb"));
        add(&mut store, "SADD", "k", 0..ELEMENTS);
        assert_eq!(store.page_records(), 0);
    });
}

#[test]
#[ignore = "slow"]
fn a_whole_copy_is_freed_when_memory_is_short() {
    sim::run(1, || {
        let mut store = Store::new(0, 16 << 20);
        store.run(LIMIT);
        add(&mut store, "SADD", "k", 0..ELEMENTS);
        store.engine().tidy_pages();
        assert!(store.has_whole_copy("k"));
        add(&mut store, "SADD", "k", ELEMENTS..12 * ELEMENTS);
        store.engine().tidy_pages();
        assert_eq!(store.number(&lookup("SADD")), 1);
        assert!(!store.has_whole_copy("k"));
    });
}

#[test]
#[ignore = "slow"]
fn changes_during_the_building_of_a_whole_copy_reach_it() {
    sim::run(1, || {
        let mut store = Store::new(2000, 16 << 20);
        add(&mut store, "SADD", "k", 0..ELEMENTS);
        store.page_records();
        // The copy is then built slowly, from the disk.
        store.run("SET filler 1");
        store.run(LIMIT);
        let mut removed = 0;
        while !store.has_whole_copy("k") {
            assert_eq!(store.number(&format!("SREM k {}", member(removed))), 1);
            removed += 1;
            thread::sleep(Duration::from_millis(1));
        }
        let is_member = |n| store.number(&format!("SISMEMBER k {}", member(n))) == 1;
        assert!((0..=removed).map(is_member).eq((0..=removed).map(|n| n == removed)));
    });
}

#[test]
#[ignore = "slow"]
fn whole_copies_change_no_reply() {
    const STEPS: usize = 300;
    for seed in seeds(1) {
        sim::run(seed, || {
            let (mut plain, mut copied) = (Store::new(0, u64::MAX), Store::new(300, u64::MAX));
            let configure = "CONFIG SET zset-max-listpack-entries 8 set-max-intset-entries 8";
            for store in [&mut plain, &mut copied] {
                store.run(configure);
                store.run("RPUSH numbers 0 1 2");
            }
            let (mut generator, mut has_had_copies) = (Generator(Rng::with_seed(seed)), false);
            for step in 0..STEPS {
                if step % 100 == 0 {
                    copied = copied.reopened();
                    copied.run(&format!("{configure} max-whole-elements 1"));
                }
                assert_same_reply([&mut plain, &mut copied], &generator.step(), seed, step);
                if step % 5 == 0 {
                    copied.engine().tidy_pages();
                    let keys = plain.run("KEYS *");
                    has_had_copies |= keys.lines().any(|key| copied.has_whole_copy(key));
                }
            }
            assert!(has_had_copies, "seed {seed}");
            assert_eq!(copied.run("DEBUG DIGEST"), plain.run("DEBUG DIGEST"), "seed {seed}");
        });
    }
}
