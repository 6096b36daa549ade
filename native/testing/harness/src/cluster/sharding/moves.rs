//! A cluster that grows to three groups, moves slots under kills and partitions, and shrinks to one.

use std::thread;
use std::time::{Duration, Instant};

use ferric_resp::Value;
use serde_json::Value as Json;

use super::Plan;
use super::groups::{Groups, Members};
use super::quiet;
use super::run::{Conditions, Run, Stage};
use crate::cluster::Failure;
use crate::cluster::network::NODES;
use crate::cluster::node::{Node, RunningCommand};
use crate::cluster::nodes::TIMEOUT;

/// Enough data for the slow move to take ten minutes, and so outlast several faults.
const BALLAST_KEYS: usize = 900;
const BALLAST_BYTES: usize = 20_000;
/// Requests that must be served during each fault.
const REQUESTS: u64 = 8;
/// What the source and the target log at the handover.
const TRANSITIONS: [&str; 2] = ["now owns the slots", "now serves the slots"];
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(1);
const FIRST: Members = 0..NODES;

/// The whole scene. Without faults, both new groups have one node.
pub(super) fn grow_and_shrink(run: &mut Run, plan: &Plan, has_faults: bool) -> Result<(), Failure> {
    let second = start_group(&mut run.groups, if has_faults { NODES } else { 1 })?;
    let third = start_group(&mut run.groups, 1)?;
    if has_faults {
        add_ballast(&run.groups).map_err(Failure::Broken)?;
    }
    let pause = quiet::stage(run, "add two groups, and rebalance", |groups| {
        [&second, &third].into_iter().try_for_each(|members| add(groups, members))?;
        command(groups, second.start, &["rebalance", "--yes"])
    })?;
    plan.check_pause(pause)?;
    if has_faults {
        run.stage("move with faults during the copy", Conditions::Faults, |stage| {
            Faults { stage, second: second.clone() }.during_copy()
        })?;
        run.stage("move back and forth with kills at the handover", Conditions::Faults, |stage| {
            Faults { stage, second: second.clone() }.at_handovers()
        })?;
        run.groups.compare_members()?;
    }
    let pause = quiet::stage(run, "remove both groups", |groups| {
        for id in ["1", "2"] {
            command(groups, 0, &["remove-group", id, "--yes"])?;
        }
        groups.each.truncate(1);
        Ok(())
    })?;
    plan.check_pause(pause)?;
    run.groups.nodes.each[NODES..].iter_mut().try_for_each(Node::stop)?;
    run.stage("turn strict mode off", Conditions::NoFaults, |stage| {
        command(stage.groups, 0, &["strict", "off"])
    })?;
    let mut caller = run.groups.caller();
    match caller.read(vec!["SUNIONSTORE", "a", "b", "c"]).map_err(Failure::Broken)? {
        Value::Integer(0) => run.groups.compare_members(),
        other => Err(Failure::Broken(format!("a command across slots was answered {other:?}"))),
    }
}

/// Starts nodes that list each other and a node of the first group.
fn start_group(groups: &mut Groups, count: usize) -> Result<Members, Failure> {
    let members = groups.append(count)?;
    let listings = [0].into_iter().chain(members.clone()).map(|it| groups.nodes.each[it].listing());
    let listed = listings.collect::<Vec<_>>().join(",");
    groups.nodes.each[members.clone()]
        .iter_mut()
        .for_each(|it| it.set(&[("CLUSTER_NODES", &listed)]));
    groups.start(&members).map(|()| members)
}

fn add_ballast(groups: &Groups) -> Result<(), String> {
    let (mut caller, value) = (groups.caller(), "x".repeat(BALLAST_BYTES));
    (0..BALLAST_KEYS).try_for_each(|number| {
        caller.read(vec!["SET", &format!("ballast:{number}"), &value]).map(drop)
    })
}

fn add(groups: &mut Groups, members: &Members) -> Result<(), Failure> {
    let listings: Vec<String> =
        groups.nodes.each[members.clone()].iter().map(Node::listing).collect();
    let arguments = ["add-group", "--yes"].into_iter().chain(listings.iter().map(String::as_str));
    command(groups, 1, &arguments.collect::<Vec<_>>())?;
    groups.each.push(members.clone());
    Ok(())
}

/// Runs a command that must succeed, and reports its last line.
fn command(groups: &Groups, node: usize, arguments: &[&str]) -> Result<(), Failure> {
    let node = &groups.nodes.each[node];
    match node.finish_command(node.spawn_command("move", arguments)?)? {
        (true, output) => groups.report(output.lines().last().unwrap_or_default()),
        (false, output) => return Err(node.broken(&format!("failed at {arguments:?}: {output}"))),
    }
    Ok(())
}

/// Moves between the first group and the second one, which both have three nodes.
struct Faults<'a, 'b> {
    stage: &'a mut Stage<'b>,
    second: Members,
}

