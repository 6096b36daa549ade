//! Reads the [tallies](crate::keyspace::tally), and first counts the keys that they lack.

use std::time::Instant;

use ferric_runtime::time;

use super::keyspace::Visit;
use super::{Access, Key};
use crate::format::error::ReadError;
use crate::format::meta::Meta;
use crate::keyspace::index::Slot;
use crate::keyspace::missing::Part;
use crate::keyspace::shard::{Shard, Space};
use crate::keyspace::tally::{Amount, Classify, Tallied, Tally};
use crate::keyspace::working_set::WorkingSet;
use crate::store::tally::Compressed;

/// About how many entries are counted under one hold of a shard's lock.
const STEP_ENTRIES: usize = 256;

/// The result of [`Access::tally`].
#[derive(Debug, PartialEq, Eq)]
pub enum Census {
    /// It has counted this many keys, and continues with the next call.
    Partial(u64),
    /// The amount of each class.
    Complete(Vec<Amount>),
}

/// Compressed records that count by their stored length so far, and whether each expires.
type Unexpanded = Vec<(Compressed, bool)>;

impl Access<'_> {
    /// The keys and bytes of the wanted key spaces, by class. `classify` must be the same in
    /// every call, and stay below `classes`. Expired keys count until they are removed.
    ///
    /// The first call, and the first for an hour, reads all names and the roots of values with
    /// pages, until about `deadline`. From then on, writes keep the counts.
    ///
    /// # Errors
    /// A name or a root cannot be read now. What has been counted is kept.
    pub fn tally(
        &mut self,
        classify: Classify,
        classes: usize,
        is_wanted: &dyn Fn(u16) -> bool,
        deadline: Instant,
    ) -> Result<Census, ReadError> {
        self.core.keyspace.tallying().note_use(classify, self.core.time.steady_ms());
        let mut sums = vec![Amount::default(); classes];
        let mut fetched = WorkingSet::default();
        for number in self.every_shard() {
            loop {
                match self.census_step(number, classify, is_wanted, &mut sums) {
                    Ok(None) => break,
                    Ok(Some(keys)) if time::now() >= deadline => {
                        let earlier: u64 = sums.iter().map(|sum| sum.keys).sum();
                        return Ok(Census::Partial(earlier + keys));
                    }
                    Ok(Some(_)) => fetched = WorkingSet::default(),
                    Err(ReadError::Cold) if self.may_block() => self.wait_keeping(&mut fetched),
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(Census::Complete(sums))
    }

    /// Adds a shard's tallies to `sums` if they are complete. Otherwise it continues one, and
    /// returns how many keys they have.
    fn census_step(
        &mut self,
        number: u16,
        classify: Classify,
        is_wanted: &dyn Fn(u16) -> bool,
        sums: &mut [Amount],
    ) -> Result<Option<u64>, ReadError> {
        let any = self.key(0, number, b"");
        let mut locked = self.acquire(&any)?;
        let (access, shard) = locked.parts(&any);
        let is_intact = shard.corrupt_values.is_empty();
        let mut keys = 0;
        let wanted = (0..access.core.reserved_space()).filter(|space| is_wanted(*space));
        for space in wanted.clone() {
            let Space { id, tally, index, .. } = &mut shard.spaces[usize::from(space)];
            tally.take_if(|it| it.is_outdated(index.len()) || it.unreadable > 0 && is_intact);
            let tally = tally.get_or_insert_with(|| Tally::new(classify, index.len() == 0));
            keys += tally.keys();
            if let Some(name) = tally.unmeasured_roots.first().cloned() {
                drop(locked);
                self.measure_root(&self.key(space, number, &name))?;
                return Ok(Some(keys));
            } else if !tally.is_complete() {
                let id = *id;
                let unexpanded = access.count_next(shard, number, space)?;
                drop(locked);
                self.expand(&any, id, &unexpanded)?;
                return Ok(Some(keys));
            }
        }
        let tallies = wanted.flat_map(|space| &shard.spaces[usize::from(space)].tally);
        tallies.for_each(|tally| tally.add_to(sums));
        Ok(None)
    }

    /// Counts the entries of the next hashes: all or, if some names are not in memory, none.
    fn count_next(
        &mut self,
        shard: &mut Shard,
        number: u16,
        space: u16,
    ) -> Result<Unexpanded, ReadError> {
        let at = usize::from(space);
        let Some(mut tally) = shard.spaces[at].tally.take() else { return Ok(Vec::new()) };
        let (slots, end) = shard.spaces[at].index.entries_from(tally.next_hash, STEP_ENTRIES);
        let outcome = self.count_records(shard, (number, space), &slots, &mut tally);
        if outcome.is_ok() {
            tally.next_hash = end;
            let chains = &mut shard.spaces[at].chains;
            for slot in slots {
                let handle = chains.of_slot(slot).map(|(handle, _)| handle);
                if let Some(chain) = handle.and_then(|handle| chains.get_mut(handle)) {
                    // It may have changed since an earlier tally ended.
                    chain.tallied = Tallied::default();
                    self.core.tally_chain(&mut tally, chain);
                }
            }
        }
        shard.spaces[at].tally = Some(tally);
        outcome
    }

    /// The part of [`Access::count_next`] for entries without a chain.
    fn count_records(
        &mut self,
        shard: &Shard,
        (number, space): (u16, u16),
        slots: &[Slot],
        tally: &mut Tally,
    ) -> Result<Unexpanded, ReadError> {
        let look_up = |slot: &Slot| self.entry_of(shard, number, space, *slot, Part::Name);
        let entries: Vec<_> = slots.iter().map(look_up).collect();
        for entry in &entries {
            match entry {
                Ok(Visit::Record(record)) => record.prefetch(),
                Ok(_) | Err(ReadError::Damaged) => {}
                Err(error) => return Err(*error),
            }
        }
        let mut unexpanded = Vec::new();
        for (slot, entry) in slots.iter().zip(entries) {
            match entry {
                Ok(Visit::Record(record)) => {
                    let header = record.header();
                    // SAFETY: the shard is locked while the slices are used.
                    let (key, _) = unsafe { record.content(&header) };
                    self.core.tally_record(tally, key, Meta::of(&header), header.total_len());
                }
                Ok(Visit::Named(name) | Visit::Lost(name)) => {
                    let stored_len = u64::from(name.stored_len);
                    self.core.tally_record(tally, &name.key, name.meta, stored_len);
                    if name.is_compressed {
                        let record = Compressed {
                            class: (tally.classify)(&name.key),
                            address: slot.address(),
                            key_len: name.key.len(),
                            stored_len,
                        };
                        unexpanded.push((record, slot.has_own_expiry()));
                    }
                }
                Ok(Visit::Chain(_)) => {}
                Err(_) => tally.unreadable += 1,
            }
        }
        Ok(unexpanded)
    }

    /// Adds what compression has saved to the tally of the key space with this generation. That may
    /// need the disk, so it is done without the lock.
    fn expand(&mut self, any: &Key<'_>, id: u32, records: &Unexpanded) -> Result<(), ReadError> {
        let core = self.core;
        let saved = |&(record, expires): &(Compressed, bool)| {
            let bytes = core.measure_original(record).saturating_sub(record.stored_len);
            (record.class, Amount::of_bytes(bytes, expires))
        };
        let savings: Vec<_> = self.unpinned(|| records.iter().map(saved).collect());
        if savings.is_empty() {
            return Ok(());
        }
        self.without_timeout(|access| {
            let mut locked = access.acquire(any)?;
            let space = locked.parts(any).1.spaces.iter_mut().find(|space| space.id == id);
            if let Some(tally) = space.and_then(|space| space.tally.as_mut()) {
                savings.into_iter().for_each(|(class, more)| tally.grow(class, more));
            }
            Ok(())
        })
    }

    /// Loads a root, which knows the size of its pages.
    fn measure_root(&mut self, key: &Key<'_>) -> Result<(), ReadError> {
        let core = self.core;
        let mut locked = self.acquire(key)?;
        let root = locked.locate_part(key, Part::Value)?.filter(|found| core.is_root(found.meta));
        let handle = match root.map(|found| locked.with_object(key, found)) {
            Some(Ok(found)) => found.handle(),
            None | Some(Err(ReadError::Damaged)) => None,
            Some(Err(error)) => return Err(error),
        };
        let space = &mut locked.parts(key).1.spaces[usize::from(key.space)];
        handle.into_iter().for_each(|handle| core.retally(space, handle));
        space.tally.iter_mut().for_each(|tally| _ = tally.unmeasured_roots.remove(key.bytes));
        Ok(())
    }

    /// Counts a key's new record of `len` bytes in place of its `old` entry.
    #[cold]
    pub(super) fn tally_put(
        &self,
        shard: &mut Shard,
        key: &Key<'_>,
        old: Option<Slot>,
        meta: Meta,
        len: u64,
    ) {
        let space = usize::from(key.space);
        if let Some(old) = old {
            self.core.untally(shard, (space, key.bytes), old, &self.guard);
        }
        if let Some(tally) = shard.spaces[space].tally_of(key.hash) {
            self.core.tally_record(tally, key.bytes, meta, len);
        }
    }
}
