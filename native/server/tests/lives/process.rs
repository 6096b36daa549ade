//! A running server with one client.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use ferric_engine::replica::{FrameInfo, Replication};
use ferric_engine::{Engine, Format, Lsn, OpenError, Options};
use ferric_resp::Value;
use ferric_runtime::sim;
use ferric_server::clients::{Peer, Transport};
use ferric_server::{Next, Server, ServerOptions, Session};
use ferric_test_support::client::request;
use ferric_test_support::{Deadline, Receive, TIMEOUT};

use crate::archive::Archiving;
use crate::coverage::Source;
use crate::files::{self, DIR};
use crate::kinds::{Command, ID_DIGITS, Kind, words};
use crate::machine::Machine;
use crate::model::{Contents, DATABASES, Key, Reading, differences};
use crate::plan::Settings;

pub const BACKUP_DIR: &str = "/backup";

/// The texts of a reply in their order, or the first error in it.
pub type Reply = Result<Vec<String>, String>;

/// The replication of a cluster whose only node is this one.
#[derive(Default)]
struct OnlyNode {
    written: AtomicU64,
}

impl Replication for OnlyNode {
    fn sealed(&self, _: FrameInfo) {}

    fn written(&self, number: u64, _: u32) {
        self.written.store(number, Ordering::Relaxed);
    }

    fn format(&self) -> Format {
        Format::NEWEST
    }
}

/// Starts something, and waits for its callback.
pub fn outcome<T: Send + 'static>(what: &str, start: impl FnOnce(Box<dyn FnOnce(T) + Send>)) -> T {
    let (sender, receiver) = mpsc::channel();
    start(Box::new(move |outcome| drop(sender.send(outcome))));
    receiver.receive(what)
}

/// Waits for the callback if `register` returns true.
fn wait(what: &str, register: impl FnOnce(Box<dyn FnOnce() + Send>) -> bool) {
    let (sender, receiver) = mpsc::channel();
    if register(Box::new(move || _ = sender.send(()))) {
        receiver.receive(what);
    }
}

fn flatten(value: Value, texts: &mut Vec<String>) -> Result<(), String> {
    match value {
        Value::Error(text) => return Err(String::from_utf8_lossy(&text).into_owned()),
        Value::Simple(text) | Value::Bulk(text) => {
            texts.push(String::from_utf8(text).expect("only text was written"));
        }
        Value::Integer(number) => texts.push(number.to_string()),
        Value::Array(items) => items.into_iter().try_for_each(|item| flatten(item, texts))?,
        Value::Null => texts.push("nil".into()),
        other => panic!("unexpected reply {other:?}"),
    }
    Ok(())
}

fn engine_options(machine: &Machine, settings: Settings) -> Options {
    Options {
        shards: settings.shards,
        threads: settings.threads,
        durability: settings.durability,
        segment_size: machine.plan.segment_bytes,
        max_undurable: settings.max_undurable,
        max_memory: settings.max_memory,
        compression: settings.compression,
        merge_rate: 0,
        scrub_interval: Duration::from_secs(if settings.has_maintenance { 3600 } else { 0 }),
        writes_zeros: settings.writes_zeros,
        maintenance: settings.has_maintenance,
        checkpoint_bytes: settings.checkpoint_bytes,
        checkpoint_interval: settings.checkpoint_interval,
        space_timeout: Duration::from_millis(300),
        rebuild_memory: settings.rebuild_memory,
        cloud: machine.cloud(settings.local_limit).map(|tier| tier as _),
        tuning: machine.plan.tuning,
        ..Options::new(DIR, machine.io())
    }
}

pub struct Process {
    session: Session,
    server: Server,
    node: Option<Arc<OnlyNode>>,
    db: u8,
    pub machine: Machine,
    pub archiving: Option<Archiving>,
    /// The position that the replies since this was last taken have to wait for.
    pub depends_on: Lsn,
}

