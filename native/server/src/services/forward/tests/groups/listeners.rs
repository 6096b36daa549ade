//! What subscribers, tracking clients and the metrics show of other groups.

use ferric_test_support::wait_for;

use super::behaviour::{SECOND_IS_DOWN, cut_off};
use super::{Splitting, UPPER, split, two_groups};
use crate::metrics::{METRICS, Reader, Sources};
use crate::services::forward::tests::client::Client;
use crate::services::forward::tests::world::{TIMEOUT_MS, World};

fn metrics<const N: usize>(world: &World, node: usize, keys: [&str; N]) -> [u64; N] {
    let server = &world.servers[node];
    let stats = &server.engine().stats();
    let memory = &crate::node::memory_use::MemoryUse::of(server, stats);
    let sources = Sources { server, stats, memory };
    keys.map(|key| match METRICS.iter().find(|metric| metric.key == key).expect(key).reader {
        Reader::Integer(read) => read(&sources),
        Reader::Ratio(_) => panic!("{key} is no integer"),
    })
}

fn is_closed(world: &World, client: &mut Client) -> bool {
    client.step(world);
    client.is_closed
}

#[test]
fn every_node_counts_an_unreachable_group_without_any_traffic() {
    let (mut world, []) = two_groups([]);
    let keys = ["known_groups", "unreachable_groups", "unreachable_slots"];
    let of_all = |world: &World| [0, 1, 2, 3].map(|node| metrics(world, node, keys));
    assert_eq!(of_all(&world), [[2, 0, 0]; 4]);
    cut_off(&mut world, 3, 1500);
    assert_eq!(of_all(&world), [[2, 1, 8192]; 4]);
    world.pipes.retain(|pipe| !pipe.is_stalled);
    world.pass(500);
    assert_eq!(of_all(&world), [[2, 0, 0]; 4]);
}

#[test]
fn a_leader_reports_the_phase_of_its_split_and_the_trim() {
    let mut world = World::new();
    let mut splitting = Splitting::new(&world, 0, UPPER);
    let seen = [1, Splitting::PAUSED, 4, 6, Splitting::STEPS].map(|steps| {
        splitting.run_until(&mut world, steps);
        metrics(&world, 0, ["split_phase", "trim_active"])
    });
    assert_eq!(seen, [[1, 0], [1, 0], [3, 0], [0, 1], [0, 0]]);
}

#[test]
fn clients_that_can_no_longer_hear_a_group_are_disconnected() {
    let (mut world, [mut subscriber, mut tracker, mut plain]) = two_groups([0, 1, 1]);
    let mut local = Client::in_cluster_mode(&world, 0);
    subscriber.run(&mut world, "SUBSCRIBE b");
    tracker.run(&mut world, "HELLO 3; CLIENT TRACKING ON BCAST");
    local.run(&mut world, "SSUBSCRIBE b");
    cut_off(&mut world, 3, TIMEOUT_MS / 2);
    assert!(!is_closed(&world, &mut subscriber));
    cut_off(&mut world, 3, TIMEOUT_MS / 2 + 300);
    assert!(is_closed(&world, &mut subscriber) && is_closed(&world, &mut tracker));
    assert_eq!(plain.run(&mut world, "SPUBLISH b 1"), "1");
    assert_eq!(local.receive(&mut world, 1), "[smessage b 1]");
}

#[test]
fn during_an_outage_subscribers_hear_the_other_groups_and_are_disconnected_at_its_end() {
    let (mut world, [mut subscriber, mut refused, mut plain]) = two_groups([0, 1, 1]);
    world.set_group_lease(3, false);
    world.pass(2 * TIMEOUT_MS);
    assert_eq!(refused.run(&mut world, "SUBSCRIBE a d"), SECOND_IS_DOWN);
    subscriber.send("SUBSCRIBE a b");
    assert_eq!(subscriber.receive(&mut world, 2), "[subscribe a 1]; [subscribe b 2]");
    world.pass(2 * TIMEOUT_MS);
    assert_eq!(plain.run(&mut world, "PUBLISH b 1"), "1");
    assert_eq!(subscriber.receive(&mut world, 1), "[message b 1]");
    world.set_group_lease(3, true);
    world.pass(300);
    let closed = [subscriber, refused, plain].map(|mut client| is_closed(&world, &mut client));
    assert_eq!(closed, [true, true, false]);
}

