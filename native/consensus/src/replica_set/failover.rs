//! Electing a leader sooner when the connection from the old one has ended.
//!
//! That proves nothing: a firewall can reset a connection while the leader lives and serves. So
//! safety does not depend on it. A leader reads without confirmation only during its *read lease*,
//! a fifth of an election timeout from sending a message that a majority has received, and a member
//! withholds its vote for two fifths in any case. A closed connection only lets it skip the rest of
//! the timeout, which exists to keep a slow leader from being replaced needlessly.

use raft::StateRole;
use raft::eraftpb::{Message as RaftMessage, MessageType};

use super::ReplicaSet;
use crate::actions::Actions;

/// The connection from the leader has ended, and no message has arrived from it since.
#[derive(Clone, Copy)]
pub(super) struct Suspicion {
    term: u64,
    /// A better candidate is campaigning.
    yields: bool,
}

impl ReplicaSet {
    /// Reports that a connection from `member` has ended. Only for groups in which every leader
    /// respects [`ReplicaSet::has_read_lease`].
    pub fn disconnected(&mut self, member: u64) -> Actions {
        if !self.leads() && self.leader() == Some(member) {
            self.suspicion = Some(Suspicion { term: self.term(), yields: false });
            self.replace_lost_leader();
        }
        self.drive()
    }

    /// How many milliseconds before [`ReplicaSet::serves_until`] the read lease ends.
    #[must_use]
    pub fn read_lease_margin(&self) -> u64 {
        self.settings.election_ms() - self.settings.election_ms() / 5 * 2
    }

    /// Whether no other leader can exist, so that a read that begins at `now` is current.
    #[must_use]
    pub fn has_read_lease(&self, now: u64) -> bool {
        self.has_lease(now + self.read_lease_margin())
    }

    /// Whether this member may vote although its election timeout has not passed.
    pub(super) fn has_lost_leader(&self) -> bool {
        self.suspicion.is_some_and(|it| it.term == self.term())
            && self.silence >= (2 * self.settings.election_ticks).div_ceil(5)
            && self.promised_ticks == 0
    }

    /// Called at every tick, because the others ignore a request until they are free to vote too.
    pub(super) fn replace_lost_leader(&mut self) {
        if self.has_lost_leader() {
            // Otherwise `raft` withholds the vote.
            self.raft.raft.leader_id = raft::INVALID_ID;
        }
        if self.campaigns_early() {
            // It only asks for pre-votes, which change nothing if the leader is still there.
            let _ = self.raft.campaign();
        }
    }

    fn campaigns_early(&self) -> bool {
        self.has_lost_leader()
            && self.silence < self.settings.election_ticks
            && self.suspicion.is_some_and(|it| !it.yields)
            && self.raft.raft.promotable()
            && self.may_campaign()
            && !self.delays_campaign()
    }

    /// All followers begin at about the same time, and would split the vote. So only the one with
    /// the longest log, or else the better clock or the highest ID, keeps campaigning. Returns true
    /// if `message` is a lower-ranked rival's request, which is answered with this member's own.
    pub(super) fn outranks(&mut self, message: &RaftMessage) -> bool {
        let (term, last) = (self.term(), self.last());
        let is_rival = message.msg_type == MessageType::MsgRequestPreVote && message.term > term;
        if !is_rival || !self.campaigns_early() {
            return false;
        }
        let by_log = (last.term, last.number).cmp(&(message.log_term, message.index));
        let by_id = self.settings.node.cmp(&message.from);
        if by_log.then(self.compare_clock(message.from)).then(by_id).is_gt() {
            self.replace_lost_leader();
            return true;
        }
        self.suspicion = Some(Suspicion { term, yields: true });
        let raft = &mut self.raft.raft;
        if raft.state == StateRole::PreCandidate {
            let elapsed = raft.election_elapsed;
            raft.become_follower(term, raft::INVALID_ID);
            raft.election_elapsed = elapsed;
        }
        false
    }
}
