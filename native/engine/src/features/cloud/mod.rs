//! The cloud tier: merged segments whose frames live only in a bucket.
//!
//! A *remote* segment keeps its number, its addresses and its file name. The file becomes a *stub*
//! that names an object and holds the segment's hint, so only reading a value needs the bucket.
//! Replacing the file by rename is the commit point in both directions. See ARCHITECTURE.md.

mod block_cache;
mod client;
mod collector;
mod downloads;
mod former;
mod leases;
mod mover;
mod owner;
mod placement;
mod remote_file;
mod stats;
mod stub;
mod tier;
mod view;
mod watcher;

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

use crate::log::Files;
use crate::store::core::Core;
use block_cache::BlockCache;
use client::Signal;
pub(crate) use client::is_unavailable;
use downloads::Downloads;
pub use leases::Lease;
pub(crate) use mover::Mover;
pub use owner::OWNERSHIP_FILES;
pub(crate) use placement::{Placement, heat};
pub(crate) use remote_file::{RemoteFile, stored_len};
pub use stats::CloudStats;
pub(crate) use stub::{NEW_CACHE, NEW_STUB, is_stub};
pub use tier::{CloudOptions, CloudTier};
pub use view::RemoteSegments;
pub(crate) use view::{remains_of, whole_file};
pub(crate) use watcher::watch;

/// The cloud tier state that the threads of one open store share.
pub(crate) struct Cloud {
    pub tier: Arc<CloudTier>,
    /// For the download threads, which start on demand.
    core: OnceLock<Weak<Core>>,
    files: OnceLock<Arc<Files>>,
    cache: BlockCache,
    downloads: Downloads,
    /// Wakes the mover.
    work: Signal,
    /// Remote segments whose stubs are corrupt.
    repairs: Mutex<Vec<u64>>,
    /// The mover has failed several times in a row, so callers should not wait for it.
    is_failing: AtomicBool,
    /// An upload or a download of a whole segment is under way.
    is_transferring: AtomicBool,
    /// Set by compaction: its inputs that await removal, and the size of the checkpoints.
    pub retired: Mutex<Vec<u64>>,
    pub checkpoint_bytes: AtomicU64,
    /// Set by compaction: whether it has work, and whether the store is above its local limit.
    pub is_compacting: AtomicBool,
    pub is_over_limit: AtomicBool,
}

impl Cloud {
    pub(crate) fn new(tier: Arc<CloudTier>, segment_size: u64) -> Cloud {
        Cloud {
            tier,
            core: OnceLock::new(),
            files: OnceLock::new(),
            cache: BlockCache::new(segment_size),
            downloads: Downloads::default(),
            work: Signal::default(),
            repairs: Mutex::default(),
            is_failing: AtomicBool::new(false),
            is_transferring: AtomicBool::new(false),
            retired: Mutex::default(),
            checkpoint_bytes: AtomicU64::new(0),
            is_compacting: AtomicBool::new(false),
            is_over_limit: AtomicBool::new(false),
        }
    }

    /// To be called once, before anything is read.
    pub(crate) fn attach(&self, core: &Arc<Core>, files: &Arc<Files>) {
        self.core.get_or_init(|| Arc::downgrade(core));
        self.files.get_or_init(|| Arc::clone(files));
    }

    /// False during an outage.
    pub(crate) fn is_available(&self) -> bool {
        self.tier.client.outage().is_none()
    }

    /// Wakes the mover to look for work now.
    pub(crate) fn wake(&self) {
        self.work.raise();
    }

    /// Wakes the tier's threads, so that they see that the store is closing.
    pub(crate) fn stop(&self) {
        self.work.raise();
        self.tier.client.suspicion.raise();
        self.cache.set_capacity(0);
    }

    /// Schedules the stub of a remote segment to be rebuilt from its object.
    pub(crate) fn repair(&self, number: u64) {
        let mut repairs = self.repairs.lock();
        if !repairs.contains(&number) {
            repairs.push(number);
        }
        self.work.raise();
    }
}
