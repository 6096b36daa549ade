//! Decides when a leader may answer reads: confirmations that all waiting reads share, and the
//! lease.

use std::collections::HashSet;

use raft::ProgressTracker;

/// One confirmation is in progress at a time; reads that arrive meanwhile share the next one.
#[derive(Default)]
pub(crate) struct Reads {
    /// The ticket of the newest read.
    wanted: u64,
    /// The last ticket that the confirmation in progress covers.
    asking: Option<u64>,
    confirmed: u64,
}

impl Reads {
    /// A ticket for a read that has been executed and whose reply is waiting.
    pub(crate) fn ticket(&mut self) -> u64 {
        // All reads that wait for the next confirmation share one ticket.
        if self.wanted == self.asking.unwrap_or(self.confirmed) {
            self.wanted += 1;
        }
        self.wanted
    }

    /// Starts the next confirmation, if one is due, and returns its ticket.
    pub(crate) fn next(&mut self) -> Option<u64> {
        if self.asking.is_some() || self.wanted == self.confirmed {
            return None;
        }
        self.asking = Some(self.wanted);
        self.asking
    }

    /// Records that a majority has confirmed `ticket`.
    pub(crate) fn answered(&mut self, ticket: u64) -> Option<u64> {
        if self.asking != Some(ticket) {
            return None;
        }
        self.asking = None;
        self.confirmed = ticket;
        Some(ticket)
    }

    /// Called when leadership is lost: no waiting read is confirmed. Tickets keep increasing, so
    /// that a late confirmation is not mistaken for a new one.
    pub(crate) fn reset(&mut self) {
        self.asking = None;
        self.confirmed = self.wanted;
    }
}

/// The time during which no other leader can be elected.
///
/// After a message from its leader, a member withholds its vote for its own election timeout. It
/// reports that timeout to the leader, and identifies the message by the leader's clock at the time
/// of sending. When the response arrives does not matter.
#[derive(Default)]
pub(crate) struct Lease {
    /// Until when each member votes for no other node, in this term.
    promises: Vec<(u64, u64)>,
    /// Until when a majority has promised that.
    until: Option<u64>,
    /// A leadership transfer has begun. The transferee may be elected at any time, even if the
    /// transfer is aborted.
    has_ended: bool,
}

impl Lease {
    /// Records that `member` votes for no other node before `until`.
    pub(crate) fn extend(&mut self, own: u64, member: u64, until: u64, members: &ProgressTracker) {
        match self.promises.iter_mut().find(|(id, _)| *id == member) {
            Some((_, latest)) => *latest = until.max(*latest),
            None => self.promises.push((member, until)),
        }
        self.recount(own, members);
    }

    /// Computes until when a majority of `members` has promised. After a membership change, the
    /// nodes that granted the lease may not be those that elect the next leader.
    pub(crate) fn recount(&mut self, own: u64, members: &ProgressTracker) {
        self.promises.retain(|(id, _)| members.get(*id).is_some());
        self.promises.sort_unstable_by_key(|(_, latest)| std::cmp::Reverse(*latest));
        let mut quorum: HashSet<u64, _> = std::iter::once(own).collect();
        self.until = None;
        for (id, latest) in &self.promises {
            quorum.insert(*id);
            if members.has_quorum(&quorum) {
                self.until = Some(*latest);
                break;
            }
        }
    }

    /// Ends the lease for the rest of this term.
    pub(crate) fn end(&mut self) {
        self.has_ended = true;
    }

    /// The end of the lease, if there is one.
    pub(crate) fn until(&self) -> Option<u64> {
        self.until.filter(|_| !self.has_ended)
    }
}
