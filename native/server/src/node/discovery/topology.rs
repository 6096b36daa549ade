//! The nodes as Cluster and Sentinel clients see them: one master, and its replicas.

use ferric_config::Announcement;
use sha2::{Digest, Sha256};

use crate::node::context::Fault;
use crate::node::server::Server;
use crate::state::clients::Peer;
use crate::state::refusal::NO_LEADER;

/// A node's view of its cluster.
#[derive(Clone, Debug, Default)]
pub struct Members {
    /// Grows with every change of leader.
    pub epoch: u64,
    /// This node is the first.
    pub nodes: Vec<Member>,
}

/// A node of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Member {
    /// Unique, and the same after a restart. Clients are only shown its hash.
    pub identity: Vec<u8>,
    /// The text of its [`Announcement`].
    pub announced: String,
    /// Whether it is known to lead.
    pub is_leader: bool,
    /// Whether this node is in contact with it.
    pub is_reachable: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Node {
    /// 40 hexadecimal digits.
    pub(crate) id: String,
    pub(crate) announced: Announcement,
    pub(crate) is_own: bool,
    /// A master is up only while it leads.
    pub(crate) is_up: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Topology {
    pub(crate) epoch: u64,
    /// The leader. While there is none, the last one that was known, or else this node.
    pub(crate) master: Node,
    /// Sorted by ID, so that all nodes give the same answer.
    pub(crate) replicas: Vec<Node>,
}

impl Topology {
    /// The topology of the nodes that have `port` open. `client` is the requesting client, if any.
    pub(crate) fn of(
        server: &Server,
        client: Option<&Peer>,
        port: fn(&Announcement) -> u16,
    ) -> Topology {
        let Members { epoch, nodes } = server.members().unwrap_or_else(|| alone(server));
        let leader = nodes.iter().find(|it| it.is_leader).map(|it| id_of(&it.identity));
        let last_leader = {
            let mut last = server.discovery().last_leader.lock();
            *last = leader.clone().or(last.take());
            last.clone()
        };
        let node = |(index, member): (usize, &Member)| {
            let mut announced = Announcement::parse(&member.announced).unwrap_or_default();
            if let Some(client) = client.filter(|_| announced.host.is_empty()) {
                announced.host = host_of(&client.local).to_owned();
            }
            let id = id_of(&member.identity);
            Node { id, announced, is_own: index == 0, is_up: member.is_reachable }
        };
        let mut nodes: Vec<Node> = nodes.iter().enumerate().map(node).collect();
        nodes.retain(|node| node.is_own || port(&node.announced) != 0);
        // If the leader lacks the port, this node stands in for it, and forwards the commands.
        let at = nodes.iter().position(|node| Some(&node.id) == last_leader.as_ref());
        let mut master = nodes.remove(at.unwrap_or(0));
        master.is_up &= leader.is_some();
        nodes.sort_by(|a, b| a.id.cmp(&b.id));
        Topology { epoch, master, replicas: nodes }
    }

    /// The master, and then the replicas.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &Node> {
        [&self.master].into_iter().chain(&self.replicas)
    }

    pub(crate) fn own(&self) -> &Node {
        self.replicas.iter().find(|node| node.is_own).unwrap_or(&self.master)
    }
}

/// Refuses to name a master while this node is cut off. Some clients ask only the first node that
/// answers, and would keep trying a former leader.
pub(crate) fn check_is_current(server: &Server) -> Result<(), Fault> {
    if server.is_cut_off() {
        return Err(Fault::error(NO_LEADER));
    }
    Ok(())
}

fn alone(server: &Server) -> Members {
    let announced = server.discovery().own.to_string();
    let identity = format!("{announced} {}", server.config().options().data_dir).into_bytes();
    let own = Member { identity, announced, is_leader: true, is_reachable: true };
    Members { epoch: 1, nodes: vec![own] }
}

fn id_of(identity: &[u8]) -> String {
    Sha256::digest(identity)[..20].iter().map(|byte| format!("{byte:02x}")).collect()
}

fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}
