//! The statistics of an open store.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ferric_runtime::time;

use super::Engine;
use crate::format::spaces::{PAGES, is_hidden};
use crate::log::counters::Counters;
use crate::store::stats::Stats;

/// Half of the time that Kubernetes gives a health check by default.
const MAX_SHARD_WAIT: Duration = Duration::from_millis(500);

impl Engine {
    /// Collects the store's statistics. Locks each shard briefly.
    pub fn stats(&self) -> Stats {
        let core = &*self.core;
        let counters = &core.log.counters;
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let (unfreed, freed) = core.collections.objects().heap.freed();
        let usage = core.log.segments.usage(core.log.written());
        let mut stats = Stats {
            tail: core.log.written(),
            durable: core.log.durable(),
            groups: get(&counters.groups),
            group_bytes: get(&counters.group_bytes),
            group_records: get(&counters.group_records),
            record_bytes: get(&counters.record_bytes),
            syncs: get(&counters.syncs),
            coalesced: core.log.coalesced(),
            expired: get(&counters.expired),
            segments: usage.segments,
            merged_segments: usage.merged,
            buffer_bytes: usage.buffer_bytes,
            mapped_bytes: usage.mapped_bytes,
            last_sync_s: self.last_sync_s(),
            recovery_ms: get(&counters.recovery_ms),
            cold_segments: usage.cold,
            max_memory: core.residency.memory().max(),
            cache_bytes: core.residency.chunks().allocated(),
            cache_hits: core.residency.chunks().hits(),
            fetch_reads: get(&core.residency.fetcher().counters.reads),
            fetch_bytes: get(&core.residency.fetcher().counters.bytes),
            working_set_bytes: core.residency.working_sets().bytes(),
            fetch_waits: get(&core.residency.working_sets().waits),
            stalled_commands: get(&core.residency.working_sets().stalls),
            index_bytes: core.residency.naming().bytes(),
            damaged: get(&counters.damaged),
            damaged_keys: core.damaged_keys(),
            corrupt_files: core.corruption().len() as u64,
            clock_steps: core.time.steps(),
            scrub: core.scrub_status(),
            object_bytes: core.collections.objects().heap.bytes(),
            objects_loaded: get(&counters.loaded),
            objects_evicted: get(&counters.evicted),
            objects_over_budget: get(&core.collections.objects().oversized),
            objects_unfreed: unfreed,
            objects_freed: freed,
            pages_written: get(&core.collections.pages().written),
            base_rewrites: get(&counters.base_rewrites),
            recovery: self.report.kind,
            recovery_note: self.report.note.clone(),
            replayed: self.report.replayed,
            io: self.io,
            data_bytes: core.data_bytes(),
            ..Stats::default()
        };
        self.maintainer.add_to(&mut stats);
        for shard in core.keyspace.shards() {
            let shard = shard.read();
            let cache = shard.cache.counts();
            stats.fetched += cache.insertions;
            stats.names_fetched += shard.names.inserted();
            stats.index_bytes += shard.names.bytes();
            stats.cache_evictions += cache.evictions;
            for space in shard.used_spaces.iter().map(|number| &shard.spaces[number]) {
                stats.keys += if is_hidden(space.id) { 0 } else { space.index.len() };
                stats.page_records += if space.id == PAGES { space.index.len() } else { 0 };
                stats.expires += space.ends.given;
                stats.index_bytes += space.index.bytes() + space.chains.table_bytes();
                stats.chains += space.chains.len() as u64;
                stats.objects += space.chains.objects();
            }
        }
        self.measured.lock().clone_from(&stats);
        stats
    }

    /// Whether [`Engine::stats`] would have to wait for a long command. Waits briefly to find out.
    pub fn has_blocked_shard(&self) -> bool {
        let mut deadline = None;
        self.core.keyspace.shards().iter().any(|shard| {
            shard.try_read().is_none() && {
                let deadline = deadline.get_or_insert_with(|| time::now() + MAX_SHARD_WAIT);
                shard.try_read_until(*deadline).is_none()
            }
        })
    }

    /// [`Stats::last_sync_s`] without the cost of the other statistics.
    pub fn last_sync_s(&self) -> u64 {
        self.core.log.counters.last_sync_s.load(Ordering::Relaxed)
    }

    /// The running counters. Reading them takes no lock.
    pub fn counters(&self) -> &Counters {
        &self.core.log.counters
    }

    /// The last result of [`Engine::stats`]. For callers that hold shard locks, which collecting
    /// would wait for.
    pub fn last_stats(&self) -> Stats {
        self.measured.lock().clone()
    }
}
