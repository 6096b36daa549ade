//! When a leader may answer reads: confirmations that all waiting reads share, and the lease.

use std::collections::HashSet;

use raft::ProgressTracker;

/// One confirmation is under way at a time; reads that come meanwhile share the next one.
#[derive(Default)]
pub(crate) struct Reads {
    /// The ticket of the newest read.
    wanted: u64,
    /// Up to which ticket the confirmation under way goes.
    asking: Option<u64>,
    confirmed: u64,
}

impl Reads {
    /// A ticket for a read that has been done and waits for its reply.
    pub(crate) fn ticket(&mut self) -> u64 {
        // Those that wait for the next confirmation have the same one.
        if self.wanted == self.asking.unwrap_or(self.confirmed) {
            self.wanted += 1;
        }
        self.wanted
    }

    /// What to ask the others now, if anything.
    pub(crate) fn next(&mut self) -> Option<u64> {
        if self.asking.is_some() || self.wanted == self.confirmed {
            return None;
        }
        self.asking = Some(self.wanted);
        self.asking
    }

    /// The others have confirmed what was asked.
    pub(crate) fn answered(&mut self, ticket: u64) -> Option<u64> {
        if self.asking != Some(ticket) {
            return None;
        }
        self.asking = None;
        self.confirmed = ticket;
        Some(ticket)
    }

    /// The lead is lost: nobody who waits gets an answer. Tickets go on, so that no late one is taken for a new one.
    pub(crate) fn reset(&mut self) {
        self.asking = None;
        self.confirmed = self.wanted;
    }
}

/// For how long no other leader can have been elected.
///
/// A member that has heard from its leader withholds its vote for its own election timeout. It tells
/// the leader that timeout, and which message it has received, by the leader's clock at the time of
/// sending. When the response arrives does not matter.
#[derive(Default)]
pub(crate) struct Lease {
    /// Until when each member votes for nobody else, in this term.
    promises: Vec<(u64, u64)>,
    /// Until when a majority does.
    until: Option<u64>,
    /// A hand-over has begun: whoever gets the lead may be elected at any time, even if it is given up.
    over: bool,
}

impl Lease {
    /// `member` votes for nobody else before `until`.
    pub(crate) fn extend(&mut self, own: u64, member: u64, until: u64, members: &ProgressTracker) {
        match self.promises.iter_mut().find(|(id, _)| *id == member) {
            Some((_, latest)) => *latest = until.max(*latest),
            None => self.promises.push((member, until)),
        }
        self.recount(own, members);
    }

    /// Finds until when a majority of `members` has promised. After a membership change, those
    /// that gave the lease may not be those that elect the next leader.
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

    /// None in this term any more.
    pub(crate) fn end(&mut self) {
        self.over = true;
    }

    /// When it ends, if there is one.
    pub(crate) fn until(&self) -> Option<u64> {
        self.until.filter(|_| !self.over)
    }
}
