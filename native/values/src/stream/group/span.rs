//! A page of pending entries, and its summary in the root. [`super::paged`] gives the encoding.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use ferric_engine::{Malformed, PageError, PageId, PageSource};

use super::{CachedTime, Located, Pending};
use crate::page::{Page, PageFault, PageWriter, put_word, read_word};
use crate::stream::Id;
use crate::stream::delta::{put_id, read_id};
use crate::stream::runs::{Ordered, SHORT_RUN};
use crate::wire::{Reader, put_number};

/// Maximum entries of a page. Together with their ends, they typically take 128 KiB.
pub(super) const MAX_ITEMS: usize = 8192;
/// Typical bytes of an entry in a page.
pub(super) const ITEM_BYTES: usize = 16;
/// A page is sparse once no more than its items divided by this are pending.
const SPARSE_PART: u32 = 4;
/// The bit of a [`claim_order`] that says that the entry has an owner.
const OWNED: u64 = 1 << 63;

/// A number that sorts released entries by their position, and after them the others by their time.
/// A time that does not fit counts as 0, since the number is only used as a lower bound.
pub(super) fn claim_order(entry: &Pending) -> u64 {
    let time = if entry.delivered_ms < OWNED { entry.delivered_ms } else { 0 };
    if entry.is_released() { time } else { OWNED | time }
}

/// Whether a [`claim_order`] is that of an entry with an owner, and its time or position.
pub(super) fn split_order(order: u64) -> (bool, u64) {
    (order >= OWNED, order & !OWNED)
}

pub(super) fn read_short(reader: &mut Reader<'_>) -> Result<u32, Malformed> {
    u32::try_from(reader.number()?).map_err(|_| Malformed)
}

/// The position of an entry in its page, and that of its owner in the span's list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::stream) struct Place {
    item: u32,
    owner: u32,
}

impl Place {
    pub(in crate::stream) fn put(self, out: &mut Vec<u8>) {
        put_number(out, self.item.into());
        put_number(out, self.owner.into());
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Place, Malformed> {
        Ok(Place { item: read_short(reader)?, owner: read_short(reader)? })
    }
}

/// An owner of entries of a page.
#[derive(Clone, Copy)]
pub(super) struct Owner {
    /// As [`Pending::owner`]. Meaningless once `live` is 0: another consumer may have taken it.
    pub number: u32,
    /// How many of its items are pending.
    pub live: u32,
}

/// The root's summary of a page.
#[derive(Clone)]
pub(in crate::stream) struct Span {
    pub(super) page: PageId,
    pub(super) bytes: u32,
    /// The IDs of the first and last item, which may have been removed.
    pub(super) first: Id,
    pub(super) last: Id,
    items: u32,
    /// How many items are pending; never 0 in a group.
    pub(super) live: u32,
    pub(super) owners: Vec<Owner>,
    /// A bit for each item, or empty.
    removed: Vec<u64>,
    /// The least [`claim_order`] of all items.
    stored_bound: u64,
    /// A lower bound of that of the pending ones, which readers raise.
    bound: CachedTime,
}

impl Ordered for Arc<Span> {
    type Key = Id;
    type OwnedKey = Id;
    const MAX_RUN: usize = SHORT_RUN;

    fn key(&self) -> &Id {
        &self.first
    }
}

impl Span {
    /// The span and the page for sorted entries. `None` if there are none.
    pub(super) fn build(page: PageId, entries: &[Pending]) -> Option<(Span, Vec<u8>)> {
        let (first, last) = (entries.first()?.id, entries.last()?.id);
        let mut writer = PageWriter::new(entries.len() * ITEM_BYTES);
        let (mut owners, mut positions) = (Vec::new(), BTreeMap::new());
        for entry in entries {
            let owner = *positions.entry(entry.owner).or_insert_with(|| {
                owners.push(Owner { number: entry.owner, live: 0 });
                owners.len() - 1
            });
            owners[owner].live += 1;
            writer.push(|out| {
                put_id(out, first, entry.id);
                for number in [owner as u64, entry.deliveries, entry.delivered_ms] {
                    put_number(out, number);
                }
            });
        }
        let (contents, items) = (writer.finish(), entries.len() as u32);
        let stored_bound = entries.iter().map(claim_order).min()?;
        let (bytes, bound) = (contents.len() as u32, CachedTime(stored_bound.into()));
        let (live, removed) = (items, Vec::new());
        let span =
            Span { page, bytes, first, last, items, live, owners, removed, stored_bound, bound };
        Some((span, contents))
    }

