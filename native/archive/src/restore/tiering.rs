//! Keeps a restore within the cloud tier's local limit.
//!
//! The snapshot's merged segments go to the tier one by one. The log after it is appended in
//! portions, between which the store is opened to compact and move what it can.

use std::io::Error as IoError;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ferric_engine::io::Io;
use ferric_engine::{CloudTier, Lsn, Options};

use crate::Result;

/// A portion of the log is at least the limit divided by this, unless the disk is smaller.
const DEFAULT_PORTION_DIVISOR: u64 = 8;
/// Divisor for the smallest portion. If no space can be freed, ever smaller portions would only
/// delay the error.
const MIN_PORTION_DIVISOR: u64 = 64;
/// The pause after a failed upload doubles between these bounds, for about a minute in total.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
const LAST_PAUSE: Duration = Duration::from_secs(30);

/// Called while waiting. An error ends the restore.
type Check<'a> = dyn FnMut() -> std::io::Result<()> + 'a;

pub(super) struct Tiering {
    tier: Arc<CloudTier>,
    limit: u64,
    offloads_snapshot: bool,
    /// Bytes on the local disk before the current portion.
    local: u64,
    /// The log address at which the current portion ends.
    portion_end: Lsn,
}

impl Tiering {
    /// For a snapshot of `bytes`. `None` without a local limit.
    pub(super) fn new(tier: &Arc<CloudTier>, dir: &Path, bytes: u64) -> Option<Tiering> {
        let (limit, offloads_snapshot) = (tier.local_limit()?, tier.must_offload(dir, bytes));
        Some(Tiering { tier: Arc::clone(tier), limit, offloads_snapshot, local: 0, portion_end: 0 })
    }

    /// Offloads a complete file of the snapshot, or counts it as local.
    pub(super) fn take(&mut self, path: &Path, bytes: u64, check: &mut Check<'_>) -> Result<()> {
        if !self.offloads_snapshot || !self.offload(path, check)? {
            self.local += bytes;
        }
        Ok(())
    }

    /// False if the file stays local. A failure would discard the restore, so it is retried.
    fn offload(&self, path: &Path, check: &mut Check<'_>) -> Result<bool> {
        let mut pause = FIRST_PAUSE;
        loop {
            match self.tier.offload(path) {
                // Only an open store deletes objects, and it has its own leases.
                Ok(lease) => return Ok(lease.is_some()),
                Err(error) if pause > LAST_PAUSE => return Err(IoError::other(error).into()),
                Err(_) => check()?,
            }
            std::thread::sleep(pause);
            pause *= 2;
        }
    }

    /// Begins a portion of the log. Half of the free space is left for compacting it.
    pub(super) fn begin_portion(&mut self, io: &dyn Io, dir: &Path, address: Lsn) {
        let allowed =
            self.limit.saturating_sub(self.local).max(self.limit / DEFAULT_PORTION_DIVISOR);
        let free = io.reclaim_removed(dir).and_then(|()| io.free_space(dir)).unwrap_or(u64::MAX);
        let portion = allowed.min(free / 2).max(self.limit / MIN_PORTION_DIVISOR);
        self.portion_end = address.saturating_add(portion);
    }

    pub(super) fn is_portion_over(&self, address: Lsn) -> bool {
        address > self.portion_end
    }

    /// Moves data of the closed store to the tier.
    pub(super) fn make_space(&mut self, options: Options, check: &mut Check<'_>) -> Result<()> {
        self.local = ferric_engine::offload(options, check).map_err(IoError::other)?;
        Ok(())
    }
}
