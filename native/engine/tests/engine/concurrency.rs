//! Concurrent threads see consistent states, and a crash undoes nothing that one of them was
//! allowed to report.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Access, Durability, Engine, Key, Options, ReadError, WriteError};
use ferric_runtime::thread::{self, JoinHandle};
use ferric_test_support::{wait_for, wait_until};

use crate::common::backend::disk;
use crate::common::gate::Gate;
use crate::common::rng::Rng;
use crate::common::{NOW, get_at, key, options, put, quiet, run, wait, wait_for_space, write};

/// Threads that run until they are stopped.
struct Workers {
    stop: Arc<AtomicBool>,
    /// Each with the number of rounds that it has completed.
    threads: Vec<(JoinHandle<()>, Arc<AtomicU64>)>,
}

impl Workers {
    fn new() -> Workers {
        Workers { stop: Arc::default(), threads: Vec::new() }
    }

    /// Starts a thread that calls `work` with 0, 1, 2 … until it is stopped.
    fn start(&mut self, mut work: impl FnMut(u64) + Send + 'static) {
        let (stop, completed) = (Arc::clone(&self.stop), Arc::new(AtomicU64::new(0)));
        let counter = Arc::clone(&completed);
        let thread = thread::spawn(move || {
            while !stop.load(Ordering::Relaxed) {
                work(counter.load(Ordering::Relaxed));
                counter.fetch_add(1, Ordering::Relaxed);
            }
        });
        self.threads.push((thread, completed));
    }

    /// Stops the threads once each has completed `rounds` and `is_enough` holds, or one has failed.
    #[track_caller]
    fn finish(self, rounds: u64, is_enough: impl Fn() -> bool) {
        let completed = || self.threads.iter().map(|(_, count)| count.load(Ordering::Relaxed));
        let has_failed = || self.threads.iter().any(|(thread, _)| thread.is_finished());
        wait_until!(
            has_failed() || (completed().all(|count| count >= rounds) && is_enough()),
            completed().collect::<Vec<_>>()
        );
        self.stop.store(true, Ordering::Relaxed);
        self.threads.into_iter().for_each(|(thread, _)| thread.join().expect("no panic"));
    }
}

/// A disk whose every change takes a while, so that much is in flight at any time.
fn slow_disk(delay: Duration) -> SimIo {
    let io = SimIo::new();
    io.on_call(Box::new(move |_, _| thread::sleep(delay)));
    io
}

fn persist(engine: &Engine, space: u16, changes: &[(&[u8], Option<&[u8]>)]) -> u64 {
    loop {
        match write(engine, space, changes) {
            Err(WriteError::Busy) => wait_for_space(engine),
            outcome => return outcome.expect("write"),
        }
    }
}

/// Batches write the same number to keys of different shards. A lock-free reader that reads one
/// after the other never finds a later one older.
#[test]
#[ignore = "slow"]
fn readers_without_a_lock_see_no_part_of_a_batch() {
    let io = SimIo::new();
    let engine = Engine::open(Options { shards: 4, ..quiet(Arc::new(io)) }).expect("open");
    let names = ["one", "another", "third", "fourth"];
    let mut crew = Workers::new();
    {
        let engine = Arc::clone(&engine);
        crew.start(move |round| {
            let value = round.to_string();
            let changes = names.map(|name| (name.as_bytes(), Some(value.as_bytes())));
            while let Err(error) = write(&engine, 0, &changes) {
                assert_eq!(error, WriteError::Busy);
                wait_for_space(&engine);
            }
        });
    }
    let number = |engine: &Engine, name: &str| -> u64 {
        let value = get_at(engine, 0, name.as_bytes()).0.unwrap_or_else(|| b"0".to_vec());
        String::from_utf8(value).expect("digits").parse().expect("a number")
    };
    for order in [[0, 1, 2, 3], [3, 1, 0, 2]] {
        let engine = Arc::clone(&engine);
        crew.start(move |_| {
            let found = order.map(|at| number(&engine, names[at]));
            assert!(found.is_sorted(), "{found:?}");
        });
    }
    crew.finish(200_000, || true);
    engine.close().expect("close");
}

