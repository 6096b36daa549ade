//! The views of a value that commands receive.

use std::borrow::Cow;

use crate::format::meta::Meta;
use crate::keyspace::object::Object;

/// A live value.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    /// Type, flags and expiry.
    pub meta: Meta,
    /// The value's bytes; for an object, [`Object::bytes`].
    pub value: &'a [u8],
    /// The value as a structure, when it is one.
    pub object: Option<&'a dyn Object>,
    /// Seconds since the last access before this one; saturates below 8192.
    pub idle_seconds: u32,
}

impl<'a> Entry<'a> {
    /// A value that is an object.
    pub fn of_object(meta: Meta, object: &'a dyn Object, idle_seconds: u32) -> Entry<'a> {
        Entry { meta, value: object.bytes(), object: Some(object), idle_seconds }
    }

    /// The value's bytes, or else its object's image. To store it, use [`Entry::record`].
    pub fn image(&self) -> Cow<'a, [u8]> {
        if self.value.is_empty() { self.record().1 } else { Cow::Borrowed(self.value) }
    }

    /// The metadata and image for a [`crate::Op::Put`] of this value.
    pub fn record(&self) -> (Meta, Cow<'a, [u8]>) {
        let Some(object) = self.object else { return (self.meta, Cow::Borrowed(self.value)) };
        let (mut image, mut out) = (object.freeze(), Vec::with_capacity(object.image_len()));
        while image.write(&mut out, usize::MAX) {}
        (Meta { flags: object.image_flags(self.meta.flags), ..self.meta }, Cow::Owned(out))
    }

    /// Length of the image in bytes; approximate for an object.
    pub fn image_len(&self) -> usize {
        self.object.map_or(self.value.len(), |object| object.image_len())
    }
}

/// The metadata of a live value, available without reading the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValueInfo {
    /// Type, flags and expiry.
    pub meta: Meta,
    /// Whether [`crate::Op::Patch`] is the way to change `meta`. Else the value has to be put
    /// again, unless it becomes an object when it is read.
    pub is_object: bool,
    /// Seconds since the last access; saturates below 8192.
    pub idle_seconds: u32,
}
