//! Collections: how commands read and change values that consist of elements.
//!
//! A small collection is stored as its image, the value of an ordinary record, and every change
//! rewrites it. A larger one, or one that changes often, is an [`Object`] in memory, and every
//! change logs a delta. Commands need not know which: they read through [`Collection::View`] and
//! describe changes as a delta, which [`StoredValue::change`] turns into the engine's write.

use std::any::Any;

use ferric_engine::{Entry, Key, Locked, Malformed, Meta, Object, Op, WriteError, is_small_change};
use smallvec::SmallVec;

use super::Kind;
use crate::keyed::translate::translate;
use crate::keyed::{self, ElementReader, Elements, NoReader, Read, Root};
use crate::seed;

/// Longest image that is stored as it is, in bytes; a collection with a longer one is an object.
pub const MAX_PACKED: usize = 1024;

/// Image length in bytes above which a write keeps the in-memory object. A shorter image is decoded
/// on use.
const MAX_DECODED: usize = 64 << 10;

/// Size in bytes of a typical delta, that of one short element. It needs no allocation.
pub const SHORT_DELTA: usize = 64;

/// Why a stored value cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueError {
    /// The value has a different type.
    WrongType,
    /// The value cannot be decoded.
    Malformed,
}

impl From<Malformed> for ValueError {
    fn from(_: Malformed) -> ValueError {
        ValueError::Malformed
    }
}

/// A type of collection.
///
/// A value uses the structure that suits its size. Up to [`MAX_PACKED`] that is usually its image.
pub trait Collection: Object + Sized {
    /// The type's number in the engine.
    const KIND: Kind;

    /// Read access to a collection, or to an image.
    type View<'a>: Copy;

    /// Read access to this collection.
    fn view(&self) -> Self::View<'_>;

    /// Read access to an image without decoding it. The image must come from
    /// [`Collection::encode`], which the log's checksums guarantee.
    fn view_image(image: &[u8]) -> Self::View<'_>;

    /// Read access to a collection of this type that is a [`Root`]; `None` if it never is.
    fn view_root(_elements: Elements<'_>) -> Option<Self::View<'_>> {
        None
    }

    /// The inverse of [`Collection::view_root`].
    fn root_of<'a>(_view: Self::View<'a>) -> Option<Elements<'a>> {
        None
    }

    /// Decodes a collection from untrusted bytes.
    ///
    /// # Errors
    /// The bytes are not a valid image. Everything is validated, and allocation is limited to a
    /// small multiple of the image's length.
    fn decode(image: &[u8]) -> Result<Self, Malformed>;

    /// Decodes a trusted image: one that is valid input for [`Collection::view_image`].
    ///
    /// # Errors
    /// The image is found to be malformed. Validation may be incomplete.
    fn of_image(image: &[u8]) -> Result<Self, Malformed> {
        Self::decode(image)
    }

    /// Applies a delta directly to an image of up to [`MAX_PACKED`] bytes and returns the new
    /// image. `None` if the collection has to be decoded for that.
    ///
    /// # Errors
    /// The image or the delta is found to be malformed. Validation may be incomplete.
    fn change_short(_image: &[u8], _delta: &[u8]) -> Result<Option<Vec<u8>>, Malformed> {
        Ok(None)
    }

    /// The image.
    fn encode(&self) -> Vec<u8> {
        encode_by_parts(self)
    }

    /// OBJECT ENCODING; the flags are the four bits of `Meta::flags`, the type's own.
    /// Redis reports `raw` for every type of a module.
    fn encoding(_view: Self::View<'_>, _flags: u8) -> &'static str {
        "raw"
    }
}

/// Encodes a collection with the incremental writer that background work uses.
pub fn encode_by_parts(value: &(impl Object + ?Sized)) -> Vec<u8> {
    let (mut image, mut out) = (value.freeze(), Vec::with_capacity(value.image_len()));
    while image.write(&mut out, usize::MAX) {}
    out
}

/// A collection that a key holds.
pub struct StoredValue<'l, T: Collection> {
    /// Type, flags and expiry.
    pub meta: Meta,
    /// The elements.
    pub view: T::View<'l>,
    image: Option<&'l [u8]>,
}

