//! Forks: learners that leave with the log, and form a cluster of their own.
//!
//! A membership change names them and their cluster's ID. Such a learner stores no frame after the
//! one that carries this change. Once that frame is committed, it becomes a voter of the new
//! cluster, whose members therefore all begin with the same log. The old cluster keeps sending the
//! frame until it removes them. A learner that can no longer get it there receives a snapshot from
//! the leader of the new cluster instead.

use std::sync::atomic::Ordering;

use ferric_consensus::member::Member;
use ferric_consensus::{Change, FrameId, Log, Members, Message, TermAndVote};

use super::peers::KnownPeer;
use super::{Environment, Machine, Store};
use crate::configuration::{Configuration, Fork, Membership, Roster, is_fork_of};

/// For how many election timeouts a running learner may stay behind before it gets a snapshot.
const MISSED_AFTER_ELECTIONS: u64 = 3;

impl<E: Environment> Machine<E> {
    /// The committed fork, until its learners have been removed.
    pub(super) fn fork(&self) -> Option<&Fork> {
        self.membership.as_ref()?.roster.fork.as_ref()
    }

    /// Removes the frames that follow this node's fork frame from a message.
    pub(super) fn stop_at_fork(&self, message: &mut Message, frames: &mut Vec<u8>) {
        let (id, member) = (self.id(), self.member.member());
        // A voter never leaves. This spares it from decoding the changes for every append.
        if !message.is_append() || member.members.votes(id) {
            return;
        }
        let names_this_node = |change: &Change| Roster::of(change).is_some_and(|it| it.forks(id));
        let stored = self.membership.iter().flat_map(|it| it.changes.iter().cloned());
        // An earlier fork may name this node too, if it was still blank then and was added again.
        let forks = stored.chain(message.changes()).filter(|(frame, change)| {
            frame.number >= member.members_of.number && names_this_node(change)
        });
        if let Some(last) = forks.map(|(frame, _)| frame.number).min() {
            message.truncate_after(last);
            frames.truncate(message.frames().map(|frame| frame.len as usize).sum());
        }
    }

    /// Joins the new cluster if this node has its fork frame, and knows it to be committed.
    pub(super) fn leave_at_fork(&mut self) {
        let id = self.id();
        let Some(membership) = self.membership.as_ref().filter(|it| it.roster.forks(id)) else {
            return;
        };
        let frame = self.member.member().members_of;
        // A node that has lost frames receives them from the old cluster again.
        let has_frame = self.open.as_ref().is_some_and(|it| !it.closing && it.written == frame);
        let Some(fork) = membership.roster.fork.clone().filter(|_| has_frame) else { return };
        let member = forked(self.member.member(), membership, &fork, frame);
        self.published.forked_at.store(self.env.now_ms(), Ordering::Relaxed);
        if let Err(error) = self.write_member(member) {
            return self.suspend(&error);
        }
        log::info!("this node has left its group at frame {}, and forms a new one", frame.number);
        self.leave_old_cluster();
        let Some(mut store) = self.open.take().map(|open| open.store) else { return };
        store.commit(frame.number);
        store.fork();
        self.replicate(store, Log { before: frame, committed: frame.number, ..Log::default() });
        if let Some(open) = &mut self.open {
            open.set.found(fork.voters.first() == Some(&id));
        }
    }

    /// Whether a peer has stayed in the cluster that this one was forked from, although it has had
    /// the time to get the fork frame there, which costs far less than a snapshot.
    pub(super) fn missed_fork(&self, peer: &KnownPeer, now: u64) -> bool {
        let (own, other) = (self.member.member().cluster, peer.hello.cluster);
        own != other
            && peer.foreign_for_ms(now) >= MISSED_AFTER_ELECTIONS * self.election_ms()
            && is_fork_of(own, other)
    }

    /// MEMBER for a learner that has missed its fork, with a snapshot of the new cluster.
    pub(super) fn joined_fork(&self, last: FrameId, sent: Configuration) -> Option<Member> {
        let (id, member) = (self.id(), self.member.member());
        let is_open = self.open.as_ref().is_some_and(|open| !open.closing);
        if !is_open || member.members.votes(id) || !sent.members.contains(id) {
            return None;
        }
        // Like a blank node: it votes once it has caught up, and its old term means nothing there.
        let (end, hard_state) = (Some(FrameId::end_of_term(last.term)), TermAndVote::default());
        Some(sent.install(Member { end, hard_state, acknowledged: Vec::new(), ..member.clone() }))
    }

    /// Forgets the old cluster, once MEMBER names the new one.
    pub(super) fn leave_old_cluster(&mut self) {
        self.published.own.write().acknowledged.clear();
        self.removed_at = None;
        // Connections belong to the cluster in which they were opened.
        self.env.disconnect_except(&[]);
        self.env.connect(&[]);
        self.update_peers(self.env.now_ms());
    }
}

/// MEMBER in the new cluster.
fn forked(member: &Member, membership: &Membership, fork: &Fork, frame: FrameId) -> Member {
    let mut roster = Roster { fork: None, ..membership.roster.clone() };
    roster.nodes.retain(|node| fork.voters.contains(&node.id));
    let mut membership =
        Membership { horizon: frame.number, ..Membership::new(membership.identity, roster) };
    membership.note_promotion(frame, fork.voters.clone());
    Member {
        cluster: fork.cluster,
        members: Members::voting(&fork.voters),
        end: Some(frame),
        acknowledged: Vec::new(),
        extension: membership.encode(),
        ..member.clone()
    }
}
