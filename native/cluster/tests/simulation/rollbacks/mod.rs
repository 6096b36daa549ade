//! Runs in which whole nodes are restored from older copies while others are down.

mod ledger;
mod tests;

use std::sync::Arc;

use ferric_cluster::machine::ORIGIN_MARKER;
use ferric_consensus::START_WAIT_ELECTIONS;
use ferric_engine::origin::Marker;

pub use self::ledger::{Counts, Ledger};
use crate::broken::Broken;
use crate::checks::Outcome;
use crate::disk::{DIR, Disk};
use crate::faults::Fault;
use crate::network::Network;
use crate::node::Record;
use crate::world::{Due, Kind, Summary, World};

/// How long the cluster and its operator have to recover.
const RECOVERY_MS: u64 = 90_000;

/// What is restored, and what the cluster promises then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scene {
    /// One node, from a copy of its files. Nothing may be lost.
    Copy,
    /// One node, from a snapshot of its volume, after a power cut of all nodes. Those that have the
    /// latest writes start last, but within the wait. Nothing may be lost.
    SlowStart,
    /// Any nodes, from snapshots or from copies that the operator accepts. Losses must be reported.
    Snapshots,
}

/// A copy of the data directory of the node `at`, which has this ID.
struct DirectoryCopy {
    at: usize,
    id: u64,
    disk: Disk,
    record: Record,
}

struct Run {
    world: World,
    scene: Scene,
    /// The only node that the scenes without loss restore.
    victim: usize,
    /// Clients send nothing, and there are no faults or checkpoints.
    is_idle: bool,
}

/// Runs the simulation that follows from `seed`, and adds to `counts`.
pub fn run(seed: u64, broken: Option<Broken>, counts: &mut Counts) -> Outcome {
    let mut run = Run::new(seed, broken);
    let outcome = run.play().and_then(|()| run.world.check_losses(counts));
    log::debug!("at the end: {}", run.world.describe());
    outcome.map_err(|error| format!("{error}, at {} ms of {:?}", run.world.now, run.scene))
}

impl Run {
    fn new(seed: u64, broken: Option<Broken>) -> Run {
        let mut world = World::new(seed, Kind::Model, broken, &mut Summary::default());
        let scene = match (broken, world.rng.u8(..8)) {
            (Some(Broken::CopiesLookOriginal), _) | (None, 0..2) => Scene::Copy,
            (Some(Broken::StartIsNotAwaited), _) | (None, 2) => Scene::SlowStart,
            _ => Scene::Snapshots,
        };
        world.nodes.iter_mut().for_each(|node| node.is_old = false);
        world.ledger = Some(Ledger::default());
        let scenario = &mut world.scenario;
        (scenario.initial_nodes, scenario.losses) = (world.nodes.len(), 0);
        scenario.has_readers = world.rng.bool() && scene != Scene::SlowStart;
        scenario.fault_rarity *= [2, 10][world.rng.usize(..2)];
        scenario.isolated_leaders /= 4.0;
        scenario.disable(Fault::Recover);
        scenario.disable(Fault::RollBackRelease);
        if scene != Scene::Snapshots || world.rng.bool() {
            scenario.disable(Fault::WrongCommand);
        }
        if scene == Scene::SlowStart {
            (scenario.faults, scenario.isolated_leaders, scenario.mixes_timeouts) = (0, 0.0, false);
            world.network = Network::default();
        }
        let victim = world.rng.usize(..world.nodes.len());
        Run { world, scene, victim, is_idle: false }
    }

    fn play(&mut self) -> Outcome {
        (0..self.world.nodes.len()).try_for_each(|at| self.world.start(at))?;
        for _ in 0..self.world.rng.u8(1..=2) {
            self.pass(2000..5000)?;
            self.roll_back()?;
        }
        self.pass(0..3000)?;
        self.world.end_faults()?;
        self.world.converge(self.world.now + RECOVERY_MS)?;
        let needed_operator = self.world.histories.len() > 1 || self.world.operator.accepted > 0;
        if self.scene != Scene::Snapshots && needed_operator {
            return Err("no progress: all nodes were running, but needed a command".into());
        }
        Ok(())
    }

    /// Lets time pass, with clients and faults.
    fn pass(&mut self, ms: std::ops::Range<u64>) -> Outcome {
        let world = &mut self.world;
        let until = world.now + world.rng.u64(ms);
        while world.now < until {
            let step = world.rng.u64(1..100);
            world.pass(step)?;
            world.promote_learners()?;
            if !self.is_idle {
                world.inject_fault()?;
                world.run_clients()?;
            }
        }
        Ok(())
    }

