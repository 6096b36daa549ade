//! The members' knowledge of each other's logs, which detects a member whose disk was rolled back.
//!
//! A leader names one member in each heartbeat, with a committed frame that this member has
//! acknowledged. That travels in fields which `raft` does not use there, so earlier releases ignore
//! it.

use raft::eraftpb::{Message as RaftMessage, MessageType};

use super::ReplicaSet;
use crate::frame::FrameId;

impl ReplicaSet {
    /// For some members, a committed frame that their logs have contained, and so always must.
    pub fn acknowledged(&self) -> impl Iterator<Item = (u64, FrameId)> {
        let raft = &self.raft.raft;
        let members = raft.prs().iter().filter(|_| self.leads()).map(|(id, _)| *id);
        let own = members.filter_map(|id| Some((id, self.acknowledged_by(id)?)));
        own.chain(self.witnessed.iter().map(|(id, frame)| (*id, *frame)))
    }

    fn acknowledged_by(&self, member: u64) -> Option<FrameId> {
        let raft = &self.raft.raft;
        let number = raft.prs().get(member)?.matched.min(raft.raft_log.committed);
        Some(self.id_of(number)).filter(|frame| frame.number > 0 && frame.term > 0)
    }

    pub(super) fn name_member(&mut self, heartbeat: &mut RaftMessage) {
        if heartbeat.msg_type != MessageType::MsgHeartbeat {
            return;
        }
        // A round has one heartbeat fewer than there are members, so each follower learns of all.
        let members = || self.raft.raft.prs().iter().map(|(id, _)| *id);
        let next = members().filter(|id| *id > self.last_named).min().or_else(|| members().min());
        self.last_named = next.unwrap_or(0);
        if let Some(FrameId { number, term }) = self.acknowledged_by(self.last_named) {
            (heartbeat.reject_hint, heartbeat.index, heartbeat.log_term) =
                (self.last_named, number, term);
        }
    }

    pub(super) fn note_named_member(&mut self, heartbeat: &RaftMessage) {
        if self.raft.raft.prs().get(heartbeat.reject_hint).is_some() && heartbeat.index > 0 {
            let frame = FrameId { number: heartbeat.index, term: heartbeat.log_term };
            self.witnessed.insert(heartbeat.reject_hint, frame);
        }
    }
}
