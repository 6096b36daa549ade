//! The first election of a group whose members already have its log.

use raft::StateRole;

use super::ReplicaSet;

impl ReplicaSet {
    /// Declares that this member has never followed a leader of its group. No lease can rely on it,
    /// so it votes at once. If it `campaigns`, it does not wait for an election timeout either; only
    /// one member should.
    pub fn found(&mut self, campaigns: bool) {
        (self.silence, self.promised_ticks) = (self.settings.election_ticks, 0);
        self.founding_ticks = if campaigns { self.settings.election_ticks } else { 0 };
    }

    /// Called at every tick, because requests are lost until the other members have started too.
    pub(super) fn campaign_as_founder(&mut self) {
        if self.leader().is_some() {
            self.founding_ticks = 0;
        }
        let Some(left) = self.founding_ticks.checked_sub(1) else { return };
        self.founding_ticks = left;
        // A candidate waits for votes that may still be on their way to disk.
        if self.raft.raft.state != StateRole::Candidate && self.may_campaign() {
            let _ = self.raft.campaign();
        }
    }
}
