//! State shared by the engine's threads and its callers.

mod budget;
mod expiry;
mod naming;
mod spaces;
mod time;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use crossbeam_epoch::Guard;
use crossbeam_utils::CachePadded;
use parking_lot::{Mutex, RwLock};

use crate::base::notices::Notices;
use crate::format::address::{ChainPlace, Region, region};
use crate::format::meta::End;
use crate::format::record::compressed::Compression;
use crate::format::record::in_memory::RecordRef;
use crate::format::record::manifest::Manifest;
use crate::format::spaces::PAGES;
use crate::keyspace::cache::chunks::Chunks;
use crate::keyspace::chains::{Chains, HeapGauge, Objects};
use crate::keyspace::fetch::Fetcher;
use crate::keyspace::index::{HASH_BITS, Slot};
use crate::keyspace::live::{DataSize, Live, Plain, Share};
use crate::keyspace::object::Codec;
use crate::keyspace::shard::{Damage, Shard, View};
use crate::keyspace::usage::Usage;
use crate::log::counters::Counters;
use crate::log::expiry_mark::MarkWriter;
use crate::log::{Log, SegmentState};
use crate::store::corruption::Scrub;
use crate::store::held_files::Snapshots;
use crate::store::observer::{Changed, Observer};
use crate::store::offload::Remote;
use crate::store::options::Options;
use crate::store::pages::Pages;
use crate::store::pins::Pins;
use crate::store::retained_segments::Lasting;
use budget::Budget;
pub(crate) use budget::open_segment_window;
pub(crate) use naming::{HintState, Naming};
pub(crate) use spaces::KeySpaces;
pub(crate) use time::LOG_TIME_UNIT_MS;
pub use time::SETTLING_MS as CLOCK_SETTLING_MS;
use time::Time;

/// Maximum bytes that a fetching thread has in flight.
const FETCH_BYTES: u64 = 8 << 20;
/// Segments whose share is read under one hold of a shard's lock.
const BATCH: usize = 512;

/// One open store: its log and files, keys, memory, observer and clock.
pub(crate) struct Core {
    pub log: Arc<Log>,
    /// Identity of the store.
    pub log_id: u64,
    /// Addresses of records that compaction is about to remove: no other key may start to share
    /// them. Locked briefly, possibly while shards are locked.
    pub leaving: Mutex<Vec<Range<u64>>>,
    /// Which log records other records may refer to.
    pub lasting: Lasting,
    /// See [`Options::replayable`]. Always set in a cluster.
    pub is_replayable: bool,
    /// Set once, while the store is opened.
    pub timeline: AtomicU64,
    pub pins: Pins,
    pub snapshots: Snapshots,
    /// Guards the set of files that the store consists of. Held while replacing the segment list
    /// and removing the files that it no longer names, and by a backup while it links or opens
    /// them.
    pub layout: Mutex<()>,

    /// Padded, so that no two shards share a cache line.
    pub shards: Box<[CachePadded<RwLock<Shard>>]>,
    /// The lock-free view of each shard.
    pub views: Box<[Arc<View>]>,
    /// The size of each shard's data.
    pub sizes: Box<[Arc<DataSize>]>,
    pub spaces: KeySpaces,
    pub hash_seed: u64,
    /// Which shard owns a key.
    pub route: fn(&[u8], u16) -> u16,
    pub usage: Arc<Usage>,

    pub memory: Budget,
    /// The read cache's memory.
    pub chunks: Arc<Chunks>,
    pub fetcher: Arc<Fetcher>,
    pub naming: Naming,
    pub remote: Remote,
    pub objects: Objects,
    pub pages: Pages,
    pub codec: Arc<dyn Codec>,
    /// The compression of values that are not kept in memory.
    pub compression: Compression,

    pub observer: Arc<dyn Observer>,
    /// Expired keys that were removed in the background and not yet reported to the observer.
    pub expired: Mutex<Vec<Changed>>,
    /// Messages for operators.
    pub notices: Notices,
    pub scrub: Scrub,

    pub time: Time,
    pub expiry_marks: MarkWriter,
    pub sweeping: AtomicBool,
    /// Set when the store is closed: nothing is read from disk any more.
    pub stopped: AtomicBool,
}

impl Core {
    /// The shared state of a store that was just recovered.
    pub(crate) fn new(
        options: &Options,
        manifest: &Manifest,
        log: Arc<Log>,
        mut shards: Vec<Shard>,
        spaces: KeySpaces,
        chunks: Arc<Chunks>,
        heap: HeapGauge,
    ) -> Core {
        let waiters_called = || Arc::clone(&options.waiters_called);
        Core {
            log,
            remote: Remote::default(),
            naming: Naming::new(shards.len()),
            views: shards.iter_mut().map(Shard::publish).collect(),
            sizes: shards.iter().map(|shard| Arc::clone(shard.live.size())).collect(),
            shards: shards.into_iter().map(|shard| CachePadded::new(RwLock::new(shard))).collect(),
            spaces,
            log_id: manifest.log_id,
            hash_seed: manifest.hash_seed,
            time: Time::new(Arc::clone(&options.clock)),
            expiry_marks: MarkWriter::default(),
            usage: Arc::clone(&options.usage),
            sweeping: AtomicBool::new(true),
            compression: options.compression,
            stopped: AtomicBool::new(false),
            memory: Budget::new(options.max_memory, options.max_index_memory),
            objects: Objects::new(heap, waiters_called()),
            pages: Pages::default(),
            codec: Arc::clone(&options.codec),
            observer: Arc::clone(&options.observer),
            expired: Mutex::default(),
            route: options.route,
            chunks,
            fetcher: Arc::new(Fetcher::new(FETCH_BYTES, waiters_called())),
            notices: Notices::default(),
            scrub: Scrub::default(),
            leaving: Mutex::default(),
            lasting: Lasting::default(),
            is_replayable: options.replayable || options.agreement.is_some(),
            timeline: AtomicU64::new(0),
            pins: Pins::default(),
            snapshots: Snapshots::default(),
            layout: Mutex::default(),
        }
    }

