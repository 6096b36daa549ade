//! Benchmarks hashes, sets and sorted sets against Kvrocks with the same memory, or against another
//! release. `--help` lists the options; see bench/README.md.

mod work;

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use ferric_bench_servers::contender::{Contender, Process, ferricstore, group};
use ferric_harness::large::picks::{Distribution, Picks};
use ferric_harness::machine;
use ferric_harness::memory::{Resident, Sampler};
use ferric_harness::options::{Options, program};
use ferric_harness::report::{Report, median, paired_ratio, short, size};
use ferric_harness::server::{Kvrocks, Scratch};

use work::{Clients, Collections, Kind, Operation};

type Failure = Box<dyn std::error::Error + Send + Sync>;

const HELP: &str = "bench-collections --kvrocks PATH | --baseline PATH [--uniform]
        [--memory BYTES (256 MiB)] [--element BYTES (1000)] [--elements N (ten times the memory)]
        [--keys N (1)] [--only hash|set|zset] [--clients N (8)] [--pipeline N (8)] [--runs N (3)]
        [--milliseconds N (2000)] [--groups DIR] [--server PATH] [--dir DIR] [--out FILE]";

const OPTIONS: [&str; 15] = [
    "kvrocks",
    "baseline",
    "memory",
    "element",
    "elements",
    "keys",
    "only",
    "clients",
    "pipeline",
    "runs",
    "milliseconds",
    "groups",
    "server",
    "dir",
    "out",
];

struct Plan {
    budget: u64,
    clients: Clients,
    runs: u64,
    with_zipf: bool,
}

/// One server's runs of one workload.
#[derive(Default)]
struct Runs {
    rates: Vec<f64>,
    p99_ms: Vec<f64>,
    operations: f64,
    cpu_seconds: f64,
    written_bytes: f64,
}

fn main() -> ExitCode {
    program("bench-collections", HELP, run)
}

fn run() -> Result<(), Failure> {
    let options = Options::from_process(&OPTIONS, &["uniform"])?;
    let number = |name, default: u64| options.number(name).map(|it| it.unwrap_or(default).max(1));
    let (budget, element) = (number("memory", 256 << 20)?, number("element", 1000)?);
    let (keys, elements) = (number("keys", 1)?, number("elements", 10 * budget / element)?);
    let (connections, pipeline) = (number("clients", 8)?, number("pipeline", 8)?);
    let time = Duration::from_millis(number("milliseconds", 2000)?);
    let plan = Plan {
        budget,
        clients: Clients { connections, pipeline, time },
        runs: number("runs", 3)?,
        with_zipf: !options.has("uniform"),
    };
    let scratch = Scratch::new("collections")?;
    let base = options.text("dir").map_or(scratch.path(), Path::new);
    let (mut workloads, mut totals) = (Vec::new(), Vec::new());
    for kind in Kind::ALL {
        if options.text("only").is_none_or(|only| only == kind.name()) {
            let (dir, collections) =
                (base.join(kind.name()), Collections::new(kind, keys, elements, element as usize));
            totals.push(compare(
                &plan,
                &collections,
                start(&options, &dir, budget)?,
                &mut workloads,
            )?);
            std::fs::remove_dir_all(dir)?;
        }
    }
    if totals.is_empty() {
        return Err("--only takes hash, set or zset".into());
    }
    let peer = if options.has("baseline") { "the baseline" } else { "Kvrocks" };
    let mut report = Report::new("Hashes, sets and sorted sets");
    report.paragraph(&format!(
        "{keys} × {elements} elements of {element} bytes ({}), a budget of {}, synced writes, \
         {connections} clients with pipelines of {pipeline}. Pairs are FerricStore / {peer}. {}",
        size(keys * elements * element),
        size(budget),
        machine::description(),
    ));
    let heading = ["workload", "per second", "ratio", "p99 ms", "CPU µs", "bytes written"];
    report.table(&heading, &workloads);
    let heading = [
        "type",
        "loaded per second",
        "CPU µs per element",
        "peak memory, × budget",
        "first command after restart",
    ];
    report.table(&heading, &totals);
    Ok(report.publish(options.text("out"))?)
}

fn start(options: &Options, dir: &Path, budget: u64) -> Result<[Contender; 2], Failure> {
    let ours = ferricstore(options.product("server"), &dir.join("ours"), budget)?;
    let peer = match (options.text("baseline"), options.text("kvrocks")) {
        (Some(_), _) => ferricstore(options.product("baseline"), &dir.join("peer"), budget)?,
        (None, Some(path)) => {
            Process::Kvrocks(Kvrocks::start(Path::new(path), &dir.join("peer"), budget)?)
        }
        (None, None) => return Err("give --kvrocks or --baseline".into()),
    };
    let group = |name| group(options, name, budget);
    Ok([Contender::new(ours, group("ours")?)?, Contender::new(peer, group("peer")?)?])
}

