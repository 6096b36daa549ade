//! State shared by the engine's threads and its callers.

mod budget;
mod collections;
mod command_clock;
mod expiry;
mod health;
mod keyspace;
mod name_lookup;
mod residency;
mod retention;
mod spaces;
mod storage;
mod time;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crossbeam_epoch::Guard;

use crate::base::tuning::Tuning;
use crate::format::address::{CACHE, CHAIN, ChainLocation, Region, region};
use crate::format::record::in_memory::RecordRef;
use crate::format::record::manifest::Manifest;
use crate::format::spaces::PAGES;
use crate::keyspace::cache::chunks::Chunks;
use crate::keyspace::chains::{Chains, HeapGauge};
use crate::keyspace::index::{HASH_BITS, Slot};
use crate::keyspace::live::{Live, Plain, Share};
use crate::keyspace::shard::{CorruptValue, Shard};
use crate::log::counters::Counters;
use crate::log::{Log, SegmentState};
use crate::store::options::Options;
pub(crate) use budget::open_segment_window;
use collections::Collections;
pub(crate) use command_clock::CommandClock;
use expiry::Expiry;
use health::Health;
use keyspace::Keyspace;
pub(crate) use name_lookup::HintState;
use residency::Residency;
pub(crate) use retention::LogHolds;
pub use retention::ReaderHold;
use retention::Retention;
pub(crate) use spaces::KeySpaces;
use storage::Storage;
pub(crate) use time::LOG_TIME_UNIT_MS;
pub use time::SETTLING_MS as CLOCK_SETTLING_MS;
use time::Time;

/// Segments whose share is read under one hold of a shard's lock.
const BATCH: usize = 512;

/// The state of one open store. Its parts are embedded, so that none costs a pointer hop.
pub(crate) struct Core {
    pub log: Arc<Log>,
    pub time: Time,
    pub command_clock: Box<CommandClock>,
    pub storage: Storage,
    pub retention: Retention,
    pub keyspace: Keyspace,
    pub residency: Residency,
    pub collections: Collections,
    pub expiry: Expiry,
    pub health: Health,
    pub tuning: Tuning,
    /// See [`Options::stage_threads`].
    pub stage_threads: usize,
    is_closed: AtomicBool,
}

impl Core {
    /// The shared state of a store that was just recovered.
    pub(crate) fn new(
        options: &Options,
        manifest: &Manifest,
        log: Arc<Log>,
        shards: Vec<Shard>,
        spaces: KeySpaces,
        chunks: Arc<Chunks>,
        heap: HeapGauge,
    ) -> Core {
        Core {
            log,
            command_clock: Box::default(),
            time: Time::new(Arc::clone(&options.clock)),
            storage: Storage::new(options, manifest),
            retention: Retention::new(options),
            residency: Residency::new(options, chunks),
            keyspace: Keyspace::new(options, manifest.hash_seed, shards, spaces),
            collections: Collections::new(options, heap),
            expiry: Expiry::new(options),
            health: Health::default(),
            tuning: options.tuning,
            stage_threads: options.stage_threads(),
            is_closed: AtomicBool::new(false),
        }
    }

    /// Once this is true, nothing is read from disk any more.
    #[inline]
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    /// The bits of a key's hash that the index works with.
    #[inline]
    pub(crate) fn hash(&self, key: &[u8]) -> u32 {
        hash(self.keyspace.hash_seed(), key)
    }

    /// The shard that owns a key.
    pub(crate) fn shard_of(&self, key: &[u8]) -> u16 {
        // There are at most 2^16 - 1.
        self.keyspace.route()(key, self.keyspace.shards().len() as u16)
    }

    /// Size of the data in bytes: live records, in memory or not, and their index entries. Flushed
    /// data counts for a moment longer.
    pub(crate) fn data_bytes(&self) -> u64 {
        self.record_bytes().saturating_sub(self.garbage_bytes())
    }

    /// `data_bytes` plus the pages that wait for the collector.
    pub(crate) fn record_bytes(&self) -> u64 {
        self.keyspace.sizes().iter().map(|size| size.bytes()).sum()
    }

    /// The record at an address found in an index whose lock the caller holds; `None` when it is on
    /// disk only, or has to be decompressed first.
    #[inline(always)]
    pub(crate) fn record(&self, address: u64, guard: &Guard) -> Option<RecordRef> {
        let at = self.at(address, guard)?;
        // SAFETY: index slots point to whole records of present segments, and `guard` keeps the
        // memory. Bytes of a record change only under its shard's lock, which the caller holds.
        let record = unsafe { RecordRef::new(at) };
        (region(address) != Region::Merged || !record.is_compressed()).then_some(record)
    }

