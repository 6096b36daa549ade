//! Deleted and expired keys stay gone, and their tombstones go when that is safe.

use super::*;
use crate::keyspace::object::{Codec, Malformed, Object};
use crate::log::settings::Durability;
use crate::store::access::Op;

pub(super) fn check_deleted_key_stays_deleted(mut store: Store) {
    store.put(b"gone", b"1");
    store.put(b"kept", b"1");
    store.seal();
    store.delete(0, b"gone");
    store.seal();
    // Only the segment with the tombstone is compacted, as if the other were not worth it.
    store.compactor.leave_out([0]);
    store.merge();
    assert_eq!(store.count(Kind::Delete), 1, "the older record is still there");
    store.compactor.leave_out([]);
    store.merge();
    assert_eq!((store.count(Kind::Delete), store.count(Kind::Put)), (0, 1));
}

fn expire_over_an_older_version(store: &mut Store) {
    store.put(b"k", b"lasting");
    store.seal();
    store.put_expiring(0, b"k", b"brief", NOW + 10);
    store.seal();
    store.pass(5_000);
}

pub(super) fn check_expiry_uncovers_nothing(new: fn() -> Store) {
    for swept in [true, false] {
        let mut store = new();
        expire_over_an_older_version(&mut store);
        if swept {
            store.sweep();
        }
        store.compactor.leave_out([0]);
        store.merge();
        assert_eq!(store.count(Kind::Delete), 1, "a tombstone in its place");
        // It is not needed any more when nothing older is left.
        store.compactor.leave_out([]);
        store.merge();
        assert_eq!((store.count(Kind::Delete), store.count(Kind::Put)), (0, 0));
    }
}

#[test]
fn deleted_key_does_not_return_after_compaction() {
    check_deleted_key_stays_deleted(Store::new());
}

#[test]
fn a_deletion_that_a_crash_has_undone_does_not_hide_an_expiring_value() {
    let interval = Duration::from_secs(86_400);
    let mut store = Store::with(|options| options.durability = Durability::Async { interval });
    store.put(b"k", b"older");
    store.seal();
    store.put_expiring(0, b"k", b"durable", NOW + 60_000);
    store.seal();
    store.delete(0, b"k");
    store.compactor.leave_out([0]);
    assert!(store.round(Effort::Everything).expect("a round"));
    let disk = store.io.crash_images(0, 1).remove(0);

    let merged = store.core.log.segments.states().pop().expect("a segment").number;
    let mut kinds = Vec::new();
    store.each_record(merged, |header, key, _| kinds.extend((key == b"k").then_some(header.kind)));
    assert_eq!(kinds, [Kind::Delete]);
    let mut reopened = Store::with(|options| options.io = Arc::new(disk));
    reopened.core.warm(1);
    reopened.model.insert((0, b"k".to_vec()), (b"durable".to_vec(), NOW + 60_000));
    assert_eq!(reopened.shown(), reopened.model);
}

/// A segment may not have been summarised yet, or its hint could not be written.
#[test]
fn a_segment_whose_contents_are_not_known_keeps_tombstones() {
    let mut store = Store::new();
    store.put(b"gone", b"1");
    store.seal_without_looking();
    store.delete(0, b"gone");
    store.seal_without_looking();
    store.seal_without_looking();
    store.summarise(|number| number > 0);
    store.merge();
    assert_eq!(store.count(Kind::Delete), 1);
    store.summarise(|_| true);
    store.merge();
    assert_eq!((store.count(Kind::Delete), store.count(Kind::Put)), (0, 0));
}

#[test]
fn an_expired_key_does_not_uncover_an_older_version() {
    check_expiry_uncovers_nothing(Store::new);
}

#[test]
fn an_expired_key_is_copied_while_expiry_is_held() {
    let mut store = Store::new();
    let _hold = crate::ExpiryHold::new(&store.core.log);
    store.put(b"k", b"garbage");
    store.put_expiring(0, b"k", b"brief", NOW + 10);
    store.seal();
    store.pass(5_000);
    assert!(store.round(Effort::Everything).expect("merge"));
    assert_eq!(store.enter().len(0), 1);
}

