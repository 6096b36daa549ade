//! The store through its public interface: reading, writing, reopening.

use std::collections::BTreeMap;
use std::sync::Arc;

use ferric_engine::io::OpenMode;
use ferric_engine::io::sim::SimIo;
use ferric_engine::{Durability, Engine, Meta, OpenError, Options};
use ferric_runtime::thread;

use crate::common::backend::disk;
use crate::common::gate::Gate;
use crate::common::{
    dump, eventually, get, get_at, key, open, options, put, quiet, simulated, wait, write,
};

#[test]
fn writes_survive_reopening() {
    let _simulation = simulated();
    let io = disk();
    let engine = open(io.clone()).expect("open");
    let mut lsn = 0;
    for n in 0..5_000u32 {
        lsn = put(&engine, format!("key{n}").as_bytes(), format!("value{n}").as_bytes())
            .expect("put");
    }
    assert!(wait(&engine, lsn));
    lsn = write(&engine, 0, &[(b"key7", None), (b"key8", Some(b"eight")), (b"none", None)])
        .expect("write");
    assert!(wait(&engine, lsn));
    let before = dump(&engine, 0);
    engine.close().expect("close");
    drop(engine);
    let engine = open(io).expect("reopen");
    assert_eq!(dump(&engine, 0), before);
    assert_eq!(before.len(), 4_999);
    assert_eq!(get(&engine, b"key8").as_deref(), Some(&b"eight"[..]));
    assert_eq!(get(&engine, b"key7"), None);
    engine.close().expect("close");
}

#[test]
fn a_read_of_undurable_data_returns_its_position() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(Arc::new(io.clone())).expect("open");
    let gate = Gate::before(&io);
    gate.close();
    let lsn = put(&engine, b"k", b"1").expect("put");
    assert!(!engine.is_durable(lsn));
    assert_eq!(get_at(&engine, 0, b"k"), (Some(b"1".to_vec()), lsn));
    gate.open();
    assert!(wait(&engine, lsn));
    assert_eq!(get_at(&engine, 0, b"k"), (Some(b"1".to_vec()), 0));
    gate.close();
    let lsn = write(&engine, 0, &[(b"k", None)]).expect("delete");
    assert!(!engine.is_durable(lsn));
    assert_eq!(get_at(&engine, 0, b"k"), (None, lsn));
    gate.open();
    assert!(wait(&engine, lsn));
    assert_eq!(get_at(&engine, 0, b"k"), (None, 0));
    engine.close().expect("close");
}

#[test]
fn values_of_any_size_survive() {
    let _simulation = simulated();
    let io = disk();
    let engine = open(io.clone()).expect("open");
    let sizes = [0usize, 1, 7, 8, 4_000, 4_096, 65_000, 65_536, 70_000, 300_000, 1_000_000];
    for size in sizes {
        let value: Vec<u8> = (0..size).map(|n| (n * 7 + size) as u8).collect();
        let lsn = put(&engine, size.to_string().as_bytes(), &value).expect("put");
        assert!(wait(&engine, lsn));
    }
    for round in 0..2 {
        let engine = match round {
            0 => Arc::clone(&engine),
            _ => {
                engine.close().expect("close");
                open(io.clone()).expect("reopen")
            }
        };
        for size in sizes {
            let value: Vec<u8> = (0..size).map(|n| (n * 7 + size) as u8).collect();
            assert_eq!(get(&engine, size.to_string().as_bytes()), Some(value), "size {size}");
        }
    }
}

#[test]
fn a_batch_with_one_key_twice_ends_with_the_last() {
    let _simulation = simulated();
    let engine = open(disk()).expect("open");
    write(&engine, 0, &[(b"a", Some(b"1")), (b"a", Some(b"2"))]).expect("write");
    assert_eq!(get(&engine, b"a").as_deref(), Some(&b"2"[..]));
    write(&engine, 0, &[(b"a", Some(b"3")), (b"a", None)]).expect("write");
    assert_eq!(get(&engine, b"a"), None);
    write(&engine, 0, &[(b"b", Some(b"3")), (b"b", None)]).expect("write");
    assert_eq!(get(&engine, b"b"), None);
    assert_eq!(engine.stats().keys, 0);
    engine.close().expect("close");
}

