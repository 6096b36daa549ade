//! Splits with kills and partitions in every phase.
//!
//! [`Split::in_held_phases`] keeps the split before its copy, by a new node whose disk hangs, and in
//! its trim. [`Split::at_transitions`] covers the moments between. The scene of [`super::moves`] has
//! the faults during a copy.

use std::thread;
use std::time::{Duration, Instant};

use super::groups::Members;
use super::run::Stage;
use crate::cluster::Failure;
use crate::cluster::disks::Syncs;
use crate::cluster::node::{Node, RunningCommand};
use crate::cluster::nodes::TIMEOUT;

/// Requests that must be served during each fault. Few, because clients wait for paused slots.
const REQUESTS: u64 = 8;
/// Requests that must be served while the nodes of an aborted split still run.
const ABANDONED_REQUESTS: u64 = 400;
/// Keys per second: slow enough for faults to interrupt the trim.
const TRIM_RATE: &str = "100";
/// What the leaders log when the new group has its store, at the handover, and just after it.
const TRANSITIONS: [&str; 3] =
    ["the new group has its store", "now owns the slots", "now serves the slots"];
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(2);

type Links = Vec<(usize, usize)>;

pub(super) struct Split<'a, 'b> {
    pub(super) stage: &'a mut Stage<'b>,
    pub(super) parent: Members,
    /// Running nodes without data. For a held phase they are three, and the last has a faulty disk.
    pub(super) new: Members,
}

impl Split<'_, '_> {
    /// Aborts a split after a failover, and empties its nodes.
    pub(super) fn abort(&mut self) -> Result<(), Failure> {
        let _command = self.hold_copy()?;
        self.restart(self.stage.groups.await_leader(&self.parent)?)?;
        let leader = self.stage.groups.await_leader(&self.parent)?;
        let output = self.node(leader).command(&["split", "--abort"])?;
        self.stage.groups.report(output.lines().last().unwrap_or_default());
        self.set_syncs(Syncs::Work)?;
        // The abandoned nodes can now form their group, and clients use them. They must not serve.
        self.stage.await_requests(ABANDONED_REQUESTS)?;
        self.stage.groups.nodes.each[self.new.clone()].iter_mut().try_for_each(Node::lose_disk)?;
        self.stage.groups.start(&self.new)
    }

    /// Splits, with every fault in every phase.
    pub(super) fn in_held_phases(&mut self) -> Result<(), Failure> {
        let _command = self.hold_copy()?;
        self.inject_all()?;
        self.set_syncs(Syncs::Work)?;
        let groups = &self.stage.groups;
        let entry =
            groups.await_entry(&self.parent, "the split ends", |it| it["split"].is_null())?;
        groups.report(&format!("the parent is {}", entry["state"]));
        self.inject_all()?;
        self.stage.groups.finish_split(&self.parent, &self.new)
    }

    /// Splits, and kills the parent's leader, a new node or both as soon as each phase is logged.
    pub(super) fn at_transitions(&mut self) -> Result<(), Failure> {
        let logged_before = TRANSITIONS.map(|text| self.count_logged(text));
        let options = ["--slots", &self.upper_slots()?];
        let mut command = self.stage.groups.begin_split(self.parent.start, &self.new, &options)?;
        for (text, before) in TRANSITIONS.into_iter().zip(logged_before) {
            if !self.await_logged(text, before, &mut command)? {
                continue;
            }
            let leader = self.stage.groups.leader(&self.parent).unwrap_or(self.parent.start);
            let new = self.pick_new();
            let victims =
                self.stage.rng.pick(&[vec![leader], vec![new], vec![leader, new]]).clone();
            victims.iter().for_each(|node| self.node(*node).kill());
            victims.iter().try_for_each(|node| self.node(*node).start())?;
            let numbers: Vec<_> = victims.iter().map(|node| node + 1).collect();
            self.stage.groups.report(&format!("  {text}: killed {numbers:?}"));
            let nodes = &self.stage.groups.nodes;
            let is_up = |node: &usize| nodes.each[*node].passes("/health/live");
            let node = nodes.wait_for("a node is up", || Ok(self.parent.clone().find(is_up)))?;
            command = nodes.each[node].spawn_command("wait", &["split"])?;
        }
        self.stage.groups.finish_split(&self.parent, &self.new)
    }

    fn count_logged(&self, text: &str) -> usize {
        self.stage.groups.nodes.each.iter().map(|node| node.messages().matches(text).count()).sum()
    }

