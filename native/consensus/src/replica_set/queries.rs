//! Queries about the state of a member.

use super::ReplicaSet;

impl ReplicaSet {
    /// The time until which no other leader can be elected, unless a majority loses its connection
    /// from this one, by the clock of [`ReplicaSet::tick`]. `None` if one may be elected now,
    /// or is about to be.
    #[must_use]
    pub fn serves_until(&self) -> Option<u64> {
        let raft = &self.raft.raft;
        if !self.leads() || !raft.commit_to_current_term() || self.yields_to_better_clock() {
            return None;
        }
        if raft.prs().is_singleton() { Some(u64::MAX) } else { self.lease.until() }
    }

    /// Whether this member's log may lack frames that it has acknowledged. It then takes no part in
    /// elections.
    #[must_use]
    pub fn is_lossy(&self) -> bool {
        self.lost_until.is_some()
    }

    /// Whether another member has reported that its log may lack such frames.
    #[must_use]
    pub fn is_peer_lossy(&self, member: u64) -> bool {
        self.lossy.contains(&member)
    }

    /// The current term, as far as this member knows.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.raft.raft.term
    }

    /// The member that leads, as far as this one knows.
    #[must_use]
    pub fn leader(&self) -> Option<u64> {
        let leader = self.raft.raft.leader_id;
        (leader != 0).then_some(leader)
    }

    /// The last frame in which the log of `member` is known to match this leader's.
    #[must_use]
    pub fn matched(&self, member: u64) -> u64 {
        self.raft.raft.prs().get(member).map_or(0, |progress| progress.matched)
    }

    /// The best transferee: among the electable members that have responded recently, the one with
    /// the most frames, preferably with a healthy disk and an intact store.
    #[must_use]
    pub fn transferee(&self) -> Option<u64> {
        let progress = self.raft.raft.prs();
        let voters = progress.conf().voters();
        let others = progress.iter().filter(|(id, member)| {
            let may_lead = voters.contains(**id) && !self.lossy.contains(id);
            **id != self.settings.node && member.recent_active && may_lead
        });
        others
            .max_by_key(|(id, member)| {
                (!self.is_peer_impaired(**id), !self.is_peer_corrupt(**id), member.matched)
            })
            .map(|(id, _)| *id)
    }

    /// The commit index, as far as this member knows.
    #[must_use]
    pub fn committed(&self) -> u64 {
        self.raft.raft.raft_log.committed
    }
}
