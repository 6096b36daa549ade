//! A server with a manual clock, driven as a connection drives it.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Engine, ManualClock, Options, Stats};
use ferric_runtime::thread;
use ferric_test_support::{Deadline, Receive};
use ferric_values::StoredValue;
use ferric_values::stream::Stream;

use crate::base::options::ServerOptions;
use crate::base::progress::Next;
use crate::testing::{Fixture, encode};

/// Memory for the open segment, and little more.
pub(super) const LITTLE_MEMORY: u64 = (4 << 20) + (64 << 10) + (256 << 10);

const MAX_SLOW_CALLS: usize = 20;

pub(super) struct Store {
    pub fixture: Fixture,
    page_size: usize,
    /// The memory budget after the next reopening.
    pub memory: u64,
    /// The capacity of the disk after the next crash.
    pub disk_bytes: Option<u64>,
    clock: Arc<ManualClock>,
    /// Changes the engine's options at each opening.
    configure: fn(&mut Options),
    pub now_ms: u64,
    /// How often commands stopped for the disk, and moved to a thread that may block.
    pub cold_stops: usize,
    pub long_calls: usize,
    /// In a simulation: how long such a thread takes.
    pub long_call_time: Option<Duration>,
    /// Called between a command's fetch and its next attempt.
    pub before_rerun: Option<fn(&mut Store)>,
}

impl Store {
    pub fn new(page_size: usize, memory: u64) -> Store {
        Store::open(SimIo::new(), "store", page_size, memory, 1_800_000_000_000)
    }

    pub fn open(disk: SimIo, dir: &str, page_size: usize, memory: u64, now_ms: u64) -> Store {
        Store::open_with((disk, dir), page_size, memory, now_ms, |_| {})
    }

    pub fn open_with(
        (disk, dir): (SimIo, &str),
        page_size: usize,
        memory: u64,
        now_ms: u64,
        configure: fn(&mut Options),
    ) -> Store {
        let clock = Arc::new(ManualClock::new(now_ms));
        let parameters = vec![("page-size".to_owned(), page_size.to_string())];
        let options = ServerOptions { parameters, ..ServerOptions::default() };
        let fixture = Fixture::over_with(disk, options, |engine| {
            (engine.dir, engine.clock) = (dir.into(), Arc::clone(&clock) as _);
            (engine.segment_size, engine.max_memory) = (64 << 10, memory);
            engine.merge_rate = 0;
            configure(engine);
        });
        Store {
            fixture,
            page_size,
            memory,
            disk_bytes: None,
            clock,
            configure,
            now_ms,
            cold_stops: 0,
            long_calls: 0,
            long_call_time: None,
            before_rerun: None,
        }
    }

    fn over(&self, disk: SimIo) -> Store {
        let Store { page_size, memory, now_ms, configure, .. } = *self;
        let store = Store::open_with((disk, "store"), page_size, memory, now_ms, configure);
        Store { cold_stops: self.cold_stops, long_calls: self.long_calls, ..store }
    }

    pub fn reopened(self) -> Store {
        self.engine().close().expect("it closes");
        self.over(self.fixture.disk.clone())
    }

    /// Another server, over what a power cut might leave now.
    pub fn crashed(&self, seed: u64) -> Store {
        let mut images = self.fixture.disk.crash_images(seed, 4);
        let disk = images.swap_remove(seed as usize % images.len());
        self.disk_bytes.into_iter().for_each(|bytes| disk.disk_full_after(bytes));
        Store { disk_bytes: self.disk_bytes, ..self.over(disk) }
    }

    pub fn engine(&self) -> &Arc<Engine> {
        self.fixture.server.engine()
    }

    pub fn stats(&self) -> Stats {
        self.engine().stats()
    }

    pub fn pass_time(&mut self, ms: u64) {
        self.now_ms += ms;
        self.clock.set(self.now_ms);
    }

    /// Pages and holders, once the background work on them is done.
    pub fn page_records(&self) -> u64 {
        // A round skips locked values, so repeat until a round changes nothing.
        let mut before = None;
        loop {
            self.engine().tidy_pages();
            let now = Some(self.stats().page_records);
            if std::mem::replace(&mut before, now) == now {
                return self.stats().page_records;
            }
        }
    }

    /// The number of a stream's pending entries that are in pages; 0 if it is not in memory.
    pub fn paged_pending(&self, key: &str) -> usize {
        let mut access = self.engine().enter(0);
        let key = access.key(0, ferric_commands::slot::shard_of(key.as_bytes(), 3), key.as_bytes());
        let mut locked = access.lock(&key);
        let Ok(Some(entry)) = locked.peek(&key) else { return 0 };
        let stream = StoredValue::<Stream>::of(entry).expect("a stream").view.to_stream();
        stream.expect("valid").groups().map(|(_, group)| group.paged_count()).sum()
    }

    /// Whether a key's object is in memory, and has a whole copy.
    pub fn has_whole_copy(&self, key: &str) -> bool {
        let mut access = self.engine().enter(0);
        let key = access.key(0, ferric_commands::slot::shard_of(key.as_bytes(), 3), key.as_bytes());
        let mut locked = access.lock(&key);
        let object = locked.peek(&key).ok().flatten().and_then(|entry| entry.object);
        object.is_some_and(|object| object.whole_copy().is_some())
    }

    pub fn compact(&self) {
        let (sender, receiver) = mpsc::channel();
        self.engine().compact_now(Box::new(move |outcome| _ = sender.send(outcome)));
        receiver.receive("the compaction").expect("compacted");
    }

    pub fn wait_until(&self, done: impl Fn(&Stats) -> bool) {
        let deadline = Deadline::start();
        while !done(&self.stats()) {
            assert!(!deadline.has_passed(), "{:?}", self.stats());
            self.engine().sweep_now();
        }
    }

    /// Runs a pipeline to its end, and waits until its replies may be sent.
    pub fn send(&mut self, mut input: &[u8]) -> Vec<u8> {
        let (mut out, mut long, mut wait) = (Vec::new(), false, 0);
        loop {
            let Fixture { server, session, .. } = &mut self.fixture;
            let progress = server.execute_at(session, input, &mut out, long, self.now_ms * 1000);
            (input, long, wait) = (b"", progress.next == Next::Long, wait.max(progress.wait));
            match progress.next {
                Next::Read => break,
                Next::Again => {}
                Next::Long => {
                    self.long_calls += 1;
                    if let Some(time) = self.long_call_time {
                        assert!(self.long_calls < MAX_SLOW_CALLS, "the command never ends");
                        thread::sleep(time);
                    }
                }
                Next::Cold => {
                    self.cold_stops += 1;
                    self.fixture.fetch(progress.missing);
                    if let Some(hook) = self.before_rerun {
                        hook(self);
                    }
                }
                Next::Busy => self.fixture.wait_until_writable(),
                next => panic!("{next:?}"),
            }
        }
        self.fixture.wait_until_durable(wait);
        out
    }

    /// Runs a command whose arguments are separated by spaces.
    pub fn run(&mut self, command: &str) -> String {
        let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        String::from_utf8_lossy(&self.send(&encode(&args))).into_owned()
    }

    /// Runs a command that replies with an integer.
    pub fn number(&mut self, command: &str) -> u64 {
        let reply = self.run(command);
        reply.trim_end().trim_start_matches(':').parse().expect(&reply)
    }
}
