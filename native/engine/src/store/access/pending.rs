//! A transaction's write buffer: the newest value of each key, in the order of first writes.

use std::sync::Arc;

use hashbrown::HashTable;
use smallvec::SmallVec;

use super::tentative::TentativeObject;
use super::{Entry, Key, Op};
use crate::format::error::WriteError;
use crate::format::meta::{Change as ChangeKind, Meta};
use crate::keyspace::chains::Chain;
use crate::keyspace::object::{Codec, Malformed, Object};

/// Keys and values that fit inline need no heap allocation.
type Text = SmallVec<u8, 64>;

/// Up to this many keys are searched linearly; more are found by their hashes.
const MAX_LINEAR_KEYS: usize = 16;

/// The memory of a change besides its key and value: itself, and its entries in the commit's lists.
pub(super) const CHANGE_BYTES: usize = size_of::<Change>() + 384;
/// A delta on a value without an object may make the commit create a chain, and ask for a new base.
const NEW_CHAIN_BYTES: usize = size_of::<Chain>() + 128;

/// The pending writes. Keys are addressed by the numbers that their spaces had before the
/// transaction.
#[derive(Default)]
pub(super) struct Pending {
    changes: Vec<Change>,
    /// The indexes of all changes, once there are more than `MAX_LINEAR_KEYS`.
    places: HashTable<usize>,
    /// How many times a key was given a value or deleted.
    made: u64,
    /// Borrowed objects of keys that have since been overwritten, deleted or flushed.
    replaced: Vec<TentativeObject>,
}

/// A pending write or deletion.
pub(super) struct Change {
    pub space: u16,
    shard: u16,
    hash: u32,
    key: Text,
    pub meta: Meta,
    /// Whether the store has the key.
    pub stored: bool,
    value: Value,
    /// Set if its deltas apply to a stored value that it has got by a rename or copy.
    pub origin: Option<Arc<Origin>>,
    /// When the key was first written, by [`Pending::made`]. Observers are notified in this order.
    first_write: u64,
    /// How it is reported if the key had a value before.
    pub update: ChangeKind,
}

/// The key under which a value is stored; see [`super::pending_share`].
pub(super) struct Origin {
    space: u16,
    shard: u16,
    hash: u32,
    bytes: Box<[u8]>,
    /// The length of the value's records.
    pub value_len: usize,
}

impl Origin {
    pub(super) fn of(
        &Key { space, shard, hash, bytes }: &Key<'_>,
        value_len: usize,
    ) -> Arc<Origin> {
        Arc::new(Origin { space, shard, hash, bytes: bytes.into(), value_len })
    }

    pub(super) fn key(&self) -> Key<'_> {
        Key { space: self.space, shard: self.shard, hash: self.hash, bytes: &self.bytes }
    }
}

pub(super) enum Value {
    /// The key is deleted.
    Gone,
    /// The key gets a value with this image.
    Image(Text),
    /// The key gets this object.
    Object(Box<dyn Object>),
    /// The stored object with these deltas, which have not been applied to a copy yet.
    Delta(Text),
    /// Deltas, and a copy of the stored object to which they have been applied.
    Patched(Text, Box<dyn Object>),
    /// Deltas, and the stored object itself, to which they have been applied tentatively.
    Borrowed(Text, Box<TentativeObject>),
}

impl Value {
    pub(super) fn image(bytes: &[u8]) -> Value {
        Value::Image(Text::from(bytes))
    }

    pub(super) fn delta(bytes: &[u8]) -> Value {
        Value::Delta(Text::from(bytes))
    }
}

