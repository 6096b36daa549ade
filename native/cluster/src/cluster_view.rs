//! The members that a node reports to clients, and which of them it can reach.

use crate::shared::Shared;
use crate::status::{PeerStatus, Status};

/// One node's view of its cluster, for clients that choose a node by themselves.
#[derive(Clone, Debug, Default)]
pub struct ClusterView {
    /// The cluster's ID. It contains the hash seed, so clients must not learn it.
    pub cluster: u128,
    /// The term of the log's last frame.
    pub term: u64,
    /// This node, followed by the other voters that have completed a handshake since it started.
    pub nodes: Vec<ViewMember>,
}

/// A member, as reported to clients.
#[derive(Clone, Debug, Default)]
pub struct ViewMember {
    /// Its Raft ID.
    pub id: u64,
    /// See [`crate::Settings::announced`].
    pub announced: String,
    /// Whether it is known to lead.
    pub is_leader: bool,
    /// Followers exchange no messages, so between them this only says that a connection is open.
    pub is_reachable: bool,
}

impl ClusterView {
    pub(crate) fn of(shared: &Shared, status: Status) -> ClusterView {
        let leads = |name: &str| status.leader.as_deref() == Some(name);
        let own = {
            let own = shared.own.read();
            let (announced, is_leader) = (own.announced.clone(), leads(&own.name));
            ViewMember { id: status.id, announced, is_leader, is_reachable: !status.is_removed }
        };
        let connected = shared.connected.lock();
        let listed = |peer: &PeerStatus| {
            let id = peer.id?;
            let is_voter = status.members.iter().any(|it| it.id == id && it.is_voter);
            let is_silent = peer.replica.is_some_and(|replica| replica.is_silent);
            (is_voter || leads(&peer.name)).then(|| ViewMember {
                id,
                announced: peer.announced.clone(),
                is_leader: leads(&peer.name),
                is_reachable: connected.contains(&peer.name) && !is_silent,
            })
        };
        let nodes = [own].into_iter().chain(status.peers.iter().filter_map(listed)).collect();
        ClusterView { cluster: status.cluster, term: status.term, nodes }
    }
}
