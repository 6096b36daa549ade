//! An operator, who starts nodes, plans splits and moves, adds groups, replaces lost nodes, and
//! empties those of aborted splits. It also founds the groups of splits and promotes learners, as
//! processes on every leader do in production.

use std::rc::Rc;

use ferric_cluster::Command;
use ferric_sharding::{
    Change, Move, MoveChange, MoveId, NewGroup, Node as NewNode, Record as GroupRecord, SlotSet,
};

use super::Run;
use super::keys::{RECORD, blocks_in, slots_of};
use crate::checks::{Outcome, Write};
use crate::disk::Disk;
use crate::node::{Node, Record};
use crate::seeds::write_model_seed;
use crate::world::{NODE_CAPACITY, address_of, name_of};

/// A new group whose nodes are neither part of the cluster nor free yet.
struct Plan {
    /// Its first record.
    first: Rc<GroupRecord>,
    is_started: bool,
    /// The group that adds it.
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
    planned_moves: usize,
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
                self.plan_group(at);
                self.plan_move(at);
                self.restore_members(at)?;
            }
        }
        Ok(())
    }

    pub fn has_plans(&self) -> bool {
        !self.operator.plans.is_empty() || self.wants_group() || self.wants_move()
    }

    fn wants_group(&self) -> bool {
        (self.world.injects_faults || self.scenario.insists)
            && self.ledger.active().count() + self.operator.plans.len() < self.scenario.groups
    }

    fn wants_move(&self) -> bool {
        self.world.injects_faults && self.operator.planned_moves < self.scenario.moves
    }

    /// A range, or blocks between which other groups have theirs.
    fn some_slots(&mut self, record: &GroupRecord, takes_all: bool) -> SlotSet {
        let mut blocks = blocks_in(&record.slots);
        blocks.retain(|block| *block != 0);
        if self.world.rng.bool() {
            self.world.rng.shuffle(&mut blocks);
        }
        slots_of(&blocks[if takes_all { 0 } else { blocks.len() / 2 }..])
    }

    /// Its target may be busy, also with a move the other way.
    fn plan_move(&mut self, at: usize) {
        let record = Rc::clone(&self.leader(at).record);
        let map = Rc::clone(&self.servers[at].maps.map);
        let target = self.world.rng.choice(map.groups()).map_or(record.id, |group| group.id);
        if self.wants_move() && target != record.id && record.check_is_idle().is_ok() {
            let id = MoveId { number: self.world.rng.u64(1..), attempt: 0 };
            let slots = self.some_slots(&record, id.number.is_multiple_of(5));
            let planned = MoveChange::Plan(Move { id, slots, target, ..Move::default() });
            self.operator.planned_moves += usize::from(self.change(at, Change::Move(planned)));
        }
    }

    /// Plans a split, or a group without slots.
    fn plan_group(&mut self, at: usize) {
        let record = Rc::clone(&self.leader(at).record);
        let size = self.world.rng.choice(self.scenario.sizes).copied().expect("a size");
        let available = NODE_CAPACITY - self.world.nodes.len() + self.operator.spare.len();
        if !self.wants_group() || record.check_is_idle().is_err() || size > available {
            return;
        }
        let mut take_node = || self.operator.spare.pop().unwrap_or_else(|| self.add_node());
        let nodes: Vec<usize> = (0..size).map(|_| take_node()).collect();
        let origin = self.world.rng.u64(1..);
        let first = match record.id == 0 && origin.is_multiple_of(3) {
            true => self.reserve_group(at, origin),
            false => self.plan_split(at, origin, &nodes),
        };
        let Some(first) = first.map(Rc::new) else { return self.operator.spare.extend(nodes) };
        let leader = self.leader(at);
        let group = leader.group;
        let position = leader.record_position();
        let term = leader.store.borrow().last().term;
        for at in &nodes {
            self.world.nodes[*at].contacts.clone_from(&self.ledger.groups[group].nodes);
        }
        self.operator.plans.push(Plan { first, is_started: false, group, position, term, nodes });
    }

    fn reserve_group(&mut self, at: usize, origin: u64) -> Option<GroupRecord> {
        let id = Rc::clone(&self.leader(at).record).unused_id(&self.servers[at].maps.map)?;
        self.change(at, Change::Move(MoveChange::AddGroup(id, origin)))
            .then(|| GroupRecord::of_added_group(self.leader(at).record.family, id, origin))
    }

    fn plan_split(&mut self, at: usize, origin: u64, nodes: &[usize]) -> Option<GroupRecord> {
        let record = Rc::clone(&self.leader(at).record);
        let named = nodes.iter().map(|at| NewNode { name: name_of(*at), address: address_of(*at) });
        let new_group = NewGroup { nodes: named.collect(), ..NewGroup::default() };
        let planned = Move::of_split(origin, self.some_slots(&record, false), new_group);
        let is_taken = self.ledger.active().any(|(_, group)| group.record.id == planned.target)
            || self.operator.plans.iter().any(|plan| plan.first.id == planned.target);
        let is_planned = !is_taken && self.change(at, Change::Move(MoveChange::Plan(planned)));
        self.leader(at).record.of_new_group().filter(|_| is_planned)
    }

    fn conclude_plans(&mut self) -> Outcome {
        for mut plan in std::mem::take(&mut self.operator.plans) {
            self.ledger.update(&mut self.world)?;
            let GroupRecord { id, origin, .. } = *plan.first;
            let history = &self.world.histories[plan.group];
            let is_decided =
                history.commit_index() >= plan.position || history.commit_term() > plan.term;
            let parent = &self.ledger.groups[plan.group].record;
            let is_wanted = parent.children.contains(&(id, origin))
                || parent.outgoing.as_ref().is_some_and(|it| it.id.number == origin);
            if self.ledger.active().any(|(_, group)| group.record.origin == origin) {
                self.totals.splits += u64::from(plan.first.is_provisional());
            } else if is_decided && !is_wanted && self.world.rng.bool() {
                plan.nodes.iter().try_for_each(|at| self.empty(*at))?;
                self.operator.spare.extend(plan.nodes);
            } else {
                if is_wanted {
                    self.found(&mut plan)?;
                }
                self.operator.plans.push(plan);
            }
        }
        Ok(())
    }

    /// Gives the first node its store, and has it form the group. A restart makes it forget that.
    fn found(&mut self, plan: &mut Plan) -> Outcome {
        let founder = plan.nodes[0];
        if !std::mem::replace(&mut plan.is_started, true) {
            self.empty(founder)?;
            let write = Write { id: self.ledger.records.len() as u64, key: RECORD };
            self.ledger.records.push(Rc::clone(&plan.first));
            self.ledger.seeds.push((plan.nodes.clone(), Rc::clone(&plan.first)));
            write_model_seed(&mut self.world.nodes[founder].disk, std::iter::once(write));
            plan.nodes.iter().try_for_each(|at| self.world.start(*at))?;
        }
        let nodes = plan.nodes.iter().map(|at| (name_of(*at), Some(address_of(*at))));
        self.world.command(founder, Command::Found(nodes.collect()))
    }

    fn empty(&mut self, at: usize) -> Outcome {
        self.world.kill(at)?;
        let node = &mut self.world.nodes[at];
        (node.disk, node.record) = (Disk::new(), Record::default());
        self.servers[at].maps = Default::default();
        Ok(())
    }

    fn restore_members(&mut self, at: usize) -> Outcome {
        let Some(status) = self.world.nodes[at].status() else { return Ok(()) };
        let group = self.leader(at).group;
        for learner in status.members.iter().filter(|member| !member.is_voter) {
            self.world.command(at, Command::Promote(learner.name.clone()))?;
        }
        for node in &self.ledger.groups[group].nodes {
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
