//! Evicts the least recently used objects.
//!
//! A small object with enough deltas is first written as one record, and its chain is dropped with
//! it. Other chains stay without their object: the rule for new bases bounds the cost of reloading
//! them. A large hash, set or sorted set gets pages instead, so that its next command need not
//! read all of it.

use std::sync::atomic::Ordering;

use super::base_rewrite::{SMALL_IMAGE, locate_chain};
use super::keep::KEPT_QUARTERS;
use crate::base::account::SMALL_WORK_BYTES;
use crate::format::address::ChainLocation;
use crate::format::record::total_len;
use crate::keyspace::chains::{Chain, ColdValue, Discarded, IdleCursor};
use crate::keyspace::index::Slot;
use crate::keyspace::shard::{Shard, Space};
use crate::log::counters::Counters;
use crate::store::core::Core;
use crate::store::pages::Due;

/// Maximum objects evicted, and bytes written for them, per hold of a shard's lock.
const BATCH: usize = 16;
const MAX_BATCH_BYTES: u64 = 256 << 10;
/// An image up to this length costs less to write than its chain costs to keep.
const TINY_IMAGE: u64 = 4 << 10;
/// A longer image is rewritten if its deltas amount to its length divided by this.
const REWRITE_DIVISOR: u64 = 8;
/// Maximum chains examined to find some without an object: in total, and per hold of a shard's
/// lock.
const MAX_SCANNED_CHAINS: usize = 1 << 14;
const CHAINS_PER_LOCK: usize = 1 << 10;
/// The last object of each table is not evicted for this many seconds after its use. Otherwise an
/// object that exceeds the limit would be loaded again for each command.
const SPARED_S: u32 = 2;
/// What those of all shards may take together in a key space, even if the budget has no room.
const MAX_SPARED_BYTES: u64 = 4 * SMALL_WORK_BYTES;

/// The fate of a chain whose object is evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Eviction {
    /// The chain is one `Put`, to which the key's entry points from now on.
    Plain,
    /// Like `Plain`, after that `Put` has been written.
    BaseRewrite,
    Stays,
}

impl Chain {
    fn is_idle_and_small(&self) -> bool {
        let small = self.records.image_len <= SMALL_IMAGE;
        let is_final = self.paged_bytes() > 0 && self.records.single_put().is_some();
        self.object.is_none() && small && !is_final && !self.damaged && !self.is_rewriting()
    }

    /// `save` means that chains without an object already take too much memory; `is_done_with`,
    /// that the object was only needed briefly.
    fn end(&self, save: bool, is_done_with: bool) -> Eviction {
        let (image, deltas) = (self.records.image_len, self.records.deltas);
        let now = self.object.as_ref().map_or(0, |object| object.image_len() as u64);
        // A renewed expiry would otherwise cost the value after all.
        let is_renewed = self.ends_in_meta && deltas.count == 1;
        let worth = save
            || now <= TINY_IMAGE && !is_renewed
            || deltas.bytes >= image / REWRITE_DIVISOR
            || self.is_scattered();
        // The chain of a large object remembers its eviction, see [`super::keep`].
        if self.is_rewriting() || self.is_large() && !is_done_with {
            Eviction::Stays
        } else if self.records.single_put().is_some() {
            Eviction::Plain
        } else if now <= SMALL_IMAGE && worth {
            Eviction::BaseRewrite
        } else {
            Eviction::Stays
        }
    }
}

impl Core {
    /// Evicts objects until `bytes` more fit, or nothing is left to evict. Frees them on the
    /// calling thread, so it is for the engine's own threads.
    pub(crate) fn trim_objects(&self, bytes: u64) {
        loop {
            // Other threads change both values meanwhile.
            let wanted = self.remaining_object_bytes().saturating_add(bytes);
            let excess = wanted.saturating_sub(self.collections.objects().limit());
            if excess == 0 {
                return;
            }
            let Some((number, space, until_s)) = self.oldest_objects() else { return };
            let mut gone: Vec<Discarded> = Vec::new();
            let mut shard = self.keyspace.shards()[number].write();
            self.evict_batch((number, &mut shard), space, until_s, excess, &mut gone);
            drop(shard);
            if gone.is_empty() {
                return;
            }
            Counters::add(&self.log.counters.evicted, gone.len() as u64);
        }
    }

