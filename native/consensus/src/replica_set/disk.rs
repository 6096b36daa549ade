//! Keeps leadership on members that can write. `raft` knows nothing of storage, and a leader would
//! send heartbeats for ever from a machine whose disk is gone.

use std::collections::BTreeSet;

use super::ReplicaSet;
use crate::actions::{Actions, Refused};

/// A disk has stalled if it completes no write for this long, and for this many election timeouts.
const STALL_MS: u64 = 3000;
const STALL_ELECTIONS: u64 = 3;

/// The state of a member's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Disk {
    /// It completes writes.
    #[default]
    Healthy,
    /// It has no space for new data. The member leads only if no healthy majority can.
    Full,
    /// Writes have been pending for seconds without progress.
    Stalled,
    /// A write or a sync has failed.
    Failed,
}

#[derive(Default)]
pub(super) struct Health {
    reported: Disk,
    /// The store has writes that are not committed, whether or not they are in a frame yet.
    has_writes: bool,
    /// The last synced frame at the previous tick.
    persisted: u64,
    stalled_ticks: usize,
    impaired_ticks: usize,
    /// The term in which this leader has begun a transfer, after which it steps down in any case.
    resigned: Option<u64>,
    /// Other members whose disks are not healthy.
    peers: BTreeSet<u64>,
    is_corrupt: bool,
    /// Other members whose stores have corrupt files.
    corrupt_peers: BTreeSet<u64>,
}

impl ReplicaSet {
    /// Reports the disk state that the store knows of, and whether it has uncommitted writes.
    /// Stalls are detected here. Takes effect with the next tick.
    pub fn report_disk(&mut self, disk: Disk, has_writes: bool) {
        (self.health.reported, self.health.has_writes) = (disk, has_writes);
    }

    /// The state of this member's disk.
    #[must_use]
    pub fn disk(&self) -> Disk {
        match self.health.reported {
            Disk::Healthy if self.health.stalled_ticks >= self.stall_ticks() => Disk::Stalled,
            reported => reported,
        }
    }

    /// Whether another member has reported that its disk is not healthy.
    #[must_use]
    pub fn is_peer_impaired(&self, member: u64) -> bool {
        self.health.peers.contains(&member)
    }

    /// Reports whether the store has corrupt files. The member then notifies the others, and lets
    /// them campaign first. It still writes and votes, so its disk does not count as impaired.
    pub fn report_corruption(&mut self, is_corrupt: bool) {
        self.health.is_corrupt = is_corrupt;
    }

    pub(super) fn is_corrupt(&self) -> bool {
        self.health.is_corrupt
    }

    /// Whether another member has reported that its store has corrupt files.
    #[must_use]
    pub fn is_peer_corrupt(&self, member: u64) -> bool {
        self.health.corrupt_peers.contains(&member)
    }

    pub(super) fn note_peer_disk(&mut self, member: u64, is_impaired: bool, is_corrupt: bool) {
        let is_member = self.raft.raft.prs().get(member).is_some();
        let Health { peers, corrupt_peers, .. } = &mut self.health;
        for (set, applies) in [(peers, is_impaired), (corrupt_peers, is_corrupt)] {
            if applies && is_member {
                set.insert(member);
            } else {
                set.remove(&member);
            }
        }
    }

    pub(super) fn stall_ticks(&self) -> usize {
        let ms = STALL_MS.max(STALL_ELECTIONS * self.settings.election_ms());
        ms.div_ceil(self.settings.tick) as usize
    }

    pub(super) fn watch_disk(&mut self) {
        let log = &self.raft.raft.raft_log;
        // A leader's store can hang before it seals a frame, while it creates a segment.
        let is_unsealed =
            self.health.has_writes && self.leads() && log.committed == log.last_index();
        let is_waiting = log.persisted < log.last_index() || is_unsealed;
        let has_moved =
            std::mem::replace(&mut self.health.persisted, log.persisted) != log.persisted;
        let count = |ticks: usize, continues: bool| if continues { ticks + 1 } else { 0 };
        self.health.stalled_ticks = count(self.health.stalled_ticks, is_waiting && !has_moved);
        self.health.impaired_ticks =
            count(self.health.impaired_ticks, self.disk() != Disk::Healthy);
    }

    /// Transfers leadership like [`ReplicaSet::transfer_leadership`], but steps down if that fails, because
    /// a transfer costs the leader its lease for the rest of the term.
    ///
    /// # Errors
    /// This node does not lead, or `to` cannot.
    pub fn resign(&mut self, to: u64) -> Result<Actions, Refused> {
        let actions = self.transfer_leadership(to)?;
        self.health.resigned = Some(self.term());
        Ok(actions)
    }

    /// Transfers leadership if this member cannot write and the others can continue without it.
    pub(super) fn resign_if_impaired(&mut self) {
        if !self.leads() || self.opening.is_some() || self.is_transferring() {
            return;
        }
        let term = self.term();
        if self.health.resigned == Some(term) {
            // The transfer has failed, and has cost this leader its lease.
            return self.raft.raft.become_follower(term, raft::INVALID_ID);
        }
        // The delay lets a brief shortage pass, and the others report the same problem.
        let has_lasted = self.health.impaired_ticks > self.settings.election_ticks;
        if (has_lasted || self.disk() == Disk::Failed)
            && self.others_are_a_healthy_majority()
            && let Some(transferee) = self.transferee()
        {
            self.begin_resignation(transferee);
        }
    }

    pub(super) fn begin_resignation(&mut self, transferee: u64) {
        self.health.resigned = Some(self.term());
        self.lease.end();
        self.raft.transfer_leader(transferee);
    }

    fn others_are_a_healthy_majority(&self) -> bool {
        let members = self.raft.raft.prs();
        let healthy = members.iter().filter(|(id, member)| {
            let is_fit = !self.is_peer_impaired(**id) && !self.is_peer_lossy(**id);
            **id != self.settings.node && member.recent_active && is_fit
        });
        members.has_quorum(&healthy.map(|(id, _)| *id).collect())
    }
}
