//! Simulates contention at the log tail between writers on many processors, because few build
//! machines have that many: `contention [NANOSECONDS]`. The argument is the time to transfer a
//! cache line between processors (default 60).
//!
//! A write is private work followed by an update of the shared state. The program prints the total
//! writes per second for three designs: a lock held while the record is copied, compare-and-swap,
//! and fetch-and-add. It assumes that a cache line is granted in request order; that a lock holder
//! needs two lines, one for the lock and one for the data; and that lock waiters never sleep, which
//! favours the lock.

/// Nanoseconds for a writer's private work, and for copying a short record.
const PRIVATE_WORK_NS: f64 = 60.0;
const COPY_NS: f64 = 15.0;
/// Nanoseconds to access a cache line that the processor already holds.
const LOCAL_ACCESS_NS: f64 = 5.0;
const WRITES: u32 = 200_000;

#[derive(Clone, Copy, PartialEq)]
enum Strategy {
    Lock,
    Exchange,
    Add,
}

/// A processor with one writer.
#[derive(Clone, Copy)]
struct Writer {
    /// The time at which the writer requests the cache line.
    asks: f64,
    /// The version of the shared word that the writer last read, if any.
    known: Option<u32>,
}

fn main() {
    let transfer = std::env::args().nth(1).map_or(60.0, |text| text.parse().expect("nanoseconds"));
    println!(
        "million writes a second\n\n| processors | lock | exchange | add |\n|--:|--:|--:|--:|"
    );
    for processors in [1, 2, 4, 8, 16, 32, 64] {
        let [lock, exchange, add] = [Strategy::Lock, Strategy::Exchange, Strategy::Add]
            .map(|way| rate(way, processors, transfer));
        println!("| {processors} | {lock:.1} | {exchange:.1} | {add:.1} |");
    }
}

/// Million writes a second.
fn rate(way: Strategy, processors: usize, transfer: f64) -> f64 {
    let mut random = 1u64;
    // Varies by up to 50% either way, so that the writers do not run in lockstep.
    let mut own = || {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        PRIVATE_WORK_NS * (0.5 + (random >> 33) as f64 / f64::from(1u32 << 31))
    };
    let mut writers = vec![Writer { asks: 0.0, known: None }; processors];
    writers.iter_mut().for_each(|writer| writer.asks = own());
    let (mut free, mut at, mut version) = (0.0f64, 0, 0);
    while version < WRITES {
        let first = |&a: &usize, &b: &usize| writers[a].asks.total_cmp(&writers[b].asks);
        let next = (0..processors).min_by(first).expect("one at least");
        let writer = &mut writers[next];
        let line = if at == next { LOCAL_ACCESS_NS } else { transfer };
        at = next;
        free = free.max(writer.asks) + line;
        let is_done = way != Strategy::Exchange || writer.known == Some(version);
        if way == Strategy::Lock {
            free += line + COPY_NS;
        }
        if is_done {
            version += 1;
            let copy = if way == Strategy::Lock { 0.0 } else { COPY_NS };
            *writer = Writer { asks: free + copy + own(), known: None };
        } else {
            *writer = Writer { asks: free, known: Some(version) };
        }
    }
    f64::from(version) / free * 1000.0
}
