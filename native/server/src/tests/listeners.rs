//! Settings that the listeners decide on.

use std::sync::mpsc;

use crate::base::progress::Next;
use crate::testing::{Fixture, encode};

#[test]
fn listeners_decide_on_the_parameters_of_tls() {
    let mut fixture = Fixture::asynchronous();
    let args = |line: &str| encode(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
    let (sender, asked) = mpsc::channel();
    fixture.server.listeners().set(Box::new(move |request| sender.send(request).expect("sent")));
    for (outcome, reply, port, timeout) in [
        (Err("no such file".to_owned()), "-ERR CONFIG SET failed - no such file\r\n", "0", "0"),
        (Ok(()), "+OK\r\n", "7", "9"),
    ] {
        let (out, progress) = fixture.feed(&args("CONFIG SET timeout 9 tls-port 7"));
        assert_eq!((out.len(), progress.next), (0, Next::Waiting));
        let (number, parameters) = asked.try_recv().expect("asked");
        assert_eq!(parameters, [("tls-port".to_owned(), "7".to_owned())]);
        fixture.server.listeners().answer(number, outcome);
        assert_eq!(String::from_utf8_lossy(&fixture.feed(b"").0), reply);
        for (name, value) in [("tls-port", port), ("timeout", timeout)] {
            let reply = fixture.run(&format!("CONFIG GET {name}"));
            assert!(reply.ends_with(&format!("$1\r\n{value}\r\n")), "{reply}");
        }
    }
    // Errors in other parameters are found before the listeners are asked.
    assert!(fixture.run("CONFIG SET tls-port 8 timeout x").starts_with("-ERR CONFIG SET"));
    assert!(asked.try_recv().is_err());
    for line in ["MULTI", "CONFIG SET tls-port 8"] {
        fixture.run(line);
    }
    assert!(fixture.run("EXEC").contains("cannot be set in a transaction"));
}

#[test]
fn setting_tls_parameters_fails_without_listeners() {
    let mut fixture = Fixture::asynchronous();
    let set = encode(&[b"CONFIG", b"SET", b"tls-port", b"7"]);
    assert_eq!(fixture.feed(&set).1.next, Next::Waiting);
    let reply = fixture.run("PING");
    assert!(reply.starts_with("-ERR CONFIG SET failed - no listener is running"), "{reply}");
}
