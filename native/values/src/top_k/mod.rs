//! Top-K: the most frequent items of a stream, with estimates of their counts.
//!
//! Source: Yang et al., "HeavyKeeper: An Accurate Algorithm for Finding Top-k Elephant Flows"
//! (2019). An item has a cell in each row of a table. If the cell belongs to another item, that
//! item's count decays until the cell is free; the higher the count, the less likely the decay. The
//! items with the highest counts are kept in a min-heap. Hashes match Redis Stack.

mod add;

pub use add::Addition;

use std::cmp::Reverse;
use std::sync::Arc;

use ferric_engine::sort::sort_by_key;
use ferric_engine::{Image, Malformed, Object};

use super::cells::{self, Cells, Frozen};
use super::murmur::murmur2;
use super::wire::{Reader, bytes_len, put_bytes, put_double, put_number};
use super::{Collection, Kind};

/// Maximum number of items that are kept.
pub const MAX_KEPT: u64 = 1 << 16;

/// Maximum number of cells in the table.
pub const MAX_CELLS: u64 = 1 << 26;

/// Bytes of a cell: a fingerprint and a count.
const CELL: usize = 8;

/// Seed of an item's fingerprint. Its cells are hashed with the row numbers as seeds.
const FINGERPRINT_SEED: u32 = 1919;

/// The parameters of a Top-K.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Shape {
    /// Items that are kept.
    pub kept: u64,
    /// Cells in a row.
    pub width: u64,
    /// Rows.
    pub depth: u64,
    /// Probability that a count of 1 decays when another item wants its cell; that of higher counts
    /// is a power of it.
    pub decay: f64,
}

impl Shape {
    /// Whether the parameters are within their limits.
    pub fn is_valid(&self) -> bool {
        (1..=MAX_KEPT).contains(&self.kept)
            && self.decay > 0.0
            && self.decay <= 1.0
            && self.width.checked_mul(self.depth).is_some_and(|n| (1..=MAX_CELLS).contains(&n))
    }

    fn bytes(&self) -> usize {
        (self.width * self.depth) as usize * CELL
    }

    fn read(reader: &mut Reader<'_>) -> Result<Shape, Malformed> {
        let (kept, width, depth) = (reader.number()?, reader.number()?, reader.number()?);
        let shape = Shape { kept, width, depth, decay: reader.double()? };
        if shape.is_valid() { Ok(shape) } else { Err(Malformed) }
    }

    /// The cells of an item.
    fn places(self, item: &[u8]) -> impl Iterator<Item = usize> {
        (0..self.depth).map(move |row| {
            let hash = u64::from(murmur2(item, row as u32));
            (row * self.width + hash % self.width) as usize
        })
    }
}

/// The hash that identifies an item in a cell.
pub fn fingerprint(item: &[u8]) -> u32 {
    murmur2(item, FINGERPRINT_SEED)
}

/// A cell of the table.
#[derive(Clone, Copy)]
struct Cell {
    fingerprint: u32,
    count: u32,
}

impl Cell {
    fn read([a, b, c, d, e, f, g, h]: [u8; CELL]) -> Cell {
        Cell {
            fingerprint: u32::from_le_bytes([a, b, c, d]),
            count: u32::from_le_bytes([e, f, g, h]),
        }
    }

    fn bytes(self) -> [u8; CELL] {
        (u64::from(self.count) << 32 | u64::from(self.fingerprint)).to_le_bytes()
    }
}

/// A heap slot: a kept item, or free.
#[derive(Clone, Default)]
struct HeapSlot {
    count: u32,
    item: Arc<[u8]>,
}

impl HeapSlot {
    fn is_free(&self) -> bool {
        self.count == 0 && self.item.is_empty()
    }

    fn is(&self, item: &[u8]) -> bool {
        *self.item == *item && !self.is_free()
    }
}

/// Stores an item in a slot of the heap.
fn put(heap: &mut Vec<HeapSlot>, place: usize, kept: HeapSlot) {
    if heap.len() <= place {
        heap.resize(place + 1, HeapSlot::default());
    }
    heap[place] = kept;
}

/// A Top-K.
#[derive(Clone)]
pub struct TopK {
    shape: Shape,
    table: Cells,
    /// A min-heap by count: the children of slot `i` are `2i + 1` and `2i + 2`. Slots after the
    /// last item are free.
    kept: Arc<Vec<HeapSlot>>,
}

impl TopK {
    /// An empty Top-K.
    pub fn new(shape: Shape) -> TopK {
        TopK { shape, table: Cells::new(shape.bytes()), kept: Arc::default() }
    }

    /// A Top-K with this table, and these items with their counts in heap order.
    ///
    /// # Errors
    /// The parts do not fit the shape.
    pub fn of_parts(
        shape: Shape,
        table: &[u8],
        items: Vec<(u32, Vec<u8>)>,
    ) -> Result<TopK, Malformed> {
        if !shape.is_valid() || table.len() != shape.bytes() || items.len() as u64 > shape.kept {
            return Err(Malformed);
        }
        let mut top = TopK::new(shape);
        top.table.overwrite(0, table);
        let items = items.into_iter().map(|(count, item)| HeapSlot { count, item: item.into() });
        top.kept = Arc::new(items.collect());
        Ok(top)
    }

    /// Applies one change of a delta.
    fn step(&mut self, reader: &mut Reader<'_>) -> Result<(), Malformed> {
        self.table.apply::<CELL>(reader)?;
        let max_kept = self.shape.kept;
        for _ in 0..reader.size()? {
            let place = reader.size()?;
            if place as u64 >= max_kept {
                return Err(Malformed);
            }
            put(Arc::make_mut(&mut self.kept), place, read_kept(reader)?);
        }
        Ok(())
    }
}

