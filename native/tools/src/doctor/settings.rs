//! Valid settings that cost speed or safety: access, shards, durability, distance to other nodes.

use std::io::{ErrorKind, Result};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use ferric_config::{Node, Settings};
use ferric_server::config::startup::Effective;
use ferric_server::machine::shards::{default_shards, for_settings};

use super::finding::Finding;

/// A round trip within one data center is well below this.
const SLOW_ROUND_TRIP: Duration = Duration::from_millis(5);
const MAX_MEASUREMENTS: usize = 5;

pub(super) fn examine(settings: &Settings, effective: Effective, cores: usize) -> Vec<Finding> {
    let shards = for_settings(settings);
    let durability = settings.get("durability").text().unwrap_or_default();
    let mut findings = vec![
        Finding::new("shards", shards.to_string()).advise_if(
            usize::from(shards) < cores && shards < default_shards(cores),
            "Writers contend for locks. FERRICSTORE_SHARD_COUNT=0 gives enough shards.",
        ),
        Finding::new("durability", durability).advise_if(
            durability == "async",
            "A crash loses about the last 0.1 s of writes. FERRICSTORE_DURABILITY=quorum loses none.",
        ),
        access(settings, effective),
    ];
    findings.extend(settings.cluster.iter().flat_map(|cluster| &cluster.nodes).map(node));
    findings
}

pub(super) fn access(settings: &Settings, effective: Effective) -> Finding {
    let mut addresses = ["bind", "http-bind"].map(|name| settings.get(name).addresses()).concat();
    if settings.get("dashboard").text() == Some("on") {
        addresses.extend(settings.get("health-bind").addresses());
    }
    let found = |text| Finding::new("protected mode", text);
    if effective.needs_login {
        found("clients need a password")
    } else if addresses.iter().all(|address| address.is_loopback()) {
        found("no password; only this machine can connect")
    } else if effective.protected_mode {
        found("on, and no password").advise(
            "Clients from other machines and containers are refused. Set FERRICSTORE_PASSWORD.",
        )
    } else {
        found("off, and no password").problem(
            "Anyone who reaches the port can read and delete all data. Set FERRICSTORE_PASSWORD.",
        )
    }
}

fn node(node: &Node) -> Finding {
    let address = format!("{}:{}", node.host, node.port);
    match shortest(|| round_trip(&address)) {
        Ok(time) => Finding::new("node", format!("{address} is open, round trip {time:.1?}")).advise_if(
            time > SLOW_ROUND_TRIP,
            "Every write waits for a round trip to another node. Keep the nodes in one network.",
        ),
        Err(error) => Finding::new("node", format!("cannot connect to {address}: {error}"))
            .advise("Start that node, or open its port to the other nodes."),
    }
}

/// On a busy machine, a single measurement may include a wait for the processor.
fn shortest(mut measure: impl FnMut() -> Result<Duration>) -> Result<Duration> {
    let mut shortest = measure()?;
    for _ in 1..MAX_MEASUREMENTS {
        if shortest > SLOW_ROUND_TRIP {
            shortest = shortest.min(measure()?);
        }
    }
    Ok(shortest)
}

fn round_trip(address: &str) -> Result<Duration> {
    let address = address.to_socket_addrs()?.next().ok_or(ErrorKind::NotFound)?;
    let before = Instant::now();
    TcpStream::connect_timeout(&address, Duration::from_secs(2)).map(|_| before.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_slow_round_trip_is_measured_again() {
        let of = |times_ms: &[u64]| {
            let mut times = times_ms.iter().map(|ms| Ok(Duration::from_millis(*ms)));
            shortest(|| times.next().expect("a further time")).expect("measured").as_millis()
        };
        assert_eq!([of(&[1]), of(&[25, 1]), of(&[30, 20, 40, 30, 30])], [1, 1, 20]);
    }
}
