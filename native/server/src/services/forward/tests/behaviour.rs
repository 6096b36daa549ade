//! The behavior that clients of a follower see, case by case. Node 0 leads at first.

use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use ferric_engine::Durability;

use super::client::Client;
use super::world::{TIMEOUT_MS, World};
use crate::state::clients::Transport;
use crate::state::tracking::{Sending, Written};

const DOWN: &str = "CLUSTERDOWN This node cannot reach a leader";

/// A world, with a client on each of these nodes.
pub(super) fn start<const N: usize>(nodes: [usize; N]) -> (World, [Client; N]) {
    let world = World::new();
    let clients = nodes.map(|node| Client::socket(&world, node));
    (world, clients)
}

/// The leader runs and commits what node 1 has sent, and the link breaks before the reply.
pub(super) fn lose_reply(world: &mut World) {
    world.pipe(1, 0).poll(0, 0);
    world.pipe(1, 0).deliver(1, usize::MAX, 0);
    world.commit();
    world.pipe(1, 0).ends = Default::default();
    world.connect();
}

pub(super) fn cut_off(world: &mut World, node: usize) {
    for pipe in &mut world.pipes {
        pipe.is_stalled |= pipe.nodes.0 == node || pipe.nodes.1 == node;
    }
}

#[test]
fn replies_keep_their_order_among_local_and_refused_commands() {
    let (mut world, [mut client]) = start([1]);
    let replies = client.run(&mut world, "SET a 1; ECHO e; INCR a; GET; GET a; SELECT 1; GET a");
    assert_eq!(replies, "OK; e; 2; ERR wrong number of arguments for 'get' command; 2; OK; nil");
    client.send(
        "CLIENT REPLY SKIP; INCR n; INCR n; CLIENT REPLY OFF; INCR n; CLIENT REPLY ON; GET n",
    );
    assert_eq!(client.receive(&mut world, 3), "2; OK; 3");
}

#[test]
fn a_protocol_error_is_answered_after_the_commands_before_it() {
    for is_declined in [false, true] {
        let (mut world, [mut client]) = start([1]);
        let progress = world.servers[1].execute(
            &mut client.session,
            b"INCR n\r\n*x\r\n",
            &mut Vec::new(),
            true,
        );
        client.proceed(&progress.next, b"");
        if is_declined {
            world.change_leader(2, true);
        }
        let replies = client.receive(&mut world, 2);
        assert_eq!(replies, "1; ERR Protocol error: invalid multibulk length; (closed)");
    }
}

#[test]
fn save_stays_on_a_follower_that_has_an_rdb_file() {
    let dir = ferric_test_support::TempDir::new();
    std::fs::write(dir.path().join("dump.rdb"), "").expect("written");
    let mut world = World::in_directory(Durability::Quorum, dir.path().display().to_string());
    let reply = Client::socket(&world, 1).run(&mut world, "SAVE");
    assert!(reply.starts_with("LOADING"), "its store is closed here: {reply}");
}

#[test]
fn commands_about_a_node_stay_there_also_in_a_transaction() {
    let (mut world, [mut leader, mut client]) = start([0, 1]);
    client.send("MULTI; INCR a; CLIENT SETNAME me; SELECT 2; RPUSH l x; LRANGE l 0 -1; EXEC");
    assert!(client.receive(&mut world, 7).ends_with("; [1 OK OK 1 [x]]"));
    assert_eq!(client.run(&mut world, "CLIENT GETNAME; LLEN l"), "me; 1");
    assert!(!leader.run(&mut world, "CLIENT LIST").contains("name=me"));
    assert!(client.run(&mut world, "BGSAVE").starts_with("LOADING"), "its store is closed here");
    let set = "CONFIG SET notify-keyspace-events Kl maxmemory-clients 77000000";
    let get = "CONFIG GET notify-keyspace-events; CONFIG GET maxmemory-clients";
    assert_eq!(client.run(&mut world, set), "OK");
    assert_eq!(
        client.run(&mut world, get),
        "[notify-keyspace-events lK]; [maxmemory-clients 77000000]"
    );
    assert_eq!(leader.run(&mut world, get), "[notify-keyspace-events lK]; [maxmemory-clients 0]");
}

