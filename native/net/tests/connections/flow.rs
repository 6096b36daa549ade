//! Long pipelines, slow readers and the limits on buffers.

use ferric_server::clock::steady_ms;

use ferric_test_support::rounds;

use crate::client::Client;
use crate::setup::{Setup, eventually};

const MB: usize = 1 << 20;

over!([tcp, unix, tls, forwarded, redis]:
    a_large_request_may_follow_a_large_reply,
    values_that_are_sent_in_place_keep_their_order,
    writes_are_executed_while_their_replies_are_unread,
    a_pipeline_may_wait_behind_a_blocking_command,
    a_blocked_client_is_bound_by_the_query_buffer_limit,
    unread_replies_are_bound_by_the_hard_limit,
    a_subscriber_that_does_not_read_is_bound_by_the_hard_limit,
    a_large_range_keeps_its_place_in_a_pipeline,
);

over!([tcp, unix, tls]:
    a_client_that_does_not_read_stays_connected,
    only_one_part_of_a_large_range_waits_for_its_client,
    unread_replies_are_bound_by_the_soft_limit,
    a_client_that_only_sends_is_bound_by_the_query_buffer_limit,
    all_buffers_together_are_bound_by_maxmemory_clients,
);
over!(slow [tcp, unix, tls, forwarded, redis]: a_long_pipeline_may_precede_the_first_read);
over!(slow [tcp, unix, tls]: nothing_is_buffered_for_a_client_that_has_not_authenticated);

/// Sends these commands again and again until the server disconnects.
fn flood(client: &mut Client, commands: &str) {
    let batch = commands.repeat(1 + 64 * 1024 / commands.len());
    let is_closed = (0..2000).any(|_| client.try_send(&batch).is_err());
    assert!(is_closed, "the server has taken more than 100 MB");
}

/// Sends 100,000 commands times `FERRIC_TEST_ROUNDS`, with more bytes in both directions than the
/// socket buffers hold.
fn a_long_pipeline_may_precede_the_first_read(setup: &Setup) {
    let (mut commands, mut replies) = (String::new(), String::new());
    for n in 0..rounds(100) {
        commands += &format!("{}ECHO {n:050000}\n", "PING\n".repeat(999));
        replies += &format!("{}$50000\n{n:050000}\n", "+PONG\n".repeat(999));
    }
    setup.connect().ask(&commands, &replies);
}

fn a_large_request_may_follow_a_large_reply(setup: &Setup) {
    let mut client = setup.connect();
    let bulk = client.store("a", 8 * MB);
    let commands = format!("GET a\nGET a\n*2\n$4\nECHO\n{bulk}");
    client.ask(&commands, &bulk.repeat(3));
}

/// The replies exceed the socket buffer, so that some values are sent whole, one in part, and
/// others later.
fn values_that_are_sent_in_place_keep_their_order(setup: &Setup) {
    let mut client = setup.connect();
    let (a, b) = (client.store("a", 40_000), client.store("b", MB));
    client.ask("GET a\n", &a);
    let commands = "GET a\nPING\nGET b\nCLIENT REPLY SKIP\nGET b\nMULTI\nGET a\nEXEC\n";
    let replies = format!("{a}+PONG\n{b}+OK\n+QUEUED\n*1\n{a}");
    client.ask(&commands.repeat(12), &replies.repeat(12));
    client.ask("SET c 1\nGET b\nDEL b\nGET b\n", &format!("+OK\n{b}:1\n$-1\n"));
}

/// Fills the list `list` with 6 MB, and returns the reply to a read of all of it.
fn fill_list(client: &mut Client) -> String {
    let element = "x".repeat(50_000);
    (1..=120).for_each(|len| client.ask(&format!("RPUSH list {element}\n"), &format!(":{len}\n")));
    format!("*120\n{}", format!("$50000\n{element}\n").repeat(120))
}

