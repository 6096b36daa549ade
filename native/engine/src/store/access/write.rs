//! Changing values.

use std::sync::atomic::Ordering;

use smallvec::SmallVec;

use super::find::{Found, Location};
use super::flush_swap::{Arrangement, Arranging};
use super::pending_share::Share;
use super::{Access, Key, Locked};
use crate::format::address::{CACHE, is_in_log};
use crate::format::error::WriteError;
use crate::format::meta::{Change, Meta};
use crate::format::record::delta::LEAD_LEN;
use crate::format::record::{self, Kind, MAX_KEY, MAX_VALUE};
use crate::format::spaces::Flush;
use crate::keyspace::index::{Slot, SlotPosition};
use crate::keyspace::missing::Part;
use crate::keyspace::shard::Shard;
use crate::keyspace::tally::Amount;
use crate::log::{Tier, Write};
use crate::store::pages::keys::UNCHANGED;

/// One change of an atomic batch.
#[derive(Clone, Copy, Debug)]
pub enum Op<'a> {
    /// Sets the key's value, replacing any earlier one.
    Put {
        /// The key to write.
        key: Key<'a>,
        /// Type, flags and expiry.
        meta: Meta,
        /// The value.
        value: &'a [u8],
    },
    /// The key is deleted; fine if it does not exist.
    Delete {
        /// The key to delete.
        key: Key<'a>,
    },
    /// Applies a delta to the key's object. The object must have been read under the same lock, and
    /// no earlier operation of the batch may have the same key. A value longer than
    /// [`crate::MAX_REWRITTEN`] is turned into an object for this, if
    /// [`crate::Codec::takes_deltas`].
    Patch {
        /// The key to change.
        key: Key<'a>,
        /// Type, flags and expiry afterwards.
        meta: Meta,
        /// The change; see [`crate::Object::apply`]. If empty, only `meta` changes, and the object
        /// need not be in memory unless very many such deltas have accumulated.
        delta: &'a [u8],
    },
}

impl<'a> Op<'a> {
    /// The key that the operation changes.
    pub fn key(&self) -> &Key<'a> {
        match self {
            Op::Put { key, .. } | Op::Delete { key } | Op::Patch { key, .. } => key,
        }
    }

    fn has_key(&self, key: &Key<'_>) -> bool {
        self.key().hash == key.hash
            && self.key().space == key.space
            && self.key().bytes == key.bytes
    }

    fn puts(&self, key: &Key<'_>) -> bool {
        !matches!(self, Op::Delete { .. }) && self.has_key(key)
    }
}

/// A key's state before an operation.
struct PriorState {
    /// The address of the key's slot, 0 if it has none.
    address: u64,
    /// The metadata of its value, which may have expired; `None` without a value.
    meta: Option<Meta>,
    /// The prefix that is logged before the operation's own bytes.
    lead: Lead,
    /// How the operation is reported if there is a value.
    update: Change,
    /// Whether the value may have pages.
    is_root: bool,
}

enum Lead {
    Nothing,
    /// For a deletion: the address of the record that it ends.
    Ended([u8; 8]),
    /// For a patch: the handle of its chain, the head of its record, and whether that replaces the
    /// chain's newest one.
    Delta(u32, [u8; LEAD_LEN], bool),
}

impl Locked<'_, '_> {
    /// Gives the key a value. The last thing a command does.
    ///
    /// # Errors
    /// See [`WriteError`]; nothing has happened then.
    #[inline]
    pub fn put(&mut self, key: &Key<'_>, meta: Meta, value: &[u8]) -> Result<(), WriteError> {
        if self.access.is_in_transaction() {
            return self.buffer(&[Op::Put { key: *key, meta, value }]);
        }
        self.put_one(key, meta, value)
    }

