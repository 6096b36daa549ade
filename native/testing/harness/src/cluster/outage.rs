//! Measures how long the cluster is unavailable when a node fails.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use super::caller::{Answer, Caller};
use super::faults::{Effect, Kind};
use super::network::{NODES, Network};
use super::node::Node;
use super::nodes::Nodes;
use super::{Clock, Failure, disks};
use crate::dataset::Values;
use crate::rng::Rng;

/// Enough clients for several per node.
const CLIENTS: usize = 6;
/// Time before a fault, and the minimum time after it.
const CALM: Duration = Duration::from_secs(1);
/// The size of the disk that is filled, and of the values that use up its remaining space, in
/// bytes.
const DISK_BYTES: u64 = 1 << 30;
const VALUE_BYTES: usize = 64 << 10;

/// The time of the last acknowledged write, and the longest gap between two.
#[derive(Default)]
struct Served {
    last: AtomicU64,
    longest: AtomicU64,
    ended: AtomicBool,
    /// Whether to write large new keys. Compaction keeps up with overwrites even on a full disk.
    fills: AtomicBool,
}

impl Served {
    fn write(&self, number: usize, mut caller: Caller, clock: Clock) {
        for count in (0..).take_while(|_| !self.ended.load(Relaxed)) {
            let (key, len) = if self.fills.load(Relaxed) { (count, VALUE_BYTES) } else { (0, 0) };
            let mut value = Vec::new();
            Values::of(len).append(key, number as u64, &mut value);
            let key = format!("outage:{number}:{key}");
            if let Answer::Done(_) = caller.ask(&[vec![b"SET", key.as_bytes(), &value]]) {
                let now = clock.now();
                let last = self.last.fetch_max(now, Relaxed);
                self.longest.fetch_max(now.saturating_sub(last), Relaxed);
            }
        }
    }
}

/// Injects a fault into the leader, or a follower, `times` times. Returns the periods without any
/// acknowledged write, shortest first.
///
/// # Errors
/// The cluster does not serve again.
pub fn run(
    release: &Path,
    network: Network,
    dir: &Path,
    kind: Kind,
    at_follower: bool,
    times: u64,
) -> Result<Vec<Duration>, Failure> {
    let (mut data, fills) = (Nodes::data_in(dir), kind == Kind::FullDisk);
    let _disk = fills.then(|| disks::mount(dir, DISK_BYTES, &mut data[NODES - 1])).transpose()?;
    let mut nodes = Nodes::new(network, release, dir, data, &[]);
    if kind.needs_faulty_disk() {
        nodes.each.iter_mut().try_for_each(Node::use_faulty_disk)?;
    }
    nodes.start()?;
    let (clock, served, addresses) = (Clock(Instant::now()), Served::default(), nodes.addresses());
    let mut rng = Rng::new(0);
    let outages = thread::scope(|scope| {
        for number in 0..CLIENTS {
            let caller = Caller::with_short_timeouts(&addresses, rng.fork());
            let served = &served;
            scope.spawn(move || served.write(number, caller, clock));
        }
        let outages =
            (0..times).map(|_| measure_outage(&mut nodes, kind, at_follower, &served, clock));
        let outages: Result<Vec<Duration>, Failure> = outages.collect();
        served.ended.store(true, Relaxed);
        outages
    });
    let mut outages = outages?;
    outages.sort_unstable();
    nodes.wait_until_serving()?;
    nodes.stop()?;
    Ok(outages)
}

fn measure_outage(
    nodes: &mut Nodes,
    kind: Kind,
    at_follower: bool,
    served: &Served,
    clock: Clock,
) -> Result<Duration, Failure> {
    nodes.wait_until_serving()?;
    nodes.wait_until("all nodes are ready", || {
        nodes.each.iter().all(|node| node.passes("/health/ready"))
    })?;
    if kind == Kind::FullDisk {
        // Only the last node's disk can be filled.
        nodes.transfer_leadership(NODES - 1 - usize::from(at_follower))?;
    }
    thread::sleep(CALM);
    let leader = nodes.await_leader()?;
    served.longest.store(0, Relaxed);
    let node = (leader + usize::from(at_follower)) % NODES;
    let effect = Effect::begin(kind, node, (node + 1) % NODES, nodes)?;
    let effect = effect.ok_or_else(|| Failure::Broken("the node does not run".into()))?;
    // A full disk takes effect only when the space that the store has allocated is used up.
    if kind == Kind::FullDisk && !at_follower {
        served.fills.store(true, Relaxed);
        nodes.await_successor(leader)?;
        served.fills.store(false, Relaxed);
    }
    let calm = clock.now() + CALM.as_nanos() as u64;
    nodes.wait_until("a write is acknowledged", || served.last.load(Relaxed) > calm)?;
    let longest = Duration::from_nanos(served.longest.load(Relaxed));
    println!("{effect}: {} ms", longest.as_millis());
    effect.undo(nodes)?;
    Ok(longest)
}
