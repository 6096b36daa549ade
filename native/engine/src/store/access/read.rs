//! Reading one key without its shard's lock.
//!
//! The index is searched under the epoch that the access holds anyway, and the record is read in
//! place: records that were handed to the committer never change, and memory outlives the epoch. A
//! record that may still be updated in place, and a value that is an object, are read under the
//! shared lock. A read that changes something takes the exclusive lock: to remove an expired key,
//! or to turn a value into an object. So does one whose result [depends on the clock](super::order).

use ferric_runtime::sim::probe;

use super::find::{Found, Location};
use super::locks::{Keeping, KeptLock};
use super::object::Need;
use super::{Access, Entry, Key, Role, ValueInfo};
use crate::format::address::is_in_log;
use crate::format::error::ReadError;
use crate::format::meta::Meta;
use crate::format::record::in_memory::RecordRef;
use crate::keyspace::missing::Part;
use crate::keyspace::shard::{NO_BATCH, Scope};

/// Result of a lookup without the lock.
enum Lookup<'a> {
    /// The value, and the address of its record.
    Entry(Entry<'a>, u64),
    Absent,
    /// The lookup has to be repeated under the lock.
    Unclear,
}

/// Options of a lookup.
#[derive(Clone, Copy)]
struct Purpose {
    /// Whether to record it as an access to the key.
    touch: bool,
    /// Whether the value itself is needed.
    value: bool,
}

/// Result of reading under the shared lock.
enum SharedRead<R, F> {
    Done(R),
    /// The exclusive lock is needed.
    NotPossible(F),
}

