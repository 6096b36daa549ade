//! Measures the cost of a request in counts that do not depend on the machine's load. `--help`
//! lists the options; see bench/README.md.

mod budgets;
mod families;
mod instructions;
mod kernel;
mod requests;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ferric_bench_servers::workloads::{Line, WORKLOADS, replay};
use ferric_harness::client::Client;
use ferric_harness::machine;
use ferric_harness::options::{Options, program};
use ferric_harness::report::{Report, median};
use ferric_harness::server::{Durability, Product, Scratch, Server, Settings};

use budgets::Count;
use instructions::{ProfiledServer, Threads};
use kernel::Counted;
use requests::{Clients, Kind};

type Failure = Box<dyn std::error::Error>;

const HELP: &str = "count [--only kernel|instructions] [--requests N (5000)] [--runs N (3)] [--server PATH|redis] [--serve PATH] \
    [--profiles DIRECTORY] [--out FILE] [--check | --update] [--budgets FILE]";

/// Numbers of connections.
const CLIENTS: [usize; 2] = [50, 1];

/// Divides the number of durable requests for a single client, because each waits for a disk sync.
const DURABLE_SHARE: usize = 20;

/// Pipelines that are counted under valgrind, and the requests in each.
const UNPIPELINED: (usize, usize) = (2000, 1);
const PIPELINED: (usize, usize) = (1000, 16);

/// The workloads whose traces are counted. A job costs more in a short queue, so their phases
/// end after a number of jobs, which any machine reaches in that time.
const QUEUES: [&str; 2] = ["bullmq", "sidekiq"];
const TRACE_JOBS: u32 = 2000;
const TRACE_MS: u32 = 60_000;

const BUDGETS: &str = "bench/instruction-budgets.txt";

fn main() -> ExitCode {
    program("count", HELP, run)
}

fn run() -> Result<(), Failure> {
    let options = Options::from_process(
        &["only", "requests", "runs", "server", "serve", "profiles", "out", "budgets"],
        &["check", "update"],
    )?;
    if options.has("check") || options.has("update") {
        return check_or_update(&options);
    }
    let mut report = Report::new("What a request costs");
    report.paragraph(&format!("{}; {}.", machine::date(), machine::description()));
    let wanted = |part| options.text("only").is_none_or(|only| only == part);
    if wanted("kernel") {
        report.section("System calls and context switches of the server for a request");
        let heading = ["", "system calls, ours", "Redis's", "context switches, ours", "Redis's"];
        report.table(&heading, &kernel(&options)?);
    }
    if wanted("instructions") {
        report.section("Instructions of the connection threads in user space for a request");
        report.paragraph("Plain, one client; ours is the server without the virtual machine.");
        report.table(&["", "ours", "Redis's", "ratio"], &instructions(&options)?);
    }
    report.publish(options.text("out"))?;
    Ok(())
}

/// A row for each kind of request, number of clients, and durability.
fn kernel(options: &Options) -> Result<Vec<Vec<String>>, Failure> {
    let requests = options.number("requests")?.unwrap_or(5000).clamp(100, 10_000_000) as usize;
    let runs = options.number("runs")?.unwrap_or(3).max(1);
    let contests = [
        ("plain", Durability::Soon, Durability::Never),
        ("durable", Durability::Synced, Durability::Synced),
    ];
    let mut rows = Vec::new();
    for (name, ours, theirs) in contests {
        let scratch = Scratch::new("count")?;
        let start = |product, durability, name: &str| {
            Server::start(Settings::new(product, durability, scratch.path().join(name)))
        };
        let ours = start(options.product("server"), ours, "ours")?;
        let theirs = start(Product::Redis, theirs, "redis")?;
        for clients in CLIENTS {
            let share = if clients == 1 && name == "durable" { DURABLE_SHARE } else { 1 };
            for kind in Kind::ALL {
                let count = |server| count(server, clients, kind, requests / share, runs);
                let (mine, other) = (count(&ours)?, count(&theirs)?);
                let plural = if clients == 1 { "" } else { "s" };
                let row = vec![
                    format!("{name}, {clients} client{plural}: {}", kind.name()),
                    format!("{:.1}", mine.calls),
                    format!("{:.1}", other.calls),
                    format!("{:.1}", mine.switches),
                    format!("{:.1}", other.switches),
                ];
                println!("{}", row.join(" | "));
                rows.push(row);
            }
        }
    }
    Ok(rows)
}

/// System calls and context switches per request: medians of `runs` runs.
fn count(
    server: &Server,
    clients: usize,
    kind: Kind,
    requests: usize,
    runs: u64,
) -> Result<Counted, Failure> {
    server.connect()?.call(&["FLUSHALL"])?;
    let mut clients = Clients::connect(server.port(), clients, kind)?;
    let mut counts = Vec::new();
    for _ in 0..runs {
        let mut sent = 0;
        let counted = kernel::during(server.pid(), || {
            sent = clients.send(requests)?;
            Ok(())
        })?;
        counts.push((counted.calls / sent as f64, counted.switches / sent as f64));
    }
    Ok(Counted {
        calls: median(counts.iter().map(|count| count.0)),
        switches: median(counts.iter().map(|count| count.1)),
    })
}

