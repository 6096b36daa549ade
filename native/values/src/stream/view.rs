//! Reading a stream, in memory or directly from its image.

use std::borrow::Cow;
use std::sync::Arc;

use ferric_engine::Malformed;

use super::chunk::{self, Chunk, Head};
use super::slice::Slice;
use super::{Collection, Id, Idempotence, State, Stream, image, runs};
use crate::wire::Reader;

/// Read access to a stream.
#[derive(Clone, Copy)]
pub struct View<'a> {
    state: State,
    source: Source<'a>,
}

#[derive(Clone, Copy)]
enum Source<'a> {
    Stream(&'a Stream),
    Image {
        whole: &'a [u8],
        /// Number of chunks, and where they begin.
        count: usize,
        chunks: Reader<'a>,
    },
}

impl<'a> View<'a> {
    pub(super) fn of_stream(stream: &'a Stream) -> View<'a> {
        View { state: stream.state, source: Source::Stream(stream) }
    }

    /// A view of a trusted image. A malformed one reads as an empty stream.
    pub(super) fn of_image(whole: &'a [u8]) -> View<'a> {
        let mut chunks = Reader::new(whole);
        let (state, count) = image::read_header(&mut chunks).unwrap_or_default();
        View { state, source: Source::Image { whole, count, chunks } }
    }

    /// The stream's counters and boundary IDs.
    #[inline]
    pub fn state(&self) -> State {
        self.state
    }

    /// The stream in memory, decoded if necessary.
    ///
    /// # Errors
    /// The image is malformed.
    pub fn to_stream(self) -> Result<Cow<'a, Stream>, Malformed> {
        match self.source {
            Source::Stream(stream) => Ok(Cow::Borrowed(stream)),
            Source::Image { whole, .. } => Ok(Cow::Owned(Stream::decode(whole)?)),
        }
    }

    /// [`Stream::idempotence`] where that needs no decoding: `None` for an image.
    #[inline]
    pub fn resident_idempotence(&self) -> Option<&'a Idempotence> {
        let Source::Stream(stream) = self.source else { return None };
        stream.idempotence()
    }

    /// Number of chunks, those in pages included.
    pub fn chunk_count(&self) -> usize {
        match self.source {
            Source::Stream(Stream { chunks, paged, .. }) => {
                chunks.len() - paged.slices + paged.chunks
            }
            Source::Image { count, .. } => count,
        }
    }

    /// Number of resident chunks and slices.
    pub fn span_count(&self) -> usize {
        match self.source {
            Source::Stream(stream) => stream.chunks.len(),
            Source::Image { count, .. } => count,
        }
    }

    /// The stream's last slice, if no resident chunk follows it.
    #[inline]
    pub(super) fn last_slice(&self) -> Option<(Head, &'a Slice)> {
        let Source::Stream(stream) = self.source else { return None };
        let last = stream.chunks.last()?;
        Some((last.head(), last.slice()?))
    }

    /// The last chunk's head, once [`View::reopen`] has nothing to do.
    pub fn last_chunk(&self) -> Option<Head> {
        match self.source {
            Source::Stream(stream) => stream.chunks.last().map(|chunk| chunk.head()),
            Source::Image { .. } => self.chunks(Id::MIN).last().map(|chunk| chunk.head),
        }
    }

    /// The chunks and slices that may have entries from `from` on, in order.
    pub(super) fn chunks(&self, from: Id) -> Chunks<'a> {
        match self.source {
            Source::Stream(stream) => Chunks::Stream(stream.chunks.from_floor(from)),
            Source::Image { count, chunks, .. } => Chunks::Image(chunks, count),
        }
    }

    /// The chunks that may have entries up to `to`, the last first.
    pub(super) fn chunks_back(&self, to: Id) -> Box<dyn Iterator<Item = chunk::View<'a>> + 'a> {
        match self.source {
            Source::Stream(stream) => {
                Box::new(stream.chunks.back_from(to).map(|chunk| chunk.view()))
            }
            Source::Image { .. } => {
                let chunks: Vec<_> = self.chunks(Id::MIN).collect();
                Box::new(chunks.into_iter().rev())
            }
        }
    }

    /// The identifier of the first entry.
    pub fn first_id(&self) -> Option<Id> {
        self.chunks(Id::MIN).find_map(|chunk| chunk.first_entry())
    }

    /// The identifier of the last entry.
    pub fn last_id(&self) -> Option<Id> {
        let tail = |head: Head| (head.live > 0).then_some(head.tail);
        match self.last_chunk().map(tail) {
            None => None,
            Some(Some(tail)) => Some(tail),
            Some(None) => self.chunks_back(Id::MAX).find_map(|chunk| tail(chunk.head)),
        }
    }
}

/// Chunks in order.
pub enum Chunks<'a> {
    /// Of a stream in memory.
    Stream(runs::Iter<'a, Arc<Chunk>>),
    /// Of an image: the remaining bytes and the number of remaining chunks.
    Image(Reader<'a>, usize),
}

impl<'a> Iterator for Chunks<'a> {
    type Item = chunk::View<'a>;

    fn next(&mut self) -> Option<chunk::View<'a>> {
        match self {
            Chunks::Stream(chunks) => Some(chunks.next()?.view()),
            Chunks::Image(reader, left) => {
                *left = left.checked_sub(1)?;
                image::read_chunk(reader).ok()
            }
        }
    }
}
