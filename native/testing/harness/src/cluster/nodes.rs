//! Operations on all nodes of a cluster.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use ferric_resp::Value;

use super::Failure;
use super::network::{Endpoint, NODES, Network};
use super::node::{Log, Node, State};
use crate::client::{Client, encode};

/// How long a cluster without faults may take until it serves: much longer than it needs on a busy
/// machine.
pub(super) const TIMEOUT: Duration = Duration::from_secs(90);
/// Interval between two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long one request of the test itself may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// A cluster.
pub(super) struct Nodes {
    pub(super) network: Network,
    pub(super) each: Vec<Node>,
    /// Parameters for creating more nodes, and the number created so far.
    release: PathBuf,
    dir: PathBuf,
    settings: Vec<(String, String)>,
    created: usize,
}

impl Nodes {
    /// Three nodes that are not started yet. `data` has their data, `dir` all other files, and
    /// `settings` are variables without `FERRICSTORE_`.
    pub(super) fn new(
        network: Network,
        release: &Path,
        dir: &Path,
        data: [PathBuf; NODES],
        settings: &[(&str, &str)],
    ) -> Nodes {
        let endpoints = network.endpoints().to_vec();
        let settings = settings.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        let (release, dir, settings) = (release.to_owned(), dir.to_owned(), settings.collect());
        let mut nodes = Nodes { network, each: Vec::new(), release, dir, settings, created: 0 };
        endpoints.into_iter().zip(data).for_each(|(endpoint, data)| nodes.create(endpoint, data));
        nodes
    }

    /// Starts three nodes as [`Nodes::new`] describes, and waits until they serve. With `faketime`,
    /// the path of libfaketime, their clocks can be set.
    pub(super) fn found(
        network: Network,
        release: &Path,
        dir: &Path,
        data: [PathBuf; NODES],
        settings: &[(&str, &str)],
        faketime: Option<&Path>,
    ) -> Result<Nodes, Failure> {
        let mut nodes = Nodes::new(network, release, dir, data, settings);
        for node in &mut nodes.each {
            node.faketime = faketime.map(Path::to_owned);
            node.set_clock(0)?;
        }
        nodes.start()?;
        Ok(nodes)
    }

    /// The default data directories of the first three nodes.
    pub(super) fn data_in(dir: &Path) -> [PathBuf; NODES] {
        [1, 2, 3].map(|number| dir.join(format!("data{number}")))
    }

    /// Starts all nodes, and waits until they serve.
    pub(super) fn start(&mut self) -> Result<(), Failure> {
        self.each.iter_mut().try_for_each(Node::start)?;
        self.wait_until_serving().map(drop)
    }

    /// Appends a node, which is neither started nor a member. It gets loopback ports if the network
    /// has no endpoint left.
    pub(super) fn append(&mut self) -> Result<(), Failure> {
        let spare = self.network.endpoints().get(self.created).copied();
        let endpoint = spare.map_or_else(Endpoint::loopback, Ok)?;
        self.create(endpoint, self.dir.join(format!("data{}", self.created + 1)));
        Ok(())
    }

    fn create(&mut self, endpoint: Endpoint, data: PathBuf) {
        self.created += 1;
        // A name unique to this run: the machine may run other servers of the same kind.
        let name = format!("faults{}-{}@{}", std::process::id(), self.created, endpoint.ip);
        let mut node = Node::new(&name, endpoint, &self.release, &self.dir, data);
        node.set(&[("NODE_NAME", &name), ("COOKIE", "faults")]);
        self.settings.iter().for_each(|(name, value)| node.set(&[(name, value)]));
        self.each.push(node);
        self.list_nodes();
    }

    /// Sets every node's `FERRICSTORE_CLUSTER_NODES` to the current nodes, for its next start.
    pub(super) fn list_nodes(&mut self) {
        let list = self.each.iter().map(Node::listing).collect::<Vec<_>>().join(",");
        self.each.iter_mut().for_each(|node| node.set(&[("CLUSTER_NODES", &list)]));
    }

    /// Waits until `probe` returns something. `what` completes "timed out waiting until".
    pub(super) fn wait_for<T>(
        &self,
        what: &str,
        mut probe: impl FnMut() -> Result<Option<T>, Failure>,
    ) -> Result<T, Failure> {
        let began = Instant::now();
        while began.elapsed() < TIMEOUT {
            if let Some(found) = probe()? {
                return Ok(found);
            }
            thread::sleep(POLL_INTERVAL);
        }
        Err(Failure::Broken(format!("timed out waiting until {what}; {}", self.describe())))
    }

    /// Waits until `condition` holds.
    pub(super) fn wait_until(
        &self,
        what: &str,
        mut condition: impl FnMut() -> bool,
    ) -> Result<(), Failure> {
        self.wait_for(what, || Ok(condition().then_some(())))
    }

