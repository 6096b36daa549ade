//! Values that are kept as structures in memory, and logged change by change.
//!
//! A value of this sort begins as an *image*, the bytes of an ordinary record. Each change is a
//! *delta*: bytes that say what is different now, never what was asked for, so that applying them
//! needs neither clock nor dice. The engine logs the delta, then has the object apply it; when a
//! store is opened, the same function applies the same deltas to the same image.

use std::any::Any;

use crate::meta::Meta;
use crate::paged::Paged;

/// An image or a delta is not what an object can have written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the bytes of a collection are malformed")]
pub struct Malformed;

/// A value as a structure in memory. Read under its shard's lock; changed only by
/// [`Object::apply`].
pub trait Object: Send + Sync + Any {
    /// Makes a change that has been logged, or is read back from the log. Two deltas, one behind the
    /// other, are a delta too: the one change, then the other.
    ///
    /// # Errors
    /// The bytes are no delta of this kind of object; it may have been changed in part then.
    fn apply(&mut self, delta: &[u8]) -> Result<(), Malformed>;

    /// Memory that it takes, in bytes; may be an estimate, has to be cheap.
    fn heap_bytes(&self) -> usize;

    /// About how long its image is, in bytes; has to be cheap.
    fn image_len(&self) -> usize;

    /// The image, where the object is nothing else: [`crate::Entry::value`] then.
    fn bytes(&self) -> &[u8] {
        &[]
    }

    /// Its contents as of now, shared with it rather than copied as far as they are large: this is
    /// done under the shard's lock, the image is written without it.
    fn freeze(&self) -> Box<dyn Image>;

    /// The object as of now, for reads that take longer than its shard may be locked, and for transactions:
    /// like [`Object::freeze`] it shares with it what is large. `None` where its image serves as well.
    fn snapshot(&self) -> Option<Box<dyn Object>> {
        None
    }

    /// The object, if it can keep its contents in pages. It must have snapshots then.
    fn paged(&self) -> Option<&dyn Paged> {
        None
    }

    /// Whether commands search it for the elements that they name, so that [`Object::prefetch`]
    /// does something.
    fn is_searched(&self) -> bool {
        false
    }

    /// Requests the memory that these commands are likely to read, so that their cache misses
    /// overlap. There are at most [`Upcoming::WINDOW`].
    fn prefetch(&self, _commands: &[Upcoming<'_>]) {}

    /// Begins to record changes so that [`Object::end_trial`] can take them back. A transaction
    /// then changes the object itself. False, and nothing happens, if changing a snapshot is cheap.
    fn begin_trial(&mut self) -> bool {
        false
    }

    /// Takes back all changes since [`Object::begin_trial`].
    ///
    /// # Errors
    /// That was not possible, and the object must not be used any more.
    fn end_trial(&mut self) -> Result<(), Malformed> {
        Err(Malformed)
    }

    /// The flags of a record that holds the image, for a key that has `flags`. An object with
    /// several encodings says here which one it writes.
    fn image_flags(&self, flags: u8) -> u8 {
        flags
    }

    /// An image that shares nothing with the object, if [`Object::freeze`] would make the next
    /// change copy it all.
    fn live_image(&self) -> Option<Box<dyn LiveImage>> {
        None
    }
}

/// An image that is read from its object part by part, while that changes. Applying all deltas
/// since its beginning must give the right value, whichever of them the parts already show.
pub trait LiveImage: Send {
    /// As [`Image::write`]. The object's shard is locked.
    ///
    /// # Errors
    /// The object is of another kind.
    fn write(
        &mut self,
        object: &dyn Object,
        out: &mut Vec<u8>,
        budget: usize,
    ) -> Result<bool, Malformed>;
}

/// Makes an object of an image that arrives in parts.
pub trait Decoder: Send {
    /// Takes whole elements from the front of `bytes`, and returns how many bytes they have. The
    /// rest is offered again together with the next part.
    ///
    /// # Errors
    /// The bytes are no image of this kind.
    fn take(&mut self, bytes: &[u8]) -> Result<usize, Malformed>;

    /// The object, after all bytes have been taken.
    ///
    /// # Errors
    /// The image is incomplete or inconsistent.
    fn finish(self: Box<Self>) -> Result<Box<dyn Object>, Malformed>;
}

/// The arguments of a pipelined command that usually name an element. They may be anything.
#[derive(Clone, Copy, Debug)]
pub struct Upcoming<'a> {
    /// The first argument.
    pub key: &'a [u8],
    /// The one after it.
    pub first: &'a [u8],
    /// The last one, which may be the same.
    pub last: &'a [u8],
}

impl Upcoming<'_> {
    /// Commands that are prefetched together: about twice the misses that a core keeps in flight.
    pub const WINDOW: usize = 16;
}

/// Frozen contents of an object.
pub trait Image: Send {
    /// Appends the next part of the image to `out`, of about `budget` bytes; false when that was the
    /// last.
    fn write(&mut self, out: &mut Vec<u8>, budget: usize) -> bool;
}

/// An image that has been written already.
impl Image for Vec<u8> {
    fn write(&mut self, out: &mut Vec<u8>, _budget: usize) -> bool {
        out.append(self);
        false
    }
}

/// What the engine does not know about values: which of them are objects, and how to make one.
pub trait Codec: Send + Sync {
    /// Called before a store makes any object, with a secret that all its replicas and backups have.
    fn opening(&self, _secret: u64) {}

    /// Whether a value with an image of `len` bytes is kept as an object once it is used.
    fn is_object(&self, meta: Meta, len: usize) -> bool;

    /// Whether [`Codec::decode`] takes any value of this kind, so that it can be changed by deltas
    /// even if it is not kept as an object.
    fn takes_deltas(&self, _meta: Meta) -> bool {
        false
    }

    /// A decoder for an image of about `len` bytes; `None` if [`Codec::decode`] needs it whole.
    fn decoder(&self, _meta: Meta, _len: usize) -> Option<Box<dyn Decoder>> {
        None
    }

    /// Makes an object of its image. `meta` has the flags of the record that holds the image.
    ///
    /// # Errors
    /// The image is not one of this kind.
    fn decode(&self, meta: Meta, image: &[u8]) -> Result<Box<dyn Object>, Malformed>;

    /// The bit of [`Meta::flags`] that a value of this type gets with its first page; 0 if it never
    /// has any. A value with that flag must be an object, however short its image is.
    fn paged_flag(&self, _kind: u8) -> u8 {
        0
    }

    /// The length of all pages, and from which values get some, unless the engine is to choose.
    fn fixed_page_len(&self) -> Option<usize> {
        None
    }
}

/// The codec of a store all of whose values are just bytes.
pub(crate) struct NoObjects;

impl Codec for NoObjects {
    fn is_object(&self, _meta: Meta, _len: usize) -> bool {
        false
    }

    fn decode(&self, _meta: Meta, _image: &[u8]) -> Result<Box<dyn Object>, Malformed> {
        Err(Malformed)
    }
}