impl<'l, T: Collection> StoredValue<'l, T> {
    /// Interprets an entry as a `T`. If it is a [`Root`], only its length may be asked for.
    ///
    /// # Errors
    /// The entry has a different type or is malformed.
    #[inline]
    pub fn of(entry: Entry<'l>) -> Result<StoredValue<'l, T>, ValueError> {
        StoredValue::new(entry, &NoReader)
    }

    /// [`StoredValue::of`], with a reader for the pages of a [`Root`].
    ///
    /// # Errors
    /// The entry has a different type or is malformed.
    #[inline]
    pub fn with_reader(
        entry: Entry<'l>,
        reader: Option<&'l ElementReader<'_>>,
    ) -> Result<StoredValue<'l, T>, ValueError> {
        StoredValue::new(entry, reader.map_or(&NoReader as &dyn Read, |reader| reader))
    }

    #[inline]
    fn new(entry: Entry<'l>, reader: &'l dyn Read) -> Result<StoredValue<'l, T>, ValueError> {
        if entry.meta.kind != T::KIND as u8 {
            return Err(ValueError::WrongType);
        }
        let Some(object) = entry.object else {
            if keyed::is_root(entry.meta) {
                return Err(ValueError::Malformed);
            }
            let view = T::view_image(entry.value);
            return Ok(StoredValue { meta: entry.meta, view, image: Some(entry.value) });
        };
        let view = match (object as &dyn Any).downcast_ref::<T>() {
            Some(value) => Some(value.view()),
            None => Root::of(object).and_then(|root| T::view_root(Elements::new(root, reader))),
        };
        Ok(StoredValue { meta: entry.meta, view: view.ok_or(ValueError::Malformed)?, image: None })
    }

    /// Whether it is a [`Root`].
    #[inline]
    pub fn is_root(&self) -> bool {
        T::root_of(self.view).is_some()
    }

    /// Announces the elements that a command names, so that their pages are fetched together.
    #[inline]
    pub fn prefetch<'n>(&self, names: impl ExactSizeIterator<Item = &'n [u8]>) {
        if let Some(elements) = T::root_of(self.view).filter(|_| names.len() > 1) {
            elements.prefetch(&mut { names });
        }
    }

    /// A number that is equal for values whose scans have the same order.
    pub fn scan_fingerprint(&self) -> u16 {
        T::root_of(self.view).map_or_else(seed::fingerprint, Elements::fingerprint)
    }

    /// The delta to apply to a [`Root`] in place of the type's own; `None` for another value.
    ///
    /// # Errors
    /// The delta is malformed.
    #[inline]
    pub fn root_delta(&self, mut delta: &[u8]) -> Result<Option<Vec<u8>>, Malformed> {
        let Some(elements) = T::root_of(self.view) else { return Ok(None) };
        let layout = keyed::layout(T::KIND as u8).ok_or(Malformed)?;
        translate((elements, layout), &mut delta, usize::MAX).map(Some)
    }

    /// Turns `delta` into a change of the key. `meta` is the new metadata and `left` the number of
    /// remaining elements. If none remain, the key is deleted.
    ///
    /// # Errors
    /// The stored value is malformed.
    #[inline(always)]
    pub fn change(&self, meta: Meta, delta: &[u8], left: usize) -> Result<ValueChange, Malformed> {
        if left == 0 {
            return Ok(ValueChange::Delete);
        }
        let Some(image) = self.image else {
            let translated = self.root_delta(delta)?.map(SmallVec::from_vec);
            let delta = translated.unwrap_or_else(|| SmallVec::from(delta));
            return Ok(ValueChange::Patch { meta, delta });
        };
        if image.len().max(delta.len()) <= MAX_PACKED
            && let Some(image) = T::change_short(image, delta)?
        {
            return Ok(ValueChange::put_changed(meta, image, delta.len()));
        }
        StoredValue::<T>::change_decoded(image, meta, delta)
    }

    #[inline(never)]
    fn change_decoded(image: &[u8], meta: Meta, delta: &[u8]) -> Result<ValueChange, Malformed> {
        let mut value = T::of_image(image)?;
        value.apply(delta)?;
        Ok(match ValueChange::put_as(&value, meta) {
            ValueChange::Put { image, object: None, .. } => {
                ValueChange::put_changed(meta, image, delta.len())
            }
            large => large,
        })
    }
}

