//! Bugs whose situations are too rare to search for a seed. These tests bring them about step by
//! step, in a cluster of two nodes beside a blank one.

use ferric_cluster::{Command, Event};

use crate::checks::Outcome;
use crate::node::{Input, Process};
use crate::regressions::assert_survives;
use crate::world::{Kind, Summary, World, address_of, name_of};

const BLANK: usize = 2;
/// Longer than an election, a change of members or the retry of a snapshot takes.
const STEP_MS: u64 = 15_000;

/// Gives `script` the world and its leader. The cluster must become healthy afterwards.
fn assert_survives_script(situation: &str, script: fn(&mut World, usize) -> Outcome) {
    assert_survives(1, situation, |seed| {
        let mut world = World::new(seed, Kind::Model, None, &mut Summary::default());
        world.nodes.truncate(BLANK + 1);
        world.nodes.iter_mut().for_each(|node| node.is_old = false);
        world.scenario.initial_nodes = BLANK;
        world.end_faults()?;
        (0..=BLANK).try_for_each(|at| world.start(at))?;
        world.pass(STEP_MS)?;
        let leader = world.leader().ok_or("no leader")?;
        script(&mut world, leader)?;
        world.end_faults()?;
        world.converge(world.now + 4 * STEP_MS)
    });
}

fn process(world: &mut World, at: usize) -> &mut Process {
    world.nodes[at].process.as_mut().expect("it is running")
}

fn add_blank_node(world: &mut World, leader: usize) -> Outcome {
    world.handshake(leader, BLANK)?;
    world.command(leader, Command::Add(name_of(BLANK), address_of(BLANK)))
}

/// Blocks the blank node's thread when a snapshot has arrived, and is yet to be installed.
fn block_before_snapshot(world: &mut World) -> Outcome {
    let is_snapshot = |it: &Input| matches!(it, Input::Event(Event::SnapshotReceived(..)));
    for _ in 0..STEP_MS {
        process(world, BLANK).blocked_until = u64::MAX;
        world.pass(1)?;
        if process(world, BLANK).inbox.iter().any(is_snapshot) {
            return Ok(());
        }
        unblock(world)?;
    }
    Err("no snapshot has arrived".into())
}

fn unblock(world: &mut World) -> Outcome {
    process(world, BLANK).blocked_until = 0;
    world.run_node(BLANK)
}

#[test]
fn a_node_that_is_removed_while_blank_can_be_added_again() {
    assert_survives_script("a removed node is back", |world, leader| {
        add_blank_node(world, leader)?;
        block_before_snapshot(world)?;
        world.command(leader, Command::Remove(name_of(BLANK)))?;
        world.pass(STEP_MS)?;
        // The node handles this handshake, which shows its removal, after the snapshot.
        add_blank_node(world, leader)?;
        world.pass(STEP_MS)?;
        unblock(world)
    });
}

#[test]
fn a_snapshot_is_not_received_into_a_directory_that_member_may_name() {
    let situation = "a snapshot arrives while MEMBER may name the spare store";
    assert_survives_script(situation, |world, leader| {
        add_blank_node(world, leader)?;
        block_before_snapshot(world)?;
        world.nodes[BLANK].disk.fault_plan.lock().is_failing = true;
        unblock(world)?;
        world.pass(STEP_MS)
    });
}

#[test]
fn a_removed_node_leads_if_the_others_cannot_be_elected_without_it() {
    assert_survives_script("a removed node has been elected", |world, removed| {
        let other = 1 - removed;
        // What a node would say that alone has applied the removal.
        let mut hello = process(world, other).published.own.read().clone();
        hello.ids = vec![hello.node];
        hello.members_of += 1000;
        // The removed node gets the longer log.
        world.kill(other)?;
        world.run_clients()?;
        world.pass(STEP_MS)?;
        world.notify(removed, Event::HandshakeDone(Box::new(hello)))?;
        world.pass(STEP_MS)?;
        let status = world.nodes[removed].status().ok_or("it has stopped")?;
        assert!(status.is_removed && world.leader().is_none());

        world.start(other)?;
        world.pass(STEP_MS)?;
        assert!(world.nodes[other].record.commit > status.last, "{}", world.describe());
        // No log has that removal, so the node has to forget it.
        world.start(removed)
    });
}
