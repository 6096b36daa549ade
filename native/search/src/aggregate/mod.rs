//! The steps of `FT.AGGREGATE`, which transform a list of rows one after the other.

mod expression;
mod function;
mod group;
mod parse;

use std::cmp::Ordering;

use crate::context::WorkMeter;
use crate::error::Result;
use crate::results::{Cell, ResultSize, Row, SortValue, keep_range};
pub(crate) use expression::Expression;
pub(crate) use group::Reducer;

/// Gives the position of the column with a name.
pub(crate) type ColumnLookup<'a> = &'a mut dyn FnMut(&[u8]) -> Result<usize>;

/// Columns are given by their positions.
pub(crate) enum Step {
    Apply(usize, Expression),
    Filter(Expression),
    /// Its rows have the keys and then the reducers as their columns.
    Group {
        keys: Vec<usize>,
        reducers: Vec<Reducer>,
    },
    /// Each key has whether it is descending.
    Sort {
        keys: Vec<(usize, bool)>,
        max: usize,
    },
    Limit {
        offset: usize,
        count: usize,
    },
}

/// Runs the steps. Returns the total: the number of rows that passed the last filter or grouping.
pub(crate) fn run(
    steps: &[Step],
    rows: &mut Vec<Row>,
    mut size: ResultSize,
    meter: &WorkMeter<'_>,
) -> Result<usize> {
    let mut total = rows.len();
    for step in steps {
        match step {
            Step::Apply(column, expression) => {
                for row in rows.iter_mut() {
                    let cell = expression.evaluate(row, meter)?.into_owned();
                    size.add(cell.memory_bytes())?;
                    row.cells.resize(row.cells.len().max(column + 1), Cell::Missing);
                    row.cells[*column] = cell;
                }
            }
            Step::Filter(expression) => {
                for row in std::mem::take(rows) {
                    if expression.holds(&row, meter)? {
                        rows.push(row);
                    }
                }
                total = rows.len();
            }
            Step::Group { keys, reducers } => {
                *rows = group::group(rows, keys, reducers, &mut size, meter)?;
                total = rows.len();
            }
            Step::Sort { keys, max } => {
                meter.spend(rows.len() * keys.len())?;
                rows.sort_by(|a, b| compare(a, b, keys));
                rows.truncate(*max);
            }
            Step::Limit { offset, count } => keep_range(rows, *offset, *count),
        }
    }
    Ok(total)
}

fn compare(a: &Row, b: &Row, keys: &[(usize, bool)]) -> Ordering {
    let mut orderings = keys.iter().map(|(column, descending)| {
        SortValue::compare(a.cell(*column).sort_value(), b.cell(*column).sort_value(), *descending)
    });
    orderings.find(|ordering| ordering.is_ne()).unwrap_or(Ordering::Equal)
}
