//! Copies of a data directory or of a cluster, which have the same timeline as the original.

use std::sync::Arc;

use ferric_archive::Phase;
use ferric_archive::restore::{Target, histories};
use ferric_bucket::{Bucket, Faults};
use ferric_engine::history::Lineage;
use ferric_engine::io::sim::Fault;

use crate::world::{RETENTION_MS, World, archived};

fn phases(world: &World) -> Vec<Phase> {
    world.servers.iter().map(|server| server.archiver.status().phase).collect()
}

/// Writes more than the backlog, and compacts it.
fn overflow(world: &mut World, at: usize) {
    (0..12).for_each(|round| world.write(at, at as u8, Some((round, 30_000))));
    world.compact(at);
}

/// Checks that exactly one of two servers goes on, and that the archive has only its history.
fn assert_one_goes_on(world: &mut World) {
    (0..2).for_each(|at| world.write(at, 5, Some((at as u8, 10))));
    world.run(12);
    let winner = match phases(world)[..] {
        [Phase::Archiving, Phase::Stopped] => 0,
        [Phase::Stopped, Phase::Archiving] => 1,
        ref phases => panic!("{phases:?}"),
    };
    assert_eq!(world.restore(Target::Latest), Ok(world.state(winner)));
    world.check(u64::midpoint);
}

/// Lets the second server work between any two requests of the first.
fn race(prepare: impl Fn() -> World) {
    for requests in 0.. {
        let mut world = prepare();
        world.pass(1000);
        let was_interrupted = world.work_interrupted(0, requests, |world| world.run(2));
        assert_one_goes_on(&mut world);
        if !was_interrupted {
            return;
        }
    }
}

#[test]
fn a_store_and_its_copy_that_begin_together_do_not_mix_their_histories() {
    race(|| {
        let mut world = World::single(1);
        world.add_copy(0);
        [0, 0, 1].into_iter().for_each(|at| world.write(at, at as u8, Some((1, 10))));
        world
    });
}

#[test]
fn a_copy_that_leaves_a_gap_does_not_mix_its_history_with_the_original() {
    race(|| {
        let mut world = archived(World::single(1));
        world.add_copy(0);
        world.servers.swap(0, 1);
        overflow(&mut world, 0);
        world.write(1, 1, Some((2, 10)));
        world
    });
}

#[test]
fn a_copy_that_has_compacted_the_frames_in_question_stops() {
    let mut world = archived(World::single(1));
    world.add_copy(0);
    world.write(0, 0, Some((2, 100)));
    world.pass(1000);
    world.work(0);
    overflow(&mut world, 1);
    for _ in 0..2 {
        world.run(3);
        assert_eq!(phases(&world), [Phase::Archiving, Phase::Stopped]);
        assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
        world.restart(1);
    }
}

#[test]
fn a_copy_stops_although_its_last_frame_is_the_archived_one() {
    let mut world = archived(World::single(1));
    world.add_copy(0);
    // Frames say how often their store has been opened.
    world.restart(0);
    (0..2).for_each(|at| world.write(at, 1, Some((at as u8, 10))));
    world.servers[1].is_interrupted = true;
    world.run(1);
    (0..2).for_each(|at| world.write(at, 2, Some((2, 10))));
    world.run(1);
    world.servers[1].is_interrupted = false;
    world.run(1);
    assert_eq!(phases(&world), [Phase::Archiving, Phase::Stopped]);
}

#[test]
fn a_copy_does_not_reuse_the_name_of_a_chunk_that_has_expired() {
    for requests in 0.. {
        let mut world = archived(World::single(1));
        world.add_copy(0);
        let was_interrupted = world.work_interrupted(1, requests, |world| {
            for key in 1..4 {
                world.write(0, key, Some((2, 10)));
                world.run(6);
            }
            world.servers[0].bucket.set_outage(true);
        });
        if !was_interrupted {
            return;
        }
        world.run(2 * RETENTION_MS / 1000);
        (0..6).for_each(|key| world.write(1, key, Some((3, 10))));
        world.run(3);
        assert_eq!(world.servers[1].archiver.status().phase, Phase::Stopped, "after {requests}");
        assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
    }
}

#[test]
fn the_flush_of_a_copy_that_is_too_late_is_not_listed() {
    let mut world = archived(World::single(1));
    world.add_copy(0);
    world.run(1);
    world.write(0, 1, Some((2, 10)));
    world.flush(1);
    world.run(2);
    assert_eq!(phases(&world), [Phase::Archiving, Phase::Stopped]);
    assert_eq!(histories(&world.archive()).expect("listed")[0].flushes, []);
}

