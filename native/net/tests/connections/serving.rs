//! Commands, the disk, and stopping the server.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ferric_engine::io::sim::Fault;
use ferric_server::ServerOptions;
use ferric_server::statistics::requests::RequestSummary;
use ferric_server::testing::Fixture;

use crate::client::Client;
use crate::setup::{Node, Setup, any_port, eventually};

over!([tcp, unix, tls, forwarded, redis]:
    commands_are_answered_in_order_however_they_arrive,
    waiting_clients_wake_on_data_and_on_timeout,
);

over!([tcp, unix, tls]:
    nothing_is_acknowledged_when_the_disk_fails,
    a_slow_disk_delays_only_clients_that_wait_for_it,
    a_client_runs_ahead_of_its_held_replies_up_to_a_bound,
    no_reply_is_sent_behind_a_write_that_fails,
    a_long_command_delays_no_other_client,
    shutdown_does_not_wait_for_its_caller,
    stopping_lets_commands_end_but_not_for_ever,
);

over!([tcp]:
    deep_pipelines_are_on_disk_when_they_are_answered,
    requests_are_timed_until_their_replies_leave,
);

fn commands_are_answered_in_order_however_they_arrive(setup: &Setup) {
    let mut clients: Vec<_> = (0..20).map(|_| setup.connect()).collect();
    for client in &mut clients {
        client.ask("SET a 1\nGET a\nKEYS *\nPING\n", "+OK\n$1\n1\n*1\n$1\na\n+PONG\n");
        client.send("*2\n$3\nGET\n$");
    }
    for client in &mut clients {
        client.ask("1\na\n", "$1\n1\n");
    }
    let replies: String = (1..=20_000).map(|n| format!(":{n}\n")).collect();
    clients[0].ask(&"INCR n\n".repeat(20_000), &replies);
}

fn requests_are_timed_until_their_replies_leave(setup: &Setup) {
    let latency = setup.node().server.stats().requests();
    let engine = setup.node().server.engine();
    let counts = || {
        let count = |it: RequestSummary| it.buckets.iter().map(|(_, count)| count).sum::<u64>();
        (count(latency.reads()), count(latency.writes()))
    };
    let (mut writer, mut reader) = (setup.connect(), setup.connect());
    let disk = setup.node().stop_disk();
    writer.send("SET a 1\nGET a\n");
    eventually("the write has run", || !engine.is_durable(engine.written()));
    reader.ask("GET b\n", "$-1\n");
    reader.ask("BLPOP list 0.01\n", "*-1\n");
    assert_eq!(counts(), (1, 0));

    drop(disk);
    writer.expect("+OK\n$1\n1\n");
    assert_eq!(counts(), (1, 1));
    let (reads, writes) = (latency.reads(), latency.writes());
    assert_eq!(reads.committing, Duration::ZERO);
    assert!(writes.committing > Duration::ZERO);
    assert!(writes.total >= writes.committing + writes.executing);
}

fn waiting_clients_wake_on_data_and_on_timeout(setup: &Setup) {
    let (mut waiting, id) = setup.identified();
    waiting.send("BLPOP list 0\nPING\n");
    setup.await_blocked(id);
    assert_eq!(setup.call("RPUSH list x"), ":1");
    waiting.expect("*2\n$4\nlist\n$1\nx\n+PONG\n");
    waiting.ask("BLPOP list 0.05\nPING\n", "*-1\n+PONG\n");
    waiting.ask("SUBSCRIBE news\n", "*3\n$9\nsubscribe\n$4\nnews\n:1\n");
    assert_eq!(setup.call("PUBLISH news hello"), ":1");
    waiting.expect("*3\n$7\nmessage\n$4\nnews\n$5\nhello\n");
}

fn nothing_is_acknowledged_when_the_disk_fails(setup: &Setup) {
    let mut client = setup.connect();
    client.ask("SET a 1\n", "+OK\n");
    // Fail all further calls, because the next one may come from background work.
    setup.node().disk.fail_from(0, Fault::FailedSync);
    client.send("SET a 2\n");
    assert_eq!(client.rest(), "");
    eventually("the log has failed", || setup.node().server.engine().failure().is_some());
    assert!(setup.call("SET b 1").starts_with("-MISCONF"));
}

fn a_slow_disk_delays_only_clients_that_wait_for_it(setup: &Setup) {
    let (mut writer, id) = setup.identified();
    writer.ask("SET old 1\n", "+OK\n");
    // More than once, because the thread that was stuck has to become the spare.
    for round in 0..3 {
        let stopped = setup.node().stop_disk();
        writer.send(&format!("SET new {round}\n"));
        eventually("the write waits", || {
            let engine = setup.node().server.engine();
            !engine.is_durable(engine.written())
        });
        setup.connect().ask("PING\nGET old\n", "+PONG\n$1\n1\n");
        assert_eq!(setup.field(id, "cmd").unwrap(), "set");
        drop(stopped);
        writer.expect("+OK\n");
        // Write until the event loop syncs the log itself again.
        (0..110).for_each(|_| writer.ask("SET other 1\n", "+OK\n"));
    }
}