    /// Waits until a node logs `text`. False if the command ends first: a leader can be killed
    /// between a commit and its message.
    fn await_logged(
        &self,
        text: &str,
        before: usize,
        command: &mut RunningCommand,
    ) -> Result<bool, Failure> {
        let began = Instant::now();
        while began.elapsed() < TIMEOUT {
            let has_ended = command.has_ended();
            let is_logged = self.count_logged(text) > before;
            if is_logged || has_ended {
                return Ok(is_logged);
            }
            thread::sleep(LOG_POLL_INTERVAL);
        }
        Err(Failure::Broken(format!("timed out waiting until a node logs '{text}'")))
    }

    /// The upper half of the parent's slots. Half of the bytes could be a few slots with long lists,
    /// and hardly any checked write would then move.
    fn upper_slots(&self) -> Result<String, Failure> {
        let listed = self.stage.groups.listed_by(self.parent.start)?;
        let own = listed.iter().find(|group| group["own"] == true);
        let range =
            own.and_then(|group| Some((group["id"].as_u64()?, group["slot_count"].as_u64()?)));
        let (first, count) =
            range.ok_or(Failure::Broken("a node does not list its group".into()))?;
        Ok(format!("{}-{}", first + count / 2, first + count - 1))
    }

    /// Begins a split that cannot begin its copy.
    fn hold_copy(&mut self) -> Result<RunningCommand, Failure> {
        let options = ["--trim-rate", TRIM_RATE, "--slots", &self.upper_slots()?];
        self.set_syncs(Syncs::Hang)?;
        let command = self.stage.groups.begin_split(self.parent.start, &self.new, &options)?;
        self.await_phase("copying")?;
        Ok(command)
    }

    fn await_phase(&self, phase: &str) -> Result<(), Failure> {
        let (groups, what) = (&self.stage.groups, format!("the split is in the phase {phase}"));
        groups.await_entry(&self.parent, &what, |entry| entry["split"]["phase"] == phase)?;
        groups.report(&what);
        Ok(())
    }

    /// The kills come last, and nothing waits for their victims.
    fn inject_all(&mut self) -> Result<(), Failure> {
        let (parent, new) = (self.parent.clone(), self.new.clone());
        parent.clone().try_for_each(|node| self.stage.groups.nodes.await_boot(node))?;
        if self.stage.groups.nodes.network.has_links() {
            self.partition()?;
        }
        self.restart(self.stage.groups.await_leader(&parent)?)?;
        self.restart(self.stage.groups.leader(&new).unwrap_or(new.end - 1))?;
        self.stage.await_requests(REQUESTS)
    }

    fn partition(&mut self) -> Result<(), Failure> {
        let (parent, new) = (self.parent.clone(), self.new.clone());
        let leader = self.stage.groups.await_leader(&parent)?;
        self.stage.groups.report(&format!("  isolate {}, and then the new nodes", leader + 1));
        let links = self.cut(&(leader..leader + 1), &(0..self.stage.groups.nodes.each.len()))?;
        let nodes = &self.stage.groups.nodes;
        let succeeds = |node: usize| node != leader && nodes.each[node].leads();
        nodes.wait_until("another node leads", || parent.clone().any(succeeds))?;
        self.stage.await_requests(REQUESTS)?;
        self.heal(&links)?;
        let links = self.cut(&parent, &new)?;
        self.stage.await_requests(REQUESTS)?;
        self.heal(&links)
    }

    /// Kills a node and starts it again, without waiting for it.
    fn restart(&mut self, node: usize) -> Result<(), Failure> {
        self.stage.groups.report(&format!("  kill {}", node + 1));
        self.node(node).kill();
        self.node(node).start()
    }

    /// Cuts all links between two sets of nodes, if the network has links.
    fn cut(&mut self, one: &Members, other: &Members) -> Result<Links, Failure> {
        let network = &mut self.stage.groups.nodes.network;
        let pairs = one.clone().flat_map(|a| other.clone().flat_map(move |b| [(a, b), (b, a)]));
        let links: Links = pairs.filter(|(from, to)| from != to && network.has_links()).collect();
        links.iter().try_for_each(|(from, to)| network.cut(*from, *to))?;
        Ok(links)
    }

    fn heal(&mut self, links: &Links) -> Result<(), Failure> {
        links.iter().try_for_each(|(from, to)| self.stage.groups.nodes.network.heal(*from, *to))
    }

    fn set_syncs(&mut self, syncs: Syncs) -> Result<(), Failure> {
        self.node(self.new.end - 1).set_syncs(syncs)
    }

    fn pick_new(&mut self) -> usize {
        self.new.start + self.stage.rng.below(self.new.len() as u64) as usize
    }

    fn node(&mut self, node: usize) -> &mut Node {
        &mut self.stage.groups.nodes.each[node]
    }
}
