//! What clients see, case by case.

use std::collections::BTreeSet;

use ferric_sharding::{Change, Group, Phase};

use super::{Splitting, UPPER, split, two_groups};
use crate::features::groups::map::{merge_group_map, take_over_group};
use crate::features::groups::record::{change_group, lead_group};
use crate::features::groups::tend_groups;
use crate::node::catalog::catalog_items;
use crate::services::forward::tests::client::Client;
use crate::services::forward::tests::world::{TIMEOUT_MS, World};
use crate::services::versions::version_of;
use crate::state::clients::Transport;
use crate::testing::splits::store_earlier_split;

const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";
pub(super) const SECOND_IS_DOWN: &str =
    "CLUSTERDOWN This node cannot reach a leader of group 8192 (slots 8192-16383)";

fn fill(world: &mut World, count: usize) {
    let pairs: String = (0..count).map(|number| format!(" k{number} v")).collect();
    assert_eq!(Client::socket(world, 0).run(world, &format!("MSET{pairs}")), "OK");
}

/// Nothing arrives from or at this node, also on links that are opened later.
pub(super) fn cut_off(world: &mut World, node: usize, ms: u64) {
    for _ in 0..ms / 100 {
        world.now_ms += 100;
        world.review();
        world.connect();
        for pipe in &mut world.pipes {
            pipe.is_stalled |= (pipe.nodes.0 == node) != (pipe.nodes.1 == node);
            for side in [0, 1, 0] {
                pipe.deliver(side, usize::MAX, world.now_ms);
                pipe.poll(side, world.now_ms);
            }
        }
    }
}

#[test]
fn a_pipeline_across_groups_keeps_the_order_of_its_replies_on_every_node() {
    let (mut world, clients) = two_groups([0, 1, 3]);
    for mut client in clients {
        let commands = "FLUSHALL; INCR a; INCRBY b 5; INCR a; LPUSH b x; ECHO e; MSET c 1 d 2 a 7; \
            MGET d c x a b; NOSUCH; DEL a b x a; EXISTS c d d; DBSIZE; MSET a 1 b";
        let replies = "OK; 1; 5; 2; WRONGTYPE Operation against a key holding the wrong kind of \
            value; e; OK; [2 1 nil 7 5]; ERR unknown command 'NOSUCH', with args beginning with: ; \
            2; 3; 2; ERR wrong number of arguments for 'mset' command";
        assert_eq!(client.run(&mut world, commands), replies);
    }
}

#[test]
fn the_leader_of_a_full_group_forwards_writes_for_other_groups() {
    let (mut world, [mut full, mut other]) = two_groups([0, 2]);
    full.run(&mut world, &format!("SET b {}", "x".repeat(600_000)));
    assert_eq!(full.run(&mut world, "CONFIG SET maxmemory 300000"), "OK");
    for client in [&mut full, &mut other] {
        assert!(client.run(&mut world, "SET c 1").starts_with("OOM"));
        assert!(client.run(&mut world, "MULTI; SET c 1; EXEC").contains("EXECABORT"));
        assert_eq!(client.run(&mut world, "SET a 1"), "OK");
        assert_eq!(client.run(&mut world, "MSET a 2 d 2"), "OK");
        let replies = client.run(&mut world, "MULTI; PUBLISH news x; INCR a; EXEC");
        assert_eq!(replies, "OK; QUEUED; QUEUED; [0 3]");
    }
    assert!(full.run(&mut world, "MSET a 9 c 9").starts_with("OOM"));
    assert_eq!(full.run(&mut world, "MGET a c"), "[3 nil]");
}

#[test]
fn a_full_group_lets_a_write_wait_for_the_next_owner_of_its_slot() {
    let mut world = World::new();
    let mut client = Client::socket(&world, 0);
    client.run(&mut world, &format!("SET b {}", "x".repeat(600_000)));
    assert_eq!(client.run(&mut world, "CONFIG SET maxmemory 300000"), "OK");
    let mut splitting = Splitting::new(&world, 0, UPPER);
    splitting.run_until(&mut world, Splitting::PAUSED);
    assert!(client.run(&mut world, "SET c 1").starts_with("OOM"));
    assert_eq!(client.run(&mut world, "SET a 1"), "(waiting)");
    splitting.run_until(&mut world, Splitting::STEPS);
    assert_eq!(client.receive(&mut world, 1), "OK");
}

