//! Moves pins and sets the write ceiling. See [`crate::store::pins`].

use std::sync::atomic::Ordering;

use crate::Lsn;
use crate::engine::Engine;
use crate::store::pins::Pins;

impl Engine {
    /// Moves a pin of [`Options::pins`](crate::Options::pins), or releases it. Does no I/O. A store
    /// that was opened without this pin ignores it.
    pub fn pin(&self, name: &str, from: Option<Lsn>) {
        self.core().retention.pins().set(name, from);
    }

    /// The position of a pin.
    pub fn pinned(&self, name: &str) -> Option<Lsn> {
        self.core().retention.pins().get(name)
    }

    /// Makes writes other than deletions fail with [`WriteError::Full`](crate::WriteError::Full)
    /// once the log has reached `address`. That bounds the log, so from now on the pins hold all of
    /// it, even on a full disk, unless the store is a follower.
    pub fn set_write_ceiling(&self, address: Lsn) {
        self.core().log.admission.ceiling.store(address.min(u64::MAX - 1), Ordering::Relaxed);
    }

    /// Whether the log has reached the write ceiling.
    pub fn is_at_write_ceiling(&self) -> bool {
        let log = &self.core().log;
        Pins::are_firm(log) && log.position() >= log.admission.ceiling.load(Ordering::Relaxed)
    }

    /// Whether the last refused write hit the write ceiling rather than a full disk.
    pub fn was_refused_at_ceiling(&self) -> bool {
        self.core().log.admission.was_at_ceiling.load(Ordering::Relaxed)
    }

    /// The first address of the open segment. A pin at or after it holds nothing yet.
    pub fn open_segment_start(&self) -> Lsn {
        let log = &self.core().log;
        log.segments.start(log.open_segment().number)
    }
}
