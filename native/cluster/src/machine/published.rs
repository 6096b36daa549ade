//! The status that the state machine publishes, so that other threads need not wait for it.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use ferric_engine::Format;
use ferric_engine::replica::Identity;
use parking_lot::{Condvar, Mutex, RwLock};

use crate::configuration::{SECOND_VERSION, format_of};
use crate::hello::Hello;
use crate::replicas::Replicas;
use crate::status::Status;
use crate::warnings::Warnings;

/// How the node's store is to be opened.
#[derive(Clone, Debug, Default)]
pub struct OpenPlan {
    /// `None` while the node has no cluster.
    pub identity: Option<Identity>,
    /// The last frame that the log may keep.
    pub last_frame: Option<u64>,
    /// What a node without a cluster is waiting for.
    pub waiting_for: String,
    /// The store is corrupt or has diverged, and is not to be opened until it has been set aside.
    pub is_withheld: bool,
}

/// The published state of one node.
#[derive(Default)]
pub struct PublishedState {
    /// The end of the leader's lease; 0 without one.
    serves_until: AtomicU64,
    /// How much earlier the read lease ends, in milliseconds.
    read_margin: AtomicU64,
    /// The cluster version that is in effect, or 0 if MEMBER has no extension.
    pub(super) version: AtomicU32,
    /// The cluster version that a member must support in order to be connected.
    pub(super) min_peer_version: AtomicU32,
    pub(super) awaits_second_voter: AtomicBool,
    /// See [`tag_of`](crate::configuration::tag_of).
    pub(super) tag: AtomicU64,
    /// This node's hello message.
    pub own: RwLock<Hello>,
    /// The name of the store's directory.
    pub store: RwLock<String>,
    /// A write to MEMBER that switches to the other store directory failed, but may be on disk.
    pub(crate) is_store_uncertain: AtomicBool,
    /// How the store is to be opened.
    pub opening: Mutex<OpenPlan>,
    /// Notified when the node has joined a cluster, and when its store is no longer withheld.
    pub(crate) joined: Condvar,
    /// The committed configuration. Empty until the cluster is finalized.
    pub snapshot_header: RwLock<Vec<u8>>,
    /// The receiver of the snapshot that is being sent, the bytes sent, and the total bytes.
    pub(super) progress: Mutex<Option<(String, u64, u64)>>,
    /// Updated at every tick.
    pub status: Mutex<Status>,
    /// The time of that tick.
    pub(crate) status_at: AtomicU64,
    /// Where clients reach the leader, if that is another node.
    pub leader: RwLock<Option<String>>,
    pub(crate) replicas: Replicas,
    pub(crate) warnings: Warnings,
}

impl PublishedState {
    /// Whether the node leads and a majority has responded recently. `now` is only called if it
    /// has a lease.
    pub fn serves(&self, now: impl FnOnce() -> u64) -> bool {
        let until = self.serves_until.load(Ordering::Acquire);
        until != 0 && now() < until
    }

    /// Whether a write would be on one disk only, after a restore or a forced recovery.
    pub fn awaits_second_voter(&self) -> bool {
        self.awaits_second_voter.load(Ordering::Acquire)
    }

    /// Whether no other node can lead, so that a read that begins now is current.
    pub fn has_read_lease(&self, now: impl FnOnce() -> u64) -> bool {
        self.serves(|| now() + self.read_margin.load(Ordering::Relaxed))
    }

    pub(super) fn set_read_margin(&self, margin_ms: u64) {
        self.read_margin.store(margin_ms, Ordering::Relaxed);
    }

    pub(super) fn serve_until(&self, until: u64) {
        self.serves_until.store(until, Ordering::Release);
    }

    /// Whether no member can be a node of release 1eb4713. This stays true during later upgrades.
    pub fn is_finalized(&self) -> bool {
        self.version.load(Ordering::Acquire) >= SECOND_VERSION
    }

    /// The cluster version that is in effect, or 0.
    pub fn cluster_version(&self) -> u32 {
        self.version.load(Ordering::Acquire)
    }

    /// The [tag](crate::configuration::tag_of) of the node's cluster.
    pub fn tag(&self) -> u64 {
        self.tag.load(Ordering::Acquire)
    }

    /// The disk format that the cluster version allows.
    pub fn format(&self) -> Format {
        format_of(self.version.load(Ordering::Acquire))
    }

    /// Whether a member that supports the cluster `version` could misread this node's frames.
    pub(crate) fn is_outdated(&self, version: u32) -> bool {
        version < self.min_peer_version.load(Ordering::Acquire)
    }

    /// Whether the directory that is not in use may be changed. If a restart could take it for the
    /// store, it must keep the frames that belong to the configuration in MEMBER.
    pub fn is_spare_store_free(&self) -> bool {
        !self.is_store_uncertain.load(Ordering::Acquire)
    }

    /// Reports how much of a snapshot the peer `name` has.
    pub fn snapshot_progress(&self, name: &str, sent: u64, total: u64) {
        *self.progress.lock() = Some((name.to_owned(), sent, total));
    }
}
