//! Values that are objects.

use super::find::{Found, Location};
use super::{Access, Key, Locked};
use crate::format::address::{ChainLocation, disk_record};
use crate::format::error::{ReadError, WriteError};
use crate::format::meta::Meta;
use crate::format::record::delta::{DeltaHead, LEAD_LEN, Member, change_head, change_len};
use crate::format::record::total_len;
use crate::format::version::Format;
use crate::keyspace::chains::{Chain, ColdValue, Rewrite};
use crate::keyspace::index::{Slot, SlotPosition};
use crate::keyspace::missing::Part;
use crate::keyspace::object::Object;
use crate::keyspace::shard::{CorruptValue, Shard, Space};
use crate::log::Extension;
use crate::store::objects::SMALL_IMAGE;

/// An image up to this length is decoded by the command that needs it, under the lock, which takes
/// about a hundred microseconds. A longer one is left to the engine's threads.
pub(super) const MAX_INLINE_DECODE_BYTES: usize = 64 << 10;

/// Deltas that a value may collect while its object is not in memory. The next one loads the
/// object, so that its image can be rewritten when that is due. Since format 5 such deltas replace
/// each other instead.
const MAX_COLD_DELTAS: u32 = 64;

/// The preparation that a value needs before use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    Nothing,
    /// Its image has to be decoded.
    Decode,
}

impl Access<'_> {
    /// Notes that the value of a slot, `len` bytes long and `decoded` in memory, has to be loaded
    /// as an object. `stamp` is that of its chain, 0 without one.
    pub(super) fn note_value(
        &mut self,
        shard: u16,
        space: u32,
        slot: Slot,
        stamp: u64,
        (len, decoded): (u64, u64),
    ) {
        let (hash, address) = (slot.hash(), slot.address());
        self.missing.add_value(ColdValue { shard, space, hash, address, stamp }, len, decoded);
    }

    /// Returns the preparation that the key's value needs. If that is too slow for the calling
    /// thread, the value is noted as missing.
    pub(super) fn check_object(
        &mut self,
        shard: &Shard,
        key: &Key<'_>,
        found: &Found,
    ) -> Result<Need, ReadError> {
        let space = &shard.spaces[usize::from(key.space)];
        let stopped = self.core.is_closed() || self.core.collections.objects().has_ended();
        let (stamp, len) = match found.value {
            Location::Chain(handle) => {
                let Some(chain) = space.chains.get(handle) else { return Err(ReadError::Damaged) };
                match &chain.object {
                    Some(_) => return Ok(Need::Nothing),
                    None if chain.damaged => return Err(ReadError::Damaged),
                    None if stopped => return Err(ReadError::Closed),
                    None if self.core.storage.remote().is_base_unavailable(chain) => {
                        return Err(ReadError::Unavailable);
                    }
                    None => (chain.stamp(), chain.records.value_len()),
                }
            }
            Location::Record(record) => {
                let len = record.header().value_len as usize;
                if !self.core.collections.codec().is_object(found.meta, len) {
                    return Ok(Need::Nothing);
                }
                let of = (space.id, found.slot.hash());
                let damage = shard.corrupt_values.get(found.slot.address());
                if damage.is_some_and(|damage| (damage.space, damage.hash) == of) {
                    return Err(ReadError::Damaged);
                }
                if stopped
                    || len <= MAX_INLINE_DECODE_BYTES && self.core.collections.objects().has_space()
                {
                    return Ok(Need::Decode);
                }
                (0, len as u64)
            }
            Location::Disk => {
                return Err(self.miss(shard, key.shard, space.id, found.slot, Part::Value));
            }
            Location::Lost(_) => return Err(ReadError::Damaged),
        };
        let decoded = self.core.collections.codec().decoded_bytes(found.meta, len);
        self.note_value(key.shard, space.id, found.slot, stamp, (len, decoded));
        Err(ReadError::Cold)
    }
}

impl Locked<'_, '_> {
    /// The entry, with its value decoded if it is of a kind that is kept as an object.
    #[inline]
    pub(super) fn with_object(&mut self, key: &Key<'_>, found: Found) -> Result<Found, ReadError> {
        if let Location::Chain(handle) = found.value
            && self.space(key).chains.object(handle).is_some()
        {
            return Ok(found);
        }
        let position = self.position(key);
        match self.access.check_object(&self.shards[position].1, key, &found)? {
            Need::Nothing => Ok(found),
            Need::Decode => self.decode(key, found),
        }
    }

