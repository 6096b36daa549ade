//! `GROUPBY` and its reducers.

use std::collections::{HashMap, HashSet};

use super::ColumnLookup;
use crate::arguments::keyword;
use crate::context::WorkMeter;
use crate::error::{Result, invalid, unsupported};
use crate::results::{Cell, ResultSize, Row, SortValue};

/// Each but `Count` has the column that it reads.
pub(crate) enum Reducer {
    Count,
    CountDistinct(usize),
    Sum(usize),
    Min(usize),
    Max(usize),
    Average(usize),
    /// The distinct values.
    List(usize),
}

/// A value as grouping compares it.
#[derive(PartialEq, Eq, Hash)]
enum Identity<'a> {
    Absent,
    Number(u64),
    Text(&'a [u8]),
}

fn identity(cell: &Cell) -> Identity<'_> {
    match cell.sort_value() {
        None => Identity::Absent,
        // Adding zero turns -0 into 0.
        Some(SortValue::Number(number)) => Identity::Number((number + 0.0).to_bits()),
        Some(SortValue::Text(text)) => Identity::Text(text),
    }
}

impl Reducer {
    pub fn new(function: &[u8], inputs: &[&[u8]], column: ColumnLookup<'_>) -> Result<Reducer> {
        let name = keyword(function);
        let reducer = match name.as_str() {
            "COUNT" if inputs.is_empty() => return Ok(Reducer::Count),
            "COUNT" => return Err(invalid!("Bad arguments for COUNT: expected none")),
            "COUNT_DISTINCT" => Reducer::CountDistinct,
            "SUM" => Reducer::Sum,
            "MIN" => Reducer::Min,
            "MAX" => Reducer::Max,
            "AVG" => Reducer::Average,
            "TOLIST" => Reducer::List,
            _ => return Err(unsupported("Reducer", function)),
        };
        match inputs {
            [input] => column(input).map(reducer),
            _ => Err(invalid!("Bad arguments for {name}: expected one property")),
        }
    }

    /// As in Redis, values that are not numbers are skipped, and a group without any yields 0.
    fn reduce(&self, rows: &[&Row]) -> Cell {
        let numbers = |column: usize| rows.iter().filter_map(move |row| row.cell(column).number());
        let distinct = |column: usize| {
            let mut seen = HashSet::from([Identity::Absent]);
            let cells = rows.iter().map(move |row| row.cell(column));
            cells.filter(move |cell| seen.insert(identity(cell)))
        };
        match *self {
            Reducer::Count => Cell::Computed(rows.len() as f64),
            Reducer::CountDistinct(column) => Cell::Computed(distinct(column).count() as f64),
            Reducer::Sum(column) => Cell::Computed(numbers(column).sum()),
            Reducer::Min(column) => Cell::Computed(numbers(column).reduce(f64::min).unwrap_or(0.0)),
            Reducer::Max(column) => Cell::Computed(numbers(column).reduce(f64::max).unwrap_or(0.0)),
            Reducer::Average(column) => {
                Cell::Computed(numbers(column).sum::<f64>() / numbers(column).count().max(1) as f64)
            }
            Reducer::List(column) => Cell::List(distinct(column).cloned().collect()),
        }
    }
}

/// One row for each group, in the order of their first members.
pub(super) fn group(
    rows: &[Row],
    keys: &[usize],
    reducers: &[Reducer],
    size: &mut ResultSize,
    meter: &WorkMeter<'_>,
) -> Result<Vec<Row>> {
    let mut positions = HashMap::new();
    let mut groups: Vec<Vec<&Row>> = Vec::new();
    for row in rows {
        meter.spend(1 + keys.len())?;
        if keys.iter().any(|key| matches!(row.cell(*key), Cell::List(_))) {
            return Err(invalid!("GROUPBY on a list is not supported"));
        }
        let key: Vec<_> = keys.iter().map(|key| identity(row.cell(*key))).collect();
        let position = *positions.entry(key).or_insert(groups.len());
        if position == groups.len() {
            groups.push(Vec::new());
        }
        groups[position].push(row);
    }
    let mut reduce = |members: Vec<&Row>| {
        let key_cells = keys.iter().map(|key| match members[0].cell(*key) {
            Cell::Missing => Cell::Null,
            cell => cell.clone(),
        });
        let mut row = Row::default();
        for cell in key_cells.chain(reducers.iter().map(|reducer| reducer.reduce(&members))) {
            meter.spend(members.len())?;
            size.add(cell.memory_bytes())?;
            row.cells.push(cell);
        }
        Ok(row)
    };
    groups.into_iter().map(&mut reduce).collect()
}