impl Process {
    pub fn start(machine: &Machine, settings: Settings) -> Result<Process, OpenError> {
        Process::open(machine, settings, None)
    }

    /// Starts the first node of a cluster, and makes it lead.
    pub fn start_node(machine: &Machine, settings: Settings) -> Result<Process, OpenError> {
        let process = Process::open(machine, settings, Some(Arc::default()))?;
        let end = process.engine().log_end();
        let term = end.frames.last().map_or(end.before.1, |frame| frame.term);
        process.engine().lead(term.max(1) + 1).expect("the node leads");
        assert!(process.sync());
        ferric_server::begin_leading(&process.server).expect("the node leads");
        Ok(process)
    }

    fn open(
        machine: &Machine,
        settings: Settings,
        node: Option<Arc<OnlyNode>>,
    ) -> Result<Process, OpenError> {
        let mut engine = engine_options(machine, settings);
        engine.replication = node.clone().map(|node| node as _);
        let archiving = settings.is_archived.then(|| Archiving::prepare(machine, &mut engine));
        let mut parameters = vec![("page-size".into(), settings.page_bytes.to_string())];
        if machine.plan.has_tier {
            // Only a result with more members than these limits is built in pages.
            let limits = ["set-max-intset-entries", "zset-max-listpack-entries"];
            parameters.extend(limits.map(|name| (name.into(), "2".into())));
        }
        let options =
            ServerOptions { databases: DATABASES.into(), parameters, ..ServerOptions::default() };
        let server = ferric_server::open(engine, options)?;
        archiving.iter().for_each(|it| it.archiver.attach(server.engine()));
        let peer = Peer {
            address: "127.0.0.1:5555".into(),
            local: "127.0.0.1:6379".into(),
            transport: Transport::Tcp,
            loopback: true,
        };
        let session = server.connect(peer).expect("accepted");
        let machine = machine.clone();
        Ok(Process { session, server, node, db: 0, machine, archiving, depends_on: 0 })
    }

    pub fn engine(&self) -> &Arc<Engine> {
        self.server.engine()
    }

    pub fn source(&self) -> Source {
        match self.engine().stats().recovery {
            "checkpoint" => Source::Newest,
            "older checkpoint" => Source::Older,
            _ => Source::Rebuild,
        }
    }

    /// Ends the threads without the work of a clean shutdown. The machine is of no use afterwards.
    pub fn discard(self) {
        let failure = self.engine().failure().unwrap_or_default();
        assert!(!failure.contains("invariant"), "{failure}");
        self.engine().abandon("the test has discarded this process");
        drop(self.engine().close());
    }

    /// Runs a command as an event loop does, but does not wait until its reply may be sent.
    fn call(&mut self, command: &Command) -> Reply {
        let mut input = request(command);
        let mut out = Vec::new();
        let deadline = Deadline::start();
        let _request = sim::Request::begin(&command[0], TIMEOUT);
        loop {
            let progress = self.server.execute(&mut self.session, &input, &mut out, true);
            input.clear();
            self.depends_on = self.depends_on.max(progress.wait);
            let engine = self.server.engine();
            match progress.next {
                Next::Read => break,
                Next::Again | Next::Long => deadline.pause(),
                Next::Cold => wait("a fetch", |wake| {
                    engine.fetch(progress.missing, wake);
                    true
                }),
                Next::Busy => {
                    self.commit();
                    wait("space", |wake| engine.wait_for_space(Box::new(|_| wake())).is_none());
                    deadline.pause();
                }
                Next::Waiting => wait("a job", |wake| self.session.wait_for_job(wake).is_none()),
                Next::Control(control) => panic!("unexpected {control:?}"),
            }
        }
        let mut texts = Vec::new();
        flatten(Value::parse(&out).expect("RESP").expect("a reply").0, &mut texts).map(|()| texts)
    }

    pub fn ask(&mut self, line: &str) -> Reply {
        self.call(&words(line))
    }

