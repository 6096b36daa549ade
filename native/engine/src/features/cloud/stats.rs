//! The cloud tier's metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use super::Cloud;
use crate::format::stub::prefix;
use crate::format::version::Format;
use crate::log::remote_file::RemoteFile;
use crate::store::core::Core;
use crate::store::disk_budget::Budget;
use crate::store::stats::CloudStats;

#[derive(Default)]
pub(super) struct Counters {
    pub cache_hits: AtomicU64,
    pub misses: AtomicU64,
    pub failed_reads: AtomicU64,
    pub uploaded_segments: AtomicU64,
    pub returned_segments: AtomicU64,
    pub garbage_objects: AtomicU64,
    pub holds: AtomicU64,
}

impl Cloud {
    /// `None` if the tier is not in use.
    pub(crate) fn measure(&self, core: &Core, budget: &Budget) -> Option<CloudStats> {
        let tier = Some(&*self.tier).filter(|tier| tier.is_in_use())?;
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let (id, counters) = (get(&tier.id), &tier.counters);
        let failure = tier.errors.lock().iter().flatten().next().cloned();
        let (state, error) = match (tier.client.outage(), failure) {
            _ if core.log.format.get() < Format::V5 => ("unfinalized", None),
            (Some(cause), _) => ("unavailable", Some(cause)),
            (None, Some(cause)) => ("failing", Some(cause)),
            (None, None) => (if id == 0 { "starting" } else { "ok" }, None),
        };
        let segments = core.log.segments.with_files();
        let remote = || segments.iter().filter_map(|(_, file)| RemoteFile::of(&**file));
        let is_foreign = |remote: &&RemoteFile| id != 0 && remote.header.object.owner != id;
        let first_owner = || remote().next().map(|remote| remote.header.object.owner);
        Some(CloudStats {
            state,
            error,
            location: match Some(id).filter(|id| *id != 0).or_else(first_owner) {
                None => tier.location.clone(),
                Some(id) => format!("{}/{}", tier.location, prefix(id)),
            },
            local_limit: tier.local_limit().unwrap_or(0),
            local_bytes: self.placement(core, budget).local + self.cache.bytes(),
            remote_segments: remote().count() as u64,
            remote_bytes: remote().map(RemoteFile::object_len).sum(),
            foreign_segments: remote().filter(is_foreign).count() as u64,
            cache_bytes: self.cache.bytes(),
            cache_hits: get(&counters.cache_hits),
            misses: get(&counters.misses),
            failed_reads: get(&counters.failed_reads),
            uploaded_segments: get(&counters.uploaded_segments),
            returned_segments: get(&counters.returned_segments),
            garbage_objects: get(&counters.garbage_objects),
            holds: get(&counters.holds),
            unowned_prefixes: tier.former.lock().ids(false).len() as u64,
            requests: tier.client.bucket.stats(),
        })
    }
}