#[test]
fn a_client_returns_to_its_database_after_a_transaction_has_selected_another() {
    let (mut world, [mut leader, mut client]) = start([0, 1]);
    assert!(client.run(&mut world, "MULTI; SELECT 1; SET a 1; EXEC").ends_with("; [OK OK]"));
    assert_eq!(client.run(&mut world, "SELECT 0; SET b 2"), "OK; OK");
    assert_eq!(leader.run(&mut world, "GET b; SELECT 1; GET a; GET b"), "2; OK; 1; nil");
}

#[test]
fn users_and_tokens_work_on_a_follower_at_once() {
    let (mut world, [mut admin, mut user]) = start([1, 2]);
    assert_eq!(admin.run(&mut world, "ACL SETUSER u on >secret +@all ~u:*"), "OK");
    let token = admin.run(&mut world, "FERRICSTORE.TOKEN CREATE u");
    assert_eq!(user.run(&mut world, &format!("AUTH {token}; ACL WHOAMI; SET u:1 x")), "OK; u; OK");
    let script = user.run(&mut world, "EVAL return(redis.call('GET','other')) 0");
    assert!(
        script.contains("No permissions to access a key"),
        "the leader applies the user's rules: {script}"
    );
    assert!(admin.run(&mut world, "AUTH u wrong").starts_with("WRONGPASS"));
    assert_eq!(user.run(&mut world, "ACL DELUSER u"), "1; (closed)");
}

#[test]
fn database_rules_apply_to_forwarded_commands() {
    let (mut world, [mut admin, mut user]) = start([0, 1]);
    assert_eq!(admin.run(&mut world, "ACL SETUSER u on >secret +@all ~* db=1"), "OK");
    let denied = "NOPERM No permissions to access database";
    assert_eq!(user.run(&mut world, "AUTH u secret; GET k"), format!("OK; {denied}"));
    let transaction = user.run(&mut world, "MULTI; SELECT 1; SET k x; EXEC");
    assert_eq!(transaction, "OK; QUEUED; QUEUED; [OK OK]");
    assert_eq!(user.run(&mut world, "GET k; MOVE k 0"), format!("x; {denied}"));
    let script = user.run(&mut world, "EVAL redis.call('SELECT',0) 0");
    assert!(script.contains("No permissions to access database"), "{script}");
}

#[test]
fn a_login_with_outdated_users_does_not_outlast_the_partition() {
    let (mut world, [mut admin, mut early]) = start([0, 1]);
    assert_eq!(admin.run(&mut world, "ACL SETUSER u on >old +@all ~*"), "OK");
    world.exchange();
    cut_off(&mut world, 1);
    assert_eq!(admin.run(&mut world, "ACL SETUSER u <old >new"), "OK");
    world.pass(TIMEOUT_MS + 200);
    let mut late = [(); 3].map(|()| Client::socket(&world, 1));
    for client in &mut late {
        assert_eq!(client.run(&mut world, "AUTH u old; GET a"), format!("OK; {DOWN}"));
    }
    assert_eq!(early.run(&mut world, "MULTI; AUTH u old; EXEC"), "OK; QUEUED; [OK]");
    world.connect();
    world.exchange();
    assert_eq!(late[0].run(&mut world, "GET a"), "(closed)");
    assert_eq!(late[1].run(&mut world, "CONFIG GET port"), "(closed)");
    assert!(late[2].run(&mut world, "AUTH u wrong").starts_with("WRONGPASS"));
    assert_eq!(late[2].run(&mut world, "ACL WHOAMI"), "default");
    assert_eq!(early.run(&mut world, "GET a"), "(closed)");
}

