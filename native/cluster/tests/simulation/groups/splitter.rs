//! The process on the parent's leader that carries out a split. It asks the new nodes, and leaves
//! all decisions to the [`Driver`] that ships.

use std::rc::Rc;

use ferric_cluster::{Command, Disk, PeerStatus, Status};
use ferric_sharding::{
    Answer, Change, Driver, Follower, Limits, Map, Parent, Phase, Record, RecordSummary, Response,
    Split, Step, has_enough_responses,
};

use super::Run;
use super::broken::Broken;
use super::messages::Message;
use crate::checks::Outcome;
use crate::world::{index_of, name_of};

/// The range of the pause between two rounds.
const PAUSE_MS: std::ops::Range<u64> = 5..80;
/// Lower than the default ones, so that runs reach them.
const LIMITS: Limits = Limits { max_frozen_ms: 5000, max_lag: 8 };

/// Lives as long as the node's process, so a round may end in a later leadership than it began in.
#[derive(Default)]
pub struct Splitter {
    driver: Option<Driver>,
    round: Option<Round>,
    next_round_at: u64,
}

struct Round {
    /// The split as it was when the round began.
    split: Split,
    /// They may be late answers to the questions of earlier rounds.
    responses: Vec<Response>,
    until: u64,
}

impl Run {
    /// Begins or ends a round on a serving leader, if that is due.
    pub fn split(&mut self, at: usize) -> Outcome {
        let (now, record) = (self.world.now, Rc::clone(&self.leader(at).committed));
        if let Some(Round { split, responses, until }) = &self.servers[at].splitter.round {
            let current = record.split.as_ref().filter(|current| current.id == split.id);
            let has_enough = |split| has_enough_responses(split, &self.parent(at), responses);
            let ends = now >= *until || current.is_none_or(has_enough);
            return if ends { self.end_round(at, &record) } else { Ok(()) };
        }
        let splitter = &mut self.servers[at].splitter;
        let Some(split) = record.split.as_ref().filter(|_| now >= splitter.next_round_at) else {
            return Ok(());
        };
        let responses = vec![Response::Pending; split.nodes.len()];
        let until = now + self.scenario.answer_timeout_ms;
        splitter.round = Some(Round { split: split.clone(), responses, until });
        for node in &split.nodes {
            self.send(at, index_of(&node.name), Message::Question);
        }
        Ok(())
    }

    fn parent(&self, at: usize) -> Parent {
        let status = self.world.nodes[at].status().expect("it runs");
        let Status { term, is_changing, fork, members, peers, .. } = status;
        let follower = |PeerStatus { name, id, snapshot, replica, .. }| Follower {
            name,
            id,
            snapshot,
            lag: replica.filter(|replica| !replica.is_silent).map(|replica| replica.lag),
            is_recovering: replica.is_some_and(|replica| replica.is_recovering),
        };
        let members = members.into_iter().map(|member| (member.id, member.name)).collect();
        let followers = peers.into_iter().map(follower).collect();
        Parent { tag: self.tag(at), term, is_changing, fork, members, followers }
    }

    pub fn answer(&mut self, at: usize, to: usize) {
        let Some(status) = self.world.nodes[at].status() else { return };
        let leader = self.servers[at].leader.as_ref().filter(|_| self.serves(at));
        let answer = Answer {
            id: status.id,
            cluster: (status.cluster != 0).then(|| self.tag(at)),
            leader: status.leader,
            last_frame: status.last,
            is_healthy: status.can_vote && status.disk == Disk::Healthy,
            record: leader.map(|leader| RecordSummary::of(&leader.committed, &name_of(at))),
        };
        self.send(at, to, Message::Answer(answer));
    }

    pub fn receive_answer(&mut self, at: usize, from: usize, mut answer: Answer) {
        let is_hasty = self.breaks(Broken::HandsOverWithoutLeader);
        let Some(Round { split, responses, .. }) = &mut self.servers[at].splitter.round else {
            return;
        };
        if is_hasty && split.phase == Phase::Frozen {
            let frozen_split = Some(split.id);
            answer.record = Some(RecordSummary { group: 0, is_inherited: true, frozen_split });
        }
        if let Some(position) = split.nodes.iter().position(|node| node.name == name_of(from)) {
            responses[position] = Response::Answer(answer);
        }
    }

    /// `record` is the committed one. It and the leader's status are newer than the answers.
    fn end_round(&mut self, at: usize, record: &Record) -> Outcome {
        let (now, parent) = (self.world.now, self.parent(at));
        let limits = match self.breaks(Broken::FreezeHasNoTimeout) {
            true => Limits { max_frozen_ms: u64::MAX, ..LIMITS },
            false => LIMITS,
        };
        let splitter = &mut self.servers[at].splitter;
        splitter.next_round_at = now + self.world.rng.u64(PAUSE_MS);
        let Round { split: asked, responses, .. } = splitter.round.take().expect("a round");
        let Some(split) = record.split.as_ref().filter(|split| split.id == asked.id) else {
            return Ok(());
        };
        let driver = splitter.driver.get_or_insert_with(|| Driver::new(limits));
        let step = driver.decide(split, &parent, &responses, now).step;
        log::debug!("{:?}, {responses:?}: {step:?}", split.phase);
        self.totals.timeouts += u64::from(step == Step::Commit(Change::Abort));
        match step {
            Step::Commit(Change::HandOver(..)) if self.breaks(Broken::ActivatesBeforeHandOver) => {
                self.take_step(at, split, Step::Activate(split.nodes[0].clone()))
            }
            step => self.take_step(at, split, step),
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
