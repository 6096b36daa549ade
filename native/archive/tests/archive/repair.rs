//! Corrupt objects, corrupt files, and credentials that may not delete.

use std::collections::BTreeMap;
use std::path::Path;

use ferric_archive::restore::{Target, histories, verify};
use ferric_bucket::Bucket;
use ferric_engine::io::sim::SimIo;

use crate::world::{RETENTION_MS, World, archived};

/// A snapshot with sealed segments, and three chunks after it. No further snapshot is due.
fn filled() -> World {
    let mut world = World::without_servers(1);
    world.settings.snapshot_interval_ms = 86_400_000;
    world.add(SimIo::new(), BTreeMap::new());
    (0..4).for_each(|key| world.write(0, key, Some((key, 50_000))));
    world.compact(0);
    world.run(3);
    for key in 4..7 {
        world.write(0, key, Some((2, 10)));
        world.run(1);
    }
    world
}

fn names(world: &World, kind: &str) -> Vec<String> {
    world.bucket.names().into_iter().filter(|name| name.contains(kind)).collect()
}

#[test]
#[ignore = "slow"]
fn whichever_object_is_damaged_or_deleted_the_server_makes_the_archive_restorable_again() {
    for (at, damage) in
        (0..filled().bucket.names().len()).flat_map(|at| [0, 1, 2].map(|it| (at, it)))
    {
        let mut world = filled();
        let mut names = world.bucket.names();
        // The name of the timeline is random.
        names.sort_by_key(|name| {
            name.split_once('/').filter(|it| it.0.len() == 16).map(|it| it.1.to_owned())
        });
        let name = &names[at];
        match damage {
            0 => _ = world.bucket.tamper(name, |bytes| bytes[0] ^= 1),
            1 => _ = world.bucket.tamper(name, |bytes| *bytes.last_mut().expect("a byte") ^= 1),
            _ => world.bucket.delete(name).expect("deleted"),
        }
        world.run(30);
        assert_eq!(world.verify(0), Ok(()), "{name}, {damage}");
        assert_eq!(world.restore(Target::Latest), Ok(world.state(0)), "{name}, {damage}");
        world.restart(0);
        world.write(0, 8, Some((3, 10)));
        world.run_until_archived(0);
        assert_eq!(world.restore(Target::Latest), Ok(world.state(0)), "{name}, {damage}");
    }
}

#[test]
fn a_damaged_chunk_is_uploaded_again_while_the_log_has_its_frames() {
    let mut world = filled();
    let chunks = names(&world, "/log/");
    world.bucket.delete(&chunks[chunks.len() - 2]).expect("deleted");
    assert_eq!(world.verify(0), Ok(()));
    assert_eq!(world.servers[0].archiver.status().damaged_objects, 1);
    assert_eq!(names(&world, "/snapshots/").len(), 1);
    assert_eq!(
        verify(&world.archive(), None, &mut |_| Ok(())).expect("verified").problems,
        [""; 0]
    );
    world.check(u64::midpoint);
}

#[test]
fn damage_is_reported_until_a_verification_finds_none_also_over_a_restart() {
    let mut world = filled();
    let verified = world.servers[0].archiver.status().verified.expect("it was verified");
    world.bucket.tamper(&names(&world, "/files/")[1], |bytes| bytes[9] ^= 1);
    for _ in 0..200 {
        world.pass(100);
        world.servers[0].workers.verifier.step();
    }
    let status = world.servers[0].archiver.status();
    assert_eq!((status.is_restorable, status.verified), (false, Some(verified)));
    let report = histories(&world.archive()).expect("listed")[0].report;
    assert!(report.is_some_and(|report| report.damaged == 1));
    world.restart(0);
    let workers = &mut world.servers[0].workers;
    while workers.coordinator.step() | workers.uploader.step() {}
    assert!(!world.servers[0].archiver.status().is_restorable);
    world.run_until_archived(0);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn a_restore_refuses_a_log_that_ends_before_what_was_verified() {
    let mut world = filled();
    assert_eq!(world.verify(0), Ok(()));
    world.bucket.delete(&names(&world, "/log/").pop().expect("a chunk")).expect("deleted");
    assert!(world.refusal(Target::Latest).contains("--frame"));
}

#[test]
fn verification_keeps_to_its_rate() {
    let mut world = filled();
    world.settings.verify_rate = 1 << 20;
    world.restart(0);
    let workers = &mut world.servers[0].workers;
    while workers.coordinator.step() | workers.uploader.step() | workers.snapshotter.step() {}
    let before = world.servers[0].bucket.stats().gets;
    while world.servers[0].workers.verifier.step() {}
    assert!((1..=3).contains(&(world.servers[0].bucket.stats().gets - before)));
}

#[test]
fn waiting_for_a_verification_or_a_snapshot_does_not_make_a_chunk_of_each_write() {
    let mut world = filled();
    let before = names(&world, "/log/").len();
    world.servers[0].archiver.verify(Box::new(drop));
    world.servers[0].archiver.snapshot(Some(Box::new(drop)));
    for key in 0..5 {
        world.write(0, key, Some((3, 10)));
        while world.servers[0].workers.uploader.step() {}
    }
    assert!(names(&world, "/log/").len() <= before + 1);
}

#[test]
fn a_corrupt_value_on_the_disk_does_not_block_the_snapshot() {
    let mut world = World::single(1);
    (0..6).for_each(|key| world.write(0, key, Some((key + 1, 50_000))));
    world.restart(0);
    let io = &world.servers[0].io;
    io.corrupt(Path::new("/store/segment-000000000001"), 30_000, 1).expect("it exists");
    world.run_until_archived(0);
    let mut expected = world.servers[0].states.last_key_value().expect("a state").1.clone();
    expected.remove(&1);
    assert_eq!(world.restore(Target::Latest), Ok(expected));
}

#[test]
fn a_snapshot_on_demand_is_taken_by_any_node_also_of_an_idle_store() {
    for (mut world, at) in [(archived(World::single(1)), 0), (archived(World::cluster(1)), 2)] {
        let before = names(&world, "/snapshots/").len();
        assert_eq!(world.request(at, |archiver, done| archiver.snapshot(Some(done))), Ok(()));
        assert_eq!(names(&world, "/snapshots/").len(), before + 1);
        world.servers[at].bucket.set_outage(true);
        let failed = world.request(at, |archiver, done| archiver.snapshot(Some(done)));
        assert!(failed.is_err_and(|why| why.contains("outage")));
    }
}

#[test]
fn credentials_that_may_not_delete_archive_and_renew_what_a_lifecycle_rule_would_expire() {
    let mut world = World::single(1);
    world.servers[0].bucket.forbid_deleting();
    (0..4).for_each(|key| world.write(0, key, Some((key, 50_000))));
    world.compact(0);
    world.run(3);
    let old = names(&world, "/files/");
    world.run(2 * RETENTION_MS / 1000);
    assert_eq!(world.servers[0].archiver.status().error, None);
    assert!(old.iter().all(|name| world.bucket.names().contains(name)));
    old.iter().for_each(|name| world.bucket.delete(name).expect("deleted"));
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn a_last_chunk_that_is_lost_after_a_shutdown_is_noticed() {
    let mut world = archived(World::single(1));
    world.write(0, 1, Some((2, 10)));
    world.run(2);
    world.stop(0);
    let last = world.bucket.names().into_iter().rfind(|name| name.contains("/log/"));
    world.bucket.delete(&last.expect("a chunk")).expect("deleted");
    assert!(world.refusal(Target::Latest).contains("has lost its end"));
}
