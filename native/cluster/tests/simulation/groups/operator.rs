//! An operator, who starts nodes, plans splits, replaces lost nodes, and empties those of aborted
//! splits. It also promotes learners, as a process on every leader does in production.

use std::rc::Rc;

use ferric_cluster::Command;
use ferric_sharding::{Change, Node as NewNode, Phase, Split};

use super::Run;
use super::broken::Broken;
use super::keys::{blocks_in, slots_of};
use crate::checks::Outcome;
use crate::disk::Disk;
use crate::node::{Node, Record};
use crate::world::{NODE_CAPACITY, address_of, name_of};

/// A split whose nodes are neither part of a group nor free yet.
struct Plan {
    id: u64,
    group: usize,
    /// The number and the term of the frame that it was written to.
    position: u64,
    term: u64,
    nodes: Vec<usize>,
}

#[derive(Default)]
pub struct Operator {
    plans: Vec<Plan>,
    /// Stopped nodes without data.
    spare: Vec<usize>,
}

impl Run {
    /// Called about 20 times a second.
    pub fn operate(&mut self) -> Outcome {
        for at in 0..self.world.nodes.len() {
            let is_down = self.world.nodes[at].process.is_none();
            if is_down && !self.operator.spare.contains(&at) && self.world.rng.u8(..12) == 0 {
                self.world.start(at)?;
            }
        }
        if self.world.rng.u8(..4) > 0 {
            return Ok(());
        }
        self.conclude_plans()?;
        for at in 0..self.servers.len() {
            // A command may have ended the leadership of any node.
            self.follow_role(at);
            if self.serves(at) {
                self.plan_split(at)?;
                self.restore_members(at)?;
            }
        }
        Ok(())
    }

    pub fn has_plans(&self) -> bool {
        !self.operator.plans.is_empty() || self.wants_split()
    }

    fn wants_split(&self) -> bool {
        let handed_over = self.ledger.splits.values().filter(|it| **it).count();
        (self.world.injects_faults || self.scenario.insists)
            && 1 + handed_over + self.operator.plans.len() < self.scenario.groups
    }

    fn plan_split(&mut self, at: usize) -> Outcome {
        let leader = self.leader(at);
        let (group, record) = (leader.group, Rc::clone(&leader.record));
        let size = self.world.rng.choice(self.scenario.sizes).copied().expect("a size");
        let available = NODE_CAPACITY - self.world.nodes.len() + self.operator.spare.len();
        let mut blocks = blocks_in(&record.slots).split_off(1);
        let is_busy = record.split.is_some() || record.trim.is_some();
        if !self.wants_split() || is_busy || blocks.is_empty() || size > available {
            return Ok(());
        }
        // A range, or blocks between which other groups have theirs.
        if self.world.rng.bool() {
            self.world.rng.shuffle(&mut blocks);
        }
        let slots = slots_of(&blocks[blocks.len() / 2..]);
        let mut take_node = || self.operator.spare.pop().unwrap_or_else(|| self.add_node());
        let nodes: Vec<usize> = (0..size).map(|_| take_node()).collect();
        let named = nodes.iter().map(|at| NewNode { name: name_of(*at), address: address_of(*at) });
        let (id, phase) = (self.world.rng.u64(1..), Phase::Copying);
        let split = Split { id, slots, nodes: named.collect(), trim_rate: 0, phase };
        assert!(self.change(at, Change::Plan(split)), "the plan is valid");
        let position = self.leader(at).record_position();
        for at in &nodes {
            self.world.nodes[*at].contacts.clone_from(&self.ledger.groups[group].nodes);
            self.world.start(*at)?;
        }
        let term = self.world.nodes[at].store().expect("it leads").borrow().last().term;
        self.operator.plans.push(Plan { id, group, position, term, nodes });
        Ok(())
    }

    fn conclude_plans(&mut self) -> Outcome {
        for plan in std::mem::take(&mut self.operator.plans) {
            let history = &self.world.histories[plan.group];
            let is_decided =
                history.commit_index() >= plan.position || history.commit_term() > plan.term;
            let split = self.ledger.groups[plan.group].record.split.as_ref();
            let has_ended = is_decided && split.is_none_or(|split| split.id != plan.id);
            if self.ledger.splits.get(&plan.id) == Some(&true) {
                self.totals.splits += 1;
            } else if has_ended && self.world.rng.bool() {
                self.totals.aborts += u64::from(self.ledger.splits.contains_key(&plan.id));
                plan.nodes.iter().try_for_each(|at| self.release(*at))?;
            } else {
                self.operator.plans.push(plan);
            }
        }
        Ok(())
    }

    /// A node that has received nothing keeps its ID for the next split.
    fn release(&mut self, at: usize) -> Outcome {
        let is_blank = self.world.nodes[at].status().is_some_and(|status| status.cluster == 0);
        self.world.kill(at)?;
        if !is_blank {
            let node = &mut self.world.nodes[at];
            (node.disk, node.record) = (Disk::new(), Record::default());
            self.servers[at].maps = Default::default();
        }
        self.operator.spare.push(at);
        Ok(())
    }

    fn restore_members(&mut self, at: usize) -> Outcome {
        let Some(status) = self.world.nodes[at].status() else { return Ok(()) };
        let leader = self.leader(at);
        let (group, record) = (leader.group, Rc::clone(&leader.record));
        for learner in status.members.iter().filter(|member| !member.is_voter) {
            if !record.is_inherited_by(&learner.name) || self.breaks(Broken::NewNodesArePromoted) {
                self.world.command(at, Command::Promote(learner.name.clone()))?;
            }
        }
        let group = &self.ledger.groups[group];
        for node in group.nodes.iter().filter(|_| group.is_active) {
            let process = self.world.nodes[*node].process.as_ref();
            let own = process.map(|it| it.published.own.read()).map(|it| (it.node, it.cluster));
            if own.is_some_and(|it| it.1 == 0 && status.members.iter().all(|m| m.id != it.0)) {
                self.world.command(at, Command::Replace(name_of(*node)))?;
            }
        }
        Ok(())
    }

    /// Whether all nodes of a group have their data, and know each other as voters.
    pub fn is_intact(&self, group: usize) -> bool {
        let nodes = self.ledger.groups[group].nodes.iter().map(|at| &self.world.nodes[*at]);
        let cluster = self.world.histories[group].cluster;
        let status = |node: &Node| {
            let log = node.store_dir().and_then(|dir| node.disk.logs.get(&dir));
            node.status().filter(|_| log.is_some_and(|log| log.borrow().corruption.is_none()))
        };
        let statuses: Option<Vec<_>> = nodes.map(status).collect();
        statuses.is_some_and(|all| {
            all.iter().all(|own| {
                let votes = |id| own.members.iter().any(|it| it.id == id && it.is_voter);
                own.cluster == cluster
                    && own.can_vote
                    && !own.is_changing
                    && all.iter().all(|other| votes(other.id))
            })
        })
    }
}
