//! What a client of node 1 gets when node 0 fails before it has replied.

use ferric_engine::Durability;

use super::behaviour::{cut_off, lose_reply, start};
use super::client::Client;
use super::groups::two_groups;
use super::messages::stop_commits;
use super::world::{TIMEOUT_MS, World};
use crate::testing::store::compact;

/// Sends commands of which the last ones are forwarded, and passes those to node 0.
fn forward(world: &mut World, client: &mut Client, commands: &str) {
    let now_ms = world.now_ms;
    client.send(commands);
    (0..10).for_each(|_| client.step(world));
    world.pipe(1, 0).poll(0, now_ms);
    world.pipe(1, 0).deliver(1, usize::MAX, now_ms);
}

/// Lets node 0 run and commit all that it can, while nothing arrives on node 1.
fn work_unheard(world: &mut World) {
    let now_ms = world.now_ms;
    for _ in 0..40 {
        world.commit();
        world.pipe(1, 0).poll(1, now_ms);
    }
}

fn crash(world: &mut World, successor: usize) {
    let leader = world.leader;
    world.pipes.retain(|pipe| Some(pipe.nodes.1) != leader);
    world.depose(false);
    world.elect(successor);
    world.connect();
}

#[test]
fn each_kind_of_write_gets_its_true_reply_from_any_next_leader() {
    let script = "EVAL return(redis.call('INCRBY','n',5)) 0";
    let cases = [
        ("GET n; INCR n; GET n; INCR n; GET n", "1; 2; 2; 3; 3", "3"),
        ("MULTI; INCR n; ECHO e; INCR n; EXEC", "OK; QUEUED; QUEUED; QUEUED; [2 e 3]", "3"),
        (script, "6", "6"),
        ("ONCE id 60 INCR n", "2", "2"),
        ("GETDEL n", "1", "nil"),
        ("RENAME long other; PUBLISH c m; LPUSH n x", "OK; 0; WRONGTYPE", "1"),
        ("SWAPDB 0 1", "OK", "nil"),
        ("INCR n; FLUSHALL; INCR n", "2; OK; 1", "1"),
        ("FT.CREATE i SCHEMA t TAG", "OK", "1"),
        ("FUNCTION LOAD #!lua\tname=l\nredis.register_function('f',function()end)", "l", "1"),
    ];
    for (number, (commands, expected, after)) in cases.into_iter().enumerate() {
        let (mut world, [mut client]) = start([1]);
        client.run(&mut world, &format!("SET n 1; SET long {}", "x".repeat(300_000)));
        let before = world.servers[0].engine().durable();
        forward(&mut world, &mut client, commands);
        work_unheard(&mut world);
        assert!(world.servers[0].engine().durable() > before, "{commands} has not run");
        crash(&mut world, number % 3);
        let replies = client.receive(&mut world, commands.split(';').count());
        assert!(replies.starts_with(expected), "{commands}: {replies}");
        assert_eq!(client.run(&mut world, "GET n"), after, "{commands}");
    }
}

#[test]
fn the_rest_of_a_partly_committed_pipeline_runs_on_the_next_leader() {
    let (mut world, [mut client, mut other]) = start([1, 0]);
    other.run(&mut world, "SETRANGE long 40000 x");
    // The second write waits until node 1 has the long reply, which is not logged.
    forward(&mut world, &mut client, "INCR n; GET long; DEL long; INCR n");
    work_unheard(&mut world);
    assert_eq!(other.run(&mut world, "MGET n"), "[1]");
    crash(&mut world, 2);
    assert_eq!(client.receive(&mut world, 4).replace('\0', ""), "1; x; 1; 2");
}

#[test]
fn a_deposed_leader_that_still_runs_leaves_the_answer_to_its_successor() {
    let (mut world, [mut client]) = start([1]);
    let stopper = stop_commits(&world);
    forward(&mut world, &mut client, "INCR n");
    world.servers[0].engine().abandon("this node is no longer the leader");
    drop(stopper);
    world.change_leader(2, false);
    assert_eq!(client.receive(&mut world, 1), "1");
    assert_eq!(client.run(&mut world, "GET n"), "1");
}

#[test]
fn a_reply_outlasts_several_changes_of_the_leader() {
    let (mut world, [mut client]) = start([1]);
    forward(&mut world, &mut client, "INCR n");
    work_unheard(&mut world);
    for successor in [2, 0, 1, 2] {
        crash(&mut world, successor);
        // The inquiry is sent, but not answered.
        for pipe in &mut world.pipes {
            pipe.poll(1, 0);
            pipe.deliver(0, usize::MAX, 0);
        }
    }
    assert_eq!(client.receive(&mut world, 1), "1");
}

