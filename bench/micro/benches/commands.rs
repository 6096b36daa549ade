//! Pipelined commands through decoder, executor and engine on one thread, without a socket. The
//! cost of a data type apart from the protocol shows in the difference between commands, and in a
//! profile (`cargo bench -p ferric-bench --bench commands -- --profile-time 10 lpush`).
#![allow(missing_docs)]

use std::hint::black_box;
use std::time::Duration;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use ferric_bench::CommandFixture;

/// Commands given to the executor at a time.
const PIPELINE: usize = 16;
/// Number of distinct elements, fields, members or keys.
const ELEMENTS: usize = 100_000;

/// Name, command, and the command that runs `ELEMENTS` times first to fill the store. `#` stands
/// for a random number below `ELEMENTS`.
const COMMANDS: &[(&str, &str, &str)] = &[
    ("ping", "PING", ""),
    ("get", "GET key:#", "SET key:# 0123456789abcdef"),
    ("set", "SET key:# 0123456789abcdef", ""),
    ("incr", "INCR counter:#", ""),
    ("lpush", "LPUSH list element:#", ""),
    ("push and pop", "RPOPLPUSH list list", "LPUSH list element:#"),
    ("hset", "HSET hash field:# 0123456789abcdef", ""),
    ("hset, small hashes", "HSET hash:# field 0123456789abcdef", ""),
    ("hget", "HGET hash field:#", "HSET hash field:# 0123456789abcdef"),
    ("sadd", "SADD set member:#", ""),
    ("sismember", "SISMEMBER set member:#", "SADD set member:#"),
    ("zadd", "ZADD zset # member:#", ""),
    ("zrank", "ZRANK zset member:#", "ZADD zset # member:#"),
    ("xadd", "XADD stream * field 0123456789abcdef", ""),
    ("pfadd", "PFADD hll #", ""),
    (
        "mset",
        "MSET key:# 0123456789abcdef key:# 0123456789abcdef key:# 0123456789abcdef key:# 0123456789abcdef \
         key:# 0123456789abcdef key:# 0123456789abcdef key:# 0123456789abcdef key:# 0123456789abcdef \
         key:# 0123456789abcdef key:# 0123456789abcdef",
        "",
    ),
];

fn commands(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("pipeline of 16");
    group.throughput(Throughput::Elements(PIPELINE as u64));
    for (name, command, fill) in COMMANDS {
        // Built lazily, so that benchmarks excluded by a filter cost nothing.
        let mut ready = None;
        group.bench_function(*name, |bencher| {
            let (bed, pipelines) = ready.get_or_insert_with(|| filled(command, fill));
            let mut next = pipelines.iter().cycle();
            bencher.iter(|| {
                let pipeline = next.next().expect("a cycle does not end");
                black_box(bed.execute(pipeline));
            });
        });
    }
    group.finish();
}

/// Returns a store filled for `command`, and pipelines of that command.
fn filled(command: &str, fill: &str) -> (CommandFixture, Vec<Vec<u8>>) {
    let mut bed = CommandFixture::new("ferric-bench-commands", ELEMENTS);
    let filling = if fill.is_empty() { command } else { fill };
    for pipeline in bed.pipelines(filling, ELEMENTS.div_ceil(PIPELINE), PIPELINE) {
        bed.execute(&pipeline);
    }
    let pipelines = bed.pipelines(command, 10_000, PIPELINE);
    (bed, pipelines)
}

criterion_group!(
    name = benches;
    config = Criterion::default()
        .sample_size(20)
        .warm_up_time(Duration::from_millis(500))
        .measurement_time(Duration::from_secs(2));
    targets = commands
);
criterion_main!(benches);