#[test]
fn flush_and_swap_survive_reopening() {
    let _simulation = simulated();
    let io = disk();
    let engine = open(io.clone()).expect("open");
    for space in 0..3 {
        write(&engine, space, &[(b"k", Some(format!("v{space}").as_bytes()))]).expect("write");
    }
    let lsn = {
        let mut access = engine.enter(0);
        access.swap(0, 1).expect("swap");
        access.flush(&[2]).expect("flush");
        assert_eq!((access.len(2), access.len(0)), (0, 1));
        access.depends_on()
    };
    write(&engine, 2, &[(b"after", Some(b"x"))]).expect("write");
    assert!(wait(&engine, lsn));
    let expected: Vec<_> = (0..4).map(|space| dump(&engine, space)).collect();
    assert_eq!(expected[0], BTreeMap::from([(b"k".to_vec(), b"v1".to_vec())]));
    assert_eq!(expected[2], BTreeMap::from([(b"after".to_vec(), b"x".to_vec())]));
    engine.close().expect("close");
    let engine = open(io.clone()).expect("reopen");
    assert_eq!((0..4).map(|space| dump(&engine, space)).collect::<Vec<_>>(), expected);
    engine.close().expect("close");
    let mut fewer = options(io);
    fewer.spaces = 2;
    assert!(matches!(Engine::open(fewer), Err(OpenError::Config(_))));
}

#[test]
fn expired_keys_are_missing_and_swept() {
    let _simulation = simulated();
    let io = disk();
    let clock = Arc::new(ferric_engine::ManualClock::new(1_000_000));
    let mut options = options(io);
    options.clock = Arc::clone(&clock) as _;
    let engine = Engine::open(options).expect("open");
    for n in 0..1_000u64 {
        let mut access = engine.enter(1_000_000);
        let name = n.to_string();
        let key = key(&engine, &access, 0, name.as_bytes());
        let meta =
            Meta { expiry_ms: 1_000_000 + (n % 2) * 5_000, kind: 3, flags: 1, ..Meta::default() };
        access.lock(&key).put(&key, meta, b"v").expect("put");
    }
    {
        let mut access = engine.enter(1_000_000);
        let key = key(&engine, &access, 0, b"0");
        assert_eq!(
            access
                .lock(&key)
                .get(&key)
                .expect("in memory")
                .expect("at its last millisecond")
                .meta
                .kind,
            3
        );
    }
    {
        let mut access = engine.enter(1_000_001);
        let key = key(&engine, &access, 0, b"0");
        assert!(access.lock(&key).get(&key).expect("in memory").is_none());
        assert_eq!((access.len(0), access.expires(0)), (999, 999));
    }
    clock.set(1_002_000);
    eventually("the sweep removes the expired keys", || {
        let stats = engine.stats();
        stats.keys <= 500 && stats.expires <= 500 && stats.expired >= 500
    });
    let stats = engine.stats();
    assert_eq!((stats.keys, stats.expires, stats.expired), (500, 500, 500));
    engine.close().expect("close");
}

#[test]
fn a_directory_in_use_is_refused() {
    let _simulation = simulated();
    let io = disk();
    let engine = open(io.clone()).expect("open");
    assert!(matches!(open(io.clone()), Err(OpenError::Locked(_))));
    engine.close().expect("close");
    open(io).expect("free again").close().expect("close");
}

#[test]
fn async_mode_syncs_by_itself() {
    let _simulation = simulated();
    let io = disk();
    let mut options = options(io.clone());
    options.durability = Durability::Async { interval: std::time::Duration::from_millis(20) };
    let engine = Engine::open(options).expect("open");
    for round in 0..8u8 {
        put(&engine, b"a", &[round]).expect("put");
        let lsn = engine.written();
        eventually("the write is synced without a waiter", || engine.durable() >= lsn);
    }
    engine.close().expect("close");
}

#[test]
fn concurrent_writers_lose_nothing() {
    let io = disk();
    let engine = open(io.clone()).expect("open");
    let threads: Vec<_> = (0..4u32)
        .map(|thread| {
            let engine = Arc::clone(&engine);
            thread::spawn(move || {
                for n in 0..2_000u32 {
                    let name = format!("{thread}:{}", n % 300);
                    loop {
                        match put(&engine, name.as_bytes(), &n.to_le_bytes()) {
                            Ok(lsn) => {
                                if n % 100 == 99 {
                                    assert!(wait(&engine, lsn));
                                }
                                break;
                            }
                            Err(ferric_engine::WriteError::Busy) => {
                                crate::common::wait_for_space(&engine)
                            }
                            Err(error) => panic!("{error}"),
                        }
                    }
                }
            })
        })
        .collect();
    threads.into_iter().for_each(|thread| thread.join().expect("writer"));
    let before = dump(&engine, 0);
    assert_eq!(before.len(), 1_200);
    engine.close().expect("close");
    let engine = open(io).expect("reopen");
    assert_eq!(dump(&engine, 0), before);
    assert!(
        before
            .values()
            .all(|value| u32::from_le_bytes(value[..].try_into().expect("four")) >= 1_700)
    );
}

