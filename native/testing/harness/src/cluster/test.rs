//! The fault test: rounds of faults under load, each followed by its checks, and the final checks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::caller::Caller;
use super::faults::{Faults, Kind};
use super::load::{Client, Load, Shared};
use super::network::{NODES, Network};
use super::nodes::Nodes;
use super::{Clock, Failure, disks, lists, locks, registers};
use crate::rng::Rng;

/// A round's longest time under faults.
const ROUND: Duration = Duration::from_secs(20);
/// Interval at which faults that are due are started and ended.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The size of the disk that is filled, in bytes.
const DISK_BYTES: u64 = 1 << 30;

/// The smallest allowed memory budget, so that most reads go to disk.
const LITTLE_MEMORY: &str = "16777216";

/// Parts of the error replies expected during faults: there is no leader, the disk is full, or a
/// compaction was aborted for one of these reasons.
const EXPECTED: [&str; 9] = [
    "CLUSTERDOWN",
    "MISCONF",
    "No space left on device",
    "interrupted",
    "could not be rewritten",
    "compaction needs more disk space",
    // Maintenance runs on the node addressed, which may be reopening its store.
    "LOADING",
    "closed",
    "no longer the leader",
];

/// The test's parameters.
pub struct Plan {
    /// The directory of the release.
    pub release: PathBuf,
    /// Time under faults.
    pub time: Duration,
    /// The kinds of faults to inject.
    pub kinds: Vec<Kind>,
    /// The number of clients.
    pub clients: usize,
    /// The path of libfaketime, if the nodes' clocks are to jump.
    pub faketime: Option<PathBuf>,
    /// FERRICSTORE_DURABILITY.
    pub durability: &'static str,
}

/// Runs the test, with files below `dir`.
///
/// # Errors
/// The first violated guarantee, or an error that stopped the test.
pub fn run(plan: &Plan, network: Network, dir: &Path, rng: &mut Rng) -> Result<(), Failure> {
    let mut data = Nodes::data_in(dir);
    let fills = plan.kinds.contains(&Kind::FullDisk);
    let disk = fills.then(|| disks::mount(dir, DISK_BYTES, &mut data[NODES - 1])).transpose()?;
    let mut settings = vec![("DURABILITY", plan.durability)];
    if rng.chance(50) {
        println!("nodes have little memory");
        settings.push(("MAX_MEMORY", LITTLE_MEMORY));
    }
    let mut nodes =
        Nodes::found(network, &plan.release, dir, data, &settings, plan.faketime.as_deref())?;
    let clock = Clock(Instant::now());
    let shared = Arc::new(Shared::new(clock));
    let addresses = nodes.addresses();
    let clients = (0..plan.clients).map(|number| Client::new(number, &addresses, rng));
    let mut clients: Vec<Client> = clients.collect();
    // With `async`, a write is acknowledged before a follower can know of it.
    for client in clients.iter_mut().skip(1).step_by(2) {
        client.caller.reads_followers = plan.durability != "async";
    }
    let mut faults = Faults::new(&plan.kinds, rng.fork());
    let end = Instant::now() + plan.time;
    while Instant::now() < end {
        let round_end = end.min(Instant::now() + ROUND);
        clients = round(&mut nodes, clients, &shared, &mut faults, round_end)?;
        check(&mut nodes, &mut clients, dir)?;
    }
    println!("{} faults, {} requests carried out", faults.count, shared.answered());
    check_refusals(&clients, &[])?;
    println!("           {} locks were given", check_locks(&mut clients)?);
    each_leads(&mut nodes, &mut clients)?;
    nodes.stop()?;
    drop(disk);
    Ok(())
}

/// Faults under load until `end`; then the cluster must serve again.
fn round(
    nodes: &mut Nodes,
    clients: Vec<Client>,
    shared: &Arc<Shared>,
    faults: &mut Faults,
    end: Instant,
) -> Result<Vec<Client>, Failure> {
    shared.begin_round();
    let load = Load::start(clients, shared);
    while Instant::now() < end && !load.has_failed() {
        faults.tick(nodes, shared.answered())?;
        std::thread::sleep(POLL_INTERVAL);
    }
    faults.heal(nodes)?;
    let healed = nodes.wait_until_serving();
    // A client's finding says more than the lack of service, so it is reported first.
    let clients = load.stop().map_err(Failure::Broken)?;
    let (time, last) = healed?;
    println!("           served again after {:.1} s {last}", time.as_secs_f64());
    Ok(clients)
}

