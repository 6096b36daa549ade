//! Splits and moves in a cluster of real processes, under the checked load of the fault test and
//! the clients of [`workloads`].

mod disk;
mod faults;
mod groups;
mod moves;
mod outage;
mod quiet;
mod run;
mod workloads;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::Failure;
use super::network::{NODES, Network};
use super::test::check_keys;
use crate::rng::Rng;
use faults::Split;
use groups::{Groups, Members};
use run::{Conditions, Run};

/// The nodes of the largest scene: two groups of three, and a group of one.
pub const MAX_NODES: usize = 2 * NODES + 1;

/// Enough requests for some of their writes to reach a group with a quarter of the slots.
const ROLLED_BACK_REQUESTS: u64 = 500;

/// A test with a cluster of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scene {
    /// An aborted split, and then one with the same nodes.
    Abort,
    /// Two splits with faults in every phase.
    Faults,
    /// A split without faults, and then the outage of each group.
    Quiet,
    /// The disk space after a split.
    Disk,
    /// Groups of one node: a split without faults, one with kills, and an outage.
    Short,
    /// From one group to three and back, with faults during the moves in between.
    Moves,
    /// The same with small groups, and without faults.
    Grow,
}

/// The test's parameters.
pub struct Plan {
    /// The directory of the release.
    pub release: PathBuf,
    /// The longest request that a split or a move without faults may cause, if it is to be checked.
    pub max_pause: Option<Duration>,
    /// The size of the data in [`Scene::Disk`].
    pub megabytes: u64,
}

impl Plan {
    fn check_pause(&self, pause: Duration) -> Result<(), Failure> {
        match self.max_pause.filter(|max| pause > *max) {
            Some(max) => Err(Failure::Broken(format!("the pause was longer than {max:?}"))),
            None => Ok(()),
        }
    }
}

/// Runs a scene, with files below `dir`.
///
/// # Errors
/// The first operation or check that failed.
pub fn run(
    scene: Scene,
    plan: &Plan,
    network: Network,
    dir: &Path,
    rng: &mut Rng,
) -> Result<(), Failure> {
    let mut run = Run::new(Groups::found(network, &plan.release, dir)?, dir, rng);
    match scene {
        Scene::Abort => abort_and_repeat(&mut run)?,
        Scene::Faults => {
            split_in_held_phases(&mut run)?;
            let parent = rng.pick(&run.groups.each).clone();
            let last = split_with_kills(&mut run, parent)?;
            run.groups.compare_members()?;
            return lose_writes(run, &last);
        }
        Scene::Quiet => {
            split_quietly(&mut run, plan, NODES)?;
            run.stage("use the nodes of both groups", Conditions::NoFaults, |_| Ok(()))?;
            for members in run.groups.each.clone() {
                outage::check(&mut run.groups, &members)?;
            }
        }
        Scene::Disk => disk::check(&mut run.groups, plan.megabytes)?,
        Scene::Moves | Scene::Grow => {
            moves::grow_and_shrink(&mut run, plan, scene == Scene::Moves)?
        }
        Scene::Short => {
            split_quietly(&mut run, plan, 1)?;
            let last = split_with_kills(&mut run, 0..NODES)?;
            outage::check(&mut run.groups, &last)?;
        }
    }
    run.groups.nodes.stop().map(drop)
}

fn split_quietly(run: &mut Run, plan: &Plan, count: usize) -> Result<(), Failure> {
    let new = run.groups.append(count)?;
    run.groups.start(&new)?;
    plan.check_pause(quiet::split(run, &(0..NODES), &new)?)
}

/// Starts nodes with which a split can be held in its phases.
fn start_holdable(run: &mut Run) -> Result<Members, Failure> {
    let new = run.groups.append(NODES)?;
    run.groups.nodes.each[new.end - 1].use_faulty_disk()?;
    run.groups.start(&new).map(|()| new)
}

fn abort_and_repeat(run: &mut Run) -> Result<(), Failure> {
    let new = start_holdable(run)?;
    run.stage("abort a split", Conditions::Faults, |stage| {
        Split { stage, parent: 0..NODES, new: new.clone() }.abort()
    })?;
    quiet::split(run, &(0..NODES), &new).map(drop)
}

fn split_in_held_phases(run: &mut Run) -> Result<(), Failure> {
    let new = start_holdable(run)?;
    run.stage("split with faults in every phase", Conditions::Faults, |stage| {
        Split { stage, parent: 0..NODES, new }.in_held_phases()
    })
    .map(drop)
}

/// Returns the new group, which has one node.
fn split_with_kills(run: &mut Run, parent: Members) -> Result<Members, Failure> {
    let new = run.groups.append(1)?;
    run.groups.start(&new)?;
    run.stage("split with kills between the phases", Conditions::Faults, |stage| {
        Split { stage, parent, new: new.clone() }.at_transitions()
    })?;
    Ok(new)
}

/// Shows that the checks can fail, by giving a group of one node an earlier copy of its data.
/// Ends by verifying the files of all nodes.
fn lose_writes(mut run: Run, group: &Members) -> Result<(), Failure> {
    let data = run.groups.nodes.each[group.start].data.clone();
    let copy = data.with_extension("earlier");
    run.groups.nodes.each[group.start].stop()?;
    let copied = Command::new("cp").arg("-a").args([&data, &copy]).status();
    if !copied.map_err(Failure::io("cp"))?.success() {
        return Err(Failure::Program(format!("cannot copy {}", data.display())));
    }
    run.groups.start(group)?;
    run.groups.await_health()?;
    let name = "roll a group back, which loses writes";
    run.under_load(name, Conditions::Faults, |stage| stage.await_requests(ROLLED_BACK_REQUESTS))?;
    run.groups.nodes.each[group.start].lose_disk()?;
    fs::rename(copy, data).map_err(Failure::io("data directory"))?;
    run.groups.start(group)?;
    run.groups.await_health()?;
    run.prepare_callers(Conditions::NoFaults);
    match check_keys(&mut run.clients) {
        Err(Failure::Broken(why)) if why.contains("was acknowledged") => {
            println!("           the checks noticed: {why}");
            run.groups.nodes.stop().map(drop)
        }
        Err(error) => Err(error),
        Ok(_) => Err(Failure::Program("the checks did not notice lost writes".into())),
    }
}
