//! The expressions of `APPLY` and `FILTER`.
//!
//! Arithmetic on a missing value or null is undefined. A comparison with a missing value is false
//! unless it is `!=`, and null is less than every value.

mod dates;
mod function;
mod parse;
mod strings;

use std::borrow::Cow;
use std::cmp::Ordering;

use crate::context::WorkMeter;
use crate::error::{Result, excerpt, invalid};
use crate::limits::MAX_COMPUTED_BYTES;
use crate::row::{Cell, Row};
use function::Function;

/// Gives the position of the column with a name.
pub(crate) type ColumnLookup<'a> = &'a mut dyn FnMut(&[u8]) -> Result<usize>;

/// Gives the value of the parameter with a name.
pub(crate) type ParameterLookup<'a> = &'a dyn Fn(&[u8]) -> Result<&'a [u8]>;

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

    /// Appends the columns that it reads.
    pub fn add_columns(&self, columns: &mut Vec<usize>) {
        match self {
            Expression::Constant(_) => (),
            Expression::Column(column) => columns.push(*column),
            Expression::Not(inner) => inner.add_columns(columns),
            Expression::Chain(first, rest) => {
                first.add_columns(columns);
                rest.iter().for_each(|(_, operand)| operand.add_columns(columns));
            }
            Expression::Call(_, arguments) => {
                arguments.iter().for_each(|it| it.add_columns(columns))
            }
        }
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
                let (mut values, mut bytes) = (Vec::with_capacity(arguments.len()), 0);
                for argument in arguments {
                    let value = argument.evaluate(row, meter)?;
                    bytes += value.memory_bytes();
                    if bytes > MAX_COMPUTED_BYTES {
                        return Err(invalid!(
                            "A function takes more than {MAX_COMPUTED_BYTES} bytes"
                        ));
                    }
                    meter.check_room(bytes)?;
                    values.push(value);
                }
                Cow::Owned(function.call(&values)?)
            }
        };
        meter.spend_on_bytes(cell.memory_bytes())?;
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
                    true => Cell::Undefined,
                    false => Cell::Computed(operation(number(a)?, number(&b)?)),
                }
            }
        })
    }
}

/// Neither absent, zero nor empty.
fn is_true(cell: &Cell) -> bool {
    match cell {
        Cell::Missing | Cell::Undefined | Cell::Null => false,
        Cell::Printed(both) => is_true(&both.0),
        Cell::Stored(number) | Cell::Computed(number) => *number != 0.0,
        Cell::Text(text) => !text.is_empty(),
        Cell::List(cells) => !cells.is_empty(),
    }
}

fn boolean(value: bool) -> Cell {
    Cell::Computed(u8::from(value).into())
}

fn number(cell: &Cell) -> Result<f64> {
    cell.number().ok_or_else(|| {
        invalid!("Could not convert `{}` to a number", excerpt(&cell.text().unwrap_or_default()))
    })
}

/// Text is compared with a number as a number.
fn compare(a: &Cell, b: &Cell) -> Option<Ordering> {
    match (a.value(), b.value()) {
        (Cell::Text(a), Cell::Text(b)) => Some(a.cmp(b)),
        _ if a.is_absent() && b.is_absent() => Some(Ordering::Equal),
        _ if a.is_missing() || b.is_missing() => None,
        (Cell::Null, _) => Some(Ordering::Less),
        (_, Cell::Null) => Some(Ordering::Greater),
        (Cell::List(_), Cell::List(_)) => (a.identity() == b.identity()).then_some(Ordering::Equal),
        _ => a.number()?.partial_cmp(&b.number()?),
    }
}