/// Counts FerricStore's pipelined requests, and checks or rewrites their budgets.
fn check_or_update(options: &Options) -> Result<(), Failure> {
    if options.has("check") && options.has("update") {
        return Err("give either --check or --update".into());
    }
    let scratch = Scratch::new("instructions")?;
    let mut server = start_ours(options, &scratch, Threads::Connections)?;
    let mut counts = Vec::new();
    for kind in Kind::PIPELINED {
        let instructions = observe(&mut server, kind, PIPELINED)?;
        counts.push(Count { name: kind.name().into(), instructions, varies: false });
    }
    counts.extend(observe_queues(&mut server)?);
    drop((server, scratch));
    let scratch = Scratch::new("families")?;
    let mut server = start_ours(options, &scratch, Threads::ConnectionsAndWorkers)?;
    counts.extend(families::observe(&mut server)?);
    let path = options.text("budgets").unwrap_or(BUDGETS);
    if options.has("update") {
        fs::write(path, budgets::render(&counts))?;
    }
    let file = fs::read_to_string(path).map_err(|error| format!("{path}: {error}"))?;
    Ok(budgets::check(&file, &counts)?)
}

/// A row for each kind of request and pipeline depth.
fn instructions(options: &Options) -> Result<Vec<Vec<String>>, Failure> {
    let scratch = Scratch::new("instructions")?;
    let mut ours = start_ours(options, &scratch, Threads::Connections)?;
    let mut theirs = ProfiledServer::start(
        &scratch.path().join("redis"),
        "redis-server",
        Threads::Connections,
        |port, data| {
            let (port, data) = (port.to_string(), data.display().to_string());
            let args = ["--port", &port, "--bind", "127.0.0.1", "--save", "", "--dir", &data];
            args.map(str::to_owned).to_vec()
        },
    )?;
    theirs.keep_profiles(profiles(options, "redis"))?;
    let mut rows = Vec::new();
    // Pipelines come first, so that they find the same data as in a check of the budgets.
    for (kinds, load) in [(Kind::PIPELINED, PIPELINED), (Kind::ALL, UNPIPELINED)] {
        for kind in kinds {
            let (mine, other) =
                (observe(&mut ours, kind, load)?, observe(&mut theirs, kind, load)?);
            rows.push(vec![
                format!("{}, pipeline {}", kind.name(), load.1),
                format!("{mine:.0}"),
                format!("{other:.0}"),
                format!("{:.2}", mine / other),
            ]);
        }
    }
    for (mine, other) in observe_queues(&mut ours)?.into_iter().zip(observe_queues(&mut theirs)?) {
        let (name, mine, other) = (mine.name, mine.instructions, other.instructions);
        let ratio = format!("{:.2}", mine / other);
        rows.push(vec![name, format!("{mine:.0}"), format!("{other:.0}"), ratio]);
    }
    Ok(rows)
}

/// Instructions per job in each phase of the job queues' traces.
fn observe_queues(server: &mut ProfiledServer) -> Result<Vec<Count>, Failure> {
    let mut counts = Vec::new();
    for workload in WORKLOADS.iter().filter(|workload| QUEUES.contains(&workload.name)) {
        let mut name = String::new();
        replay(server.port, &workload.with_jobs(TRACE_JOBS).trace(TRACE_MS)?, |line| match line {
            Line::Begin(phase) => {
                name = format!("{}: {phase}", workload.name);
                server.begin()
            }
            Line::End(jobs) => {
                let profile = name.replace(": ", "-").replace(' ', "-");
                let instructions = server.end(&profile)? / jobs as f64;
                counts.push(Count { name: name.clone(), instructions, varies: true });
                Ok(())
            }
        })?;
    }
    Ok(counts)
}

fn start_ours(
    options: &Options,
    scratch: &Scratch,
    threads: Threads,
) -> Result<ProfiledServer, Failure> {
    let program = options.text("serve").ok_or("--serve is missing")?;
    let mut server =
        ProfiledServer::start(&scratch.path().join("ours"), program, threads, |port, data| {
            let (data, port) = (data.display().to_string(), port.to_string());
            [&data, &port, "async", "untimed", "posix"].map(str::to_owned).to_vec()
        })?;
    server.keep_profiles(profiles(options, "ours"))?;
    Ok(server)
}

fn profiles(options: &Options, server: &str) -> Option<PathBuf> {
    options.text("profiles").map(|dir| Path::new(dir).join(server))
}

/// Instructions per request.
fn observe(
    server: &mut ProfiledServer,
    kind: Kind,
    (count, depth): (usize, usize),
) -> Result<f64, Failure> {
    let mut clients = Clients::connect(server.port, 1, kind)?;
    // Reading a record costs more until it is committed, and no timer commits it.
    Client::connect(server.port)?.call(&["SAVE"])?;
    let name = format!("{kind:?}-{depth}");
    let total = server.during(&name, || clients.send_pipelines(count, depth))?;
    Ok(total / (count * depth) as f64)
}
