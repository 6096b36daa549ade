//! The workloads and server configurations that are measured.

use ferric_harness::server::Durability;

use crate::types;

/// A pair of durability settings, one for FerricStore and one for the peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Contest {
    /// Replies wait for the disk.
    Durable,
    /// Replies do not wait; writes reach the disk about a second later.
    EverySecond,
    /// Redis writes nothing to disk; FerricStore runs as for `EverySecond`.
    Memory,
}

impl Contest {
    pub const ALL: [Contest; 3] = [Contest::Durable, Contest::EverySecond, Contest::Memory];

    /// The name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Contest::Durable => "durable",
            Contest::EverySecond => "everysec",
            Contest::Memory => "memory",
        }
    }

    /// The heading of its table.
    pub fn title(self) -> &'static str {
        match self {
            Contest::Durable => "FerricStore `quorum`, peers `appendfsync always`",
            Contest::EverySecond => "FerricStore `async`, peers `appendfsync everysec`",
            Contest::Memory => "FerricStore `async`, peers without persistence",
        }
    }

    /// FerricStore's durability, then Redis's.
    pub fn durabilities(self) -> (Durability, Durability) {
        match self {
            Contest::Durable => (Durability::Synced, Durability::Synced),
            Contest::EverySecond => (Durability::Soon, Durability::Soon),
            Contest::Memory => (Durability::Soon, Durability::Never),
        }
    }
}

/// A command of a workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Command {
    /// Its name in the table.
    pub name: &'static str,
    /// The command and its arguments; `__rand_int__` and `__data__` in them are replaced.
    pub words: &'static [&'static str],
    /// Commands that create the required data first, repeated often enough to hit each key.
    pub fill: &'static [&'static [&'static str]],
    /// Whether the command removes the filled data. If so, the fill runs before each run, with as
    /// many requests as the run.
    pub consumes: bool,
    /// Whether the size of values matters.
    pub sized: bool,
}

const fn command(name: &'static str, words: &'static [&'static str]) -> Command {
    Command { name, words, fill: &[], consumes: false, sized: true }
}

pub const GET: Command = Command {
    fill: &[&["SET", "key:__rand_int__", "__data__"]],
    ..command("get", &["GET", "key:__rand_int__"])
};
pub const SET: Command = command("set", &["SET", "key:__rand_int__", "__data__"]);
const INCR: Command =
    Command { sized: false, ..command("incr", &["INCR", "counter:__rand_int__"]) };
/// Ten keys at a time.
pub const MSET: Command = command(
    "mset",
    &[
        "MSET",
        "key:__rand_int__",
        "__data__",
        "key:__rand_int__",
        "__data__",
        "key:__rand_int__",
        "__data__",
        "key:__rand_int__",
        "__data__",
        "key:__rand_int__",
        "__data__",
        "key:__rand_int__",
        "__data__",
        "key:__rand_int__",
        "__data__",
        "key:__rand_int__",
        "__data__",
        "key:__rand_int__",
        "__data__",
        "key:__rand_int__",
        "__data__",
    ],
);

/// The load generator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Client {
    /// The standard redis-benchmark.
    RedisBenchmark,
    /// The generator in [`ferric_load`], which uses less CPU.
    Light,
}

/// One line of a table.
#[derive(Debug, Clone, Copy)]
pub struct Workload {
    pub command: Command,
    /// Bytes of a value.
    pub value: u32,
    /// Commands sent at once by a client.
    pub pipeline: u32,
    /// Connections.
    pub clients: u32,
    pub client: Client,
    /// The TLS port that the client uses instead of the plain port.
    pub tls_port: Option<u16>,
}

impl Workload {
    /// Keys that commands choose from: 100,000, or as many as hold 100 MB.
    pub fn keys(&self) -> u64 {
        (100_000_000 / u64::from(self.value.max(1))).min(100_000)
    }
}

/// Workloads with large values, as in page and object caches.
pub fn large(contest: Contest) -> Vec<Workload> {
    let commands: &[Command] = if contest == Contest::Durable { &[SET] } else { &[GET, SET] };
    let sizes = |&command| [workload(command, 100_000, 1, 50), workload(command, 1_000_000, 1, 10)];
    commands.iter().flat_map(sizes).collect()
}

/// The workloads of a contest; the quick ones are those that have a budget.
pub fn workloads(contest: Contest, quick: bool, types: bool) -> Vec<Workload> {
    if types {
        return types::workloads();
    }
    match (quick, contest) {
        (false, _) => full(),
        (true, Contest::Durable) => {
            let load = |pipeline, clients| workload(SET, 3, pipeline, clients);
            vec![load(1, 1), load(1, 8), load(1, 50), load(1, 200), load(16, 50), load(128, 50)]
        }
        (true, _) => {
            let commands = [GET, SET];
            let pipelines = [1, 16, 128];
            let all = commands.into_iter().flat_map(|command| {
                pipelines.into_iter().map(move |pipeline| workload(command, 3, pipeline, 50))
            });
            all.collect()
        }
    }
}

/// Every command, size, pipeline and number of clients. INCR has no size.
fn full() -> Vec<Workload> {
    let kinds = [(GET, 3), (GET, 1024), (SET, 3), (SET, 1024), (INCR, 3), (MSET, 3), (MSET, 1024)];
    let mut all = Vec::new();
    for (command, value) in kinds {
        for pipeline in [1, 16, 128] {
            for clients in [1, 50, 200] {
                all.push(workload(command, value, pipeline, clients));
            }
        }
    }
    all
}

pub fn workload(command: Command, value: u32, pipeline: u32, clients: u32) -> Workload {
    Workload { command, value, pipeline, clients, client: Client::RedisBenchmark, tls_port: None }
}