/// Adds a row to `rows` for each workload, and returns the row for the type.
fn compare(
    plan: &Plan,
    collections: &Collections,
    servers: [Contender; 2],
    rows: &mut Vec<Vec<String>>,
) -> Result<Vec<String>, Failure> {
    let (mut samplers, mut load_rates) = (Vec::new(), Vec::new());
    let mut load_costs = Vec::new();
    servers.iter().try_for_each(Contender::pause)?;
    for server in &servers {
        samplers.push((Resident::of(server.pid())?.anonymous, Sampler::start(server.pid())));
        let cpu = machine::cpu_seconds(server.pid())?;
        let began = Instant::now();
        server.resume();
        collections.load(server.port())?;
        server.pause()?;
        let count = collections.keys * collections.elements;
        load_rates.push(short(count as f64 / began.elapsed().as_secs_f64()));
        load_costs.push(short((machine::cpu_seconds(server.pid())? - cpu) * 1e6 / count as f64));
    }
    let uniform = Picks::new(collections.elements, Distribution::Uniform);
    let zipf = Picks::new(collections.elements, Distribution::Zipf(0.99));
    let skewed = plan.with_zipf.then_some(("Zipf 0.99", &zipf));
    let ranges = (collections.kind == Kind::SortedSet).then_some(Operation::Range);
    // Reads come after updates, which leave both servers more to merge.
    for operation in [Operation::Update, Operation::Read].into_iter().chain(ranges) {
        for (distribution, picks) in [("uniform", &uniform)].into_iter().chain(skewed) {
            let [ours, theirs] = measure(plan, collections, &servers, (operation, picks))?;
            let pair = |of: &dyn Fn(&Runs) -> f64| {
                format!("{} / {}", short(of(&ours)), short(of(&theirs)))
            };
            rows.push(vec![
                format!("{}, {distribution}", collections.command_name(operation)),
                pair(&|runs| median(runs.rates.iter().copied())),
                paired_ratio(ours.rates.iter().copied(), theirs.rates.iter().copied()),
                pair(&|runs| median(runs.p99_ms.iter().copied())),
                pair(&|runs| runs.cpu_seconds * 1e6 / runs.operations),
                match operation {
                    Operation::Update => pair(&|runs| runs.written_bytes / runs.operations),
                    Operation::Read | Operation::Range => "–".to_owned(),
                },
            ]);
            eprintln!("{}", rows[rows.len() - 1].join("  "));
        }
    }
    let peak = |(empty, sampler): (u64, Sampler)| {
        format!(
            "{:.2}",
            sampler.finish().anonymous.saturating_sub(empty) as f64 / plan.budget as f64
        )
    };
    let peaks: Vec<String> = samplers.into_iter().map(peak).collect();
    let [ours, peer] = servers;
    drop(peer);
    let (ours, began) = (ours.restarted()?, Instant::now());
    let once = Clients { connections: 1, pipeline: 1, time: Duration::ZERO };
    collections.run(ours.port(), (Operation::Read, &uniform), once, 0)?;
    let first = format!("{:.0} ms", began.elapsed().as_secs_f64() * 1000.0);
    Ok(vec![
        collections.kind.name().into(),
        load_rates.join(" / "),
        load_costs.join(" / "),
        peaks.join(" / "),
        first,
    ])
}

/// Runs a workload on both servers in turn. The first run only warms them up.
fn measure(
    plan: &Plan,
    collections: &Collections,
    servers: &[Contender; 2],
    workload: (Operation, &Picks),
) -> Result<[Runs; 2], Failure> {
    let mut all = [Runs::default(), Runs::default()];
    for run in 0..=plan.runs {
        for (server, runs) in servers.iter().zip(&mut all) {
            let (cpu, written) = (machine::cpu_seconds(server.pid())?, server.written_bytes()?);
            server.resume();
            let began = Instant::now();
            let seed = run * 3 + workload.0 as u64;
            let (done, latencies) = collections.run(server.port(), workload, plan.clients, seed)?;
            let took = began.elapsed();
            server.pause()?;
            if run > 0 {
                runs.rates.push(done as f64 / took.as_secs_f64());
                runs.p99_ms.push(latencies.quantile(0.99).as_secs_f64() * 1e3);
                runs.operations += done as f64;
                runs.cpu_seconds += machine::cpu_seconds(server.pid())? - cpu;
                runs.written_bytes += (server.written_bytes()? - written) as f64;
            }
        }
    }
    Ok(all)
}
