//! The inputs of the [state machine](crate::machine), besides ticks.

use std::sync::mpsc::SyncSender;

use ferric_consensus::{FrameId, Message};
use ferric_engine::replica::FrameInfo;

use crate::backlog::BacklogCharge;
use crate::hello::Hello;

/// An input of the state machine.
pub enum Event {
    /// A handshake with another node has completed.
    HandshakeDone(Box<Hello>),
    /// A Raft message has arrived.
    Message(Box<Received>),
    /// Replies wait for a majority to confirm that this node leads.
    ConfirmationWanted,
    /// Reads wait for a barrier.
    BarrierWanted,
    /// A connection on which this member sent Raft messages has ended, and none has replaced it.
    Disconnected(u64),
    /// The store is about to write a frame of its own.
    Sealed(FrameInfo),
    /// The store has synced all frames up to this number. The last one is of this term.
    Written(u64, u32),
    /// The store accepts writes in this term.
    Prepared(u32),
    /// The store cannot apply the leader's frames, for this reason.
    AppendFailed(String),
    /// The store does not open because it is corrupt at this location. The reply says whether the
    /// host must wait until [`crate::machine::OpenPlan::is_withheld`] is false, and then retry.
    Unopenable(String, SyncSender<bool>),
    /// A snapshot is complete on this node's disk. The reply says whether it was installed.
    SnapshotReceived(Snapshot, SyncSender<bool>),
    /// The transfer of a snapshot to this member has ended, successfully or not.
    SnapshotSent(u64, bool),
    /// The store is about to be closed, so its errors are no reason to reopen it.
    Closing,
    /// The store is closed. Answered when the node no longer uses it.
    Detach(SyncSender<()>),
    /// The node is shutting down. The reply says whether another node has taken over leadership.
    LeadershipTransfer(SyncSender<bool>),
    /// An operator's command. Answered when it has been started or refused.
    Command(Command, SyncSender<Result<(), Refusal>>),
}

/// A Raft message with its frames.
pub struct Received {
    /// The cluster that both nodes belonged to when they connected.
    pub cluster: u128,
    /// The message.
    pub message: Message,
    /// The frames that the message lists, concatenated.
    pub frames: Vec<u8>,
    /// Counts the frames against the follower's backlog.
    pub charge: BacklogCharge,
}

/// A store that another node has sent.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// A frame that the snapshot is known to contain.
    pub last: FrameId,
    /// The name of its subdirectory in the node's directory.
    pub store: &'static str,
    /// The sender's [`crate::machine::PublishedState::snapshot_header`], read after the snapshot was taken.
    pub header: Vec<u8>,
}

/// An operator's command. Those that change the members or the leader must run on the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Adds the blank node with this name and address as a learner.
    Add(String, String),
    /// Adds the blank node that has a member's name as a learner.
    Replace(String),
    /// Makes the learner with this name a voter, replacing any other voter with that name.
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
    /// Lets this node form a new cluster without data, although its settings forbid that.
    Bootstrap,
    /// Makes this node form a new cluster of these nodes, with the store that has been put into its
    /// directory since it started. Each has a name, and an address unless the settings list it.
    Found(Vec<(String, Option<String>)>),
    /// Lets this node count toward a majority although its directory is a copy.
    AcceptCopy,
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
            Command::Bootstrap => f.write_str("bootstrap"),
            Command::Found(nodes) => write!(f, "form a group of {} nodes", nodes.len()),
            Command::AcceptCopy => f.write_str("accept a copy"),
        }
    }
}

/// Why a command was not started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// A retry may succeed without operator action.
    #[error("{0}")]
    NotYet(String),
    /// A retry fails until the cause is removed.
    #[error("{0}")]
    Invalid(String),
}
