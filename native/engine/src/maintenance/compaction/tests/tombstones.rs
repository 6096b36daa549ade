//! Deleted and expired keys stay gone, and their tombstones go when that is safe.

use super::*;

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
