//! Measures the cost of many idle, blocked or busy connections: memory per connection, server CPU
//! time, and the latency of one other client. `--help` lists the options; see bench/README.md.

use std::process::ExitCode;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use ferric_harness::client::{Client, encode};
use ferric_harness::memory::Resident;
use ferric_harness::options::{Options, program};
use ferric_harness::report::{Report, short};
use ferric_harness::server::{Durability, Product, Scratch, Server, Settings};
use ferric_harness::{exchange, machine};
use ferric_load::Histogram;

type Failure = Box<dyn std::error::Error>;

const HELP: &str = "bench-clients [--idle N (10000)] [--busy N (5000)] [--seconds N (3)] [--server PATH|redis] \
                    [--out FILE]";

/// Headroom in the connection limit.
const SPARE: u64 = 100;

/// Pause after many clients have connected or disconnected.
const SETTLE: Duration = Duration::from_secs(1);

/// Number of keys used by the measured client. No client blocks on them.
const KEYS: u64 = 1000;

fn main() -> ExitCode {
    program("bench-clients", HELP, run)
}

fn run() -> Result<(), Failure> {
    let options = Options::from_process(&["idle", "busy", "seconds", "server", "out"], &[])?;
    let idle = options.number("idle")?.unwrap_or(10_000);
    let busy = options.number("busy")?.unwrap_or(5_000);
    let time = Duration::from_secs(options.number("seconds")?.unwrap_or(3).max(1));
    let (scratch, max_clients) = (Scratch::new("clients")?, (idle.max(busy) + SPARE).to_string());
    let start = |product, durability, name: &str, limit: &str| {
        let mut settings = Settings::new(product, durability, scratch.path().join(name));
        settings.more.push((limit.to_owned(), max_clients.clone()));
        Server::start(settings)
    };
    let ours = options.product("server");
    let ours = start(ours, Durability::Soon, "ours", "FERRICSTORE_MAXCLIENTS")?;
    let theirs = start(Product::Redis, Durability::Never, "redis", "maxclients")?;
    let mut report = Report::new("Many clients");
    report.paragraph(&format!(
        "{}; {}. {} (async) and {} (no persistence), one after the other, with the client on the same machine. \
         Memory is anonymous memory of the server for each connection; CPU is the share of one core that the \
         server uses while nobody sends anything; the latency is that of one more client, which sends a GET or \
         a SET at a time, p50 / p99 in milliseconds.",
        machine::date(),
        machine::description(),
        machine::server(&ours)?,
        machine::server(&theirs)?,
    ));
    for (name, server) in [("FerricStore", &ours), ("redis-server", &theirs)] {
        report.section(name);
        let heading = ["", "KiB a connection", "CPU", "GET", "SET", "their requests a second"];
        report.table(&heading, &rows(server, (idle, busy), time)?);
    }
    report.publish(options.text("out"))?;
    Ok(())
}

fn rows(
    server: &Server,
    (idle, busy): (u64, u64),
    time: Duration,
) -> Result<Vec<Vec<String>>, Failure> {
    let row = |name: &str, cells: Vec<String>| {
        let row = [vec![name.to_owned()], cells].concat();
        println!("{}", row.join(" | "));
        row
    };
    Ok(vec![
        row("nobody else", measure_idle(server, time)?),
        row(&format!("{idle} that do nothing"), with_idle_clients(server, idle, time, |_| None)?),
        row(
            &format!("{idle} that wait for a key each (BLPOP)"),
            with_idle_clients(server, idle, time, |n| Some(format!("BLPOP queue:{n} 0")))?,
        ),
        row(
            &format!("{idle} that wait for the same key"),
            with_idle_clients(server, idle, time, |_| Some("BLPOP queue 0".to_owned()))?,
        ),
        row(
            &format!("{busy} with a GET or SET on its way"),
            with_busy_clients(server, busy, time)?,
        ),
    ])
}

/// Connects `count` clients and measures their cost. Each sends its blocking command, if it has
/// one.
fn with_idle_clients(
    server: &Server,
    count: u64,
    time: Duration,
    command: impl Fn(u64) -> Option<String>,
) -> Result<Vec<String>, Failure> {
    let mut clients = Vec::new();
    let before = Resident::of(server.pid())?.anonymous;
    for number in 0..count {
        let mut client = Client::connect(server.port())?;
        client.call(&["PING"])?;
        if let Some(line) = command(number) {
            let mut request = Vec::new();
            encode(&mut request, &line.split(' ').collect::<Vec<_>>());
            client.send(&request)?;
        }
        clients.push(client);
    }
    sleep(SETTLE);
    let grown = Resident::of(server.pid())?.anonymous.saturating_sub(before);
    let mut cells = measure_idle(server, time)?;
    cells[0] = format!("{:.1}", grown as f64 / 1024.0 / count.max(1) as f64);
    drop(clients);
    sleep(SETTLE);
    Ok(cells)
}

/// Measures the server's CPU use while the connected clients are silent, then another client's
/// latency.
fn measure_idle(server: &Server, time: Duration) -> Result<Vec<String>, Failure> {
    let (began, used) = (Instant::now(), machine::cpu_seconds(server.pid())?);
    sleep(time);
    let share = (machine::cpu_seconds(server.pid())? - used) / began.elapsed().as_secs_f64();
    let none = "–".to_owned();
    let [get, set] = latencies(server, time)?;
    Ok(vec![none.clone(), format!("{:.1} %", share * 100.0), get, set, none])
}

/// Measures another client's latency while `count` clients send requests continuously.
fn with_busy_clients(server: &Server, count: u64, time: Duration) -> Result<Vec<String>, Failure> {
    let request = |number: u64| {
        let (mut request, key) = (Vec::new(), format!("busy:{number}"));
        match number % 2 {
            0 => encode(&mut request, &["SET", &key, "value"]),
            _ => encode(&mut request, &["GET", &key]),
        }
        request
    };
    let requests = (0..count).map(request).collect();
    let (rate, latencies) = scope(|scope| {
        // The busy clients connect first and keep running while the other client is measured.
        let busy = scope.spawn(|| {
            exchange::rate(server, requests, 4 * time).map_err(|error| error.to_string())
        });
        while connected(server).is_ok_and(|connected| connected < count) && !busy.is_finished() {
            sleep(Duration::from_millis(50));
        }
        let latencies = latencies(server, time).map_err(|error| error.to_string());
        (busy.join(), latencies)
    });
    let rate = rate.map_err(|_| "a client panicked")??;
    let [get, set] = latencies?;
    let none = "–".to_owned();
    Ok(vec![none.clone(), none, get, set, short(rate)])
}

fn connected(server: &Server) -> Result<u64, Failure> {
    let info = machine::Info::of(server)?;
    Ok(info.number("connected_clients").unwrap_or_default())
}

/// The latency of GETs and SETs of a client, one at a time.
fn latencies(server: &Server, time: Duration) -> Result<[String; 2], Failure> {
    let mut client = Client::connect(server.port())?;
    let mut times = [Histogram::default(), Histogram::default()];
    let end = Instant::now() + time;
    for number in 0.. {
        let key = format!("short:{}", number / 2 % KEYS);
        let before = Instant::now();
        if before >= end {
            break;
        }
        match number % 2 {
            0 => client.call(&["GET", &key])?,
            _ => client.call(&["SET", &key, "value"])?,
        };
        times[number as usize % 2].add(before.elapsed());
    }
    Ok(times.map(|times| {
        let shown = [0.5, 0.99].map(|at| format!("{:.2}", times.quantile(at).as_secs_f64() * 1e3));
        shown.join(" / ")
    }))
}
