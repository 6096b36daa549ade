//! Operations on whole key spaces: counting, scanning, random keys, flush and swap.

use std::collections::BTreeSet;

use ferric_runtime::sim::probe::is_broken;

use super::cursor::Cursor;
use super::durable_keys::UnstoredKeys;
use super::flush_swap::Arrangement;
use super::transaction::PendingSpace;
use super::{Access, Entry, Role};
use crate::format::error::{Contended, ReadError, WriteError};
use crate::format::meta::{End, Meta};
use crate::format::record::in_memory::RecordRef;
use crate::keyspace::chains::Chain;
use crate::keyspace::index::{Index, Slot, Window};
use crate::keyspace::missing::Part;
use crate::keyspace::shard::{Listed, Name, Shard, Space};
use crate::keyspace::working_set::WorkingSet;

/// Entries visited under one hold of a shard's lock.
const SCAN_CHUNK: usize = 256;
/// Keys that a listing visits before it reports those that are not in memory.
const KEYS_PER_STEP: usize = 1024;
/// Fetches that a blocking scan makes for one chunk. Its values may take several, and its keys may
/// change meanwhile.
const MAX_CHUNK_FETCHES: u32 = 100;
/// Tries to find a random key that has not expired.
const RANDOM_TRIES: u32 = 1000;

/// The key space and the part of the records that a scan reads.
#[derive(Clone, Copy)]
struct ScanTarget {
    space: u16,
    part: Part,
    /// The scan goes on to the end, so a chunk may be a whole table of the index.
    is_complete: bool,
}

/// The entries of a shard that a chunk of a scan visits.
#[derive(Clone, Copy)]
enum Span {
    /// About `budget` entries, starting at an index cursor.
    From {
        position: u64,
        budget: usize,
    },
    Window(Window),
    /// The whole range of hashes that begins at an index cursor.
    Range(u64),
}

/// The result of scanning one chunk.
struct Chunk {
    /// The next cursor within the shard, and how much of the budget the chunk used.
    next: u64,
    used: usize,
    /// Some of its keys are on disk, so none has been visited.
    is_cold: bool,
    /// The hash of an expired key that is held, so none has been visited.
    held: Option<u32>,
}

