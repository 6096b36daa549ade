//! Finds and erases what a stream keeps of deleted entries: the chunks of a page that are outside
//! its slices, and the field names that a chunk has taken from its first entry.

use ferric_engine::{ErasureStep, PageError, PageSource, Remains, WriteBack, WriteBackRequest};

use super::chunk::{self, Chunk};
use super::paged::new_page;
use super::{Delta, Id, Stream};
use crate::page::{PageFault, replacement};

/// The bytes of an ID, which sort as it does.
fn bound(id: Id) -> Vec<u8> {
    id.to_number().to_be_bytes().into()
}

/// If a chunk or slice has remains, its chunks without them.
fn cleaned(
    span: chunk::View<'_>,
    pages: &mut dyn PageSource,
) -> Result<Option<Vec<Chunk>>, PageFault> {
    let paged = span.page.map(|slice| slice.open(span.head, pages)).transpose()?;
    let chunks = paged.map_or_else(|| Ok(vec![span]), |paged| paged.all())?;
    let has_remains = paged.is_some_and(|paged| !paged.are_whole_page())
        || chunks.iter().any(chunk::View::has_unused_names);
    Ok(has_remains.then(|| chunks.into_iter().map(Chunk::without_unused_names).collect()))
}

/// Each part is the range of IDs of a chunk or slice, with both ends.
pub(super) fn find_remains(
    stream: &Stream,
    pages: &mut dyn PageSource,
) -> Result<Vec<Remains>, PageFault> {
    let mut found = Vec::new();
    for span in stream.chunks.iter().map(|span| span.view()) {
        if cleaned(span, pages)?.is_some() {
            found.push(Remains { from: bound(span.head.first), to: Some(bound(span.head.tail)) });
        }
    }
    Ok(found)
}

/// Erases the remains in the first chunk or slice of the part.
pub(super) fn step(
    stream: &Stream,
    remains: &Remains,
    request: WriteBackRequest<'_>,
    pages: &mut dyn PageSource,
) -> Result<ErasureStep, PageError> {
    let from = remains.from[..].try_into().map_err(|_| PageError::Damaged)?;
    let spans = stream.chunks.from_floor(Id::from_number(u128::from_be_bytes(from)));
    let mut spans = spans.take_while(|span| Some(bound(span.head().first)) <= remains.to);
    let Some(span) = spans.next().map(|span| span.view()) else {
        return Ok(ErasureStep::default());
    };
    let change = match cleaned(span, pages).map_err(|fault| fault.error)? {
        None => None,
        Some(chunks) if span.page.is_some() => {
            let chunks: Vec<_> = chunks.iter().map(Chunk::view).collect();
            Some(replacement(request, |id| new_page(id, 1, &chunks))?)
        }
        Some(chunks) => {
            let mut delta = Delta::default();
            delta.replace(span.head.first, 1, &chunks);
            Some(WriteBack { delta: delta.as_bytes().to_vec(), ..WriteBack::default() })
        }
    };
    let next = spans.next().map(|next| bound(next.head().first));
    Ok(ErasureStep { change, rest: next.map(|from| Remains { from, to: remains.to.clone() }) })
}