    /// Writes one value to the store.
    #[inline(never)]
    fn put_one(&mut self, key: &Key<'_>, meta: Meta, value: &[u8]) -> Result<(), WriteError> {
        check_sizes(key.bytes, value.len())?;
        self.access.admit_value(key, meta)?;
        self.begin_write(|| Some(key.space))?;
        let (access, shard) = self.parts(key);
        let (core, old) = (access.core, access.find_inline(shard, key, Part::Name)?);
        let space = shard.spaces[usize::from(key.space)].id;
        let write = record_in(space, key, Kind::Put, meta, &[], value);
        let (len, guard) = (write.total_len(), &access.guard);
        let (mut address, mut replaced_len) = (0, None);
        if let Some(Found { slot, meta, value: Location::Record(record), .. }) = old {
            let header = record.header();
            replaced_len = Some(header.total_len());
            // The change feed may skip a root's record, so a change must not take its place.
            if !core.is_root(meta)
                && access.notes.label.is_none()
                && core.log.update_in_place((key.shard, slot.address()), &header, &write, guard)
            {
                (address, replaced_len) = (slot.address(), Some(len));
                let more = len - header.total_len();
                shard.live.lengthen(address, more);
                // The record is subtracted below with the length that it has now.
                if more > 0
                    && let Some(tally) = shard.spaces[usize::from(key.space)].tally_of(key.hash)
                {
                    let class = (tally.classify)(key.bytes);
                    tally.grow(class, Amount::of_bytes(more, slot.has_own_expiry()));
                }
            }
        }
        if address == 0 {
            if old.is_none() {
                access.admit_key(key)?;
            }
            access.append((key.shard, access.tier), &[write], |at| address = at)?;
        }
        let entry = old.map(|found| (found.place, found.slot));
        access.point(shard, key, (entry, replaced_len), address, meta, len);
        let (space, before) = (&mut shard.spaces[usize::from(key.space)], old.map(|it| it.meta));
        access.note_listing(space, key, address, before, Some(meta));
        access.note_put(key, before.map(Meta::end), access.update());
        Ok(())
    }

