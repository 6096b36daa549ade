//! The chains of one key space of a shard.

use std::collections::BTreeSet;

use ferric_runtime::random::HashMap;

use super::{Chain, Discarded, HeapGauge, Records, Rewrite, Usage};
use crate::base::prefetch::prefetch;
use crate::format::address::{ChainLocation, Region, region};
use crate::format::record::delta::Member;
use crate::keyspace::index::Slot;
use crate::keyspace::live::Live;
use crate::keyspace::object::Object;
use crate::keyspace::working_set::PinnedKeys;

/// No chain has this number.
pub(super) const NONE: u32 = u32::MAX;

/// A table of chains by handle. Those with an object are also in an LRU list, with a resolution of
/// one second.
pub(crate) struct Chains {
    slots: Vec<Option<Box<Chain>>>,
    vacant: Vec<u32>,
    next_stamp: u64,
    /// Ends of the LRU list.
    newest: u32,
    oldest: u32,
    gauge: HeapGauge,
    /// This table's share of the gauge.
    usage: Usage,
    /// Number of chains with an object.
    objects: u64,
    /// Number of entries whose chains have not been resolved since the store was opened.
    unresolved: u64,
    /// The newest records of chains that could not be resolved: see [`Chains::keep_unreadable`].
    unreadable: HashMap<u64, Member>,
    /// Chains with records of other keys.
    sharing: BTreeSet<u32>,
    /// Chains with an object that is large for the memory budget.
    large: BTreeSet<u32>,
}

impl Chains {
    pub(crate) fn new(gauge: HeapGauge) -> Chains {
        Chains {
            slots: Vec::new(),
            vacant: Vec::new(),
            next_stamp: 1,
            newest: NONE,
            oldest: NONE,
            gauge,
            usage: Usage::default(),
            objects: 0,
            unresolved: 0,
            unreadable: HashMap::default(),
            sharing: BTreeSet::new(),
            large: BTreeSet::new(),
        }
    }

    /// Notes an entry whose chain is unresolved.
    pub(crate) fn add_unresolved(&mut self) {
        self.unresolved += 1;
    }

    /// Whether any entry's chain is unresolved.
    pub(crate) fn has_unresolved(&self) -> bool {
        self.unresolved > 0
    }

    /// Notes that the unresolved entry whose newest record is at `newest` has been removed, or now
    /// points to a chain in the table.
    pub(crate) fn note_resolved(&mut self, newest: u64, live: &mut Live) {
        self.unresolved = self.unresolved.saturating_sub(1);
        if let Some(member) = self.unreadable.remove(&newest) {
            live.remove_member(member);
        }
    }

    /// Notes a chain that cannot be resolved because not even the key of its newest record is
    /// readable. The entry is unchanged, and its record stays in place.
    pub(crate) fn keep_unreadable(&mut self, newest: Member, live: &mut Live) {
        if self.unreadable.insert(newest.address(), newest).is_none() {
            live.add_member(newest);
        }
    }

    /// Adds a chain, counts its records as live, and returns its handle; `None` if no handle is
    /// left.
    pub(crate) fn insert(&mut self, mut chain: Chain, live: &mut Live) -> Option<u32> {
        let handle = match self.vacant.pop() {
            Some(handle) => handle,
            None => {
                let handle = u32::try_from(self.slots.len()).ok().filter(|&next| next != NONE)?;
                self.slots.push(None);
                handle
            }
        };
        chain.records.count_in(live);
        chain.count_size(live);
        if !chain.records.shared_members().is_empty() {
            self.sharing.insert(handle);
        }
        chain.stamp = self.next_stamp;
        self.next_stamp += 1;
        let has_object = chain.object.is_some();
        self.slots[handle as usize] = Some(Box::new(chain));
        self.measure(handle);
        if has_object {
            self.link(handle);
        }
        Some(handle)
    }

