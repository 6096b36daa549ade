//! Chooses and builds the pages that take pending entries out of the root.

use ferric_engine::sort::sort_by_key;
use ferric_engine::{PageError, PageId, PageSource, WriteBack, WriteBackRequest};

use super::span::{ITEM_BYTES, MAX_ITEMS, Span};
use super::{Group, Pending};
use crate::stream::runs::Ordered;
use crate::stream::{Delta, Id};
use crate::wire::put_bytes;

/// Fewer resident entries take less memory than the span of their page would.
const MIN_RESIDENT: usize = 8;
/// Pages grow with their group, which has about this many until they reach the maximum length.
const PAGES_PER_GROUP: usize = 64;
/// A page has at most this many times the requested length. That length suits a map, whose root
/// keeps much less for each page.
const MAX_GROWTH: usize = 32;
/// A sparse page counts as changes of its length divided by this.
const SPARSE_DISCOUNT: usize = 4;

/// The contents of new pages: some spans, and some resident entries from an ID on.
struct Step<'g> {
    spans: Vec<&'g Span>,
    from: Id,
    resident: usize,
}

impl Group {
    /// The bytes that are waiting to be written to pages.
    pub(in crate::stream) fn dirty_bytes(&self) -> usize {
        self.resident_bytes() + self.totals.sparse_bytes / SPARSE_DISCOUNT
    }

    fn resident_bytes(&self) -> usize {
        if self.pending.len() < MIN_RESIDENT { 0 } else { self.pending.len() * ITEM_BYTES }
    }

    /// The first ID of the last span that does not begin after `id`.
    fn section_of(&self, id: Id) -> Id {
        self.spans.floor(id).map_or(Id::MIN, |span| span.first)
    }

    /// The section with the most resident entries, or the first that has enough for a page. It is
    /// estimated from one entry of each run.
    fn densest_section(&self, capacity: usize) -> Id {
        let (mut best, mut current) = ((Id::MIN, 0), (Id::MIN, 0));
        for run in self.pending.runs() {
            let section = self.section_of(run[run.len() / 2].id);
            current = (section, run.len() + if section == current.0 { current.1 } else { 0 });
            if current.1 > best.1 {
                best = current;
            }
            if best.1 >= capacity.max(Pending::MAX_RUN) {
                break;
            }
        }
        best.0
    }

    /// Plans a step for one *section*: a span, and the IDs up to the next one. The step has at most
    /// `capacity` resident entries and two spans.
    fn plan(&self, capacity: usize, choice: Option<u64>) -> Option<Step<'_>> {
        let section = match choice.filter(|_| !self.pending.is_empty()) {
            Some(choice) => {
                self.section_of(self.pending.iter().nth(choice as usize % self.pending.len())?.id)
            }
            None if self.totals.sparse_bytes / SPARSE_DISCOUNT >= self.resident_bytes() => {
                self.spans.iter().find(|span| span.is_sparse())?.first
            }
            None => self.densest_section(capacity),
        };
        // A random choice follows an unreadable page, and so reads no more than it must.
        let is_short = |span: &Span| {
            choice.is_none() && (span.is_sparse() || (span.live as usize) < capacity / 2)
        };
        let (mut spans, mut from) = (Vec::new(), section);
        let own = self.spans.get(section);
        if let Some(span) = own {
            let has_resident =
                self.pending.from(section).next().is_some_and(|it| it.id <= span.last);
            if has_resident || is_short(span) {
                let previous = section.previous().and_then(|id| self.spans.floor(id));
                spans.extend(previous.map(|it| &**it).filter(|it| is_short(it)));
                spans.push(&**span);
                from = spans[0].first;
            }
        }
        let next = self.spans.from(section).nth(usize::from(own.is_some()));
        let resident = self.pending.from(from).take(capacity);
        let resident = resident.take_while(|it| next.is_none_or(|next| it.id < next.first)).count();
        Some(Step { spans, from, resident })
    }

    /// See [`ferric_engine::Paged::write_back`]. `name` is the group's.
    pub(in crate::stream) fn write_back(
        &self,
        name: &[u8],
        request: WriteBackRequest<'_>,
        pages: &mut dyn PageSource,
    ) -> Result<Option<WriteBack>, PageError> {
        let least = request.len.div_ceil(ITEM_BYTES).clamp(2, MAX_ITEMS);
        let capacity = (self.pending_count() / PAGES_PER_GROUP)
            .clamp(least, MAX_ITEMS.min(least * MAX_GROWTH));
        let Some(Step { spans, from, resident }) = self.plan(capacity, request.choice) else {
            return Ok(None);
        };
        let replaced_bytes: usize = spans.iter().map(|span| span.bytes as usize).sum();
        if replaced_bytes + resident * ITEM_BYTES > request.max_bytes {
            return Err(PageError::Long);
        }
        let mut entries: Vec<Pending> = self.pending.from(from).take(resident).copied().collect();
        if self.spans.is_empty() {
            self.renumber(&mut entries);
        }
        pages.prefetch(&mut spans.iter().map(|span| span.page))?;
        for span in &spans {
            for entry in span.open(pages).map_err(|fault| fault.error)?.live() {
                entries.push(entry.map_err(|fault| fault.error)?.pending);
            }
        }
        if entries.is_empty() {
            return Ok(None);
        }
        sort_by_key(&mut entries, |entry| entry.id);

        let (mut built, mut encoded) = (WriteBack::default(), Vec::new());
        for part in entries.chunks(entries.len().div_ceil(entries.len().div_ceil(capacity))) {
            let number = (request.new_number)().ok_or(PageError::Damaged)?;
            let id = PageId { family: request.family, number };
            let (span, page) = Span::build(id, part).ok_or(PageError::Damaged)?;
            span.put(&mut encoded, |out, owner| {
                let consumer = self.consumer(owner);
                out.push(u8::from(consumer.is_some()));
                consumer.into_iter().for_each(|consumer| put_bytes(out, &consumer.name));
            });
            built.pages.push((number, page));
        }
        let old: Vec<Id> = spans.iter().map(|span| span.first).collect();
        let mut delta = Delta::default();
        delta.group(name);
        delta.page_out(&old, (from, resident), (built.pages.len(), &encoded));
        built.delta = delta.as_bytes().to_vec();
        built.replaced = spans.iter().map(|span| span.page.number).collect();
        built.replaced_bytes = replaced_bytes as u64;
        Ok(Some(built))
    }

    /// Gives released entries the positions that the group's first PAGE_OUT assigns.
    fn renumber(&self, entries: &mut [Pending]) {
        let released = self.resident_released();
        for entry in entries.iter_mut().filter(|entry| entry.is_released()) {
            let key = (entry.delivered_ms, entry.id);
            entry.delivered_ms =
                released.partition_point(|it| (it.delivered_ms, it.id) < key) as u64;
        }
    }
}
