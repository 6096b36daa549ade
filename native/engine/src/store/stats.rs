//! The engine's statistics.

use crate::keyspace::live::ENTRY;

/// A snapshot of the engine's counters. Sizes are bytes; counts are since the store was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// Keys in all spaces but the reserved one, expired ones not yet removed included.
    pub keys: u64,
    /// Of these, keys with an expiry.
    pub expires: u64,
    /// Next free position of the log.
    pub tail: u64,
    /// Position below which everything survives a crash.
    pub durable: u64,
    /// Frames written (group commits).
    pub groups: u64,
    /// Bytes of these frames, padding included.
    pub group_bytes: u64,
    /// Records in these frames.
    pub group_records: u64,
    /// Syncs done for them.
    pub syncs: u64,
    /// Records updated in place before they were submitted.
    pub coalesced: u64,
    /// Keys removed because they had expired.
    pub expired: u64,
    /// Segments of the log.
    pub segments: u64,
    /// Merged segments.
    pub merged_segments: u64,
    /// Segments that are not in memory, except for records in the read cache.
    pub cold_segments: u64,
    /// Size of the segment files.
    pub disk_bytes: u64,
    /// Free space of the file system, or of the quota once that has been reached.
    pub disk_free_bytes: u64,
    /// Space that ordinary writes leave for deletions and compaction.
    pub disk_reserve_bytes: u64,
    /// About how much more data fits: free space and garbage, less the reserve.
    pub disk_usable_bytes: u64,
    /// `ok`; `tight` while compaction works for space; `full` while ordinary writes are refused.
    pub disk_state: &'static str,
    /// What has limited commits in the last second: `none`, `latency`, `operations` or `bandwidth`.
    pub disk_limit: &'static str,
    /// The average time of a write of the log in that second, in microseconds.
    pub disk_write_us: u64,
    /// The lowest recent time of such a write.
    pub disk_lowest_write_us: u64,
    /// How often a write had to wait for disk space.
    pub disk_delayed_writes: u64,
    /// How often a write was refused for lack of disk space.
    pub disk_refused_writes: u64,
    /// Size of the data, in memory or not: live records and their index entries.
    pub data_bytes: u64,
    /// Memory of the index tables.
    pub index_bytes: u64,
    /// Memory of objects and their chains.
    pub object_bytes: u64,
    /// Values that are kept as chains of records.
    pub chains: u64,
    /// Of these, objects in memory.
    pub objects: u64,
    /// Objects that were built in the background, because they were on disk or large.
    pub objects_loaded: u64,
    /// Objects evicted from memory.
    pub objects_evicted: u64,
    /// Objects in memory that each take more than the whole memory budget.
    pub objects_over_budget: u64,
    /// Large objects of deleted or changed keys that wait to be freed in the background.
    pub objects_unfreed: u64,
    /// Objects that have been freed in the background.
    pub objects_freed: u64,
    /// Pages of collections, plus one record for each key that holds some.
    pub page_records: u64,
    /// Pages that were written since the store was opened.
    pub pages_written: u64,
    /// Base rewrites: images that were written in place of deltas.
    pub base_rewrites: u64,
    /// Memory of log segments that are not served from mapped files.
    pub buffer_bytes: u64,
    /// Bytes of mapped segment files.
    pub mapped_bytes: u64,
    /// Memory budget, less what it has given up to the rest of the container; `u64::MAX` without one.
    pub max_memory: u64,
    /// Memory of the read cache.
    pub cache_bytes: u64,
    /// Reads that the read cache answered.
    pub cache_hits: u64,
    /// Records evicted from the read cache.
    pub cache_evictions: u64,
    /// Records fetched from disk because a command needed them.
    pub fetched: u64,
    /// Names of keys that were read from disk without their values.
    pub names_fetched: u64,
    /// Reads issued for records and names.
    pub fetch_reads: u64,
    /// Bytes of these reads.
    pub fetch_bytes: u64,
    /// About the memory of what commands have fetched and not yet used. It is part of the read
    /// cache and the objects.
    pub working_set_bytes: u64,
    /// Fetches that had to wait for that memory.
    pub fetch_waits: u64,
    /// Commands that kept restarting for data that they had already fetched.
    pub stalled_commands: u64,
    /// Records found corrupt when they were fetched.
    pub damaged: u64,
    /// Keys whose values are known to be damaged now.
    pub damaged_keys: u64,
    /// Files that are known to be corrupt now.
    pub corrupt_files: u64,
    /// Steps of the system clock.
    pub clock_steps: u64,
    /// The cloud tier, if it is in use.
    pub cloud: Option<crate::CloudStats>,
    /// The status of the scrub.
    pub scrub: crate::ScrubStatus,
    /// Bytes of records, in segments, that some key points to.
    pub live_bytes: u64,
    /// Bytes of records that no key points to any more.
    pub dead_bytes: u64,
    /// Bytes of the records that commands have written, without their frames.
    pub record_bytes: u64,
    /// Bytes written by compaction.
    pub merge_bytes: u64,
    /// Completed compactions.
    pub merges: u64,
    /// Bytes read by compaction.
    pub merged_bytes: u64,
    /// The state of compaction: `idle`, `running` or `paused`.
    pub merge_state: &'static str,
    /// Bytes of hint blocks written.
    pub hint_bytes: u64,
    /// Checkpoints written.
    pub checkpoints: u64,
    /// Bytes of these checkpoints.
    pub checkpoint_bytes: u64,
    /// Unix time of the last checkpoint in seconds, 0 before the first.
    pub last_checkpoint_s: u64,
    /// Writes since the last checkpoint, or since the store was opened.
    pub records_since_checkpoint: u64,
    /// Unix time of the last successful sync in seconds, 0 before the first.
    pub last_sync_s: u64,
    /// Milliseconds that recovery took.
    pub recovery_ms: u64,
    /// The source of the index when the store was opened: `new` for an empty store, else
    /// `checkpoint`, `older checkpoint` or `rebuild`, the last from all segments.
    pub recovery: &'static str,
    /// Why the newest checkpoint was not used, if there was one.
    pub recovery_note: Option<String>,
    /// Log records that recovery replayed, in addition to the checkpoint.
    pub replayed: u64,
    /// Failures to seal a segment or to take a checkpoint. The store stays consistent despite them.
    pub maintenance_failures: u64,
    /// The last maintenance failure.
    pub maintenance_error: Option<String>,
    /// Bytes of compacted segments that the next checkpoint removes.
    pub retired_bytes: u64,
    /// Name of the I/O back end.
    pub io: &'static str,
}

impl Stats {
    /// Bytes of memory of all parts that the budget covers.
    pub fn memory_bytes(&self) -> u64 {
        self.index_bytes
            + self.buffer_bytes
            + self.mapped_bytes
            + self.cache_bytes
            + self.object_bytes
    }

    /// The data's size without the index entries, in bytes.
    pub fn dataset_bytes(&self) -> u64 {
        self.data_bytes.saturating_sub(self.keys * ENTRY)
    }

    /// Segments of either kind that are in memory as a whole.
    pub fn warm_segments(&self) -> u64 {
        (self.segments + self.merged_segments).saturating_sub(self.cold_segments)
    }

    /// Disk space divided by the size of the live records; 0 for an empty store.
    pub fn space_amplification(&self) -> f64 {
        ratio(self.disk_bytes, self.live_bytes)
    }

    /// Bytes written to disk since the store was opened, divided by the bytes that commands have
    /// written; 0 before the first write.
    pub fn write_amplification(&self) -> f64 {
        let written = self.group_bytes + self.merge_bytes + self.checkpoint_bytes + self.hint_bytes;
        ratio(written, self.record_bytes)
    }
}

fn ratio(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}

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
