//! Connections that end, in every state that they can be in.

use ferric_server::testing::lift_time_limits;

use crate::client::Client;
use crate::setup::{Setup, eventually};

const MB: usize = 1 << 20;
const ENDLESS_SCRIPT: &str = "EVAL_RO \"while true do end\" 0\n";

over!([tcp, unix, tls, forwarded, redis]:
    closed_while_idle_or_within_a_command,
    closed_while_blocked_behind_any_amount_of_input,
    closed_while_blocked_with_unread_replies,
    closed_while_subscribed,
    closed_while_paused,
    quit_sends_the_replies_before_it,
    killed_with_unread_replies,
);

over!([tcp, unix, tls, forwarded]:
    half_closed_with_a_long_pipeline,
    half_closed_while_blocked,
    closed_with_a_blocking_command_behind_unread_replies,
);

over!([tcp, unix, tls]:
    closed_while_blocked_and_waiting_for_the_disk,
    closed_with_a_blocking_command_behind_a_long_one,
    closed_with_writes_behind_a_long_command,
    a_client_that_has_quit_without_reading_can_be_killed,
);

// A Unix socket has no reset.
over!([tcp, tls]: reset_while_waiting_for_the_disk);

fn assert_job_stays(setup: &Setup) {
    assert_eq!(setup.call("RPUSH jobs x"), ":1");
    assert_eq!(setup.call("LLEN jobs"), ":1");
}

/// Causes a reply that does not fit in the socket buffers, but does not stall later commands.
fn leave_reply_unread(client: &mut Client) -> String {
    let bulk = format!("${}\n{}\n", 2 * MB, "x".repeat(2 * MB));
    client.send(&format!("*2\n$4\nECHO\n{bulk}"));
    bulk
}

fn closed_while_idle_or_within_a_command(setup: &Setup) {
    for input in ["", "*2\n$3\nGET\n$100\nab"] {
        let (mut client, id) = setup.identified();
        client.send(input);
        drop(client);
        setup.await_gone(id);
    }
}

fn closed_while_blocked_behind_any_amount_of_input(setup: &Setup) {
    for commands in [0, 500_000] {
        let (mut client, id) = setup.identified();
        client.send(&format!("BLPOP jobs 0\n{}", "BLPOP jobs 0\n".repeat(commands)));
        setup.await_blocked(id);
        drop(client);
        setup.await_gone(id);
    }
    assert_job_stays(setup);
}

fn closed_while_blocked_with_unread_replies(setup: &Setup) {
    let (mut client, id) = setup.identified();
    leave_reply_unread(&mut client);
    client.send("BLPOP jobs 0\n");
    setup.await_blocked(id);
    drop(client);
    setup.await_gone(id);
    assert_job_stays(setup);
}

fn closed_while_subscribed(setup: &Setup) {
    let (mut client, id) = setup.identified();
    client.ask("SUBSCRIBE news\n", "*3\n$9\nsubscribe\n$4\nnews\n:1\n");
    drop(client);
    setup.await_gone(id);
    assert_eq!(setup.call("PUBLISH news x"), ":0");
}

fn closed_while_paused(setup: &Setup) {
    let (mut client, id) = setup.identified();
    assert_job_stays(setup);
    assert_eq!(setup.call("CLIENT PAUSE 1000000 WRITE"), "+OK");
    client.send(&"BLPOP jobs 0\n".repeat(100_000));
    setup.await_blocked(id);
    drop(client);
    setup.await_gone(id);
    assert_eq!(setup.call("CLIENT UNPAUSE"), "+OK");
    assert_eq!(setup.call("LLEN jobs"), ":1");
}

fn quit_sends_the_replies_before_it(setup: &Setup) {
    let mut client = setup.connect();
    let bulk = client.store("a", 4 * MB);
    client.send("GET a\nQUIT\n");
    assert!(client.rest() == bulk + "+OK\n");
}

fn killed_with_unread_replies(setup: &Setup) {
    let (mut client, id) = setup.identified();
    client.store("a", 4 * MB);
    client.send(&"GET a\n".repeat(10));
    setup.await_output(id);
    assert_eq!(setup.call(&format!("CLIENT KILL ID {id}")), ":1");
    assert!(client.rest().len() < 40 * MB);
}

