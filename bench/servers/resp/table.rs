//! Results as Markdown.

use std::fmt::Write;
use std::time::Duration;

use ferric_harness::machine;
use ferric_harness::report::short;

use crate::matrix::{Client, Contest, Workload};
use crate::measure::Measured;

/// One workload on both servers.
pub struct Row {
    pub workload: Workload,
    pub ours: Measured,
    pub theirs: Measured,
    /// The ratio of the rates, with its spread.
    pub ratio: String,
    pub floor: Option<FloorResult>,
}

/// The rate of the server that only logs requests, and FerricStore's ratio to it.
pub struct FloorResult {
    pub rate: f64,
    pub ratio: String,
}

impl Row {
    /// A progress line.
    pub fn summary(&self) -> String {
        let Workload { command, value, pipeline, clients, .. } = self.workload;
        format!(
            "{} {value} B, pipeline {pipeline}, {clients} clients: {:.0} and {:.0} a second, {}",
            command.name, self.ours.rate, self.theirs.rate, self.ratio
        )
    }
}

struct Section {
    contest: Contest,
    servers: String,
    rows: Vec<Row>,
}

/// All results of a run.
pub struct Report {
    client: Client,
    pub runs: u64,
    pub time: Duration,
    sections: Vec<Section>,
}

impl Report {
    pub fn new(client: Client, runs: u64, time: Duration) -> Report {
        Report { client, runs, time, sections: Vec::new() }
    }

    /// Starts a section for a contest.
    pub fn begin(&mut self, contest: Contest, servers: String) {
        self.sections.push(Section { contest, servers, rows: Vec::new() });
    }

    /// Adds a row to the current section.
    pub fn add(&mut self, row: Row) {
        if let Some(section) = self.sections.last_mut() {
            section.rows.push(row);
        }
    }

    /// The whole report.
    pub fn to_markdown(&self) -> String {
        let mut text = String::from("# RESP: FerricStore and redis-server side by side\n\n");
        // Writing to a String cannot fail.
        let _ = writeln!(
            text,
            "{}; {}. Client: {} on the same machine, 100,000 keys or as many as hold 100 MB. \
             Medians of {} runs \
             of at least {:.1} s, the servers in turn. CPU: user and system time of the server per \
             request. An MSET sets ten keys. What a command needs is filled first, with three \
             random writes for each key, field or member.",
            machine::date(),
            machine::description(),
            match self.client {
                Client::RedisBenchmark => "redis-benchmark",
                Client::Light => "bench-resp itself (`--light`)",
            },
            self.runs,
            self.time.as_secs_f64()
        );
        for section in &self.sections {
            let _ = write!(text, "\n## {}\n\n{}\n\n", section.contest.title(), section.servers);
            let has_floor = section.rows.iter().any(|row| row.floor.is_some());
            for (usual, of_floor) in HEADING {
                let _ = writeln!(text, "{usual}{}", if has_floor { of_floor } else { "" });
            }
            for row in &section.rows {
                write_row(&mut text, row);
                match &row.floor {
                    Some(floor) => _ = write!(text, " {} | {} |", short(floor.rate), floor.ratio),
                    None if has_floor => text.push_str(" – | – |"),
                    None => {}
                }
                text.push('\n');
            }
        }
        text
    }
}

/// The two lines of a table's heading, each with its continuation for the floor.
const HEADING: [(&str, &str); 2] = [
    (
        "| command | pipeline | clients | requests/s | peer | ratio | p99, ms | peer | CPU, µs | peer |",
        " floor | ratio to floor |",
    ),
    ("|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|", "--:|--:|"),
];

fn write_row(text: &mut String, row: &Row) {
    let Workload { command, value, pipeline, clients, .. } = row.workload;
    let value = if command.sized { format!(", {value} B") } else { String::new() };
    let (name, rest) = command.name.split_at(command.name.find(' ').unwrap_or(command.name.len()));
    let (ours, theirs) = (row.ours, row.theirs);
    // Writing to a String cannot fail.
    let _ = write!(
        text,
        "| {}{rest}{value} | {pipeline} | {clients} | {} | {} | {} | {} | {} | {} | {} |",
        name.to_uppercase(),
        short(ours.rate),
        short(theirs.rate),
        row.ratio,
        short(ours.p99),
        short(theirs.p99),
        short(ours.cpu),
        short(theirs.cpu),
    );
}
