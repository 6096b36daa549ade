//! Benchmarks real client applications on FerricStore and redis-server in turn. `--help` lists the
//! options; see bench/README.md.

mod commands;
mod patterns;
mod phase;

use std::process::ExitCode;
use std::time::Duration;

use ferric_bench_servers::is_selected;
use ferric_bench_servers::workloads::{Line, WORKLOADS, Workload, replay};
use ferric_harness::client::Client;
use ferric_harness::contest::{self, Contestants};
use ferric_harness::machine;
use ferric_harness::options::{Options, program};
use ferric_harness::report::{Report, median, paired_ratio, short};
use ferric_harness::server::{Durability, Server};
use ferric_resp::Value;

use commands::Calls;
use phase::{Meter, Phase};

type Failure = Box<dyn std::error::Error>;

const HELP: &str = "bench-workloads [--only NAME,NAME… | --replay NAME,NAME… [--port N]] \
    [--durability async|quorum] [--runs N (3)] [--seconds N (1)] [--out FILE] \
    [--server PATH|redis] [--io uring|posix] [--shards N] [--peers PROGRAM,PROGRAM…]";

/// The duration of a trace's phases.
const TRACE_MS: u32 = 1000;

/// Maximum number of commands listed per workload.
const MAX_LISTED_COMMANDS: usize = 12;

/// Option value, section title, FerricStore's durability and Redis's durability.
const CONTESTS: [(&str, &str, Durability, Durability); 2] = [
    (
        "async",
        "FerricStore `async`, peers without persistence",
        Durability::Soon,
        Durability::Never,
    ),
    (
        "quorum",
        "FerricStore `quorum`, peers `appendfsync always`",
        Durability::Synced,
        Durability::Synced,
    ),
];

/// The benchmark's parameters.
struct Measurement {
    workloads: Vec<&'static Workload>,
    replay: bool,
    runs: u64,
    seconds: f64,
}

/// The result of a phase, and its command statistics.
struct Replayed {
    phase: Phase,
    calls: Vec<Calls>,
}

/// The runs of a workload on one server.
type Runs = [Vec<Replayed>];

fn main() -> ExitCode {
    program("bench-workloads", HELP, run)
}

fn run() -> Result<(), Failure> {
    let options = Options::from_process(
        &[&["only", "replay", "port", "durability", "runs", "seconds", "out"], contest::OPTIONS]
            .concat(),
        &[],
    )?;
    let measurement = Measurement {
        workloads: chosen(options.text("replay").or(options.text("only")))?,
        replay: options.has("replay"),
        runs: options.number("runs")?.unwrap_or(3).max(1),
        seconds: options.number("seconds")?.unwrap_or(1).max(1) as f64,
    };
    let has_other_mode =
        measurement.replay || options.has("port") || options.text("durability") == Some("async");
    let names = options.text("replay").or(options.text("only")).unwrap_or_default();
    if has_other_mode && names.split(',').any(|name| name == patterns::NAME) {
        return Err("the patterns cannot run with --replay, --port or --durability async".into());
    }
    if let Some(port) = options.number("port")? {
        return measurement.on_running_server(u16::try_from(port)?);
    }
    let mut report = Report::new("Programs as people run them");
    report.paragraph(&format!(
        "{}; {}. The programs are on the same machine. Medians of {} runs, the servers in turn{}. µs: processor \
         time of the server for each.",
        machine::date(),
        machine::description(),
        measurement.runs,
        if measurement.replay { "; traces of the programs, not themselves" } else { "" },
    ));
    let durability = options.text("durability");
    for (name, title, ours, theirs) in CONTESTS {
        if durability.is_none_or(|wanted| wanted == name) && !measurement.workloads.is_empty() {
            let servers = Contestants::start(&options, ours, theirs)?;
            report.section(title);
            measurement.compare(&servers, &mut report)?;
        }
    }
    if !has_other_mode && is_selected(&options, "only", patterns::NAME) {
        let duration = Duration::from_secs_f64(measurement.seconds);
        patterns::compare(&options, measurement.runs, duration, &mut report)?;
    }
    report.publish(options.text("out"))?;
    Ok(())
}

/// The workloads with these comma-separated names; all of them for `None`.
fn chosen(names: Option<&str>) -> Result<Vec<&'static Workload>, String> {
    let Some(names) = names else { return Ok(WORKLOADS.iter().collect()) };
    let find = |name: &str| {
        WORKLOADS.iter().find(|workload| workload.name == name).ok_or_else(|| {
            let known: Vec<_> = WORKLOADS.iter().map(|workload| workload.name).collect();
            format!("there is no workload '{name}', but {}, {}", known.join(", "), patterns::NAME)
        })
    };
    names.split(',').filter(|name| *name != patterns::NAME).map(find).collect()
}

