//! Closes the clients of a store whose writes have moved to another server, so that they connect
//! again through their load balancer.
//!
//! One that returns too early leaves at its next `READONLY`. Publishers and subscribers never get
//! that error, and a transaction's scripts get it only inside a reply. Those are therefore closed
//! again for a while.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::table;

use crate::base::clock::steady_ms;
use crate::node::server::Server;
use crate::state::clients::{Client, Transport};

/// Longer than the health checks of a load balancer usually take to move.
const REPEAT_MS: u64 = 30_000;

/// The latest release of this node's clients.
#[derive(Default)]
pub struct Release {
    id: AtomicU64,
    until_ms: AtomicU64,
}

impl Server {
    /// Closes the connections, except the `spared` one, unless this release is known or its ID is 0.
    pub fn release_clients(&self, id: u64, spared: Option<u64>) {
        let release = &self.node.release;
        if id == 0 || release.id.swap(id, Relaxed) == id {
            return;
        }
        release.until_ms.store(steady_ms() + REPEAT_MS, Relaxed);
        self.node.mesh.wake_inbound();
        let clients = self.clients().list();
        let released = clients.iter().filter(|it| is_application(it) && Some(it.id) != spared);
        released.for_each(|client| client.dismiss());
    }

    /// The ID of the release that is still being repeated, or 0.
    pub fn current_release(&self, now_ms: u64) -> u64 {
        let release = &self.node.release;
        let is_current = now_ms < release.until_ms.load(Relaxed) && self.engine().has_source();
        if is_current { release.id.load(Relaxed) } else { 0 }
    }
}

fn is_application(client: &Client) -> bool {
    client.peer.transport != Transport::Embedded
        && !client.is_replica.load(Relaxed)
        && !client.is_sentinel.load(Relaxed)
}

/// Whether a client would not notice by itself that the store is read-only.
pub(super) fn misses_refusals(client: &Client) -> bool {
    let last = client.command.load(Relaxed).checked_sub(1).and_then(|it| table::entries().get(it));
    let name = last.map_or("", |entry| entry.command.name);
    is_application(client)
        && (client.is_subscriber() || matches!(name, "publish" | "spublish" | "exec"))
}
