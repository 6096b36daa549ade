//! A snapshot that exceeds the cloud tier's local limit goes to the bucket as it arrives.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use ferric_engine::io::File;
use ferric_engine::{CloudTier, Lease};
use ferric_runtime::sync::Mutex;

use super::protocol::Digest;
use super::{Error, Result};

/// A file that has been received and moved to the bucket.
struct Offloaded {
    lease: Lease,
    len: u64,
    /// Digests of the file's chunks, so that a later attempt can compare it without a download.
    digests: Vec<Digest>,
}

#[derive(Default)]
pub(crate) struct Offload {
    tier: OnceLock<Arc<CloudTier>>,
    /// The snapshot's offloaded files. They are held until the store that contains them is open.
    files: Mutex<HashMap<PathBuf, Offloaded>>,
}

impl Offload {
    /// Returns the tier that was set first.
    pub(crate) fn set_tier(&self, tier: Arc<CloudTier>) -> Arc<CloudTier> {
        Arc::clone(self.tier.get_or_init(|| tier))
    }

    pub(crate) fn tier(&self) -> Option<&CloudTier> {
        self.tier.get().map(|tier| &**tier)
    }

    /// Begins an attempt to receive `files` of `total` bytes; true if its merged segments are to be
    /// offloaded.
    pub(super) fn begin(&self, dir: &Path, files: &[(String, u64)], total: u64) -> bool {
        let offloads = self.tier.get().is_some_and(|tier| tier.must_offload(dir, total));
        let wanted: HashSet<PathBuf> = files.iter().map(|(name, _)| dir.join(name)).collect();
        self.files.lock().retain(|path, _| offloads && wanted.contains(path));
        offloads
    }

    pub(super) fn has(&self, path: &Path) -> bool {
        self.files.lock().contains_key(path)
    }

    /// The file of this length that an earlier attempt has offloaded, and its digests.
    pub(super) fn find(&self, path: &Path, len: u64) -> Option<(Arc<dyn File>, Vec<Digest>)> {
        let files = self.files.lock();
        let found = files.get(path).filter(|found| found.len == len)?;
        let file = self.tier.get()?.offloaded(path, &found.lease)?;
        Some((file, found.digests.clone()))
    }

    /// Offloads a file that has been received.
    pub(super) fn take(&self, path: PathBuf, len: u64, digests: Vec<Digest>) -> Result<()> {
        let Some(tier) = self.tier.get() else { return Ok(()) };
        let lease = tier.offload(&path).map_err(std::io::Error::other);
        if let Some(lease) = lease.map_err(Error::disk(&path))? {
            self.files.lock().insert(path, Offloaded { lease, len, digests });
        }
        Ok(())
    }

    pub(super) fn release(&self) {
        self.files.lock().clear();
    }
}
