//! Frames as the consensus layer sees them, and the membership changes that some of them carry.

use protobuf::Message as _;
use raft::eraftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState,
};

/// The number and term of a frame. Together they identify it and all frames before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct FrameId {
    /// Consecutive, from 1.
    pub number: u64,
    /// The term of the leader that wrote the frame.
    pub term: u64,
}

impl FrameId {
    /// Whether a log that ends with this frame is more up to date, by Raft's election rule, than
    /// one that ends with `other`.
    #[must_use]
    pub fn is_after(self, other: FrameId) -> bool {
        (self.term, self.number) > (other.term, other.number)
    }

    /// An upper bound for every frame of `term`. As [`crate::Log::expected`], it says that a member
    /// has lost its log and does not know how much of that term it had acknowledged.
    #[must_use]
    pub fn end_of_term(term: u64) -> FrameId {
        FrameId { number: u64::MAX, term }
    }

    /// Whether this is such a bound.
    #[must_use]
    pub fn is_end_of_term(self) -> bool {
        self.number == u64::MAX
    }
}

/// A frame of the engine's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame {
    /// Number and term.
    pub id: FrameId,
    /// The frame's position in the log, which is the same on every member.
    pub address: u64,
    /// Bytes, without the padding to the next block.
    pub len: u64,
}

/// The voters and learners of a Raft group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// A majority of these elects a leader and commits a frame.
    pub voters: Vec<u64>,
    /// These receive all frames and do not vote.
    pub learners: Vec<u64>,
    /// The outgoing voters of a joint configuration. A majority of these is required too.
    pub leaving: Vec<u64>,
    /// Voters of `leaving` that will be learners.
    pub demoted: Vec<u64>,
}

impl Members {
    /// Members that all vote.
    #[must_use]
    pub fn voting(voters: &[u64]) -> Members {
        Members { voters: voters.to_vec(), ..Members::default() }
    }

    /// Whether `id` votes, in the new or in the outgoing set.
    #[must_use]
    pub fn votes(&self, id: u64) -> bool {
        self.voters.contains(&id) || self.leaving.contains(&id)
    }

    /// Whether `id` is a voter or a learner.
    #[must_use]
    pub fn contains(&self, id: u64) -> bool {
        self.votes(id) || self.learners.contains(&id)
    }

    /// The members after `change`.
    #[must_use]
    pub fn after(&self, change: &Change) -> Members {
        let Members { voters: old, learners: old_learners, demoted, .. } = self;
        let Change::Begin { voters, learners, removed, .. } = change else {
            let learners = [&old_learners[..], demoted].concat();
            return Members { learners, ..Members::voting(old) };
        };
        let is_unchanged =
            |id: &&u64| ![voters, learners, removed].iter().any(|it| it.contains(id));
        let stays = |id: &&u64| !removed.contains(id);
        let (demoted, added): (Vec<u64>, Vec<u64>) =
            learners.iter().filter(stays).partition(|id| old.contains(id));
        let promoted = voters.iter().filter(stays).filter(|id| !learners.contains(id));
        Members {
            voters: old.iter().filter(is_unchanged).chain(promoted).copied().collect(),
            learners: old_learners.iter().filter(is_unchanged).copied().chain(added).collect(),
            leaving: old.clone(),
            demoted,
        }
    }

    pub(crate) fn of(state: ConfState) -> Members {
        Members {
            voters: state.voters,
            learners: state.learners,
            leaving: state.voters_outgoing,
            demoted: state.learners_next,
        }
    }

    pub(crate) fn state(&self) -> ConfState {
        ConfState {
            voters: self.voters.clone(),
            learners: self.learners.clone(),
            voters_outgoing: self.leaving.clone(),
            learners_next: self.demoted.clone(),
            auto_leave: false,
        }
    }
}

/// A membership change that a frame carries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Enters a joint configuration: once it is committed, both voter sets must have a majority.
    Begin {
        /// The nodes that become voters.
        voters: Vec<u64>,
        /// The nodes that become learners.
        learners: Vec<u64>,
        /// The nodes that are removed.
        removed: Vec<u64>,
        /// The caller's own description of the change, at most [`Change::MAX_CONTEXT`] bytes.
        context: Vec<u8>,
    },
    /// Leaves the joint configuration, so that only the new voters count.
    Finish,
}

impl Change {
    /// The longest context of a change, in bytes.
    pub const MAX_CONTEXT: usize = 12 << 10;

    /// Never a change that `raft` would finish with an entry of its own, since only the committer
    /// numbers frames.
    pub(crate) fn to_raft(&self) -> ConfChangeV2 {
        let Change::Begin { voters, learners, removed, context } = self else {
            return ConfChangeV2::default();
        };
        let kinds = [
            (voters, ConfChangeType::AddNode),
            (learners, ConfChangeType::AddLearnerNode),
            (removed, ConfChangeType::RemoveNode),
        ];
        let changes = kinds.into_iter().flat_map(|(ids, change_type)| {
            ids.iter().map(move |&node_id| ConfChangeSingle { change_type, node_id })
        });
        ConfChangeV2 {
            transition: ConfChangeTransition::Explicit,
            changes: changes.collect(),
            context: context.clone(),
        }
    }

    /// Encodes the change as the data of a `raft` entry.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.to_raft().write_to_bytes().unwrap_or_default()
    }

    /// Reads what [`Change::encode`] returned. `None` if the bytes are malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Change> {
        let mut change = ConfChangeV2::default();
        change.merge_from_bytes(bytes).ok()?;
        let ids = |kind| {
            let of_kind = change.changes.iter().filter(|single| single.change_type == kind);
            of_kind.map(|single| single.node_id).collect()
        };
        Some(if change.leave_joint() {
            Change::Finish
        } else {
            Change::Begin {
                voters: ids(ConfChangeType::AddNode),
                learners: ids(ConfChangeType::AddLearnerNode),
                removed: ids(ConfChangeType::RemoveNode),
                context: change.context.clone(),
            }
        })
    }
}
