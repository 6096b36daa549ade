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

/// Lives as long as the node's process, so a round may end in a later leadership than it began in.
#[derive(Default)]
pub struct Splitter {
    round: Option<Round>,
    next_round_at: u64,
    /// The ID of a split, and when it was first seen frozen.
    frozen: Option<(u64, u64)>,
}

struct Round {
    /// The split as it was when the round began.
    split: Split,
    /// By node. They may be late answers to the questions of earlier rounds.
    answers: BTreeMap<usize, Answer>,
    until: u64,
}

impl Run {
    /// Begins or ends a round on a serving leader, if that is due.
    pub fn split(&mut self, at: usize) -> Outcome {
        let (now, record) = (self.world.now, Rc::clone(&self.leader(at).committed));
        let splitter = &mut self.servers[at].splitter;
        if let Some(Round { split, answers, until }) = &splitter.round {
            let has_all = split.nodes.iter().all(|it| answers.contains_key(&index_of(&it.name)));
            return if has_all || now >= *until { self.end_round(at, &record) } else { Ok(()) };
        }
        let Some(split) = record.split.as_ref().filter(|_| now >= splitter.next_round_at) else {
            return Ok(());
        };
        let earlier = splitter.frozen.filter(|(id, _)| *id == split.id);
        splitter.frozen = record.frozen().and(earlier.or(Some((split.id, now))));
        let (answers, until) = (BTreeMap::new(), now + self.scenario.answer_timeout_ms);
        splitter.round = Some(Round { split: split.clone(), answers, until });
        for node in &split.nodes {
            self.send(at, index_of(&node.name), Message::Question);
        }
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

    pub fn receive_answer(&mut self, at: usize, from: usize, answer: Answer) {
        if let Some(round) = &mut self.servers[at].splitter.round {
            round.answers.insert(from, answer);
        }
    }

    /// `record` is the committed one. It and the leader's status are newer than the answers.
    fn end_round(&mut self, at: usize, record: &Record) -> Outcome {
        let (now, splitter) = (self.world.now, &mut self.servers[at].splitter);
        splitter.next_round_at = now + self.world.rng.u64(PAUSE_MS);
        let is_overdue = splitter.frozen.is_some_and(|(_, since)| now > since + FREEZE_TIMEOUT_MS);
        let Round { split: asked, answers, .. } = splitter.round.take().expect("a round");
        let Some(split) = record.split.as_ref().filter(|split| split.id == asked.id) else {
            return Ok(());
        };
        let status = self.world.nodes[at].status().expect("it runs");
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
