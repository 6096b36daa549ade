//! Benchmark fixtures: stores on a real disk, with and without the command layer.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ferric_engine::io::{Backend, open_backend};
use ferric_engine::{Durability, Engine, Options};
use ferric_server::clients::{Peer, Transport};
use ferric_server::{Next, Progress, Server, ServerOptions, Session};

/// A store in its own directory, which is removed on drop.
pub struct EngineFixture {
    /// The store.
    pub engine: Arc<Engine>,
    dir: PathBuf,
}

impl EngineFixture {
    /// Opens an empty store in the directory for temporary files (`TMPDIR`).
    ///
    /// # Panics
    /// When the store cannot be opened: there is nothing to measure then.
    pub fn new(name: &str, durability: Durability) -> EngineFixture {
        EngineFixture::with_shards(name, durability, 1)
    }

    /// Opens an empty store with `shards` shards. The first byte of a key selects its shard.
    ///
    /// # Panics
    /// As [`EngineFixture::new`].
    pub fn with_shards(name: &str, durability: Durability, shards: u16) -> EngineFixture {
        let dir = empty_directory(name);
        let mut options = options(&dir, durability);
        options.shards = shards;
        options.route = |key, shards| key.first().map_or(0, |&first| u16::from(first) % shards);
        let engine = Engine::open(options).expect("an empty store");
        EngineFixture { engine, dir }
    }
}

impl Drop for EngineFixture {
    fn drop(&mut self) {
        let _ = self.engine.close();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

/// A server that replies at once, with one client.
pub struct CommandFixture {
    session: Session,
    server: Server,
    replies: Vec<u8>,
    elements: usize,
    random: u64,
    dir: PathBuf,
}

impl CommandFixture {
    /// Opens an empty store in the directory for temporary files (`TMPDIR`). The `#` in commands
    /// will be one of `elements` numbers.
    ///
    /// # Panics
    /// When the store cannot be opened: there is nothing to measure then.
    pub fn new(name: &str, elements: usize) -> CommandFixture {
        let dir = empty_directory(name);
        let durability = Durability::Async { interval: Duration::from_millis(100) };
        let mut engine = options(&dir, durability);
        engine.shards = 2;
        let server = ferric_server::open(engine, ServerOptions::default()).expect("an empty store");
        let peer = Peer {
            address: "127.0.0.1:1".to_owned(),
            local: "127.0.0.1:2".to_owned(),
            transport: Transport::Tcp,
            loopback: true,
        };
        let session = server.connect(peer).expect("the first client");
        CommandFixture { session, server, replies: Vec::new(), elements, random: 1, dir }
    }

    /// Builds `count` pipelines of `depth` commands each. Spaces separate the arguments of
    /// `command`, and each `#` becomes a random number.
    pub fn pipelines(&mut self, command: &str, count: usize, depth: usize) -> Vec<Vec<u8>> {
        (0..count).map(|_| (0..depth).flat_map(|_| self.request(command)).collect()).collect()
    }

    fn request(&mut self, command: &str) -> Vec<u8> {
        let args: Vec<&str> = command.split_ascii_whitespace().collect();
        let mut request = format!("*{}\r\n", args.len());
        for arg in args {
            let arg = arg.replace('#', &format!("{:012}", self.number()));
            request.push_str(&format!("${}\r\n{arg}\r\n", arg.len()));
        }
        request.into_bytes()
    }

    /// The next number of a linear congruential generator (Knuth's MMIX), which is the same in each
    /// run.
    fn number(&mut self) -> usize {
        self.random = self
            .random
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) as usize % self.elements
    }

    /// Executes all of `request`; returns the length of the replies. Not inlined, so that profiles
    /// can begin here.
    ///
    /// # Panics
    /// When a reply is an error.
    #[inline(never)]
    pub fn execute(&mut self, request: &[u8]) -> usize {
        self.replies.clear();
        let (mut given, mut long) = (request, false);
        loop {
            let Progress { next, .. } =
                self.server.execute(&mut self.session, given, &mut self.replies, long);
            given = &[];
            long = next == Next::Long;
            match next {
                Next::Read => break,
                Next::Again | Next::Long => {}
                Next::Busy => std::thread::sleep(Duration::from_millis(1)),
                other => panic!("not in memory: {other:?}"),
            }
        }
        assert_ne!(
            self.replies.first(),
            Some(&b'-'),
            "{:?}",
            self.replies.escape_ascii().to_string()
        );
        self.replies.len()
    }
}

impl Drop for CommandFixture {
    fn drop(&mut self) {
        let _ = self.server.engine().close();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

fn empty_directory(name: &str) -> PathBuf {
    let dir = std::env::temp_dir().join(name);
    let _ = std::fs::remove_dir_all(&dir);
    dir
}

fn options(dir: &Path, durability: Durability) -> Options {
    let io = open_backend(Backend::Posix).expect("an I/O back end");
    let mut options = Options::new(dir, io);
    options.durability = durability;
    options.max_undurable = 1 << 30;
    options
}