#[test]
fn a_login_on_a_node_that_was_cut_off_stays_if_the_users_were_current() {
    let (mut world, [mut admin, mut user]) = start([0, 1]);
    assert_eq!(admin.run(&mut world, "ACL SETUSER u on >secret +@all ~*"), "OK");
    world.exchange();
    cut_off(&mut world, 1);
    world.pass(TIMEOUT_MS + 200);
    assert_eq!(user.run(&mut world, "AUTH u secret"), "OK");
    world.connect();
    world.exchange();
    assert_eq!(user.run(&mut world, "ACL WHOAMI"), "u");
    assert_eq!(admin.run(&mut world, "ACL SETUSER other on"), "OK");
    world.exchange();
    assert_eq!(user.run(&mut world, "ACL WHOAMI; GET a"), "u; nil");
}

#[test]
fn a_leader_without_its_read_lease_confirms_no_login() {
    let (mut world, [mut admin, mut user]) = start([0, 1]);
    assert_eq!(admin.run(&mut world, "ACL SETUSER u on >secret +@all ~*"), "OK");
    world.has_read_lease.store(false, SeqCst);
    assert_eq!(user.run(&mut world, "AUTH u secret"), "(waiting)");
    world.has_read_lease.store(true, SeqCst);
    assert_eq!(user.receive(&mut world, 1), "OK");
}

#[test]
fn a_lost_reply_repeats_a_read_but_never_a_write() {
    let (mut world, [mut reader, mut writer]) = start([1, 1]);
    let mut embedded = Client::new(&world, 1, Transport::Embedded);
    for (client, command) in
        [(&mut reader, "GET n"), (&mut writer, "INCR n"), (&mut embedded, "INCR n")]
    {
        client.send(command);
        client.step(&world);
    }
    lose_reply(&mut world);
    assert_eq!(writer.receive(&mut world, 1), "1");
    assert_eq!(embedded.receive(&mut world, 1), "2");
    assert_eq!(reader.receive(&mut world, 1), "2");
    assert_eq!(embedded.run(&mut world, "GET n"), "2");
}

#[test]
fn a_watch_holds_on_a_follower_and_fails_after_a_change_of_leader() {
    let (mut world, mut clients) = start([0, 1, 2]);
    let transaction = "MULTI; INCR a; EXEC";
    assert_eq!(clients[1].run(&mut world, "WATCH a; MULTI; INCR a; EXEC"), "OK; OK; QUEUED; [1]");
    assert_eq!(clients[1].run(&mut world, "WATCH a; INCR a"), "OK; 2");
    assert_eq!(clients[1].run(&mut world, transaction), "OK; QUEUED; nil");
    assert_eq!(clients[1].run(&mut world, "WATCH a; UNWATCH; INCR a"), "OK; OK; 3");
    assert_eq!(clients[1].run(&mut world, transaction), "OK; QUEUED; [4]");
    for client in &mut clients {
        assert_eq!(client.run(&mut world, "WATCH a; MULTI; INCR a"), "OK; OK; QUEUED");
    }
    world.change_leader(1, true);
    for client in &mut clients {
        assert_eq!(client.run(&mut world, "EXEC; GET a"), "nil; 4");
    }
}

