//! Prints a line of server statistics or latencies at an interval.

use std::io::{Write, stdout};
use std::thread::sleep;
use std::time::{Duration, Instant};

use ferric_load::Histogram;

use super::format::Format;
use super::options::Options;
use crate::Outcome;
use crate::client::{Connection, text};
use crate::text_report::size;

const INTERVAL: Duration = Duration::from_secs(1);
/// Time between two round trips.
const PING_INTERVAL: Duration = Duration::from_millis(10);
/// Lines below one heading.
const LINES_PER_HEADING: u64 = 20;

/// `--stat`
pub(super) fn stats(connection: &mut Connection, options: &Options) -> Outcome<()> {
    let mut before = None;
    for line in 0..options.repeat.unwrap_or(u64::MAX) {
        if line > 0 {
            sleep(options.interval.unwrap_or(INTERVAL));
        }
        if line % LINES_PER_HEADING == 0 {
            writeln!(
                stdout(),
                "{:>12} {:>12} {:>8} {:>8}  requests",
                "keys",
                "memory",
                "clients",
                "blocked"
            )?;
        }
        let info = connection.ask(&["INFO"])?;
        let info = text(&info);
        let keys: u64 = info
            .lines()
            .filter_map(|line| line.split_once(":keys=")?.1.split(',').next()?.parse::<u64>().ok())
            .sum();
        let [memory, clients, blocked, requests] =
            ["used_memory:", "connected_clients:", "blocked_clients:", "total_commands_processed:"]
                .map(|name| {
                    info.lines()
                        .find_map(|line| line.strip_prefix(name)?.parse::<u64>().ok())
                        .unwrap_or(0)
                });
        let more = requests.saturating_sub(before.replace(requests).unwrap_or(requests));
        writeln!(
            stdout(),
            "{keys:12} {:>12} {clients:8} {blocked:8}  {requests} (+{more})",
            size(memory)
        )?;
    }
    Ok(())
}

/// `--latency`
pub(super) fn latency(connection: &mut Connection, options: &Options) -> Outcome<()> {
    for _ in 0..options.repeat.unwrap_or(u64::MAX) {
        let (mut times, began) = (Histogram::default(), Instant::now());
        loop {
            let sent = Instant::now();
            connection.ask(&["PING"])?;
            times.add(sent.elapsed());
            sleep(PING_INTERVAL);
            if began.elapsed() >= options.interval.unwrap_or(INTERVAL) {
                break;
            }
        }
        let [min, p50, p99, max] =
            [0.0, 0.5, 0.99, 1.0].map(|share| times.quantile(share).as_secs_f64() * 1e3);
        let line = match options.format {
            Format::Csv => format!("{min:.3},{p50:.3},{p99:.3},{max:.3}"),
            Format::Json => {
                format!(r#"{{"min":{min:.3},"p50":{p50:.3},"p99":{p99:.3},"max":{max:.3}}}"#)
            }
            Format::Human | Format::Raw => {
                format!("min {min:.3}  p50 {p50:.3}  p99 {p99:.3}  max {max:.3} ms")
            }
        };
        writeln!(stdout(), "{line}")?;
    }
    Ok(())
}
