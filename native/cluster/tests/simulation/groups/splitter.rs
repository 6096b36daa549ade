//! A model of the process on the parent's leader that carries out the steps of a split.

use std::collections::BTreeMap;
use std::rc::Rc;

use ferric_cluster::{Command, Status};
use ferric_sharding::{
    Change, Map, NodeReport, NodeState, Observed, Phase, Record, Split, Step, next_step,
};

use super::Run;
use super::broken::Broken;
use super::keys::RECORD;
use super::messages::Message;
use crate::checks::Outcome;
use crate::world::{index_of, name_of};

/// The range of the pause between two rounds.
const PAUSE_MS: std::ops::Range<u64> = 5..80;
/// How long a round waits for answers.
const ANSWER_TIMEOUT_MS: u64 = 250;
/// A leader aborts a split that it has seen frozen for this long.
const FREEZE_TIMEOUT_MS: u64 = 5000;
/// A learner that lacks more frames has not caught up.
const MAX_LAG: u64 = 8;

/// What a new node says about itself.
#[derive(Debug)]
pub struct Answer {
    id: u64,
    /// `None` while it is blank.
    tag: Option<u64>,
    leads: bool,
    /// Its record, if that is known to be committed.
    record: Option<Rc<Record>>,
}

#[derive(Default)]
pub struct Splitter {
    round: Option<Round>,
    next_round_at: u64,
    frozen_since: Option<u64>,
}

struct Round {
    /// The committed record when the round began.
    record: Rc<Record>,
    /// In some rounds, the leader's status is as old as the record.
    status: Option<Status>,
    /// By node. They may be late answers to the questions of earlier rounds.
    answers: BTreeMap<usize, Answer>,
    until: u64,
}

impl Run {
    /// Begins or ends a round, if that is due.
    pub fn split(&mut self, at: usize) -> Outcome {
        let now = self.world.now;
        let leader = self.leader(at);
        let splitter = &mut leader.splitter;
        if let Some(round) = &splitter.round {
            return if now >= round.until { self.end_round(at) } else { Ok(()) };
        }
        let record = Rc::clone(&leader.committed);
        splitter.frozen_since = record.frozen().and(splitter.frozen_since.or(Some(now)));
        let Some(split) = record.split.as_ref().filter(|_| now >= splitter.next_round_at) else {
            return Ok(());
        };
        for node in &split.nodes {
            self.send(at, index_of(&node.name), Message::Question);
        }
        let status = self.world.rng.bool().then(|| self.world.nodes[at].status()).flatten();
        let (answers, until) = (BTreeMap::new(), now + ANSWER_TIMEOUT_MS);
        self.leader(at).splitter.round = Some(Round { record, status, answers, until });
        Ok(())
    }

    pub fn answer(&mut self, at: usize, to: usize) {
        let node = &self.world.nodes[at];
        let Some(process) = &node.process else { return };
        let own = process.published.own.read();
        let (id, tag) = (own.node, (own.cluster != 0).then(|| self.tag(at)));
        drop(own);
        let record = node.store().and_then(|store| {
            let engine = &store.borrow().engine;
            let (id, _) = engine.read(RECORD).filter(|it| engine.is_committed(it.1))?;
            Some(Rc::clone(&self.ledger.records[id as usize]))
        });
        let leads = self.world.serves(at);
        self.send(at, to, Message::Answer(Answer { id, tag, leads, record }));
    }

    pub fn receive_answer(&mut self, at: usize, from: usize, answer: Answer) -> Outcome {
        let leader = self.servers[at].leader.as_mut();
        let Some(round) = leader.and_then(|it| it.splitter.round.as_mut()) else { return Ok(()) };
        round.answers.insert(from, answer);
        let mut nodes = round.record.split.iter().flat_map(|split| &split.nodes);
        if nodes.all(|node| round.answers.contains_key(&index_of(&node.name))) && self.serves(at) {
            return self.end_round(at);
        }
        Ok(())
    }

