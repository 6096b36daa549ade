//! Recovery's guarantees beyond the recovered state, one scenario per test.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ferric_engine::io::sim::{Fault, SimIo};
use ferric_engine::{Clock, Engine, OpenError};
use ferric_runtime::sync::Mutex;

use crate::common::model::value;
use crate::common::{NOW, disk, dump, get, one_processor, put, quiet, simulated, wait, write};

fn open(io: &SimIo) -> Arc<Engine> {
    Engine::open(quiet(Arc::new(io.clone()))).expect("open")
}

/// Collects crash images before every change to the disk from now on.
fn keep_images(io: &SimIo) -> Arc<Mutex<Vec<SimIo>>> {
    let kept: Arc<Mutex<Vec<SimIo>>> = Arc::default();
    let push = Arc::clone(&kept);
    io.on_call(Box::new(move |io, number| push.lock().extend(io.crash_images(number, 100))));
    kept
}

/// Writes `first` with `len` bytes and `b`, together.
fn write_pair(engine: &Engine, first: &[u8], len: usize, b: &[u8]) {
    let large = value(u64::from(first[0]), len);
    let lsn = write(engine, 0, &[(first, Some(&large)), (b"b", Some(b))]).expect("write");
    assert!(wait(engine, lsn));
}

/// A torn frame that recovery has discarded must not come back when its missing bytes are written
/// as part of another frame that is also torn. Nor may its remains complete that other frame.
fn tear_twice(len: usize, second_b: &[u8]) {
    let _processor = one_processor();
    let io = SimIo::new();
    let engine = open(&io);
    let lsn = put(&engine, b"k", b"1").expect("put");
    assert!(wait(&engine, lsn));
    let first = keep_images(&io);
    write_pair(&engine, b"a", len, b"2");
    let mut twice = 0;
    for image in std::mem::take(&mut *first.lock()) {
        let engine = open(&image);
        if get(&engine, b"a").is_some() {
            continue;
        }
        let second = keep_images(&image);
        write_pair(&engine, b"c", len, second_b);
        for image in std::mem::take(&mut *second.lock()) {
            let engine = open(&image);
            assert_eq!(get(&engine, b"a"), None, "it was lost for good");
            let expected = get(&engine, b"c").map(|_| second_b.to_vec());
            assert_eq!(get(&engine, b"b"), expected, "the new group is whole or missing");
            twice += 1;
        }
    }
    assert!(twice > 1_000, "{twice}");
}

#[test]
#[ignore = "slow"]
fn a_torn_group_stays_lost() {
    // The second record begins with a sector of its own: 64 + (32 + 1 + 3487) = 7 * 512.
    tear_twice(3_487, b"2");
}

#[test]
#[ignore = "slow"]
fn a_torn_group_does_not_complete_the_next() {
    // The second record begins with a block of its own: 64 + (32 + 1 + 3999) = 4096.
    tear_twice(3_999, b"3");
}

/// A process dies after a segment got its name and before that was synced; the next one writes to
/// that segment, and then the power fails.
#[test]
fn a_segment_whose_name_was_not_synced_is_not_lost_with_it() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io);
    // Fail the first change to the disk after the rename, which is the directory sync.
    io.on_call(Box::new(|io, number| {
        if disk::segments(io).len() == 1 && io.faults_fired() == 0 {
            io.fail_at(number, Fault::Eio);
        }
    }));
    let lsn = put(&engine, b"k", b"1").expect("put");
    assert!(!wait(&engine, lsn));
    assert!(engine.close().is_err());
    assert_eq!((disk::segments(&io).len(), io.faults_fired()), (1, 1));
    let engine = open(&io);
    let lsn = put(&engine, b"k", b"2").expect("put");
    assert!(wait(&engine, lsn));
    for image in io.crash_images(1, 50) {
        assert_eq!(get(&open(&image), b"k").as_deref(), Some(&b"2"[..]));
    }
}

