//! A command's reads and writes within a transaction, which go through its pending writes.

use smallvec::SmallVec;

use super::{MAX_PENDING, MAX_QUICK_COPY_BYTES, Newest, Transaction};
use crate::format::error::{Contended, ReadError, WriteError};
use crate::format::meta::{Change as ChangeKind, Meta};
use crate::keyspace::missing::Part;
use crate::keyspace::object::Malformed;
use crate::store::access::pending::{Origin, Value};
use crate::store::access::tentative::TentativeObject;
use crate::store::access::write::check_sizes;
use crate::store::access::{Entry, Key, Locked, Op, ValueInfo};

impl<'e> Locked<'_, 'e> {
    pub(in crate::store::access) fn transaction(&mut self) -> &mut Transaction<'e> {
        self.access.transaction.as_mut().expect("asked for in a transaction only")
    }

    /// Returns the objects that an open transaction has changed in place, before others see the
    /// shards.
    pub(in crate::store::access) fn revert_tentative(&mut self) {
        let now_s = self.access.now_s;
        if let Some(transaction) = &mut self.access.transaction {
            transaction.take_back(std::mem::take(&mut self.shards));
            transaction.revert_tentative(now_s);
            self.shards = std::mem::take(&mut transaction.shards);
        }
    }

    /// Where the newest value of a key is. Only this function decides between the store and an open
    /// transaction.
    #[inline]
    pub(in crate::store::access) fn newest<'k>(&self, key: &Key<'k>) -> Newest<'k> {
        match &self.access.transaction {
            None => Newest::Stored(*key),
            Some(transaction) => transaction.newest(key),
        }
    }

    /// The pending value at an index, if it is live.
    pub(in crate::store::access) fn get_pending(
        &mut self,
        key: &Key<'_>,
        place: usize,
    ) -> Result<Option<Entry<'_>>, ReadError> {
        let (core, now_ms) = (self.access.core, self.access.pending_clock_ms());
        let change = self.transaction().pending.at(place);
        if !change.is_live(now_ms) {
            return Ok(None);
        }
        if change.changes_only_meta() {
            let (meta, origin) = (change.meta, change.origin.clone());
            let key = self.key_in_store(key, origin.as_deref());
            let stored = self.get_stored(&key, false)?.ok_or(ReadError::Damaged)?;
            return Ok(Some(Entry { meta, idle_seconds: 0, ..stored }));
        }
        if change.decode(core.collections.codec()).map_err(|Malformed| ReadError::Damaged)? {
            let origin = change.origin.clone();
            let key = self.key_in_store(key, origin.as_deref());
            self.apply_pending(&key, place)?;
        }
        Ok(Some(self.transaction().pending.at(place).entry()))
    }

    /// The key of the stored value to which a key's pending deltas apply.
    fn key_in_store<'k>(&mut self, key: &Key<'k>, origin: Option<&'k Origin>) -> Key<'k> {
        origin.map_or_else(|| self.transaction().stored_key(key), Origin::key)
    }

    /// [`Locked::value_info`] of a pending value.
    pub(in crate::store::access) fn pending_info(&mut self, place: usize) -> Option<ValueInfo> {
        let now_ms = self.access.pending_clock_ms();
        let change = self.transaction().pending.at(place);
        change.is_live(now_ms).then_some(ValueInfo {
            meta: change.meta,
            is_object: true,
            idle_seconds: 0,
        })
    }

    /// Applies a key's pending deltas to the stored object if it can revert them, else to a copy.
    pub(in crate::store::access) fn apply_pending(
        &mut self,
        key: &Key<'_>,
        place: usize,
    ) -> Result<(), ReadError> {
        let codec = self.access.core.collections.codec();
        let found = self.read(key, Part::Value)?.ok_or(ReadError::Damaged)?;
        let found = self.with_object(key, found)?;
        // A long value may get its first delta.
        let found = self.decode(key, found)?;
        let handle = found.handle().ok_or(ReadError::Damaged)?;
        let may_borrow = self.transaction().may_borrow(key);
        let applied = match may_borrow.then(|| self.space_mut(key).chains.lend(handle)).flatten() {
            Some((stamp, object)) => {
                self.transaction().has_tentative = true;
                let tentative =
                    TentativeObject::new((key.shard, key.space), (handle, stamp), object);
                self.transaction().pending.at(place).patch_tentatively(tentative)
            }
            None => {
                let must_be_quick = self.transaction().patched.is_some() && !self.access.blocking;
                let stored = self.entry(key, &found);
                let copy = stored.object.and_then(|object| object.snapshot());
                if must_be_quick
                    && copy.is_none()
                    && stored.object.is_some_and(|it| it.heap_bytes() > MAX_QUICK_COPY_BYTES)
                {
                    return Err(Contended.into());
                }
                let copy = copy.map_or_else(|| codec.decode(stored.meta, &stored.image()), Ok);
                copy.and_then(|copy| self.transaction().pending.at(place).patch_copy(copy))
            }
        };
        applied.map_err(|Malformed| ReadError::Damaged)
    }

    /// [`Locked::write`] in a transaction.
    pub(in crate::store::access) fn buffer(&mut self, ops: &[Op<'_>]) -> Result<(), WriteError> {
        if let [op] = ops {
            let before = self.before(op)?;
            return self.buffer_one(op, before);
        }
        let bytes = self.transaction().bytes;
        let before: Result<SmallVec<Before, 4>, _> = ops.iter().map(|op| self.before(op)).collect();
        let before = before.inspect_err(|_| self.transaction().bytes = bytes)?;
        for (op, Before { stored, .. }) in ops.iter().zip(before) {
            // An earlier operation may have written the same key.
            let transaction = self.transaction();
            let place = transaction.pending.find(&transaction.stored_key(op.key()));
            self.buffer_one(op, Before { place, stored })?;
        }
        Ok(())
    }

    /// Returns the key's state before an operation, and checks that the operation fits into the
    /// batch.
    pub(in crate::store::access) fn before(&mut self, op: &Op<'_>) -> Result<Before, WriteError> {
        let key = op.key();
        let len = match op {
            Op::Put { meta, value, .. } => {
                self.access.admit_value(key, *meta).map(|()| value.len())?
            }
            Op::Patch { delta, .. } => delta.len(),
            Op::Delete { .. } => 0,
        };
        check_sizes(key.bytes, len)?;
        let before = match self.newest(key) {
            Newest::Stored(key) => {
                Before { place: None, stored: self.read(&key, Part::Name)?.is_some() }
            }
            Newest::Pending(place) => {
                Before { place: Some(place), stored: self.transaction().pending.at(place).stored }
            }
            Newest::Gone => Before { place: None, stored: false },
        };
        let transaction = self.transaction();
        let bytes = transaction.bytes.saturating_add(key.bytes.len() + len);
        if bytes > MAX_PENDING {
            return Err(WriteError::TooLarge);
        }
        transaction.bytes = bytes;
        Ok(before)
    }

    /// Counts the stored object to which an operation adds the first delta. Only a transaction that
    /// waits for the disk can change more objects than the budget holds.
    #[cold]
    fn count_object(&mut self, op: &Op<'_>, place: Option<usize>) {
        let Op::Patch { key, delta: [_, ..], .. } = op else { return };
        if place.is_some_and(|place| !self.transaction().pending.at(place).changes_only_meta()) {
            return;
        }
        let key = self.transaction().stored_key(key);
        let Ok(Some(found)) = self.locate(&key) else { return };
        let chain = found.handle().and_then(|handle| self.space(&key).chains.get(handle));
        // A plain record is in the cache while its object is made.
        let bytes = chain.map_or(2 * found.slot.weight() as usize, |chain| chain.heap());
        self.transaction().memory.add_object(bytes);
    }

    fn buffer_one(
        &mut self,
        op: &Op<'_>,
        Before { place, stored }: Before,
    ) -> Result<(), WriteError> {
        if self.transaction().waits {
            self.count_object(op, place);
        }
        if self.transaction().journal.is_some() {
            self.keep_for_undo(place);
        }
        let (update, codec) = (self.access.update(), self.access.core.collections.codec());
        let transaction = self.transaction();
        let key = transaction.stored_key(op.key());
        let pending = &mut transaction.pending;
        if let (Some(patched), Op::Patch { .. }) = (&mut transaction.patched, op) {
            patched.push(place.unwrap_or(pending.len()));
        }
        match *op {
            Op::Put { meta, value, .. } => {
                pending.write(&key, place, (meta, Value::image(value)), stored, update);
            }
            Op::Delete { .. } => {
                let nothing = (Meta::default(), Value::Gone);
                pending.write(&key, place, nothing, stored, ChangeKind::Updated);
            }
            Op::Patch { meta, delta, .. } => match place {
                Some(place) => pending.at(place).patch(codec, meta, delta, update)?,
                None if stored => {
                    pending.write(&key, None, (meta, Value::delta(delta)), stored, update);
                }
                None => return Err(WriteError::NoObject),
            },
        }
        Ok(())
    }
}

/// A key's state in a transaction before an operation on it.
pub(in crate::store::access) struct Before {
    /// The index of its pending write, if there is one.
    pub place: Option<usize>,
    /// Whether the store has the key.
    pub stored: bool,
}
