//! The expressions of `APPLY` and `FILTER`.
//!
//! Arithmetic on an absent value yields an absent value, and a comparison with one is false unless
//! it is `!=`.

use std::borrow::Cow;
use std::cmp::Ordering;

use super::function::Function;
use crate::context::WorkMeter;
use crate::error::{Result, excerpt, invalid};
use crate::results::{Cell, Row};

/// Bytes of a value whose processing counts as one unit of work.
const BYTES_PER_WORK: usize = 256;

pub(crate) enum Expression {
    Constant(Cell),
    Column(usize),
    Not(Box<Expression>),
    /// Operators that apply from left to right. A list, so that its length adds no recursion.
    Chain(Box<Expression>, Vec<(Operator, Expression)>),
    Call(Function, Vec<Expression>),
}

#[derive(Clone, Copy)]
pub(crate) enum Operator {
    Or,
    And,
    Compare(fn(Option<Ordering>) -> bool),
    Arithmetic(fn(f64, f64) -> f64),
}

impl Expression {
    pub fn holds(&self, row: &Row, meter: &WorkMeter<'_>) -> Result<bool> {
        self.evaluate(row, meter).map(|cell| is_true(&cell))
    }

    /// The parser's limit on nesting bounds the recursion.
    pub fn evaluate<'a>(&'a self, row: &'a Row, meter: &WorkMeter<'_>) -> Result<Cow<'a, Cell>> {
        let cell = match self {
            Expression::Constant(cell) => Cow::Borrowed(cell),
            Expression::Column(column) => Cow::Borrowed(row.cell(*column)),
            Expression::Not(inner) => Cow::Owned(boolean(!inner.holds(row, meter)?)),
            Expression::Chain(first, rest) => {
                let mut value = first.evaluate(row, meter)?;
                for (operator, operand) in rest {
                    value = Cow::Owned(operator.apply(&value, operand, row, meter)?);
                }
                value
            }
            Expression::Call(function, arguments) => {
                let values = arguments.iter().map(|argument| argument.evaluate(row, meter));
                Cow::Owned(function.call(&values.collect::<Result<Vec<_>>>()?)?)
            }
        };
        meter.spend(1 + cell.memory_bytes() / BYTES_PER_WORK)?;
        Ok(cell)
    }
}

impl Operator {
    fn apply(self, a: &Cell, b: &Expression, row: &Row, meter: &WorkMeter<'_>) -> Result<Cell> {
        Ok(match self {
            Operator::Or => boolean(is_true(a) || b.holds(row, meter)?),
            Operator::And => boolean(is_true(a) && b.holds(row, meter)?),
            Operator::Compare(accepts) => boolean(accepts(compare(a, &*b.evaluate(row, meter)?))),
            Operator::Arithmetic(operation) => {
                let b = b.evaluate(row, meter)?;
                match a.is_absent() || b.is_absent() {
                    true => Cell::Null,
                    false => Cell::Computed(operation(number(a)?, number(&b)?)),
                }
            }
        })
    }
}

/// Neither absent, zero nor empty.
fn is_true(cell: &Cell) -> bool {
    match cell {
        Cell::Missing | Cell::Null => false,
        Cell::Stored(number) | Cell::Computed(number) => *number != 0.0,
        Cell::Text(text) => !text.is_empty(),
        Cell::List(cells) => !cells.is_empty(),
    }
}

pub(super) fn boolean(value: bool) -> Cell {
    Cell::Computed(u8::from(value).into())
}

pub(super) fn number(cell: &Cell) -> Result<f64> {
    cell.number().ok_or_else(|| {
        invalid!("Could not convert `{}` to a number", excerpt(&cell.text().unwrap_or_default()))
    })
}

/// Text is compared with a number as a number.
fn compare(a: &Cell, b: &Cell) -> Option<Ordering> {
    match (a, b) {
        (Cell::Text(a), Cell::Text(b)) => Some(a.cmp(b)),
        _ if a.is_absent() && b.is_absent() => Some(Ordering::Equal),
        _ => a.number()?.partial_cmp(&b.number()?),
    }
}
