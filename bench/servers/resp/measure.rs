//! Measuring one workload on one server.

use std::io::Write;
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use ferric_harness::machine::cpu_seconds;
use ferric_harness::server::Server;
use ferric_load::{Length, Load};

use crate::Failure;
use crate::matrix::{Client, Workload};

/// Pipelines per client in the calibration run, which estimates a server's speed.
const CALIBRATION_PIPELINES: u64 = 20;

/// Duration of the unmeasured run that replaces calibration when runs end by time.
const WARM_UP: Duration = Duration::from_millis(100);

/// Minimum and maximum number of requests in a run.
const REQUESTS: std::ops::RangeInclusive<u64> = 200..=50_000_000;

/// A run that ends by count is planned to last this many times its minimum, since rates vary.
const LENGTH_MARGIN: f64 = 1.2;

/// A server that is measured.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    pub port: u16,
    pub pid: u32,
}

impl Target {
    pub fn of(server: &Server) -> Target {
        Target { port: server.port(), pid: server.pid() }
    }
}

/// The result of a run, or the median of several.
#[derive(Debug, Clone, Copy, Default)]
pub struct Measured {
    /// Requests a second.
    pub rate: f64,
    /// Latency in milliseconds.
    pub p99: f64,
    /// CPU time of the server per request, user and system, in microseconds.
    pub cpu: f64,
}

impl Measured {
    /// The median of each field.
    pub fn median(runs: &[Measured]) -> Measured {
        let median = |field: fn(&Measured) -> f64| {
            let mut values: Vec<f64> = runs.iter().map(field).collect();
            values.sort_by(f64::total_cmp);
            values.get(values.len() / 2).copied().unwrap_or_default()
        };
        Measured {
            rate: median(|run| run.rate),
            p99: median(|run| run.p99),
            cpu: median(|run| run.cpu),
        }
    }
}

/// The length of a run that is expected to last at least `time`.
pub fn run_length(server: Target, load: &Workload, time: Duration) -> Result<Length, Failure> {
    if load.client == Client::Light && !load.command.consumes {
        measure(server, load, Length::Time(WARM_UP.min(time)))?;
        return Ok(Length::Time(time));
    }
    let trial = u64::from(load.clients) * u64::from(load.pipeline) * CALIBRATION_PIPELINES;
    // Handshakes would dominate a short calibration over TLS and so make the runs too short. They
    // take the same time at any depth, so the minimum is counted in pipelines.
    let fewest = if load.tls_port.is_some() {
        20_000 * u64::from(load.pipeline)
    } else {
        load.keys().min(2_000)
    };
    let first = measure(server, load, Length::Requests(trial.max(fewest)))?;
    // Connecting takes much of so short a run, which therefore understates the rate.
    let longer = (first.rate * time.as_secs_f64() / 5.0) as u64;
    let measured = measure(server, load, Length::Requests(longer.max(trial).max(fewest)))?;
    Ok(planned_length(measured.rate, time))
}

fn planned_length(rate: f64, time: Duration) -> Length {
    let wanted = rate * time.as_secs_f64() * LENGTH_MARGIN;
    Length::Requests((wanted as u64).clamp(*REQUESTS.start(), *REQUESTS.end()))
}

/// The first result of `run` that has lasted `time` or has had the maximum of requests. Each
/// shorter run raises `length`.
pub fn lasting(
    time: Duration,
    length: &mut Length,
    mut run: impl FnMut(Length) -> Result<Measured, Failure>,
) -> Result<Measured, Failure> {
    loop {
        let measured = run(*length)?;
        let needed = ((measured.rate * time.as_secs_f64()) as u64).min(*REQUESTS.end());
        if !matches!(*length, Length::Requests(sent) if sent < needed) {
            return Ok(measured);
        }
        *length = planned_length(measured.rate, time);
    }
}

/// Creates the data that a workload needs: each of its keys is written three times, on average.
pub fn fill(server: Target, load: &Workload) -> Result<(), Failure> {
    fill_with(server, load, load.keys() * 3)
}

fn fill_with(server: Target, load: &Workload, requests: u64) -> Result<(), Failure> {
    for words in load.command.fill {
        // Every client sends a whole pipeline, which with large values would be gigabytes.
        let pipeline = (requests / 1000).clamp(1, 64) as u32;
        let filling = Workload { pipeline, clients: 50, ..*load };
        benchmark(server, &filling, words, Length::Requests(requests))?;
    }
    Ok(())
}

/// Runs a workload once.
pub fn measure(server: Target, load: &Workload, length: Length) -> Result<Measured, Failure> {
    if load.command.consumes
        && let Length::Requests(requests) = length
    {
        fill_with(server, load, requests)?;
    }
    let before = cpu_seconds(server.pid)?;
    let (requests, [rate, p99]) = benchmark(server, load, load.command.words, length)?;
    let cpu = (cpu_seconds(server.pid)? - before) * 1e6 / requests as f64;
    Ok(Measured { rate, p99, cpu })
}

