//! What nodes say when they connect: each proves that it knows the secret, and tells who it is.
//!
//! Both send a random number, then who connects sends what it has to say, with a keyed digest of both numbers and of that;
//! and then the other one. So nobody gets an answer who does not know the secret, and what was heard once is of no use later.
//! What follows is not encrypted.

use std::io::{Error, ErrorKind, Read, Result, Write};
use std::net::TcpStream;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hmac::{Hmac, KeyInit, Mac};
use serde_json::{Value, json};
use sha2::Sha256;

use crate::configuration::{Configuration, FIRST_VERSION};

const MAGIC: &[u8; 8] = b"FERNODE1";
const NONCE: usize = 16;
const DIGEST: usize = 32;
/// A greeting with a hundred long names fits.
const MOST: usize = 64 << 10;
/// How long another node may take for each part.
const PATIENCE: Duration = Duration::from_secs(2);

/// What a connection is for; packets go from who connects to the other one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    /// Votes, signs of life, answers: short messages that must not wait behind frames.
    Control,
    Frames,
    /// A copy of a store; see [`crate::copy`].
    Copy,
    /// The same with the sender's configuration, for nodes that support the second cluster version.
    Snapshot,
    /// See [`crate::request`].
    Request,
}

impl Purpose {
    const NAMES: [(Purpose, &str); 5] = [
        (Purpose::Control, "control"),
        (Purpose::Frames, "frames"),
        (Purpose::Copy, "copy"),
        (Purpose::Snapshot, "snapshot"),
        (Purpose::Request, "request"),
    ];

    /// Whether the accepting node may belong to `cluster` although the connecting one does not.
    pub(crate) fn admits(self, cluster: u128) -> bool {
        self == Purpose::Request || self == Purpose::Snapshot && cluster == 0
    }
}

/// Who a node is. Release 1eb4713 sends only the fields up to `clients`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Greeting {
    /// Its name.
    pub name: String,
    /// Its Raft ID.
    pub node: u64,
    /// Its cluster's ID, or 0 if it is blank.
    pub cluster: u128,
    /// The fixed members of a cluster that is not finalized.
    pub members: Vec<u64>,
    /// The names in its settings, sorted.
    pub nodes: Vec<String>,
    /// Where clients reach it.
    pub clients: String,
    /// Where peers reach it.
    pub address: String,
    /// The highest cluster version that it supports.
    pub version: u32,
    /// The fingerprint of the data that a blank node holds, or 0.
    pub seed: u64,
    /// The frame of the last membership change that it has applied.
    pub members_of: u64,
    /// The members after that change.
    pub ids: Vec<u64>,
    /// The configuration of a new cluster, for members that have yet to join.
    pub initial: Option<Box<Configuration>>,
}

impl Greeting {
    fn encode(&self, purpose: Purpose) -> Vec<u8> {
        let text = json!({
            "name": self.name,
            "node": self.node,
            "cluster": format!("{:032x}", self.cluster),
            "members": self.members,
            "nodes": self.nodes,
            "clients": self.clients,
            "address": self.address,
            "version": self.version,
            "seed": self.seed,
            "members_of": self.members_of,
            "ids": self.ids,
            "initial": self.initial.as_ref().map(|it| BASE64_STANDARD.encode(it.encode())),
            "purpose": Purpose::NAMES.iter().find(|(it, _)| *it == purpose).map(|(_, name)| name),
        });
        text.to_string().into_bytes()
    }

    fn decode(text: &[u8]) -> Option<(Greeting, Purpose)> {
        let value: Value = serde_json::from_slice(text).ok()?;
        let word = |name: &str| Some(value.get(name)?.as_str()?.to_owned());
        let list = |name: &str| value.get(name)?.as_array();
        let number = |name: &str| value.get(name)?.as_u64();
        let initial = word("initial").and_then(|text| BASE64_STANDARD.decode(text).ok());
        let names = list("nodes")?.iter().map(|name| name.as_str().map(str::to_owned));
        let greeting = Greeting {
            name: word("name")?,
            node: value.get("node")?.as_u64()?,
            cluster: u128::from_str_radix(&word("cluster")?, 16).ok()?,
            members: list("members")?.iter().map(Value::as_u64).collect::<Option<_>>()?,
            nodes: names.collect::<Option<_>>()?,
            clients: word("clients")?,
            address: word("address").unwrap_or_default(),
            version: number("version").map_or(Some(FIRST_VERSION), |it| it.try_into().ok())?,
            seed: number("seed").unwrap_or(0),
            members_of: number("members_of").unwrap_or(0),
            ids: list("ids").into_iter().flatten().filter_map(Value::as_u64).collect(),
            initial: initial.and_then(|bytes| Configuration::decode(&bytes)).map(Box::new),
        };
        let purpose = word("purpose")?;
        let (purpose, _) = Purpose::NAMES.iter().find(|(_, name)| *name == purpose)?;
        Some((greeting, *purpose))
    }
}

