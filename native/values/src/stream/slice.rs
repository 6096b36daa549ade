//! Consecutive chunks of a stream that are in a page.
//!
//! One slice replaces them all in the stream's sequence of chunks. Its head summarises theirs, so
//! lengths, the first and last ID and whole-slice trims need no page.
//!
//! ```text
//! slice = family page from chunks bytes id id left right hidden
//!                          the IDs are the first entry's and the last chunk's; see `radix::Shape`
//! ```

use ferric_engine::{Malformed, PageError, PageId, PageSource};

use super::chunk::{self, Chunk, Head};
use super::delta::{put_id, read_id};
use super::radix::Shape;
use super::{Id, image};
use crate::page::{Page, PageFault, WORD, put_word, read_word};
use crate::wire::{Reader, put_number, put_signed};

/// Where the chunks are. None of them is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Slice {
    pub(super) page: PageId,
    /// The first chunk's number in the page, and how many there are.
    pub(super) from: u32,
    pub(super) chunks: u32,
    /// Their approximate size in the page.
    pub(super) bytes: u32,
    /// The ID of the first entry.
    pub(super) first_entry: Id,
    /// The ID that the last chunk begins with.
    pub(super) last_chunk: Id,
    pub(super) shape: Shape,
}

/// The approximate size of a chunk in a page.
pub(super) fn paged_len(chunk: &chunk::View<'_>) -> usize {
    /// Typical encoded size of a head.
    const HEAD: usize = 20;
    chunk.page.map_or(HEAD + WORD + chunk.bytes.len(), |slice| slice.bytes as usize)
}

impl Slice {
    /// The placeholder for `chunks`, which are in a page from index `from` on. `None` if there are
    /// none.
    pub(super) fn of(page: PageId, from: u32, chunks: &[chunk::View<'_>]) -> Option<Chunk> {
        let (first, last) = (chunks.first()?, chunks.last()?);
        let head = Head {
            first: first.head.first,
            last: chunks.iter().map(|chunk| chunk.head.last).max()?,
            tail: last.head.tail,
            live: chunks.iter().map(|chunk| chunk.head.live).sum(),
            dead: 0,
            node_len: 0,
            names_len: 0,
        };
        let slice = Slice {
            page,
            from,
            chunks: chunks.len() as u32,
            bytes: u32::try_from(chunks.iter().map(paged_len).sum::<usize>()).unwrap_or(u32::MAX),
            first_entry: first.entries().next()?.id,
            last_chunk: last.head.first,
            shape: Shape::of(chunks.iter().map(|chunk| chunk.head.first.to_number())),
        };
        Some(Chunk::in_page(head, slice))
    }

    /// Reads the slice's page. `head` is the slice's own head.
    pub(super) fn open<'p>(
        &self,
        head: Head,
        pages: &'p mut dyn PageSource,
    ) -> Result<Chunks<'p>, PageFault> {
        let page = pages.read(self.page).and_then(Page::parse);
        let ids = (self.first_entry, head.tail);
        Ok(Chunks { page: page.map_err(|error| fault(error, ids))?, slice: *self, ids })
    }

    pub(super) fn put(&self, out: &mut Vec<u8>, first: Id) {
        put_word(out, self.page.family);
        put_word(out, self.page.number);
        [self.from, self.chunks, self.bytes].into_iter().for_each(|it| put_number(out, it.into()));
        put_id(out, first, self.first_entry);
        put_id(out, first, self.last_chunk);
        put_number(out, self.shape.left.into());
        put_number(out, self.shape.right.into());
        put_signed(out, self.shape.hidden);
    }

    /// Reads what [`Slice::put`] appended for a slice with this head.
    pub(super) fn read(bytes: &[u8], head: Head) -> Result<Slice, Malformed> {
        fn short<T: TryFrom<u64>>(reader: &mut Reader<'_>) -> Result<T, Malformed> {
            T::try_from(reader.number()?).map_err(|_| Malformed)
        }
        let reader = &mut Reader::new(bytes);
        let slice = Slice {
            page: PageId { family: read_word(reader)?, number: read_word(reader)? },
            from: short(reader)?,
            chunks: short(reader)?,
            bytes: short(reader)?,
            first_entry: read_id(reader, head.first)?,
            last_chunk: read_id(reader, head.first)?,
            shape: Shape { left: short(reader)?, right: short(reader)?, hidden: reader.signed()? },
        };
        let ids = head.first..=head.tail;
        let is_valid = reader.is_empty()
            && slice.page.family != 0
            && (1..=head.live).contains(&slice.chunks)
            && slice.from.checked_add(slice.chunks).is_some()
            && ids.contains(&slice.first_entry)
            && ids.contains(&slice.last_chunk);
        if is_valid { Ok(slice) } else { Err(Malformed) }
    }
}

fn fault(error: PageError, (first, last): (Id, Id)) -> PageFault {
    PageFault::new(error, || {
        format!("entries {}-{} to {}-{}", first.ms, first.seq, last.ms, last.seq)
    })
}

/// The chunks of a slice.
#[derive(Clone, Copy)]
pub(super) struct Chunks<'p> {
    page: Page<'p>,
    slice: Slice,
    /// Its first and last entry.
    ids: (Id, Id),
}

impl<'p> Chunks<'p> {
    pub(super) fn len(&self) -> usize {
        self.slice.chunks as usize
    }

    pub(super) fn are_whole_page(&self) -> bool {
        self.len() == self.page.count()
    }

    pub(super) fn get(&self, at: usize) -> Result<chunk::View<'p>, PageFault> {
        let item = self.page.item(self.slice.from as usize + at);
        let read = |item| image::read_chunk(&mut Reader::new(item)).map_err(|_| PageError::Damaged);
        item.and_then(read).map_err(|error| fault(error, self.ids))
    }

    pub(super) fn all(&self) -> Result<Vec<chunk::View<'p>>, PageFault> {
        (0..self.len()).map(|at| self.get(at)).collect()
    }

    /// The number of the last chunk that does not begin after `id`, or else 0.
    pub(super) fn floor(&self, id: Id) -> Result<usize, PageFault> {
        let (mut low, mut high) = (0, self.len());
        while high - low > 1 {
            let middle = low.midpoint(high);
            *(if self.get(middle)?.head.first <= id { &mut low } else { &mut high }) = middle;
        }
        Ok(low)
    }

    /// The placeholder for the chunks `range` of `all`, the chunks of this slice.
    pub(super) fn part(
        &self,
        all: &[chunk::View<'_>],
        range: std::ops::Range<usize>,
    ) -> Option<Chunk> {
        Slice::of(self.slice.page, self.slice.from + range.start as u32, &all[range])
    }
}
