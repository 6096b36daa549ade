//! A server over a simulated disk, for tests.

#[cfg(test)]
pub(crate) mod group;
#[cfg(test)]
pub(crate) mod splits;
#[cfg(test)]
pub(crate) mod store;
#[cfg(test)]
pub(crate) mod tuning;

use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Durability, ManualClock, Missing, Options};
use ferric_runtime::channel::recv;
use ferric_runtime::thread;
pub use ferric_state::testing::{local_peer, users};
pub use ferric_test_support::CapturedLog;
use ferric_test_support::Receive;

use crate::base::control::Control;
use crate::base::options::ServerOptions;
use crate::base::progress::{Next, Progress};
use crate::node::server::Server;
use crate::node::session::Session;

/// A server with one connected client.
pub struct Fixture {
    /// The client.
    pub session: Session,
    /// The server.
    pub server: Server,
    /// The simulated disk.
    pub disk: SimIo,
}

impl Default for Fixture {
    fn default() -> Fixture {
        Fixture::with(ServerOptions::default(), |_| {})
    }
}

impl Fixture {
    /// A server that replies when data is durable.
    pub fn new() -> Fixture {
        Fixture::default()
    }

    /// A server with other settings; the engine's durability is the server's.
    pub fn with(server: ServerOptions, change: impl FnOnce(&mut Options)) -> Fixture {
        Fixture::open(SimIo::new(), server, change)
    }

    /// A server on an existing disk.
    pub fn over(disk: SimIo, server: ServerOptions) -> Fixture {
        Fixture::open(disk, server, |_| {})
    }

    /// Like `over`, with other engine options.
    pub fn over_with(
        disk: SimIo,
        server: ServerOptions,
        change: impl FnOnce(&mut Options),
    ) -> Fixture {
        Fixture::open(disk, server, change)
    }

    /// Closes the store and reopens it with these settings.
    pub fn reopened(self, server: ServerOptions) -> Fixture {
        self.server.engine().close().expect("it closes");
        Fixture::over(self.disk, server)
    }

    fn open(disk: SimIo, server: ServerOptions, change: impl FnOnce(&mut Options)) -> Fixture {
        let mut options = Options::new("store", Arc::new(disk.clone()));
        options.shards = 3;
        options.segment_size = 1 << 20;
        options.durability = server.durability;
        change(&mut options);
        let mut server = crate::open(options, server).expect("it opens");
        // Where a call ends must not depend on the speed of the machine.
        server.long_slice = Duration::MAX;
        let session = server.connect(local_peer(5555)).expect("accepted");
        Fixture { session, server, disk }
    }

    /// A server that replies at once.
    pub fn asynchronous() -> Fixture {
        Fixture::with(asynchronous_options(), |_| {})
    }

    /// Like `asynchronous`, for tests that pass each command its time: the clock of the engine's
    /// background work stands still at `now_ms`.
    pub fn asynchronous_at(now_ms: u64) -> Fixture {
        let clock = Arc::new(ManualClock::new(now_ms));
        Fixture::with(asynchronous_options(), |engine| engine.clock = clock)
    }

    /// Executes input on a dirty scheduler, without a time limit and without waiting for
    /// durability.
    pub fn feed(&mut self, input: &[u8]) -> (Vec<u8>, Progress) {
        let mut out = Vec::new();
        let progress = self.server.execute(&mut self.session, input, &mut out, true);
        (out, progress)
    }

    /// Executes one command, whose arguments are separated by spaces, and waits until its reply may
    /// be sent.
    pub fn run(&mut self, command: &str) -> String {
        let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        let (mut out, mut progress) = self.feed(&encode(&args));
        loop {
            match progress.next {
                Next::Again => {}
                Next::Control(Control::Sleep(1)) => thread::sleep(Duration::from_millis(1)),
                Next::Cold => self.fetch(progress.missing),
                Next::Busy => self.wait_until_writable(),
                _ => break,
            }
            let (more, next) = self.feed(b"");
            out.extend(more);
            progress = next;
        }
        assert!(matches!(progress.next, Next::Read | Next::Control(_)), "{:?}", progress.next);
        self.wait_until_durable(progress.wait);
        String::from_utf8_lossy(&out).into_owned()
    }

    /// Fetches the data that a command has stopped for, and waits until it is in memory.
    pub fn fetch(&self, missing: Missing) {
        assert!(!missing.is_empty(), "a command that waits for nothing");
        let (sender, receiver) = mpsc::channel();
        let callback = move || sender.send(()).expect("the receiver is waiting");
        self.server.engine().fetch(missing, Box::new(callback));
        receiver.receive("the fetch");
    }

    /// Waits until a write that got [`Next::Busy`] may be run again.
    pub fn wait_until_writable(&self) {
        let (sender, receiver) = mpsc::channel();
        if self.server.engine().wait_for_space(Box::new(move |_| _ = sender.send(()))).is_none() {
            receiver.receive("space in the log");
        }
    }

    /// Blocks disk I/O until the result is dropped. Otherwise a write may be durable before its
    /// command has returned.
    pub fn stop_disk(&self) -> mpsc::Sender<()> {
        let (stopper, stopped) = mpsc::channel();
        self.disk.on_call(Box::new(move |_, _| _ = recv(&stopped)));
        stopper
    }

    /// Waits until `lsn` is durable.
    pub fn wait_until_durable(&self, lsn: u64) {
        let (sender, receiver) = mpsc::channel();
        let callback = Box::new(move |outcome| {
            let _ = sender.send(outcome);
        });
        if self.server.engine().wait_durable(lsn, callback).is_none() {
            let outcome = receiver.receive("the sync");
            outcome.expect("durable");
        }
    }
}

/// Keeps a slow machine from ending a call in the middle of a short pipeline.
pub fn lift_time_limits(server: &Server) {
    server.has_long_limits.store(true, Ordering::Relaxed);
}

fn asynchronous_options() -> ServerOptions {
    let durability = Durability::Async { interval: Duration::from_secs(3600) };
    ServerOptions { durability, ..ServerOptions::default() }
}

/// Waits until the wall clock, which commands read, is past this Unix time in milliseconds.
pub fn wait_until_past(unix_ms: u64) {
    while crate::base::clock::wall_clock_us() / 1000 <= unix_ms {
        thread::sleep(Duration::from_millis(1));
    }
}

/// Waits until every TTL of at most `ttl_ms` that has been set so far is over.
pub fn outlive_ttl(ttl_ms: u64) {
    wait_until_past(crate::base::clock::wall_clock_us() / 1000 + ttl_ms);
}

/// A command as clients send it.
pub fn encode(args: &[&[u8]]) -> Vec<u8> {
    ferric_test_support::client::request(args)
}
