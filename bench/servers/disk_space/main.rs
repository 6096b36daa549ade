//! Overwrites data that fills most of a small ext4 file system, and measures what that costs.
//! `--help` lists the options; see bench/README.md.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use ferric_harness::dataset::{KEY_BYTES, Values, key};
use ferric_harness::disk::{Mount, enter, make_image};
use ferric_harness::large::wire::{Answer, Wire};
use ferric_harness::machine::{self, Info};
use ferric_harness::options::{Options, program};
use ferric_harness::report::{Report, short, size};
use ferric_harness::rng::Rng;
use ferric_harness::server::{Durability, Product, Scratch, Server, Settings};

type Failure = Box<dyn std::error::Error>;

const HELP: &str = "disk-space [--image BYTES (2000000000)] [--overwrites N (10)]
        [--percent N (50, 70 and 85)] [--value BYTES (100 and 10000)]
        [--server PATH] [--dir DIR] [--out FILE]";

const CLIENTS: u64 = 8;
/// A pipeline has about this many bytes of values, and at most this many commands.
const PIPELINE_BYTES: u64 = 160_000;
const PIPELINE: u64 = 128;
/// Per-key overhead on disk, besides the value and two copies of the key: the record header, and
/// the entry in the segment's hint.
const RECORD_HEADER: u64 = 32;
const HINT_ENTRY: u64 = 10;
/// Keys that are read back at the end.
const SAMPLE: u64 = 1000;
/// Time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);

const HEADING: [&str; 7] =
    ["value", "live data", "keys", "writes/s", "MB/s", "write amplification", "longest pipeline"];

struct Plan {
    product: Product,
    image: u64,
    overwrites: u64,
}

/// The result of writing.
struct Written {
    seconds: f64,
    /// The longest time that a pipeline took.
    longest: Duration,
}

fn main() -> ExitCode {
    program("disk-space", HELP, run)
}

fn run() -> Result<(), Failure> {
    let valued = ["image", "overwrites", "percent", "value", "server", "dir", "out"];
    let options = Options::from_process(&valued, &[])?;
    let plan = Plan {
        product: options.product("server"),
        image: options.number("image")?.unwrap_or(2_000_000_000),
        overwrites: options.number("overwrites")?.unwrap_or(10).max(1),
    };
    let percents = options.number("percent")?.map_or(vec![50, 70, 85], |one| vec![one]);
    let values = options.number("value")?.map_or(vec![100, 10_000], |one| vec![one]);
    let base = options.text("dir").map_or_else(|| PathBuf::from("target/harness"), PathBuf::from);
    enter(Scratch::below(&base, "mount")?.path())?;
    let mut rows = Vec::new();
    println!("{}", HEADING.join(" | "));
    for &value in &values {
        for &percent in &percents {
            let scratch = Scratch::below(&base, "disk-space")?;
            let row = measure(&plan, scratch.path(), Values::of(value as usize), percent)?;
            println!("{}", row.join(" | "));
            rows.push(row);
        }
    }
    publish(&plan, &rows, options.text("out"))
}

fn publish(plan: &Plan, rows: &[Vec<String>], out: Option<&str>) -> Result<(), Failure> {
    let mut report = Report::new("Disk space");
    report.paragraph(&format!(
        "{}; {}. An ext4 image of {}, `quorum` durability, {CLIENTS} pipelining clients, keys of \
         {KEY_BYTES} B and incompressible values. Live data is records and their hint entries, as a \
         share of the space that is free on the empty file system. Random keys are overwritten until \
         the data has been written {} times over. Write amplification is the bytes of log, compacted \
         segments, hints and checkpoints per byte of records, while overwriting. No write was \
         refused.",
        machine::date(),
        machine::description(),
        size(plan.image),
        plan.overwrites,
    ));
    report.table(&HEADING, rows);
    Ok(report.publish(out)?)
}

