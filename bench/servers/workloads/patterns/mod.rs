//! Measures the CPU time and the written bytes of common patterns, each at two sizes.

mod table;

use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use ferric_bench_servers::{peers, written_bytes};
use ferric_harness::client::{Client, encode};
use ferric_harness::machine::{self, cpu_seconds};
use ferric_harness::options::Options;
use ferric_harness::report::{Report, median, short};
use ferric_harness::server::{Durability, Product, Scratch, Server, Settings};
use ferric_resp::Value;

use crate::Failure;
use table::{Command, PATTERNS, Pattern, Scale};

/// The name that selects the patterns among the workloads.
pub const NAME: &str = "patterns";

/// Leaves the background work that follows the loading of data out of the measurement.
const SETTLING_TIME: Duration = Duration::from_secs(1);
/// Few enough that their replies fit into the socket's buffers.
const MAX_UNANSWERED_COMMANDS: usize = 1_000;
/// Idle connections are opened in steps that fit into the listener's backlog.
const CONNECTIONS_PER_STEP: u64 = 100;

/// The cost of one operation.
struct Cost {
    cpu_us: f64,
    bytes: f64,
}

/// The server refused a command, as Redis 7.0 does with `HEXPIRE`.
struct Refusal(String);

/// Adds a table of all patterns to the report, with the first of `--peers` as the peer.
pub fn compare(
    options: &Options,
    runs: u64,
    duration: Duration,
    report: &mut Report,
) -> Result<(), Failure> {
    let mut ours = Settings::new(options.product("server"), Durability::Synced, Default::default());
    ours.shards = options.number("shards")?.unwrap_or(0).try_into()?;
    ours.more.extend(options.text("io").map(|io| ("FERRICSTORE_IO".into(), io.into())));
    let contestants = [ours, peers(options, Durability::Synced).swap_remove(0)];
    let mut names = [String::new(), String::new()];
    let mut rows = Vec::new();
    for pattern in PATTERNS {
        for size in pattern.sizes {
            let mut costs = Vec::new();
            for (settings, name) in contestants.iter().zip(&mut names) {
                // A server of its own, so that no background work of another pattern is counted.
                let data = Scratch::new("bench")?;
                let settings = Settings { data_dir: data.path().join("data"), ..settings.clone() };
                let server = Server::start(for_pattern(settings, pattern, size))?;
                *name = machine::server(&server)?;
                costs.push(match measure(&server, pattern, size, runs, duration)? {
                    Ok(cost) => cost,
                    Err(Refusal(text)) => {
                        eprintln!("{name} refuses {}: {text}", pattern.name);
                        Cost { cpu_us: f64::NAN, bytes: f64::NAN }
                    }
                });
            }
            let mut row = vec![format!("{}, {size} {}", pattern.name, pattern.unit)];
            row.extend(costs.iter().map(|cost| short(cost.cpu_us)));
            row.extend(costs.iter().map(|cost| short(cost.bytes)));
            println!("{}", row.join(" | "));
            rows.push(row);
        }
    }
    report.section("Patterns: FerricStore `quorum`, peer `appendfsync always`");
    report.paragraph(&format!("{}. The figures are per operation.", names.join(" beside ")));
    report.table(&["pattern", "CPU, µs", "peer", "bytes written", "peer"], &rows);
    Ok(())
}

fn for_pattern(mut settings: Settings, pattern: &Pattern, size: u64) -> Settings {
    let (name, value) = match pattern.scale {
        Scale::Data | Scale::Batch => return settings,
        Scale::IdleConnections => ("maxclients", size + CONNECTIONS_PER_STEP),
        Scale::Databases => ("databases", size),
    };
    let name = match settings.product {
        Product::Redis => name.to_owned(),
        _ => format!("FERRICSTORE_{}", name.to_uppercase()),
    };
    settings.more.push((name, value.to_string()));
    settings
}

/// The median of `runs` runs.
fn measure(
    server: &Server,
    pattern: &Pattern,
    size: u64,
    runs: u64,
    duration: Duration,
) -> Result<Result<Cost, Refusal>, Failure> {
    let mut client = server.connect()?;
    let mut idle = Vec::new();
    for n in 0..if pattern.scale == Scale::IdleConnections { size } else { 0 } {
        idle.push(TcpStream::connect(("127.0.0.1", server.port()))?);
        if n.is_multiple_of(CONNECTIONS_PER_STEP) {
            server.connect()?.call(&["PING"])?;
        }
    }
    if let Some(refusal) = send(&mut client, &(pattern.data)(size))? {
        return Ok(Err(refusal));
    }
    thread::sleep(SETTLING_TIME);
    let mut costs = Vec::new();
    let mut next = 0;
    for _ in 0..runs {
        let first = next;
        let cpu_before = cpu_seconds(server.pid())?;
        let written_before = written_bytes(server.pid())?;
        let began = Instant::now();
        while began.elapsed() < duration {
            let numbers = next..next + pattern.depth;
            let commands: Vec<_> = numbers.flat_map(|n| (pattern.operation)(n, size)).collect();
            if let Some(refusal) = send(&mut client, &commands)? {
                return Ok(Err(refusal));
            }
            next += pattern.depth;
        }
        let cpu = cpu_seconds(server.pid())? - cpu_before;
        let written = written_bytes(server.pid())? - written_before;
        let count = ((next - first) * if pattern.scale == Scale::Batch { size } else { 1 }) as f64;
        costs.push(Cost { cpu_us: cpu * 1e6 / count, bytes: written as f64 / count });
    }
    let cpu_us = median(costs.iter().map(|cost| cost.cpu_us));
    Ok(Ok(Cost { cpu_us, bytes: median(costs.iter().map(|cost| cost.bytes)) }))
}

/// Sends the commands in pipelines, up to the first error reply.
fn send(client: &mut Client, commands: &[Command]) -> Result<Option<Refusal>, Failure> {
    for pipeline in commands.chunks(MAX_UNANSWERED_COMMANDS) {
        let mut bytes = Vec::new();
        pipeline.iter().for_each(|command| encode(&mut bytes, command));
        client.send(&bytes)?;
        for _ in pipeline {
            if let Some(refusal) = refusal_in(&client.reply()?.value) {
                return Ok(Some(refusal));
            }
        }
    }
    Ok(None)
}

fn refusal_in(reply: &Value) -> Option<Refusal> {
    match reply {
        Value::Error(text) => Some(Refusal(String::from_utf8_lossy(text).into_owned())),
        Value::Array(replies) => replies.iter().find_map(refusal_in),
        _ => None,
    }
}
