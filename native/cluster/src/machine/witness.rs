//! Detects that this node's whole data directory was rolled back, which its own files cannot show.
//!
//! Every node remembers how far the others' logs have reached, and reports that in each handshake,
//! and so before any vote. A node with a shorter log does not vote until a leader has sent it the
//! rest.

use ferric_consensus::member::Member;
use ferric_consensus::{Disk, FrameId};

use super::{Environment, Machine};
use crate::configuration::MAX_NODES;
use crate::hello::Hello;
use crate::status::NodeRole;

/// Minimum interval between saves to MEMBER. A crash loses what was learned since the last save.
const SAVE_INTERVAL_MS: u64 = 5000;

impl<E: Environment> Machine<E> {
    /// The last frame that each other member is known to have acknowledged, saved or not.
    pub(super) fn witnessed(&self) -> Vec<(u64, FrameId)> {
        let (member, own) = (self.member.member(), self.published.own.read());
        let recent = self.open.iter().flat_map(|open| open.set.acknowledged());
        let earlier = member.acknowledged.iter().chain(&own.acknowledged).copied();
        let mut all: Vec<_> = recent.chain(earlier).collect();
        all.retain(|(id, _)| *id != member.node && member.members.contains(*id));
        all.sort_unstable_by_key(|(id, frame)| (*id, std::cmp::Reverse(frame.number)));
        all.dedup_by_key(|(id, _)| *id);
        all.truncate(MAX_NODES);
        all
    }

    pub(super) fn record_witnessed(&mut self, now: u64) {
        let acknowledged = self.witnessed();
        self.published.own.write().acknowledged.clone_from(&acknowledged);
        // The write blocks this thread, which a leader cannot afford.
        let can_write = (self.open.as_ref())
            .is_some_and(|it| it.role != NodeRole::Leader && it.set.disk() == Disk::Healthy);
        let is_due = now >= self.witnessed_at + SAVE_INTERVAL_MS;
        if can_write && is_due && acknowledged != self.member.member().acknowledged {
            self.witnessed_at = now;
            let member = Member { acknowledged, ..self.member.member().clone() };
            if let Err(error) = self.member.write(member) {
                self.suspend(&error);
            }
        }
    }

    /// Gives up this node's vote if its log lacks a frame that a peer has seen it acknowledge.
    pub(super) fn check_own_log(&mut self, hello: &Hello) {
        let member = self.member.member();
        let witnessed = hello.acknowledged.iter().find(|(id, _)| *id == member.node);
        let Some(&(_, frame)) = witnessed.filter(|_| hello.cluster == member.cluster) else {
            return;
        };
        // While the store is closed, the frame is recorded in MEMBER and checked on opening.
        let is_covered = match &self.open {
            Some(open) => open.set.is_lossy() || !frame.is_after(open.set.last()),
            None => member.end.is_some_and(|end| !frame.is_after(end)),
        };
        // The node has committed other frames instead. Without its vote, neither history might
        // have a majority.
        let has_term = hello.history.as_ref().is_some_and(|it| it.term(frame.term).is_some());
        if is_covered || has_term && self.has_other_history(hello) {
            return;
        }
        let member = Member { end: Some(frame), ..member.clone() };
        let repaired = self.member.repair(&*self.settings.io, &self.settings.dir);
        if let Err(error) = repaired.and_then(|()| self.member.write(member)) {
            // The next handshake tries again, and a suspended node does not vote.
            return self.suspend(&error);
        }
        if self.open.as_ref().is_some_and(|open| !open.closing) {
            log::warn!(
                "{} has seen this node acknowledge frame {}, which its log lacks: was its data \
                 directory restored from an older copy? It does not vote until it has caught up",
                hello.name,
                frame.number
            );
            self.reopen(None);
        }
    }
}
