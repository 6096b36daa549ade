//! Reports the state of the disk to the replica set, and the node's health to operators.

use std::sync::atomic::Ordering;

use ferric_consensus::member::Divergence;
use ferric_consensus::{Disk, ReplicaSet, Trust};
use ferric_runtime::sim::probe::mark_if;

use super::peers::KnownPeer;
use super::{Environment, Machine, OpenStore, Peer, Store};
use crate::replicas::Replica;
use crate::status::{MemberStatus, NodeRole, PeerStatus, ReplicaStatus};

/// How long a former leader counts as full if its free space does not grow, as under a quota.
const SHORTAGE_EXPIRY_MS: u64 = 600_000;

/// Frames are padded to a multiple of this; see the engine's FORMAT.md.
const FRAME_ALIGNMENT: u64 = 4096;

/// The last time that this node refused writes for lack of space.
///
/// A follower gets no client writes to refuse, so it has to remember. Otherwise a cluster whose
/// disks are all full would pass leadership around forever.
#[derive(Clone, Copy)]
pub(super) struct Shortage {
    free_bytes: u64,
    at: u64,
    /// The node was leader then. A follower's shortage ends when its store accepts frames again.
    has_led: bool,
}

/// The health state that was last logged, so that only changes are logged.
#[derive(Default)]
pub(super) struct LoggedHealth {
    disk: Disk,
    is_lossy: bool,
}

impl<E: Environment> Machine<E> {
    pub(super) fn report_disk(&mut self, now: u64) {
        let Some(open) = self.open.as_mut().filter(|open| !open.closing) else { return };
        let free_bytes = || self.settings.io.free_space(&self.settings.dir).unwrap_or(0);
        let leads = open.role == NodeRole::Leader;
        let segment = 1 << self.settings.segment_shift;
        self.shortage = if open.store.is_full() {
            // The store keeps refusing writes for a moment after space has been freed.
            let min_free = self.shortage.map_or(u64::MAX, |last| last.free_bytes);
            let has_led = leads || self.shortage.is_some_and(|last| last.has_led);
            let free = free_bytes();
            mark_if("a former leader refuses writes after space was freed", || {
                has_led && !leads && free.saturating_sub(min_free) >= segment
            });
            Some(Shortage { free_bytes: free.min(min_free), at: now, has_led })
        } else {
            self.shortage.filter(|last| {
                mark_if("a follower's shortage had ended before it was measured", || {
                    !leads && !last.has_led && last.free_bytes >= segment
                });
                let is_recent = last.has_led && now < last.at + SHORTAGE_EXPIRY_MS;
                !leads && is_recent && free_bytes() < last.free_bytes + segment
            })
        };
        let disk = match (open.store.failure(), self.shortage) {
            (Some(_), _) => Disk::Failed,
            // Like a node with a stalled disk, it hands over and does not stand for election.
            _ if self.env.is_stuck() => Disk::Stalled,
            (None, Some(_)) => Disk::Full,
            (None, None) => Disk::Healthy,
        };
        open.set.report_disk(disk, leads && open.store.has_uncommitted_writes());
    }

    pub(super) fn publish_status(&mut self, now: u64) {
        if let Some(open) = &mut self.open {
            // The leader's hello message may have changed.
            open.published = None;
        }
        self.publish_role();
        self.publish_replicas(now);
        self.log_changes();
        let peers = self.peers.iter().map(|peer| self.peer_status(peer, now)).collect();
        let member = self.member.member();
        let members = self.roster().iter().map(|node| MemberStatus {
            id: node.id,
            name: node.name.clone(),
            is_voter: member.members.votes(node.id),
        });
        let problem = self.problem();
        let mut status = self.published.status.lock();
        (status.id, status.cluster) = (member.node, member.cluster);
        (status.peers, status.problem, status.disk) = (peers, problem, self.logged.disk);
        (status.members, status.is_changing) =
            (members.collect(), !self.is_removed() && self.is_changing());
        status.is_copy = self.origin.trust == Trust::Copied;
        status.can_vote = !status.is_copy
            && (self.open.as_ref())
                .is_some_and(|open| !open.set.is_lossy() && !open.set.has_met_other_history());
        status.diverged_stores.clone_from(&self.diverged.stores);
        (status.is_removed, status.syncs) = (self.is_removed(), self.syncs);
        status.version = if member.cluster == 0 { 0 } else { self.version() };
        match &self.open {
            Some(OpenStore { set, .. }) => {
                (status.last, status.term) = (set.last().number, set.last().term);
                status.committed = set.committed();
            }
            None if member.cluster == 0 => status.role = NodeRole::Blank,
            None => status.role = NodeRole::Leaderless,
        }
        status.corruption.clone_from(&self.repair.corruption);
        status.repairs = self.repair.completed;
        self.published.status_at.store(now, Ordering::Relaxed);
    }

    fn problem(&self) -> Option<String> {
        let member = self.member.member();
        let problem = match (&self.suspension, &self.open) {
            _ if self.is_removed() => "this node has been removed from the cluster",
            _ if self.env.is_stuck() => "it is stuck, and has to be restarted; its log says why",
            (Some(suspension), _) => &suspension.reason,
            _ if self.diverged.obstacle.is_some() => self.diverged.obstacle.as_deref()?,
            _ if member.divergence == Some(Divergence::AwaitsSnapshot) => {
                "its store had diverged, and it waits for a snapshot from the leader"
            }
            (None, Some(open)) => match problem_of(open) {
                None if !member.members.votes(member.node) => "this node is not a voter yet",
                problem => problem?,
            },
            (None, None) if member.cluster == 0 => {
                return Some(self.published.opening.lock().waiting_for.clone());
            }
            (None, None) => self.repair.problem().unwrap_or("the store is not open"),
        };
        Some(problem.to_owned())
    }

