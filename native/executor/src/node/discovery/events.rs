//! The events that a Sentinel publishes to its subscribers.

use ferric_commands::notifications::Post;

use super::topology::{Node, Topology};
use crate::base::clock::steady_ms;
use crate::node::server::Server;

impl Server {
    /// Publishes the topology changes since the last call on the Sentinel port. Call it several
    /// times a second.
    pub fn publish_sentinel_events(&self) {
        let discovery = &self.node.discovery;
        let mut published = discovery.published.lock();
        let now = Topology::of(self, None, |it| it.port);
        if let Some(before) = published.as_ref().filter(|before| **before != now) {
            let limit = self.config().output_limits().pubsub();
            for (channel, text) in discovery.masters.iter().flat_map(|it| events(before, &now, it))
            {
                let post = Post {
                    shard: false,
                    is_event: false,
                    channel: channel.as_bytes(),
                    message: text.as_bytes(),
                };
                discovery.channels.publish(post, limit, steady_ms);
            }
        }
        *published = Some(now);
    }
}

/// The channels and messages that describe a topology change, for one master name.
fn events(before: &Topology, now: &Topology, name: &str) -> Vec<(&'static str, String)> {
    let address = |node: &Node| format!("{} {}", node.announced.host, node.announced.port);
    let health = |node: &Node| if node.is_up { "-sdown" } else { "+sdown" };
    let (old, master) = (address(&before.master), address(&now.master));
    let mut events = Vec::new();
    if old != master {
        events.push(("+switch-master", format!("{name} {old} {master}")));
    }
    if now.master.is_up != (before.master.is_up || old != master) {
        events.push((health(&now.master), format!("master {name} {master}")));
    }
    for node in &now.replicas {
        let (host, port) = (&node.announced.host, node.announced.port);
        let text = format!("slave {host}:{port} {host} {port} @ {name} {master}");
        // After a switch Redis announces all replicas again. node-redis notices only that.
        let known = before.replicas.iter().find(|it| address(it) == address(node) && old == master);
        if known.is_none() {
            events.push(("+slave", text.clone()));
        }
        if node.is_up != known.is_none_or(|known| known.is_up) {
            events.push((health(node), text));
        }
    }
    events
}
