//! Erasure: compaction that leaves nothing which was deleted, overwritten or expired before it.
//!
//! The leader first makes sure that all such data is in dead records: it lets expired keys be
//! removed, and erases the [remains](crate::Remains) within live values. Then it begins a segment,
//! the [`Boundary`]. Every store of that log can now erase by itself, at any later time.

use std::sync::atomic::Ordering;

use crate::format::error::WriteError;
use crate::format::version::Format;
pub use crate::maintenance::compaction::Boundary;
use crate::maintenance::compaction::Throttle;
pub use crate::maintenance::maintain::{Awaited, Progress};
use crate::maintenance::sweep::has_expired_keys;
pub use crate::store::pages::PageErasure;
use crate::store::pages::erase_within;
use crate::{Engine, Lsn};

impl Engine {
    /// Whether a leader has yet to remove keys that expired until `time_ms`. The answer can be true
    /// for two seconds too long.
    pub fn has_expired_keys(&self, time_ms: u64) -> bool {
        has_expired_keys(self.core(), time_ms)
    }

    /// False while expired data stays until a source removes it, or until sweeping is turned on.
    pub fn removes_expired_data(&self) -> bool {
        self.core().expiry.is_sweeping() && !self.has_source()
    }

    /// Erases the remains in the values of this name that have no pages. Blocks.
    ///
    /// # Errors
    /// As for [`Engine::erase_in_pages`].
    pub fn erase_within(&self, name: &[u8]) -> Result<(), WriteError> {
        if self.format() < Format::V5 {
            return Ok(());
        }
        erase_within(self.core(), name, 0, &mut self.compaction_pace())
    }

    /// Continues to erase the remains in values with pages, and to delete unused pages. Blocks for
    /// one value and its copies, and returns false if none is left.
    ///
    /// # Errors
    /// See [`WriteError`], which is `Closed` also if compaction is paused. The call can be repeated.
    pub fn erase_in_pages(&self, state: &mut PageErasure) -> Result<bool, WriteError> {
        state.step(self.core(), &self.pages, &mut self.compaction_pace())
    }

    fn compaction_pace(&self) -> impl FnMut(usize) -> bool {
        let mut throttle = Throttle::new(&self.maintainer.compaction, self.merge_rate);
        move |bytes| throttle.spend(bytes as u64).is_ok()
    }

    /// Makes the next write, which the caller has to provide, the first after a boundary. The last
    /// remains were erased before the position `cleaned`.
    ///
    /// # Errors
    /// `Full` if the disk has no space for a segment, or else `Busy`: the call has to be repeated.
    pub fn set_boundary(&self, cleaned: Lsn, time_ms: u64) -> Result<Boundary, WriteError> {
        let core = self.core();
        // A base that is still being written may be of an earlier state of its value.
        if core.collections.objects().rewriting_from() < cleaned {
            return Err(WriteError::Busy);
        }
        if core.log.admission.is_refusing() || !self.disk().budget().affords_new_segment(0) {
            return Err(WriteError::Full);
        }
        // Followers remove only the expired keys that a mark covers.
        core.expiry.marks().force_deferred(&core.log).map_err(|_| WriteError::Busy)?;
        let (address, sequence) = core.log.begin_segment()?;
        Ok(Boundary { address, sequence, time_ms })
    }

    /// Begins to erase up to a boundary of this log, unless that is under way, and returns the
    /// progress. The index must have a write from after the boundary.
    pub fn erase_before(&self, boundary: Boundary) -> Progress {
        self.maintainer.erase_before(boundary)
    }

    /// Whether the store has a part of the log before a boundary.
    pub fn has_log_before(&self, boundary: Boundary) -> bool {
        let segments = &self.core().log.segments;
        segments.states().iter().any(|state| segments.start(state.number) < boundary.address)
    }

    /// The address before which the log may not be kept for other nodes, because it is to be erased.
    pub fn keepable_from(&self) -> Lsn {
        self.maintainer.unkept_before.load(Ordering::Relaxed)
    }
}
