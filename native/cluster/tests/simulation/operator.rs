//! An operator, who runs commands at random while there are faults, and then follows the runbook
//! until every node is a healthy voter of one cluster.

use std::sync::mpsc::sync_channel;

use ferric_cluster::configuration::{SECOND_VERSION, VERSION};
use ferric_cluster::{Command, Disk, Event, Status};

use crate::checks::Outcome;
use crate::node::Node;
use crate::world::{FAULT_PHASE_MS, World, address_of, name_of};

/// Time between two attempts to promote the learners.
const PROMOTION_MS: u64 = 300;
/// How long a cluster has no leader before the operator looks for a lost majority.
const LEADERLESS_MS: u64 = 5000;

#[derive(Default)]
pub struct Operator {
    promoted_at: u64,
    /// When the cluster that is being restored last had a leader.
    led_at: Option<u64>,
    /// There is no way back to the previous release.
    has_finalized: bool,
    /// How many copied directories have been accepted.
    pub accepted: u32,
}

impl World {
    pub fn leader(&self) -> Option<usize> {
        self.nodes.iter().position(Node::leads)
    }

    pub fn command(&mut self, at: usize, command: Command) -> Outcome {
        if command == Command::Finalize {
            // A rollback is complete only when the leader shows it.
            let process = self.nodes[at].process.as_ref();
            let is_unseen = |(other, node): (usize, &Node)| {
                let connection = process.and_then(|it| it.connections[other]);
                node.is_old
                    && node.was_rolled_back
                    && connection.is_none_or(|it| it.0 != node.start_count)
            };
            if self.nodes.iter().enumerate().any(is_unseen) {
                return Ok(());
            }
            self.operator.has_finalized = true;
        }
        // The previous release has no commands.
        if self.nodes[at].is_old {
            return Ok(());
        }
        let (answer, answered) = sync_channel(1);
        self.notify(at, Event::Command(command.clone(), answer))?;
        log::debug!("{command:?}: {:?}", answered.try_recv());
        Ok(())
    }

    /// Promotes learners, as a process on every leader does in production.
    pub fn promote_learners(&mut self) -> Outcome {
        if self.now < self.operator.promoted_at + PROMOTION_MS {
            return Ok(());
        }
        self.operator.promoted_at = self.now;
        for at in 0..self.nodes.len() {
            let status = self.nodes[at].leads().then(|| self.nodes[at].status()).flatten();
            for learner in status.into_iter().flat_map(|it| it.members).filter(|it| !it.is_voter) {
                self.command(at, Command::Promote(learner.name))?;
            }
        }
        Ok(())
    }

    /// Runs a random command on `target`, whether or not it makes sense.
    pub fn run_any_command(&mut self, target: usize) -> Outcome {
        let at = self.leader().unwrap_or(target);
        let name = name_of(target);
        let command = match self.rng.u8(..9) {
            0 => Command::Add(name, address_of(target)),
            1 => Command::Replace(name),
            2 => Command::Promote(name),
            3..6 => Command::Remove(name),
            6 => Command::Transfer(Some(name)),
            7 => Command::Transfer(None),
            _ => Command::Finalize,
        };
        self.command(at, command)
    }

    pub fn recover(&mut self, at: usize) -> Outcome {
        if self.nodes.iter().any(|node| node.is_old) {
            return Ok(());
        }
        self.operator.has_finalized = true;
        self.command(at, Command::Recover)
    }

    /// Accepts all directories that are copies, and returns whether there were any.
    pub fn accept_copies(&mut self) -> Outcome<bool> {
        let before = self.operator.accepted;
        for at in 0..self.nodes.len() {
            if self.nodes[at].status().is_some_and(|status| status.is_copy) {
                self.operator.accepted += 1;
                self.command(at, Command::AcceptCopy)?;
            }
        }
        Ok(self.operator.accepted > before)
    }

    pub fn roll_back_release(&mut self, at: usize) -> Outcome {
        let node = &mut self.nodes[at];
        if self.operator.has_finalized
            || node.status().is_none_or(|it| it.version == 0 || it.version > self.old_version)
        {
            return Ok(());
        }
        (node.is_old, node.was_rolled_back) = (true, true);
        self.start(at)
    }

    /// Takes one of the steps that restore a node, while faults continue.
    pub fn maintain(&mut self, at: usize) -> Outcome {
        if self.nodes[at].is_old && self.rng.u8(..3) == 0 {
            self.nodes[at].is_old = false;
            return self.start(at);
        }
        self.leader().map_or(Ok(()), |leader| self.restore_node(leader, at).map(drop))
    }