/// The target of a key's index entry.
#[derive(Clone, Copy)]
pub(super) enum Visit<'s> {
    Record(RecordRef),
    Chain(&'s Chain),
    /// A value that is on disk only.
    Named(&'s Name),
    /// A corrupt value whose key is known.
    Lost(&'s Name),
}

impl Access<'_> {
    /// Number of keys, expired ones that are not yet removed included.
    pub fn len(&mut self, space: u16) -> u64 {
        // A transaction that has not locked all shards is run again.
        self.without_timeout(|access| access.try_len(space)).unwrap_or(0)
    }

    /// [`Access::len`], subject to the lock timeout.
    ///
    /// # Errors
    /// A shard stayed locked past the timeout.
    pub fn try_len(&mut self, space: u16) -> Result<u64, Contended> {
        if self.durable_keys.is_some() {
            return self.durable_len(space);
        }
        let pending = self.pending_of(space);
        Ok(self.stored_len(pending)?.saturating_add_signed(pending.more))
    }

    /// [`Access::try_len`] at one moment.
    ///
    /// # Errors
    /// A shard stayed locked past the timeout.
    pub fn exact_len(&mut self, space: u16) -> Result<u64, Contended> {
        if self.durable_keys.is_some()
            || self.transaction.is_some()
            || is_broken("a count misses changes")
        {
            return self.try_len(space);
        }
        let shards = self.hold_all()?;
        self.depend_on_listing();
        Ok(shards.iter().map(|shard| shard.spaces[usize::from(space)].index.len()).sum())
    }

    /// Number of keys on disk: see [`Access::list_durable_keys`].
    #[cold]
    fn durable_len(&mut self, space: u16) -> Result<u64, Contended> {
        let mut len = 0;
        for number in self.every_shard() {
            let shard = self.hold(number)?;
            let space = &shard.spaces[usize::from(space)];
            len += space.index.len();
            for key in self.unstored_keys(number, space)?.iter().flat_map(|keys| keys.values()) {
                len = len + u64::from(key.stored.is_some()) - u64::from(key.is_in_index);
            }
        }
        Ok(len)
    }

    /// Number of stored keys, not counting those that a transaction has flushed.
    fn stored_len(&mut self, of: PendingSpace) -> Result<u64, Contended> {
        if of.emptied { Ok(0) } else { self.sum(of.space, |space| space.index.len()) }
    }

    /// The caller's spaces that may have keys, ascending. The others cost it nothing.
    pub fn used_spaces(&mut self) -> Vec<u16> {
        // A transaction that has not locked all shards is run again.
        self.without_timeout(Access::try_used_spaces).unwrap_or_default()
    }

    fn try_used_spaces(&mut self) -> Result<Vec<u16>, Contended> {
        let mut used = BTreeSet::new();
        for number in self.every_shard() {
            let shard = self.hold(number)?;
            // There are at most 2^16.
            used.extend(shard.used_spaces.iter().map(|space| space as u16));
            self.release_held(shard);
        }
        if let Some(transaction) = &self.transaction {
            used.extend(transaction.pending.all().map(|change| change.space));
            // Swaps only permute these.
            used.extend(transaction.arrangement.iter().flat_map(Arrangement::moved));
        }
        Ok(used.range(..self.core.reserved_space()).copied().collect())
    }

    /// True when the space has no keys.
    pub fn is_empty(&mut self, space: u16) -> bool {
        self.len(space) == 0
    }

    /// Number of keys that were given an expiry, without the pending writes of a transaction.
    pub fn expires(&mut self, space: u16) -> u64 {
        self.without_timeout(|access| access.sum(space, |space| space.ends.given)).unwrap_or(0)
    }

    /// Sums a statistic of a key space over all shards.
    fn sum(&mut self, space: u16, stat: impl Fn(&Space) -> u64) -> Result<u64, Contended> {
        let mut sum = 0;
        for number in self.every_shard() {
            let shard = self.hold(number)?;
            sum += stat(&shard.spaces[usize::from(space)]);
            self.release_held(shard);
        }
        self.depend_on_listing();
        Ok(sum)
    }

    /// Visits about `budget` live keys from `cursor` on (0 begins) and returns the next cursor, 0
    /// at the end. Values that are objects are not brought into memory: their entries may have
    /// neither value nor object. A key that is there during the whole iteration is visited at least
    /// once. Locks are held for some hundred keys at a time; `visit` must not use the engine.
    ///
    /// # Errors
    /// Some of these keys are not in memory, or damaged. Others may have been visited.
    pub fn scan(
        &mut self,
        space: u16,
        cursor: u64,
        budget: usize,
        visit: &mut dyn FnMut(&[u8], Entry<'_>),
    ) -> Result<u64, ReadError> {
        self.scan_for(
            ScanTarget { space, part: Part::Value, is_complete: false },
            cursor,
            budget,
            visit,
        )
    }

    /// [`Access::scan`] for keys and metadata only: no value is read from disk.
    ///
    /// # Errors
    /// Some of these names are not in memory. Others may have been visited.
    pub fn scan_names(
        &mut self,
        space: u16,
        cursor: u64,
        budget: usize,
        visit: &mut dyn FnMut(&[u8], Meta),
    ) -> Result<u64, ReadError> {
        let scanned = ScanTarget { space, part: Part::Name, is_complete: false };
        self.scan_for(scanned, cursor, budget, &mut |key, entry| visit(key, entry.meta))
    }

    /// [`Access::scan_names`] from the beginning to the end.
    pub(super) fn scan_all_names(
        &mut self,
        space: u16,
        visit: &mut dyn FnMut(&[u8], Entry<'_>),
    ) -> Result<(), ReadError> {
        let scanned = ScanTarget { space, part: Part::Name, is_complete: true };
        let mut cursor = 0;
        loop {
            cursor = self.scan_for(scanned, cursor, KEYS_PER_STEP, visit)?;
            if cursor == 0 {
                return Ok(());
            }
        }
    }

    fn scan_for(
        &mut self,
        scanned: ScanTarget,
        cursor: u64,
        budget: usize,
        visit: &mut dyn FnMut(&[u8], Entry<'_>),
    ) -> Result<u64, ReadError> {
        let pending = self.pending_of(scanned.space);
        if cursor == 0 {
            self.visit_pending(pending.space, visit);
        }
        if pending.emptied {
            return Ok(0);
        }
        let seen = self.pending_keys(pending.space);
        let scanned = ScanTarget { space: pending.space, ..scanned };
        if seen.is_empty() {
            return self.scan_stored(scanned, cursor, budget, visit);
        }
        self.scan_stored(scanned, cursor, budget, &mut |key, entry| {
            if !seen.contains(key) {
                visit(key, entry);
            }
        })
    }

    fn scan_stored(
        &mut self,
        scanned: ScanTarget,
        cursor: u64,
        budget: usize,
        visit: &mut dyn FnMut(&[u8], Entry<'_>),
    ) -> Result<u64, ReadError> {
        // There are at most 2^16 - 1.
        let shards = self.core.keyspace.shards().len() as u16;
        let mut next = Cursor::decode(cursor);
        let (mut left, mut is_cold) = (budget.max(1), false);
        // Continues past a cold chunk, so that all data for this call is fetched at once.
        while let Some(at) = next.filter(|_| left > 0 && !(is_cold && self.is_fetch_full())) {
            let (at, budget) = (at.adapt(shards), left.min(SCAN_CHUNK));
            let chunk = if at.count != shards {
                self.scan_overlapping(scanned, at, budget, visit)?
            } else if scanned.is_complete
                && let Some(chunk) = self.scan_range(scanned, at, visit)?
            {
                chunk
            } else {
                let span = Span::From { position: at.position, budget };
                self.scan_chunk(scanned, (at.number, span), visit)?
            };
            is_cold |= chunk.is_cold;
            next = at.advance(chunk.next);
            left = left.saturating_sub(chunk.used);
        }
        if is_cold {
            return Err(ReadError::Cold);
        }
        self.depend_on_listing();
        Ok(next.map_or(0, Cursor::encode))
    }

    /// Visits a whole range of hashes, if one begins at the cursor and none of its keys has to be
    /// awaited. Otherwise it visits nothing, because smaller chunks need less memory for that.
    fn scan_range(
        &mut self,
        scanned: ScanTarget,
        at: Cursor,
        visit: &mut dyn FnMut(&[u8], Entry<'_>),
    ) -> Result<Option<Chunk>, ReadError> {
        if !Index::begins_range(at.position) {
            return Ok(None);
        }
        let shard = self.hold(at.number)?;
        let missing = std::mem::take(&mut self.missing);
        let outcome = self.chunk_of(&shard, scanned, (at.number, Span::Range(at.position)), visit);
        self.missing = missing;
        self.release_held(shard);
        Ok(Some(outcome?).filter(|chunk| !chunk.is_cold && chunk.held.is_none()))
    }

    /// Visits a chunk of a part that is not one of this store's shards.
    #[cold]
    fn scan_overlapping(
        &mut self,
        scanned: ScanTarget,
        at: Cursor,
        budget: usize,
        visit: &mut dyn FnMut(&[u8], Entry<'_>),
    ) -> Result<Chunk, ReadError> {
        let (shards, route) =
            (at.shards(self.core.keyspace.shards().len() as u16), self.core.keyspace.route());
        let mut entries = 0;
        for number in shards.clone() {
            let shard = self.hold(number)?;
            entries += shard.spaces[usize::from(scanned.space)].index.len();
            self.release_held(shard);
        }
        let window = Window::at(at.position, shards.len(), entries, budget);
        let mut all = Chunk { next: window.next(), used: 0, is_cold: false, held: None };
        for number in shards {
            let chunk =
                self.scan_chunk(scanned, (number, Span::Window(window)), &mut |key, entry| {
                    if route(key, at.count) == at.number {
                        visit(key, entry);
                    }
                })?;
            all.used += chunk.used;
            all.is_cold |= chunk.is_cold;
        }
        Ok(all)
    }

    /// Visits a chunk of the shard with this number: all of its keys or, if some are not in memory,
    /// none.
    fn scan_chunk(
        &mut self,
        scanned: ScanTarget,
        from: (u16, Span),
        visit: &mut dyn FnMut(&[u8], Entry<'_>),
    ) -> Result<Chunk, ReadError> {
        let mut fetched = WorkingSet::default();
        for _ in 0..MAX_CHUNK_FETCHES {
            let shard = self.hold(from.0)?;
            let outcome = self.chunk_of(&shard, scanned, from, visit);
            self.release_held(shard);
            match outcome? {
                Chunk { held: Some(hash), .. } => self.await_holder(from.0, hash)?,
                chunk if chunk.is_cold && self.may_block() => self.wait_keeping(&mut fetched),
                chunk => return Ok(chunk),
            }
        }
        Err(ReadError::Cold)
    }

    fn chunk_of(
        &mut self,
        shard: &Shard,
        ScanTarget { space, part, .. }: ScanTarget,
        (number, span): (u16, Span),
        visit: &mut dyn FnMut(&[u8], Entry<'_>),
    ) -> Result<Chunk, ReadError> {
        let mut found: Vec<(Slot, Visit<'_>)> = Vec::with_capacity(match span {
            // The last step may exceed the budget.
            Span::From { budget, .. } => budget + 8,
            Span::Window(_) => 0,
            Span::Range(_) => KEYS_PER_STEP,
        });
        let (mut outcome, mut is_cold) = (Ok(()), false);
        let unstored = self.unstored_keys(number, &shard.spaces[usize::from(space)])?;
        let index = &shard.spaces[usize::from(space)].index;
        let note = |slot| {
            match self.entry_of(shard, number, space, slot, part) {
                Ok(entry) => {
                    if let Visit::Record(record) = entry {
                        // The record will be in the processor's caches when it is visited.
                        record.prefetch();
                    }
                    found.push((slot, entry));
                }
                // The value is corrupt, and its key unknown.
                Err(ReadError::Damaged) => {}
                Err(ReadError::Cold) => is_cold = true,
                Err(error) => outcome = Err(error),
            }
        };
        let (next, used) = match span {
            Span::From { position, budget } => index.scan(position, budget, note),
            Span::Window(window) => (window.next(), index.scan_window(window, note)),
            Span::Range(position) => index.scan_range(position, note),
        };
        outcome?;
        self.catch_up_for_listing(|| found.iter().any(|(slot, _)| slot.expiry_s() != 0));
        let held =
            found.iter().find(|(slot, entry)| self.is_expired_and_held(shard, *slot, *entry));
        let held = held.map(|(slot, _)| slot.hash());
        match unstored {
            _ if is_cold || held.is_some() => {}
            None => found.into_iter().for_each(|(slot, entry)| self.visit(slot, entry, visit)),
            Some(unstored) => self.visit_durable(found, &unstored, next == 0, visit),
        }
        Ok(Chunk { next, used, is_cold, held })
    }

    /// A command that lists keys has not read the clock itself, so it need not restart. A
    /// transaction keeps its time, on which the list depends if any of its keys has an expiry.
    fn catch_up_for_listing(&mut self, has_expiry: impl FnOnce() -> bool) {
        if let Some(transaction) = &mut self.transaction {
            transaction.note_unnamed_keys();
            if has_expiry() {
                self.first_expiry_ms = 0;
            }
        } else if self.order.role == Role::Command {
            self.catch_up();
        }
    }

    /// See [`Access::see_expired`].
    #[inline(always)]
    fn is_expired_and_held(&self, shard: &Shard, slot: Slot, entry: Visit<'_>) -> bool {
        let mut is_held = false;
        if slot.expiry_s() != 0 {
            self.visit_any(slot, entry, |_, Entry { meta, .. }| {
                is_held = meta.end().is_over(self.now_ms)
                    && !self.see_expired(shard, slot.hash(), meta.end());
            });
        }
        is_held
    }

    /// Visits entries as they are on disk. The last chunk of a shard also has the keys whose
    /// deletion is not durable.
    #[cold]
    fn visit_durable(
        &self,
        found: Vec<(Slot, Visit<'_>)>,
        unstored: &UnstoredKeys,
        is_last: bool,
        visit: &mut dyn FnMut(&[u8], Entry<'_>),
    ) {
        let mut show = |key: &[u8], meta: Option<Meta>| {
            if let Some(meta) = meta.filter(|meta| self.is_live(meta.end())) {
                visit(key, Entry { meta, value: &[], object: None, idle_seconds: 0 });
            }
        };
        for (slot, entry) in found {
            self.visit_any(slot, entry, |key, entry| {
                let changed = unstored.get(key).map(|key| key.stored.map(Listed::meta));
                show(key, changed.unwrap_or(Some(entry.meta)));
            });
        }
        for (key, deleted) in unstored.iter().filter(|(_, key)| is_last && !key.is_in_index) {
            show(key, deleted.stored.map(Listed::meta));
        }
    }

    /// Resolves an entry of a locked shard. Notes it as missing if `part` is not in memory.
    #[inline(always)]
    pub(super) fn entry_of<'s>(
        &mut self,
        shard: &'s Shard,
        number: u16,
        space: u16,
        slot: Slot,
        part: Part,
    ) -> Result<Visit<'s>, ReadError> {
        let address = slot.address();
        if let Some(record) = self.core.record(address, &self.guard) {
            return Ok(Visit::Record(record));
        }
        let space = &shard.spaces[usize::from(space)];
        if let Some((_, chain)) = space.chains.of_slot(slot) {
            return Ok(Visit::Chain(chain));
        }
        let name = match shard.corrupt_values.get(address) {
            Some(damage) => damage.name.as_ref().map(Visit::Lost),
            None => shard.names.get(address).filter(|_| part == Part::Name).map(Visit::Named),
        };
        name.ok_or_else(|| self.miss(shard, number, space.id, slot, part))
    }

    /// Visits an entry whose shard is locked, unless it has expired.
    #[inline(always)]
    pub(super) fn visit(
        &self,
        slot: Slot,
        entry: Visit<'_>,
        visit: &mut dyn FnMut(&[u8], Entry<'_>),
    ) {
        self.visit_any(slot, entry, |key, entry| {
            if self.is_live(entry.meta.end()) {
                visit(key, entry);
            }
        });
    }

    /// [`Access::visit`], also of an entry that has expired.
    fn visit_any(&self, slot: Slot, entry: Visit<'_>, visit: impl FnOnce(&[u8], Entry<'_>)) {
        let idle_seconds = slot.idle_s(self.now_s);
        match entry {
            Visit::Record(record) => {
                let header = record.header();
                // SAFETY: the caller holds the shard's lock while the slices are used.
                let (key, value) = unsafe { record.content(&header) };
                visit(key, Entry { meta: Meta::of(&header), value, object: None, idle_seconds });
            }
            Visit::Chain(chain) => {
                let (meta, object) = (chain.meta, chain.object.as_deref());
                let value = object.map_or(&[][..], |object| object.bytes());
                visit(&chain.key, Entry { meta, value, object, idle_seconds });
            }
            Visit::Named(Name { key, meta, .. }) | Visit::Lost(Name { key, meta, .. }) => {
                visit(key, Entry { meta: *meta, value: &[], object: None, idle_seconds });
            }
        }
    }

    fn is_live(&self, end: End) -> bool {
        let is_over = end.is_over(self.now_ms);
        self.uses_clock.set(self.uses_clock.get() || is_over);
        !is_over
    }

    /// A uniformly random live key; `seed` determines the choice. `None` if there is none, or if
    /// they are so rare among expired keys that only a scan would find one.
    ///
    /// # Errors
    /// The key that was chosen is not in memory, or damaged.
    pub fn random(&mut self, space: u16, seed: u64) -> Result<Option<Vec<u8>>, ReadError> {
        let mut rng = fastrand::Rng::with_seed(seed);
        let pending = self.pending_of(space);
        let PendingSpace { space, live, .. } = pending;
        for _ in 0..RANDOM_TRIES {
            let stored = self.without_timeout(|access| access.stored_len(pending)).unwrap_or(0);
            if stored + live == 0 {
                break;
            }
            // Unlike a remainder, this hardly moves when keys are added before a restart.
            let rank = rng.u64(..stored + live);
            if rank >= stored {
                return Ok(self.live_pending(space, rank - stored));
            }
            if let Some(key) = self.random_at(space, rank, rng.u64(..))?
                && !self.is_pending(space, &key)
            {
                // The key may have been written after the keys were counted.
                self.depend_on_listing();
                return Ok(Some(key));
            }
        }
        // No key whose deletion is not durable can have been drawn.
        self.depend_on_tail();
        Ok(None)
    }

    /// A random live key of the shard that holds the `rank`-th key.
    fn random_at(
        &mut self,
        space: u16,
        mut rank: u64,
        rng: u64,
    ) -> Result<Option<Vec<u8>>, ReadError> {
        for number in 0..self.core.keyspace.shards().len() {
            // There are at most 2^16 - 1.
            let shard = self.hold(number as u16)?;
            let keys = shard.spaces[usize::from(space)].index.len();
            let found = (rank < keys).then(|| self.random_of(&shard, (number, space), rng));
            self.release_held(shard);
            if let Some(found) = found {
                return found;
            }
            rank -= keys;
        }
        Ok(None)
    }

    fn random_of(
        &mut self,
        shard: &Shard,
        (number, space): (usize, u16),
        rng: u64,
    ) -> Result<Option<Vec<u8>>, ReadError> {
        let index = &shard.spaces[usize::from(space)].index;
        let Some(slot) = index.random(rng) else { return Ok(None) };
        let entry = match self.entry_of(shard, number as u16, space, slot, Part::Name) {
            // A damaged key is skipped, and another one chosen.
            Ok(Visit::Lost(_)) | Err(ReadError::Damaged) => return Ok(None),
            entry => entry?,
        };
        self.catch_up_for_listing(|| slot.expiry_s() != 0);
        if self.is_expired_and_held(shard, slot, entry) {
            return Err(self
                .transaction
                .as_mut()
                .map_or(Contended, |it| it.note_conflict())
                .into());
        }
        let mut key = None;
        let visit = &mut |found: &[u8], _: Entry<'_>| key = Some(found.to_vec());
        match self.unstored_keys(number as u16, &shard.spaces[usize::from(space)])? {
            None => self.visit(slot, entry, visit),
            Some(unstored) => self.visit_durable(vec![(slot, entry)], &unstored, false, visit),
        }
        Ok(key)
    }

    /// Empties key spaces, all or none. Takes the same time however many keys they have; memory is
    /// freed in the background.
    ///
    /// # Errors
    /// See [`WriteError`]; nothing has happened then.
    pub fn flush(&mut self, spaces: &[u16]) -> Result<(), WriteError> {
        self.arrange(spaces, None)?;
        self.depend_on_tail();
        Ok(())
    }

    /// Exchanges two key spaces.
    ///
    /// # Errors
    /// See [`WriteError`]; nothing has happened then.
    pub fn swap(&mut self, a: u16, b: u16) -> Result<(), WriteError> {
        if a == b {
            return Ok(());
        }
        self.arrange(&[], Some((a, b)))
    }

    fn arrange(&mut self, emptied: &[u16], swapped: Option<(u16, u16)>) -> Result<(), WriteError> {
        let mut locked = self.acquire_every().map_err(ReadError::from)?;
        let core = locked.access.core;
        if let Some(transaction) = &mut locked.access.transaction {
            transaction.arrange(core, emptied, swapped);
            return Ok(());
        }
        let mut plan = Arrangement::of(core.keyspace.spaces().count);
        let mut with_keys = vec![false; plan.emptied.len()];
        for (_, shard) in &locked.shards {
            for space in shard.used_spaces.iter() {
                with_keys[space] |= shard.spaces[space].index.len() > 0;
            }
        }
        for space in emptied.iter().copied().map(usize::from) {
            plan.emptied[space] = with_keys[space];
        }
        if let Some((a, b)) = swapped {
            plan.order.swap(usize::from(a), usize::from(b));
        }
        if plan.is_noop() { Ok(()) } else { locked.write_arranged(&[], &[], Some(&plan)) }
    }
}
