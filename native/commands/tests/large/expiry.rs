//! Changing the expiry of a large value neither reads nor writes the value.

use ferric_engine::{Clock, SystemClock};

use crate::store::Store;
use crate::{bulk, meter, noise};

const LEN: usize = 700_000;
/// A Unix time in the far future.
const LATER: u64 = 4_000_000_000;

/// A store without memory for segments, in which `key` is a string on disk.
fn with_cold_string() -> Store {
    let mut store = Store::with(|options| options.max_memory = 4 << 20);
    store.call(&[b"SET", b"key", &noise(LEN)]);
    store.roll_segment();
    let store = store.reopened();
    store.engine().sweep_now();
    store
}

#[test]
fn renewing_the_expiry_of_a_cold_string_never_reads_or_rewrites_it() {
    let _shared = meter::shared();
    let mut store = with_cold_string();
    let before = store.engine().stats();
    for n in 0..200 {
        let logged = store.logged(|store| {
            assert_eq!(store.run(&format!("EXPIREAT key {}", LATER + n)), ":1");
        });
        // It may have to begin a segment.
        assert!(logged <= 12 << 10, "{logged}");
    }
    let after = store.engine().stats();
    assert_eq!((after.objects_loaded, after.base_rewrites), (0, 0));
    assert!(after.fetch_bytes - before.fetch_bytes < LEN as u64 / 4);
    assert!(after.object_bytes < 1 << 10, "the chain has not grown");
    for mut store in [store.crashed(), store.reopened()] {
        assert_eq!(store.run("EXPIRETIME key"), format!(":{}", LATER + 199));
        assert!(store.call(&[b"GET", b"key"]) == bulk(&noise(LEN)));
        assert_eq!(store.run("OBJECT ENCODING key"), "$3 raw");
    }
}

#[test]
fn every_way_to_change_an_expiry_logs_little() {
    let _shared = meter::shared();
    let script = "redis.call('EXPIREAT', KEYS[1], 4000000003) return redis.call('STRLEN', KEYS[1])";
    for (way, expiry) in [
        (&[&b"PEXPIREAT"[..], b"key", b"4000000001000"][..], ":4000000001"),
        (&[b"GETEX", b"key", b"EXAT", b"4000000002"], ":4000000002"),
        (&[b"EVAL", script.as_bytes(), b"1", b"key"], ":4000000003"),
        (&[b"PERSIST", b"key"], ":-1"),
        (&[b"GETEX", b"key", b"PERSIST"], ":-1"),
    ] {
        let mut store = Store::new();
        store.call(&[b"SET", b"key", &noise(LEN), b"EX", b"1000"]);
        assert!(store.logged(|store| assert_ne!(store.call(way)[0], b'-')) <= 4 << 10);
        let mut store = store.reopened();
        assert_eq!(store.run("EXPIRETIME key"), expiry);
        assert!(store.call(&[b"GET", b"key"]) == bulk(&noise(LEN)));
    }
}

#[test]
fn compaction_moves_a_change_of_expiry_without_its_value() {
    let _shared = meter::shared();
    let mut store = Store::new();
    // The two values fill the first segment, so compaction keeps it.
    let value = noise(2_000_000);
    for key in [&b"key"[..], b"other"] {
        store.call(&[b"SET", key, &value]);
    }
    store.roll_segment();
    store.compact();
    store.run(&format!("EXPIREAT key {LATER}"));
    let mut store = store.reopened();
    // Before the garbage exists, because a background compaction may get to it first.
    let before = store.engine().stats();
    store.roll_segment();
    store.compact();
    let after = store.engine().stats();
    assert!(after.merges > before.merges);
    assert_eq!(after.base_rewrites, 0);
    store.synced();
    for mut store in [store.crashed(), store.reopened()] {
        assert_eq!(store.run("EXPIRETIME key"), format!(":{LATER}"));
        assert!(store.call(&[b"GET", b"key"]) == bulk(&value));
    }
}

#[test]
fn a_string_whose_expiry_was_changed_survives_the_compaction_of_its_record() {
    let _shared = meter::shared();
    let mut store = Store::new();
    store.call(&[b"SET", b"key", &noise(LEN), b"EX", b"1000"]);
    for expiry in [LATER, LATER + 1] {
        store.run(&format!("EXPIREAT key {expiry}"));
        store.roll_segment();
        store.compact();
        store = store.reopened();
        assert_eq!(store.run("EXPIRETIME key"), format!(":{expiry}"));
        assert!(store.call(&[b"GET", b"key"]) == bulk(&noise(LEN)));
    }
}

#[test]
fn a_string_whose_expiry_was_changed_is_still_sent_without_a_copy() {
    let _shared = meter::shared();
    let (mut store, value) = (Store::new(), noise(LEN));
    store.call(&[b"SET", b"key", &value]);
    store.run("EXPIRE key 1000");
    store.run("STRLEN key");
    let engine = store.engine();
    let mut access = engine.enter(SystemClock.now_ms());
    let shard = ferric_commands::slot::shard_of(b"key", engine.shards() as u16);
    let key = access.key(0, shard, b"key");
    assert!(meter::allocated(|| assert_eq!(access.pin_value(&key, |_| true), Some(LEN))) < 4 << 10);
    assert!(access.take_pinned().expect("lent").bytes() == value);
}

#[test]
fn a_transaction_renews_values_of_a_few_kilobytes_without_reading_or_writing_them() {
    const KEYS: u64 = 200;
    let _shared = meter::shared();
    for len in [1_500, 12_000] {
        let mut store = Store::with(|options| options.max_memory = 16 << 20);
        let value = noise(len);
        (0..KEYS).for_each(|n| _ = store.call(&[b"SET", n.to_string().as_bytes(), &value]));
        (0..4).for_each(|_| store.roll_segment());
        store.compact();
        let fetched = store.engine().stats().fetched;
        let logged = store.logged(|store| {
            store.run("MULTI");
            (0..KEYS).for_each(|n| _ = store.run(&format!("EXPIREAT {n} {LATER}")));
            store.run("EXEC");
        });
        assert!(logged < KEYS * 200, "{logged}");
        assert_eq!(store.engine().stats().fetched, fetched);
        store.run("APPEND 8 x");
        store.synced();
        for mut store in [store.crashed(), store.reopened()] {
            assert_eq!(store.run("EXPIRETIME 7"), format!(":{LATER}"));
            assert!(store.call(&[b"GET", b"7"]) == bulk(&value));
            assert!(store.call(&[b"GET", b"8"]) == bulk(&[&value[..], b"x"].concat()));
        }
    }
}