impl Access<'_> {
    /// Passes the key's live value, if it has one, to `use_entry`, and notes the access if `touch`
    /// is set. Takes a lock only where needed, subject to the lock timeout.
    ///
    /// # Errors
    /// The key is not in memory, or damaged; or its shard is locked for too long. `use_entry` has
    /// not been called then.
    #[inline]
    pub fn read<R>(
        &mut self,
        key: &Key<'_>,
        touch: bool,
        use_entry: impl FnOnce(Option<Entry<'_>>) -> R,
    ) -> Result<R, ReadError> {
        // If the lock is held already, a lookup without it would gain nothing, and would miss a
        // transaction's pending writes.
        let (lookup, depends) = if self.has_locked(key.shard) || self.reads_under_lock() {
            (Lookup::Unclear, 0)
        } else {
            self.look_up_unlocked(key, Purpose { touch, value: true })
        };
        match lookup {
            Lookup::Unclear => {}
            Lookup::Absent => {
                let result = use_entry(None);
                self.depends = self.depends.max(depends);
                return Ok(result);
            }
            Lookup::Entry(entry, _) => {
                let result = use_entry(Some(entry));
                self.depends = self.depends.max(depends);
                return Ok(result);
            }
        }
        let use_entry = match self.read_shared(key, touch, use_entry)? {
            SharedRead::Done(result) => return Ok(result),
            SharedRead::NotPossible(use_entry) => use_entry,
        };
        let mut locked = self.acquire(key)?;
        let entry = if touch { locked.get(key)? } else { locked.peek(key)? };
        Ok(use_entry(entry))
    }

    /// Passes the key's value to `use_entry` if that is a record which needs no lock, even one that
    /// [`Access::read`] would decode. After `None`, also from `use_entry`, the caller has to read
    /// the key in that way. Only a result counts as an access.
    pub fn read_undecoded<R>(
        &mut self,
        key: &Key<'_>,
        touch: bool,
        use_entry: impl FnOnce(Entry<'_>) -> Option<R>,
    ) -> Option<R> {
        if self.has_locked(key.shard) || self.reads_under_lock() {
            return None;
        }
        let (entry, depends) = self.find_undecoded(key, false)?;
        let result = use_entry(entry)?;
        if touch {
            self.find_undecoded(key, true);
        }
        self.depends = self.depends.max(depends);
        Some(result)
    }

    fn find_undecoded(&self, key: &Key<'_>, touch: bool) -> Option<(Entry<'_>, u64)> {
        match self.look_up_unlocked(key, Purpose { touch, value: false }) {
            (Lookup::Entry(entry, _), depends) => Some((entry, depends)),
            _ => None,
        }
    }

    /// [`Access::read`] under the shared lock, if the value exists and reading it changes nothing.
    fn read_shared<R, F: FnOnce(Option<Entry<'_>>) -> R>(
        &mut self,
        key: &Key<'_>,
        touch: bool,
        use_entry: F,
    ) -> Result<SharedRead<R, F>, ReadError> {
        if self.has_locked(key.shard) || self.reads_under_lock() {
            return Ok(SharedRead::NotPossible(use_entry));
        }
        self.check_clock()?;
        let shard = self.wait_to_read(key.shard)?;
        self.check_clock()?;
        if shard.view.unsettled.any() {
            self.give_way(key.shard, Some(key.hash))?;
            if self.order.role == Role::Command && shard.has_reserved(Scope::Keys(&[key.hash])) {
                return Ok(SharedRead::NotPossible(use_entry));
            }
        }
        let space = &shard.spaces[usize::from(key.space)];
        let now_s = self.now_s;
        let found = self
            .find(&shard, key, Part::Value)?
            .filter(|found| !found.meta.end().is_over(self.now_ms));
        let Some(found) = found else { return Ok(SharedRead::NotPossible(use_entry)) };
        let Found { place, slot, meta, value, changed } = found;
        let object = match value {
            Location::Record(..) if self.check_object(&shard, key, &found)? == Need::Nothing => {
                None
            }
            // The LRU order is updated once a second, which needs the exclusive lock.
            Location::Chain(handle) => match space.chains.get(handle) {
                Some(chain) if !touch || chain.used_s() == now_s => chain.object.as_deref(),
                _ => None,
            },
            Location::Record(..) | Location::Disk | Location::Lost(_) => {
                return Ok(SharedRead::NotPossible(use_entry));
            }
        };
        let value = match value {
            // SAFETY: records change only under the exclusive lock, and `shard` is dropped after
            // the last use of the value.
            Location::Record(record) => unsafe { record.content(&record.header()).1 },
            Location::Chain(_) | Location::Disk | Location::Lost(_) => match object {
                Some(object) => object.bytes(),
                None => return Ok(SharedRead::NotPossible(use_entry)),
            },
        };
        if touch {
            let stamp = self.core.keyspace.usage().next(slot, now_s);
            if stamp != slot.stamp() {
                space.index.touch(place, stamp);
            }
            self.count_read(slot.address());
            self.uses += u64::from(object.is_some());
        }
        self.depends = self.depends.max(space.lsn);
        self.depend_on(changed);
        let entry = Entry { meta, value, object, idle_seconds: slot.idle_s(now_s) };
        let result = use_entry(Some(entry));
        if self.keeps == Keeping::ForNext {
            self.kept = KeptLock::Shared(key.shard, shard);
        }
        Ok(SharedRead::Done(result))
    }

    /// The metadata of the key's live value; see [`super::Locked::value_info`].
    ///
    /// # Errors
    /// As for [`Access::read`].
    pub fn value_info(&mut self, key: &Key<'_>) -> Result<Option<ValueInfo>, ReadError> {
        if self.has_locked(key.shard) || self.reads_under_lock() {
            return self.acquire(key)?.value_info(key);
        }
        let (lookup, depends) = self.look_up_unlocked(key, Purpose { touch: false, value: false });
        let value_info = match lookup {
            Lookup::Unclear => {
                self.check_clock()?;
                return self.acquire(key)?.value_info(key);
            }
            Lookup::Absent => None,
            Lookup::Entry(Entry { meta, idle_seconds, .. }, _) => {
                Some(ValueInfo { meta, is_object: false, idle_seconds })
            }
        };
        self.depends = self.depends.max(depends);
        Ok(value_info)
    }

    /// A version of the key's live value, which the key never has for another value while the store
    /// is open. A caller that caches the value with its version can cheaply check that the copy is
    /// current; the check counts as a use of the key.
    ///
    /// `None` if there is no value, if it is on disk only, and briefly after each change: until a
    /// change is submitted to the disk, further ones may replace it in place. Contents that expire
    /// by themselves, such as fields of a hash, do not change the version.
    pub fn version(&mut self, key: &Key<'_>) -> Option<u64> {
        match self.look_up_unlocked(key, Purpose { touch: true, value: true }).0 {
            Lookup::Entry(_, address) => return Some(number([0, 0, address])),
            Lookup::Absent => return None,
            Lookup::Unclear => {}
        }
        let shard = self.wait_to_read(key.shard).ok()?;
        let space = &shard.spaces[usize::from(key.space)];
        let found = self.find(&shard, key, Part::Name).ok().flatten();
        drop(self.take_missing());
        let Found { place, slot, meta, value: Location::Chain(handle), changed } = found? else {
            return None;
        };
        if changed >= self.core.log.submitted() || meta.end().is_over(self.now_ms) {
            return None;
        }
        let stamp = self.core.keyspace.usage().next(slot, self.now_s);
        if stamp != slot.stamp() {
            space.index.touch(place, stamp);
        }
        let chain = space.chains.get(handle)?;
        Some(number([u64::from(space.id), chain.stamp(), changed]))
    }

    /// The key's value if it is in a record that no longer changes, and the log position that it
    /// depends on.
    pub(super) fn find_immutable(&self, key: &Key<'_>) -> Option<(Entry<'_>, u64)> {
        match self.look_up_unlocked(key, Purpose { touch: false, value: true }) {
            (Lookup::Entry(entry, _), depends) => Some((entry, depends)),
            _ => None,
        }
    }

    /// Looks a key up without the lock. Also returns the log position that the answer depends on.
    #[inline(always)]
    fn look_up_unlocked(
        &self,
        key: &Key<'_>,
        Purpose { touch, value }: Purpose,
    ) -> (Lookup<'_>, u64) {
        const UNCLEAR: (Lookup<'_>, u64) = (Lookup::Unclear, 0);
        let (core, guard) = (self.core, &self.guard);
        let view = &core.keyspace.views()[usize::from(key.shard)];
        probe::delay("before a read");
        let settled = view.unsettled.state();
        let below = view.stable_below();
        let Some(space) = view.space(key.space, guard).filter(|_| below > 0) else {
            return UNCLEAR;
        };
        let mut record: Option<RecordRef> = None;
        let found = space.index.find(key.hash, guard, |slot| {
            let address = slot.address();
            // Loaded before the record is read: records below this position no longer change.
            let is_immutable = !is_in_log(address) || address < core.log.submitted();
            record = if is_immutable { core.record(address, guard) } else { None };
            // A record that cannot be read here may be the key's: the search ends there.
            record.is_none_or(|record| record.has_key(key.bytes))
        });
        if !view.unsettled.none_since(settled) && self.order.role != Role::Background
            || self.is_behind() && self.order.role == Role::Command
        {
            return UNCLEAR;
        }
        let Some(slot) = found else {
            let deleted = view.deleted(key.hash).max(space.lsn);
            // An index that was emptied meanwhile loses its keys without a note in this view.
            let current = view.space(key.space, guard);
            let unchanged = current.is_some_and(|current| std::ptr::eq(current, space));
            // A multi-key change that is still in progress may have deleted the key.
            let unchanged = unchanged && below == NO_BATCH && view.stable_below() == NO_BATCH;
            return if unchanged { (Lookup::Absent, deleted) } else { UNCLEAR };
        };
        let Some(record) = record else { return UNCLEAR };
        let is_old = !is_in_log(slot.address()) || slot.address() < below;
        if !is_old || view.stable_below() != below {
            return UNCLEAR;
        }
        let header = record.header();
        if header.end().is_over(self.now_ms) {
            return UNCLEAR;
        }
        let meta = Meta::of(&header);
        if value && core.collections.codec().is_object(meta, header.value_len as usize) {
            return UNCLEAR;
        }
        let (now_s, address) = (self.now_s, slot.address());
        let idle_seconds = slot.idle_s(now_s);
        if touch {
            let stamp = core.keyspace.usage().next(slot, now_s);
            if stamp != slot.stamp() {
                space.index.touch(key.hash, slot, stamp, guard);
            }
            self.count_read(address);
        }
        let depends = if is_in_log(address) { address + 1 } else { 0 };
        // SAFETY: the record does not change (see above), and the access keeps its memory while the
        // entry borrows it.
        let (_, value) = unsafe { record.content(&header) };
        let entry = Entry { meta, value, object: None, idle_seconds };
        (Lookup::Entry(entry, address), depends.max(space.lsn))
    }
}

/// Hashes a value's identity into a version that is short enough for the caller to keep in one
/// machine word.
fn number(identity: [u64; 3]) -> u64 {
    let mut bytes = [0; 24];
    for (part, number) in bytes.as_chunks_mut::<8>().0.iter_mut().zip(identity) {
        part.copy_from_slice(&number.to_le_bytes());
    }
    xxhash_rust::xxh3::xxh3_64(&bytes) >> 8
}