#[test]
#[ignore = "slow"]
fn a_forwarded_write_is_not_refused_by_the_limits_of_a_group_that_lacks_its_slot() {
    for refusal in ["NOREPLICAS", "OOM"] {
        let mut world = World::new();
        let [mut single, mut several, mut multi] = [1, 1, 2].map(|it| Client::socket(&world, it));
        single.run(&mut world, &format!("SET b {}", "x".repeat(600_000)));
        if refusal == "OOM" {
            assert_eq!(single.run(&mut world, "CONFIG SET maxmemory 300000"), "OK");
        }
        let mut splitting = Splitting::new(&world, 0, UPPER);
        splitting.run_until(&mut world, Splitting::PAUSED);
        world.set_only_voter((refusal == "NOREPLICAS").then_some(0));
        assert!(single.run(&mut world, "SET c 1").starts_with(refusal));
        assert_eq!(single.run(&mut world, "SET a 1"), "(waiting)");
        assert_eq!(several.run(&mut world, "MSET a 1 d 1"), "(waiting)");
        assert_eq!(multi.run(&mut world, "MULTI; INCR {a}n; EXEC"), "OK; QUEUED; (waiting)");
        splitting.run_until(&mut world, Splitting::STEPS);
        assert_eq!(single.receive(&mut world, 1), "OK");
        assert_eq!(several.receive(&mut world, 1), "OK");
        assert_eq!(multi.receive(&mut world, 1), "[1]");
    }
}

#[test]
fn the_only_voter_of_a_new_group_lets_a_write_for_all_groups_wait() {
    let mut world = World::new();
    fill(&mut world, 5);
    let mut splitting = Splitting::new(&world, 0, UPPER);
    splitting.run_until(&mut world, Splitting::PAUSED - 1);
    world.set_only_voter(Some(3));
    let mut client = Client::socket(&world, 3);
    assert_eq!(client.run(&mut world, "FLUSHALL"), "(waiting)");
    world.set_only_voter(None);
    splitting.run_until(&mut world, Splitting::STEPS);
    world.pass(300);
    assert_eq!(client.receive(&mut world, 1), "OK");
    assert_eq!(client.run(&mut world, "DBSIZE"), "0");
    world.set_only_voter(Some(3));
    assert!(client.run(&mut world, "FLUSHALL").starts_with("NOREPLICAS"));
}

#[test]
fn the_only_voter_of_a_new_group_lets_a_transaction_with_once_wait() {
    let mut world = World::new();
    let mut splitting = Splitting::new(&world, 0, UPPER);
    splitting.run_until(&mut world, Splitting::PAUSED - 1);
    world.set_only_voter(Some(3));
    let mut client = Client::socket(&world, 3);
    let replies = client.run(&mut world, "MULTI; ONCE id 60; INCR a; EXEC");
    assert_eq!(replies, "OK; QUEUED; QUEUED; (waiting)");
    world.set_only_voter(None);
    splitting.run_until(&mut world, Splitting::STEPS);
    world.pass(300);
    assert_eq!(client.receive(&mut world, 1), "[OK 1]");
}

#[test]
fn an_embedded_call_reaches_any_group() {
    let (mut world, []) = two_groups([]);
    for node in [0, 2, 3] {
        let mut client = Client::new(&world, node, Transport::Embedded);
        let replies = client.run(&mut world, "MSET a 1 b 2; GET a; GET b; MGET b a; DBSIZE");
        assert_eq!(replies, "OK; 1; 2; [2 1]; 2");
    }
}

#[test]
fn a_relayed_reply_is_charged_until_its_client_has_it() {
    let (mut world, [mut client]) = two_groups([1]);
    client.run(&mut world, "SETRANGE a 999999 x; SETRANGE b 999999 y");
    let charged = |world: &World| {
        world.servers[1].engine().account().bytes(ferric_engine::account::Purpose::Clients)
    };
    client.send("MGET a b");
    client.step(&world);
    world.servers[1].flush_forwarded();
    (0..20).for_each(|_| world.exchange());
    assert!(charged(&world) > 2_000_000, "{}", charged(&world));
    client.run(&mut world, "PING");
    world.servers[1].dismiss(crate::base::clock::steady_ms());
    assert!(charged(&world) < 1_000_000, "{}", charged(&world));
}

