//! Compares this member's history with that of each sender, so that `raft` never takes the frames
//! of another history for its own.
//!
//! A member gives up its history only to a leader that holds a lease. A majority follows that
//! leader, while one without a lease may itself be left over from the history that has lost.

use raft::eraftpb::{Entry, MessageType};

use super::ReplicaSet;
use crate::actions::Actions;
use crate::frame::FrameId;
use crate::history::{History, TermStart};
use crate::message::Message;

impl ReplicaSet {
    /// The terms of this member's log. They must be in MEMBER before their frames are stored or
    /// sent.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.history
    }

    /// The last frame that this member knows to be committed.
    #[must_use]
    pub fn last_committed(&self) -> FrameId {
        self.id_of(self.committed())
    }

    /// Whether this member has refused a leader or a candidate for its history, and has had no
    /// leader since.
    #[must_use]
    pub fn has_met_other_history(&self) -> bool {
        self.has_met_other_history && self.leader().is_none()
    }

    /// `None` if `raft` may see the message. Otherwise the actions that take its place.
    pub(super) fn refuse_other_history(&mut self, message: &Message) -> Option<Actions> {
        let (theirs, raft) = (message.history.as_ref()?, &message.raft);
        let committed = self.last_committed();
        let is_refused = match raft.msg_type {
            // `raft` answers an earlier leader with this member's term, which ends its leadership.
            MessageType::MsgAppend | MessageType::MsgHeartbeat => {
                raft.term >= self.term() && theirs.excludes(&self.history, committed)
            }
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote
                if !self.last().is_after(FrameId { number: raft.index, term: raft.log_term }) =>
            {
                theirs.excludes(&self.history, committed)
            }
            // These name a committed frame by number and term.
            MessageType::MsgRequestVote
            | MessageType::MsgRequestPreVote
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse => {
                theirs.contradicts(&self.history, committed.term)
            }
            _ => false,
        };
        if !is_refused {
            return None;
        }
        self.has_met_other_history = true;
        let first = || theirs.first_difference(&self.history).unwrap_or(committed.number);
        Some(Actions { diverged: message.has_lease.then(first), ..Actions::default() })
    }

    /// The first of this member's frames that a leader lacks, if they may have been committed.
    ///
    /// A member cannot know that of its last frames after a crash. Raft rules it out, unless the
    /// leader owes its election to a member that was rolled back.
    pub(super) fn doubtful_frames(&self, message: &Message) -> Option<u64> {
        let theirs = message.history.as_ref().filter(|_| message.is_from_leader())?;
        if message.raft.term < self.term() || !theirs.excludes(&self.history, self.last()) {
            return None;
        }
        let first = theirs.first_difference(&self.history)?;
        let mut later = theirs.terms().iter().filter(|term| term.first.number >= first);
        later.any(|term| term.is_doubtful).then_some(first)
    }

    /// Records the terms that begin in `entries`, which are about to enter the log.
    pub(super) fn note_terms(&mut self, entries: &[Entry]) {
        let Some(next) = entries.first().map(|entry| entry.index) else { return };
        if self.history.terms().last().is_some_and(|last| last.first.number >= next) {
            let terms = self.history.terms().iter();
            self.history = terms.filter(|term| term.first.number < next).copied().collect();
        }
        for entry in entries {
            if self.history.terms().last().is_none_or(|last| last.first.term != entry.term) {
                let first = FrameId { number: entry.index, term: entry.term };
                let start = self.start_of(first);
                self.history = self.history.with(start);
            }
        }
    }

    fn start_of(&mut self, first: FrameId) -> TermStart {
        if self.leads() {
            let id = fastrand::Rng::with_seed(self.settings.seed ^ first.term).u64(1..);
            return TermStart { first, id, is_doubtful: self.election.take_doubt() };
        }
        let sent = self.sender_history.as_ref().and_then(|it| it.term(first.term));
        sent.filter(|term| term.first == first).copied().unwrap_or(TermStart::unknown(first))
    }
}
