//! Rounds that meet corruption, a full disk or a pause.

use super::*;

#[test]
fn corrupt_segment_is_skipped() {
    let mut store = Store::new();
    store.put(b"a", &[1; 30_000]);
    store.put(b"dead", &[1; 2_000]);
    store.seal();
    store.put(b"b", &[2; 30_000]);
    store.delete(0, b"dead");
    store.seal();
    store.corrupt_first(4096 + 64 + 200);
    let error = store.round(Effort::Everything).expect_err("damage");
    assert!(error.to_string().contains("segment-000000000000"), "{error}");
    assert!(store.compactor.retired().is_empty(), "no input goes when one cannot be read");
    while store.round(Effort::Everything).expect("the others") {}
    store.publish();
    store.corrupt_first(4096 + 64 + 200);
    assert_eq!(store.truth(true), store.model, "the tombstone has stayed");
    assert_eq!(store.shown(), store.model);
}

#[test]
fn a_corrupt_file_is_compacted_from_its_copy_in_memory() {
    let mut store = Store::new();
    store.put(b"a", &[1; 30_000]);
    store.put(b"dead", &[1; 2_000]);
    store.seal();
    store.delete(0, b"dead");
    store.seal();
    store.io.corrupt(&store.compactor.files.path_of(0), 4096 + 64 + 200, 1).expect("corrupt");
    while store.round(Effort::Everything).expect("a round") {}
    assert!(store.compactor.retired().contains(&0));
    store.publish();
    store.check();
}

#[test]
fn a_full_disk_changes_nothing() {
    let mut store = Store::new();
    store.put_numbered(100, 1_000);
    store.seal();
    for n in 0..50u8 {
        store.delete(0, &[b'k', n]);
    }
    store.wait_synced();
    for call in 1.. {
        let (from, fired) = (store.io.calls(), store.io.faults_fired());
        store.io.fail_from(from + call, Fault::Enospc);
        let outcome = store.round(Effort::Everything);
        let beyond = store.io.faults_fired() == fired;
        store.check();
        store.io.fail_from(u64::MAX, Fault::Enospc);
        if beyond {
            assert!(outcome.expect("no fault, no error"));
            break;
        }
        if let Err(error) = outcome {
            assert!(matches!(error, CompactionError::Io(_)), "{error}");
        }
        store.publish();
        store.check();
    }
    assert!(store.io.file_names().iter().all(|name| !name.ends_with("merged.new")));
}

#[test]
fn a_pause_ends_a_round_and_nothing_is_lost() {
    let mut store = Store::new();
    store.put_numbered(100, 1_000);
    store.delete(0, b"k\x01");
    store.seal();
    store.control.pause(true);
    assert!(matches!(store.round(Effort::Everything), Err(CompactionError::Halted)));
    store.check();
    assert!(store.compactor.retired().is_empty());
    store.control.pause(false);
    store.merge();
}
