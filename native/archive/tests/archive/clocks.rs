//! A server whose clock is wrong for a while.

use std::collections::BTreeMap;

use ferric_archive::restore::{Target, histories};
use ferric_bucket::Bucket;
use ferric_engine::Clock;
use ferric_engine::io::sim::SimIo;

use crate::world::{RETENTION_MS, State, World, archived};

const HOUR_MS: i64 = 3_600_000;

fn write(world: &mut World, key: u8) {
    world.write(0, key, Some((2, 10)));
    world.run(5);
}

fn without_further_snapshots() -> World {
    let mut world = World::without_servers(1);
    (world.settings.retention_ms, world.settings.snapshot_interval_ms) = (86_400_000, 86_400_000);
    world.add(SimIo::new(), BTreeMap::new());
    archived(world)
}

/// Sets the clock ahead for one write. Returns a later time, and the state then.
fn after_a_step_forward() -> (World, u64, State) {
    let mut world = without_further_snapshots();
    world.clock.step(HOUR_MS);
    write(&mut world, 1);
    world.clock.step(-HOUR_MS);
    write(&mut world, 2);
    let (time_ms, state) = (world.clock.now_ms(), world.state(0));
    write(&mut world, 3);
    (world, time_ms, state)
}

#[test]
fn a_frame_from_the_future_does_not_end_a_restore() {
    let (mut world, time_ms, state) = after_a_step_forward();
    assert_eq!(world.restore(Target::Time(time_ms)), Ok(state));
}

#[test]
fn in_a_copy_of_the_archive_a_frame_from_the_future_is_refused() {
    let (mut world, time_ms, _) = after_a_step_forward();
    world.pass(5 * HOUR_MS as u64);
    for name in world.bucket.names() {
        let object = world.bucket.get(&name).expect("it exists");
        world.bucket.delete(&name).expect("deleted");
        world.bucket.create(&name, std::sync::Arc::new(object)).expect("created");
    }
    assert!(world.refusal(Target::Time(time_ms)).contains("--frame"));
}

#[test]
fn a_time_at_which_the_clock_was_wrong_is_refused() {
    for step_ms in [HOUR_MS, -HOUR_MS] {
        let mut world = without_further_snapshots();
        world.clock.step(step_ms);
        write(&mut world, 1);
        let time_ms = world.clock.steady_ms() - 1000;
        world.run(5);
        write(&mut world, 2);
        assert!(world.refusal(Target::Time(time_ms)).contains("is in doubt"), "{step_ms}");
    }
}

#[test]
fn a_clock_that_stays_far_ahead_expires_nothing() {
    let mut world = archived(World::single(1));
    let (time_ms, state) = (world.clock.now_ms(), world.state(0));
    world.run(2);
    world.clock.step(100 * 24 * HOUR_MS);
    world.restart(0);
    for key in 0..9 {
        write(&mut world, key);
    }
    assert!(histories(&world.archive()).expect("listed")[0].snapshot_count() > 3);
    assert_eq!(world.restore(Target::Time(time_ms)), Ok(state));
}

#[test]
fn two_snapshots_stay_however_old_they_are() {
    let mut world = archived(World::single(1));
    (0..12).for_each(|key| write(&mut world, key));
    world.run(4 * RETENTION_MS / 1000);
    assert_eq!(histories(&world.archive()).expect("listed")[0].snapshot_count(), 2);
}

/// Replaces the server by one whose clock is shifted by `step_ms`, and writes twice. Returns a time
/// between the writes, and the state then.
fn replaced_after_a_step(world: &mut World, step_ms: i64, key: u8) -> (u64, State) {
    world.stop(0);
    world.clock.step(step_ms);
    assert!(world.replace(0));
    world.run(3);
    write(world, key);
    let moment = (world.clock.steady_ms(), world.state(0));
    world.run(5);
    write(world, key + 1);
    moment
}

#[test]
fn a_replacement_with_a_wrong_clock_never_gives_another_state() {
    let mut world = without_further_snapshots();
    let (first, mut moments) = (world.timeline(0), vec![(world.clock.steady_ms(), world.state(0))]);
    world.run(5);
    for (step_ms, key) in [(720 * HOUR_MS, 1), (-744 * HOUR_MS, 3), (24 * HOUR_MS, 5)] {
        moments.push(replaced_after_a_step(&mut world, step_ms, key));
    }
    let mut restore = |at: usize| world.restore(Target::Time(moments[at].0));
    assert!(restore(0).is_err_and(|why| why.contains("a server's clock was wrong")));
    assert!(restore(1).is_err_and(|why| why.contains("a server's clock was wrong")));
    assert!(restore(2).is_err_and(|why| why.contains("was 86400 s behind the bucket's")));
    assert_eq!(restore(3).as_ref(), Ok(&moments[3].1));
    let named = world.restore_while(Target::Time(moments[0].0), Some(first), |_| {});
    assert_eq!(named.map(|it| it.1).as_ref(), Ok(&moments[0].1));
}

#[test]
fn a_clock_that_was_behind_at_the_start_leaves_no_doubt_once_it_is_corrected() {
    let mut world = without_further_snapshots();
    world.pass(2 * HOUR_MS as u64);
    world.clock.step(-HOUR_MS);
    world.restart(0);
    write(&mut world, 1);
    let (early_ms, frame) = (world.clock.steady_ms(), world.servers[0].archiver.status().frame);
    world.run(5);
    write(&mut world, 2);
    world.clock.step(HOUR_MS);
    write(&mut world, 3);
    let (time_ms, state) = (world.clock.now_ms(), world.state(0));
    write(&mut world, 4);
    assert!(world.refusal(Target::Time(early_ms)).contains(&format!("--frame {frame}`")));
    assert_eq!(world.restore(Target::Time(time_ms)), Ok(state));
}
