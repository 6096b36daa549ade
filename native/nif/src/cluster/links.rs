//! Gives the forwarding links their connections; see `ferric_net::Links`.

use std::io::{self, ErrorKind};
use std::sync::Weak;

use ferric_cluster::Node;
use ferric_cluster::machine::Peer;
use ferric_net::{PeerStream, Peers};
use rustler::types::LocalPid;

use crate::waiting;

pub(super) struct Members {
    pub node: Weak<Node>,
    pub messenger: LocalPid,
}

impl Peers for Members {
    fn list(&self) -> Vec<(String, String)> {
        let status = self.node.upgrade().map(|node| node.status()).filter(|it| !it.is_removed);
        status.into_iter().flat_map(|it| it.peers).map(|peer| (peer.name, peer.address)).collect()
    }

    fn connect(
        &self,
        name: &str,
        address: &str,
        has_groups: bool,
    ) -> io::Result<Box<dyn PeerStream>> {
        let node = self.node.upgrade().ok_or(ErrorKind::NotConnected)?;
        let peer = Peer { name: name.into(), address: address.into() };
        let open = if has_groups { Node::open_group_channel } else { Node::open_channel };
        Ok(Box::new(open(&node, &peer)?))
    }

    fn after_commands(&self) {
        waiting::deliver(self.messenger);
    }
}
