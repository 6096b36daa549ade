//! What the server is told: who may come in, its shards, its durability, the other nodes.

use std::io::{ErrorKind, Result};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::finding::Finding;
use crate::variables;

const NO: [&str; 9] = ["false", "no", "off", "0", "n", "f", "none", "disable", "disabled"];
/// A round trip within one data centre is well below this.
const FAR: Duration = Duration::from_millis(5);

pub(super) fn examine(data: &Path, cores: usize) -> Vec<Finding> {
    let shards = variables::word("SHARD_COUNT").and_then(|count| count.parse().ok());
    let shards = shards.filter(|count| *count > 0).unwrap_or(cores);
    let durability = variables::word("DURABILITY").unwrap_or_else(|| "quorum".into());
    let mut findings = vec![
        Finding::new("shards", shards.to_string()).advise_if(
            shards < cores,
            "Writers wait for each other. FERRICSTORE_SHARD_COUNT=0 is one for each processor.",
        ),
        Finding::new("durability", &durability).advise_if(
            durability == "async",
            "A crash loses about the last 0.1 s. FERRICSTORE_DURABILITY=quorum loses nothing.",
        ),
        access(data),
    ];
    let nodes = variables::word("CLUSTER_NODES").unwrap_or_default();
    findings.extend(nodes.split([',', ' ']).filter(|node| !node.is_empty()).map(node));
    findings
}

pub(super) fn max_clients() -> u64 {
    setting("maxclients", "MAXCLIENTS").and_then(|count| count.parse().ok()).unwrap_or(10_000)
}

/// A parameter of Redis that the start was given, else the variable of the same meaning.
fn setting(parameter: &str, variable: &str) -> Option<String> {
    let lines = variables::text("PARAMETERS").unwrap_or_default();
    let given =
        lines.lines().rev().find_map(|line| line.strip_prefix(parameter)?.strip_prefix(' '));
    given.map(str::to_owned).or_else(|| variables::word(variable)).filter(|value| !value.is_empty())
}

fn access(data: &Path) -> Finding {
    let file = variables::text("ACL_FILE").map_or_else(|| data.join("users.acl"), PathBuf::from);
    let users = variables::text("PARAMETERS").unwrap_or_default()
        + "\n"
        + &std::fs::read_to_string(file).unwrap_or_default();
    let rules = users.lines().find_map(|line| line.strip_prefix("user default "));
    let is_closed = rules.is_some_and(|rules| {
        !["on", "nopass"].iter().all(|rule| rules.split(' ').any(|it| it == *rule))
    });
    let is_local =
        |address: &str| address.starts_with("127.") || matches!(address, "" | "::1" | "localhost");
    let mut addresses = variables::word("BIND").unwrap_or_else(|| "*".into());
    addresses += &format!(",{}", variables::word("HTTP_BIND").unwrap_or_default());
    let found = |text| Finding::new("protected mode", text);
    if is_closed || setting("requirepass", "PASSWORD").is_some() {
        found("clients need a password")
    } else if addresses
        .split([',', ' '])
        .all(|address| is_local(address.trim_matches(['-', '[', ']'])))
    {
        found("no password; only this machine can connect")
    } else if setting("protected-mode", "PROTECTED_MODE").is_some_and(|mode| NO.contains(&&*mode)) {
        found("off, and no password").problem(
            "Whoever reaches the port can read and delete everything. Set FERRICSTORE_PASSWORD.",
        )
    } else {
        found("on, and no password").advise(
            "Clients of other machines and containers are refused. Set FERRICSTORE_PASSWORD.",
        )
    }
}

/// The way to a node, which is written `name@host` or `name@host:port`.
fn node(name: &str) -> Finding {
    let mut place = name.rsplit('@').next().unwrap_or(name).to_owned();
    if !place.contains(':') {
        place += &format!(":{}", variables::port("CLUSTER_PORT", 6381));
    }
    match round_trip(&place) {
        Ok(time) => Finding::new("node", format!("{place} is {time:.1?} away")).advise_if(
            time > FAR,
            "Each write waits for a round trip to another node. Keep them in one private network.",
        ),
        Err(error) => Finding::new("node", format!("{place}: {error}"))
            .advise("Start it, or open that port between the nodes."),
    }
}

fn round_trip(place: &str) -> Result<Duration> {
    let address = place.to_socket_addrs()?.next().ok_or(ErrorKind::NotFound)?;
    let before = Instant::now();
    TcpStream::connect_timeout(&address, Duration::from_secs(2)).map(|_| before.elapsed())
}