#[test]
fn large_replies_of_several_groups_arrive_whole() {
    let (mut world, [mut client]) = two_groups([1]);
    assert_eq!(
        client.run(&mut world, "SETRANGE a 399999 x; SETRANGE b 399999 y"),
        "400000; 400000"
    );
    let replies = client.run(&mut world, &["GET a; GET b"; 8].join(";"));
    let ends: String = replies.split("; ").filter_map(|reply| reply.chars().last()).collect();
    assert_eq!((ends.as_str(), replies.len()), ("xy".repeat(8).as_str(), 16 * 400_002 - 2));
}

#[test]
fn strict_mode_refuses_reversibly_what_was_only_counted_before() {
    let mut world = World::new();
    let mut client = Client::socket(&world, 1);
    let commands = "SUNION a b; MULTI; SET a 1; SET b 1; EXEC; EVAL return(redis.call('GET','a')) 1 b; \
        SORT x BY w*; MULTI; DBSIZE; EXEC; SWAPDB 1 2; MGET a b; SORT {t}x BY {t}w*; DEL a b";
    let allowed = "[]; OK; QUEUED; QUEUED; [OK OK]; 1; []; OK; QUEUED; [2]; OK; [1 1]; []; 2";
    assert_eq!(client.run(&mut world, commands), allowed);
    let (total, kinds) = world.servers[0].groups().slot_violations();
    let names: Vec<_> = kinds.iter().map(|kind| kind.command.as_str()).collect();
    assert_eq!((total, names.join(" ")), (6, "sunion exec eval sort exec swapdb".into()));
    assert_eq!(kinds[0].reason, "\"a\" and \"b\" have different slots");
    change_group(&world.servers[0], Change::Strict(true)).expect("committed");
    let replies = client.run(&mut world, commands);
    let codes: Vec<_> = replies.split("; ").flat_map(|reply| reply.split(' ').next()).collect();
    let refused =
        "CROSSSLOT OK QUEUED QUEUED CROSSSLOT ERR CROSSSLOT OK QUEUED CROSSSLOT ERR [nil [] 0";
    assert_eq!(codes.join(" "), refused);
    change_group(&world.servers[0], Change::Strict(false)).expect("committed");
    assert_eq!(client.run(&mut world, commands), allowed);
}

#[test]
fn a_repeated_command_is_checked_for_each_of_its_keys() {
    let (mut world, [mut first, mut second]) = two_groups([0, 3]);
    assert_eq!(first.run(&mut world, "INCR b; INCR b; INCR b; INCR a; INCR b"), "1; 2; 3; 1; 4");
    assert_eq!(second.run(&mut world, "GET a; GET b"), "1; 4");
    let replies = first.run(&mut world, "SUNION c c; SUNION c c; SUNION c a");
    assert_eq!(replies, format!("[]; []; {CROSS_SLOT}"));
}

#[test]
fn moving_slots_wait_for_the_handover_while_the_others_are_served() {
    let mut world = World::new();
    let mut clients = [0, 1, 2].map(|node| Client::socket(&world, node));
    assert_eq!(clients[0].run(&mut world, "SET a 1"), "OK");
    let mut splitting = Splitting::new(&world, 0, UPPER);
    splitting.run_until(&mut world, Splitting::PAUSED);
    assert_eq!(clients[0].run(&mut world, "INCR b; INCR a"), "1; (waiting)");
    assert_eq!(clients[1].run(&mut world, "INCR b; DBSIZE"), "2; (waiting)");
    assert_eq!(clients[2].run(&mut world, "INCR b"), "3");
    splitting.run_until(&mut world, Splitting::ACTIVE);
    assert_eq!(clients[0].receive(&mut world, 1), "2");
    assert_eq!(clients[1].receive(&mut world, 1), "2");
}

#[test]
fn a_new_group_without_a_map_does_not_answer_for_the_cluster() {
    let mut world = World::new();
    fill(&mut world, 5);
    let mut splitting = Splitting::new(&world, 0, UPPER);
    splitting.run_until(&mut world, Splitting::PAUSED - 1);
    let mut client = Client::socket(&world, 3);
    assert_eq!(client.run(&mut world, "DBSIZE"), "(waiting)");
    splitting.run_until(&mut world, Splitting::STEPS);
    world.pass(300);
    assert_eq!(client.receive(&mut world, 1), "5");
}

