//! Injects faults at random, and just after a move has entered a stage, since most stages last
//! only milliseconds.

use std::rc::Rc;

use ferric_cluster::Command;
use ferric_sharding::{Change, MoveChange};

use super::coverage::Hit;
use super::keys::keys_in;
use super::{Due, Run};
use crate::checks::Outcome;
use crate::faults::Fault as NodeFault;

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// One of the faults of the simulation of a single group.
    Node(NodeFault, Hit),
    /// On all nodes of a group and of its target.
    PowerCutEverywhere,
    LeadershipTransfer,
    /// A restart without a map.
    LostMap,
    /// On all nodes of all groups.
    LostMapsEverywhere,
    /// The followers of a leader that is cut off notice it at once, and elect another one early.
    Firewall,
    Abort,
    /// The operator takes the source for dead, and aborts the move on its target.
    Abandon,
    Corruption,
    WipedNode,
    EmptiedStore,
}

/// A fault that is listed twice is twice as frequent.
const FAULTS: [Fault; 23] = [
    Fault::Node(NodeFault::PowerCut, Hit::PowerCut),
    Fault::Node(NodeFault::LaterPowerCut, Hit::PowerCut),
    Fault::Node(NodeFault::Kill, Hit::Kill),
    Fault::Node(NodeFault::Restart, Hit::Kill),
    Fault::Node(NodeFault::Pause, Hit::Pause),
    Fault::Node(NodeFault::BlockedThread, Hit::Pause),
    Fault::Node(NodeFault::Partition, Hit::Partition),
    Fault::Node(NodeFault::Partition, Hit::Partition),
    Fault::Node(NodeFault::SlowLink, Hit::LateMessage),
    Fault::Node(NodeFault::DiskError, Hit::DiskError),
    Fault::Node(NodeFault::HungDisk, Hit::DiskError),
    Fault::Node(NodeFault::Shutdown, Hit::Kill),
    Fault::PowerCutEverywhere,
    Fault::Firewall,
    Fault::Abandon,
    Fault::Corruption,
    Fault::LeadershipTransfer,
    Fault::LeadershipTransfer,
    Fault::LostMap,
    Fault::LostMapsEverywhere,
    Fault::Abort,
    Fault::WipedNode,
    Fault::EmptiedStore,
];

impl Run {
    /// Aims clients and perhaps a fault at a move that has entered a stage.
    pub fn aim_at(&mut self, group: usize) {
        if self.world.rng.f64() < self.scenario.aimed_faults {
            let max_ms = if self.world.rng.bool() { 3 } else { 40 };
            let delay = self.world.rng.u64(..max_ms);
            self.plan(delay, Due::Fault(group));
        }
        let outgoing = self.ledger.groups[group].record.outgoing.as_ref();
        let keys = outgoing.map_or(0, |outgoing| keys_in(&outgoing.slots));
        let is_copying = outgoing.is_some_and(|it| it.held_log.is_some() && it.new_group.is_none());
        (0..3).for_each(|_| self.use_any(keys));
        // The faults alone would seldom leave a target with the keys of an aborted move.
        if is_copying
            && self.world.rng.u8(..5) == 0
            && let Some(leader) = self.stages.nodes_of(group).iter().find(|at| self.serves(**at))
        {
            self.change(*leader, Change::Move(MoveChange::Abort));
        }
    }

    /// Called about 20 times a second.
    pub fn inject_faults(&mut self) -> Outcome {
        let world = &mut self.world;
        let at = world.rng.usize(..world.nodes.len());
        world.inject(NodeFault::Compact, at)?;
        if world.rng.u32(..self.scenario.fault_rarity) == 0 {
            let group = world.rng.choice(self.stages.busy());
            return match group.filter(|_| world.rng.bool()) {
                Some(group) => self.inject_into(group),
                None => self.inject(at, &[at]),
            };
        }
        Ok(())
    }

    pub fn inject_into(&mut self, group: usize) -> Outcome {
        let nodes = self.stages.nodes_of(group).to_vec();
        let leaders = nodes.iter().filter(|at| self.servers[**at].leader.is_some());
        let rng = &mut self.world.rng;
        let leader = rng.choice(leaders.copied().collect::<Vec<_>>()).filter(|_| rng.bool());
        let at = leader.unwrap_or_else(|| nodes[rng.usize(..nodes.len())]);
        self.inject(at, &nodes)
    }