/// Sends `words`. Returns the number of requests, their rate and the p99 latency.
fn benchmark(
    server: Target,
    load: &Workload,
    words: &[&str],
    length: Length,
) -> Result<(u64, [f64; 2]), Failure> {
    if let (Client::RedisBenchmark, Length::Requests(requests)) = (load.client, length) {
        return Ok((requests, redis_benchmark(server, load, words, requests)?));
    }
    let Workload { value, pipeline: depth, clients, .. } = *load;
    let load = Load { words, closing: &[], value, numbers: load.keys(), depth };
    let connect = |_| {
        let stream = TcpStream::connect(("127.0.0.1", server.port))?;
        stream.set_nodelay(true).map(|()| stream.into())
    };
    let sockets = (0..clients).map(connect).collect::<Result<_, _>>()?;
    let outcome = ferric_load::run(sockets, &load, length)?;
    let milliseconds = |quantile| outcome.latency.quantile(quantile).as_secs_f64() * 1e3;
    Ok((outcome.requests, [outcome.rate, milliseconds(0.99)]))
}

fn redis_benchmark(
    server: Target,
    load: &Workload,
    words: &[&str],
    requests: u64,
) -> Result<[f64; 2], Failure> {
    // redis-benchmark ignores -d for custom commands. The last argument is read from standard
    // input, because a large one exceeds the system's limit.
    let value = "x".repeat(load.value as usize);
    let mut words: Vec<&str> =
        words.iter().map(|&word| if word == "__data__" { &value } else { word }).collect();
    let piped = words.pop_if(|last| *last == value);
    let mut child = Command::new("redis-benchmark")
        .args(["-h", "127.0.0.1", "-p", &load.tls_port.unwrap_or(server.port).to_string(), "--csv"])
        .args(if load.tls_port.is_some() { &["--tls", "--insecure"][..] } else { &[] })
        .args(["-P", &load.pipeline.to_string(), "-c", &load.clients.to_string()])
        .args(["-n", &requests.to_string(), "-r", &load.keys().to_string()])
        .args(piped.map(|_| "-x"))
        .args(words)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    if let Some((mut stdin, piped)) = child.stdin.take().zip(piped) {
        stdin.write_all(piped.as_bytes())?;
    }
    let output = child.wait_with_output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    if !output.status.success() || text.contains("rror from server") {
        return Err(format!("redis-benchmark failed: {text}{errors}").into());
    }
    parse(&text).ok_or_else(|| format!("redis-benchmark printed:\n{text}{errors}").into())
}

/// Requests a second and the p99 latency, from a heading and one line of CSV.
fn parse(csv: &str) -> Option<[f64; 2]> {
    let cells = |line: &str| -> Vec<String> {
        line.split("\",\"").map(|cell| cell.trim_matches('"').to_owned()).collect()
    };
    let heading = csv.lines().find(|line| line.starts_with("\"test\""))?;
    let names = cells(heading);
    let values = cells(csv.lines().rfind(|line| line.starts_with('"') && *line != heading)?);
    let value = |name: &str| {
        let index = names.iter().position(|other| other == name)?;
        values.get(index)?.parse().ok()
    };
    Some([value("rps")?, value("p99_latency_ms")?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn csv_is_read_by_column_names() {
        let csv = "\"test\",\"rps\",\"avg_latency_ms\",\"p50_latency_ms\",\"p99_latency_ms\"\n\
                   \"MSET (10 keys)\",\"1234.50\",\"0.9\",\"0.255\",\"1.500\"\n";
        assert_eq!(parse(csv), Some([1234.5, 1.5]));
        assert_eq!(parse("Error\n"), None);
    }

    #[test]
    fn a_run_that_ends_early_is_repeated_with_more_requests() {
        let requests_sent = |rate| {
            let mut sent = Vec::new();
            let run = |length| {
                let Length::Requests(requests) = length else { panic!("it ends by count") };
                sent.push(requests);
                Ok(Measured { rate, ..Measured::default() })
            };
            lasting(Duration::from_secs(5), &mut Length::Requests(1_000), run).expect("measured");
            sent
        };
        assert_eq!(requests_sent(200.0), [1_000]);
        assert_eq!(requests_sent(500.0), [1_000, 3_000]);
        assert_eq!(requests_sent(1e9), [1_000, *REQUESTS.end()]);
    }

    #[test]
    fn medians_are_taken_field_by_field() {
        let run = |rate, cpu| Measured { rate, cpu, ..Measured::default() };
        let median = Measured::median(&[run(1.0, 9.0), run(3.0, 7.0), run(2.0, 8.0)]);
        assert_eq!((median.rate, median.cpu), (2.0, 8.0));
    }
}
