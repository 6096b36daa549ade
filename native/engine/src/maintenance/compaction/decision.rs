//! Decides which records compaction must keep.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use crossbeam_epoch::{self as epoch, Guard};

use super::scanned_record::{Decision, Found};
use super::statistics::Pinned;
use crate::base::probe::broken;
use crate::format::address::ChainLocation;
use crate::format::meta::End;
use crate::format::record::{Header, Kind};
use crate::keyspace::chains::ColdValue;
use crate::keyspace::index::{Index, SlotPosition};
use crate::keyspace::shard::{Shard, Space};
use crate::log::expiry_mark::time_of;
use crate::store::core::Core;

/// Records looked up under one hold of a shard's lock.
const BATCH: usize = 64;

/// The entry that needs a record.
#[derive(Clone, Copy, Debug)]
struct Holder {
    /// Which of the shard's key spaces it is in.
    space: usize,
    place: SlotPosition,
    /// Set if the entry points to a chain, which then contains the record.
    chain: Option<ChainLocation>,
}

/// Whether a key exists, as far as can be told without reading from disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Presence {
    Present,
    Absent,
    Unknown,
}

/// Orders records by shard, keeping their order within each shard (a counting sort).
#[derive(Default)]
struct ByShard {
    /// Record indexes, grouped by shard.
    order: Vec<u32>,
    /// The end of each shard's group in `order`.
    ends: Vec<u32>,
}

impl ByShard {
    fn sort(&mut self, found: &[Found], shards: usize) {
        self.ends.clear();
        self.ends.resize(shards, 0);
        found.iter().for_each(|record| self.ends[usize::from(record.shard)] += 1);
        let mut begin = 0;
        for end in &mut self.ends {
            // Becomes the start of the group, and then its next free position while it is filled.
            begin += std::mem::replace(end, begin);
        }
        self.order.clear();
        self.order.resize(found.len(), 0);
        for (record, at) in found.iter().zip(0..) {
            let next = &mut self.ends[usize::from(record.shard)];
            self.order[*next as usize] = at;
            *next += 1;
        }
    }

    /// Each shard's number with its records.
    fn groups(&self) -> impl Iterator<Item = (usize, &[u32])> {
        let begins = std::iter::once(0).chain(self.ends.iter().copied());
        let ranges = begins.zip(self.ends.iter().copied());
        ranges.map(|(begin, end)| &self.order[begin as usize..end as usize]).enumerate()
    }
}

/// Decides about records by looking them up in the index.
pub(super) struct RecordFilter<'c> {
    core: &'c Core,
    route: fn(&[u8], u16) -> u16,
    pinned: Pinned,
    /// Values that need a new base, because they have records in the inputs.
    pub base_rewrites: BTreeSet<ColdValue>,
    /// The newest records of those that have an expiry, with their keys. If such a value expires
    /// before it gets its base, only this record shows that it is gone.
    pub expiring: Vec<(Found, Box<[u8]>)>,
    by_shard: ByShard,
}