#[test]
fn a_delayed_round_does_not_run_after_it_has_been_sent_again() {
    for changes_leader in [false, true] {
        let (mut world, [mut client]) = start([1]);
        client.send("INCR n");
        client.step(&world);
        let pipe = world.pipe(1, 0);
        pipe.poll(0, 0);
        pipe.is_stalled = true;
        pipe.ends[0].0 = None;
        if changes_leader {
            world.change_leader(2, false);
        }
        assert_eq!(client.receive(&mut world, 1), "1");
        if changes_leader {
            world.change_leader(0, false);
        }
        world.pipes.iter_mut().for_each(|pipe| pipe.is_stalled = false);
        world.pass(200);
        assert_eq!(client.run(&mut world, "GET n"), "1");
    }
}

fn write_garbage_and_compact(world: &mut World, client: &mut Client) {
    for _ in 0..12 {
        client.run(world, &format!("SET filler {}", "x".repeat(200_000)));
    }
    world.pass(300);
    compact(world.servers[0].engine());
}

#[test]
fn a_pop_that_has_waited_longer_than_the_log_is_kept_gets_its_job() {
    let (mut world, [mut first, mut second, mut producer]) = start([1, 1, 0]);
    let began = world.servers[0].engine().committed();
    for worker in [&mut first, &mut second] {
        assert_eq!(worker.run(&mut world, "BLPOP jobs 0"), "(waiting)");
    }
    write_garbage_and_compact(&mut world, &mut producer);
    assert!(world.servers[0].engine().read_notes(began, &mut |_| {}).is_err());
    producer.send("RPUSH jobs a");
    producer.step(&world);
    world.commit();
    crash(&mut world, 2);
    assert_eq!(first.receive(&mut world, 1), "[jobs a]");
    assert_eq!(second.receive(&mut world, 1), "(waiting)");
    assert_eq!(first.run(&mut world, "RPUSH jobs b"), "1");
    assert_eq!(second.receive(&mut world, 1), "[jobs b]");
}

#[test]
fn compaction_keeps_a_receipt_until_its_reply_has_arrived() {
    let (mut world, [mut client, mut other]) = start([1, 0]);
    forward(&mut world, &mut client, "INCR n");
    cut_off(&mut world, 1);
    write_garbage_and_compact(&mut world, &mut other);
    world.pipes.clear();
    compact(world.servers[0].engine());
    assert_eq!(client.receive(&mut world, 1), "1");
}

#[test]
fn client_unblock_reaches_a_pop_that_is_in_doubt() {
    let (mut world, [mut worker, mut admin]) = start([1, 1]);
    assert_eq!(worker.run(&mut world, "BLPOP jobs 0"), "(waiting)");
    crash(&mut world, 2);
    assert_eq!(admin.run(&mut world, &format!("CLIENT UNBLOCK {}", worker.session.id())), "1");
    assert_eq!(worker.receive(&mut world, 1), "nil");
}

#[test]
fn only_the_failed_groups_part_of_a_pipeline_is_in_doubt() {
    let (mut world, [mut client]) = two_groups([1]);
    forward(&mut world, &mut client, "INCR a; INCR b; DEL a b; INCR b");
    work_unheard(&mut world);
    crash(&mut world, 2);
    assert_eq!(client.receive(&mut world, 4), "1; 1; 2; 1");
}

#[test]
fn receipts_are_neither_keys_nor_changes() {
    let (mut world, [mut client]) = start([1]);
    let engine = world.servers[0].engine().clone();
    let keys = || engine.enter(0).len(engine.reserved_space());
    let (position, reserved) = (engine.feed_position(0, true).expect("readable"), keys());
    assert_eq!(client.run(&mut world, "SET a 1; DBSIZE"), "OK; 1");
    let mut reader = engine.read_changes(position, None, true).expect("readable");
    let mut changes = 0;
    while let Some(logged) = reader.read_logged().expect("readable") {
        changes += usize::from(!matches!(logged, ferric_engine::feed::Logged::Nothing));
    }
    assert_eq!((changes, keys()), (1, reserved));
}

#[test]
fn the_connection_is_closed_where_the_outcome_cannot_be_known() {
    let long_reply = "EVAL redis.call('INCR','n')return(string.rep('x',1200000)) 0";
    for (durability, command) in [
        (Durability::Async { interval: std::time::Duration::from_secs(3600) }, "INCR n"),
        (Durability::Quorum, long_reply),
        (Durability::Quorum, "ACL SETUSER u"),
        (Durability::Quorum, "PUBLISH c m"),
    ] {
        let mut world = World::with(durability);
        let mut client = Client::socket(&world, 1);
        forward(&mut world, &mut client, command);
        work_unheard(&mut world);
        lose_reply(&mut world);
        assert_eq!(client.receive(&mut world, 1), "(closed)", "{command}");
    }
}

#[test]
fn the_connection_is_closed_if_no_leader_comes() {
    let (mut world, [mut client]) = start([1]);
    forward(&mut world, &mut client, "INCR n");
    world.pipes.clear();
    world.depose(false);
    world.pass(TIMEOUT_MS - 200);
    assert_eq!(client.receive(&mut world, 1), "(waiting)");
    world.pass(400);
    assert_eq!(client.receive(&mut world, 1), "(closed)");
}
