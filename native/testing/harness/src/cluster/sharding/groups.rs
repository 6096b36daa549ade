//! The nodes of a cluster by group, and the operator's commands that split it.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use ferric_resp::Value;
use serde_json::Value as Json;

use super::workloads::scan;
use crate::cluster::Failure;
use crate::cluster::caller::{Answer, Caller};
use crate::cluster::network::{NODES, Network};
use crate::cluster::node::{Node, RunningCommand};
use crate::cluster::nodes::{Nodes, TIMEOUT};
use crate::rng::Rng;

const SETTINGS: [(&str, &str); 2] = [("DISTRIBUTION", "off"), ("MAX_MEMORY", "128mb")];
const SLOTS: u64 = 16_384;
/// Each poll starts a program and asks every node.
const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How many different states of a group count as progress during one wait.
const MAX_STATES: usize = 100;
/// Enough keys to have one in every group.
pub(super) const PROBE_KEYS: usize = 64;

/// The nodes of one group, as indexes into [`Nodes::each`].
pub(super) type Members = Range<usize>;

pub(super) struct Groups {
    pub(super) nodes: Nodes,
    /// The groups that own slots, in the order of their creation.
    pub(super) each: Vec<Members>,
    began: Instant,
}

impl Groups {
    /// Starts one group of three nodes, and writes the keys that scans look for.
    pub(super) fn found(network: Network, release: &Path, dir: &Path) -> Result<Groups, Failure> {
        let began = Instant::now();
        let nodes = Nodes::found(network, release, dir, Nodes::data_in(dir), &SETTINGS, None)?;
        let groups = Groups { nodes, each: std::iter::once(0..NODES).collect(), began };
        scan::prepare(&mut groups.caller()).map_err(Failure::Broken)?;
        Ok(groups)
    }

    pub(super) fn report(&self, what: &str) {
        println!("{:7.1} s  {what}", self.began.elapsed().as_secs_f64());
    }

