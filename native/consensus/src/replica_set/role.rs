//! Transitions into and out of leadership.

use raft::eraftpb::MessageType;

use super::ReplicaSet;
use crate::actions::{Actions, Role};
use crate::frame::{Frame, FrameId};
use crate::message::encode_location;
use crate::pending::TermAndVote;
use crate::reads::Lease;

impl ReplicaSet {
    pub(super) fn follow_role(&mut self, actions: &mut Actions) {
        if !self.leads()
            && let Some(opening) = self.opening.take()
        {
            self.forget_opening(opening);
        }
        let raft = &self.raft.raft;
        let (term, leader) = (raft.term, (raft.leader_id != 0).then_some(raft.leader_id));
        let role = if self.leads() {
            match self.role {
                Some((role @ Role::Leader { .. }, since)) if since == term => role,
                _ => Role::Leader { opening: FrameId { number: raft.raft_log.last_index(), term } },
            }
        } else {
            match self.role {
                Some((role @ Role::Follower { leader: same, .. }, _)) if same == leader => role,
                _ => Role::Follower { leader, end: self.last() },
            }
        };
        if self.role.is_some_and(|(before, _)| before == role) {
            return;
        }
        if let Role::Leader { opening } = role {
            self.opening = Some(opening);
            // A sole voter is elected before its vote for itself is on disk. It waits for the
            // write, so that it never leads twice in the same term.
            if !self.persist_hard_state(actions) {
                return;
            }
            self.plan_handover();
        }
        self.waiting.clear();
        self.written = None;
        self.reads.reset();
        self.read_index.reset();
        self.lease = Lease::default();
        self.role = Some((role, term));
        actions.role = Some(role);
    }

    /// Asks the caller to write the term and vote if they have changed. Returns whether they are on
    /// disk.
    pub(super) fn persist_hard_state(&mut self, actions: &mut Actions) -> bool {
        let raft = &self.raft.raft;
        let hard_state = TermAndVote { term: raft.term, vote: raft.vote };
        if hard_state > self.hard_state {
            self.hard_state = hard_state;
            actions.hard_state = Some(hard_state);
        }
        self.pending.has(self.hard_state)
    }

    /// `raft` has created the term's first entry by itself, and messages that contain it. This
    /// fills in the frame's address and length, now that they are known.
    pub(super) fn set_opening_location(&mut self, frame: Frame) {
        let raft = &mut self.raft.raft;
        let sent = raft.msgs.iter_mut().flat_map(|message| message.entries.iter_mut());
        let kept = raft.r.raft_log.unstable.entries.iter_mut();
        for entry in sent.chain(kept).filter(|entry| entry.index == frame.id.number) {
            entry.context = encode_location(frame.address, frame.len);
        }
    }

    /// Discards the term's first entry if leadership is lost before its frame was sealed. No other
    /// node has received it, and none will.
    pub(super) fn forget_opening(&mut self, opening: FrameId) {
        let raft = &mut self.raft.raft;
        let unstable = &mut raft.r.raft_log.unstable;
        if unstable.entries.last().is_some_and(|last| last.term == opening.term) {
            unstable.entries.clear();
            unstable.entries_size = 0;
        }
        raft.msgs.retain(|message| message.msg_type != MessageType::MsgAppend);
    }
}
