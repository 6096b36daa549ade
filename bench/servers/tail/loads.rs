//! Named loads that resemble applications: unpipelined requests at random times.

use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, thread};

use ferric_bench_servers::{floor, peers, suspend};
use ferric_harness::dataset::Values;
use ferric_harness::machine;
use ferric_harness::options::Options;
use ferric_harness::report::Report;
use ferric_harness::server::Durability::{self, Soon, Synced};
use ferric_harness::server::{Scratch, Server, Settings};

use crate::stream::{Arrivals, Shape, Stream};
use crate::table::{LoadTables, Run, Series};
use crate::{Counters, Failure, Target, positive, start_all};

struct Load {
    name: &'static str,
    durability: Durability,
    /// Requests per second.
    rate: f64,
    write_percent: u64,
    value_bytes: usize,
    keys: u64,
}

#[rustfmt::skip]
const LOADS: [Load; 7] = [
    Load { name: "quiet", durability: Synced,
        rate: 300.0, write_percent: 50, value_bytes: 200, keys: 10_000 },
    Load { name: "jobs", durability: Synced,
        rate: 3_000.0, write_percent: 100, value_bytes: 500, keys: 100_000 },
    Load { name: "sessions", durability: Synced,
        rate: 10_000.0, write_percent: 10, value_bytes: 1_000, keys: 200_000 },
    Load { name: "counters", durability: Synced,
        rate: 15_000.0, write_percent: 100, value_bytes: 16, keys: 100_000 },
    Load { name: "documents", durability: Synced,
        rate: 2_000.0, write_percent: 50, value_bytes: 20_000, keys: 10_000 },
    Load { name: "cache", durability: Soon,
        rate: 20_000.0, write_percent: 20, value_bytes: 1_000, keys: 200_000 },
    Load { name: "pages", durability: Soon,
        rate: 2_000.0, write_percent: 30, value_bytes: 100_000, keys: 2_000 },
];

/// A load sets these itself, or needs servers of its own.
const CONFLICTING_OPTIONS: [&str; 7] =
    ["durability", "percent", "rate", "pipeline", "value", "keys", "port"];

/// The pause after loading, so that the work that loading leaves behind is not measured.
const REST: Duration = Duration::from_secs(3);
const MAX_REST: Duration = Duration::from_secs(120);

const REWRITE_DIRECTIVE: &str = "auto-aof-rewrite-percentage";

struct Plan {
    loads: Vec<&'static Load>,
    time: Duration,
    runs: u64,
    connections: usize,
}

impl Plan {
    fn parse(options: &Options) -> Result<Plan, String> {
        if let Some(name) = CONFLICTING_OPTIONS.iter().find(|name| options.has(name)) {
            return Err(format!("--{name} cannot be combined with --loads"));
        }
        let find = |name: &str| {
            LOADS.iter().find(|load| load.name == name).ok_or_else(|| {
                let names = LOADS.map(|load| load.name).join(",");
                format!("there is no load '{name}'; --loads takes all, or some of {names}")
            })
        };
        Ok(Plan {
            loads: match options.text("loads") {
                None | Some("all") => LOADS.iter().collect(),
                Some(names) => names.split(',').map(find).collect::<Result<_, _>>()?,
            },
            time: Duration::from_secs(positive(options, "seconds")?.unwrap_or(30)),
            runs: positive(options, "runs")?.unwrap_or(3),
            connections: positive(options, "clients")?.unwrap_or(200) as usize,
        })
    }
}

/// Measures the loads that `--loads` names, and publishes their tables.
pub fn run(options: &Options) -> Result<(), Failure> {
    let plan = Plan::parse(options)?;
    let floor_dir = Scratch::new("floor")?;
    let floor_port = floor::start(floor_dir.path())?;
    let mut tables = LoadTables::default();
    for load in &plan.loads {
        tables.add(load.name, load.write_percent, &compare(options, &plan, load, floor_port)?);
    }
    let mut report = Report::new("Latency of unpipelined requests at random times");
    report.paragraph(&format!(
        "{}; {}. Medians of {} runs of {:?}; {} connections.",
        machine::date(),
        machine::description(),
        plan.runs,
        plan.time,
        plan.connections,
    ));
    tables.write(&mut report);
    Ok(report.publish(options.text("out"))?)
}

