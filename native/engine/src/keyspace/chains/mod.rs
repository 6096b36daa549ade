//! Values that are objects in memory and chains of records in the log.
//!
//! A *chain* is a base, which holds an image, and the deltas since: see
//! [`crate::format::record::delta`]. Each key space of a shard has a table of its chains; the index
//! slot of such a key has the chain's number in the table for its address. A value gets a chain
//! when it becomes an object, and loses it when all that is left of it is one ordinary record.
//!
//! All records of a chain count as live. Compaction never moves one: it has a new base written
//! instead.

pub(crate) mod assembly;
pub(crate) mod follow;
mod journal;
mod large;
mod load;
mod meta_delta;
mod queue;
mod table;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

pub(crate) use load::{Load, Source};
pub(crate) use queue::{BaseHold, IdleCursor, Job, Objects, RewriteJob, RewriteOutcome};
pub(crate) use table::Chains;

use crate::base::deferred_free::DeferredFree;
use crate::base::prefetch::{prefetch, prefetch_range};
use crate::format::address::{ALIGN, ChainLocation, is_in_log};
use crate::format::meta::Meta;
use crate::format::record::delta::{Base, Deltas, LEAD_LEN, Member};
use crate::format::record::{HEADER, align_up};
use crate::keyspace::live::{ENTRY, Live};
use crate::keyspace::object::Object;
use crate::keyspace::tally::Tallied;
pub(crate) use journal::Journal;

/// A value up to this length adds only its image to the data size. Its deltas may be many times as
/// long, and must not get other keys evicted.
const MAX_COUNTED_AS_RECORD: u64 = 4 << 10;

/// Memory of a chain apart from its key, members and object: its table entry, its box, and their
/// allocation overhead.
const OVERHEAD: usize = size_of::<Chain>() + 40;

/// A value that is, or may become, an object.
pub(crate) struct Chain {
    pub key: Box<[u8]>,
    /// The index's bits of the key's hash.
    pub hash: u32,
    /// Type, flags and expiry.
    pub meta: Meta,
    /// The value; `None` while it is on disk only.
    pub object: Option<Box<dyn Object>>,
    pub records: Records,
    /// Address of the newest change, which a crash can lose until the log is durable past it. A
    /// base rewrite does not update it.
    pub changed: u64,
    pub rewrite: Rewrite,
    /// A command that has waited for the cloud tier has asked for its base, and has yet to write.
    pub is_renewed: bool,
    /// The newest record is a delta that may be extended. Only this table, under the shard's lock,
    /// knows its length, or whether a base contains it.
    pub open: bool,
    /// The newest record is a delta with one empty change: see [`meta_delta`].
    pub ends_in_meta: bool,
    /// Its object is large and in use, and is not evicted.
    pub is_kept: bool,
    /// Its object has been evicted before, or chosen for that.
    pub was_evicted: bool,
    /// Seconds after an access for which its object counts as in use, if it had to be reloaded;
    /// else 0.
    pub in_use_s: u16,
    /// A warning that its object exceeds the memory budget has been logged.
    pub is_reported: bool,
    /// Its table lists it among those with a large object.
    is_large: bool,
    /// After a failed base rewrite, the number of deltas at which it is retried.
    pub rewrite_at: u32,
    /// The object could not be built from the records.
    pub damaged: bool,
    /// How [`large::LargeChains`] counts it.
    size_class: u8,
    /// Unique among all chains that the table ever had.
    stamp: u64,
    /// Memory of the object, and of the whole chain, as last measured.
    object_bytes: usize,
    usage: Usage,
    /// Its contribution to the data size, in bytes.
    size: u64,
    /// Its contribution to the tally, if its key space has one.
    pub tallied: Tallied,
    /// Set once its object has been seen with pages.
    root: Option<Box<RootSize>>,
    /// Receives its deltas while it is being converted to pages.
    journal: Option<Weak<Journal>>,
    /// Time of the last use, in Unix seconds.
    used_s: u32,
    /// Neighbours in the LRU list, which has the chains with an object.
    newer: u32,
    older: u32,
}

/// How far a new base has come that is written in the background.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rewrite {
    None,
    Queued,
    /// Its parts are being written from the object, which is not evicted meanwhile.
    Running,
}

