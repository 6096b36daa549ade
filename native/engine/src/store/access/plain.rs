//! The first delta of a value that is an ordinary record: the record becomes a chain's base.

use super::find::{Found, Location};
use super::object::MAX_INLINE_DECODE_BYTES;
use super::{Access, Key, Locked};
use crate::format::error::{ReadError, WriteError};
use crate::format::record::delta::Member;
use crate::keyspace::chains::{Chain, Records};
use crate::keyspace::missing::Part;
use crate::keyspace::shard::Scope;

/// A value up to this length that is no object is put again when its contents change.
pub const MAX_REWRITTEN: usize = 4 << 10;
/// Up to this length, the record of a delta would save too little.
const MAX_ALWAYS_REWRITTEN: usize = 256;
/// A change is small if the value is this many times as long.
const VALUE_PER_SMALL_CHANGE: usize = 4;
/// Up to this length, putting a value again is also the better way to change its metadata: a chain
/// would take a good part of the value's size in memory, and its reads need the lock.
const MAX_REWRITTEN_FOR_META: usize = 1 << 10;
/// The same while chains without an object take more than the budget divided by the divisor. Only
/// rewriting their values in the background frees them, and clients could outrun that.
const MAX_REWRITTEN_WHEN_CROWDED: usize = 16 << 10;
const CROWDED_DIVISOR: u64 = 4;
/// A collection up to this length that is in memory is decoded when its metadata changes.
const MAX_DECODED_FOR_META: usize = 16 << 10;
/// The values that become objects after one transaction. Others do after a later one.
const MAX_OFTEN_CHANGED: usize = 64;

/// A short value that is to become an object when the open transaction has committed.
pub(super) struct OftenChanged {
    space: u16,
    shard: u16,
    name: Box<[u8]>,
    kind: u8,
}

/// Whether a delta would cost the log much less than putting the value again.
#[inline]
pub fn is_small_change(value_len: usize, delta_len: usize) -> bool {
    value_len > MAX_ALWAYS_REWRITTEN && delta_len <= value_len / VALUE_PER_SMALL_CHANGE
}

impl Access<'_> {
    pub(super) fn max_rewritten_for_meta(&self) -> usize {
        let idle = self.core.collections.objects().heap.idle();
        match idle > self.core.residency.memory().max() / CROWDED_DIVISOR {
            true => MAX_REWRITTEN_WHEN_CROWDED,
            false => MAX_REWRITTEN_FOR_META,
        }
    }
}

impl Locked<'_, '_> {
    /// The length up to which a value is put again to change its metadata.
    pub fn max_rewritten_for_meta(&self) -> usize {
        self.access.max_rewritten_for_meta()
    }

    /// Notes that the key's value, of this kind and `len` bytes, has just been put for a
    /// [small change](is_small_change). If that happens often, the value becomes an object, and
    /// takes deltas until it is evicted.
    pub fn note_small_change(&mut self, key: &Key<'_>, kind: u8, len: usize) {
        if len > MAX_REWRITTEN {
            return;
        }
        let is_pending = self.access.is_in_transaction();
        let address = if is_pending {
            // The record is yet to be written. Further ones in the open frame usually replace it.
            self.access.core.log.submitted()
        } else {
            let Ok(Some(found)) = self.locate(key) else { return };
            found.slot.address()
        };
        let (access, shard) = self.parts(key);
        if !shard.rewrites.count(key.hash, address, len) {
            return;
        }
        if !is_pending {
            self.decode_short(key, kind);
        } else if access.often_changed.len() < MAX_OFTEN_CHANGED {
            let Key { space, shard, bytes, .. } = *key;
            access.often_changed.push(OftenChanged { space, shard, name: bytes.into(), kind });
        }
    }

    /// Makes objects of the values for which a transaction has found that due, after its commit.
    #[inline]
    pub(super) fn decode_often_changed(&mut self) {
        while let Some(OftenChanged { space, shard, name, kind }) = self.access.often_changed.pop()
        {
            let key = self.key(space, shard, &name);
            // The note may be from a transaction that was rolled back.
            let locked = self.shards.iter().find(|(number, _)| *number == shard);
            if locked.is_some_and(|(_, shard)| !shard.has_reserved(Scope::Keys(&[key.hash]))) {
                self.decode_short(&key, kind);
            }
        }
    }

