//! Copies of a data directory or of a cluster, which start with the original's settings.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use ferric_archive::Phase;
use ferric_archive::Role::{Copy, Owner, Unknown};
use ferric_archive::restore::{Target, histories};
use ferric_bucket::{Bucket, Faults};
use ferric_engine::Clock;
use ferric_engine::history::Lineage;
use ferric_engine::io::sim::{Fault, SimIo};
use ferric_engine::io::{Io, OpenMode};
use ferric_engine::origin::{ARCHIVE_MARKER, Marker};

use crate::world::{RETENTION_MS, World, archived};

/// Writes more than the backlog, and compacts it.
fn overflow(world: &mut World, at: usize) {
    (0..12).for_each(|round| world.write(at, at as u8, Some((round, 30_000))));
    world.compact(at);
}

/// Checks that exactly one of two servers is the owner, and that each has a timeline.
fn assert_one_owner(world: &mut World) {
    (0..2).for_each(|at| world.write(at, 5, Some((at as u8, 10))));
    world.run(16);
    let owner = match world.roles()[..] {
        [Owner, Copy] => 0,
        [Copy, Owner] => 1,
        // The second to start has claimed the archive, and then found the other's chunk.
        [Copy, Copy] => world.take_over(0).map(|()| 0).expect("taken over"),
        ref roles => panic!("{roles:?}"),
    };
    assert_eq!(world.restore(Target::Latest), Ok(world.state(owner)));
    assert_eq!(world.restore_own(1 - owner), Ok(world.state(1 - owner)));
    world.check(u64::midpoint);
}

/// Lets the second server work between any two requests of the first.
fn race(prepare: impl Fn() -> World) {
    for requests in 0.. {
        let mut world = prepare();
        world.pass(1000);
        let was_interrupted = world.work_interrupted(0, requests, |world| world.run(2));
        assert_one_owner(&mut world);
        if !was_interrupted {
            return;
        }
    }
}

#[test]
fn a_copy_changes_nothing_whether_the_original_runs_or_is_stopped() {
    for is_running in [true, false] {
        let mut world = archived(World::single(1));
        let original = world.state(0);
        world.add_copy(0);
        let stopped = (!is_running).then(|| world.stop(0));
        let (copy, names) = (world.servers.len() - 1, world.names_of_owner());
        world.flush(copy);
        for round in 0..10 {
            world.write(copy, 1, Some((round, 10)));
            world.run(RETENTION_MS / 4000);
        }
        assert_eq!(world.roles()[copy], Copy);
        assert_eq!(world.restore(Target::Latest), Ok(original.clone()));
        assert_eq!(world.restore(Target::Time(world.clock.now_ms())), Ok(original));
        assert!(world.refusal(Target::BeforeFlush).contains("has no FLUSHALL"));
        assert_eq!(world.restore_own(copy), Ok(world.state(copy)));
        assert!(names.is_subset(&world.names_of_owner()));

        stopped.into_iter().for_each(|(io, states)| world.add(io, states));
        let owner = 1 - copy;
        world.write(owner, 2, Some((2, 10)));
        world.run(2);
        assert_eq!(world.roles()[owner], Owner);
        assert_eq!(world.restore(Target::Latest), Ok(world.state(owner)));
    }
}

#[test]
fn a_copy_stays_one_after_a_restart_and_so_does_its_own_copy() {
    let mut world = archived(World::single(1));
    world.add_copy(0);
    world.run(3);
    let timeline = world.timeline(1);
    world.restart(1);
    world.add_copy(1);
    world.run(15);
    assert_eq!(world.roles(), [Owner, Copy, Copy]);
    assert!(world.timeline(1) == timeline && world.timeline(2) != timeline);
}

