//! Streams with pages: reading through pages, changing paged entries, and creating pages.
//!
//! A change to a chunk in a page splits its slice, and brings that one chunk back into the root.
//! The delta carries the chunk, so applying it needs no page.

use std::ops::ControlFlow;
use std::sync::Arc;

use ferric_engine::{
    Dirty, ErasureStep, Footprint, NewPage, PageError, PageId, PageRequest, PageSource, Paged,
    Remains, WriteBack, WriteBackRequest,
};

use super::chunk::{self, Chunk, Entry};
use super::slice::{Slice, paged_len};
use super::{Delta, Id, Stream, View, erase, image};
use crate::page::{PageFault, PageWriter, next_page, short_run};

/// Resident chunks that are not at the end are spilled once they fill this many pages.
const SCATTERED_PAGES: usize = 4;
/// Maximum distance from the end that is searched for the start of a resident run.
const NEAR_BYTES: usize = 4 << 20;
/// The last chunk, which is still growing, is only spilled to pages that are shorter than this.
const TINY_PAGE: usize = 1 << 10;

/// Which end of a range is visited first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// The smallest ID.
    Ascending,
    /// The greatest ID.
    Descending,
}

type EachChunk<'f> = dyn FnMut(chunk::View<'_>) -> bool + 'f;

impl View<'_> {
    /// Passes the entries in an ID range to `each`.
    ///
    /// # Errors
    /// A page cannot be read, or `each` fails.
    #[inline]
    pub fn visit<E: From<PageFault>>(
        &self,
        (from, to): (Id, Id),
        order: Order,
        pages: &mut dyn PageSource,
        mut each: impl FnMut(Entry<'_>) -> Result<ControlFlow<()>, E>,
    ) -> Result<(), E> {
        let mut failure = None;
        let mut continues = |entry: Entry<'_>| match each(entry) {
            Ok(flow) => flow.is_continue(),
            Err(error) => {
                failure = Some(error);
                false
            }
        };
        self.visit_chunks((from, to), order, pages, &mut |chunk| {
            let entries = chunk.entries().skip_while(|entry| entry.id < from);
            let mut entries = entries.take_while(|entry| entry.id <= to);
            match order {
                Order::Ascending => entries.all(&mut continues),
                Order::Descending => {
                    entries.collect::<Vec<_>>().into_iter().rev().all(&mut continues)
                }
            }
        })?;
        failure.map_or(Ok(()), Err)
    }

    /// Calls `read` with the entry `id`, if it exists.
    ///
    /// # Errors
    /// The entry's page cannot be read.
    pub fn with_entry<R>(
        &self,
        id: Id,
        pages: &mut dyn PageSource,
        mut read: impl FnMut(Entry<'_>) -> R,
    ) -> Result<Option<R>, PageFault> {
        let mut result = None;
        self.visit::<PageFault>((id, id), Order::Ascending, pages, |entry| {
            result = Some(read(entry));
            Ok(ControlFlow::Break(()))
        })?;
        Ok(result)
    }

    /// Passes the chunks that may have entries in an ID range to `each`, until it returns false.
    ///
    /// # Errors
    /// A page cannot be read.
    pub fn visit_chunks(
        &self,
        (from, to): (Id, Id),
        order: Order,
        pages: &mut dyn PageSource,
        each: &mut EachChunk<'_>,
    ) -> Result<(), PageFault> {
        let (mut ascending, mut descending);
        let spans: &mut dyn Iterator<Item = chunk::View<'_>> = match order {
            Order::Ascending => {
                ascending = self.chunks(from).take_while(|span| span.head.first <= to);
                &mut ascending
            }
            Order::Descending => {
                descending = self.chunks_back(to).take_while(|span| span.head.last >= from);
                &mut descending
            }
        };
        let (mut reads_ahead, mut outcome) = (false, Ok(true));
        while outcome == Ok(true)
            && let Some(span) = spans.next()
        {
            outcome = match span.page {
                _ if span.head.live == 0 || span.head.tail < from => Ok(true),
                None => Ok(each(span)),
                Some(slice) => slice.open(span.head, pages).and_then(|chunks| {
                    let range = chunks.floor(from)?..chunks.floor(to)? + 1;
                    for step in 0..range.len() {
                        let (at, entrance) = match order {
                            Order::Ascending => (range.start + step, 0),
                            Order::Descending => (range.end - 1 - step, chunks.len() - 1),
                        };
                        // A consumer that enters a page comes back for the following ones.
                        reads_ahead |= at == entrance;
                        if !each(chunks.get(at)?) {
                            return Ok(false);
                        }
                    }
                    Ok(true)
                }),
            };
        }
        if outcome.as_ref().map_or_else(|fault| fault.error == PageError::Cold, |_| reads_ahead) {
            read_ahead(spans, pages);
        }
        outcome.map(drop)
    }

    /// The delta that deletes the existing entries among the sorted `ids`, and their number.
    ///
    /// # Errors
    /// A page cannot be read.
    pub fn delete(
        &self,
        ids: &[Id],
        pages: &mut dyn PageSource,
    ) -> Result<(Delta, usize), PageFault> {
        let (mut delta, mut resident, mut paged) = (Delta::default(), Vec::new(), Vec::new());
        let mut left = ids;
        while let [id, rest @ ..] = left {
            let span =
                self.chunks(*id).next().filter(|it| (it.head.first..=it.head.tail).contains(id));
            let Some((head, slice)) = span.and_then(|it| Some((it.head, it.page?))) else {
                resident.extend(self.with_entry(*id, pages, |entry| entry.id)?);
                left = rest;
                continue;
            };
            let (here, rest) = left.split_at(left.partition_point(|id| *id <= head.tail));
            let chunks = slice.open(head, pages)?;
            let (all, mut spans, mut next) = (chunks.all()?, Vec::new(), 0);
            for (at, chunk) in all.iter().enumerate() {
                let within = &here[here.partition_point(|id| *id < chunk.head.first)..];
                if within.first().is_none_or(|id| *id > chunk.head.tail) {
                    continue;
                }
                let existing = chunk.entries().map(|entry| entry.id);
                let gone: Vec<Id> =
                    existing.filter(|id| within.binary_search(id).is_ok()).collect();
                if gone.is_empty() {
                    continue;
                }
                spans.extend(chunks.part(&all, next..at));
                if gone.len() < chunk.head.live as usize {
                    let mut kept = Chunk::copy_of(*chunk);
                    gone.iter().for_each(|&id| _ = kept.remove(id, id));
                    spans.push(kept);
                } else {
                    spans.push(Chunk::new(&chunk::Item::blank(gone[0])));
                }
                paged.extend(gone);
                next = at + 1;
            }
            if next > 0 {
                spans.extend(chunks.part(&all, next..all.len()));
                delta.replace(head.first, 1, &spans);
            }
            left = rest;
        }
        if let Some(&greatest) = paged.last() {
            // Names the entries for readers of the log, who may no longer find the page. The only
            // effect is to remove each blank entry, after the IDs that it has kept out of a slice.
            paged.reverse();
            delta.delete(&paged);
            let state = self.state();
            delta.set_state(state.last, state.added, state.max_deleted.max(greatest));
        }
        if !resident.is_empty() {
            delta.delete(&resident);
        }
        Ok((delta, paged.len() + resident.len()))
    }

    /// If the last chunk is in a page, the change that brings it back, so that it can grow.
    ///
    /// # Errors
    /// The page cannot be read.
    #[inline]
    pub fn reopen(&self, pages: &mut dyn PageSource) -> Result<Option<Delta>, PageFault> {
        let Some((head, slice)) = self.last_slice() else { return Ok(None) };
        let chunks = slice.open(head, pages)?;
        let (all, mut delta) = (chunks.all()?, Delta::default());
        let last = all.last().map(|last| Chunk::copy_of(*last));
        let spans: Vec<Chunk> =
            chunks.part(&all, 0..all.len() - 1).into_iter().chain(last).collect();
        delta.replace(head.first, 1, &spans);
        Ok(Some(delta))
    }
}

