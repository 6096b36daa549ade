//! Elections among nodes whose wall clocks differ.

use ferric_runtime::sim;

use crate::checks::Outcome;
use crate::regressions::assert_survives;
use crate::world::{Kind, Summary, World};
use crate::{seeds, watch_logs};

const NOW: u64 = 1_800_000_000_000;
const HOUR_MS: u64 = 3_600_000;
/// Longer than an election takes.
const STEP_MS: u64 = 15_000;

/// Three nodes with right clocks. The leader comes first.
fn cluster(seed: u64) -> Result<(World, [usize; 3]), String> {
    let mut world = World::new(seed, Kind::Model, None, &mut Summary::default());
    world.nodes.truncate(3);
    for node in &mut world.nodes {
        node.is_old = false;
        node.election_clock_ms = Some(NOW);
    }
    world.scenario.initial_nodes = 3;
    world.end_faults()?;
    (0..3).try_for_each(|at| world.start(at))?;
    world.pass(STEP_MS)?;
    let leader = world.leader().ok_or("no leader")?;
    Ok((world, [0, 1, 2].map(|it| (leader + it) % 3)))
}

fn assert_serves_first(world: &mut World, expected: usize) -> Outcome {
    for _ in 0..STEP_MS {
        world.pass(1)?;
        if let Some(serving) = (0..3).find(|at| world.serves(*at)) {
            assert_eq!(serving, expected, "{}", world.describe());
            return Ok(());
        }
    }
    Err(format!("no leader: {}", world.describe()))
}

#[test]
#[ignore = "slow"]
fn a_wrong_clock_does_not_succeed_a_crashed_leader_whichever_survivor_restarts() {
    for seed in 0..6 {
        let outcome = sim::run(seed, || {
            let (mut world, [leader, wrong, right]) = cluster(seed)?;
            world.kill(leader)?;
            world.nodes[wrong].election_clock_ms = Some(NOW + HOUR_MS);
            if let Some(restarted) = [wrong, right].get(seed as usize % 3) {
                world.start(*restarted)?;
            }
            assert_serves_first(&mut world, right)
        });
        assert_eq!(outcome, Ok(()), "seed {seed}");
    }
}

#[test]
fn a_wrong_clock_with_the_longest_log_never_serves() {
    assert_survives(1, "a wrong clock has been elected", |seed| {
        let (mut world, [leader, wrong, right]) = cluster(seed)?;
        world.nodes[wrong].election_clock_ms = Some(NOW + HOUR_MS);
        world.kill(right)?;
        (0..5).try_for_each(|_| world.run_clients())?;
        world.pass(STEP_MS)?;
        world.kill(leader)?;
        world.start(right)?;
        assert_serves_first(&mut world, right)
    });
}

#[test]
#[ignore = "slow"]
fn invariants_hold_with_wrong_clocks() {
    watch_logs();
    for seed in seeds("FERRIC_TEST_SEEDS", 50) {
        let mut world = World::new(seed, Kind::Model, None, &mut Summary::default());
        let clocks = [Some(NOW), Some(NOW), Some(NOW + HOUR_MS), Some(NOW - HOUR_MS), None];
        for node in &mut world.nodes {
            node.election_clock_ms = clocks[world.rng.usize(..clocks.len())];
        }
        assert_eq!(world.play(), Ok(()), "seed {seed}");
    }
}