#[test]
fn subscribers_outlast_another_groups_transfer_but_not_its_failover_or_a_broken_link() {
    let (mut world, [mut subscriber, mut publisher]) = two_groups([3, 2]);
    subscriber.run(&mut world, "SUBSCRIBE b");
    world.pass(200);
    world.change_leader(1, true);
    assert_eq!(publisher.run(&mut world, "PUBLISH b 1"), "1");
    assert_eq!(subscriber.receive(&mut world, 1), "[message b 1]");
    world.pipes.retain(|pipe| pipe.nodes != (3, 1));
    world.pass(200);
    assert!(is_closed(&world, &mut subscriber));
    let mut subscriber = Client::socket(&world, 3);
    subscriber.run(&mut world, "SUBSCRIBE b");
    world.pass(200);
    world.change_leader(2, false);
    assert!(is_closed(&world, &mut subscriber));
}

#[test]
fn the_redis_cluster_port_has_the_events_of_its_own_group_and_the_messages_of_all() {
    let (mut world, [mut client]) = two_groups([2]);
    let mut subscribers = [0, 1, 3].map(|node| Client::in_cluster_mode(&world, node));
    for subscriber in &mut subscribers {
        subscriber.run(&mut world, "SUBSCRIBE __keyevent@0__:set");
    }
    client.run(&mut world, "CONFIG SET notify-keyspace-events E$; SET a 1; SET b 1");
    client.run(&mut world, "PUBLISH __keyevent@0__:set end");
    for (subscriber, key) in subscribers.iter_mut().zip(["b", "b", "a"]) {
        let expected =
            format!("[message __keyevent@0__:set {key}]; [message __keyevent@0__:set end]");
        assert_eq!(subscriber.receive(&mut world, 2), expected);
    }
}

#[test]
fn a_moved_shard_channel_is_unsubscribed_on_the_redis_cluster_port_only() {
    let mut world = World::new();
    let [mut ordinary, mut publisher] = [1, 2].map(|node| Client::socket(&world, node));
    let mut subscribers = [0, 1].map(|node| Client::in_cluster_mode(&world, node));
    for subscriber in subscribers.iter_mut().chain([&mut ordinary]) {
        subscriber.run(&mut world, "SSUBSCRIBE a; SSUBSCRIBE b");
    }
    split(&mut world);
    for subscriber in &mut subscribers {
        assert_eq!(subscriber.receive(&mut world, 2), "[sunsubscribe a 1]; (waiting)");
        assert_eq!(subscriber.run(&mut world, "SSUBSCRIBE a"), "MOVED 15495 host:7003");
    }
    assert_eq!(publisher.run(&mut world, "SPUBLISH a 1; SPUBLISH b 2"), "1; 3");
    assert_eq!(ordinary.receive(&mut world, 2), "[smessage a 1]; [smessage b 2]");
}

#[test]
fn a_shard_channel_that_has_left_is_silent_before_it_is_unsubscribed() {
    let mut world = World::new();
    let mut subscriber = Client::in_cluster_mode(&world, 0);
    subscriber.run(&mut world, "SSUBSCRIBE a");
    split(&mut world);
    Client::socket(&world, 2).run(&mut world, "SPUBLISH a 1");
    world.pass(100);
    assert_eq!(subscriber.receive(&mut world, 2), "[sunsubscribe a 0]; (waiting)");
}

#[test]
fn a_new_leader_announces_the_expiry_of_a_field_that_no_client_uses() {
    let mut world = World::new();
    let [mut client, mut subscriber] = [0, 2].map(|node| Client::socket(&world, node));
    client.run(&mut world, "CONFIG SET notify-keyspace-events Eh; HSET h stays 1 goes 2");
    subscriber.run(&mut world, "SUBSCRIBE __keyevent@0__:hexpired");
    assert_eq!(client.run(&mut world, "HPEXPIRE h 1 FIELDS 1 goes"), "[1]");
    world.change_leader(1, true);
    let event = wait_for("the event", || {
        world.servers[1].engine().sweep_now();
        world.exchange();
        subscriber.step(&world);
        subscriber.take()
    });
    assert_eq!(event, "[message __keyevent@0__:hexpired h]");
}
