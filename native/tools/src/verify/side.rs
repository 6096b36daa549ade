//! A connection to one of the two servers, and the questions that `verify` asks it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::time::Duration;

use super::probe::{Features, Probe};
use super::reply::{Keep, Reply};
use super::summary::Summary;
use crate::cli::format::quoted;
use crate::client::command::{encode, put_count, put_word};
use crate::client::{Connection, Endpoint};

/// A server that is silent for this long has failed.
const TIMEOUT: Duration = Duration::from_secs(300);
/// About the most bytes of replies that one pipeline asks for.
const PIPELINE_BYTES: u64 = 32 << 20;
const SCAN_COUNT: &[u8] = b"500";

pub(super) type Keys = Vec<Vec<u8>>;

/// An error names the server.
type Result<T> = std::result::Result<T, String>;

pub(super) struct Side<'e> {
    endpoint: &'e Endpoint,
    connection: Connection,
    pub features: Features,
    /// The selected database; `None` if the server does not have the one that was asked for.
    db: Option<u64>,
}

impl<'e> Side<'e> {
    pub(super) fn open(endpoint: &'e Endpoint) -> Result<Side<'e>> {
        let connection = Connection::open(endpoint).map_err(|error| error.to_string())?;
        connection.set_timeout(Some(TIMEOUT)).map_err(|error| error.to_string())?;
        let mut side = Side { endpoint, connection, features: Features::default(), db: Some(0) };
        // Keeps the comparison from changing what is evicted. Older servers refuse it.
        side.call(&[b"CLIENT", b"NO-TOUCH", b"ON"])?;
        Ok(side)
    }

    pub(super) fn detect_features(&mut self) -> Result<()> {
        self.ask(&[b"PING"])?;
        self.features.expiry_time = !is_unknown(&self.call(&[b"PEXPIRETIME"])?);
        self.features.field_expiry = !is_unknown(&self.call(&[b"HPEXPIRETIME"])?);
        Ok(())
    }

    fn failure(&self, error: impl std::fmt::Display) -> String {
        format!("{}: {error}", self.endpoint)
    }

    fn send(&mut self, commands: &[u8]) -> Result<()> {
        self.connection.send(commands).map_err(|error| self.failure(error))
    }

    fn read(&mut self, keep: Keep) -> Result<Reply> {
        Reply::read(self.connection.input(), keep).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => self.failure("no reply in time"),
            _ => self.failure(error),
        })
    }

    /// The reply may be an error.
    fn call(&mut self, words: &[&[u8]]) -> Result<Reply> {
        self.send(&encode(words))?;
        self.read(Keep::ALL)
    }

    fn ask(&mut self, words: &[&[u8]]) -> Result<Reply> {
        let reply = self.call(words)?;
        self.accept(words[0], reply)
    }

    fn accept(&self, command: &[u8], reply: Reply) -> Result<Reply> {
        match reply {
            Reply::Error(text) => Err(self.failure(format!("{}: {text}", command.escape_ascii()))),
            reply => Ok(reply),
        }
    }

    /// False if the server has no such database, which then counts as empty.
    fn select(&mut self, db: u64) -> Result<bool> {
        // Its idle timeout may have passed while the other server was read.
        if self.connection.has_ended() {
            *self = Side { features: self.features, ..Side::open(self.endpoint)? };
        }
        if self.db != Some(db) {
            self.db = match self.call(&[b"SELECT", db.to_string().as_bytes()])? {
                Reply::Error(text) if text.contains("out of range") => None,
                reply => self.accept(b"SELECT", reply).map(|_| Some(db))?,
            };
        }
        Ok(self.db.is_some())
    }

    /// The databases that have keys.
    pub(super) fn databases(&mut self) -> Result<BTreeSet<u64>> {
        let info = self.ask(&[b"INFO", b"keyspace"])?;
        let number = |line: &str| line.strip_prefix("db")?.split_once(':')?.0.parse().ok();
        Ok(String::from_utf8_lossy(info.bytes()).lines().filter_map(number).collect())
    }

    /// Calls `each` with the keys of a database, some at a time, while it returns true.
    pub(super) fn scan(&mut self, db: u64, mut each: impl FnMut(Keys) -> bool) -> Result<()> {
        let mut cursor = b"0".to_vec();
        while self.select(db)? {
            let reply = self.ask(&[b"SCAN", &cursor, b"COUNT", SCAN_COUNT])?;
            cursor = reply.at(0).bytes().to_vec();
            let keys: Keys = reply.at(1).items().iter().map(|key| key.bytes().to_vec()).collect();
            if !keys.is_empty() && !each(keys) || cursor == b"0" {
                break;
            }
        }
        Ok(())
    }

    /// Those of `keys` that the database does not have.
    pub(super) fn missing(&mut self, db: u64, keys: Keys) -> Result<Keys> {
        if !self.select(db)? {
            return Ok(keys);
        }
        let mut commands = Vec::new();
        for key in &keys {
            put_count(&mut commands, 2);
            put_word(&mut commands, b"EXISTS");
            put_word(&mut commands, key);
        }
        self.send(&commands)?;
        let mut missing = Vec::new();
        for key in keys {
            let reply = self.read(Keep::ALL)?;
            if self.accept(b"EXISTS", reply)? != Reply::Integer(1) {
                missing.push(key);
            }
        }
        Ok(missing)
    }

    /// Reads keys, with one step of each in every pipeline.
    pub(super) fn summarize(&mut self, db: u64, keys: &[Vec<u8>]) -> Result<Vec<Summary>> {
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
                    .map_err(|why| self.failure(format!("db {db} {}: {why}", quoted(probe.key))))?;
            }
        }
    }

    /// The hash of each function library's code, by its name.
    pub(super) fn libraries(&mut self) -> Result<BTreeMap<Vec<u8>, u128>> {
        self.select(0)?;
        let reply = self.call(&[b"FUNCTION", b"LIST", b"WITHCODE"])?;
        if is_unknown(&reply) {
            return Ok(BTreeMap::new());
        }
        let reply = self.accept(b"FUNCTION LIST", reply);
        let reply = reply.map_err(|error| format!("{error}; --db compares keys only"))?;
        let library = |library: &Reply| {
            (library.field("library_name").bytes().to_vec(), library.field("library_code").hash())
        };
        Ok(reply.items().iter().map(library).collect())
    }
}

fn is_unknown(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with("ERR unknown command"))
}
