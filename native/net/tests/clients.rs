//! What clients see of the threads that serve them, over real sockets and a simulated disk.
#![allow(clippy::unwrap_used)]

use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use ferric_engine::io::sim::{Fault, SimIo};
use ferric_net::{Host, Network, Options};
use ferric_server::testing::Fixture;
use ferric_server::{Server, ServerOptions};

#[derive(Default)]
struct Told {
    shutdowns: AtomicUsize,
    overflows: AtomicUsize,
}

impl Host for Told {
    fn shut_down(&self) {
        self.shutdowns.fetch_add(1, Ordering::SeqCst);
    }

    fn failed(&self) {
        panic!("a thread has failed");
    }

    fn overflown(&self) {
        self.overflows.fetch_add(1, Ordering::SeqCst);
    }

    fn after_commands(&self) {}
}

struct Setup {
    network: Network,
    server: Arc<Server>,
    told: Arc<Told>,
    disk: SimIo,
    address: SocketAddr,
}

impl Setup {
    fn new() -> Setup {
        Setup::with(Options { threads: 2, ..Options::default() })
    }

    fn with(options: Options) -> Setup {
        let Fixture { server, disk, session } = Fixture::with(ServerOptions::default(), |_| {});
        drop(session);
        let (server, told) = (Arc::new(server), Arc::new(Told::default()));
        let network = Network::start(Arc::clone(&server), Arc::clone(&told) as _, options).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        network.listen(OwnedFd::from(listener)).unwrap();
        Setup { network, server, told, disk, address }
    }

    fn connect(&self) -> TcpStream {
        let mut client = TcpStream::connect(self.address).unwrap();
        client.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        // Clients get their ids in the order in which they connect.
        ask(&mut client, "PING\n", "+PONG\n");
        client
    }
}

fn ask(client: &mut TcpStream, commands: &str, replies: &str) {
    client.write_all(commands.replace('\n', "\r\n").as_bytes()).unwrap();
    expect(client, replies);
}

fn expect(client: &mut TcpStream, replies: &str) {
    let expected = replies.replace('\n', "\r\n");
    let mut found = vec![0; expected.len()];
    client.read_exact(&mut found).unwrap_or_else(|error| panic!("{expected:?}: {error}"));
    assert_eq!(String::from_utf8_lossy(&found), expected);
}

/// Reads until the connection ends; returns what came.
fn rest(client: &mut TcpStream) -> Vec<u8> {
    let mut rest = Vec::new();
    if let Err(error) = client.read_to_end(&mut rest) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    }
    rest
}