/// Checks the clients' histories of a round.
pub(super) fn check(nodes: &mut Nodes, clients: &mut [Client], dir: &Path) -> Result<(), Failure> {
    let mut caller = Caller::new(&nodes.addresses(), Rng::new(0));
    let mut observed: BTreeMap<u64, Vec<lists::Observation>> = BTreeMap::new();
    for (list, event) in clients.iter_mut().flat_map(|client| client.lists.drain(..)) {
        observed.entry(list).or_default().push(event);
    }
    let (mut elements, lists) = (0, observed.len());
    for (list, observed) in observed {
        let key = lists::key(list);
        let reply = caller.read(vec!["LRANGE", &key, "0", "-1"]).map_err(Failure::Broken)?;
        let numbers = lists::numbers(&reply);
        let numbers = numbers.ok_or_else(|| Failure::Broken(format!("{key} is {reply:?}")))?;
        elements += numbers.len();
        let checked = lists::check(&numbers, &observed);
        checked.map_err(|why| Failure::Broken(format!("{key}: {why}")))?;
    }
    let history = clients.iter_mut().flat_map(|client| client.registers.drain(..)).collect();
    let registers::Checked { registers, undecided, has_rejected_control } =
        registers::explain(history, dir).map_err(Failure::Broken)?;
    let keys = check_keys(clients)?;
    println!(
        "           {lists} lists of {elements} elements, {registers} registers ({undecided} undecided), {keys} keys"
    );
    if has_rejected_control {
        println!("           a stale read that was put into the history is rejected");
    }
    Ok(())
}

/// Checks that all acknowledged keys have their values. Returns their number.
pub(super) fn check_keys(clients: &mut [Client]) -> Result<usize, Failure> {
    let checked = clients.iter_mut().map(|client| {
        client.large.check_all(&mut client.caller)?;
        client.collections.check_all(&mut client.caller)?;
        client.keys.check_all(&mut client.caller)
    });
    checked.sum::<Result<usize, String>>().map_err(Failure::Broken)
}

/// Checks the locks that were granted since the last call, and releases them. Returns their number.
pub(super) fn check_locks(clients: &mut [Client]) -> Result<usize, Failure> {
    let grants: Vec<_> = clients.iter_mut().flat_map(|client| client.grants.drain(..)).collect();
    let count = grants.len();
    let checked = locks::check(grants).and_then(|()| locks::remove(&mut clients[0].caller));
    checked.map(|()| count).map_err(Failure::Broken)
}

/// Makes each node the leader in turn; all must have the same data.
pub(super) fn each_leads(nodes: &mut Nodes, clients: &mut [Client]) -> Result<(), Failure> {
    let mut first = None;
    for node in 0..nodes.each.len() {
        nodes.transfer_leadership(node)?;
        let keys = check_keys(clients)?;
        nodes.wait_until_equal()?;
        let digest = nodes.each[node].digest()?;
        println!("           {} leads: {keys} keys, digest {digest}", node + 1);
        let expected = first.get_or_insert_with(|| digest.clone());
        if *expected != digest {
            return Err(nodes.each[node].broken("has other data than the first one"));
        }
    }
    Ok(())
}

/// Prints the error replies that clients received.
///
/// # Errors
/// One of them is not an expected result of the faults, and contains none of `also`.
pub(super) fn check_refusals(clients: &[Client], also: &[&str]) -> Result<(), Failure> {
    check_refusals_of(clients.iter().map(|client| &client.caller), also)
}

/// As [`check_refusals`], for any callers.
pub(super) fn check_refusals_of<'a>(
    callers: impl Iterator<Item = &'a Caller>,
    also: &[&str],
) -> Result<(), Failure> {
    let mut refusals: BTreeMap<&str, u64> = BTreeMap::new();
    for (text, count) in callers.flat_map(|caller| &caller.refusals) {
        *refusals.entry(text).or_default() += count;
    }
    for (text, count) in &refusals {
        println!("           {count} times {text}");
    }
    let is_expected = |text: &&str| EXPECTED.iter().chain(also).any(|part| text.contains(part));
    match refusals.into_keys().find(|text| !is_expected(text)) {
        Some(text) => Err(Failure::Broken(format!("a client was answered '{text}'"))),
        None => Ok(()),
    }
}