    #[inline]
    pub(crate) fn get(&self, handle: u32) -> Option<&Chain> {
        self.slots.get(handle as usize)?.as_deref()
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, handle: u32) -> Option<&mut Chain> {
        self.slots.get_mut(handle as usize)?.as_deref_mut()
    }

    /// The chain with this stamp, if the table still has it.
    pub(crate) fn with_stamp(&mut self, handle: u32, stamp: u64) -> Option<&mut Chain> {
        self.get_mut(handle).filter(|chain| chain.stamp == stamp)
    }

    /// Invalidates work in progress on a chain, because that work lacks the newest change.
    pub(crate) fn renew_stamp(&mut self, handle: u32) {
        let stamp = self.next_stamp;
        self.next_stamp += 1;
        if let Some(chain) = self.get_mut(handle) {
            chain.stamp = stamp;
        }
    }

    /// Removes a chain and stops counting its records. Returns its object, to be freed without the
    /// lock.
    pub(crate) fn take(&mut self, handle: u32, live: &mut Live) -> Option<Discarded> {
        if self.get(handle)?.object.is_some() {
            self.unlink(handle);
        }
        let mut chain = self.slots[handle as usize].take()?;
        self.vacant.push(handle);
        chain.records.count_out(live);
        live.size().release(chain.paged_bytes());
        live.resize(chain.size, 0);
        self.sharing.remove(&handle);
        self.large.remove(&handle);
        self.count(chain.usage, Usage::default());
        self.gauge.large().update(&mut chain.size_class, 0);
        Some(Discarded::new(chain.object.take(), chain.object_bytes, &self.gauge))
    }

    /// The chains with records of other keys.
    pub(crate) fn sharing(&self) -> impl Iterator<Item = (u32, &Chain)> {
        self.sharing.iter().filter_map(|handle| Some((*handle, self.get(*handle)?)))
    }

    /// The chains with a large object.
    pub(crate) fn large(&self) -> impl Iterator<Item = (u32, &Chain)> {
        self.large.iter().filter_map(|handle| Some((*handle, self.get(*handle)?)))
    }

    /// Takes a chain's object for tentative changes, if it supports them; also returns the chain's
    /// stamp. The object's memory still counts.
    pub(crate) fn lend(&mut self, handle: u32) -> Option<(u64, Box<dyn Object>)> {
        let chain = self.get_mut(handle)?;
        let taken = (chain.stamp, chain.object.take_if(|object| object.begin_tentative())?);
        self.unlink(handle);
        Some(taken)
    }

    /// Takes a chain's object, for another key.
    pub(crate) fn take_object(&mut self, handle: u32) -> Option<Box<dyn Object>> {
        if self.get(handle)?.object.is_some() {
            self.unlink(handle);
        }
        let chain = self.get_mut(handle)?;
        // The pages move with the object, and are not garbage.
        chain.root.iter_mut().for_each(|root| root.paged = 0);
        let object = chain.object.take();
        self.measure(handle);
        object
    }

