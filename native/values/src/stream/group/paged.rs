//! The pending entries of a group that are in pages. They need format 6.
//!
//! Each page holds entries in ID order, and the root has a [`Span`] for it. The ID ranges of spans
//! do not overlap, but resident entries may lie within them. An entry is pending in one place only:
//! a command that changes a paged one first marks it as removed in its span, and then treats it
//! like one that was never in a page. All counts are therefore exact without reading a page.
//!
//! ```text
//! item     = id owner count time           the ID as the difference to the span's first
//! span     = family page bytes id id items bound count { live [consumer] } count word{count}
//! image    = position count span{count}    the next position in release order
//! UNPAGE   = id item owner                 removes an entry; no effect if it has been removed
//! PAGE_OUT = ids id count count span{count}
//! ```
//!
//! A span lists its owners, each with the number of its items that are still pending and, unless
//! that is 0, its consumer. An item's `owner` is a position in that list. In an image, a consumer
//! is a number as for resident entries. Those numbers differ between nodes, so in a delta it is 1
//! and a name, or 0 for released entries. The words of 8 bytes have a bit for each item that was
//! removed individually; there are none until the first removal. For `bound`, see [`claim_order`].
//!
//! PAGE_OUT drops the spans that begin at `ids` and `count` resident entries from `id` on, and adds
//! spans that have the same entries. Without new spans, it drops lost pages. If the group has no
//! spans, it first numbers the released entries from 0, because their positions differ between
//! nodes as well. From then on the image has the next position, so that they stay equal.
//!
//! [`claim_order`]: super::span::claim_order

use std::sync::Arc;

use ferric_engine::Malformed;
use ferric_engine::sort::sort_by_key;

use super::span::{Place, Span};
use super::{Group, Pending};
use crate::stream::delta::{read_id, read_ids};
use crate::stream::{Id, Runs};
use crate::wire::{Reader, put_number};

/// Sums over spans.
#[derive(Clone, Copy, Default)]
pub(in crate::stream) struct SpanTotals {
    /// The entries that are pending.
    pub entries: usize,
    /// The length of the pages.
    pub bytes: usize,
    /// The length of those that are [sparse](Span::is_sparse).
    pub sparse_bytes: usize,
    /// The memory of the spans.
    pub heap_bytes: usize,
}

impl SpanTotals {
    fn add(&mut self, span: &Span) {
        self.entries += span.live as usize;
        self.bytes += span.bytes as usize;
        self.sparse_bytes += if span.is_sparse() { span.bytes as usize } else { 0 };
        self.heap_bytes += span.heap_bytes();
    }

    fn subtract(&mut self, span: &Span) {
        self.entries -= span.live as usize;
        self.bytes -= span.bytes as usize;
        self.sparse_bytes -= if span.is_sparse() { span.bytes as usize } else { 0 };
        self.heap_bytes -= span.heap_bytes();
    }
}

impl Group {
    /// The family of its pages; 0 if it has none.
    pub(in crate::stream) fn family(&self) -> u64 {
        self.spans.first().map_or(0, |span| span.page.family)
    }

    /// The length of its pages.
    pub(in crate::stream) fn paged_bytes(&self) -> usize {
        self.totals.bytes
    }

    /// The numbers of its pages, each with the first ID of its span.
    pub(in crate::stream) fn pages(&self) -> impl Iterator<Item = (u64, Id)> {
        self.spans.iter().map(|span| (span.page.number, span.first))
    }

    /// The span whose range includes `id`.
    pub(super) fn span_of(&self, id: Id) -> Option<&Span> {
        self.spans.floor(id).map(|span| &**span).filter(|span| id <= span.last)
    }

    /// The count of paged entries that a consumer's number, or that of no owner, stands for.
    fn count_of(&mut self, owner: u32) -> Result<&mut usize, Malformed> {
        match owner {
            Pending::NO_OWNER => Ok(&mut self.paged_released),
            number => Ok(&mut self.consumer_mut(number).ok_or(Malformed)?.paged),
        }
    }

    fn add_span(&mut self, span: Span) -> Result<(), Malformed> {
        if self.spans.floor(span.last).is_some_and(|other| other.last >= span.first)
            || ![0, span.page.family].contains(&self.family())
        {
            return Err(Malformed);
        }
        for owner in span.owners.iter().filter(|owner| owner.live > 0) {
            *self.count_of(owner.number)? += owner.live as usize;
        }
        let earliest_ms = self.earliest_ms.0.get_mut();
        *earliest_ms = span.earliest_ms().min(*earliest_ms);
        self.totals.add(&span);
        self.spans.insert(Arc::new(span));
        Ok(())
    }

