//! Nodes that stand by, take over, receive snapshots and are recovered by force.

use ferric_archive::restore::{Target, histories};
use ferric_archive::{Phase, Role};
use ferric_engine::history::Timeline;

use crate::world::{World, archived};

#[test]
fn an_idle_cluster_only_checks_its_owner() {
    let mut world = World::cluster(1);
    (world.settings.retention_ms, world.settings.verify_rate) = (86_400_000, 0);
    (0..3).for_each(|at| world.restart(at));
    let mut world = archived(world);
    let requests = |world: &World| -> Vec<_> {
        world.servers.iter().map(|server| server.archiver.status().requests).collect()
    };
    let before = requests(&world);
    world.run(600);
    for (after, before) in requests(&world).iter().zip(before) {
        assert_eq!((after.puts, after.deletes), (before.puts, before.deletes));
        assert!(after.gets - before.gets <= 301 && after.lists - before.lists <= 11, "{after:?}");
    }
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
    assert_eq!(phases, [Phase::Passive, Phase::Archiving, Phase::Passive]);
}

#[test]
fn a_follower_that_receives_a_snapshot_can_archive_afterwards() {
    for archiver in [0, 1] {
        let mut world = World::cluster(1);
        world.work(archiver);
        let mut world = archived(world);
        assert_eq!(world.servers[archiver].archiver.status().phase, Phase::Archiving);
        world.cut_off = Some(1);
        (0..6).for_each(|round| world.write(0, 1, Some((round, 30_000))));
        world.run_until_archived(0);
        world.compact(0);
        assert_eq!(world.servers[0].engine.enter(0).segment_start(0), None);
        world.install_snapshot(1);
        world.write(0, 2, Some((2, 10)));
        world.run_until_archived(1);

        [0, 2].into_iter().for_each(|at| world.servers[at].bucket.set_outage(true));
        world.write(0, 3, Some((3, 10)));
        world.run_until_archived(1);
        world.run(16);
        let status = world.servers[1].archiver.status();
        assert_eq!((status.phase, status.gaps, status.error), (Phase::Archiving, 0, None));
        assert_eq!((world.windows(), world.restore(Target::Latest)), (vec![1], Ok(world.state(0))));
        world.check(u64::midpoint);
    }
}

#[test]
fn a_forced_recovery_begins_a_timeline_and_the_old_one_keeps_the_lost_writes() {
    for archiver in [0, 1] {
        let mut world = World::cluster(1);
        world.work(archiver);
        let mut world = archived(world);
        world.cut_off = Some(1);
        world.write(0, 1, Some((2, 10)));
        world.run_until_archived(0);
        let lost = world.state(0);
        world.recover(1);
        assert!(!world.servers[0].archiver.status().is_restorable);
        world.run_until_archived(0);
        world.write(0, 2, Some((3, 10)));
        world.run_until_archived(0);
        assert_eq!(world.windows(), [1, 1]);
        assert!(!world.state(0).contains_key(&1));
        assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
        let old = world.restore_while(Target::Latest, Some(Timeline(0)), |_| {});
        assert_eq!(old.expect("restored").1, lost);
    }
}

#[test]
fn a_node_without_a_leader_does_not_keep_the_archive_from_a_recovered_cluster() {
    let mut world = World::cluster(1);
    world.work(2);
    let mut world = archived(world);
    let stale = world.servers.remove(2);
    world.recover(1);
    world.servers.push(stale);
    world.cut_off = Some(1);
    world.write(0, 2, Some((3, 10)));
    world.run_until_archived(0);
    assert_eq!(world.servers[0].archiver.status().role, Role::Owner);
    assert_eq!(world.restore(Target::Latest), Ok(world.state(0)));
}

#[test]
fn a_diverged_archiver_does_not_append_the_history_that_replaces_its_own() {
    for new_writes in [1, 5] {
        let mut world = World::cluster(1);
        world.work(1);
        let mut world = archived(world);
        let mut rolled_back = world.copy_of_cluster();
        (1..4).for_each(|key| world.write(0, key, Some((2, 10))));
        world.run_until_archived(1);
        let (lost, names) = (world.state(0), world.names_of_owner());
        assert_eq!(world.servers[1].archiver.status().phase, Phase::Archiving);

        (0..new_writes).for_each(|key| rolled_back.write(0, 4 + key, Some((3, 10))));
        let leader = &rolled_back.servers[0];
        world.install_store(1, leader.io.snapshot(), leader.engine.committed().frame - 1);
        [0, 2].into_iter().for_each(|at| world.servers[at].is_interrupted = true);
        world.servers[1].archiver.snapshot(None);
        world.run(20);
        let is_data = |name: &&String| !name.contains("/epochs/");
        let after = world.names_of_owner();
        assert!(after.iter().filter(is_data).eq(names.iter().filter(is_data)), "{after:?}");
        assert_eq!(world.restore(Target::Latest), Ok(lost));
        assert!(!world.servers[1].archiver.status().is_restorable);
    }
}
