//! Values that are kept as structures in memory, and logged change by change.
//!
//! Such a value begins as an *image*, the bytes of an ordinary record. Each change is a *delta*:
//! bytes that describe the effect of a command, never the command itself, so that applying them
//! needs neither a clock nor randomness. The engine logs the delta, then has the object apply it;
//! when a store is opened, the same function applies the same deltas to the same image.

use std::any::Any;

use crate::format::meta::Meta;
use crate::keyspace::paged::{Conversion, PageId, Paged};

/// The bytes are not a valid image or delta.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the bytes of a collection are malformed")]
pub struct Malformed;

/// A value as a structure in memory. Read under its shard's lock; changed only by
/// [`Object::apply`].
pub trait Object: Send + Sync + Any {
    /// Applies a change that has been logged, or is read back from the log. The concatenation of
    /// two deltas is a delta too: the first change, then the second.
    ///
    /// # Errors
    /// The bytes are not a delta of this kind of object. The object may then be partly changed.
    fn apply(&mut self, delta: &[u8]) -> Result<(), Malformed>;

    /// The object's memory in bytes. May be an estimate, and must be cheap.
    fn heap_bytes(&self) -> usize;

    /// Approximate length of its image in bytes. Must be cheap.
    fn image_len(&self) -> usize;

    /// The image, if the object is just those bytes. It is then [`crate::Entry::value`].
    fn bytes(&self) -> &[u8] {
        &[]
    }

    /// Captures the current contents, sharing large parts instead of copying them. This runs under
    /// the shard's lock; the image is written without it.
    fn freeze(&self) -> Box<dyn Image>;

    /// A snapshot of the object, for reads that take longer than its shard may be locked, and for
    /// transactions. Like [`Object::freeze`], it shares large parts. `None` if the image serves as
    /// well.
    fn snapshot(&self) -> Option<Box<dyn Object>> {
        None
    }

    /// The object, if it can keep its contents in pages. It must have snapshots then.
    fn paged(&self) -> Option<&dyn Paged> {
        None
    }

    /// For a root: its elements as an object without pages, which spares reads the pages. It is
    /// only in memory, changes with the root, and counts in [`Object::heap_bytes`].
    fn whole_copy(&self) -> Option<&dyn Object> {
        None
    }

    /// Gives a root an object with the same elements as its [whole copy](Object::whole_copy), or
    /// removes that.
    fn set_whole_copy(&mut self, _copy: Option<Box<dyn Object>>) {}

    /// Shows a root the pages, with their numbers, of the write-back that it has just applied. What
    /// it remembers of them may spare it reads, and changes neither its image nor its size.
    fn note_written_pages(&mut self, _pages: &[(u64, Vec<u8>)]) {}

    /// Whether commands search it for the elements that they name, so that [`Object::prefetch`]
    /// does something.
    fn is_searched(&self) -> bool {
        false
    }