#[test]
fn a_directory_without_its_marker_is_a_copy_until_it_takes_over() {
    let mut world = archived(World::single(1));
    let (io, states) = world.stop(0);
    io.remove(&Path::new("/store").join(ARCHIVE_MARKER)).expect("it exists");
    world.add(io, states);
    world.write(0, 1, Some((2, 10)));
    world.run(3);
    assert_eq!(world.roles(), [Copy]);
    assert_eq!(world.take_over(0), Ok(()));
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn a_moved_directory_that_takes_over_loses_no_state_and_stays_the_owner() {
    let mut world = archived(World::single(1));
    world.write(0, 1, Some((2, 10)));
    world.run(2);
    let (io, states) = world.stop(0);
    world.add(io.copy_of_files(), states);
    world.run(3);
    world.write(0, 2, Some((3, 10)));
    world.run(3);
    let (moment_ms, state) = (world.clock.now_ms(), world.state(0));
    world.run(3);
    assert_eq!(world.take_over(0), Ok(()));
    world.restart(0);
    world.write(0, 3, Some((4, 10)));
    world.run(3);
    assert_eq!(world.roles(), [Owner]);
    let (restored, latest, _) =
        world.restore_while(Target::Latest, None, |_| {}).expect("restored");
    assert_eq!((restored.notes, latest), (Vec::new(), world.state(0)));
    assert_eq!(world.restore(Target::Time(moment_ms)), Ok(state));
}

#[test]
fn taking_over_fences_a_running_owner_which_can_take_the_archive_back() {
    let mut world = archived(World::single(1));
    world.add_copy(0);
    for owner in [1, 0] {
        assert_eq!(world.take_over(owner), Ok(()));
        (0..2).for_each(|at| world.write(at, owner as u8, Some((at as u8, 10))));
        world.run(5);
        assert_eq!([world.roles()[owner], world.roles()[1 - owner]], [Owner, Copy]);
        assert_eq!(world.restore(Target::Latest), Ok(world.state(owner)));
    }
}

#[test]
fn a_volume_snapshot_is_a_copy_if_the_idle_original_answers() {
    let mut world = archived(World::single(1));
    world.add_volume_snapshot(0);
    world.flush(1);
    world.run(20);
    assert_eq!(world.roles(), [Owner, Copy]);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn a_server_that_starts_on_another_machine_after_a_crash_waits_and_is_the_owner() {
    let mut world = archived(World::single(1));
    let timeline = world.timeline(0);
    world.add_volume_snapshot(0);
    world.servers.remove(0);
    world.write(0, 1, Some((2, 10)));
    world.run(9);
    assert_eq!(world.roles(), [Unknown]);
    world.run(5);
    assert_eq!((world.roles(), world.timeline(0)), (vec![Owner], timeline));
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn an_old_volume_snapshot_is_a_copy_although_the_original_is_stopped() {
    for has_compacted in [false, true] {
        let mut world = archived(World::single(1));
        let old = (world.servers[0].io.volume_snapshot(), world.servers[0].states.clone());
        world.write(0, 0, Some((2, 100)));
        world.run(2);
        let latest = world.state(0);
        world.stop(0);
        world.add(old.0, old.1);
        if has_compacted {
            overflow(&mut world, 0);
        }
        world.run(15);
        assert_eq!((world.roles(), world.restore(Target::Latest)), (vec![Copy], Ok(latest)));
        assert_eq!(world.restore_own(0), Ok(world.state(0)));
    }
}

#[test]
#[ignore = "slow"]
fn a_store_and_its_snapshot_that_begin_together_do_not_mix_their_histories() {
    race(|| {
        let mut world = World::single(1);
        world.add_volume_snapshot(0);
        [0, 0, 1].into_iter().for_each(|at| world.write(at, at as u8, Some((1, 10))));
        world
    });
}

#[test]
#[ignore = "slow"]
fn a_clone_that_leaves_a_gap_does_not_mix_its_history_with_the_original() {
    race(|| {
        let mut world = archived(World::single(1));
        world.add_clone(0);
        world.servers.swap(0, 1);
        overflow(&mut world, 0);
        world.write(1, 1, Some((2, 10)));
        world
    });
}

#[test]
fn a_clone_is_a_copy_although_its_last_frame_is_the_archived_one() {
    let mut world = archived(World::single(1));
    world.add_clone(0);
    // Frames record how often their store has been opened.
    world.restart(0);
    (0..2).for_each(|at| world.write(at, 1, Some((at as u8, 10))));
    world.servers[1].is_interrupted = true;
    world.run(1);
    (0..2).for_each(|at| world.write(at, 2, Some((2, 10))));
    world.run(1);
    world.servers[1].is_interrupted = false;
    world.run(2);
    assert_eq!(world.roles(), [Owner, Copy]);
}

#[test]
#[ignore = "slow"]
fn a_clone_does_not_reuse_the_name_of_a_chunk_that_has_expired() {
    for requests in 0.. {
        let mut world = archived(World::single(1));
        world.add_clone(0);
        let was_interrupted = world.work_interrupted(1, requests, |world| {
            for key in 1..4 {
                world.write(0, key, Some((2, 10)));
                world.run(16);
            }
            world.run(RETENTION_MS / 1000 + 15);
        });
        if !was_interrupted {
            return;
        }
        (0..6).for_each(|key| world.write(1, key, Some((3, 10))));
        assert_one_owner(&mut world);
    }
}

#[test]
fn only_the_original_resumes_after_a_damaged_chunk() {
    let mut world = archived(World::single(1));
    let clone = world.servers[0].io.snapshot();
    for key in 1..3 {
        world.write(0, key, Some((2, 10)));
        world.run(1);
    }
    let last = world.bucket.names().into_iter().rfind(|name| name.contains("/log/"));
    world.bucket.tamper(&last.expect("a chunk"), |bytes| bytes[20] ^= 1);
    world.add(clone, Default::default());
    overflow(&mut world, 1);
    world.work(1);
    world.restart(0);
    world.run(3);
    assert_eq!(world.roles(), [Owner, Copy]);
    assert_eq!(world.servers[0].archiver.status().gaps, 1);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn a_server_knows_its_own_chunk_after_a_lost_reply_compaction_and_a_restart() {
    let mut world = archived(World::single(1));
    world.write(0, 1, Some((2, 10)));
    world.servers[0].bucket.set_faults(Faults { late_write: 1.0, ..Faults::default() });
    world.run(1);
    world.servers[0].bucket.set_outage(true);
    overflow(&mut world, 0);
    world.run_unarchived(2, (3, 10));
    world.run_until_archived(0);
    assert_eq!((world.windows(), world.restore(Target::Latest)), (vec![2], Ok(world.state(0))));
}

#[test]
fn a_server_knows_its_archive_after_many_starts_whose_uploads_failed() {
    let mut world = archived(World::single(1));
    world.write(0, 1, Some((2, 10)));
    for _ in 0..=Lineage::MAX_UPLOADS {
        world.restart(0);
        let server = &mut world.servers[0];
        while server.archiver.status().phase != Phase::Archiving {
            server.workers.uploader.step();
            server.workers.coordinator.step();
        }
        server.bucket.set_outage(true);
        world.work(0);
    }
    assert_eq!(world.servers[0].engine.lineage().uploads.len(), Lineage::MAX_UPLOADS);
    world.restart(0);
    world.run_until_archived(0);
    assert_eq!((world.windows(), world.restore(Target::Latest)), (vec![1], Ok(world.state(0))));
}

#[test]
fn a_copy_owns_an_archive_of_its_own_and_the_original_resumes_with_its_own() {
    let mut world = archived(World::single(1));
    let (own, other) = (Arc::clone(&world.bucket), World::without_servers(2).bucket);
    world.bucket = Arc::clone(&other);
    world.add_copy(0);
    world.write(1, 1, Some((2, 10)));
    world.run_until_archived(1);
    world.restart(0);
    overflow(&mut world, 0);
    world.run(1);
    assert_eq!(world.roles(), [Copy, Owner]);
    world.bucket = own;
    world.restart(0);
    world.run_until_archived(0);
    assert_eq!((world.roles()[0], world.restore(Target::Latest)), (Owner, Ok(world.state(0))));
}

#[test]
fn a_copy_of_a_cluster_changes_nothing_until_it_takes_over() {
    let mut world = archived(World::cluster(1));
    let mut copy = world.copy_of_cluster();
    let names = world.names_of_owner();
    copy.flush(0);
    copy.run(40);
    assert_eq!(copy.roles(), [Copy, Unknown, Unknown]);
    assert_eq!(world.names_of_owner(), names);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
    assert_eq!(copy.restore_own(0), Ok(copy.state(0)));

    assert_eq!(copy.take_over(0), Ok(()));
    for round in 0..3 {
        [&mut world, &mut copy].into_iter().for_each(|it| it.write(0, 1, Some((round, 10))));
        [&mut world, &mut copy].into_iter().for_each(|it| it.run(3));
    }
    assert_eq!((world.roles(), copy.roles()), (vec![Copy, Unknown, Unknown], vec![Owner; 3]));
    assert_eq!(world.restore(Target::Latest), Ok(copy.state(0)));
}

#[test]
fn a_node_that_was_moved_to_another_disk_rejoins_by_itself() {
    let mut world = archived(World::cluster(1));
    world.move_node(1);
    world.run(3);
    assert_eq!(world.roles(), [Owner, Unknown, Owner]);
    world.write(0, 1, Some((2, 10)));
    world.run(5);
    world.restart(1);
    world.run(1);
    assert_eq!(world.roles(), [Owner; 3]);
}

#[test]
fn a_cluster_with_another_past_leaves_the_timeline_also_after_compaction() {
    let mut world = archived(World::cluster(1));
    world.write(0, 1, Some((1, 10)));
    world.run_until_archived(0);
    let mut other = World::without_servers(1);
    other.bucket = Arc::clone(&world.bucket);
    let mut other = other.into_cluster();
    (0..4).for_each(|key| other.write(0, key, Some((2, 10))));
    other.run(5);
    (0..12).for_each(|round| other.write(0, 0, Some((round, 30_000))));
    for at in 0..3 {
        other.compact(at);
        other.restart(at);
    }
    other.run(100);
    assert_eq!(other.roles(), [Copy, Unknown, Unknown]);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn a_cluster_that_is_behind_disturbs_the_original_only_once() {
    let mut world = archived(World::cluster(1));
    (0..4).for_each(|key| world.write(0, key, Some((1, 10))));
    world.run_until_archived(0);
    let mut other = World::without_servers(1);
    other.bucket = Arc::clone(&world.bucket);
    let mut other = other.into_cluster();
    other.run(100);
    let before = world.names_of_owner();
    other.run(300);
    assert_eq!((other.roles()[0], world.names_of_owner()), (Copy, before));
}

#[test]
fn a_clone_does_not_continue_a_snapshot_whose_chunks_are_missing() {
    let mut world = archived(World::single(1));
    world.add_clone(0);
    world.restart(0);
    world.servers[1].is_interrupted = true;
    (0..2).for_each(|at| world.write(at, 1, Some((at as u8, 10))));
    world.run(16);
    let chunks = world.bucket.names().into_iter().filter(|name| name.contains("/log/"));
    chunks.for_each(|name| world.bucket.delete(&name).expect("deleted"));
    (world.servers[0].is_interrupted, world.servers[1].is_interrupted) = (true, false);
    world.write(1, 2, Some((2, 10)));
    world.run(3);
    assert_eq!(world.restore_own(1), Ok(world.state(1)));
}

#[test]
fn a_marker_whose_sync_has_failed_is_written_again() {
    let mut world = World::single(1);
    world.write(0, 0, Some((1, 10)));
    let io = world.servers[0].io.clone();
    // No retry could make the name durable after the directory's sync has failed.
    io.open(&Path::new("/store").join(ARCHIVE_MARKER), OpenMode::Create).expect("created");
    io.sync_dir(Path::new("/store")).expect("synced");
    io.fail_from(io.calls(), Fault::FailedSync);
    world.servers[0].workers.coordinator.step();
    assert!(io.faults_fired() > 0);
    io.fail_from(u64::MAX, Fault::FailedSync);
    world.pass(10_000);
    world.servers[0].workers.coordinator.step();
    let durable = Arc::new(io.crash_images(0, 1).remove(0));
    let marked = Marker::new(durable, Path::new("/store"), ARCHIVE_MARKER).read();
    assert!(marked.expect("read").is_some_and(|it| !it.is_copy));
}

/// Uploads a write while `TIMELINE` cannot be written.
fn upload_unrecorded(world: &mut World) {
    world.write(0, 1, Some((2, 10)));
    let io = world.servers[0].io.clone();
    io.fail_from(io.calls(), Fault::Eio);
    world.run_until_archived(0);
    assert!(io.faults_fired() > 0);
    io.fail_from(u64::MAX, Fault::Eio);
}

#[test]
fn a_server_knows_a_chunk_that_it_could_not_record() {
    for has_time_to_retry in [false, true] {
        let mut world = archived(World::single(1));
        upload_unrecorded(&mut world);
        if has_time_to_retry {
            world.run(1);
            overflow(&mut world, 0);
        }
        world.restart(0);
        world.run_until_archived(0);
        assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
    }
}

#[test]
fn a_clone_that_only_uploads_the_backlog_does_not_displace_the_original() {
    let mut world = archived(World::single(1));
    (0..3).for_each(|key| world.write(0, key, Some((2, 30_000))));
    world.add_clone(0);
    world.work(1);
    assert_eq!(world.servers[1].archiver.status().lag_bytes, 0);
    world.servers.pop();
    world.write(0, 5, Some((3, 10)));
    world.restart(0);
    world.run_until_archived(0);
    assert_eq!((world.windows(), world.restore(Target::Latest)), (vec![1], Ok(world.state(0))));
}

#[test]
fn another_store_stops_and_adds_nothing() {
    let mut world = archived(World::single(1));
    let names = world.bucket.names();
    world.add(SimIo::new(), BTreeMap::new());
    world.write(1, 5, Some((5, 10)));
    world.work(1);
    assert_eq!(world.bucket.names(), names);
    assert!(world.take_over(1).is_err_and(|why| why.contains("belongs to another store")));
    assert_eq!(histories(&world.archive()).expect("listed").len(), 1);
}