fn a_client_runs_ahead_of_its_held_replies_up_to_a_bound(setup: &Setup) {
    let (mut client, id) = setup.identified();
    // A value of this size is otherwise sent straight from the store.
    let large = client.store("large", 40_000);
    let stopped = setup.node().stop_disk();
    let mut replies = String::new();
    for round in 1..=32 {
        client.send("INCR n\n");
        setup.await_command(id, "incr");
        client.send(if round == 2 { "GET large\n" } else { "GET absent\n" });
        setup.await_command(id, "get");
        replies += &format!(":{round}\n{}", if round == 2 { &large } else { "$-1\n" });
    }
    client.send("ECHO last\n");
    setup.connect().ask("PING\n", "+PONG\n");
    assert_eq!(setup.field(id, "cmd").unwrap(), "get");
    let peeked = client.socket().recv_with_flags(&mut [std::mem::MaybeUninit::uninit()], PEEK);
    assert!(peeked.is_err(), "a reply has come before the sync");
    drop(stopped);
    client.expect(&(replies + "$4\nlast\n"));
}

fn no_reply_is_sent_behind_a_write_that_fails(setup: &Setup) {
    let (mut client, id) = setup.identified();
    let stopped = setup.node().stop_disk();
    client.send("INCR n\n");
    setup.await_command(id, "incr");
    client.send("PING\n");
    setup.await_command(id, "ping");
    setup.node().disk.fail_from(0, Fault::Eio);
    drop(stopped);
    assert_eq!(client.rest(), "");
}

fn deep_pipelines_are_on_disk_when_they_are_answered(setup: &Setup) {
    let disk = &setup.node().disk;
    let mut clients: Vec<_> = (0..10).map(|_| setup.identified()).collect();
    // Make the disk lag behind the commands.
    let stopped = setup.node().stop_disk();
    for (n, (client, _)) in clients.iter_mut().enumerate() {
        client.send(&format!("INCR c{n}\n").repeat(1000));
    }
    clients.iter().for_each(|(_, id)| setup.await_command(*id, "incr"));
    for (client, _) in &clients {
        let peeked = client.socket().recv_with_flags(&mut [std::mem::MaybeUninit::uninit()], PEEK);
        assert!(peeked.is_err(), "a reply has come before the sync");
    }
    drop(stopped);
    let replies: String = (1..=1000).map(|n| format!(":{n}\n")).collect();
    let after_replies = clients.iter_mut().map(|(client, _)| {
        client.expect(&replies);
        disk.crash_images(1, 2)
    });
    for (n, images) in after_replies.collect::<Vec<_>>().into_iter().enumerate() {
        for image in images {
            let found = Fixture::over(image, ServerOptions::default()).run(&format!("GET c{n}"));
            assert_eq!(found, "$4\r\n1000\r\n", "client {n}");
        }
    }
}

const PEEK: i32 = nix::libc::MSG_PEEK | nix::libc::MSG_DONTWAIT;

fn a_long_command_delays_no_other_client(setup: &Setup) {
    let (mut busy, id) = setup.identified();
    busy.send("EVAL \"while true do end\" 0\n");
    setup.await_command(id, "eval");
    setup.connect().ask("PING\nSET a 1\n", "+PONG\n+OK\n");
    eventually("the script is killed", || setup.call("SCRIPT KILL") == "+OK");
    assert!(busy.line().starts_with("-ERR"));
}

fn shutdown_does_not_wait_for_its_caller(setup: &Setup) {
    let mut client = setup.connect();
    client.ask("SHUTDOWN NOW BAD\nSHUTDOWN\n", "-ERR syntax error\n");
    eventually("the host is told", || setup.node().host.shutdowns.load(Ordering::SeqCst) == 1);
    setup.node().network.stop(Duration::from_secs(1_000_000));
    assert_eq!(client.rest(), "");
}

fn stopping_lets_commands_end_but_not_for_ever(setup: &Setup) {
    let [mut idle, mut blocked, mut busy] = [(); 3].map(|()| setup.identified());
    blocked.0.send("BLPOP list 0\n");
    busy.0.send("EVAL \"while true do end\" 0\n");
    setup.await_blocked(blocked.1);
    setup.await_command(busy.1, "eval");
    setup.node().network.stop(Duration::from_millis(100));
    for (client, _) in [&mut idle, &mut blocked, &mut busy] {
        assert_eq!(client.rest(), "");
    }
    // Kill the script, which would otherwise take a processor from the other tests.
    let server = &setup.node().server;
    let mut session = server.connect(ferric_server::testing::local_peer(1)).unwrap();
    eventually("the script is killed", || {
        let mut reply = Vec::new();
        server.execute(&mut session, b"SCRIPT KILL\r\n", &mut reply, true);
        reply == b"+OK\r\n"
    });
}

#[test]
fn idle_clients_share_one_event_loop_unless_they_are_always_spread() {
    let node = Node::with_threads(None, 4);
    let address = node.listen(&any_port(), false);
    let call = |command| Client::connect(&address, None).unwrap().call(command);
    for (command, loops) in
        [("CONFIG SET spread-clients auto", 1), ("CONFIG SET spread-clients always", 4)]
    {
        assert_eq!(call(command), "+OK");
        (0..4).for_each(|_| assert_eq!(call("SET k 1"), "+OK"));
        assert_eq!(node.server.stats().threads().event_loops(), loops);
    }
}
