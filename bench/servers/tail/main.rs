//! Measures the tail latency of GET and SET at a fixed arrival rate, which is the same for every
//! server. `--help` lists the options; see bench/README.md.

mod loads;
mod stream;
mod table;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use ferric_bench_servers::{is_selected, peers, suspend, take_turn};
use ferric_harness::client::Client;
use ferric_harness::dataset::Values;
use ferric_harness::large::load::load;
use ferric_harness::machine;
use ferric_harness::options::{Options, program};
use ferric_harness::report::{Report, short};
use ferric_harness::server::{Durability, Scratch, Server, Settings};
use ferric_resp::Value;

use stream::{Arrivals, Shape, Stream};
use table::{Run, Tables};

type Failure = Box<dyn std::error::Error>;

const HELP: &str = "bench-tail [--durability quorum|async] [--percent N,N… (50,80) | --rate N]
        [--seconds N (10)] [--runs N (3)] [--clients N (50)] [--pipeline N (16)]
        [--value BYTES (256)] [--keys N (100000)] [--server PATH|redis] [--out FILE]
        [--peers PROGRAM,PROGRAM… | --alone | --port N]
bench-tail --loads all|NAME,NAME… [--seconds N (30)] [--runs N (3)] [--clients N (200)]
        [--server PATH|redis] [--out FILE] [--peers PROGRAM,PROGRAM… | --alone]";

const OPTIONS: &[&str] = &[
    "loads",
    "durability",
    "percent",
    "rate",
    "seconds",
    "runs",
    "clients",
    "pipeline",
    "value",
    "keys",
    "server",
    "out",
    "peers",
    "port",
];

const MAX_CAPACITY_TIME: Duration = Duration::from_secs(3);

struct Plan {
    shape: Shape,
    time: Duration,
    runs: u64,
    rate: Option<u64>,
    percents: Vec<u16>,
}

/// A server and the state of its request stream.
struct Target {
    name: String,
    port: u16,
    /// `None` for the server at `--port`.
    server: Option<Server>,
    stream: Stream,
}

fn main() -> ExitCode {
    program("bench-tail", HELP, run)
}

fn run() -> Result<(), Failure> {
    let options = Options::from_process(OPTIONS, &["alone"])?;
    if options.has("loads") {
        return loads::run(&options);
    }
    let plan = Plan::parse(&options)?;
    let mut tables = Tables::default();
    if let Some(port) = options.number("port")? {
        let port = u16::try_from(port).map_err(|_| "--port takes a TCP port")?;
        let name = format!("port {port}");
        let attach = |_: &Scratch| Ok(vec![Target::new(name.clone(), port, None, plan.shape)?]);
        compare(&plan, &name, attach, &mut tables)?;
    } else {
        for (name, durability) in [("quorum", Durability::Synced), ("async", Durability::Soon)] {
            if is_selected(&options, "durability", name) {
                let start = |scratch: &Scratch| start(&options, durability, scratch, plan.shape);
                compare(&plan, &format!("`{name}`"), start, &mut tables)?;
            }
        }
    }
    let mut report = Report::new("Latency at a fixed arrival rate");
    report.paragraph(&format!(
        "{}; {}. Medians of {} runs of {:?}; {} connections, pipeline {}, values of {} B.",
        machine::date(),
        machine::description(),
        plan.runs,
        plan.time,
        plan.shape.connections,
        plan.shape.pipeline,
        plan.shape.values.mean(),
    ));
    tables.write(&mut report);
    Ok(report.publish(options.text("out"))?)
}

fn positive(options: &Options, name: &str) -> Result<Option<u64>, String> {
    match options.number(name)? {
        Some(0) => Err(format!("--{name} must be at least 1")),
        number => Ok(number),
    }
}

impl Plan {
    fn parse(options: &Options) -> Result<Plan, Failure> {
        let positive = |name| positive(options, name);
        if !matches!(options.text("durability"), None | Some("quorum" | "async")) {
            return Err("--durability takes quorum or async".into());
        }
        let percents = options.text("percent").unwrap_or("50,80").split(',');
        let percents = percents.map(|text| text.parse().ok().filter(|it| (1..=100).contains(it)));
        Ok(Plan {
            shape: Shape {
                arrivals: Arrivals::Even,
                connections: positive("clients")?.unwrap_or(50).next_multiple_of(2) as usize,
                pipeline: positive("pipeline")?.unwrap_or(16),
                values: Values::of(positive("value")?.unwrap_or(256) as usize),
                initial_keys: positive("keys")?.unwrap_or(100_000),
            },
            time: Duration::from_secs(positive("seconds")?.unwrap_or(10)),
            runs: positive("runs")?.unwrap_or(3),
            rate: positive("rate")?,
            percents: percents.collect::<Option<_>>().ok_or("--percent takes 1 to 100")?,
        })
    }
}

