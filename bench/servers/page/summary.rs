//! The cells of the summary, computed from the tables. bench/README.md describes the notation.

use std::sync::LazyLock;

use regex::Regex;

use crate::Failure;
use crate::tables::Table;

pub const HEADER: &str = "| Workload | Compared with | FerricStore is | Result | Higher costs |\n|---|---|---|---|---|\n";

/// The only quantity of which more is better.
const THROUGHPUT: &str = "throughput";

/// The uncertainty that is assumed for a ratio without a range.
const NOISE: f64 = 0.05;

/// The lowest ratio that is not printed as 1.00.
const MIN_LOSS: f64 = 1.005;

/// A row's cells, each with the name of its column.
type Row<'a> = Vec<(&'a str, &'a str)>;

struct Ratio {
    median: f64,
    lowest: f64,
    highest: f64,
}

/// The cells after the label for `PEER | ROWS [| PEER'S ROWS]`.
pub fn compare(tables: &[Table], quantities: &str, fields: &str) -> Result<String, Failure> {
    let (peer, rows) = fields.split_once(" | ").ok_or("expected LABEL | PEER | ROWS")?;
    let (ours, theirs) = rows.split_once(" | ").unwrap_or((rows, rows));
    let mut result = None;
    let mut losses = Vec::new();
    for quantity in quantities.split(" | ") {
        let (name, columns) = quantity.split_once(" = ").ok_or("expected NAME = COLUMN")?;
        let ratios = ratios(tables, columns, ours, theirs)?;
        let medians = ratios.iter().map(|ratio| ratio.median);
        if result.is_none() {
            let verdict = verdict(&ratios, name == THROUGHPUT);
            result = Some(format!("{verdict} | {} times the {name}", span(medians)));
            continue;
        }
        if name == THROUGHPUT {
            return Err("throughput must be the first quantity".into());
        }
        let worse: Vec<_> = medians.filter(|median| *median >= MIN_LOSS).collect();
        let loss = format!("{name} × {}", span(worse.iter().copied()));
        match worse.len() {
            0 => {}
            count if count == ratios.len() => losses.push(loss),
            count => losses.push(format!("{loss} in {count} of {} cases", ratios.len())),
        }
    }
    Ok(format!("{peer} | {} | {}", result.unwrap_or_default(), losses.join("; ")))
}

fn ratios(
    tables: &[Table],
    columns: &str,
    ours: &str,
    theirs: &str,
) -> Result<Vec<Ratio>, Failure> {
    let single = |median| Ratio { median, lowest: median - NOISE, highest: median + NOISE };
    let Some((our_column, their_column)) = columns.split_once(" / ") else {
        let ratio = |row: &Row| match numbers(row, columns)?[..] {
            [median, lowest, highest] => Ok(Ratio { median, lowest, highest }),
            [median] => Ok(single(median)),
            _ => Err(format!("'{columns}' is no ratio in {row:?}").into()),
        };
        return select(tables, theirs, columns)?.iter().map(ratio).collect();
    };
    let ours = select(tables, ours, our_column)?;
    let theirs = select(tables, theirs, our_column)?;
    if ours.len() != theirs.len() {
        return Err(format!("{} rows are compared with {}", ours.len(), theirs.len()).into());
    }
    let ratio = |(ours, mut theirs): (Row, Row)| {
        // Several columns are named "peer". Each follows the one that it belongs to.
        let start = position(&theirs, our_column).unwrap_or_default();
        theirs.rotate_left(start);
        Ok(single(numbers(&ours, our_column)?[0] / numbers(&theirs, their_column)?[0]))
    };
    ours.into_iter().zip(theirs).map(ratio).collect()
}

/// The rows that have `column` and match `pattern`: at least one.
fn select<'a>(tables: &'a [Table], pattern: &str, column: &str) -> Result<Vec<Row<'a>>, Failure> {
    let regex = Regex::new(pattern)?;
    let mut selected = Vec::new();
    for table in tables {
        let title = table.section.as_deref().unwrap_or_default();
        let mut rows = table.rows();
        let header = rows.next().unwrap_or_default();
        for cells in rows.filter(|it| regex.is_match(&format!("{}; {title}", it.join("; ")))) {
            selected.push(header.iter().copied().zip(cells).collect());
        }
    }
    selected.retain(|row| position(row, column).is_some());
    if selected.is_empty() {
        return Err(format!("no row with the column '{column}' matches '{pattern}'").into());
    }
    Ok(selected)
}

