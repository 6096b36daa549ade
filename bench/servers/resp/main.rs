//! FerricStore and redis-server side by side: throughput, latency and CPU time of RESP commands.
//!
//! ```text
//! bench-resp [--quick | --types] [--light | --tls] [--runs N] [--milliseconds N] [--only durable|everysec|memory]
//!            [--command NAME,NAME…] [--pipeline N,N…] [--clients N,N…] [--value N,N…] [--out FILE]
//!            [--server PATH|redis] [--io uring|posix] [--shards N] [--peers PROGRAM,PROGRAM…]
//! ```
//!
//! The client is redis-benchmark, or a lighter one (`--light`). The compared servers are measured
//! in turn, so that background load affects all of them alike. See the folder's README.

mod matrix;
mod measure;
mod table;
mod types;

use std::fs;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use ferric_bench_servers::{floor, is_selected, suspend, take_turn};
use ferric_harness::contest::{self, Contestants};
use ferric_harness::machine;
use ferric_harness::options::Options;
use ferric_harness::report::{median, paired_ratio};
use ferric_harness::server::Scratch;
use matrix::{Client, Contest, SET, Workload};
use measure::{Measured, Target, fill, lasting, measure, run_length};
use table::{FloorResult, Report, Row};

type Failure = Box<dyn std::error::Error>;

/// Runs of which the median is taken.
const RUNS: u64 = 3;

/// Minimum duration of a run.
const RUN_MS: u64 = 2000;

/// Time for what servers do in the background after their start, such as preparing files.
const START_UP: Duration = Duration::from_secs(1);

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench-resp: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<(), Failure> {
    let options = Options::from_process(
        &[
            &["runs", "milliseconds", "only", "command", "pipeline", "clients", "value", "out"],
            contest::OPTIONS,
        ]
        .concat(),
        &["quick", "types", "large", "light", "tls"],
    )?;
    let runs = options.number("runs")?.unwrap_or(RUNS).max(1);
    let time = Duration::from_millis(options.number("milliseconds")?.unwrap_or(RUN_MS));
    if options.has("light") && options.has("tls") {
        return Err("--tls needs redis-benchmark: omit --light".into());
    }
    let client = if options.has("light") { Client::Light } else { Client::RedisBenchmark };
    let mut report = Report::new(client, runs, time);
    for contest in Contest::ALL {
        if is_selected(&options, "only", contest.name()) {
            let workloads = match options.has("large") {
                true => matrix::large(contest),
                false => matrix::workloads(contest, options.has("quick"), options.has("types")),
            };
            let wanted = workloads.into_iter().filter(|workload| is_wanted(workload, &options));
            let workloads: Vec<Workload> =
                wanted.map(|workload| Workload { client, ..workload }).collect();
            run_contest(contest, &workloads, &options, &mut report)?;
        }
    }
    let text = report.to_markdown();
    match options.text("out") {
        Some(path) => write(Path::new(path), &text)?,
        None => {
            let kind = if options.has("types") { "types" } else { "resp" };
            let name = format!("bench/results/{kind}-{}.md", machine::date());
            write(Path::new(&name), &text)?;
        }
    }
    Ok(())
}

/// Whether the options select a workload. Without a filter, all are selected.
fn is_wanted(workload: &Workload, options: &Options) -> bool {
    is_selected(options, "command", workload.command.name)
        && is_selected(options, "clients", &workload.clients.to_string())
        && is_selected(options, "pipeline", &workload.pipeline.to_string())
        && is_selected(options, "value", &workload.value.to_string())
}

fn write(path: &Path, text: &str) -> Result<(), Failure> {
    if let Some(parent) = path.parent() {
        fs::create_dir_all(parent)?;
    }
    fs::write(path, text)?;
    println!("{text}\nwritten to {}", path.display());
    Ok(())
}

/// Measures all workloads of a contest.
fn run_contest(
    contest: Contest,
    workloads: &[Workload],
    options: &Options,
    report: &mut Report,
) -> Result<(), Failure> {
    let (ours, theirs) = contest.durabilities();
    let servers = Contestants::start(options, ours, theirs)?;
    report.begin(contest, servers.describe()?);
    std::thread::sleep(START_UP);
    servers.all().iter().try_for_each(suspend)?;
    let floor_dir = Scratch::new("floor")?;
    // The floor speaks no TLS.
    let has_floor = contest == Contest::Durable && !options.has("tls");
    let floor = has_floor.then(|| floor::start(floor_dir.path())).transpose()?;
    let floor = floor.map(|port| Target { port, pid: std::process::id() });
    let mut filled = None;
    for workload in workloads {
        let needed = Some((workload.command.fill, workload.value));
        if filled != needed && !workload.command.consumes {
            for server in servers.all() {
                take_turn(server, || fill(Target::of(server), workload))?;
            }
            filled = needed;
        }
        let floor = floor.filter(|_| workload.command == SET);
        let row = compare(workload, &servers, floor, report.runs, report.time)?;
        println!("{}: {}", contest.name(), row.summary());
        report.add(row);
    }
    Ok(())
}

/// Measures one workload on all servers, in turn.
fn compare(
    workload: &Workload,
    servers: &Contestants,
    floor: Option<Target>,
    runs: u64,
    time: Duration,
) -> Result<Row, Failure> {
    let on = |at| Workload { tls_port: servers.tls_port(at), ..*workload };
    let all = servers.all().iter().enumerate();
    let lengths =
        all.map(|(at, server)| take_turn(server, || run_length(Target::of(server), &on(at), time)));
    let mut lengths = lengths.collect::<Result<Vec<_>, _>>()?;
    let mut floor_length = lengths[0];
    let mut floor_rates = Vec::new();
    let results = servers.in_turn(runs, |at, server| {
        // Just before FerricStore's turn.
        if let Some(floor) = floor.filter(|_| at == 0) {
            let run = |length| measure(floor, workload, length);
            floor_rates.push(lasting(time, &mut floor_length, run)?.rate);
        }
        let run = |length| measure(Target::of(server), &on(at), length);
        take_turn(server, || lasting(time, &mut lengths[at], run))
    })?;
    let lowest = |of: fn(Measured) -> f64| {
        of(Measured::median(results.best_peer(|runs| -of(Measured::median(runs)))))
    };
    let theirs = results.best_peer(|runs| Measured::median(runs).rate);
    let rate = |run: &Measured| run.rate;
    Ok(Row {
        workload: *workload,
        ours: Measured::median(&results.ours),
        theirs: Measured {
            rate: Measured::median(theirs).rate,
            p99: lowest(|run| run.p99),
            cpu: lowest(|run| run.cpu),
        },
        ratio: paired_ratio(results.ours.iter().map(rate), theirs.iter().map(rate)),
        floor: floor.map(|_| FloorResult {
            rate: median(floor_rates.iter().copied()),
            ratio: paired_ratio(results.ours.iter().map(rate), floor_rates),
        }),
    })
}
