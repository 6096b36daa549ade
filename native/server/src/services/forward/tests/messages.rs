//! Messages and invalidations wait for their writes' commit, and large replies delay no other
//! client.

use std::sync::mpsc;

use ferric_runtime::channel::recv;
use ferric_test_support::wait_for;

use super::client::Client;
use super::world::{TIMEOUT_MS, World};

/// The leader commits nothing until the result is dropped.
pub(super) fn stop_commits(world: &World) -> mpsc::Sender<()> {
    let (stopper, stopped) = mpsc::channel();
    world.disk.on_call(Box::new(move |_, _| _ = recv(&stopped)));
    stopper
}

/// The messages that arrive without any commit.
fn arrived(world: &mut World, client: &mut Client) -> Vec<String> {
    for _ in 0..3 {
        for (pipe, side) in (0..world.pipes.len()).flat_map(|pipe| [(pipe, 0), (pipe, 1)]) {
            world.pipes[pipe].poll(side, world.now_ms);
            world.pipes[pipe].deliver(1 - side, usize::MAX, world.now_ms);
        }
        client.step(world);
    }
    std::iter::from_fn(|| client.take()).collect()
}

fn subscribers(world: &mut World) -> [Client; 2] {
    [0, 1].map(|node| {
        let mut client = Client::socket(world, node);
        assert_eq!(client.run(world, "PSUBSCRIBE *"), "[psubscribe * 1]");
        client
    })
}

#[test]
fn a_message_waits_for_the_writes_before_it_and_for_no_others() {
    let script = "EVAL redis.call('SET','k',1)redis.call('PUBLISH','c','m') 0";
    for commands in ["SET k 1; PUBLISH c m", "MULTI; SET k 1; PUBLISH c m; EXEC", script] {
        let mut world = World::new();
        let mut subscribers = subscribers(&mut world);
        let [mut writer, mut other] = [0, 0].map(|node| Client::socket(&world, node));
        let stopper = stop_commits(&world);
        other.send("PUBLISH early m");
        other.step(&world);
        writer.send(commands);
        writer.step(&world);
        for subscriber in &mut subscribers {
            assert_eq!(arrived(&mut world, subscriber), ["[pmessage * early m]"], "{commands}");
        }
        drop(stopper);
        world.commit();
        // The log's thread releases them, so this also waits for that.
        for subscriber in &mut subscribers {
            let message = wait_for("the message", || arrived(&mut world, subscriber).pop());
            assert_eq!(message, "[pmessage * c m]");
        }
    }
}

#[test]
fn the_events_of_a_write_that_is_rolled_back_are_never_sent() {
    let mut world = World::new();
    let mut writer = Client::socket(&world, 0);
    assert_eq!(writer.run(&mut world, "CONFIG SET notify-keyspace-events K$"), "OK");
    let mut subscribers = subscribers(&mut world);
    let stopper = stop_commits(&world);
    writer.send("SET k 1");
    writer.step(&world);
    world.servers[0].engine().abandon("this node is no longer the leader");
    drop(stopper);
    world.change_leader(2, false);
    for subscriber in &mut subscribers {
        assert_eq!(subscriber.session.client().mailbox().bytes(), 0);
        assert_eq!(subscriber.receive(&mut world, 1), "(closed)");
    }
}

#[test]
fn a_subscriber_is_disconnected_when_its_link_to_the_leader_has_broken() {
    let mut world = World::new();
    let [mut local, mut remote] = subscribers(&mut world);
    world.pipe(1, 0).ends = Default::default();
    world.connect();
    assert_eq!(remote.receive(&mut world, 1), "(closed)");
    assert_eq!(local.receive(&mut world, 1), "(waiting)");
}

#[test]
fn a_subscriber_outlasts_a_transfer_only_if_the_old_leader_confirms_it_in_time() {
    for (delay_ms, expected) in [(500, "(waiting)"), (1500, "(closed)")] {
        let mut world = World::new();
        let [_, mut subscriber] = subscribers(&mut world);
        world.pipe(1, 0).is_stalled = true;
        world.change_leader(2, true);
        world.pass(delay_ms);
        world.pipe(1, 0).is_stalled = false;
        world.pass(1500);
        assert_eq!(subscriber.receive(&mut world, 1), expected);
    }
}

