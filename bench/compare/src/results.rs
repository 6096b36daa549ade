//! Measurements of several runs, by row and column.

use std::collections::BTreeMap;

use ferric_harness::report::{Report, median};

/// A table that collects measurements.
pub struct Results {
    columns: Vec<String>,
    /// Row names, in insertion order.
    rows: Vec<String>,
    samples: BTreeMap<(usize, usize), Vec<f64>>,
}

impl Results {
    /// An empty table.
    pub fn new<C: Into<String>>(columns: impl IntoIterator<Item = C>) -> Results {
        let columns = columns.into_iter().map(Into::into).collect();
        Results { columns, rows: Vec::new(), samples: BTreeMap::new() }
    }

    /// Adds the measurement of one run.
    pub fn add(&mut self, row: &str, column: &str, sample: f64) {
        eprintln!("{row}: {column}: {sample:.2}");
        let row = position(&mut self.rows, row);
        let column = position(&mut self.columns, column);
        self.samples.entry((row, column)).or_default().push(sample);
    }

    /// Adds the table of all medians to a report.
    pub fn publish(&self, report: &mut Report, show: fn(f64) -> String) {
        let mut heading = vec!["store"];
        heading.extend(self.columns.iter().map(String::as_str));
        let rows: Vec<Vec<String>> = (0..self.rows.len())
            .map(|row| {
                let cell = |column| {
                    let samples = self.samples.get(&(row, column)).cloned().unwrap_or_default();
                    show(median(samples))
                };
                let cells = (0..self.columns.len()).map(cell);
                std::iter::once(self.rows[row].clone()).chain(cells).collect()
            })
            .collect();
        report.table(&heading, &rows);
    }
}

/// The index of `name` in `names`, appending it if it is missing.
fn position(names: &mut Vec<String>, name: &str) -> usize {
    names.iter().position(|known| known == name).unwrap_or_else(|| {
        names.push(name.to_owned());
        names.len() - 1
    })
}
