//! Which history a restore takes, if there are several.

use std::collections::BTreeMap;

use ferric_archive::restore::{Target, histories};
use ferric_bucket::Bucket;
use ferric_engine::Clock;
use ferric_engine::history::Timeline;
use ferric_engine::io::sim::SimIo;

use crate::world::{RETENTION_MS, World, archived};

const HOURS_MS: u64 = 7_200_000;

/// Starts another server from the archive.
fn add_restored(world: &mut World, timeline: Option<Timeline>) {
    let (.., io) = world.restore_while(Target::Latest, timeline, |_| {}).expect("restored");
    world.add(io, BTreeMap::new());
}

/// An archived server and a restored one, with their timelines.
fn side_by_side() -> (World, [Timeline; 2]) {
    let mut world = World::without_servers(1);
    world.settings.retention_ms = 86_400_000;
    world.add(SimIo::new(), BTreeMap::new());
    let mut world = archived(world);
    add_restored(&mut world, None);
    let timelines = [0, 1].map(|at| world.servers[at].engine.timeline());
    (world, timelines)
}

fn write(world: &mut World, at: usize) {
    world.write(at, 1, Some((at as u8, 10)));
    world.run(3);
}

fn assert_names(text: &str, timelines: &[Timeline]) {
    assert!(timelines.iter().all(|it| text.contains(&it.to_string())), "{text}");
    assert!(text.contains("--timeline"), "{text}");
}

#[test]
fn a_restored_server_begins_a_timeline_and_the_old_one_expires() {
    let mut world = archived(World::single(1));
    let (restored, _, io) = world.restore_while(Target::Latest, None, |_| {}).expect("restored");
    world.add(io, BTreeMap::new());
    world.run(2);
    world.write(1, 1, Some((2, 10)));
    world.run(3);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(1)));
    world.write(0, 1, Some((3, 10)));
    world.run(2);
    assert!(world.refusal(Target::Latest).contains("--timeline"));
    world.servers.remove(0);
    world.run(2 * RETENTION_MS / 1000);
    let all = histories(&world.archive()).expect("listed");
    assert!(all.len() == 1 && all[0].timeline != restored.timeline);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn writes_before_the_archiver_has_connected_make_a_timeline_a_rival() {
    // The last case has more log than is searched for changes.
    for lengths in [&[][..], &[10], &[50_000, 10]] {
        let mut world = archived(World::single(1));
        let (.., io) = world.restore_while(Target::Latest, None, |_| {}).expect("restored");
        world.add(io, BTreeMap::new());
        lengths.iter().for_each(|len| world.write(1, 1, Some((2, *len))));
        world.run(3);
        world.write(0, 1, Some((3, 10)));
        world.run(2);
        if lengths.is_empty() {
            assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
        } else {
            assert!(world.refusal(Target::Latest).contains("--timeline"));
        }
    }
}

#[test]
fn a_late_write_to_the_old_server_does_not_make_its_timeline_the_latest() {
    let (mut world, timelines) = side_by_side();
    write(&mut world, 1);
    world.pass(HOURS_MS);
    write(&mut world, 0);
    for target in [Target::Latest, Target::Time(world.clock.now_ms())] {
        assert_names(&world.refusal(target), &timelines);
    }
    // A server that is restored from the operator's choice ends the doubt.
    add_restored(&mut world, Some(timelines[1]));
    world.run(3);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(1)));
}

#[test]
fn a_timeline_that_has_long_outlived_the_old_server_is_taken_and_the_other_is_named() {
    let (mut world, timelines) = side_by_side();
    write(&mut world, 1);
    write(&mut world, 0);
    world.pass(HOURS_MS);
    write(&mut world, 1);
    let (restored, state, _) = world.restore_while(Target::Latest, None, |_| {}).expect("restored");
    assert_eq!(state, world.state(1));
    assert_names(&restored.notes[0], &timelines[..1]);
}

#[test]
fn the_flush_of_a_copy_is_not_taken_for_that_of_the_store() {
    let (mut world, timelines) = side_by_side();
    world.run(3);
    for at in [0, 1] {
        world.flush(at);
        world.run(3);
    }
    assert_names(&world.refusal(Target::BeforeFlush), &timelines);
}

#[test]
fn a_disk_that_is_lost_before_its_timeline_has_a_snapshot_has_a_way_out() {
    let (mut world, timelines) = side_by_side();
    let before = world.servers.remove(0).states.pop_last().expect("a state").1;
    world.write(0, 1, Some((2, 10)));
    for _ in 0..3 {
        world.pass(1000);
        while world.servers[0].uploader.step() {}
        world.commit();
    }
    world.servers.clear();
    let refusal = world.refusal(Target::Latest);
    assert!(refusal.contains("no complete snapshot"));
    assert_names(&refusal, &timelines);
    add_restored(&mut world, Some(timelines[0]));
    world.run_until_archived(0);
    assert_eq!(world.restore(Target::Latest), Ok(before));
}

#[test]
fn an_archive_whose_store_is_lost_before_any_snapshot_can_be_emptied_and_used_again() {
    let mut world = World::single(1);
    while world.servers[0].uploader.step() {}
    world.servers.clear();
    assert!(world.refusal(Target::Latest).contains("delete its objects"));
    world.bucket.names().iter().for_each(|name| world.bucket.delete(name).expect("deleted"));
    assert!(!world.archive().is_in_use().expect("an answer"));
    world.add(SimIo::new(), BTreeMap::new());
    let mut world = archived(world);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}
