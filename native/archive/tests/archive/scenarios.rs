//! What operators do to an archive, and what happens to one.

use std::collections::BTreeMap;

use ferric_archive::Phase;
use ferric_archive::restore::{Target, histories, verify};
use ferric_engine::Clock;
use ferric_engine::io::sim::SimIo;

use crate::world::{RETENTION_MS, SEGMENT, START_MS, World, put};

fn archived(mut world: World) -> World {
    world.write(0, 0, Some((1, 10)));
    world.run(3);
    world
}

fn refusal(world: &mut World, target: Target) -> String {
    world.restore(target).expect_err("refused")
}

fn object(world: &World, kind: &str) -> String {
    world.bucket.names().into_iter().rfind(|name| name.contains(kind)).expect("such an object")
}

#[test]
fn a_time_has_the_writes_before_its_second_even_a_year_later() {
    let mut world = archived(World::single(1));
    let before = world.state(0);
    world.pass(5400);
    world.write(0, 1, Some((2, 10)));
    let (written_ms, after) = (world.clock.now_ms(), world.state(0));
    world.run(2);
    world.pass(365 * 86_400_000);
    assert_eq!(world.restore(Target::Time(written_ms)), Ok(before));
    assert_eq!(world.restore(Target::Time(written_ms + 600)), Ok(after));
    assert!(refusal(&mut world, Target::Time(START_MS)).contains("too early"));
}

#[test]
fn an_idle_cluster_sends_no_request() {
    let mut world = World::cluster(1);
    world.settings.retention_ms = 86_400_000;
    (0..3).for_each(|at| world.restart(at));
    let mut world = archived(world);
    let requests = |world: &World| -> Vec<_> {
        world.servers.iter().map(|server| server.archiver.status().requests).collect()
    };
    let before = requests(&world);
    world.run(600);
    assert_eq!(requests(&world), before);
}

#[test]
fn another_node_continues_for_a_lost_archiver_without_a_gap() {
    let mut world = archived(World::cluster(1));
    world.servers[0].bucket.set_outage(true);
    world.write(0, 1, Some((2, 10)));
    world.run(8);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
    assert_eq!(histories(&world.archive()).expect("listed")[0].windows.len(), 1);
    world.servers[0].bucket.set_outage(false);
    world.write(0, 2, Some((2, 10)));
    world.run(5);
    let phases: Vec<_> = world.servers.iter().map(|it| it.archiver.status().phase).collect();
    assert_eq!(phases, [Phase::Standby, Phase::Archiving, Phase::Standby]);
}

#[test]
fn an_outage_leaves_a_named_gap_only_beyond_the_backlog() {
    for (writes, gaps) in [(4, 0), (30, 1)] {
        let mut world = archived(World::single(1));
        world.servers[0].bucket.set_outage(true);
        for round in 0..writes {
            world.write(0, 1, Some((round, 30_000)));
            world.run(1);
        }
        assert!(world.servers[0].archiver.status().lag_ms >= 3000);
        world.restart(0);
        world.compact(0);
        world.run(3);
        assert_eq!(world.servers[0].archiver.status().gaps, gaps);
        assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
        let during = world.restore(Target::Time(START_MS + 6000));
        assert_eq!(during.is_err_and(|why| why.contains("in a gap")), gaps > 0);
    }
}