    /// Makes an object of the key's value if that is still a short record of this kind.
    #[cold]
    fn decode_short(&mut self, key: &Key<'_>, kind: u8) {
        let core = self.access.core;
        // The command must not appear to wait for a key that this finds cold.
        let missing = std::mem::take(&mut self.access.missing);
        // Deltas stay live until the next base, whereas compaction frees a replaced record.
        if let Ok(Some(found)) = self.locate(key)
            && let Location::Record(record) = found.value
            && found.meta.kind == kind
            && record.header().value_len as usize <= MAX_REWRITTEN
            && core.collections.objects().has_space()
            && !core.log.admission.is_tight()
        {
            // The write has succeeded. The next use of the value would meet the same error.
            let _ = self.decode(key, found);
        }
        self.access.missing = missing;
    }

    /// Whether the entry's metadata should be changed with an empty delta.
    pub(super) fn prefers_meta_delta(&self, found: &Found) -> bool {
        let len = match found.value {
            Location::Chain(_) => return true,
            Location::Record(record) => u64::from(record.header().value_len),
            Location::Disk => found.slot.size_bound() - 1,
            Location::Lost(_) => return false,
        };
        len > MAX_REWRITTEN_FOR_META as u64
            && len > self.access.max_rewritten_for_meta() as u64
            && self.access.core.collections.codec().takes_deltas(found.meta)
    }

    /// Makes a chain of an ordinary record for a delta of `delta_len` bytes, and returns its
    /// handle. For an empty delta the value is neither read nor copied, unless it is short.
    pub(super) fn begin_chain(
        &mut self,
        key: &Key<'_>,
        found: &Found,
        delta_len: usize,
    ) -> Result<u32, WriteError> {
        let (core, position) = (self.access.core, self.position(key));
        if !core.collections.codec().takes_deltas(found.meta) {
            return Err(WriteError::NoObject);
        }
        let needs_object = match found.value {
            Location::Record(record) => {
                let len = record.header().value_len as usize;
                if len <= MAX_REWRITTEN && delta_len > 0 {
                    return Err(WriteError::NoObject);
                }
                // Otherwise the next read would have to load data that is in memory now.
                let is_object = core.collections.codec().is_object(found.meta, len);
                let max_len =
                    if is_object { MAX_DECODED_FOR_META } else { MAX_INLINE_DECODE_BYTES };
                let is_cheap = len <= max_len;
                delta_len > 0 || is_cheap && core.collections.objects().has_space()
            }
            Location::Disk if delta_len == 0 => false,
            _ => {
                let (shard, id) = (&self.shards[position].1, self.space_id(key));
                return Err(self.access.miss(shard, key.shard, id, found.slot, Part::Value).into());
            }
        };
        let handle = match needs_object {
            true => self.decode(key, *found)?.handle(),
            false => self.chain_without_object(key, found),
        };
        // Memory runs out before handles do.
        Ok(handle.ok_or(ReadError::Cold)?)
    }

    /// Makes a chain of an ordinary record, in memory or not. The length of one on disk is an
    /// estimate until it is loaded.
    pub(super) fn chain_without_object(&mut self, key: &Key<'_>, found: &Found) -> Option<u32> {
        let (core, position) = (self.access.core, self.position(key));
        let put =
            Member::bounded(core.origin(found.slot, &self.access.guard), found.slot.size_bound());
        let image_len = match found.value {
            Location::Record(record) => u64::from(record.header().value_len),
            _ => put.weight(),
        };
        let (named, records) = ((key.bytes, key.hash), Records::put(put, image_len));
        let chain = Chain::new(named, found.meta, records, None, self.access.now_s);
        let (shard, number) = (&mut *self.shards[position].1, usize::from(key.space));
        core.enter_chain(shard, number, found.place, chain, &self.access.guard)
    }
}
