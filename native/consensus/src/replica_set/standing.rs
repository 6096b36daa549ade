//! What others want to know of a member.

use super::ReplicaSet;
use crate::frame::Frame;

impl ReplicaSet {
    /// Until when no other leader is elected, unless a majority loses its connection from this one;
    /// `None` if that may happen now. By the clock of [`ReplicaSet::tick`].
    #[must_use]
    pub fn serves_until(&self) -> Option<u64> {
        let raft = &self.raft.raft;
        if !self.leads() || !raft.commit_to_current_term() {
            return None;
        }
        if raft.prs().is_singleton() { Some(u64::MAX) } else { self.lease.until() }
    }

    /// Whether its log may lack frames that it has answered for. It has no part in elections then.
    #[must_use]
    pub fn is_lossy(&self) -> bool {
        self.lacking.is_some()
    }

    /// Whether another member has reported that about itself.
    #[must_use]
    pub fn is_peer_lossy(&self, member: u64) -> bool {
        self.lossy.contains(&member)
    }

    /// The term that this member knows of.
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

    /// The last frame that a member is known to have as this one has it, while this one leads.
    #[must_use]
    pub fn matched(&self, member: u64) -> u64 {
        self.raft.raft.prs().get(member).map_or(0, |progress| progress.matched)
    }

    /// The first frame that some member may still lack, unless that is more than `most` bytes before the end of the log. Those
    /// before it may be forgotten, see [`ReplicaSet::merged`].
    #[must_use]
    pub fn wanted_from(&self, most: u64) -> Option<Frame> {
        let (log, progress) = (self.raft.store(), self.raft.raft.prs());
        let last = log.frame(log.last().number)?;
        // Who follows may lead soon, and does not know what the others have.
        let matched =
            progress.iter().map(|(_, member)| member.matched).min().filter(|_| self.leads());
        let oldest = log.before().number + 1;
        let mut from = matched.map_or(oldest, |matched| matched.max(oldest));
        let is_near = |frame: &Frame| frame.address + most >= last.address;
        if !log.frame(from).as_ref().is_some_and(is_near) {
            // Addresses rise with the numbers.
            let (mut far, mut near) = (from, last.id.number);
            while near - far > 1 {
                let middle = far + (near - far) / 2;
                match log.frame(middle) {
                    Some(frame) if is_near(&frame) => near = middle,
                    _ => far = middle,
                }
            }
            from = near;
        }
        log.frame(from)
    }

    /// Who is best to lead in the place of this node: of the members that have answered lately and may be elected, the one that has
    /// most, preferably with a healthy disk and an intact store.
    #[must_use]
    pub fn heir(&self) -> Option<u64> {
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

    /// The last frame that is agreed, as far as this member knows.
    #[must_use]
    pub fn agreed(&self) -> u64 {
        self.raft.raft.raft_log.committed
    }
}