    /// Removes a span, and returns the number of its entries.
    fn drop_span(&mut self, first: Id) -> Result<usize, Malformed> {
        let span = self.spans.remove(first).ok_or(Malformed)?;
        self.totals.subtract(&span);
        for owner in span.owners.iter().filter(|owner| owner.live > 0) {
            *self.count_of(owner.number)? -= owner.live as usize;
        }
        Ok(span.live as usize)
    }

    /// Removes entries from a span through `remove`, and the span with its last entry.
    fn shrink_span<R>(&mut self, first: Id, remove: impl FnOnce(&mut Span) -> R) -> Option<R> {
        let span = Arc::make_mut(self.spans.get_mut(first)?);
        self.totals.subtract(span);
        let result = remove(span);
        match span.live {
            0 => drop(self.spans.remove(first)),
            _ => self.totals.add(span),
        }
        Some(result)
    }

    /// Removes the paged entries of a consumer that is being deleted.
    pub(super) fn drop_paged_of(&mut self, number: u32) {
        let spans = self.spans.iter().filter(|span| span.has_owner(number));
        for first in spans.map(|span| span.first).collect::<Vec<_>>() {
            self.shrink_span(first, |span| span.remove_owner(number));
        }
    }

    /// Applies UNPAGE.
    pub(in crate::stream) fn apply_unpage(
        &mut self,
        reader: &mut Reader<'_>,
    ) -> Result<(), Malformed> {
        let (id, place) = (read_id(reader, Id::MIN)?, Place::read(reader)?);
        let span = self.span_of(id).filter(|span| span.is_live(place));
        let Some(first) = span.map(|span| span.first) else { return Ok(()) };
        let owner = self.shrink_span(first, |span| span.remove(place)).ok_or(Malformed)?;
        *self.count_of(owner)? -= 1;
        Ok(())
    }

    /// Applies PAGE_OUT.
    pub(in crate::stream) fn apply_page_out(
        &mut self,
        reader: &mut Reader<'_>,
    ) -> Result<(), Malformed> {
        if self.spans.is_empty() {
            self.renumber_released();
        }
        let mut moved = 0;
        read_ids(reader, |first| self.drop_span(first).map(|entries| moved += entries))?;
        let (from, count) = (read_id(reader, Id::MIN)?, reader.size()?);
        let ids: Vec<Id> = self.pending.from(from).take(count).map(|entry| entry.id).collect();
        ids.iter().for_each(|id| self.acknowledge(*id));
        let (before, spans) = (self.totals.entries, reader.size()?);
        for _ in 0..spans {
            let span = Span::read(reader, |reader| match reader.byte()? {
                0 => Ok(Pending::NO_OWNER),
                _ => self.number(reader.bytes()?).ok_or(Malformed),
            })?;
            self.add_span(span)?;
        }
        let expected = if spans == 0 { count } else { moved + ids.len() };
        let is_valid = ids.len() == count && self.totals.entries - before == expected;
        if is_valid { Ok(()) } else { Err(Malformed) }
    }

    /// The resident released entries, in the order in which they were released.
    pub(super) fn resident_released(&self) -> Vec<Pending> {
        let released = self.pending.iter().filter(|it| it.is_released()).take(self.released);
        let mut released: Vec<Pending> = released.copied().collect();
        sort_by_key(&mut released, |it| (it.delivered_ms, it.id));
        released
    }

    fn renumber_released(&mut self) {
        for (released, position) in self.resident_released().into_iter().zip(0..) {
            self.pending.insert(Pending { delivered_ms: position, ..released });
        }
        self.next_release = self.released as u64;
    }

    /// The spans, for writing an image.
    pub(in crate::stream) fn spans(&self) -> &Runs<Arc<Span>> {
        &self.spans
    }

    /// Appends the part of the image that precedes the spans.
    pub(in crate::stream) fn put_spans_head(&self, out: &mut Vec<u8>) {
        put_number(out, self.next_release);
        put_number(out, self.spans.len() as u64);
    }

    /// Reads the image of the spans. The consumers must have been read.
    pub(in crate::stream) fn read_spans(
        &mut self,
        reader: &mut Reader<'_>,
    ) -> Result<(), Malformed> {
        self.next_release = reader.number()?;
        for _ in 0..reader.number()? {
            self.add_span(Span::read(reader, super::span::read_short)?)?;
        }
        Ok(())
    }
}
