//! Benchmarks transactions, scripts, pub/sub, blocking commands and many connections, on
//! FerricStore and redis-server in turn. `--help` lists the options; see bench/README.md.

mod handover;
mod publish;

use std::process::ExitCode;
use std::time::Duration;

use ferric_harness::client::{Client, encode};
use ferric_harness::contest::{self, Contestants};
use ferric_harness::options::{Options, program};
use ferric_harness::report::{Report, median, paired_ratio, short};
use ferric_harness::server::{Durability, Server};
use ferric_harness::{exchange, machine};
use ferric_resp::Value;

type Failure = Box<dyn std::error::Error>;

const HELP: &str = "bench-sessions [--runs N (3)] [--milliseconds N (2000)] [--out FILE] \
    [--server PATH|redis] [--io uring|posix] [--shards N] [--peers PROGRAM,PROGRAM…]";

/// A loop that keeps the interpreter busy, with a command in each round.
const LOOP: &str =
    "for i = 1, 20 do redis.call('INCR', KEYS[1]) end return redis.call('GET', KEYS[1])";
const SMALL: &str = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('GET', KEYS[1])";

/// Section title, FerricStore's durability and Redis's durability.
const CONTESTS: [(&str, Durability, Durability); 2] = [
    ("FerricStore `async`, peers without persistence", Durability::Soon, Durability::Never),
    ("FerricStore `quorum`, peers `appendfsync always`", Durability::Synced, Durability::Synced),
];

/// Measures a server for about the given time. Returns a rate, or a latency in microseconds.
type Measure = Box<dyn Fn(&Server, Duration) -> Result<f64, Failure>>;

/// A row of the table.
struct Workload {
    name: &'static str,
    measure: Measure,
}

fn main() -> ExitCode {
    program("bench-sessions", HELP, run)
}

fn run() -> Result<(), Failure> {
    let options =
        Options::from_process(&[&["runs", "milliseconds", "out"], contest::OPTIONS].concat(), &[])?;
    let runs = options.number("runs")?.unwrap_or(3).max(1);
    let time = Duration::from_millis(options.number("milliseconds")?.unwrap_or(2000));
    let mut report = Report::new("Transactions, scripts, messages, waiting, connections");
    report.paragraph(&format!(
        "{}; {}. The client is on the same machine. Medians of {runs} runs of about {:.1} s, the servers in turn.",
        machine::date(),
        machine::description(),
        time.as_secs_f64()
    ));
    for (title, ours, theirs) in CONTESTS {
        let servers = Contestants::start(&options, ours, theirs)?;
        report.section(title);
        report.paragraph(&servers.describe()?);
        let heading = ["", "FerricStore", "peer", "ratio"];
        report.table(&heading, &compare(&servers, runs, time)?);
    }
    report.publish(options.text("out"))?;
    Ok(())
}

fn compare(servers: &Contestants, runs: u64, time: Duration) -> Result<Vec<Vec<String>>, Failure> {
    let mut rows = Vec::new();
    for Workload { name, measure } in workloads() {
        let results = servers.in_turn(runs, |_, server| measure(server, time))?;
        let middle = |runs: &[f64]| median(runs.iter().copied());
        // Higher is better for rates, lower for latencies.
        let sign = if name.contains("a second") { 1.0 } else { -1.0 };
        let (ours, theirs) = (&results.ours, results.best_peer(|runs| sign * middle(runs)));
        let ratio = paired_ratio(ours.iter().copied(), theirs.iter().copied());
        let row = vec![name.to_owned(), short(middle(ours)), short(middle(theirs)), ratio];
        println!("{}", row.join(" | "));
        rows.push(row);
    }
    Ok(rows)
}

fn workloads() -> Vec<Workload> {
    let row = |name, measure| Workload { name, measure };
    vec![
        row(
            "MULTI, 10 SETs, EXEC: transactions a second, 50 clients",
            exchanges(50, |_, client| transaction(client)),
        ),
        row(
            "EVAL of a SET and a GET: scripts a second, 50 clients",
            exchanges(50, |_, client| script("EVAL", SMALL, client)),
        ),
        row(
            "EVALSHA of 20 INCRs in a loop: scripts a second, 50 clients",
            exchanges(50, |server, client| {
                let sha = load(server)?;
                script("EVALSHA", &sha, client)
            }),
        ),
        row(
            "GET: requests a second, 1,000 clients",
            exchanges(1000, |_, client| request(&["GET", &key(client)])),
        ),
        row(
            "SET: requests a second, 1,000 clients",
            exchanges(1000, |_, client| request(&["SET", &key(client), "value"])),
        ),
        row(
            "PUBLISH to 1 subscriber: messages a second",
            Box::new(|server, time| publish::rate(server, 1, time)),
        ),
        row(
            "PUBLISH to 100 subscribers: deliveries a second",
            Box::new(|server, time| publish::rate(server, 100, time)),
        ),
        row(
            "from RPUSH to the reply of a waiting BLPOP: microseconds, p50",
            Box::new(handover::median_us),
        ),
    ]
}

/// Measures many clients that each repeat their own request.
fn exchanges(
    clients: usize,
    request: impl Fn(&Server, usize) -> Result<Vec<u8>, Failure> + 'static,
) -> Measure {
    Box::new(move |server, time| {
        let requests = (0..clients).map(|client| request(server, client));
        exchange::rate(server, requests.collect::<Result<_, _>>()?, time)
    })
}

fn key(client: usize) -> String {
    format!("key:{client}")
}

fn request(words: &[&str]) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    encode(&mut bytes, words);
    Ok(bytes)
}

fn transaction(client: usize) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    encode(&mut bytes, &["MULTI"]);
    for number in 0..10 {
        encode(&mut bytes, &["SET", &format!("{}:{number}", key(client)), "value"]);
    }
    encode(&mut bytes, &["EXEC"]);
    Ok(bytes)
}

fn script(command: &str, text: &str, client: usize) -> Result<Vec<u8>, Failure> {
    // Each kind of script has its own keys, because they store different kinds of values.
    request(&[command, text, "1", &format!("{command}:{client}"), "value"])
}

fn load(server: &Server) -> Result<String, Failure> {
    match Client::connect(server.port())?.call(&["SCRIPT", "LOAD", LOOP])? {
        Value::Bulk(sha) => Ok(String::from_utf8(sha)?),
        other => Err(format!("SCRIPT LOAD: {other:?}").into()),
    }
}
