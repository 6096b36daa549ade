//! The rows of a result and their values.

use std::borrow::Cow;

use ferric_resp::Encoder;
use ferric_values::numbers::{format_general, parse_f64};

use super::SortValue;
use crate::error::{Error, invalid};
use crate::index::ALLOCATION_BYTES;
use crate::limits::MAX_RESULT_BYTES;

/// The significant digits of computed numbers, as in Redis.
const COMPUTED_DIGITS: usize = 12;

#[derive(Clone)]
pub(crate) enum Cell {
    /// Left out of the reply.
    Missing,
    Null,
    /// A number from a document, which is printed without loss.
    Stored(f64),
    Computed(f64),
    Text(Box<[u8]>),
    /// Never contains another list.
    List(Vec<Cell>),
}

impl Cell {
    pub fn is_absent(&self) -> bool {
        matches!(self, Cell::Missing | Cell::Null)
    }

    /// Its value as a number, also if it is text.
    pub fn number(&self) -> Option<f64> {
        match self {
            Cell::Stored(number) | Cell::Computed(number) => Some(*number),
            Cell::Text(text) => parse_f64(text),
            _ => None,
        }
    }

    /// Its value as text, also if it is a number.
    pub fn text(&self) -> Option<Cow<'_, [u8]>> {
        let text = match *self {
            Cell::Text(ref text) => return Some(Cow::Borrowed(text)),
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

    pub fn sort_value(&self) -> Option<SortValue<'_>> {
        match self {
            Cell::Text(text) => Some(SortValue::Text(text)),
            _ => self.number().filter(|number| !number.is_nan()).map(SortValue::Number),
        }
    }

    pub fn memory_bytes(&self) -> usize {
        size_of::<Cell>()
            + match self {
                Cell::Text(text) => ALLOCATION_BYTES + text.len(),
                Cell::List(cells) => cells.iter().map(Cell::memory_bytes).sum(),
                _ => 0,
            }
    }

    pub fn write(&self, out: &mut Encoder) {
        if let Cell::List(cells) = self {
            out.array(cells.len());
            cells.iter().for_each(|cell| cell.write(out));
        } else if let Some(text) = self.text() {
            out.bulk(&text);
        } else {
            out.null();
        }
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
    pub fn cell(&self, column: usize) -> &Cell {
        self.cells.get(column).unwrap_or(&Cell::Missing)
    }

    pub fn memory_bytes(&self) -> usize {
        let pair_bytes = |(name, value): &Pair| {
            size_of::<Pair>() + 2 * ALLOCATION_BYTES + name.len() + value.len()
        };
        size_of::<Row>()
            + self.cells.iter().map(Cell::memory_bytes).sum::<usize>()
            + self.rest.iter().map(pair_bytes).sum::<usize>()
    }
}

pub(crate) fn too_large() -> Error {
    invalid!("The result is larger than {MAX_RESULT_BYTES} bytes")
}

/// The memory that the rows of a result have taken.
#[derive(Default)]
pub(crate) struct ResultSize(usize);

impl ResultSize {
    pub fn add(&mut self, bytes: usize) -> Result<(), Error> {
        self.0 += bytes;
        if self.0 > MAX_RESULT_BYTES { Err(too_large()) } else { Ok(()) }
    }

    pub fn subtract(&mut self, bytes: usize) {
        self.0 = self.0.saturating_sub(bytes);
    }
}
