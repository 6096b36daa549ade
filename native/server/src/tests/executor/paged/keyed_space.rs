//! The disk space and the data size of hashes, sets and sorted sets with pages.

use std::sync::mpsc;

use ferric_engine::{Draft, Entry, Meta, WriteError};
use ferric_test_support::Receive;
use ferric_values::keyed::{ElementReader, Root};
use ferric_values::set::{self, Set};
use ferric_values::{Kind, StoredValue, page};

use super::keyed::{ADDITIONS, add, member};
use super::store::Store;

/// Writes strings until the disk is full.
fn fill_disk(store: &mut Store) {
    store.fixture.disk.disk_full_after(3 << 20);
    let noise: String = std::iter::repeat_with(fastrand::alphanumeric).take(8000).collect();
    (0..).find(|n| store.run(&format!("SET filler{n} {noise}")).starts_with("-MISCONF"));
}

/// A draft of a set with this many members, for a command that `adds` data or does not.
fn draft_of(store: &Store, count: usize, adds: bool) -> Result<Draft<'_>, WriteError> {
    let mut access = store.engine().enter(0);
    access.set_adds_data(adds);
    let key = access.key(0, ferric_commands::slot::shard_of(b"k", 3), b"k");
    let mut draft = access.lock(&key).draft(&key, Box::<Root>::default())?;
    let meta = Meta { kind: Kind::Set as u8, flags: page::PAGED, ..Meta::default() };
    let names: Vec<String> = (0..count).map(member).collect();
    let mut pages = draft.reader();
    let reader = ElementReader::new(&mut pages, usize::MAX);
    let entry = Entry::of_object(meta, draft.root(), 0);
    let empty = StoredValue::<Set>::with_reader(entry, Some(&reader)).expect("a set");
    let delta = empty.root_delta(&set::additions(names.iter().map(String::as_bytes)));
    draft.apply(&delta.expect("valid").expect("a root"))?;
    Ok(draft)
}

#[test]
fn the_draft_of_a_command_that_adds_nothing_may_use_the_disk_reserve() {
    let mut store = Store::new(2000, u64::MAX);
    fill_disk(&mut store);
    assert_eq!(draft_of(&store, 20, false).err(), None);
    assert!(store.stats().pages_written > 0);
}

#[test]
#[ignore = "slow"]
fn removing_elements_frees_pages_on_a_full_disk() {
    for (command, remove) in ADDITIONS.into_iter().zip(["HDEL", "SREM", "ZREM"]) {
        // The delta names each element, and has to fit the reserve of such short segments.
        let mut store = Store::new(2000, u64::MAX);
        [0..20, 20..40].into_iter().for_each(|part| add(&mut store, command, "k", part));
        let before = store.page_records();
        assert!(before >= 4, "{command}: {before}");
        fill_disk(&mut store);
        let names: Vec<String> = (2..40).map(member).collect();
        assert_eq!(store.number(&format!("{remove} k {}", names.join(" "))), 38);
        store.wait_until(|stats| stats.page_records <= before / 2);
    }
}

#[test]
fn the_pages_of_a_draft_do_not_count_as_data() {
    let store = Store::new(2000, u64::MAX);
    let before = store.stats().data_bytes;
    let _draft = draft_of(&store, 300, true).expect("written");
    assert!(store.stats().page_records > 20);
    assert_eq!(store.stats().data_bytes, before);
}

#[test]
fn eviction_counts_pages_and_takes_no_more_than_it_needs() {
    for command in ADDITIONS {
        let mut store = Store::new(2000, u64::MAX);
        (0..4).for_each(|key| add(&mut store, command, &format!("k{key}"), 0..200));
        store.page_records();
        assert!(store.stats().data_bytes > 4 * 200 * 200, "{command}: {:?}", store.stats());
        let limit = store.stats().data_bytes - 10_000;
        store.run(&format!("CONFIG SET maxmemory-policy allkeys-random maxmemory {limit}"));
        store.wait_until(|stats| stats.data_bytes <= limit);
        assert_eq!(store.number("DBSIZE"), 3, "{command}");
    }
}

#[test]
fn compaction_and_a_backup_keep_the_pages_as_they_are() {
    let mut store = Store::new(2000, u64::MAX);
    ADDITIONS.into_iter().for_each(|command| add(&mut store, command, command, 0..400));
    let (pages, digest) = (store.page_records(), store.run("DEBUG DIGEST"));
    let written = store.stats().pages_written;
    store.compact();
    assert_eq!((store.page_records(), store.stats().pages_written), (pages, written));
    let (sender, done) = mpsc::channel();
    store.engine().backup("/backup".as_ref(), Vec::new(), Box::new(move |it| _ = sender.send(it)));
    done.receive("the backup").expect("complete");
    let disk = store.fixture.disk.snapshot();
    let mut backup = Store::open(disk, "/backup", 2000, u64::MAX, store.now_ms);
    assert_eq!((backup.run("DEBUG DIGEST"), backup.page_records()), (digest, pages));
}

#[test]
fn removing_long_fields_frees_their_pages() {
    let mut store = Store::new(2000, u64::MAX);
    (0..20).for_each(|n| _ = store.run(&format!("HSET k {n} {}", "x".repeat(20_000))));
    assert!(store.page_records() > 15);
    (1..20).for_each(|n| assert_eq!(store.number(&format!("HDEL k {n}")), 1));
    assert!(store.page_records() < 5, "{}", store.page_records());
}
