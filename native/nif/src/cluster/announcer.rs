//! Sends the saved map of groups to the other groups' nodes until the store is open, and its links
//! take over. Opening can take minutes, and a group that has lost its data starts at once.

use std::io::Write;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ferric_cluster::Node;
use ferric_cluster::machine::Peer;
use ferric_server::groups::Announcement;
use ferric_sharding::ANNOUNCEMENT_INTERVAL_MS;

/// One thread for each peer, so that one which hangs delays no other. They end when this is dropped.
pub(super) struct Announcer {
    _bytes: Arc<Vec<u8>>,
}

impl Announcer {
    pub(super) fn start(node: &Arc<Node>, announcement: Announcement) -> Announcer {
        let bytes = Arc::new(announcement.bytes);
        for (name, address) in announcement.peers {
            let (node, bytes) = (Arc::downgrade(node), Arc::downgrade(&bytes));
            let peer = Peer { name: name.clone(), address };
            let thread = std::thread::Builder::new().name("ferric-announce".into());
            if let Err(error) = thread.spawn(move || announce(&node, &peer, &bytes)) {
                log::warn!("cannot announce this node's group to {name}: {error}");
            }
        }
        Announcer { _bytes: bytes }
    }
}

/// Repeats it even after a success: the peer may not be listening yet, or may start again.
fn announce(node: &Weak<Node>, peer: &Peer, bytes: &Weak<Vec<u8>>) {
    while let Some((node, bytes)) = node.upgrade().zip(bytes.upgrade().map(|it| it.to_vec())) {
        let sent = node.open_group_channel(peer).and_then(|mut channel| {
            channel.write_all(&bytes).and_then(|()| channel.flush()).map(|()| channel)
        });
        drop(node);
        if let Err(error) = &sent {
            log::debug!("cannot announce this node's group to {}: {error}", peer.name);
        }
        // The channel stays open meanwhile: closing it could keep the peer from reading.
        std::thread::sleep(Duration::from_millis(ANNOUNCEMENT_INTERVAL_MS));
    }
}
