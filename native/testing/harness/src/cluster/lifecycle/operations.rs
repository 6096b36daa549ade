//! Operator actions with `bin/ferricstore`, and disk faults, for the lifecycle test.

use std::ops::Range;
use std::path::Path;

use ferric_resp::Value;

use crate::cluster::Failure;
use crate::cluster::caller::Caller;
use crate::cluster::disks::{self, Syncs};
use crate::cluster::faults::{Effect, Kind};
use crate::cluster::load::Shared;
use crate::cluster::nodes::Nodes;
use crate::dataset::Values;
use crate::rng::Rng;

/// Requests that must be served between two operations, however slow the machine is.
const REQUESTS: u64 = 200;
/// The value that is corrupted. It is random, so it is stored uncompressed.
const VICTIM: &[u8] = b"victim";
const VICTIM_BYTES: usize = 200;

/// Nodes are addressed by their index in [`Nodes::each`].
pub(super) struct Operator<'a> {
    pub(super) nodes: &'a mut Nodes,
    pub(super) load: &'a Shared,
}

impl Operator<'_> {
    /// Upgrades the followers one by one, then the leader, and finalizes the cluster.
    pub(super) fn upgrade(&mut self, release: &Path) -> Result<(), Failure> {
        let (leader, count) = (self.nodes.await_leader()?, self.nodes.each.len());
        for index in (1..=count).map(|step| (leader + step) % count) {
            self.await_requests()?;
            let node = &mut self.nodes.each[index];
            node.stop()?;
            release.clone_into(&mut node.release);
            node.start()?;
            let node = &self.nodes.each[index];
            self.nodes.wait_until("the upgraded node is ready", || node.passes("/health/ready"))?;
            println!("           upgraded {}", node.name);
        }
        self.await_requests()?;
        self.run(0, &["finalize"])
    }

    /// Runs the first node as a single server, and starts a cluster with its data directory.
    pub(super) fn seed(&mut self) -> Result<(), Failure> {
        self.nodes.each[0].set(&[("CLUSTER_NODES", "")]);
        self.nodes.each[0].start()?;
        self.await_requests()?;
        self.nodes.each[0].stop()?;
        self.nodes.list_nodes();
        self.nodes.start()
    }

    /// Replaces a node that loses its disk while it leads.
    pub(super) fn replace(&mut self, node: usize) -> Result<(), Failure> {
        self.make_leader(node)?;
        self.nodes.each[node].lose_disk()?;
        self.nodes.each[node].start()?;
        self.nodes.await_boot(node)?;
        self.run((node + 1) % self.nodes.each.len(), &["replace", &self.nodes.each[node].name])
    }

    /// Starts these nodes, which have no data, and adds them through the first one.
    pub(super) fn add(&mut self, mut nodes: Range<usize>) -> Result<(), Failure> {
        self.nodes.each[nodes.clone()].iter_mut().try_for_each(|node| node.start())?;
        nodes.clone().try_for_each(|node| self.nodes.await_boot(node))?;
        nodes.try_for_each(|node| self.run(0, &["add", &self.nodes.each[node].listing()]))
    }

    /// Removes the first two nodes: one while it leads, and one after it has died.
    pub(super) fn shrink(&mut self) -> Result<(), Failure> {
        self.make_leader(0)?;
        self.run(0, &["remove", &self.nodes.each[0].name])?;
        // Clients still connect to the removed node.
        self.await_requests()?;
        self.nodes.each.remove(0).stop()?;
        let mut dead = self.nodes.each.remove(0);
        dead.kill();
        self.nodes.list_nodes();
        self.run(0, &["remove", &dead.name])
    }

    /// Lets the leader's disk hang, and then fail. Both times it returns with its data.
    pub(super) fn interrupt_disk(&mut self, node: usize) -> Result<(), Failure> {
        for kind in [Kind::HungDisk, Kind::FailedDisk] {
            self.make_leader(node)?;
            let effect = Effect::begin(kind, node, node, self.nodes)?;
            self.nodes.await_successor(node)?;
            self.await_requests()?;
            effect.map_or(Ok(()), |effect| effect.undo(self.nodes))?;
            self.await_health()?;
        }
        Ok(())
    }

    /// Lets the leader's disk fail, and gives the node an empty one. No command replaces it.
    pub(super) fn fail_disk(&mut self, node: usize) -> Result<(), Failure> {
        self.make_leader(node)?;
        self.nodes.each[node].set_syncs(Syncs::Fail)?;
        self.nodes.await_successor(node)?;
        self.await_requests()?;
        self.nodes.each[node].lose_disk()?;
        self.nodes.each[node].set_syncs(Syncs::Work)?;
        self.nodes.each[node].start()
    }

    /// Corrupts a value on the leader's disk, scrubs it, and waits for the automatic repair.
    pub(super) fn corrupt(&mut self) -> Result<(), Failure> {
        let mut value = Vec::new();
        Values::of(VICTIM_BYTES).append(0, u64::MAX, &mut value);
        let mut corrupted = value.clone();
        corrupted[VICTIM_BYTES / 2] ^= 1;
        let mut caller = Caller::new(&self.nodes.addresses(), Rng::new(0));
        let leader = self.nodes.await_leader()?;
        let node = &self.nodes.each[leader];
        // Compaction may delete the segment at any time, and with it the corruption.
        let verdict = self.nodes.wait_for("a scrub reports the corruption", || {
            caller.read(vec![b"SET", VICTIM, &value]).map_err(Failure::Broken)?;
            // The leader may acknowledge a write before its own disk has it.
            self.await_requests()?;
            if !disks::overwrite(&node.data, &value, &corrupted)? {
                return Ok(None);
            }
            let (is_intact, output) = node.try_command(&["scrub"])?;
            Ok((!is_intact && output.contains("corrupt")).then_some(output))
        })?;
        self.report(&["scrub"], &verdict);
        self.nodes.wait_for("the corrupt segment has been replaced", || {
            Ok(disks::find(&node.data, &corrupted)?.is_none().then_some(()))
        })?;
        self.await_health()?;
        self.make_leader(leader)?;
        match caller.read(vec![b"GET", VICTIM]).map_err(Failure::Broken)? {
            Value::Bulk(found) if found == value => self.run(leader, &["scrub"]),
            other => Err(Failure::Broken(format!("the corrupted value is now {other:?}"))),
        }
    }

    /// Makes the first node, which is the only one that runs, a cluster of its own.
    pub(super) fn recover(&mut self) -> Result<(), Failure> {
        self.nodes.await_boot(0)?;
        let node = &self.nodes.each[0];
        self.nodes.wait_for("`cluster recover` asks for --force", || {
            match node.try_command(&["recover"])? {
                (true, _) => Err(node.broken("has recovered without --force")),
                (false, output) => Ok(output.contains("--force").then_some(())),
            }
        })?;
        self.run(0, &["recover", "--force"])
    }

    /// Waits until `cluster status` shows exactly the current nodes, all as ready voters, and
    /// until clients have been served again.
    pub(super) fn await_health(&mut self) -> Result<(), Failure> {
        self.nodes.wait_until_serving()?;
        let mut names: Vec<&str> = self.nodes.each.iter().map(|node| node.name.as_str()).collect();
        names.sort_unstable();
        let mut status = serde_json::Value::Null;
        let healthy = self.nodes.wait_for("all members are ready voters", || {
            status = self.nodes.each[0].status()?;
            let rows = status["nodes"].as_array().map_or(&[][..], Vec::as_slice);
            let is_healthy = rows.iter().all(|row| row["voter"] == true && row["ready"] == true)
                && rows.iter().filter_map(|row| row["name"].as_str()).eq(names.iter().copied())
                && status["finalized"] == true
                && status["changing"] == false;
            Ok(is_healthy.then_some(()))
        });
        healthy.map_err(|error| Failure::Broken(format!("{error}; the status is {status}")))?;
        self.await_requests()
    }

    pub(super) fn await_requests(&self) -> Result<(), Failure> {
        let wanted = self.load.answered() + REQUESTS;
        self.nodes.wait_until("clients are served", || self.load.answered() >= wanted)
    }

    fn make_leader(&mut self, node: usize) -> Result<(), Failure> {
        let through = (node + 1) % self.nodes.each.len();
        self.run(through, &["transfer-leader", &self.nodes.each[node].name])?;
        self.await_requests()
    }

    /// Runs a `cluster` command on a node. It must succeed.
    fn run(&self, node: usize, arguments: &[&str]) -> Result<(), Failure> {
        self.report(arguments, &self.nodes.each[node].command(arguments)?);
        Ok(())
    }

    fn report(&self, arguments: &[&str], output: &str) {
        let (seconds, last) = (self.load.clock.0.elapsed().as_secs_f64(), output.lines().last());
        println!("{seconds:7.1} s    {}: {}", arguments.join(" "), last.unwrap_or_default());
    }
}
