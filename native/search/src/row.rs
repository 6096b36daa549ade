//! The rows of a result and their values.

use std::borrow::Cow;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use ferric_resp::Encoder;
use ferric_values::numbers::{format_general, parse_f64};

use crate::layout::{ALLOCATION_BYTES, SHARED_BYTES};
use crate::rank::SortValue;

/// The significant digits of computed numbers, as in Redis.
const COMPUTED_DIGITS: usize = 12;

/// Integers below this magnitude are exact as an `f64`.
const MAX_EXACT_INTEGER: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

#[derive(Clone, Default)]
pub(crate) enum Cell {
    /// Left out of the reply.
    #[default]
    Missing,
    /// The result of a computation that had no input. Like `Missing`, but returned as null.
    Undefined,
    /// A JSON null, or the key of the group without a value. It is less than all other values.
    Null,
    /// A number from a document, which is printed without loss.
    Stored(f64),
    Computed(f64),
    Text(Arc<[u8]>),
    /// A value and the text that is returned for it: the first of the JSON matches in dialect 3,
    /// or a number that an `f64` rounds.
    Printed(Box<(Cell, Arc<[u8]>)>),
    /// Each step of an aggregation nests lists by at most one level.
    List(Box<[Cell]>),
}

impl Cell {
    /// The cell of a number from a document, unless the `f64` may have rounded it.
    pub fn exact(number: f64) -> Option<Cell> {
        (number.abs() < MAX_EXACT_INTEGER).then_some(Cell::Stored(number))
    }

    pub fn printed(value: Cell, text: impl Into<Arc<[u8]>>) -> Cell {
        Cell::Printed(Box::new((value, text.into())))
    }

    /// The cell that steps compute with. It is not `Printed`.
    #[inline]
    pub fn value(&self) -> &Cell {
        if let Cell::Printed(both) = self { &both.0 } else { self }
    }

    pub fn is_missing(&self) -> bool {
        matches!(self, Cell::Missing | Cell::Undefined)
    }

    /// Whether it is missing or null.
    pub fn is_absent(&self) -> bool {
        matches!(self.value(), Cell::Missing | Cell::Undefined | Cell::Null)
    }

    /// Its value as a number, also if it is text.
    #[inline]
    pub fn number(&self) -> Option<f64> {
        match self.value() {
            Cell::Stored(number) | Cell::Computed(number) => Some(*number),
            Cell::Text(text) => parse_f64(text),
            _ => None,
        }
    }

    /// Its value as text, also if it is a number.
    pub fn text(&self) -> Option<Cow<'_, [u8]>> {
        let text = match *self.value() {
            Cell::Text(ref text) => return Some(Cow::Borrowed(text)),
            _ if self.unrounded().is_some() => return self.unrounded().map(Cow::Borrowed),
            Cell::Stored(number) | Cell::Computed(number) if number.is_nan() => "nan".into(),
            Cell::Stored(number) | Cell::Computed(number) if number == number as i64 as f64 => {
                (number as i64).to_string()
            }
            Cell::Stored(number) if (1e-4..1e15).contains(&number.abs()) => number.to_string(),
            Cell::Stored(number) => format!("{number:e}"),
            Cell::Computed(number) => format_general::<COMPUTED_DIGITS>(number),
            _ => return None,
        };
        Some(Cow::Owned(text.into_bytes()))
    }

    /// The digits of a number that its `f64` may have rounded.
    fn unrounded(&self) -> Option<&[u8]> {
        let Cell::Printed(both) = self else { return None };
        let is_rounded = matches!(both.0, Cell::Stored(number) if Cell::exact(number).is_none());
        let mut parts = both.1.split(|byte| b"[,]".contains(byte));
        parts.find(|part| !part.is_empty()).filter(|_| is_rounded)
    }

    #[inline]
    pub fn sort_value(&self) -> Option<SortValue<'_>> {
        match self.value() {
            Cell::Null => Some(SortValue::Null),
            Cell::Text(text) => Some(SortValue::Text(text)),
            Cell::List(cells) => cells.first()?.sort_value(),
            value => value.number().filter(|number| !number.is_nan()).map(SortValue::Number),
        }
    }

    /// Its value as grouping compares it.
    #[inline]
    pub fn identity(&self) -> Identity<'_> {
        match self.value() {
            Cell::Text(text) => Identity::Text(text),
            Cell::List(cells) => Identity::List(Elements(cells)),
            // Adding zero turns -0 into 0.
            Cell::Stored(number) | Cell::Computed(number) => {
                self.unrounded().map_or(Identity::Number((number + 0.0).to_bits()), Identity::Text)
            }
            _ => Identity::Absent,
        }
    }

    pub fn memory_bytes(&self) -> usize {
        size_of::<Cell>()
            + match self {
                Cell::Text(text) => SHARED_BYTES + text.len(),
                Cell::Printed(both) => both.0.memory_bytes() + 2 * SHARED_BYTES + both.1.len(),
                Cell::List(cells) => {
                    ALLOCATION_BYTES + cells.iter().map(Cell::memory_bytes).sum::<usize>()
                }
                _ => 0,
            }
    }

    pub fn write(&self, out: &mut Encoder) {
        match self {
            Cell::List(cells) => {
                out.array(cells.len());
                cells.iter().for_each(|cell| cell.write(out));
            }
            Cell::Printed(both) => out.bulk(&both.1),
            _ => out.bulk_or_null(self.text()),
        }
    }
}

/// See [`Cell::identity`].
#[derive(PartialEq, Eq, Hash)]
pub(crate) enum Identity<'a> {
    Absent,
    Number(u64),
    Text(&'a [u8]),
    List(Elements<'a>),
}

/// Cells that are compared and hashed by their identities.
pub(crate) struct Elements<'a>(&'a [Cell]);

impl PartialEq for Elements<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.0.iter().map(Cell::identity).eq(other.0.iter().map(Cell::identity))
    }
}

impl Eq for Elements<'_> {}

impl Hash for Elements<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.iter().for_each(|cell| cell.identity().hash(state));
    }
}

/// A cell that is compared and hashed by its identity.
pub(crate) struct DistinctCell(pub Cell);

impl PartialEq for DistinctCell {
    fn eq(&self, other: &Self) -> bool {
        self.0.identity() == other.0.identity()
    }
}

impl Eq for DistinctCell {}

impl Hash for DistinctCell {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.identity().hash(state);
    }
}

/// The name and the value of a field that is not a column.
pub(crate) type Pair = (Box<[u8]>, Box<[u8]>);

#[derive(Default)]
pub(crate) struct Row {
    /// By column. Columns beyond its end are missing.
    pub cells: Vec<Cell>,
    /// The rest of the document, if all of it is returned.
    pub rest: Vec<Pair>,
}

impl Row {
    #[inline]
    pub fn cell(&self, column: usize) -> &Cell {
        self.cells.get(column).unwrap_or(&Cell::Missing)
    }

    #[inline]
    pub fn set(&mut self, column: usize, cell: Cell) {
        if column >= self.cells.len() {
            self.cells.resize(column + 1, Cell::Missing);
        }
        self.cells[column] = cell;
    }

    pub fn memory_bytes(&self) -> usize {
        let pair_bytes = |(name, value): &Pair| {
            size_of::<Pair>() + 2 * ALLOCATION_BYTES + name.len() + value.len()
        };
        size_of::<Row>()
            + ALLOCATION_BYTES
            + self.cells.iter().map(Cell::memory_bytes).sum::<usize>()
            + self.rest.iter().map(pair_bytes).sum::<usize>()
    }
}
