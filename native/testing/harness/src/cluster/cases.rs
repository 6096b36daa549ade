//! Scenarios that random faults do not reach. Each runs on a new cluster on loopback ports.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use ferric_resp::Value;

use super::network::{NODES, Network};
use super::nodes::Nodes;
use crate::client::{Client, encode};
use crate::crash::{self, MAX_WRITERS, Rounds, Stop};
use crate::rng::Rng;
use crate::server::{Durability, Product};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;
type Case = fn(&mut Nodes, Rng) -> Outcome;

const CASES: [(&str, Case); 4] = [
    ("crash-writers", crash_writers),
    ("eviction", eviction),
    ("empty-disk", empty_disk),
    ("huge-frame", huge_frame),
];

const REPLY_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs the cases with these names, separated by commas, or `all`.
///
/// # Errors
/// The first violated guarantee, or an error that stopped a case.
pub fn run(names: &str, release: &Path, dir: &Path, rng: &mut Rng) -> Result<(), String> {
    let all = CASES.map(|(name, _)| name).join(",");
    for name in if names == "all" { &all } else { names }.split(',') {
        let (_, case) =
            CASES.iter().find(|(known, _)| *known == name).ok_or(format!("the cases are {all}"))?;
        let data = [1, 2, 3].map(|number| dir.join(format!("{name}{number}")));
        let attempt = |rng| {
            case(&mut Nodes::found(Network::loopback()?, release, dir, data, &[], None)?, rng)
        };
        attempt(rng.fork()).map_err(|error| format!("{name}: {error}"))?;
        println!("ok: {name}");
    }
    Ok(())
}

/// The writers and readers of the crash test, with its checks after each leader's death.
fn crash_writers(nodes: &mut Nodes, rng: Rng) -> Outcome {
    let (durability, claimed) = (Durability::Synced, Durability::Synced);
    let plan = crash::Plan {
        product: Product::default(),
        durability,
        claimed,
        writers: MAX_WRITERS,
        readers: 2,
    };
    let mut test = crash::Test::new(plan, nodes.each[0].data.clone(), rng);
    for _ in 0..20 {
        let (number, _) = leader(nodes)?;
        let node = &mut nodes.each[number];
        test.under_load(node.endpoint.port, Stop::Kill, || {
            node.kill();
            Ok(())
        })?;
        test.check(Ok(leader(nodes)?.1))?;
        nodes.each[number].start()?;
    }
    let crash::Outcome { acknowledged, in_flight, reads, .. } = test.outcome();
    println!("{acknowledged} writes acknowledged, {in_flight} in flight, {reads} values read");
    Ok(())
}

/// Only the leader has a memory limit and chooses what to evict. The next leader must have exactly
/// the remaining keys.
fn eviction(nodes: &mut Nodes, _: Rng) -> Outcome {
    let (_, mut client) = leader(nodes)?;
    ask(&mut client, &["CONFIG", "SET", "maxmemory", "2mb", "maxmemory-policy", "allkeys-random"])?;
    for key in 0..2000 {
        ask(&mut client, &["SET", &key.to_string(), &"x".repeat(3000)])?;
    }
    ask(&mut client, &["CONFIG", "SET", "maxmemory", "0"])?;
    match ask(&mut client, &["DBSIZE"])? {
        Value::Integer(100..1000) => check_next_leader_matches(nodes),
        keys => Err(format!("{keys:?} keys are left").into()),
    }
}

/// A node that lost its disk must not help elect a leader that lacks an acknowledged write.
fn empty_disk(nodes: &mut Nodes, _: Rng) -> Outcome {
    let (first, mut client) = leader(nodes)?;
    let (behind, emptied) = ((first + 1) % NODES, (first + 2) % NODES);
    nodes.each[behind].kill();
    ask(&mut client, &["SET", "acknowledged", "yes"])?;
    [first, emptied].into_iter().for_each(|node| nodes.each[node].kill());
    std::fs::remove_dir_all(&nodes.each[emptied].data)?;
    [behind, emptied].into_iter().try_for_each(|node| nodes.each[node].start())?;
    // Time for a start and several elections.
    std::thread::sleep(Duration::from_secs(10));
    nodes.each.iter_mut().try_for_each(|node| node.check_alive())?;
    if nodes.leader().is_some() {
        return Err("a node leads without the acknowledged write".into());
    }
    nodes.each[emptied].kill();
    nodes.each[first].start()?;
    match ask(&mut leader(nodes)?.1, &["EXISTS", "acknowledged"])? {
        Value::Integer(1) => Ok(()),
        _ => Err("the acknowledged write is gone".into()),
    }
}

/// One command of 600 MB, which takes longer to replicate than the followers wait for a heartbeat.
fn huge_frame(nodes: &mut Nodes, _: Rng) -> Outcome {
    let value = "0123456789".repeat(30_000_000);
    ask(&mut leader(nodes)?.1, &["MSET", "a", &value, "b", &value])?;
    check_next_leader_matches(nodes)
}

fn check_next_leader_matches(nodes: &mut Nodes) -> Outcome {
    let (first, _) = leader(nodes)?;
    let digest = nodes.each[first].digest()?;
    nodes.each[first].kill();
    let (next, _) = leader(nodes)?;
    if nodes.each[next].digest()? == digest {
        Ok(())
    } else {
        Err("the next leader has other data".into())
    }
}

/// Waits until all running nodes serve, then returns the leader and a connection to it.
fn leader(nodes: &mut Nodes) -> Outcome<(usize, Client)> {
    nodes.wait_until_serving()?;
    let number = nodes.leader().ok_or("nobody leads")?;
    let mut client = Client::connect(nodes.each[number].endpoint.port)?;
    // Removes the key that the wait wrote.
    ask(&mut client, &["DEL", "serving"])?;
    Ok((number, client))
}

fn ask(client: &mut Client, words: &[&str]) -> Outcome<Value> {
    let mut request = Vec::new();
    encode(&mut request, words);
    client.send(&request)?;
    match client.reply_within(REPLY_TIMEOUT)?.value {
        Value::Error(text) => Err(format!("{}: {}", words[0], text.escape_ascii()).into()),
        value => Ok(value),
    }
}
