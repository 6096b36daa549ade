//! Finding a key's entry in its locked shard, and noting what is not in memory.

use ferric_runtime::channel::recv;
use ferric_runtime::watchdog;
use smallvec::SmallVec;

use super::recent::Recent;
use super::{Access, Key};
use crate::format::address::{ChainLocation, disk_record};
use crate::format::error::ReadError;
use crate::format::meta::Meta;
use crate::format::record::in_memory::RecordRef;
use crate::keyspace::chains::{Chain, RewriteOutcome};
use crate::keyspace::index::{Slot, SlotPosition};
use crate::keyspace::missing::{Missing, Part};
use crate::keyspace::shard::{CorruptValue, Shard};
use crate::keyspace::working_set::WorkingSet;

/// Largest value that is read speculatively: it costs the disk little more than the smallest.
const MAX_SPECULATIVE_BYTES: u32 = 16 << 10;

/// An entry found in the index.
#[derive(Clone, Copy)]
pub(super) struct Found {
    pub place: SlotPosition,
    pub slot: Slot,
    pub meta: Meta,
    pub value: Location,
    /// Address of the newest change of the value, if it is in the log.
    pub changed: u64,
}

/// Where a value is.
#[derive(Clone, Copy)]
pub(super) enum Location {
    Record(RecordRef),
    /// In the chain with this handle.
    Chain(u32),
    /// On disk only; its name is known.
    Disk,
    /// The value is corrupt and cannot be read. True if key and metadata are known.
    Lost(bool),
}

impl Found {
    /// The handle of its chain, if it has one.
    pub(super) fn handle(&self) -> Option<u32> {
        match self.value {
            Location::Chain(handle) => Some(handle),
            _ => None,
        }
    }

    #[inline(always)]
    fn record(place: SlotPosition, slot: Slot, record: RecordRef) -> Found {
        let (meta, value) = (Meta::of(&record.header()), Location::Record(record));
        Found { place, slot, meta, value, changed: slot.address() }
    }

    fn lost(place: SlotPosition, slot: Slot, damage: &CorruptValue) -> Found {
        let name = damage.name.as_ref();
        let (meta, value) =
            (damage.meta(slot), Location::Lost(name.is_some() && !damage.is_meta_doubtful));
        Found { place, slot, meta, value, changed: disk_record(slot.address()) }
    }

    #[inline]
    fn chain(place: SlotPosition, slot: Slot, (handle, chain): (u32, &Chain)) -> Found {
        let value = Location::Chain(handle);
        Found { place, slot, meta: chain.meta, value, changed: chain.changed }
    }
}