/// Redis drops the replies that it has not sent when it sees the end of the input.
fn half_closed_with_a_long_pipeline(setup: &Setup) {
    let mut client = setup.connect();
    let bulk = client.store("a", 1000);
    client.send(&format!("{}INCR n\n", "GET a\n".repeat(20_000)));
    client.half_close();
    assert!(client.rest() == bulk.repeat(20_000) + ":1\n");
}

fn half_closed_while_blocked(setup: &Setup) {
    let (mut client, id) = setup.identified();
    let bulk = leave_reply_unread(&mut client);
    client.send("BLPOP jobs 0\n");
    setup.await_blocked(id);
    client.half_close();
    assert!(client.rest() == bulk);
    assert_job_stays(setup);
}

fn closed_with_a_blocking_command_behind_unread_replies(setup: &Setup) {
    let (mut client, id) = setup.identified();
    client.store("a", MB);
    client.send(&format!("{}BLPOP jobs 0\n", "GET a\n".repeat(100)));
    setup.await_output(id);
    assert_job_stays(setup);
    drop(client);
    setup.await_gone(id);
    assert_eq!(setup.call("LLEN jobs"), ":1");
}

fn closed_while_blocked_and_waiting_for_the_disk(setup: &Setup) {
    let ((mut client, id), (mut producer, producer_id)) = (setup.identified(), setup.identified());
    // If the call ended after SET, BLPOP would only run once the disk has answered.
    lift_time_limits(&setup.node().server);
    let stopped = setup.node().stop_disk();
    client.send("SET a 1\nBLPOP jobs 0\n");
    setup.await_blocked(id);
    drop(client);
    // After this reply the server has seen the close.
    assert_eq!(setup.call("PING"), "+PONG");
    producer.send("RPUSH jobs x\n");
    setup.await_command(producer_id, "rpush");
    drop(stopped);
    producer.ask("LLEN jobs\n", ":1\n:1\n");
    setup.await_gone(id);
}

fn closed_with_a_blocking_command_behind_a_long_one(setup: &Setup) {
    let (mut client, id) = setup.identified();
    client.send(&format!("{ENDLESS_SCRIPT}BLPOP jobs 0\n"));
    setup.await_command(id, "eval_ro");
    drop(client);
    assert_job_stays(setup);
    eventually("the script is killed", || setup.call("SCRIPT KILL") == "+OK");
    setup.await_gone(id);
    assert_eq!(setup.call("LLEN jobs"), ":1");
}

fn closed_with_writes_behind_a_long_command(setup: &Setup) {
    let (mut client, id) = setup.identified();
    assert_eq!(setup.call("CONFIG SET busy-reply-threshold 1000000"), "+OK");
    client.send(&format!("{ENDLESS_SCRIPT}RPUSH read old\n"));
    setup.await_command(id, "eval_ro");
    client.send("RPUSH unread old\n");
    client.half_close();
    eventually("the close is seen", || setup.node().server.clients().orphans.are_any());
    let later = ["read", "unread"].map(|key| {
        let (mut later, id) = setup.identified();
        later.send(&format!("RPUSH {key} new\n"));
        setup.await_command(id, "rpush");
        later
    });
    assert_job_stays(setup);
    eventually("the script is killed", || setup.call("SCRIPT KILL") == "+OK");
    later.into_iter().for_each(|mut later| later.expect(":2\n"));
}

fn a_client_that_has_quit_without_reading_can_be_killed(setup: &Setup) {
    let (mut client, id) = setup.identified();
    leave_reply_unread(&mut client);
    // Input after QUIT is read and dropped. Otherwise this send would block forever.
    client.send(&format!("QUIT\n{}", "PING\n".repeat(500_000)));
    eventually("it has quit", || setup.field(id, "cmd").is_some_and(|it| it == "quit"));
    assert_eq!(setup.call(&format!("CLIENT KILL ID {id}")), ":1");
    eventually("it is closed", || setup.node().server.clients().connected() == 1);
}

fn reset_while_waiting_for_the_disk(setup: &Setup) {
    let (mut client, id) = setup.identified();
    let _stopped = setup.node().stop_disk();
    client.send("SET a 1\n");
    setup.await_command(id, "set");
    client.reset();
    setup.await_gone(id);
}
