//! `bench`: measures the throughput and latency of a server, or compares several.

mod options;

use std::ffi::OsString;
use std::io::{self, Write, stdout};
use std::time::Duration;

use ferric_load::{Histogram, Load};
pub(crate) use options::HELP;
use options::{Options, Output};

use crate::client::Connection;
use crate::{EXIT_OK, Outcome, print};

/// Width in characters of the bar of a histogram row that holds all requests.
const BAR_WIDTH: f64 = 50.0;

/// All runs of a command on a server.
#[derive(Default)]
struct Measurement {
    server: String,
    requests: u64,
    rates: Vec<f64>,
    latency: Histogram,
}

impl Measurement {
    fn median_rate(&self) -> f64 {
        let mut rates = self.rates.clone();
        rates.sort_by(f64::total_cmp);
        rates[rates.len() / 2]
    }

    /// p50, p99, p99.9 and the maximum, in milliseconds.
    fn quantiles(&self) -> [f64; 4] {
        [0.5, 0.99, 0.999, 1.0].map(|share| self.latency.quantile(share).as_secs_f64() * 1e3)
    }
}

/// Runs the command, and returns the exit status.
pub(crate) fn run(words: &[OsString]) -> Outcome<u8> {
    let Some(options) = options::parse(words)? else { return Ok(print(HELP, EXIT_OK)) };
    if options.output == Output::Csv {
        writeln!(stdout(), "command,server,requests,per_second,p50_ms,p99_ms,p999_ms,max_ms")?;
    }
    for command in &options.commands {
        let results = measure(command, &options)?;
        match options.output {
            Output::Csv => results.iter().try_for_each(|result| csv(&command[0], result))?,
            Output::Table | Output::Histograms => table(&command[0], &results, &options)?,
        }
        if options.output == Output::Histograms {
            results.iter().try_for_each(histogram)?;
        }
    }
    Ok(EXIT_OK)
}

/// The servers take turns, so that other load on the machine affects all of them equally.
fn measure(command: &[String], options: &Options) -> Outcome<Vec<Measurement>> {
    let words: Vec<&str> = command.iter().map(String::as_str).collect();
    let closing: Vec<&str> = options.closing.split_whitespace().collect();
    let Options { value, depth, numbers, .. } = *options;
    let load = Load { words: &words, closing: &closing, value, numbers: numbers.into(), depth };
    let named = options
        .servers
        .iter()
        .map(|server| Measurement { server: server.to_string(), ..Measurement::default() });
    let mut results: Vec<Measurement> = named.collect();
    for _ in 0..options.runs {
        for (server, result) in options.servers.iter().zip(&mut results) {
            let sockets =
                (0..options.clients).map(|_| Connection::open(server).map(Connection::into_socket));
            let outcome = ferric_load::run(sockets.collect::<Outcome<_>>()?, &load, options.length);
            let outcome = outcome.map_err(|error| format!("{server}: {error}"))?;
            result.requests += outcome.requests;
            result.rates.push(outcome.rate);
            result.latency.merge(&outcome.latency);
        }
    }
    Ok(results)
}

fn csv(name: &str, result: &Measurement) -> io::Result<()> {
    let times = result.quantiles().map(|ms| format!("{ms:.3}")).join(",");
    writeln!(
        stdout(),
        "{name},{},{},{:.0},{times}",
        result.server,
        result.requests,
        result.median_rate()
    )
}

fn table(name: &str, results: &[Measurement], options: &Options) -> io::Result<()> {
    let Options { clients, depth, value, runs, .. } = options;
    writeln!(
        stdout(),
        "{name}: clients {clients}, pipeline {depth}, value {value} B, runs {runs}"
    )?;
    let width = results.iter().map(|result| result.server.len()).max().unwrap_or(0);
    writeln!(stdout(), "  {:width$}  requests/s      p50      p99    p99.9   max ms", "")?;
    for result in results {
        let times = result.quantiles().map(|ms| format!("{ms:9.3}")).concat();
        writeln!(stdout(), "  {:width$}{:12.0}{times}", result.server, result.median_rate())?;
    }
    for other in &results[1..] {
        let ratio = results[0].median_rate() / other.median_rate();
        writeln!(
            stdout(),
            "  {} has {ratio:.2} times the throughput of {}",
            results[0].server,
            other.server
        )?;
    }
    writeln!(stdout())
}

/// A row for 10, 20, 50, 100 … µs, from the first that has a request to the last.
fn histogram(result: &Measurement) -> io::Result<()> {
    writeln!(stdout(), "  {}", result.server)?;
    let mut below = 0.0;
    for micros in (1..10).flat_map(|power| [1, 2, 5].map(|digit| digit * 10u64.pow(power))) {
        let within = result.latency.share_within(Duration::from_micros(micros));
        if within > 0.0 && below < 1.0 {
            let (ms, share) = (micros as f64 / 1e3, within - below);
            writeln!(
                stdout(),
                "  <= {ms:5} ms {:7.3} % {}",
                share * 100.0,
                "#".repeat((share * BAR_WIDTH).round() as usize)
            )?;
        }
        below = within;
    }
    writeln!(stdout())
}
