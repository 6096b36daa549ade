//! Threads that write to one engine concurrently, each to its own shard, so that they share only
//! the log tail: `writers append|update THREADS MILLIONS`. Prints the total writes per second.
//!
//! With `append` each write gets a new record. With `update` most writes find the key's last record
//! still in memory and overwrite it. To count instructions, use `valgrind --tool=callgrind
//! --toggle-collect='writers::write*'`.

use std::time::{Duration, Instant};

use ferric_bench::EngineFixture;
use ferric_engine::{Durability, Engine, Meta};

/// Keys per thread.
const KEYS: usize = 10_000;
/// Writes per access, as in a pipeline.
const BATCH: usize = 100;
/// Alternating value lengths: a record cannot overwrite one of a different length.
const LENGTHS: [usize; 2] = [40, 10];

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [mode, threads, millions] = args.as_slice() else {
        panic!("usage: writers append|update THREADS MILLIONS");
    };
    let lengths = match &**mode {
        "append" => LENGTHS,
        "update" => [LENGTHS[1]; 2],
        other => panic!("'{other}' is neither append nor update"),
    };
    let threads: u8 = threads.parse().expect("a number of threads");
    let rounds = millions.parse::<usize>().expect("millions of writes") * 1_000_000 / KEYS;
    let durability = Durability::Async { interval: Duration::from_millis(100) };
    let bed = EngineFixture::with_shards("ferric-bench-writers", durability, threads.into());
    let since = Instant::now();
    std::thread::scope(|scope| {
        for thread in 0..threads {
            let engine = &bed.engine;
            scope.spawn(move || write(engine, thread, rounds / usize::from(threads), lengths));
        }
    });
    let writes = rounds / usize::from(threads) * usize::from(threads) * KEYS;
    println!("{:.2} million a second", writes as f64 / since.elapsed().as_secs_f64() / 1e6);
}

/// Writes all of a thread's keys `rounds` times.
#[inline(never)]
fn write(engine: &Engine, thread: u8, rounds: usize, lengths: [usize; 2]) {
    let name = |n: usize| [&[thread], format!("key:{n}").as_bytes()].concat();
    let names: Vec<Vec<u8>> = (0..KEYS).map(name).collect();
    let value = [b'v'; LENGTHS[0]];
    for round in 0..rounds {
        let value = &value[..lengths[round % 2]];
        for names in names.chunks(BATCH) {
            let mut access = engine.enter(0);
            for name in names {
                let key = access.key(0, thread.into(), name);
                while access.lock(&key).put(&key, Meta::default(), value).is_err() {
                    // Backpressure: too much data is waiting for the disk.
                    std::thread::yield_now();
                }
            }
        }
    }
}
