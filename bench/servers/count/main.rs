//! Measures the cost of a request in counts that do not depend on the machine's load. `--help`
//! lists the options; see bench/README.md.

mod instructions;
mod kernel;
mod requests;

use std::path::Path;
use std::process::ExitCode;

use ferric_harness::machine;
use ferric_harness::options::{Options, program};
use ferric_harness::report::{Report, median};
use ferric_harness::server::{Durability, Product, Scratch, Server, Settings};

use instructions::ProfiledServer;
use kernel::Counted;
use requests::{Clients, Kind};

type Failure = Box<dyn std::error::Error>;

const HELP: &str = "count [--only kernel|instructions] [--requests N (5000)] [--runs N (3)] [--server PATH|redis] [--serve PATH] \
    [--profiles DIRECTORY] [--out FILE]";

/// Numbers of connections.
const CLIENTS: [usize; 2] = [50, 1];

/// Divides the number of durable requests for a single client, because each waits for a disk sync.
const DURABLE_SHARE: usize = 20;

/// Number of requests run under valgrind.
const PROFILED_REQUESTS: usize = 2000;

fn main() -> ExitCode {
    program("count", HELP, run)
}

fn run() -> Result<(), Failure> {
    let options = Options::from_process(
        &["only", "requests", "runs", "server", "serve", "profiles", "out"],
        &[],
    )?;
    let mut report = Report::new("What a request costs");
    report.paragraph(&format!("{}; {}.", machine::date(), machine::description()));
    let wanted = |part| options.text("only").is_none_or(|only| only == part);
    if wanted("kernel") {
        report.section("System calls and context switches of the server for a request");
        let heading = ["", "system calls, ours", "Redis's", "context switches, ours", "Redis's"];
        report.table(&heading, &kernel(&options)?);
    }
    if wanted("instructions") {
        report.section("Instructions of the server in user space for a request");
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

/// A row for each kind of request.
fn instructions(options: &Options) -> Result<Vec<Vec<String>>, Failure> {
    let scratch = Scratch::new("instructions")?;
    let profiles = |server: &str| options.text("profiles").map(|dir| Path::new(dir).join(server));
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
    let mut theirs =
        ProfiledServer::start(&scratch.path().join("redis"), "redis-server", |port, data| {
            let (port, data) = (port.to_string(), data.display().to_string());
            words(&["--port", &port, "--bind", "127.0.0.1", "--save", "", "--dir", &data])
        })?;
    let start = |program| {
        ProfiledServer::start(&scratch.path().join("ours"), program, |port, data| {
            words(&[&data.display().to_string(), &port.to_string(), "async", "posix"])
        })
    };
    let mut ours = options.text("serve").map(start).transpose()?;
    if let Some(ours) = &mut ours {
        ours.keep_profiles(profiles("ours"))?;
    }
    theirs.keep_profiles(profiles("redis"))?;
    let mut rows = Vec::new();
    for kind in Kind::ALL {
        let mine = ours.as_mut().map_or(Ok(f64::NAN), |server| observe(server, kind))?;
        let other = observe(&mut theirs, kind)?;
        rows.push(vec![
            kind.name().to_owned(),
            rounded(mine),
            rounded(other),
            format!("{:.2}", mine / other),
        ]);
    }
    Ok(rows)
}

fn observe(server: &mut ProfiledServer, kind: Kind) -> Result<f64, Failure> {
    let mut clients = Clients::connect(server.port, 1, kind)?;
    let count =
        server.during(&format!("{kind:?}"), || clients.send(PROFILED_REQUESTS).map(|_| ()))?;
    Ok(count / PROFILED_REQUESTS as f64)
}

/// Rounds to two significant digits: the third varies between runs, because servers also do
/// timer-driven work.
fn rounded(figure: f64) -> String {
    if !figure.is_finite() {
        return "–".to_owned();
    }
    let unit = 10f64.powf((figure.log10().floor() - 1.0).max(0.0));
    format!("{:.0}", (figure / unit).round() * unit)
}
