//! The inputs of the [state machine](crate::machine), besides ticks.

use std::sync::mpsc::SyncSender;

use ferric_consensus::{FrameId, Message};
use ferric_engine::replica::FrameAt;

use crate::backlog::Charge;
use crate::greeting::Greeting;

/// Something that has happened to a node.
pub enum Event {
    /// A handshake with another node has completed.
    Met(Box<Greeting>),
    /// A Raft message has arrived.
    Message(Box<Received>),
    /// Replies wait for a majority to confirm that this node leads.
    ConfirmationWanted,
    /// Reads wait for a barrier.
    BarrierWanted,
    /// A connection on which this member sent Raft messages has ended, and none has replaced it.
    Disconnected(u64),
    /// The store is about to write a frame of its own.
    Sealed(FrameAt),
    /// The store's disk has all frames up to this number, which is of this term.
    Written(u64, u32),
    /// The store takes writes in this term.
    Prepared(u32),
    /// The store cannot apply the leader's frames, for this reason.
    Lost(String),
    /// The store does not open because it is corrupt at this place. The answer says whether the
    /// host is to wait until [`crate::machine::Opening::is_withheld`] is false, and try again.
    Unopenable(String, SyncSender<bool>),
    /// A snapshot is complete on this node's disk. The answer says whether it is installed.
    SnapshotReceived(Snapshot, SyncSender<bool>),
    /// The transfer of a snapshot to this member has ended, successfully or not.
    SnapshotSent(u64, bool),
    /// The store is about to be closed, so its refusals are no reason to reopen it.
    Closing,
    /// The store is closed. Answered when the node no longer uses it.
    Detach(SyncSender<()>),
    /// The node is shutting down. The answer says whether another node has taken over.
    HandOver(SyncSender<bool>),
    /// An operator's command. Answered when it has been started or refused.
    Command(Command, SyncSender<Result<(), Refusal>>),
}

/// A Raft message with its frames.
pub struct Received {
    /// The cluster that both nodes belonged to when they connected.
    pub cluster: u128,
    /// The message.
    pub message: Message,
    /// The frames that it lists, one after the other.
    pub frames: Vec<u8>,
    /// Counts them against the follower's backlog.
    pub charge: Charge,
}

/// A store that another node has sent.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// A frame that it certainly has.
    pub last: FrameId,
    /// Its directory, within the node's.
    pub store: &'static str,
    /// The sender's [`crate::machine::Board::snapshot_header`], read after the snapshot was taken.
    pub header: Vec<u8>,
}

/// What an operator can ask of a node. All but [`Command::Recover`] need the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Adds the blank node with this name and address as a learner.
    Add(String, String),
    /// Adds the blank node that has a member's name as a learner.
    Replace(String),
    /// Makes the learner with this name a voter, in the place of any other with that name.
    Promote(String),
    /// Removes the member with this name.
    Remove(String),
    /// Transfers leadership to this member, or to the best one.
    Transfer(Option<String>),
    /// Only checks whether [`Command::Finalize`] would be accepted.
    CheckFinalize,
    /// Raises the cluster version.
    Finalize,
    /// Makes this node the only member of a new cluster, with its own log.
    Recover,
}

impl std::fmt::Display for Command {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Command::Add(name, address) => write!(f, "add {name} at {address}"),
            Command::Replace(name) => write!(f, "replace {name}"),
            Command::Promote(name) => write!(f, "promote {name} to voter"),
            Command::Remove(name) => write!(f, "remove {name}"),
            Command::Transfer(Some(name)) => write!(f, "transfer leadership to {name}"),
            Command::Transfer(None) => f.write_str("transfer leadership"),
            Command::CheckFinalize | Command::Finalize => f.write_str("finalize"),
            Command::Recover => f.write_str("recover"),
        }
    }
}

/// Why a command was not started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// It may succeed later without anybody's help.
    #[error("{0}")]
    NotYet(String),
    /// Something has to change first.
    #[error("{0}")]
    Invalid(String),
}
