//! Collections: how commands read and change values that consist of elements.
//!
//! A small collection is its image, the value of an ordinary record, and every change writes it
//! anew. A larger one is an [`Object`] in memory, and every change logs its delta. Commands need not
//! know which: they read through [`Collection::View`], say what changes as a delta, and
//! [`StoredValue::change`] makes of it what the engine has to write.

use std::any::Any;

use ferric_engine::{Entry, Key, Locked, MAX_REWRITTEN_FOR_META, Malformed, Meta, Object, Op};
use smallvec::SmallVec;

use super::Kind;

/// Longest image that is stored as it is, in bytes; a collection with a longer one is an object.
pub const MAX_PACKED: usize = 1024;

/// Longest image of which an object is made at once when it is used, in bytes: of a longer one that is kept.
const MAX_DECODED: usize = 64 << 10;

/// Bytes of a usual delta: those of one short element, which need no allocation.
pub const SHORT_DELTA: usize = 64;

/// Why a stored value cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueError {
    /// It is of another kind.
    WrongType,
    /// Its bytes make no sense.
    Malformed,
}

impl From<Malformed> for ValueError {
    fn from(_: Malformed) -> ValueError {
        ValueError::Malformed
    }
}

/// A type of collection.
///
/// The value itself is whatever structure suits its size: up to [`MAX_PACKED`] most often its image.
pub trait Collection: Object + Sized {
    /// Its number in the engine.
    const KIND: Kind;

    /// Read access to a collection, or to an image.
    type View<'a>: Copy;

    /// Read access to this one.
    fn view(&self) -> Self::View<'_>;

    /// Read access to an image without making a collection of it. The image is one that
    /// [`Collection::encode`] made: the log's checksums vouch for it.
    fn view_image(image: &[u8]) -> Self::View<'_>;

    /// Makes a collection of any bytes that may be its image.
    ///
    /// # Errors
    /// They are not: nothing is believed that is not checked, and nothing allocated beyond a small
    /// multiple of the image's length.
    fn decode(image: &[u8]) -> Result<Self, Malformed>;

    /// Makes a collection of an image of which [`Collection::view_image`] may be taken.
    ///
    /// # Errors
    /// It is not one, as far as that is noticed.
    fn of_image(image: &[u8]) -> Result<Self, Malformed> {
        Self::decode(image)
    }

    /// The image of up to [`MAX_PACKED`] bytes after a change, if it can be had without making a collection of it.
    ///
    /// # Errors
    /// The image or the change makes no sense, as far as that is noticed.
    fn change_short(_image: &[u8], _delta: &[u8]) -> Result<Option<Vec<u8>>, Malformed> {
        Ok(None)
    }

    /// The image.
    fn encode(&self) -> Vec<u8> {
        encode_by_parts(self)
    }

    /// OBJECT ENCODING; `flags` are the four bits of `Meta::flags`, the type's own.
    fn encoding(view: Self::View<'_>, flags: u8) -> &'static str;
}

/// The image of a collection, as it is written in the background.
pub fn encode_by_parts(value: &impl Object) -> Vec<u8> {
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
    /// What an entry holds.
    ///
    /// # Errors
    /// That is not a `T`, or cannot be understood.
    pub fn of(entry: Entry<'l>) -> Result<StoredValue<'l, T>, ValueError> {
        if entry.meta.kind != T::KIND as u8 {
            return Err(ValueError::WrongType);
        }
        let Some(object) = entry.object else {
            let view = T::view_image(entry.value);
            return Ok(StoredValue { meta: entry.meta, view, image: Some(entry.value) });
        };
        let object: &dyn Any = object;
        let value = object.downcast_ref::<T>().ok_or(ValueError::Malformed)?;
        Ok(StoredValue { meta: entry.meta, view: value.view(), image: None })
    }

    /// The change that `delta` is. `meta` describes the value after it, of which `left` elements
    /// remain: without any, the key goes.
    ///
    /// # Errors
    /// The stored value is malformed.
    pub fn change(&self, meta: Meta, delta: &[u8], left: usize) -> Result<ValueChange, Malformed> {
        if left == 0 {
            return Ok(ValueChange::Delete);
        }
        let Some(image) = self.image else {
            return Ok(ValueChange::Patch { meta, delta: SmallVec::from_slice(delta) });
        };
        if image.len().max(delta.len()) <= MAX_PACKED
            && let Some(image) = T::change_short(image, delta)?
        {
            return Ok(ValueChange::put_image(meta, image));
        }
        let mut value = T::of_image(image)?;
        value.apply(delta)?;
        Ok(ValueChange::put_as(&value, meta))
    }
}

/// What a command does to one key.
pub enum ValueChange {
    /// The key holds the collection with this image from now on.
    Put {
        /// Type, flags and expiry.
        meta: Meta,
        /// The image.
        image: Vec<u8>,
        /// What it is the image of, if that is large and in memory anyway.
        object: Option<Box<dyn Object>>,
    },
    /// The key's collection, which is an object, changes.
    Patch {
        /// Type, flags and expiry afterwards.
        meta: Meta,
        /// What is different; nothing but `meta` if it is empty.
        delta: SmallVec<[u8; SHORT_DELTA]>,
    },
    /// The key goes, if it is there.
    Delete,
}

impl ValueChange {
    /// The key holds this collection from now on, whatever it held.
    pub fn put<T: Collection>(value: &T, flags: u8, expiry_ms: u64) -> ValueChange {
        ValueChange::put_as(
            value,
            Meta { expiry_ms, kind: T::KIND as u8, flags, ..Meta::default() },
        )
    }

    /// [`ValueChange::put`] with all that describes the collection.
    pub fn put_as<T: Collection>(value: &T, meta: Meta) -> ValueChange {
        let image = value.encode();
        let object = if image.len() > MAX_DECODED { value.snapshot() } else { None };
        ValueChange::Put { meta, image, object }
    }

    /// The key holds the value with this image from now on.
    pub fn put_image(meta: Meta, image: Vec<u8>) -> ValueChange {
        ValueChange::Put { meta, image, object: None }
    }

    /// Has the engine know the object that the key's value has become, if there is one.
    #[inline]
    pub fn give_object(&self, locked: &mut Locked<'_, '_>, key: &Key<'_>) {
        if let ValueChange::Put { object: Some(object), .. } = self
            && let Some(object) = object.snapshot()
        {
            locked.give_object(key, object);
        }
    }

    /// The key's value stays, with another type, flags or expiry.
    pub fn meta(entry: &Entry<'_>, meta: Meta) -> ValueChange {
        match entry.object.is_some() || entry.value.len() > MAX_REWRITTEN_FOR_META {
            true => ValueChange::Patch { meta, delta: SmallVec::new() },
            false => ValueChange::put_image(meta, entry.value.to_vec()),
        }
    }

    /// What describes the value afterwards; `None` without one.
    pub fn described(&self) -> Option<Meta> {
        match self {
            ValueChange::Put { meta, .. } | ValueChange::Patch { meta, .. } => Some(*meta),
            ValueChange::Delete => None,
        }
    }

    /// What the engine is to write.
    #[inline]
    pub fn op<'a>(&'a self, key: Key<'a>) -> Op<'a> {
        match self {
            ValueChange::Put { meta, image, .. } => Op::Put { key, meta: *meta, value: image },
            ValueChange::Patch { meta, delta } => Op::Patch { key, meta: *meta, delta },
            ValueChange::Delete => Op::Delete { key },
        }
    }
}
