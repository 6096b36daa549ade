//! Measures what replacing a node costs a cluster under write load.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use super::Failure;
use super::network::{NODES, Network};
use super::nodes::Nodes;
use crate::dataset::{Values, key};
use crate::large::load::load;
use crate::large::wire::{Answer, Wire};
use crate::memory::Sampler;
use crate::report::{Report, short, size};
use crate::rng::Rng;

/// Each node's `FERRICSTORE_MAX_MEMORY`.
const BUDGET: u64 = 512 << 20;
const VALUE_BYTES: u64 = 1000;
/// Connections, each of which overwrites one random key at a time.
const WRITERS: u64 = 50;
/// How long the writers run before the measurement, and before the replacement.
const WARM_UP: Duration = Duration::from_secs(5);
const BASELINE: Duration = Duration::from_secs(15);
const RECONNECT_PAUSE: Duration = Duration::from_millis(50);

#[derive(Default)]
struct Writers {
    acknowledged: AtomicU64,
    stopped: AtomicBool,
}

impl Writers {
    fn run(&self, port: u16, keys: u64, mut rng: Rng) {
        let mut value = Vec::new();
        while !self.stopped.load(Relaxed) {
            let mut wire = Wire::connect(port).ok();
            while let Some(wire) = wire.as_mut().filter(|_| !self.stopped.load(Relaxed)) {
                let number = rng.below(keys);
                value.clear();
                Values::of(VALUE_BYTES as usize).append(number, rng.bits(), &mut value);
                wire.set(&key(number), &value);
                if wire.flush().is_err() || !matches!(wire.answer(), Ok(Answer::Done)) {
                    break;
                }
                self.acknowledged.fetch_add(1, Relaxed);
            }
            thread::sleep(RECONNECT_PAUSE);
        }
    }

    /// The result of `work`, the writes per second meanwhile, and its duration in seconds.
    fn measure<T>(&self, work: impl FnOnce() -> T) -> (T, f64, f64) {
        let (began, before) = (Instant::now(), self.acknowledged.load(Relaxed));
        let result = work();
        let seconds = began.elapsed().as_secs_f64();
        (result, (self.acknowledged.load(Relaxed) - before) as f64 / seconds, seconds)
    }
}

/// Loads a cluster with `megabytes` of values, replaces a follower, and prints two tables.
///
/// # Errors
/// The data cannot be loaded, or the replacement fails.
pub fn run(release: &Path, dir: &Path, megabytes: u64) -> Result<(), Failure> {
    let (budget, keys) = (BUDGET.to_string(), megabytes * 1_000_000 / VALUE_BYTES);
    let (data, settings) = (Nodes::data_in(dir), [("MAX_MEMORY", budget.as_str())]);
    let mut nodes = Nodes::found(Network::loopback()?, release, dir, data, &settings, None)?;
    let port = nodes.each[nodes.await_leader()?].endpoint.port;
    let loaded = load(port, keys, Values::of(VALUE_BYTES as usize));
    loaded.map_err(|error| Failure::Broken(format!("loading the data failed: {error}")))?;
    nodes.wait_until_equal()?;

    let (leader, writers) = (nodes.await_leader()?, Writers::default());
    let port = nodes.each[leader].endpoint.port;
    thread::scope(|scope| {
        for number in 0..WRITERS {
            let writers = &writers;
            scope.spawn(move || writers.run(port, keys, Rng::new(number)));
        }
        let outcome = replace(&mut nodes, leader, &writers, megabytes);
        writers.stopped.store(true, Relaxed);
        outcome
    })
}

fn replace(
    nodes: &mut Nodes,
    leader: usize,
    writers: &Writers,
    megabytes: u64,
) -> Result<(), Failure> {
    thread::sleep(WARM_UP);
    let ((), before, _) = writers.measure(|| thread::sleep(BASELINE));
    let lost = (leader + 1) % NODES;
    nodes.each[lost].lose_disk()?;
    nodes.each[lost].start()?;
    nodes.await_boot(lost)?;
    let (leader, lost) = (&nodes.each[leader], &nodes.each[lost]);
    let samplers = [leader, lost].map(|node| node.pid().map(Sampler::start));
    let (replaced, during, seconds) = writers.measure(|| leader.command(&["replace", &lost.name]));
    let peaks = samplers.map(|sampler| sampler.map(Sampler::finish).unwrap_or_default());
    replaced?;

    let mut report = Report::default();
    let (data, ratio) = (format!("{} MB", megabytes), format!("{:.2}", during / before));
    report.table(
        &["data", "replaced in, s", "SET/s before", "SET/s during", "ratio", "target"],
        &[vec![data, short(seconds), short(before), short(during), ratio, "0.50".into()]],
    );
    let rows = ["leader", "new node"].into_iter().zip(peaks).map(|(name, peak)| {
        vec![name.to_owned(), size(peak.anonymous), size(peak.file), size(BUDGET)]
    });
    report
        .table(&["peak memory", "anonymous", "mapped files", "budget"], &rows.collect::<Vec<_>>());
    report.publish(None).map_err(Failure::io("report"))
}