    /// Takes the next steps of the runbook. Returns whether nothing is left to do.
    pub fn restore_cluster(&mut self) -> Outcome<bool> {
        let mut is_done = true;
        for at in 0..self.nodes.len() {
            let node = &mut self.nodes[at];
            let was_old = std::mem::take(&mut node.is_old);
            let disk = node.process.as_ref().map(|it| it.published.status.lock().disk);
            // A leader with a failed store keeps leading if it is needed for a majority.
            if was_old || disk.is_none() || disk == Some(Disk::Failed) && node.leads() {
                self.start(at)?;
                is_done = false;
            }
        }
        let history = self.nodes.iter().filter_map(|node| node.record.history).max();
        if let Some(history) = history.filter(|_| self.now > FAULT_PHASE_MS + LEADERLESS_MS / 2) {
            self.salvage(history)?;
        }
        let leads = |node: &Node| node.leads() && node.record.history == history;
        let led_at = *self.operator.led_at.get_or_insert(self.now);
        let Some(leader) = self.nodes.iter().position(leads) else {
            // Only a long wait shows that a cluster with copies or two histories needs no command.
            let timeout_ms = if self.ledger.is_some() { 4 * LEADERLESS_MS } else { LEADERLESS_MS };
            match history.filter(|_| self.now > led_at + timeout_ms) {
                Some(_) if self.accept_copies()? => self.operator.led_at = None,
                Some(history) => self.recover_lost_majority(history)?,
                None => {}
            }
            return Ok(false);
        };
        self.operator.led_at = Some(self.now);
        for at in 0..self.nodes.len() {
            is_done &= self.restore_node(leader, at)?;
        }
        // From version 2 on, members are repaired first, because all of them have to answer.
        if is_done && self.nodes[leader].status().is_some_and(|it| it.version < VERSION) {
            self.command(leader, Command::Finalize)?;
            return Ok(false);
        }
        Ok(is_done)
    }

    /// Returns whether the node is a healthy voter in the cluster of `leader`.
    fn restore_node(&mut self, leader: usize, at: usize) -> Outcome<bool> {
        let statuses = self.nodes[leader].status().zip(self.nodes[at].status());
        let Some((cluster, own)) = statuses else { return Ok(false) };
        let name = name_of(at);
        let is_member = cluster.members.iter().any(|member| member.id == own.id);
        let is_foreign = ![0, cluster.cluster].contains(&own.cluster) && !self.injects_faults;
        if cluster.version < SECOND_VERSION && !is_foreign {
            self.command(leader, Command::Finalize)?;
        } else if cluster.is_changing {
            // One change at a time.
        } else if own.cluster == cluster.cluster && is_member {
            let is_stable = self.nodes[at].process.as_ref().is_some_and(|it| it.host.is_stable());
            let is_healthy = own.problem.is_none() && own.corruption.is_none();
            return Ok(is_stable && is_healthy && own.members == cluster.members);
        } else if own.cluster != 0 {
            // While faults continue, this leader may be stale, and outside nodes stay for a while.
            if !self.injects_faults || self.rng.u8(..3) == 0 && self.is_outside(leader, at) {
                self.wipe(at)?;
            }
        } else if is_member {
            // It waits for its snapshot.
        } else if self.nodes[at]
            .process
            .as_ref()
            .is_some_and(|it| it.published.own.read().seed != 0)
        {
            self.wipe(at)?;
        } else if cluster.members.iter().any(|member| member.name == name) {
            self.command(leader, Command::Replace(name))?;
        } else {
            self.handshake(leader, at)?;
            self.command(leader, Command::Add(name, address_of(at)))?;
        }
        Ok(false)
    }

    /// Whether a node has been removed from the cluster of `leader`, or belongs to an earlier one.
    fn is_outside(&self, leader: usize, at: usize) -> bool {
        let (theirs, own) = (&self.nodes[leader].record, &self.nodes[at].record);
        (own.history, own.members_of) < (theirs.history, theirs.members_of)
    }

    /// The running members of a cluster.
    fn survivors(&self, history: usize) -> Vec<(usize, Status)> {
        let nodes = self.nodes.iter().enumerate();
        let nodes = nodes.filter(|(_, node)| node.record.history == Some(history));
        nodes.filter_map(|(at, node)| Some((at, node.status()?))).collect()
    }

    /// Whether the intact nodes are no majority of the latest configuration that one of them knows,
    /// or of a later one. Learners are not asked in elections, so what they know does not help.
    fn lacks_majority(&self, history: usize, is_intact: impl Fn(&Status) -> bool) -> bool {
        let mut intact = self.survivors(history);
        intact.retain(|(_, status)| is_intact(status));
        let is_lost = |ids: &[u64]| {
            let count = intact.iter().filter(|(_, status)| ids.contains(&status.id)).count();
            !ids.is_empty() && 2 * count <= ids.len()
        };
        let votes = |it: &Status| it.members.iter().any(|node| node.id == it.id && node.is_voter);
        let voters = intact.iter().filter(|(_, status)| votes(status));
        let known = voters.map(|(at, _)| self.nodes[*at].record.members_of).max();
        let mut configurations = self.histories[history].configurations();
        configurations.any(|(frame, members)| {
            Some(frame) >= known && (is_lost(&members.voters) || is_lost(&members.leaving))
        })
    }

    /// Forces a recovery, but only if a majority has lost its data.
    fn recover_lost_majority(&mut self, history: usize) -> Outcome {
        let best = self.survivors(history).into_iter().max_by_key(|(_, it)| (it.term, it.last));
        match best {
            Some((best, _)) if self.lacks_majority(history, |status| status.can_vote) => {
                log::warn!("the operator forces a recovery: {}", self.describe());
                self.operator.led_at = None;
                self.recover(best)
            }
            _ => Ok(()),
        }
    }

    /// Repairs corrupt stores by hand, but only if there is no healthy majority to do it.
    fn salvage(&mut self, history: usize) -> Outcome {
        if !self.lacks_majority(history, |status| status.can_vote && status.corruption.is_none()) {
            return Ok(());
        }
        for at in 0..self.nodes.len() {
            if self.undo_corruption(at) {
                log::debug!("n{at} is salvaged");
                self.operator.led_at = None;
                self.start(at)?;
            }
        }
        Ok(())
    }
}