/// FerricStore, then each peer with and without automatic rewrites of its AOF.
fn servers(options: &Options, durability: Durability) -> Vec<Settings> {
    let mut all = vec![Settings::new(options.product("server"), durability, PathBuf::default())];
    if !options.has("alone") {
        for peer in peers(options, durability) {
            let more = vec![(REWRITE_DIRECTIVE.to_owned(), "0".to_owned())];
            all.extend([peer.clone(), Settings { more, ..peer }]);
        }
    }
    all
}

fn compare(
    options: &Options,
    plan: &Plan,
    load: &Load,
    floor_port: u16,
) -> Result<Vec<Series>, Failure> {
    let shape = Shape {
        arrivals: Arrivals::Random { write_percent: load.write_percent },
        connections: plan.connections,
        pipeline: 1,
        values: Values::of(load.value_bytes),
        initial_keys: load.keys,
    };
    let scratch = Scratch::new("tail")?;
    let mut targets = start_all(servers(options, load.durability), &scratch, shape)?;
    rest(&targets)?;

    let series = |server: String, is_floor| Series { server, runs: Vec::new(), is_floor };
    let mut all: Vec<_> = targets.iter().map(|target| series(label(target), false)).collect();
    if load.durability == Synced {
        all.push(series("floor".to_owned(), true));
    }
    let mut floor_stream =
        Stream::new(Shape { arrivals: Arrivals::Random { write_percent: 100 }, ..shape });
    let write_rate = load.rate * load.write_percent as f64 / 100.0;
    for _ in 0..plan.runs {
        for (index, series) in all.iter_mut().enumerate() {
            let run = with_exact_timers(|| {
                if series.is_floor {
                    let outcome = floor_stream.run(floor_port, Some(write_rate), plan.time)?;
                    return Ok(Run { outcome, ..Run::default() });
                }
                targets[index].measure(Some(load.rate), plan.time)
            })?;
            println!("{}, {}: {}", load.name, series.server, run.summary());
            series.runs.push(run);
        }
    }
    Ok(all)
}

/// The server's name in the tables.
fn label(target: &Target) -> String {
    if target.name.starts_with("FerricStore") {
        return "FerricStore".to_owned();
    }
    let mut directives = target.server.iter().flat_map(|server| &server.settings().more);
    let never_rewrites = directives.any(|(name, _)| name == REWRITE_DIRECTIVE);
    target.name.replace("redis-server", "Redis") + if never_rewrites { ", no rewrites" } else { "" }
}

/// Lets the servers run without requests for [`REST`], and until no AOF is being rewritten.
fn rest(targets: &[Target]) -> Result<(), Failure> {
    let servers = || targets.iter().filter_map(|target| target.server.as_ref());
    servers().for_each(Server::resume);
    let started = Instant::now();
    thread::sleep(REST);
    for target in targets {
        while Counters::read(target.port)?.is_rewriting {
            if started.elapsed() > MAX_REST {
                return Err(format!("{} still rewrites after {MAX_REST:?}", target.name).into());
            }
            thread::sleep(Duration::from_millis(100));
        }
    }
    Ok(servers().try_for_each(suspend)?)
}

/// Linux delays timers by up to 50 µs, which would double the latency of a GET. The setting is
/// undone afterwards, because a server that starts later would inherit it. Main thread only.
fn with_exact_timers(work: impl FnOnce() -> Result<Run, Failure>) -> Result<Run, Failure> {
    const PATH: &str = "/proc/self/timerslack_ns";
    let set = |slack_ns| fs::write(PATH, slack_ns).map_err(|error| format!("{PATH}: {error}"));
    set("1")?;
    let run = work();
    // Zero restores the default.
    set("0")?;
    run
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(arguments: &str) -> Result<Vec<&'static str>, String> {
        let options = Options::parse(arguments.split(' ').map(str::to_owned), crate::OPTIONS, &[])?;
        Ok(Plan::parse(&options)?.loads.iter().map(|load| load.name).collect())
    }

    #[test]
    fn loads_are_selected_by_name() {
        assert_eq!(names("--loads jobs,quiet").unwrap(), ["jobs", "quiet"]);
        assert_eq!(names("--loads all").unwrap().len(), LOADS.len());
    }

    #[test]
    fn an_unknown_load_or_an_option_that_a_load_sets_is_refused() {
        assert!(names("--loads quiet,loud").unwrap_err().contains("no load 'loud'"));
        assert!(names("--loads quiet --rate 5").unwrap_err().starts_with("--rate cannot"));
    }
}