impl Change {
    pub(super) fn key(&self) -> Key<'_> {
        Key { space: self.space, shard: self.shard, hash: self.hash, bytes: &self.key }
    }

    fn has_key(&self, key: &Key<'_>) -> bool {
        self.hash == key.hash && self.space == key.space && *self.key == *key.bytes
    }

    pub(super) fn exists(&self) -> bool {
        !matches!(self.value, Value::Gone)
    }

    pub(super) fn is_live(&self, now_ms: u64) -> bool {
        self.exists() && !self.meta.end().is_over(now_ms)
    }

    /// Whether the stored value stays as it is, with other metadata.
    pub(super) fn changes_only_meta(&self) -> bool {
        matches!(&self.value, Value::Delta(deltas) if deltas.is_empty())
    }

    /// Whether reading the value needs the stored object in the form for which its deltas were made.
    pub(super) fn has_unapplied_deltas(&self) -> bool {
        matches!(&self.value, Value::Delta(deltas) if !deltas.is_empty())
    }

    /// Its changes of a stored value; `None` if it does not depend on one.
    pub(super) fn deltas(&self) -> Option<&[u8]> {
        match &self.value {
            Value::Delta(deltas) | Value::Patched(deltas, _) | Value::Borrowed(deltas, _) => {
                Some(deltas)
            }
            Value::Gone | Value::Image(_) | Value::Object(_) => None,
        }
    }

    /// Takes the value for another key. The caller must write this key next.
    pub(super) fn take_value(&mut self) -> Value {
        std::mem::replace(&mut self.value, Value::image(&[]))
    }

    /// About its peak memory, with its copy in the log, and the length of its value.
    pub(super) fn memory(&self) -> (usize, usize) {
        let (len, decoded) = match &self.value {
            Value::Gone => (0, 0),
            Value::Object(object) => (object.image_len(), object.heap_bytes()),
            Value::Image(text)
            | Value::Delta(text)
            | Value::Patched(text, _)
            | Value::Borrowed(text, _) => (text.len(), 0),
        };
        let chain = if matches!(self.value, Value::Delta(_)) { NEW_CHAIN_BYTES } else { 0 };
        (CHANGE_BYTES + chain + 2 * self.key.len() + len + len.max(decoded), len)
    }

    /// A copy for a transaction that is never committed, and so needs no deltas once they are
    /// applied. Also returns the bytes that the two do not share.
    pub(super) fn copy(&self, codec: &dyn Codec) -> Option<(Change, usize)> {
        let copy_of = |object: &dyn Object| {
            object.snapshot().map(|copy| (copy, 0)).or_else(|| {
                let image = self.entry().image();
                Some((codec.decode(self.meta, &image).ok()?, image.len()))
            })
        };
        let (value, bytes) = match &self.value {
            Value::Gone => (Value::Gone, 0),
            Value::Image(image) => (Value::image(image), image.len()),
            Value::Delta(deltas) => (Value::delta(deltas), deltas.len()),
            Value::Object(object) => copy_of(&**object).map(|it| (Value::Object(it.0), it.1))?,
            Value::Patched(_, object) => {
                copy_of(&**object).map(|it| (Value::Patched(Text::new(), it.0), it.1))?
            }
            Value::Borrowed(..) => return None,
        };
        let (key, origin) = (self.key.clone(), self.origin.clone());
        Some((Change { key, value, origin, ..*self }, bytes + self.key.len()))
    }

    /// Gives up a borrowed object. The deltas stay.
    fn take_tentative(&mut self) -> Option<TentativeObject> {
        if !matches!(self.value, Value::Borrowed(..)) {
            return None;
        }
        let Value::Borrowed(deltas, tentative) = std::mem::replace(&mut self.value, Value::Gone)
        else {
            return None;
        };
        self.value = Value::Delta(deltas);
        Some(*tentative)
    }

    pub(super) fn entry(&self) -> Entry<'_> {
        let (value, object) = match &self.value {
            Value::Image(image) => (image.as_slice(), None),
            Value::Object(object) | Value::Patched(_, object) => (object.bytes(), Some(&**object)),
            Value::Borrowed(_, tentative) => (tentative.object().bytes(), Some(tentative.object())),
            Value::Gone | Value::Delta(_) => (&[][..], None),
        };
        Entry { meta: self.meta, value, object, idle_seconds: 0 }
    }

    /// Decodes the image if its type is kept as an object. True if there are deltas that have to be
    /// applied to a copy of the stored object before the value can be read.
    pub(super) fn decode(&mut self, codec: &dyn Codec) -> Result<bool, Malformed> {
        if let Value::Image(image) = &self.value
            && codec.is_object(self.meta, image.len())
        {
            self.value = Value::Object(codec.decode(self.meta, image)?);
        }
        Ok(matches!(self.value, Value::Delta(_)))
    }

    /// Applies the deltas to a copy of the stored object.
    pub(super) fn patch_copy(&mut self, mut copy: Box<dyn Object>) -> Result<(), Malformed> {
        if let Value::Delta(deltas) = &mut self.value {
            let deltas = std::mem::take(deltas);
            copy.apply(&deltas)?;
            self.value = Value::Patched(deltas, copy);
        }
        Ok(())
    }

    /// Applies the deltas to the stored object itself.
    pub(super) fn patch_tentatively(
        &mut self,
        tentative: TentativeObject,
    ) -> Result<(), Malformed> {
        let Value::Delta(deltas) = &mut self.value else { return Err(Malformed) };
        let mut tentative = Box::new(tentative);
        let applied = tentative.apply(deltas);
        self.value = Value::Borrowed(std::mem::take(deltas), tentative);
        applied
    }

    /// Applies a delta to the pending value.
    pub(super) fn patch(
        &mut self,
        codec: &dyn Codec,
        meta: Meta,
        delta: &[u8],
        update: ChangeKind,
    ) -> Result<(), WriteError> {
        if let Value::Image(image) = &self.value
            && !delta.is_empty()
            && codec.takes_deltas(self.meta)
        {
            let object = codec.decode(self.meta, image).map_err(|Malformed| WriteError::Damaged)?;
            self.value = Value::Object(object);
        }
        let applied = match &mut self.value {
            Value::Image(_) if delta.is_empty() => Ok(()),
            Value::Borrowed(deltas, tentative) => {
                deltas.extend_from_slice_copy(delta);
                tentative.apply(delta)
            }
            Value::Object(object) => object.apply(delta),
            Value::Delta(deltas) => {
                deltas.extend_from_slice_copy(delta);
                Ok(())
            }
            Value::Patched(deltas, object) => {
                deltas.extend_from_slice_copy(delta);
                object.apply(delta)
            }
            Value::Gone | Value::Image(_) => return Err(WriteError::NoObject),
        };
        self.meta = meta;
        self.update = more(self.update, update);
        applied.map_err(|Malformed| WriteError::Damaged)
    }

    /// The operation to write, if any. An object must have been converted to its image first.
    fn op(&self) -> Option<Op<'_>> {
        let (key, meta) = (self.key(), self.meta);
        Some(match &self.value {
            Value::Gone if !self.stored => return None,
            Value::Gone => Op::Delete { key },
            Value::Image(value) => Op::Put { key, meta, value },
            Value::Object(object) => Op::Put { key, meta, value: object.bytes() },
            Value::Delta(delta) | Value::Patched(delta, _) | Value::Borrowed(delta, _) => {
                Op::Patch { key, meta, delta }
            }
        })
    }
}

