//! The patterns, each with its data and its operation.

use std::ops::Range;

/// A command's words.
pub type Command = Vec<String>;

/// What a pattern's size counts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scale {
    /// Something that its data has.
    Data,
    /// Elements that one operation handles. The figures are for each of them.
    Batch,
    IdleConnections,
    Databases,
}

/// Something that applications do again and again.
pub struct Pattern {
    pub name: &'static str,
    /// What the sizes count, in the plural.
    pub unit: &'static str,
    pub sizes: [u64; 2],
    pub scale: Scale,
    /// Operations that are sent together.
    pub depth: u64,
    /// The commands that create the data of a size.
    pub data: fn(u64) -> Vec<Command>,
    /// The commands of the operation with a number, at a size. It leaves the size as it is.
    pub operation: fn(u64, u64) -> Vec<Command>,
}

/// The keys over which the changes of short values are spread.
const SHORT_VALUES: u64 = 100;
const ELEMENTS_PER_COMMAND: u64 = 500;
/// Each appended line has this many bytes.
const LINE_BYTES: u64 = 30;

const TAKE_DUE_JOB: &str = "
    redis.call('ZADD', KEYS[1], ARGV[1], 'job:' .. ARGV[1])
    local job = redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', '+inf', 'LIMIT', 0, 1)[1]
    redis.call('ZREM', KEYS[1], job)
    return job";
