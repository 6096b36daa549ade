//! What a move needs of the leader of a group. The server implements it, and so does the
//! simulation.

use crate::map::GroupId;
use crate::moves::{Incoming, Move, MoveChange};
use crate::record::Record;
use crate::slots::SlotSet;

/// Why a step of a move has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyError {
    /// A new session can continue where this one has stopped.
    Interrupted(String),
    /// The data that has been copied cannot be brought up to date.
    Outdated(String),
}

impl From<String> for CopyError {
    fn from(reason: String) -> CopyError {
        CopyError::Interrupted(reason)
    }
}

/// How far a source has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Some data has never been sent.
    Copying,
    /// This many bytes of changes remain.
    CatchingUp(u64),
    /// With this batch, the target has every write from before the batch was asked for.
    CaughtUp,
}

/// The next data of a move.
#[derive(Clone, Debug)]
pub struct Batch {
    /// For [`Leader::apply`]. It has only committed writes.
    pub data: Vec<u8>,
    /// What remains after it.
    pub stage: Stage,
    /// The address from which the log is needed once the target has committed it.
    pub held_log: u64,
    /// The keys that the attempt has copied so far.
    pub keys: u64,
    /// The bytes that it has sent so far.
    pub bytes: u64,
}

/// A group's leader. Any method may fail because it has lost its leadership, and a commit may take
/// effect although it fails.
#[expect(clippy::missing_errors_doc, reason = "each error is a reason for the operator")]
pub trait Leader {
    /// The committed record, after it has accounted for the map.
    fn record(&mut self) -> Result<Record, String>;

    /// Commits a change. A handover fails unless its slots have been paused since the last batch.
    fn commit(&mut self, change: MoveChange) -> Result<Record, String>;

    /// Commits a write, which proves without a clock that no other node has led before the call.
    fn confirm(&mut self) -> Result<(), String>;

    /// Whether its map has retired this group.
    fn is_retired(&self, group: GroupId) -> bool;

    /// The wall clock.
    fn clock_ms(&self) -> u64;

    /// A random number.
    fn random(&mut self) -> u64;

    /// Whether clients have run commands since the last call.
    fn has_clients(&mut self) -> bool;

    /// On the source: begins to read the keys from a checkpoint. Returns [`Batch::held_log`].
    /// The last two arguments are those of [`crate::Reply::Begun`].
    fn open_source(
        &mut self,
        outgoing: &Move,
        checkpoint: &[u8],
        follows_flushes: bool,
    ) -> Result<u64, CopyError>;

    /// About `max_bytes` of data, given the keys that the target has rejected.
    fn next_batch(&mut self, max_bytes: usize, rejected: &[u8]) -> Result<Batch, CopyError>;

    /// Holds the commands for these slots. False if an earlier command is still running.
    fn pause(&mut self, slots: &SlotSet) -> bool;

    /// Ends a pause, if there is one.
    fn resume(&mut self);

    /// On the target: begins a session, and returns the checkpoint of this attempt.
    fn open_target(&mut self, incoming: &Incoming) -> Result<Vec<u8>, CopyError>;

    /// Commits a batch, and returns the keys that it rejects. Fails if the leadership or the
    /// incoming move has changed since the session began.
    fn apply(&mut self, data: &[u8]) -> Result<Vec<u8>, CopyError>;

    /// Waits until the disk has time for background work, and returns how many of `bytes` the next
    /// batch may have.
    fn pace(&mut self, bytes: usize) -> usize {
        bytes
    }

    /// Notes that the target has all data, and returns [`crate::Seal::feed_cursor`].
    fn seal(&mut self) -> Result<Vec<u8>, CopyError>;
}
