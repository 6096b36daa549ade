//! The index of a NUMERIC or GEO field: documents ordered by number or by latitude.

use std::collections::BTreeSet;
use std::io;

use roaring::RoaringBitmap;
use smallvec::SmallVec;

use crate::blocks::{BlockReader, BlockWriter};
use crate::context::WorkMeter;
use crate::error::Result;
use crate::geo::Point;
use crate::layout::{ALLOCATION_BYTES, Column, DocId};

/// Estimated bytes per value in the tree.
const ENTRY_BYTES: usize = 28;

/// Number of documents from which a bitmap is built faster from bits than from a sorted list.
const MIN_DENSE_DOCUMENTS: usize = 512;

/// A value that is ordered by a number.
pub(crate) trait Coordinate: Copy {
    fn number(self) -> f64;
    fn save(self, out: &mut BlockWriter<'_>) -> io::Result<()>;
    fn load(input: &mut BlockReader<'_>) -> io::Result<Self>;
}

impl Coordinate for f64 {
    fn number(self) -> f64 {
        self
    }

    fn save(self, out: &mut BlockWriter<'_>) -> io::Result<()> {
        out.u64(self.to_bits())
    }

    fn load(input: &mut BlockReader<'_>) -> io::Result<f64> {
        input.u64().map(f64::from_bits)
    }
}

impl Coordinate for Point {
    fn number(self) -> f64 {
        self.latitude
    }

    fn save(self, out: &mut BlockWriter<'_>) -> io::Result<()> {
        self.longitude.save(out)?;
        self.latitude.save(out)
    }

    fn load(input: &mut BlockReader<'_>) -> io::Result<Point> {
        Ok(Point { longitude: f64::load(input)?, latitude: f64::load(input)? })
    }
}

pub(crate) struct OrderedIndex<T> {
    values: Column<SmallVec<T, 1>>,
    tree: BTreeSet<(u64, DocId)>,
    /// Heap memory of the documents with several values.
    spilled_bytes: usize,
}

impl<T: Coordinate> OrderedIndex<T> {
    pub fn new() -> OrderedIndex<T> {
        OrderedIndex { values: Column::default(), tree: BTreeSet::new(), spilled_bytes: 0 }
    }

    #[inline]
    pub fn values(&self, id: DocId) -> &[T] {
        self.values.get(id)
    }

    pub fn memory_bytes(&self, slots: usize) -> usize {
        let column_bytes = slots * Column::<SmallVec<T, 1>>::SLOT_BYTES;
        column_bytes + self.tree.len() * ENTRY_BYTES + self.spilled_bytes
    }

    /// Replaces a document's values.
    pub fn set(&mut self, id: DocId, values: &[T]) {
        let old = self.values.take(id);
        self.spilled_bytes -= spilled_bytes(&old);
        for value in old {
            self.tree.remove(&(sortable_bits(value.number()), id));
        }
        self.tree.extend(values.iter().map(|value| (sortable_bits(value.number()), id)));
        self.store(id, values);
    }

    fn store(&mut self, id: DocId, values: &[T]) {
        self.spilled_bytes += spilled_bytes(values);
        self.values.set(id, SmallVec::from(values));
    }

    /// The documents of `within` that have a value whose number is from `min` to `max`.
    pub fn between(
        &self,
        (min, max): (f64, f64),
        within: &RoaringBitmap,
        meter: &WorkMeter<'_>,
    ) -> Result<RoaringBitmap> {
        if min > max {
            return Ok(RoaringBitmap::new());
        }
        // The size of a range is unknown until it is read. Once it exceeds the number of
        // candidates, checking those is cheaper.
        let candidates = within.len() as usize;
        let mut ids = Vec::new();
        for (_, id) in self.tree.range((sortable_bits(min), 0)..=(sortable_bits(max), DocId::MAX)) {
            meter.spend(1)?;
            if ids.len() == candidates {
                return self.select(within, meter, |value| (min..=max).contains(&value.number()));
            }
            ids.push(*id);
        }
        Ok(bitmap_of(ids) & within)
    }

    /// The documents of `within` that have a value for which `accepts` holds.
    pub fn select(
        &self,
        within: &RoaringBitmap,
        meter: &WorkMeter<'_>,
        accepts: impl Fn(T) -> bool,
    ) -> Result<RoaringBitmap> {
        let mut ids = Vec::new();
        for id in within {
            meter.spend(self.values(id).len().max(1))?;
            if self.values(id).iter().any(|value| accepts(*value)) {
                ids.push(id);
            }
        }
        Ok(bitmap_of(ids))
    }

    pub fn save(&self, present: &RoaringBitmap, out: &mut BlockWriter<'_>) -> io::Result<()> {
        present.iter().try_for_each(|id| {
            out.count(self.values(id).len())?;
            self.values(id).iter().try_for_each(|value| value.save(out))
        })
    }

    pub fn load(&mut self, present: &RoaringBitmap, input: &mut BlockReader<'_>) -> io::Result<()> {
        let mut entries = Vec::new();
        for id in present {
            let values = input.list(T::load)?;
            entries.extend(values.iter().map(|value| (sortable_bits(value.number()), id)));
            self.store(id, &values);
        }
        self.tree = entries.into_iter().collect();
        Ok(())
    }
}

fn spilled_bytes<T>(values: &[T]) -> usize {
    if values.len() > 1 { ALLOCATION_BYTES + size_of_val(values) } else { 0 }
}

/// An integer with the order of the number. Adding zero turns -0 into 0.
fn sortable_bits(number: f64) -> u64 {
    let bits = (number + 0.0).to_bits();
    if bits >> 63 == 0 { bits | 1 << 63 } else { !bits }
}

fn bitmap_of(mut ids: Vec<DocId>) -> RoaringBitmap {
    if ids.len() < MIN_DENSE_DOCUMENTS {
        ids.sort_unstable();
        return ids.into_iter().collect();
    }
    let mut bits = vec![0_u8; ids.iter().max().map_or(0, |max| *max as usize / 8 + 1)];
    ids.iter().for_each(|id| bits[*id as usize / 8] |= 1 << (id % 8));
    RoaringBitmap::from_lsb0_bytes(0, &bits)
}
