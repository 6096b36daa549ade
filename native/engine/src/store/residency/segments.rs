//! Enforces the memory budget by loading and evicting segments and resizing the read cache.

use std::io::{Error, ErrorKind};
use std::sync::atomic::Ordering;

use ::log::Level;
use crossbeam_epoch as epoch;
use ferric_io::is_unreadable;
use ferric_runtime::random::HashSet;
use ferric_runtime::time;

use super::balance::{Candidate, Plan, Uses, beside, cache_limits, divide, plan};
use crate::base::account::Purpose;
use crate::format::address::is_in_log;
use crate::format::record::hint::each_record;
use crate::keyspace::live::Share;
use crate::log::remote_file::RemoteFile;
use crate::log::{Buffer, Memory, SegmentState};
use crate::store::core::{Core, open_segment_window};

/// Work of a shard's cache under one hold of the shard's lock, see `Cache::trim`.
const TRIM_WORK: u64 = 64 << 10;
/// Bytes needed besides index and segments: buffers for reads in flight, queues, stacks.
const OVERHEAD_BYTES: u64 = 4 << 20;
/// Memory per page that no gauge counts: the collector's lists, snapshots of roots, and the holes
/// that changes leave in the heap.
const PAGE_OVERHEAD_BYTES: u64 = 256;
/// At most the memory for objects and records divided by this is set aside for that.
const PAGE_OVERHEAD_DIVISOR: u64 = 4;
/// Freed heap memory is counted from the budget divided by this.
const UNTRIMMED_DIVISOR: u64 = 8;
/// Minimum capacity of a shard's cache in chunks, however small the budget is.
const MIN_CHUNKS: u64 = 4;
/// Bytes per read when a segment is copied into memory.
const CHUNK_BYTES: usize = 1 << 20;

const INDEX_TOO_LARGE: &str = "the index of the keys alone exceeds the memory budget, and new \
    keys may soon be refused. Raise FERRICSTORE_MAX_MEMORY or delete keys";
const STARVED: &str = "writes are refused while the rest of the container leaves too little \
    memory. Raise its limit, or free what other processes or a tmpfs take";

impl Core {
    /// Enforces the budget for one round. `uses` holds the counts of earlier rounds, and `heap_peak`
    /// the most that indexes and objects have taken since the heap was trimmed. `stopping` is
    /// polled between long steps.
    pub(crate) fn enforce_budget(
        &self,
        uses: &mut Uses,
        heap_peak: u64,
        stopping: &dyn Fn() -> bool,
    ) {
        let durable = self.log.durable();
        let segments = self.log.segments.states();
        let (sealed, open): (Vec<_>, Vec<_>) = segments
            .into_iter()
            .filter(|segment| !segment.damaged)
            .partition(|it| self.is_sealed(it));
        // Records of objects are not read in place, so segments that have nothing else need not be
        // in memory.
        let is_read = |share: &Share| share.records > share.in_chains;
        let size = self.log.segments.size();
        let window = open_segment_window(self.residency.memory().max(), size);
        for (segment, share) in open.iter().zip(self.shares(&open)) {
            let kept = if is_read(&share) { window.unwrap_or(u64::MAX) } else { 0 };
            let end = durable.saturating_sub(kept);
            self.log.segments.release(segment.number, end, &self.log.deferred_free);
        }
        let taken = |segment: &SegmentState| u64::from(segment.span) * size - segment.released;
        // Besides the window there is the data that is not durable yet, which has the same bound.
        let max_open = window.map_or(u64::MAX, |window| 2 * window);
        let idle = self.log.buffers.trim(self.residency.memory().max(), size, time::now());
        let open = open.iter().map(taken).sum::<u64>().min(max_open) + idle;
        let (index, object_uses, fetched) = self.measure_shards();
        if index > self.residency.memory().configured() {
            self.health.log_once().log(Level::Error, INDEX_TOO_LARGE);
        }
        let left = self.residency.memory().max().saturating_sub(index + open + OVERHEAD_BYTES);
        let account = self.residency.account();
        let left = left.saturating_sub(account.settle());
        let pages = self.count_pages();
        let left = left - (pages * PAGE_OVERHEAD_BYTES).min(left / PAGE_OVERHEAD_DIVISOR);
        let shares = self.shares(&sealed);
        let read = sealed.iter().zip(&shares).filter(|(it, share)| is_read(share) && !it.is_remote);
        let candidates: Vec<Candidate> = read.map(|(it, _)| self.candidate(it)).collect();
        let stored: u64 = candidates.iter().map(|segment| segment.bytes).sum();
        uses.note(object_uses, self.residency.chunks().hits() + fetched);
        self.collections.objects().set_capacity(left);
        self.residency.working_sets().round(left);
        self.keep_objects_in_use();
        let used = self.collections.objects().heap.used();
        let (objects, for_records) = divide(left, used, (stored, pages), *uses);
        // Chains without an object cannot be evicted, so they must not crowd out the objects.
        let for_chains = (2 * self.collections.objects().heap.idle()).min(left / 2);
        self.collections.objects().set_limit(objects.max(for_chains));
        // Freed objects stay resident until the trim, and a conversion holds a snapshot, so records
        // must not take their place.
        let untrimmed = heap_peak.saturating_sub(index + used);
        let is_untrimmed = untrimmed > (left / UNTRIMMED_DIVISOR).max(OVERHEAD_BYTES);
        let heap =
            used + account.bytes(Purpose::Decoding) + if is_untrimmed { untrimmed } else { 0 };
        let left = for_records.min(beside(left, heap));
        let count = candidates.len();
        let Plan { warm, cache } = plan(left, candidates);
        let warm: HashSet<u64> = warm.into_iter().collect();
        let all_fits = warm.len() == count && !sealed.iter().any(|it| it.is_remote);
        self.residency.memory().all_fits.store(all_fits, Ordering::Relaxed);
        let fits = stored / 2 < account.beyond(self.residency.memory().max());
        self.residency.memory().fits_page_cache.store(fits, Ordering::Relaxed);
        self.evict_segments(&sealed, &warm);
        self.log.note_evicted(durable);
        self.maintain_names();
        self.limit_cache(cache, stopping);
        self.load_segments(&sealed, &warm, stopping);
        let segments = self.log.segments.usage(self.log.written());
        let cached = self.residency.chunks().allocated() + self.collections.objects().heap.used();
        let resident = index + idle + segments.buffer_bytes + segments.mapped_bytes + cached;
        let has_given_way = self.residency.give_way(resident + account.bytes(Purpose::Search));
        account.note_round(self.residency.memory().max(), index + open + OVERHEAD_BYTES, resident);
        account.note_room(has_given_way, resident - index);
        if account.is_starved() {
            self.health.log_once().log(Level::Error, STARVED);
        }
    }