    /// All chains with their handles.
    #[cfg(test)]
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u32, &Chain)> {
        self.slots.iter().zip(0..).filter_map(|(chain, handle)| Some((handle, chain.as_deref()?)))
    }

    /// Handles are below this.
    pub(crate) fn handles(&self) -> usize {
        self.slots.len()
    }

    /// How many chains there are.
    pub(crate) fn len(&self) -> usize {
        self.slots.len() - self.vacant.len()
    }

    /// Memory of the table itself in bytes, which is not in the gauge.
    pub(crate) fn table_bytes(&self) -> u64 {
        let slots = self.slots.capacity() * size_of::<Option<Box<Chain>>>();
        (slots + self.vacant.capacity() * size_of::<u32>()) as u64
    }

    /// How many objects there are.
    pub(crate) fn objects(&self) -> u64 {
        self.objects
    }

    /// The object of a chain, if it is in memory.
    pub(crate) fn object(&self, handle: u32) -> Option<&dyn Object> {
        self.get(handle)?.object.as_deref()
    }

    /// Prefetches the chain that a slot points to.
    pub(crate) fn prefetch(&self, slot: Slot) {
        if let Some(ChainLocation::Handle(handle)) = ChainLocation::of(slot.address())
            && let Some(Some(chain)) = self.slots.get(handle as usize)
        {
            prefetch(std::ptr::from_ref::<Chain>(chain));
        }
    }

    /// The chain that a slot leads to, if it leads to one in the table.
    #[inline]
    pub(crate) fn of_slot(&self, slot: Slot) -> Option<(u32, &Chain)> {
        match ChainLocation::of(slot.address())? {
            ChainLocation::Handle(handle) => Some((handle, self.get(handle)?)),
            ChainLocation::Newest(_) => None,
        }
    }

    /// Repoints a chain to the copy that compaction has made of its record. Returns false unless
    /// that is the chain's only record, since other records would hold its old address.
    pub(crate) fn move_put(&mut self, handle: u32, to: Member, live: &mut Live) -> bool {
        let Some(chain) = self.get_mut(handle) else { return false };
        if chain.records.single_put().is_none() {
            return false;
        }
        chain.records.count_out(live);
        chain.records = Records::put(to, chain.records.image_len);
        chain.records.count_in(live);
        true
    }

    /// The slot in its on-disk form, without a handle, which is meaningful only in memory.
    pub(crate) fn disk_slot(&self, slot: Slot) -> Slot {
        debug_assert_ne!(region(slot.address()), Region::Cache, "the origin lasts");
        self.of_slot(slot).map_or(slot, |(_, chain)| {
            let newest = chain.records.newest();
            slot.of_record(chain.disk_address(), newest.size_bound())
        })
    }

    /// Replaces or removes a chain's object. Returns the old one, to be freed without the lock.
    pub(crate) fn set_object(
        &mut self,
        handle: u32,
        object: Option<Box<dyn Object>>,
    ) -> Option<Discarded> {
        if self.get(handle)?.object.is_some() {
            self.unlink(handle);
        }
        let chain = self.get_mut(handle)?;
        let bytes = chain.object_bytes;
        let has_object = object.is_some();
        let old = std::mem::replace(&mut chain.object, object);
        self.measure(handle);
        if has_object {
            self.link(handle);
        }
        old.map(|object| Discarded::new(Some(object), bytes, &self.gauge))
    }

    /// Gives a chain an object that is about to be used.
    pub(crate) fn set_used_object(
        &mut self,
        handle: u32,
        object: Box<dyn Object>,
        now_s: u32,
    ) -> Option<Discarded> {
        self.get_mut(handle)?.used_s = now_s;
        self.set_object(handle, Some(object))
    }

    /// Gives a chain other records for the same value.
    pub(crate) fn rebase(&mut self, handle: u32, records: Records, live: &mut Live) {
        let Some(chain) = self.get_mut(handle) else { return };
        // Count the new records first, so that those in both sets stay live throughout.
        records.count_in(live);
        let old = std::mem::replace(&mut chain.records, records);
        old.count_out(live);
        chain.root.iter_mut().for_each(|root| root.surplus = 0);
        chain.count_size(live);
        (chain.rewrite, chain.open, chain.rewrite_at) = (Rewrite::None, false, 0);
        chain.ends_in_meta = false;
        self.sharing.remove(&handle);
        self.measure(handle);
    }

    /// Measures a chain's memory. Must follow each change of its object or records.
    pub(crate) fn measure(&mut self, handle: u32) {
        let Some(chain) = self.slots.get_mut(handle as usize).and_then(Option::as_deref_mut) else {
            return;
        };
        let before = chain.usage;
        chain.measure();
        let after = chain.usage;
        if chain.is_large != self.gauge.is_large(chain.object_bytes) {
            (chain.is_large, chain.is_kept) = (!chain.is_large, false);
            match chain.is_large {
                true => self.large.insert(handle),
                false => self.large.remove(&handle),
            };
        }
        self.gauge.large().update(&mut chain.size_class, chain.records.bytes());
        self.count(before, after);
    }

    /// Replaces `before` by `after` in the table's and the store's totals.
    fn count(&mut self, before: Usage, after: Usage) {
        self.usage.used = self.usage.used - before.used + after.used;
        self.usage.idle = self.usage.idle - before.idle + after.idle;
        self.usage.changed = self.usage.changed - before.changed + after.changed;
        self.gauge.change(before, after);
    }

    /// Notes a use of a chain with an object.
    #[inline]
    pub(crate) fn touch(&mut self, handle: u32, now_s: u32) {
        let Some(chain) = self.get_mut(handle) else { return };
        if chain.used_s == now_s || chain.object.is_none() {
            return;
        }
        chain.used_s = now_s;
        if self.newest != handle {
            self.unlink(handle);
            self.link(handle);
        }
    }

    /// The chain with an object that was used least recently.
    pub(crate) fn oldest(&self) -> Option<(u32, &Chain)> {
        Some((self.oldest, self.get(self.oldest)?))
    }

    /// The least recently used chain whose object may be evicted. Few are skipped, since each of
    /// them is large, or has just been loaded. `space` is the generation of the table's key space.
    pub(crate) fn oldest_evictable(&self, space: u32, pins: &PinnedKeys) -> Option<(u32, &Chain)> {
        std::iter::successors(self.oldest(), |(handle, _)| self.next_newer(*handle)).find(
            |(_, chain)| {
                !chain.is_kept
                    && chain.rewrite != Rewrite::Running
                    && chain.journal().is_none()
                    && !pins.keeps_value((space, chain.hash))
            },
        )
    }

    /// The next newer chain in the LRU list.
    pub(crate) fn next_newer(&self, handle: u32) -> Option<(u32, &Chain)> {
        let newer = self.get(handle)?.newer;
        Some((newer, self.get(newer)?))
    }

    /// Adds a chain at the newest end of the LRU list.
    fn link(&mut self, handle: u32) {
        self.objects += 1;
        let newest = std::mem::replace(&mut self.newest, handle);
        if let Some(chain) = self.get_mut(handle) {
            (chain.newer, chain.older) = (NONE, newest);
        }
        match self.get_mut(newest) {
            Some(before) => before.newer = handle,
            None => self.oldest = handle,
        }
    }

    /// Removes a chain from the LRU list.
    fn unlink(&mut self, handle: u32) {
        self.objects -= 1;
        let Some(chain) = self.get_mut(handle) else { return };
        let (newer, older) = (chain.newer, chain.older);
        (chain.newer, chain.older) = (NONE, NONE);
        match self.get_mut(newer) {
            Some(neighbour) => neighbour.older = older,
            None => self.newest = older,
        }
        match self.get_mut(older) {
            Some(neighbour) => neighbour.newer = newer,
            None => self.oldest = newer,
        }
    }
}