fn eventually(what: &str, done: impl Fn() -> bool) {
    let end = Instant::now() + Duration::from_secs(20);
    while !done() {
        assert!(Instant::now() < end, "{what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn commands_are_answered_in_order_however_they_arrive() {
    let setup = Setup::new();
    let mut clients: Vec<_> = (0..20).map(|_| setup.connect()).collect();
    for client in &mut clients {
        ask(client, "SET a 1\nGET a\nKEYS *\nPING\n", "+OK\n$1\n1\n*1\n$1\na\n+PONG\n");
        client.write_all(b"*2\r\n$3\r\nGET\r\n$").unwrap();
    }
    for client in &mut clients {
        ask(client, "1\na\n", "$1\n1\n");
    }
    let client = &mut clients[0];
    let many = "INCR n\n".repeat(20_000);
    client.write_all(many.replace('\n', "\r\n").as_bytes()).unwrap();
    let replies: String = (1..=20_000).map(|n| format!(":{n}\n")).collect();
    expect(client, &replies);
    // Who has said its last word still gets the replies.
    client.write_all(b"INCR n\r\nQUIT\r\n").unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    assert_eq!(rest(client), b":20001\r\n+OK\r\n");
}

#[test]
fn nothing_is_acknowledged_when_the_disk_fails() {
    let setup = Setup::new();
    let (mut one, mut other) = (setup.connect(), setup.connect());
    ask(&mut one, "SET a 1\n", "+OK\n");
    ask(&mut other, "GET a\n", "$1\n1\n");
    // Not just the next call: that may be one of the background.
    setup.disk.fail_from(0, Fault::FailedSync);
    one.write_all(b"SET a 2\r\n").unwrap();
    assert_eq!(rest(&mut one), b"");
    eventually("the log has failed", || setup.server.engine().failure().is_some());
    other.write_all(b"SET b 1\r\n").unwrap();
    let mut start = [0; 8];
    other.read_exact(&mut start).unwrap();
    assert_eq!(&start, b"-MISCONF");
}

#[test]
fn deep_pipelines_are_on_disk_when_they_are_answered() {
    let setup = Setup::new();
    // A disk that is behind the commands.
    setup.disk.on_call(Box::new(|_, _| std::thread::sleep(Duration::from_millis(2))));
    let mut clients: Vec<_> = (0..10).map(|_| setup.connect()).collect();
    for (n, client) in clients.iter_mut().enumerate() {
        client.write_all(format!("INCR c{n}\r\n").repeat(1000).as_bytes()).unwrap();
    }
    let replies: String = (1..=1000).map(|n| format!(":{n}\n")).collect();
    let after_replies = clients.iter_mut().map(|client| {
        expect(client, &replies);
        setup.disk.crash_images(1, 2)
    });
    for (n, images) in after_replies.collect::<Vec<_>>().into_iter().enumerate() {
        for image in images {
            let found = Fixture::over(image, ServerOptions::default()).run(&format!("GET c{n}"));
            assert_eq!(found, "$4\r\n1000\r\n", "client {n}");
        }
    }
}

#[test]
fn waiting_clients_are_served_by_others_and_by_time() {
    let setup = Setup::new();
    let (mut waiting, mut other) = (setup.connect(), setup.connect());
    waiting.write_all(b"BLPOP list 0\r\nPING\r\n").unwrap();
    eventually("it waits", || setup.server.clients().list().len() == 2);
    ask(&mut other, "RPUSH list x\n", ":1\n");
    expect(&mut waiting, "*2\n$4\nlist\n$1\nx\n+PONG\n");
    ask(&mut waiting, "BLPOP list 0.05\nPING\n", "*-1\n+PONG\n");
    ask(&mut waiting, "SUBSCRIBE news\n", "*3\n$9\nsubscribe\n$4\nnews\n:1\n");
    ask(&mut other, "PUBLISH news hello\n", ":1\n");
    expect(&mut waiting, "*3\n$7\nmessage\n$4\nnews\n$5\nhello\n");
    // Who hangs up while waiting is forgotten.
    other.write_all(b"BLPOP list 0\r\n").unwrap();
    drop(other);
    eventually("it is gone", || setup.server.clients().connected() == 1);
}

#[test]
fn who_reads_slowly_gets_everything_and_who_reads_nothing_goes() {
    const MB: usize = 1 << 20;
    let send_timeout = Duration::from_secs(3);
    let setup = Setup::with(Options { send_timeout, ..Options::default() });
    let (mut slow, mut idle, mut killed) = (setup.connect(), setup.connect(), setup.connect());
    let value = "x".repeat(8 * MB);
    ask(&mut slow, &format!("*3\n$3\nSET\n$1\na\n${}\n{value}\n", value.len()), "+OK\n");
    for client in [&mut slow, &mut idle, &mut killed] {
        client.write_all(b"GET a\r\nGET a\r\n").unwrap();
    }
    eventually("replies wait", || {
        let clients = setup.server.clients().list();
        clients.iter().all(|client| client.output_bytes() > MB)
    });
    let mut killer = setup.connect();
    ask(&mut killer, "CLIENT KILL ID 4\n", ":1\n");
    eventually("it is closed", || setup.server.clients().connected() == 3);
    // Longer in all than the timeout, but never without progress for so long.
    let mut read = 0;
    while read < 16 * MB {
        let mut part = vec![0; MB];
        slow.read_exact(&mut part).unwrap();
        read += MB;
        std::thread::sleep(Duration::from_millis(200));
    }
    eventually("the other one is closed", || setup.server.clients().connected() == 2);
    assert!(rest(&mut idle).len() < 16 * MB);
}

#[test]
fn what_waits_for_a_client_is_bounded_whatever_it_asks_for() {
    let setup = Setup::new();
    let mut client = setup.connect();
    let value = "x".repeat(1_000_000);
    ask(&mut client, &format!("*3\n$3\nSET\n$1\na\n${}\n{value}\n", value.len()), "+OK\n");
    client.write_all("GET a\r\n".repeat(2_000).as_bytes()).unwrap();
    let waiting = || setup.server.clients().list()[0].output_bytes();
    eventually("it has no room for more", || waiting() > 0);
    std::thread::sleep(Duration::from_millis(100));
    assert!(waiting() < 4_000_000, "{}", waiting());
}

#[test]
fn a_long_command_holds_up_nobody_else() {
    let setup = Setup::with(Options { threads: 1, ..Options::default() });
    let (mut busy, mut other) = (setup.connect(), setup.connect());
    busy.write_all(b"EVAL \"while true do end\" 0\r\n").unwrap();
    std::thread::sleep(Duration::from_millis(50));
    ask(&mut other, "PING\nSET a 1\n", "+PONG\n+OK\n");
    eventually("the script runs, and is ended", || {
        (&other).write_all(b"SCRIPT KILL\r\n").unwrap();
        let mut reply = Vec::new();
        while !reply.ends_with(b"\r\n") {
            let mut byte = [0];
            (&other).read_exact(&mut byte).unwrap();
            reply.extend(byte);
        }
        reply == b"+OK\r\n"
    });
    let mut start = [0; 4];
    busy.read_exact(&mut start).unwrap();
    assert_eq!(&start, b"-ERR");
}

#[test]
fn who_has_asked_for_the_end_does_not_delay_it() {
    let setup = Setup::new();
    let mut client = setup.connect();
    client.write_all(b"SHUTDOWN\r\n").unwrap();
    eventually("it is told", || setup.told.shutdowns.load(Ordering::SeqCst) == 1);
    let begun = Instant::now();
    setup.network.stop(Duration::from_secs(60));
    assert!(begun.elapsed() < Duration::from_secs(30) && rest(&mut client).is_empty());
}

#[test]
fn stopping_lets_commands_end_but_not_for_ever() {
    let setup = Setup::new();
    let (mut idle, mut blocked, mut busy) = (setup.connect(), setup.connect(), setup.connect());
    ask(&mut idle, "SHUTDOWN NOW BAD\n", "-ERR syntax error\n");
    idle.write_all(b"SHUTDOWN\r\n").unwrap();
    eventually("it is told", || setup.told.shutdowns.load(Ordering::SeqCst) == 1);
    blocked.write_all(b"BLPOP list 0\r\n").unwrap();
    busy.write_all(b"EVAL \"while true do end\" 0\r\n").unwrap();
    std::thread::sleep(Duration::from_millis(50));
    let begun = Instant::now();
    setup.network.stop(Duration::from_millis(300));
    assert!(begun.elapsed() < Duration::from_secs(10));
    for client in [&mut idle, &mut blocked, &mut busy] {
        assert_eq!(rest(client), b"");
    }
}

#[test]
fn a_subscriber_that_does_not_read_is_disconnected_and_told_of() {
    let setup = Setup::new();
    let (mut subscriber, mut other) = (setup.connect(), setup.connect());
    ask(&mut other, "CONFIG SET client-output-buffer-limit \"pubsub 1000000 0 0\"\n", "+OK\n");
    ask(&mut subscriber, "SUBSCRIBE news\n", "*3\n$9\nsubscribe\n$4\nnews\n:1\n");
    let message = format!("PUBLISH news {}\r\n", "x".repeat(50_000));
    eventually("it is disconnected", || {
        (&other).write_all(message.as_bytes()).unwrap();
        let mut reply = [0; 4];
        (&other).read_exact(&mut reply).unwrap();
        setup.told.overflows.load(Ordering::SeqCst) == 1
    });
    rest(&mut subscriber);
}