impl Object for TopK {
    fn apply(&mut self, delta: &[u8]) -> Result<(), Malformed> {
        Reader::read_all(delta, |reader| self.step(reader))
    }

    fn heap_bytes(&self) -> usize {
        let items: usize = self.kept.iter().map(|kept| kept.item.len()).sum();
        self.table.heap_bytes() + self.kept.capacity() * size_of::<HeapSlot>() + items
    }

    fn image_len(&self) -> usize {
        let items: usize = self.kept.iter().map(|kept| bytes_len(&kept.item)).sum();
        self.table.image_len() + size_of::<Shape>() + items
    }

    fn snapshot(&self) -> Option<Box<dyn Object>> {
        Some(Box::new(self.clone()))
    }

    fn freeze(&self) -> Box<dyn Image> {
        let mut head = Vec::new();
        for number in [self.shape.kept, self.shape.width, self.shape.depth] {
            put_number(&mut head, number);
        }
        put_double(&mut head, self.shape.decay);
        put_number(&mut head, self.kept.len() as u64);
        for HeapSlot { count, item } in self.kept.iter() {
            put_number(&mut head, u64::from(*count));
            put_bytes(&mut head, item);
        }
        Box::new(Frozen::new(head, vec![self.table.clone()]))
    }
}

fn read_kept(reader: &mut Reader<'_>) -> Result<HeapSlot, Malformed> {
    let count = u32::try_from(reader.number()?).map_err(|_| Malformed)?;
    Ok(HeapSlot { count, item: Arc::from(reader.bytes()?) })
}

/// Reads the part of an image before the table.
fn read_head(reader: &mut Reader<'_>) -> Result<(Shape, Vec<HeapSlot>), Malformed> {
    let shape = Shape::read(reader)?;
    let count = reader.size()?;
    if count as u64 > shape.kept {
        return Err(Malformed);
    }
    let kept: Result<_, _> = (0..count).map(|_| read_kept(reader)).collect();
    Ok((shape, kept?))
}

/// Read access to a Top-K.
#[derive(Clone, Copy)]
pub enum View<'t> {
    /// A Top-K in memory.
    Object(&'t TopK),
    /// A Top-K's image.
    Image(&'t [u8]),
}

/// A Top-K for reading.
pub struct Parts<'t> {
    /// The parameters.
    pub shape: Shape,
    table: cells::View<'t>,
    kept: Arc<Vec<HeapSlot>>,
}

impl<'t> View<'t> {
    /// Its parts.
    ///
    /// # Errors
    /// The image is malformed, which the log's checksums rule out.
    pub fn parts(self) -> Result<Parts<'t>, Malformed> {
        match self {
            View::Object(TopK { shape, table, kept }) => {
                Ok(Parts { shape: *shape, table: table.view(), kept: Arc::clone(kept) })
            }
            View::Image(image) => {
                let mut reader = Reader::new(image);
                let (shape, kept) = read_head(&mut reader)?;
                let table = cells::View::read(shape.bytes(), &mut reader)?;
                Ok(Parts { shape, table, kept: Arc::new(kept) })
            }
        }
    }
}

impl Parts<'_> {
    /// The bytes of all cells, row after row.
    pub fn table(&self) -> cells::View<'_> {
        self.table
    }

    /// The item and count in each slot of the heap. A free slot has neither.
    pub fn heap(&self) -> impl Iterator<Item = (&[u8], u32)> {
        (0..self.shape.kept as usize)
            .map(|place| self.kept.get(place).map_or((&[][..], 0), |kept| (&kept.item, kept.count)))
    }

    /// Whether an item is one of the heaviest.
    pub fn contains(&self, item: &[u8]) -> bool {
        self.kept.iter().any(|kept| kept.is(item))
    }

    /// An estimate of how often an item was seen.
    pub fn count(&self, item: &[u8]) -> u32 {
        let fingerprint = fingerprint(item);
        // A cell of an item that is kept may have decayed below the lowest of them.
        let min_count =
            self.kept.first().filter(|_| self.contains(item)).map_or(0, |kept| kept.count);
        let cells = self.shape.places(item).map(|place| Cell::read(self.table.get(place)));
        let own = cells.filter(|cell| cell.fingerprint == fingerprint && cell.count >= min_count);
        own.map(|cell| cell.count).max().unwrap_or(0)
    }

    /// The heaviest items with their counts, the heaviest first.
    pub fn list(&self) -> Vec<(&[u8], u32)> {
        let mut list: Vec<_> = self.kept.iter().map(|kept| (&*kept.item, kept.count)).collect();
        list.retain(|(_, count)| *count > 0);
        sort_by_key(&mut list, |(_, count)| Reverse(*count));
        list
    }
}

impl Collection for TopK {
    const KIND: Kind = Kind::TopK;

    type View<'t> = View<'t>;

    fn view(&self) -> View<'_> {
        View::Object(self)
    }

    fn view_image(image: &[u8]) -> View<'_> {
        View::Image(image)
    }

    fn decode(image: &[u8]) -> Result<TopK, Malformed> {
        let mut reader = Reader::new(image);
        let (shape, kept) = read_head(&mut reader)?;
        let table = Cells::read(shape.bytes(), &mut reader)?;
        if reader.is_empty() {
            Ok(TopK { shape, table, kept: Arc::new(kept) })
        } else {
            Err(Malformed)
        }
    }
}

#[cfg(test)]
mod tests;
