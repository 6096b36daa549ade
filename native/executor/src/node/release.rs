//! Closes the clients of a store whose writes have moved to another server, so that they connect
//! again through their load balancer.
//!
//! A client that returns too early may never get a `READONLY` that makes it leave: it subscribes, or
//! gets the error only inside a reply. Such clients are closed again for a while, and messages are
//! refused meanwhile, because the subscribers have left.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use ferric_commands::table;

use crate::base::clock::steady_ms;
use crate::node::server::Server;
use crate::node::session::Session;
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

    /// Whether a message of this session would be lost to a release. If so, it closes the client.
    pub fn turns_away_publisher(&self, session: &Session) -> bool {
        let is_released = self.node.release.id.load(Relaxed) != 0
            && self.current_release(steady_ms()) != 0
            && is_application(session.client());
        // The node of a forwarded client closes it.
        if is_released && !session.forward.is_remote {
            session.client().dismiss();
        }
        is_released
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
