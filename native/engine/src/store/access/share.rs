//! Renaming and copying large values without writing them again.
//!
//! The log gets a record that lists the records of the value. These stay in place until their
//! segments are compacted; then the value gets a base of its own.

use smallvec::SmallVec;

use super::find::{Found, Location};
use super::write::check_sizes;
use super::{Key, Locked};
use crate::format::address::is_in_log;
use crate::format::error::WriteError;
use crate::format::meta::{Change, Meta};
use crate::format::record::Kind;
use crate::format::record::delta::{Base, Member};
use crate::keyspace::chains::{Chain, Records};
use crate::keyspace::missing::Part;
use crate::keyspace::object::Object;
use crate::log::Write;
use crate::store::objects::SMALL_IMAGE;

/// An object in memory is shared if its image is longer, because encoding that takes many times as
/// long as the rest of the command. Compaction visits all shared values, so short ones are put.
const MAX_ENCODED_BYTES: usize = 8 << 10;

/// Whether the source key is deleted or kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// It is deleted.
    Deleted,
    /// It keeps the value.
    Kept,
}

impl Locked<'_, '_> {
    /// Gives `target` the value of `source`, and `meta`, in constant time. Returns false, having
    /// done nothing, if that is impossible or not worth it: then the value has to be put. The last
    /// thing a command does.
    ///
    /// # Errors
    /// See [`WriteError`]; nothing has happened then.
    pub fn share(
        &mut self,
        source: &Key<'_>,
        target: &Key<'_>,
        meta: Meta,
        becomes: Source,
    ) -> Result<bool, WriteError> {
        self.access.admit_value(target, meta)?;
        if self.access.is_in_transaction() {
            return self.buffer_share(source, target, meta, becomes);
        }
        check_sizes(target.bytes, 0)?;
        let Some(found) = self.locate_part(source, Part::Value)? else { return Ok(false) };
        let Some(base) = self.records_of(source, &found, becomes) else { return Ok(false) };
        let old = self.locate(target)?;
        self.begin_write(|| Some(target.space))?;
        let value = base.encode();
        let ended = self.newest_record(source, &found).to_le_bytes();
        let mut writes: SmallVec<Write<'_>, 2> = SmallVec::new();
        writes.push(self.record(target, Kind::Shared, meta, &[], &value, None));
        if becomes == Source::Deleted {
            writes.push(self.record(source, Kind::Delete, Meta::default(), &[], &ended, None));
        }
        let len = writes[0].total_len();
        let mut addresses: SmallVec<u64, 2> = SmallVec::new();
        self.access.append((source.shard, self.access.tier), &writes, |at| addresses.push(at))?;
        self.shards.iter().for_each(|(_, shard)| shard.view.begin_batch(addresses[0]));
        let object = self.object_for(source, &found, becomes);
        let end = old.as_ref().map(|old| old.meta.end());
        let entry = old.map(|old| (old.place, old.slot));
        self.point(target, entry, addresses[0], meta, len);
        self.note_listing(target, addresses[0], old.map(|old| old.meta), Some(meta));
        let records = Records::shared(Member::new(addresses[0], len), base);
        let named = (target.bytes, target.hash);
        self.point_to_chain(target, Chain::new(named, meta, records, object, self.access.now_s));
        if let Some(&ended_at) = addresses.get(1) {
            self.access.depend_on(ended_at);
            self.note_listing(source, ended_at, Some(found.meta), None);
            self.shard(source).view.note_deletion(source.hash, ended_at + 1);
            // Writing the target's entry may have moved the source's.
            let index = self.index(source);
            let place = index.find(source.hash, |slot| slot.address() == found.slot.address());
            if let Some(place) = place {
                let slot = index.slot(place);
                self.remove(source, place, slot);
            }
        }
        self.shards.iter().for_each(|(_, shard)| shard.view.end_batch());
        self.access.note_put(target, end, self.access.update());
        if becomes == Source::Deleted {
            self.access.note_change(source, Change::Deleted);
        }
        Ok(true)
    }

    /// The records of a value, if they will not change any more and the value is long enough.
    pub(super) fn records_of(&self, key: &Key<'_>, found: &Found, becomes: Source) -> Option<Base> {
        let core = self.access.core;
        let (image_len, parts, carried, carried_bytes) = match found.value {
            Location::Chain(handle) => {
                let chain = self.space(key).chains.get(handle)?;
                let records = &chain.records;
                let is_long = records.value_len() > SMALL_IMAGE
                    || !core.is_root(found.meta)
                        && chain
                            .object
                            .as_ref()
                            .is_some_and(|it| it.image_len() > MAX_ENCODED_BYTES);
                if chain.damaged || !is_long {
                    return None;
                }
                let (parts, carried) = (records.parts().to_vec(), records.deltas().to_vec());
                (records.image_len, parts, carried, records.deltas.bytes)
            }
            Location::Record(record) => {
                let (header, address) = (record.header(), found.slot.address());
                let len = u64::from(header.value_len);
                let is_object =
                    core.collections.codec().is_object(found.meta, header.value_len as usize);
                // If the source key is kept, its record may be overwritten until it is handed to
                // the committer.
                let lasts = becomes == Source::Deleted
                    || !is_in_log(address)
                    || address < core.log.submitted();
                if !lasts
                    || len <= if is_object { SMALL_IMAGE } else { core.tuning.min_shared_bytes }
                {
                    return None;
                }
                let origin = core.origin(found.slot, &self.access.guard);
                (len, vec![Member::bounded(origin, found.slot.size_bound())], Vec::new(), 0)
            }
            Location::Disk | Location::Lost(_) => return None,
        };
        let stays = |member: &Member| {
            core.may_be_referenced(member.address()) && !core.retention.is_leaving(member.address())
        };
        let may_be =
            Base::fits(parts.len() + carried.len()) && parts.iter().chain(&carried).all(stays);
        may_be.then_some(Base { image_len, parts, carried, carried_bytes })
    }

    /// The object for the target, if there is one. Otherwise it is built from the records on
    /// demand.
    pub(super) fn object_for(
        &mut self,
        source: &Key<'_>,
        found: &Found,
        becomes: Source,
    ) -> Option<Box<dyn Object>> {
        let Location::Chain(handle) = found.value else { return None };
        let chains = &mut self.space_mut(source).chains;
        if becomes == Source::Deleted {
            return chains.take_object(handle);
        }
        let chain = chains.get_mut(handle)?;
        // The newest delta is part of two values now.
        chain.open = false;
        chain.object.as_ref()?.snapshot()
    }

    /// Repoints the key's index entry from the chain's newest record to the chain itself, and
    /// returns its handle.
    pub(super) fn point_to_chain(&mut self, key: &Key<'_>, chain: Chain) -> Option<u32> {
        let (position, core) = (self.position(key), self.access.core);
        let (number, newest) = (usize::from(key.space), chain.records.newest().address());
        let shard = &mut *self.shards[position].1;
        let place = shard.spaces[number].index.find(key.hash, |slot| slot.address() == newest);
        let entered = place
            .and_then(|place| core.enter_chain(shard, number, place, chain, &self.access.guard));
        debug_assert!(entered.is_some(), "each chain takes more memory than its number");
        entered
    }
}