impl Faults<'_, '_> {
    fn during_copy(&mut self) -> Result<(), Failure> {
        let (second, slots) = (self.second.clone(), self.slots_of(1)?);
        let _aborted = self.begin_slow_move(&slots)?;
        self.restart_leader(&FIRST)?;
        self.on_leader(&second, &["move", "--abort"])?;
        let _command = self.begin_slow_move(&slots)?;
        self.restart_leader(&second)?;
        if self.stage.groups.nodes.network.has_links() {
            let leader = self.stage.groups.await_leader(&second)?;
            self.partition(&(leader..leader + 1), &(0..self.stage.groups.nodes.each.len()))?;
            self.partition(&FIRST, &second)?;
        }
        self.restart_leader(&FIRST)?;
        self.on_leader(&second, &["move", "--rate", "0"])?;
        match self.slots_of(1)?.as_str() {
            "" => Ok(()),
            left => Err(Failure::Broken(format!("group 1 still has the slots {left}"))),
        }
    }

    fn at_handovers(&mut self) -> Result<(), Failure> {
        let groups = [FIRST, self.second.clone()];
        for round in 0..4 {
            let (target, text) = (1 - round % 2, TRANSITIONS[round / 2]);
            let before = self.count_logged(text);
            let arguments = ["move", "--slots", "1-5000", "--to", &target.to_string(), "--yes"];
            // The node of the third group is never killed.
            let last = self.stage.groups.nodes.each.len() - 1;
            let command = self.stage.groups.nodes.each[last].spawn_command("move", &arguments)?;
            let began = Instant::now();
            while self.count_logged(text) == before {
                if began.elapsed() > TIMEOUT {
                    return Err(Failure::Broken(format!("no node has logged '{text}'")));
                }
                thread::sleep(LOG_POLL_INTERVAL);
            }
            let victims: Vec<usize> =
                groups.iter().filter_map(|it| self.stage.groups.leader(it)).collect();
            self.stage.groups.report(&format!("  {text}: kill both leaders"));
            victims.iter().for_each(|node| self.node(*node).kill());
            victims.iter().try_for_each(|node| self.node(*node).start())?;
            if let (false, output) = self.node(last).finish_command(command)? {
                return Err(Failure::Broken(format!("the move has failed: {output}")));
            }
            victims.iter().try_for_each(|node| self.stage.groups.nodes.await_boot(*node))?;
        }
        self.on_leader(&FIRST, &["rebalance", "--yes"])
    }

    fn count_logged(&self, text: &str) -> usize {
        self.stage.groups.nodes.each.iter().map(|node| node.messages().matches(text).count()).sum()
    }

    fn slots_of(&self, id: u64) -> Result<String, Failure> {
        let listed = self.stage.groups.listed_by(self.stage.groups.await_leader(&self.second)?)?;
        let slots =
            listed.iter().find(|group| group["id"] == id).and_then(|it| it["slots"].as_str());
        slots.map(str::to_owned).ok_or(Failure::Broken(format!("there is no group {id}")))
    }

    /// Returns once some data has arrived in the first group.
    fn begin_slow_move(&mut self, slots: &str) -> Result<RunningCommand, Failure> {
        let (groups, last) = (&self.stage.groups, self.stage.groups.nodes.each.len() - 1);
        let arguments = ["move", "--slots", slots, "--to", "0", "--rate", "0.01", "--yes"];
        let command = groups.nodes.each[last].spawn_command("slow", &arguments)?;
        let is_copying =
            |entry: &Json| entry["state"].as_str().is_some_and(|it| it.contains("copied"));
        let entry = groups.await_entry(&self.second, "the move copies", is_copying)?;
        groups.report(entry["state"].as_str().unwrap_or_default());
        Ok(command)
    }

    fn on_leader(&self, members: &Members, arguments: &[&str]) -> Result<(), Failure> {
        command(self.stage.groups, self.stage.groups.await_leader(members)?, arguments)
    }

    fn restart_leader(&mut self, members: &Members) -> Result<(), Failure> {
        let leader = self.stage.groups.await_leader(members)?;
        self.stage.groups.report(&format!("  kill {}", leader + 1));
        self.node(leader).kill();
        self.node(leader).start()?;
        self.stage.groups.nodes.await_boot(leader)?;
        self.stage.await_requests(REQUESTS)
    }

    fn partition(&mut self, one: &Members, other: &Members) -> Result<(), Failure> {
        self.stage.groups.report(&format!("  cut the nodes {one:?} off from {other:?}"));
        let pairs = one.clone().flat_map(|a| other.clone().flat_map(move |b| [(a, b), (b, a)]));
        let links: Vec<_> = pairs.filter(|(from, to)| from != to).collect();
        let (groups, second) = (&mut *self.stage.groups, self.second.clone());
        links.iter().try_for_each(|(from, to)| groups.nodes.network.cut(*from, *to))?;
        let leads = |node: usize| !one.contains(&node) && groups.nodes.each[node].leads();
        groups.nodes.wait_until("the second group has a leader", || second.clone().any(leads))?;
        self.stage.await_requests(REQUESTS)?;
        links.iter().try_for_each(|(from, to)| self.stage.groups.nodes.network.heal(*from, *to))
    }

    fn node(&mut self, node: usize) -> &mut Node {
        &mut self.stage.groups.nodes.each[node]
    }
}