    /// The memory of the objects once the running conversion has ended.
    fn remaining_object_bytes(&self) -> u64 {
        let converting = self.collections.pages().converting_bytes.load(Ordering::Relaxed);
        self.collections.objects().heap.used().saturating_sub(converting)
    }

    /// The shard and key space that have the least recently used object, and when the oldest object
    /// elsewhere was used.
    fn oldest_objects(&self) -> Option<(usize, usize, u32)> {
        let now_s = self.time.now_s();
        let mut ages: Vec<(u32, usize, usize)> = Vec::new();
        for (number, shard) in self.keyspace.shards().iter().enumerate() {
            let shard = shard.read();
            for (space, part) in shard.spaces.iter().enumerate() {
                if let Some((handle, chain)) =
                    part.chains.oldest_evictable(part.id, self.residency.pins())
                    && !self.is_spared(chain, part.chains.next_newer(handle).is_none(), now_s)
                {
                    ages.push((now_s.saturating_sub(chain.used_s()), number, space));
                }
            }
        }
        ages.sort_unstable_by(|a, b| b.cmp(a));
        let (_, number, space) = *ages.first()?;
        let until_s = ages.get(1).map_or(u32::MAX, |(age, ..)| now_s.saturating_sub(*age));
        Some((number, space, until_s))
    }

    /// Evicts some objects of one part that were last used before `until_s`, the oldest in any
    /// case, until `excess` bytes are freed.
    fn evict_batch(
        &self,
        (number, shard): (usize, &mut Shard),
        space: usize,
        until_s: u32,
        excess: u64,
        gone: &mut Vec<Discarded>,
    ) {
        let save = self.collections.objects().is_untidy();
        let (now_s, mut freed, mut written) = (self.time.now_s(), 0, 0);
        while gone.len() < BATCH && freed < excess && written < MAX_BATCH_BYTES {
            let Space { id, chains, .. } = &shard.spaces[space];
            let Some((handle, chain)) = chains.oldest_evictable(*id, self.residency.pins()) else {
                return;
            };
            let is_last = chains.next_newer(handle).is_none();
            if !gone.is_empty() && chain.used_s() > until_s || self.is_spared(chain, is_last, now_s)
            {
                return;
            }
            if self.spares_root(chain, excess - freed, now_s) {
                return;
            }
            if self.can_convert(chain) && !self.log.follows() {
                let (id, name) = (shard.spaces[space].id, chain.key.clone());
                let objects = self.collections.objects();
                self.collections.pages().queue_conversion(Due {
                    space: id,
                    shard: number as u16,
                    name,
                });
                // Until the conversion, the read cache gives way. If even that is not enough, the
                // object is evicted, and loaded again when its turn comes.
                if objects.limit().saturating_add(excess - freed) <= objects.capacity() {
                    let chain = shard.spaces[space].chains.get_mut(handle);
                    return chain.into_iter().for_each(|chain| chain.was_evicted = true);
                }
            }
            freed += chain.heap() as u64;
            let is_protected = shard.view.reservation.protects(chain.hash);
            let mut end = if is_protected { Eviction::Stays } else { chain.end(save, false) };
            if end == Eviction::BaseRewrite {
                written += chain.records.image_len;
                // If the write fails, the chain stays but the object is still evicted, because
                // memory is short.
                let rewritten = self.rewrite_small(shard, space, handle);
                // No client waits for this record, so nothing else would start its sync.
                self.log.kick();
                end = if rewritten.is_ok() { Eviction::Plain } else { Eviction::Stays };
            }
            let discarded = match end {
                Eviction::Plain => Self::flatten(shard, space, handle),
                Eviction::BaseRewrite | Eviction::Stays => {
                    let chains = &mut shard.spaces[space].chains;
                    chains.get_mut(handle).into_iter().for_each(|chain| chain.was_evicted = true);
                    chains.set_object(handle, None)
                }
            };
            gone.extend(discarded);
        }
    }

    /// Whether the chain has a root in use for which the read cache should give up `excess` bytes.
    /// Reloading a root takes a read for each of its deltas, and its cached pages are of no use
    /// without it.
    fn spares_root(&self, chain: &Chain, excess: u64, now_s: u32) -> bool {
        let objects = self.collections.objects();
        chain.paged_bytes() > 0
            && now_s.saturating_sub(chain.used_s()) < SPARED_S
            && objects.limit().saturating_add(excess) <= objects.capacity() / 4 * KEPT_QUARTERS
    }

