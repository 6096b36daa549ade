//! Streamed replies through a follower. Node 0 leads at first.

use ferric_commands::streaming::PART_BYTES;
use ferric_test_support::eventually;

use super::client::Client;
use super::world::World;
use crate::state::clients::Transport;
use crate::state::clients::streaming::STALL_TIMEOUT_MS;

const ELEMENT_BYTES: usize = 100_000;
/// Enough elements for four parts.
const ELEMENTS: usize = 40;

/// A world whose list `k` has pages, a client of its leader, and the list as a client sees it.
fn start() -> (World, Client, String) {
    let mut world = World::new();
    world.servers[0].config().thresholds().page_size.set(ELEMENT_BYTES as i64);
    // A page that compaction has moved is fetched by a thread that the test does not control.
    world.servers[0].engine().pause_compaction(true);
    let mut writer = Client::socket(&world, 0);
    let element = |n: usize| format!("{n:02}{}", "x".repeat(ELEMENT_BYTES));
    let elements: Vec<String> = (0..ELEMENTS).map(element).collect();
    elements.iter().for_each(|element| _ = writer.run(&mut world, &format!("RPUSH k {element}")));
    assert!(page_records(&world) >= ELEMENTS as u64);
    (world, writer, format!("[{}]", elements.join(" ")))
}

/// The pages on node 0, after a collection.
fn page_records(world: &World) -> u64 {
    let engine = world.servers[0].engine();
    engine.tidy_pages();
    engine.stats().page_records
}

/// Sends commands, and takes the first part of their replies.
fn take_first_part(world: &mut World, client: &mut Client, commands: &str) {
    client.send(commands);
    client.step(world);
    world.pass(1000);
    client.step(world);
    assert!(client.session.client().is_streaming());
}

#[test]
fn a_follower_relays_a_streamed_reply_one_part_at_a_time() {
    let (mut world, mut writer, list) = start();
    let mut client = Client::socket(&world, 1);
    client.run(&mut world, "HELLO 3; SUBSCRIBE news");
    take_first_part(&mut world, &mut client, "LRANGE k 0 -1");
    assert_eq!(writer.run(&mut world, "PUBLISH news hello; DEL k"), "1; 1");
    assert!(page_records(&world) >= ELEMENTS as u64);
    for parts in 2..4 {
        world.pass(1000);
        client.step(&world);
        assert_eq!(client.unread() / PART_BYTES, parts);
    }
    assert!(client.receive(&mut world, 2) == format!("{list}; [message news hello]"));
    eventually("the pages are collected", || page_records(&world) == 0);
}

#[test]
fn an_embedded_client_of_a_follower_gets_a_whole_reply() {
    let (mut world, _, list) = start();
    let mut client = Client::new(&world, 1, Transport::Embedded);
    client.send("LRANGE k 0 -1");
    client.step(&world);
    world.pass(10_000);
    client.step(&world);
    assert!(client.take() == Some(list));
}

#[test]
fn a_link_that_breaks_inside_a_reply_closes_the_connection() {
    let (mut world, ..) = start();
    let mut client = Client::socket(&world, 1);
    take_first_part(&mut world, &mut client, "LRANGE k 0 -1");
    world.pipe(1, 0).ends = Default::default();
    world.connect();
    assert_eq!(client.receive(&mut world, 1), "(closed)");
}

#[test]
fn a_streamed_reply_continues_when_its_store_has_been_reopened() {
    let (mut world, _, list) = start();
    let mut client = Client::socket(&world, 1);
    take_first_part(&mut world, &mut client, "LRANGE k 0 -1; ECHO after");
    world.depose(true);
    world.pass(500);
    world.elect(0);
    world.pass(500);
    assert!(client.receive(&mut world, 2) == format!("{list}; after"));
}

#[test]
#[ignore = "slow"]
fn the_leader_ends_a_streamed_reply_that_its_follower_does_not_take() {
    let (mut world, mut writer, _) = start();
    let mut client = Client::socket(&world, 1);
    client.send("LRANGE k 0 -1");
    client.step(&world);
    world.pass(STALL_TIMEOUT_MS - 1000);
    assert_eq!(writer.run(&mut world, "DEL k"), "1");
    assert!(page_records(&world) >= ELEMENTS as u64);
    world.pass(2000);
    eventually("the pages are collected", || page_records(&world) == 0);
    assert_eq!(client.receive(&mut world, 1), "(closed)");
}
