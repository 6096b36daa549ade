//! Reading a group's pending entries, whether they are resident or in pages.

use std::collections::{BTreeMap, VecDeque};
use std::iter::Peekable;
use std::sync::Arc;

use ferric_engine::PageSource;

use super::span::{MAX_ITEMS, Place, Span};
use super::{Group, Pending};
use crate::page::PageFault;
use crate::stream::{Delta, Id, runs};

/// Entries that a cursor first takes from a page. The number doubles, up to a whole page, because
/// its user reads other pages in between.
const FIRST_BATCH: usize = 128;

/// A pending entry, and where it is stored. Pass it to [`Delta::unpage`] when changing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Located {
    /// The entry.
    pub pending: Pending,
    /// `None` if it is resident.
    pub(in crate::stream) place: Option<Place>,
}

impl Located {
    pub(super) fn resident(pending: &Pending) -> Located {
        Located { pending: *pending, place: None }
    }
}

/// A group's resident pending entries, and those paged ones that have been read.
pub struct Fetched<'g> {
    group: &'g Group,
    paged: BTreeMap<Id, Located>,
}

impl<'g> Fetched<'g> {
    /// Only the resident entries.
    pub fn new(group: &'g Group) -> Fetched<'g> {
        Fetched { group, paged: BTreeMap::new() }
    }

    /// Adds an entry that a [`Cursor`] has returned.
    pub fn add(&mut self, entry: Located) {
        if entry.place.is_some() {
            self.paged.insert(entry.pending.id, entry);
        }
    }

    /// The pending entry with an ID that has been fetched.
    pub fn get(&self, id: Id) -> Option<&Pending> {
        self.group.pending.get(id).or_else(|| Some(&self.paged.get(&id)?.pending))
    }

    /// [`Delta::unpage`] for an ID that has been fetched.
    pub fn unpage(&self, id: Id, delta: &mut Delta) {
        self.paged.get(&id).into_iter().for_each(|entry| delta.unpage(entry));
    }

    /// [`Delta::unpage`] for all IDs that have been fetched.
    pub fn unpage_all(&self, delta: &mut Delta) {
        self.paged.values().for_each(|entry| delta.unpage(entry));
    }
}

/// Which pending entries a [`Cursor`] returns.
#[derive(Clone, Copy)]
pub struct PendingRange {
    /// The least ID.
    pub from: Id,
    /// The greatest ID.
    pub to: Id,
    /// Only those of the consumer with this number.
    pub owner: Option<u32>,
    /// A hint: entries with an owner that were delivered after this time may be left out.
    pub max_time_ms: u64,
}

impl PendingRange {
    /// All pending entries.
    pub const ALL: PendingRange =
        PendingRange { from: Id::MIN, to: Id::MAX, owner: None, max_time_ms: u64::MAX };

    fn may_match(&self, span: &Span) -> bool {
        span.last >= self.from
            && span.earliest_ms() <= self.max_time_ms
            && self.owner.is_none_or(|owner| span.has_owner(owner))
    }
}

/// Pending entries in ID order. It buffers at most one page of them.
pub struct Cursor<'g> {
    group: &'g Group,
    /// `from` is where reading pages resumes.
    range: PendingRange,
    resident: Resident<'g>,
    next_resident: Option<&'g Pending>,
    spans: Peekable<runs::Iter<'g, Arc<Span>>>,
    buffer: VecDeque<Located>,
    batch: usize,
}

