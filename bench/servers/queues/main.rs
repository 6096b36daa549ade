//! Benchmarks a list and a stream far larger than the memory budget against small ones. `--help`
//! lists the options; see bench/README.md.

mod queue;

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use ferric_harness::machine;
use ferric_harness::memory::{Resident, Sampler};
use ferric_harness::options::{Options, program};
use ferric_harness::report::{Report, short, size};
use ferric_harness::server::{Durability, Scratch, Server, Settings};

use queue::{BATCH, Kind, Queue};

type Failure = Box<dyn std::error::Error>;

const HELP: &str =
    "bench-queues [--size BYTES (10 GB)] [--memory BYTES (256 MiB)] [--element BYTES (1000)]
        [--only list|stream] [--durability quorum|async] [--server PATH] [--dir DIR] [--out FILE]";

/// The small queue is repeatedly filled with this many batches and drained, until it has handled
/// 1/`SMALL_PART` of the large queue's elements.
const SMALL_BATCHES: u64 = 4;
const SMALL_PART: u64 = 10;
/// How long a server may take to stop, and how long disk usage must not shrink to count as final.
const STOP_TIMEOUT: Duration = Duration::from_secs(600);
const DISK_SETTLED: Duration = Duration::from_secs(5);

struct Plan {
    batches: u64,
    element: usize,
    budget: u64,
}

fn main() -> ExitCode {
    program("bench-queues", HELP, run)
}

fn run() -> Result<(), Failure> {
    let valued = ["size", "memory", "element", "only", "durability", "server", "dir", "out"];
    let options = Options::from_process(&valued, &[])?;
    let element = options.number("element")?.unwrap_or(1000).max(32);
    let bytes = options.number("size")?.unwrap_or(10_000_000_000);
    let budget = options.number("memory")?.unwrap_or(256 << 20);
    let plan =
        Plan { batches: (bytes / element / BATCH).max(1), element: element as usize, budget };
    let durability = match options.text("durability") {
        None | Some("quorum") => Durability::Synced,
        Some("async") => Durability::Soon,
        Some(other) => return Err(format!("--durability {other}: not quorum or async").into()),
    };
    let kinds: &[Kind] = match options.text("only") {
        None => &[Kind::List, Kind::Stream],
        Some("list") => &[Kind::List],
        Some("stream") => &[Kind::Stream],
        Some(other) => return Err(format!("--only {other}: not list or stream").into()),
    };
    let scratch = Scratch::new("queues")?;
    let base = options.text("dir").map_or(scratch.path(), Path::new);
    let mut rows = Vec::new();
    for &kind in kinds {
        let dir = base.join(kind.name());
        let mut settings = Settings::new(options.product("server"), durability, dir.clone());
        settings.more.push(("FERRICSTORE_MAX_MEMORY".into(), budget.to_string()));
        rows.push(measure(&plan, kind, settings)?);
        std::fs::remove_dir_all(dir)?;
    }
    let mut report = Report::new("Queues larger than memory");
    report.paragraph(&format!(
        "{} in elements of {element} bytes, a budget of {}, `{}` durability. {}",
        size(plan.batches * BATCH * element),
        size(budget),
        options.text("durability").unwrap_or("quorum"),
        machine::description(),
    ));
    let heading = [
        "queue",
        "fill/s",
        "× small",
        "drain/s",
        "× small",
        "peak memory, × budget",
        "first command after restart",
        "disk when full",
        "disk after draining",
    ];
    report.table(&heading, &rows);
    Ok(report.publish(options.text("out"))?)
}

fn measure(plan: &Plan, kind: Kind, settings: Settings) -> Result<Vec<String>, Failure> {
    let server = Server::start(settings.clone())?;
    let empty = Resident::of(server.pid())?.anonymous;
    let sampler = Sampler::start(server.pid());
    let mut queue = Queue::create(server.connect()?, kind, "small", plan.element)?;
    let (mut small_fill, mut small_drain) = (Duration::ZERO, Duration::ZERO);
    let cycles = (plan.batches / SMALL_PART / SMALL_BATCHES).max(1);
    for _ in 0..cycles {
        small_fill += queue.fill(SMALL_BATCHES)?;
        small_drain += queue.drain(SMALL_BATCHES)?;
    }
    let mut queue = Queue::create(server.connect()?, kind, "large", plan.element)?;
    let fill = queue.fill(plan.batches)?;
    let full = machine::disk_usage(&settings.data_dir)?;
    let filling = sampler.finish().anonymous;
    server.terminate();
    server.wait(STOP_TIMEOUT)?;

    let server = Server::start(settings.clone())?;
    let sampler = Sampler::start(server.pid());
    queue.client = server.connect()?;
    let began = Instant::now();
    queue.check_length()?;
    let first = began.elapsed();
    let drain = queue.drain(plan.batches)?;
    queue.check_length()?;
    let left = settled_disk_usage(&settings.data_dir)?;
    let peak = sampler.finish().anonymous.max(filling).saturating_sub(empty);

    let rate = |batches: u64, took: Duration| (batches * BATCH) as f64 / took.as_secs_f64();
    let (fill, drain) = (rate(plan.batches, fill), rate(plan.batches, drain));
    Ok(vec![
        kind.name().into(),
        short(fill),
        format!("{:.2}", fill / rate(cycles * SMALL_BATCHES, small_fill)),
        short(drain),
        format!("{:.2}", drain / rate(cycles * SMALL_BATCHES, small_drain)),
        format!("{:.2}", peak as f64 / plan.budget as f64),
        format!("{:.0} ms", first.as_secs_f64() * 1000.0),
        size(full),
        size(left),
    ])
}

/// The size of a directory once it has stopped shrinking.
fn settled_disk_usage(dir: &Path) -> Result<u64, Failure> {
    let (mut smallest, mut since) = (u64::MAX, Instant::now());
    while since.elapsed() < DISK_SETTLED {
        let now = machine::disk_usage(dir)?;
        if now < smallest {
            (smallest, since) = (now, Instant::now());
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    Ok(smallest)
}
