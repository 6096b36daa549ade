//! Builds an object from the records of its chain.

use std::panic::{AssertUnwindSafe, catch_unwind};

use crossbeam_epoch::{self as epoch, Guard};
use ferric_runtime::sync::RwLockReadGuard;

use super::resolve::resolve_one;
use crate::base::account::{Charge, Purpose};
use crate::format::address::ChainLocation;
use crate::format::meta::Meta;
use crate::format::record::delta::Member;
use crate::format::record::in_memory::RecordRef;
use crate::keyspace::chains::{Chain, ColdValue, Discarded, Load, Records, Source};
use crate::keyspace::fetch::{ColdRef, Destination};
use crate::keyspace::index::SlotPosition;
use crate::keyspace::object::{Malformed, Object};
use crate::keyspace::shard::{CorruptValue, Shard};
use crate::log::LARGE_VALUE;
use crate::log::counters::Counters;
use crate::store::core::Core;

/// Begins to load `value`; `None` if it has changed since it was requested, or is already loaded.
pub(super) fn begin(core: &Core, value: ColdValue) -> Option<Load> {
    let guard = epoch::pin();
    let shard = core.keyspace.shards()[usize::from(value.shard)].read();
    match ChainLocation::of(value.address) {
        Some(ChainLocation::Handle(handle)) => {
            let space = shard.spaces.iter().find(|space| space.id == value.space)?;
            let chain = space.chains.get(handle).filter(|it| it.stamp() == value.stamp)?;
            if chain.object.is_some() || chain.damaged {
                return None;
            }
            Some(Load::of_chain(value, chain))
        }
        // The value will be requested again, and its chain is in the table by then.
        Some(ChainLocation::Newest(_)) => {
            drop(shard);
            resolve_one(core, value);
            None
        }
        None => of_record(core, shard, value, &guard),
    }
}

/// A load with the image of an ordinary record that is in memory.
fn of_record(
    core: &Core,
    shard: RwLockReadGuard<'_, Shard>,
    value: ColdValue,
    guard: &Guard,
) -> Option<Load> {
    let space = shard.spaces.iter().find(|space| space.id == value.space)?;
    space.index.find(value.hash, |slot| slot.address() == value.address)?;
    let record = core.record(value.address, guard)?;
    let header = record.header();
    // A large record never changes, and takes too long to copy under the lock.
    let shard = Some(shard).filter(|_| (header.value_len as usize) < LARGE_VALUE);
    // SAFETY: the record was found under the shard's lock, `guard` keeps its memory, and it does
    // not change while it is read: either it is large, or the lock is still held.
    let content = unsafe { record.content(&header) };
    let load = Load::of_record(value, content, &header);
    drop(shard);
    Some(load)
}

/// Consumes the load's next records that are in memory, and returns those that must be read from
/// disk.
pub(super) fn read_window(core: &Core, load: &Load, number: u64) -> Vec<ColdRef> {
    let guard = &epoch::pin();
    let ColdValue { shard, space, hash, .. } = load.value;
    let is_cold = |member: &&Member| {
        let Some(at) = core.log.segments.at(member.address(), guard) else { return true };
        // SAFETY: a member is a whole record of a present segment, whose memory `guard` keeps. It
        // had been written before it was entered in its chain, under the lock that was held when
        // it was found there, and records of a chain without an object do not change.
        let (header, (key, value)) = unsafe {
            let record = RecordRef::new(at);
            let header = record.header();
            (header, record.content(&header))
        };
        load.take(member.address(), (header, key, value));
        false
    };
    let cold = load.next_window().iter().filter(is_cold);
    let to = Destination::Object(number);
    let cold = cold.map(|member| ColdRef {
        address: member.address(),
        // Size classes end at 2^31.
        len: member.size_bound() as u32,
        shard,
        space,
        hash,
        to,
    });
    cold.collect()
}

/// Decodes the records read so far, and attaches the object to its chain. False if there is more to
/// read.
pub(super) fn advance(core: &Core, load: &Load) -> bool {
    if load.is_abandoned() {
        return true;
    }
    let decoded = core.collections.codec().decoded_bytes(load.meta, load.len());
    let mut charge = Charge::new(Purpose::Decoding);
    charge.set(core.residency.account(), decoded);
    core.trim_objects(decoded);
    let object = match load.unreadable().is_some() {
        // A panic of the codec must not end this thread, on which all commands depend.
        false => catch_unwind(AssertUnwindSafe(|| load.decode(core.collections.codec())))
            .unwrap_or(Err(Malformed)),
        true => Err(Malformed),
    };
    let Some(object) = object.transpose() else { return false };
    let is_large = object.as_ref().is_ok_and(|object| core.is_large(object.heap_bytes() as u64));
    let guard = epoch::pin();
    let mut shard = core.keyspace.shards()[usize::from(load.value.shard)].write();
    let left = match &load.source {
        Source::Chain { records, .. } => attach_to_chain(core, load, &mut shard, records, object),
        Source::Record(image) => found(core, load, &mut shard, image, object, &guard),
    };
    drop(shard);
    drop((left, guard));
    core.collections.objects().heap.note_released(load.len());
    if is_large {
        // Before the next load evicts it, which would make its command request it again.
        core.keep_objects_in_use();
    }
    true
}