const MOVE_ALL_JOBS: &str = "
    local jobs = redis.call('ZRANGE', KEYS[1], 0, -1)
    redis.call('DEL', KEYS[2])
    for at = 1, #jobs, 100 do
        redis.call('RPUSH', KEYS[2], unpack(jobs, at, math.min(at + 99, #jobs)))
    end";

const USUAL: Pattern = Pattern {
    name: "",
    unit: "",
    sizes: [0, 0],
    scale: Scale::Data,
    depth: 100,
    data: |_| Vec::new(),
    operation: |_, _| Vec::new(),
};

pub const PATTERNS: &[Pattern] = &[
    Pattern {
        name: "RENAME in MULTI",
        unit: "members",
        sizes: [50_000, 500_000],
        depth: 1,
        data: |size| fill("ZADD board:0", 0..size, |n| format!("{n} player:{n}")),
        operation: |n, _| transaction(&format!("RENAME board:{n} board:{}", n + 1)),
        ..USUAL
    },
    Pattern {
        name: "ZINCRBY and ZREVRANK in MULTI",
        unit: "members",
        sizes: [100_000, 1_000_000],
        data: |size| fill("ZADD board", 0..size, |n| format!("{n} player:{n}")),
        operation: |n, size| {
            let n = scattered(n, size);
            transaction(&format!("ZINCRBY board 5 player:{n};ZREVRANK board player:{n}"))
        },
        ..USUAL
    },
    Pattern {
        name: "XADD, XREADGROUP, then XACK and XDEL in MULTI",
        unit: "consumers",
        sizes: [500, 5_000],
        data: |size| {
            let consumers = (0..size).map(|n| format!("XGROUP CREATECONSUMER jobs workers {n}"));
            let mut data = commands("XGROUP CREATE jobs workers 0 MKSTREAM");
            data.extend(consumers.map(|line| words(&line)));
            data
        },
        operation: |n, size| {
            let consumer = n % size;
            commands(&format!(
                "XADD jobs {n}-1 job {n};XREADGROUP GROUP workers {consumer} STREAMS jobs >;\
                 MULTI;XACK jobs workers {n}-1;XDEL jobs {n}-1;EXEC"
            ))
        },
        ..USUAL
    },
    Pattern {
        name: "HSET and HEXPIRE in MULTI",
        unit: "fields",
        sizes: [30_000, 300_000],
        data: |size| {
            let expire = |n| words(&format!("HEXPIRE tokens 3600 FIELDS 1 token:{n}"));
            let mut data = fill("HSET tokens", 0..size, |n| format!("token:{n} {n}"));
            data.extend((0..size).map(expire));
            data
        },
        operation: |n, size| {
            let field = format!("token:{}", scattered(n, size));
            transaction(&format!("HSET tokens {field} {n};HEXPIRE tokens 3600 FIELDS 1 {field}"))
        },
        ..USUAL
    },
    Pattern {
        name: "delayed queue in Lua",
        unit: "jobs",
        sizes: [50_000, 500_000],
        data: |size| fill("ZADD later", 0..size, |n| format!("{n} job:{n}")),
        operation: |n, size| vec![script(TAKE_DUE_JOB, &format!("1 later {}", size + n))],
        ..USUAL
    },
    Pattern {
        name: "script that moves similar payloads, per job",
        unit: "jobs",
        sizes: [500, 5_000],
        scale: Scale::Batch,
        depth: 1,
        data: |size| fill("ZADD later", 0..size, |n| format!("{n} {}", payload(n))),
        operation: |_, _| vec![script(MOVE_ALL_JOBS, "2 later due")],
    },
    Pattern {
        name: "INFO",
        unit: "idle connections",
        sizes: [1_000, 10_000],
        scale: Scale::IdleConnections,
        operation: |_, _| commands("INFO"),
        ..USUAL
    },
    Pattern {
        name: "MEMORY STATS",
        unit: "idle connections",
        sizes: [1_000, 10_000],
        scale: Scale::IdleConnections,
        operation: |_, _| commands("MEMORY STATS"),
        ..USUAL
    },
    Pattern {
        name: "KEYS that finds a ninth",
        unit: "keys",
        sizes: [10_000, 100_000],
        depth: 1,
        data: |size| fill("MSET", 0..size, |n| format!("key:{n} {n}")),
        operation: |_, _| commands("KEYS key:1*"),
        ..USUAL
    },
    Pattern {
        name: "SET and FLUSHDB",
        unit: "databases",
        sizes: [1_000, 10_000],
        scale: Scale::Databases,
        depth: 1,
        operation: |_, _| commands("SET key value;FLUSHDB"),
        ..USUAL
    },
    Pattern {
        name: "EXPIRE of a session in a string",
        unit: "bytes",
        sizes: [90, 900],
        data: |size| short_values(|key| format!("SET {key} {}", "x".repeat(size as usize))),
        operation: |n, _| commands(&format!("EXPIRE {} {}", short_key(n), 3_600 + n)),
        ..USUAL
    },
    Pattern {
        name: "EXPIRE of a session in a hash",
        unit: "bytes",
        sizes: [90, 900],
        data: |size| short_values(|key| format!("HSET {key} data {}", "x".repeat(size as usize))),
        operation: |n, _| commands(&format!("EXPIRE {} {}", short_key(n), 3_600 + n)),
        ..USUAL
    },
    Pattern {
        name: "APPEND to a string that grows",
        unit: "bytes",
        sizes: [300, 3_000],
        operation: |n, size| {
            let is_full = (n / SHORT_VALUES).is_multiple_of(size / LINE_BYTES);
            let command = if is_full { "SET" } else { "APPEND" };
            commands(&format!("{command} {} {n:01$}", short_key(n), LINE_BYTES as usize))
        },
        ..USUAL
    },
    Pattern {
        name: "PFADD to a HyperLogLog that grows",
        unit: "elements",
        sizes: [50, 500],
        operation: |n, size| match (n / SHORT_VALUES).is_multiple_of(size) {
            true => commands(&format!("DEL {}", short_key(n))),
            false => commands(&format!("PFADD {} visitor:{n}", short_key(n))),
        },
        ..USUAL
    },
    Pattern {
        name: "LPUSH and LTRIM in MULTI",
        unit: "elements",
        sizes: [50, 500],
        data: |size| {
            let events = " event:0000000000".repeat(size as usize);
            short_values(|key| format!("RPUSH {key}{events}"))
        },
        operation: |n, size| {
            let key = short_key(n);
            transaction(&format!("LPUSH {key} event:{n:010};LTRIM {key} 0 {}", size - 1))
        },
        ..USUAL
    },
];

fn words(line: &str) -> Command {
    line.split(' ').map(str::to_owned).collect()
}

/// The commands of a text in which semicolons separate them.
fn commands(lines: &str) -> Vec<Command> {
    lines.split(';').map(words).collect()
}

fn transaction(lines: &str) -> Vec<Command> {
    commands(&format!("MULTI;{lines};EXEC"))
}

fn script(source: &str, arguments: &str) -> Command {
    [vec!["EVAL".to_owned(), source.to_owned()], words(arguments)].concat()
}

/// Commands that begin with `head`, and together have the words of all elements.
fn fill(head: &str, elements: Range<u64>, element: impl Fn(u64) -> String) -> Vec<Command> {
    let command = |first: u64| {
        let batch = first..elements.end.min(first + ELEMENTS_PER_COMMAND);
        words(head).into_iter().chain(batch.flat_map(|n| words(&element(n)))).collect()
    };
    elements.clone().step_by(ELEMENTS_PER_COMMAND as usize).map(command).collect()
}

fn short_key(n: u64) -> String {
    format!("user:{}", n % SHORT_VALUES)
}

fn short_values(create: impl Fn(&str) -> String) -> Vec<Command> {
    (0..SHORT_VALUES).map(|n| words(&create(&short_key(n)))).collect()
}

/// A number below `size` that is far from those of the neighbouring operations.
fn scattered(n: u64, size: u64) -> u64 {
    n * 7_919 % size
}

/// Jobs of one length that differ only in an ID.
fn payload(n: u64) -> String {
    let text = "Dear_customer,".repeat(60);
    format!(r#"{{"job":"Newsletter","text":"{text}","recipient":{},"campaign":7}}"#, 1_000_000 + n)
}
