//! Finding the current commit index on any member, so that it can serve linearizable reads.
//!
//! A follower asks its leader, which answers at once under its read lease, and otherwise after a
//! majority has confirmed it. `raft` could relay such requests, but knows nothing of the lease.

use raft::eraftpb::{Message as RaftMessage, MessageType};

use super::ReplicaSet;
use crate::actions::Actions;

/// A request whose answer waits for a confirmation round.
struct Waiting {
    member: u64,
    request: u64,
    ticket: u64,
}

pub(super) struct ReadIndex {
    /// The ID of this member's last request. It starts at a random number, so that an answer from
    /// before a restart is not mistaken for a new one.
    request: u64,
    is_open: bool,
    /// At most one for each member.
    waiting: Vec<Waiting>,
    /// For how many more ticks a leader notifies the followers of each commit at once.
    notify_ticks: usize,
}

impl ReadIndex {
    pub(super) fn new(seed: u64) -> ReadIndex {
        let request = fastrand::Rng::with_seed(!seed).u64(..);
        ReadIndex { request, is_open: false, waiting: Vec::new(), notify_ticks: 0 }
    }

    /// Called when this member's role changes. The requesters repeat their requests.
    pub(super) fn reset(&mut self) {
        self.waiting.clear();
    }
}

impl ReplicaSet {
    /// Requests a frame number that includes everything committed before this call. It arrives in
    /// [`Actions::read_index`], unless a later call or [`ReplicaSet::cancel_read_index`] comes
    /// first.
    pub fn request_read_index(&mut self, now: u64) -> Actions {
        self.now = now;
        self.read_index.request = self.read_index.request.wrapping_add(1);
        self.read_index.is_open = true;
        let mut actions = Actions::default();
        self.send_request(&mut actions);
        self.drive_with(actions)
    }

    /// Stops repeating the request.
    pub fn cancel_read_index(&mut self) {
        self.read_index.is_open = false;
    }

    pub(super) fn tick_read_index(&mut self, actions: &mut Actions) {
        self.read_index.notify_ticks = self.read_index.notify_ticks.saturating_sub(1);
        self.raft.raft.skip_bcast_commit(self.read_index.notify_ticks == 0);
        // Messages get lost, and leaders change.
        if self.read_index.is_open {
            self.send_request(actions);
        }
    }

    fn send_request(&mut self, actions: &mut Actions) {
        let request = self.read_index.request;
        match self.leader() {
            Some(_) if self.leads() => self.serve(self.settings.node, request, false, actions),
            Some(leader) => {
                let mut message = self.message(MessageType::MsgReadIndex, leader, request);
                message.reject = !self.settings.trusts_lease;
                actions.send.push(self.address(message));
            }
            None => {}
        }
    }

    /// Handles a request or an answer. Neither says anything about terms or elections.
    pub(super) fn receive_read_index(&mut self, message: &RaftMessage) -> Actions {
        let mut actions = Actions::default();
        let Ok(request) = message.context[..].try_into().map(u64::from_le_bytes) else {
            return actions;
        };
        if message.msg_type == MessageType::MsgReadIndexResp {
            if !self.leads() {
                // If this log has the leader's frame of that number, it has all before it too.
                self.raft.raft.raft_log.maybe_commit(message.index, message.term);
            }
            self.complete(request, message.index, &mut actions);
        } else if self.leads() && self.raft.raft.prs().get(message.from).is_some() {
            self.begin_notifying(message.from);
            self.serve(message.from, request, message.reject, &mut actions);
        }
        self.drive_with(actions)
    }

    /// A follower that serves reads must not have to wait for a heartbeat to learn of a commit.
    fn begin_notifying(&mut self, member: u64) {
        let ticks = 2 * self.settings.election_ticks;
        if std::mem::replace(&mut self.read_index.notify_ticks, ticks) == 0 {
            self.raft.raft.skip_bcast_commit(false);
            if self.raft.raft.commit_to_current_term() {
                self.raft.raft.send_append(member);
            }
        }
    }

    fn serve(&mut self, member: u64, request: u64, needs_round: bool, actions: &mut Actions) {
        if self.settings.trusts_lease && !needs_round && self.has_read_lease(self.now) {
            return self.answer(member, request, actions);
        }
        let waiting = &mut self.read_index.waiting;
        if waiting.iter().all(|it| (it.member, it.request) != (member, request)) {
            waiting.retain(|it| it.member != member);
            waiting.push(Waiting { member, request, ticket: self.reads.ticket() });
        }
    }

    /// Answers the requests for which a majority has confirmed this leader.
    pub(super) fn answer_confirmed(&mut self, confirmed: u64, actions: &mut Actions) {
        let due = self.read_index.waiting.extract_if(.., |it| it.ticket <= confirmed);
        for Waiting { member, request, .. } in due.collect::<Vec<_>>() {
            self.answer(member, request, actions);
        }
    }

    fn answer(&mut self, member: u64, request: u64, actions: &mut Actions) {
        if member == self.settings.node {
            return self.complete(request, self.committed(), actions);
        }
        let mut message = self.message(MessageType::MsgReadIndexResp, member, request);
        message.index = self.committed();
        actions.send.push(self.address(message));
    }

    fn complete(&mut self, request: u64, index: u64, actions: &mut Actions) {
        if request == self.read_index.request && std::mem::take(&mut self.read_index.is_open) {
            actions.read_index = Some(index);
        }
    }

    fn message(&self, msg_type: MessageType, to: u64, request: u64) -> RaftMessage {
        let (from, term, context) = (self.settings.node, self.term(), request.to_le_bytes().into());
        RaftMessage { msg_type, from, to, term, context, ..RaftMessage::default() }
    }
}