    pub(super) fn heap_bytes(&self) -> usize {
        /// Its slot in a run, its reference counts and allocator overhead.
        const OVERHEAD: usize = 48;
        size_of::<Span>() + OVERHEAD + size_of_val(&*self.owners) + size_of_val(&*self.removed)
    }

    /// Whether so little of its page is in use that it should be rewritten.
    pub(super) fn is_sparse(&self) -> bool {
        self.live <= self.items / SPARSE_PART
    }

    /// No pending entry has a smaller [`claim_order`].
    pub(super) fn bound(&self) -> u64 {
        self.bound.0.load(Relaxed)
    }

    /// Records the least [`claim_order`] of the pending entries. Entries only ever leave a span, so
    /// it stays a lower bound.
    pub(super) fn raise_bound(&self, order: u64) {
        self.bound.0.store(order, Relaxed);
    }

    /// No entry was delivered before this time; 0 if one may be released.
    pub(super) fn earliest_ms(&self) -> u64 {
        self.bound().saturating_sub(OWNED)
    }

    pub(super) fn has_owner(&self, number: u32) -> bool {
        self.owners.iter().any(|owner| owner.number == number && owner.live > 0)
    }

    fn is_removed(&self, item: u32) -> bool {
        self.removed.get(item as usize / 64).is_some_and(|word| word >> (item % 64) & 1 == 1)
    }

    /// Whether this is the place of a pending entry.
    pub(super) fn is_live(&self, Place { item, owner }: Place) -> bool {
        item < self.items
            && !self.is_removed(item)
            && self.owners.get(owner as usize).is_some_and(|owner| owner.live > 0)
    }

    /// Removes an entry that [is live](Span::is_live), and returns its owner's number.
    pub(super) fn remove(&mut self, Place { item, owner }: Place) -> u32 {
        self.removed.resize(self.items.div_ceil(64) as usize, 0);
        self.removed[item as usize / 64] |= 1 << (item % 64);
        let owner = &mut self.owners[owner as usize];
        owner.live -= 1;
        self.live -= 1;
        owner.number
    }

    /// Removes all entries of a consumer.
    pub(super) fn remove_owner(&mut self, number: u32) {
        for owner in self.owners.iter_mut().filter(|owner| owner.number == number) {
            self.live -= std::mem::take(&mut owner.live);
        }
    }

    pub(super) fn fault(&self, error: PageError) -> PageFault {
        let Span { first, last, .. } = self;
        PageFault::new(error, || {
            format!("pending entries {}-{} to {}-{}", first.ms, first.seq, last.ms, last.seq)
        })
    }