#[test]
#[ignore = "slow"]
fn keys_written_together_are_seen_together() {
    let io = slow_disk(Duration::from_micros(300));
    let engine = Engine::open(options(Arc::new(io.clone()))).expect("open");
    let mut crew = Workers::new();
    let pairs: Vec<[String; 2]> = (0..8).map(|n| [format!("a{n}"), format!("b{n}")]).collect();
    for thread in 0..2u64 {
        let (engine, pairs) = (Arc::clone(&engine), pairs.clone());
        crew.start(move |round| {
            let mut rng = Rng(thread << 32 | round);
            let [a, b] = &pairs[rng.below(8) as usize];
            let value = rng.next().to_le_bytes();
            let filler = vec![0; if rng.one_in(50) { 70_000 } else { rng.below(500) as usize }];
            let value = [&value[..], &filler].concat();
            let value = (!rng.one_in(5)).then_some(&value[..]);
            let lsn = persist(&engine, 0, &[(a.as_bytes(), value), (b.as_bytes(), value)]);
            assert!(!rng.one_in(10) || wait(&engine, lsn));
        });
    }
    {
        let engine = Arc::clone(&engine);
        crew.start(move |round| {
            let mut access = engine.enter(NOW);
            match if round % 2 == 0 { access.flush(&[0]) } else { access.swap(0, 1) } {
                Ok(()) | Err(WriteError::Busy) => {}
                Err(error) => panic!("{error}"),
            }
            drop(access);
            thread::sleep(Duration::from_millis(3));
        });
    }
    let seen = Arc::new(AtomicU64::new(0));
    {
        let (engine, pairs, seen) = (Arc::clone(&engine), pairs.clone(), Arc::clone(&seen));
        crew.start(move |round| {
            let pair = &pairs[round as usize % 8];
            let read = |access: &mut Access<'_>| {
                let keys: Vec<Key<'_>> =
                    pair.iter().map(|name| key(&engine, access, 0, name.as_bytes())).collect();
                let mut locked = access.lock_all(&keys);
                let mut value = |n: usize| {
                    Ok::<_, ReadError>(locked.get(&keys[n])?.map(|entry| entry.value.to_vec()))
                };
                Ok::<_, ReadError>([value(0)?, value(1)?])
            };
            let (values, _) = run(&engine, NOW, read).expect("the records are intact");
            assert_eq!(values[0], values[1]);
            seen.fetch_add(u64::from(values[0].is_some()), Ordering::Relaxed);
        });
    }
    crew.finish(500, || seen.load(Ordering::Relaxed) > 100);
    for image in io.crash_images(1, 20) {
        let engine = Engine::open(quiet(Arc::new(image))).expect("open");
        for ([a, b], space) in pairs.iter().flat_map(|pair| [(pair, 0), (pair, 1)]) {
            let values = [a, b].map(|name| get_at(&engine, space, name.as_bytes()).0);
            assert_eq!(values[0], values[1], "also after a power cut");
        }
        engine.close().expect("close");
    }
    engine.close().expect("close");
}

/// The number that `name` holds, or 0 without one, and the position that the read depends on.
fn number_at(engine: &Engine, name: &[u8]) -> (u64, u64) {
    let (value, depends) = get_at(engine, 0, name);
    (value.map_or(0, |v| u64::from_le_bytes(v[..8].try_into().expect("eight"))), depends)
}

#[test]
#[ignore = "slow"]
fn acknowledged_reads_survive_a_crash() {
    let io = slow_disk(Duration::from_micros(500));
    let engine = Engine::open(options(Arc::new(io.clone()))).expect("open");
    let mut crew = Workers::new();
    for thread in 0..2u64 {
        let engine = Arc::clone(&engine);
        crew.start(move |round| {
            // Numbers of a key only grow; some of them are updates in place.
            let name = format!("n{}", thread * 4 + round % 4);
            let filler = (round / 4 % 7 == 0) as usize * 3_000;
            let value = [&(round + 1).to_le_bytes()[..], &vec![0; filler]].concat();
            let lsn = persist(&engine, 0, &[(name.as_bytes(), Some(&value))]);
            assert!(round % 64 != 0 || wait(&engine, lsn));
        });
    }
    let checked = Arc::new(AtomicU64::new(0));
    for reader in 0..2u64 {
        let (engine, io, checked) = (Arc::clone(&engine), io.clone(), Arc::clone(&checked));
        crew.start(move |round| {
            let name = format!("n{}", round % 8);
            let (number, depends) = number_at(&engine, name.as_bytes());
            // One reader waits until its read is durable; the other skips reads that would have to
            // wait.
            if depends != 0 && (reader == 0 || !wait(&engine, depends)) {
                return;
            }
            let image = io.crash_images(round, 1).swap_remove(0);
            let after = Engine::open(quiet(Arc::new(image))).expect("open");
            let (found, _) = number_at(&after, name.as_bytes());
            assert!(found >= number, "{name}: {number} was shown, {found} is left");
            after.close().expect("close");
            checked.fetch_add(1, Ordering::Relaxed);
        });
    }
    crew.finish(100, || checked.load(Ordering::Relaxed) >= 200);
    engine.close().expect("close");
}

