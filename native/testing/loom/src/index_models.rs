//! Models of lock-free index readers running concurrently with one writer.

use std::sync::Arc;

use crate::base::deferred_free::DeferredFree;
use crate::base::sync::{Guard, pin};
use crate::explore;
use crate::keyspace::index::{HASH_BITS, Index, IndexReader, Slot};

/// A key: its number and its hash.
#[derive(Clone, Copy)]
struct Key {
    number: u64,
    hash: u32,
}

/// Keys that begin their search at the same slot, and differ in the first word or the second.
const A: Key = Key { number: 1, hash: 1 };
const B: Key = Key { number: 2, hash: 1 | 8 };
const C: Key = Key { number: 3, hash: 1 | 1 << 20 };
/// The same hash as `A`.
const TWIN: Key = Key { number: 4, hash: 1 };
/// In the other half of the hashes.
const FAR: Key = Key { number: 5, hash: 1 | 1 << (HASH_BITS - 1) };

/// The entry that the `version`-th write of a key makes.
fn entry(key: Key, version: u64) -> Slot {
    let address = key.number << 16 | version << 3;
    Slot::new(key.hash, address, 32 << version, version * 2000, version as u32)
}

fn is_of(key: Key, slot: Slot) -> bool {
    slot.address() >> 16 == key.number
}

/// The version that a reader finds, 0 for none.
fn lookup(reader: &IndexReader, key: Key, guard: &Guard) -> u64 {
    let found = reader.find(key.hash, guard, |slot| is_of(key, slot));
    found.map_or(0, |slot| {
        assert!(slot.hash() == key.hash && is_of(key, slot), "another key's entry");
        let version = slot.address() >> 3 & 0x1fff;
        // An entry's expiry encodes its version, and must be at least as new as its address.
        assert!(u64::from(slot.expiry_s() / 2) >= version, "an address before what is known of it");
        version
    })
}

fn set(index: &mut Index, key: Key, version: u64) {
    match index.find(key.hash, |slot| is_of(key, slot)) {
        Some(place) => index.set(place, entry(key, version)),
        None => index.insert(entry(key, version)),
    }
}

fn remove(index: &mut Index, key: Key) {
    let place = index.find(key.hash, |slot| is_of(key, slot)).expect("it is there");
    index.remove(place);
}

/// Inserts filler keys, one for each home slot from 2 on.
fn fill(index: &mut Index, count: u64) {
    (0..count).for_each(|n| {
        let far = (n as u32 % 2) << (HASH_BITS - 1);
        index.insert(entry(Key { number: 10 + n, hash: (2 + n as u32) | far }, 1));
    });
}

/// Runs `write` concurrently with two calls of `read`, each under its own guard, and then checks
/// the result with `then`.
fn run_concurrently(
    preemptions: usize,
    prepare: fn(&mut Index),
    write: fn(&mut Index),
    read: fn(&IndexReader, &Guard),
    then: fn(&Index, &DeferredFree),
) {
    explore(preemptions, move || {
        let deferred_free = DeferredFree::default();
        let mut index = Index::new(deferred_free.clone());
        prepare(&mut index);
        // Keeps a second handle: without any, memory is freed immediately.
        let (reader, _handle) = (index.reader(), index.reader());
        let thread = loom::thread::spawn(move || {
            let guard = pin();
            read(&reader, &guard);
            drop(guard);
            read(&reader, &pin());
        });
        write(&mut index);
        thread.join().expect("the reader has not failed");
        then(&index, &deferred_free);
    });
}

/// A key's entry is replaced twice: it is never missed, and its version never decreases.
pub fn replaced_entries_are_not_missed() {
    let read = |reader: &IndexReader, guard: &Guard| {
        let first = lookup(reader, A, guard);
        let second = lookup(reader, A, guard);
        assert!(first >= 1 && second >= first, "{first}, then {second}");
    };
    let write = |index: &mut Index| (2..4).for_each(|version| set(index, A, version));
    run_concurrently(3, |index| set(index, A, 1), write, read, |_, _| {});
}

/// A key is removed, another takes its slot, and the first is reinserted elsewhere.
pub fn a_slot_taken_by_another_key_is_no_entry_of_the_old_one() {
    let prepare = |index: &mut Index| {
        set(index, A, 1);
        set(index, C, 1);
    };
    let write = |index: &mut Index| {
        remove(index, A);
        set(index, B, 1);
        set(index, A, 2);
    };
    let read = |reader: &IndexReader, guard: &Guard| {
        let seen = [A, A, A].map(|key| lookup(reader, key, guard));
        // Version 1, absent, version 2: in this order only.
        let stage = |version: u64| [1, 0, 2].iter().position(|&stage| stage == version);
        assert!(seen.is_sorted_by_key(|&version| stage(version)), "{seen:?}");
        assert_eq!(lookup(reader, C, guard), 1, "it is there all the time");
        assert!(lookup(reader, B, guard) <= 1);
    };
    run_concurrently(2, prepare, write, read, |_, _| {});
}

/// Slot reuse by a key with the same hash: only the record distinguishes them.
pub fn a_slot_taken_by_a_key_of_the_same_hash() {
    let write = |index: &mut Index| {
        remove(index, A);
        set(index, TWIN, 1);
        set(index, A, 2);
    };
    let read = |reader: &IndexReader, guard: &Guard| {
        let seen = [A, A].map(|key| lookup(reader, key, guard));
        let stage = |version: u64| [1, 0, 2].iter().position(|&stage| stage == version);
        assert!(seen.is_sorted_by_key(|&version| stage(version)), "{seen:?}");
        assert!(lookup(reader, TWIN, guard) <= 1);
    };
    run_concurrently(3, |index| set(index, A, 1), write, read, |_, _| {});
}