/// The last measured sizes of a root. They are kept when the object is evicted.
#[derive(Default)]
struct RootSize {
    /// Bytes in its pages.
    paged: u64,
    /// Bytes of its records that it no longer holds: most have moved to pages, and count there.
    surplus: u64,
}

impl Chain {
    /// Whether a base is being written in the background, or is going to be.
    pub(crate) fn is_rewriting(&self) -> bool {
        self.rewrite != Rewrite::None
    }

    /// The chain of a key whose value is `object`, or in `records` only. `now_s` is the time of its
    /// last use in Unix seconds.
    pub(crate) fn new(
        (key, hash): (&[u8], u32),
        meta: Meta,
        records: Records,
        object: Option<Box<dyn Object>>,
        now_s: u32,
    ) -> Chain {
        let newest = records.newest().address();
        Chain {
            key: key.into(),
            hash,
            meta,
            object,
            records,
            changed: if is_in_log(newest) { newest } else { 0 },
            rewrite: Rewrite::None,
            is_renewed: false,
            open: false,
            ends_in_meta: false,
            is_kept: false,
            was_evicted: false,
            in_use_s: 0,
            is_reported: false,
            is_large: false,
            rewrite_at: 0,
            damaged: false,
            size_class: 0,
            stamp: 0,
            object_bytes: 0,
            usage: Usage::default(),
            size: 0,
            tallied: Tallied::default(),
            root: None,
            journal: None,
            used_s: now_s,
            newer: table::NONE,
            older: table::NONE,
        }
    }

    /// Distinguishes the chain from all others that its table ever had.
    pub(crate) fn stamp(&self) -> u64 {
        self.stamp
    }

    /// Prefetches what it points to that a delta needs: the key, the newest record and the object.
    pub(crate) fn prefetch_parts(&self) {
        /// Beyond this, an object holds elements and not a header.
        const MAX_OBJECT_BYTES: usize = 512;
        prefetch(self.key.as_ptr());
        prefetch(self.records.members.as_ptr_range().end.wrapping_sub(1));
        if let Some(object) = self.object.as_deref() {
            let len = size_of_val(object).min(MAX_OBJECT_BYTES);
            prefetch_range(std::ptr::from_ref(object).cast(), len);
        }
    }

    /// The journal of the conversion that is under way, if there is one.
    #[inline]
    pub(crate) fn journal(&self) -> Option<Arc<Journal>> {
        self.journal.as_ref()?.upgrade()
    }

    pub(crate) fn set_journal(&mut self, journal: &Arc<Journal>) {
        self.journal = Some(Arc::downgrade(journal));
    }

    /// Whether its object is large for the memory budget.
    pub(crate) fn is_large(&self) -> bool {
        self.is_large
    }

    /// Last use, Unix seconds.
    pub(crate) fn used_s(&self) -> u32 {
        self.used_s
    }

    /// Memory that it takes, as last measured.
    pub(crate) fn heap(&self) -> usize {
        self.usage.used
    }

    /// Brings the size of the data up to date after its records or its object have changed.
    pub(crate) fn count_size(&mut self, live: &mut Live) {
        let records = &self.records;
        let headers = records.members.len() * (HEADER + self.key.len());
        let overhead = headers + records.deltas().len() * LEAD_LEN;
        let stored = records.value_len() + overhead as u64;
        if let Some(object) = &self.object
            && let Some(footprint) = object.paged().map(|paged| paged.footprint())
            && (footprint.family != 0 || self.root.is_some())
        {
            let root = self.root.get_or_insert_default();
            live.size().release(root.paged.saturating_sub(footprint.paged));
            root.paged = footprint.paged;
            let held = HEADER + self.key.len() + object.image_len();
            root.surplus = stored.saturating_sub(held as u64);
        }
        let surplus = match &self.root {
            Some(root) => root.surplus,
            None if records.image_len > MAX_COUNTED_AS_RECORD => 0,
            None => self.short_record_len().map_or(0, |len| stored.saturating_sub(len)),
        };
        let size = align_up(stored.saturating_sub(surplus), ALIGN) + ENTRY;
        live.resize(std::mem::replace(&mut self.size, size), size);
    }

    /// The length that a short value would have as one record. Without the object it is an upper
    /// estimate.
    fn short_record_len(&self) -> Option<u64> {
        let len = self.object.as_ref().map_or(self.records.value_len(), |it| it.image_len() as u64);
        (len <= MAX_COUNTED_AS_RECORD).then(|| (HEADER + self.key.len()) as u64 + len)
    }