#[test]
fn a_value_larger_than_a_segment_may_come_first() {
    let _simulation = simulated();
    let io = disk();
    let large = vec![7u8; 100_000];
    for name in [&b"a"[..], b"b", b"c"] {
        let engine = open(io.clone()).expect("open");
        let lsn = put(&engine, name, &large).expect("put");
        assert!(wait(&engine, lsn));
        engine.close().expect("close");
    }
    let engine = open(io).expect("the log has no gap");
    assert_eq!(dump(&engine, 0).len(), 3);
    engine.close().expect("close");
}

#[test]
fn keys_of_a_space_that_is_not_there_any_more_are_refused() {
    let _simulation = simulated();
    let io = disk();
    let with_spaces = |spaces| {
        let mut options = options(io.clone());
        options.spaces = spaces;
        Engine::open(options)
    };
    let engine = with_spaces(4).expect("open");
    write(&engine, 2, &[(b"k", Some(b"of space 2"))]).expect("write");
    write(&engine, 0, &[(b"k", Some(b"of space 0"))]).expect("write");
    engine.close().expect("close");
    // Otherwise a flush would give the id of space 2's keys to another space.
    assert!(matches!(with_spaces(2), Err(OpenError::Config(_))));
    let engine = with_spaces(4).expect("open");
    write(&engine, 2, &[(b"k", None)]).expect("write");
    engine.close().expect("close");
    let engine = with_spaces(2).expect("nothing is lost now");
    engine.enter(0).flush(&[0]).expect("flush");
    engine.close().expect("close");
    let engine = with_spaces(2).expect("open");
    assert!(dump(&engine, 0).is_empty());
    engine.close().expect("close");
}

#[test]
fn sparse_values_round_trip() {
    let _simulation = simulated();
    let io = disk();
    let engine = open(io.clone()).expect("a new store");
    let mut values = BTreeMap::new();
    for (name, len) in [(b"short", 5_000), (b"long!", 300_000), (b"whole", 1 << 20)] {
        for marks in [&[][..], &[0], &[len - 1], &[4095, 4096, len / 2]] {
            let mut value = vec![0; len];
            marks.iter().for_each(|&at| value[at] = 7);
            let key = [&name[..], &[marks.len() as u8, marks.first().map_or(0, |_| 1)]].concat();
            write(&engine, 0, &[(&key, Some(&value))]).expect("write");
            values.insert(key, value);
        }
    }
    assert!(dump(&engine, 0) == values);
    engine.close().expect("close");
    let engine = open(io).expect("reopen");
    assert!(dump(&engine, 0) == values);
}

#[test]
fn a_reused_buffer_brings_no_old_data_to_the_disk() {
    let _simulation = simulated();
    const OLD: u8 = 0xA7;
    let io = disk();
    let options = Options { segment_size: 1 << 20, ..quiet(io.clone()) };
    let engine = Engine::open(options.clone()).expect("a new store");
    let overwrite = |value: &[u8], count: usize| {
        for _ in 0..count {
            write(&engine, 0, &[(b"key", Some(value))]).expect("write");
            assert!(wait(&engine, engine.written()));
            engine.sweep_now();
        }
    };
    overwrite(&[OLD; 300_000], 12);
    let mut sparse = vec![0; 200_001];
    sparse[100_000] = 1;
    overwrite(&sparse, 6);
    let from = engine.written();
    overwrite(&sparse, 6);
    let name = format!("segment-{:012x}", (from >> 20) + 1);
    let file = io.open(&options.dir.join(name), OpenMode::Read).expect("a segment");
    let mut bytes = vec![0; file.len().expect("its length") as usize];
    file.read_exact_at(&mut bytes, 0).expect("its bytes");
    assert!(!bytes.windows(16).any(|run| run == [OLD; 16]));
    engine.close().expect("close");
    let engine = Engine::open(options).expect("reopen");
    assert!(dump(&engine, 0) == BTreeMap::from([(b"key".to_vec(), sparse)]));
}