fn a_large_range_keeps_its_place_in_a_pipeline(setup: &Setup) {
    let mut client = setup.connect();
    let (list, bulk) = (fill_list(&mut client), format!("${MB}\n{}\n", "y".repeat(MB)));
    let commands =
        format!("PING\nLRANGE list 0 -1\n*2\n$4\nECHO\n{bulk}LRANGE list 0 -1\nDEL list\n");
    client.ask(&commands, &format!("+PONG\n{list}{bulk}{list}:1\n"));
}

fn only_one_part_of_a_large_range_waits_for_its_client(setup: &Setup) {
    let ((mut reader, id), (mut killed, killed_id)) = (setup.identified(), setup.identified());
    let list = fill_list(&mut reader);
    // With this limit, ordinary commands would run until their replies exceed it.
    assert_eq!(setup.call("CONFIG SET client-output-buffer-limit \"normal 2mb 0 0\""), "+OK");
    for (client, id) in [(&mut reader, id), (&mut killed, killed_id)] {
        client.send("LRANGE list 0 -1\n");
        setup.await_output(id);
    }
    assert_eq!(setup.call("DEL list"), ":1");
    assert_eq!(setup.call(&format!("CLIENT KILL ID {killed_id}")), ":1");
    assert!(killed.rest().len() < 2 * MB);
    assert!(setup.number(id, "omem") < MB + 50_000);
    reader.half_close();
    assert!(reader.rest() == list);
}

fn writes_are_executed_while_their_replies_are_unread(setup: &Setup) {
    let mut client = setup.connect();
    let (echo, reply) = (format!("ECHO {}\n", "x".repeat(1000)), "$1000\n");
    client.send(&format!("{}SET done 1\n", echo.repeat(8000)));
    eventually("the last one is executed", || setup.call("GET done") == "1");
    client.expect(reply);
}

fn a_pipeline_may_wait_behind_a_blocking_command(setup: &Setup) {
    let (mut client, id) = setup.identified();
    let bulk = format!("${}\n{}\n", 8 * MB, "x".repeat(8 * MB));
    client.send(&format!("BLPOP jobs 0\n*2\n$4\nECHO\n{bulk}"));
    eventually("all of it is read", || setup.number(id, "qbuf") > 8 * MB);
    assert_eq!(setup.call("RPUSH jobs x"), ":1");
    client.expect(&format!("*2\n$4\njobs\n$1\nx\n{bulk}"));
}

fn a_blocked_client_is_bound_by_the_query_buffer_limit(setup: &Setup) {
    let (mut client, id) = setup.identified();
    assert_eq!(setup.call("CONFIG SET client-query-buffer-limit 1mb"), "+OK");
    client.send("BLPOP jobs 0\n");
    setup.expect_disconnect(id, "client-query-buffer-limit", || flood(&mut client, "PING\n"));
}

fn unread_replies_are_bound_by_the_hard_limit(setup: &Setup) {
    let (mut client, id) = setup.identified();
    client.store("a", 10_000);
    assert_eq!(setup.call("CONFIG SET client-output-buffer-limit \"normal 4mb 0 0\""), "+OK");
    setup.expect_disconnect(id, "client-output-buffer-limit", || {
        client.send(&"GET a\n".repeat(5000));
    });
}

fn a_subscriber_that_does_not_read_is_bound_by_the_hard_limit(setup: &Setup) {
    let (mut subscriber, id) = setup.identified();
    assert_eq!(setup.call("CONFIG SET client-output-buffer-limit \"pubsub 1mb 0 0\""), "+OK");
    subscriber.ask("SUBSCRIBE news\n", "*3\n$9\nsubscribe\n$4\nnews\n:1\n");
    let publish = format!("PUBLISH news {}", "x".repeat(50_000));
    setup.expect_disconnect(id, "client-output-buffer-limit", || {
        assert!((0..2000).any(|_| setup.call(&publish) == ":0"));
    });
}