    /// Bytes in its pages, as last measured.
    pub(crate) fn paged_bytes(&self) -> u64 {
        self.root.as_ref().map_or(0, |root| root.paged)
    }

    /// Whether its object is large and within 1/64 of its last measurement.
    #[inline]
    pub(crate) fn is_near_measured_size(&self) -> bool {
        const LARGE: usize = 64 << 10;
        let now = || self.object.as_ref().map_or(0, |object| object.heap_bytes());
        self.object_bytes >= LARGE && now().abs_diff(self.object_bytes) < self.object_bytes / 64
    }

    fn measure(&mut self) {
        self.object_bytes = self.object.as_ref().map_or(0, |object| object.heap_bytes());
        let frame = OVERHEAD + self.key.len() + self.records.heap_bytes();
        let idle = if self.object.is_some() { 0 } else { frame };
        // A delta that changes only metadata moves without a new base.
        let needs_base =
            self.is_changed() && !(self.ends_in_meta && self.records.deltas.count == 1);
        let changed = if needs_base { self.records.bytes() as usize } else { 0 };
        self.usage = Usage { used: frame + self.object_bytes, idle, changed };
    }

    /// Whether it has deltas that a new base would replace.
    pub(crate) fn is_changed(&self) -> bool {
        !self.damaged && !self.records.deltas().is_empty()
    }

    /// The address that the key's slot has in checkpoints, and once the chain has left memory.
    pub(crate) fn disk_address(&self) -> u64 {
        match self.records.single_put() {
            Some(put) => put.address(),
            None => ChainLocation::Newest(self.records.newest().address()).address(),
        }
    }
}

/// A value that is to become an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ColdValue {
    pub shard: u16,
    /// Generation of the key space.
    pub space: u32,
    /// The index's bits of the key's hash.
    pub hash: u32,
    /// The address in the key's index slot.
    pub address: u64,
    /// The stamp of the chain, if it leads to one in a table; else 0.
    pub stamp: u64,
}

/// The records of a chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Records {
    /// The base (a `Put`, or a `Base` and its parts in order), then the deltas in order.
    members: Vec<Member>,
    /// How many members belong to the base.
    base: u32,
    /// How many members, from the second on, are records of other keys, which the first lists.
    shared: u32,
    /// Length of the base's image in bytes.
    pub image_len: u64,
    /// The changes since the base.
    pub deltas: Deltas,
}

impl Records {
    /// Bytes of the base's image and of the deltas since.
    pub(crate) fn bytes(&self) -> u64 {
        self.image_len + self.deltas.bytes
    }

    /// The records of a value with an image of `image_len` bytes in one `Put`.
    pub(crate) fn put(put: Member, image_len: u64) -> Records {
        Records { members: vec![put], base: 1, shared: 0, image_len, deltas: Deltas::default() }
    }

    /// The records of a value whose image is in the parts of a `Base`.
    pub(crate) fn base(base: Member, parts: &[Member], image_len: u64) -> Records {
        let members: Vec<Member> = std::iter::once(base).chain(parts.iter().copied()).collect();
        // A `Base` counts its parts in 32 bits.
        let base = members.len() as u32;
        Records { members, base, shared: 0, image_len, deltas: Deltas::default() }
    }

    /// The records of a value whose image is in the parts of the base at `base`, together with the
    /// deltas that it carries.
    pub(crate) fn based(at: Member, base: Base) -> Records {
        let mut records = Records::base(at, &base.parts, base.image_len);
        records.deltas = Deltas { count: base.carried.len() as u32, bytes: base.carried_bytes };
        records.members.extend(base.carried);
        records
    }

    /// Like `based`, for a `Shared` record: the records that it lists belong to other keys.
    pub(crate) fn shared(at: Member, base: Base) -> Records {
        let mut records = Records::based(at, base);
        // A `Base` counts what it lists in 32 bits.
        records.shared = (records.members.len() - 1) as u32;
        records
    }

    /// The value's records that belong to other keys.
    pub(crate) fn shared_members(&self) -> &[Member] {
        self.members.get(1..1 + self.shared as usize).unwrap_or_default()
    }