    fn count_pages(&self) -> u64 {
        let (shards, space) = (self.keyspace.shards().iter(), usize::from(self.page_space()));
        shards.map(|shard| shard.read().spaces[space].index.len()).sum()
    }

    /// Whether all frames of a segment are on disk and no more will come.
    fn is_sealed(&self, segment: &SegmentState) -> bool {
        let end = self.log.segments.start(segment.number + u64::from(segment.span));
        segment.has_file && (!is_in_log(end) || self.log.durable() >= end)
    }

    fn candidate(&self, segment: &SegmentState) -> Candidate {
        let size = self.log.segments.size();
        let start = self.log.segments.start(segment.number);
        let whole = u64::from(segment.span) * size;
        // The bytes after the last frame were never touched, and take no memory.
        let bytes = segment.summary.map_or(whole, |summary| summary.end - start);
        let (number, in_memory) = (segment.number, segment.is_all_in_memory());
        Candidate { number, bytes, in_memory, in_log: is_in_log(start) }
    }

    /// Memory of all indexes in bytes, how often objects have been used, and how many records have
    /// been fetched.
    fn measure_shards(&self) -> (u64, u64, u64) {
        let (mut bytes, mut fetched, mut keys) = (self.residency.naming().bytes(), 0, 0);
        let mut saved = 0;
        let mut tallies = 0;
        for shard in self.keyspace.shards() {
            let shard = shard.read();
            bytes += shard.cache.ghost_bytes() + shard.names.bytes();
            fetched += shard.cache.counts().insertions;
            for space in &shard.spaces {
                bytes += space.index.bytes() + space.chains.table_bytes();
                tallies += space.tally.as_ref().map_or(0, |tally| tally.bytes());
                saved += space.index.saved_bytes();
                keys += space.index.len();
            }
        }
        let pressure = self.residency.account().pressure(0);
        // Recovery builds unpacked tables, so packing must not admit more keys.
        self.residency.memory().note_index(bytes + saved, keys, pressure);
        // Asking for a tally must not get new keys refused.
        bytes += tallies;
        (bytes, self.collections.objects().uses.load(Ordering::Relaxed), fetched)
    }

