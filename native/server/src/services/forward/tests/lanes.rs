//! Clients on different lanes of a link see what they would see on one connection.

use super::client::Client;
use super::world::{LANES, Pipe, World};
use crate::services::forward::inbound::Greeting;
use crate::state::forward::wire::Message;

/// Moves a client of node 1 to an event loop, and so to the lane with that index.
fn move_to(world: &mut World, client: &mut Client, event_loop: usize) {
    client.session.set_event_loop(event_loop);
    // One round requests the lane, one leaves the old lane, and one uses the new one.
    for _ in 0..3 {
        assert_eq!(client.run(world, "EXISTS nothing"), "0");
        world.connect();
        world.exchange();
    }
}

/// Clients of node 1, on its lanes 1 and up.
pub(super) fn on_lanes<const N: usize>() -> (World, [Client; N]) {
    let mut world = World::new();
    let clients = std::array::from_fn(|number| {
        let mut client = Client::socket(&world, 1);
        move_to(&mut world, &mut client, number + 1);
        client
    });
    assert_eq!(used_lanes(&world), N + 1);
    (world, clients)
}

fn used_lanes(world: &World) -> usize {
    world.servers[0].stats().threads().lanes() as usize
}

fn first_lane(world: &mut World) -> &mut Pipe {
    world.pipes.iter_mut().find(|pipe| !pipe.is_trunk).expect("a lane")
}

/// Runs a command that gets no reply while the trunk is stalled, and returns its reply.
fn run_behind_trunk(world: &mut World, client: &mut Client, command: &str) -> String {
    world.pipe(1, 0).is_stalled = true;
    assert_eq!(client.run(world, command), "(waiting)");
    world.pipe(1, 0).is_stalled = false;
    client.receive(world, 1)
}

#[test]
fn a_client_needs_no_other_lane_than_its_own() {
    let (mut world, [_stalled, mut client]) = on_lanes();
    world.pipe(1, 0).is_stalled = true;
    first_lane(&mut world).is_stalled = true;
    let link = world.servers[1].node.router.target().expect("a leader");
    let _locked = link.lanes.trunk().streams.lock();
    assert_eq!(client.run(&mut world, "SET k 1; GET k"), "OK; 1");
}

#[test]
fn the_clients_of_one_event_loop_share_a_connection_until_the_leader_widens_the_link() {
    let mut world = World::new();
    let mut clients = [1; 8].map(|node| Client::socket(&world, node));
    for width in [1, 2, LANES] {
        world.width = width;
        world.connect();
        world.exchange();
        clients.iter_mut().for_each(|client| move_to(&mut world, client, 0));
        assert_eq!(used_lanes(&world), width);
    }
}

#[test]
fn a_client_takes_its_database_and_watched_keys_to_another_lane() {
    for (change, expected) in [("GET k", "OK; QUEUED; [1]"), ("SET k 2", "OK; QUEUED; nil")] {
        let (mut world, [mut client, mut other]) = on_lanes();
        client.run(&mut world, "SELECT 3; SET k 1; WATCH k");
        move_to(&mut world, &mut client, 3);
        first_lane(&mut world).is_stalled = true;
        other.run(&mut world, &format!("SELECT 3; {change}"));
        assert_eq!(client.run(&mut world, "MULTI; GET k; EXEC"), expected);
    }
}

#[test]
fn a_reply_follows_the_messages_and_invalidations_that_precede_it() {
    for (subscription, command, message) in [
        ("SUBSCRIBE c", "PUBLISH c m", "[message c m]"),
        ("CLIENT TRACKING ON; GET k", "INCR k", "[invalidate [k]]"),
    ] {
        let (mut world, [mut listener, mut writer]) = on_lanes();
        listener.run(&mut world, &format!("HELLO 3; {subscription}"));
        assert_eq!(run_behind_trunk(&mut world, &mut writer, command), "1");
        listener.step(&world);
        assert_eq!(listener.take().as_deref(), Some(message));
    }
}

#[test]
fn an_invalidation_on_the_trunk_is_repeated_after_the_value_on_a_lane() {
    let (mut world, [mut reader, mut writer]) = on_lanes();
    reader.run(&mut world, "SET k 1; HELLO 3; CLIENT TRACKING ON; GET other");
    reader.send("GET k");
    reader.step(&world);
    let lane = first_lane(&mut world);
    lane.poll(0, 0);
    lane.deliver(1, usize::MAX, 0);
    lane.is_stalled = true;
    assert_eq!(writer.run(&mut world, "INCR k"), "2");
    assert_eq!(reader.receive(&mut world, 2), "[invalidate [k]]; (waiting)");
    first_lane(&mut world).is_stalled = false;
    assert_eq!(reader.receive(&mut world, 2), "1; [invalidate [k]]");
}

