//! Chooses and injects faults.

use ferric_engine::io::sim::Fault as DiskFault;

use crate::broken::Broken;
use crate::checks::Outcome;
use crate::network::Network;
use crate::real::MAX_CLOCK_ERROR_MS;
use crate::world::{Due, ELECTION_MS, Kind, Scenario, World};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    Partition,
    SlowLink,
    ConnectionReset,
    Kill,
    Restart,
    PowerCut,
    /// Within one of the next calls that write to the disk.
    LaterPowerCut,
    PowerCutEverywhere,
    Shutdown,
    Pause,
    BlockedThread,
    DiskError,
    FailingDisk,
    HungDisk,
    FullDisk,
    Corruption,
    EmptiedStore,
    SwappedStore,
    RolledBackStore,
    WipedNode,
    WrongCommand,
    Recover,
    RollBackRelease,
    // These happen in every run.
    HealNetwork,
    RepairDisk,
    Compact,
    CopyStore,
    Maintenance,
    /// Only real stores read the wall clock.
    ClockStep,
}

/// The space that may be left on the full disk of a real store.
const FREE_BYTES: [u64; 4] = [0, 0, 50_000, 400_000];

/// The faults that only some runs enable, with their relative frequencies.
const OPTIONAL: [(Fault, u32); 23] = [
    (Fault::Partition, 6),
    (Fault::SlowLink, 2),
    (Fault::ConnectionReset, 3),
    (Fault::Kill, 3),
    (Fault::Restart, 5),
    (Fault::PowerCut, 3),
    (Fault::LaterPowerCut, 6),
    (Fault::PowerCutEverywhere, 1),
    (Fault::Shutdown, 4),
    (Fault::Pause, 4),
    (Fault::BlockedThread, 3),
    (Fault::DiskError, 4),
    (Fault::FailingDisk, 2),
    (Fault::HungDisk, 2),
    (Fault::FullDisk, 2),
    (Fault::Corruption, 4),
    (Fault::EmptiedStore, 3),
    (Fault::SwappedStore, 2),
    (Fault::RolledBackStore, 4),
    (Fault::WipedNode, 3),
    (Fault::WrongCommand, 25),
    (Fault::Recover, 1),
    (Fault::RollBackRelease, 2),
];
const ALWAYS_ENABLED: [(Fault, u32); 5] = [
    (Fault::HealNetwork, 12),
    (Fault::RepairDisk, 12),
    (Fault::Compact, 50),
    (Fault::CopyStore, 10),
    (Fault::Maintenance, 60),
];

fn draw(faults: &[(Fault, u32)], mut lot: u32) -> Option<(usize, Fault)> {
    faults.iter().enumerate().find_map(|(index, (fault, weight))| {
        let is_drawn = lot < *weight;
        lot = lot.saturating_sub(*weight);
        is_drawn.then_some((index, *fault))
    })
}

impl Scenario {
    pub fn disable(&mut self, fault: Fault) {
        let index = OPTIONAL.iter().position(|(other, _)| *other == fault);
        self.faults &= !(1 << index.expect("it is optional"));
    }
}

impl World {
    pub fn inject_fault(&mut self) -> Outcome {
        let optional = draw(&OPTIONAL, self.rng.u32(..self.scenario.fault_rarity));
        let optional = optional.filter(|(index, _)| self.scenario.faults >> index & 1 == 1);
        let always = draw(&ALWAYS_ENABLED, self.rng.u32(..300));
        let is_stepped = self.kind == Kind::Real && self.rng.u32(..self.scenario.fault_rarity) < 4;
        let faults = optional.into_iter().chain(always).map(|(_, fault)| fault);
        for fault in faults.chain(is_stepped.then_some(Fault::ClockStep)) {
            let leader = self.leader().filter(|_| self.rng.u8(..3) == 0);
            let at = leader.unwrap_or_else(|| self.rng.usize(..self.nodes.len()));
            self.trace(at);
            log::debug!("{fault:?}");
            self.inject(fault, at)?;
        }
        // With a broken rule, the faults that expose it are made more frequent.
        match (self.broken, self.leader()) {
            (Some(Broken::OldClusterIsHeard), _) if self.histories.len() == 1 => self.recover(0)?,
            (Some(Broken::ReadsIgnoreTheLease | Broken::ReadsAreNotConfirmed), Some(leader))
                if self.rng.u8(..20) == 0 =>
            {
                self.inject(Fault::Pause, leader)?
            }
            _ => {}
        }
        let rarity = if self.breaks(Broken::ReadsIgnoreTheReadLease) { 20 } else { 80 };
        if let Some(leader) = self.leader().filter(|_| self.scenario.has_readers)
            && self.rng.u8(..rarity) == 0
        {
            log::debug!("a firewall resets the connections from n{leader}");
            self.network.isolate(leader, &mut self.rng);
            self.reset_connections_from(leader)?;
        }
        for at in 0..self.nodes.len() {
            if self.nodes[at].process.is_none() && self.rng.u8(..15) == 0 {
                self.restart(at)?;
            }
        }
        Ok(())
    }

