//! The status that a node reports to operators.

use std::path::PathBuf;

use ferric_consensus::Disk;

/// A node's role in its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeRole {
    /// The node does not belong to a cluster yet.
    #[default]
    Blank,
    /// No leader is known.
    Leaderless,
    /// The node replicates another node's log.
    Follower,
    /// The node accepts writes.
    Leader,
}

/// A node's view of itself and its cluster.
#[derive(Clone, Debug, Default)]
pub struct Status {
    /// The node's Raft ID.
    pub id: u64,
    /// The cluster's ID, or 0.
    pub cluster: u128,
    /// The cluster version, or 0.
    pub version: u32,
    /// The node's own role.
    pub role: NodeRole,
    /// The term of the log's last frame.
    pub term: u64,
    /// The last frame of its log.
    pub last: u64,
    /// The commit index.
    pub committed: u64,
    /// The name of the leader.
    pub leader: Option<String>,
    /// The state of this node's disk.
    pub disk: Disk,
    /// Why the cluster cannot rely on this node at the moment.
    pub problem: Option<String>,
    /// Its store is open and has every frame that it has acknowledged, and its vote counts.
    pub can_vote: bool,
    /// Its directory is a copy that nobody has confirmed.
    pub is_copy: bool,
    /// It is no longer a member.
    pub is_removed: bool,
    /// How long frames take to reach this node's disk.
    pub syncs: SyncStats,
    /// The members, including this node. Empty until the cluster is finalized.
    pub members: Vec<MemberStatus>,
    /// A membership change is in progress.
    pub is_changing: bool,
    /// The location of a corruption in its store. That alone is no `problem`: all other data is
    /// served.
    pub corruption: Option<String>,
    /// Corrupt stores that it has replaced since it started.
    pub repairs: u64,
    /// The directories of its earlier stores that hold acknowledged writes which the cluster lacks.
    pub diverged_stores: Vec<PathBuf>,
    /// How often, since it started, it has discarded frames that may have been committed.
    pub doubtful_discards: u64,
    /// The other nodes.
    pub peers: Vec<PeerStatus>,
}

/// Samples of the time from handing a frame to the store until it is synced.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct SyncStats {
    /// The number of samples.
    pub count: u64,
    /// The sum of the samples.
    pub total_ms: u64,
    /// The mean of roughly the last [`SyncStats::RECENT`] samples.
    pub recent_ms: f64,
}

impl SyncStats {
    const RECENT: u64 = 64;

    pub(crate) fn add(&mut self, ms: u64) {
        (self.count, self.total_ms) = (self.count + 1, self.total_ms + ms);
        self.recent_ms += (ms as f64 - self.recent_ms) / self.count.min(SyncStats::RECENT) as f64;
    }
}

/// A member of the committed configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Its Raft ID.
    pub id: u64,
    /// Its name. While a node is replaced, two members have it.
    pub name: String,
    /// False for a learner.
    pub is_voter: bool,
}

/// The status of another node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerStatus {
    /// Its name.
    pub name: String,
    /// Where it listens for its peers.
    pub address: String,
    /// The `announced` text of its last hello message.
    pub announced: String,
    /// The ID in its last hello message.
    pub id: Option<u64>,
    /// The highest cluster version that it supports.
    pub version: Option<u32>,
    /// It is running, and has neither data nor a cluster.
    pub is_blank: bool,
    /// Milliseconds since its last message.
    pub idle_ms: Option<u64>,
    /// The bytes sent and the total bytes of a snapshot that this node is sending to it.
    pub snapshot: Option<(u64, u64)>,
    /// Its replication state. `None` unless this node leads.
    pub replica: Option<ReplicaStatus>,
}

/// A follower, as its leader sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// It has not answered for more than an election timeout.
    pub is_silent: bool,
    /// Frames of the leader's log that it has not acknowledged.
    pub lag: u64,
    /// Its disk is full, stalled or failed.
    pub is_impaired: bool,
    /// It has lost frames, and has no vote until it has them again.
    pub is_recovering: bool,
}
