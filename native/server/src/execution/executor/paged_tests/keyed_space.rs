//! The disk space and the data size of hashes, sets and sorted sets with pages.

use std::sync::mpsc;

use ferric_test_support::{Deadline, Receive};

use super::keyed::{ADDITIONS, add, member, with_pages};
use super::store::Store;

/// Writes strings until the disk is full.
fn fill_disk(store: &mut Store) {
    store.fixture.disk.disk_full_after(3 << 20);
    let noise: String = std::iter::repeat_with(fastrand::alphanumeric).take(8000).collect();
    (0..).find(|n| store.run(&format!("SET filler{n} {noise}")).starts_with("-MISCONF"));
}

#[test]
fn a_long_range_can_be_removed_on_a_full_disk() {
    let mut store = with_pages("ZADD", 1200);
    fill_disk(&mut store);
    assert_eq!(store.run("ZREMRANGEBYRANK k 10 -1"), ":1190\r\n");
    store.wait_until(|stats| stats.page_records < 100);
}

#[test]
fn removing_elements_frees_pages_on_a_full_disk() {
    for (command, remove) in ADDITIONS.into_iter().zip(["HDEL", "SREM", "ZREM"]) {
        let mut store = with_pages(command, 500);
        let before = store.page_records();
        fill_disk(&mut store);
        for first in (20..500).step_by(20) {
            let names: Vec<String> = (first..first + 20).map(member).collect();
            assert_eq!(store.number(&format!("{remove} k {}", names.join(" "))), 20);
        }
        let deadline = Deadline::start();
        while store.page_records() > before / 2 {
            assert!(!deadline.has_passed(), "{remove}: {} of {before}", store.page_records());
        }
    }
}
