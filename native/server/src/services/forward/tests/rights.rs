//! What a user's open connections receive, on the leader and on other nodes.

use std::sync::Arc;

use super::behaviour::start;
use super::client::Client;
use super::groups::two_groups;
use super::world::World;
use crate::services::tokens::review::review;

const WRITES: &str = "SET hidden 1; SELECT 1; SET shown 1";

#[test]
fn notifications_and_invalidations_leave_out_other_databases() {
    for (node, rules) in [(0, "+@all &* db=1"), (1, "+@all &* ~* db=1"), (1, "(+@all &* db=1)")] {
        let (mut world, [mut admin, mut subscriber, mut cache]) = start([0, node, node]);
        let setup = format!("ACL SETUSER u on >p {rules}; CONFIG SET notify-keyspace-events E$");
        assert_eq!(admin.run(&mut world, &setup), "OK; OK");
        subscriber.run(&mut world, "AUTH u p; PSUBSCRIBE *");
        cache.run(&mut world, "HELLO 3 AUTH u p; CLIENT TRACKING ON BCAST");
        admin.run(&mut world, WRITES);
        let event = "[pmessage * __keyevent@1__:set shown]; (waiting)";
        assert_eq!(subscriber.receive(&mut world, 2), event, "{rules}");
        assert_eq!(cache.receive(&mut world, 2), "[invalidate [shown]]; (waiting)", "{rules}");
    }
}

#[test]
fn a_user_reads_and_resets_only_the_slow_log_of_its_databases() {
    let (mut world, [mut admin, mut user]) = start([0, 0]);
    admin.run(&mut world, "ACL SETUSER u on >p +@all db=1; CONFIG SET slowlog-log-slower-than 0");
    admin.run(&mut world, WRITES);
    let logs = user.run(&mut world, "AUTH u p; SLOWLOG GET -1; COMMANDLOG GET -1 SLOW");
    assert_eq!((logs.matches("shown").count(), logs.contains("hidden")), (2, false), "{logs}");
    assert_eq!(user.run(&mut world, "SLOWLOG RESET; SLOWLOG LEN"), "OK; 0");
    assert!(admin.run(&mut world, "SLOWLOG GET -1").contains("hidden"));
}

#[test]
fn a_stream_ends_on_every_node_when_its_user_could_no_longer_open_it() {
    let (mut world, [mut admin]) = two_groups([1]);
    for (stream, rule) in [
        ("MONITOR", "-monitor"),
        ("MONITOR", "db=1"),
        ("MONITOR", "off"),
        ("SUBSCRIBE a", "-subscribe"),
        ("PSUBSCRIBE a*", "-psubscribe"),
        ("SSUBSCRIBE a", "-@pubsub"),
        ("CLIENT TRACKING ON BCAST", "-client|tracking"),
    ] {
        assert_eq!(admin.run(&mut world, "ACL SETUSER u reset on >p +@all &*"), "OK");
        let mut connect = |node, commands: &str| {
            let mut client = Client::socket(&world, node);
            client.run(&mut world, commands);
            client
        };
        let streams = [0, 2, 3].map(|node| connect(node, &format!("AUTH u p; {stream}")));
        let others = [connect(2, "AUTH u p"), connect(2, stream)];
        for (rule, ends) in [("-get resetpass", false), (rule, true)] {
            assert_eq!(admin.run(&mut world, &format!("ACL SETUSER u {rule}")), "OK");
            world.pass(200);
            let closed = streams.each_ref().map(|it| it.session.is_closing());
            assert_eq!(closed, [ends; 3], "{stream}, {rule}");
            assert!(!others.iter().any(|it| it.session.is_closing()), "{stream}, {rule}");
        }
    }
}

fn review_tokens(world: &mut World, node: usize) {
    let server = Arc::clone(&world.servers[node]);
    let mut exchanges = 0..100;
    let mut wait = || {
        world.exchange();
        exchanges.next().is_some()
    };
    assert_eq!(review(&server, &mut wait), Ok(()));
}

#[test]
fn the_end_of_a_token_closes_only_its_own_connections_on_every_node() {
    let (mut world, [mut admin]) = two_groups([1]);
    for node in [0, 2, 3] {
        for (change, reply) in [("FERRICSTORE.TOKEN REVOKE $", "1"), ("ACL SETUSER u <first", "OK")]
        {
            admin.run(&mut world, "ACL SETUSER u reset on +@all &*");
            let [(token, ended), (_, kept)] = ["first", "second"].map(|password| {
                admin.run(&mut world, &format!("ACL SETUSER u >{password}"));
                let token = admin.run(&mut world, "FERRICSTORE.TOKEN CREATE u");
                let mut client = Client::socket(&world, node);
                let replies = client.run(&mut world, &format!("AUTH {token}; SUBSCRIBE a"));
                assert_eq!(replies, "OK; [subscribe a 1]");
                (token, client)
            });
            assert_eq!(admin.run(&mut world, &change.replace('$', &token)), reply);
            assert!(node != 0 || ended.session.is_closing(), "the leader needs no review");
            review_tokens(&mut world, node);
            assert!(ended.session.is_closing() && !kept.session.is_closing(), "{node}: {change}");
        }
    }
}
