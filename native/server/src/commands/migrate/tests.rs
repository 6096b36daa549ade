//! MIGRATE between two servers, over a real connection.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::AtomicUsize;
use std::sync::mpsc;

use ferric_runtime::thread;
use ferric_test_support::Receive;

use super::{Connection, Fault, MAX_CONNECTIONS};
use crate::base::progress::Next;
use crate::node::server::Server;
use crate::testing::{Fixture, encode, local_peer};

/// Serves `connections` connections one after another.
fn serve(listener: &TcpListener, server: &Server, connections: usize) {
    for stream in listener.incoming().take(connections) {
        let mut stream = stream.expect("a connection");
        let mut session = server.connect(local_peer(1)).expect("accepted");
        let mut input = [0; 4096];
        while let Ok(len @ 1..) = stream.read(&mut input) {
            let mut out = Vec::new();
            server.execute(&mut session, &input[..len], &mut out, true);
            stream.write_all(&out).expect("sent");
        }
    }
}

/// Runs a command to its end; `meanwhile` is run each time it waits for the other server.
fn migrate(fixture: &mut Fixture, command: &str, mut meanwhile: impl FnMut(&Server)) -> String {
    let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
    let (mut out, mut progress) = fixture.feed(&encode(&args));
    while progress.next == Next::Waiting {
        meanwhile(&fixture.server);
        let (sender, receiver) = mpsc::channel();
        let wake = Box::new(move || sender.send(()).expect("the receiver is waiting"));
        if fixture.session.wait_for_job(wake).is_none() {
            receiver.receive("the job");
        }
        let (more, next) = fixture.feed(b"");
        out.extend(more);
        progress = next;
    }
    String::from_utf8(out).expect("text")
}

/// On drop, makes the connections that a failed test has not made, so that `serve` returns.
struct Unserved(u16, usize);

impl Drop for Unserved {
    fn drop(&mut self) {
        for _ in 0..self.1 {
            drop(TcpStream::connect(("127.0.0.1", self.0)));
        }
    }
}

/// Runs a test with a source server, a target server and the target's port.
fn with_target(connections: usize, test: impl FnOnce(&mut Fixture, &Server, u16)) {
    let (mut source, target) = (Fixture::asynchronous(), Fixture::asynchronous());
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = listener.local_addr().expect("bound").port();
    thread::scope(|scope| {
        scope.spawn(|| serve(&listener, &target.server, connections));
        let _unserved = Unserved(port, connections);
        test(&mut source, &target.server, port);
    });
}

fn ask(server: &Server, command: &str) -> String {
    let mut session = server.connect(local_peer(2)).expect("accepted");
    let mut out = Vec::new();
    let args: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
    server.execute(&mut session, &encode(&args), &mut out, true);
    String::from_utf8(out).expect("text")
}

#[test]
fn keys_are_deleted_once_the_target_has_them() {
    with_target(3, |source, target, port| {
        source.run("MSET a 1 b 2 c 3");
        source.run("PEXPIRE b 1000000");
        ask(target, "SET c other");
        let command = format!("MIGRATE 127.0.0.1 {port} a 0 5000");
        assert_eq!(migrate(source, &command, |_| {}), "+OK\r\n");
        assert_eq!(
            (source.run("GET a"), ask(target, "GET a")),
            ("$-1\r\n".into(), "$1\r\n1\r\n".into())
        );

        // One refused key does not stop the others from moving.
        let command = format!("MIGRATE 127.0.0.1 {port}  0 5000 KEYS b nothing c");
        let refused =
            "-ERR Target instance replied with error: BUSYKEY Target key name already exists.\r\n";
        assert_eq!(migrate(source, &command, |_| {}), refused);
        assert_eq!(source.run("EXISTS b c"), ":1\r\n");
        let left = ask(target, "PTTL b");
        let left_ms: u64 = left[1..].trim_end().parse().expect("a number");
        assert!((900_000..=1_000_000).contains(&left_ms), "{left}");

        let command = format!("MIGRATE 127.0.0.1 {port} c 0 5000 COPY REPLACE");
        assert_eq!(migrate(source, &command, |_| {}), "+OK\r\n");
        assert_eq!(
            (source.run("GET c"), ask(target, "GET c")),
            ("$1\r\n3\r\n".into(), "$1\r\n3\r\n".into())
        );
    });
}

