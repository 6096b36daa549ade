//! Measures the memory of an empty server and per key, compared with Redis and Valkey. `--help`
//! lists the options; see bench/README.md.

use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use ferric_bench_servers::peers;
use ferric_harness::dataset::{KEY_BYTES, Values};
use ferric_harness::elements::{self, Kind, Shape};
use ferric_harness::large::load::load;
use ferric_harness::machine::{self, Info};
use ferric_harness::memory::Resident;
use ferric_harness::options::{Options, program};
use ferric_harness::report::{Report, size};
use ferric_harness::server::{Durability, Scratch, Server, Settings};
use ferric_load::{Length, Load};

type Failure = Box<dyn std::error::Error>;

const HELP: &str = "memory [--keys N,N… (1000000,10000000)] [--value BYTES (64)]
       [--overwrites N (0): then N SETs of random keys for each key]
       | --elements N (1000000): memory for an element of each type of collection, or of --type NAME
       [--limit BYTES (none)] [--server PATH|redis] [--dir DIR] [--out FILE]
       [--peers PROGRAM,PROGRAM…]";

/// Pause before measuring, so that pending writes reach the disk and deferred frees complete.
const SETTLE: Duration = Duration::from_secs(3);

/// Pause before measuring the empty server, so that it has freed what only its start needed.
const STARTUP_PAUSE: Duration = Duration::from_secs(1);

/// Additional pause after overwrites, for compaction.
const COMPACT: Duration = Duration::from_secs(7);

/// How long a server may take to stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(120);

fn main() -> ExitCode {
    program("memory", HELP, run)
}

fn run() -> Result<(), Failure> {
    let options = Options::from_process(
        &[
            "keys",
            "elements",
            "type",
            "value",
            "overwrites",
            "limit",
            "server",
            "dir",
            "out",
            "peers",
        ],
        &[],
    )?;
    let value = Values::of(options.number("value")?.unwrap_or(64) as usize);
    let limit = options.number("limit")?;
    let base = match options.text("dir") {
        Some(dir) => PathBuf::from(dir),
        None => std::env::current_dir()?.join("target/harness"),
    };
    if let Some(elements) = options.number("elements")? {
        return collections(elements, limit, &base, &options);
    }
    let overwrites = options.number("overwrites")?.unwrap_or(0);
    let mut rows = Vec::new();
    for keys in options.text("keys").unwrap_or("1000000,10000000").split(',') {
        let keys: u64 = keys.parse().map_err(|_| format!("--keys {keys}?"))?;
        for settings in contestants(limit, &options) {
            let growth = measure(settings, &base, |port| {
                load(port, keys, value)?;
                overwrite(port, keys, value, overwrites)
            })?;
            rows.push(growth.cells(keys));
        }
    }
    let mut report = Report::new("Memory for a key");
    report.paragraph(&setup("FerricStore (async) and its peers", value, limit));
    report.table(
        &["server", "empty, MB", "keys", "resident, B/key", "anonymous", "`used_memory`"],
        &rows,
    );
    report.publish(options.text("out"))?;
    Ok(())
}

/// Performs `times * keys` SETs of random keys, then waits for compaction.
fn overwrite(port: u16, keys: u64, values: Values, times: u64) -> Result<(), Failure> {
    if times == 0 {
        return Ok(());
    }
    let words = &["SET", "key:__rand_int__", "__data__"];
    let load = Load { words, closing: &[], value: values.mean() as u32, numbers: keys, depth: 16 };
    let connect = |_| TcpStream::connect(("127.0.0.1", port)).map(Into::into);
    let sockets = (0..50).map(connect).collect::<Result<_, _>>()?;
    ferric_load::run(sockets, &load, Length::Requests(times * keys))?;
    std::thread::sleep(COMPACT);
    Ok(())
}

/// FerricStore, then the peers without persistence.
fn contestants(limit: Option<u64>, options: &Options) -> Vec<Settings> {
    let mut ours = Settings::new(options.product("server"), Durability::Soon, PathBuf::default());
    ours.more.extend(limit.map(|limit| ("FERRICSTORE_MAX_MEMORY".into(), limit.to_string())));
    [vec![ours], peers(options, Durability::Never)].concat()
}