    fn end_round(&mut self, at: usize) -> Outcome {
        let (now, pause) = (self.world.now, self.world.rng.u64(PAUSE_MS));
        let splitter = &mut self.leader(at).splitter;
        splitter.next_round_at = now + pause;
        let is_overdue = splitter.frozen_since.is_some_and(|at| now > at + FREEZE_TIMEOUT_MS);
        let Round { record, status, answers, .. } = splitter.round.take().expect("a round");
        let split = record.split.as_ref().expect("a round has a split");
        let status = status.or_else(|| self.world.nodes[at].status()).expect("it runs");
        let nodes = split.nodes.iter().map(|node| {
            let answer = answers.get(&index_of(&node.name));
            let state = answer.map(|it| self.state_of(at, split, &node.name, it, &status));
            let is_member = status.members.iter().any(|member| member.name == node.name);
            NodeReport { is_member, state: state.unwrap_or(NodeState::Unreachable) }
        });
        let (is_changing, fork) = (status.is_changing, status.fork);
        let observed = Observed { is_changing, fork, nodes: nodes.collect() };
        let step = next_step(split, &observed);
        log::debug!("{:?}, {observed:?}: {step:?}", split.phase);
        match step {
            Step::Commit(Change::HandOver(..)) if self.breaks(Broken::ActivatesBeforeHandOver) => {
                self.take_step(at, split, Step::Activate(split.nodes[0].clone()))
            }
            Step::Wait(_) | Step::Fork
                if is_overdue
                    && split.phase == Phase::Frozen
                    && !self.breaks(Broken::FreezeHasNoTimeout) =>
            {
                self.totals.timeouts += 1;
                self.take_step(at, split, Step::Commit(Change::Abort))
            }
            step => self.take_step(at, split, step),
        }
    }

    fn state_of(
        &self,
        at: usize,
        split: &Split,
        name: &str,
        it: &Answer,
        own: &Status,
    ) -> NodeState {
        let is_member = own.members.iter().any(|member| member.id == it.id);
        let peer = own.peers.iter().find(|peer| peer.name == name && peer.id == Some(it.id));
        let is_caught_up = peer.and_then(|peer| peer.replica).is_some_and(|replica| {
            !replica.is_silent && !replica.is_recovering && replica.lag <= MAX_LAG
        });
        match it.tag {
            None if !is_member => NodeState::Blank,
            Some(cluster) if cluster != self.tag(at) => {
                let record = it.record.as_deref();
                let is_active = record.is_some_and(|record| split.is_active_in(record));
                let frozen = record.and_then(|record| record.frozen().and(record.split.as_ref()));
                let is_forked = is_active || frozen.is_some_and(|frozen| frozen.id == split.id);
                let is_hasty =
                    split.phase == Phase::Frozen && self.breaks(Broken::HandsOverWithoutLeader);
                NodeState::Elsewhere {
                    cluster,
                    leads: it.leads && is_forked || is_hasty,
                    is_active,
                }
            }
            Some(_) if is_member && is_caught_up => NodeState::CaughtUp,
            _ => NodeState::Copying,
        }
    }

    fn take_step(&mut self, at: usize, split: &Split, step: Step) -> Outcome {
        let command = match step {
            Step::Add(node) => Command::Add(node.name, node.address),
            Step::Replace(node) => Command::Replace(node.name),
            Step::Remove(node) => Command::Remove(node.name),
            Step::Fork => Command::Fork(split.nodes.iter().map(|it| it.name.clone()).collect()),
            Step::Commit(change) => {
                self.change(at, change);
                return Ok(());
            }
            Step::Activate(node) => {
                let map = Rc::clone(&self.servers[at].maps.map);
                self.send(at, index_of(&node.name), Message::Activate(split.id, map));
                return Ok(());
            }
            Step::Wait(_) => return Ok(()),
        };
        // The questions have told the node's thread of a blank node.
        if let Command::Add(name, _) | Command::Replace(name) = &command {
            self.world.handshake(at, index_of(name))?;
        }
        self.world.command(at, command)
    }

    pub fn activate(&mut self, at: usize, id: u64, map: &Rc<Map>) {
        self.servers[at].maps.merge(map);
        if self.serves(at) {
            log::debug!("{} is asked to take its slots", name_of(at));
            self.change(at, Change::Activate(id));
        }
    }
}
