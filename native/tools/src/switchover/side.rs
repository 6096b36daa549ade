//! One of the two servers. Its errors name it.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use ferric_resp::Value;

use crate::Outcome;
use crate::client::command::encode;
use crate::client::{Connection, Endpoint, groups, pairs, text};
use crate::import::follow::{COMMAND, Status};

/// A short `--timeout` must not cut off a reply that is only waiting for the disk.
const MIN_REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// Texts by name.
#[derive(Default)]
pub(super) struct Fields(pub BTreeMap<String, String>);

impl Fields {
    pub(super) fn split<'t>(items: impl Iterator<Item = &'t str>, separator: char) -> Fields {
        let pairs = items.filter_map(|it| it.split_once(separator));
        Fields(pairs.map(|(name, value)| (name.into(), value.into())).collect())
    }

    pub(super) fn of_map(reply: &Value) -> Fields {
        Fields(pairs(reply).iter().map(|it| (text(it.0).into(), text(it.1).into())).collect())
    }

    /// Empty if the field is missing.
    pub(super) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }
}

pub(super) struct Side {
    address: String,
    connection: Connection,
    pub is_ferricstore: bool,
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}

impl Side {
    pub(super) fn open(endpoint: &Endpoint, timeout: Duration) -> Outcome<Side> {
        let connection = Connection::open(endpoint)?;
        connection.set_timeout(Some(timeout.max(MIN_REPLY_TIMEOUT)))?;
        let mut side = Side { address: endpoint.to_string(), connection, is_ferricstore: false };
        let info = side.ask(&["INFO"])?;
        if groups::is_sharded(&text(&info)) {
            let why = "a follower has only one group's keys; leave it with `export`";
            return Err(format!("{side} is sharded, and {why}").into());
        }
        side.is_ferricstore = text(&info).contains("ferricstore_version:");
        Ok(side)
    }

    /// The reply, or the server's error as the inner one.
    pub(super) fn call<W: AsRef<[u8]>>(&mut self, args: &[W]) -> Outcome<Result<Value, String>> {
        match self.connection.send(&encode(args)).and_then(|()| self.connection.reply()) {
            Ok(error @ Value::Error(_)) => Ok(Err(text(&error).into())),
            Ok(reply) => Ok(Ok(reply)),
            Err(error) => Err(format!("{self}: {error}").into()),
        }
    }

    pub(super) fn ask<W: AsRef<[u8]>>(&mut self, args: &[W]) -> Outcome<Value> {
        self.call(args)?.map_err(|error| format!("{self}: {error}").into())
    }

    pub(super) fn step(&mut self, args: &[&str]) -> Outcome<String> {
        Ok(text(&self.ask(&[&[COMMAND, "SWITCH"], args].concat())?).into())
    }

    /// What the server has stored of switchovers.
    pub(super) fn state(&mut self) -> Outcome<Fields> {
        match self.call(&[COMMAND, "SWITCH", "STATUS"])? {
            Ok(reply) => Ok(Fields::of_map(&reply)),
            Err(error) if error.starts_with("ERR unknown") => {
                Err(format!("{self} has no switchover; upgrade it ({error})").into())
            }
            Err(error) => Err(format!("{self}: {error}").into()),
        }
    }

    pub(super) fn status(&mut self) -> Outcome<Status> {
        let status = Status::ask(&mut self.connection).map_err(|it| format!("{self}: {it}"))?;
        Ok(status.ok_or_else(|| format!("{self} no longer follows a server"))?)
    }

    pub(super) fn info(&mut self) -> Outcome<Fields> {
        self.section("replication")
    }

    pub(super) fn section(&mut self, name: &str) -> Outcome<Fields> {
        Ok(Fields::split(text(&self.ask(&["INFO", name])?).lines(), ':'))
    }
}
