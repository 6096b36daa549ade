//! A connection to one server, and the queries that `verify` sends to it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::time::{Duration, Instant};

use super::probe::{Features, Probe};
use super::reply::{Keep, Reply};
use super::summary::Summary;
use crate::cli::format::quoted;
use crate::client::command::{encode, put_bulk, put_count};
use crate::client::{Connection, Endpoint, groups};

/// A server that is silent for this long has failed.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The approximate limit on the bytes of replies that one pipeline requests.
const PIPELINE_BYTES: u64 = 32 << 20;
/// A proxy may accept any SELECT.
const MAX_DATABASES: u64 = 1 << 16;
const SCAN_COUNT: &[u8] = b"500";
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Prefixes of transient errors, as during a restart or a failover.
const TRANSIENT_ERRORS: [&str; 5] =
    ["BUSY ", "CLUSTERDOWN ", "LOADING ", "MASTERDOWN ", "TRYAGAIN "];

pub(super) type Keys = Vec<Vec<u8>>;

/// An error whose text names the server.
struct Error {
    text: String,
    /// A retry over a new connection may succeed.
    is_temporary: bool,
}

type Result<T, E = Error> = std::result::Result<T, E>;

/// The server's identity. It is empty if the user may not run INFO.
#[derive(Clone, Default)]
struct Identity {
    run_id: Option<String>,
    /// The same on all nodes of a FerricStore cluster.
    cluster_id: Option<String>,
    is_ferricstore: bool,
    is_sharded: bool,
    is_redis_cluster: bool,
    refuses_info: bool,
}

impl Identity {
    fn is_same_process(&self, other: &Identity) -> bool {
        self.run_id.is_some() && self.run_id == other.run_id
    }
}

pub(super) struct Server {
    endpoint: Endpoint,
    connection: Connection,
    identity: Identity,
    /// Counts the reconnections after which an earlier cursor of SCAN would skip keys.
    restarts: u64,
    retry: Duration,
    pub features: Features,
    /// The selected database; `None` if the server does not have the one that was asked for.
    db: Option<u64>,
}

impl Server {
    /// Connects once. If the connection is lost later, reconnection is attempted for `retry`.
    pub(super) fn open(endpoint: &Endpoint, retry: Duration) -> Result<Server, String> {
        let connection = Connection::open(endpoint).map_err(|error| error.to_string())?;
        connection.set_timeout(Some(TIMEOUT)).map_err(|error| error.to_string())?;
        let (identity, features) = Default::default();
        let mut server = Server {
            endpoint: endpoint.clone(),
            connection,
            identity,
            restarts: 0,
            retry,
            features,
            db: Some(0),
        };
        server.handshake().map_err(|error| error.text)?;
        Ok(server)
    }

    fn handshake(&mut self) -> Result<()> {
        // Keeps the comparison from changing what is evicted. Older servers refuse it.
        self.call(&[b"CLIENT", b"NO-TOUCH", b"ON"])?;
        let info = self.call(&[b"INFO"])?;
        let refuses_info = matches!(&info, Reply::Error(text) if text.starts_with("NOPERM"));
        let info = String::from_utf8_lossy(info.bytes());
        let field = |name| info.lines().find_map(|it| it.strip_prefix(name)).map(String::from);
        let is_cluster = field("cluster_enabled:").is_some_and(|it| it == "1");
        self.identity = Identity {
            run_id: field("run_id:"),
            cluster_id: field("ferricstore_groups_id:").or(field("ferricstore_cluster_id:")),
            is_redis_cluster: field("ferricstore_version:").is_none() && is_cluster,
            refuses_info,
            is_sharded: groups::is_sharded(&info),
            is_ferricstore: field("ferricstore_version:").is_some(),
        };
        if field("migration_partial:").is_some_and(|it| it == "1") {
            return Err(self.failure("its full sync is incomplete; compare it afterwards", false));
        }
        if self.identity.is_sharded && is_cluster {
            let why = "the Redis Cluster port shows only one group; use the ordinary port";
            return Err(self.failure(why, false));
        }
        Ok(())
    }

    pub(super) fn is_redis_cluster(&self) -> bool {
        self.identity.is_redis_cluster
    }

    pub(super) fn is_same_store(&self, other: &Server) -> bool {
        let (own, theirs) = (&self.identity, &other.identity);
        own.is_same_process(theirs)
            || own.cluster_id.is_some() && own.cluster_id == theirs.cluster_id
            || self.endpoint == other.endpoint
    }

