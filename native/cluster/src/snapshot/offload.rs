//! A snapshot that exceeds the cloud tier's local limit goes to the bucket as it arrives.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use ferric_engine::{CloudTier, Lease};
use parking_lot::Mutex;

use super::{Error, Result};

#[derive(Default)]
pub(crate) struct Offload {
    tier: OnceLock<Arc<CloudTier>>,
    /// The objects of the snapshot, until the store that has them is open.
    leases: Mutex<Vec<Lease>>,
}

impl Offload {
    pub(crate) fn set_tier(&self, tier: &Arc<CloudTier>) {
        self.tier.get_or_init(|| Arc::clone(tier));
    }

    /// Begins a snapshot of `total` bytes; true if its merged segments are to be offloaded.
    pub(super) fn begin(&self, dir: &Path, total: u64) -> bool {
        self.release();
        self.tier.get().is_some_and(|tier| tier.must_offload(dir, total))
    }

    /// Takes a file that has been received.
    pub(super) fn take(&self, path: &Path) -> Result<()> {
        let Some(tier) = self.tier.get() else { return Ok(()) };
        let lease = tier.offload(path).map_err(std::io::Error::other).map_err(Error::disk(path))?;
        self.leases.lock().extend(lease);
        Ok(())
    }

    pub(super) fn release(&self) {
        self.leases.lock().clear();
    }
}