/// Describes the corruption: an unreadable record, or else the value whose newest record is
/// `newest`.
fn damage(core: &Core, load: &Load, newest: u64) -> CorruptValue {
    let (of, now_ms) = ((load.value.space, load.value.hash), core.time.now_ms());
    match load.unreadable() {
        Some((record, what, is_permanent)) => {
            CorruptValue::new(of, record, &what, now_ms).permanent(is_permanent)
        }
        None => CorruptValue::new(of, newest, "the value is malformed", now_ms).permanent(true),
    }
}

/// Attaches the object to its chain if that still has the records it was built from; otherwise
/// returns it.
fn attach_to_chain(
    core: &Core,
    load: &Load,
    shard: &mut Shard,
    records: &Records,
    object: Result<Box<dyn Object>, Malformed>,
) -> Unused {
    let (ColdValue { space, address, stamp, .. }, now_s) = (load.value, core.time.now_s());
    let Some(ChainLocation::Handle(handle)) = ChainLocation::of(address) else {
        return unused(object);
    };
    let Some(number) = shard.spaces.iter().position(|it| it.id == space) else {
        return unused(object);
    };
    let Shard { spaces, live, .. } = shard;
    let space = &mut spaces[number];
    let chain = space.chains.with_stamp(handle, stamp).filter(|it| it.object.is_none());
    // Changes of meta may have been added: they need no object.
    let chain = chain.filter(|chain| chain.records.members().starts_with(records.members()));
    match (chain, object) {
        (Some(chain), Ok(object)) => {
            chain.note_load(now_s);
            // The length was an estimate while the record was on disk.
            chain.records.image_len = load.image_len();
            Counters::add(&core.log.counters.loaded, 1);
            let old = space.chains.set_used_object(handle, object, now_s);
            space.chains.get_mut(handle).into_iter().for_each(|chain| chain.count_size(live));
            core.retally(space, handle);
            (None, old)
        }
        (Some(chain), Err(Malformed)) => {
            chain.damaged = true;
            let damage = damage(core, load, records.newest().address());
            let damage = damage.of_chain(stamp, &load.key, chain.meta);
            core.note_corrupt_value(shard, address, damage);
            (None, None)
        }
        (None, object) => unused(object),
    }
}

/// Creates a chain for the ordinary record that the object was built from, if it is still the
/// key's.
fn found(
    core: &Core,
    load: &Load,
    shard: &mut Shard,
    image: &[u8],
    object: Result<Box<dyn Object>, Malformed>,
    guard: &Guard,
) -> Unused {
    let ColdValue { space, hash, address, .. } = load.value;
    let Some(number) = shard.spaces.iter().position(|it| it.id == space) else {
        return unused(object);
    };
    let place = shard.spaces[number].index.find(hash, |slot| slot.address() == address);
    // It may have been updated in place, unless it is large.
    let same = || {
        let Some(record) = core.record(address, guard) else { return false };
        let header = record.header();
        // SAFETY: the record was found under the shard's lock, which is held; `guard` keeps its
        // memory.
        let (_, now) = unsafe { record.content(&header) };
        Meta::of(&header) == load.meta && (image.len() >= LARGE_VALUE || now == image)
    };
    let Some(place) = place.filter(|_| same()) else { return unused(object) };
    match object {
        Ok(object) => {
            Counters::add(&core.log.counters.loaded, 1);
            let named = (&*load.key, hash);
            core.create_chain(shard, number, place, (named, load.meta, load.len()), object, guard);
        }
        Err(Malformed) => {
            let damage =
                damage(core, load, core.origin(shard.spaces[number].index.slot(place), guard));
            core.note_corrupt_value(shard, address, damage);
        }
    }
    (None, None)
}

/// Dropped after the lock is released: an object that is no longer needed, and one that was evicted
/// for another.
type Unused = (Option<Box<dyn Object>>, Option<Discarded>);

fn unused(object: Result<Box<dyn Object>, Malformed>) -> Unused {
    (object.ok(), None)
}

impl Core {
    /// Creates a chain for the ordinary record at `place` in a key space. Its image has `image_len`
    /// bytes and was decoded to `object`. `None` if the table of chains is full.
    pub(crate) fn create_chain(
        &self,
        shard: &mut Shard,
        number: usize,
        place: SlotPosition,
        (named, meta, image_len): ((&[u8], u32), Meta, u64),
        object: Box<dyn Object>,
        guard: &Guard,
    ) -> Option<u32> {
        let old = shard.spaces[number].index.slot(place);
        let records =
            Records::put(Member::bounded(self.origin(old, guard), old.size_bound()), image_len);
        let chain = Chain::new(named, meta, records, Some(object), self.time.now_s());
        self.enter_chain(shard, number, place, chain, guard)
    }

    /// Repoints the entry at `place` in a key space from its record to a chain that contains that
    /// record. `None` if the table of chains is full.
    pub(crate) fn enter_chain(
        &self,
        shard: &mut Shard,
        number: usize,
        place: SlotPosition,
        mut chain: Chain,
        guard: &Guard,
    ) -> Option<u32> {
        let old = shard.spaces[number].index.slot(place);
        if shard.spaces[number].tally.is_some() {
            self.tally_new_chain(shard, number, old, &mut chain, guard);
        }
        let Shard { spaces, live, .. } = shard;
        let space = &mut spaces[number];
        let handle = space.chains.insert(chain, live)?;
        self.leave(live, &mut space.chains, old, guard);
        space.index.set(place, old.moved_to(ChainLocation::Handle(handle).address()));
        Some(handle)
    }
}