/// Requests read-ahead of the pages of the first few slices in `spans`.
pub(super) fn read_ahead<'a>(
    spans: impl Iterator<Item = chunk::View<'a>>,
    pages: &mut dyn PageSource,
) {
    // Resident chunks are skipped only so far that this stays cheap.
    pages.read_ahead(&mut spans.take(64).filter_map(|span| Some(span.page?.page)));
}

/// Whether this is a resident, non-empty chunk, which can go into a page.
fn is_spillable(span: &chunk::View<'_>) -> bool {
    span.page.is_none() && span.head.live > 0
}

/// The page with these chunks, which replaces `count` chunks or slices of the stream.
pub(super) fn new_page(id: PageId, count: usize, chunks: &[chunk::View<'_>]) -> Option<NewPage> {
    let mut page = PageWriter::new(chunks.iter().map(paged_len).sum());
    chunks.iter().for_each(|chunk| page.push(|out| image::put_chunk(out, *chunk)));
    let mut delta = Delta::default();
    delta.replace(chunks.first()?.head.first, count, &[Slice::of(id, 0, chunks)?]);
    Some(NewPage { bytes: page.finish(), delta: delta.as_bytes().to_vec() })
}

impl Stream {
    /// The chunks and slices from ID `from` on that may go into pages of `len` bytes.
    fn closed_spans(&self, from: Id, len: usize) -> impl Iterator<Item = chunk::View<'_>> {
        let open = self.chunks.last().filter(|it| len >= TINY_PAGE && it.slice().is_none());
        let is_closed = move |span: &&Arc<Chunk>| open.is_none_or(|open| !Arc::ptr_eq(open, span));
        self.chunks.from(from).take_while(is_closed).map(|span| span.view())
    }

    /// The ID of the first chunk of a resident run that is worth a page of `len` bytes.
    fn run_to_spill(&self, len: usize) -> Option<Id> {
        let open = self.chunks.last().filter(|_| len >= TINY_PAGE).map(|last| last.packed_len());
        let run = self.chunks.back_from(Id::MAX).skip(usize::from(open.is_some()));
        let mut run = run.map(|span| span.view()).take_while(is_spillable);
        let near = run.try_fold((0, Id::MIN), |(bytes, _), chunk| {
            Some((bytes + paged_len(&chunk), chunk.head.first)).filter(|_| bytes <= NEAR_BYTES)
        });
        match near {
            Some((bytes, first)) if bytes >= len => Some(first),
            Some(_) if self.packed - open.unwrap_or(0) < SCATTERED_PAGES * len => None,
            _ => Some(self.closed_spans(Id::MIN, len).find(is_spillable)?.head.first),
        }
    }
}