    /// Decodes an entry's image.
    pub(super) fn decode(&mut self, key: &Key<'_>, found: Found) -> Result<Found, ReadError> {
        let Location::Record(record) = found.value else { return Ok(found) };
        let header = record.header();
        let (position, core) = (self.position(key), self.access.core);
        // SAFETY: the shard is locked, and the slice is not used after that.
        let (_, image) = unsafe { record.content(&header) };
        let shard = &mut *self.shards[position].1;
        let guard = &self.access.guard;
        let Ok(object) = core.collections.codec().decode(found.meta, image) else {
            let (of, record) = ((header.space, key.hash), core.origin(found.slot, guard));
            let damage =
                CorruptValue::new(of, record, "the value is malformed", core.time.now_ms());
            core.note_corrupt_value(shard, found.slot.address(), damage.permanent(true));
            return Err(ReadError::Damaged);
        };
        let what = ((key.bytes, key.hash), found.meta, u64::from(header.value_len));
        let number = usize::from(key.space);
        // Memory runs out before handles do.
        let handle = core
            .create_chain(shard, number, found.place, what, object, guard)
            .ok_or(ReadError::Cold)?;
        let slot = shard.spaces[number].index.slot(found.place);
        Ok(Found { slot, value: Location::Chain(handle), ..found })
    }

    /// Provides the object whose image was just put as the key's value, which saves decoding it at
    /// the next use. Only a hint: ignored in a transaction, or if the object memory is full.
    pub fn give_object(&mut self, key: &Key<'_>, object: Box<dyn Object>) {
        let core = self.access.core;
        if self.access.is_in_transaction() || !core.collections.objects().has_space() {
            return;
        }
        let Ok(Some(Found { place, meta, value: Location::Record(record), .. })) = self.locate(key)
        else {
            return;
        };
        let len = record.header().value_len;
        if core.collections.codec().is_object(meta, len as usize) {
            let (number, position) = (usize::from(key.space), self.position(key));
            let (shard, guard) = (&mut *self.shards[position].1, &self.access.guard);
            let what = ((key.bytes, key.hash), meta, u64::from(len));
            core.create_chain(shard, number, place, what, object, guard);
        }
    }

    /// The address of the newest record of an entry's value.
    pub(super) fn newest_record(&self, key: &Key<'_>, found: &Found) -> u64 {
        let chain = self.space(key).chains.of_slot(found.slot);
        let alone = || disk_record(found.slot.address());
        chain.map_or_else(alone, |(_, chain)| chain.records.newest().address())
    }

    /// Returns the chain that a delta of `len` bytes belongs to, the delta's header, and whether
    /// the delta replaces the chain's newest record.
    pub(super) fn delta_head(
        &mut self,
        key: &Key<'_>,
        found: Option<&Found>,
        len: usize,
    ) -> Result<(u32, DeltaHead, bool), WriteError> {
        let found = found.ok_or(WriteError::NoObject)?;
        let handle = match found.value {
            Location::Chain(handle) => handle,
            Location::Record(_) | Location::Disk => self.begin_chain(key, found, len)?,
            Location::Lost(_) => return Err(WriteError::Damaged),
        };
        let deltas = self.space(key).chains.get(handle).map_or(0, |it| it.records.deltas.count);
        let format = self.format();
        if found.handle().is_some()
            && (len > 0 || deltas >= MAX_COLD_DELTAS && format == Format::V4)
        {
            let position = self.position(key);
            self.access.check_object(&self.shards[position].1, key, found)?;
        }
        self.renew_base(key, handle)?;
        let journal = self.space(key).chains.get(handle).and_then(Chain::journal);
        if let Some(journal) = journal.filter(|journal| len > 0 && journal.is_full()) {
            self.access.missing.journal = Some(journal);
            return Err(WriteError::Cold);
        }
        let chain = self.space(key).chains.get(handle).ok_or(WriteError::NoObject)?;
        if len == 0
            && let Some(head) = chain.replacing_head(format)
        {
            return Ok((handle, head, true));
        }
        let (previous, deltas) = (chain.records.newest(), chain.records.deltas);
        Ok((handle, DeltaHead { previous, deltas: deltas.and(change_len(len)) }, false))
    }