/// The clock is set back after a key has expired and was removed.
#[test]
fn a_clock_that_goes_back_uncovers_nothing() {
    let mut store = Store::new();
    expire_over_an_older_version(&mut store);
    store.sweep();
    (store.now, store.model) = (NOW, Content::new());
    store.clock.set(NOW);
    store.compactor.leave_out([0]);
    assert!(store.round(Effort::Everything).expect("merge"));
    store.publish();
    assert_eq!(store.truth(false), Content::new());
}

/// Every rewritten page of a collection leaves a tombstone.
#[test]
fn a_few_tombstones_do_not_make_compaction_copy_many_long_values() {
    for (len, left) in [(20, 0), (3000, 12)] {
        let mut store = Store::new();
        store.put_numbered(240, len);
        store.seal();
        store.merge();
        (0..240).step_by(20).for_each(|n| store.delete(0, &[b'k', n]));
        store.seal();
        while store.round(Effort::Normal).expect("a round") {
            store.publish();
        }
        store.check();
        assert_eq!(store.count(Kind::Delete), left, "values of {len} bytes");
    }
}

/// Values whose expiry is changed by a delta, and which are never read.
struct Patchable;

impl Codec for Patchable {
    fn is_object(&self, _: Meta, _: usize) -> bool {
        false
    }

    fn takes_deltas(&self, _: Meta) -> bool {
        true
    }

    fn decode(&self, _: Meta, _: &[u8]) -> Result<Box<dyn Object>, Malformed> {
        Err(Malformed)
    }
}

/// Only the value's delta has its expiry, and only that delta's segment is to be compacted. No dead
/// record elsewhere makes compaction keep tombstones.
fn with_expiring_chain() -> Store {
    let mut store = Store::with(|options| options.codec = Arc::new(Patchable));
    store.put(b"k", &vec![1; 70_000]);
    store.put(b"next", &vec![1; 70_000]);
    store.wait_synced();
    store
        .compactor
        .leave_out(0..store.core.log.segments.number_of(store.core.log.position()).unwrap());
    let mut access = store.enter();
    let key = access.key(0, route(b"k", 3), b"k");
    let meta = Meta { expiry_ms: NOW + 10, ..Meta::default() };
    access.lock(&key).write(&[Op::Patch { key, meta, delta: &[] }]).expect("patched");
    drop(access);
    store.seal();
    store
}

/// Runs a round, and returns how many tombstones and deltas it leaves.
fn compact_chain(store: &mut Store) -> (usize, usize) {
    assert!(store.round(Effort::Everything).expect("merge"));
    store.io.on_call(Box::new(|_, _| {}));
    store.publish();
    (store.count(Kind::Delete), store.count(Kind::Delta))
}

#[test]
fn a_chain_that_has_not_expired_leaves_no_tombstone() {
    assert_eq!(compact_chain(&mut with_expiring_chain()), (0, 1));
}

#[test]
fn a_chain_that_compaction_finds_expired_leaves_a_tombstone() {
    let mut store = with_expiring_chain();
    store.pass(5_000);
    assert_eq!(compact_chain(&mut store), (1, 0));
}

#[test]
fn a_chain_that_expires_before_its_new_base_is_written_leaves_a_tombstone() {
    let mut store = with_expiring_chain();
    let (core, clock) = (Arc::clone(&store.core), Arc::clone(&store.clock));
    let merging = thread::current().id();
    // The round publishes its copies after all decisions, and before it writes new bases.
    store.io.on_call(Box::new(move |_, _| {
        let has_copied = core.log.segments.states().iter().any(|it| it.number >= 1 << 32);
        if has_copied && thread::current().id() == merging {
            clock.set(NOW + 5_000);
            sweep(&core, NOW + 5_000);
        }
    }));
    assert_eq!(compact_chain(&mut store), (1, 0));
}
