//! Tests that compaction reads only the copied records of a segment with a hint.

use super::*;

/// Bytes of a frame before the value of its first record, whose key has `key` bytes.
const fn first_value(key: u64) -> u64 {
    BLOCK + frame::HEADER + crate::format::record::HEADER as u64 + key
}

fn hinted() -> Store {
    let mut store = Store::new();
    store.hinted = true;
    store
}

impl Store {
    fn bytes_read(&self) -> u64 {
        self.core.log.counters.compaction_read.load(Ordering::Relaxed)
    }

    /// Compacts the first segment only; returns the bytes that were read for it.
    fn compact_first(&mut self) -> Result<u64, CompactionError> {
        let before = self.bytes_read();
        let others = self.core.log.segments.states().into_iter().map(|state| state.number);
        self.compactor.leave_out(others.filter(|&number| number != 0));
        let outcome = self.round(Effort::Everything);
        self.compactor.unreadable.retain(|&number, _| number == 0);
        outcome.map(|merged| {
            assert!(merged, "the first segment is an input");
            self.bytes_read() - before
        })
    }
}

#[test]
fn a_segment_of_which_nothing_is_needed_is_not_read() {
    let mut store = hinted();
    for round in 0..50u8 {
        store.put(b"k", &[round; 1_000]);
        store.wait_synced();
    }
    store.seal();
    store.put(b"k", b"last");
    // The corruption goes unnoticed, because the data is not read.
    store.corrupt_first(first_value(1) + 200);
    let read = store.compact_first().expect("its data are not looked at");
    assert!(read < 4_096, "{read} bytes: more than its hint");
    assert_eq!(store.regions().1, 0, "nothing was copied");
    store.publish();
    assert!(store.core.log.segments.state(0).is_none());
    store.check();
}

#[test]
fn corrupt_dead_record_does_not_stop_compaction() {
    let mut store = hinted();
    store.put(b"dead", &[1; 30_000]);
    store.put(b"live", &[2; 20_000]);
    store.wait_synced();
    store.put(b"dead", b"newer");
    store.seal();
    store.corrupt_first(first_value(4) + 200);
    let read = store.compact_first().expect("the damage is in a record that is not copied");
    assert!((20_000..30_000).contains(&read), "{read} bytes: not only what is copied");
    store.publish();
    store.check();
}

#[test]
fn corrupt_live_record_is_reported_with_its_offset() {
    let mut store = hinted();
    store.put(b"live", &[2; 30_000]);
    store.put(b"dead", &[1; 2_000]);
    store.wait_synced();
    store.delete(0, b"dead");
    store.seal();
    for offset in [first_value(4) + 200, first_value(4) - 1, first_value(4) - 10] {
        store.corrupt_first(offset);
        let record = first_value(0) - crate::format::record::HEADER as u64;
        match store.compact_first().expect_err("damage") {
            CompactionError::Corrupt { file, offset, .. } => {
                assert!(file.contains("segment-000000000000"), "{file}");
                assert_eq!(offset, record);
            }
            other => panic!("{other}"),
        }
        assert!(store.compactor.retired().is_empty());
        store.corrupt_first(offset);
        store.compactor.leave_out([]);
    }
    store.merge();
}

#[test]
fn a_deleted_key_does_not_return_when_the_segment_of_its_tombstone_goes() {
    tombstones::check_deleted_key_stays_deleted(hinted());
}

#[test]
fn an_expired_key_whose_segment_is_not_read_does_not_uncover_an_older_version() {
    tombstones::check_expiry_uncovers_nothing(hinted);
}

#[test]
fn the_table_of_key_spaces_survives_its_segment() {
    let mut store = hinted();
    store.put(b"k", &[1; 1_000]);
    store.put_expiring(1, b"other", b"1", 0);
    store.flush(0);
    store.swap(0, 1);
    store.delete(0, b"other");
    store.sweep();
    store.seal();
    store.put(b"after", b"1");
    store.seal();
    store.compact_first().expect("merged");
    store.publish();
    assert!(store.core.log.segments.state(0).is_none());
    assert_eq!(store.count(Kind::Spaces), 1, "the newest");
    store.check();
}

/// A hint that is corrupt, or belongs to another segment, is ignored.
#[test]
fn without_an_intact_hint_the_data_are_read() {
    // In its header, and in its entries.
    for at in [16, 200] {
        let mut store = hinted();
        for n in 0..20u8 {
            store.put(&[b'k', n], &[n; 1_000]);
            store.wait_synced();
        }
        store.seal();
        for n in 1..20u8 {
            store.delete(0, &[b'k', n]);
        }
        let path = store.compactor.files.path_of(0);
        store.io.corrupt(&path, store.core.log.segments.size() + at, 1).expect("corrupt");
        let read = store.compact_first().expect("merged");
        assert!(read > 10 * 1_000, "{read} bytes");
        store.publish();
        store.check();
    }
}
