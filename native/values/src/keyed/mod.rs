//! Hashes, sets and sorted sets with pages. All three are a [`Map`] with these entries:
//!
//! | section | key | hash | set | sorted set |
//! |---|---|---|---|---|
//! | 0: elements | position, name | number: expiry or 0 · value | empty | the score's 8 bytes |
//! | 1: index | order, name | empty, for each field that expires | | empty; 1 for minus zero |
//!
//! The *position* is 4 bytes of the name's hash, and is what a scan's cursor counts. The *order* is
//! 8 bytes that sort like the expiry or the score. The image is the hash's seed, in 8 bytes, and
//! then the map's image. The deltas are the map's.
//!
//! Commands describe their changes with the type's own deltas, as for a value without pages.
//! `translate.rs` turns those into the map's. While memory allows, a root with very many elements
//! also has a whole copy of them (`whole.rs`).

mod convert;
mod parts;
mod reader;
mod salvage;
#[cfg(test)]
mod tests;
pub(crate) mod translate;
mod whole;

use std::any::Any;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use ferric_engine::sort::sort_by_key;
use ferric_engine::{
    Dirty, ErasureStep, Footprint, Image, Malformed, Meta, Object, PageError, PageId, PageSource,
    Paged, Remains, Upcoming, WriteBack, WriteBackRequest,
};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) use convert::Copier;
pub use parts::in_parts;
pub use reader::{ElementReader, ReadFault};
pub(crate) use reader::{NoReader, Read};
pub(crate) use whole::{Whole, element_count};

use crate::collection::encode_by_parts;
use crate::map::Map;
use crate::page::{PAGED, put_word};
use crate::{Kind, ValueChange, seed};

const ELEMENTS: u8 = 0;
const INDEX: u8 = 1;
/// Where the name begins in the keys of the two sections.
const ELEMENT_NAME: usize = 1 + size_of::<u32>();
const INDEX_NAME: usize = 1 + size_of::<u64>();

/// The flag that all three types set when Redis would have left its compact encoding. Only such a
/// value gets pages, because a compact one has an order that pages do not keep.
const LARGE_ENCODING: u8 = 1;

/// A scan's count is only a hint, so a call stops after about this many bytes of elements.
const MAX_SCAN_BYTES: usize = 2 << 20;

type Key = SmallVec<u8, 64>;

/// Whether this is one of the three types.
#[inline]
pub fn is_keyed(kind: u8) -> bool {
    (Kind::Hash as u8..=Kind::SortedSet as u8).contains(&kind)
}

/// Whether a value is a [`Root`].
#[inline]
pub fn is_root(meta: Meta) -> bool {
    meta.flags & PAGED != 0 && is_keyed(meta.kind)
}

#[inline]
pub(crate) fn is_convertible(meta: Meta) -> bool {
    meta.flags & (PAGED | LARGE_ENCODING) == LARGE_ENCODING && is_keyed(meta.kind)
}

pub(crate) fn layout(kind: u8) -> Option<translate::Layout> {
    match Kind::of(kind)? {
        Kind::Hash => Some(crate::hash::paged::LAYOUT),
        Kind::Set => Some(crate::set::paged::LAYOUT),
        Kind::SortedSet => Some(crate::sorted::paged::LAYOUT),
        _ => None,
    }
}

fn key(section: u8, number: &[u8], name: &[u8]) -> Key {
    let mut key = Key::with_capacity(1 + number.len() + name.len());
    key.push(section);
    key.extend_from_slice_copy(number);
    key.extend_from_slice_copy(name);
    key
}

fn element_key(seed: u64, name: &[u8]) -> Key {
    // With the process's seed, this is the order in which the value was scanned before it had
    // pages.
    let position = (xxh3_64_with_seed(name, seed) as u32).reverse_bits();
    key(ELEMENTS, &position.to_be_bytes(), name)
}

/// The name in a key of the map; `None` for a key of the index.
pub(crate) fn element_name(key: &[u8]) -> Option<&[u8]> {
    key.get(ELEMENT_NAME..).filter(|_| key[0] == ELEMENTS)
}

fn has_name(start_of_key: &[u8]) -> bool {
    let is_element = start_of_key.first() == Some(&ELEMENTS);
    start_of_key.len() > if is_element { ELEMENT_NAME } else { INDEX_NAME }
}

fn index_key(order: u64, name: &[u8]) -> Key {
    key(INDEX, &order.to_be_bytes(), name)
}

/// The part of a hash, set or sorted set with pages that stays in memory.
#[derive(Clone)]
pub struct Root {
    seed: u64,
    map: Map,
    /// Shared with snapshots until it changes.
    whole: Option<Arc<Whole>>,
}

impl Default for Root {
    fn default() -> Root {
        Root { seed: seed::get(), map: Map::default(), whole: None }
    }
}