#[test]
fn an_embedded_subscriber_is_told_of_a_failover_and_stays_subscribed() {
    let mut world = World::new();
    let mut subscriber = Client::new(&world, 1, crate::state::clients::Transport::Embedded);
    subscriber.run(&mut world, "SUBSCRIBE c");
    world.change_leader(1, false);
    assert_eq!(Client::socket(&world, 2).run(&mut world, "PUBLISH c m"), "1");
    let mut mail = Vec::new();
    world.servers[1].execute(&mut subscriber.session, b"", &mut mail, false);
    subscriber.proceed(&crate::base::progress::Next::Read, &mail);
    assert_eq!(subscriber.receive(&mut world, 2), "[gap]; [message c m]");
}

#[test]
fn an_invalidation_waits_for_its_write() {
    for node in [0, 1] {
        let mut world = World::new();
        let [mut writer, mut reader] = [0, node].map(|node| Client::socket(&world, node));
        reader.run(&mut world, "HELLO 3; CLIENT TRACKING ON; GET k");
        let stopper = stop_commits(&world);
        writer.send("SET k 1");
        writer.step(&world);
        assert_eq!(arrived(&mut world, &mut reader), [""; 0]);
        drop(stopper);
        world.commit();
        let message = wait_for("the message", || arrived(&mut world, &mut reader).pop());
        assert_eq!(message, "[invalidate [k]]");
    }
}

#[test]
fn a_write_that_is_rolled_back_invalidates_everything_and_names_no_key() {
    for node in [0, 1] {
        let mut world = World::new();
        let [mut writer, mut reader] = [0, node].map(|node| Client::socket(&world, node));
        reader.run(&mut world, "HELLO 3; CLIENT TRACKING ON BCAST");
        world.exchange();
        let stopper = stop_commits(&world);
        writer.send("SET k 1");
        writer.step(&world);
        world.servers[0].engine().abandon("this node is no longer the leader");
        drop(stopper);
        let messages = wait_for("the message", || {
            Some(arrived(&mut world, &mut reader)).filter(|messages| !messages.is_empty())
        });
        assert_eq!(messages[0], "[invalidate nil]");
    }
}

#[test]
fn noloop_tracking_on_a_follower_outlasts_the_clients_own_write() {
    let mut world = World::new();
    let [mut writer, mut reader] = [0, 1].map(|node| Client::socket(&world, node));
    reader.run(&mut world, "HELLO 3; CLIENT TRACKING ON NOLOOP");
    assert_eq!(reader.run(&mut world, "SET k mine; GET k"), "OK; mine");
    assert_eq!(writer.run(&mut world, "SET k theirs"), "OK");
    let message = wait_for("the message", || arrived(&mut world, &mut reader).pop());
    assert_eq!(message, "[invalidate [k]]");
}

#[test]
fn a_small_reply_overtakes_a_large_one_on_their_link() {
    let mut world = World::new();
    let [mut large, mut small] = [1, 1].map(|node| Client::socket(&world, node));
    assert_eq!(large.run(&mut world, "SETRANGE big 3999999 x"), "4000000");
    large.send("GET big; STRLEN big");
    large.step(&world);
    assert_eq!(small.run(&mut world, "EXISTS big"), "1");
    large.step(&world);
    assert_eq!(large.take(), None);
    let expected = format!("{}x; 4000000", "\0".repeat(3_999_999));
    assert!(large.receive(&mut world, 2) == expected);
}

#[test]
fn a_node_without_a_leader_closes_the_connections_of_cluster_clients() {
    let mut world = World::new();
    let [mut plain, mut discovering] = [1, 1].map(|node| Client::socket(&world, node));
    discovering.session.service = crate::node::discovery::Service::Monitored;
    assert!(world.servers[1].can_reach_leader());
    world.depose(false);
    world.pass(TIMEOUT_MS + 200);
    assert!(!world.servers[1].can_reach_leader());
    let down = "CLUSTERDOWN This node cannot reach a leader";
    assert_eq!(plain.run(&mut world, "GET k"), down);
    assert_eq!(discovering.run(&mut world, "GET k"), format!("{down}; (closed)"));
}

#[test]
fn the_cluster_port_counts_only_its_own_nodes_subscribers() {
    let mut world = World::new();
    let mut subscriber = Client::socket(&world, 1);
    subscriber.run(&mut world, "SUBSCRIBE c");
    world.exchange();
    for (node, count) in [(0, 0), (1, 1), (2, 0)] {
        let mut client = Client::socket(&world, node);
        assert_eq!(client.run(&mut world, "PUBSUB NUMSUB c"), "[c 1]");
        client.session.service = crate::node::discovery::Service::Cluster;
        assert_eq!(client.run(&mut world, "PUBSUB NUMSUB c"), format!("[c {count}]"));
    }
}
