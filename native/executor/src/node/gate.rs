//! Decides which node of a cluster serves clients.

use std::sync::{Arc, OnceLock};

use ferric_engine::Lsn;

use crate::node::discovery::Members;
use crate::node::server::Server;

/// The server's view of cluster leadership and membership.
pub trait Gate: Send + Sync {
    /// Whether this node is the leader, and a majority has responded to it recently.
    fn serves(&self) -> bool;

    /// Whether no other node can lead, so that a read that begins now is current.
    fn has_read_lease(&self) -> bool {
        self.serves()
    }

    /// The leader's client address, `host:port`.
    fn leader(&self) -> Option<String> {
        None
    }

    /// A signature of `claim` that only nodes of this cluster can compute; `None` without a secret.
    fn sign(&self, _claim: &str) -> Option<String> {
        None
    }

    /// Whether the cluster is permanently committed to versions that replicate users and settings.
    fn is_finalized(&self) -> bool {
        false
    }

    /// Whether every node that can take over supports this cluster version.
    fn has_version(&self, _version: u32) -> bool {
        true
    }

    /// Whether this node has the only copy of the data, although the cluster should have more.
    fn awaits_second_voter(&self) -> bool {
        false
    }

    /// The nodes reported to Cluster and Sentinel clients.
    fn members(&self) -> Option<Members> {
        None
    }

    /// Tells this node's Raft cluster from those of the other groups. Never 0 on a cluster node.
    fn tag(&self) -> u64 {
        0
    }

    /// The voters and learners, as the other groups are told of them.
    fn group_members(&self) -> Vec<ferric_sharding::Member> {
        Vec::new()
    }

    /// The followers that are in contact with this node.
    fn replicas(&self) -> Vec<Replica> {
        Vec::new()
    }

    /// The number of connected followers whose last contact was within this many milliseconds.
    fn replicas_within(&self, _max_idle_ms: u64) -> usize {
        0
    }

    /// Calls `watcher` now, and then at least whenever the replicas change.
    fn watch_replicas(&self, _position: Lsn, _watcher: ReplicaWatcher) {}
}

/// Called with the number of replicas that have synced the log up to a position, until it returns
/// true.
pub type ReplicaWatcher = Box<dyn FnMut(usize) -> bool + Send>;

/// A follower, as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    /// Its address for clients, `host:port`.
    pub address: String,
    /// The text of its [`ferric_config::Announcement`].
    pub announced: String,
    /// It has synced the log up to this position.
    pub synced: Lsn,
    /// Milliseconds since its last message.
    pub idle_ms: u64,
}

impl Replica {
    /// An IPv6 host comes without its brackets, as in Redis.
    pub fn host_and_port(&self) -> (&str, &str) {
        let (host, port) = self.address.rsplit_once(':').unwrap_or((&self.address, "0"));
        (host.trim_matches(['[', ']']), port)
    }
}

/// Where a client is served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServedBy {
    /// By this node.
    ThisNode,
    /// By the node at this address.
    OtherNode(String),
    /// By no node at the moment.
    NoNode,
}

const DATABASE_RULES_VERSION: u32 = 5;

struct SingleServer;

impl Gate for SingleServer {
    fn serves(&self) -> bool {
        true
    }
}

/// Set once for a node of a cluster.
#[derive(Clone, Default)]
pub struct Gates(Arc<OnceLock<Arc<dyn Gate>>>);

impl Gates {
    pub fn knows_leader(&self) -> bool {
        self.0.get().is_none_or(|gate| gate.serves() || gate.leader().is_some())
    }

    pub fn serves(&self) -> bool {
        self.0.get().is_none_or(|gate| gate.serves())
    }
}

impl Server {
    /// Makes the server serve clients only while this node is the leader. Later calls keep the
    /// first gate.
    pub fn set_gate(&self, gate: Arc<dyn Gate>) {
        self.node.mesh.enable();
        let _ = self.node.gates.0.set(gate);
    }

    /// Refuses settings and ACL rules for single databases while a node of an earlier release
    /// could take over, and would not enforce them.
    pub(crate) fn check_database_rules(&self) -> Result<(), &'static str> {
        self.gate().has_version(DATABASE_RULES_VERSION).then_some(()).ok_or(
            "ERR rules for single databases need cluster version 5: upgrade all nodes, and run \
             `bin/ferricstore cluster finalize`",
        )
    }

    /// The node's view of its cluster.
    pub fn gate(&self) -> &dyn Gate {
        self.node.gates.0.get().map_or(&SingleServer, |gate| &**gate)
    }

    /// Whether clients may be answered.
    #[inline]
    pub fn serves(&self) -> bool {
        // The lease may be that of a later opening of the store.
        self.node.gates.0.get().is_none_or(|gate| gate.serves() && !self.is_replaced())
    }

    /// Whether a leader may read without a barrier: see [`Gate::has_read_lease`]. Replies that wait
    /// for a confirmation anyway need none.
    #[inline]
    pub(crate) fn has_read_lease(&self) -> bool {
        self.node.gates.0.get().is_none_or(|gate| gate.has_read_lease())
            || self.engine().confirms_reads()
    }

    /// Whether a leader may answer from its state with neither a barrier nor a confirmation.
    pub fn is_sole_leader(&self) -> bool {
        self.serves() && self.has_read_lease() && !self.engine().confirms_reads()
    }

    /// See [`Gate::awaits_second_voter`].
    #[inline]
    pub(crate) fn awaits_second_voter(&self) -> bool {
        self.node.gates.0.get().is_some_and(|gate| gate.awaits_second_voter())
    }

    /// Where a client that arrives now is served.
    pub fn served_by(&self) -> ServedBy {
        match self.node.gates.0.get() {
            Some(gate) if !gate.serves() && !self.forwards() => {
                gate.leader().map_or(ServedBy::NoNode, ServedBy::OtherNode)
            }
            _ => ServedBy::ThisNode,
        }
    }

    /// How many replicas have synced the log up to `position`.
    pub fn replicas_with(&self, position: Lsn) -> i64 {
        self.gate().replicas().iter().filter(|replica| replica.synced >= position).count() as i64
    }

    /// The end of the log that is replicated. It stays 0 on a single server, as in Redis.
    pub fn replication_offset(&self) -> Lsn {
        if self.is_clustered() { self.engine().written() } else { 0 }
    }

    /// Whether this is a node of a cluster.
    pub fn is_clustered(&self) -> bool {
        self.node.gates.0.get().is_some()
    }
}
