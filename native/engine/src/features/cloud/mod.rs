//! The cloud tier: merged segments whose frames live only in a bucket.
//!
//! A *remote* segment keeps its number, its addresses and its file name. The file becomes a *stub*
//! that names an object and holds the segment's hint, so only reading a value needs the bucket.
//! Replacing the file by rename is the commit point in both directions. See the engine's README.

mod block_cache;
mod client;
mod collector;
mod downloads;
mod former_prefixes;
mod leases;
mod mover;
mod object;
mod owner;
mod placement;
mod stats;
mod tier;
mod watcher;

use std::any::Any;
use std::io::Result;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Instant;

use ferric_runtime::sync::Mutex;

use crate::engine::Engine;
use crate::format::version::Format;
use crate::keyspace::fetch::Job;
use crate::log::Files;
use crate::log::remote_file::RemoteFile;
use crate::store::core::Core;
use crate::store::disk_budget::Budget;
use crate::store::offload::{Demand, Offload, Pace};
use crate::store::stats::CloudStats;
use block_cache::BlockCache;
use client::Signal;
use downloads::Downloads;
pub use leases::Lease;
use mover::Mover;
pub use owner::{OWNERSHIP_FILES, TIER_LOCATION_FILE};
pub(crate) use placement::Placement;
pub use tier::{CloudOptions, CloudTier};

/// The cloud tier state that the threads of one open store share.
pub(crate) struct Cloud {
    pub tier: Arc<CloudTier>,
    /// For the download threads, which start on demand.
    core: Weak<Core>,
    files: Arc<Files>,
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
    retired: Mutex<Vec<u64>>,
    checkpoint_bytes: AtomicU64,
    /// Set by compaction: whether it has work.
    pub is_compacting: AtomicBool,
    /// See [`Offload::compaction_idle_at`].
    idle_position: AtomicU64,
}

impl Cloud {
    /// Gives a recovered store its cloud tier, if it has one. Must precede the first read.
    pub(crate) fn attach(core: &Arc<Core>, files: &Arc<Files>, is_read_only: bool) {
        let Some(tier) = CloudTier::of(&files.cloud) else { return };
        // An export's store shares the tier with the one that serves.
        if !is_read_only {
            *tier.account.lock() = Arc::downgrade(core.residency.account());
        }
        core.storage.remote().attach(Arc::new(Cloud {
            tier,
            core: Arc::downgrade(core),
            files: Arc::clone(files),
            cache: BlockCache::new(core.log.segments.size()),
            downloads: Downloads::default(),
            work: Signal::default(),
            repairs: Mutex::default(),
            is_failing: AtomicBool::new(false),
            is_transferring: AtomicBool::new(false),
            retired: Mutex::default(),
            checkpoint_bytes: AtomicU64::new(0),
            is_compacting: AtomicBool::new(false),
            idle_position: AtomicU64::new(core.log.position()),
        }));
    }

    pub(crate) fn of(core: &Core) -> Option<&Cloud> {
        (core.storage.remote().offload()? as &dyn Any).downcast_ref()
    }

    /// Starts the threads that claim the bucket and move segments.
    pub(crate) fn start_threads(engine: &Engine) -> Result<()> {
        let shared = || (Arc::clone(engine.core()), Arc::clone(engine.disk()));
        let (core, disk) = shared();
        engine.threads.start("ferric-claim", move || watcher::watch(&core, &disk))?;
        let ((core, disk), files) = (shared(), Arc::clone(engine.files()));
        engine.threads.start("ferric-tier", move || Mover::run(&core, &files, &disk))
    }
}

impl Engine {
    /// See [`Options::cloud`](crate::Options::cloud).
    pub fn cloud(&self) -> Option<Arc<CloudTier>> {
        CloudTier::of(&self.files().cloud)
    }
}

impl Offload for Cloud {
    fn local_target(&self, core: &Core) -> Option<u64> {
        self.active_limit(core).filter(|limit| *limit > 0).map(placement::target_of)
    }

    fn fetch(&self, core: &Core, job: Job) {
        self.download(core, job);
    }

    fn read(
        &self,
        core: &Core,
        remote: &RemoteFile,
        buf: &mut [u8],
        at: (u64, Instant),
    ) -> Result<()> {
        self.read_cached(core, remote, buf, at)
    }

    fn is_available(&self) -> bool {
        self.tier.client.outage().is_none()
    }

    fn repair(&self, number: u64) {
        let mut repairs = self.repairs.lock();
        if !repairs.contains(&number) {
            repairs.push(number);
        }
        self.work.raise();
    }

    fn active_limit(&self, core: &Core) -> Option<u64> {
        self.tier.local_limit().filter(|_| core.log.format.get() >= Format::V5)
    }

    fn demand(&self, core: &Core, budget: &Budget) -> Demand {
        let placement = self.placement(core, budget);
        Demand {
            is_over_limit: placement.excess > 0,
            is_above_ceiling: placement.is_above_ceiling(),
            wants_release: placement.wants_release(),
            // During an outage the copies could not be uploaded.
            to_demote: if self.can_upload() { placement.to_demote() } else { 0 },
        }
    }

    fn pace(&self, core: &Core, budget: &Budget) -> Pace {
        let (is_offloading, headroom) = self.write_pace(core, budget);
        Pace { is_offloading, headroom }
    }

    fn compacted(&self, retired: &[u64], checkpoint_bytes: u64, is_compacting: bool) {
        *self.retired.lock() = retired.to_vec();
        self.checkpoint_bytes.store(checkpoint_bytes, Ordering::Relaxed);
        self.is_compacting.store(is_compacting, Ordering::Relaxed);
        self.wake();
    }

    fn compaction_idle_at(&self, position: u64) {
        self.idle_position.store(position, Ordering::Relaxed);
        self.is_compacting.store(false, Ordering::Relaxed);
    }

    fn erase(&self) {
        // The mover gives it its capacity again.
        self.cache.set_capacity(0);
        self.tier.requested_erasures.fetch_add(1, Ordering::AcqRel);
        self.wake();
    }

    fn is_erased(&self, core: &Core) -> bool {
        let tier = &self.tier;
        !tier.is_in_use()
            || core.log.format.get() < Format::V5
            || tier.finished_erasures.load(Ordering::Acquire)
                == tier.requested_erasures.load(Ordering::Acquire)
    }

    fn wake(&self) {
        self.work.raise();
    }

    fn stop(&self) {
        self.work.raise();
        self.tier.client.suspicion.raise();
        self.cache.set_capacity(0);
    }

    fn stats(&self, core: &Core, budget: &Budget) -> Option<CloudStats> {
        self.measure(core, budget)
    }
}