/// One end of a connection that has just been made.
pub(crate) struct Handshake<'s> {
    stream: &'s mut TcpStream,
    secret: &'s [u8],
    nonces: [u8; 2 * NONCE],
}

impl<'s> Handshake<'s> {
    /// # Errors
    /// The connection fails, or the other side is no node.
    pub(crate) fn begin(
        stream: &'s mut TcpStream,
        secret: &'s [u8],
        dials: bool,
    ) -> Result<Handshake<'s>> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_write_timeout(Some(PATIENCE))?;
        let mut own = [0; NONCE];
        getrandom::fill(&mut own).map_err(Error::other)?;
        stream.write_all(&[&MAGIC[..], &own].concat())?;
        let mut other = [0; MAGIC.len() + NONCE];
        stream.read_exact(&mut other)?;
        let nonce = other
            .strip_prefix(MAGIC)
            .ok_or_else(|| refused("the peer is not a FerricStore node"))?;
        let nonces = if dials { [&own, nonce] } else { [nonce, &own] };
        let nonces = nonces
            .concat()
            .try_into()
            .map_err(|_| refused("the peer is not a FerricStore node"))?;
        Ok(Handshake { stream, secret, nonces })
    }

    /// The digest of what one end says.
    fn digest(&self, by_dialer: bool, text: &[u8]) -> Result<Hmac<Sha256>> {
        let mut digest = Hmac::<Sha256>::new_from_slice(self.secret).map_err(Error::other)?;
        digest.update(&[u8::from(by_dialer)]);
        digest.update(&self.nonces);
        digest.update(text);
        Ok(digest)
    }

    pub(crate) fn say(&mut self, greeting: &Greeting, purpose: Purpose, dials: bool) -> Result<()> {
        let text = greeting.encode(purpose);
        let digest = self.digest(dials, &text)?.finalize().into_bytes();
        let len = (text.len() as u32).to_le_bytes();
        self.stream.write_all(&[&len[..], &text, &digest].concat())
    }

    /// What the other end says.
    ///
    /// # Errors
    /// It does not know the secret, or the connection fails.
    pub(crate) fn hear(&mut self, dials: bool) -> Result<(Greeting, Purpose)> {
        let mut len = [0; 4];
        self.stream.read_exact(&mut len)?;
        let len = u32::from_le_bytes(len) as usize;
        if len > MOST {
            return Err(refused("the peer's handshake is too long"));
        }
        let mut said = vec![0; len + DIGEST];
        self.stream.read_exact(&mut said)?;
        let (text, digest) = said.split_at(len);
        let proven = self.digest(!dials, text)?.verify_slice(digest);
        proven.map_err(|_| refused("the peer has a different FERRICSTORE_COOKIE"))?;
        Greeting::decode(text).ok_or_else(|| refused("the peer's handshake is malformed"))
    }
}

pub(crate) fn refused(why: &str) -> Error {
    Error::new(ErrorKind::PermissionDenied, why)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    fn greeting(name: &str) -> Greeting {
        Greeting {
            name: name.into(),
            node: u64::MAX,
            cluster: 7 << 100,
            members: vec![1, u64::MAX],
            nodes: vec!["a".into(), "b".into()],
            clients: "127.0.0.1:6379".into(),
            version: 2,
            ids: vec![1],
            ..Greeting::default()
        }
    }

    /// What both ends hear of each other.
    fn meet(secrets: [&'static [u8]; 2]) -> [Result<(Greeting, Purpose)>; 2] {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("bound");
        let other = std::thread::spawn(move || {
            let mut stream = listener.accept()?.0;
            let mut handshake = Handshake::begin(&mut stream, secrets[1], false)?;
            let heard = handshake.hear(false)?;
            handshake.say(&greeting("b"), heard.1, false)?;
            Ok(heard)
        });
        let dial = || {
            let mut stream = TcpStream::connect(address)?;
            let mut handshake = Handshake::begin(&mut stream, secrets[0], true)?;
            handshake.say(&greeting("a"), Purpose::Frames, true)?;
            handshake.hear(true)
        };
        [dial(), other.join().expect("no panic")]
    }

    #[test]
    fn nodes_with_one_secret_learn_who_the_other_is() {
        let [dialer, acceptor] = meet([b"one", b"one"]);
        assert_eq!(dialer.expect("heard"), (greeting("b"), Purpose::Frames));
        assert_eq!(acceptor.expect("heard"), (greeting("a"), Purpose::Frames));
    }

    #[test]
    fn who_has_another_secret_is_told_nothing() {
        let [dialer, acceptor] = meet([b"one", b"other"]);
        assert!(dialer.is_err());
        let error = acceptor.expect_err("another cookie");
        assert_eq!(error.to_string(), "the peer has a different FERRICSTORE_COOKIE");
    }
}