    /// Some nodes go down, others are copied, and the rest continue with those. Then the rest go
    /// down, the copies are put back, and the first return.
    fn roll_back(&mut self) -> Outcome {
        let (restored, absent, complete) = self.choose_roles();
        absent.iter().try_for_each(|at| self.take_down(*at))?;
        // Without later frames, only the marker shows that the last ones were committed.
        self.is_idle = self.world.rng.u8(..4) == 0 || self.world.breaks(Broken::CommitsAreNotSaved);
        self.pass(0..2500)?;
        let mut copies = Vec::new();
        for at in restored {
            copies.extend(self.copy(at)?);
            self.pass(0..100)?;
        }
        self.world.run_clients()?;
        let is_brief = self.world.rng.bool();
        self.pass(if is_brief { 10..200 } else { 200..7000 })?;
        self.is_idle = false;
        if self.scene == Scene::SlowStart {
            (0..self.world.nodes.len()).try_for_each(|at| self.world.cut_power(at))?;
        }
        complete.iter().try_for_each(|at| self.take_down(*at))?;
        for DirectoryCopy { at, id, disk, record } in copies {
            log::debug!("n{at} is rolled back");
            self.world.kill(at)?;
            self.world.forget_directory(at);
            for history in &mut self.world.histories {
                history.may_branch = self.scene == Scene::Snapshots;
                history.rolled_back.insert(id);
            }
            (self.world.nodes[at].disk, self.world.nodes[at].record) = (disk, record);
            self.world.start(at)?;
        }
        absent.iter().try_for_each(|at| self.bring_back(*at))?;
        let wait_ms = START_WAIT_ELECTIONS as u64 * self.world.nodes[0].election_ms;
        if self.scene == Scene::SlowStart {
            self.pass(0..wait_ms * 2 / 3)?;
        } else {
            self.pass(0..3000)?;
            if self.scene == Scene::Snapshots && self.world.rng.bool() {
                self.world.accept_copies()?;
            }
            let is_long = self.world.rng.u8(..4) > 0;
            self.pass(if is_long { wait_ms..wait_ms + 4000 } else { 0..wait_ms })?;
        }
        complete.iter().try_for_each(|at| self.bring_back(*at))
    }

    /// The nodes that are restored, those that miss the writes since the copy, and the others.
    fn choose_roles(&mut self) -> (Vec<usize>, Vec<usize>, Vec<usize>) {
        let (count, rng) = (self.world.nodes.len(), &mut self.world.rng);
        let mut rest: Vec<usize> = (0..count).filter(|at| *at != self.victim).collect();
        rng.shuffle(&mut rest);
        let absent = rest.split_off(rest.len() - (count - 1) / 2);
        let mut restored = vec![self.victim];
        // An even number of nodes needs one more, and sometimes it is the whole cluster.
        if self.scene == Scene::Snapshots {
            let more = [rest.len(), 1, 0, 0, 0, 0][rng.usize(..6)].max(1 - count % 2);
            restored.extend(rest.drain(..more));
            self.victim = rng.usize(..count);
        }
        (restored, absent, rest)
    }

    fn copy(&mut self, at: usize) -> Outcome<Option<DirectoryCopy>> {
        let (world, scene) = (&mut self.world, self.scene);
        let Some(id) = world.nodes[at].status().map(|status| status.id) else { return Ok(None) };
        let stops = world.rng.bool() && !self.is_idle;
        if stops {
            world.kill(at)?;
        }
        let has_new_files = match scene {
            Scene::Copy => !world.breaks(Broken::CopiesLookOriginal),
            Scene::SlowStart => false,
            Scene::Snapshots => world.rng.u8(..4) == 0,
        };
        let node = &world.nodes[at];
        let marker = Marker::new(Arc::new(node.disk.io.snapshot()), DIR.as_ref(), ORIGIN_MARKER);
        let is_marked = marker.read().is_ok_and(|marked| marked.is_some());
        let Record { history, members_of, commit, synced, .. } = node.record;
        let record = Record { history, members_of, commit, synced, ..Record::default() };
        let is_member = is_marked && history.is_some() && !node.disk.is_off();
        let copy = is_member.then(|| node.disk.duplicate(has_new_files));
        if stops {
            world.start(at)?;
        }
        Ok(copy.map(|disk| DirectoryCopy { at, id, disk, record }))
    }

    /// Kills, stops or pauses a node until [`Run::bring_back`].
    fn take_down(&mut self, at: usize) -> Outcome {
        let world = &mut self.world;
        world.nodes[at].is_held_down = true;
        match (world.rng.u8(..4), &mut world.nodes[at].process) {
            (0, Some(process)) if self.scene != Scene::SlowStart => {
                process.paused_until = u64::MAX;
                Ok(())
            }
            (1, _) => world.shut_down(at),
            _ => world.cut_power(at),
        }
    }

    fn bring_back(&mut self, at: usize) -> Outcome {
        let world = &mut self.world;
        world.nodes[at].is_held_down = false;
        match &mut world.nodes[at].process {
            Some(process) if process.paused_until == u64::MAX => {
                process.paused_until = world.now;
                world.plan(at, 0, Due::Resume);
                Ok(())
            }
            _ => world.start(at),
        }
    }
}
