//! Replication: stores that share a log.
//!
//! The leader accepts writes as a standalone store does. *Followers* receive its frames, write them
//! at the same addresses of their own logs, and index their records. Nothing is durable on any
//! store until a [`Replication`] reports that a majority has it. Leader election happens elsewhere.
//!
//! A store that is opened with an [`Replication`] follows until [`Engine::lead`] is called. A store
//! that has led, or has frames that the next leader lacks, is reopened without those frames: see
//! [`Options::last_frame`].
//!
//! [`Options::last_frame`]: crate::Options::last_frame

mod indexing;
mod receive;

use crossbeam_epoch as epoch;

pub use crate::format::error::ReceiveError;
pub use crate::format::names::OWNER_FILE;
pub use crate::format::record::manifest::Identity;
pub use crate::log::replication::{FrameInfo, LogEnd, Replication};
pub use crate::store::access::FollowerRead;

use crate::Lsn;
use crate::engine::Engine;
use crate::format::error::{CloseError, Failure};
use crate::format::record::Kind;
use crate::format::spaces::RESERVED;
use crate::log::{Waiter, Write};

impl Engine {
    /// The value to pass to [`Engine::wait_durable`] for a reply that depends on the log up to
    /// `position`: that position, or a ticket if [`Replication::confirms_reads`].
    #[inline]
    pub fn hold_reply(&self, position: Lsn) -> Lsn {
        self.core().log.hold_reply(position)
    }

    /// See [`Replication::confirms_reads`].
    #[inline]
    pub fn confirms_reads(&self) -> bool {
        self.core().log.confirms_reads()
    }

    /// The ticket of the replies that wait for a confirmation round to begin, if there are any.
    pub fn take_unconfirmed(&self) -> Option<Lsn> {
        self.core().log.take_unconfirmed()
    }

    /// Reports that a round begun after this ticket was taken has confirmed this store as leader.
    pub fn confirm(&self, ticket: Lsn) {
        self.core().log.confirm(ticket);
    }

    /// Whether this store is a follower.
    pub fn follows(&self) -> bool {
        self.core().log.follows()
    }

    /// Calls `waiter` once every write that was acknowledged before this call is durable in this
    /// store, or with an error if that cannot be established soon. Without a waiter, this only
    /// lowers [`Engine::staleness_ms`]. Returns false, and drops the waiter, if the store is known
    /// to lag or is closed.
    pub fn read_barrier(&self, waiter: Option<Waiter>) -> bool {
        self.core().log.request_barrier(self.core().time.steady_ms(), waiter)
    }

    /// This store has every write that was acknowledged at least this many milliseconds ago.
    pub fn staleness_ms(&self) -> Option<u64> {
        let fresh_at_ms = self.core().log.fresh_at_ms()?;
        // Both times are rounded down.
        Some(self.core().time.steady_ms().saturating_sub(fresh_at_ms) + 1)
    }

    /// Begins a round for all barriers that have been requested, if any, and returns its number.
    pub fn take_barrier(&self) -> Option<u64> {
        self.core().log.take_barrier()
    }

    /// `frame` was the commit index at some moment after the last round was taken.
    pub fn grant_barrier(&self, frame: u64) {
        self.core().log.grant_barrier(frame);
    }

    /// Fails the barriers up to this round that have not been passed.
    pub fn refuse_barrier(&self, round: u64) {
        self.core().log.refuse_barrier(round);
    }

    /// Fails the barriers that have waited for longer than this.
    pub fn refuse_barriers_older_than(&self, age_ms: u64) {
        let before_ms = self.core().time.steady_ms().saturating_sub(age_ms);
        self.core().log.refuse_barriers_before(before_ms);
    }

    /// Keeps compaction away from the log from `address` on, which other stores may still lack.
    pub fn keep_from(&self, address: Lsn) {
        self.core().retention.require_from(address);
    }

    /// On a leader: an address before which no reader of the log needs it, such as a consumer of
    /// changes or the archive. They would continue on the next leader. It may be far too low.
    pub fn read_from(&self) -> Lsn {
        self.core().retention.read_from()
    }

    /// The identity that all stores with this log share.
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// The end of a replicated store's log at the time when the store was opened.
    pub fn log_end(&self) -> LogEnd {
        self.log_end.clone()
    }

    /// Reports that a majority has all frames up to `number`.
    pub fn commit(&self, number: u64) {
        self.core().log.commit(number, self.core().time.now_ms());
    }

    /// Begins a term, which must be higher than all earlier ones, and accepts writes from now on.
    /// They become durable only once a majority has the frame that this call writes.
    ///
    /// # Errors
    /// The frame could not be written: the log has failed.
    pub fn lead(&self, term: u32) -> Result<(), CloseError> {
        let begun = self.with_committer(|committer| committer.lead(term));
        self.core().time.lead(self.core().expiry.marks().horizon_ms());
        self.core().log.expiry_holds.follow(false);
        match (begun, self.core().log.failure()) {
            (_, Some(failure)) => Err(CloseError::Failed(failure.0.clone())),
            (None, None) => Err(CloseError::Failed("the store is closed".into())),
            (Some(()), None) => Ok(()),
        }
    }

    /// Makes sure that a leader seals another frame soon, without changing any data. Returns false
    /// if the log takes no writes at the moment.
    pub fn force_frame(&self) -> bool {
        let log = &self.core().log;
        // A tombstone, because deletions are admitted on a full disk.
        let tombstone = Write {
            kind: Kind::Delete,
            space: RESERVED,
            tag: 0,
            expiry_ms: 0,
            key: b"no-op",
            lead: &[0; 8],
            value: &[],
        };
        let is_written = log.append(&[tombstone], &epoch::pin(), |_, _| ()).is_ok();
        log.kick_now();
        is_written
    }

    /// Fails the log and all its waiters, because another store has taken it over. Uncommitted data
    /// that this store has exposed may be lost, so it must be reopened.
    pub fn abandon(&self, why: &str) {
        self.core().log.fail(Failure(why.into()));
    }
}