impl<'c> RecordFilter<'c> {
    pub(super) fn new(
        core: &'c Core,
        route: fn(&[u8], u16) -> u16,
        pinned: Pinned,
    ) -> RecordFilter<'c> {
        RecordFilter {
            core,
            route,
            pinned,
            base_rewrites: BTreeSet::new(),
            expiring: Vec::new(),
            by_shard: ByShard::default(),
        }
    }

    /// Whether a key's record could get a decision other than [`Decision::Drop`], from its header
    /// alone. `is_live` says whether its segment has any live record.
    pub(super) fn may_be_needed(&self, header: &Header, is_live: bool) -> bool {
        match header.kind {
            Kind::Spaces => false,
            Kind::Delete => !self.is_droppable(header.sequence),
            _ if is_live => true,
            // This record may be the only evidence that the key has expired: see `unreferenced`.
            Kind::Put | Kind::PutCompressed | Kind::Delta | Kind::Base | Kind::Shared => {
                header.expiry_ms != 0 && !self.hides_nothing(header)
            }
            Kind::BasePart => false,
        }
    }

    /// Sets the decision for each record of a key; `bytes` is the buffer that they were found in.
    pub(super) fn filter(&mut self, bytes: &[u8], found: &mut [Found]) {
        let shards = self.core.keyspace.shards().len() as u16;
        for record in found.iter_mut() {
            let key = record.key(bytes);
            (record.hash, record.shard) = (self.core.hash(key), (self.route)(key, shards));
        }
        let mut by_shard = std::mem::take(&mut self.by_shard);
        by_shard.sort(found, usize::from(shards));
        for (number, records) in by_shard.groups() {
            for batch in records.chunks(BATCH) {
                self.filter_batch(bytes, found, number, batch);
            }
        }
        self.by_shard = by_shard;
    }

    fn filter_batch(&mut self, bytes: &[u8], found: &mut [Found], number: usize, batch: &[u32]) {
        let guard = epoch::pin();
        let mut shard = self.core.keyspace.shards()[number].write();
        let now_ms = self.core.expiry_limit_ms();
        for &at in batch {
            let Found { header, hash, .. } = found[at as usize];
            if let Some(space) = shard.spaces.iter().find(|space| space.id == header.space) {
                space.index.prefetch_for_miss(hash);
            }
        }
        for &at in batch {
            let record = &mut found[at as usize];
            let key = record.key(bytes);
            record.decision = match (self.holder(&shard, record, &guard), record.header.kind) {
                (Some(holder), _) => {
                    self.referenced(&mut shard, record, key, holder, now_ms, &guard)
                }
                (
                    None,
                    Kind::Put | Kind::PutCompressed | Kind::Delta | Kind::Base | Kind::Shared,
                ) => self.unreferenced(&shard, record, key, now_ms, &guard),
                (None, Kind::Delete) => self.tombstone(&shard, record, key, &guard),
                (None, Kind::Spaces | Kind::BasePart) => Decision::Drop,
            };
        }
    }

    /// The entry that needs a record, directly or through a chain. One search covers both, since
    /// most records are dead.
    fn holder(&self, shard: &Shard, record: &Found, guard: &Guard) -> Option<Holder> {
        let space = shard.spaces.iter().position(|space| space.id == record.header.space)?;
        let Space { index, chains, .. } = &shard.spaces[space];
        let mut chain = None;
        let place = index.find(record.hash, |slot| {
            chain = ChainLocation::of(slot.address());
            match chain {
                None => self.core.origin(slot, guard) == record.address,
                Some(ChainLocation::Newest(newest)) => newest == record.address,
                Some(ChainLocation::Handle(handle)) => {
                    chains.get(handle).is_some_and(|chain| chain.records.contain(record.address))
                }
            }
        })?;
        Some(Holder { space, place, chain })
    }

    /// The decision for a referenced record, which is needed unless it has expired.
    fn referenced(
        &mut self,
        shard: &mut Shard,
        record: &Found,
        key: &[u8],
        holder: Holder,
        now_ms: u64,
        guard: &Guard,
    ) -> Decision {
        let Holder { space, place, chain } = holder;
        match chain {
            Some(ChainLocation::Handle(handle)) => {
                self.member(shard, record, (space, place, handle), now_ms, guard)
            }
            // The record is all that is known of the chain, which is unreadable.
            Some(ChainLocation::Newest(_)) => Decision::Stay,
            None if self.is_to_expire(shard, record.header.end(), now_ms) => {
                self.core.note_expired(space, key, record.header.end());
                self.expire(shard, (space, place), key, record.header.end(), guard);
                self.unless_droppable(&record.header, Decision::End)
            }
            None => Decision::Copy,
        }
    }

    fn is_to_expire(&self, shard: &Shard, end: End, now_ms: u64) -> bool {
        end.is_over(now_ms)
            && self.core.expiry.is_sweeping()
            && !self.core.logs_expired_keys()
            && !self.core.log.expiry_holds.any()
            && !shard.is_reserved()
    }

    /// The decision for a record of a chain. Other records contain its address, so it is not moved:
    /// the value gets a new base instead. Only an image that no delta refers to is moved like any
    /// other value.
    fn member(
        &mut self,
        shard: &mut Shard,
        record: &Found,
        (number, place, handle): (usize, SlotPosition, u32),
        now_ms: u64,
        guard: &Guard,
    ) -> Decision {
        let space = &shard.spaces[number];
        // It was there a moment ago, under the same lock.
        let Some(chain) = space.chains.get(handle) else { return Decision::Stay };
        let (end, newest) = (chain.meta.end(), chain.records.newest());
        let is_newest = newest.address() == record.address;
        if self.is_to_expire(shard, end, now_ms) {
            self.core.note_expired(number, &chain.key, end);
            let key = chain.key.clone();
            self.expire(shard, (number, place), &key, end, guard);
            // Only the newest record shows that the value has expired, so it becomes the tombstone.
            let end = || self.unless_droppable(&record.header, Decision::End);
            return if is_newest { end() } else { Decision::Drop };
        }
        if chain.damaged {
            return Decision::Stay;
        }
        if chain.records.single_put().is_some() {
            return Decision::Copy;
        }
        if is_newest && record.header.expiry_ms != 0 && !self.hides_nothing(&record.header) {
            self.expiring.push((Found::new(record.address, record.header, 0), chain.key.clone()));
        }
        self.base_rewrites.insert(ColdValue {
            shard: record.shard,
            space: space.id,
            hash: record.hash,
            address: space.index.slot(place).address(),
            stamp: chain.stamp(),
        });
        Decision::BaseRewrite
    }

    /// Removes an entry that has expired.
    fn expire(
        &self,
        shard: &mut Shard,
        (number, place): (usize, SlotPosition),
        key: &[u8],
        end: End,
        guard: &Guard,
    ) {
        let slot = shard.spaces[number].index.slot(place);
        self.core.untally(shard, (number, key), slot, guard);
        let Shard { spaces, live, view, .. } = shard;
        let space = &mut spaces[number];
        if let Some((_, chain)) = space.chains.of_slot(slot)
            && chain.changed >= self.core.log.durable()
        {
            // A crash that loses the change could bring the value back as it was before.
            view.note_deletion(slot.hash(), chain.changed + 1);
        }
        // Not the slot's expiry, which is rounded up and would cover live keys.
        self.core.expiry.marks().defer(&self.core.log, end.at_ms + 1);
        view.reservation.note_expiry(end.at_ms);
        self.core.command_clock.pass(end.at_ms);
        self.core.notify_expired();
        space.ends.remove(slot);
        space.index.remove(place);
        self.core.leave(live, &mut space.chains, slot, guard);
        self.core.count_expired(slot.end());
    }

    /// The decision for an unreferenced value. Either a younger record overwrote or deleted it, or
    /// it expired; in that case no other record shows that the key is gone.
    fn unreferenced(
        &self,
        shard: &Shard,
        record: &Found,
        key: &[u8],
        now_ms: u64,
        guard: &Guard,
    ) -> Decision {
        let expiry_ms = record.header.expiry_ms;
        let space = shard.spaces.iter().find(|space| space.id == record.header.space);
        if expiry_ms == 0
            || broken!("expired values leave no tombstone")
            || space.is_none() && self.is_gone(&record.header)
        {
            return Decision::Drop;
        }
        match self.presence(space, record.hash, key, guard) {
            // Regardless of the current time: the key may have expired before the clock was set
            // back.
            Presence::Absent => self.unless_droppable(&record.header, Decision::End),
            // The record has expired, and a tombstone is harmless if the key has a younger record.
            Presence::Unknown if now_ms > expiry_ms => {
                self.unless_droppable(&record.header, Decision::End)
            }
            Presence::Unknown | Presence::Present => Decision::Drop,
        }
    }

    fn tombstone(&self, shard: &Shard, record: &Found, key: &[u8], guard: &Guard) -> Decision {
        if broken!("expiry marks are dropped early") && time_of(&record.header, key).is_some() {
            return Decision::Drop;
        }
        if self.is_gone(&record.header)
            && shard.spaces.iter().all(|space| space.id != record.header.space)
        {
            return Decision::Drop;
        }
        let space = shard.spaces.iter().find(|space| space.id == record.header.space);
        match self.presence(space, record.hash, key, guard) {
            // The record that the entry points to is younger, or there would be no entry.
            Presence::Present => Decision::Drop,
            Presence::Absent | Presence::Unknown => {
                self.unless_droppable(&record.header, Decision::Copy)
            }
        }
    }

    /// Whether the generation of a key space that does not exist will never be used again. A store
    /// that was opened with fewer spaces than before, and has never logged their table, may give
    /// the generations from `next_id` on back to them.
    fn is_gone(&self, header: &Header) -> bool {
        header.space < self.core.keyspace.spaces().next_id.load(Ordering::Relaxed)
    }

    fn unless_droppable(&self, header: &Header, needed: Decision) -> Decision {
        if self.hides_nothing(header) { Decision::Drop } else { needed }
    }

    /// Whether a tombstone in place of this record would hide no older record.
    fn hides_nothing(&self, header: &Header) -> bool {
        let continues_chain = matches!(header.kind, Kind::Delta | Kind::Base);
        self.is_droppable(header.sequence)
            && (!continues_chain || header.sequence <= self.pinned.chains)
    }

    /// Whether a tombstone with this sequence number hides no older record.
    pub(super) fn is_droppable(&self, sequence: u64) -> bool {
        sequence <= self.pinned.records || broken!("tombstones are dropped early")
    }

    fn presence(&self, space: Option<&Space>, hash: u32, key: &[u8], guard: &Guard) -> Presence {
        let Some(Space { index, chains, .. }) = space else { return Presence::Absent };
        let mut unknown = false;
        let is_key =
            |slot: crate::keyspace::index::Slot| match self.core.record(slot.address(), guard) {
                Some(record) => record.has_key(key),
                None => match chains.of_slot(slot) {
                    Some((_, chain)) => *chain.key == *key,
                    None => {
                        unknown = true;
                        false
                    }
                },
            };
        match Index::find(index, hash, is_key) {
            Some(_) => Presence::Present,
            None if unknown => Presence::Unknown,
            None => Presence::Absent,
        }
    }
}
