//! The actions that a [`crate::ReplicaSet`] asks its caller to carry out.

use thiserror::Error;

use crate::frame::{FrameId, Members};
use crate::message::Message;
use crate::pending::TermAndVote;

/// Carry these out in the order of the fields. `write` and `hard_state` may run concurrently.
#[must_use]
#[derive(Debug, Default)]
pub struct Actions {
    /// The node's new role.
    pub role: Option<Role>,
    /// Only for the message that was just received: truncate the log at this frame, if it is that
    /// long, and write the message's frames from there on. Then call
    /// [`crate::ReplicaSet::frames_written`].
    pub write: Option<u64>,
    /// The hard state to write to MEMBER. Then call [`crate::ReplicaSet::hard_state_written`].
    pub hard_state: Option<TermAndVote>,
    /// Messages that may be sent at once, each with the frames that it lists.
    pub send: Vec<Message>,
    /// All frames up to this one are committed, and on this node's disk.
    pub committed: Option<u64>,
    /// The members after a committed change, and the frame of that change. MEMBER must have them
    /// before compaction removes that frame.
    pub members: Option<(Members, FrameId)>,
    /// Reads with a ticket up to this one may be answered.
    pub confirmed: Option<u64>,
    /// The answer to [`crate::ReplicaSet::request_read_index`].
    pub read_index: Option<u64>,
    /// Members that need a snapshot, because compaction has removed frames that they lack.
    pub behind: Vec<u64>,
    /// The leader's log differs from this one from this frame on, and never replaces it in place.
    /// Keep the store, and continue on an empty one with [`crate::Log::needs_snapshot`].
    pub diverged: Option<u64>,
    /// The frames from this one on are about to be discarded, and this member cannot rule out that
    /// they were committed. Repeated until they are gone.
    pub doubtful: Option<u64>,
}

/// A node's role in its Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The engine must open the term with an empty frame at once, and pass it to
    /// [`crate::ReplicaSet::sealed`]; nothing is sent before that. The node accepts commands when
    /// that frame is committed.
    Leader {
        /// The term's first frame.
        opening: FrameId,
    },
    /// A former leader accepts no more writes, and truncates its log after `end`: the group can
    /// never learn of later frames.
    Follower {
        /// The leader, if it is known.
        leader: Option<u64>,
        /// The last frame of this node's log.
        end: FrameId,
    },
}

/// Why the replica set refuses a request or a message.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum Refused {
    /// This node does not lead.
    #[error("this node is not the leader")]
    NotLeading,
    /// The engine and its group disagree about the log.
    #[error("expected frame {expected}, got frame {got}")]
    WrongNumber {
        /// The number of the sealed frame.
        got: u64,
        /// The number that the next frame should have.
        expected: u64,
    },
    /// The node with this ID is not a voter.
    #[error("{0} is not a voting member")]
    NoVoter(u64),
    /// Only one membership change may be in progress.
    #[error("a membership change is already in progress")]
    Changing,
    /// The change names no member.
    #[error("the membership change is empty")]
    NoChange,
    /// There is no change in progress to finish.
    #[error("no membership change is in progress")]
    NotChanging,
    /// The change would leave no voter.
    #[error("a group needs at least one voting member")]
    NoVoters,
    /// A message that no member of this group can have sent.
    #[error("invalid Raft message: {0}")]
    InvalidMessage(&'static str),
}
