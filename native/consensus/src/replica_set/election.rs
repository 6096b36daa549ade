//! Decides whether the votes that a candidate has received elect it.
//!
//! A member that was restored from a copy has forgotten frames that it acknowledged. With members
//! that never had them, it forms a majority that lacks them. So the candidate keeps its votes from
//! `raft` until the members that gave them are enough by their [`Trust`]. All voters always are,
//! because the candidate's log is then the best that exists.

use std::collections::BTreeMap;

use raft::StateRole;
use raft::eraftpb::{Message as RaftMessage, MessageType};

use super::ReplicaSet;
use crate::frame::FrameId;
use crate::message::Message;

/// For how many election timeouts a member is [`Trust::Starting`].
pub const START_WAIT_ELECTIONS: usize = 10;

/// What is known about whether a member still has every frame that it has acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trust {
    /// Since it started, it has led or has caught up with a leader. Release 0.2.0 counts as this.
    #[default]
    Confirmed,
    /// Nothing is known, and it has waited for the other voters long enough.
    Unconfirmed,
    /// It has just started. A majority of only such members waits for the other voters.
    Starting,
    /// Its directory is a copy. It counts only together with all other voters.
    Copied,
}

#[derive(Default)]
pub(super) struct Election {
    trust: Trust,
    ticks: usize,
    /// This member is confirmed once it has applied this frame.
    confirming_frame: Option<FrameId>,
    /// The votes of the current round, by voter.
    votes: BTreeMap<u64, (Trust, RaftMessage)>,
    /// See [`crate::TermStart::is_doubtful`].
    is_doubtful: bool,
}

impl Election {
    pub(super) fn new(trust: Trust) -> Election {
        Election { trust, ..Election::default() }
    }

    pub(super) fn begin_round(&mut self) {
        self.votes.clear();
    }

    pub(super) fn take_doubt(&mut self) -> bool {
        std::mem::take(&mut self.is_doubtful)
    }
}

impl ReplicaSet {
    /// What is known about this member. Pass it on as [`crate::Settings::trust`] when the store is
    /// reopened.
    #[must_use]
    pub fn trust(&self) -> Trust {
        self.election.trust
    }

    /// Lets this member count although its directory is a copy.
    pub fn accept_copy(&mut self) {
        if self.election.trust == Trust::Copied {
            self.election.trust = Trust::Unconfirmed;
        }
    }

    pub(super) fn count_start_wait(&mut self) {
        self.election.ticks += 1;
        let has_waited = self.election.ticks >= START_WAIT_ELECTIONS * self.settings.election_ticks;
        if has_waited && self.election.trust == Trust::Starting {
            self.election.trust = Trust::Unconfirmed;
        }
    }

    /// Records the end of the log of a leader that a majority follows.
    pub(super) fn note_confirming_frame(&mut self, end: FrameId) {
        self.election.confirming_frame.get_or_insert(end);
    }

    pub(super) fn check_confirmed(&mut self) {
        if self.election.trust == Trust::Confirmed || self.is_lossy() {
            return;
        }
        let has_caught_up = |frame: FrameId| !frame.is_after(self.applied());
        if self.leads() && self.raft.raft.commit_to_current_term()
            || self.election.confirming_frame.is_some_and(has_caught_up)
        {
            self.election.trust = Trust::Confirmed;
        }
    }

    /// Whether a message would let a copy count where nobody checks that it may.
    pub(super) fn would_count_copy(&self, message: &Message) -> bool {
        // A candidate of release 0.2.0 counts every vote.
        let is_unchecked_vote =
            self.trust() == Trust::Copied && message.is_vote_request() && message.history.is_none();
        // A leader whose lease has ended may have been replaced, with a vote that the copy has
        // forgotten.
        let may_be_replaced =
            || self.leads() && self.raft.raft.commit_to_current_term() && !self.has_lease(self.now);
        is_unchecked_vote
            || message.trust == Trust::Copied
                && message.raft.term == self.term()
                && may_be_replaced()
    }

    /// Passes a message to `raft`, but a vote for this member only together with enough others.
    pub(super) fn step(&mut self, message: RaftMessage, trust: Trust) {
        let is_own_round = match (self.raft.raft.state, message.msg_type) {
            (StateRole::PreCandidate, MessageType::MsgRequestPreVoteResponse) => {
                message.term >= self.term()
            }
            (StateRole::Candidate, MessageType::MsgRequestVoteResponse) => {
                message.term == self.term()
            }
            _ => false,
        };
        // `raft` fails only for responses from a node that is no longer a member.
        if !is_own_round || message.reject || self.raft.raft.prs().get(message.from).is_none() {
            let _ = self.raft.step(message);
            return;
        }
        self.election.votes.insert(message.from, (trust, message));
        if let Some(is_doubtful) = self.election_is_doubtful() {
            self.election.is_doubtful = is_doubtful;
            for (_, vote) in std::mem::take(&mut self.election.votes).into_values() {
                let _ = self.raft.step(vote);
            }
        }
    }

    /// `None` while the votes do not elect this member.
    fn election_is_doubtful(&self) -> Option<bool> {
        let members = self.raft.raft.prs();
        let mut voters = members.iter().filter(|(id, _)| members.conf().voters().contains(**id));
        if voters.all(|(id, _)| self.votes().any(|(voter, _)| voter == *id))
            || self.has_majority(|trust| trust == Trust::Confirmed)
        {
            return Some(false);
        }
        let is_past_start = |(_, trust)| matches!(trust, Trust::Confirmed | Trust::Unconfirmed);
        let counts = self.has_majority(|trust| trust != Trust::Copied);
        (counts && self.votes().any(is_past_start)).then_some(true)
    }

    fn has_majority(&self, counts: impl Fn(Trust) -> bool) -> bool {
        let counted = self.votes().filter(|(_, trust)| counts(*trust)).map(|(id, _)| id);
        self.raft.raft.prs().has_quorum(&counted.collect())
    }

    /// The members that vote for this one, itself included.
    fn votes(&self) -> impl Iterator<Item = (u64, Trust)> {
        let others = self.election.votes.iter().map(|(id, (trust, _))| (*id, *trust));
        others.chain([(self.settings.node, self.election.trust)])
    }
}