    fn restart(&mut self, at: usize) -> Outcome {
        if self.scenario.mixes_timeouts {
            self.nodes[at].election_ms = ELECTION_MS[self.rng.usize(..ELECTION_MS.len())];
        }
        self.start(at)
    }

    pub fn inject(&mut self, fault: Fault, at: usize) -> Outcome {
        let (node, rng) = (&mut self.nodes[at], &mut self.rng);
        let duration = rng.u64(100..3000);
        match (fault, &mut node.process) {
            (Fault::Partition, _) => self.network.partition(at, rng),
            (Fault::SlowLink, _) => self.network.slow_down(at),
            (Fault::HealNetwork, _) => self.network.heal(),
            (Fault::ConnectionReset, _) => {
                self.disconnect_except(at, &[]);
                let all: Vec<_> = self.nodes.iter().filter_map(|node| node.status()).collect();
                all.iter().try_for_each(|status| self.report_disconnect(at, status.id))?;
            }
            (Fault::Kill, _) => {
                self.reset_connections_from(at)?;
                self.kill(at)?;
            }
            (Fault::Restart, _) => self.restart(at)?,
            (Fault::Shutdown, _) => self.shut_down(at)?,
            (Fault::PowerCut, _) => self.cut_power(at)?,
            (Fault::PowerCutEverywhere, _) => {
                (0..self.nodes.len()).try_for_each(|at| self.cut_power(at))?;
            }
            (Fault::LaterPowerCut, _) => {
                node.disk.fault_plan.lock().power_cut = Some((rng.u64(..12), rng.u64(..)));
            }
            (Fault::Pause, Some(process)) if process.paused_until <= self.now => {
                process.paused_until = self.now + duration;
                // The clock of a paused virtual machine may stop. Only ReadIndex is safe then.
                if self.scenario.read_index {
                    node.clock.0 -= duration * node.clock.1 / 1000;
                }
                self.plan(at, duration, Due::Resume);
            }
            (Fault::BlockedThread, Some(process)) => {
                process.blocked_until = self.now + duration;
                self.plan(at, duration, Due::Resume);
            }
            (Fault::DiskError, _) => {
                let kinds = [DiskFault::Eio, DiskFault::ShortWrite, DiskFault::FailedSync];
                node.disk.fault_plan.lock().error = Some((rng.u64(..8), kinds[rng.usize(..3)]));
            }
            (Fault::FailingDisk, _) => node.disk.fault_plan.lock().is_failing = true,
            (Fault::HungDisk, _) => node.disk.hung_until = self.now + 3 * duration,
            (Fault::FullDisk, _) if self.kind == Kind::Model => node.disk.fill(Some(0)),
            (Fault::FullDisk, _) => node.disk.fill(Some(FREE_BYTES[rng.usize(..FREE_BYTES.len())])),
            (Fault::ClockStep, _) => {
                node.wall_clock.set_error(rng.i64(-MAX_CLOCK_ERROR_MS..=MAX_CLOCK_ERROR_MS));
            }
            (Fault::RepairDisk, _) if node.disk.is_full || node.disk.has_failed() => {
                node.disk.repair();
            }
            (Fault::Compact, Some(process)) => {
                if let Some(store) = &process.store {
                    let outcome = store.borrow_mut().engine.compact(rng);
                    let may_fail =
                        node.disk.has_failed() || node.disk.was_full || node.record.was_corrupt;
                    outcome.or_else(|it| if may_fail { Ok(()) } else { Err(it) })?;
                }
                self.run_node(at)?;
            }
            (Fault::Corruption, _) if self.kind == Kind::Model => self.corrupt_model(at),
            (Fault::Corruption, _) => self.flip_bit(at)?,
            (Fault::CopyStore, _) => self.copy_store(at),
            (Fault::EmptiedStore, _) => self.empty_store(at)?,
            (Fault::SwappedStore, _) => self.swap_store(at)?,
            (Fault::RolledBackStore, _) => self.roll_back_store()?,
            (Fault::WipedNode, _) if self.scenario.losses > 0 => {
                self.scenario.losses -= 1;
                self.wipe(at)?;
            }
            (Fault::WrongCommand, _) => self.run_any_command(at)?,
            (Fault::Recover, _) => self.recover(at)?,
            (Fault::RollBackRelease, _) => self.roll_back_release(at)?,
            (Fault::Maintenance, _) => self.maintain(at)?,
            _ => {}
        }
        Ok(())
    }

    pub fn cut_power(&mut self, at: usize) -> Outcome {
        self.nodes[at].disk.cut_power(self.rng.u64(..));
        self.kill(at)
    }

    pub fn end_faults(&mut self) -> Outcome {
        log::debug!("faults end");
        (self.injects_faults, self.network) = (false, Network::default());
        for at in 0..self.nodes.len() {
            self.nodes[at].disk.repair();
            for log in self.nodes[at].disk.logs.values() {
                // The scrub would find the corruption eventually.
                log.borrow_mut().corruption.iter_mut().for_each(|it| it.is_known = true);
            }
            // After a failed sync of a directory, a file system has to be mounted again.
            if !self.nodes[at].disk.syncs_directories() {
                self.cut_power(at)?;
            }
        }
        Ok(())
    }
}