#[test]
fn a_subscription_is_confirmed_only_once_the_leader_knows_it() {
    let (mut world, [mut client]) = on_lanes();
    assert_eq!(run_behind_trunk(&mut world, &mut client, "SUBSCRIBE c"), "[subscribe c 1]");
    assert_eq!(Client::socket(&world, 0).run(&mut world, "PUBLISH c m"), "1");
}

#[test]
fn a_client_sees_its_change_of_a_user_on_its_own_node() {
    let (mut world, [mut client]) = on_lanes();
    assert_eq!(run_behind_trunk(&mut world, &mut client, "ACL SETUSER ann on"), "OK");
    assert!(world.servers[1].acl().find(b"ann").is_some());
}

#[test]
fn a_push_does_not_overtake_the_end_of_a_blocked_client() {
    let (mut world, [mut worker, mut producer]) = on_lanes();
    assert_eq!(worker.run(&mut world, "BLPOP jobs 0"), "(waiting)");
    first_lane(&mut world).is_stalled = true;
    drop(worker);
    assert_eq!(run_behind_trunk(&mut world, &mut producer, "RPUSH jobs a"), "1");
    assert_eq!(producer.run(&mut world, "LLEN jobs"), "1");
}

#[test]
fn a_write_on_a_broken_lane_does_not_run_after_later_ones() {
    let (mut world, [mut client, mut other]) = on_lanes();
    first_lane(&mut world).is_stalled = true;
    assert_eq!(client.run(&mut world, "SET k old"), "(waiting)");
    first_lane(&mut world).ends[0].0 = None;
    assert_eq!(client.receive(&mut world, 1), "OK");
    world.exchange();
    world.connect();
    assert_eq!(other.run(&mut world, "SET k new"), "OK");
    world.pipes.iter_mut().for_each(|pipe| pipe.is_stalled = false);
    world.exchange();
    assert_eq!(other.run(&mut world, "GET k"), "new");
}

#[test]
fn a_lane_joins_a_link_that_has_already_sent_subscriptions() {
    let mut world = World::new();
    let mut client = Client::socket(&world, 1);
    client.run(&mut world, "HELLO 3; SUBSCRIBE c");
    move_to(&mut world, &mut client, 1);
    assert_eq!(used_lanes(&world), 2);
}

#[test]
fn a_refused_lane_leaves_its_clients_where_they_are() {
    let mut world = World::new();
    let mut client = Client::socket(&world, 1);
    client.session.set_event_loop(1);
    assert_eq!(client.run(&mut world, "WATCH k"), "OK");
    world.connect();
    first_lane(&mut world).ends[1].0 = None;
    world.pass(200);
    assert_eq!(client.run(&mut world, "MULTI; INCR k; EXEC"), "OK; QUEUED; [1]");
}

#[test]
fn a_stopping_leader_closes_no_lane_while_a_reply_is_in_flight_on_another() {
    let (mut world, [mut client]) = on_lanes();
    let may_close = |world: &mut World| {
        world.pass(600);
        let link = world.pipes.iter_mut().filter(|pipe| pipe.nodes == (1, 0));
        link.filter_map(|pipe| pipe.ends[1].0.as_mut())
            .fold(false, |any, end| any | end.wind_down())
    };
    client.send("INCR k");
    client.step(&world);
    let lane = first_lane(&mut world);
    lane.poll(0, 0);
    lane.deliver(1, usize::MAX, 0);
    lane.is_stalled = true;
    assert!(!may_close(&mut world));
    first_lane(&mut world).is_stalled = false;
    assert!(may_close(&mut world));
    assert_eq!(client.receive(&mut world, 1), "1");
}

#[test]
fn a_connection_is_a_lane_only_if_it_begins_by_joining() {
    let mut join = Vec::new();
    Message::Join { token: 7 }.encode(&mut join);
    assert_eq!(Greeting::of(&join[..join.len() - 1]), Ok(None));
    assert_eq!(Greeting::of(&join), Ok(Some(Greeting::Lane(7))));
    let earlier_heartbeat = [1, 0, 0, 0, 0, 1];
    assert_eq!(Greeting::of(&earlier_heartbeat), Ok(Some(Greeting::Trunk)));
    let mut long = Vec::new();
    Message::Map { cluster: 1, encoded: &[0; 1000] }.encode(&mut long);
    assert_eq!(Greeting::of(&long[..500]), Ok(Some(Greeting::Trunk)));
}