    /// Evicts a value's object that was only needed briefly.
    pub(super) fn release_object(&self, value: ColdValue) {
        let shard = &mut *self.keyspace.shards()[usize::from(value.shard)].write();
        let Some((space, handle)) = locate_chain(shard, value) else { return };
        let end = shard.spaces[space].chains.get(handle).map(|chain| chain.end(false, true));
        let is_needed = shard.view.reservation.protects(value.hash)
            || self.residency.pins().keeps_value((value.space, value.hash));
        let discarded = match end {
            Some(Eviction::Plain) if !is_needed => Self::flatten(shard, space, handle),
            _ => None,
        };
        if let Some(discarded) = discarded {
            discarded.leave_to(&self.log.deferred_free);
        }
    }

    /// Up to `max` values with a small image whose chains have no object, from the cursor on.
    pub(super) fn idle_values(&self, from: &mut IdleCursor, max: usize) -> Vec<ColdValue> {
        let (mut values, mut scanned) = (Vec::new(), 0);
        let spaces = usize::from(self.keyspace.spaces().count);
        for _ in 0..=self.keyspace.shards().len() * spaces {
            loop {
                if scanned >= MAX_SCANNED_CHAINS || values.len() >= max {
                    return values;
                }
                scanned += CHAINS_PER_LOCK;
                let (number, space) = (from.part / spaces, from.part % spaces);
                let shard = self.keyspace.shards()[number].read();
                let Space { id, chains, .. } = &shard.spaces[space];
                let range = from.handle..from.handle.saturating_add(CHAINS_PER_LOCK as u32);
                from.handle = range.end;
                let idle = |handle: u32| {
                    let is_idle = |chain: &&Chain| {
                        chain.is_idle_and_small() && !shard.view.reservation.protects(chain.hash)
                    };
                    let chain = chains.get(handle).filter(is_idle)?;
                    let (hash, stamp) = (chain.hash, chain.stamp());
                    let address = ChainLocation::Handle(handle).address();
                    Some(ColdValue { shard: number as u16, space: *id, hash, address, stamp })
                };
                values.extend(range.filter_map(idle).take(max - values.len()));
                if from.handle as usize >= chains.handles() {
                    break;
                }
            }
            from.handle = 0;
            from.part = (from.part + 1) % (self.keyspace.shards().len() * spaces);
        }
        values
    }

    /// Replaces a chain that is a single `Put` by an ordinary entry; returns the object.
    fn flatten(shard: &mut Shard, space: usize, handle: u32) -> Option<Discarded> {
        let Shard { spaces, live, .. } = shard;
        let space = &mut spaces[space];
        let chain = space.chains.get(handle)?;
        if chain.paged_bytes() > 0 {
            // Only the chain knows how much is freed when a root expires or is overwritten.
            return space.chains.set_object(handle, None);
        }
        let (put, end, hash) = (chain.records.single_put()?, chain.meta.end(), chain.hash);
        let len = total_len(chain.key.len(), chain.records.image_len as usize);
        let is_it = |slot: Slot| space.chains.of_slot(slot).is_some_and(|(it, _)| it == handle);
        let place = space.index.find(hash, is_it)?;
        let old = space.index.slot(place);
        let slot = Slot::new(hash, put.address(), put.size_bound() / 2, end, old.stamp());
        if let Some(tally) = space.tally.as_mut().filter(|tally| tally.covers(hash)) {
            tally.flatten(&chain.key, chain.tallied, len);
        }
        live.add(put.address(), slot, len);
        let discarded = space.chains.take(handle, live);
        space.index.set(place, slot);
        discarded
    }

    fn is_spared(&self, chain: &Chain, is_last: bool, now_s: u32) -> bool {
        // Beside the kept objects, one more in each table could exceed the budget by far.
        let objects = self.collections.objects();
        let left = objects.capacity().saturating_sub(objects.kept());
        let shards = self.keyspace.shards().len() as u64;
        let share = (left / shards).max(SMALL_WORK_BYTES.min(MAX_SPARED_BYTES / shards));
        let is_affordable = objects.kept() == 0 || chain.heap() as u64 <= share;
        is_last && is_affordable && now_s.saturating_sub(chain.used_s()) < SPARED_S
    }
}