impl Root {
    /// The object, if it is a root.
    pub fn of(object: &dyn Object) -> Option<&Root> {
        (object as &dyn Any).downcast_ref()
    }

    pub(crate) fn decode(image: &[u8]) -> Result<Root, Malformed> {
        let (seed, map) = image.split_first_chunk().ok_or(Malformed)?;
        Ok(Root { seed: u64::from_le_bytes(*seed), map: Map::decode(map)?, whole: None })
    }

    /// Replaces a key's value with this one, whose type and expiry are in `meta`.
    pub fn put(&self, meta: Meta) -> ValueChange {
        let meta = Meta { flags: meta.flags | PAGED | LARGE_ENCODING, ..meta };
        let image = encode_by_parts(self);
        ValueChange::Put { meta, image, object: self.snapshot(), is_small_change: false }
    }
}

impl Object for Root {
    fn apply(&mut self, delta: &[u8]) -> Result<(), Malformed> {
        self.map.apply(delta)?;
        self.whole.as_mut().map_or(Ok(()), |whole| Arc::make_mut(whole).apply(delta))
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Root>() + self.map.heap_bytes() + self.whole_copy().map_or(0, Object::heap_bytes)
    }

    fn image_len(&self) -> usize {
        self.map.image_len()
    }

    fn freeze(&self) -> Box<dyn Image> {
        let mut head = Vec::new();
        put_word(&mut head, self.seed);
        self.map.freeze(head)
    }

    fn snapshot(&self) -> Option<Box<dyn Object>> {
        Some(Box::new(self.clone()))
    }

    fn paged(&self) -> Option<&dyn Paged> {
        Some(self)
    }

    fn whole_copy(&self) -> Option<&dyn Object> {
        self.whole.as_deref().map(Whole::object)
    }

    fn set_whole_copy(&mut self, copy: Option<Box<dyn Object>>) {
        self.whole = copy.and_then(Whole::of).map(Arc::new);
    }

    fn note_written_pages(&mut self, pages: &[(u64, Vec<u8>)]) {
        pages.iter().for_each(|(number, page)| self.map.note_page(*number, page));
    }

    fn is_searched(&self) -> bool {
        self.whole.is_some()
    }

    fn prefetch(&self, commands: &[Upcoming<'_>]) {
        self.whole_copy().into_iter().for_each(|whole| whole.prefetch(commands));
    }
}

impl Paged for Root {
    fn with_whole_copy(
        &self,
        kind: u8,
        pages: &mut dyn PageSource,
    ) -> Option<Result<Box<dyn Object>, PageError>> {
        let whole = Whole::read(&self.map, kind, pages).map(Arc::new);
        Some(whole.map(|whole| Box::new(Root { whole: Some(whole), ..self.clone() }) as _))
    }

    fn element_count(&self) -> u64 {
        self.map.len(ELEMENTS) as u64
    }

    fn footprint(&self) -> Footprint {
        self.map.footprint()
    }

    fn page_numbers(&self, out: &mut Vec<u64>) {
        self.map.page_numbers(out);
    }

    fn rebuilt(
        &self,
        kind: u8,
        is_lost: &dyn Fn(u64) -> bool,
        pages: &mut dyn PageSource,
    ) -> Option<Box<dyn Object>> {
        Some(Box::new(salvage::rebuild(self, kind, is_lost, pages)?))
    }

    fn replay_page(&self, kind: u8, page: &[u8], pages: &mut dyn PageSource) -> Option<Vec<u8>> {
        salvage::replay_page(self, kind, page, pages)
    }

    fn dirty(&self) -> Dirty {
        self.map.dirty()
    }

    fn write_back(
        &self,
        request: WriteBackRequest<'_>,
        pages: &mut dyn PageSource,
    ) -> Result<Option<WriteBack>, PageError> {
        self.map.write_back(request, pages)
    }

    fn reclaim(
        &self,
        request: WriteBackRequest<'_>,
        pages: &mut dyn PageSource,
    ) -> Result<Option<WriteBack>, PageError> {
        self.map.reclaim(request, pages)
    }

    fn find_remains(&self, pages: &mut dyn PageSource) -> Result<Vec<Remains>, PageError> {
        self.map.find_remains(has_name, pages)
    }

    fn erase(
        &self,
        remains: &Remains,
        request: WriteBackRequest<'_>,
        pages: &mut dyn PageSource,
    ) -> Result<ErasureStep, PageError> {
        self.map.erase((remains, has_name), request, pages)
    }

