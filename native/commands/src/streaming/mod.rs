//! Replies that are written in parts, from a snapshot of the value.
//!
//! A long command calls `stream`, which pins a large value and writes the reply's header and first
//! part. If elements remain, the caller gets a [`Continuation`], and asks it for each further part
//! when the client has taken the last one. Each family has its `Producer` in `streamed.rs`.

mod part;
mod scan;

use ferric_engine::{Access, Entry, Key, PageReader, PinnedObject};
use ferric_resp::Encoder;
use ferric_values::keyed::{self, ElementReader};
use ferric_values::{Collection, StoredValue};

pub use part::PART_BYTES;
pub(crate) use part::Part;
pub(crate) use scan::ScanPosition;

use crate::context::Context;
use crate::fault::{Fault, Outcome};
use crate::field_expiry::has_field_expiry;
use crate::stored::{Lookup, has_pages, paged_bytes};

const MISSING_ELEMENTS: Fault = Fault::error("ERR the value has fewer elements than its length");

/// Read access to a producer's type of value.
type View<'v, P> = <<P as Producer>::Value as Collection>::View<'v>;

/// Writes the elements of one reply, and keeps its position between parts.
pub(crate) trait Producer: Send + Sync + 'static {
    /// The type of the value.
    type Value: Collection;

    /// The reply for a value of at most this size is not streamed.
    const MAX_UNSTREAMED_BYTES: u64 = PART_BYTES as u64;

    /// Writes the next elements, until the part is full.
    ///
    /// # Errors
    /// A page cannot be read. Another call continues after the elements that were written.
    fn write(
        &mut self,
        view: <Self::Value as Collection>::View<'_>,
        pages: &mut PageReader<'_>,
        part: &mut Part<'_>,
    ) -> Outcome;
}

type WritePart = dyn FnMut(&mut Access<'_>, &PinnedObject, &mut Part<'_>) -> Outcome + Send + Sync;

/// The unwritten rest of a reply. It keeps the value's pages from being collected.
pub struct Continuation {
    value: PinnedObject,
    /// The number of elements that the header announced, and that are not yet written.
    left: usize,
    /// The value's size divided by the number of elements in the reply.
    bytes_per_element: u64,
    write: Box<WritePart>,
}

impl Continuation {
    /// Whether the reply is complete.
    pub fn is_done(&self) -> bool {
        self.left == 0
    }

    /// Whether the rest may have to be read from the store.
    pub fn has_pages(&self) -> bool {
        has_pages(&self.value.entry())
    }

    /// Appends up to [`PART_BYTES`] and one element. Only for a thread that may block.
    ///
    /// # Errors
    /// A page cannot be read. `reply` then ends with a whole element, after which another call
    /// continues.
    pub fn write_part(&mut self, access: &mut Access<'_>, reply: &mut Encoder) -> Outcome {
        let mut part = Part::new(reply, &mut self.left, self.bytes_per_element);
        if !part.is_full() {
            (self.write)(access, &self.value, &mut part)?;
        }
        if part.is_full() { Ok(()) } else { Err(MISSING_ELEMENTS) }
    }
}

/// Answers a long command that only reads the key `name`. `begin` writes the reply's header, and
/// returns the number of elements with their producer.
///
/// `None` if the command has to build its reply itself, because the caller takes only whole
/// replies, or the key has no large value of this type.
pub(crate) fn stream<P: Producer>(
    ctx: &mut Context<'_, '_>,
    name: &[u8],
    begin: impl FnOnce(View<'_, P>, &mut PageReader<'_>, &mut Encoder) -> Result<(usize, P), Fault>,
) -> Option<Outcome> {
    let key = ctx.key(name);
    let pinned = pin(ctx, &key, P::Value::KIND as u8, P::MAX_UNSTREAMED_BYTES).transpose()?;
    Some(pinned.and_then(|value| {
        let (left, mut producer) = with_view::<P::Value, _>(ctx.access, &value, |view, pages| {
            begin(view, pages, ctx.reply)
        })?;
        let bytes_per_element = size(&value.entry()) / left.max(1) as u64;
        let write: Box<WritePart> = Box::new(move |access, value, part| {
            with_view::<P::Value, _>(access, value, |view, pages| producer.write(view, pages, part))
        });
        write_first_part(ctx, Continuation { value, left, bytes_per_element, write })
    }))
}

/// The only place that turns a snapshot into a view.
fn with_view<T: Collection, R>(
    access: &mut Access<'_>,
    value: &PinnedObject,
    read: impl FnOnce(T::View<'_>, &mut PageReader<'_>) -> Result<R, Fault>,
) -> Result<R, Fault> {
    // The view of a root reads its pages itself, so its producer has no use for a reader.
    let mut unused = access.page_reader();
    access.read_pinned(value, |entry, pages| {
        if !keyed::is_root(entry.meta) {
            return read(StoredValue::<T>::of(entry)?.view, pages);
        }
        // A part bounds what it reads.
        let reader = ElementReader::new(pages, usize::MAX);
        let result = read(StoredValue::<T>::with_reader(entry, Some(&reader))?.view, &mut unused);
        reader.finish()?;
        result
    })
}

/// Fails if a view has missed elements, so that a scan does not take that for its end.
pub(crate) fn check<T: Collection>(view: T::View<'_>) -> Outcome {
    T::root_of(view).map_or(Ok(()), |elements| Ok(elements.check()?))
}

/// Pins the key's value and counts the lookup, if the reply may be streamed.
fn pin(
    ctx: &mut Context<'_, '_>,
    key: &Key<'_>,
    kind: u8,
    max_unstreamed_bytes: u64,
) -> Result<Option<PinnedObject>, Fault> {
    let Some(engine) = ctx.caller.streams_from() else { return Ok(None) };
    let lookup = Lookup::new(ctx);
    let mut locked = ctx.access.acquire(key)?;
    let is_large =
        |entry: Entry<'_>| entry.meta.kind == kind && size(&entry) > max_unstreamed_bytes;
    if !locked.peek(key)?.is_some_and(is_large) {
        return Ok(None);
    }
    let Some(value) = engine.pin_object(&mut locked, key)? else { return Ok(None) };
    lookup.read(&mut locked, key)?;
    drop(locked);
    if has_field_expiry(value.entry().meta) {
        ctx.access.depend_on_clock();
    }
    Ok(Some(value))
}

/// The approximate size of a value with its pages, in bytes.
fn size(entry: &Entry<'_>) -> u64 {
    entry.image_len() as u64 + paged_bytes(entry).unwrap_or(0)
}

/// The command writes the first part itself, so that a short range needs no continuation, and an
/// unreadable page at its beginning gives an ordinary error reply.
fn write_first_part(ctx: &mut Context<'_, '_>, mut rest: Continuation) -> Outcome {
    rest.write_part(ctx.access, ctx.reply)?;
    // The executor closes a connection whose reply has overflown.
    if rest.is_done() || ctx.reply.is_overflown() {
        return Ok(());
    }
    rest.value.defer_free();
    Err(ctx.caller.stream(rest))
}
