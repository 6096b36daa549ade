//! What a member has to do, as its [`crate::ReplicaSet`] says.

use thiserror::Error;

use crate::frame::{FrameId, Members};
use crate::message::Message;
use crate::pending::Ballot;

/// To be done in the order of the fields, `write` and `ballot` at the same time if that is quicker.
#[must_use]
#[derive(Debug, Default)]
pub struct Actions {
    /// It has another role from now on.
    pub role: Option<Role>,
    /// Only for the message that was just received: cut the log at this frame, if it is that long, and write those that came with the
    /// message from there on. Then [`crate::ReplicaSet::frames_written`].
    pub write: Option<u64>,
    /// To be written to MEMBER. Then [`crate::ReplicaSet::ballot_written`].
    pub ballot: Option<Ballot>,
    /// May go out at once, each with the frames that it lists.
    pub send: Vec<Message>,
    /// All frames up to this one are agreed, and on this node's disk.
    pub agreed: Option<u64>,
    /// The members that an agreed frame has left, and which frame that was. MEMBER must have them before merging removes that frame.
    pub members: Option<(Members, FrameId)>,
    /// Reads with a ticket up to this one may be answered.
    pub confirmed: Option<u64>,
    /// The answer to [`crate::ReplicaSet::request_read_index`].
    pub read_index: Option<u64>,
    /// Members that need frames which merging has removed here: each needs a copy of the store.
    pub behind: Vec<u64>,
}

/// What a node is within its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The engine opens the term with an empty frame, at once, and passes it to [`crate::ReplicaSet::sealed`]; nothing is sent before.
    /// It takes commands when that frame is agreed.
    Leader {
        /// That frame.
        opening: FrameId,
    },
    /// A node that was leader takes no more writes, and cuts its log behind `end`: that is all the group may ever hear of.
    Follower {
        /// Who leads, if that is known.
        leader: Option<u64>,
        /// The last frame of its log.
        end: FrameId,
    },
}

/// Why something cannot be done.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum Refused {
    /// Another node leads, or none.
    #[error("this node is not the leader")]
    NotLeading,
    /// The engine and its group disagree about the log.
    #[error("expected frame {expected}, got frame {got}")]
    WrongNumber {
        /// What was sealed.
        got: u64,
        /// What would have followed.
        expected: u64,
    },
    /// It takes part in no vote.
    #[error("{0} is not a voting member")]
    NoVoter(u64),
    /// One change at a time.
    #[error("a membership change is already in progress")]
    Changing,
    /// A change that names nobody.
    #[error("the membership change is empty")]
    NoChange,
    /// No change is under way that could be finished.
    #[error("no membership change is in progress")]
    NotChanging,
    /// Nobody would be left to decide.
    #[error("a group needs at least one voting member")]
    NoVoters,
    /// A message that no member of this group can have sent.
    #[error("invalid Raft message: {0}")]
    Odd(&'static str),
}