    fn evict_segments(&self, sealed: &[SegmentState], warm: &HashSet<u64>) {
        for segment in sealed {
            if segment.in_memory && !warm.contains(&segment.number) {
                self.log.segments.replace(segment.number, None, &self.log.deferred_free);
            }
        }
    }

    fn load_segments(
        &self,
        sealed: &[SegmentState],
        warm: &HashSet<u64>,
        stopping: &dyn Fn() -> bool,
    ) {
        for segment in sealed.iter().rev() {
            if stopping() {
                return;
            }
            if !segment.is_all_in_memory() && warm.contains(&segment.number) {
                self.load_segment(segment);
            }
        }
    }

    /// Loads a newly written segment at once, if all segments fit in memory. Nothing points to it
    /// yet.
    pub(crate) fn warm(&self, number: u64) {
        if self.residency.memory().all_fits.load(Ordering::Relaxed)
            && let Some(segment) = self.log.segments.state(number)
        {
            self.load_segment(&segment);
        }
    }

    fn load_segment(&self, segment: &SegmentState) {
        let Some(summary) = segment.summary else { return };
        match self.load(segment, summary.end) {
            Ok(memory) => {
                self.log.segments.replace(segment.number, Some(memory), &self.log.deferred_free);
            }
            Err(error) if is_corruption(&error) => {
                self.log.segments.set_corrupt(segment.number);
                self.health.suspect(segment.number);
                self.suspect(self.log.segments.start(segment.number));
                self.log.segments.replace(segment.number, None, &self.log.deferred_free);
            }
            // Out of memory or descriptors: a later round tries again.
            Err(_) => {}
        }
    }

    /// Loads a sealed segment whose frames end at `end`, and verifies all of them, because
    /// checksums are not checked in memory.
    fn load(&self, segment: &SegmentState, end: u64) -> std::io::Result<Memory> {
        let start = self.log.segments.start(segment.number);
        let memory = self.bytes_of(segment, end - start)?;
        // SAFETY: a sealed segment.
        let bytes = unsafe { memory.bytes() };
        let intact = each_record(bytes, self.storage.log_id(), start, |_, _| {}).end == end;
        if intact { Ok(memory) } else { Err(ErrorKind::InvalidData.into()) }
    }

    /// A copy of a segment's first `len` bytes. Its file is not mapped: a page fault would stall a
    /// scheduler, and an unreadable page would kill the process.
    fn bytes_of(&self, segment: &SegmentState, len: u64) -> std::io::Result<Memory> {
        let file = self.log.segments.file(segment.number).ok_or(ErrorKind::NotFound)?;
        if RemoteFile::of(&*file).is_some() {
            // The segment has moved to the cloud tier since it was chosen.
            return Err(ErrorKind::NotFound.into());
        }
        // The file may continue with up to a segment of zeros, which the budget does not count.
        let len = len.min(u64::from(segment.span) * self.log.segments.size());
        let buffer = Buffer::new(len as usize)?;
        for offset in (0..len).step_by(CHUNK_BYTES) {
            let chunk = CHUNK_BYTES.min((len - offset) as usize);
            // SAFETY: the range is within the buffer, which no other code has yet, and whose bytes
            // are zero until they are written here.
            let bytes = unsafe {
                std::slice::from_raw_parts_mut(buffer.base().add(offset as usize), chunk)
            };
            file.read_exact_at(bytes, offset)?;
        }
        Ok(Memory::Buffer(buffer))
    }

    /// Gives each shard's cache its share, and shrinks those that are too large.
    fn limit_cache(&self, bytes: u64, stopping: &dyn Fn() -> bool) {
        self.residency.chunks().set_budget(bytes);
        let shards = self.keyspace.shards();
        let used: Vec<u64> = shards.iter().map(|shard| shard.read().cache.bytes()).collect();
        let min = MIN_CHUNKS * self.residency.chunks().size() as u64;
        for (shard, limit) in shards.iter().zip(cache_limits(bytes, &used)) {
            shard.write().cache.set_limit(limit.max(min));
            while !stopping() {
                let guard = epoch::pin();
                let shard = &mut *shard.write();
                let done = shard.cache.trim(
                    TRIM_WORK,
                    self.residency.pins(),
                    &mut |moved| self.follow_cache(&mut shard.spaces, moved),
                    &guard,
                );
                if done {
                    break;
                }
            }
            self.residency.chunks().free_unused();
        }
    }
}

/// Whether the error means that the segment is corrupt, rather than temporarily unavailable.
fn is_corruption(error: &Error) -> bool {
    is_unreadable(error)
        || matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof)
}