#[test]
fn subscribers_scripts_and_monitors_follow_the_leader() {
    let (mut world, [mut client, mut monitor]) = start([2, 1]);
    let mut subscribers = [0, 1, 2].map(|node| Client::socket(&world, node));
    for subscriber in &mut subscribers {
        assert_eq!(subscriber.run(&mut world, "SUBSCRIBE c"), "[subscribe c 1]");
    }
    let digest = client.run(&mut world, "SCRIPT LOAD return(7)");
    assert_eq!(monitor.run(&mut world, "MONITOR"), "OK");
    for leader in [1, 2, 0] {
        world.change_leader(leader, true);
        let commands = format!("PUBLISH c {leader}; PUBSUB NUMSUB c; EVALSHA {digest} 0");
        assert_eq!(client.run(&mut world, &commands), "3; [c 3]; 7");
        for subscriber in &mut subscribers {
            assert_eq!(subscriber.receive(&mut world, 1), format!("[message c {leader}]"));
        }
        let shown = monitor.receive(&mut world, 3);
        assert!(
            shown.contains(&format!(r#"[0 127.0.0.1:7002] "PUBLISH" "c" "{leader}""#)),
            "{shown}"
        );
    }
}

#[test]
fn a_script_that_only_a_follower_has_reaches_the_next_leader() {
    let (mut world, [mut client]) = start([1]);
    world.pipe(2, 0).is_stalled = true;
    let digest = client.run(&mut world, "SCRIPT LOAD return(7)");
    world.depose(false);
    // An election takes longer than a message between two nodes.
    world.pass(200);
    world.elect(2);
    world.exchange();
    assert_eq!(client.run(&mut world, &format!("EVALSHA {digest} 0")), "7");
}

#[test]
fn the_leaders_pause_continues_on_the_next_leader_until_it_is_ended_there() {
    for is_planned in [true, false] {
        let (mut world, [mut old, mut writer, mut new]) = start([0, 1, 2]);
        assert_eq!(old.run(&mut world, "CLIENT PAUSE 600000 WRITE"), "OK");
        world.exchange();
        world.change_leader(2, is_planned);
        assert_eq!(writer.run(&mut world, "SET k 1"), "(waiting)");
        assert_eq!(new.run(&mut world, "GET k; CLIENT UNPAUSE"), "nil; OK");
        assert_eq!(writer.receive(&mut world, 1), "OK");
        assert_eq!(Client::socket(&world, 0).run(&mut world, "INCR k"), "2");
    }
}

#[test]
fn an_invalidation_follows_the_value_that_it_invalidates() {
    let (mut world, [mut writer, mut reader]) = start([0, 1]);
    reader.run(&mut world, "HELLO 3");
    assert_eq!(reader.run(&mut world, "CLIENT TRACKING ON NOLOOP; GET k; SET k 1"), "OK; nil; OK");
    reader.send("GET k");
    reader.step(&world);
    world.exchange();
    assert_eq!(writer.run(&mut world, "SET k 2"), "OK");
    world.exchange();
    assert_eq!(reader.receive(&mut world, 3), "[invalidate [k]]; 1; [invalidate [k]]");
    world.change_leader(2, false);
    assert_eq!(reader.receive(&mut world, 1), "[invalidate nil]");
}

#[test]
fn an_invalidation_is_repeated_after_a_read_that_the_leader_has_paused() {
    let (mut world, [mut admin, mut reader]) = start([0, 1]);
    reader.run(&mut world, "HELLO 3");
    assert_eq!(reader.run(&mut world, "CLIENT TRACKING ON"), "OK");
    assert_eq!(admin.run(&mut world, "CLIENT PAUSE 600000 WRITE"), "OK");
    reader.send("PFCOUNT k");
    assert_eq!(reader.receive(&mut world, 1), "(waiting)");
    world.servers[1].tracking().invalidate_all(Sending::now(world.servers[1].config()));
    assert_eq!(reader.receive(&mut world, 2), "[invalidate nil]; (waiting)");
    assert_eq!(admin.run(&mut world, "CLIENT UNPAUSE"), "OK");
    assert_eq!(reader.receive(&mut world, 2), "0; [invalidate [k]]");
}

#[test]
fn invalidations_are_not_repeated_key_by_key_for_each_of_many_scripts() {
    let (mut world, [mut writer, mut reader]) = start([0, 1]);
    reader.run(&mut world, "HELLO 3; CLIENT TRACKING ON BCAST");
    reader.send(&["EVAL_RO return(7) 0"; 10].join("; "));
    reader.step(&world);
    let pairs: Vec<_> = (0..400).map(|number| format!("k{number} 1")).collect();
    assert_eq!(writer.run(&mut world, &format!("MSET {}", pairs.join(" "))), "OK");
    world.exchange();
    let received = reader.receive(&mut world, 1 + 10 + 2 * 400 + 8);
    assert_eq!(received.matches("7; [invalidate nil]").count(), 8);
}

#[test]
fn a_forwarded_reply_follows_the_invalidations_of_the_write_that_it_shows() {
    let (mut world, [mut writer, mut reader]) = start([0, 1]);
    reader.run(&mut world, "HELLO 3; CLIENT TRACKING ON; GET a");
    reader.send("GET b; GET other");
    reader.step(&world);
    writer.send("MSET a 1 b 1");
    writer.step(&world);
    let expected = "[invalidate [a]]; [invalidate [b]]; 1; [invalidate [b]]; nil";
    assert_eq!(reader.receive(&mut world, 5), expected);
}

#[test]
fn a_pause_or_kill_on_a_follower_waits_for_a_write_that_it_has_forwarded() {
    for (command, reply) in [("CLIENT PAUSE 600000 WRITE", "OK"), ("CLIENT KILL TYPE normal", "1")]
    {
        let (mut world, [mut writer, mut admin, mut reader]) = start([1, 1, 0]);
        world.pipe(1, 0).is_stalled = true;
        assert_eq!(writer.run(&mut world, "SET k 1"), "(waiting)");
        assert_eq!(admin.run(&mut world, command), "(waiting)");
        drop(writer);
        assert_eq!(admin.receive(&mut world, 1), "(waiting)");
        world.pipe(1, 0).is_stalled = false;
        assert_eq!(admin.receive(&mut world, 1), reply);
        assert_eq!(reader.run(&mut world, "GET k"), "1");
    }
}

#[test]
fn a_round_that_waits_for_its_reader_does_not_write_during_a_pause() {
    let (mut world, [mut writer, mut admin, mut reader]) = start([1, 1, 0]);
    reader.run(&mut world, "SETRANGE long 50000 x");
    writer.send(&format!("SET k before{}; SET k after", "; GET long".repeat(60)));
    writer.step(&world);
    (0..60).for_each(|_| world.exchange());
    assert_eq!(admin.run(&mut world, "CLIENT PAUSE 600000 WRITE"), "OK");
    assert!(writer.receive(&mut world, 62).ends_with("x; (waiting)"));
    assert_eq!(reader.run(&mut world, "GET k"), "before");
    admin.run(&mut world, "CLIENT UNPAUSE");
    assert_eq!(writer.receive(&mut world, 1), "OK");
}

#[test]
fn a_closed_connection_keeps_its_keys_until_the_leader_has_ended_its_round() {
    let (mut world, [mut closed, mut later]) = start([1, 1]);
    world.pipe(1, 0).is_stalled = true;
    assert_eq!(closed.run(&mut world, "SET k old"), "(waiting)");
    drop(closed);
    assert_eq!(later.run(&mut world, "SET k new GET"), "(waiting)");
    assert!(!later.session.awaits_round());
    world.pipe(1, 0).is_stalled = false;
    assert_eq!(later.receive(&mut world, 1), "old");
}

#[test]
fn a_follower_answers_busy_behind_the_slow_script_of_a_closed_connection() {
    let (mut world, [mut closed, mut later]) = start([1, 1]);
    assert_eq!(later.run(&mut world, "CONFIG SET busy-reply-threshold 0"), "OK");
    world.pipe(1, 0).is_stalled = true;
    assert_eq!(closed.run(&mut world, "EVAL return(1) 0"), "(waiting)");
    drop(closed);
    let reply = later.run(&mut world, "GET k");
    assert!(reply.contains("BUSY") && reply.contains("SCRIPT KILL"), "{reply}");
}

#[test]
fn a_forwarded_read_follows_the_invalidation_of_its_clients_own_write() {
    let (mut world, [mut client]) = start([1]);
    client.run(&mut world, "HELLO 3; CLIENT TRACKING ON; GET k");
    client.send("SET k 1; GET k");
    assert_eq!(client.receive(&mut world, 3), "OK; [invalidate [k]]; 1");
}

#[test]
fn the_reply_to_a_blocked_read_is_invalidated() {
    let (mut world, [mut writer, mut reader]) = start([0, 1]);
    reader.run(&mut world, "HELLO 3");
    let commands = "CLIENT TRACKING ON; XREAD BLOCK 0 STREAMS s $";
    assert_eq!(reader.run(&mut world, commands), "OK; (waiting)");
    // As when the invalidation of the XADD arrives while the reply still waits for the log.
    let written = Written { key: b"s", db: Some(0), by: None, known: false };
    world.servers[1].tracking().invalidate(&[written], Sending::now(world.servers[1].config()));
    assert_eq!(reader.receive(&mut world, 1), "[invalidate [s]]");
    assert_eq!(writer.run(&mut world, "XADD s 1-1 f v"), "1-1");
    assert_eq!(reader.receive(&mut world, 2), "s=[[1-1 [f v]]]; [invalidate [s]]");
}

#[test]
fn an_undeclared_key_that_a_script_reads_is_tracked_on_a_follower() {
    for (mode, expected) in [("ON", "[invalidate [k]]"), ("ON OPTIN", "(waiting)")] {
        let (mut world, [mut writer, mut reader]) = start([0, 1]);
        reader.run(&mut world, &format!("HELLO 3; CLIENT TRACKING {mode}"));
        assert_eq!(reader.run(&mut world, "EVAL_RO return(redis.call('EXISTS','k')) 0"), "0");
        assert_eq!(writer.run(&mut world, "SET k 1"), "OK");
        assert_eq!(reader.receive(&mut world, 1), expected);
    }
}

#[test]
fn a_read_within_once_is_tracked_on_a_follower() {
    let (mut world, [mut writer, mut reader]) = start([0, 1]);
    reader.run(&mut world, "HELLO 3");
    assert_eq!(reader.run(&mut world, "CLIENT TRACKING ON; ONCE a 60 GET k"), "OK; nil");
    assert_eq!(writer.run(&mut world, "SET k 1"), "OK");
    assert_eq!(reader.receive(&mut world, 1), "[invalidate [k]]");
}

#[test]
fn blocked_clients_of_all_nodes_survive_a_transfer_and_miss_nothing() {
    let (mut world, mut readers) = start([0, 1, 2]);
    for reader in &mut readers {
        assert_eq!(reader.run(&mut world, "XREAD BLOCK 0 STREAMS s $"), "(waiting)");
    }
    world.change_leader(1, true);
    // Before any of them has been sent again, so `$` must not be resolved a second time.
    assert_eq!(Client::socket(&world, 1).run(&mut world, "XADD s 1-1 f v"), "1-1");
    for reader in &mut readers {
        assert_eq!(reader.receive(&mut world, 1), "[[s [[1-1 [f v]]]]]");
    }
}

#[test]
fn client_unblock_and_a_hang_up_reach_the_leader() {
    let (mut world, [mut admin, mut worker]) = start([1, 1]);
    assert_eq!(worker.run(&mut world, "BLPOP jobs 0"), "(waiting)");
    assert!(admin.run(&mut world, "INFO clients").contains("blocked_clients:1"));
    let unblock = format!("CLIENT UNBLOCK {} ERROR", worker.session.id());
    assert_eq!(admin.run(&mut world, &unblock), "1");
    assert!(worker.receive(&mut world, 1).starts_with("UNBLOCKED"));
    assert_eq!(worker.run(&mut world, "BLPOP jobs 0"), "(waiting)");
    drop(worker);
    assert_eq!(admin.run(&mut world, "RPUSH jobs job; LLEN jobs"), "1; 1");
}

#[test]
fn a_partitioned_node_gets_no_job_and_notifies_its_clients() {
    let (mut world, [mut producer, mut worker, mut subscriber, mut idle]) = start([0, 1, 1, 1]);
    assert_eq!(subscriber.run(&mut world, "SUBSCRIBE c"), "[subscribe c 1]");
    assert_eq!(worker.run(&mut world, "BLPOP jobs 0"), "(waiting)");
    cut_off(&mut world, 1);
    world.pass(1500);
    assert_eq!(producer.run(&mut world, "RPUSH jobs job; LLEN jobs"), "1; 1");
    world.pass(TIMEOUT_MS);
    assert_eq!(worker.receive(&mut world, 1), "(closed)");
    assert_eq!(subscriber.receive(&mut world, 1), "(closed)");
    assert_eq!(idle.run(&mut world, "GET a; ECHO here"), format!("{DOWN}; here"));
    world.connect();
    world.exchange();
    assert_eq!(idle.run(&mut world, "LPOP jobs"), "job");
}

#[test]
fn a_client_that_reads_nothing_holds_up_only_itself() {
    let (mut world, [mut slow, mut other]) = start([1, 1]);
    assert_eq!(other.run(&mut world, "SETRANGE large 599999 x"), "600000");
    slow.send(&format!("{}INCR n", "GET large; ".repeat(8)));
    slow.step(&world);
    world.pass(2000);
    assert_eq!(other.run(&mut world, "GET n"), "nil");
    assert!(slow.receive(&mut world, 9).ends_with("x; 1"));
}

#[test]
fn wait_does_not_vouch_for_writes_that_a_failed_leader_may_have_lost() {
    let mut world = World::with(Durability::Async { interval: Duration::from_secs(3600) });
    let mut client = Client::socket(&world, 2);
    assert_eq!(client.run(&mut world, "SET a 1"), "OK");
    world.change_leader(1, true);
    assert_eq!(client.run(&mut world, "WAIT 0 0; GET a; SET a 2"), "0; 1; OK");
    world.change_leader(0, false);
    assert!(client.run(&mut world, "WAIT 0 0").contains("may have been lost"));
}

#[test]
fn a_follower_refuses_a_transaction_that_changes_the_connection_before_a_data_command() {
    let (mut world, [mut leader, mut client]) = start([0, 1]);
    assert_eq!(leader.run(&mut world, "ACL SETUSER u on >p +@all ~u:*"), "OK");
    for (command, name) in [
        ("AUTH u p", "AUTH"),
        ("HELLO 3", "HELLO"),
        ("CLIENT TRACKING ON", "CLIENT TRACKING"),
        ("SUBSCRIBE c", "SUBSCRIBE"),
    ] {
        let replies = client.run(&mut world, &format!("MULTI; {command}; SET a 1; EXEC"));
        let refusal = "OK; QUEUED; QUEUED; EXECABORT Transaction discarded because a follower";
        assert!(replies.starts_with(&format!("{refusal} cannot run {name} before")), "{replies}");
        assert_eq!(client.run(&mut world, "GET a; ACL WHOAMI"), "nil; default");
    }
    let replies = client.run(&mut world, "MULTI; SET a 1; AUTH u p; EXEC; ACL WHOAMI");
    assert_eq!(replies, "OK; QUEUED; QUEUED; [OK OK]; u");
}

#[test]
fn a_config_set_in_a_transaction_sets_local_parameters_on_its_own_node() {
    let (mut world, [mut leader, mut client]) = start([0, 1]);
    let set = |events: &str, bytes: u32| {
        format!("MULTI; CONFIG SET notify-keyspace-events {events} maxmemory-clients {bytes}; EXEC")
    };
    assert_eq!(client.run(&mut world, &set("Kl", 77_000_000)), "OK; QUEUED; [OK]");
    assert!(client.run(&mut world, &set("?", 88_000_000)).contains("[ERR"));
    let get = "CONFIG GET notify-keyspace-events; CONFIG GET maxmemory-clients";
    let expected = |bytes| format!("[notify-keyspace-events lK]; [maxmemory-clients {bytes}]");
    assert_eq!(client.run(&mut world, get), expected(77_000_000));
    assert_eq!(leader.run(&mut world, get), expected(0));
}

#[test]
fn blocked_clients_keep_their_order_through_transfers() {
    let (mut world, mut workers) = start([2, 0, 1, 2, 1, 0]);
    for worker in &mut workers {
        assert_eq!(worker.run(&mut world, "BLPOP jobs 0"), "(waiting)");
    }
    for leader in [1, 2] {
        world.change_leader(leader, true);
        for worker in workers.iter_mut().rev() {
            assert_eq!(worker.receive(&mut world, 1), "(waiting)");
        }
    }
    assert_eq!(Client::socket(&world, 0).run(&mut world, "RPUSH jobs 0 1 2 3 4 5"), "6");
    for (number, worker) in workers.iter_mut().enumerate() {
        assert_eq!(worker.receive(&mut world, 1), format!("[jobs {number}]"));
    }
}

#[test]
fn tracking_clients_drop_their_cache_after_a_second_without_the_leader() {
    let (mut world, [mut reader]) = start([1]);
    reader.run(&mut world, "HELLO 3");
    assert_eq!(reader.run(&mut world, "CLIENT TRACKING ON; GET k"), "OK; nil");
    world.pipe(1, 2).is_stalled = true;
    world.pass(1200);
    assert_eq!(reader.receive(&mut world, 1), "(waiting)", "only another follower is silent");
    cut_off(&mut world, 1);
    world.pass(1200);
    assert_eq!(reader.receive(&mut world, 1), "[invalidate nil]");
    world.pass(1000);
    assert_eq!(reader.receive(&mut world, 1), "(waiting)");
}

#[test]
fn a_leader_suspends_expiry_while_it_is_drained() {
    let world = World::new();
    let server = &world.servers[0];
    let drain = server.drain(Duration::from_secs(120)).expect("no command is running");
    assert_eq!(server.engine().expiry_holds(), 1);
    drop(drain);
    assert_eq!(server.engine().expiry_holds(), 0);
}

#[test]
fn a_transaction_that_the_leader_refuses_names_the_cause() {
    let (mut world, [mut leader, mut client]) = start([0, 1]);
    assert_eq!(client.run(&mut world, "SET a 1; MULTI; SET b 2"), "OK; OK; QUEUED");
    assert_eq!(leader.run(&mut world, "CONFIG SET maxmemory 1"), "OK");
    let reply = client.run(&mut world, "EXEC");
    assert!(reply.starts_with("EXECABORT Transaction discarded because of: OOM"), "{reply}");
    assert_eq!(client.run(&mut world, "GET b"), "nil");
}

#[test]
fn a_blocked_feed_consumer_moves_to_the_next_leader() {
    for (node, is_planned) in [(0, true), (0, false), (2, true), (2, false)] {
        let mut world = World::new();
        let mut consumer = Client::socket(&world, node);
        assert_eq!(consumer.run(&mut world, "FERRICSTORE.CHANGES $ BLOCK 0"), "(waiting)");
        world.change_leader(1, is_planned);
        assert_eq!(Client::socket(&world, 1).run(&mut world, "SET k v"), "OK");
        let reply = consumer.receive(&mut world, 1);
        assert!(reply.contains("[event set db 0 key k type string expires_at nil"), "{reply}");
    }
}

#[test]
fn a_round_that_takes_several_calls_is_answered_in_order() {
    let (mut world, [mut client]) = start([1]);
    world.servers[0].has_long_limits.store(false, SeqCst);
    let expected: Vec<String> = (1..=3000).map(|count| count.to_string()).collect();
    assert_eq!(client.run(&mut world, &["INCR n"; 3000].join(";")), expected.join("; "));
}

#[test]
fn commands_behind_held_replies_are_not_sent_to_the_next_leader() {
    let (mut world, [mut client, mut other]) = start([0, 1]);
    world.change_leader(1, true);
    client.session.set_runs_ahead(true);
    let input = b"INCR n\r\n";
    let progress = world.servers[0].execute(&mut client.session, input, &mut Vec::new(), true);
    world.exchange();
    assert_eq!(other.run(&mut world, "GET n"), "nil");
    client.proceed(&progress.next, b"");
    assert_eq!(client.receive(&mut world, 1), "1");
}