    fn reconnect(&mut self) -> Result<()> {
        let new = Server::open(&self.endpoint, self.retry);
        let new = new.map_err(|text| Error { text, is_temporary: true })?;
        // FerricStore's cursors are valid on any node and after a restart.
        let keeps_cursors = new.identity.is_same_process(&self.identity)
            || new.identity.is_ferricstore && self.identity.is_ferricstore;
        let restarts = self.restarts + u64::from(!keeps_cursors);
        *self = Server { features: self.features, restarts, ..new };
        Ok(())
    }

    /// Retries a query from its beginning until it succeeds, fails permanently or `retry` has
    /// passed.
    fn retrying<T>(&mut self, mut ask: impl FnMut(&mut Self) -> Result<T>) -> Result<T, String> {
        let mut failed_at = None;
        loop {
            // The server's idle timeout may have passed while the other server was read.
            let is_lost = failed_at.is_some() || self.connection.has_ended();
            let connected = if is_lost { self.reconnect() } else { Ok(()) };
            let error = match connected.and_then(|()| ask(self)) {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let is_first = failed_at.is_none();
            let waited = failed_at.get_or_insert_with(Instant::now).elapsed();
            if !error.is_temporary || waited >= self.retry {
                return Err(error.text);
            }
            if is_first {
                eprintln!("ferricstore verify: {}; trying again", error.text);
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }

    pub(super) fn detect_features(&mut self) -> Result<(), String> {
        self.retrying(|server| {
            server.ask(&[b"PING"])?;
            server.features.expiry_time = !is_unknown(&server.call(&[b"PEXPIRETIME"])?);
            server.features.field_expiry = !is_unknown(&server.call(&[b"HPEXPIRETIME"])?);
            Ok(())
        })
    }

    fn failure(&self, error: impl std::fmt::Display, is_temporary: bool) -> Error {
        Error { text: format!("{}: {error}", self.endpoint), is_temporary }
    }

    fn refusal(&self, subject: impl std::fmt::Display, why: &str) -> Error {
        let is_temporary = TRANSIENT_ERRORS.iter().any(|start| why.starts_with(start));
        self.failure(format!("{subject}: {why}"), is_temporary)
    }

    fn send(&mut self, commands: &[u8]) -> Result<()> {
        self.connection.send(commands).map_err(|error| self.failure(error, true))
    }

    fn read(&mut self, keep: Keep) -> Result<Reply> {
        Reply::read(self.connection.input(), keep).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => self.failure("no reply in time", false),
            // The reply is malformed.
            ErrorKind::Other => self.failure(error, false),
            _ => self.failure(error, true),
        })
    }

    /// The reply may be an error.
    fn call(&mut self, args: &[&[u8]]) -> Result<Reply> {
        self.send(&encode(args))?;
        self.read(Keep::ALL)
    }

    fn ask(&mut self, args: &[&[u8]]) -> Result<Reply> {
        let reply = self.call(args)?;
        self.accept(args[0], reply)
    }

    fn accept(&self, command: &[u8], reply: Reply) -> Result<Reply> {
        match reply {
            Reply::Error(text) => Err(self.refusal(command.escape_ascii(), &text)),
            reply => Ok(reply),
        }
    }

    /// False if the server has no such database, which then counts as empty.
    fn select(&mut self, db: u64) -> Result<bool> {
        if self.db != Some(db) {
            self.db = match self.call(&[b"SELECT", db.to_string().as_bytes()])? {
                Reply::Error(text)
                    if text.contains("out of range") || text.contains("in cluster mode") =>
                {
                    None
                }
                reply => self.accept(b"SELECT", reply).map(|_| Some(db))?,
            };
        }
        Ok(self.db.is_some())
    }

    /// The databases that have keys.
    pub(super) fn databases(&mut self) -> Result<BTreeSet<u64>, String> {
        // With several groups, INFO describes only the node's own.
        if self.identity.is_sharded || self.identity.refuses_info {
            return self.retrying(Server::probe_databases);
        }
        let info = self.retrying(|server| server.ask(&[b"INFO", b"keyspace"]))?;
        let number = |line: &str| line.strip_prefix("db")?.split_once(':')?.0.parse().ok();
        Ok(String::from_utf8_lossy(info.bytes()).lines().filter_map(number).collect())
    }

    fn probe_databases(&mut self) -> Result<BTreeSet<u64>> {
        let mut used = BTreeSet::new();
        for db in 0..MAX_DATABASES {
            if !self.select(db)? {
                return Ok(used);
            }
            used.extend((self.ask(&[b"DBSIZE"])? != Reply::Integer(0)).then_some(db));
        }
        Err(self.failure("it accepts any database; name those to compare with --db", false))
    }

    /// Calls `each` with the keys of a database, some at a time, while it returns true.
    pub(super) fn scan(
        &mut self,
        db: u64,
        mut each: impl FnMut(Keys) -> bool,
    ) -> Result<(), String> {
        let (mut cursor, mut restarts) = (b"0".to_vec(), self.restarts);
        loop {
            let reply = self.retrying(|server| {
                if std::mem::replace(&mut restarts, server.restarts) != server.restarts {
                    cursor = b"0".to_vec();
                }
                server
                    .select(db)?
                    .then(|| server.ask(&[b"SCAN", &cursor, b"COUNT", SCAN_COUNT]))
                    .transpose()
            })?;
            let Some(reply) = reply else { return Ok(()) };
            cursor = reply.at(0).bytes().to_vec();
            let keys: Keys = reply.at(1).items().iter().map(|key| key.bytes().to_vec()).collect();
            if !keys.is_empty() && !each(keys) || cursor == b"0" {
                return Ok(());
            }
        }
    }

    /// Those of `keys` that the database does not have.
    pub(super) fn missing(&mut self, db: u64, keys: &[Vec<u8>]) -> Result<Keys, String> {
        self.retrying(|server| server.try_missing(db, keys))
    }

    fn try_missing(&mut self, db: u64, keys: &[Vec<u8>]) -> Result<Keys> {
        if !self.select(db)? {
            return Ok(keys.to_vec());
        }
        let mut commands = Vec::new();
        for key in keys {
            put_count(&mut commands, 2);
            put_bulk(&mut commands, b"EXISTS");
            put_bulk(&mut commands, key);
        }
        self.send(&commands)?;
        let mut missing = Vec::new();
        for key in keys {
            let reply = self.read(Keep::ALL)?;
            if self.accept(b"EXISTS", reply)? != Reply::Integer(1) {
                missing.push(key.clone());
            }
        }
        Ok(missing)
    }

    /// Reads keys, with one step of each in every pipeline.
    pub(super) fn summarize(&mut self, db: u64, keys: &[Vec<u8>]) -> Result<Vec<Summary>, String> {
        self.retrying(|server| server.try_summarize(db, keys))
    }

    fn try_summarize(&mut self, db: u64, keys: &[Vec<u8>]) -> Result<Vec<Summary>> {
        if !self.select(db)? {
            let missing = Summary { kind: super::summary::MISSING.into(), ..Summary::default() };
            return Ok(vec![missing; keys.len()]);
        }
        let mut probes: Vec<_> = keys.iter().map(|key| Probe::new(key, self.features)).collect();
        let mut commands = Vec::new();
        loop {
            let (mut asked, mut expected) = (Vec::new(), 0);
            commands.clear();
            for probe in probes.iter_mut().filter(|probe| !probe.is_done()) {
                if expected >= PIPELINE_BYTES {
                    break;
                }
                expected += probe.expected_bytes();
                asked.push((probe.request(&mut commands), probe));
            }
            if asked.is_empty() {
                return Ok(probes.into_iter().map(|probe| probe.summary).collect());
            }
            self.send(&commands)?;
            for (keep, probe) in asked {
                let taken = probe.take(&self.read(keep)?);
                taken
                    .map_err(|why| self.refusal(format!("db {db} {}", quoted(probe.key)), &why))?;
            }
        }
    }

    /// The hash of each function library's code, by its name.
    pub(super) fn libraries(&mut self) -> Result<BTreeMap<Vec<u8>, u128>, String> {
        self.retrying(Server::try_libraries)
    }

    fn try_libraries(&mut self) -> Result<BTreeMap<Vec<u8>, u128>> {
        self.select(0)?;
        let reply = self.call(&[b"FUNCTION", b"LIST", b"WITHCODE"])?;
        if is_unknown(&reply) {
            return Ok(BTreeMap::new());
        }
        let reply = self.accept(b"FUNCTION LIST", reply);
        let reply =
            reply.map_err(|it| Error { text: it.text + "; --db compares keys only", ..it })?;
        let library = |library: &Reply| {
            (library.field("library_name").bytes().to_vec(), library.field("library_code").hash())
        };
        Ok(reply.items().iter().map(library).collect())
    }
}

fn is_unknown(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with("ERR unknown command"))
}