    /// Appends a delta to the previous delta's record, if nothing has been logged since, and
    /// applies it. Otherwise returns false and changes nothing.
    ///
    /// # Errors
    /// The key is not in memory, or damaged.
    pub(super) fn patch_last(
        &mut self,
        key: &Key<'_>,
        meta: Meta,
        delta: &[u8],
    ) -> Result<bool, ReadError> {
        let found = self.locate(key)?;
        let Some(Found { place, value: Location::Chain(handle), .. }) = found else {
            return Ok(false);
        };
        let Some(chain) = self.space(key).chains.get(handle) else { return Ok(false) };
        if !chain.open || chain.object.is_none() || chain.ends_in_meta && delta.is_empty() {
            return Ok(false);
        }
        let (newest, deltas) = (chain.records.newest(), chain.records.deltas);
        let more = change_len(delta.len());
        let (at, bytes) = DeltaHead::bytes_of(deltas.plus_bytes(more));
        let with = Extension {
            address: newest.address(),
            tag: meta.tag(),
            expiry_ms: meta.end_ms(),
            overwrite: &bytes,
            overwrite_at: at,
            more: [&change_head(delta.len() as u32), delta],
        };
        let core = self.access.core;
        let Some(len) = core.log.extend(key.shard, &with, &self.access.guard) else {
            return Ok(false);
        };
        let member = Member::new(newest.address(), len);
        let position = self.position(key);
        let Shard { spaces, live, .. } = &mut *self.shards[position].1;
        let chains = &mut spaces[usize::from(key.space)].chains;
        if let Some(chain) = chains.get_mut(handle) {
            chain.ends_in_meta = false;
            let old = chain.records.extend_last(member, more);
            if old != Some(member) {
                // Added first, so that the record counts as live throughout.
                live.add_member(member);
                old.into_iter().for_each(|old| live.remove_member(old));
            }
        }
        self.apply_deltas(key, place, (handle, newest.address()), meta, [delta]);
        // Can be skipped: a new record follows within 4 KiB of changes, and always does both.
        if !self.space(key).chains.get(handle).is_some_and(Chain::is_near_measured_size) {
            self.space_mut(key).chains.measure(handle);
            self.rewrite_if_due(key, handle);
        }
        self.access.note_change(key, self.access.update());
        Ok(true)
    }

    /// Applies a change that was logged in a record of its own at `address`.
    pub(super) fn patch(
        &mut self,
        key: &Key<'_>,
        (handle, address): (u32, u64),
        replaces_last: bool,
        meta: Meta,
        delta: &[u8],
    ) {
        let position = self.position(key);
        let Shard { spaces, live, .. } = &mut *self.shards[position].1;
        let Space { chains, index, .. } = &mut spaces[usize::from(key.space)];
        let of_chain = ChainLocation::Handle(handle).address();
        let place = index.find(key.hash, |slot| slot.address() == of_chain);
        if let Some(chain) = chains.get_mut(handle) {
            let member = Member::new(address, total_len(key.bytes.len(), LEAD_LEN + delta.len()));
            match replaces_last {
                true => chain.records.replace_last(member, live),
                false => chain.records.push(member, change_len(delta.len()), live),
            }
            // A follower recognizes a replacing delta only while that has no further changes.
            (chain.open, chain.ends_in_meta) = (!replaces_last, delta.is_empty());
            chain.is_renewed = false;
        }
        if let Some(place) = place {
            self.make(key, place, (handle, address), meta, [delta]);
            self.rewrite_if_due(key, handle);
        }
    }