#[test]
fn an_abort_frees_the_slots_that_an_earlier_release_has_frozen() {
    let mut world = World::new();
    let mut client = Client::socket(&world, 1);
    store_earlier_split(&world.servers[0], Phase::Frozen);
    lead_group(&world.servers[0]).expect("readable");
    assert_eq!(client.run(&mut world, "INCR a"), "(waiting)");
    world.pass(TIMEOUT_MS + 200);
    assert!(client.receive(&mut world, 1).starts_with("CLUSTERDOWN The new group 8192 has not"));
    change_group(&world.servers[0], Change::Abort).expect("committed");
    assert_eq!(client.run(&mut world, "INCR a; SUNION x y"), "1; []");
}

#[test]
fn blocked_clients_follow_their_keys_and_watches_end() {
    let mut world = World::new();
    let mut clients = [0, 1, 2, 0, 1].map(|node| Client::socket(&world, node));
    for (client, key) in clients.iter_mut().zip(["a", "d", "b"]) {
        assert_eq!(client.run(&mut world, &format!("BLPOP {key} 0")), "(waiting)");
    }
    for client in &mut clients[3..] {
        assert_eq!(client.run(&mut world, "WATCH {a}w"), "OK");
    }
    split(&mut world);
    let mut pusher = Client::socket(&world, 2);
    assert_eq!(pusher.run(&mut world, "RPUSH a 1; RPUSH d 2; RPUSH b 3"), "1; 1; 1");
    for (client, reply) in clients.iter_mut().zip(["[a 1]", "[d 2]", "[b 3]"]) {
        assert_eq!(client.receive(&mut world, 1), reply);
    }
    for client in &mut clients[3..] {
        assert_eq!(client.run(&mut world, "MULTI; SET {a}w 1; EXEC"), "OK; QUEUED; nil");
    }
}

#[test]
fn a_watch_outlasts_commands_for_other_groups() {
    let (mut world, [mut other]) = two_groups([2]);
    for (node, (key, elsewhere)) in
        [0, 1, 3].into_iter().flat_map(|it| [(it, ("a", "b")), (it, ("b", "a"))])
    {
        let mut client = Client::socket(&world, node);
        let watch = format!("WATCH {key}; DEL {elsewhere}; DEL x y; WATCH {elsewhere}");
        let commit = format!("MULTI; SET {key} 1; EXEC");
        assert!(client.run(&mut world, &watch).ends_with(CROSS_SLOT));
        assert_eq!(client.run(&mut world, &commit), "OK; QUEUED; [OK]");
        client.run(&mut world, &watch);
        assert_eq!(other.run(&mut world, &format!("SET {key} 2")), "OK");
        assert_eq!(client.run(&mut world, &commit), "OK; QUEUED; nil");
    }
}

#[test]
fn keys_that_await_the_trim_are_invisible_and_leave_without_events() {
    let mut world = World::new();
    fill(&mut world, 600);
    let [mut client, mut subscriber] = [0, 1].map(|node| Client::socket(&world, node));
    assert_eq!(client.run(&mut world, "CONFIG SET notify-keyspace-events KEA"), "OK");
    let mut splitting = Splitting::new(&world, 0, UPPER);
    splitting.run_until(&mut world, Splitting::STEPS - 1);
    world.pass(300);
    assert_eq!(subscriber.run(&mut world, "PSUBSCRIBE *"), "[psubscribe * 1]");
    assert_eq!(client.run(&mut world, "DBSIZE"), "600");
    assert_eq!(client.run(&mut world, "KEYS *").split(' ').count(), 600);
    assert_eq!(client.run(&mut world, "FERRICSTORE.GROUP USE 8192"), "OK");
    for _ in 0..20 {
        let key = client.run(&mut world, "RANDOMKEY");
        assert!(ferric_commands::slot::slot_of(key.as_bytes()) >= 8192, "{key}");
    }
    let own: u64 = client.run(&mut world, "DBSIZE").parse().expect("a number");
    splitting.run_until(&mut world, Splitting::STEPS);
    let stored = [0, 3].map(|node| world.servers[node].engine().enter(0).len(0));
    assert_eq!(stored, [600 - own, own]);
    assert_eq!(subscriber.receive(&mut world, 1), "(waiting)");
}

