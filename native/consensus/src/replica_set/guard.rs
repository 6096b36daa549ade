//! Checks that `raft` leaves to its user: messages that would crash or confuse it, votes that must
//! not be granted, and members that it would never reach again.

use std::iter::once;

use raft::CAMPAIGN_TRANSFER;
use raft::eraftpb::{Entry, Message as RaftMessage, MessageType};

use super::{Disk, ReplicaSet};
use crate::actions::Refused;

impl ReplicaSet {
    /// Whether this member may campaign. Other nodes only vote for a log that is on this node's
    /// disk. A sole voter is elected at once, but `raft` still relies on its log being on disk.
    pub(super) fn may_campaign(&self) -> bool {
        let log = &self.raft.raft.raft_log;
        let all_on_disk = log.persisted == log.last_index();
        let can_write = matches!(self.disk(), Disk::Healthy | Disk::Full);
        self.leads() || self.lost_until.is_none() && can_write && (all_on_disk || !self.is_alone())
    }

    /// Whether this member must wait before it campaigns on its own. A leader can still transfer
    /// leadership to it.
    pub(super) fn delays_campaign(&self) -> bool {
        // Healthy members go first. If all are full, one must still lead so that clients can
        // delete.
        let is_second_choice = self.disk() == Disk::Full || self.is_corrupt() && !self.is_alone();
        let yields = is_second_choice && self.silence < 2 * self.settings.election_ticks;
        !self.leads() && (self.promised_ticks > 0 || yields)
    }

    /// Rejects messages that no member can have sent to this one.
    pub(super) fn check_address(&self, message: &RaftMessage) -> Result<(), Refused> {
        if message.to != self.settings.node {
            return Err(Refused::InvalidMessage("it is addressed to another node"));
        }
        if message.from == 0 || message.from == self.settings.node || message.term == 0 {
            return Err(Refused::InvalidMessage("it has no sender or no term"));
        }
        Ok(())
    }

    /// Rejects messages that would make `raft` panic, or confuse it.
    pub(super) fn check(&self, message: &RaftMessage) -> Result<(), Refused> {
        let (log, committed) = (self.raft.store(), self.committed());
        let contradicts = |entry: &Entry| {
            entry.index > log.before().number
                && entry.index <= committed
                && log.term_of(entry.index) != Some(entry.term)
        };
        if message.term >= self.raft.raft.term && message.entries.iter().any(contradicts) {
            return Err(Refused::InvalidMessage("it conflicts with a committed entry"));
        }
        let terms = message.entries.iter().map(|entry| entry.term);
        if message.msg_type == MessageType::MsgAppend
            && !once(message.log_term).chain(terms).chain(once(message.term)).is_sorted()
        {
            return Err(Refused::InvalidMessage(
                "an invariant is violated: the terms of a log never decrease or exceed its leader's",
            ));
        }
        let answers = message.msg_type == MessageType::MsgAppendResponse && !message.reject;
        if answers
            && self.leads()
            && message.term == self.raft.raft.term
            && message.index > self.last().number
        {
            return Err(Refused::InvalidMessage("it acknowledges a frame that was never sent"));
        }
        Ok(())
    }

    /// Whether this node must ignore a message, even if `raft` would not.
    pub(super) fn ignores(&self, message: &RaftMessage) -> bool {
        match message.msg_type {
            MessageType::MsgAppend => self.needs_snapshot,
            MessageType::MsgTimeoutNow => !self.may_campaign(),
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
                // This node may have responded to a leader just before it restarted, and that
                // leader's lease must hold.
                let is_transfer = message.context == CAMPAIGN_TRANSFER;
                let is_free =
                    self.promised_ticks == 0 && self.silence >= self.settings.election_ticks;
                let silence = self.leads() || is_free || self.has_lost_leader();
                self.lost_until.is_some() || !is_transfer && !silence
            }
            _ => false,
        }
    }

    /// Restarts replication at the end of a member's log, if `raft` would continue elsewhere: the
    /// member has lost acknowledged frames, or has installed a snapshot meanwhile. Otherwise `raft`
    /// would send nothing that the member can use.
    pub(super) fn resume_at_log_end(&mut self, member: u64, end: u64, lossy: bool) {
        let (first, last) = (self.raft.store().before().number, self.last().number);
        if let Some(progress) = self.raft.raft.mut_prs().get_mut(member)
            && (lossy && progress.matched > end || progress.next_idx <= first && end >= first)
        {
            progress.matched = 0;
            progress.become_probe();
            progress.next_idx = end.min(last) + 1;
        }
    }
}
