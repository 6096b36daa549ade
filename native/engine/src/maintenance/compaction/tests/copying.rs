//! Compaction copies live records, and only those.

use super::*;

#[test]
fn compaction_keeps_the_access_stamp() {
    let mut store = Store::new();
    store.put(b"k", b"old");
    store.put(b"k", b"new");
    store.seal();
    // A frequency can have any bits, including those of an access time in the future.
    let stamp = (store.core.time.now_s() + 100) % ACCESS_SPAN;
    let core = Arc::clone(&store.core);
    let shard = &core.keyspace.shards()[usize::from(route(b"k", 3))];
    let position = |space: &Space| space.index.find(core.hash(b"k"), |_| true).expect("the key");
    let before = {
        let shard = shard.write();
        let space = &shard.spaces[0];
        space.index.touch(position(space), stamp);
        space.index.slot(position(space))
    };
    store.round(Effort::Everything).expect("a round");
    let shard = shard.read();
    let after = shard.spaces[0].index.slot(position(&shard.spaces[0]));
    assert_ne!(after.address(), before.address());
    assert_eq!(after.stamp(), stamp);
}

#[test]
fn a_key_that_is_overwritten_keeps_the_new_value() {
    let mut store = Store::new();
    store.put_numbered(50, 900);
    store.seal();
    for n in 0..20u8 {
        store.put(&[b'k', n], b"new");
    }
    store.merge();
    for n in 10..30u8 {
        store.put(&[b'k', n], b"newer");
    }
    store.check();
    store.seal();
    store.merge();
    assert_eq!(store.count(Kind::Put), 50);
}

#[test]
fn flushes_and_exchanges_of_spaces_are_respected() {
    let mut store = Store::new();
    for n in 0..60u8 {
        store.put_expiring(u16::from(n % 3), &[b'k', n], &[n; 500], 0);
    }
    store.flush(1);
    store.swap(0, 2);
    store.put_expiring(1, b"after", b"1", 0);
    store.seal();
    store.sweep();
    store.merge();
    assert_eq!(store.count(Kind::Put), 41);
    assert_eq!(store.count(Kind::Spaces), 1, "the newest");
    store.flush(0);
    store.seal();
    store.sweep();
    store.merge();
    assert_eq!(store.count(Kind::Put), 21);
}

#[test]
fn garbage_that_outgrows_the_rest_is_removed_without_a_limit() {
    // At this rate the round would take weeks.
    let mut store = Store::with(|options| options.merge_rate = 1);
    for round in 0..200u8 {
        for n in 0..10 {
            store.put(&[b'k', n], &[round; 1_000]);
        }
        store.wait_synced();
    }
    store.seal();
    assert!(store.round(Effort::Everything).expect("in no time"));
    assert_eq!(store.truth(true), store.model);
}

#[test]
fn cold_values_are_compressed() {
    for codec in [Compression::Lz4, Compression::Zstd] {
        let mut store = Store::with(|options| {
            // The data must not all fit in memory, or nothing would be compressed.
            (options.compression, options.max_memory) = (codec, 1 << 30);
        });
        for n in 0..30u8 {
            store.put(&[b'k', n], &[n; 1_000]);
            // A frame each: the padding makes them worth compacting.
            store.wait_synced();
        }
        store.put(b"short", b"1");
        store.seal();
        while store.round(Effort::Everything).expect("merge") {}
        assert_eq!(
            (store.count(Kind::PutCompressed), store.truth(false)),
            (30, store.model.clone())
        );
        assert_eq!(store.truth(true), store.model);
        store.publish();
        store.check_accounts();
        // A compressed value has to be fetched.
        let mut access = store.enter();
        let key = access.key(0, route(b"k\x01", 3), b"k\x01");
        assert!(access.lock(&key).get(&key).is_err());
        assert!(!access.take_missing().is_empty());
        drop(access);
        // Copied as it is.
        for n in 0..20u8 {
            let mut access = store.enter();
            access.flush(&[1 + u16::from(n % 2)]).expect("flush");
        }
        store.compactor.core.log.kick_now();
        assert_eq!(store.truth(false), store.model);
    }
}

#[test]
fn a_record_larger_than_a_segment_moves_too() {
    let mut store = Store::new();
    store.put(b"large", &vec![7; 200_000]);
    store.put(b"small", b"1");
    store.put(b"two", &vec![8; 90_000]);
    store.delete(0, b"two");
    store.seal();
    store.merge();
    assert_eq!(store.model.len(), 2);
    store.put(b"large", &vec![9; 150_000]);
    store.seal();
    store.merge();
    assert!(store.regions().1 <= 3, "{:?}", store.regions());
}

#[test]
fn sparing_compaction_waits_until_most_of_a_segment_is_garbage() {
    for (effort, deleted_thirds, is_compacted) in
        [(Effort::Patient, 1, true), (Effort::Sparing, 1, false), (Effort::Sparing, 2, true)]
    {
        let mut store = Store::new();
        // This makes one merged segment. Both efforts would postpone a new log segment.
        store.put_numbered(24, 2500);
        (0..24).filter(|n| n % 4 == 3).for_each(|n| store.delete(0, &[b'k', n]));
        store.seal();
        store.merge();
        (0..24).filter(|n| n % 4 < deleted_thirds).for_each(|n| store.delete(0, &[b'k', n]));
        assert_eq!(store.round(effort).expect("a round"), is_compacted, "{effort:?}");
    }
}

#[test]
fn a_full_disk_gets_back_the_padding_of_segments_that_have_no_hint() {
    for hinted in [true, false] {
        let mut store = Store::new();
        store.hinted = hinted;
        // Each record is padded to 8 KiB, which is also the bound of its size class.
        for n in 0..10 {
            store.put(&[b'k', n], &[n; 5_000]);
            store.wait_synced();
        }
        store.summarise(|_| true);
        let effort = Effort::Tight { min_garbage: 200, is_blocked: true, horizon: u64::MAX };
        assert!(!store.round(effort).expect("merge"), "the first plan only measures");
        assert!(store.round(effort).expect("merge"), "hinted: {hinted}");
    }
}