    /// The bits of a key's hash that the index works with.
    pub(crate) fn hash(&self, key: &[u8]) -> u32 {
        hash(self.hash_seed, key)
    }

    /// The shard that owns a key.
    pub(crate) fn shard_of(&self, key: &[u8]) -> u16 {
        // There are at most 2^16 - 1.
        (self.route)(key, self.shards.len() as u16)
    }

    /// Size of the data in bytes: live records, in memory or not, and their index entries. Flushed
    /// data counts for a moment longer.
    pub(crate) fn data_bytes(&self) -> u64 {
        self.record_bytes().saturating_sub(self.garbage_bytes())
    }

    /// `data_bytes` plus the pages that wait for the collector.
    pub(crate) fn record_bytes(&self) -> u64 {
        self.sizes.iter().map(|size| size.bytes()).sum()
    }

    /// The record at an address found in an index whose lock the caller holds; `None` when it is on
    /// disk only, or has to be decompressed first.
    #[inline]
    pub(crate) fn record(&self, address: u64, guard: &Guard) -> Option<RecordRef> {
        let at = self.at(address, guard)?;
        // SAFETY: index slots point to whole records of present segments, and `guard` keeps the
        // memory. Bytes of a record change only under its shard's lock, which the caller holds.
        let record = unsafe { RecordRef::new(at) };
        (region(address) != Region::Merged || !record.is_compressed()).then_some(record)
    }

    /// The memory at `address`; `None` when it is on disk only.
    pub(crate) fn at(&self, address: u64, guard: &Guard) -> Option<*const u8> {
        let at = match region(address) {
            Region::Cache => Some(self.chunks.at(address, guard)),
            Region::Log | Region::Merged => self.log.segments.at(address, guard),
            Region::Chain => None,
        };
        at.map(<*mut u8>::cast_const)
    }

    /// Where an entry's record is on disk, or will be. For an entry with a chain, returns the
    /// slot's address, which is not that of a record.
    pub(crate) fn origin(&self, slot: Slot, guard: &Guard) -> u64 {
        match region(slot.address()) {
            Region::Cache => self.chunks.origin(slot.address(), guard),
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
        for shard in &self.shards {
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
    pub(crate) fn note_damage(&self, shard: &mut Shard, at: u64, damage: Damage) {
        self.suspect(damage.record);
        if damage.space == PAGES {
            self.pages.suspects.lock().insert(at);
        }
        shard.damages.note(at, damage);
        Counters::add(&self.log.counters.damaged, 1);
    }

    /// Notes a key that has expired and is removed in the background, under its shard's lock.
    pub(crate) fn note_expired(&self, space: usize, key: &[u8], end: End) {
        // There are at most 2^16 - 1.
        let (space, change) = (space as u16, end.change());
        if !self.time.is_reported(end.at_ms) && self.observer.changed(space, key, change) {
            self.expired.lock().push(Changed { space, key: key.into(), change });
        }
    }

    /// Counts a key that is removed because it has expired.
    pub(crate) fn count_expired(&self, end: End) {
        Counters::add(&self.log.counters.expired, u64::from(!end.of_contents));
    }

    /// The number of the reserved key space: the first after those of the caller.
    pub(crate) fn reserved_space(&self) -> u16 {
        self.spaces.count - 2
    }

    /// Reports expired keys to the observer. Called without locks.
    pub(crate) fn tell_expired(&self) {
        let keys = std::mem::take(&mut *self.expired.lock());
        if !keys.is_empty() {
            self.observer.expired(keys);
            self.log.tell_called();
        }
    }

    /// Updates the statistics for an index entry that is removed or replaced, under its shard's
    /// lock. `chains` are those of its key space. An object is freed in the background.
    pub(crate) fn leave(&self, live: &mut Live, chains: &mut Chains, slot: Slot, guard: &Guard) {
        match ChainPlace::of(slot.address()) {
            None => {
                let len = self.record(slot.address(), guard).map(|it| it.header().total_len());
                live.remove(self.origin(slot, guard), slot, len);
            }
            Some(ChainPlace::Handle(handle)) => {
                if let Some(discarded) = chains.take(handle, live) {
                    discarded.leave_to(&self.log.trash);
                }
            }
            // The records of an unresolved chain are not yet counted as live.
            Some(ChainPlace::Newest(newest)) => chains.settled(newest, live),
        }
        if region(slot.address()) == Region::Cache {
            self.chunks.forget(slot.address(), guard);
        }
    }
}

/// See [`Core::hash`].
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
