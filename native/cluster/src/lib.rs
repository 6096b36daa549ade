//! A cluster node: a [state machine](machine) around [`ferric_consensus::ReplicaSet`], and the
//! threads and connections that drive it.
//!
//! ```text
//! peers ─► listener ─► reader threads ──┐                      ┌─► writer threads ─► peers
//!                                       ├─► events ─► machine ─┼─► follower thread ─► engine's log
//! engine's committer: sealed, written ──┘                      └─► engine: the commit index
//! ```
#![deny(unsafe_code)]

mod backlog;
mod bootstrap;
mod channel;
mod cluster_view;
pub mod configuration;
mod driver;
mod event;
mod follower;
mod handshake;
mod hello;
mod links;
mod listener;
pub mod machine;
mod node;
mod ownership;
mod platform;
mod quarantine;
mod replicas;
mod request;
mod resolver;
mod seed;
mod shared;
mod snapshot;
mod snapshot_transfer;
mod status;
mod stream;
mod tls;
mod warnings;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ferric_consensus::member::MemberError;
use ferric_engine::io::Io;

pub use backlog::BacklogCharge;
pub use channel::Channel;
pub use cluster_view::{ClusterView, ViewMember};
pub use event::{Command, Event, Received, Refusal, Snapshot};
pub use ferric_consensus::Disk;
pub use hello::Hello;
pub use node::{Node, StoreParameters};
pub use replicas::{Replica, ReplicaWatcher};
pub use status::{MemberStatus, NodeRole, PeerStatus, ReplicaStatus, Status, SyncStats};

/// The settings of a node.
#[derive(Clone)]
pub struct Settings {
    /// This node's name in `nodes`.
    pub name: String,
    /// Names and peer addresses, `host:port`. A new cluster consists of these nodes, which must all
    /// have the same list. Later the list only says how to reach them.
    pub nodes: Vec<(String, String)>,
    /// A store in `dir` is one of several clusters' that list each other's nodes. A new cluster on
    /// it has only the nodes that it lists, and that list it.
    pub lists_other_clusters: bool,
    /// Whether nodes without data may form a new cluster by themselves. Otherwise each needs a
    /// [`Command::Bootstrap`].
    pub may_bootstrap: bool,
    /// The addresses, `host:port`, on which this node listens for peers.
    pub listen: Vec<String>,
    /// This node's client address, `host:port`. Other nodes redirect clients to it while it leads.
    pub clients: String,
    /// Opaque data that is passed on to the other nodes; see [`Node::cluster_view`].
    pub announced: String,
    /// The cluster's shared secret (the cookie).
    pub secret: Vec<u8>,
    /// The secret that `secret` replaces, while some nodes may know only that one.
    pub previous_secret: Option<Vec<u8>>,
    /// The directory that contains MEMBER and the store's directory.
    pub dir: PathBuf,
    /// Bytes of log retained for offline nodes. A node that is further behind gets a snapshot.
    pub retained_bytes: u64,
    /// The file system that contains `dir`.
    pub io: Arc<dyn Io>,
    /// The election timeout; at least 10 ms.
    pub election: Duration,
    /// Whether each reply waits until a majority has confirmed this leader, besides its lease.
    pub read_index: bool,
    /// log2 of the segment size of a newly created store.
    pub segment_shift: u32,
}

/// Callbacks from the node to its owner. They run on the node's threads.
pub trait Host: Send + Sync + 'static {
    /// Asks the host to close the store as it is and reopen it, because the node has lost
    /// leadership or its log must be truncated. Must not block.
    fn reopen(&self);

    /// Called when the store accepts writes, before any client is served. May block, unlike
    /// `reopen` and `changed`.
    fn prepare(&self);

    /// Called when this node or another one becomes leader, or there is no leader any more.
    fn changed(&self, role: NodeRole);

    /// Answers another node's [`Node::request`]. May block.
    fn answer(&self, _request: Vec<u8>) -> Option<Vec<u8>> {
        None
    }

    /// Serves another node's [`Node::open_channel`]. May block indefinitely.
    fn serve(&self, _name: &str, _channel: Channel) {}
}

/// Why a node cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The settings are inconsistent.
    #[error("{0}")]
    Config(String),
    /// The MEMBER file cannot be used.
    #[error(transparent)]
    Member(#[from] MemberError),
    /// A socket or a thread cannot be created.
    #[error("{what}: {source}")]
    Io {
        /// The operation that failed.
        what: String,
        /// The operating system's error.
        source: std::io::Error,
    },
}

/// Begins the error of a node that cannot listen for its peers. The address and the cause follow.
pub const LISTEN_FAILED: &str = "listening on ";

/// Begins the problem of a node that waits for [`Command::Bootstrap`]. A node's name follows.
pub const BOOTSTRAP_OFF: &str =
    "no listed node has data, and FERRICSTORE_CLUSTER_BOOTSTRAP is off on ";

/// Why a node has given up the writes that waited for its log.
pub const DEPOSED: &str = "this node is no longer the leader";