fn a_client_that_does_not_read_stays_connected(setup: &Setup) {
    let ((mut reader, id), (mut subscriber, subscriber_id)) =
        (setup.identified(), setup.identified());
    let bulk = reader.store("a", MB);
    reader.send(&"GET a\n".repeat(20));
    subscriber.ask("SUBSCRIBE news\n", "*3\n$9\nsubscribe\n$4\nnews\n:1\n");
    let text = "x".repeat(50_000);
    (0..40).for_each(|_| assert_eq!(setup.call(&format!("PUBLISH news {text}")), ":1"));
    setup.await_output(id);
    setup.await_output(subscriber_id);

    // This case lasts until the transport's send timeout has expired for another client.
    a_client_that_only_sends_is_bound_by_the_query_buffer_limit(setup);
    assert!(setup.node().server.dismiss(steady_ms() + 3_600_000).is_empty());
    assert!(setup.number(id, "omem") < 3 * MB, "the other commands wait instead of their replies");
    reader.expect(&bulk.repeat(20));
    subscriber.expect(&format!("*3\n$7\nmessage\n$4\nnews\n$50000\n{text}\n").repeat(40));
}

fn unread_replies_are_bound_by_the_soft_limit(setup: &Setup) {
    let (mut client, id) = setup.identified();
    client.store("a", 10_000);
    assert_eq!(setup.call("CONFIG SET client-output-buffer-limit \"normal 0 3mb 60\""), "+OK");
    client.send(&"GET a\n".repeat(5000));
    eventually("it is over the limit", || setup.number(id, "omem") > 3 * MB);
    // Commands pause just above the limit, so the output dips below it whenever the sockets accept
    // more. They cannot accept a whole megabyte.
    assert_eq!(setup.call("CONFIG SET client-output-buffer-limit \"normal 0 2mb 60\""), "+OK");
    let (server, now) = (&setup.node().server, steady_ms());
    assert!(server.dismiss(now).is_empty() && server.dismiss(now + 60_000).is_empty());
    setup.expect_disconnect(id, "soft client-output-buffer-limit", || {
        assert_eq!(server.dismiss(now + 60_001), [id]);
    });
}

fn a_client_that_only_sends_is_bound_by_the_query_buffer_limit(setup: &Setup) {
    let (mut client, id) = setup.identified();
    client.store("b", 10_000);
    assert_eq!(setup.call("CONFIG SET client-query-buffer-limit 1mb"), "+OK");
    setup.expect_disconnect(id, "client-query-buffer-limit", || flood(&mut client, "GET b\n"));
}

fn all_buffers_together_are_bound_by_maxmemory_clients(setup: &Setup) {
    let ((mut small, small_id), (mut large, id)) = (setup.identified(), setup.identified());
    let bulk = small.store("a", 100_000);
    assert_eq!(setup.call("CONFIG SET maxmemory-clients 8mb"), "+OK");
    small.send(&"GET a\n".repeat(100));
    setup.await_output(small_id);
    setup.expect_disconnect(id, "maxmemory-clients", || flood(&mut large, "GET a\n"));
    small.expect(&bulk.repeat(100));
}

fn nothing_is_buffered_for_a_client_that_has_not_authenticated(setup: &Setup) {
    assert_eq!(setup.call("CONFIG SET requirepass sesame"), "+OK");
    let mut unauthenticated = setup.connect();
    assert!(unauthenticated.call("PING").starts_with("-NOAUTH"));
    let id = setup.node().server.clients().list()[1].id;
    setup.expect_disconnect(id, "has not authenticated", || flood(&mut unauthenticated, "GET a\n"));
    // A client that authenticates first is served like any other.
    let replies = format!("+OK\n{}", "+PONG\n".repeat(100_000));
    setup.connect().ask(&format!("AUTH sesame\n{}", "PING\n".repeat(100_000)), &replies);
}