    pub(super) fn publish_replicas(&self, now: u64) {
        let replicas = self.peers.iter().filter_map(|peer| self.replica(peer, now));
        let followers = self.peers.iter().filter_map(|peer| self.follower(peer));
        let connected = followers.filter(|known| !known.is_disconnected);
        let idle_ms = connected.map(|known| now.saturating_sub(known.last_contact));
        self.published.replicas.publish(replicas.collect(), idle_ms);
    }

    /// The peer, if this node leads and replicates its log to it.
    fn follower(&self, peer: &Peer) -> Option<&KnownPeer> {
        let OpenStore { set, .. } = self.leading()?;
        let known = self.known.get(&peer.name)?;
        let id = known.hello.node;
        // `matched` is 0 until the peer has answered this leader; the previous leader may never do.
        (set.matched(id) != 0 && !set.is_peer_lossy(id)).then_some(known)
    }

    fn replica(&self, peer: &Peer, now: u64) -> Option<Replica> {
        let OpenStore { set, store, .. } = self.leading()?;
        let known = self.follower(peer)?;
        let (hello, idle_ms) = (&known.hello, now.saturating_sub(known.last_contact));
        if idle_ms > self.election_ms() {
            return None;
        }
        let matched = set.matched(hello.node);
        let end = set.frame(matched).map_or(0, |frame| frame.address + frame.len);
        // After the last frame of a segment, the log's position is already in the next segment.
        let committed = if matched >= set.committed() { store.committed_position() } else { 0 };
        let synced = end.next_multiple_of(FRAME_ALIGNMENT).max(committed);
        let (address, announced) = (hello.clients.clone(), hello.announced.clone());
        Some(Replica { address, announced, synced, idle_ms })
    }

    fn peer_status(&self, peer: &Peer, now: u64) -> PeerStatus {
        let known = self.known.get(&peer.name);
        let idle_ms = known.map(|known| now.saturating_sub(known.last_contact));
        // No member has the ID 0.
        let id = known.map_or(0, |known| known.hello.node);
        let replica = self.leading().map(|OpenStore { set, .. }| ReplicaStatus {
            is_silent: idle_ms.is_none_or(|ms| ms > self.election_ms()),
            lag: set.last().number.saturating_sub(set.matched(id)),
            is_impaired: set.is_peer_impaired(id),
            is_recovering: set.is_peer_lossy(id),
        });
        let progress = self.published.progress.lock().clone().filter(|(to, ..)| *to == peer.name);
        PeerStatus {
            name: peer.name.clone(),
            address: peer.address.clone(),
            announced: known.map(|known| known.hello.announced.clone()).unwrap_or_default(),
            id: known.map(|_| id),
            version: known.map(|known| known.hello.version),
            is_blank: known.is_some_and(|known| known.is_blank(now) && known.hello.seed == 0),
            idle_ms,
            snapshot: progress.map(|(_, sent, total)| (sent, total)),
            replica,
        }
    }

    fn log_changes(&mut self) {
        let Some(OpenStore { set, store, .. }) = &self.open else { return };
        // The watchdog has logged the true cause.
        let is_stuck = self.env.is_stuck() && set.disk() == Disk::Stalled;
        let disk = if is_stuck { self.logged.disk } else { set.disk() };
        if std::mem::replace(&mut self.logged.disk, disk) != disk {
            let what = match disk {
                Disk::Healthy => None,
                Disk::Full => Some("is full".into()),
                Disk::Stalled => Some("has stalled".into()),
                Disk::Failed => {
                    Some(format!("has failed ({})", store.failure().unwrap_or_default()))
                }
            };
            match what {
                Some(what) => log::warn!(
                    "this node's disk {what}; another node will lead if a healthy majority exists"
                ),
                None => log::info!("this node's disk accepts writes again"),
            }
        }
        match (std::mem::replace(&mut self.logged.is_lossy, set.is_lossy()), set.is_lossy()) {
            (false, true) => log::warn!(
                "this node has lost part of its log, and has no vote until a leader has restored it"
            ),
            (true, false) => log::info!("this node's log has been restored, and it votes again"),
            _ => {}
        }
    }
}

/// A full disk does not count as a problem: clients need the node in order to delete data.
fn problem_of<S>(OpenStore { set, .. }: &OpenStore<S>) -> Option<&'static str> {
    match set.disk() {
        Disk::Failed => Some("the disk has failed"),
        Disk::Stalled => Some("the disk has stalled"),
        _ if set.is_lossy() => Some("restoring a lost log from the leader"),
        _ if set.leader().is_none() => Some(why_leaderless(set)),
        _ if !set.is_caught_up() || set.trust() == Trust::Copied => {
            Some("catching up with the leader")
        }
        _ => None,
    }
}

fn why_leaderless(set: &ReplicaSet) -> &'static str {
    match set.trust() {
        _ if set.has_met_other_history() => {
            "no node is known to lead, and another node has a different history; start all nodes"
        }
        Trust::Copied => {
            "no node is known to lead, and this node's directory is a copy; start all voters, or \
             run `cluster accept-copy` here"
        }
        Trust::Starting => {
            "no node is known to lead; after a start, it briefly waits for all voters"
        }
        Trust::Confirmed | Trust::Unconfirmed => "no node is known to lead",
    }
}