/// One row of the table. A refused write is an error.
fn measure(
    plan: &Plan,
    scratch: &Path,
    values: Values,
    percent: u64,
) -> Result<Vec<String>, Failure> {
    let image = scratch.join("disk.img");
    make_image(&image, plan.image)?;
    let mount = Mount::direct(&image, &scratch.join("disk"))?;
    let data = mount.path().join("data");
    let mut settings = Settings::new(plan.product.clone(), Durability::Synced, data);
    settings.aside = Some(scratch.join("server"));
    let capacity = free_space(mount.path())?;
    let server = Server::start(settings)?;
    let name = KEY_BYTES as u64;
    let each = (RECORD_HEADER + name + values.mean()).next_multiple_of(8) + name + HINT_ENTRY;
    let keys = capacity * percent / 100 / each;
    eprintln!("{} B at {percent} %: writing {keys} keys", values.mean());
    write(&server, keys, values, |n, _| n)?;
    let before = write_amplification(&server)?;
    let count = keys * plan.overwrites;
    eprintln!("{} B at {percent} %: overwriting {count} times", values.mean());
    let written = write(&server, count, values, |_, rng| rng.below(keys))?;
    let after = write_amplification(&server)?;
    check(&server, keys, values)?;
    server.kill();
    let rate = count as f64 / written.seconds;
    let row = vec![
        format!("{} B", values.mean()),
        format!("{percent} %"),
        keys.to_string(),
        short(rate),
        format!("{:.1}", rate * values.mean() as f64 / 1e6),
        format!("{:.1}", (after * (keys + count) as f64 - before * keys as f64) / count as f64),
        format!("{} ms", written.longest.as_millis()),
    ];
    Ok(row)
}

fn free_space(dir: &Path) -> Result<u64, Failure> {
    let mut df = std::process::Command::new("df");
    let output = df.args(["--block-size=1", "--output=avail"]).arg(dir).output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    Ok(text.split_whitespace().last().ok_or("df has printed nothing")?.parse()?)
}

/// The server's write amplification since its start.
fn write_amplification(server: &Server) -> Result<f64, Failure> {
    let info = Info::of(server)?;
    Ok(info.field("write_amplification").ok_or("INFO has no write_amplification")?.parse()?)
}

/// Performs `count` writes; `pick` chooses the key of the n-th.
fn write(
    server: &Server,
    count: u64,
    values: Values,
    pick: impl Fn(u64, &mut Rng) -> u64 + Sync,
) -> Result<Written, Failure> {
    let depth = (PIPELINE_BYTES / values.mean()).clamp(1, PIPELINE);
    let (next, began, port) = (AtomicU64::new(0), Instant::now(), server.port());
    let client = |seed| -> Result<Duration, String> {
        let mut wire = Wire::connect(port).map_err(|error| error.to_string())?;
        let (mut rng, mut longest) = (Rng::new(seed), Duration::ZERO);
        loop {
            let first = next.fetch_add(depth, Ordering::Relaxed);
            if first >= count {
                return Ok(longest);
            }
            let writes = first..count.min(first + depth);
            for n in writes.clone() {
                let number = pick(n, &mut rng);
                wire.set(&key(number), &values.value(number, n));
            }
            let sent = Instant::now();
            wire.flush().map_err(|error| error.to_string())?;
            for _ in writes {
                wire.answer().map_err(|error| format!("write {first} of {count}: {error}"))?;
            }
            longest = longest.max(sent.elapsed());
        }
    };
    std::thread::scope(|scope| {
        // The channel closes when this closure returns.
        let ((_running, ended), (client, next)) = (channel::<()>(), (&client, &next));
        scope.spawn(move || {
            while ended.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                show_progress(next.load(Ordering::Relaxed), count, began.elapsed());
            }
        });
        let threads: Vec<_> = (1..=CLIENTS).map(|seed| scope.spawn(move || client(seed))).collect();
        let mut longest = Duration::ZERO;
        for thread in threads {
            longest = longest.max(thread.join().map_err(|_| "a client has panicked")??);
        }
        Ok(Written { seconds: began.elapsed().as_secs_f64(), longest })
    })
}

fn show_progress(done: u64, count: u64, elapsed: Duration) {
    let (done, seconds) = (done.clamp(1, count), elapsed.as_secs_f64());
    let rate = done as f64 / seconds;
    let (percent, left) = (done * 100 / count, (count - done) as f64 / rate);
    eprintln!(
        "  {percent} % after {seconds:.0} s, {} writes/s, about {left:.0} s left",
        short(rate)
    );
}

/// Checks that a sample of keys each hold a value that was written to them.
fn check(server: &Server, keys: u64, values: Values) -> Result<(), Failure> {
    let (mut wire, mut rng) = (Wire::connect(server.port())?, Rng::new(0));
    for number in (0..SAMPLE).map(|_| rng.below(keys)) {
        wire.get(&key(number));
        wire.flush()?;
        let Answer::Value(value) = wire.answer()? else {
            return Err(format!("key {number} is missing").into());
        };
        let version = value.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
        if value != values.value(number, version) {
            return Err(format!("key {number} has a wrong value").into());
        }
    }
    Ok(())
}