#[test]
#[ignore = "slow"]
fn a_scan_misses_no_key_whenever_the_groups_are_split() {
    for split_at in [0, 3, 9, 20] {
        let mut world = World::new();
        fill(&mut world, 400);
        let (mut client, mut cursor) = (Client::socket(&world, 1), "0".to_owned());
        let mut seen = BTreeSet::new();
        for page in 0.. {
            // The second split leaves the first group with slots on both sides of the new one.
            for (_, slots) in
                [(0, UPPER), (4, "100-4000")].iter().filter(|it| split_at + it.0 == page)
            {
                Splitting::new(&world, 0, slots).run_until(&mut world, Splitting::STEPS);
            }
            let reply = client.run(&mut world, &format!("SCAN {cursor} COUNT 10"));
            let mut words = reply.split(['[', ']', ' ']).filter(|word| !word.is_empty());
            cursor = words.next().expect("a cursor").to_owned();
            assert!(cursor.len() <= 14 && cursor.parse::<u64>().is_ok(), "{reply}");
            seen.extend(words.map(str::to_owned));
            if cursor == "0" {
                break;
            }
        }
        assert_eq!(seen.len(), 400, "split at page {split_at}");
    }
}

#[test]
fn messages_and_invalidations_reach_every_node_once() {
    let (mut world, [mut first, mut second, mut tracker, mut writer]) = two_groups([0, 3, 2, 1]);
    for subscriber in [&mut first, &mut second] {
        subscriber.send("SUBSCRIBE a b");
        assert_eq!(subscriber.receive(&mut world, 2), "[subscribe a 1]; [subscribe b 2]");
    }
    assert_eq!(writer.run(&mut world, "PUBLISH a 1; PUBLISH b 2; PUBSUB NUMSUB a"), "2; 2; [a 2]");
    for subscriber in [&mut first, &mut second] {
        assert_eq!(subscriber.receive(&mut world, 3), "[message a 1]; [message b 2]; (waiting)");
    }
    tracker.run(&mut world, "HELLO 3; CLIENT TRACKING ON; MGET a b");
    tracker.receive(&mut world, 9);
    assert_eq!(writer.run(&mut world, "SET a 1"), "OK");
    assert_eq!(tracker.receive(&mut world, 2), "[invalidate [a]]; (waiting)");
}

#[test]
fn users_settings_scripts_and_functions_apply_to_all_groups_before_the_reply() {
    let (mut world, [mut client]) = two_groups([3]);
    let commands =
        "ACL SETUSER shop on >word ~* +@all; CONFIG SET maxmemory-samples 7; SCRIPT LOAD return(1)";
    let sha = client.run(&mut world, commands).rsplit(' ').next().expect("a digest").to_owned();
    let library = "#!lua\tname=l\nredis.register_function('f',function()return(2)end)";
    assert_eq!(client.run(&mut world, &format!("FUNCTION LOAD {library}")), "l");
    let token = client.run(&mut world, "FERRICSTORE.TOKEN CREATE shop");
    for node in 0..4 {
        let commands = format!(
            "AUTH shop word; AUTH {token}; CONFIG GET maxmemory-samples; EVALSHA {sha} 1 a; \
             EVALSHA {sha} 1 b; FCALL f 1 a; FCALL f 1 b"
        );
        let replies = Client::socket(&world, node).run(&mut world, &commands);
        assert_eq!(replies, "OK; OK; [maxmemory-samples 7]; 1; 1; 2; 2", "node {node}");
    }
}

#[test]
fn a_token_from_before_the_split_is_revoked_for_all_groups() {
    let mut world = World::new();
    let mut client = Client::socket(&world, 1);
    assert_eq!(client.run(&mut world, "ACL SETUSER shop on >word ~* +@all"), "OK");
    let token = client.run(&mut world, "FERRICSTORE.TOKEN CREATE shop");
    split(&mut world);
    assert_eq!(client.run(&mut world, &format!("FERRICSTORE.TOKEN REVOKE {token}")), "1");
    let mut second = Client::socket(&world, 3);
    assert!(second.run(&mut world, &format!("AUTH shop {token}")).starts_with("WRONGPASS"));
    let in_transaction = second.run(&mut world, &format!("MULTI; AUTH shop {token}; EXEC"));
    assert!(in_transaction.contains("WRONGPASS"), "{in_transaction}");
}

