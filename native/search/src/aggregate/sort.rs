//! `SORTBY`, which holds at most twice as many rows as it returns.

use std::cmp::Ordering;
use std::ops::Range;

use smallvec::SmallVec;

use crate::context::WorkMeter;
use crate::error::Result;
use crate::rank::SortValue;
use crate::row::{Cell, Row};

#[derive(Clone, Copy)]
pub(crate) struct SortColumn {
    pub column: usize,
    pub descending: bool,
}

pub(super) struct SortEntry {
    keys: SmallVec<Cell, 1>,
    /// The row's position in the input, which breaks ties.
    place: u32,
    /// `None` in a selection.
    row: Option<Box<Row>>,
}

impl SortEntry {
    fn memory_bytes(&self) -> usize {
        let key_bytes: usize = self.keys.iter().map(Cell::memory_bytes).sum();
        size_of::<SortEntry>() - size_of::<Cell>()
            + key_bytes
            + self.row.as_ref().map_or(0, |row| row.memory_bytes())
    }

    pub fn release(self, meter: &WorkMeter<'_>) -> (u32, Row) {
        meter.free(self.memory_bytes());
        (self.place, self.row.map(|row| *row).unwrap_or_default())
    }

    fn compare(&self, other: &SortEntry, keys: &[SortColumn]) -> Ordering {
        self.compare_with(other.keys.iter(), other.place, keys)
    }

    #[inline]
    fn compare_with<'c>(
        &self,
        cells: impl Iterator<Item = &'c Cell>,
        place: u32,
        keys: &[SortColumn],
    ) -> Ordering {
        compare_cells(keys, self.keys.iter().zip(cells), self.place.cmp(&place))
    }
}

/// As in Redis, the direction of the last key also applies to the order of ties.
#[inline]
fn compare_cells<'a, 'b>(
    keys: &[SortColumn],
    pairs: impl Iterator<Item = (&'a Cell, &'b Cell)>,
    of_ties: Ordering,
) -> Ordering {
    let mut orderings = pairs
        .zip(keys)
        .map(|((a, b), key)| SortValue::compare(a.sort_value(), b.sort_value(), key.descending));
    orderings.find(|ordering| ordering.is_ne()).unwrap_or_else(|| match keys.last() {
        Some(key) if key.descending => of_ties.reverse(),
        _ => of_ties,
    })
}

/// The order that `SORTBY` gives two rows, if their order before it is `of_ties`.
pub(crate) fn compare_rows(keys: &[SortColumn], a: &Row, b: &Row, of_ties: Ordering) -> Ordering {
    compare_cells(keys, keys.iter().map(|key| (a.cell(key.column), b.cell(key.column))), of_ties)
}

pub(super) struct Sorter {
    entries: Vec<SortEntry>,
    /// The positions in the order that are returned.
    kept: Range<usize>,
    keeps_rows: bool,
    /// Whether the entry at the end of `kept` is a bound for all that can still be returned.
    has_bound: bool,
}

impl Sorter {
    pub fn new(kept: Range<usize>, keeps_rows: bool) -> Sorter {
        Sorter { entries: Vec::new(), kept, keeps_rows, has_bound: false }
    }

    pub fn push(
        &mut self,
        keys: &[SortColumn],
        place: u32,
        row: &mut Row,
        meter: &WorkMeter<'_>,
    ) -> Result<()> {
        meter.spend(keys.len())?;
        let cells = keys.iter().map(|key| row.cell(key.column));
        if self.kept.is_empty()
            || self.has_bound
                && self.entries[self.kept.end - 1].compare_with(cells.clone(), place, keys).is_lt()
        {
            return Ok(());
        }
        let cells = cells.cloned().collect();
        let row = self.keeps_rows.then(|| Box::new(std::mem::take(row)));
        let entry = SortEntry { keys: cells, place, row };
        meter.allocate(entry.memory_bytes())?;
        self.entries.push(entry);
        if self.entries.len() >= self.kept.end.saturating_mul(2) {
            self.prune(keys, meter);
        }
        Ok(())
    }

    fn prune(&mut self, keys: &[SortColumn], meter: &WorkMeter<'_>) {
        self.entries.select_nth_unstable_by(self.kept.end - 1, |a, b| a.compare(b, keys));
        self.entries.drain(self.kept.end..).for_each(|entry| _ = entry.release(meter));
        self.has_bound = true;
    }

    /// The entries that are returned, in order.
    pub fn finish(mut self, keys: &[SortColumn], meter: &WorkMeter<'_>) -> Result<Vec<SortEntry>> {
        meter.spend(self.entries.len() * keys.len())?;
        if self.entries.len() > self.kept.end {
            self.prune(keys, meter);
        }
        self.entries.sort_unstable_by(|a, b| a.compare(b, keys));
        let skipped = self.kept.start.min(self.entries.len());
        self.entries.drain(..skipped).for_each(|entry| _ = entry.release(meter));
        Ok(self.entries)
    }
}
