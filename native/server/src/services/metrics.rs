//! The rows of the table of metrics that belong to no feature. A row gives a field in `INFO ferricstore`, a key in `FerricStore.stats/1`
//! and a Prometheus metric. `UPDATE=1 mix test test/docs/metrics_test.exs` updates the reference.
//! A new count is a field of the engine's [`Counters`] or of the server's `statistics::Stats`.

use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::account::{Account, Purpose};
use ferric_engine::{Counters, Stats};

use crate::node::memory_use::MemoryUse;
use crate::node::server::Server;

/// The metrics of a store that are one number without labels. A new row needs none of the options,
/// which preserve released names. Redis's own sections of INFO list their fields themselves.
#[rustfmt::skip]
pub(crate) const STORE_METRICS: &[Metric] = &[
    // Server
    gauge("shards", "Number of index shards.", |s| s.server.engine().shards() as u64),
    gauge("threads", "Most event loops, and most workers for long commands.",
        |_| ferric_runtime::thread::parallelism() as u64),
    gauge("stuck", "1 if a command, lock or thread has made no progress for `watchdog-timeout`.",
        |_| u64::from(ferric_runtime::watchdog::is_stuck())),
    gauge("event_loops_used", "Event loops that have served a client since the start.",
        |s| s.server.stats().threads().event_loops()),
    gauge("forwarding_lanes_used",
        "Open connections on which nodes have forwarded commands to this one. Each has a thread.",
        |s| s.server.stats().threads().lanes()),
    // Clients and commands
    gauge("connections", "Open client connections.", |s| s.server.clients().connected() as u64)
        .no_info(),
    counter("connections_total", "Client connections accepted.",
        |s| s.server.stats().totals().connections).no_info().prometheus("connections"),
    counter("bytes_in", "Bytes received from clients.", |s| s.server.stats().totals().bytes_in)
        .no_info().prometheus("received_bytes"),
    counter("bytes_out", "Bytes sent to clients.", |s| s.server.stats().totals().bytes_out)
        .no_info().prometheus("sent_bytes"),
    counter("commands_total", "Commands executed.", |s| s.server.stats().totals().commands)
        .no_info().prometheus("operations"),
    // Keys
    gauge("keys", "Keys in all databases.", |s| s.stats.keys).no_info(),
    gauge("expires", "Keys that have a TTL.", |s| s.stats.expires)
        .no_info().prometheus("keys_with_expiry"),
    gauge("data_bytes", "Size of all keys and values, in memory or on disk.",
        |s| s.stats.data_bytes),
    counter("expired_keys", "Keys removed because they expired.",
        |s| s.counters().expired.load(Relaxed)).no_info(),
    counter("evicted_keys", "Keys evicted to stay within maxmemory.",
        |s| s.server.config().eviction().evicted()).no_info(),
    counter("keyspace_hits", "Key lookups that found the key.", |s| s.server.stats().totals().hits)
        .no_info(),
    counter("keyspace_misses", "Key lookups that did not find the key.",
        |s| s.server.stats().totals().misses).no_info(),
    gauge("damaged_keys", "Keys whose values are known to be corrupt or unreadable.",
        |s| s.stats.damaged_keys),
    gauge("corrupt_files", "Files of the store that are known to be corrupt.",
        |s| s.stats.corrupt_files),
    counter("scrub_bytes", "Bytes read from disk by the scrub.", |s| s.stats.scrub.bytes)
        .no_info().prometheus("scrub_read_bytes"),
    counter("scrub_rewritten",
        "Corrupt hint blocks, checkpoints and segment lists that were written again.",
        |s| s.stats.scrub.rewritten).no_info(),
    gauge("last_scrub_s", "When the last complete scrub ended, or 0.",
        |s| s.stats.scrub.completed_s)
        .info("last_scrub_time").prometheus("last_scrub_timestamp_seconds"),
    counter("clock_steps", "Jumps of the wall clock.", |s| s.stats.clock_steps),
    counter("damaged_records", "Fetched records that were corrupt or unreadable.",
        |s| s.counters().damaged.load(Relaxed)),
    // Log
    gauge("durable_lag_bytes", "Log bytes that are not yet durable.",
        |s| s.server.engine().undurable()),
    counter("log_bytes", "Bytes appended to the log.", |s| s.stats.tail).info("log_tail"),
    counter("record_bytes", "Bytes of records written by commands.",
        |s| s.counters().record_bytes.load(Relaxed)).no_info(),
    counter("page_bytes", "Bytes of records that are pages of collections.",
        |s| s.counters().page_bytes.load(Relaxed)),
    counter("base_bytes", "Bytes of records that rewrite a value or its root in place of changes.",
        |s| s.counters().base_bytes.load(Relaxed)),
    counter("syncs", "Log syncs to disk.", |s| s.counters().syncs.load(Relaxed)),
    counter("groups", "Group commits.", |s| s.counters().groups.load(Relaxed))
        .prometheus("commit_groups"),
    counter("group_bytes", "Bytes written by group commits.",
        |s| s.counters().group_bytes.load(Relaxed)).prometheus("commit_group_bytes"),
    counter("group_records", "Records written by group commits.",
        |s| s.counters().group_records.load(Relaxed)).prometheus("commit_group_records"),
    // Memory and cold reads
    gauge("max_memory", "Memory budget of the engine.", |s| s.stats.max_memory)
        .no_info().prometheus("max_memory_bytes"),
    gauge("memory_bytes", "Memory used by the engine.", |s| s.stats.memory_bytes()),
    gauge("index_bytes", "Memory used by the index, within the budget.", |s| s.stats.index_bytes),
    gauge("buffer_bytes", "Memory used by log buffers, within the budget.",
        |s| s.stats.buffer_bytes),
    gauge("warm_bytes", "Memory used by resident segments, within the budget.",
        |s| s.stats.mapped_bytes),
    gauge("cache_bytes", "Memory used by the read cache, within the budget.",
        |s| s.stats.cache_bytes),
    gauge("request_bytes", "Memory of running commands, transactions and scripts, within the budget.",
        |s| s.account().work_bytes() + s.account().bytes(Purpose::Decoding)),
    gauge("client_bytes", "Memory of clients' buffers and cached scripts, within the budget.",
        |s| s.account().bytes(Purpose::Clients) + s.account().bytes(Purpose::Idle)),
    gauge("unexplained_bytes", "Resident memory that neither the runtime nor the budget explains.",
        |s| s.memory.lost),
    counter("memory_waits", "Commands that started again after waiting for memory.",
        |s| s.account().waits()),
    counter("memory_refusals", "Requests that were refused because they did not fit in memory.",
        |s| s.account().refusals()),
    counter("cache_hits", "Lookups served from the read cache.", |s| s.stats.cache_hits),
    counter("cache_evictions", "Records evicted from the read cache.", |s| s.stats.cache_evictions),
    counter("tier_cold_reads", "Records fetched from disk for commands.", |s| s.stats.fetched),
    counter("fetch_reads", "Disk reads issued to fetch records.", |s| s.stats.fetch_reads),
    counter("fetch_bytes", "Bytes read from disk to fetch records.", |s| s.stats.fetch_bytes),
    gauge("working_set_bytes", "Memory of data that was fetched for commands that have yet to run.",
        |s| s.stats.working_set_bytes),
    counter("fetch_waits", "Fetches that waited because that memory was used up.",
        |s| s.stats.fetch_waits),
    counter("stalled_commands",
        "Commands that restarted 16 times for data that they had already fetched, which is a bug.",
        |s| s.stats.stalled_commands),
    counter("failed_conversions", "Attempts to give a large value pages that failed.",
        |s| s.counters().failed_conversions.load(Relaxed)),
    counter("objects_loaded", "Large values that were loaded into memory.",
        |s| s.counters().loaded.load(Relaxed)),
    gauge("objects_over_budget", "Values in memory that each exceed the whole memory budget.",
        |s| s.stats.objects_over_budget),
    // Disk, compaction and checkpoints
    gauge("disk_bytes", "Disk space used by the store.", |s| s.stats.disk_bytes),
    gauge("disk_free_bytes", "Free space of the file system, or of the quota once it is reached.",
        |s| s.stats.disk_free_bytes),
    gauge("disk_reserve_bytes", "Disk space kept for deletions and compaction.",
        |s| s.stats.disk_reserve_bytes),
    gauge("disk_usable_bytes",
        "Estimate of how much more data fits: free space and garbage, less the reserve.",
        |s| s.stats.disk_usable_bytes),
    gauge("disk_write_microseconds", "Average time of a write of the log in the last second.",
        |s| s.stats.disk_write_us),
    gauge("disk_lowest_write_microseconds", "Lowest recent time of a write of the log.",
        |s| s.stats.disk_lowest_write_us),
    gauge("disk_limited_by_latency", "1 while commits keep the disk busy, but do not queue.",
        |s| (s.stats.disk_limit == "latency").into()).no_info(),
    gauge("disk_limited_by_operations", "1 while commits queue behind small operations.",
        |s| (s.stats.disk_limit == "operations").into()).no_info(),
    gauge("disk_limited_by_bandwidth", "1 while commits queue behind large transfers.",
        |s| (s.stats.disk_limit == "bandwidth").into()).no_info(),
    counter("disk_delayed_writes", "Times a write waited for compaction to free disk space.",
        |s| s.stats.disk_delayed_writes),
    counter("disk_refused_writes", "Writes refused for lack of disk space.",
        |s| s.stats.disk_refused_writes),
    gauge("live_bytes", "Disk space used by live records.", |s| s.stats.live_bytes),
    gauge("dead_bytes", "Disk space that compaction can reclaim.", |s| s.stats.dead_bytes),
    ratio("space_amplification", "Ratio of bytes on disk to bytes of live records.",
        |s| s.stats.space_amplification()),
    ratio("write_amplification", "Ratio of bytes written to disk to bytes of records.",
        |s| s.stats.write_amplification()),
    counter("merges", "Compactions completed.", |s| s.stats.merges),
    counter("merged_bytes", "Bytes of segments replaced by compaction.", |s| s.stats.merged_bytes),
    counter("merge_bytes", "Bytes written by compaction.", |s| s.stats.merge_bytes)
        .no_info().prometheus("merge_written_bytes"),
    counter("hint_bytes", "Bytes of hint blocks written.", |s| s.stats.hint_bytes).no_info(),
    counter("checkpoints", "Checkpoints written.", |s| s.stats.checkpoints),
    counter("checkpoint_bytes", "Bytes of checkpoints written.", |s| s.stats.checkpoint_bytes),
    gauge("last_checkpoint_s", "Unix time of the last checkpoint, or 0 if there is none.",
        |s| s.stats.last_checkpoint_s)
        .info("last_checkpoint_time").prometheus("last_checkpoint_timestamp_seconds"),
];

