//! A subscriber gets a publisher's acknowledged messages in order, whichever groups they leave from.

use fastrand::Rng;
use ferric_test_support::{Deadline, seeds};

use super::{Splitting, two_groups};
use crate::services::forward::tests::client::Client;
use crate::services::forward::tests::world::{NODES, TIMEOUT_MS, World};

fn subscriber(world: &mut World, node: usize) -> Client {
    let mut client = Client::socket(world, node);
    assert_eq!(client.run(world, "PSUBSCRIBE *"), "[psubscribe * 1]");
    client
}

/// Publishes on the first group and then on the second, while the first message cannot arrive.
fn overtake(world: &mut World, node: usize) -> Client {
    let (mut publisher, mut subscriber) = (Client::socket(world, 1), subscriber(world, node));
    world.pipe(node, 0).is_stalled = true;
    assert_eq!(publisher.run(world, "PUBLISH b 1"), "1");
    // Another connection of the same pool.
    assert_eq!(Client::socket(world, 1).run(world, "PUBLISH a 2"), "1");
    assert_eq!(subscriber.receive(world, 1), "(waiting)");
    subscriber
}

#[test]
#[ignore = "slow"]
fn a_message_that_has_overtaken_another_waits_for_it_but_its_publisher_does_not() {
    // Node 3 publishes the second message itself.
    for node in [2, 3] {
        let (mut world, []) = two_groups([]);
        let mut subscriber = overtake(&mut world, node);
        world.pipe(node, 0).is_stalled = false;
        assert_eq!(subscriber.receive(&mut world, 2), "[pmessage * b 1]; [pmessage * a 2]");
    }
}

#[test]
fn messages_do_not_wait_for_a_leader_that_has_been_replaced() {
    let (mut world, []) = two_groups([]);
    let mut earlier = overtake(&mut world, 3);
    world.change_leader(2, false);
    world.pass(TIMEOUT_MS / 2);
    assert_eq!(earlier.receive(&mut world, 1), "(closed)");
    let mut later = subscriber(&mut world, 3);
    Client::socket(&world, 1).run(&mut world, "PUBLISH a 3");
    assert_eq!(later.receive(&mut world, 1), "[pmessage * a 3]");
}

#[test]
fn messages_do_not_wait_for_a_link_that_has_ended() {
    let (mut world, []) = two_groups([]);
    let mut subscriber = overtake(&mut world, 2);
    world.pipes.retain(|pipe| !pipe.is_stalled);
    assert_eq!(subscriber.receive(&mut world, 1), "[pmessage * a 2]");
}

const MESSAGES: usize = 40;

/// Publishes numbered messages one after another, in every way and on every group.
struct Publisher {
    client: Client,
    sent: usize,
    due_replies: usize,
}

impl Publisher {
    fn step(&mut self, world: &World, name: usize, random: &mut Rng) {
        self.client.step(world);
        self.due_replies -= std::iter::from_fn(|| self.client.take()).count();
        if self.due_replies > 0 || self.sent == MESSAGES {
            return;
        }
        let (key, text) = (["a", "b", "d"][random.usize(..3)], format!(":{name}:{}:", self.sent));
        let commands = match random.u8(..4) {
            0 => format!("PUBLISH {key} {text}"),
            1 => format!("MULTI; INCR {key}; PUBLISH news {text}; EXEC"),
            2 => format!("EVAL redis.call('PUBLISH','news',ARGV[1]) 1 {key} {text}"),
            _ => format!("SADD {{{key}}}{text} member"),
        };
        self.client.send(&commands);
        (self.sent, self.due_replies) = (self.sent + 1, commands.split(';').count());
    }
}

#[test]
#[ignore = "slow"]
fn each_publishers_messages_arrive_in_order_under_any_delay_of_the_links() {
    for seed in seeds(3) {
        let (mut world, [mut client]) = two_groups([0]);
        Splitting::new(&world, NODES, "12000-16383").run_until(&mut world, Splitting::STEPS);
        assert_eq!(client.run(&mut world, "CONFIG SET notify-keyspace-events Es"), "OK");
        let nodes = world.servers.len();
        let mut subscribers: Vec<_> = (0..nodes).map(|it| subscriber(&mut world, it)).collect();
        world.pass(300);
        let publisher =
            |node| Publisher { client: Client::socket(&world, node), sent: 0, due_replies: 0 };
        let mut publishers: Vec<_> = (0..nodes).map(publisher).collect();
        // For each subscriber, the number of messages from each publisher.
        let mut counts = vec![vec![0; nodes]; nodes];
        let (mut random, deadline) = (Rng::with_seed(seed), Deadline::start());
        while counts.iter().flatten().any(|count| *count < MESSAGES) {
            deadline.check("all messages have arrived");
            let node = random.usize(..nodes);
            if seed % 3 != 0 {
                world.shuffle(&mut publishers[node].client, &mut random);
                world.connect();
            }
            publishers[node].step(&world, node, &mut random);
            world.commit();
            for pipe in &mut world.pipes {
                pipe.is_stalled = random.u8(..20) < if pipe.is_stalled { 19 } else { 1 };
                let side = random.usize(..2);
                pipe.deliver(side, random.usize(1..400), world.now_ms);
                pipe.poll(side, world.now_ms);
            }
            subscribers[node].step(&world);
            while let Some(message) = subscribers[node].take() {
                let numbers: Vec<usize> = message.split(':').flat_map(str::parse).collect();
                let count = &mut counts[node][numbers[0]];
                assert_eq!(numbers[1], *count, "seed {seed}: {message} on node {node}");
                *count += 1;
            }
        }
        assert_eq!(world.is_spread(), seed % 3 != 0);
    }
}