#[test]
fn a_key_changed_in_flight_is_sent_again() {
    with_target(4, |source, target, port| {
        source.run("MSET a 1 b 1");
        let command = format!("MIGRATE 127.0.0.1 {port} a 0 5000");
        let mut changes = ["SET a 2"].into_iter();
        let change = |server: &Server| drop(changes.next().map(|command| ask(server, command)));
        assert_eq!(migrate(source, &command, change), "+OK\r\n");
        assert_eq!(
            (source.run("EXISTS a"), ask(target, "GET a")),
            (":0\r\n".into(), "$1\r\n2\r\n".into())
        );

        let command = format!("MIGRATE 127.0.0.1 {port} b 0 5000");
        let mut changes = ["DEL b"].into_iter();
        let change = |server: &Server| drop(changes.next().map(|command| ask(server, command)));
        assert_eq!(migrate(source, &command, change), "+OK\r\n");
        assert_eq!(ask(target, "EXISTS b"), ":0\r\n");
    });
}

#[test]
fn keys_stay_if_select_or_auth_fails_on_the_target() {
    with_target(2, |source, target, port| {
        source.run("SET a 1");
        let refused = "-ERR Target instance replied with error: ERR DB index is out of range\r\n";
        assert_eq!(
            migrate(source, &format!("MIGRATE 127.0.0.1 {port} a 99 5000"), |_| {}),
            refused
        );
        assert_eq!(source.run("GET a"), "$1\r\n1\r\n");

        let command = format!("MIGRATE 127.0.0.1 {port} a 0 5000 AUTH2 nobody word");
        let refused = migrate(source, &command, |_| {});
        assert!(refused.contains("WRONGPASS"), "{refused}");
        assert_eq!(source.run("GET a"), "$1\r\n1\r\n");
        assert!(ask(target, "INFO keyspace").contains("db0"));
    });
}

#[test]
fn an_unreachable_target_or_invalid_call_changes_nothing() {
    let mut source = Fixture::asynchronous();
    source.run("SET a 1");
    let free = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = free.local_addr().expect("bound").port();
    drop(free);
    let refused = "-IOERR error or timeout writing to target instance\r\n";
    let unknown = "-IOERR error or timeout connecting to the client\r\n";
    for (command, reply) in [
        (format!("MIGRATE 127.0.0.1 {port} a 0 100"), refused),
        ("MIGRATE 127.0.0.1 port a 0 100".to_owned(), refused),
        ("MIGRATE 300.1.1.1 80 a 0 100".to_owned(), unknown),
        (format!("MIGRATE 127.0.0.1 {port} nothing 0 100"), "+NOKEY\r\n"),
        (format!("MIGRATE 127.0.0.1 {port} a 0 100 AUTH"), "-ERR syntax error\r\n"),
        (
            format!("MIGRATE 127.0.0.1 {port} a x 100"),
            "-ERR value is not an integer or out of range\r\n",
        ),
        (
            format!("MIGRATE 127.0.0.1 {port} a 0 100 KEYS b"),
            "-ERR When using MIGRATE KEYS option, the key argument must be set to the empty string\r\n",
        ),
    ] {
        assert_eq!(migrate(&mut source, &command, |_| {}), reply, "{command}");
    }
    assert_eq!(source.run("GET a"), "$1\r\n1\r\n");
}

#[test]
fn a_password_is_not_taken_for_an_option() {
    let keys =
        |options: &str| Fixture::new().run(&format!("COMMAND GETKEYS MIGRATE host 1 {options}"));
    assert_eq!(keys(" 0 5000 AUTH KEYS KEYS a b"), "*2\r\n$1\r\na\r\n$1\r\nb\r\n");
    assert_eq!(keys(" 0 5000 COPY AUTH2 me KEYS keys a"), "*1\r\n$1\r\na\r\n");
    assert_eq!(keys("a 0 5000 AUTH KEYS"), "*1\r\n$1\r\na\r\n");
}

#[test]
fn connection_over_the_limit_is_refused_with_the_cause() {
    static OPEN: AtomicUsize = AtomicUsize::new(MAX_CONNECTIONS - 1);
    let last = Connection::begin(&OPEN).expect("below the limit");
    let refusal = Connection::begin(&OPEN).err();
    assert_eq!(
        refusal,
        Some(Fault::error("ERR too many concurrent MIGRATE connections, try again later"))
    );
    drop(last);
    assert!(Connection::begin(&OPEN).is_ok());
}