impl Drop for Chains {
    fn drop(&mut self) {
        self.gauge.change(self.usage, Usage::default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::meta::Meta;
    use crate::keyspace::object::{Image, Malformed};
    use proptest::prelude::*;

    struct Blob(usize);

    impl Object for Blob {
        fn apply(&mut self, _delta: &[u8]) -> Result<(), Malformed> {
            Ok(())
        }
        fn heap_bytes(&self) -> usize {
            self.0
        }
        fn image_len(&self) -> usize {
            self.0
        }
        fn freeze(&self) -> Box<dyn Image> {
            Box::new(Vec::new())
        }
    }

    fn chain(n: u64, object: bool) -> Chain {
        let records = Records::put(Member::new((n + 1) * 64, 40), 10);
        let object = object.then(|| Box::new(Blob(n as usize * 10)) as Box<dyn Object>);
        Chain::new((&n.to_le_bytes(), n as u32), Meta::default(), records, object, 0)
    }

    /// The handles from oldest to newest, checked against the reverse links.
    fn order(chains: &Chains) -> Vec<u32> {
        let next = |(handle, _): &(u32, &Chain)| chains.next_newer(*handle);
        let order: Vec<u32> =
            std::iter::successors(chains.oldest(), next).map(|(handle, _)| handle).collect();
        let mut back = Vec::new();
        let mut at = chains.newest;
        while let Some(chain) = chains.get(at) {
            back.push(at);
            at = chain.older;
        }
        back.reverse();
        assert_eq!(order, back);
        order
    }

    proptest! {
        #[test]
        fn lru_order_matches_the_model(steps in proptest::collection::vec((0u8..5, 0u32..8), 0..80)) {
            let (gauge, mut live) = (HeapGauge::default(), Live::new(16));
            let mut chains = Chains::new(gauge.clone());
            let mut model: Vec<u32> = Vec::new();
            let mut without: Vec<u32> = Vec::new();
            for (now_s, (step, n)) in (1..).zip(steps) {
                match step {
                    0 => model.extend(chains.insert(chain(u64::from(n), true), &mut live)),
                    1 => without.extend(chains.insert(chain(u64::from(n), false), &mut live)),
                    2 => {
                        chains.take(n, &mut live);
                        model.retain(|handle| *handle != n);
                        without.retain(|handle| *handle != n);
                    }
                    3 => {
                        chains.touch(n, now_s);
                        if model.contains(&n) {
                            model.retain(|handle| *handle != n);
                            model.push(n);
                        }
                    }
                    _ => {
                        let known = model.contains(&n) || without.contains(&n);
                        let object = without.contains(&n);
                        let blob = object.then(|| Box::new(Blob(7)) as Box<dyn Object>);
                        let old = chains.set_object(n, blob);
                        prop_assert_eq!(old.is_some(), model.contains(&n));
                        model.retain(|handle| *handle != n);
                        without.retain(|handle| *handle != n);
                        if known && object { model.push(n) } else if known { without.push(n) }
                    }
                }
                prop_assert_eq!(order(&chains), model.clone());
                prop_assert_eq!(chains.objects() as usize, model.len());
                prop_assert_eq!(chains.len(), model.len() + without.len());
                prop_assert_eq!(gauge.bytes() as usize, chains.usage.used);
                prop_assert_eq!(gauge.idle() as usize, chains.usage.idle);
                let heap: usize = chains.iter().map(|(_, chain)| chain.heap()).sum();
                prop_assert_eq!(heap, chains.usage.used);
                let without = chains.iter().filter(|(_, chain)| chain.object.is_none());
                let idle: usize = without.map(|(_, chain)| chain.heap()).sum();
                prop_assert_eq!(idle, chains.usage.idle);
                prop_assert_eq!(live.of(0, 1).records as usize, chains.len());
            }
            drop(chains);
            prop_assert_eq!(gauge.bytes(), 0);
        }
    }

    #[test]
    fn a_discarded_object_counts_until_it_is_freed() {
        let (gauge, mut live) = (HeapGauge::default(), Live::new(16));
        let mut chains = Chains::new(gauge.clone());
        let handle = chains.insert(chain(1000, true), &mut live).expect("room");
        let all = gauge.bytes();
        let discarded = chains.set_object(handle, None).expect("an object");
        assert_eq!((gauge.bytes(), gauge.used()), (all, all - 10_000));
        let (deferred_free, free_queue) = crate::base::deferred_free::deferred_free_channel();
        discarded.leave_to(&deferred_free);
        assert_eq!((gauge.bytes(), gauge.freed()), (all, (1, 0)));
        free_queue.empty();
        assert_eq!((gauge.bytes(), gauge.freed()), (all - 10_000, (0, 1)));
    }
}