impl Access<'_> {
    /// Whether scans wait for reads from disk instead of returning [`ReadError::Cold`]: for threads
    /// that may block, since a long scan might never finish otherwise.
    pub fn set_blocking(&mut self, blocking: bool) {
        self.blocking = blocking;
    }

    /// Whether [`Access::wait_for_missing`] may be called: the thread may block, and a transaction
    /// has been allowed to wait.
    pub fn may_block(&self) -> bool {
        self.blocking && self.transaction.as_ref().is_none_or(|transaction| transaction.waits)
    }

    /// [`Access::wait_keeping`] with a working set of this access. `attempts` counts the earlier
    /// waits of the caller's retry loop, and 0 releases what the previous loop has fetched. A loop
    /// that contains another one therefore needs a working set of its own.
    pub fn wait_for_missing(&mut self, attempts: u32) {
        let fetched = std::mem::take(&mut self.fetched);
        let mut fetched = Some(fetched).filter(|_| attempts > 0).unwrap_or_default();
        self.wait_keeping(&mut fetched);
        self.fetched = fetched;
    }

    /// Blocks until everything missing has been fetched into `set`. Nothing read before may still
    /// be in use, which `&mut self` guarantees. A transaction keeps its keys or shards reserved.
    pub fn wait_keeping(&mut self, set: &mut WorkingSet) {
        if let Some(shards) = self.lend_for_wait() {
            let mut locked = super::Locked { access: self, shards };
            let _reserved = locked.reserve();
            return locked.unlocked(|access| access.wait_unlocked(set));
        }
        match self.transaction.take() {
            None => self.wait_unlocked(set),
            Some(mut transaction) => {
                transaction.wait(self, set);
                self.transaction = Some(transaction);
            }
        }
    }

    /// Runs work that does not use this access, and lets memory be reclaimed meanwhile.
    pub fn unpinned<R>(&mut self, work: impl FnOnce() -> R) -> R {
        self.release_kept();
        self.guard.repin_after(work)
    }

    /// Calls `note`, which looks for what later commands will need. That is noted only as far as
    /// working sets have memory to spare: see [`Access::is_fetch_full`].
    pub fn read_ahead<R>(&mut self, note: impl FnOnce(&mut Self) -> R) -> R {
        let bytes = self.core.residency.working_sets().read_ahead_bytes();
        let outer = self.missing.max_ahead_bytes.replace(bytes.try_into().unwrap_or(u32::MAX));
        let result = note(self);
        self.missing.max_ahead_bytes = outer;
        result
    }

    /// Requests everything missing, without waiting for it.
    pub fn fetch_missing_in_background(&mut self) {
        self.release_kept();
        self.core.fetch(self.take_missing(), Box::new(|| {}));
    }

    /// [`Access::wait_keeping`] while no shard is locked.
    pub(super) fn wait_unlocked(&mut self, set: &mut WorkingSet) {
        self.release_kept();
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        let mut missing = self.take_missing_into(set);
        self.await_rewrites(&mut missing);
        let _waiting =
            missing.journal.is_some().then(|| watchdog::waiting_for("a conversion to pages"));
        self.core.fetch(
            missing,
            Box::new(move || {
                let _ = sender.send(());
            }),
        );
        // The epoch is left meanwhile, so that memory can be reclaimed. The waiter is always
        // called; if it were dropped, `recv` would return an error.
        self.guard.repin_after(|| {
            let _ = recv(&receiver);
        });
    }

    /// Waits for all base rewrites but the first, which is left to the fetch. A commit that were
    /// tried again after each would take quadratic time. They run in turn, since each needs its
    /// value in memory.
    fn await_rewrites(&mut self, missing: &mut Missing) {
        let core = self.core;
        let mut values = missing.take_rewrites().into_iter();
        let Some(first) = values.next() else { return };
        missing.add_rewrite(first);
        for value in values {
            let (sender, receiver) = std::sync::mpsc::sync_channel(1);
            let done = Box::new(move |outcome| _ = sender.send(outcome));
            core.collections.objects().request_rewrite(value, done);
            // After a failure, the next attempt finds out why.
            if self.guard.repin_after(|| recv(&receiver)) != Ok(RewriteOutcome::Done) {
                return;
            }
        }
    }

    /// Notes what an upcoming command will need from disk, so that all of it can be fetched at
    /// once. All calls share one lock timeout.
    pub fn look_for(&mut self, key: &Key<'_>, part: Part) {
        if self.holds_keys() && self.is_pending(key.space, key.bytes) {
            return;
        }
        if let Some(transaction) = self.transaction.take_if(|it| it.held.is_none()) {
            if let Some((shard, key)) = transaction.stored(key) {
                self.note_missing(shard, &key, part);
            }
            self.transaction = Some(transaction);
        } else if let Ok(shard) = self.lock_for_lookahead(key.shard) {
            // If the lock is not available in time, the command finds what is missing itself.
            self.note_missing(&shard, key, part);
        }
    }

    /// [`Access::look_for`] the value.
    pub fn look_for_value(&mut self, key: &Key<'_>) {
        self.look_for(key, Part::Value);
    }

    /// [`Access::look_for_value`] for a value that may not be needed: a long one is left on disk.
    pub fn look_for_short_value(&mut self, key: &Key<'_>) {
        self.missing.max_len = Some(MAX_SPECULATIVE_BYTES);
        self.look_for_value(key);
        self.missing.max_len = None;
    }

    /// [`Access::look_for`] what a change of the key's expiry needs.
    pub fn look_for_meta_change(&mut self, key: &Key<'_>) {
        self.missing.max_len = Some(self.max_rewritten_for_meta() as u32);
        self.look_for_value(key);
        self.missing.max_len = None;
        self.look_for(key, Part::Name);
    }

    fn note_missing(&mut self, shard: &Shard, key: &Key<'_>, part: Part) {
        // Only what is noted as missing matters here; the command handles everything else.
        if let Ok(Some(found)) = self.find(shard, key, part)
            && part == Part::Value
            && !found.meta.end().is_over(self.now_ms)
        {
            let _ = self.check_object(shard, key, &found);
        }
    }

    /// An upper bound on the length of the values that are noted as missing.
    pub(crate) fn missing_bytes(&self) -> u64 {
        self.missing.bytes()
    }

    /// Whether anything is noted as missing.
    pub fn has_missing(&self) -> bool {
        !self.missing.is_empty()
    }

    /// Whether more than names is noted as missing.
    pub fn has_missing_values(&self) -> bool {
        self.missing.has_values()
    }

    /// Whether a full fetch batch is noted as missing, so that checking further keys is pointless.
    pub fn is_fetch_full(&self) -> bool {
        self.missing.is_full()
    }

    /// Takes the list of data to fetch before retrying commands that met [`ReadError::Cold`].
    pub fn take_missing(&mut self) -> Missing {
        std::mem::take(&mut self.missing)
    }

    /// [`Access::take_missing`] for data that must still be in memory when its command is retried.
    /// All fetches of the command go into one `set`, which is dropped once it has run.
    pub fn take_missing_into(&mut self, set: &mut WorkingSet) -> Missing {
        let mut missing = self.take_missing();
        missing.set_holder(set.holder(self.core.residency.working_sets()));
        missing
    }

    /// Finds a key's entry, expired or not. Its value may be [`Location::Disk`] if only the name is
    /// wanted, or if it has expired.
    pub(super) fn find(
        &mut self,
        shard: &Shard,
        key: &Key<'_>,
        part: Part,
    ) -> Result<Option<Found>, ReadError> {
        self.find_inline(shard, key, part)
    }

    /// [`Access::find`] for the paths of most requests, which keep the result in registers.
    #[inline(always)]
    pub(super) fn find_inline(
        &mut self,
        shard: &Shard,
        key: &Key<'_>,
        part: Part,
    ) -> Result<Option<Found>, ReadError> {
        let space = &shard.spaces[usize::from(key.space)];
        if let Some((place, slot)) = self.recent.as_ref().and_then(|it| it.candidate(space, key)) {
            match self.core.record(slot.address(), &self.guard) {
                Some(record) if record.has_key(key.bytes) => {
                    return Ok(Some(Found::record(place, slot, record)));
                }
                Some(_) => {}
                None => {
                    let chain = space.chains.of_slot(slot);
                    if let Some(chain) = chain.filter(|(_, chain)| *chain.key == *key.bytes) {
                        return Ok(Some(Found::chain(place, slot, chain)));
                    }
                }
            }
        }
        self.search(shard, key, part)
    }

    #[inline(always)]
    fn search(
        &mut self,
        shard: &Shard,
        key: &Key<'_>,
        part: Part,
    ) -> Result<Option<Found>, ReadError> {
        let space = &shard.spaces[usize::from(key.space)];
        let (core, guard) = (self.core, &self.guard);
        // Other keys may have the same hash. Entries on disk matter only if no record in memory has
        // the key.
        let mut cold: SmallVec<Slot, 1> = SmallVec::new();
        // Kept from the search: a segment may be evicted from memory at any moment, but what was
        // found in it stays readable under the epoch.
        let mut record: Option<RecordRef> = None;
        let mut chain: Option<(u32, &Chain)> = None;
        let is_key = |slot: Slot| {
            record = core.record(slot.address(), guard);
            if let Some(record) = record {
                return record.has_key(key.bytes);
            }
            chain = space.chains.of_slot(slot);
            if chain.is_none() {
                cold.push(slot);
            }
            chain.is_some_and(|(_, chain)| *chain.key == *key.bytes)
        };
        if let Some((place, slot)) = space.index.find_slot(key.hash, is_key) {
            self.recent = Some(Recent::new(key, place));
            return Ok(match record {
                Some(record) => Some(Found::record(place, slot, record)),
                None => chain.map(|chain| Found::chain(place, slot, chain)),
            });
        }
        if cold.is_empty() {
            return Ok(None);
        }
        self.find_cold(shard, key, part, &cold)
    }

    /// [`Access::find`] among the entries with the key's hash whose records are not in memory.
    #[cold]
    fn find_cold(
        &mut self,
        shard: &Shard,
        key: &Key<'_>,
        part: Part,
        cold: &[Slot],
    ) -> Result<Option<Found>, ReadError> {
        let (space, now_ms) = (&shard.spaces[usize::from(key.space)], self.now_ms);
        let place_of = |slot: Slot| space.index.find(key.hash, |it| it.address() == slot.address());
        let named = cold.iter().find_map(|&slot| {
            let name = shard.names.get(slot.address()).filter(|name| *name.key == *key.bytes)?;
            shard.corrupt_values.get(slot.address()).is_none().then_some((slot, name.meta))
        });
        if let Some((slot, meta)) = named {
            if part == Part::Value && !meta.end().is_over(now_ms) {
                return Err(self.miss(shard, key.shard, space.id, slot, part));
            }
            let (value, changed) = (Location::Disk, slot.address());
            return Ok(place_of(slot).map(|place| Found { place, slot, meta, value, changed }));
        }
        // A record that is merely on disk may be the key's, so it is read before any corruption is
        // reported.
        let (mut error, mut lost) = (None, None);
        for &slot in cold {
            match shard.corrupt_values.get(slot.address()) {
                Some(damage) if damage.may_be(key.bytes) => lost = Some((slot, damage)),
                Some(_) => {}
                // The entry belongs to another key.
                None if shard.names.get(slot.address()).is_some() => {}
                None => {
                    let part = if slot.end().is_over(now_ms) { Part::Name } else { part };
                    error = Some(self.miss(shard, key.shard, space.id, slot, part));
                }
            }
        }
        if let Some(error) = error {
            return Err(error);
        }
        let Some((slot, damage)) = lost else { return Ok(None) };
        Ok(place_of(slot).map(|place| Found::lost(place, slot, damage)))
    }

    /// Notes that a part of an entry's record has to be fetched, or returns why it cannot be.
    pub(super) fn miss(
        &mut self,
        shard: &Shard,
        number: u16,
        space: u32,
        slot: Slot,
        part: Part,
    ) -> ReadError {
        if shard.corrupt_values.get(slot.address()).is_some() {
            return ReadError::Damaged;
        }
        if self.core.is_closed() {
            return ReadError::Closed;
        }
        // A download costs too much for a value that may not be needed.
        let is_guess = self.missing.max_len.is_some() && self.core.is_remote(slot.address());
        let part = if is_guess { Part::Name } else { part };
        if self.core.storage.remote().is_unavailable(slot.address(), part) {
            return ReadError::Unavailable;
        }
        match ChainLocation::of(slot.address()) {
            None => self.missing.add(number, space, slot, part),
            Some(_) => self.note_value(number, space, slot, 0, (slot.size_bound(), slot.weight())),
        }
        ReadError::Cold
    }
}
