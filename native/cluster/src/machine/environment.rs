//! The interfaces for all side effects of the state machine, except reading and writing MEMBER.

use ferric_consensus::{FrameId, Message};
use ferric_engine::replica::LogEnd;

use super::OriginValues;
use crate::backlog::BacklogCharge;
use crate::status::NodeRole;

/// Another node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Peer {
    /// Its name.
    pub name: String,
    /// Where it listens, `host:port`.
    pub address: String,
}

/// A node's clock, network and host. No method blocks.
pub trait Environment {
    /// An open store.
    type Store: Store;

    /// Milliseconds on a clock that never goes back and runs while the machine is suspended.
    fn now_ms(&self) -> u64;

    /// Milliseconds since 1970 on the clock that expires keys. With `None`, elections ignore it.
    fn wall_ms(&self) -> Option<u64>;

    /// Whether the watchdog has found a thread of this process that makes no progress.
    fn is_stuck(&self) -> bool {
        false
    }

    /// A random number, distinct from those of other nodes.
    fn random(&mut self) -> u64;

    /// Keeps connections to exactly these peers. Every handshake, in either direction, results in
    /// [`crate::Event::HandshakeDone`]. The handshake is repeated with a peer that belongs to another
    /// cluster, or to none.
    fn connect(&mut self, peers: &[Peer]);

    /// Closes the connections from other nodes, except for these IDs.
    fn disconnect_except(&mut self, ids: &[u64]);

    /// Sends a message with the frames that it lists. It may be lost.
    fn send(&mut self, peer: &str, message: Message);

    /// Sends the member `id` a snapshot of the committed frames, which include `last`, and reports
    /// [`crate::Event::SnapshotSent`].
    fn send_snapshot(&mut self, id: u64, peer: &Peer, version: u32, last: FrameId);

    /// Makes the current transfer fail soon. Called repeatedly until the transfer has ended.
    fn cancel_snapshot(&mut self);

    /// Removes the store that a snapshot has replaced.
    fn remove_old_store(&mut self);

    /// Removes the stores that were set aside because they did not open.
    fn remove_quarantined_stores(&mut self);

    /// Writes these values to the marker [`super::ORIGIN_MARKER`]. Returns false if earlier ones
    /// are still being written.
    fn save_origin(&mut self, values: OriginValues) -> bool;

    /// Asks the host to close the store and reopen it, as [`super::PublishedState::opening`] specifies.
    fn reopen(&mut self);

    /// Reports that the node's role or its leader has changed.
    fn changed(&mut self, role: NodeRole);
}

/// A store with a replicated log. No method blocks. Dropping it ends the node's use of the store.
pub trait Store {
    /// The end of the log when the store was opened.
    fn log_end(&self) -> LogEnd;

    /// Appends the leader's frames, and reports [`crate::Event::Written`] or
    /// [`crate::Event::AppendFailed`].
    fn append(&mut self, frames: Vec<u8>, charge: BacklogCharge);

    /// After all pending appends, writes the first frame of `term` and reports
    /// [`crate::Event::Prepared`]. From then on the store seals frames of its own.
    fn lead(&mut self, term: u32);

    /// Keeps expired keys until [`Store::resume_expiry`], or until the store is reopened.
    fn hold_expiry(&mut self) {}

    /// Ends that hold, if there is one.
    fn resume_expiry(&mut self) {}

    /// Seals a frame soon, even if no client writes.
    fn force_frame(&mut self);

    /// The frames up to `number` are committed, so their replies may be sent.
    fn commit(&mut self, number: u64);

    /// Fails all pending replies and all later writes.
    fn abandon(&mut self, reason: &str);

    /// Why the log accepts no more frames, if it has failed or was abandoned.
    fn failure(&self) -> Option<String>;

    /// The location of a known corruption in the store's files. It is still known after reopening.
    fn corruption(&self) -> Option<String>;

    /// Whether it refuses writes for lack of disk space.
    fn is_full(&self) -> bool;

    /// Whether it has writes that are not committed, in a frame or not.
    fn has_uncommitted_writes(&self) -> bool;

    /// The log position up to which everything is committed.
    fn committed_position(&self) -> u64;

    /// How many bytes of log the store can afford to retain for other nodes.
    fn keepable_log(&self) -> u64;

    /// The position before which the log must not be retained for other nodes.
    fn keepable_from(&self) -> u64 {
        0
    }

    /// On a leader: a position before which its own readers do not need the log.
    fn read_from(&self) -> u64;

    /// Compaction must keep the log from this position on.
    fn keep_from(&mut self, position: u64);

    /// The ticket of the replies that wait for a ReadIndex round, if there are any.
    fn take_unconfirmed(&mut self) -> Option<u64>;

    /// Releases the replies up to this ticket.
    fn confirm(&mut self, ticket: u64);

    /// Begins a round for the read barriers that have been requested, if any.
    fn take_barrier(&mut self) -> Option<u64>;

    /// Releases the last round once the frames up to `number` are committed and applied.
    fn grant_barrier(&mut self, number: u64);

    /// Fails the barriers up to this round that have not been released.
    fn refuse_barrier(&mut self, round: u64);
}
