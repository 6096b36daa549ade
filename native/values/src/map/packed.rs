//! A few consecutive changes, laid out so that a search reads one array and rarely a key.

use std::sync::Arc;

use ferric_engine::{prefetch, prefetch_all};

use super::changes::Item;
use super::prefix;

/// A longer change has its own allocation, so that it is never copied.
const MAX_SHORT_BYTES: usize = 255;
/// The arrays grow by a quarter and these amounts. Doubling would waste too much of them.
const SPARE_ENTRIES: usize = 4;
const SPARE_BYTES: usize = 128;

/// Where a change is.
#[derive(Clone, Copy)]
enum Place {
    Short { start: u32, len: u8 },
    Long { index: u32 },
}

#[derive(Clone, Copy)]
struct Entry {
    /// See [`prefix`].
    prefix: u64,
    place: Place,
}

/// Encoded [`Item`]s in key order. There are so few that offsets fit 32 bits.
#[derive(Clone, Default)]
pub(super) struct Packed {
    entries: Vec<Entry>,
    /// Both in the order of their arrival.
    short: Vec<u8>,
    long: Vec<Arc<[u8]>>,
}

fn reserve<T>(items: &mut Vec<T>, needed: usize, spare: usize) {
    if items.capacity() - items.len() < needed {
        items.reserve_exact(needed + items.len() / 4 + spare);
    }
}

impl Packed {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn first_prefix(&self) -> u64 {
        self.entries[0].prefix
    }

    #[inline]
    fn bytes_of(&self, entry: &Entry) -> &[u8] {
        match entry.place {
            Place::Short { start, len } => &self.short[start as usize..][..usize::from(len)],
            Place::Long { index } => &self.long[index as usize],
        }
    }

    #[inline]
    pub(super) fn get(&self, at: usize) -> &[u8] {
        self.bytes_of(&self.entries[at])
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        self.entries.iter().map(|entry| self.bytes_of(entry))
    }

    /// Requests the memory that an insertion uses.
    pub(super) fn prefetch(&self) {
        prefetch_all(&self.entries);
        prefetch(self.short.as_ptr_range().end);
    }

    /// Where a key is, or would be.
    pub(super) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let wanted = prefix(key);
        self.entries.binary_search_by(|entry| {
            entry.prefix.cmp(&wanted).then_with(|| Item::of(self.bytes_of(entry)).key.cmp(key))
        })
    }

    /// Inserts a validated item.
    pub(super) fn insert(&mut self, at: usize, change: &[u8]) {
        let place = match change.len() {
            ..=MAX_SHORT_BYTES => self.store_short(change),
            _ => self.store_long(change.into()),
        };
        self.insert_entry(at, Entry { prefix: prefix(Item::of(change).key), place });
    }

    /// Appends the change at `at` of `other`.
    pub(super) fn push_from(&mut self, other: &Packed, at: usize) {
        let entry = other.entries[at];
        let place = match entry.place {
            Place::Short { .. } => self.store_short(other.get(at)),
            Place::Long { index } => self.store_long(Arc::clone(&other.long[index as usize])),
        };
        self.insert_entry(self.len(), Entry { place, ..entry });
    }

    /// Its lower and its upper half, each with room for a third more.
    pub(super) fn halves(&self) -> [Packed; 2] {
        [0..self.len() / 2, self.len() / 2..self.len()].map(|range| {
            let mut half = Packed::default();
            half.entries.reserve_exact(self.len() / 3 * 2);
            half.short.reserve_exact(self.short.len() / 3 * 2);
            range.for_each(|at| half.push_from(self, at));
            half
        })
    }

    fn insert_entry(&mut self, at: usize, entry: Entry) {
        reserve(&mut self.entries, 1, SPARE_ENTRIES);
        self.entries.insert(at, entry);
    }

    fn store_short(&mut self, change: &[u8]) -> Place {
        let start = self.short.len() as u32;
        reserve(&mut self.short, change.len(), SPARE_BYTES);
        self.short.extend_from_slice(change);
        Place::Short { start, len: change.len() as u8 }
    }

    fn store_long(&mut self, change: Arc<[u8]>) -> Place {
        self.long.push(change);
        Place::Long { index: self.long.len() as u32 - 1 }
    }

    pub(super) fn remove(&mut self, at: usize) {
        let removed = self.entries.remove(at).place;
        match removed {
            Place::Short { start, len } => {
                self.short.drain(start as usize..start as usize + usize::from(len));
            }
            Place::Long { index } => _ = self.long.remove(index as usize),
        }
        for entry in &mut self.entries {
            match (&mut entry.place, removed) {
                (Place::Short { start, .. }, Place::Short { start: gap, len }) if *start > gap => {
                    *start -= u32::from(len);
                }
                (Place::Long { index }, Place::Long { index: gap }) if *index > gap => *index -= 1,
                _ => {}
            }
        }
        // Spare capacity is not counted as memory, so it must not outlast the changes.
        if self.entries.capacity() > 2 * (self.len() + SPARE_ENTRIES)
            || self.short.capacity() > 2 * (self.short.len() + MAX_SHORT_BYTES)
        {
            self.entries.shrink_to_fit();
            self.short.shrink_to_fit();
            self.long.shrink_to_fit();
        }
    }
}