    /// Reads the page.
    pub(super) fn open<'p>(
        &'p self,
        pages: &'p mut dyn PageSource,
    ) -> Result<Items<'p>, PageFault> {
        match pages.read(self.page).and_then(Page::parse) {
            Ok(page) if page.count() == self.items as usize => Ok(Items { span: self, page }),
            Ok(_) => Err(self.fault(PageError::Damaged)),
            Err(error) => Err(self.fault(error)),
        }
    }

    /// Appends the span. `put_consumer` appends a consumer, given its number.
    pub(in crate::stream) fn put(
        &self,
        out: &mut Vec<u8>,
        put_consumer: impl Fn(&mut Vec<u8>, u32),
    ) {
        put_word(out, self.page.family);
        put_word(out, self.page.number);
        put_number(out, self.bytes.into());
        put_id(out, Id::MIN, self.first);
        put_id(out, self.first, self.last);
        for number in [self.items.into(), self.stored_bound, self.owners.len() as u64] {
            put_number(out, number);
        }
        for owner in &self.owners {
            put_number(out, owner.live.into());
            if owner.live > 0 {
                put_consumer(out, owner.number);
            }
        }
        put_number(out, self.removed.len() as u64);
        self.removed.iter().for_each(|word| put_word(out, *word));
    }

    /// Reads what [`Span::put`] appended, from untrusted bytes.
    pub(super) fn read(
        reader: &mut Reader<'_>,
        read_consumer: impl Fn(&mut Reader<'_>) -> Result<u32, Malformed>,
    ) -> Result<Span, Malformed> {
        let page = PageId { family: read_word(reader)?, number: read_word(reader)? };
        let (bytes, first) = (read_short(reader)?, read_id(reader, Id::MIN)?);
        let (last, items) = (read_id(reader, first)?, read_short(reader)?);
        let (stored_bound, mut owners, mut live) = (reader.number()?, Vec::new(), 0u32);
        for _ in 0..reader.number()? {
            let count = read_short(reader)?;
            let number = if count > 0 { read_consumer(reader)? } else { Pending::NO_OWNER };
            owners.push(Owner { number, live: count });
            live = live.checked_add(count).ok_or(Malformed)?;
        }
        owners.shrink_to_fit();
        let removed: Vec<u64> =
            (0..reader.number()?).map(|_| read_word(reader)).collect::<Result<_, _>>()?;
        let is_valid = page.family != 0
            && first <= last
            && items as usize <= MAX_ITEMS
            && (1..=items).contains(&live)
            && [0, items.div_ceil(64) as usize].contains(&removed.len());
        let bound = CachedTime(stored_bound.into());
        let span =
            Span { page, bytes, first, last, items, live, owners, removed, stored_bound, bound };
        if is_valid { Ok(span) } else { Err(Malformed) }
    }
}

/// The items of a span's page.
#[derive(Clone, Copy)]
pub(super) struct Items<'p> {
    span: &'p Span,
    page: Page<'p>,
}

impl Items<'_> {
    pub(super) fn count(&self) -> usize {
        self.page.count()
    }

    fn parse<R>(
        &self,
        at: usize,
        rest: impl FnOnce(Id, &mut Reader<'_>) -> Result<R, Malformed>,
    ) -> Result<R, PageFault> {
        let mut reader = Reader::new(self.page.item(at).map_err(|error| self.span.fault(error))?);
        let parsed = read_id(&mut reader, self.span.first).and_then(|id| rest(id, &mut reader));
        parsed.map_err(|_| self.span.fault(PageError::Damaged))
    }

    pub(super) fn id(&self, at: usize) -> Result<Id, PageFault> {
        self.parse(at, |id, _| Ok(id))
    }

    /// An item, unless it has been removed.
    pub(super) fn get(&self, at: usize) -> Result<Option<Located>, PageFault> {
        if self.span.is_removed(at as u32) {
            return Ok(None);
        }
        self.parse(at, |id, reader| {
            let place = Place { item: at as u32, owner: read_short(reader)? };
            let (deliveries, delivered_ms) = (reader.number()?, reader.number()?);
            let owner = self.span.owners.get(place.owner as usize).ok_or(Malformed)?;
            let pending = Pending { id, delivered_ms, deliveries, owner: owner.number };
            Ok((owner.live > 0).then_some(Located { pending, place: Some(place) }))
        })
    }

    /// The items that are pending.
    pub(super) fn live(self) -> impl DoubleEndedIterator<Item = Result<Located, PageFault>> {
        (0..self.count()).filter_map(move |at| self.get(at).transpose())
    }

    /// The number of items before `id`.
    pub(super) fn lower_bound(&self, id: Id) -> Result<usize, PageFault> {
        let (mut low, mut high) = (0, self.count());
        while low < high {
            let middle = low.midpoint(high);
            if self.id(middle)? < id { low = middle + 1 } else { high = middle }
        }
        Ok(low)
    }
}