    /// `nodes` are those of the same move.
    fn inject(&mut self, at: usize, nodes: &[usize]) -> Outcome {
        let index = self.world.rng.usize(..FAULTS.len());
        let is_enabled = self.scenario.faults >> index & 1 == 1;
        if !is_enabled || !self.world.injects_faults || !self.is_running(at) {
            return Ok(());
        }
        self.ledger.update(&mut self.world)?;
        self.world.trace(at);
        log::debug!("{:?}", FAULTS[index]);
        let leaders: Vec<usize> = nodes.iter().copied().filter(|at| self.serves(*at)).collect();
        match FAULTS[index] {
            Fault::Node(fault, hit) => {
                self.count(hit, at);
                self.world.inject(fault, at)?;
            }
            Fault::PowerCutEverywhere => {
                self.count(Hit::PowerCut, at);
                nodes.iter().try_for_each(|at| self.world.cut_power(*at))?;
            }
            Fault::LeadershipTransfer => {
                if let Some(leader) = self.world.rng.choice(leaders) {
                    self.world.command(leader, Command::Transfer(None))?;
                }
            }
            Fault::LostMap => {
                self.count(Hit::StaleMap, at);
                self.lose_map(at)?;
            }
            Fault::LostMapsEverywhere => {
                self.count(Hit::StaleMap, at);
                (0..self.servers.len()).try_for_each(|at| self.lose_map(at))?;
            }
            Fault::Abort => {
                if let Some(&leader) = leaders.first() {
                    self.count(Hit::Abort, leader);
                    self.change(leader, Change::Move(MoveChange::Abort));
                }
            }
            Fault::Firewall => {
                self.count(Hit::Partition, at);
                self.world.network.isolate(at, &mut self.world.rng);
                self.world.reset_connections_from(at)?;
            }
            Fault::Abandon => {
                for leader in leaders {
                    let source =
                        self.leader(leader).committed.incoming.as_ref().map(|it| it.source);
                    if let Some(source) = source {
                        let is_allowed =
                            self.change(leader, Change::Move(MoveChange::Abandon(source)));
                        self.totals.abandoned += u64::from(is_allowed);
                    }
                }
            }
            Fault::Corruption if self.is_redundant(at) => {
                self.count(Hit::DiskError, at);
                self.world.scenario.losses = 1;
                self.world.corrupt_model(at);
            }
            Fault::Corruption => {}
            Fault::WipedNode | Fault::EmptiedStore if !self.is_redundant(at) => {}
            Fault::WipedNode => {
                self.count(Hit::LostDisk, at);
                self.servers[at].maps.saved = Rc::default();
                self.world.wipe(at)?;
            }
            Fault::EmptiedStore => {
                self.count(Hit::LostDisk, at);
                self.world.scenario.losses = 1;
                self.world.empty_store(at)?;
            }
        }
        Ok(())
    }

    pub fn lose_map(&mut self, at: usize) -> Outcome {
        self.servers[at].maps.saved = Rc::default();
        if self.world.nodes[at].process.is_some() { self.world.start(at) } else { Ok(()) }
    }

    /// Every group keeps a majority, so that no run needs a forced recovery.
    fn is_redundant(&self, at: usize) -> bool {
        let Some(group) = self.world.nodes[at].record.history else { return false };
        let nodes = &self.ledger.groups[group].nodes;
        // A repaired node loses its vote when it opens the new store, which its status shows only
        // once its thread has run.
        let may_lose_vote = |at: &usize| {
            let node = &self.world.nodes[*at];
            node.record.was_corrupt
                && node.process.as_ref().is_some_and(|it| {
                    it.store.is_none() || it.blocked_until.max(it.paused_until) > self.world.now
                })
        };
        let is_repairing = nodes.iter().any(may_lose_vote);
        nodes.len() >= 3 && nodes.contains(&at) && !is_repairing && self.is_intact(group)
    }
}
