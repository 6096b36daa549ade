//! A node's status as an Elixir map.

use ferric_cluster::configuration::VERSION;
use ferric_cluster::{Disk, MemberStatus, NodeRole, PeerStatus, ReplicaStatus};
use rustler::{Atom, NifMap, NifUnitEnum, ResourceArc};

use super::{ClusterNode, atom_of};
use crate::atoms;

/// IDs are hexadecimal strings, because JSON readers round long integers.
#[derive(NifMap)]
#[rustler(encode)]
struct NodeStatus {
    name: String,
    id: String,
    cluster: Option<String>,
    /// The public name of that cluster.
    tag: u64,
    cluster_version: u32,
    /// The highest cluster version that this node supports. Release 8adf7f8a lacks the field.
    max_cluster_version: u32,
    /// Whether the cluster has left version 1. Nodes of release 8adf7f8a read it in that sense.
    finalized: bool,
    standing: Atom,
    term: u64,
    last: u64,
    agreed: u64,
    leader: Option<String>,
    /// Where the leader's clients connect.
    leader_address: Option<String>,
    disk: DiskState,
    problem: Option<String>,
    can_vote: bool,
    /// Release 0.2.0 lacks this field, `diverged_stores` and `doubtful_discards`.
    copy: bool,
    removed: bool,
    sync_ms: Option<f64>,
    sync_count: u64,
    sync_total_ms: u64,
    members: Vec<Member>,
    changing: bool,
    corruption: Option<String>,
    repairs: u64,
    diverged_stores: Vec<String>,
    doubtful_discards: u64,
    clock_steps: u64,
    /// Release 0.3.0 lacks this field and the zones, which are `None` while no store is open.
    wrong_data: Option<String>,
    zone: Option<String>,
    preferred_zone: Option<String>,
    /// Release 0.3.0 lacks this field.
    group_removed: bool,
    peers: Vec<Peer>,
}

#[derive(NifMap)]
#[rustler(encode)]
struct Member {
    id: String,
    name: String,
    voter: bool,
}

#[derive(NifMap)]
#[rustler(encode)]
struct Peer {
    name: String,
    address: String,
    id: Option<String>,
    max_cluster_version: Option<u32>,
    blank: bool,
    heard_ms: Option<u64>,
    snapshot: Option<Snapshot>,
    replica: Option<Replica>,
}

#[derive(NifMap)]
#[rustler(encode)]
struct Snapshot {
    sent_bytes: u64,
    total_bytes: u64,
}

#[derive(NifMap)]
#[rustler(encode)]
struct Replica {
    silent: bool,
    lag: u64,
    impaired: bool,
    recovering: bool,
}

#[derive(NifUnitEnum)]
enum DiskState {
    Healthy,
    Full,
    Stalled,
    Failed,
}

fn hex(id: u64) -> String {
    format!("{id:016x}")
}

impl From<MemberStatus> for Member {
    fn from(MemberStatus { id, name, is_voter }: MemberStatus) -> Member {
        Member { id: hex(id), name, voter: is_voter }
    }
}

impl From<PeerStatus> for Peer {
    fn from(peer: PeerStatus) -> Peer {
        let replica = peer.replica.map(|replica: ReplicaStatus| Replica {
            silent: replica.is_silent,
            lag: replica.lag,
            impaired: replica.is_impaired,
            recovering: replica.is_recovering,
        });
        Peer {
            name: peer.name,
            address: peer.address,
            id: peer.id.map(hex),
            max_cluster_version: peer.version,
            blank: peer.is_blank,
            heard_ms: peer.idle_ms,
            snapshot: (peer.snapshot)
                .map(|(sent_bytes, total_bytes)| Snapshot { sent_bytes, total_bytes }),
            replica,
        }
    }
}

#[rustler::nif]
fn cluster_status(node: ResourceArc<ClusterNode>) -> NodeStatus {
    let (status, server) = (node.node.status(), node.server());
    let is_unlinked = status.role == NodeRole::Follower
        && server.as_ref().is_some_and(|server| !server.can_reach_leader());
    let unlinked = is_unlinked.then_some("it cannot forward commands to the leader");
    let alone = node.node.awaits_second_voter().then_some(
        "it refuses writes until a second node has the data; add one, or list only this node in \
         FERRICSTORE_CLUSTER_NODES",
    );
    let wrong_data = server.as_ref().and_then(|server| server.groups().wrong_data(&node.name));
    NodeStatus {
        name: node.name.clone(),
        id: hex(status.id),
        cluster: (status.cluster != 0).then(|| format!("{:032x}", status.cluster)),
        tag: node.node.tag(),
        cluster_version: status.version,
        max_cluster_version: VERSION,
        finalized: node.node.is_finalized(),
        standing: if node.node.serves() { atoms::leader() } else { atom_of(status.role) },
        term: status.term,
        last: status.last,
        agreed: status.committed,
        leader: status.leader,
        leader_address: node.node.leader(),
        disk: match status.disk {
            Disk::Healthy => DiskState::Healthy,
            Disk::Full => DiskState::Full,
            Disk::Stalled => DiskState::Stalled,
            Disk::Failed => DiskState::Failed,
        },
        problem: (status.problem.or_else(|| wrong_data.clone()))
            .or_else(|| unlinked.or(alone).map(str::to_owned)),
        wrong_data,
        zone: server.as_ref().map(|server| server.config().zone()),
        preferred_zone: server.as_ref().map(|server| server.config().preferred_zone()),
        group_removed: server.as_ref().is_some_and(|server| server.groups().is_removed()),
        can_vote: status.can_vote,
        copy: status.is_copy,
        removed: status.is_removed,
        sync_ms: (status.syncs.count > 0).then_some(status.syncs.recent_ms),
        sync_count: status.syncs.count,
        sync_total_ms: status.syncs.total_ms,
        members: status.members.into_iter().map(Member::from).collect(),
        changing: status.is_changing,
        corruption: status.corruption,
        repairs: status.repairs,
        diverged_stores: status.diverged_stores.iter().map(|it| it.display().to_string()).collect(),
        doubtful_discards: status.doubtful_discards,
        clock_steps: server.map_or(0, |server| server.engine().clock_steps()),
        peers: status.peers.into_iter().map(Peer::from).collect(),
    }
}