fn position(row: &Row, column: &str) -> Option<usize> {
    row.iter().position(|(name, _)| column.split('#').next() == Some(name))
}

/// The numbers in a cell, for `COLUMN#N` from the Nth on: at least one.
fn numbers(row: &Row, column: &str) -> Result<Vec<f64>, Failure> {
    static NUMBER: LazyLock<Result<Regex, regex::Error>> =
        LazyLock::new(|| Regex::new(r"([0-9][0-9,]*(?:\.[0-9]+)?)( K\b| M\b| GiB|)"));
    let cell = row[position(row, column).ok_or(format!("no column '{column}'"))?].1;
    let first: usize = column.split_once('#').map_or(Ok(1), |(_, number)| number.parse())?;
    let mut numbers = Vec::new();
    for found in NUMBER.as_ref()?.captures_iter(cell).skip(first.saturating_sub(1)) {
        let scale = match &found[2] {
            " K" => 1e3,
            " M" => 1e6,
            // Sizes are compared in MiB.
            " GiB" => 1024.0,
            _ => 1.0,
        };
        numbers.push(found[1].replace(',', "").parse::<f64>()? * scale);
    }
    if numbers.is_empty() {
        return Err(format!("'{cell}' has no number for '{column}'").into());
    }
    Ok(numbers)
}

fn verdict(ratios: &[Ratio], is_more_better: bool) -> &'static str {
    let above = ratios.iter().filter(|ratio| ratio.lowest > 1.0).count();
    let below = ratios.iter().filter(|ratio| ratio.highest < 1.0).count();
    let (wins, losses) = if is_more_better { (above, below) } else { (below, above) };
    match (wins, ratios.len() - wins - losses, losses) {
        (0, _, 0) => "Level",
        (_, 0, 0) => "Better",
        (0, 0, _) => "Worse",
        (_, _, 0) => "Level or better",
        (0, _, _) => "Level or worse",
        _ => "Mixed",
    }
}

fn span(values: impl Iterator<Item = f64> + Clone) -> String {
    let lowest = two_decimals(values.clone().fold(f64::INFINITY, f64::min));
    let highest = two_decimals(values.fold(0.0, f64::max));
    if lowest == highest { lowest } else { format!("{lowest}–{highest}") }
}

fn two_decimals(value: f64) -> String {
    format!("{value:.2}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::parse;

    const TABLE: &str = "| load | ratio | p99 | peer | CPU | peer |\n|---|\n\
        | GET | 1.10 (0.90–1.20) | 1 | 2 | 1.5 K | 3,000 |\n\
        | SET | 2.00 (1.50–2.50) | 6 | 2 | 750 (9) | 3,000 |\n";

    #[test]
    fn further_quantities_appear_only_where_they_are_worse() {
        let quantities = "throughput = ratio | p99 = p99 / peer | CPU = CPU / peer";
        assert_eq!(
            compare(&parse(TABLE), quantities, "Redis | .").unwrap(),
            "Redis | Level or better | 1.10–2.00 times the throughput | p99 × 3.00 in 1 of 2 cases"
        );
    }

    #[test]
    fn a_higher_cost_than_another_row_is_worse() {
        let cells = compare(&parse(TABLE), "CPU = CPU / CPU", "SET | ^GET | ^SET").unwrap();
        assert_eq!(cells, "SET | Worse | 2.00 times the CPU | ");
    }

    #[test]
    fn a_missing_row_column_or_number_is_an_error() {
        let tables = parse(TABLE);
        assert!(compare(&tables, "CPU = CPU#2", "Redis | SET").is_ok());
        for (column, row) in [("CPU", "DEL"), ("p50", "SET"), ("CPU#2", "GET")] {
            let cells = compare(&tables, &format!("CPU = {column}"), &format!("Redis | {row}"));
            assert!(cells.is_err(), "{column} of {row}");
        }
    }
}
