//! Random histories with lost replies, late writes, outages, crashes, and writers that interrupt
//! each other.
//!
//! `FERRIC_TEST_SEED` is the first seed, and `FERRIC_TEST_ROUNDS` multiplies their number. The
//! engine's background threads are real, so a failing seed may need several runs to fail again.

use ferric_archive::Role;
use ferric_archive::restore::{Target, histories, verify};
use ferric_bucket::Faults;
use ferric_test_support::seeds;

use crate::world::{RETENTION_MS, SEGMENT, World};

const STEPS: u32 = 120;
pub const FAULTS: Faults = Faults { lost_request: 0.02, lost_reply: 0.06, late_write: 0.04 };

pub fn value(random: &mut fastrand::Rng) -> Option<(u8, usize)> {
    let max_len = [0, 100, 9000, 30_000, 30_000, 2 * SEGMENT as usize][random.usize(..6)];
    (max_len > 0).then(|| (random.u8(..), random.usize(1..=max_len)))
}

/// Invariant 2: nothing is archived that is not committed.
fn check_committed(world: &mut World) {
    (0..world.servers.len()).for_each(|at| world.work(at));
    let committed = world.servers.iter().map(|it| it.engine.committed().frame).max();
    for server in &world.servers {
        assert!(Some(server.archiver.status().frame) < committed);
    }
    let all = histories(&world.archive()).expect("a listing");
    assert!(all.iter().flat_map(|it| &it.windows).all(|it| Some(it.last_frame) < committed));
}

/// Invariant 3: a restore that has begun finishes, although its snapshot expires meanwhile.
fn restore_during_retention(world: &mut World) {
    let all = histories(&world.archive()).expect("a listing");
    let Some(window) = all.first().and_then(|history| history.windows.first()) else { return };
    let (frame, mut has_waited) = ((window.first_frame + 2).min(window.last_frame), false);
    let restored = world.restore_while(Target::Frame(frame), Some(all[0].timeline), |world| {
        if !std::mem::replace(&mut has_waited, true) {
            world.write(0, 0, Some((1, 1)));
            world.run(2 * RETENTION_MS / 1000);
        }
    });
    let (restored, state, _) = restored.expect("the lease holds");
    assert!(crate::world::is_clean(&restored) && world.has_had(&[(frame, state)]), "{restored:?}");
}

/// Writes more than the backlog, and compacts it.
fn overflow(world: &mut World, at: usize, random: &mut fastrand::Rng) {
    let writer = if world.is_cluster() { 0 } else { at };
    (0..6).for_each(|_| world.write(writer, random.u8(..), Some((random.u8(..), 60_000))));
    world.compact(at);
}

/// A random action that can happen between two requests of a server.
fn short_step(world: &mut World, random: &mut fastrand::Rng) {
    let at = random.usize(..world.servers.len());
    let writer = if world.is_cluster() { 0 } else { at };
    let server = &mut world.servers[at];
    match random.u32(..92) {
        0..30 => world.write(writer, random.u8(..), value(random)),
        30..32 => world.flush(writer),
        32..38 => world.write_then(writer, random.u8(..), value(random), check_committed),
        38..48 if !server.is_interrupted => drop(server.workers.uploader.step()),
        48..52 if !server.is_interrupted => drop(server.workers.snapshotter.step()),
        52..56 if !server.is_interrupted => drop(server.workers.coordinator.step()),
        56..72 => world.run(random.u64(1..8)),
        72..79 => world.compact(at),
        79..82 => overflow(world, at, random),
        82..86 => server.bucket.set_outage(true),
        86..92 => world.servers.iter().for_each(|server| server.bucket.set_outage(false)),
        _ => {}
    }
}

fn step(world: &mut World, random: &mut fastrand::Rng, copies: usize) {
    let at = random.usize(..world.servers.len());
    match random.u32(..100) {
        0..8 => {
            world.pass(1000);
            world.work_interrupted(at, random.u64(..20), |world| {
                (0..random.u32(1..6)).for_each(|_| short_step(world, random));
            });
        }
        8..14 => {
            world.pass(1000);
            world.servers[at].bucket.fail_after(random.u64(..20));
            world.work(at);
            world.restart(at);
        }
        14..20 if world.servers.len() <= copies => {
            world.add_volume_snapshot(at);
            // After this the copy's log cannot distinguish it from the original.
            if random.bool() {
                world.write(at, random.u8(..), value(random));
                overflow(world, world.servers.len() - 1, random);
            }
        }
        20 if !world.is_cluster() => world.run_unarchived(random.u8(..4), (random.u8(..), 100)),
        21 => restore_during_retention(world),
        22 => world.check(|first, last| random.u64(first..=last)),
        _ => short_step(world, random),
    }
    world.commit();
    world.servers.iter().for_each(|server| server.bucket.set_faults(FAULTS));
}

fn simulate(seed: u64, mut world: World) {
    println!("seed {seed}");
    let mut random = fastrand::Rng::with_seed(seed);
    let copies = if world.is_cluster() { 0 } else { seed as usize % 3 };
    (0..STEPS).for_each(|_| step(&mut world, &mut random, copies));
    world.check(|first, last| random.u64(first..=last));
    for server in &world.servers {
        server.bucket.set_outage(false);
        server.bucket.set_faults(Faults::default());
    }
    world.run(200);
    world.check(|first, last| random.u64(first..=last));
    let problems = verify(&world.archive(), None, &mut |_| Ok(())).expect("verified").problems;
    assert_eq!(problems, [""; 0]);
    // A volume snapshot may have displaced the original during an outage.
    if !world.is_cluster() && !world.roles().contains(&Role::Owner) {
        assert!(world.servers.len() > 1 && world.take_over(0).is_ok());
    }
    let latest = world.restore(Target::Latest).expect("restored");
    let owners: Vec<usize> =
        (0..world.servers.len()).filter(|at| world.roles()[*at] == Role::Owner).collect();
    assert_eq!(owners.len(), if world.is_cluster() { 3 } else { 1 });
    assert_eq!(world.state(owners[0]), latest);
}

#[test]
#[ignore = "slow"]
fn a_single_server_and_its_copies_keep_the_invariants() {
    seeds(6).for_each(|seed| simulate(seed, World::single(seed)));
}

#[test]
#[ignore = "slow"]
fn a_cluster_keeps_the_invariants() {
    seeds(6).for_each(|seed| simulate(seed, World::cluster(seed)));
}

#[test]
#[ignore = "slow"]
fn a_crash_after_any_request_loses_nothing() {
    for requests in 0.. {
        let mut world = World::single(requests);
        world.servers[0].bucket.fail_after(requests);
        for round in 0..3 {
            world.write(0, round, Some((round, 40_000)));
            world.run(2);
            world.pass(RETENTION_MS);
            world.run(1);
        }
        if world.servers[0].archiver.status().requests.errors == 0 {
            let snapshots = histories(&world.archive()).expect("a listing")[0].snapshot_count();
            assert!(world.servers[0].archiver.status().requests.deletes > 1 && snapshots > 0);
            return;
        }
        world.restart(0);
        world.run(3);
        assert_eq!(world.restore(Target::Latest), Ok(world.state(0)), "after {requests}");
    }
}
