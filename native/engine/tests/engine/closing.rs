//! Closing a store while its threads are busy is quick and loses nothing.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel, sync_channel};
use std::time::Duration;

use ferric_engine::io::sim::{Fault, SimIo};
use ferric_engine::{Engine, Options, WriteError};
use ferric_runtime::channel::recv;
use ferric_runtime::thread;
use ferric_test_support::{Receive, wait_until};

use crate::common::model::value;
use crate::common::{dump, options, put, quiet, simulated, wait};

const KEYS: u64 = 300;

type Content = BTreeMap<Vec<u8>, Vec<u8>>;

fn name(n: u64) -> Vec<u8> {
    format!("k{n}").into_bytes()
}

/// Puts values of 1,000 bytes, every other one twice, so that there is garbage.
fn fill(engine: &Engine) -> Content {
    for round in 0..2 {
        for n in (0..KEYS).filter(|n| round == 0 || n % 2 == 0) {
            put(engine, &name(n), &value(n + round, 1_000)).expect("put");
        }
    }
    assert!(wait(engine, engine.written()));
    (0..KEYS).map(|n| (name(n), value(n + (1 - n % 2), 1_000))).collect()
}

/// Starts `work`, and holds the `nth` of its calls that change the disk until the result is
/// dropped, unless it ends first. With a `fault`, the call then fails.
fn hold(io: &SimIo, nth: u64, fault: Option<Fault>, work: impl FnOnce(Sender<()>)) -> Sender<()> {
    let ((arrived, arrival), (release, released)) = (channel(), channel::<()>());
    let (ended, mut calls) = (arrived.clone(), 0);
    io.on_call(Box::new(move |io, number| {
        calls += 1;
        if calls == nth && arrived.send(()).is_ok() {
            // Dropping the sender releases the call.
            let _ = recv(&released);
            fault.into_iter().for_each(|fault| io.fail_at(number, fault));
        }
    }));
    work(ended);
    arrival.receive("the held call or the end of the work");
    release
}

/// Closes the store while a disk call is held, releases that call once writes are refused, and
/// returns when the store is closed.
fn close_meanwhile(engine: &Arc<Engine>, release: Sender<()>) {
    let (closed, closing) = (sync_channel(1), Arc::clone(engine));
    let thread = thread::spawn(move || closed.0.send(closing.close()).expect("awaited"));
    wait_until!(put(engine, b"until closed", b"") == Err(WriteError::Closed));
    drop(release);
    closed.1.receive("the store to close").expect("nothing has failed for good");
    thread.join().expect("closed");
}

fn read_again(options: Options) -> Content {
    let engine = Engine::open(options).expect("open");
    let mut content = dump(&engine, 0);
    content.remove(&b"until closed"[..]);
    engine.close().expect("close");
    content
}

/// Starts background work, which reports its end to the sender.
type Work = fn(&Engine, Sender<()>);

const WORK: [(&str, Work); 3] = [
    ("checkpoint", |engine, ended| engine.checkpoint(Box::new(move |_| _ = ended.send(())))),
    ("merging", |engine, ended| engine.compact_now(Box::new(move |_| _ = ended.send(())))),
    ("backup", |engine, ended| {
        engine.backup(Path::new("/copy"), Vec::new(), Box::new(move |_| _ = ended.send(())))
    }),
];

#[test]
#[ignore = "slow"]
fn closing_during_background_work_loses_nothing() {
    let _simulation = simulated();
    for (what, work) in WORK {
        for fault in [None, Some(Fault::Eio)] {
            for nth in [1, 2, 3, 5, 8, 13] {
                let io = SimIo::new();
                let options = || Options { merge_rate: 0, ..quiet(Arc::new(io.clone())) };
                let engine = Engine::open(options()).expect("open");
                let expected = fill(&engine);
                let release = hold(&io, nth, fault, |ended| work(&engine, ended));
                close_meanwhile(&engine, release);
                io.on_call(Box::new(|_, _| {}));
                let when = format!("{what}, call {nth}, {fault:?}");
                assert!(read_again(options()) == expected, "{when}");
                // A backup that has its manifest must be complete.
                let copy = Options { dir: PathBuf::from("/copy"), ..options() };
                if io.file_names().contains(&PathBuf::from("/copy/STORE")) {
                    assert!(read_again(copy) == expected, "{when}");
                }
            }
        }
    }
}

/// With slow writes, closing must skip the work that is optional.
#[test]
#[ignore = "slow"]
fn a_store_with_many_segments_to_seal_does_not_seal_them_all_before_it_closes() {
    let _simulation = simulated();
    let io = SimIo::new();
    let options = || quiet(Arc::new(io.clone()));
    let engine = Engine::open(options()).expect("open");
    let mut expected = fill(&engine);
    for n in 0..250 {
        // Each value fills a segment.
        put(&engine, &[b'l', n], &value(u64::from(n), 60_000)).expect("put");
        assert!(wait(&engine, engine.written()));
        expected.insert(vec![b'l', n], value(u64::from(n), 60_000));
    }
    let writes = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&writes);
    io.on_call(Box::new(move |_, _| {
        counted.fetch_add(1, Ordering::Relaxed);
        thread::sleep(Duration::from_millis(50));
    }));
    engine.close().expect("close");
    io.on_call(Box::new(|_, _| {}));
    // A hint is a write and a sync.
    assert!(writes.load(Ordering::Relaxed) < 250, "{writes:?}");
    let engine = Engine::open(options()).expect("open");
    engine.close().expect("close");
    assert!(read_again(options()) == expected);
}

/// As soon as a store is open, it loads segments, resolves chains, writes hints and prepares spare
/// files.
#[test]
#[ignore = "slow"]
fn a_store_that_has_just_been_opened_closes_at_once() {
    let _simulation = simulated();
    let io = SimIo::new();
    let engine = Engine::open(options(Arc::new(io.clone()))).expect("open");
    let expected = fill(&engine);
    engine.close().expect("close");
    for round in 0..30u64 {
        let io = io.snapshot();
        if round % 2 == 0 {
            io.file_names()
                .iter()
                .filter(|it| it.to_string_lossy().contains("checkpoint"))
                .for_each(|it| ferric_engine::io::Io::remove(&io, it).expect("it is there"));
        }
        let options = || options(Arc::new(io.clone()));
        let engine = Engine::open(options()).expect("open");
        thread::sleep(Duration::from_micros(round * 200));
        engine.close().expect("close");
        assert!(read_again(options()) == expected, "{round}");
    }
}