    /// Requests the memory that these commands are likely to read, so that their cache misses
    /// overlap. There are at most [`Upcoming::WINDOW`].
    fn prefetch(&self, _commands: &[Upcoming<'_>]) {}

    /// Requests the memory beyond the object itself that appending to it writes.
    fn prefetch_end(&self) {}

    /// Begins to record changes so that [`Object::end_tentative`] can revert them. A transaction
    /// then changes the object itself. Returns false and does nothing if changing a snapshot is
    /// cheap.
    fn begin_tentative(&mut self) -> bool {
        false
    }

    /// Reverts all changes since [`Object::begin_tentative`].
    ///
    /// # Errors
    /// That was not possible, and the object must not be used any more.
    fn end_tentative(&mut self) -> Result<(), Malformed> {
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

/// An image that is read from its object part by part, while the object changes. Applying all
/// deltas since its beginning must give the right value, whichever of them the parts already show.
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

/// Builds an object from an image that arrives in parts.
pub trait Decoder: Send {
    /// Takes whole elements from the front of `bytes`, and returns how many bytes they have. The
    /// rest is offered again together with the next part.
    ///
    /// # Errors
    /// The bytes are not an image of this kind.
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
    /// The second argument.
    pub first: &'a [u8],
    /// The last argument, which may be the same as `first`.
    pub last: &'a [u8],
}

impl Upcoming<'_> {
    /// Commands that are prefetched together: about twice the misses that a core keeps in flight.
    pub const WINDOW: usize = 16;
}

/// Frozen contents of an object.
pub trait Image: Send {
    /// Appends the next part of the image to `out`, of about `budget` bytes; false when that was
    /// the last.
    fn write(&mut self, out: &mut Vec<u8>, budget: usize) -> bool;
}

/// An image that has been written already.
impl Image for Vec<u8> {
    fn write(&mut self, out: &mut Vec<u8>, _budget: usize) -> bool {
        out.append(self);
        false
    }
}

/// The caller's knowledge about values: which of them are objects, and how to build one.
pub trait Codec: Send + Sync {
    /// Called before a store makes any object, with a secret that all its replicas and backups
    /// have.
    fn opening(&self, _secret: u64) {}

    /// Whether a value with an image of `len` bytes is kept as an object once it is used.
    fn is_object(&self, meta: Meta, len: usize) -> bool;

    /// Whether [`Codec::decode`] takes any value of this kind, so that it can be changed by deltas
    /// even if it is not kept as an object.
    fn takes_deltas(&self, _meta: Meta) -> bool {
        false
    }

    /// Whether parts of such a value may expire by themselves. That requires one of its flags.
    fn has_expiring_parts(&self, _meta: Meta) -> bool {
        false
    }

    /// About the memory of the object for an image of `len` bytes.
    fn decoded_bytes(&self, _meta: Meta, len: u64) -> u64 {
        len
    }

    /// A decoder for an image of about `len` bytes; `None` if [`Codec::decode`] needs it whole.
    fn decoder(&self, _meta: Meta, _len: usize) -> Option<Box<dyn Decoder>> {
        None
    }

    /// Builds an object from its image. `meta` has the flags of the record that holds the image.
    ///
    /// # Errors
    /// The image is not one of this kind.
    fn decode(&self, meta: Meta, image: &[u8]) -> Result<Box<dyn Object>, Malformed>;

    /// The bit of [`Meta::flags`] that a value of this type gets with its first page; 0 if it never
    /// has any. A value with that flag must be an object, however short its image is.
    fn paged_flag(&self, _kind: u8) -> u8 {
        0
    }

    /// Whether a value without pages needs a [`Codec::conversion`] to get some, and may have one.
    fn is_convertible(&self, _meta: Meta) -> bool {
        false
    }

    /// Starts converting a snapshot of such a value.
    fn conversion(&self, _meta: Meta, _snapshot: Box<dyn Object>) -> Option<Box<dyn Conversion>> {
        None
    }

    /// Whether such a value has so many elements that it should have pages even if it fits in
    /// memory, so that its first command after a start need not wait for all of them. Also asked
    /// of roots, which then get a [whole copy](Object::whole_copy).
    fn is_slow_to_decode(&self, _object: &dyn Object) -> bool {
        false
    }

    /// For a salvage of a value whose root is lost: an empty root into which its pages can be
    /// [replayed](Paged::replay_page). `None` for a type that uses [`Codec::root_of_pages`].
    fn empty_root(&self, _kind: u8) -> Option<Box<dyn Object>> {
        None
    }

    /// For such a salvage: a root that refers to these pages, which come in the order in which they
    /// were written. `None` if it would be empty.
    fn root_of_pages(
        &self,
        _kind: u8,
        _pages: &mut dyn Iterator<Item = (PageId, Vec<u8>)>,
    ) -> Option<Box<dyn Object>> {
        None
    }

    /// A fixed page length, which also sets the size from which values get pages. `None` lets the
    /// engine choose.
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