    /// Counts the records as live.
    fn count_in(&self, live: &mut Live) {
        self.count_lone(live, true);
        let others = self.shared as usize;
        for (at, member) in self.members.iter().enumerate() {
            match (1..=others).contains(&at) {
                true => live.add_shared(*member),
                false => live.add_member(*member),
            }
        }
    }

    /// Stops counting the records as live.
    fn count_out(&self, live: &mut Live) {
        self.count_lone(live, false);
        let others = self.shared as usize;
        for (at, member) in self.members.iter().enumerate() {
            match (1..=others).contains(&at) {
                true => live.remove_shared(*member),
                false => live.remove_member(*member),
            }
        }
    }

    /// Notes that a single `Put` is, or ceases to be, the chain's only record.
    pub(crate) fn count_lone(&self, live: &mut Live, is_lone: bool) {
        if let Some(put) = self.single_put() {
            live.set_lone(put, is_lone);
        }
    }

    /// Adds a delta with `len` bytes of changes, and counts it as live.
    pub(crate) fn push(&mut self, delta: Member, len: usize, live: &mut Live) {
        self.count_lone(live, false);
        live.add_member(delta);
        self.members.push(delta);
        self.deltas = self.deltas.and(len);
    }

    /// Replaces the newest record, a delta, by `delta`, which has `len` more bytes of changes.
    /// Returns the old one.
    pub(crate) fn extend_last(&mut self, delta: Member, len: usize) -> Option<Member> {
        self.deltas = self.deltas.plus_bytes(len);
        self.members.last_mut().map(|last| std::mem::replace(last, delta))
    }

    /// The base's record, and its parts if it is a `Base`.
    pub(crate) fn base_and_parts(&self) -> &[Member] {
        &self.members[..self.base as usize]
    }

    /// The records that have the image: a `Put`, or the parts of a `Base`.
    pub(crate) fn parts(&self) -> &[Member] {
        &self.members[usize::from(self.has_parts())..self.base as usize]
    }

    /// The records that an object is built from, in order: those of the image, then the deltas.
    pub(crate) fn sources(&self) -> &[Member] {
        &self.members[usize::from(self.has_parts())..]
    }

    /// The deltas, in order.
    pub(crate) fn deltas(&self) -> &[Member] {
        &self.members[self.base as usize..]
    }

    /// All records.
    pub(crate) fn members(&self) -> &[Member] {
        &self.members
    }

    /// Whether the record at `address` is one of them.
    pub(crate) fn contain(&self, address: u64) -> bool {
        let sorted = |members: &[Member]| {
            members.binary_search_by_key(&address, |member| member.address()).is_ok()
        };
        let (base, deltas) = self.members.split_at(self.base as usize);
        let parts = base.get(1..).unwrap_or_default();
        base.first().is_some_and(|base| base.address() == address)
            || sorted(parts)
            || sorted(deltas)
    }

    /// The record that leads to all others. A base is newer than the deltas that it carries.
    pub(crate) fn newest(&self) -> Member {
        self.newest_with(self.deltas().last())
    }

    /// The newest record if `last` were the last delta.
    fn newest_with(&self, last: Option<&Member>) -> Member {
        let base = self.members[0];
        let is_carried =
            |last: &Member| is_in_log(base.address()) && base.address() > last.address();
        last.copied().filter(|last| !is_carried(last)).unwrap_or(base)
    }

    /// The one record, if there is only one: a `Put`.
    pub(crate) fn single_put(&self) -> Option<Member> {
        if self.members.len() == 1 && self.base == 1 { Some(self.members[0]) } else { None }
    }

    /// About how many bytes have to be read to make the object.
    pub(crate) fn value_len(&self) -> u64 {
        self.image_len.saturating_add(self.deltas.bytes)
    }

    /// Whether the base is missing.
    pub(crate) fn is_broken(&self) -> bool {
        self.base == 0
    }

    /// Whether the base is a `Base` with parts.
    pub(crate) fn has_parts(&self) -> bool {
        self.base > 1
    }

    fn heap_bytes(&self) -> usize {
        self.members.capacity() * size_of::<Member>()
    }
}

/// Memory of chains and their objects over the whole store.
#[derive(Clone, Default)]
pub(crate) struct HeapGauge(Arc<Gauges>);