    /// The memory at `address`; `None` when it is on disk only.
    #[inline(always)]
    pub(crate) fn at(&self, address: u64, guard: &Guard) -> Option<*const u8> {
        let at = match address {
            ..CACHE => self.log.segments.at(address, guard),
            CACHE..CHAIN => Some(self.residency.chunks().at(address, guard)),
            CHAIN.. => None,
        };
        at.map(<*mut u8>::cast_const)
    }

    /// Where an entry's record is on disk, or will be. For an entry with a chain, returns the
    /// slot's address, which is not that of a record.
    pub(crate) fn origin(&self, slot: Slot, guard: &Guard) -> u64 {
        match region(slot.address()) {
            Region::Cache => self.residency.chunks().origin(slot.address(), guard),
            Region::Log | Region::Merged | Region::Chain => slot.address(),
        }
    }

    /// The live share of each segment, over all shards.
    pub(crate) fn shares(&self, segments: &[SegmentState]) -> Vec<Share> {
        self.sum_by_segment(segments, |sum: Share, live, start, span| sum.and(live.of(start, span)))
    }

    /// The part of these shares that belongs to no chain.
    pub(crate) fn plain_records(&self, segments: &[SegmentState]) -> Vec<Plain> {
        self.sum_by_segment(segments, |sum: Plain, live, start, span| {
            sum.and(live.plain_of(start, span))
        })
    }

    fn sum_by_segment<T: Copy + Default>(
        &self,
        segments: &[SegmentState],
        add: impl Fn(T, &Live, u64, u32) -> T,
    ) -> Vec<T> {
        let mut shares = vec![T::default(); segments.len()];
        for shard in self.keyspace.shards() {
            for (segments, sums) in segments.chunks(BATCH).zip(shares.chunks_mut(BATCH)) {
                let shard = shard.read();
                for (segment, sum) in segments.iter().zip(sums) {
                    let start = self.log.segments.start(segment.number);
                    *sum = add(*sum, &shard.live, start, segment.span);
                }
            }
        }
        shares
    }

    /// Notes that the value of the entry with the address `at` is corrupt: reading it is an error
    /// from now on.
    pub(crate) fn note_corrupt_value(&self, shard: &mut Shard, at: u64, damage: CorruptValue) {
        self.suspect(damage.record);
        if damage.space == PAGES {
            self.collections.pages().suspects.lock().insert(at);
        }
        shard.corrupt_values.note(at, damage);
        Counters::add(&self.log.counters.damaged, 1);
    }

    /// The number of the reserved key space: the first after those of the caller.
    pub(crate) fn reserved_space(&self) -> u16 {
        self.keyspace.spaces().count - 2
    }

    /// Updates the statistics for an index entry that is removed or replaced, under its shard's
    /// lock. `chains` are those of its key space. An object is freed in the background.
    pub(crate) fn leave(&self, live: &mut Live, chains: &mut Chains, slot: Slot, guard: &Guard) {
        match ChainLocation::of(slot.address()) {
            None => {
                let len = self.record(slot.address(), guard).map(|it| it.header().total_len());
                live.remove(self.origin(slot, guard), slot, len);
            }
            Some(ChainLocation::Handle(handle)) => {
                if let Some(discarded) = chains.take(handle, live) {
                    discarded.leave_to(&self.log.deferred_free);
                }
            }
            // The records of an unresolved chain are not yet counted as live.
            Some(ChainLocation::Newest(newest)) => chains.note_resolved(newest, live),
        }
        if region(slot.address()) == Region::Cache {
            self.residency.chunks().forget(slot.address(), guard);
        }
    }
}

/// See [`Core::hash`].
#[inline]
pub(crate) fn hash(seed: u64, key: &[u8]) -> u32 {
    index_hash(long_hash(seed, key))
}

/// All bits of a key's hash. XXH3, keyed: Y. Collet, xxHash specification.
pub(crate) fn long_hash(seed: u64, key: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(key, seed)
}

/// The bits of a hash that the index works with.
pub(crate) fn index_hash(long: u64) -> u32 {
    (long >> (64 - HASH_BITS)) as u32
}
