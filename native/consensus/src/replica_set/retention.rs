//! How much of the log a member keeps for the others.
//!
//! A follower may become leader, so it keeps what its leader keeps. Heartbeats tell it where that
//! begins, in a field which `raft` does not use there. Earlier releases send 0, and ignore it.

use raft::eraftpb::{Message as RaftMessage, MessageType};

use super::ReplicaSet;
use crate::frame::Frame;

impl ReplicaSet {
    /// The first frame that some member may still lack, but no more than `max_bytes` bytes before the
    /// end of the log, and not before `min_address`. Earlier frames may be forgotten; see
    /// [`ReplicaSet::compacted`].
    #[must_use]
    pub fn wanted_from(&self, max_bytes: u64, min_address: u64) -> Option<Frame> {
        let log = self.raft.store();
        let last = log.frame(log.last().number)?;
        let wanted = match self.leads() {
            true => self.raft.raft.prs().iter().map(|(_, member)| member.matched).min()?,
            false => self.first_frame(|frame| frame.address > self.kept_from) - 1,
        };
        let min_address = min_address.clamp(last.address.saturating_sub(max_bytes), last.address);
        let near = self.first_frame(|frame| frame.address >= min_address);
        log.frame(wanted.max(near))
    }

    /// Tells the followers that this leader needs no log before `address`. Does nothing on them.
    pub fn announce_kept(&mut self, address: u64) {
        if self.leads() {
            self.kept_from = address;
        }
    }

    /// The number of the first frame from which on `holds` is true, which may be the next one.
    fn first_frame(&self, holds: impl Fn(&Frame) -> bool) -> u64 {
        let log = self.raft.store();
        let (mut low, mut high) = (log.before().number + 1, log.last().number + 1);
        while low < high {
            let middle = low + (high - low) / 2;
            match log.frame(middle) {
                Some(frame) if holds(&frame) => high = middle,
                _ => low = middle + 1,
            }
        }
        low
    }

    pub(super) fn name_kept(&self, heartbeat: &mut RaftMessage) {
        if heartbeat.msg_type == MessageType::MsgHeartbeat {
            heartbeat.commit_term = self.kept_from;
        }
    }

    pub(super) fn note_kept(&mut self, heartbeat: &RaftMessage) {
        if heartbeat.term >= self.raft.raft.term {
            self.kept_from = heartbeat.commit_term;
        }
    }
}
