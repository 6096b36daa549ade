//! Tests of the fetcher, on a simulated disk and on real files.

use std::io::{Error, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use ferric_io::sim::{Fault, SimIo};
use ferric_io::{Backend, File, Io, OpenMode, PosixIo, open_backend};
use ferric_runtime::channel::recv_timeout;
use ferric_runtime::sync::{Mutex, RwLock};
use ferric_runtime::thread;
use ferric_test_support::{Receive, TIMEOUT, wait_until};

use super::{ColdRef, Fetcher, FileLocation, ReadHandler};

/// Record length in bytes. A record's address is its file offset, and is stored in its first bytes.
const RECORD: u64 = 256;
const RECORDS: u64 = 4096;
const MAX_BYTES: u64 = 1 << 20;

/// Blocks read completions while it is write-locked.
type Gate = RwLock<()>;

#[derive(Default)]
struct TestHandler {
    file: Mutex<Option<Arc<dyn File>>>,
    delivered: Mutex<Vec<u64>>,
    failed: Mutex<Vec<(u64, ErrorKind)>>,
    gate: Gate,
    /// The address whose completion panics.
    poison: AtomicU64,
}

impl ReadHandler for TestHandler {
    fn locate(&self, address: u64) -> Option<FileLocation> {
        let file = self.file.lock().clone()?;
        (address < 1 << 40).then_some(FileLocation { file, offset: address, end: RECORDS * RECORD })
    }

    fn deliver(&self, cold: &ColdRef, bytes: &[u8]) {
        drop(self.gate.read());
        assert_ne!(cold.address, self.poison.load(Ordering::Relaxed), "as the test wants it");
        let expected = u64::from(cold.len).min(RECORDS * RECORD - cold.address);
        assert_eq!(bytes.len() as u64, expected);
        assert_eq!(bytes[..8], cold.address.to_le_bytes());
        self.delivered.lock().push(cold.address);
    }

    fn failed(&self, cold: &ColdRef, error: &Error) {
        self.failed.lock().push((cold.address, error.kind()));
    }
}

fn cold(number: u64) -> ColdRef {
    let len = (RECORD * 2 - 1) as u32;
    ColdRef::to_cache(number * RECORD, len, (0, 0, 0))
}

/// A fetcher with its threads, on a file of records.
struct Setup {
    fetcher: Arc<Fetcher>,
    delivered: Arc<TestHandler>,
    hooks: Arc<AtomicUsize>,
    threads: Vec<thread::JoinHandle<()>>,
}

impl Setup {
    fn new(io: &dyn Io, dir: &Path, threads: usize) -> Setup {
        Setup::bounded(io, dir, threads, MAX_BYTES)
    }

    fn bounded(io: &dyn Io, dir: &Path, threads: usize, max_bytes: u64) -> Setup {
        let file = io.open(&dir.join("records"), OpenMode::Create).unwrap();
        let mut bytes = vec![0; (RECORDS * RECORD) as usize];
        for number in 0..RECORDS {
            let address = number * RECORD;
            bytes[address as usize..][..8].copy_from_slice(&address.to_le_bytes());
        }
        file.write_durable(&bytes, 0).unwrap();
        let delivered = Arc::new(TestHandler::default());
        *delivered.file.lock() = Some(file);
        delivered.poison.store(u64::MAX, Ordering::Relaxed);
        let hooks = Arc::new(AtomicUsize::new(0));
        let hook = Arc::clone(&hooks);
        let called = Arc::new(move || {
            hook.fetch_add(1, Ordering::Relaxed);
        });
        let fetcher = Arc::new(Fetcher::new(max_bytes, called));
        let mut setup = Setup { fetcher, delivered, hooks, threads: Vec::new() };
        (0..threads).for_each(|_| setup.start(io));
        setup
    }

    fn start(&mut self, io: &dyn Io) {
        let reader = io.reader(16).unwrap();
        let (fetcher, delivered) = (Arc::clone(&self.fetcher), Arc::clone(&self.delivered));
        self.threads.push(thread::spawn(move || fetcher.run(reader, &*delivered)));
    }

    /// Requests records. The receiver gets one message when they have been read.
    fn ask(&self, refs: Vec<ColdRef>) -> Receiver<()> {
        let (sender, receiver): (Sender<()>, _) = channel();
        self.fetcher.fetch(refs, Box::new(move || sender.send(()).unwrap()));
        receiver
    }

    fn fetch(&self, refs: Vec<ColdRef>) {
        assert_called_once(&self.ask(refs));
    }

    fn delivered(&self) -> Vec<u64> {
        let mut delivered = self.delivered.delivered.lock().clone();
        delivered.sort_unstable();
        delivered
    }

    fn counter(&self, of: impl Fn(&super::Counters) -> &AtomicU64) -> u64 {
        of(&self.fetcher.counters).load(Ordering::Relaxed)
    }

    fn finish(self) -> Arc<TestHandler> {
        self.fetcher.stop();
        self.threads.into_iter().for_each(|thread| thread.join().unwrap());
        self.delivered
    }
}

fn assert_called_once(receiver: &Receiver<()>) {
    receiver.receive("the fetch");
    let again = recv_timeout(receiver, TIMEOUT);
    assert_eq!(again, Err(std::sync::mpsc::RecvTimeoutError::Disconnected), "it is called once");
}

fn sim() -> SimIo {
    let io = SimIo::new();
    io.create_dir(Path::new("/d")).unwrap();
    io
}

fn on_sim(threads: usize) -> Setup {
    Setup::new(&sim(), Path::new("/d"), threads)
}

/// Runs `test` on each kind of reader.
fn on_each(test: impl Fn(Setup)) {
    test(on_sim(2));
    let dir = ferric_test_support::TempDir::new();
    test(Setup::new(&PosixIo, dir.path(), 2));
    match open_backend(Backend::Uring) {
        Ok(uring) => test(Setup::new(&*uring, ferric_test_support::TempDir::new().path(), 2)),
        Err(e) => ferric_test_support::skip("io-uring", e),
    }
}

#[test]
fn waiter_is_called_when_all_reads_complete() {
    on_each(|setup| {
        setup.fetch(vec![cold(7)]);
        assert_eq!(setup.delivered(), [7 * RECORD]);
        setup.fetch((0..500).map(|n| cold(n * 8 + 3)).collect());
        assert_eq!(setup.delivered().len(), 501);
        // The last record ends before its upper bound does.
        setup.fetch(vec![cold(RECORDS - 1), cold(0)]);
        assert_eq!(setup.delivered().len(), 503);
        setup.fetch(Vec::new());
        // The hook runs after the waiters, so the threads must end before it is counted.
        let hooks = Arc::clone(&setup.hooks);
        assert!(setup.finish().failed.lock().is_empty());
        assert_eq!(hooks.load(Ordering::Relaxed), 4, "once for each request, which was alone");
    });
}

#[test]
fn concurrent_callers_are_each_notified_once() {
    on_each(|setup| {
        let calls = AtomicUsize::new(0);
        thread::scope(|scope| {
            for caller in 0..8u64 {
                let (setup, calls) = (&setup, &calls);
                scope.spawn(move || {
                    for round in 0..200u64 {
                        let first = caller * 13 + round * 7;
                        let refs = (0..1 + round % 9).map(|n| cold((first + n * n) % RECORDS));
                        setup.fetch(refs.collect());
                        calls.fetch_add(1, Ordering::Relaxed);
                    }
                });
            }
        });
        assert_eq!(calls.into_inner(), 1600);
        let fetched = setup.delivered().len() as u64 + setup.counter(|c| &c.joined);
        assert_eq!(fetched, 8 * (0..200u64).map(|round| 1 + round % 9).sum::<u64>());
        let state = setup.fetcher.state.lock();
        assert!(state.flights.is_empty() && state.queue.is_empty());
    });
}

#[test]
fn duplicate_requests_share_an_in_flight_read() {
    let setup = on_sim(1);
    let closed = setup.delivered.gate.write();
    let first = setup.ask(vec![cold(1)]);
    wait_until!(setup.counter(|c| &c.reads) != 0);
    let others: Vec<_> = (0..5).map(|_| setup.ask(vec![cold(1), cold(1)])).collect();
    assert!(first.try_recv().is_err());
    drop(closed);
    assert_called_once(&first);
    others.iter().for_each(assert_called_once);
    assert_eq!(setup.delivered(), [RECORD]);
    assert_eq!((setup.counter(|c| &c.joined), setup.counter(|c| &c.reads)), (10, 1));
    setup.fetch(vec![cold(1)]);
    assert_eq!(setup.delivered().len(), 2, "what has landed may be fetched again");
}

#[test]
fn threads_read_side_by_side_within_one_limit_of_bytes() {
    ferric_runtime::sim::run(1, || {
        let setup = Setup::bounded(&sim(), Path::new("/d"), 4, 4 * RECORD);
        let closed = setup.delivered.gate.write();
        let asked = [0, 500, 1000, 1500, 2000].map(|number| {
            let done = setup.ask(vec![cold(number)]);
            ferric_runtime::sim::run_until_idle();
            done
        });
        assert_eq!(setup.counter(|c| &c.reads), 2);
        drop(closed);
        asked.iter().for_each(assert_called_once);
        assert_eq!(setup.fetcher.state.lock().bytes, 0);
        setup.finish();
    });
}

#[test]
fn neighbours_are_one_read() {
    let setup = on_sim(1);
    // Unsorted: five close together, one within the gap limit after them, one beyond it.
    let gap = (16 << 10) / RECORD;
    let numbers = [104, 100, 102, 101, 103, 105 + gap, 107 + 2 * gap];
    setup.fetch(numbers.map(cold).to_vec());
    assert_eq!((setup.counter(|c| &c.reads), setup.counter(|c| &c.merged)), (2, 5));
    let end = (105 + gap) * RECORD + u64::from(cold(0).len);
    let bytes = end - 100 * RECORD + u64::from(cold(0).len);
    assert_eq!(setup.counter(|c| &c.bytes), bytes);
    assert_eq!(setup.delivered().len(), 7);
    // Coalescing stops at the length limit.
    setup.fetch((0..16).map(|n| cold(n * 255)).collect());
    assert!(setup.counter(|c| &c.reads) > 2 + 1);
}

#[test]
fn failures_are_reported_and_spare_the_neighbours() {
    let io = sim();
    let setup = Setup::new(&io, Path::new("/d"), 1);
    // The read of all three fails, then that of the second alone.
    io.fail_at(io.calls() + 1, Fault::Eio);
    io.fail_at(io.calls() + 3, Fault::Eio);
    let (nowhere, behind) = (1 << 41, RECORDS * RECORD);
    let odd = [nowhere, behind].map(|address| ColdRef { address, ..cold(0) });
    setup.fetch([&[cold(1), cold(2), cold(3)][..], &odd].concat());
    assert_eq!(setup.delivered(), [RECORD, 3 * RECORD]);
    assert_eq!(setup.counter(|c| &c.failures), 3);
    let failed = setup.finish().failed.lock().clone();
    let kind = |address| failed.iter().find(|(at, _)| *at == address).map(|(_, kind)| *kind);
    assert_eq!(kind(nowhere), Some(ErrorKind::NotFound));
    assert_eq!(kind(behind), Some(ErrorKind::UnexpectedEof));
    assert!(kind(2 * RECORD).is_some() && failed.len() == 3);
}

#[test]
fn bytes_in_flight_are_bounded_but_a_long_record_passes() {
    let setup = Setup::bounded(&sim(), Path::new("/d"), 2, 1000);
    let long = ColdRef { len: 100_000, ..cold(10) };
    let mut refs: Vec<ColdRef> = (0..100).map(|n| cold(n * 40 + 20)).collect();
    refs.insert(50, long);
    setup.fetch(refs);
    assert_eq!(setup.delivered().len(), 101);
    assert_eq!(setup.counter(|c| &c.merged), 0, "two records are more than the bound");
}

#[test]
fn stop_calls_all_waiters() {
    let setup = on_sim(2);
    let closed = setup.delivered.gate.write();
    let asked: Vec<_> = (0..300).map(|n| setup.ask(vec![cold(n * 3), cold(n * 3 + 1)])).collect();
    let fetcher = Arc::clone(&setup.fetcher);
    let stopper = thread::spawn(move || fetcher.stop());
    stopper.join().unwrap();
    drop(closed);
    asked.iter().for_each(assert_called_once);
    assert_called_once(&setup.ask(vec![cold(9)]));
    let hooks = setup.hooks.load(Ordering::Relaxed);
    assert_called_once(&setup.ask(Vec::new()));
    assert_eq!(setup.hooks.load(Ordering::Relaxed), hooks + 1);
    assert!(setup.delivered().len() < 600, "what was queued is not read any more");
    setup.finish();
}

#[test]
fn a_fetcher_that_never_ran_stops_as_well() {
    let io = sim();
    let mut setup = Setup::new(&io, Path::new("/d"), 0);
    let asked = setup.ask(vec![cold(1)]);
    assert!(recv_timeout(&asked, Duration::from_millis(20)).is_err());
    setup.fetcher.stop();
    assert_called_once(&asked);
    // A thread that starts after the stop ends at once.
    setup.start(&io);
    assert!(setup.finish().delivered.lock().is_empty());
}

#[test]
fn panicking_handler_still_calls_all_waiters() {
    let setup = on_sim(1);
    setup.delivered.poison.store(2 * RECORD, Ordering::Relaxed);
    let asked: Vec<_> = (0..40).map(|n| setup.ask(vec![cold(n), cold(n + 1000)])).collect();
    asked.iter().for_each(assert_called_once);
    assert!(setup.threads.into_iter().all(|thread| thread.join().is_err()));
}
