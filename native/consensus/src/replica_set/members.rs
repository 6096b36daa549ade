//! Checks and applies membership changes.

use raft::eraftpb::{ConfChangeV2, Entry, EntryType};

use super::ReplicaSet;
use crate::actions::{Actions, Refused};
use crate::frame::{Change, FrameId, Members};

impl ReplicaSet {
    /// Checks whether a frame may carry this change. Call this before the frame is sealed.
    ///
    /// # Errors
    /// The reason why the change is not allowed now.
    pub fn can_change(&self, change: &Change) -> Result<(), Refused> {
        let raft = &self.raft.raft;
        let joint = !raft.prs().conf().to_conf_state().voters_outgoing.is_empty();
        let waits = self.waiting.iter().any(|entry| entry.entry_type != EntryType::EntryNormal);
        match change {
            _ if !self.leads() || self.opening.is_some() => Err(Refused::NotLeading),
            _ if raft.has_pending_conf() || waits => Err(Refused::Changing),
            Change::Begin { .. } if joint => Err(Refused::Changing),
            Change::Finish if !joint => Err(Refused::NotChanging),
            Change::Finish => Ok(()),
            Change::Begin { .. } if change.to_raft().changes.is_empty() => Err(Refused::NoChange),
            Change::Begin { .. } => raft::Changer::new(raft.prs())
                .enter_joint(false, &change.to_raft().changes)
                .map(drop)
                .map_err(|_| Refused::NoVoters),
        }
    }

    pub(super) fn agree(&mut self, entries: &[Entry], actions: &mut Actions) {
        let Some(last) = entries.last() else { return };
        let applied = self.members_of;
        let changes = entries.iter().filter(|entry| entry.entry_type != EntryType::EntryNormal);
        for entry in changes.filter(|entry| entry.index > applied) {
            let mut change = ConfChangeV2::default();
            let read = protobuf::Message::merge_from_bytes(&mut change, &entry.data);
            // The leader has checked the change, and every member applies the same changes.
            if let Ok(state) =
                read.map_err(raft::Error::from).and_then(|()| self.raft.apply_conf_change(&change))
            {
                let frame = FrameId { number: entry.index, term: entry.term };
                actions.members = Some((Members::of(state), frame));
                self.lease.recount(self.settings.node, self.raft.raft.prs());
            }
        }
        self.raft.advance_apply_to(last.index);
        actions.committed = Some(last.index);
        if self.leads() && !self.raft.raft.prs().conf().voters().contains(self.settings.node) {
            self.leave();
        }
    }

    /// Steps down after a membership change has removed this leader's vote. `raft` would keep
    /// leading, but accept no entries.
    pub(super) fn leave(&mut self) {
        let raft = &mut self.raft.raft;
        let voters = raft.prs().iter().filter(|(id, _)| raft.prs().conf().voters().contains(**id));
        let transferee =
            voters.max_by_key(|(id, progress)| (progress.matched, **id)).map(|(id, _)| *id);
        if let Some(transferee) = transferee {
            raft.send_timeout_now(transferee);
        }
        raft.become_follower(raft.term, raft::INVALID_ID);
    }
}
