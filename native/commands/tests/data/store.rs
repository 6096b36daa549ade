//! A store on a simulated disk, and a client of it.

use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ferric_engine::io::sim::SimIo;
use ferric_engine::{Clock, Durability, Engine, ManualClock, Missing, Options, SystemClock};
use ferric_server::clients::{Peer, Transport};
use ferric_server::{Next, Server, ServerOptions, Session};
use ferric_test_support::Receive;

/// Several shards, so that commands on several keys lock several.
pub const SHARDS: u16 = 3;

/// A client of a store of its own.
pub struct Store {
    disk: SimIo,
    engine: Arc<Engine>,
    server: Server,
    session: Session,
    /// How often a command requested a dirty scheduler.
    pub long_calls: usize,
    /// How often a command had to wait for data that was not in memory.
    pub cold_calls: usize,
    configure: Configure,
}

/// Changes the options each time that the store is opened.
type Configure = Arc<dyn Fn(&mut Options)>;

impl Store {
    /// An empty store. Its clock stands still, so that a TTL does not depend on the machine's speed.
    pub fn new() -> Store {
        let clock = Arc::new(ManualClock::new(SystemClock.now_ms()));
        Store::with(move |options| options.clock = Arc::clone(&clock) as _)
    }

    /// An empty store with other options.
    pub fn with(configure: impl Fn(&mut Options) + 'static) -> Store {
        Store::open(SimIo::new(), Arc::new(configure))
    }

    /// The store that is on this disk.
    #[allow(dead_code, reason = "used by the tests of large values")]
    pub fn over(disk: SimIo) -> Store {
        Store::open(disk, Arc::new(|_| {}))
    }

    #[allow(dead_code, reason = "used by the tests of large values")]
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Waits until everything is durable, and returns how long the log is.
    pub fn synced(&self) -> u64 {
        let (engine, (sender, receiver)) = (&self.engine, mpsc::channel());
        let (position, waiter) = (engine.written(), Box::new(move |_| _ = sender.send(())));
        if engine.wait_durable(position, waiter).is_none() {
            engine.sync_soon();
            receiver.receive("the sync");
        }
        position
    }

    /// Another store with what the disk would hold if the process were killed now. Writes are
    /// synced in the background, so only those before [`Store::synced`] are certain to be there.
    pub fn crashed(&self) -> Store {
        Store::open(self.disk.snapshot(), Arc::clone(&self.configure))
    }

    fn open(disk: SimIo, configure: Configure) -> Store {
        let mut options = Options::new(PathBuf::from("store"), Arc::new(disk.clone()));
        options.shards = SHARDS;
        options.durability = Durability::Async { interval: Duration::from_millis(5) };
        options.segment_size = 4 << 20;
        configure(&mut options);
        let server = ferric_server::open(options, ServerOptions::default()).expect("a store");
        let engine = Arc::clone(server.engine());
        let peer = Peer {
            address: "127.0.0.1:1".into(),
            local: "127.0.0.1:2".into(),
            transport: Transport::Tcp,
            loopback: true,
        };
        let session = server.connect(peer).expect("room for a client");
        Store { disk, engine, server, session, long_calls: 0, cold_calls: 0, configure }
    }

    /// Closes the store and opens it again from its disk.
    pub fn reopened(self) -> Store {
        let Store { disk, engine, server, session, configure, .. } = self;
        drop((session, server));
        engine.close().expect("closed cleanly");
        drop(engine);
        Store::open(disk, configure)
    }

    /// Runs a command with space-separated arguments. Returns its reply with line ends as spaces.
    pub fn run(&mut self, command: &str) -> String {
        let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        String::from_utf8(self.call(&args)).expect("text").replace("\r\n", " ").trim_end().into()
    }

    /// Waits until what a command missed is in memory.
    fn fetch(&self, missing: Missing) {
        let (sender, receiver) = mpsc::channel();
        self.engine.fetch(
            missing,
            Box::new(move || {
                let _ = sender.send(());
            }),
        );
        receiver.receive("the fetch");
    }

    /// Runs a command; returns its reply.
    pub fn call(&mut self, args: &[&[u8]]) -> Vec<u8> {
        let (mut reply, mut long, mut refusals) = (Vec::new(), false, 0);
        loop {
            let progress = self.server.call(&mut self.session, args, &mut reply, long);
            match progress.next {
                Next::Read => return reply,
                // A briefly locked shard also requests a dirty scheduler, so retry before counting
                // it.
                Next::Long if refusals < 3 => {
                    refusals += 1;
                    drop(self.engine.enter(0).acquire_every());
                }
                Next::Long => {
                    assert!(reply.is_empty(), "a command that is to be run again has replied");
                    assert!(!long, "a long command is long on a dirty scheduler, too");
                    self.long_calls += 1;
                    long = true;
                }
                Next::Again => {}
                Next::Busy => std::thread::sleep(Duration::from_millis(1)),
                Next::Cold => {
                    self.cold_calls += 1;
                    self.fetch(progress.missing);
                }
                Next::Waiting => panic!("a command on data waits for a job"),
                Next::Control(control) => panic!("{control:?}"),
            }
        }
    }
}
