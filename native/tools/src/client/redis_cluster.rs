//! The shards of a Redis Cluster.

use std::time::Duration;

use ferric_server::replication::Shard;

use super::{Connection, Endpoint, text};
use crate::Outcome;

const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends one command over a connection of its own, and returns the reply as text.
pub(crate) fn ask(node: &Endpoint, command: &[&str]) -> Outcome<String> {
    let mut connection = Connection::open(node)?;
    connection.set_timeout(Some(REPLY_TIMEOUT))?;
    let reply = connection.ask(command).map_err(|why| format!("the source {node}: {why}"))?;
    Ok(text(&reply).into_owned())
}

/// The masters that this node knows, sorted by their first slots.
pub(crate) fn shards(node: &Endpoint) -> Outcome<Vec<Shard>> {
    let shards = Shard::parse_all(&ask(node, &["CLUSTER", "NODES"])?);
    let mut shards = shards.ok_or("cannot read the source's CLUSTER NODES")?;
    for shard in shards.iter_mut().filter(|shard| shard.host.is_empty()) {
        node.host_and_port().0.clone_into(&mut shard.host);
    }
    Ok(shards)
}
