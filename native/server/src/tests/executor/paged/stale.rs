//! The space of elements that have been removed from pages, or replaced.

use std::time::Duration;

use ferric_runtime::{sim, thread};

use super::keyed::ADDITIONS;
use super::store::Store;

/// A name and a value of 500 bytes that do not compress.
fn noise(n: usize) -> String {
    let mut rng = fastrand::Rng::with_seed(n as u64);
    std::iter::repeat_with(|| rng.alphanumeric()).take(500).collect()
}

/// The arguments that add these elements. A hash has short names, so its removals are short too.
fn additions(command: &str, numbers: impl Iterator<Item = usize>) -> String {
    let element = |n: usize| match command {
        "HSET" => format!(" f{n} {}", noise(n)),
        "ZADD" => format!(" {n} {}", noise(n)),
        _ => format!(" {}", noise(n)),
    };
    format!("{command} k{}", numbers.map(element).collect::<String>())
}

fn removals(command: &str, numbers: impl Iterator<Item = usize>) -> String {
    match command {
        "HSET" => format!("HDEL k{}", numbers.map(|n| format!(" f{n}")).collect::<String>()),
        "ZADD" => format!("ZPOPMIN k {}", numbers.count()),
        _ => format!("SREM k{}", numbers.map(|n| format!(" {}", noise(n))).collect::<String>()),
    }
}

/// A store with 1,000 elements in long pages, whose root could hold the removal of all of them.
fn filled(command: &str) -> (Store, u64) {
    let mut store = Store::new(40_000, u64::MAX);
    (0..10).for_each(|part| _ = store.number(&additions(command, part * 100..part * 100 + 100)));
    assert!(store.page_records() > 5);
    thread::sleep(Duration::from_secs(10));
    let bytes = store.stats().data_bytes;
    (store, bytes)
}

fn assert_shrinks(store: &Store, max_bytes: u64, case: &str) {
    thread::sleep(Duration::from_secs(15));
    let bytes = store.stats().data_bytes;
    assert!(bytes <= max_bytes, "{case}: {bytes} bytes, more than {max_bytes}");
}

#[test]
#[ignore = "slow"]
fn removed_elements_stop_counting_as_data() {
    for command in ADDITIONS {
        sim::run(1, || {
            let (mut store, before) = filled(command);
            assert!(!store.run(&removals(command, 0..200)).starts_with('-'));
            assert_shrinks(&store, before / 10 * 9, command);
        });
    }
}

#[test]
fn removed_elements_are_reclaimed_after_a_restart() {
    sim::run(1, || {
        let (mut store, before) = filled("HSET");
        assert_eq!(store.number(&removals("HSET", 0..200)), 200);
        // The new base has to remember what the delta has made stale.
        store.compact();
        assert_shrinks(&store.reopened(), before / 10 * 9, "restart");
    });
}

#[test]
#[ignore = "slow"]
fn replaced_and_expired_fields_stop_counting_as_data() {
    let fields = |value: &str| (0..900).map(|n| format!(" f{n}{value}")).collect::<String>();
    let expire = format!("HPEXPIRE k 10 FIELDS 900{}", fields(""));
    for change in [format!("HSET k{}", fields(" short")), expire] {
        sim::run(1, || {
            let (mut store, before) = filled("HSET");
            assert!(!store.run(&change).starts_with('-'));
            // The clock advances steadily, and no command runs.
            for _ in 0..50 {
                thread::sleep(Duration::from_millis(100));
                store.pass_time(100);
            }
            assert_shrinks(&store, before / 3, &change[..8]);
        });
    }
}

#[test]
#[ignore = "slow"]
fn removing_elements_leads_out_of_a_full_disk_with_tiny_segments() {
    const BATCH: usize = 10;
    for command in ADDITIONS {
        sim::run(1, || {
            let mut store = Store::new(4000, u64::MAX);
            store.fixture.disk.disk_full_after(3 << 20);
            let batch = |n: usize| n * BATCH..(n + 1) * BATCH;
            let is_refused = |n: &usize| store.run(&additions(command, batch(*n))).starts_with('-');
            let batches = (0..).find(is_refused).expect("a refusal");
            assert!(batches > 50, "{command}: only {batches} batches fit");
            for n in 0..batches / 4 {
                let reply = store.run(&removals(command, batch(n)));
                assert!(!reply.starts_with('-'), "{command}: batch {n} of {batches}: {reply}");
            }
            thread::sleep(Duration::from_secs(15));
            let reply = store.run(&format!("SET a {}", noise(0)));
            assert_eq!(reply, "+OK\r\n", "{command}: {:?}", store.stats());
        });
    }
}