    fn select(&mut self, db: u8) {
        if std::mem::replace(&mut self.db, db) != db {
            self.ask(&format!("SELECT {db}")).expect("selected");
        }
    }

    /// Runs one command in its database, or several as a transaction.
    pub fn write(&mut self, commands: &[(u8, Command)]) -> Reply {
        if let [(db, command)] = commands {
            self.select(*db);
            return self.call(command);
        }
        self.ask("MULTI")?;
        for (db, command) in commands {
            self.select(*db);
            // EXEC reports a command that is refused here.
            drop(self.call(command));
        }
        // A transaction that fails may not have changed the database.
        self.db = DATABASES;
        self.ask("EXEC")
    }

    pub fn read(&mut self, key: Key) -> Result<Option<Reading>, String> {
        self.select(key.db);
        let name = key.name();
        let expiry = self.ask(&format!("PEXPIRETIME {name}"))?.remove(0);
        if expiry == "-2" {
            return Ok(None);
        }
        let mut texts = self.ask(&key.kind.read(&name))?;
        if key.kind.is_unordered() {
            texts.sort_unstable();
        }
        if key.kind == Kind::Fields {
            // As in Redis, a hash can outlast its fields until the background removes them.
            if texts.is_empty() {
                return Ok(None);
            }
            let mut command = words(&format!("HPEXPIRETIME {name} FIELDS {}", texts.len()));
            command.extend(texts.iter().map(|text| text[..ID_DIGITS].to_owned()));
            texts.extend(self.call(&command)?);
        }
        Ok(Some(Reading { text: texts.join(" "), expiry_ms: expiry.parse().ok() }))
    }

    pub fn keys(&mut self) -> Result<Vec<Key>, String> {
        let mut keys = Vec::new();
        for db in 0..DATABASES {
            self.select(db);
            let names = self.ask("KEYS *")?;
            let parse = |name: &String| Key::parse(db, name).ok_or(format!("unknown key {name:?}"));
            keys.extend(names.iter().map(|name| parse(name).expect("a key that was written")));
        }
        Ok(keys)
    }

    pub fn contents(&mut self) -> Result<Contents, String> {
        let mut contents = Contents::new();
        for key in self.keys()? {
            let reading = self.read(key).map_err(|error| format!("{key:?}: {error}"))?;
            if reading.is_none() && key.kind == Kind::Fields {
                continue;
            }
            let earlier = contents.insert(key, reading.expect("a listed key exists"));
            assert!(earlier.is_none(), "{key:?} is listed twice");
        }
        Ok(contents)
    }

    #[track_caller]
    pub fn assert_contents(&mut self, expected: &Contents, what: &str) {
        let found = self.contents().unwrap_or_else(|error| panic!("{what}: {error}"));
        assert!(found == *expected, "{what} differs:{}", differences(&found, expected));
    }

    /// On a node, commits everything that has been written.
    fn commit(&self) {
        if let Some(node) = &self.node {
            self.engine().sync_soon();
            sim::run_until_idle();
            self.engine().commit(node.written.load(Ordering::Relaxed));
        }
    }

    /// Waits until all writes are durable. False if the disk prevents that.
    pub fn sync(&self) -> bool {
        let engine = self.engine();
        let written = engine.written();
        engine.sync_soon();
        self.commit();
        wait("a sync", |wake| engine.wait_durable(written, Box::new(|_| wake())).is_none());
        engine.is_durable(written)
    }

    /// Takes a backup, and moves it to a new machine.
    pub fn back_up(&self) -> Result<Machine, String> {
        let clear = || files::clear(&self.machine.disk, BACKUP_DIR).map_err(|it| it.to_string());
        clear()?;
        let summary = outcome("a backup", |done| {
            self.engine().backup(Path::new(BACKUP_DIR), Vec::new(), done)
        })?;
        assert!(summary.refusal.is_none(), "{summary:?}");
        let backup = self.machine.export(BACKUP_DIR);
        clear().map(|()| backup)
    }
}