/// Spreads a key's hash over 64 bits, since the hash table uses all of them.
fn spread(hash: u32) -> u64 {
    // The golden ratio: Knuth, "The Art of Computer Programming" 3, 6.4, multiplicative hashing.
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Combines two updates into the one that is reported.
fn more(one: ChangeKind, other: ChangeKind) -> ChangeKind {
    if one == ChangeKind::Tended { other } else { one }
}

impl Pending {
    /// The index of a key's change.
    #[inline]
    pub(super) fn find(&self, key: &Key<'_>) -> Option<usize> {
        if self.changes.len() <= MAX_LINEAR_KEYS {
            return self.changes.iter().position(|change| change.has_key(key));
        }
        let is_it = |&place: &usize| self.changes[place].has_key(key);
        self.places.find(spread(key.hash), is_it).copied()
    }

    /// The change at an index that [`Pending::find`] has returned.
    #[inline]
    pub(super) fn at(&mut self, place: usize) -> &mut Change {
        &mut self.changes[place]
    }

    pub(super) fn len(&self) -> usize {
        self.changes.len()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Change> {
        self.changes.iter()
    }

    /// Buffers a write or deletion of the key. `place` is the index of its earlier change, if any,
    /// and `stored` says whether the store has the key.
    pub(super) fn write(
        &mut self,
        key: &Key<'_>,
        place: Option<usize>,
        (meta, value): (Meta, Value),
        stored: bool,
        update: ChangeKind,
    ) {
        self.made += 1;
        if let Some(place) = place {
            let before = &mut self.changes[place];
            if !before.exists() {
                before.first_write = self.made;
            }
            self.replaced.extend(before.take_tentative());
            before.update = more(before.update, update);
            (before.meta, before.value) = (meta, value);
            before.origin = None;
            return;
        }
        let Key { space, shard, hash, bytes } = *key;
        let (key, first_write) = (Text::from(bytes), self.made);
        if self.changes.len() == 4 {
            // A transaction with this many keys likely writes more, and changes are costly to move.
            self.changes.reserve(MAX_LINEAR_KEYS - 4);
        }
        self.changes.push(Change {
            space,
            shard,
            hash,
            key,
            meta,
            stored,
            value,
            origin: None,
            first_write,
            update,
        });
        self.note_places();
    }

    /// Adds new changes to the hash table, once there are more than `MAX_LINEAR_KEYS`.
    fn note_places(&mut self) {
        let Pending { changes, places, .. } = self;
        if changes.len() > MAX_LINEAR_KEYS {
            let hash_of = |&place: &usize| spread(changes[place].hash);
            for place in places.len()..changes.len() {
                places.insert_unique(hash_of(&place), place, hash_of);
            }
        }
    }

    /// All borrowed objects. A later read borrows its object again.
    pub(super) fn take_all_tentative(&mut self) -> impl Iterator<Item = TentativeObject> {
        self.replaced.drain(..).chain(self.changes.iter_mut().filter_map(Change::take_tentative))
    }

    /// Forgets all but the first `len` keys. None of them may have borrowed an object.
    pub(super) fn truncate(&mut self, len: usize) {
        for (place, change) in (len..).zip(self.changes.drain(len..)) {
            if let Ok(entry) = self.places.find_entry(spread(change.hash), |it| *it == place) {
                entry.remove();
            }
        }
    }

    /// Forgets all writes to a key space.
    pub(super) fn forget(&mut self, space: u16) {
        let of_space = self.changes.iter_mut().filter(|change| change.space == space);
        self.replaced.extend(of_space.filter_map(Change::take_tentative));
        self.changes.retain(|change| change.space != space);
        self.places.clear();
        self.note_places();
    }

    /// Calls `write` with all operations, with how each is reported if its key had a value, and
    /// with their origins. The last list is empty if none has one.
    pub(super) fn finish<R>(
        mut self,
        write: impl for<'o> FnOnce(&[Op<'o>], &[ChangeKind], &[Option<Key<'o>>]) -> R,
    ) -> R {
        if !self.changes.is_sorted_by_key(|change| change.first_write) {
            self.changes.sort_by_key(|change| change.first_write);
        }
        let mut has_origins = false;
        for change in &mut self.changes {
            has_origins |= change.origin.is_some();
            match &mut change.value {
                Value::Object(_) => {
                    let (meta, image) = change.entry().record();
                    (change.meta, change.value) = (meta, Value::Image(image.into_owned().into()));
                }
                // The copy shares large parts with the stored object, which would prevent an
                // in-place update.
                Value::Patched(deltas, _) => change.value = Value::Delta(std::mem::take(deltas)),
                Value::Gone | Value::Image(_) | Value::Delta(_) | Value::Borrowed(..) => {}
            }
        }
        if let [change] = &self.changes[..]
            && !has_origins
            && let Some(op) = change.op()
        {
            return write(&[op], &[change.update], &[]);
        }
        let mut ops: SmallVec<Op<'_>, 8> = SmallVec::with_capacity(self.changes.len());
        let mut updates: SmallVec<ChangeKind, 8> = SmallVec::with_capacity(self.changes.len());
        let mut origins = Vec::new();
        for change in &self.changes {
            if let Some(op) = change.op() {
                ops.push(op);
                updates.push(change.update);
                if has_origins {
                    origins.push(change.origin.as_deref().map(Origin::key));
                }
            }
        }
        write(&ops, &updates, &origins)
    }
}