impl Paged for Stream {
    fn element_count(&self) -> u64 {
        self.state.length
    }

    #[inline]
    fn footprint(&self) -> Footprint {
        let growing = self.chunks.last().map_or(0, |last| last.packed_len());
        Footprint {
            family: self.family(),
            resident: self.packed,
            growing,
            paged: self.paged.bytes + self.groups.paged_bytes() as u64,
            slices: self.paged.slices,
            grows_slowly: false,
        }
    }

    fn page_numbers(&self, out: &mut Vec<u64>) {
        out.extend(self.chunks.iter().filter_map(|span| Some(span.slice()?.page.number)));
        out.extend(self.groups().flat_map(|(_, group)| group.pages()).map(|(number, _)| number));
    }

    fn dirty(&self) -> Dirty {
        // No part is dense: resident entries cost a reader nothing, wherever they are.
        Dirty { total: self.groups.dirty_bytes(), ..Dirty::default() }
    }

    fn write_back(
        &self,
        request: WriteBackRequest<'_>,
        pages: &mut dyn PageSource,
    ) -> Result<Option<WriteBack>, PageError> {
        let dirty = || self.groups().filter(|(_, group)| group.dirty_bytes() > 0);
        let chosen = match request.choice {
            None => dirty().max_by_key(|(_, group)| group.dirty_bytes()),
            // The group uses the low bits.
            Some(choice) => dirty().nth((choice >> 32) as usize % dirty().count().max(1)),
        };
        chosen.map_or(Ok(None), |(name, group)| group.write_back(name, request, pages))
    }

    fn without_pages(&self, is_lost: &dyn Fn(u64) -> bool) -> Option<Vec<u8>> {
        let (mut delta, state) = (Delta::default(), &self.state);
        let mut max_deleted = state.max_deleted;
        for span in self.chunks.iter() {
            if span.slice().is_some_and(|slice| is_lost(slice.page.number)) {
                delta.replace(span.head().first, 1, &[]);
                max_deleted = max_deleted.max(span.head().tail);
            }
        }
        delta.set_state(state.last, state.added, max_deleted);
        for (name, group) in self.groups() {
            let lost = group.pages().filter(|(number, _)| is_lost(*number));
            let lost: Vec<Id> = lost.map(|(_, first)| first).collect();
            if !lost.is_empty() {
                delta.group(name);
                delta.page_out(&lost, (Id::MIN, 0), (0, &[]));
            }
        }
        Some(delta.as_bytes().to_vec())
    }

    fn find_remains(&self, pages: &mut dyn PageSource) -> Result<Vec<Remains>, PageError> {
        erase::find_remains(self, pages).map_err(|fault| fault.error)
    }

    fn erase(
        &self,
        remains: &Remains,
        request: WriteBackRequest<'_>,
        pages: &mut dyn PageSource,
    ) -> Result<ErasureStep, PageError> {
        erase::step(self, remains, request, pages)
    }

    fn spill(&self, request: PageRequest) -> Option<NewPage> {
        let from = self.run_to_spill(request.len)?;
        let run = || self.closed_spans(from, request.len).take_while(is_spillable);
        let (count, len) = next_page(run().map(|chunk| paged_len(&chunk)), request.len);
        if len > request.max_len {
            return None;
        }
        new_page(request.id, count, &run().take(count).collect::<Vec<_>>())
    }

    fn merge(
        &self,
        request: PageRequest,
        pages: &mut dyn PageSource,
    ) -> Result<Option<NewPage>, PageError> {
        let spans = || self.closed_spans(Id::MIN, request.len);
        // An empty chunk ends a run, as one that fills a page does.
        let len =
            |it: chunk::View<'_>| if it.head.live > 0 { paged_len(&it) } else { request.len + 1 };
        let run = short_run(spans().map(len), request.len);
        let Some(run) = run.filter(|_| request.len <= request.max_len) else { return Ok(None) };
        let (mut chunks, mut merged) = (Vec::new(), 0);
        for span in spans().skip(run.start).take(run.len()) {
            let all = match span.page {
                None => Ok(vec![span]),
                Some(slice) => slice.open(span.head, pages).and_then(|chunks| chunks.all()),
            };
            match all.map_err(|fault| fault.error) {
                Err(PageError::Long) if merged >= 2 => break,
                all => chunks.extend(all?.into_iter().map(Chunk::copy_of)),
            }
            merged += 1;
        }
        Ok(new_page(request.id, merged, &chunks.iter().map(Chunk::view).collect::<Vec<_>>()))
    }
}
