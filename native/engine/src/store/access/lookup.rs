//! Reading keys whose shards are locked.

use super::find::{Found, Location};
use super::transaction::Newest;
use super::{Access, Entry, Key, Locked, Role, ValueInfo};
use crate::Lsn;
use crate::format::address::is_in_log;
use crate::format::error::ReadError;
use crate::format::meta::Meta;
use crate::format::record::Kind;
use crate::keyspace::index::Index;
use crate::keyspace::missing::Part;
use crate::keyspace::object::Object;
use crate::keyspace::shard::{Hidden, Shard, Space};
use crate::keyspace::usage::Use;
use crate::log::Tier;

impl<'e> Locked<'_, 'e> {
    /// [`Access::key`](crate::Access::key), for keys that are found while shards are locked. Their
    /// own shards must be among these.
    pub fn key<'k>(&self, space: u16, shard: u16, bytes: &'k [u8]) -> Key<'k> {
        self.access.key(space, shard, bytes)
    }

    /// The key's live value; notes the access. An expired key is removed and counts as missing.
    ///
    /// # Errors
    /// The key is not in memory, or damaged.
    #[inline]
    pub fn get(&mut self, key: &Key<'_>) -> Result<Option<Entry<'_>>, ReadError> {
        self.look_up(key, true)
    }

    /// Like [`Locked::get`], without noting the access.
    ///
    /// # Errors
    /// The key is not in memory, or damaged.
    #[inline]
    pub fn peek(&mut self, key: &Key<'_>) -> Result<Option<Entry<'_>>, ReadError> {
        self.look_up(key, false)
    }

    #[inline]
    fn look_up(&mut self, key: &Key<'_>, touch: bool) -> Result<Option<Entry<'_>>, ReadError> {
        match self.access.is_in_transaction() {
            true => self.get_in_transaction(key, touch),
            false => self.get_stored(key, touch),
        }
    }

    #[inline(never)]
    fn get_in_transaction(
        &mut self,
        key: &Key<'_>,
        touch: bool,
    ) -> Result<Option<Entry<'_>>, ReadError> {
        match self.newest(key) {
            Newest::Stored(key) => self.get_stored(&key, touch),
            Newest::Pending(place) => self.get_pending(key, place),
            Newest::Gone => Ok(None),
        }
    }

    /// The stored value, ignoring pending writes. Notes the access if `touch` is set.
    pub(super) fn get_stored(
        &mut self,
        key: &Key<'_>,
        touch: bool,
    ) -> Result<Option<Entry<'_>>, ReadError> {
        let (access, shard) = self.parts(key);
        let found = access.find_inline(shard, key, Part::Value);
        let space = &mut shard.spaces[usize::from(key.space)];
        let found = match found {
            Ok(Some(found)) if access.is_ready(space, &found) => found,
            _ => match self.prepare(key, found)? {
                Some(found) => return Ok(Some(self.use_entry(key, &found, touch))),
                None => return Ok(None),
            },
        };
        access.depend_on_position(space.lsn);
        access.depend_on(found.changed);
        access.note_met(found.meta);
        if touch {
            access.note_use(space, &found);
        }
        Ok(Some(self.entry(key, &found)))
    }

    /// Removes an entry that has expired, or makes the value of a live one usable.
    #[inline(never)]
    fn prepare(
        &mut self,
        key: &Key<'_>,
        found: Result<Option<Found>, ReadError>,
    ) -> Result<Option<Found>, ReadError> {
        self.if_live(key, found)?.map(|found| self.with_object(key, found)).transpose()
    }

    #[inline(never)]
    fn use_entry(&mut self, key: &Key<'_>, found: &Found, touch: bool) -> Entry<'_> {
        if touch {
            self.note_use(key, found);
        }
        self.entry(key, found)
    }

    fn note_use(&mut self, key: &Key<'_>, found: &Found) {
        let (access, shard) = self.parts(key);
        access.note_use(&mut shard.spaces[usize::from(key.space)], found);
    }

    /// The metadata of the key's live value. Only its name must be in memory. Notes no access.
    ///
    /// # Errors
    /// The key is not in memory, or damaged.
    pub fn value_info(&mut self, key: &Key<'_>) -> Result<Option<ValueInfo>, ReadError> {
        let key = match self.newest(key) {
            Newest::Stored(key) => key,
            Newest::Pending(place) => return Ok(self.pending_info(place)),
            Newest::Gone => return Ok(None),
        };
        let found = self.read(&key, Part::Name)?;
        if found.as_ref().is_some_and(|found| matches!(found.value, Location::Lost(false))) {
            return Err(ReadError::Damaged);
        }
        Ok(found.map(|found| ValueInfo {
            meta: found.meta,
            is_object: self.prefers_meta_delta(&found),
            idle_seconds: found.slot.idle_s(self.access.now_s),
        }))
    }

    /// Whether the key has a live value, even if that is damaged. Notes no access.
    ///
    /// # Errors
    /// The key is not in memory.
    pub fn exists(&mut self, key: &Key<'_>) -> Result<bool, ReadError> {
        match self.newest(key) {
            Newest::Stored(key) => Ok(self.read(&key, Part::Name)?.is_some()),
            Newest::Pending(place) => Ok(self.pending_info(place).is_some()),
            Newest::Gone => Ok(false),
        }
    }

    /// Notes an access; false if the key is missing.
    ///
    /// # Errors
    /// The key is not in memory, or damaged.
    pub fn touch(&mut self, key: &Key<'_>) -> Result<bool, ReadError> {
        let Newest::Stored(stored) = self.newest(key) else { return self.exists(key) };
        let Some(found) = self.read(&stored, Part::Name)? else { return Ok(false) };
        self.note_use(&stored, &found);
        Ok(true)
    }

    /// Sets the access time or frequency of a key that was just written, whichever the store
    /// records. Has no effect in a transaction, where the key counts as new.
    pub fn set_use(&mut self, key: &Key<'_>, given: Use) {
        if self.access.is_in_transaction() {
            return;
        }
        if let Some(stamp) = self.access.core.keyspace.usage().given(given, self.access.now_s)
            && let Ok(Some(found)) = self.locate(key)
        {
            self.index(key).touch(found.place, stamp);
        }
    }

    /// See [`Access::is_expiry_held`](crate::Access::is_expiry_held). Under the lock the answer is
    /// exact for its keys.
    pub fn is_expiry_held(&self) -> bool {
        self.access.is_expiry_held()
    }

    /// Finds the live entry, removing it when it has expired, and notes what the answer depends on.
    pub(super) fn read(&mut self, key: &Key<'_>, part: Part) -> Result<Option<Found>, ReadError> {
        let found = self.locate_part(key, part);
        self.if_live(key, found)
    }

    /// [`Locked::read`], given the result of the search.
    #[inline]
    fn if_live(
        &mut self,
        key: &Key<'_>,
        found: Result<Option<Found>, ReadError>,
    ) -> Result<Option<Found>, ReadError> {
        let space_lsn = self.space(key).lsn;
        self.access.depends = self.access.depends.max(space_lsn);
        let Some(found) = found? else {
            self.depend_on_absence(key);
            return Ok(None);
        };
        self.access.depend_on(found.changed);
        let end = found.meta.end();
        self.access.note_met(found.meta);
        if end.is_over(self.access.now_ms) {
            self.expire(key, &found);
            return Ok(None);
        }
        Ok(Some(found))
    }

    /// Whether the key's value is the plain record at this address of the disk.
    pub(crate) fn is_stored_at(&self, key: &Key<'_>, address: u64) -> bool {
        let is_it = |slot| self.access.core.origin(slot, &self.access.guard) == address;
        self.index(key).find(key.hash, is_it).is_some()
    }

    /// Removes an entry that has expired, if that can be logged.
    #[cold]
    fn expire(&mut self, key: &Key<'_>, found: &Found) {
        let (core, end) = (self.access.core, found.meta.end());
        // On a follower, later frames may still change the key: the leader's clock decides.
        let is_kept = self.access.is_expiry_held() || self.access.postpones_expiry(key);
        let logged = if is_kept || core.log.follows() {
            None
        } else if end.is_over(core.expiry_limit_ms()) {
            let guard = &self.access.guard;
            let log = || core.log_expired((key.shard, self.space(key).id), key.bytes, guard);
            match core.logs_expired_keys().then(log) {
                Some(Ok(position)) => Some(position),
                Some(Err(crate::WriteError::Busy)) => None,
                _ => Some(core.expiry.marks().log(&core.log, end.at_ms + 1, guard)),
            }
        } else {
            // The clock may be wrong, and a mark would cover every key that expires earlier.
            self.log_tombstone(key, found)
        };
        let Some(position) = logged else { return self.access.uses_clock.set(true) };
        // A crash that loses this record could bring an older one back.
        if is_in_log(found.changed) {
            self.shard(key).view.note_deletion(key.hash, found.changed + 1);
        }
        self.shard(key).view.note_deletion(key.hash, position);
        self.access.depend_on_position(position);
        self.access.wrote |= position != 0;
        core.command_clock.pass(end.at_ms);
        let view = &core.keyspace.views()[usize::from(key.shard)];
        let _hidden =
            core.expiry.observer().follows_expiry(end.change()).then(|| Hidden::new(view));
        self.remove(key, found.place, found.slot);
        view.reservation.note_expiry(end.at_ms);
        core.count_expired(end);
        if self.access.order.role >= Role::Writer && !self.access.is_in_transaction() {
            self.access.note_expired(key, end);
        } else if key.space < core.reserved_space() {
            // The lock will not be kept until the caller reports its changes.
            core.note_expired(key.space.into(), key.bytes, end);
            core.notify_expired();
        }
    }

    /// Returns the position after the tombstone, or `None` if the log takes no writes now.
    fn log_tombstone(&self, key: &Key<'_>, found: &Found) -> Option<Lsn> {
        let ended = self.newest_record(key, found).to_le_bytes();
        let tombstone = self.record(key, Kind::Delete, Meta::default(), &[], &ended, None);
        let (writer, mut position) = ((key.shard, Tier::Delete), None);
        let placed = |_, address| position = Some(address + 1);
        self.access.core.log.append_in(writer, &[tombstone], &self.access.guard, placed).ok()?;
        position
    }

    /// Makes the reply depend on the operation that removed the key: a deletion, expiry, flush or
    /// swap.
    pub(super) fn depend_on_absence(&mut self, key: &Key<'_>) {
        let shard = self.shard(key);
        let lsn = shard.view.deleted(key.hash).max(shard.spaces[usize::from(key.space)].lsn);
        self.access.depends = self.access.depends.max(lsn);
    }

    #[inline(always)]
    pub(super) fn entry(&self, key: &Key<'_>, found: &Found) -> Entry<'_> {
        let idle_seconds = found.slot.idle_s(self.access.now_s);
        let (value, object) = match found.value {
            Location::Record(record) => {
                // SAFETY: the entry borrows `self`, which holds the shard's lock and the epoch;
                // writing needs `&mut self`.
                let (_, value) = unsafe { record.content(&record.header()) };
                (value, None)
            }
            Location::Chain(handle) => {
                let object = self.space(key).chains.object(handle);
                (object.map_or(&[][..], Object::bytes), object)
            }
            Location::Disk | Location::Lost(_) => (&[][..], None),
        };
        Entry { meta: found.meta, value, object, idle_seconds }
    }

    /// Finds the entry, expired or not. Its value may be on disk.
    #[inline]
    pub(super) fn locate(&mut self, key: &Key<'_>) -> Result<Option<Found>, ReadError> {
        self.locate_part(key, Part::Name)
    }

    /// [`Access::find`](super::Access::find) in the key's shard.
    #[inline]
    pub(super) fn locate_part(
        &mut self,
        key: &Key<'_>,
        part: Part,
    ) -> Result<Option<Found>, ReadError> {
        let position = self.position(key);
        self.access.find(&self.shards[position].1, key, part)
    }

    /// The batch and the key's shard, for paths that would otherwise look the shard up often.
    #[inline(always)]
    pub(super) fn parts(&mut self, key: &Key<'_>) -> (&mut Access<'e>, &mut Shard) {
        let position = self.position(key);
        (self.access, &mut self.shards[position].1)
    }

    #[inline]
    pub(super) fn position(&self, key: &Key<'_>) -> usize {
        if self.shards.len() == 1 {
            debug_assert_eq!(self.shards[0].0, key.shard, "key of a shard that is not locked");
            return 0;
        }
        self.shards
            .binary_search_by_key(&key.shard, |(number, _)| *number)
            .expect("the key's shard was locked")
    }

    #[inline]
    pub(super) fn shard(&self, key: &Key<'_>) -> &Shard {
        &self.shards[self.position(key)].1
    }

    #[inline]
    pub(super) fn space(&self, key: &Key<'_>) -> &Space {
        &self.shard(key).spaces[usize::from(key.space)]
    }

    #[inline]
    pub(super) fn space_mut(&mut self, key: &Key<'_>) -> &mut Space {
        let position = self.position(key);
        &mut self.shards[position].1.spaces[usize::from(key.space)]
    }

    #[inline]
    pub(super) fn index(&self, key: &Key<'_>) -> &Index {
        &self.space(key).index
    }

    #[inline]
    pub(super) fn space_id(&self, key: &Key<'_>) -> u32 {
        self.space(key).id
    }
}

impl Access<'_> {
    /// Notes whether the open transaction's result depends on its time.
    #[inline(always)]
    fn note_met(&mut self, meta: Meta) {
        if self.transaction.is_none() {
            return;
        }
        if meta.flags != 0 && self.core.collections.codec().has_expiring_parts(meta) {
            self.first_expiry_ms = 0;
        } else if meta.expiry_ms != 0 {
            self.first_expiry_ms = self.first_expiry_ms.min(meta.expiry_ms);
        }
    }

    /// Whether an entry is live, and its value needs neither loading nor decoding.
    #[inline(always)]
    fn is_ready(&self, space: &Space, found: &Found) -> bool {
        !found.meta.end().is_over(self.now_ms)
            && match found.value {
                Location::Chain(handle) => space.chains.object(handle).is_some(),
                Location::Record(record) => {
                    let len = record.header().value_len as usize;
                    !self.core.collections.codec().is_object(found.meta, len)
                }
                Location::Disk | Location::Lost(_) => false,
            }
    }

    /// Notes an access to an entry.
    #[inline(always)]
    fn note_use(&mut self, space: &mut Space, found: &Found) {
        let stamp = self.core.keyspace.usage().next(found.slot, self.now_s);
        if stamp != found.slot.stamp() {
            space.index.touch(found.place, stamp);
        }
        match found.value {
            Location::Record(..) => self.count_read(found.slot.address()),
            Location::Chain(handle) => {
                self.uses += 1;
                space.chains.touch(handle, self.now_s);
            }
            Location::Disk | Location::Lost(_) => {}
        }
    }
}
