//! Sequences that are too rare for the seeds, played step by step without faults.

use ferric_cluster::{Command, Status};

use super::coverage::Coverage;
use super::{RECOVERY_MS, Run, Totals};
use crate::checks::Outcome;
use crate::world::{World, address_of, name_of};

/// A cluster of node 0, and a blank node 1.
fn cluster_and_blank_node() -> Outcome<World> {
    let mut run = Run::new(1, None, Totals::default(), Coverage::default());
    (0..2).for_each(|_| _ = run.add_node());
    let mut world = run.world;
    world.scenario.initial_nodes = 1;
    world.end_faults()?;
    (0..2).try_for_each(|at| world.start(at))?;
    world.pass(1000)?;
    Ok(world)
}

/// Repeats a command on node 0 until `is_done`.
fn run_until(world: &mut World, command: &Command, is_done: impl Fn(&Status) -> bool) -> Outcome {
    while !world.nodes[0].status().is_some_and(|status| !status.is_changing && is_done(&status)) {
        if world.now > RECOVERY_MS {
            return Err(format!("no progress: {command}{}", world.describe()));
        }
        world.command(0, command.clone())?;
        world.pass(100)?;
    }
    Ok(())
}

#[test]
fn a_node_that_was_blank_during_an_aborted_fork_can_be_added_again() -> Outcome {
    let (mut world, name) = (cluster_and_blank_node()?, name_of(1));
    let add = Command::Add(name.clone(), address_of(1));
    world.kill(1)?;
    run_until(&mut world, &add, |status| status.members.len() == 2)?;
    run_until(&mut world, &Command::Fork(vec![name.clone()]), |status| status.fork.is_some())?;
    run_until(&mut world, &Command::Remove(name.clone()), |status| status.members.len() == 1)?;
    world.start(1)?;
    run_until(&mut world, &add, |status| status.members.len() == 2)?;
    let has_two_voters = |status: &Status| status.members.iter().all(|member| member.is_voter);
    world.pass(3000)?;
    // It must store a frame after its snapshot in order to catch up.
    world.nodes[0].store().expect("it is open").borrow_mut().engine.force_frame();
    world.plan_work(0);
    world.pass(3000)?;
    run_until(&mut world, &Command::Promote(name), has_two_voters)
}
