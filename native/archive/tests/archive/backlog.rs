//! The log that waits to be uploaded: how it is kept from compaction, and what happens when it
//! exceeds its limit.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Weak};

use ferric_archive::restore::Target;
use ferric_engine::io::sim::SimIo;
use ferric_engine::{Access, Change, Changed, Clock, Engine, Lsn, Observer, WriteError};
use ferric_test_support::eventually;
use parking_lot::Mutex;

use crate::world::{SEGMENT, START_MS, Server, World, archived, put};

const PIN: &str = "archive";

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
#[ignore = "slow"]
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
    world.run_until_archived(0);
    assert_eq!(world.servers[0].archiver.status().gaps, 1);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn a_gap_begins_at_the_last_archived_write_and_not_at_its_upload() {
    let mut world = archived(World::single(1));
    world.write(0, 1, Some((1, 10)));
    world.pass(5000);
    let lost = world.servers[0].engine.committed().address;
    (0..4).for_each(|round| world.write(0, 1, Some((round, 30_000))));
    let Server { io, engine, .. } = world.servers.remove(0);
    engine.close().expect("closed");
    io.corrupt(Path::new("/store/segment-000000000000"), lost + 20, 1).expect("it exists");
    let in_gap_ms = world.clock.now_ms() + 5000;
    world.pass(10_000);
    world.add(io, BTreeMap::new());
    world.run(5);
    assert_eq!(world.servers[0].archiver.status().gaps, 1);
    assert!(world.refusal(Target::Time(in_gap_ms)).contains("gap"));
}

#[test]
fn the_pin_has_moved_by_the_time_that_the_new_end_is_reported() {
    let mut world = archived(World::single(1));
    (0..3).for_each(|round| world.write(0, 1, Some((round, 30_000))));
    let (engine, seen) = (Arc::downgrade(&world.servers[0].engine), Arc::new(Mutex::new(None)));
    let (uploader, noted) = (std::thread::current().id(), Arc::clone(&seen));
    // The uploader saves its position, which waits for the disk, after it has reported it.
    world.servers[0].io.on_call(Box::new(move |_, _| {
        if std::thread::current().id() == uploader {
            *noted.lock() = engine.upgrade().and_then(|engine| engine.pinned(PIN));
        }
    }));
    world.pass(1000);
    while world.servers[0].workers.uploader.step() {}
    let saved = world.servers[0].engine.saved_pin(PIN).expect("saved");
    assert!(saved.address > SEGMENT && *seen.lock() == Some(saved.address));
}

/// Moves the pin to the end of the log when compaction has just read it.
#[derive(Default)]
struct PinMover(Mutex<Weak<Engine>>);

impl Observer for PinMover {
    fn changed(&self, _: u16, _: &[u8], _: Change) -> bool {
        false
    }

    fn rearranged(&self, _: &[Option<u16>], _: &dyn Fn(u16, &[u8]) -> bool) {}

    fn follows_expiry(&self, _: Change) -> bool {
        false
    }

    fn expired(&self, _: Vec<Changed>) {}

    fn needs_log_from(&self, _: &mut Access<'_>) -> Option<Lsn> {
        let engine = self.0.lock().upgrade()?;
        engine.pin(PIN, Some(engine.committed().address));
        None
    }
}

#[test]
fn a_manual_compaction_succeeds_if_the_pin_moves_meanwhile() {
    let (mut world, mover) = (World::without_servers(1), Arc::new(PinMover::default()));
    (world.observer, world.settings.max_backlog) = (Some(Arc::clone(&mover) as _), u64::MAX);
    world.add(SimIo::new(), BTreeMap::new());
    (0..6).for_each(|round| world.write(0, 1, Some((round, 30_000))));
    *mover.0.lock() = Arc::downgrade(&world.servers[0].engine);
    world.compact(0);
    assert_eq!(world.servers[0].engine.enter(0).segment_start(0), None);
}

fn refusing() -> World {
    let mut world = World::without_servers(1);
    (world.settings.refuses_writes, world.settings.retention_ms) = (true, 86_400_000);
    world
}

/// Cuts all servers off from the bucket, and writes until a write is refused.
fn fill_backlog(world: &World, len: usize) {
    world.servers.iter().for_each(|server| server.bucket.set_outage(true));
    let refusal = (0..=u8::MAX).find_map(|round| {
        world.commit();
        put(&world.servers[0].engine, 1, Some((round, len))).err()
    });
    assert_eq!(refusal, Some(WriteError::Full));
}

#[test]
fn refusing_writes_leaves_no_gap_and_ends_with_the_outage() {
    let mut single = refusing();
    single.add(SimIo::new(), BTreeMap::new());
    for world in [single, refusing().into_cluster()] {
        let mut world = archived(world);
        fill_backlog(&world, 100_000);
        let leader = &world.servers[0];
        assert!(leader.engine.was_refused_at_ceiling());
        assert!(leader.archiver.status().is_refusing_writes);
        assert_eq!(put(&leader.engine, 2, Some((1, 1))), Err(WriteError::Full));
        world.write(0, 0, None);
        (0..world.servers.len()).for_each(|at| world.compact(at));
        world.run(30);
        world.servers.iter().for_each(|server| server.bucket.set_outage(false));
        world.run_until_archived(0);
        assert!(!world.servers[0].archiver.status().is_refusing_writes);
        // Larger than the backlog.
        world.write(0, 2, Some((1, 5 * SEGMENT as usize)));
        world.run_until_archived(0);
        assert_eq!((world.windows(), world.restore(Target::Latest)), (vec![1], Ok(world.state(0))));
    }
}

#[test]
fn refusing_writes_keeps_a_long_backlog_before_the_archiver_is_attached() {
    let mut world = refusing();
    world.add(SimIo::new(), BTreeMap::new());
    let mut options = crate::world::options(&SimIo::new(), &world.clock);
    world.servers[0].archiver.prepare(&mut options);
    world.servers[0].engine = ferric_engine::Engine::open(options).expect("the store opens");
    (0..30).for_each(|round| world.write(0, 1, Some((round, 30_000))));
    world.compact(0);
    assert!(world.servers[0].engine.enter(0).segment_start(0).is_some());
}

#[test]
#[ignore = "slow"]
fn refusing_writes_leaves_no_gap_on_a_full_disk_either() {
    let (mut world, io) = (refusing(), SimIo::new());
    (world.compacts, world.settings.max_backlog) = (true, 100 * SEGMENT);
    io.disk_full_after(40 * SEGMENT);
    world.add(io, BTreeMap::new());
    let mut world = archived(world);
    fill_backlog(&world, 20_000);
    assert!(!world.servers[0].engine.was_refused_at_ceiling());
    world.servers[0].bucket.set_outage(false);
    world.run_until_archived(0);
    eventually("compaction frees the uploaded log", || {
        put(&world.servers[0].engine, 1, Some((1, 20_000))).is_ok()
    });
    assert_eq!((world.windows(), world.servers[0].archiver.status().gaps), (vec![1], 0));
}