/// A command's change to one key.
pub enum ValueChange {
    /// Replaces the key's value with an image.
    Put {
        /// Type, flags and expiry.
        meta: Meta,
        /// The image.
        image: Vec<u8>,
        /// The decoded collection, if it is large and already in memory.
        object: Option<Box<dyn Object>>,
        /// Whether the image differs little from the one that it replaces.
        is_small_change: bool,
    },
    /// Applies a delta to the key's collection, which is an object.
    Patch {
        /// Type, flags and expiry afterwards.
        meta: Meta,
        /// The delta. If it is empty, only `meta` changes.
        delta: SmallVec<u8, SHORT_DELTA>,
    },
    /// Deletes the key, if it exists.
    Delete,
}

impl ValueChange {
    /// Replaces the key's value, of any type, with this collection.
    pub fn put<T: Collection>(value: &T, flags: u8, expiry_ms: u64) -> ValueChange {
        ValueChange::put_as(
            value,
            Meta { expiry_ms, kind: T::KIND as u8, flags, ..Meta::default() },
        )
    }

    /// [`ValueChange::put`] with the complete metadata.
    pub fn put_as<T: Collection>(value: &T, meta: Meta) -> ValueChange {
        let image = value.encode();
        let object = if image.len() > MAX_DECODED { value.snapshot() } else { None };
        ValueChange::Put { meta, image, object, is_small_change: false }
    }

    /// [`ValueChange::put_as`] of the collection with this image.
    pub(crate) fn put_encoded<T: Collection>(meta: Meta, image: Vec<u8>) -> ValueChange {
        let value = if image.len() > MAX_DECODED { T::of_image(&image).ok() } else { None };
        let object = value.map(|value| Box::new(value) as _);
        ValueChange::Put { meta, image, object, is_small_change: false }
    }

    /// Replaces the key's value with this image.
    pub fn put_image(meta: Meta, image: Vec<u8>) -> ValueChange {
        ValueChange::Put { meta, image, object: None, is_small_change: false }
    }

    /// Replaces the key's value with the image that a delta of `delta_len` bytes has made of it.
    #[inline]
    fn put_changed(meta: Meta, image: Vec<u8>, delta_len: usize) -> ValueChange {
        let is_small_change = is_small_change(image.len(), delta_len);
        ValueChange::Put { meta, image, object: None, is_small_change }
    }

    /// Makes the change. The last thing a command does.
    ///
    /// # Errors
    /// See [`WriteError`]; nothing has happened then.
    #[inline(always)]
    pub fn write(&self, locked: &mut Locked<'_, '_>, key: &Key<'_>) -> Result<(), WriteError> {
        match self {
            ValueChange::Put { meta, image, .. } => locked.put(key, *meta, image)?,
            _ => locked.write(&[self.op(*key)])?,
        }
        self.give_object(locked, key);
        Ok(())
    }

    /// Call after the write. Passes the key's new object to the engine, or lets that make one.
    #[inline]
    pub fn give_object(&self, locked: &mut Locked<'_, '_>, key: &Key<'_>) {
        let ValueChange::Put { meta, image, object, is_small_change } = self else { return };
        if *is_small_change {
            locked.note_small_change(key, meta.kind, image.len());
        } else if let Some(object) = object.as_deref().and_then(Object::snapshot) {
            locked.give_object(key, object);
        }
    }

    /// Changes the key's type, flags or expiry and keeps its value. `max_rewritten` is from
    /// [`Locked::max_rewritten_for_meta`].
    pub fn meta(entry: &Entry<'_>, meta: Meta, max_rewritten: usize) -> ValueChange {
        match entry.object.is_some() || entry.value.len() > max_rewritten {
            true => ValueChange::Patch { meta, delta: SmallVec::new() },
            // A short string stays a record: the change feed promises its value, and it is read
            // without a lock.
            false if meta.kind == Kind::String as u8 => {
                ValueChange::put_image(meta, entry.value.to_vec())
            }
            false => ValueChange::put_changed(meta, entry.value.to_vec(), 0),
        }
    }

    /// The value's metadata after the change; `None` for a deletion.
    pub fn new_meta(&self) -> Option<Meta> {
        match self {
            ValueChange::Put { meta, .. } | ValueChange::Patch { meta, .. } => Some(*meta),
            ValueChange::Delete => None,
        }
    }

    /// The engine operation that makes this change.
    #[inline]
    pub fn op<'a>(&'a self, key: Key<'a>) -> Op<'a> {
        match self {
            ValueChange::Put { meta, image, .. } => Op::Put { key, meta: *meta, value: image },
            ValueChange::Patch { meta, delta } => Op::Patch { key, meta: *meta, delta },
            ValueChange::Delete => Op::Delete { key },
        }
    }
}
