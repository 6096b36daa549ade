//! Years of a cluster's life in one run: the operations of [`operations`], each under load and each
//! followed by the checks of the fault test.

mod operations;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::load::{Client, Load, Shared};
use super::network::{NODES, Network};
use super::node::Node;
use super::nodes::Nodes;
use super::test::{check, check_keys, check_locks, check_refusals, each_leads};
use super::{Clock, Failure};
use crate::rng::Rng;
use operations::Operator;

const CLIENTS: usize = 4;
/// Pause between a client's operations. It bounds the data, and so the snapshots, on a fast
/// machine.
const CLIENT_PAUSE: Duration = Duration::from_millis(2);
/// As in the shipped deployments, the commands must work without Erlang distribution.
const SETTINGS: [(&str, &str); 2] = [("DISTRIBUTION", "off"), ("MAX_MEMORY", "128mb")];

/// The test's parameters.
pub struct Plan {
    /// The directory of the release.
    pub release: PathBuf,
    /// The release that the cluster is upgraded from. Without one it grows from a single server.
    pub older: Option<PathBuf>,
    /// Whether to replace only one node, skip the slower faults, and compare the nodes less often.
    pub is_short: bool,
}

struct Run<'a> {
    nodes: Nodes,
    clients: Vec<Client>,
    shared: Arc<Shared>,
    dir: &'a Path,
    /// Whether the nodes' data is compared after every stage.
    compares: bool,
}

/// Runs the test, with files below `dir`.
///
/// # Errors
/// The first operation or check that failed.
pub fn run(plan: &Plan, dir: &Path, rng: &mut Rng) -> Result<(), Failure> {
    let (network, data) = (Network::loopback()?, Nodes::data_in(dir));
    let nodes = Nodes::new(network, &plan.release, dir, data, &SETTINGS);
    let clients = (0..CLIENTS).map(|number| Client::new(number, &nodes.addresses(), rng));
    let mut clients: Vec<Client> = clients.collect();
    clients.iter_mut().for_each(|client| client.pause = CLIENT_PAUSE);
    let shared = Arc::new(Shared::new(Clock(Instant::now())));
    let mut run = Run { nodes, clients, shared, dir, compares: !plan.is_short };

    if let Some(older) = &plan.older {
        run.nodes.each.iter_mut().for_each(|node| node.release.clone_from(older));
        run.nodes.start()?;
        run.stage("upgrade and finalize", |it| it.upgrade(&plan.release))?;
    } else {
        run.stage("turn a single server into a cluster", |it| it.seed())?;
    }

    // The nodes that remain after shrinking: the third, and the two that are added. Only they
    // replace others automatically, and only the added ones give up io_uring for a faulty disk.
    let last = NODES - 1;
    run.nodes.each[last].set(&[("CLUSTER_AUTO_REPLACE", "true")]);
    let mut replaced = if plan.is_short { last..NODES } else { 0..NODES };
    run.stage("replace", |it| replaced.try_for_each(|node| it.replace(node)))?;
    for node in NODES..NODES + 2 {
        run.nodes.append()?;
        run.nodes.each[node].set(&[("CLUSTER_AUTO_REPLACE", "true")]);
        run.nodes.each[node].use_faulty_disk()?;
    }
    run.stage("grow to five nodes", |it| it.add(NODES..NODES + 2))?;
    run.stage("shrink to three nodes", |it| it.shrink())?;

    if !plan.is_short {
        run.stage("hang and fail the leader's disk", |it| it.interrupt_disk(1))?;
    }
    run.stage("fail the leader's disk for good", |it| it.fail_disk(2))?;
    run.stage("corrupt the leader's disk", |it| it.corrupt())?;
    // Recovery copies one node's data to the others, which would hide any difference.
    run.compares = true;
    if plan.is_short {
        run.compare()?;
    }
    run.lose_majority()?;
    // Checkpoints and compactions fail in many ways on a failed or corrupt disk.
    // A recovered node refuses writes until it has a second voter.
    check_refusals(&run.clients, &["FERRICSTORE.", "NOREPLICAS"])?;
    println!("{} requests were served and checked", run.shared.answered());
    run.lose_writes()
}

impl Run<'_> {
    /// Runs `work` under load, and then checks the clients' histories.
    fn stage(
        &mut self,
        name: &str,
        work: impl FnOnce(&mut Operator) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.under_load(name, |operator| work(operator).and_then(|()| operator.await_health()))?;
        check(&mut self.nodes, &mut self.clients, self.dir)?;
        if self.compares { self.compare() } else { Ok(()) }
    }

    fn under_load(
        &mut self,
        name: &str,
        work: impl FnOnce(&mut Operator) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        println!("{:7.1} s  {name}", self.shared.clock.0.elapsed().as_secs_f64());
        self.update_clients();
        self.shared.begin_round();
        let load = Load::start(std::mem::take(&mut self.clients), &self.shared);
        let outcome = work(&mut Operator { nodes: &mut self.nodes, load: &self.shared });
        // A wrong reply says more than the timeout that it may have caused.
        self.clients = load.stop().map_err(Failure::Broken)?;
        self.update_clients();
        outcome
    }

    fn update_clients(&mut self) {
        let addresses = self.nodes.addresses();
        self.clients.iter_mut().for_each(|client| client.caller.use_nodes(&addresses));
    }

    /// Reads all acknowledged keys from each node in turn, and compares the nodes' digests.
    fn compare(&mut self) -> Result<(), Failure> {
        check_locks(&mut self.clients)?;
        each_leads(&mut self.nodes, &mut self.clients)
    }

    /// The survivor has the whole log, so this recovery must lose nothing.
    fn lose_majority(&mut self) -> Result<(), Failure> {
        self.nodes.wait_until_equal()?;
        let survivor = (self.nodes.await_leader()? + 1) % NODES;
        self.nodes.each.swap(0, survivor);
        self.nodes.each[1..].iter_mut().try_for_each(Node::lose_disk)?;
        self.stage("recover from the loss of two nodes", |it| {
            it.recover()?;
            it.await_requests()?;
            it.add(1..NODES)
        })
    }

    /// Shuts the cluster down and verifies its files. Then it shows that the checks can fail, by
    /// recovering from the node that was stopped first.
    fn lose_writes(mut self) -> Result<(), Failure> {
        self.nodes.each[0].stop()?;
        self.under_load("recover from a stale node, which loses writes", |it| it.await_requests())?;
        self.nodes.each[1..].iter_mut().try_for_each(Node::stop)?;
        self.nodes.each.iter().try_for_each(Node::check_files)?;
        self.nodes.each.truncate(1);
        self.nodes.each[0].start()?;
        Operator { nodes: &mut self.nodes, load: &self.shared }.recover()?;
        self.update_clients();
        match check_keys(&mut self.clients) {
            Err(Failure::Broken(why)) if why.contains("was acknowledged") => {
                println!("           the checks noticed: {why}");
                Ok(())
            }
            Err(error) => Err(error),
            Ok(_) => Err(Failure::Program("the checks did not notice lost writes".into())),
        }
    }
}
