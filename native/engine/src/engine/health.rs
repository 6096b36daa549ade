//! Starts the scrub, reports what it has found, and checks the invariants of higher layers.

use crate::engine::Engine;
use crate::format::error::Corruption;
use crate::store::corruption::ScrubStatus;

impl Engine {
    /// Returns `holds`. If it is false, the description is logged and becomes
    /// [`Engine::failure`]: writes are refused until the store is reopened, and reads continue.
    #[inline]
    pub fn check_invariant(&self, holds: bool, describe: impl FnOnce() -> String) -> bool {
        self.core().log.check_invariant(holds, describe)
    }

    /// The store's corrupt files, each with one corrupt location. Empty if none is known. Takes no
    /// shard lock and does no I/O.
    ///
    /// A file stays listed, even across a restart, until compaction has removed it or the scrub has
    /// read it intact.
    pub fn corruption(&self) -> Vec<Corruption> {
        self.core().corruption()
    }

    /// Records corruption that was found in a file of this store, or in a backup's file of the same
    /// name. A checkpoint or the list of segments is verified and rewritten instead.
    pub fn report_corruption(&self, corruption: Corruption) {
        self.core().report(self.files(), corruption);
    }

    /// Begins a new pass of the scrub at its highest rate. It has ended when
    /// [`ScrubStatus::finished`] has reached the returned ticket.
    pub fn scrub_now(&self) -> u64 {
        self.core().health.scrub().update(|state| {
            state.requested += 1;
            state.requested
        })
    }

    /// The scrub's progress.
    pub fn scrub_status(&self) -> ScrubStatus {
        self.core().scrub_status()
    }
}
