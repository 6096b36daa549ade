//! Messages that must not be sent until the state that they depend on is on disk.

use std::collections::VecDeque;

use crate::frame::FrameId;
use crate::message::Message;
use crate::storage::LogView;

/// Raft's hard state: the term, and this node's vote in it. It never decreases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TermAndVote {
    /// The highest term this node knows of.
    pub term: u64,
    /// The member that got this node's vote, or 0 if it has not voted yet.
    pub vote: u64,
}

impl TermAndVote {
    /// Whether a node that has stored `before` may store this.
    pub(crate) fn may_follow(self, before: TermAndVote) -> bool {
        self.term > before.term || self.term == before.term && [0, self.vote].contains(&before.vote)
    }
}

/// One step of `raft`: the state that must be durable, and the messages to send afterwards.
pub(crate) struct Step {
    /// The number by which the step is reported to `raft` as persisted.
    pub number: u64,
    pub hard_state: TermAndVote,
    /// The last frame that the step added.
    pub last: Option<FrameId>,
    pub messages: Vec<Message>,
}

/// Steps whose frames or votes are being written, in order. While a disk is stalled, the leader
/// repeats its request with each heartbeat, which adds about ten steps per second of a few hundred
/// bytes each.
#[derive(Default)]
pub(crate) struct Pending {
    steps: VecDeque<Step>,
    /// Responses to vote requests. They make no claim about frames, so they do not wait for them: a
    /// member with a full or slow disk still votes.
    votes: Vec<(TermAndVote, Message)>,
    /// The hard state that is in MEMBER.
    hard_state: TermAndVote,
    /// All frames of the log up to this one are on disk.
    frames: u64,
}

impl Pending {
    pub(crate) fn new(hard_state: TermAndVote, frames: u64) -> Pending {
        Pending { steps: VecDeque::new(), votes: Vec::new(), hard_state, frames }
    }

    pub(crate) fn add(&mut self, step: Step) {
        self.steps.push_back(step);
    }

    /// Queues a vote response until `hard_state` is on disk.
    pub(crate) fn add_vote(&mut self, hard_state: TermAndVote, answer: Message) {
        self.votes.push((hard_state, answer));
    }

    /// Removes and returns the vote responses whose hard state is on disk.
    pub(crate) fn votes(&mut self) -> impl Iterator<Item = Message> {
        let on_disk = self.hard_state;
        self.votes
            .extract_if(.., move |(hard_state, _)| *hard_state <= on_disk)
            .map(|(_, answer)| answer)
    }

    pub(crate) fn has(&self, hard_state: TermAndVote) -> bool {
        self.hard_state >= hard_state
    }

    pub(crate) fn hard_state_written(&mut self, hard_state: TermAndVote) {
        self.hard_state = self.hard_state.max(hard_state);
    }

    /// Records that the log is overwritten from `number` on, so those frames are not on disk yet.
    pub(crate) fn truncate(&mut self, number: u64) {
        self.frames = self.frames.min(number - 1);
    }

    /// Records that the frames up to `last` are on disk, unless `last` has been replaced since.
    pub(crate) fn frames_written(&mut self, last: FrameId, log: &LogView) {
        if log.has(last) {
            self.frames = self.frames.max(last.number);
        }
    }

    /// Removes and returns the completed steps. A step whose frames were truncated completes with
    /// the step that truncated them.
    pub(crate) fn done(&mut self, log: &LogView) -> Vec<Step> {
        let on_disk = |last: FrameId| last.number <= self.frames && log.has(last);
        let count = self
            .steps
            .iter()
            .rposition(|step| step.last.is_some_and(on_disk))
            .map_or(0, |newest| newest + 1);
        let rest = self.steps.iter().skip(count).take_while(|step| step.last.is_none()).count();
        let may = self.steps.iter().take(count + rest);
        let count = may.take_while(|step| self.hard_state >= step.hard_state).count();
        self.steps.drain(..count).collect()
    }
}
