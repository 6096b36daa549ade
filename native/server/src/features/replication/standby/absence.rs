//! Finds the standbys that a source should be serving, also after its restart.

use crate::base::clock::wall_clock_us;
use crate::features::feed::consumers;
use crate::features::replication::Replication;
use crate::features::replication::replicas::registry::CONSUMER_PREFIX;
use crate::node::server::Server;

/// The node that serves a standby renews its consumer every minute.
const MAX_CONSUMER_AGE_MS: u64 = 150_000;

/// Reads the standbys' consumers. Only for threads that may block.
pub fn refresh(server: &Server) {
    let mut all = Vec::new();
    if server.config().tunables().serves_replicas() && server.is_open() {
        // The consumer commands report an unreadable list, and the last one stays in effect.
        let Ok(read) = server.with_access(|it| consumers::read_as(it, true)) else { return };
        all = read;
    }
    let now_ms = wall_clock_us() / 1000;
    all.retain(|it| it.name.starts_with(CONSUMER_PREFIX.as_bytes()));
    all.retain(|it| !server.is_clustered() || now_ms.abs_diff(it.updated_ms) > MAX_CONSUMER_AGE_MS);
    let names = all.iter().map(|it| it.name.escape_ascii().to_string());
    *Replication::of(server).replicas.expected.lock() = names.collect();
}