/// Measures memory per element of each type, in small collections and in one large collection.
fn collections(
    elements: u64,
    limit: Option<u64>,
    base: &Path,
    options: &Options,
) -> Result<(), Failure> {
    let mut rows = Vec::new();
    let mut names = Vec::new();
    for shape in [Shape::Small, Shape::Large] {
        let is_wanted = |kind: &Kind| options.text("type").is_none_or(|name| name == kind.name());
        for kind in Kind::ALL.into_iter().filter(is_wanted) {
            let fill = |port| Ok(elements::load(port, kind, shape, elements)?);
            let all = contestants(limit, options).into_iter().map(|it| measure(it, base, fill));
            let all = all.collect::<Result<Vec<_>, _>>()?;
            let (ours, resident) = (&all[0], |growth: &Growth| growth.per_key(elements)[0]);
            let theirs = all[1..].iter().min_by(|a, b| resident(a).total_cmp(&resident(b)));
            let theirs = theirs.ok_or("--peers is empty")?;
            let mut cells = vec![kind.name().to_owned(), shape.name().to_owned()];
            for pair in ours.per_key(elements).into_iter().zip(theirs.per_key(elements)) {
                cells.push(format!("{:.1} / {:.1} ({:.2})", pair.0, pair.1, pair.0 / pair.1));
            }
            println!("{}", cells.join(", "));
            rows.push(cells);
            names = all.into_iter().map(|growth| growth.name).collect();
        }
    }
    let mut report = Report::new("Memory for an element");
    report.paragraph(&format!(
        "{}; {}. {}; async against no persistence. {elements} elements of each type, in \
         collections of {} or all in one. Elements, fields and members are `element:` and 9 \
         digits, values 16 B, integers have 9 digits. Growth in bytes per element {} s after \
         loading, FerricStore / the smallest peer (ratio).",
        machine::date(),
        machine::description(),
        names.join(", "),
        elements::SMALL,
        SETTLE.as_secs()
    ));
    report.table(&["type", "collections", "RSS", "anonymous", "used_memory"], &rows);
    report.publish(options.text("out"))?;
    Ok(())
}

fn setup(servers: &str, value: Values, limit: Option<u64>) -> String {
    format!(
        "{}; {}. {servers} (no persistence). Keys of {KEY_BYTES} B, values of {} B, memory limit {}. Bytes for a \
         key: how much each figure has grown, {} s after loading, divided by the number of keys. RSS counts \
         the pages of mapped files as well, anonymous (`RssAnon` + `RssShmem`) does not; `used_memory` is INFO's.",
        machine::date(),
        machine::description(),
        value.mean(),
        limit.map_or_else(|| "as by default".to_owned(), size),
        SETTLE.as_secs()
    )
}

/// Bytes in use by a server.
#[derive(Clone, Copy)]
struct MemoryUsage {
    resident: Resident,
    used: u64,
}

impl MemoryUsage {
    fn of(server: &Server) -> Result<MemoryUsage, Failure> {
        let used = Info::of(server)?.number("used_memory").ok_or("INFO has no used_memory")?;
        Ok(MemoryUsage { resident: Resident::of(server.pid())?, used })
    }
}

/// A server before and after it was loaded.
struct Growth {
    name: String,
    before: MemoryUsage,
    after: MemoryUsage,
}

impl Growth {
    /// Bytes per key: RSS, anonymous, `used_memory`.
    fn per_key(&self, keys: u64) -> [f64; 3] {
        let grown = |figure: fn(&MemoryUsage) -> u64| {
            (figure(&self.after) as f64 - figure(&self.before) as f64) / keys as f64
        };
        [grown(|f| f.resident.total()), grown(|f| f.resident.anonymous), grown(|f| f.used)]
    }

    fn cells(&self, keys: u64) -> Vec<String> {
        let empty = format!("{:.0}", self.before.resident.total() as f64 / 1e6);
        let mut cells = vec![self.name.clone(), empty, keys.to_string()];
        cells.extend(self.per_key(keys).map(|bytes| format!("{bytes:.1}")));
        cells
    }
}

fn measure(
    mut settings: Settings,
    base: &Path,
    fill: impl FnOnce(u16) -> Result<(), Failure>,
) -> Result<Growth, Failure> {
    let scratch = Scratch::below(base, "memory")?;
    settings.data_dir = scratch.path().join("data");
    let server = Server::start(settings)?;
    let name = machine::server(&server)?;
    std::thread::sleep(STARTUP_PAUSE);
    let before = MemoryUsage::of(&server)?;
    fill(server.port())?;
    std::thread::sleep(SETTLE);
    let after = MemoryUsage::of(&server)?;
    server.terminate();
    server.wait(STOP_TIMEOUT)?;
    Ok(Growth { name, before, after })
}
