//! Random histories with lost replies, late writes, outages, crashes and several writers.
//!
//! `FERRIC_TEST_SEED` is the first seed, and `FERRIC_TEST_ROUNDS` multiplies their number.

use ferric_archive::Phase;
use ferric_archive::restore::{Target, histories, verify};
use ferric_bucket::Faults;

use crate::world::{RETENTION_MS, SEGMENT, World};

const STEPS: u32 = 120;
const FAULTS: Faults = Faults { lost_request: 0.02, lost_reply: 0.06, late_write: 0.04 };

fn seeds() -> std::ops::Range<u64> {
    let number = |name| std::env::var(name).map_or(1, |text| text.parse().expect("a number"));
    let first = number("FERRIC_TEST_SEED");
    first..first + 6 * number("FERRIC_TEST_ROUNDS")
}

fn value(random: &mut fastrand::Rng) -> Option<(u8, usize)> {
    let most = [0, 100, 9000, 30_000, 30_000, 2 * SEGMENT as usize][random.usize(..6)];
    (most > 0).then(|| (random.u8(..), random.usize(1..=most)))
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
    let restored = world.restore_while(Target::Frame(frame), None, |world| {
        if !std::mem::replace(&mut has_waited, true) {
            world.write(0, 0, Some((1, 1)));
            world.run(2 * RETENTION_MS / 1000);
        }
    });
    let (restored, state, _) = restored.expect("the lease holds");
    assert!(restored.notes.is_empty() && world.has_had(frame, &state), "{restored:?}");
}

fn step(world: &mut World, random: &mut fastrand::Rng) {
    let at = random.usize(..world.servers.len());
    let writer = if world.is_cluster() { 0 } else { at };
    match random.u32(..100) {
        0..35 => world.write(writer, random.u8(..), value(random)),
        35..42 => world.write_then(writer, random.u8(..), value(random), check_committed),
        42..52 => drop(world.servers[at].uploader.step()),
        52..60 => drop(world.servers[at].snapshotter.step()),
        60..75 => world.run(random.u64(1..8)),
        75..82 => world.compact(at),
        82..85 => world.servers[at].bucket.set_outage(true),
        85..90 => world.servers.iter().for_each(|server| server.bucket.set_outage(false)),
        90..95 => {
            world.pass(1000);
            world.servers[at].bucket.fail_after(random.u64(..12));
            world.work(at);
            world.restart(at);
            world.servers[at].bucket.set_faults(FAULTS);
        }
        95 if world.servers.len() == 1 => {
            world.commit();
            world.add(world.servers[0].io.snapshot(), world.servers[0].states.clone());
        }
        96 => restore_during_retention(world),
        97 => world.check(|first, last| random.u64(first..=last)),
        _ => {}
    }
}

fn simulate(seed: u64, mut world: World) {
    println!("seed {seed}");
    let mut random = fastrand::Rng::with_seed(seed);
    world.servers.iter().for_each(|server| server.bucket.set_faults(FAULTS));
    (0..STEPS).for_each(|_| step(&mut world, &mut random));
    world.check(|first, last| random.u64(first..=last));
    for server in &world.servers {
        server.bucket.set_outage(false);
        server.bucket.set_faults(Faults::default());
    }
    world.run(200);
    world.check(|first, last| random.u64(first..=last));
    let problems = verify(&world.archive(), None, &mut |_| Ok(())).expect("verified").problems;
    assert_eq!(problems, [""; 0]);
    // Once the faults are over, the archive has all of some server's log.
    let latest = world.restore(Target::Latest).expect("restored");
    let is_live = |at: &usize| world.servers[*at].archiver.status().phase != Phase::Stopped;
    let live: Vec<usize> = (0..world.servers.len()).filter(is_live).collect();
    assert!(live.iter().any(|at| world.state(*at) == latest), "{live:?}");
    assert!(!world.is_cluster() || live.len() == 3);
}

#[test]
fn a_single_server_and_its_copy_keep_the_invariants() {
    seeds().for_each(|seed| simulate(seed, World::single(seed)));
}

#[test]
fn a_diverged_copy_stays_stopped_after_compaction_and_a_restart() {
    let mut world = World::single(1);
    world.write(0, 0, Some((1, 100)));
    world.run(3);
    world.add(world.servers[0].io.snapshot(), world.servers[0].states.clone());
    world.write(0, 0, Some((2, 100)));
    world.pass(1000);
    world.work(0);
    world.write(1, 0, Some((3, 100)));
    world.work(1);
    assert_eq!(world.servers[1].archiver.status().phase, Phase::Stopped);
    (0..12).for_each(|round| world.write(1, 0, Some((round, 30_000))));
    world.compact(1);
    world.restart(1);
    world.run(3);
    assert_eq!(world.servers[1].archiver.status().phase, Phase::Stopped);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn a_cluster_keeps_the_invariants() {
    seeds().for_each(|seed| simulate(seed, World::cluster(seed)));
}

#[test]
fn a_crash_after_any_request_loses_nothing() {
    for requests in 0.. {
        let mut world = World::single(requests);
        world.servers[0].bucket.fail_after(requests);
        for round in 0..2 {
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