/// Starts FerricStore, then the peers.
fn start(
    options: &Options,
    durability: Durability,
    scratch: &Scratch,
    shape: Shape,
) -> Result<Vec<Target>, Failure> {
    let mut all = vec![Settings::new(options.product("server"), durability, PathBuf::default())];
    if !options.has("alone") {
        all.extend(peers(options, durability));
    }
    start_all(all, scratch, shape)
}

fn start_all(all: Vec<Settings>, scratch: &Scratch, shape: Shape) -> Result<Vec<Target>, Failure> {
    let start = |(index, settings): (usize, Settings)| {
        let data_dir = scratch.path().join(index.to_string());
        let server = Server::start(Settings { data_dir, ..settings })?;
        let name = machine::server(&server)?;
        println!("{name}: process {}, port {}", server.pid(), server.port());
        Target::new(name, server.port(), Some(server), shape)
    };
    all.into_iter().enumerate().map(start).collect()
}

/// Measures each rate on new servers, so that all of them hold the same data.
fn compare(
    plan: &Plan,
    name: &str,
    start: impl Fn(&Scratch) -> Result<Vec<Target>, Failure>,
    tables: &mut Tables,
) -> Result<(), Failure> {
    let loads = if let Some(rate) = plan.rate {
        vec![(name.to_owned(), rate as f64)]
    } else {
        let (scratch, mut capacity) = (Scratch::new("tail")?, f64::INFINITY);
        for mut target in start(&scratch)? {
            let rate = target.measure(None, plan.time.min(MAX_CAPACITY_TIME))?.outcome.rate;
            println!("{name}, {}: capacity {} requests/s", target.name, short(rate));
            capacity = capacity.min(rate);
        }
        let load = |&percent| (format!("{name}, {percent} %"), capacity * f64::from(percent) / 1e2);
        plan.percents.iter().map(load).collect()
    };
    for (label, rate) in loads {
        let scratch = Scratch::new("tail")?;
        let mut targets = start(&scratch)?;
        let mut runs: Vec<Vec<Run>> = targets.iter().map(|_| Vec::new()).collect();
        for _ in 0..plan.runs {
            for (target, runs) in targets.iter_mut().zip(&mut runs) {
                let run = target.measure(Some(rate), plan.time)?;
                println!("{label}, {}: {}", target.name, run.summary());
                runs.push(run);
            }
        }
        tables.add(&label, rate, targets[0].stream.keys, &runs[0], &runs[1..]);
    }
    Ok(())
}

impl Target {
    fn new(
        name: String,
        port: u16,
        server: Option<Server>,
        shape: Shape,
    ) -> Result<Target, Failure> {
        load(port, shape.initial_keys, shape.values)?;
        server.iter().try_for_each(suspend)?;
        Ok(Target { name, port, server, stream: Stream::new(shape) })
    }

    fn measure(&mut self, rate: Option<f64>, time: Duration) -> Result<Run, Failure> {
        let mut work = || {
            let before = Counters::read(self.port)?;
            let outcome = self.stream.run(self.port, rate, time)?;
            let after = Counters::read(self.port)?;
            Ok(Run {
                cpu_us: (after.cpu_seconds - before.cpu_seconds) * 1e6 / outcome.requests as f64,
                checkpoints: after.checkpoints - before.checkpoints,
                compactions: after.compactions - before.compactions,
                outcome,
            })
        };
        match &self.server {
            Some(server) => take_turn(server, work),
            None => work(),
        }
    }
}

/// Totals from INFO. A peer's AOF rewrites count as compactions, and their processes as its CPU.
struct Counters {
    cpu_seconds: f64,
    checkpoints: f64,
    compactions: f64,
    is_rewriting: bool,
}

impl Counters {
    fn read(port: u16) -> Result<Counters, Failure> {
        let Value::Bulk(info) = Client::connect(port)?.call(&["INFO", "everything"])? else {
            return Err("the server refuses INFO".into());
        };
        let info = String::from_utf8_lossy(&info);
        let field = |name: &str| -> Option<f64> {
            info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.parse().ok())
        };
        let cpu = ["sys", "user", "sys_children", "user_children"];
        Ok(Counters {
            cpu_seconds: cpu.iter().filter_map(|part| field(&format!("used_cpu_{part}"))).sum(),
            checkpoints: field("checkpoints").unwrap_or(0.0),
            compactions: field("merges").or_else(|| field("aof_rewrites")).unwrap_or(0.0),
            is_rewriting: field("aof_rewrite_in_progress") == Some(1.0),
        })
    }
}