/// Sizes in bytes, unless noted otherwise.
#[derive(Default)]
struct Gauges {
    /// Memory of all chains in tables.
    used: AtomicU64,
    /// The part of `used` that chains without an object take.
    idle: AtomicU64,
    /// Size of the records of chains that have deltas.
    changed: AtomicU64,
    /// Memory of discarded objects that are not yet freed.
    discarded: AtomicU64,
    /// Number of discarded objects that wait to be freed in the background, and that have been
    /// freed there.
    unfreed: AtomicU64,
    freed: AtomicU64,
    /// Cumulative heap memory released by objects and their loads.
    released: AtomicU64,
    /// Size from which tables list an object as large; 0 until it is known.
    min_large: AtomicU64,
    large: large::LargeChains,
}

/// The memory of a chain or table, and the disk space of its chains that have deltas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Usage {
    used: usize,
    idle: usize,
    changed: usize,
}

impl HeapGauge {
    /// Total bytes, including discarded objects.
    pub(crate) fn bytes(&self) -> u64 {
        self.used() + self.0.discarded.load(Ordering::Relaxed)
    }

    /// Bytes excluding discarded objects.
    pub(crate) fn used(&self) -> u64 {
        self.0.used.load(Ordering::Relaxed)
    }

    /// How many objects wait to be freed in the background, and how many have been.
    pub(crate) fn freed(&self) -> (u64, u64) {
        (self.0.unfreed.load(Ordering::Relaxed), self.0.freed.load(Ordering::Relaxed))
    }

    /// Cumulative bytes that objects and their loads have returned to the allocator.
    pub(crate) fn released(&self) -> u64 {
        self.0.released.load(Ordering::Relaxed)
    }

    pub(crate) fn note_released(&self, bytes: u64) {
        self.0.released.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Applies to each object when it next changes or is loaded.
    pub(crate) fn set_min_large(&self, bytes: u64) {
        self.0.min_large.store(bytes, Ordering::Relaxed);
    }

    #[inline]
    fn is_large(&self, bytes: usize) -> bool {
        (1..=bytes as u64).contains(&self.0.min_large.load(Ordering::Relaxed))
    }

    pub(crate) fn large(&self) -> &large::LargeChains {
        &self.0.large
    }

    /// Disk bytes of chains with deltas.
    pub(crate) fn changed(&self) -> u64 {
        self.0.changed.load(Ordering::Relaxed)
    }

    /// Memory of chains without an object, in bytes.
    pub(crate) fn idle(&self) -> u64 {
        self.0.idle.load(Ordering::Relaxed)
    }

    fn change(&self, from: Usage, to: Usage) {
        change(&self.0.used, from.used, to.used);
        change(&self.0.idle, from.idle, to.idle);
        change(&self.0.changed, from.changed, to.changed);
    }
}

fn change(gauge: &AtomicU64, from: usize, to: usize) {
    if from != to {
        gauge.fetch_add((to as u64).wrapping_sub(from as u64), Ordering::Relaxed);
    }
}

/// An object that is no longer in use. It is counted until it is dropped.
pub(crate) struct Discarded {
    object: Option<Box<dyn Object>>,
    bytes: usize,
    gauge: HeapGauge,
    /// It is freed in the background.
    waits: bool,
}

impl Discarded {
    fn new(object: Option<Box<dyn Object>>, bytes: usize, gauge: &HeapGauge) -> Discarded {
        change(&gauge.0.discarded, 0, bytes);
        Discarded { object, bytes, gauge: gauge.clone(), waits: false }
    }

    /// Frees it in the background, or at once if it is small.
    pub(crate) fn leave_to(mut self, deferred_free: &DeferredFree) {
        /// Freeing up to this many bytes takes only microseconds.
        const SMALL: usize = 4 << 10;
        if self.bytes > SMALL {
            self.waits = true;
            self.gauge.0.unfreed.fetch_add(1, Ordering::Relaxed);
            deferred_free.put(Arc::new(self));
        }
    }
}

impl Drop for Discarded {
    fn drop(&mut self) {
        drop(self.object.take());
        change(&self.gauge.0.discarded, self.bytes, 0);
        self.gauge.note_released(self.bytes as u64);
        if self.waits {
            self.gauge.0.unfreed.fetch_sub(1, Ordering::Relaxed);
            self.gauge.0.freed.fetch_add(1, Ordering::Relaxed);
        }
    }
}
