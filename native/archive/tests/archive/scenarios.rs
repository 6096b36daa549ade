//! Operator actions on an archive, and failures of it.

use ferric_archive::restore::{Target, histories, verify};
use ferric_bucket::Bucket;
use ferric_engine::Clock;

use crate::world::{RETENTION_MS, START_MS, World, archived};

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
    assert!(world.refusal(Target::Time(START_MS)).contains("too early"));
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
    assert!(world.refusal(Target::BeforeFlush).contains("a later flush may be in it"));
}

#[test]
fn a_corrupt_object_is_named_and_an_older_snapshot_is_used() {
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
    assert!(world.refusal(Target::Latest).contains(&chunk));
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

#[test]
fn objects_that_expire_during_a_verification_are_not_reported() {
    let mut world = archived(World::single(1));
    for key in 1..4 {
        world.write(0, key, Some((2, 10)));
        world.run(2);
    }
    let (archive, part, mut has_waited) = (world.archive(), object(&world, "/files/"), false);
    let mut progress = |_| {
        if !std::mem::replace(&mut has_waited, true) {
            for key in 0..8 {
                world.write(0, key, Some((3, 10)));
                world.run(RETENTION_MS / 4000);
            }
        }
        Ok(())
    };
    assert_eq!(verify(&archive, None, &mut progress).expect("verified").problems, [""; 0]);
    assert!(!world.bucket.names().contains(&part));
}

#[test]
fn an_archive_that_loses_its_newest_objects_gets_no_hole() {
    for new in [World::single, World::cluster] {
        for is_emptied in [false, true] {
            let mut world = archived(new(1));
            let kept = if is_emptied { Vec::new() } else { world.bucket.names() };
            for key in 1..3 {
                world.write(0, key, Some((2, 10)));
                world.run(1);
            }
            let lost = world.bucket.names().into_iter().filter(|name| !kept.contains(name));
            lost.for_each(|name| world.bucket.delete(&name).expect("deleted"));
            world.write(0, 3, Some((2, 10)));
            world.run(3);
            assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
            let gaps: u64 = world.servers.iter().map(|it| it.archiver.status().gaps).sum();
            assert!(gaps > 0 || !is_emptied, "the loss of the earlier states is not reported");
            world.check(u64::midpoint);
        }
    }
}