impl Measurement {
    /// Runs the workloads on all servers and adds the results to the report.
    fn compare(&self, servers: &Contestants, report: &mut Report) -> Result<(), Failure> {
        let (mut rows, mut commands) = (Vec::new(), Vec::new());
        for workload in &self.workloads {
            let trace = self.replay.then(|| workload.trace(TRACE_MS)).transpose()?;
            let results = servers
                .in_turn(self.runs, |_, server| self.measure(workload, trace.as_deref(), server))?;
            let our_runs = &results.ours;
            for (at, phase) in our_runs[0].iter().enumerate() {
                let figures = |runs: &Runs, of: fn(&Phase) -> f64| {
                    median(runs.iter().filter_map(|run| Some(of(&run.get(at)?.phase))))
                };
                let their_runs = results.best_peer(|runs| figures(runs, |phase| phase.rate));
                let (mine, other) = (
                    figures(our_runs, |phase| phase.rate),
                    figures(their_runs, |phase| phase.rate),
                );
                let rates = |runs: &Runs| -> Vec<f64> {
                    runs.iter().filter_map(|run| Some(run.get(at)?.phase.rate)).collect()
                };
                let row = vec![
                    format!("{}: {}", workload.name, phase.phase.name),
                    short(mine),
                    short(other),
                    paired_ratio(rates(our_runs), rates(their_runs)),
                    short(figures(our_runs, |phase| phase.cpu)),
                    short(figures(their_runs, |phase| phase.cpu)),
                ];
                println!("{}", row.join(" | "));
                rows.push(row);
                let their_calls = their_runs[0].get(at).map_or(&[][..], |phase| &phase.calls);
                commands.extend(compare_calls(&phase.phase.name, &phase.calls, their_calls));
            }
        }
        report.paragraph(&servers.describe()?);
        let heading = ["workload", "operations/s", "peer", "ratio", "CPU, µs", "peer"];
        report.table(&heading, &rows);
        if !commands.is_empty() {
            report.paragraph(
                "What takes the servers most of the time, as INFO says; a script's time has that of its commands in it.",
            );
            let heading = ["command", "calls for each", "µs, ours", "µs, Redis's"];
            report.table(&heading, &commands);
        }
        Ok(())
    }

    fn measure(
        &self,
        workload: &Workload,
        trace: Option<&[u8]>,
        server: &Server,
    ) -> Result<Vec<Replayed>, Failure> {
        if let Some(trace) = trace {
            return measure_replay(server.port(), Some(server.pid()), trace);
        }
        server.connect()?.call(&["FLUSHALL"])?;
        let (mut meter, mut phases) = (Meter::new(Some(server.pid())), Vec::new());
        let installed = workload.run(server.port(), self.seconds, |line| {
            match line {
                Line::Begin(name) => meter.begin(name)?,
                Line::End(operations) => phases.extend(meter.end(operations)?),
            }
            Ok(())
        })?;
        if !installed {
            eprintln!("{} is left out", workload.name);
        }
        Ok(phases.into_iter().map(|phase| Replayed { phase, calls: Vec::new() }).collect())
    }

    /// Replays traces on a server that is already running, so that it can be observed meanwhile.
    fn on_running_server(&self, port: u16) -> Result<(), Failure> {
        // INFO has a line for each non-empty database.
        match Client::connect(port)?.call(&["INFO", "keyspace"])? {
            Value::Bulk(text) if !text.windows(6).any(|part| part == b":keys=") => {}
            Value::Bulk(_) => {
                return Err(
                    format!("the server on port {port} has keys, and would lose them").into()
                );
            }
            other => return Err(format!("INFO keyspace: {other:?}").into()),
        }
        for workload in &self.workloads {
            let trace = workload.trace(TRACE_MS)?;
            for _ in 0..self.runs {
                for Replayed { phase, .. } in measure_replay(port, None, &trace)? {
                    println!("{}: {} {} a second", workload.name, short(phase.rate), phase.name);
                }
            }
        }
        Client::connect(port)?.call(&["FLUSHALL"])?;
        Ok(())
    }
}

/// Replays a trace, and measures its phases.
fn measure_replay(port: u16, pid: Option<u32>, trace: &[u8]) -> Result<Vec<Replayed>, Failure> {
    let (mut control, mut meter) = (Client::connect(port)?, Meter::new(pid));
    let mut replayed = Vec::new();
    replay(port, trace, |line| {
        match line {
            Line::Begin(name) => {
                control.call(&["CONFIG", "RESETSTAT"])?;
                meter.begin(name)?;
            }
            Line::End(operations) => {
                if let Some(phase) = meter.end(operations)? {
                    let calls = commands::called(&mut control, operations)?;
                    replayed.push(Replayed { phase, calls });
                }
            }
        }
        Ok(())
    })?;
    Ok(replayed)
}

/// Rows for the commands of a phase, the most expensive first.
fn compare_calls(phase: &str, ours: &[Calls], theirs: &[Calls]) -> Vec<Vec<String>> {
    let row = |calls: &Calls| {
        let other = theirs.iter().find(|other| other.name == calls.name);
        vec![
            format!("{phase}: {}", calls.name),
            short(calls.each),
            short(calls.time),
            short(other.map_or(f64::NAN, |other| other.time)),
        ]
    };
    ours.iter().take(MAX_LISTED_COMMANDS).map(row).collect()
}
