//! The nodes as Cluster and Sentinel clients see them: for each group one master, and its replicas.

use ferric_config::Announcement;
use ferric_engine::sort::{sort_by, sort_by_key};
use ferric_sharding::{Group, SlotSet};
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
pub struct Node {
    /// 40 hexadecimal digits.
    pub id: String,
    pub announced: Announcement,
    pub is_own: bool,
    /// A master is up only while it leads.
    pub is_up: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topology {
    pub epoch: u64,
    /// The leader. While there is none, the last one that was known, or else this node.
    pub master: Node,
    /// Sorted by ID, so that all nodes give the same answer.
    pub replicas: Vec<Node>,
}

/// A group, which Redis calls a shard.
pub struct Shard {
    pub slots: SlotSet,
    pub topology: Topology,
}

impl Topology {
    /// The topology of the nodes that have `port` open. `client` is the requesting client, if any.
    pub fn of(server: &Server, client: Option<&Peer>, port: fn(&Announcement) -> u16) -> Topology {
        let Members { epoch, nodes } = server.gate().members().unwrap_or_else(|| alone(server));
        let leader = nodes.iter().find(|it| it.is_leader).map(|it| id_of(&it.identity));
        let last_leader = {
            let mut last = server.node.discovery.last_leader.lock();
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
        sort_by(&mut nodes, |a, b| a.id.cmp(&b.id));
        Topology { epoch, master, replicas: nodes }
    }

    /// Another group's nodes that have the Redis Cluster port open. `None` if there are none.
    fn of_group(server: &Server, client: &Peer, group: &Group) -> Option<Topology> {
        let is_missing = server.node.router.misses(group.id());
        let is_down = server.node.router.is_down(group.id());
        let listed = group.members.iter().filter(|member| !member.id.is_empty());
        let nodes = listed.map(|member| {
            let mut announced = Announcement::parse(&member.announced).unwrap_or_default();
            if announced.host.is_empty() {
                announced.host = host_of(&client.local).to_owned();
            }
            let leads = member.name == group.leader;
            let is_up = member.is_reachable && !is_down && !(leads && is_missing);
            (!leads, Node { id: member.id.clone(), announced, is_own: false, is_up })
        });
        let mut nodes: Vec<_> =
            nodes.filter(|(_, node)| node.announced.cluster_port != 0).collect();
        sort_by(&mut nodes, |a, b| (a.0, &a.1.id).cmp(&(b.0, &b.1.id)));
        let mut nodes = nodes.into_iter().map(|(_, node)| node);
        Some(Topology { epoch: group.epoch, master: nodes.next()?, replicas: nodes.collect() })
    }

    /// `None` if the slot is not another group's, and otherwise that group's nodes, if any are known.
    pub(crate) fn of_foreign_slot(
        server: &Server,
        client: &Peer,
        slot: u16,
    ) -> Option<Option<Topology>> {
        let routes = server.groups().routes.load();
        let position = routes.owners.of(slot);
        let group = routes.group(position).filter(|_| routes.is_foreign(position))?;
        Some(Topology::of_group(server, client, group))
    }

    /// All groups for a client of the Redis Cluster port. This node stands in for a group whose nodes
    /// it cannot name, and forwards the commands.
    pub fn shards(server: &Server, client: &Peer) -> Vec<Shard> {
        let own = Topology::of(server, Some(client), |it| it.cluster_port);
        let routes = server.groups().routes.load();
        let mut shards = vec![Shard { slots: SlotSet::all(), topology: own }];
        for (at, (group, slots)) in routes.map.groups().iter().zip(&routes.slots).enumerate() {
            let topology = Topology::of_group(server, client, group);
            if let Some(mut topology) = topology.filter(|_| routes.is_foreign(Some(at))) {
                // A parent's entry may still list the nodes of its new group.
                let is_new = |node: &Node| shards[0].topology.nodes().all(|it| it.id != node.id);
                topology.replicas.retain(is_new);
                shards[0].slots = shards[0].slots.without(slots);
                shards.push(Shard { slots: slots.clone(), topology });
            }
        }
        sort_by_key(&mut shards, |shard| shard.slots.first());
        shards
    }

    /// The master, and then the replicas.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        [&self.master].into_iter().chain(&self.replicas)
    }

    pub fn own(&self) -> &Node {
        self.replicas.iter().find(|node| node.is_own).unwrap_or(&self.master)
    }
}

/// Refuses to name a master while this node is cut off. Some clients ask only the first node that
/// answers, and would keep trying a former leader.
pub fn check_is_current(server: &Server) -> Result<(), Fault> {
    if server.is_cut_off() {
        return Err(Fault::error(NO_LEADER));
    }
    Ok(())
}

fn alone(server: &Server) -> Members {
    let announced = server.node.discovery.own.to_string();
    let identity = format!("{announced} {}", server.config().options().data_dir).into_bytes();
    let own = Member { identity, announced, is_leader: true, is_reachable: true };
    Members { epoch: 1, nodes: vec![own] }
}

/// The ID under which clients know the node with this [`Member::identity`].
pub fn id_of(identity: &[u8]) -> String {
    Sha256::digest(identity)[..20].iter().map(|byte| format!("{byte:02x}")).collect()
}

fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']'])
}
