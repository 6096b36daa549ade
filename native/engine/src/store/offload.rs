//! The seam for the cloud tier.
//!
//! Layers below the features know that a segment can be remote, but nothing of buckets, leases or
//! uploads. No call here is made for a read or write that memory serves.

use std::any::Any;
use std::io::Result;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use ferric_runtime::random::HashMap;
use ferric_runtime::sync::Mutex;
use ferric_runtime::time;

use crate::keyspace::chains::Chain;
use crate::keyspace::fetch::Job;
use crate::keyspace::missing::Part;
use crate::log::remote_file::RemoteFile;
use crate::store::core::Core;
use crate::store::disk_budget::Budget;
use crate::store::stats::CloudStats;

/// How long a failed download is remembered, and for how many records.
const FAILURE_TTL: Duration = Duration::from_secs(1);
const MAX_FAILURES: usize = 1 << 16;
/// The longest value that compaction rewrites as one record, which can then leave the log. It is
/// also limited to `1 / IMAGE_MEMORY_PART` of the memory budget.
const MAX_SINGLE_IMAGE: u64 = 64 << 20;
const IMAGE_MEMORY_PART: u64 = 8;

/// How uploads affect writers.
#[derive(Default)]
pub(crate) struct Pace {
    /// They are about to free local space, so a full disk is no reason to refuse a write.
    pub is_offloading: bool,
    /// The bytes that writers may add before they have to wait for that.
    pub headroom: Option<u64>,
}

/// Moves merged segments off the local disk, and reads from them there.
pub(crate) trait Offload: Any + Send + Sync {
    /// Takes over the fetcher's read of a remote segment, and finishes it on another thread.
    fn fetch(&self, core: &Core, job: Job);

    /// Reads a remote segment's frames at an offset. The timeout runs from the given time.
    fn read(
        &self,
        core: &Core,
        remote: &RemoteFile,
        buf: &mut [u8],
        at: (u64, Instant),
    ) -> Result<()>;

    /// False during an outage.
    fn is_available(&self) -> bool;

    /// Schedules the stub of a remote segment to be rebuilt from its object.
    fn repair(&self, number: u64);

    /// The limit on local bytes, once the disk format allows remote segments.
    fn active_limit(&self, core: &Core) -> Option<u64>;

    /// The local bytes above which segments leave, if they do.
    fn local_target(&self, core: &Core) -> Option<u64>;

    /// The work that compaction should do so that segments can leave.
    fn demand(&self, core: &Core, budget: &Budget) -> Demand;

    fn pace(&self, core: &Core, budget: &Budget) -> Pace;

    /// Reports compaction's state: its inputs that await removal, the size of the checkpoints, and
    /// whether it has more work.
    fn compacted(&self, retired: &[u64], checkpoint_bytes: u64, is_compacting: bool);

    /// Reports that compaction has examined the log up to `position` and has nothing to do, or
    /// cannot run. `u64::MAX` means that it has ended.
    fn compaction_idle_at(&self, position: u64);

    /// Begins to remove all copies of the segments that the store no longer has.
    fn erase(&self);

    /// Whether the last [`Offload::erase`] has finished.
    fn is_erased(&self, core: &Core) -> bool;

    /// Prompts a check for segments to move.
    fn wake(&self);

    /// The store is closing.
    fn stop(&self);

    /// `None` if the tier is configured but not in use.
    fn stats(&self, core: &Core, budget: &Budget) -> Option<CloudStats>;
}

/// The result of [`Offload::demand`].
#[derive(Clone, Copy, Default)]
pub(crate) struct Demand {
    pub is_over_limit: bool,
    /// Writers wait for local space.
    pub is_above_ceiling: bool,
    /// Compaction's retired inputs should be removed now.
    pub wants_release: bool,
    /// Bytes of the log that have to be compacted so that they can leave.
    pub to_demote: u64,
}

/// The store's view of its remote segments.
#[derive(Default)]
pub(crate) struct Remote {
    offload: OnceLock<Arc<dyn Offload>>,
    /// When a download last failed, by the record's address and whether only its key was wanted.
    /// A command that runs again finds the value unavailable by this, instead of asking once more.
    failures: Mutex<HashMap<(u64, bool), Instant>>,
    has_failures: AtomicBool,
    is_over_limit: AtomicBool,
}

impl Remote {
    /// To be called once, before anything is read.
    pub(crate) fn attach(&self, offload: Arc<dyn Offload>) {
        self.offload.get_or_init(|| offload);
    }

    #[inline]
    pub(crate) fn offload(&self) -> Option<&dyn Offload> {
        self.offload.get().map(Arc::as_ref)
    }

    /// Records that the record at `address` could not be downloaded. That is `for_name` only if the
    /// stub's hint is corrupt.
    pub(crate) fn note_unavailable(&self, address: u64, for_name: bool) {
        let mut failures = self.failures.lock();
        if failures.len() >= MAX_FAILURES {
            // A command whose entry is lost asks once more.
            failures.clear();
        }
        failures.insert((address, for_name), time::now());
        self.has_failures.store(true, Ordering::Release);
    }

    pub(crate) fn forget_failures(&self) {
        let mut failures = self.failures.lock();
        *failures = HashMap::default();
        self.has_failures.store(false, Ordering::Release);
    }

    /// Whether downloading this part of the record at `address` has just failed.
    #[inline]
    pub(crate) fn is_unavailable(&self, address: u64, part: Part) -> bool {
        let is_recent = |at: &Instant| time::since(*at) < FAILURE_TTL;
        self.has_failures.load(Ordering::Acquire)
            && self.failures.lock().get(&(address, part == Part::Name)).is_some_and(is_recent)
    }

    /// Whether a chain has no object, and its base has just failed to download. A base of several
    /// parts is in the log.
    pub(crate) fn is_base_unavailable(&self, chain: &Chain) -> bool {
        let base = chain.records.parts().first().filter(|_| chain.object.is_none());
        base.is_some_and(|base| self.is_unavailable(base.address(), Part::Value))
    }

    /// Whether data had to leave the local disk when compaction last asked.
    pub(crate) fn is_over_limit(&self) -> bool {
        self.is_over_limit.load(Ordering::Relaxed)
    }

    pub(crate) fn set_over_limit(&self, is_over: bool) {
        self.is_over_limit.store(is_over, Ordering::Relaxed);
    }
}

impl Core {
    /// Whether the record at `address` is in a remote segment.
    pub(crate) fn is_remote(&self, address: u64) -> bool {
        let place =
            self.storage.remote().offload().and_then(|_| self.log.segments.on_disk(address));
        place.is_some_and(|place| RemoteFile::of(&*place.file).is_some())
    }

    /// The longest value whose new base compaction wants as one record; 0 if it has no reason to.
    pub(crate) fn max_single_image(&self) -> u64 {
        match self.storage.remote().is_over_limit() {
            true => MAX_SINGLE_IMAGE.min(self.residency.memory().max() / IMAGE_MEMORY_PART),
            false => 0,
        }
    }
}
