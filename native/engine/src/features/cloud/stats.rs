//! The cloud tier's metrics.

use std::sync::atomic::{AtomicU64, Ordering};

use super::Cloud;
use super::leases::prefix;
use super::remote_file::RemoteFile;
use crate::format::version::Format;
use crate::maintenance::disk::Budget;
use crate::store::core::Core;

/// A snapshot of the cloud tier's state. Counts are since the process started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CloudStats {
    /// `ok`; `starting` before a prefix is claimed; `unavailable` during an outage; `failing` if
    /// segments cannot move; `unfinalized` while the disk format forbids remote segments.
    pub state: &'static str,
    /// The cause of `unavailable` or `failing`.
    pub error: Option<String>,
    /// The bucket, and the prefix in it that is claimed, or else that of a remote segment.
    pub location: String,
    /// The local disk limit in bytes; 0 if there is none.
    pub local_limit: u64,
    /// Bytes that count against the limit, including the disk cache.
    pub local_bytes: u64,
    /// Segments whose frames are only in the bucket.
    pub remote_segments: u64,
    /// The size of their objects.
    pub remote_bytes: u64,
    /// Remote segments whose objects still belong to another copy of the store.
    pub foreign_segments: u64,
    /// The size of the disk cache.
    pub cache_bytes: u64,
    /// Reads of commands that the disk cache answered.
    pub cache_hits: u64,
    /// Reads of commands that needed the bucket.
    pub misses: u64,
    /// Reads that failed because the bucket was unavailable.
    pub failed_reads: u64,
    /// Segments that were uploaded.
    pub uploaded_segments: u64,
    /// Segments that came back to the local disk.
    pub returned_segments: u64,
    /// Unused objects that await deletion.
    pub garbage_objects: u64,
    /// Other copies of the store that have suspended deletions.
    pub holds: u64,
    /// Prefixes that this directory was copied from or has lost, and has not taken over.
    pub unowned_prefixes: u64,
    /// The tier's requests.
    pub requests: ferric_bucket::Stats,
}

impl CloudStats {
    /// All numbers, by the names that operators see.
    pub fn numbers(&self) -> [(&'static str, u64); 21] {
        let requests = &self.requests;
        [
            ("local_limit", self.local_limit),
            ("local_bytes", self.local_bytes),
            ("remote_segments", self.remote_segments),
            ("remote_bytes", self.remote_bytes),
            ("foreign_segments", self.foreign_segments),
            ("cache_bytes", self.cache_bytes),
            ("cache_hits", self.cache_hits),
            ("misses", self.misses),
            ("failed_reads", self.failed_reads),
            ("uploaded_segments", self.uploaded_segments),
            ("returned_segments", self.returned_segments),
            ("garbage_objects", self.garbage_objects),
            ("holds", self.holds),
            ("unowned_prefixes", self.unowned_prefixes),
            ("get_requests", requests.gets),
            ("put_requests", requests.puts),
            ("list_requests", requests.lists),
            ("delete_requests", requests.deletes),
            ("failed_requests", requests.errors),
            ("uploaded_bytes", requests.bytes_uploaded),
            ("downloaded_bytes", requests.bytes_downloaded),
        ]
    }
}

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
    pub(crate) fn stats(&self, core: &Core, budget: &Budget) -> Option<CloudStats> {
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
