//! The hello message, in which a node describes itself during the [`crate::handshake`].

use std::io::Result;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ferric_consensus::{FrameId, History};
use serde_json::{Value, json};

use crate::configuration::{Configuration, FIRST_VERSION};
use crate::handshake::{Handshake, refused};

/// What a connection is used for. Packets flow from the dialing node to the accepting one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    /// Votes, heartbeats and responses: short messages that must not wait behind frames.
    Control,
    Frames,
    /// A snapshot in the protocol of the previous release.
    Copy,
    /// See [`crate::snapshot`]. For nodes that support the second cluster version.
    Snapshot,
    /// See [`crate::request`].
    Request,
    /// Clients' commands and their replies; see [`crate::Channel`].
    Forward,
    /// Like `Forward`, between nodes that may belong to different groups. Their hosts check that.
    Group,
}

impl Purpose {
    const NAMES: [(Purpose, &str); 7] = [
        (Purpose::Control, "control"),
        (Purpose::Frames, "frames"),
        (Purpose::Copy, "copy"),
        (Purpose::Snapshot, "snapshot"),
        (Purpose::Request, "request"),
        (Purpose::Forward, "forward"),
        (Purpose::Group, "group"),
    ];

    /// Whether a node of another cluster may connect to one of the cluster `to`.
    pub(crate) fn admits(self, to: u128) -> bool {
        matches!(self, Purpose::Request | Purpose::Group) || self == Purpose::Snapshot && to == 0
    }
}

/// A node's hello message. Release 1eb4713 sends only the fields up to `clients`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hello {
    /// The node's name.
    pub name: String,
    /// Its Raft ID.
    pub node: u64,
    /// Drawn at each start, so it differs between a node and its copy. Release 0.3.0 sends none: 0.
    pub process: u64,
    /// Its cluster's ID, or 0 if it is blank.
    pub cluster: u128,
    /// The fixed members of a cluster that is not finalized.
    pub members: Vec<u64>,
    /// The node names in its settings, sorted.
    pub nodes: Vec<String>,
    /// Where clients reach it.
    pub clients: String,
    /// See [`crate::Settings::announced`].
    pub announced: String,
    /// Where peers reach it.
    pub address: String,
    /// The highest cluster version that it supports.
    pub version: u32,
    /// The fingerprint of the data that a blank node holds, or 0.
    pub seed: u64,
    /// It takes no part in a new cluster without data; see [`crate::Settings::may_bootstrap`].
    pub refuses_bootstrap: bool,
    /// The frame of the last membership change that it has applied.
    pub members_of: u64,
    /// The members after that change.
    pub ids: Vec<u64>,
    /// Other members, each with a committed frame that it has acknowledged.
    pub acknowledged: Vec<(u64, FrameId)>,
    /// The terms of its log. Release 0.2.0 sends none, and must be sent none with Raft's messages.
    pub history: Option<History>,
    /// The configuration of a new cluster, for members that have yet to join.
    pub initial: Option<Box<Configuration>>,
}

impl Hello {
    pub(crate) fn send(&self, handshake: &mut Handshake, purpose: Purpose) -> Result<()> {
        handshake.send(&self.encode(purpose))
    }

    pub(crate) fn receive(handshake: &mut Handshake) -> Result<(Hello, Purpose)> {
        let hello = Hello::decode(&handshake.receive()?);
        hello.ok_or_else(|| refused("the peer's handshake is malformed"))
    }

    fn encode(&self, purpose: Purpose) -> Vec<u8> {
        let acknowledged = self.acknowledged.iter().map(|(id, it)| [*id, it.number, it.term]);
        let text = json!({
            "name": self.name,
            "node": self.node,
            "process": self.process,
            "cluster": format!("{:032x}", self.cluster),
            "members": self.members,
            "nodes": self.nodes,
            "clients": self.clients,
            "announced": self.announced,
            "address": self.address,
            "version": self.version,
            "seed": self.seed,
            "refuses_bootstrap": self.refuses_bootstrap,
            "members_of": self.members_of,
            "ids": self.ids,
            "acknowledged": acknowledged.collect::<Vec<_>>(),
            "history": self.history.as_ref().map(|it| BASE64_STANDARD.encode(it.encode())),
            "initial": self.initial.as_ref().map(|it| BASE64_STANDARD.encode(it.encode())),
            "purpose": Purpose::NAMES.iter().find(|(it, _)| *it == purpose).map(|(_, name)| name),
        });
        text.to_string().into_bytes()
    }

    fn decode(text: &[u8]) -> Option<(Hello, Purpose)> {
        let value: Value = serde_json::from_slice(text).ok()?;
        let word = |name: &str| Some(value.get(name)?.as_str()?.to_owned());
        let list = |name: &str| value.get(name)?.as_array();
        let number = |name: &str| value.get(name)?.as_u64();
        let bytes = |name: &str| BASE64_STANDARD.decode(word(name)?).ok();
        let names = list("nodes")?.iter().map(|name| name.as_str().map(str::to_owned));
        let entry = |entry: &Value| {
            let [id, number, term] = [0, 1, 2].map(|at| entry.get(at)?.as_u64());
            Some((id?, FrameId { number: number?, term: term? }))
        };
        let hello = Hello {
            name: word("name")?,
            node: value.get("node")?.as_u64()?,
            process: number("process").unwrap_or(0),
            cluster: u128::from_str_radix(&word("cluster")?, 16).ok()?,
            members: list("members")?.iter().map(Value::as_u64).collect::<Option<_>>()?,
            nodes: names.collect::<Option<_>>()?,
            clients: word("clients")?,
            announced: word("announced").unwrap_or_default(),
            address: word("address").unwrap_or_default(),
            version: number("version").map_or(Some(FIRST_VERSION), |it| it.try_into().ok())?,
            seed: number("seed").unwrap_or(0),
            refuses_bootstrap: value.get("refuses_bootstrap") == Some(&Value::Bool(true)),
            members_of: number("members_of").unwrap_or(0),
            ids: list("ids").into_iter().flatten().filter_map(Value::as_u64).collect(),
            acknowledged: list("acknowledged").into_iter().flatten().filter_map(entry).collect(),
            history: bytes("history").and_then(|it| History::decode(&it)),
            initial: bytes("initial").and_then(|it| Configuration::decode(&it)).map(Box::new),
        };
        let purpose = word("purpose")?;
        let (purpose, _) = Purpose::NAMES.iter().find(|(_, name)| *name == purpose)?;
        Some((hello, *purpose))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(name: &str) -> Hello {
        Hello {
            name: name.into(),
            node: u64::MAX,
            process: 5,
            cluster: 7 << 100,
            members: vec![1, u64::MAX],
            nodes: vec!["a".into(), "b".into()],
            clients: "127.0.0.1:6379".into(),
            announced: "host 1 2 3".into(),
            version: 2,
            refuses_bootstrap: true,
            ids: vec![1],
            history: Some(History::default()),
            acknowledged: vec![(1, FrameId { number: 9, term: 2 })],
            ..Hello::default()
        }
    }

    #[test]
    fn a_hello_survives_encoding() {
        let decoded = Hello::decode(&hello("a").encode(Purpose::Frames));
        assert_eq!(decoded, Some((hello("a"), Purpose::Frames)));
    }
}