/// A key is found while the keys before it in its probe sequence are removed and inserted.
pub fn searches_get_past_entries_that_come_and_go() {
    let prepare = |index: &mut Index| [A, B, C].into_iter().for_each(|key| set(index, key, 1));
    let write = |index: &mut Index| {
        remove(index, B);
        remove(index, A);
        set(index, TWIN, 1);
    };
    let read = |reader: &IndexReader, guard: &Guard| assert_eq!(lookup(reader, C, guard), 1);
    run_concurrently(3, prepare, write, read, |_, _| {});
}

/// A crowded table is replaced by a clean one; later writes are visible there.
pub fn a_rebuilt_table_has_everything() {
    let prepare = |index: &mut Index| {
        [A, B].into_iter().for_each(|key| set(index, key, 1));
        fill(index, 5);
        // Leaves a tombstone, so that the next insert needs a new table.
        let place = index.find(3 | 1 << (HASH_BITS - 1), |_| true).expect("filled");
        index.remove(place);
    };
    let write = |index: &mut Index| {
        set(index, C, 1);
        set(index, A, 2);
    };
    let read = |reader: &IndexReader, guard: &Guard| {
        let (a, b) = (lookup(reader, A, guard), lookup(reader, B, guard));
        assert!(a >= 1 && b == 1, "{a} {b}");
        assert!(lookup(reader, A, guard) >= a);
    };
    run_concurrently(2, prepare, write, read, |index, deferred_free| {
        assert_eq!((index.tables(), deferred_free.len()), (1, 1), "one table was replaced");
    });
}

/// A full table is split, and the directory doubled.
pub fn split_tables_have_everything() {
    let prepare = |index: &mut Index| {
        [A, FAR].into_iter().for_each(|key| set(index, key, 1));
        fill(index, 5);
    };
    let write = |index: &mut Index| {
        set(index, B, 1);
        set(index, FAR, 2);
        set(index, A, 2);
    };
    let read = |reader: &IndexReader, guard: &Guard| {
        let (a, far) = (lookup(reader, A, guard), lookup(reader, FAR, guard));
        assert!(a >= 1 && far >= 1, "{a} {far}");
        // A later write is never visible before an earlier one.
        assert!(lookup(reader, FAR, guard) >= a.max(far));
    };
    run_concurrently(2, prepare, write, read, |index, deferred_free| {
        // The table, the directory, and the empty table it leads to now.
        assert_eq!((index.tables(), deferred_free.len()), (2, 3));
    });
}

/// A sparse table is replaced by a smaller one; no key is missed, and later writes are seen there.
pub fn a_shrunk_table_has_everything() {
    let prepare = |index: &mut Index| {
        // All in one half of the hashes, so that the table grows instead of being split.
        let others = (0..6).map(|n| Key { number: 10 + n, hash: 3 + n as u32 });
        others.clone().chain([A, B]).for_each(|key| set(index, key, 1));
        others.for_each(|key| remove(index, key));
    };
    let write = |index: &mut Index| {
        let before = index.bytes();
        index.shrink_one();
        assert!(index.bytes() < before, "it has not shrunk");
        set(index, A, 2);
        remove(index, B);
    };
    let read = |reader: &IndexReader, guard: &Guard| {
        let (b, a) = (lookup(reader, B, guard), lookup(reader, A, guard));
        assert!(a >= 1, "it is there all the time");
        assert!(b == 1 || a == 2, "the deletion was seen before the write that precedes it");
        assert!(lookup(reader, A, guard) >= a);
    };
    run_concurrently(2, prepare, write, read, |_, deferred_free| {
        assert_eq!(deferred_free.len(), 1, "the larger table")
    });
}

/// Recording an access concurrently with a write does not undo the write.
pub fn recording_an_access_does_not_undo_a_write() {
    explore(3, || {
        let mut index = Index::new(DeferredFree::default());
        set(&mut index, A, 1);
        let reader: Arc<IndexReader> = index.reader();
        let thread = loom::thread::spawn(move || {
            let guard = pin();
            let seen = reader.find(A.hash, &guard, |slot| is_of(A, slot));
            reader.touch(A.hash, seen.expect("it is there"), 99, &guard);
        });
        set(&mut index, A, 2);
        thread.join().expect("the reader has not failed");
        let place = index.find(A.hash, |_| true).expect("it is there");
        let (found, written) = (index.slot(place), entry(A, 2));
        assert_eq!((found.address(), found.expiry_s()), (written.address(), written.expiry_s()));
        assert_eq!(found.size_bound(), written.size_bound());
        assert!([99, 2].iter().any(|&now_s| found.idle_s(now_s) == 0));
    });
}

/// An index is dropped while it is being searched.
pub fn a_dropped_index_is_searched_to_the_end() {
    explore(3, || {
        let deferred_free = DeferredFree::default();
        let mut index = Index::new(deferred_free.clone());
        set(&mut index, A, 1);
        let (reader, _handle) = (index.reader(), index.reader());
        let thread = loom::thread::spawn(move || {
            let guard = pin();
            let (first, second) = (lookup(&reader, A, &guard), lookup(&reader, A, &guard));
            assert!(second <= first, "it came back");
        });
        drop(index);
        thread.join().expect("the reader has not failed");
        assert_eq!(deferred_free.len(), 1);
    });
}
