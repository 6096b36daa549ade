//! Keeps leadership from a member whose wall clock is wrong, because a leader's clock expires keys.
//!
//! As for `cluster transfer-leader`, a clock is right if it agrees with the last leader's or with a
//! majority's. Each member judges its own, and sends the verdict with its votes and its requests
//! for them. A verdict counts only between two members whose clocks differ, and only for a bounded
//! time, so neither safety nor the existence of a leader depends on clocks.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use raft::eraftpb::{Message as RaftMessage, MessageType};

use super::ReplicaSet;
use crate::message::{ClockReading, Message, Verdict};

/// Clocks agree if they differ by less. `FerricStore.Cluster.ClockSkew` has the same tolerance.
const TOLERANCE_MS: u64 = 2000;
/// For how many election timeouts without a leader a member refuses a candidate for its clock. Its
/// own campaign begins within two.
const MAX_REFUSAL_ELECTIONS: usize = 4;
/// For how many election timeouts a new leader waits for a successor to catch up.
const MAX_HANDOVER_ELECTIONS: u64 = 2;

/// Each wall clock is kept as its offset from this member's monotonic clock, in milliseconds. So a
/// reading stays valid after its sender has died, and when this member's wall clock jumps.
#[derive(Default)]
pub(super) struct Clocks {
    own: Option<i64>,
    /// That of the last leader that served.
    leader: Option<i64>,
    /// Those of the members that have voted or campaigned since.
    voters: BTreeMap<u64, (i64, Verdict)>,
    /// A leader has told this member to take over, and no leader has served since.
    is_transferee: bool,
    /// Until when this leader looks for a successor instead of serving.
    handover_until: Option<u64>,
}

fn offset(wall_ms: u64, now: u64) -> i64 {
    wall_ms.wrapping_sub(now) as i64
}

fn agree(first: i64, second: i64) -> bool {
    first.abs_diff(second) < TOLERANCE_MS
}

impl ReplicaSet {
    /// Reports the wall clock's reading at `now`, in milliseconds since 1970.
    pub fn report_clock(&mut self, wall_ms: u64, now: u64) {
        self.clocks.own = Some(offset(wall_ms, now));
    }

    /// Whether this leader does not serve, because a member with a better clock is to take over.
    #[must_use]
    pub fn yields_to_better_clock(&self) -> bool {
        self.leads() && self.clocks.handover_until.is_some()
    }

    /// A transferee sends none. If it cannot win, leadership is thus not passed to it for ever.
    pub(super) fn clock_reading(&self) -> Option<ClockReading> {
        let own = self.clocks.own.filter(|_| !self.clocks.is_transferee)?;
        Some(ClockReading {
            wall_ms: self.now.wrapping_add_signed(own),
            verdict: self.verdict(own),
        })
    }

    pub(super) fn note_clock(&mut self, message: &Message) {
        let reading = message.clock().map(|it| (offset(it.wall_ms, self.now), it.verdict));
        let is_current = message.raft.term >= self.term();
        match message.raft.msg_type {
            MessageType::MsgHeartbeat if is_current && message.has_lease => {
                let leader = reading.map(|(offset, _)| offset);
                self.clocks = Clocks { own: self.clocks.own, leader, ..Clocks::default() };
            }
            MessageType::MsgTimeoutNow if is_current => self.clocks.is_transferee = true,
            _ if message.is_of_election() => {
                self.clocks.voters.remove(&message.from());
                if let Some(reading) = reading.filter(|_| self.has_vote(message.from())) {
                    self.clocks.voters.insert(message.from(), reading);
                }
            }
            _ => {}
        }
    }

    fn has_vote(&self, member: u64) -> bool {
        self.raft.raft.prs().conf().voters().contains(member)
    }

    fn verdict(&self, own: i64) -> Verdict {
        let agreeing = self.clocks.voters.iter().filter(|(_, (other, _))| agree(own, *other));
        let agreeing = agreeing.map(|(id, _)| *id).chain([self.settings.node]);
        match self.clocks.leader {
            Some(leader) if agree(own, leader) => Verdict::Right,
            _ if self.raft.raft.prs().has_quorum(&agreeing.collect()) => Verdict::Right,
            Some(_) => Verdict::Wrong,
            None => Verdict::Unknown,
        }
    }

    /// `Greater` if this member's clock is better than that of `member`.
    pub(super) fn compare_clock(&self, member: u64) -> Ordering {
        match self.clocks.own.zip(self.clocks.voters.get(&member)) {
            Some((own, (other, verdict))) if !agree(own, *other) => self.verdict(own).cmp(verdict),
            _ => Ordering::Equal,
        }
    }

    /// Whether a candidate gets no pre-vote, because this member can lead with a better clock.
    pub(super) fn refuses_clock(&self, request: &RaftMessage) -> bool {
        request.msg_type == MessageType::MsgRequestPreVote
            && self.compare_clock(request.from).is_gt()
            && (self.last().term, self.last().number) >= (request.log_term, request.index)
            && self.silence < MAX_REFUSAL_ELECTIONS * self.settings.election_ticks
            // A candidate of an earlier term has to learn of this one.
            && request.term > self.term()
            && self.raft.raft.promotable()
            && self.may_campaign()
            && !self.delays_campaign()
    }

    /// Call when this member has been elected, which its log may have required despite its clock.
    pub(super) fn plan_handover(&mut self) {
        // An operator may have forced the transfer, because this clock is the right one.
        let was_chosen = std::mem::take(&mut self.clocks.is_transferee);
        let yields = !was_chosen && self.successors().next().is_some();
        let until = self.now + MAX_HANDOVER_ELECTIONS * self.settings.election_ms();
        self.clocks.handover_until = yields.then_some(until);
    }

    /// A failed transfer ends the term, so it begins only when the successor has caught up.
    pub(super) fn continue_handover(&mut self) {
        self.clocks.handover_until.take_if(|until| self.now >= *until);
        if !self.yields_to_better_clock()
            || !self.raft.raft.commit_to_current_term()
            || self.is_transferring()
        {
            return;
        }
        let successor = self.successors().find(|id| self.matched(*id) >= self.committed());
        if let Some(successor) = successor {
            self.begin_resignation(successor);
        }
    }

    fn successors(&self) -> impl Iterator<Item = u64> {
        self.clocks.voters.keys().copied().filter(|&id| {
            let is_unfit =
                self.is_peer_impaired(id) || self.is_peer_corrupt(id) || self.is_peer_lossy(id);
            self.compare_clock(id).is_lt() && self.has_vote(id) && !is_unfit
        })
    }
}
