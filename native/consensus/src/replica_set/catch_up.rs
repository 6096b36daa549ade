//! Compares a member's log with its leader's, to detect lost frames and lag.

use raft::eraftpb::Message as RaftMessage;

use super::ReplicaSet;
use crate::frame::FrameId;

/// Measures how long a follower takes to reach a sampled end of the leader's log.
#[derive(Default)]
pub(super) struct CatchUp {
    target: Option<FrameId>,
    /// Ticks since the target was set.
    age: usize,
    /// The last target was reached in time.
    is_current: bool,
}

impl ReplicaSet {
    /// Whether this member leads, or has synced everything that its leader had a moment ago.
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        self.leads() || self.catch_up.is_current
    }

    /// The new value for [`crate::Log::expected`], if the `stored` one has to be replaced. It must
    /// be on disk before any further message is sent.
    #[must_use]
    pub fn expected_end(&self, stored: Option<FrameId>) -> Option<FrameId> {
        let wanted = match self.lost_until {
            // Otherwise a restart halfway through recovery would restore its vote.
            Some(lost_until) => FrameId::end_of_term(lost_until.term),
            // Any committed frame is enough to notice later that the log was emptied.
            None if stored.is_none_or(FrameId::is_end_of_term) => self.applied(),
            None => return None,
        };
        (wanted.number > 0 && stored != Some(wanted)).then_some(wanted)
    }

    /// The commit index of a heartbeat, as far as it applies to this log. The leader limits it to
    /// what this member has acknowledged, so one beyond the log proves that frames were lost.
    pub(super) fn trusted_commit(&mut self, heartbeat: &RaftMessage) -> u64 {
        let last = self.last();
        let is_current = heartbeat.term >= self.raft.raft.term;
        if heartbeat.commit > last.number && is_current && self.lost_until.is_none() {
            self.lost_until = Some(FrameId::end_of_term(heartbeat.term));
        }
        // An older copy of the log may end with frames that this leader has replaced since.
        let may_diverge = self.lost_until.is_some() && last.term != heartbeat.term;
        if may_diverge { 0 } else { heartbeat.commit.min(last.number) }
    }

    /// Records the end of the leader's log. That log contains every frame that this member has
    /// acknowledged and that can still be committed.
    pub(super) fn note_leader_end(&mut self, end: FrameId) {
        if self.lost_until == Some(FrameId::end_of_term(end.term)) {
            self.lost_until = Some(end);
        }
        if self.catch_up.target.is_none() {
            (self.catch_up.target, self.catch_up.age) = (Some(end), 0);
        }
    }

    /// Restores the member's vote once it has its lost frames again.
    pub(super) fn check_recovered(&mut self) {
        if self.lost_until.is_some_and(|lost_until| !lost_until.is_after(self.applied())) {
            self.lost_until = None;
        }
    }

    pub(super) fn watch_lag(&mut self) {
        let Some(target) = self.catch_up.target else { return };
        let is_late = self.catch_up.age > self.stall_ticks();
        self.catch_up.age += 1;
        if !target.is_after(self.id_of(self.raft.raft.raft_log.persisted)) {
            (self.catch_up.target, self.catch_up.is_current) = (None, !is_late);
        } else if is_late {
            self.catch_up.is_current = false;
        }
    }

    /// The last frame that is committed and on this member's disk.
    #[must_use]
    pub fn applied(&self) -> FrameId {
        self.id_of(self.raft.raft.raft_log.applied)
    }

    pub(super) fn id_of(&self, number: u64) -> FrameId {
        let term = self.raft.store().term_of(number);
        term.map_or_else(FrameId::default, |term| FrameId { number, term })
    }
}