    /// The client addresses of the groups' members.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        self.each.iter().cloned().flatten().map(|node| self.address(node)).collect()
    }

    pub(super) fn address(&self, node: usize) -> SocketAddr {
        self.nodes.each[node].endpoint.clients()
    }

    /// A client of all members, for a cluster without faults.
    pub(super) fn caller(&self) -> Caller {
        patient_caller(&self.addresses())
    }

    /// Creates nodes for a new group, without starting them.
    pub(super) fn append(&mut self, count: usize) -> Result<Members, Failure> {
        let first = self.nodes.each.len();
        (0..count).try_for_each(|_| self.nodes.append())?;
        // The shortest lists that work: a node without data keeps connecting to all that it lists.
        let listings: Vec<String> = self.nodes.each.iter().map(Node::listing).collect();
        let nodes = self.nodes.each.iter_mut().enumerate();
        for (index, node) in nodes.filter(|(index, _)| !(NODES..first).contains(index)) {
            let listed = match index < NODES {
                true => listings[..NODES].join(","),
                false => format!("{},{}", listings[index % NODES], listings[index]),
            };
            node.set(&[("CLUSTER_NODES", &listed)]);
        }
        Ok(first..first + count)
    }

    /// Starts nodes, and waits until they have booted.
    pub(super) fn start(&mut self, members: &Members) -> Result<(), Failure> {
        self.nodes.each[members.clone()].iter_mut().try_for_each(Node::start)?;
        members.clone().try_for_each(|node| self.nodes.await_boot(node))
    }

    pub(super) fn leader(&self, members: &Members) -> Option<usize> {
        members.clone().find(|node| self.nodes.each[*node].leads())
    }

    pub(super) fn await_leader(&self, members: &Members) -> Result<usize, Failure> {
        let what = format!("one of the nodes {} to {} leads", members.start + 1, members.end);
        self.nodes.wait_for(&what, || Ok(self.leader(members)))
    }

    /// Starts `cluster split` on a node.
    pub(super) fn begin_split(
        &self,
        node: usize,
        new: &Members,
        options: &[&str],
    ) -> Result<RunningCommand, Failure> {
        let listings: Vec<String> =
            self.nodes.each[new.clone()].iter().map(Node::listing).collect();
        let listings = listings.iter().map(String::as_str);
        let arguments = ["split", "--yes"].into_iter().chain(listings).chain(options.to_vec());
        self.nodes.each[node].spawn_command("split", &arguments.collect::<Vec<_>>())
    }

    /// Splits a group with one command, which must succeed.
    pub(super) fn split(&mut self, parent: &Members, new: &Members) -> Result<(), Failure> {
        let command = self.begin_split(parent.start, new, &[])?;
        let node = &self.nodes.each[parent.start];
        match node.finish_command(command)? {
            (true, output) => self.report(output.lines().last().unwrap_or_default()),
            (false, output) => return Err(node.broken(&format!("failed to split: {output}"))),
        }
        self.each.push(new.clone());
        Ok(())
    }

    /// Waits for a split whose command was interrupted.
    pub(super) fn finish_split(&mut self, parent: &Members, new: &Members) -> Result<(), Failure> {
        (0..self.nodes.each.len()).try_for_each(|node| self.nodes.await_boot(node))?;
        self.nodes.each[self.await_leader(parent)?].command(&["split"])?;
        self.each.push(new.clone());
        Ok(())
    }

    /// The list `groups` of a node's status.
    pub(super) fn listed_by(&self, node: usize) -> Result<Vec<Json>, Failure> {
        let status = self.nodes.each[node].status()?;
        let missing = || self.nodes.each[node].broken(&format!("has no groups in {status}"));
        status["groups"].as_array().cloned().ok_or_else(missing)
    }

    /// Waits until a group's entry in its leader's status satisfies `condition`, and returns it.
    pub(super) fn await_entry(
        &self,
        members: &Members,
        what: &str,
        condition: impl Fn(&Json) -> bool,
    ) -> Result<Json, Failure> {
        let (mut last, mut seen, mut progress) = (Json::Null, HashSet::new(), Instant::now());
        while progress.elapsed() < TIMEOUT {
            let listed = self.listed_by(self.await_leader(members)?)?;
            last = listed.into_iter().find(|it| it["own"] == true).into();
            if last["ready"] == true && condition(&last) {
                return Ok(last);
            }
            // On a slow machine, the copies alone take longer than the timeout.
            if seen.len() < MAX_STATES && seen.insert(last["state"].to_string()) {
                progress = Instant::now();
            }
            thread::sleep(STATUS_POLL_INTERVAL);
        }
        Err(Failure::Broken(format!("timed out waiting until {what}; the group is {last}")))
    }

    /// Waits until every member reaches every group, and the status shows exactly the expected
    /// groups, all at rest.
    pub(super) fn await_health(&mut self) -> Result<(), Failure> {
        self.nodes.each.iter_mut().try_for_each(Node::check_alive)?;
        let probe: Vec<_> =
            ["TOUCH".into()].into_iter().chain((0..PROBE_KEYS).map(scan::key)).collect();
        for node in self.each.iter().cloned().flatten() {
            let mut caller = patient_caller(&[self.address(node)]);
            let served = Answer::Done(vec![Value::Integer(PROBE_KEYS as i64)]);
            let what = format!("node {} serves all slots", node + 1);
            let probe = std::slice::from_ref(&probe);
            let waited = self.nodes.wait_until(&what, || caller.ask(probe) == served);
            waited.map_err(|error| Failure::Broken(format!("{error}; {:?}", caller.refusals)))?;
        }
        let names = |members: &Members| {
            Json::from_iter(self.nodes.each[members.clone()].iter().map(|node| node.name.as_str()))
        };
        let mut listed = Vec::new();
        let healthy = self.nodes.wait_for("the status shows the expected groups", || {
            listed = self.listed_by(0)?;
            let is_listed = |members| {
                listed.iter().any(|it| it["members"] == names(members) && it["state"] == "ready")
            };
            let slots = listed.iter().filter_map(|it| it["slot_count"].as_u64()).sum::<u64>();
            let is_complete = listed.len() == self.each.len() && slots == SLOTS;
            Ok((is_complete && self.each.iter().all(is_listed)).then_some(()))
        });
        healthy.map_err(|error| Failure::Broken(format!("{error}; it has {}", Json::from(listed))))
    }

    /// Makes each member the leader of its group in turn. All must have the same data.
    pub(super) fn compare_members(&self) -> Result<(), Failure> {
        for members in self.each.iter().filter(|members| members.len() > 1) {
            let (mut first, entry) = (None, self.await_entry(members, "it is ready", |_| true)?);
            let choice = format!("FERRICSTORE.GROUP USE {}\n", entry["id"]);
            for node in &self.nodes.each[members.clone()] {
                node.command(&["transfer-leader", &node.name])?;
                let digest = node.digest_after(&choice)?;
                if *first.get_or_insert_with(|| digest.clone()) != digest {
                    return Err(node.broken("has other data than the first node of its group"));
                }
            }
        }
        self.report("the members of each group have equal digests");
        Ok(())
    }
}

pub(super) fn patient_caller(nodes: &[SocketAddr]) -> Caller {
    let mut caller = Caller::new(nodes, Rng::new(0));
    caller.is_patient = true;
    caller
}