    /// Applies changes that were logged in the record at `address`, which is part of the chain
    /// already.
    pub(super) fn make<'d>(
        &mut self,
        key: &Key<'_>,
        place: SlotPosition,
        (handle, address): (u32, u64),
        meta: Meta,
        deltas: impl IntoIterator<Item = &'d [u8]>,
    ) {
        self.apply_deltas(key, place, (handle, address), meta, deltas);
        self.space_mut(key).chains.measure(handle);
    }

    /// [`Locked::make`] without updating the memory accounts.
    #[inline]
    fn apply_deltas<'d>(
        &mut self,
        key: &Key<'_>,
        place: SlotPosition,
        (handle, address): (u32, u64),
        meta: Meta,
        deltas: impl IntoIterator<Item = &'d [u8]>,
    ) {
        self.access.depend_on(address);
        self.access.wrote = true;
        let (position, now_s) = (self.position(key), self.access.now_s);
        let Shard { spaces, corrupt_values, live, .. } = &mut *self.shards[position].1;
        let space = &mut spaces[usize::from(key.space)];
        let old = space.index.slot(place);
        let stamp = self.access.core.keyspace.usage().next(old, now_s);
        let slot = Slot::new(key.hash, old.address(), old.size_bound() / 2, meta.end(), stamp);
        if slot != old {
            space.ends.add(slot);
            space.ends.remove(old);
            space.index.set(place, slot);
        }
        let Some(chain) = space.chains.get_mut(handle) else { return };
        let before = std::mem::replace(&mut chain.meta, meta);
        chain.changed = address;
        let journal = chain.journal();
        let applied = match &mut chain.object {
            Some(object) => deltas
                .into_iter()
                .filter(|delta| !delta.is_empty())
                .inspect(|delta| journal.iter().for_each(|journal| journal.record(delta)))
                .try_for_each(|delta| object.apply(delta)),
            None => Ok(()),
        };
        chain.count_size(live);
        debug_assert!(applied.is_ok(), "a delta that does not fit its object");
        if applied.is_err() {
            chain.damaged = true;
            let (of, what) = ((space.id, key.hash), "a delta does not apply to its value");
            let damage = CorruptValue::new(of, address, what, self.access.clock_ms).permanent(true);
            let damage = damage.of_chain(chain.stamp(), key.bytes, meta);
            corrupt_values.note(old.address(), damage);
            if let Some(object) = space.chains.set_object(handle, None) {
                object.leave_to(&self.access.core.log.deferred_free);
            }
        }
        self.access.core.retally(space, handle);
        self.access.note_listing(space, key, address, Some(before), Some(meta));
    }

    /// Rewrites the value's base if it has too many deltas: at once if it is small, else in the
    /// background. If the write fails now, a later change retries it.
    fn rewrite_if_due(&mut self, key: &Key<'_>, handle: u32) {
        let (position, core) = (self.position(key), self.access.core);
        let (number, shard) = (usize::from(key.space), &mut *self.shards[position].1);
        let space = &mut shard.spaces[number];
        let Some(chain) = space.chains.get_mut(handle) else { return };
        if core.needs_pages(chain) {
            self.access.note_spill(key, space.id);
        }
        let Some(image_len) = chain.is_rewrite_due(|| core.log.admission.is_tight()) else {
            return;
        };
        if chain.journal().is_some() {
            // The conversion is about to replace all of its records.
            return;
        }
        if image_len <= SMALL_IMAGE {
            let _ = core.rewrite_small(shard, number, handle);
            return;
        }
        self.rewrite_later(key, handle);
    }

    /// Has the base of a value rewritten if it [is slow to load](Chain::is_slow_to_load).
    pub(crate) fn shorten_chain(&mut self, key: &Key<'_>) -> Result<(), ReadError> {
        if let Some(handle) = self.locate(key)?.and_then(|found| found.handle())
            && self
                .space(key)
                .chains
                .get(handle)
                .is_some_and(|it| it.is_slow_to_load() && !it.is_rewriting())
        {
            self.rewrite_later(key, handle);
        }
        Ok(())
    }

    fn rewrite_later(&mut self, key: &Key<'_>, handle: u32) {
        let (core, space) = (self.access.core, self.space_mut(key));
        let Some(chain) = space.chains.get_mut(handle) else { return };
        chain.rewrite = Rewrite::Queued;
        let (hash, stamp) = (key.hash, chain.stamp());
        let address = ChainLocation::Handle(handle).address();
        core.collections.objects().rewrite_later(ColdValue {
            shard: key.shard,
            space: space.id,
            hash,
            address,
            stamp,
        });
    }
}