/// The numbers that are no Prometheus metrics of their own.
pub(crate) const OTHER_NUMBERS: &[Metric] = &[
    number("coalesced", |s| s.stats.coalesced).info("coalesced_writes"),
    number("log_segments", |s| s.stats.segments).info("segments"),
    number("merged_segments", |s| s.stats.merged_segments),
    number("warm_segments", |s| s.stats.warm_segments()),
    number("cold_segments", |s| s.stats.cold_segments),
    number("recovery_ms", |s| s.stats.recovery_ms),
];

/// The sources of the values.
pub struct Sources<'a> {
    /// The server, with its own counters.
    pub server: &'a Server,
    /// The engine's statistics, which are collected once because that locks every shard.
    pub stats: &'a Stats,
    /// The memory figures that follow from those statistics.
    pub memory: &'a MemoryUse,
}

impl Sources<'_> {
    fn account(&self) -> &Account {
        self.server.engine().account()
    }

    fn counters(&self) -> &Counters {
        self.server.engine().counters()
    }
}

/// The function that reads a metric's value.
pub enum Reader {
    /// A count, size or time.
    Integer(fn(&Sources<'_>) -> u64),
    /// A quotient, which INFO rounds to two decimals.
    Ratio(fn(&Sources<'_>) -> f64),
}

/// A row of [`METRICS`](crate::metrics::METRICS).
pub struct Metric {
    /// The key in `FerricStore.stats/1`.
    pub key: &'static str,
    /// The field in `INFO ferricstore`.
    pub info: Option<&'static str>,
    /// The Prometheus name, without `ferricstore_` and a counter's `_total`.
    pub prometheus: Option<&'static str>,
    /// Whether Prometheus treats the metric as a counter instead of a gauge.
    pub is_counter: bool,
    /// The description for Prometheus and the reference.
    pub help: &'static str,
    /// Reads the value.
    pub reader: Reader,
}

impl Metric {
    const fn new(key: &'static str, help: &'static str, reader: Reader) -> Metric {
        Metric { key, info: Some(key), prometheus: Some(key), is_counter: false, help, reader }
    }

    const fn info(self, name: &'static str) -> Metric {
        Metric { info: Some(name), ..self }
    }

    const fn no_info(self) -> Metric {
        Metric { info: None, ..self }
    }

    const fn prometheus(self, name: &'static str) -> Metric {
        Metric { prometheus: Some(name), ..self }
    }
}

pub(crate) const fn counter(
    key: &'static str,
    help: &'static str,
    read: fn(&Sources<'_>) -> u64,
) -> Metric {
    Metric { is_counter: true, ..gauge(key, help, read) }
}

pub(crate) const fn gauge(
    key: &'static str,
    help: &'static str,
    read: fn(&Sources<'_>) -> u64,
) -> Metric {
    Metric::new(key, help, Reader::Integer(read))
}

const fn ratio(key: &'static str, help: &'static str, read: fn(&Sources<'_>) -> f64) -> Metric {
    Metric::new(key, help, Reader::Ratio(read))
}

const fn number(key: &'static str, read: fn(&Sources<'_>) -> u64) -> Metric {
    Metric { prometheus: None, ..gauge(key, "", read) }
}