    /// Waits until a node that was started answers, whether or not it is a member.
    pub(super) fn await_boot(&self, node: usize) -> Result<(), Failure> {
        self.wait_until("the node has booted", || self.each[node].passes("/health/live"))
    }

    /// Waits for a leader, and returns it.
    pub(super) fn await_leader(&self) -> Result<usize, Failure> {
        self.wait_for("a node leads", || Ok(self.leader()))
    }

    /// Waits until a node other than `former` leads.
    pub(super) fn await_successor(&self, former: usize) -> Result<(), Failure> {
        let mut others = self.each.iter().collect::<Vec<_>>();
        others.remove(former);
        self.wait_until("another node leads", || others.iter().any(|node| node.leads()))
    }

    /// The addresses for clients.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.each.iter().map(|node| node.endpoint.clients()).collect()
    }

    /// The current leader, if there is one.
    pub(super) fn leader(&self) -> Option<usize> {
        self.each.iter().position(Node::leads)
    }

    /// Waits until there is a leader and writes succeed through all running nodes. Returns how long
    /// that took, and the last reason for waiting.
    pub(super) fn wait_until_serving(&mut self) -> Result<(Duration, String), Failure> {
        let (began, mut last) = (Instant::now(), String::new());
        loop {
            self.each.iter_mut().try_for_each(Node::check_alive)?;
            let running = self.each.iter().filter(|node| node.state == State::Running);
            let missing = running.filter_map(|node| {
                let why = serves(node.endpoint.clients()).err()?;
                Some(format!("{}: {why}", node.name))
            });
            let missing = missing.collect::<Vec<_>>();
            if missing.is_empty() && self.leader().is_some() {
                return Ok((began.elapsed(), last));
            }
            last = if missing.is_empty() { "nobody leads".into() } else { missing.join(", ") };
            if began.elapsed() > TIMEOUT {
                let who =
                    if missing.is_empty() { "nobody leads".into() } else { missing.join(", ") };
                let what = format!("no service {TIMEOUT:?} after the last fault: {who}");
                return Err(Failure::Broken(format!("{what}; {}", self.describe())));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Waits until all nodes have the same frames, all committed. There must be no concurrent
    /// writes.
    pub(super) fn wait_until_equal(&mut self) -> Result<(), Failure> {
        let began = Instant::now();
        loop {
            self.each.iter_mut().try_for_each(Node::check_alive)?;
            let logs: Vec<Option<Log>> = self.each.iter().map(Node::log).collect();
            let end = logs[0].map(|log| log.frames);
            let is_there = |log: &Option<Log>| {
                log.is_some_and(|log| Some(log.frames) == end && log.committed == log.frames)
            };
            if logs.iter().all(is_there) {
                return Ok(());
            }
            if began.elapsed() > TIMEOUT {
                let what = format!("the nodes' logs differ {TIMEOUT:?} after the last write");
                return Err(Failure::Broken(format!("{what}; {}", self.describe())));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Transfers leadership to a node.
    pub(super) fn transfer_leadership(&mut self, node: usize) -> Result<(), Failure> {
        let mut arguments = vec!["transfer-leader", &self.each[node].name];
        // Its clock may be wrong on purpose.
        arguments.extend(self.each[node].faketime.is_some().then_some("--force"));
        self.each[node].command(&arguments)?;
        self.wait_until_serving().map(drop)
    }

    /// Shuts all nodes down gracefully and checks their files. Returns the network for reuse.
    pub(super) fn stop(mut self) -> Result<Network, Failure> {
        self.each.iter_mut().for_each(Node::terminate);
        self.each.iter_mut().try_for_each(Node::wait)?;
        self.each.iter().try_for_each(Node::check_files)?;
        Ok(self.network)
    }

    /// The state of each node, for error messages.
    pub(super) fn describe(&self) -> String {
        let node = |node: &Node| format!("{}: {:?}, {:?}", node.name, node.state, node.log());
        self.each.iter().map(node).collect::<Vec<_>>().join("; ")
    }
}

fn serves(address: SocketAddr) -> Result<(), String> {
    match ask(address, &["SET", "serving", "yes"])? {
        Value::Simple(_) => Ok(()),
        Value::Error(text) => Err(String::from_utf8_lossy(&text).into_owned()),
        other => Err(format!("SET was answered {other:?}")),
    }
}

fn ask(address: SocketAddr, words: &[&str]) -> Result<Value, String> {
    let mut client =
        Client::connect_to(address, REQUEST_TIMEOUT).map_err(|error| error.to_string())?;
    let mut request = Vec::new();
    encode(&mut request, words);
    let reply = client.send(&request).and_then(|()| client.reply_within(REQUEST_TIMEOUT));
    reply.map(|reply| reply.value).map_err(|error| error.to_string())
}