enum Resident<'g> {
    OfGroup(runs::Iter<'g, Pending>),
    OfConsumer(Option<runs::Iter<'g, Id>>),
}

impl Cursor<'_> {
    /// The next entry.
    ///
    /// # Errors
    /// A page cannot be read.
    pub fn next(&mut self, pages: &mut dyn PageSource) -> Result<Option<Located>, PageFault> {
        let limit = self.next_resident.map_or(self.range.to, |it| it.id.min(self.range.to));
        self.fill(limit, pages)?;
        if self.buffer.front().is_some_and(|entry| entry.pending.id <= limit) {
            return Ok(self.buffer.pop_front());
        }
        let Some(entry) = self.next_resident.filter(|entry| entry.id <= self.range.to) else {
            return Ok(None);
        };
        self.advance_resident();
        Ok(Some(Located::resident(entry)))
    }

    /// Whether an entry is pending. For a cursor over all entries that is used for nothing else,
    /// and for ascending IDs.
    pub(in crate::stream) fn contains(
        &mut self,
        id: Id,
        pages: &mut dyn PageSource,
    ) -> Result<bool, PageFault> {
        if self.group.pending.get(id).is_some() {
            return Ok(true);
        }
        self.buffer.drain(..self.buffer.partition_point(|entry| entry.pending.id < id));
        self.range.from = self.range.from.max(id);
        self.fill(id, pages)?;
        Ok(self.buffer.front().is_some_and(|entry| entry.pending.id == id))
    }

    fn advance_resident(&mut self) {
        self.next_resident = match &mut self.resident {
            Resident::OfGroup(entries) => entries.next(),
            Resident::OfConsumer(ids) => {
                ids.as_mut().and_then(|ids| self.group.pending.get(*ids.next()?))
            }
        };
    }

    /// Refills an empty buffer, unless the next paged entry is known to be after `limit`.
    fn fill(&mut self, limit: Id, pages: &mut dyn PageSource) -> Result<(), PageFault> {
        while self.buffer.is_empty()
            && let Some(&span) = self.spans.peek()
            && span.first.max(self.range.from) <= limit
        {
            if self.range.may_match(span) {
                let items = span.open(pages)?;
                let mut at = items.lower_bound(self.range.from)?;
                let owner = self.range.owner;
                let is_wanted = |it: &Located| owner.is_none_or(|owner| it.pending.owner == owner);
                while at < items.count() && self.buffer.len() < self.batch {
                    self.buffer.extend(items.get(at)?.filter(is_wanted));
                    at += 1;
                }
                if at < items.count() {
                    (self.range.from, self.batch) = (items.id(at)?, MAX_ITEMS.min(2 * self.batch));
                    break;
                }
            }
            self.spans.next();
        }
        Ok(())
    }
}

impl Group {
    /// The pending entries in a range. Only pages that may have some of them are read.
    pub fn cursor(&self, range: PendingRange) -> Cursor<'_> {
        let resident = match range.owner.map(|number| self.consumer(number)) {
            None => Resident::OfGroup(self.pending.from(range.from)),
            Some(consumer) => Resident::OfConsumer(consumer.map(|it| it.pending.from(range.from))),
        };
        let spans = self.spans.from_floor(range.from).peekable();
        let (buffer, batch) = (VecDeque::new(), FIRST_BATCH);
        let mut cursor =
            Cursor { group: self, range, resident, next_resident: None, spans, buffer, batch };
        cursor.advance_resident();
        cursor
    }

    /// Reads those of `ids` that are pending in pages. Each page is read once.
    ///
    /// # Errors
    /// A page cannot be read.
    pub fn fetch(&self, ids: &[Id], pages: &mut dyn PageSource) -> Result<Fetched<'_>, PageFault> {
        let mut fetched = Fetched::new(self);
        if self.spans.is_empty() {
            return Ok(fetched);
        }
        let paged = ids.iter().filter(|id| self.pending.get(**id).is_none());
        let mut wanted: Vec<(Id, &Span)> =
            paged.filter_map(|id| Some((*id, self.span_of(*id)?))).collect();
        wanted.sort_unstable_by_key(|(id, _)| *id);
        let by_span = || wanted.chunk_by(|a, b| a.1.first == b.1.first);
        if by_span().nth(1).is_some() {
            let outcome = pages.prefetch(&mut by_span().map(|ids| ids[0].1.page));
            outcome.map_err(|error| wanted[0].1.fault(error))?;
        }
        for ids in by_span() {
            let items = ids[0].1.open(pages)?;
            for &(id, _) in ids {
                let entry = items.get(items.lower_bound(id)?)?;
                fetched.paged.extend(entry.filter(|it| it.pending.id == id).map(|it| (id, it)));
            }
        }
        Ok(fetched)
    }

    /// The least pending ID. Reads at most one page.
    ///
    /// # Errors
    /// The page cannot be read.
    pub fn first_pending(&self, pages: &mut dyn PageSource) -> Result<Option<Id>, PageFault> {
        Ok(self.cursor(PendingRange::ALL).next(pages)?.map(|entry| entry.pending.id))
    }

    /// The greatest pending ID. Reads at most one page.
    ///
    /// # Errors
    /// The page cannot be read.
    pub fn last_pending(&self, pages: &mut dyn PageSource) -> Result<Option<Id>, PageFault> {
        let resident = self.pending.last().map(|entry| entry.id);
        let Some(span) = self.spans.last().filter(|span| Some(span.last) > resident) else {
            return Ok(resident);
        };
        let paged = span.open(pages)?.live().next_back().transpose()?;
        Ok(resident.max(paged.map(|entry| entry.pending.id)))
    }
}