/// A frame's sync fails, so it is in the page cache but not on disk. The next process finds it and
/// continues after it, and then the power fails.
#[test]
fn a_group_found_after_a_failed_sync_is_written_again() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io);
    let lsn = put(&engine, b"k", b"1").expect("put");
    assert!(wait(&engine, lsn));
    io.fail_from(1, Fault::FailedSync);
    let lsn = put(&engine, b"a", &value(1, 20_000)).expect("put");
    assert!(!wait(&engine, lsn));
    assert!(engine.close().is_err());
    io.fail_from(u64::MAX, Fault::FailedSync);
    let engine = open(&io);
    assert!(get(&engine, b"a").is_some());
    let lsn = put(&engine, b"k", b"2").expect("put");
    assert!(wait(&engine, lsn));
    for image in io.crash_images(1, 100) {
        let engine = open(&image);
        assert_eq!(get(&engine, b"k").as_deref(), Some(&b"2"[..]));
        assert!(get(&engine, b"a").is_some(), "it was visible");
    }
}

#[test]
fn repeated_opening_and_closing_takes_little_space() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io);
    let lsn = put(&engine, b"k", &value(1, 100_000)).expect("put");
    assert!(wait(&engine, lsn));
    engine.close().expect("close");
    for _ in 0..40 {
        let engine = open(&io);
        assert_eq!(engine.stats().keys, 1);
        engine.close().expect("close");
    }
    assert!(disk::segments(&io).len() <= 6, "{:?}", disk::segments(&io));
    assert_eq!(dump(&open(&io), 0), BTreeMap::from([(b"k".to_vec(), value(1, 100_000))]));
}

#[test]
fn an_empty_store_stays_empty() {
    let _simulation = simulated();
    let io = SimIo::new();
    for _ in 0..3 {
        let engine = open(&io);
        assert!(wait(&engine, engine.written()), "there is nothing to wait for");
        engine.close().expect("close");
        assert!(wait(&engine, engine.written()), "not even when it is closed");
    }
    assert!(disk::segments(&io).is_empty());
}

/// No waiter is left waiting after the close, wherever the log has ended.
#[test]
fn everything_is_durable_once_closed() {
    let _simulation = simulated();
    for len in (0..64).map(|n| 56_000 + n * 128) {
        let engine = open(&SimIo::new());
        put(&engine, b"k", &value(1, len)).expect("put");
        engine.close().expect("close");
        assert_eq!((engine.undurable(), engine.durable()), (0, engine.written()), "{len}");
        assert_eq!(get(&engine, b"k"), Some(value(1, len)), "reads go on");
    }
}

/// A clock that cancels opening after it has been read a given number of times.
struct CancellingClock {
    reads: AtomicU64,
    cancelled: Arc<AtomicBool>,
}

impl Clock for CancellingClock {
    fn now_ms(&self) -> u64 {
        let left = self.reads.fetch_sub(1, Ordering::Relaxed);
        self.cancelled.fetch_or(left == 0, Ordering::Relaxed);
        NOW
    }
}

/// Opening is cancelled before the next segment at any stage, and the store is intact afterwards.
#[test]
#[ignore = "slow"]
fn an_opening_can_be_cancelled_anywhere() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = open(&io);
    for number in 0..300u64 {
        let lsn = put(&engine, &number.to_le_bytes(), &value(number, 2_000)).expect("put");
        assert!(wait(&engine, lsn));
    }
    let crashed = io.snapshot();
    let expected = dump(&engine, 0);
    let mut cancelled = 0;
    for reads in (0..300).step_by(25) {
        let image = crashed.snapshot();
        let mut options = quiet(Arc::new(image.clone()));
        let clock =
            CancellingClock { reads: AtomicU64::new(reads), cancelled: options.cancelled.clone() };
        options.clock = Arc::new(clock);
        match Engine::open(options) {
            Err(OpenError::Cancelled(_)) => cancelled += 1,
            Err(error) => panic!("{error}"),
            // The last segment was being read already.
            Ok(engine) => assert_eq!(dump(&engine, 0), expected),
        }
        assert_eq!(dump(&open(&image), 0), expected, "after {reads} looks");
    }
    assert!(cancelled >= 9, "{cancelled}");
}