#[test]
fn the_pin_yields_before_a_full_disk_refuses_writes() {
    let (mut world, io) = (World::without_servers(1), SimIo::new());
    (world.compacts, world.settings.max_backlog) = (true, u64::MAX);
    io.disk_full_after(40 * SEGMENT);
    world.add(io, BTreeMap::new());
    let mut world = archived(world);
    for round in 0..250 {
        assert_eq!(put(&world.servers[0].engine, 1, Some((round, 20_000))), Ok(()));
        world.commit();
    }
    world.run(3);
    assert_eq!(world.servers[0].archiver.status().gaps, 1);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn writes_without_the_archive_are_a_gap() {
    let mut world = archived(World::single(1));
    world.run_unarchived(1, (2, 10));
    world.run(3);
    assert_eq!(histories(&world.archive()).expect("listed")[0].windows.len(), 2);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn a_flush_before_a_gap_is_not_taken_for_the_last_one() {
    let mut world = archived(World::single(1));
    let before = world.state(0);
    world.flush(0);
    world.run(3);
    assert_eq!(world.restore(Target::BeforeFlush), Ok(before));
    world.run_unarchived(1, (2, 10));
    world.run(3);
    assert!(refusal(&mut world, Target::BeforeFlush).contains("a later flush may lie in it"));
}

#[test]
fn another_store_or_an_old_copy_stops_and_adds_nothing() {
    let mut world = archived(World::single(1));
    let copy = world.servers[0].io.snapshot();
    world.write(0, 1, Some((2, 10)));
    world.run(2);
    let names = world.bucket.names();
    world.add(copy, BTreeMap::new());
    world.add(SimIo::new(), BTreeMap::new());
    for (at, cause) in [(1, "copy or has been rolled back"), (2, "belongs to another store")] {
        world.write(at, 5, Some((5, 10)));
        world.work(at);
        let status = world.servers[at].archiver.status();
        assert!(
            status.phase == Phase::Stopped && status.error.is_some_and(|it| it.contains(cause))
        );
    }
    assert_eq!(world.bucket.names(), names);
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
    assert!(refusal(&mut world, Target::Latest).contains("--timeline"));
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
            assert!(refusal(&mut world, Target::Latest).contains("--timeline"));
        }
    }
}

#[test]
fn a_newer_timeline_that_is_passed_over_is_named() {
    let mut world = World::without_servers(1);
    world.settings.retention_ms = 86_400_000;
    world.add(SimIo::new(), BTreeMap::new());
    let mut world = archived(world);
    let (.., io) = world.restore_while(Target::Latest, None, |_| {}).expect("restored");
    world.add(io, BTreeMap::new());
    world.write(1, 1, Some((2, 10)));
    world.run(3);
    world.pass(7_200_000);
    world.write(0, 1, Some((3, 10)));
    world.run(2);
    let (restored, state, _) = world.restore_while(Target::Latest, None, |_| {}).expect("restored");
    assert_eq!(state, world.state(0));
    assert!(restored.notes[0].contains(&world.servers[1].engine.timeline().to_string()));
}

#[test]
fn a_damaged_object_is_named_and_an_older_snapshot_stands_in() {
    let mut world = archived(World::single(1));
    world.write(0, 1, Some((2, 10)));
    world.run(16);
    world.write(0, 2, Some((3, 10)));
    world.run(1);
    let flip = |bytes: &mut Vec<u8>| *bytes.last_mut().expect("a byte") ^= 1;
    let (part, chunk) = (object(&world, "/files/"), object(&world, "/log/"));
    world.bucket.tamper(&part, flip);
    let (restored, state, _) = world.restore_while(Target::Latest, None, |_| {}).expect("restored");
    assert!(state == world.state(0) && restored.notes[0].contains(&part));
    world.bucket.tamper(&chunk, flip);
    assert!(refusal(&mut world, Target::Latest).contains(&chunk));
    let problems = verify(&world.archive(), None, &mut |_| Ok(())).expect("verified").problems;
    assert!(matches!(&problems[..], [a, b] if a.contains(&part) && b.contains(&chunk)));
}

#[test]
fn a_snapshot_uploads_only_new_segments() {
    let mut world = World::single(1);
    (0..12).for_each(|key| world.write(0, key, Some((key, 50_000))));
    world.compact(0);
    world.run(3);
    let parts =
        |world: &World| world.bucket.names().iter().filter(|it| it.contains("/files/")).count();
    let first = parts(&world);
    world.write(0, 0, Some((9, 10)));
    world.run(16);
    // The checkpoint, the list of segments and the open segment.
    assert!(first > 12 && parts(&world) == first + 3, "{first}, {}", parts(&world));
}

#[test]
fn a_bucket_that_ignores_conditions_is_refused() {
    let world = World::single(1);
    world.bucket.ignore_conditions();
    let error = archived(world).servers[0].archiver.status().error;
    assert!(error.is_some_and(|error| error.contains("conditional writes")));
}