#[test]
fn only_the_original_resumes_after_a_damaged_chunk() {
    let mut world = archived(World::single(1));
    let copy = world.servers[0].io.snapshot();
    for key in 1..3 {
        world.write(0, key, Some((2, 10)));
        world.run(1);
    }
    let last = world.bucket.names().into_iter().rfind(|name| name.contains("/log/"));
    world.bucket.tamper(&last.expect("a chunk"), |bytes| bytes[20] ^= 1);
    world.add(copy, Default::default());
    overflow(&mut world, 1);
    world.work(1);
    world.restart(0);
    world.run(3);
    assert_eq!(phases(&world), [Phase::Archiving, Phase::Stopped]);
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
        assert!(world.servers[0].uploader.step());
        world.servers[0].bucket.set_outage(true);
        world.work(0);
    }
    assert_eq!(world.servers[0].engine.lineage().uploads.len(), Lineage::MAX_UPLOADS);
    world.restart(0);
    world.run_until_archived(0);
    assert_eq!((world.windows(), world.restore(Target::Latest)), (vec![1], Ok(world.state(0))));
}

#[test]
fn a_server_that_was_given_the_archive_of_its_copy_resumes_with_its_own() {
    let mut world = archived(World::single(1));
    let (own, other) = (Arc::clone(&world.bucket), World::without_servers(2).bucket);
    world.bucket = Arc::clone(&other);
    world.add_copy(0);
    world.write(1, 1, Some((2, 10)));
    world.run_until_archived(1);
    world.restart(0);
    overflow(&mut world, 0);
    world.run(1);
    assert_eq!(phases(&world), [Phase::Stopped, Phase::Archiving]);
    world.bucket = own;
    world.restart(0);
    world.run_until_archived(0);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn a_copy_of_a_cluster_stays_stopped_after_compaction() {
    let mut world = archived(World::cluster(1));
    world.write(0, 1, Some((1, 10)));
    world.run_until_archived(0);
    let mut copy = World::without_servers(1);
    copy.bucket = Arc::clone(&world.bucket);
    let mut copy = copy.into_cluster();
    (0..4).for_each(|key| copy.write(0, key, Some((2, 10))));
    copy.run(1);
    assert_eq!(phases(&copy), [Phase::Stopped; 3]);
    (0..12).for_each(|round| copy.write(0, 0, Some((round, 30_000))));
    for at in 0..3 {
        copy.compact(at);
        copy.restart(at);
    }
    copy.run(100);
    assert_eq!(phases(&copy), [Phase::Stopped; 3]);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn a_copy_of_a_cluster_that_is_behind_disturbs_the_original_only_once() {
    let mut world = archived(World::cluster(1));
    (0..4).for_each(|key| world.write(0, key, Some((1, 10))));
    world.run_until_archived(0);
    let mut copy = World::without_servers(1);
    copy.bucket = Arc::clone(&world.bucket);
    let mut copy = copy.into_cluster();
    copy.run(70);
    let epochs = || world.bucket.names().iter().filter(|name| name.contains("/epochs/")).count();
    let before = epochs();
    copy.run(300);
    assert_eq!((copy.servers[0].archiver.status().phase, epochs()), (Phase::Stopped, before));
}

#[test]
fn a_copy_does_not_continue_a_snapshot_whose_chunks_are_missing() {
    let mut world = archived(World::single(1));
    world.add_copy(0);
    world.restart(0);
    world.servers[1].is_interrupted = true;
    (0..2).for_each(|at| world.write(at, 1, Some((at as u8, 10))));
    world.run(16);
    let chunks = world.bucket.names().into_iter().filter(|name| name.contains("/log/"));
    chunks.for_each(|name| world.bucket.delete(&name).expect("deleted"));
    (world.servers[0].is_interrupted, world.servers[1].is_interrupted) = (true, false);
    world.write(1, 2, Some((2, 10)));
    world.run(3);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(1)));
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
fn a_copy_that_only_uploads_the_backlog_does_not_stop_the_original() {
    let mut world = archived(World::single(1));
    (0..3).for_each(|key| world.write(0, key, Some((2, 30_000))));
    world.add_copy(0);
    world.work(1);
    assert_eq!(world.servers[1].archiver.status().lag_bytes, 0);
    world.servers.pop();
    world.write(0, 5, Some((3, 10)));
    world.restart(0);
    world.run_until_archived(0);
    assert_eq!((world.windows(), world.restore(Target::Latest)), (vec![1], Ok(world.state(0))));
}
