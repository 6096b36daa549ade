//! Restored and replaced servers, and which history a restore takes if there are several.

use std::collections::BTreeMap;
use std::path::Path;

use ferric_archive::Role::{Copy, Owner};
use ferric_archive::restore::{Target, histories};
use ferric_bucket::Bucket;
use ferric_engine::Clock;
use ferric_engine::history::{TIMELINE_FILE, Timeline};
use ferric_engine::io::Io;
use ferric_engine::io::sim::SimIo;
use ferric_engine::origin::ARCHIVE_MARKER;

use crate::world::{RETENTION_MS, World, archived};

const HOURS_MS: u64 = 7_200_000;

/// An archive that keeps a day, and takes no snapshot meanwhile.
fn long_lived() -> World {
    let mut world = World::without_servers(1);
    (world.settings.retention_ms, world.settings.snapshot_interval_ms) = (86_400_000, 86_400_000);
    world.add(SimIo::new(), BTreeMap::new());
    archived(world)
}

/// An archived server and a restored one, with their timelines.
fn side_by_side() -> (World, [Timeline; 2]) {
    let mut world = long_lived();
    world.add_restored(Target::Latest).expect("restored");
    world.run(3);
    let timelines = [0, 1].map(|at| world.timeline(at));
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

fn notes(world: &mut World) -> Vec<String> {
    world.restore_while(Target::Latest, None, |_| {}).expect("restored").0.notes
}

fn parts(world: &World) -> usize {
    world.bucket.names().iter().filter(|name| name.contains("/files/")).count()
}

/// Deletes the objects that release 8adf7f8a does not write.
fn forget_owners(world: &mut World) {
    delete_folders(world, &["owners/", "/copy/", "/verified/"]);
}

fn delete_folders(world: &mut World, folders: &[&str]) {
    world.servers.clear();
    let is_inside = |name: &String| folders.iter().any(|folder| name.contains(folder));
    let names = world.bucket.names().into_iter().filter(is_inside);
    names.for_each(|name| world.bucket.delete(&name).expect("deleted"));
}

#[test]
fn the_timeline_of_a_test_restore_is_skipped_and_named() {
    let (mut world, timelines) = side_by_side();
    assert_eq!((world.roles(), notes(&mut world)), (vec![Owner, Copy], Vec::new()));
    world.pass(HOURS_MS);
    write(&mut world, 1);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
    assert_names(&notes(&mut world)[0], &timelines[1..]);
}

#[test]
fn newer_writes_of_another_timeline_are_named_with_every_option() {
    let mut world = long_lived();
    let before_ms = world.clock.now_ms();
    world.run(2);
    world.flush(0);
    world.run(2);
    let frame = histories(&world.archive()).expect("listed")[0].windows[0].last_frame;
    world.add_restored(Target::Latest).expect("restored");
    world.run(3);
    write(&mut world, 1);
    let remedy = format!("`--timeline {}`", world.timeline(1));
    for target in
        [Target::Latest, Target::Time(before_ms), Target::Frame(frame), Target::BeforeFlush]
    {
        for timeline in [None, Some(world.timeline(0))] {
            let notes = world.restore_while(target, timeline, |_| {}).expect("restored").0.notes;
            let is_named = |it: &String| it.contains("has newer writes") && it.contains(&remedy);
            assert!(notes.iter().any(is_named), "{target:?} {timeline:?}: {notes:?}");
        }
    }
}

#[test]
fn a_timeline_whose_writes_are_only_in_its_snapshot_is_named() {
    let mut world = long_lived();
    world.write(0, 9, Some((9, 10)));
    let io = world.servers[0].io.copy_of_files();
    world.servers.clear();
    for name in [TIMELINE_FILE, ARCHIVE_MARKER] {
        io.remove(&Path::new("/store").join(name)).expect("it exists");
    }
    world.add(io, BTreeMap::new());
    world.run(5);
    assert_ne!(world.restore(Target::Latest), world.restore_own(0));
    assert_names(&notes(&mut world).concat(), &[world.timeline(0)]);
}

#[test]
fn a_restore_that_takes_over_is_the_latest_and_the_old_timeline_expires() {
    let mut world = archived(World::single(1));
    let (old, before, before_ms) = (world.timeline(0), world.state(0), world.clock.now_ms());
    world.run(1);
    world.flush(0);
    world.run(2);
    world.stop(0);
    world.add_restored(Target::BeforeFlush).expect("restored");
    assert_eq!(world.take_over(0), Ok(()));
    write(&mut world, 0);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
    assert_names(&notes(&mut world)[0], &[old]);
    assert_eq!(world.restore(Target::Time(before_ms)), Ok(before));
    for _ in 0..10 {
        write(&mut world, 0);
        world.run(RETENTION_MS / 4000);
    }
    let all = histories(&world.archive()).expect("listed");
    assert!(all.len() == 1 && all[0].timeline != old, "{all:?}");
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn a_restored_store_is_restorable_before_its_first_snapshot() {
    let mut world = long_lived();
    let before = parts(&world);
    world.add_restored(Target::Latest).expect("restored");
    world.write(1, 1, Some((2, 10)));
    for _ in 0..3 {
        world.pass(1000);
        let workers = &mut world.servers[1].workers;
        while workers.coordinator.step() | workers.uploader.step() {}
    }
    assert_eq!((parts(&world), world.restore_own(1)), (before, Ok(world.state(1))));
}

#[test]
fn replacements_upload_no_snapshot_until_many_have_followed_each_other() {
    let mut world = long_lived();
    let before = parts(&world);
    for round in 1..=9 {
        assert_eq!(parts(&world), before);
        world.stop(0);
        assert!(world.replace(0), "a clean stop needs no timeout");
        world.write(0, round, Some((round, 30_000)));
        world.compact(0);
        world.run_until_archived(0);
        assert_eq!((world.roles(), notes(&mut world)), (vec![Owner], Vec::new()));
        assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
    }
    assert!(parts(&world) > before && world.state(0).len() == 10);
    world.check(u64::midpoint);
}

#[test]
fn timelines_that_each_last_less_than_the_retention_expire() {
    let mut world = archived(World::single(1));
    for round in 0..20 {
        world.stop(0);
        assert!(world.replace(0));
        world.write(0, round, Some((round, 10)));
        world.run(20);
        assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
    }
    assert!(world.windows().len() <= 6, "{:?}", world.windows());
    world.check(u64::midpoint);
}

#[test]
fn a_replacement_waits_for_a_running_server_and_then_has_its_last_write() {
    let mut world = long_lived();
    assert!(!world.replace(60));
    write(&mut world, 0);
    assert_eq!(world.roles(), [Owner]);
    let last = world.state(0);
    world.servers.clear();
    assert!(!world.replace(9) && world.replace(11));
    assert_eq!(world.state(0), last);
}

#[test]
fn a_fenced_server_reports_no_write_as_the_owners_that_its_replacement_lacks() {
    for requests in 0.. {
        let mut world = long_lived();
        world.write(0, 1, Some((2, 10)));
        world.pass(1000);
        let mut reported = 0;
        let was_interrupted = world.work_interrupted(0, requests, |world| {
            reported = world.servers[0].archiver.status().frame;
            assert!(world.replace(20));
        });
        if !was_interrupted {
            return;
        }
        let status = world.servers[0].archiver.status();
        let reported = if status.role == Owner { status.frame } else { reported };
        assert!(reported < world.servers[1].engine.committed().frame, "after {requests}");
        (0..2).for_each(|at| write(&mut world, at));
        assert_eq!(world.roles(), [Copy, Owner]);
        assert_eq!(world.restore(Target::Latest), Ok(world.state(1)));
        assert_eq!(world.restore_own(0), Ok(world.state(0)));
    }
}

#[test]
fn a_replacement_that_crashes_before_its_claim_is_the_owner_when_it_restarts() {
    let mut world = long_lived();
    world.stop(0);
    assert!(world.replace(0));
    world.write(0, 1, Some((2, 10)));
    world.restart(0);
    world.run(15);
    assert_eq!((world.roles(), world.restore(Target::Latest)), (vec![Owner], Ok(world.state(0))));
}

#[test]
fn without_owner_records_an_opened_older_state_is_not_taken_for_the_latest() {
    let mut world = long_lived();
    let backup = world.servers[0].io.copy_of_files();
    for name in [TIMELINE_FILE, ARCHIVE_MARKER] {
        backup.remove(&Path::new("/store").join(name)).expect("it exists");
    }
    (0..3).for_each(|_| write(&mut world, 0));
    world.add(backup, BTreeMap::new());
    world.run(3);
    let timelines = [0, 1].map(|at| world.timeline(at));
    forget_owners(&mut world);
    assert_names(&world.refusal(Target::Latest), &timelines);
}

#[test]
fn without_owner_records_two_timelines_with_writes_are_refused_unless_one_lasted_longer() {
    let (mut world, timelines) = side_by_side();
    [1, 0].into_iter().for_each(|at| write(&mut world, at));
    let doubtful_ms = world.clock.now_ms();
    world.pass(HOURS_MS);
    write(&mut world, 1);
    let latest = world.state(1);
    forget_owners(&mut world);
    assert_names(&world.refusal(Target::Time(doubtful_ms)), &timelines);
    assert_eq!(world.restore(Target::Latest), Ok(latest));
    assert_names(&notes(&mut world)[0], &timelines[..1]);
}

#[test]
fn without_owner_records_a_trial_restore_does_not_become_the_owner_but_the_original_does() {
    let mut world = long_lived();
    let (original, (io, states)) = (world.state(0), world.stop(0));
    forget_owners(&mut world);
    world.add_restored(Target::Latest).expect("restored");
    write(&mut world, 0);
    world.restart(0);
    write(&mut world, 0);
    assert_eq!((world.roles(), world.restore(Target::Latest)), (vec![Copy], Ok(original)));
    world.add(io, states);
    write(&mut world, 1);
    assert_eq!(world.roles(), [Copy, Owner]);
}

#[test]
fn an_archive_whose_store_is_lost_before_any_snapshot_can_be_emptied_and_used_again() {
    let mut world = World::single(1);
    let workers = &mut world.servers[0].workers;
    while workers.coordinator.step() | workers.uploader.step() {}
    world.servers.clear();
    let refusal = world.refusal(Target::Latest);
    assert!(refusal.split_once("delete its objects").is_some_and(|it| it.0.contains("unfinished")));
    world.bucket.names().iter().for_each(|name| world.bucket.delete(name).expect("deleted"));
    assert!(!world.archive().is_in_use().expect("an answer"));
    world.add(SimIo::new(), BTreeMap::new());
    let mut world = archived(world);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn a_link_through_an_expired_timeline_is_not_offered() {
    let mut world = long_lived();
    let mut timelines = Vec::new();
    for _ in 0..2 {
        world.stop(0);
        assert!(world.replace(0));
        write(&mut world, 0);
        timelines.push(world.timeline(0));
    }
    let expired = timelines[0].to_string();
    let names = world.bucket.names().into_iter().filter(|name| name.starts_with(&expired));
    names.for_each(|name| world.bucket.delete(&name).expect("deleted"));
    let all = histories(&world.archive()).expect("listed");
    let last = all.iter().find(|it| it.timeline == timelines[1]).expect("it has a log");
    assert_eq!(last.windows, []);
}

#[test]
fn an_archive_copied_without_the_record_of_a_takeover_is_restored_only_by_timeline() {
    let (mut world, timelines) = side_by_side();
    assert_eq!((world.verify(0), world.take_over(1)), (Ok(()), Ok(())));
    write(&mut world, 1);
    let latest = world.state(1);
    delete_folders(&mut world, &["owners/"]);
    for target in [Target::Latest, Target::Time(world.clock.now_ms()), Target::BeforeFlush] {
        let refusal = world.refusal(target);
        assert!(refusal.contains("owners/ is missing"), "{refusal}");
        assert_names(&refusal, &timelines);
    }
    let named = world.restore_while(Target::Latest, Some(timelines[1]), |_| {});
    assert_eq!(named.map(|it| it.1), Ok(latest));
}

#[test]
fn owner_records_are_not_needed_without_a_copy_or_once_they_have_expired() {
    for (mut world, folders) in
        [(long_lived(), &["owners/"][..]), (side_by_side().0, &["owners/", "/epochs/"])]
    {
        assert_eq!(world.verify(0), Ok(()));
        let latest = world.state(0);
        delete_folders(&mut world, folders);
        assert_eq!(world.restore(Target::Latest), Ok(latest));
    }
}