#[test]
#[ignore = "slow"]
fn a_slow_disk_makes_writers_wait_and_memory_stays_bounded() {
    const BOUND: u64 = 256 << 10;
    const LARGEST: u64 = 20_000;
    let io = slow_disk(Duration::from_millis(1));
    let mut options = options(Arc::new(io.clone()));
    options.max_undurable = BOUND;
    let engine = Engine::open(options).expect("open");
    let (busy, written) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
    let mut crew = Workers::new();
    for thread in 0..3u64 {
        let (engine, busy, written) =
            (Arc::clone(&engine), Arc::clone(&busy), Arc::clone(&written));
        crew.start(move |round| {
            let mut rng = Rng(thread << 32 | round);
            let value = vec![1; rng.below(LARGEST - 100) as usize];
            let name = format!("{thread}:{}", round % 50);
            while let Err(error) = put(&engine, name.as_bytes(), &value) {
                assert_eq!(error, WriteError::Busy);
                busy.fetch_add(1, Ordering::Relaxed);
                wait_for_space(&engine);
            }
            written.fetch_add(1, Ordering::Relaxed);
        });
    }
    let highest = Arc::new(AtomicU64::new(0));
    {
        let (engine, highest) = (Arc::clone(&engine), Arc::clone(&highest));
        crew.start(move |_| {
            highest.fetch_max(engine.undurable(), Ordering::Relaxed);
            thread::sleep(Duration::from_micros(200));
        });
    }
    crew.finish(1_500, || busy.load(Ordering::Relaxed) > 0);
    let (busy, highest) = (busy.load(Ordering::Relaxed), highest.load(Ordering::Relaxed));
    println!(
        "{} writes, {busy} times busy, at most {highest} bytes undurable",
        written.load(Ordering::Relaxed)
    );
    // What is left unused at the end of a segment counts too.
    assert!(highest <= BOUND + BOUND / 2 + LARGEST, "{highest}");
    engine.close().expect("close");
}

/// A store with the default sizes, whose disk has stopped with one small write.
fn stalled_store() -> (Arc<Engine>, Arc<Gate>) {
    let io = SimIo::new();
    let gate = Gate::before(&io);
    let defaults = Options::new("/store", Arc::new(io.clone()));
    let Options { segment_size, max_undurable, .. } = defaults;
    let options = Options { segment_size, max_undurable, ..quiet(Arc::new(io)) };
    let engine = Engine::open(options).expect("open");
    assert!(wait(&engine, put(&engine, b"first", b"").expect("put")));
    gate.close();
    put(&engine, b"second", b"").expect("put");
    gate.await_arrival();
    (engine, gate)
}

#[test]
fn a_writer_that_is_refused_just_at_the_unsynced_limit_has_to_wait() {
    let io = SimIo::new();
    let gate = Gate::before(&io);
    let options = Options { max_undurable: 8 << 10, ..quiet(Arc::new(io)) };
    let engine = Engine::open(options).expect("open");
    assert!(wait(&engine, put(&engine, b"first", b"").expect("put")));
    gate.close();
    put(&engine, b"second", b"").expect("put");
    gate.await_arrival();
    let outcome = put(&engine, b"third", &[0; 5000]);
    let is_waiting = engine.wait_for_space(Box::new(drop)).is_none();
    gate.open();
    assert_eq!((outcome, is_waiting), (Err(WriteError::Busy), true));
}

#[test]
fn writers_of_large_values_continue_after_a_small_part_of_the_backlog() {
    let ((engine, gate), value) = (stalled_store(), vec![7; 100_000]);
    while put(&engine, b"key", &value).is_ok() {}
    assert!(engine.undurable() > 32 << 20);
    let (sender, released) = std::sync::mpsc::channel();
    let waiter = Box::new(move |position| sender.send(position).expect("it is awaited"));
    assert!(engine.wait_for_space(waiter).is_none());
    gate.open();
    let position = wait_for("the writer is released", || released.try_recv().ok());
    assert!(position.as_ref().is_ok_and(|it| *it < 9 << 20), "{position:?}");
    engine.close().expect("close");
}

#[test]
fn a_value_longer_than_the_unsynced_limit_does_not_wait_for_an_idle_disk() {
    let (engine, gate) = stalled_store();
    put(&engine, b"long", &vec![0; 65 << 20]).expect("put");
    assert_eq!(put(&engine, b"third", b""), Err(WriteError::Busy));
    gate.open();
    engine.close().expect("close");
}

#[test]
fn in_async_mode_a_waiter_does_not_wait_for_the_interval() {
    let mut options = options(Arc::new(SimIo::new()));
    options.durability = Durability::Async { interval: Duration::from_secs(3600) };
    let engine = Engine::open(options).expect("open");
    for round in 0..8u64 {
        put(&engine, b"k", &round.to_le_bytes()).expect("put");
        assert!(wait(&engine, engine.written()));
    }
    engine.close().expect("close");
}

#[test]
fn a_dropped_engine_writes_everything_and_releases_its_lock() {
    let io = disk();
    for round in 0..20u64 {
        // The previous engine's threads may still be running.
        let engine = wait_for("the directory is free", || Engine::open(options(io.clone())).ok());
        assert_eq!(number_at(&engine, b"k").0, round);
        put(&engine, b"k", &(round + 1).to_le_bytes()).expect("put");
        drop(engine);
    }
}