#[test]
fn a_group_that_is_down_is_named_and_catches_up_with_the_users() {
    let (mut world, [mut client]) = two_groups([0]);
    assert_eq!(client.run(&mut world, "ACL SETUSER shop on >word; MSET a 1 b 2"), "OK; OK");
    cut_off(&mut world, 3, 3 * TIMEOUT_MS);
    client.send("GET a; GET b; DEL a b; GET b; FLUSHALL; GET b; ACL DELUSER shop");
    let mut replies = Vec::new();
    for _ in 0..50 {
        client.step(&world);
        world.commit();
        cut_off(&mut world, 3, 100);
        replies.extend(std::iter::from_fn(|| client.take()));
    }
    let partly = format!("{SECOND_IS_DOWN}; the other groups may have applied the command");
    assert_eq!(replies, [SECOND_IS_DOWN, "2", SECOND_IS_DOWN, "2", SECOND_IS_DOWN, "2", &partly]);
    world.pipes.retain(|pipe| !pipe.is_stalled);
    world.pass(500);
    assert!(world.servers[3].acl().find(b"shop").is_some());
    (0..2).for_each(|_| tend_groups(&world.servers[3]).expect("copied"));
    assert!(world.servers[3].acl().find(b"shop").is_none());
    assert_eq!(client.run(&mut world, "GET a"), "1");
}

#[test]
fn a_group_that_returns_has_the_current_users_before_it_serves() {
    let (mut world, [mut client]) = two_groups([0]);
    assert_eq!(client.run(&mut world, "ACL SETUSER shop on >word"), "OK");
    world.set_group_lease(3, false);
    world.pass(2 * TIMEOUT_MS);
    assert!(client.run(&mut world, "ACL DELUSER shop").starts_with(SECOND_IS_DOWN));
    world.pass(200);
    assert!(world.servers[3].acl().find(b"shop").is_some());
    crate::begin_leading(&world.servers[3]).expect("it can lead");
    assert!(world.servers[3].acl().find(b"shop").is_none());
}

#[test]
fn attempts_of_a_named_request_stay_in_the_slot_of_their_id() {
    let (mut world, [mut client]) = two_groups([1]);
    let mut attempt = |mark: &str, command: &str| {
        let replies = client.run(&mut world, &format!("MULTI; ONCE {mark}; {command}; EXEC"));
        replies.rsplit("; ").next().expect("replies").to_owned()
    };
    let refusal = "CROSSSLOT The id of ONCE must have the hash tag of the transaction's keys";
    assert_eq!(attempt("{a}1 60 FOR pay", "INCRBY a 10"), "[OK 10]");
    assert_eq!(attempt("{a}1 60 FOR pay", "INCRBY {a}other 20"), "[OK 10]");
    assert_eq!(attempt("{a}1 60 FOR pay", "PING"), "[OK 10]");
    assert!(attempt("{a}1 60 FOR pay", "INCRBY b 20").ends_with(refusal));
    assert!(attempt("2 60 FOR pay KEY a", "INCR b").ends_with(refusal));
    assert_eq!(attempt("2 60 FOR pay KEY b", "INCR b"), "[OK 1]");

    cut_off(&mut world, 3, 3 * TIMEOUT_MS);
    assert_eq!(client.run(&mut world, "FERRICSTORE.ONCE GET 2 pay KEY b"), "[OK 1]");
    assert_eq!(client.run(&mut world, "FERRICSTORE.ONCE GET 2 pay b"), "ERR syntax error");
    world.pipes.retain(|pipe| !pipe.is_stalled);
    world.pass(500);
    assert_eq!(client.run(&mut world, "FERRICSTORE.ONCE GET {a}1 pay"), "[OK 10]");
}

#[test]
fn a_group_that_has_been_replaced_serves_nothing_until_it_takes_over_again() {
    let (mut world, [mut client]) = two_groups([3]);
    assert_eq!(client.run(&mut world, "SET a 1"), "OK");
    let (server, mut map) = (world.servers[3].clone(), world.servers[3].groups().group_map());
    let own = map.group(8192).expect("the second group").clone();
    assert!(map.take_over(map.family, Group { cluster: 77, members: Vec::new(), ..own }));
    merge_group_map(&server, &map).expect("the same cluster");
    world.pass(100);
    assert!(tend_groups(&server).is_err_and(|why| why.contains("taken the place of group 8192")));
    client.send("GET a");
    client.step(&world);
    world.pass(100);
    assert_eq!(client.take(), None);

    take_over_group(&server, &map, &catalog_items(&server)).expect("it leads");
    assert_eq!(client.run(&mut world, "GET b"), "1");
}