    fn element_pages(&self, element: &[u8], out: &mut Vec<PageId>) {
        if self.whole.is_none() {
            self.map.pages_for(&element_key(self.seed, element), out);
        }
    }
}

/// Read access to a root and its pages. Once a page could not be read, results are incomplete, and
/// the reader says why: see [`ElementReader`].
#[derive(Clone, Copy)]
pub struct Elements<'a> {
    root: &'a Root,
    reader: &'a dyn Read,
}

impl std::fmt::Debug for Elements<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Elements").field("len", &self.len()).finish_non_exhaustive()
    }
}

impl<'a> Elements<'a> {
    pub(crate) fn new(root: &'a Root, reader: &'a dyn Read) -> Elements<'a> {
        Elements { root, reader }
    }

    fn read<R>(
        self,
        read: impl FnOnce(&Map, &mut dyn PageSource) -> Result<R, PageError>,
    ) -> Option<R> {
        let (mut read, mut result) = (Some(read), None);
        self.reader.with_pages(&mut |pages| {
            result = read.take().map(|read| read(&self.root.map, pages)).transpose()?;
            Ok(())
        });
        result
    }

    /// The root's whole copy, if it has one.
    #[inline]
    pub(crate) fn whole(self) -> Option<&'a Whole> {
        self.root.whole.as_deref()
    }

    /// Whether the results so far were complete.
    ///
    /// # Errors
    /// As for [`ElementReader::finish`].
    pub fn check(self) -> Result<(), ReadFault> {
        self.reader.fault().map_or(Ok(()), Err)
    }

    /// The number of elements.
    #[inline]
    pub(crate) fn len(self) -> usize {
        self.root.map.len(ELEMENTS)
    }

    /// The number of entries in the index.
    #[inline]
    pub(crate) fn index_len(self) -> usize {
        self.root.map.len(INDEX)
    }

    /// About the size of all elements.
    pub(crate) fn bytes(self) -> usize {
        self.root.map.footprint().paged as usize + self.root.map.dirty().total
    }

    fn average_bytes(self) -> usize {
        self.bytes() / (self.len() + self.index_len()).max(1)
    }

    /// Announces that this many elements will be read, so that too many are refused at once.
    pub fn expect(self, count: usize) {
        // One element can be read whatever its length.
        self.reader.expect(self.average_bytes().saturating_mul(count.saturating_sub(1)));
    }

    /// See [`Read::skip_values`].
    pub(crate) fn skip_values(self) {
        self.reader.skip_values();
    }

    /// See [`seed::fingerprint`].
    pub(crate) fn fingerprint(self) -> u16 {
        seed::fingerprint_of(self.root.seed)
    }

    /// Fetches the pages of several elements together.
    pub fn prefetch(self, names: &mut dyn Iterator<Item = &[u8]>) {
        let mut ids = Vec::new();
        names.for_each(|name| self.root.element_pages(name, &mut ids));
        sort_by_key(&mut ids, |id| id.number);
        ids.dedup();
        if ids.len() > 1 {
            self.read(|_, pages| pages.prefetch(&mut ids.into_iter()));
        }
    }

    /// Passes an element's value to `use_value`.
    pub(crate) fn find<R>(self, name: &[u8], use_value: impl FnOnce(&[u8]) -> R) -> Option<R> {
        if let Some(whole) = self.whole() {
            return whole.find(name, use_value);
        }
        let key = element_key(self.root.seed, name);
        self.read(|map, pages| map.get(&key, pages, use_value))?
    }

    /// An element's value.
    pub(crate) fn get(self, name: &[u8]) -> Option<&'a [u8]> {
        self.find(name, |value| self.reader.keep(value))?
    }

    /// Passes entries to `visit`, with their keys divided at `name_at`. Nothing is copied.
    fn visit_entries(
        self,
        (ranks, reverse): (Range<usize>, bool),
        name_at: usize,
        mut visit: impl FnMut(&[u8], &[u8], &[u8]) -> ControlFlow<()>,
    ) {
        let mut is_malformed = false;
        let mut each = |key: &[u8], value: &[u8]| {
            is_malformed = key.len() < name_at;
            match key.get(name_at..) {
                Some(name) => visit(&key[1..name_at], name, value),
                None => ControlFlow::Break(()),
            }
        };
        self.read(|map, pages| map.visit(ranks, reverse, pages, &mut each));
        if is_malformed {
            self.read(|_, _| Err::<(), _>(PageError::Damaged));
        }
    }

    /// Passes the positions, names and values of the elements with these ranks in scan order to
    /// `visit`, until it breaks.
    pub(crate) fn visit(
        self,
        ranks: Range<usize>,
        mut visit: impl FnMut(u32, &'a [u8], &'a [u8]) -> ControlFlow<()>,
    ) {
        let ranks = ranks.start..ranks.end.min(self.len());
        self.visit_entries((ranks, false), ELEMENT_NAME, |position, name, value| {
            let position = position.try_into().map_or(0, u32::from_be_bytes);
            match self.reader.keep(name).zip(self.reader.keep_value(value)) {
                Some((name, value)) => visit(position, name, value),
                None => ControlFlow::Break(()),
            }
        });
    }

    /// [`Elements::visit`] of all of these elements.
    pub(crate) fn each(self, ranks: Range<usize>, mut visit: impl FnMut(&'a [u8], &'a [u8])) {
        self.expect(ranks.len());
        self.visit(ranks, |_, name, value| {
            visit(name, value);
            ControlFlow::Continue(())
        });
    }

    /// [`Elements::each`] of all elements whose values `is_chosen` accepts.
    pub(crate) fn select(
        self,
        mut is_chosen: impl FnMut(&[u8]) -> bool,
        mut visit: impl FnMut(&'a [u8], &'a [u8]),
    ) {
        let mut is_malformed = false;
        let mut each = |key: &[u8], value: &[u8]| {
            if !is_chosen(value) {
                return ControlFlow::Continue(());
            }
            is_malformed = key.len() < ELEMENT_NAME;
            let name = key.get(ELEMENT_NAME..).and_then(|name| self.reader.keep(name));
            let element = name.zip(self.reader.keep_value(value));
            element.map_or(ControlFlow::Break(()), |(name, value)| {
                visit(name, value);
                ControlFlow::Continue(())
            })
        };
        self.read(|map, pages| map.visit(0..self.len(), false, pages, &mut each));
        if is_malformed {
            self.read(|_, _| Err::<(), _>(PageError::Damaged));
        }
    }

    /// The name and value of the element with this rank in scan order.
    pub(crate) fn nth(self, rank: usize) -> Option<(&'a [u8], &'a [u8])> {
        let mut found = None;
        self.each(rank..rank + 1, |name, value| found = Some((name, value)));
        found
    }

    /// As [`Table::scan`](crate::table::Table::scan).
    pub(crate) fn scan(
        self,
        cursor: u64,
        count: usize,
        mut visit: impl FnMut(&'a [u8], &'a [u8]),
    ) -> u64 {
        let Ok(position) = u32::try_from(cursor) else { return 0 };
        let from = key(ELEMENTS, &position.to_be_bytes(), &[]);
        let start = if position == 0 { Some(0) } else { self.read(|map, it| map.rank(&from, it)) };
        let Some(mut start) = start else { return 0 };
        let count = count.min(MAX_SCAN_BYTES / self.average_bytes().max(1));
        let (mut left, mut last, mut next) = (count.max(1), None, None);
        while next.is_none() && start < self.len() && self.check().is_ok() {
            // One more, whose position is the next cursor.
            let end = start.saturating_add(left).saturating_add(1);
            self.visit(start..end, |position, name, value| {
                // Those that share a position are visited together.
                if left == 0 && last != Some(position) {
                    next = Some(position);
                    return ControlFlow::Break(());
                }
                (left, last) = (left.saturating_sub(1), Some(position));
                visit(name, value);
                ControlFlow::Continue(())
            });
            start = end;
        }
        next.map_or(0, u64::from)
    }

    /// The number of the index's entries before this order and name.
    pub(crate) fn index_rank(self, order: u64, name: &[u8]) -> usize {
        let rank = self.read(|map, pages| map.rank(&index_key(order, name), pages));
        rank.map_or(0, |rank| rank.saturating_sub(self.len()))
    }

    /// Passes the orders, names and values of the index's entries with these ranks to `visit`,
    /// until it breaks.
    pub(crate) fn visit_index(
        self,
        ranks: Range<usize>,
        reverse: bool,
        mut visit: impl FnMut(u64, &'a [u8], &[u8]) -> ControlFlow<()>,
    ) {
        self.inspect_index(ranks, reverse, |order, name, value| match self.reader.keep(name) {
            Some(name) => visit(order, name, value),
            None => ControlFlow::Break(()),
        });
    }

    /// [`Elements::visit_index`] without copying the names.
    pub(crate) fn inspect_index(
        self,
        ranks: Range<usize>,
        reverse: bool,
        mut visit: impl FnMut(u64, &[u8], &[u8]) -> ControlFlow<()>,
    ) {
        let ranks = self.len() + ranks.start..self.len() + ranks.end.min(self.index_len());
        self.visit_entries((ranks, reverse), INDEX_NAME, |order, name, value| {
            visit(order.try_into().map_or(0, u64::from_be_bytes), name, value)
        });
    }

    /// The order of the index's entry with this rank.
    pub(crate) fn order_at(self, rank: usize) -> Option<u64> {
        let mut found = None;
        self.inspect_index(rank..rank + 1, false, |order, _, _| {
            found = Some(order);
            ControlFlow::Break(())
        });
        found
    }
}