    /// [`Locked::write`] for data that belongs to a value but is not read with it. Reported as
    /// [`Change::Tended`].
    ///
    /// # Errors
    /// See [`WriteError`]; nothing has happened then.
    pub fn tend(&mut self, ops: &[Op<'_>]) -> Result<(), WriteError> {
        let tier = self.access.tier;
        (self.access.tends, self.access.tier) = (true, tier.max(Tier::Shrink));
        let outcome = self.write(ops);
        (self.access.tends, self.access.tier) = (false, tier);
        outcome
    }

    /// Deletes the key; fine if it does not exist. The last thing a command does.
    ///
    /// # Errors
    /// See [`WriteError`]; nothing has happened then.
    pub fn delete(&mut self, key: &Key<'_>) -> Result<(), WriteError> {
        self.write(&[Op::Delete { key: *key }])
    }

    /// Makes all changes atomically. The last thing a command does.
    ///
    /// # Errors
    /// See [`WriteError`]; nothing has happened then.
    pub fn write(&mut self, ops: &[Op<'_>]) -> Result<(), WriteError> {
        if self.access.is_in_transaction() {
            return self.buffer(ops);
        }
        match ops {
            [Op::Put { key, meta, value }] => self.put_one(key, *meta, value),
            [Op::Patch { key, meta, delta }] if self.access.notes.label.is_none() => {
                self.begin_write(|| Some(key.space))?;
                if self.patch_last(key, *meta, delta)? {
                    return Ok(());
                }
                self.write_arranged(ops, &[], None)
            }
            _ => self.write_arranged(ops, &[], None),
        }
    }

    /// [`Locked::write`], in one batch with flushes and swaps of key spaces. Keys are addressed by
    /// the old space numbers; those written to a flushed space exist afterwards. `updates`
    /// overrides how each operation on a live value is reported.
    pub(super) fn write_arranged(
        &mut self,
        ops: &[Op<'_>],
        updates: &[Change],
        plan: Option<&Arrangement>,
    ) -> Result<(), WriteError> {
        self.write_batch(ops, updates, plan, false, &mut [])
    }

    /// Writes a batch that changes only how a value is stored. The last operation is the value's,
    /// and any others are for the page key space.
    pub(super) fn write_unchanged(&mut self, ops: &[Op<'_>]) -> Result<(), WriteError> {
        let label = self.access.replace_label(None);
        let outcome = self.write_batch(ops, &vec![Change::Tended; ops.len()], None, true, &mut []);
        self.access.replace_label(label);
        outcome
    }

    pub(super) fn write_batch(
        &mut self,
        ops: &[Op<'_>],
        updates: &[Change],
        plan: Option<&Arrangement>,
        is_unchanged: bool,
        shares: &mut [Share<'_>],
    ) -> Result<(), WriteError> {
        self.begin_write(|| match plan {
            Some(_) => Some(0),
            None => ops.iter().map(|op| op.key().space).min().filter(|_| !is_unchanged),
        })?;
        let arranging = plan.map(|plan| self.begin_arranging(plan));
        let arranging = arranging.as_ref();
        let old = self.old(ops, updates, arranging)?;
        let mut writes: SmallVec<Write<'_>, 8> =
            SmallVec::with_capacity(ops.len() + usize::from(arranging.is_some()));
        let mut effective: SmallVec<(&Op<'_>, &PriorState), 8> = SmallVec::with_capacity(ops.len());
        let mut absent: SmallVec<Key<'_>, 2> = SmallVec::new();
        let flush = plan.and_then(|plan| self.begin_flush(plan));
        writes.extend(arranging.map(|it| table_record(&it.record, flush)));
        for (number, (op, old)) in ops.iter().zip(&old).enumerate() {
            let write = match (op, &old.lead) {
                (Op::Put { key, meta, value }, _) => {
                    self.record(key, Kind::Put, *meta, &[], value, arranging)
                }
                (Op::Patch { key, meta, delta }, Lead::Delta(_, head, _)) => {
                    self.record(key, Kind::Delta, *meta, head, delta, arranging)
                }
                // A key that an earlier operation of the batch puts counts as existing.
                (Op::Delete { key }, Lead::Ended(ended))
                    if old.address != 0 || ops[..number].iter().any(|op| op.puts(key)) =>
                {
                    self.record(key, Kind::Delete, Meta::default(), &[], ended, arranging)
                }
                _ => {
                    absent.push(*op.key());
                    continue;
                }
            };
            writes.push(write);
            effective.push((op, old));
        }
        if writes.is_empty() {
            absent.iter().for_each(|key| self.depend_on_absence(key));
            return Ok(());
        }
        let marker = is_unchanged.then(|| writes.len() - 1);
        marker.into_iter().for_each(|at| writes.insert(at, UNCHANGED));
        let mut addresses: SmallVec<u64, 8> = SmallVec::with_capacity(writes.len());
        let core = self.access.core;
        let shard = self.shards[0].0;
        let only_deletes = writes.iter().all(|it| matches!(it.kind, Kind::Delete | Kind::Spaces));
        let tier = self.access.tier.max(if only_deletes { Tier::Delete } else { Tier::Write });
        let changes_root = tier == Tier::Shrink && old.iter().any(|old| old.is_root);
        let tier = if changes_root { self.removal_tier(ops) } else { tier };
        let adds_key =
            |(op, old): &(&Op<'_>, &PriorState)| matches!(op, Op::Put { .. }) && old.address == 0;
        if let Some((op, _)) = effective.iter().find(|it| adds_key(it)).filter(|_| plan.is_none()) {
            self.access.admit_key(op.key())?;
        }
        let mut append = |tier| match shares.is_empty() {
            true => self.access.append((shard, tier), &writes, |at| addresses.push(at)),
            false => self.append_shares((shard, tier), &writes, shares, &mut addresses),
        };
        let is_flush = only_deletes && plan.is_some_and(Arrangement::is_flush);
        match append(tier) {
            Err(WriteError::Full) if is_flush => append(Tier::Flush),
            appended => appended,
        }?;
        if is_flush {
            core.keyspace.spaces().was_flushed.store(true, Ordering::Release);
        }
        marker.into_iter().for_each(|at| _ = addresses.remove(at));
        self.apply_all(&effective, &addresses, arranging, shares);
        for (op, old) in effective {
            match op {
                Op::Put { key, .. } => {
                    self.access.note_put(key, old.meta.map(Meta::end), old.update)
                }
                Op::Patch { key, .. } => self.access.note_change(key, old.update),
                Op::Delete { key } => {
                    if old.is_root {
                        core.collections.pages().note_dropped();
                    }
                    self.access.note_change(key, Change::Deleted);
                }
            }
        }
        Ok(())
    }

    /// Updates the index for the records that were written at `addresses`.
    fn apply_all(
        &mut self,
        effective: &[(&Op<'_>, &PriorState)],
        addresses: &[u64],
        arranging: Option<&Arranging<'_>>,
        shares: &mut [Share<'_>],
    ) {
        let several = addresses.len() > 1 || arranging.is_some() || !shares.is_empty();
        if several {
            // Key spaces that are emptied or exchanged change without records of their keys.
            let from = if arranging.is_some() { 0 } else { addresses[0] };
            self.shards.iter().for_each(|(_, shard)| shard.view.begin_batch(from));
        }
        if let Some(arranging) = arranging {
            self.announce_arrangement(arranging);
            self.empty_spaces(arranging, addresses[0]);
        }
        let of_ops = &addresses[addresses.len() - effective.len()..];
        for ((op, old), address) in effective.iter().zip(of_ops) {
            match (op, &old.lead) {
                (Op::Patch { key, meta, delta }, Lead::Delta(handle, _, replaces)) => {
                    self.patch(key, (*handle, *address), *replaces, *meta, delta);
                }
                _ => self.apply(op, old, addresses[0], *address),
            }
        }
        if !shares.is_empty() {
            self.enter_shares(shares);
        }
        if let Some(arranging) = arranging {
            self.end_arranging(arranging, addresses[0]);
        }
        if several {
            self.shards.iter().for_each(|(_, shard)| shard.view.end_batch());
        }
    }

    /// The key's state before each operation, and the prefix that the operation will log.
    fn old(
        &mut self,
        ops: &[Op<'_>],
        updates: &[Change],
        arranging: Option<&Arranging<'_>>,
    ) -> Result<SmallVec<PriorState, 8>, WriteError> {
        let (mut old, mut is_cold) = (SmallVec::with_capacity(ops.len()), false);
        // A batch with `updates` has each key once.
        let repeats_key = updates.is_empty()
            && ops.iter().skip(1).any(|op| matches!(op, Op::Patch { .. }))
            && Key::any_repeats(ops.iter().map(Op::key));
        for (number, op) in ops.iter().enumerate() {
            let key = op.key();
            match op {
                Op::Put { meta, value, .. } => {
                    check_sizes(key.bytes, value.len())?;
                    self.access.admit_value(key, *meta)?;
                }
                Op::Patch { delta, .. } => {
                    check_sizes(key.bytes, delta.len() + LEAD_LEN)?;
                    if repeats_key && ops[..number].iter().any(|it| it.has_key(key)) {
                        return Err(WriteError::NoObject);
                    }
                }
                Op::Delete { .. } => {}
            }
            let update = updates.get(number).copied().unwrap_or_else(|| self.access.update());
            match self.old_of(op, update, arranging) {
                Ok(before) => old.push(before),
                // Continues, so that the data for the other operations is fetched at the same time.
                Err(WriteError::Cold) if !self.access.is_fetch_full() => is_cold = true,
                Err(error) => return Err(error),
            }
        }
        if is_cold { Err(WriteError::Cold) } else { Ok(old) }
    }

    fn old_of(
        &mut self,
        op: &Op<'_>,
        update: Change,
        arranging: Option<&Arranging<'_>>,
    ) -> Result<PriorState, WriteError> {
        let key = op.key();
        let emptied = arranging.is_some_and(|it| it.empties(key.space));
        let found = if emptied { None } else { self.locate(key)? };
        let lead = match op {
            Op::Put { .. } => Lead::Nothing,
            Op::Delete { .. } => {
                let ended = found.as_ref().map_or(0, |found| self.newest_record(key, found));
                Lead::Ended(ended.to_le_bytes())
            }
            Op::Patch { delta, .. } => {
                let (handle, head, replaces) = self.delta_head(key, found.as_ref(), delta.len())?;
                // `check_sizes` has verified that the length fits.
                Lead::Delta(handle, head.lead(delta.len() as u32), replaces)
            }
        };
        let meta = found.as_ref().map(|found| found.meta);
        let is_root = found.as_ref().is_some_and(|found| self.access.core.is_root(found.meta));
        let address = found.map_or(0, |found| found.slot.address());
        Ok(PriorState { address, meta, lead, update, is_root })
    }

    #[inline]
    pub(super) fn record<'w>(
        &self,
        key: &Key<'w>,
        kind: Kind,
        meta: Meta,
        lead: &'w [u8],
        value: &'w [u8],
        arranging: Option<&Arranging<'_>>,
    ) -> Write<'w> {
        let space = arranging.map_or_else(|| self.space_id(key), |it| it.id(key.space));
        record_in(space, key, kind, meta, lead, value)
    }

    /// Updates the index for the record at `address`, in a batch that begins at `first`. The key's
    /// entry is still as in `old`, unless an earlier operation of the batch has changed it.
    fn apply(&mut self, op: &Op<'_>, old: &PriorState, first: u64, address: u64) {
        let key = op.key();
        let after = if let Op::Put { meta, .. } = op { Some(*meta) } else { None };
        self.note_listing(key, address, old.meta, after);
        let (core, guard) = (self.access.core, &self.access.guard);
        let index = self.index(key);
        let of_batch = |at: u64| {
            (first..address).contains(&at)
                && core.record(at, guard).is_some_and(|record| record.has_key(key.bytes))
        };
        let place =
            index.find(key.hash, |slot| slot.address() == old.address || of_batch(slot.address()));
        let entry = place.map(|place| (place, index.slot(place)));
        match op {
            Op::Put { meta, value, .. } => {
                let len = record::total_len(key.bytes.len(), value.len());
                self.point(key, entry, address, *meta, len);
            }
            Op::Delete { .. } | Op::Patch { .. } => {
                self.access.depend_on(address);
                self.access.wrote = true;
                self.shard(key).view.note_deletion(key.hash, address + 1);
                if let Some((place, slot)) = entry {
                    self.remove(key, place, slot);
                }
            }
        }
    }

    /// Points the key's entry, or a new one, to the record of `len` bytes at `address`.
    pub(super) fn point(
        &mut self,
        key: &Key<'_>,
        old: Option<(SlotPosition, Slot)>,
        address: u64,
        meta: Meta,
        len: u64,
    ) {
        let (access, shard) = self.parts(key);
        access.point(shard, key, (old, None), address, meta, len);
    }

    pub(super) fn remove(&mut self, key: &Key<'_>, place: SlotPosition, slot: Slot) {
        let (position, core) = (self.position(key), self.access.core);
        let shard = &mut *self.shards[position].1;
        core.untally(shard, (key.space.into(), key.bytes), slot, &self.access.guard);
        let space = &mut shard.spaces[usize::from(key.space)];
        space.ends.remove(slot);
        space.index.remove(place);
        core.leave(&mut shard.live, &mut space.chains, slot, &self.access.guard);
        shard.corrupt_values.forget(slot.address());
    }
}

impl Access<'_> {
    /// Refuses a new key of a command that adds data, if the index is as large as it may get.
    #[inline]
    fn admit_key(&self, key: &Key<'_>) -> Result<(), WriteError> {
        let core = self.core;
        let is_refused = core.residency.memory().is_index_full()
            && self.tier == Tier::Write
            && key.space < core.reserved_space();
        if is_refused { Err(WriteError::IndexFull) } else { Ok(()) }
    }

    /// [`Locked::point`]. `old_len` is the length of the old entry's record, if that is known.
    #[inline(always)]
    fn point(
        &mut self,
        shard: &mut Shard,
        key: &Key<'_>,
        (old, old_len): (Option<(SlotPosition, Slot)>, Option<u64>),
        address: u64,
        meta: Meta,
        len: u64,
    ) {
        debug_assert!(is_in_log(address));
        self.depend_on(address);
        self.wrote = true;
        let (now_s, usage) = (self.now_s, self.core.keyspace.usage());
        let stamp = old.map_or_else(|| usage.first(now_s), |(_, old)| usage.next(old, now_s));
        let slot = Slot::new(key.hash, address, len, meta.end(), stamp);
        if shard.spaces[usize::from(key.space)].tally.is_some() {
            self.tally_put(shard, key, old.map(|(_, old)| old), meta, len);
        }
        let core = self.core;
        let space = &mut shard.spaces[usize::from(key.space)];
        let Some((place, old)) = old else {
            if space.index.len() == 0 {
                shard.used_spaces.set(usize::from(key.space), true);
            }
            space.ends.add(slot);
            shard.live.add(address, slot, len);
            return space.index.insert(slot);
        };
        shard.corrupt_values.forget(old.address());
        if slot == old {
            // The record was updated in place.
            return;
        }
        if slot.expiry_s() != 0 || old.expiry_s() != 0 {
            space.ends.add(slot);
            space.ends.remove(old);
        }
        shard.live.add(address, slot, len);
        match old_len.filter(|_| old.address() < CACHE) {
            Some(old_len) => _ = shard.live.remove(old.address(), old, Some(old_len)),
            None => core.leave(&mut shard.live, &mut space.chains, old, &self.guard),
        }
        space.index.set(place, slot);
    }
}

#[inline(always)]
fn record_in<'w>(
    space: u32,
    key: &Key<'w>,
    kind: Kind,
    meta: Meta,
    lead: &'w [u8],
    value: &'w [u8],
) -> Write<'w> {
    Write { kind, space, tag: meta.tag(), expiry_ms: meta.end_ms(), key: key.bytes, lead, value }
}

/// The record that lists the generation of each key space.
fn table_record(value: &[u8], flush: Option<Flush>) -> Write<'_> {
    let tag = flush.map_or(0, |flush| flush as u8);
    Write { kind: Kind::Spaces, space: 0, tag, expiry_ms: 0, key: &[], lead: &[], value }
}

pub(super) fn check_sizes(key: &[u8], value_len: usize) -> Result<(), WriteError> {
    let fits = key.len() <= MAX_KEY && value_len <= MAX_VALUE;
    if fits { Ok(()) } else { Err(WriteError::TooLarge) }
}