#[test]
fn once_finds_the_reply_from_before_the_split() {
    let mut world = World::new();
    let mut client = Client::socket(&world, 1);
    let commands = "ONCE one 60 INCR a; ONCE two 60 INCR b";
    assert_eq!(client.run(&mut world, commands), "1; 1");
    split(&mut world);
    assert_eq!(client.run(&mut world, &format!("{commands}; MGET a b")), "1; 1; [1 1]");
}

#[test]
fn commands_about_one_log_need_a_chosen_group() {
    let (mut world, [mut client]) = two_groups([1]);
    let refusal = "ERR DEBUG acts on one group; choose it with FERRICSTORE.GROUP USE";
    assert_eq!(client.run(&mut world, "MSET a 1 d 1 b 1; DEBUG DIGEST"), format!("OK; {refusal}"));
    let commands = "FERRICSTORE.GROUP USE 8192; DBSIZE; GET b; FERRICSTORE.EXPORT redis-7; \
        FERRICSTORE.GROUP USE 5; FERRICSTORE.GROUP USE 0; FLUSHALL; RESET; DBSIZE";
    let replies = "OK; 2; 1; ERR send this command to a node of group 8192; ERR no such group; see \
        FERRICSTORE.GROUP LIST; OK; OK; RESET; 2";
    assert_eq!(client.run(&mut world, commands), replies);
}

#[test]
fn the_redis_cluster_port_redirects_and_answers_for_its_own_group() {
    let (mut world, [mut ordinary]) = two_groups([1]);
    assert_eq!(ordinary.run(&mut world, "MSET a 1 d 1 b 1"), "OK");
    let mut client = Client::in_cluster_mode(&world, 0);
    let replies = client.run(&mut world, "GET b; GET a; DBSIZE; SCAN 0; READONLY; GET a");
    assert_eq!(replies, "1; MOVED 15495 host:7003; 1; [0 [b]]; OK; MOVED 15495 host:7003");
    let slots = client.run(&mut world, "CLUSTER SLOTS");
    assert!(
        slots.starts_with("[[0 8191 [") && slots.contains("[8192 16383 [host 7003 "),
        "{slots}"
    );
}

#[test]
fn a_cached_value_has_no_version_once_its_slot_has_moved() {
    let mut world = World::new();
    assert_eq!(Client::socket(&world, 0).run(&mut world, "MSET a 1 b 1"), "OK");
    let versions =
        |world: &World| [b"a", b"b"].map(|key| version_of(&world.servers[0], 0, key).is_some());
    assert_eq!(versions(&world), [true, true]);
    Splitting::new(&world, 0, UPPER).run_until(&mut world, Splitting::ACTIVE);
    assert_eq!(versions(&world), [false, true]);
}

#[test]
fn a_node_connects_to_the_followers_of_another_group_only_for_its_subscribers() {
    let (mut world, [mut client]) = two_groups([3]);
    let peers = |world: &World| world.servers[3].group_peers().len();
    assert_eq!(peers(&world), 1);
    client.run(&mut world, "SUBSCRIBE a");
    assert_eq!(peers(&world), 3);
    drop(client);
    world.pass(100);
    assert_eq!(peers(&world), 1);
}

#[test]
fn each_leader_audits_the_forwarded_commands_that_it_applies() {
    let (mut world, [mut client]) = two_groups([1]);
    client.run(&mut world, "ACL SETUSER u on >p +@all; AUTH u p");
    world.servers.iter().for_each(|server| server.audit().turn_on());
    assert_eq!(client.run(&mut world, "FLUSHALL"), "OK");
    let address = format!("addr={} ", client.session.client().address());
    for (node, count) in [(0, 1), (1, 0), (2, 0), (3, 1)] {
        let events = world.servers[node].audit().take();
        assert_eq!(events.len(), count, "{node}: {events:?}");
        for event in events {
            let is_named = event.text.starts_with("ran flushall user=\"u\"");
            assert!(is_named && event.text.contains(&address), "{event:?}");
        }
    }
}
